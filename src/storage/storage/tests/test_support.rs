//! Logs in a temporary directory, for tests.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tempfile::TempDir;

use crate::metadata::config::{Durability, TopicConfig};
use crate::record::{BatchBuilder, Compression};
use crate::storage::{
    Admission, AppendError, Appended, CompactionConfig, Error, LogDirs, PartitionLog,
    RecoveredLogs, StorageConfig,
};
pub(in crate::storage) use crate::storage::compaction::test_support::wait_until;
use crate::types::{BrokerEpoch, LeaderEpoch, Offset, TopicId, TopicPartition, Uuid};

pub(in crate::storage) const TOPIC_ID: TopicId = Uuid([7; 16]);

/// A log directory that can be closed, or left as a crash leaves it, and opened again.
pub(in crate::storage) struct Disk {
    pub(in crate::storage) temp: TempDir,
    pub(in crate::storage) durability: Durability,
    pub(in crate::storage) retention_check_interval: Duration,
    /// `log.journal.bytes`.
    pub(in crate::storage) journal_size: u64,
    compaction: CompactionConfig,
    dirs: Option<LogDirs>,
}

impl Disk {
    pub(in crate::storage) fn new(durability: Durability) -> Self {
        Self::new_in(tempfile::tempdir().unwrap(), durability)
    }

    pub(in crate::storage) fn new_in(temp: TempDir, durability: Durability) -> Self {
        let mut disk = Self::new_in_unopened(temp, durability);
        assert!(disk.open().is_empty());
        disk
    }

    /// Not opened yet.
    pub(in crate::storage) fn closed(
        temp: TempDir,
        durability: Durability,
        compaction: CompactionConfig,
    ) -> Self {
        let retention_check_interval = Duration::from_millis(20);
        Self { temp, durability, retention_check_interval, journal_size: 0, compaction, dirs: None }
    }

    pub(in crate::storage) fn new_in_unopened(temp: TempDir, durability: Durability) -> Self {
        Self::closed(temp, durability, CompactionConfig::default())
    }

    pub(in crate::storage) fn path(&self) -> &Path {
        self.temp.path()
    }

    pub(in crate::storage) fn dirs(&self) -> &LogDirs {
        self.dirs.as_ref().unwrap()
    }

    pub(in crate::storage) fn open(&mut self) -> RecoveredLogs {
        self.try_open().unwrap()
    }

    pub(in crate::storage) fn try_open(&mut self) -> Result<RecoveredLogs, Error> {
        let config = StorageConfig {
            retention_check_interval: self.retention_check_interval,
            recovery_threads: 2,
            journal_bytes: self.journal_size,
            compaction: self.compaction.clone(),
            ..StorageConfig::test_min(self.path(), self.durability)
        };
        let (dirs, logs) = LogDirs::open(config, Arc::new(|_| {}))?;
        self.dirs = Some(dirs);
        Ok(logs)
    }

    pub(in crate::storage) fn shut_down(&mut self) {
        self.dirs.take().unwrap().shut_down(BrokerEpoch(42));
    }

    /// What `kill -9` leaves.
    pub(in crate::storage) fn crash(&mut self) {
        self.dirs = None;
    }

    pub(in crate::storage) fn create(
        &self,
        topic: &str,
        config: &TopicConfig,
    ) -> Arc<PartitionLog> {
        self.dirs().create(&name(topic, 0), TOPIC_ID, Arc::new(config.clone())).unwrap()
    }

    pub(in crate::storage) fn partition_path(&self, topic: &str) -> PathBuf {
        self.path().join(format!("{topic}-0"))
    }

    /// Names of the files of a partition, sorted.
    pub(in crate::storage) fn files(&self, topic: &str) -> Vec<String> {
        names_in(&self.partition_path(topic))
    }

    /// Names in the log directory, sorted.
    pub(in crate::storage) fn names(&self) -> Vec<String> {
        names_in(self.path())
    }
}

fn names_in(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

pub(in crate::storage) fn name(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition { topic: topic.into(), partition }
}

/// Tiny segments and indexes, so that rare things happen often.
pub(in crate::storage) fn small_config() -> TopicConfig {
    TopicConfig {
        segment_bytes: 2_000,
        index_interval_bytes: 250,
        segment_index_bytes: 120,
        message_timestamp_after_max_ms: i64::MAX,
        ..TopicConfig::default()
    }
}

pub(in crate::storage) fn batch(compression: Compression, records: &[(i64, usize)]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(compression);
    for (timestamp_ms, size) in records {
        let value: Vec<u8> = (0..=250).cycle().take(*size).collect();
        builder.push(*timestamp_ms, Some(b"key"), Some(&value), &[]);
    }
    builder.build()
}

pub(in crate::storage) fn idempotent_batch(
    producer_id: i64,
    sequence: i32,
    records: i32,
) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(producer_id, 0, sequence);
    for index in 0..records {
        builder.push(1_000 + i64::from(index), None, Some(&[0; 50]), &[]);
    }
    builder.build()
}

pub(in crate::storage) fn append(
    log: &PartitionLog,
    leader_epoch: i32,
    mut batch: Vec<u8>,
) -> Result<Appended, AppendError> {
    let valid = log.validate(&mut batch, 1_000_000, Admission::default(), None)?;
    Ok(log.append_valid(valid, LeaderEpoch(leader_epoch))?.0)
}

/// Everything from `from` to the end.
pub(in crate::storage) fn read_all(log: &PartitionLog, from: Offset) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut next = from;
    while next < log.end_offset() {
        let slice = log.read(next, Offset::MAX, 1_000, true).unwrap();
        assert!(slice.next_offset > next, "a read below the end gives something");
        slice.read_into(&mut bytes).unwrap();
        next = slice.next_offset;
    }
    bytes
}

/// How many random histories a test of crashes draws: `make crash` asks for more than the suite has time for.
pub(in crate::storage) fn cases(default: u32) -> u32 {
    std::env::var("CRASH_CASES").ok().and_then(|cases| cases.parse().ok()).unwrap_or(default)
}
