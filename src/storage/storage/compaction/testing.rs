//! Logs that are compacted by hand, by a clock that is given, and what a reader makes of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::super::log::View;
use super::CompactionConfig;
pub(in super::super) use super::test_support::compact;
pub(super) use super::test_support::{LARGE_MAP, dirt_of, flush_sealed, pass};
use crate::metadata::config::{CleanupPolicy, Durability, TopicConfig};
use crate::record::{
    BatchBuilder, Compression, EndMarker, assign_offset, batches, end_marker, records,
};
use crate::storage::PartitionLog;
use crate::storage::tests::test_support::{Disk, read_all};
use crate::types::{LeaderEpoch, Offset, ProducerId, TimestampMs};

pub(super) const COMPACT: CleanupPolicy = CleanupPolicy { compact: true, delete: false };

pub(in super::super) fn compacted(segment_bytes: u32) -> TopicConfig {
    TopicConfig {
        cleanup_policy: COMPACT,
        segment_bytes,
        index_interval_bytes: 100,
        delete_retention_ms: 1_000,
        ..TopicConfig::default()
    }
}

pub(in super::super) fn without_thread() -> CompactionConfig {
    CompactionConfig { enabled: false, ..CompactionConfig::default() }
}

/// A log directory without a cleaner thread.
pub(super) fn disk() -> Disk {
    disk_with(without_thread())
}

pub(super) fn disk_with(config: CompactionConfig) -> Disk {
    let mut disk = closed_disk(config);
    assert!(disk.open().is_empty());
    disk
}

/// In memory where that is possible: compaction syncs a lot.
pub(super) fn closed_disk(config: CompactionConfig) -> Disk {
    let memory = std::path::Path::new("/dev/shm");
    let temp = if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() };
    Disk::closed(temp.unwrap(), Durability::PageCache, config)
}

pub(super) type KeyValue<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

#[derive(Debug, Clone, Copy)]
pub(in super::super) struct Producer {
    pub(in super::super) id: ProducerId,
    pub(in super::super) sequence: i32,
    pub(in super::super) is_transactional: bool,
}

pub(in super::super) fn batch_of(
    compression: Compression,
    timestamp_ms: TimestampMs,
    producer: Option<Producer>,
    pairs: &[KeyValue<'_>],
) -> Vec<u8> {
    let mut builder = BatchBuilder::new(compression);
    if let Some(producer) = producer {
        builder.set_producer(producer.id, 0, producer.sequence);
    }
    for (index, (key, value)) in pairs.iter().enumerate() {
        builder.push(timestamp_ms + index as i64 % 3, *key, *value, &[("h", Some(b"v"))]);
    }
    if producer.is_some_and(|producer| producer.is_transactional) {
        builder.set_transactional(false);
    }
    builder.build()
}

pub(in super::super) fn marker(
    producer_id: ProducerId,
    timestamp_ms: TimestampMs,
    commits: bool,
) -> Vec<u8> {
    EndMarker { commits, coordinator_epoch: 0 }.batch(producer_id, 0, timestamp_ms)
}

/// Appends a batch as it would come from a leader. Returns its base offset.
pub(in super::super) fn append_raw(log: &PartitionLog, mut bytes: Vec<u8>) -> Offset {
    let base = log.end_offset();
    assign_offset(&mut bytes, base, LeaderEpoch(log.latest_epoch().0.max(0)));
    log.append_copied(&bytes, None).unwrap();
    base
}

pub(super) fn put(log: &PartitionLog, timestamp_ms: TimestampMs, key: &str, value: Option<&str>) {
    let pair = (Some(key.as_bytes()), value.map(str::as_bytes));
    append_raw(log, batch_of(Compression::None, timestamp_ms, None, &[pair]));
}

/// Brings everything that is complete to the disk, and lets the high watermark follow.
pub(in super::super) fn settle(log: &Arc<PartitionLog>) {
    log.set_high_watermark_checkpoint(log.end_offset());
    flush_sealed(log);
}

/// A record as it is read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) offset: Offset,
    pub(super) timestamp_ms: TimestampMs,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: usize,
}

/// What a reader of committed records gets, and what it does not get because it was aborted. Records of open
/// transactions are in neither.
#[derive(Debug, Default)]
pub(super) struct Reading {
    pub(super) committed: Vec<Entry>,
    pub(super) aborted: Vec<Entry>,
    pub(super) markers: Vec<Offset>,
}

impl Reading {
    pub(super) fn of(bytes: &[u8]) -> Self {
        let mut reading = Self::default();
        let mut open: BTreeMap<ProducerId, Vec<Entry>> = BTreeMap::new();
        let mut end = 0;
        for batch in batches(bytes) {
            let batch = batch.unwrap();
            batch.check_crc().unwrap();
            let header = batch.header;
            assert!(header.base_offset >= end, "offsets ascend");
            end = header.next_offset();
            if header.is_control() {
                let waiting = open.remove(&header.producer_id).unwrap_or_default();
                match end_marker(&batch).unwrap().map(|marker| marker.commits) {
                    Some(true) => reading.committed.extend(waiting),
                    Some(false) => reading.aborted.extend(waiting),
                    None => assert!(waiting.is_empty(), "a transaction without its marker"),
                }
                reading.markers.extend((header.record_count > 0).then_some(header.base_offset));
                continue;
            }
            let records = records(&batch, 1 << 20).unwrap();
            let entries: Vec<Entry> = records
                .iter()
                .map(|record| record.unwrap())
                .map(|record| Entry {
                    offset: record.offset,
                    timestamp_ms: record.timestamp_ms,
                    key: record.key.map(<[u8]>::to_vec),
                    value: record.value.map(<[u8]>::to_vec),
                    headers: record.headers.len(),
                })
                .collect();
            if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
                assert!(first.offset >= header.base_offset && last.offset < end);
                let newest = entries.iter().map(|entry| entry.timestamp_ms).max();
                assert_eq!(newest, Some(header.max_timestamp_ms));
            }
            if header.is_transactional() {
                open.entry(header.producer_id).or_default().extend(entries);
            } else {
                reading.committed.extend(entries);
            }
        }
        reading.committed.sort_by_key(|entry| entry.offset);
        reading
    }

    pub(super) fn of_log(log: &PartitionLog) -> Self {
        Self::of(&read_all(log, log.start_offset()))
    }

    /// The last value of each key.
    pub(super) fn table(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let mut table = BTreeMap::new();
        for entry in &self.committed {
            match (&entry.key, &entry.value) {
                (Some(key), Some(value)) => drop(table.insert(key.clone(), value.clone())),
                (Some(key), None) => drop(table.remove(key)),
                (None, _) => {}
            }
        }
        table
    }
}

/// The segments of a log, as pairs of base offset and size.
pub(super) fn shape(view: &View) -> Vec<(Offset, u64)> {
    view.segments.iter().map(|segment| (segment.base_offset, segment.size())).collect()
}
