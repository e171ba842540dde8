//! The metadata quorum: a replicated log of `MetadataBatch`(crate::metadata::MetadataBatch)es and who may write it.

internals!(kontiki_broker::quorum);
pub use kontiki_broker::quorum::{Error, MetaDirectory, Quorum, QuorumConfig, Timing};

/// The metadata directory of a stopped node, for `kontiki fsck`: whether the node could start with it.
pub mod check {
    internals!(kontiki_broker::quorum::check);
    pub use kontiki_broker::quorum::check::{Checked, check, lock};
}

/// Raft's types, filled in with ours.
#[doc(hidden)]
pub mod raft {
    internals!(kontiki_broker::quorum::raft);
    pub use kontiki_broker::quorum::raft::{
        Entry, LogId, Member, Outcome, Proposal, Raft, SnapshotMeta, StoredMembership, TypeConfig,
        Vote,
    };
}

/// `kontiki quorum recover`: the majority is lost for good, and one survivor becomes a quorum of its own.
pub mod recover {
    internals!(kontiki_broker::quorum::recover);
    pub use kontiki_broker::quorum::recover::{Survivor, recover};
}

/// How calls reach other nodes: over sockets, or through a router in memory when many nodes share a test process.
#[doc(hidden)]
pub mod transport {
    internals!(kontiki_broker::quorum::transport);
    pub use kontiki_broker::quorum::transport::{Router, Transport};
}

/// The metadata directory: who owns it, and that only one process does.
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

/// Replays committed entries into images, and publishes them.
#[doc(hidden)]
pub mod state_machine {
    internals!(kontiki_broker::quorum::state_machine);
    pub use kontiki_broker::quorum::state_machine::{Fault, SnapshotBuilder, StateMachine};
}
