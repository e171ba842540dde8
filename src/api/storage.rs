//! Partition logs on disk, in Kafka's formats.

internals!(kontiki_storage::storage);
pub use kontiki_storage::storage::{
    Aborted, Admission, AppendError, Appended, CompactionConfig, CompactionFigures, Damages,
    DescribedDir, DescribedLog, Error, LogDirs, MoveRefusal, OfflineLog, OnDurable, OnTrouble,
    Owner, PartitionLog, ReadError, RecoveredLogs, RecoveryProgress, Result, Slice, Space,
    StorageConfig, TimestampedOffset, TransactionMarker, ValidBatch, VerificationGuard,
};

/// Offline inspection and verification of Kontiki and Kafka partition directories, for the command-line tools.
pub mod inspect {
    internals!(kontiki_storage::storage::inspect);
    pub use kontiki_storage::storage::inspect::{
        Aborted, Content, Fault, FileKind, Finding, IndexEntry, LogFile, PartitionFiles,
        ProducerEntry, SegmentStats, Stats, Tally, TimeIndexEntry, Verified, is_partition,
        partition_of, read, stats, verify,
    };
}

/// Offline repair of a log directory, for `kontiki fsck`. Fixes problems found by `inspect` that would make a node
/// rebuild files or refuse to start.
pub mod repair {
    internals!(kontiki_storage::storage::repair);
    pub use kontiki_storage::storage::repair::{Repair, leftovers, lock, repair, repair_of};
}
