//! Partition logs on disk, in Kafka's formats.

internals!(kontiki_storage::storage);
pub use kontiki_storage::storage::{
    Aborted, Admission, AppendError, Appended, CompactionConfig, CompactionFigures, Damages,
    DescribedDir, DescribedLog, Error, LogDirs, MoveRefusal, OfflineLog, OnDurable, OnTrouble,
    Owner, PartitionLog, ReadError, RecoveredLogs, RecoveryProgress, Result, Slice, Space,
    StorageConfig, TimestampedOffset, TransactionMarker, ValidBatch, VerificationGuard,
};

/// Reading partition directories offline, ours and Kafka's: what the tools of the command line show and check.
pub mod inspect {
    internals!(kontiki_storage::storage::inspect);
    pub use kontiki_storage::storage::inspect::{
        Aborted, Content, Fault, FileKind, Finding, IndexEntry, LogFile, PartitionFiles,
        ProducerEntry, SegmentStats, Stats, Tally, TimeIndexEntry, Verified, is_partition,
        partition_of, read, stats, verify,
    };
}

/// Mending a log directory offline, for `kontiki fsck`: what `inspect`(super::inspect) found and a node would have to
/// make anew, or refuse to start over.
pub mod repair {
    internals!(kontiki_storage::storage::repair);
    pub use kontiki_storage::storage::repair::{Repair, leftovers, lock, repair, repair_of};
}
