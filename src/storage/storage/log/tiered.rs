//! The local part of a tiered log.
//!
//! ```text
//! first_offset <= start_offset <= end of the tier <= end_offset
//! |  only in the bucket  |       in both        |  only here  |
//! ```
//!
//! `start_offset` remains the start of the local files, so recovery does not need to know about tiering. Each replica
//! evicts local segments by raising it. The `base` module computes `first_offset`, the log start offset that clients
//! see.
//!
//! Invariant: the local cleaner of a tiered log removes no tombstone or marker, because older records may be in the bucket.

use std::ops::Range;
use std::sync::atomic::Ordering;

use super::PartitionLog;
use crate::metadata::tier::Tier;
use crate::record::batches;
use crate::storage::remote::{AbortedRanges, BLOCK_SIZE, OBJECT_SIZE, ObjectBuilder};
use crate::storage::segment::{OPEN_MIN_MS, Segment, tiered_age_ms};
use crate::storage::{AppendError, ReadError};
use crate::types::probes::regressed;
use crate::types::time::now;
use crate::types::{Offset, TimestampMs};

/// The metadata's tiered storage state of a partition that is or was tiered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TierState {
    pub is_enabled: bool,
    pub row: Tier,
}

/// A summary of one non-empty local segment, for decisions about tiered storage.
#[derive(Debug, Clone)]
pub struct Span {
    pub offsets: Range<Offset>,
    pub size: u64,
    /// The largest record timestamp in the segment, or -1 if no record has one.
    pub max_timestamp_ms: TimestampMs,
    /// The time at which this process created or opened the segment.
    pub(crate) opened_ms: TimestampMs,
    pub is_active: bool,
}

impl Span {
    /// The segment's age for upload and local eviction. A timestamp in the future must not delay these (KAFKA-20609),
    /// so the age then counts from when the segment was opened.
    pub fn local_age_ms(&self, now_ms: TimestampMs) -> TimestampMs {
        let is_usable = (0..=now_ms).contains(&self.max_timestamp_ms);
        now_ms.saturating_sub(if is_usable { self.max_timestamp_ms } else { self.opened_ms })
    }

    /// The age that decides when the active segment is rolled for upload. It also depends on how long the segment has
    /// been open, so that records with old timestamps do not produce a tiny object each.
    pub fn roll_age_ms(&self, now_ms: TimestampMs) -> TimestampMs {
        tiered_age_ms(self.local_age_ms(now_ms), now_ms.saturating_sub(self.opened_ms))
    }

    /// The segment's age for the compaction deadline, which counts from the first record: the greater of its local age
    /// and the time since it was opened.
    pub fn longest_age_ms(&self, now_ms: TimestampMs) -> TimestampMs {
        self.local_age_ms(now_ms).max(now_ms.saturating_sub(self.opened_ms))
    }

    /// The segment's age for retention: by its largest timestamp, or by the time it was opened if it has none.
    pub fn age_ms(&self, now_ms: TimestampMs) -> TimestampMs {
        let is_usable = self.max_timestamp_ms >= 0;
        now_ms.saturating_sub(if is_usable { self.max_timestamp_ms } else { self.opened_ms })
    }
}

impl PartitionLog {
    /// Sets the partition's tiered storage state from the metadata, without taking a lock of the log. Call it on a
    /// recovered log before setting its configs, which start retention and compaction.
    pub fn set_tier(&self, state: Option<TierState>) {
        let (was_tiered, known) = (self.is_tiered(), self.known_tier());
        self.change_base(|base| base.state = state);
        // An earlier release has evicted without recording it, and an idle log writes no checkpoint.
        let has_unrecorded_evictions = known.is_none() && self.first_offset() < self.start_offset();
        // A deletion of evicted records does not move the local start, but must outlast a rollback of the metadata.
        let has_deleted =
            known.zip(self.known_tier()).is_some_and(|(old, new)| old.start < new.start);
        if has_unrecorded_evictions || has_deleted {
            self.on_start_moved();
        }
        if was_tiered && !self.is_tiered() {
            self.retain_by(now());
        }
    }

    pub fn tier(&self) -> Option<TierState> {
        self.base.load().as_ref()?.state
    }

    pub fn is_tiered(&self) -> bool {
        self.tier().is_some_and(|it| it.is_enabled)
    }

    /// Records on a follower whether its leader treats the topic as tiered. The follower's own metadata may not say so
    /// yet.
    pub fn set_leader_tiered(&self, is_tiered: bool) {
        let _no_swap = is_tiered.then(|| self.writer.lock());
        self.is_leader_tiered.store(is_tiered, Ordering::Release);
    }

    /// The earliest time at which `active` may be rolled for an age limit of `age_ms`. A tiered log keeps a segment
    /// open for a minimum time so that, as in [`Span::roll_age_ms`], old timestamps do not produce tiny objects.
    pub(in super::super) fn earliest_roll_ms(
        &self,
        active: &Segment,
        age_ms: TimestampMs,
    ) -> TimestampMs {
        active.created_ms() + if self.is_tiered() { age_ms.min(OPEN_MIN_MS) } else { 0 }
    }

