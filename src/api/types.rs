//! Ids, epochs, offsets and time: the words of every other module.

internals!(kontiki_protocol::types);
pub use kontiki_protocol::types::{
    BrokerEpoch, ClusterId, ConfigResource, DirectoryId, Endpoints, HostPort, IncarnationId,
    InvalidHostPort, LeaderEpoch, MetadataIndex, NodeId, Offset, PartitionEpoch, ProducerId,
    RaftNodeId, TimestampMs, TopicId, TopicIdPartition, TopicPartition, Uuid, nearest,
};

/// Entropy, from the operating system. Decisions never call this: they get a seed, and `Seeded` makes
/// numbers of it.
pub mod random {
    internals!(kontiki_protocol::types::random);
    pub use kontiki_protocol::types::random::{Seeded, seed, uuid};
}

/// Tasks and timers of the control plane: tokio's, or those of the simulator in its builds.
pub mod tasks {
    internals!(kontiki_protocol::types::tasks);
    pub use kontiki_protocol::types::tasks::{
        Elapsed, JoinHandle, Sleep, Ticks, Timeout, sleep, sleep_until, spawn, spawn_blocking,
        timeout, timeout_at,
    };
}

/// The clock. Everything that needs the time gets it from here, so that pure modules can be given it instead.
pub mod time {
    internals!(kontiki_protocol::types::time);
    pub use kontiki_protocol::types::time::{
        GRAIN, now, round_up_to_grain, shift_wall_clock, steady_ms, wall_ms,
    };
}
