//! What the quorum keeps on disk: the metadata directory, the Raft log, the snapshot and the state machine.

#[cfg(not(feature = "simulation"))]
pub(super) mod database;
#[cfg(feature = "simulation")]
#[path = "../simulated/database.rs"]
pub mod database;
pub mod directory;
pub(super) mod entry_cache;
pub(super) mod log_size;
pub mod log_store;
#[cfg_attr(feature = "simulation", path = "../simulated/log_sync.rs")]
pub(super) mod log_sync;
pub(super) mod marker;
pub mod snapshot_store;
pub mod state_machine;