    /// Returns true if the log has records in tiered storage, even if metadata that was rolled back does not list them.
    pub(super) fn has_uploads(&self) -> bool {
        self.known_tier().is_some_and(|it| it.start < it.end)
    }

    pub(in super::super) fn keeps_tombstones(&self) -> bool {
        (self.is_tiered() || self.has_uploads() || self.is_leader_tiered.load(Ordering::Acquire))
            && !regressed!(CleanTieredTombstones)
    }

    pub fn has_been_compacted(&self) -> bool {
        self.clean_end.load(Ordering::Acquire) > 0
    }

    pub fn is_online(&self) -> bool {
        self.dir.load().offline().is_none()
    }

    /// Returns true if the free space of the log's disk is close to `log.dirs.min.free`.
    pub fn is_short_of_space(&self) -> bool {
        let dir = self.dir();
        dir.room.is_short(&dir.path)
    }

    /// Summaries of the non-empty segments that end after `offset`. A segment's index is read only on the first call
    /// after startup.
    pub fn spans(&self, offset: Offset) -> Result<Vec<Span>, ReadError> {
        self.with_segments(|segments| {
            let mut spans = Vec::new();
            let first = segments.partition_point(|it| it.base_offset <= offset).saturating_sub(1);
            for (index, segment) in segments.iter().enumerate().skip(first) {
                let (size, end) = segment.end();
                if size > 0 && end > offset {
                    spans.push(Span {
                        offsets: segment.base_offset..end,
                        size,
                        max_timestamp_ms: segment.largest_timestamp_ms()?,
                        opened_ms: segment.created_ms(),
                        is_active: index + 1 == segments.len(),
                    });
                }
            }
            Ok(spans)
        })
    }

    /// Bytes of the batches from `offset` on.
    pub fn size_from(&self, offset: Offset) -> Result<u64, ReadError> {
        self.with_segments(|segments| {
            let mut size = 0;
            for segment in segments.iter().filter(|it| it.next_offset() > offset) {
                self.keep_warm();
                size += segment.size().saturating_sub(segment.position_of(offset)?);
            }
            Ok(size)
        })
    }

    /// Rolls the active segment, if it has records.
    pub fn close_segment(&self) -> Result<(), AppendError> {
        self.check_writable(&self.writer.lock())?;
        Ok(self.roll_active()?)
    }

    /// Builds the next object to upload from the first batches of `offsets`. All transactions in `offsets` must have
    /// ended.
    pub fn read_object(&self, offsets: Range<Offset>) -> Result<ObjectBuilder, ReadError> {
        let size = usize::try_from(self.size_from(offsets.start)?).unwrap_or(usize::MAX);
        let mut object = ObjectBuilder::new(offsets.start, size.min(OBJECT_SIZE));
        let mut bytes = Vec::new();
        while object.end() < offsets.end {
            let size_max = OBJECT_SIZE.saturating_sub(object.size()).min(BLOCK_SIZE);
            let (slice, aborted) =
                self.read_committed(object.end(), offsets.end, size_max, object.size() == 0)?;
            if slice.is_empty() {
                break;
            }
            bytes.clear();
            slice.read_into(&mut bytes)?;
            let aborted = if regressed!(UploadWithoutAborts) { &[][..] } else { &aborted };
            let aborted = AbortedRanges::new(aborted);
            for batch in batches(&bytes) {
                let batch = batch?;
                // The next read then verifies the segment, and marks the log as damaged.
                batch.check_crc().inspect_err(|_| self.look_again_from(offsets.start))?;
                object.push(&batch, &aborted);
            }
        }
        Ok(object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::config::{Durability, TopicConfig};
    use crate::record::Compression;
    use crate::storage::tests::test_support::{Disk, append, batch};

    #[test]
    fn a_replay_rolls_by_its_timestamps_only_without_tiering() {
        for (is_tiered, segments) in [(false, 2), (true, 1)] {
            let disk = Disk::new(Durability::PageCache);
            let log = disk.create("t", &TopicConfig { segment_ms: 1000, ..TopicConfig::default() });
            let mut settings = TopicConfig::clone(&log.config());
            settings.tier.is_enabled = is_tiered;
            log.config.store(settings.into());
            for timestamp_ms in [1, 5000] {
                append(&log, 0, batch(Compression::None, &[(timestamp_ms, 1)])).unwrap();
            }
            assert_eq!(log.spans(0).unwrap().len(), segments);
        }
    }

    #[test]
    fn old_timestamps_count_only_once_the_segment_was_open_for_a_minute() {
        let opened_ms = 7_200_000;
        let span = Span { offsets: 0..1, size: 1, max_timestamp_ms: 0, opened_ms, is_active: true };
        assert_eq!(span.roll_age_ms(opened_ms + 59_999), 59_999);
        assert_eq!(span.roll_age_ms(opened_ms + 60_000), 7_260_000);
    }
}
