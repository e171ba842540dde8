//! The metadata quorum: a Raft-replicated log of `MetadataBatch` entries, and the election of its leader.

internals!(kontiki_broker::quorum);
pub use kontiki_broker::quorum::{Error, MetaDirectory, Quorum, QuorumConfig, Timing};

/// Checks whether a stopped node could start from its metadata directory. Used by `kontiki fsck`.
pub mod check {
    internals!(kontiki_broker::quorum::check);
    pub use kontiki_broker::quorum::check::{Checked, check, lock};
}

/// The Raft library's generic types, instantiated with Kontiki's types.
#[doc(hidden)]
pub mod raft {
    internals!(kontiki_broker::quorum::raft);
    pub use kontiki_broker::quorum::raft::{
        Entry, LogId, Member, Outcome, Proposal, Raft, SnapshotMeta, StoredMembership, TypeConfig,
        Vote,
    };
}

/// `kontiki quorum recover`: turns one surviving node into a single-voter quorum after the majority
/// is permanently lost.
pub mod recover {
    internals!(kontiki_broker::quorum::recover);
    pub use kontiki_broker::quorum::recover::{Survivor, recover};
}

/// The transport for calls to other nodes: sockets, or an in-memory router when several nodes share a test process.
#[doc(hidden)]
pub mod transport {
    internals!(kontiki_broker::quorum::transport);
    pub use kontiki_broker::quorum::transport::{Router, Transport};
}

/// The metadata directory: the identity of the node that owns it, and the lock that limits it to one process.
pub mod directory {
    internals!(kontiki_broker::quorum::directory);
    pub use kontiki_broker::quorum::directory::{Error, MetaDirectory};
}

/// The Raft log, the vote and the committed index, in sled.
#[doc(hidden)]
pub mod log_store {
    internals!(kontiki_broker::quorum::log_store);
    pub use kontiki_broker::quorum::log_store::LogStore;
}

/// The last snapshot, as one checksummed file that is replaced as a whole.
#[doc(hidden)]
pub mod snapshot_store {
    internals!(kontiki_broker::quorum::snapshot_store);
    pub use kontiki_broker::quorum::snapshot_store::SnapshotStore;
}

/// The Raft state machine: replays committed entries into metadata images and publishes the images.
#[doc(hidden)]
pub mod state_machine {
    internals!(kontiki_broker::quorum::state_machine);
    pub use kontiki_broker::quorum::state_machine::{Fault, SnapshotBuilder, StateMachine};
}
