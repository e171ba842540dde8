//! Cutting the log off, at either end.
//!
//! Files go from the end towards the beginning, so that a crash in between leaves a longer prefix, which the next
//! follower fetch cuts again.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::super::fs::{self, remove_if_exists};
use super::super::room::is_exhausted;
use super::super::segment::Segment;
use super::super::transactions::Unstable;
use super::super::{AppendError, Error, ReadError, Result};
use super::reclaim::{empty_and_rename, is_reusable};
use super::replay::Replay;
use super::{PartitionLog, Writer};
use crate::types::Offset;
use crate::types::probes::regressed;
use crate::types::time::{steady_ms, wall_ms};

impl PartitionLog {
    /// Drops everything from `offset` on. Returns the new end offset, which is lower when `offset` is inside a batch,
    /// or in a gap that compaction left.
    pub fn truncate_to(&self, offset: Offset) -> Result<Offset, AppendError> {
        let mut writer = self.writer.lock();
        self.check_writable(&writer)?;
        let end_offset = self.end_offset();
        if offset >= end_offset {
            // An epoch without a record yet may still be one that never was.
            self.epochs.lock().truncate_from_end(end_offset);
            return Ok(end_offset);
        }
        let segments = self.segments.load_full();
        let mut kept = segments.partition_point(|segment| segment.base_offset < offset);
        if segments.first().is_some_and(|first| first.base_offset == offset)
            && writer.snapshots.contains(&offset)
            && end_after_cut(&segments[..1], offset).is_ok()
        {
            // The first segment is emptied in place, because its snapshot has the producers of deleted segments.
            kept = 1;
        }
        if kept == 0 {
            self.restart_at(&mut writer, offset, offset.min(self.start_offset()))?;
            return Ok(offset);
        }
        let end = end_after_cut(&segments[..kept], offset);
        let end = end.map_err(|error| match into_error(error, &segments[kept - 1]) {
            // Nothing is cut yet: it may be tried again.
            error if error.is_resource_limit() => self.dir().on_starved(error),
            error => self.on_cut_failed(error),
        })?;
        // Nobody reads beyond from here on, and no flush that begins now counts for more.
        self.end_offset.fetch_min(end, Ordering::AcqRel);
        self.segments.store(Arc::new(segments[..kept].to_vec()));
        self.cut_durable_end(end).map_err(|error| self.on_cut_failed(error))?;
        let mut cut = || -> Result<Offset> {
            for segment in segments[kept..].iter().rev() {
                remove_segment(segment)?;
            }
            let end_offset = loop {
                let active = &segments[kept - 1];
                let end = active.truncate(offset).map_err(|error| into_error(error, active))?;
                if kept == 1 || active.size() > 0 {
                    break end;
                }
                // An empty segment would leave a gap behind the one before, if that was the reason to roll.
                kept -= 1;
                self.segments.store(Arc::new(segments[..kept].to_vec()));
                remove_segment(active)?;
            };
            self.drop_snapshots(&mut writer, end_offset)?;
            // No file that was removed must come back behind what is written from now on.
            // Recovery would take the producers that an old snapshot lacks for expired.
            fs::Change::of(self.path()).sync()?;
            // Nor must what was cut: the high watermark may pass it, and be checkpointed, before the next flush.
            let active = &segments[kept - 1];
            if self.is_page_cache() || !regressed!(SkipTruncationSync) {
                fs::sync(&*active.file()?, active.path())?;
            }
            writer.changed = true;
            self.reload_producers(&mut writer, end_offset)?;
            Ok(end_offset)
        };
        let end_offset = cut().map_err(|error| self.on_cut_failed(error))?;
        self.publish_cut(end_offset, self.start_offset().min(end_offset))?;
        self.assert_order(&writer);
        Ok(end_offset)
    }

    /// Drops everything and goes on at `start`.
    pub fn truncate_fully(&self, start: Offset) -> Result<(), AppendError> {
        let mut writer = self.writer.lock();
        self.check_writable(&writer)?;
        writer.verifications.forget_sequences();
        self.restart_at(&mut writer, start, start)
    }

