//! Partition logs on disk, in Kafka's formats (kafka-protocol.md 4; replication.md 3).
//!
//! `LogDirs` owns the directories: recovery at start, a journal and a flusher, syncer and housekeeper thread per directory,
//! checkpoints, the clean-shutdown mark. `PartitionLog` is one replica: append, read, truncate.
//!
//! Invariant: a record below `end_offset` is in the file, never in a buffer of ours. A failed write or sync is never
//! retried: its directory goes offline and every later call that needs the disk fails. An idle partition has no
//! thread, no timer and no open file, and no file at all until its first record.

#[cfg(test)]
mod tests;
mod absent;
mod checkpoint;
mod compaction;
mod config;
mod copied_dir;
mod describe;
mod dirs;
mod duplicates;
mod early_write_back;
mod epochs;
mod error;
mod expectation;
mod expiry;
mod flusher;
mod fs;
mod housekeeper;
pub mod home_properties;
mod identity;
mod index;
pub mod inspect;
pub mod journal;
pub mod life_file;
mod listing;
mod lock;
mod log;
mod log_dir;
mod manifest;
mod mover;
pub mod open_files;
pub mod origin;
mod ownership;
mod placement;
mod producers;
mod progress;
mod rename_list;
mod recovery_progress;
mod release;
pub mod remote;
pub mod repair;
mod room;
mod scan;
mod segment;
mod slice;
mod spares;
mod start;
pub mod survey;
mod sync_times;
mod syncer;
mod together;
mod transactions;
mod unlinked;


pub use absent::EmptyAtStop;
pub use compaction::{CompactionConfig, CompactionFigures};
pub use config::{OnTrouble, StorageConfig};
pub use copied_dir::CopiedLogDir;
pub use describe::{DescribedDir, DescribedLog};
pub use dirs::Renamed;
pub use dirs::{LogDirs, OnDurable, RecoveredLogs};
pub use error::{AppendError, Error, ReadError};
#[cfg(any(test, feature = "testing", feature = "simulation"))]
pub use fs::tape;
pub use identity::Owner;
pub use compaction::RemotePass;
pub use log::{KnownTier, ProducerAges, Span, TierState, check_batch};
pub use log::{Appended, PartitionLog, SKIPPED_MAX, TimestampedOffset, ValidBatch};
pub use log_dir::LIFE_FILE;
pub use log_dir::{Damages, OfflineLog};
pub use mover::MoveRefusal;
pub use recovery_progress::RecoveryProgress;
pub use room::{Lack, ShortDir, Space};
pub use slice::Slice;
pub use start::Opener;
pub use together::append_together;
pub use transactions::{Aborted, Admission, TransactionMarker, VerificationGuard};

pub type Result<T, E = Error> = std::result::Result<T, E>;
