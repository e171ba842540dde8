//! Reading: slices by offset, records by time.

use std::ops::Range;
use std::sync::Arc;

use super::super::ReadError;
use super::super::segment::{Segment, Wanted};
use super::super::slice::Slice;
use super::super::transactions::Aborted;
use super::PartitionLog;
use super::truncate::into_error;
use crate::record::{Batch, BatchHeader, visit_timestamps};
use crate::types::{LeaderEpoch, Offset, TimestampMs};

/// A record found by time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampedOffset {
    pub timestamp_ms: TimestampMs,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

impl PartitionLog {
    /// Whole batches that hold offsets from `from` on and none at or above `upper`, at most `size_max` bytes of them
    /// (but the first one always with `at_least_one`). The first batch may begin below `from`. A slice ends with its
    /// segment at the latest.
    pub fn read(
        &self,
        from: Offset,
        upper: Offset,
        size_max: usize,
        at_least_one: bool,
    ) -> Result<Slice, ReadError> {
        let wanted = Wanted { from, upper, size_max, at_least_one };
        let read = || self.read_segments(&wanted, |_, _| Ok(())).map(|(slice, ())| slice);
        self.read_checked(from, read)
    }

    /// Whether a read from `from` finds its batches without reading a file. Never blocks.
    pub fn is_recent(&self, from: Offset) -> bool {
        from >= self.end_offset()
            || self.segments.load().last().is_none_or(|active| active.is_recent(from))
    }

    /// As [`PartitionLog::read`], and which transactions were aborted that have batches in the slice.
    pub fn read_committed(
        &self,
        from: Offset,
        upper: Offset,
        size_max: usize,
        at_least_one: bool,
    ) -> Result<(Slice, Vec<Aborted>), ReadError> {
        let wanted = Wanted { from, upper, size_max, at_least_one };
        let aborted = |segments: &[Arc<Segment>], slice: &Slice| {
            self.aborted(segments, from, slice.next_offset)
        };
        self.read_checked(from, || self.read_segments(&wanted, aborted))
    }

    /// As [`Self::read_committed`], but the slice ends early if more than `aborted_max` aborted transactions begin in it.
    pub fn read_committed_bounded(
        &self,
        offsets: Range<Offset>,
        size_max: usize,
        at_least_one: bool,
        aborted_max: usize,
    ) -> Result<(Slice, Vec<Aborted>), ReadError> {
        let read = |upper| self.read_committed(offsets.start, upper, size_max, at_least_one);
        let whole = read(offsets.end)?;
        let firsts = whole.1.iter().map(|it| it.first_offset);
        let mut firsts: Vec<_> = firsts.filter(|first| *first >= offsets.start).collect();
        if firsts.len() <= aborted_max {
            return Ok(whole);
        }
        let part = read(*firsts.select_nth_unstable(aborted_max).1)?;
        // Compaction can have left no batch in that part.
        Ok(if part.0.is_empty() { whole } else { part })
    }

    /// `beside` is shown the slice with the segments from its own on, as they were when it was read.
    fn read_segments<T: Default>(
        &self,
        wanted: &Wanted,
        beside: impl Fn(&[Arc<Segment>], &Slice) -> Result<T, ReadError>,
    ) -> Result<(Slice, T), ReadError> {
        self.with_segments(|segments| self.read_in(segments, wanted, &beside))
    }

    /// As [`PartitionLog::read_segments`], but takes no lock and marks no damage if it fails.
    pub(super) fn read_in<T: Default>(
        &self,
        segments: &[Arc<Segment>],
        wanted: &Wanted,
        beside: impl Fn(&[Arc<Segment>], &Slice) -> Result<T, ReadError>,
    ) -> Result<(Slice, T), ReadError> {
        let is_right = |header: &BatchHeader| {
            let epoch = self.epochs.lock().epoch_of(header.base_offset);
            epoch.is_none_or(|epoch| epoch == header.leader_epoch)
        };
        let (start, end, from) = (self.start_offset(), self.end_offset(), wanted.from);
        if !(start..=end).contains(&from) {
            return Err(ReadError::OutOfRange { requested: from, start, end });
        }
        let upper = wanted.upper.min(end);
        if from >= upper || (wanted.size_max == 0 && !wanted.at_least_one) {
            return Ok((Slice::empty(from), T::default()));
        }
        self.keep_warm();
        let wanted = Wanted { upper, ..*wanted };
        let first = segments.partition_point(|segment| segment.base_offset <= from);
        for index in first.saturating_sub(1)..segments.len() {
            // Compaction may leave a gap at the end of a segment: then the next one goes on.
            if let Some(slice) = segments[index].slice(&wanted, &is_right)? {
                // The housekeeper may have taken the log off its list before the file was opened.
                self.keep_warm();
                let beside = beside(&segments[index..], &slice)?;
                return Ok((slice, beside));
            }
        }
        Ok((Slice::empty(from), T::default()))
    }

