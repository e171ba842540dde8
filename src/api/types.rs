//! Basic types shared by all modules: ids, epochs, offsets and time.

internals!(kontiki_protocol::types);
pub use kontiki_protocol::types::{
    BrokerEpoch, ClusterId, ConfigResource, DirectoryId, Endpoints, HostPort, IncarnationId,
    InvalidHostPort, LeaderEpoch, MetadataIndex, NodeId, Offset, PartitionEpoch, ProducerId,
    RaftNodeId, TimestampMs, TopicId, TopicIdPartition, TopicPartition, Uuid, nearest,
};

/// Randomness from the operating system. Deterministic decision code never calls it, but receives a seed from
/// which `Seeded` generates numbers.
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

/// The single source of the current time. Pure modules receive the time as an argument instead.
pub mod time {
    internals!(kontiki_protocol::types::time);
    pub use kontiki_protocol::types::time::{
        GRAIN, now, round_up_to_grain, shift_wall_clock, steady_ms, wall_ms,
    };
}
