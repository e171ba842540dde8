//! Producer state as of some offset: the newest snapshot that is of use, and the batches after it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::super::fs;
use super::super::scan::{ScanError, Scanner};
use super::super::segment::Segment;
use super::super::transactions::{Aborted, Unstable};
use super::super::{ReadError, Result};
use super::truncate::into_error;
use super::{PartitionLog, Producers};
use crate::record::{BatchHeader, EndMarker};
use crate::types::log::warn;
use crate::types::{Offset, TimestampMs};

#[derive(Debug, Default)]
pub(super) struct Replay {
    pub(super) producers: Producers,
    pub(super) unstable: Unstable,
    /// Batches below are known already.
    pub(super) until: Offset,
    pub(super) steady_ms: TimestampMs,
    /// The offset of the snapshot that it began with.
    began_at: Offset,
    /// Later snapshots that it cannot begin with, by their offsets. The producers that they lack had expired.
    pub(super) later: BTreeMap<Offset, Producers>,
}

impl Replay {
    /// Begins with the newest of `snapshots`, ascending, that is whole and of `end` or before. Those that are damaged go. A
    /// snapshot does not tell which transactions ended between `high_watermark` and itself: an earlier one is taken
    /// instead where there may be some. A snapshot below `first_base` is of no use, because the batches after it are
    /// gone: a power loss can bring it back with an old high watermark.
    pub(super) fn begin(
        log: &PartitionLog,
        snapshots: &mut Vec<Offset>,
        (first_base, end): (Offset, Offset),
        high_watermark: Offset,
        steady_ms: TimestampMs,
    ) -> Result<Self> {
        let mut later = BTreeMap::new();
        let mut count = snapshots.partition_point(|&snapshot| snapshot <= end);
        while count > 0 && snapshots[count - 1] >= first_base {
            count -= 1;
            let snapshot = snapshots[count];
            let path = log.snapshot_path(snapshot);
            let content = fs::read_lossy(&path)?.unwrap_or_default();
            let Some(producers) = Producers::decode(&content, snapshot, steady_ms) else {
                warn!(path = %path.display(), "producer snapshot is damaged; replaying the log");
                fs::remove_if_exists(&path)?;
                snapshots.remove(count);
                continue;
            };
            if snapshot <= high_watermark.max(first_base) || !producers.know_transactions() {
                return Ok(Self { later, ..Self::at(snapshot, producers, steady_ms) });
            }
            later.insert(snapshot, producers);
        }
        // What was before the log is in a snapshot only.
        if first_base > 0
            && let Some((snapshot, producers)) = later.pop_last()
        {
            return Ok(Self::at(snapshot, producers, steady_ms));
        }
        Ok(Self { later, ..Self::at(first_base, Producers::default(), steady_ms) })
    }

    pub(super) fn at(until: Offset, producers: Producers, steady_ms: TimestampMs) -> Self {
        let mut unstable = Unstable::default();
        unstable.first_open = producers.first_open();
        Self { producers, unstable, until, steady_ms, began_at: until, later: BTreeMap::new() }
    }

    /// Takes note of the next batch of the log. The transaction that it aborts.
    pub(super) fn on_batch(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
    ) -> Option<Aborted> {
        if header.base_offset < self.until {
            return None;
        }
        self.until = header.next_offset();
        let ended = self.producers.on_appended(header, marker, self.steady_ms);
        if header.record_count == 0 && header.has_delete_horizon() {
            // Compaction was here, so earlier transactions had ended. It may have left nothing of their markers.
            self.producers.end_transactions_below(self.began_at);
        }
        if let Some(snapshot) = self.later.remove(&self.until) {
            self.producers.expire_all_but(&snapshot);
        }
        self.unstable.first_open = self.producers.first_open();
        let ended = ended?;
        self.unstable.on_ended(&ended);
        ended.aborted
    }

    /// Reads what is not known of `segments`, which are in order and whole.
    pub(super) fn read(&mut self, segments: &[Arc<Segment>]) -> Result<()> {
        self.read_below(segments, Offset::MAX)
    }