    /// The first record at or after `timestamp_ms`, if it is below `upper`.
    pub fn find_by_timestamp(
        &self,
        timestamp_ms: TimestampMs,
        upper: Offset,
    ) -> Result<Option<TimestampedOffset>, ReadError> {
        let find = |segments: &[Arc<Segment>]| {
            let upper = upper.min(self.end_offset());
            let mut from = self.start_offset();
            self.keep_warm();
            let mut find_in = |segment: &Arc<Segment>| -> Result<_, ReadError> {
                while let Some(slice) = segment.find_batch_by_time(timestamp_ms, from)? {
                    let found = first_record(&slice, from, |found| found >= timestamp_ms)?;
                    if found.is_some() {
                        return Ok(found);
                    }
                    // Only records below the log start were late enough, or the header promised too much.
                    from = slice.next_offset;
                }
                Ok(None)
            };
            for segment in segments {
                let found = find_in(segment).map_err(|error| into_error(error, segment))?;
                if found.is_some() {
                    return Ok(found.filter(|found| found.offset < upper));
                }
            }
            Ok(None)
        };
        self.read_checked(self.start_offset(), || self.with_segments(find))
    }

    /// The first record that has the largest timestamp below `upper`.
    pub fn max_timestamp(&self, upper: Offset) -> Result<Option<TimestampedOffset>, ReadError> {
        self.read_checked(self.start_offset(), || self.find_newest(upper))
    }

    fn find_newest(&self, upper: Offset) -> Result<Option<TimestampedOffset>, ReadError> {
        let (start, upper) = (self.start_offset(), upper.min(self.end_offset()));
        self.keep_warm();
        // Of a batch that the log start divides, only the later records count; headers do not know of them.
        let wanted = Wanted { from: start, upper, size_max: 0, at_least_one: true };
        let (divided, ()) = self.read_segments(&wanted, |_, _| Ok(()))?;
        let mut best = None;
        let mut from = start;
        if self.start_offset_to_write().is_some() && !divided.is_empty() {
            best = newest_record(&divided, start)?;
            from = divided.next_offset;
        }
        let best = self.with_segments(|segments| {
            let mut best = best;
            for segment in segments.iter().take_while(|segment| segment.base_offset < upper) {
                best = newest_in(segment, from..upper, best)
                    .map_err(|error| into_error(error, segment))?;
            }
            Ok(best)
        })?;
        Ok(best.filter(|best| best.timestamp_ms >= 0))
    }
}

/// `best`, or the first record in a part of the segment that has a larger timestamp than it and all others there.
fn newest_in(
    segment: &Arc<Segment>,
    offsets: Range<Offset>,
    mut best: Option<TimestampedOffset>,
) -> Result<Option<TimestampedOffset>, ReadError> {
    let Range { start: from, end: upper } = offsets;
    let is_newer = |than: Option<TimestampedOffset>, timestamp_ms| {
        than.is_none_or(|than| timestamp_ms > than.timestamp_ms)
    };
    let Some((max_ms, slice)) = segment.find_newest_batch(from, upper)? else { return Ok(best) };
    if !is_newer(best, max_ms) {
        return Ok(best);
    }
    let newest = newest_record(&slice, from)?;
    if newest.is_some_and(|newest| newest.timestamp_ms == max_ms) {
        return Ok(newest);
    }
    // The header promised too much, as that of a batch does whose records were compacted away.
    segment.visit_batches(from, upper, |max_ms, slice| {
        if is_newer(best, max_ms)
            && let Some(newest) = newest_record(&slice, from)?
            && is_newer(best, newest.timestamp_ms)
        {
            best = Some(newest);
        }
        Ok(())
    })?;
    Ok(best)
}

/// The first record of one batch, at or after `from`, whose timestamp `is_wanted`.
fn first_record(
    slice: &Slice,
    from: Offset,
    is_wanted: impl Fn(TimestampMs) -> bool,
) -> Result<Option<TimestampedOffset>, ReadError> {
    let mut first = None;
    visit_records(slice, from, |record| {
        if first.is_none() && is_wanted(record.timestamp_ms) {
            first = Some(record);
        }
    })?;
    Ok(first)
}

/// The first of the records of one batch, at or after `from`, that have the largest timestamp.
fn newest_record(slice: &Slice, from: Offset) -> Result<Option<TimestampedOffset>, ReadError> {
    let mut newest: Option<TimestampedOffset> = None;
    visit_records(slice, from, |record| {
        if newest.is_none_or(|newest| record.timestamp_ms > newest.timestamp_ms) {
            newest = Some(record);
        }
    })?;
    Ok(newest)
}

fn visit_records(
    slice: &Slice,
    from: Offset,
    mut visit: impl FnMut(TimestampedOffset),
) -> Result<(), ReadError> {
    let mut bytes = Vec::new();
    slice.read_into(&mut bytes)?;
    let (batch, _) = Batch::split_first(&bytes)?;
    batch.check_crc()?;
    let leader_epoch = batch.header.leader_epoch;
    visit_timestamps(&batch, |offset, timestamp_ms| {
        if offset >= from {
            visit(TimestampedOffset { timestamp_ms, offset, leader_epoch });
        }
    })?;
    Ok(())
}