    /// An empty log that goes on at `end`; a leader's first batch may begin below `start`.
    pub(super) fn restart_at(
        &self,
        writer: &mut Writer,
        end: Offset,
        start: Offset,
    ) -> Result<(), AppendError> {
        let segments = self.segments.load_full();
        if segments.is_empty() {
            if end > 0 {
                // Without files, the next start would have it begin at 0.
                self.make_directory(end, wall_ms())?;
                writer.changed = true;
            }
            self.epochs.lock().clear();
            return self.publish_cut(end, start);
        }
        // The files go one after the other: no flush that begins before they are gone counts for anything in them, and no
        // recovery expects one.
        self.end_offset.store(0, Ordering::Release);
        self.segments.store(segments[..1].to_vec().into());
        self.cut_ends(0, end).map_err(|error| self.on_cut_failed(error))?;
        writer.producers.clear();
        *self.unstable.lock() = Unstable::default();
        let restart = || -> Result<()> {
            writer.changed = true;
            // Another program may take what a removal frees, before the new segment is created.
            let reuses_first = is_exhausted(&self.dir().path) && is_reusable(&segments[0]);
            for segment in segments[usize::from(reuses_first)..].iter().rev() {
                remove_segment(segment)?;
            }
            self.drop_snapshots(writer, -1)?;
            if reuses_first {
                empty_and_rename(&segments[0], end)?;
            }
            let segment = Segment::create(&self.path(), end, &self.config.load(), wall_ms())?;
            self.segments.store(Arc::new(vec![Arc::new(segment)]));
            Ok(())
        };
        fs::Change::of(self.path()).commit(restart).map_err(|error| self.on_cut_failed(error))?;
        self.epochs.lock().clear();
        self.publish_cut(end, start)
    }

    /// Brings offsets and epochs in line with a log that ends at `end` now, and has that written down.
    fn publish_cut(&self, end: Offset, start: Offset) -> Result<(), AppendError> {
        self.end_offset.store(end, Ordering::Release);
        let start_before = self.start_offset.swap(start, Ordering::AcqRel);
        if start < start_before {
            self.lower_base(start);
            // A start that is ahead of the log would drop what is written there from now on.
            self.dir().write_log_starts().map_err(|error| self.on_cut_failed(error))?;
        } else if start > start_before {
            self.on_start_moved();
        }
        self.cut_durable_end(end).map_err(|error| self.on_cut_failed(error))?;
        let has_complete = self.flush.lock().unsealed().next().is_some();
        if let Some(me) = self.me.upgrade().filter(|_| has_complete) {
            // If the housekeeper was about to sync them, that did not count.
            self.dir().chores.add(|chores| chores.sealed.push(me));
        }
        if self.clean_end.fetch_min(end, Ordering::AcqRel) > end {
            self.dir().chores.add(|chores| chores.clean_ends = true);
        }
        self.epochs.lock().truncate_from_end(end);
        self.keep_warm();
        if !self.is_page_cache() {
            self.flush_soon();
        }
        Ok(self.write_epochs_if_changed()?)
    }

    /// Removes the producer snapshots above `offset`: they tell of batches that are gone. The caller syncs the directory.
    fn drop_snapshots(&self, writer: &mut Writer, offset: Offset) -> Result<()> {
        while let Some(snapshot) = writer.snapshots.pop_if(|snapshot| *snapshot > offset) {
            remove_if_exists(&self.snapshot_path(snapshot))?;
        }
        Ok(())
    }

    /// Producer state as of `end_offset`.
    pub(super) fn reload_producers(&self, writer: &mut Writer, end_offset: Offset) -> Result<()> {
        let segments = self.segments.load_full();
        let first_base = segments.first().map_or(end_offset, |first| first.base_offset);
        let range = (first_base, end_offset);
        let high_watermark = self.high_watermark_checkpoint();
        let mut replay =
            Replay::begin(self, &mut writer.snapshots, range, high_watermark, steady_ms())?;
        replay.read(&segments)?;
        writer.producers = replay.producers;
        self.snapshot_if_expired(writer);
        *self.unstable.lock() = replay.unstable;
        Ok(())
    }
}

/// Where a log ends at the least when it is cut off at `offset`, which is in the last of `segments`.
fn end_after_cut(segments: &[Arc<Segment>], offset: Offset) -> Result<Offset, ReadError> {
    let [before @ .., active] = segments else { return Ok(offset) };
    let file = active.file()?;
    Ok(match (active.find_batch(&file, offset, active.size())?, before.last()) {
        // The segment goes.
        (Some(first), Some(before)) if first.position == 0 => before.next_offset(),
        // What was before may have ended in a gap.
        (Some(first), _) => active.end_before(&file, first.position, active.size())?,
        (None, _) => active.next_offset().min(offset),
    })
}

pub(super) fn remove_segment(segment: &Segment) -> Result<()> {
    segment.paths().iter().rev().try_for_each(|path| remove_if_exists(path))
}

/// Damage names the segment.
pub(super) fn into_error(error: ReadError, segment: &Segment) -> Error {
    match error {
        ReadError::Storage(error) if !error.is_unreadable() => error,
        other => Error::malformed(segment.path(), other.to_string()),
    }
}