    pub(super) fn read_below(&mut self, segments: &[Arc<Segment>], end: Offset) -> Result<()> {
        let first = segments.partition_point(|segment| segment.next_offset() <= self.until);
        for segment in &segments[first..] {
            let was_closed = segment.find_open_file().is_none();
            self.read_segment(segment, end).map_err(|error| into_error(error, segment))?;
            if was_closed {
                segment.close();
            }
        }
        Ok(())
    }

    fn read_segment(&mut self, segment: &Segment, end: Offset) -> Result<(), ReadError> {
        let file = segment.file()?;
        let size = segment.size();
        let Some(start) = segment.find_batch(&file, self.until, size)? else {
            return Ok(());
        };
        let mut scanner = Scanner::new(&file, start.position, size);
        let in_segment = |error: ScanError| error.into_read_error(segment.path());
        while let Some(batch) = scanner.next().map_err(in_segment)? {
            if batch.header.base_offset >= end {
                break;
            }
            let marker = scanner.end_marker(&batch).map_err(in_segment)?;
            self.on_batch(&batch.header, marker);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::config::{Durability, TopicConfig};
    use crate::record::{BatchBuilder, Compression, select, with_horizon_only};
    use crate::storage::tests::test_support::Disk;

    fn transactional_batch() -> BatchHeader {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.set_producer(7, 0, 0);
        batch.set_transactional(false);
        batch.push(1, None, Some(b"v"), &[]);
        BatchHeader::parse(&batch.build()).unwrap()
    }

    #[test]
    fn a_marker_that_compaction_has_emptied_ends_its_transaction() {
        let mut replay = Replay::default();
        replay.on_batch(&transactional_batch(), None);
        assert_eq!(replay.producers.first_open(), Some(0));
        let marker = EndMarker { commits: false, coordinator_epoch: 0 }.batch(7, 0, 1);
        let mut header = BatchHeader::parse(&marker).unwrap();
        (header.base_offset, header.record_count) = (1, 0);
        assert!(replay.on_batch(&header, None).is_none());
        assert_eq!(replay.producers.first_open(), None);
    }

    #[test]
    fn a_transaction_of_a_snapshot_ends_where_compaction_has_removed_its_marker() {
        let mut producers = Producers::default();
        producers.on_appended(&transactional_batch(), None, 0);
        let mut replay = Replay::at(1, producers, 0);
        let marker = EndMarker { commits: false, coordinator_epoch: 0 }.batch(7, 0, 1);
        let marker = crate::record::batches(&marker).next().unwrap().unwrap();
        let compacted = select(&marker, 1 << 10, |_| true).unwrap().encode(Some(5));
        let trace = with_horizon_only(&BatchHeader::parse(&compacted).unwrap().without_producer());
        let trace = BatchHeader { base_offset: 1, ..BatchHeader::parse(&trace).unwrap() };
        replay.on_batch(&trace, None);
        assert_eq!(replay.unstable.first_open, None);
    }

    #[test]
    fn a_snapshot_below_the_first_segment_reopens_no_transaction() {
        let disk = Disk::new(Durability::PageCache);
        let log = disk.create("t", &TopicConfig::default());
        std::fs::create_dir_all(log.path()).unwrap();
        let marker = EndMarker { commits: true, coordinator_epoch: 0 };
        let mut producers = Producers::default();
        producers.on_appended(&transactional_batch(), None, 0);
        std::fs::write(log.snapshot_path(1), producers.encode()).unwrap();
        producers.on_appended(
            &BatchHeader::parse(&marker.batch(7, 0, 1)).unwrap(),
            Some(marker),
            0,
        );
        for offset in [5, 8] {
            std::fs::write(log.snapshot_path(offset), producers.encode()).unwrap();
        }
        for (mut snapshots, until, count) in
            [(vec![1, 5, 8], 5, 1), (vec![1, 8], 8, 1), (vec![1], 5, 0)]
        {
            let replay = Replay::begin(&log, &mut snapshots, (5, Offset::MAX), 1, 0).unwrap();
            assert_eq!(replay.producers.first_open(), None, "{snapshots:?}");
            assert_eq!((replay.until, replay.producers.count()), (until, count));
        }
    }
}
