//! Frees the active segment once the log start has reached its end.
//!
//! Normally the log rolls, and the old segment is deleted like any other. A roll creates files, which a full disk
//! refuses. The segment's own file is then renamed and emptied instead, which needs no block and no inode.
//!
//! Invariant: the log start is durable first. After a crash, recovery finds no valid batch in a file that was renamed but
//! not yet emptied, and truncates it.

use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use super::super::segment::{Segment, file_name};
use super::super::{Result, fs};
use super::{PartitionLog, Writer};
use crate::types::Offset;
use crate::types::time::wall_ms;

impl PartitionLog {
    /// Whether the oldest segment has batches, and all of them are below the log start.
    pub(super) fn has_segment_below_start(&self) -> bool {
        let oldest = self.segments.load().first().map(|oldest| oldest.end());
        oldest.is_some_and(|(size, end)| size > 0 && end <= self.start_offset())
    }

    /// Frees the active segment if it is the only one and all its records are below the durable log start offset. Call
    /// it after the earlier segments were discarded.
    pub(super) fn reclaim_active(&self, writer: &mut Writer) -> Result<()> {
        let (segments, end) = (self.segments.load_full(), self.end_offset());
        let [active] = &segments[..] else { return Ok(()) };
        if active.size() == 0 || self.durable_start_offset() < end || self.is_damaged() {
            return Ok(());
        }
        let reclaimed = match self.roll(writer, active, end, wall_ms()) {
            Ok(_) => Ok(()),
            Err(error) if error.is_full() && is_reusable(active) => self.reuse(writer, active, end),
            Err(error) => Err(error),
        };
        reclaimed.map_err(|error| {
            if error.passes() {
                self.on_start_moved();
                return error;
            }
            self.on_write_failed(error)
        })
    }

    /// Renames and empties the file of `active`, so that it becomes a new segment with base offset `end`.
    fn reuse(&self, writer: &mut Writer, active: &Arc<Segment>, end: Offset) -> Result<()> {
        self.void(active.base_offset..end)?;
        let old = std::slice::from_ref(active);
        // A flush would otherwise look for the file under its old name.
        Segment::retire(old)?;
        let path = self.path().join(file_name(end, "log"));
        fs::rename(active.path(), &path).inspect_err(|_| Segment::reinstate(old))?;
        let empty = || -> Result<Arc<Segment>> {
            let [_log, indexes @ ..] = active.paths();
            fs::Change::of(self.path()).remove(indexes)?;
            let segment = Segment::create(&self.path(), end, &self.config.load(), wall_ms())?;
            fs::sync(&*segment.file()?, &path)?;
            Ok(Arc::new(segment))
        };
        let segment = empty().map_err(|error| self.on_cut_failed(error))?;
        self.segments.store(Arc::new(vec![Arc::clone(&segment)]));
        self.flush.lock().on_reused(old, &segment);
        writer.changed = true;
        self.keep_warm();
        self.flush_soon();
        let outdated = writer.snapshots.partition_point(|&offset| offset < end);
        self.remove_oldest_snapshots(writer, outdated)?;
        if writer.snapshots.is_empty() && writer.producers.count() > 0 {
            // Until the disk has room for a snapshot, only memory has the producers of the deleted batches.
            self.snapshot_soon(writer);
        }
        Ok(())
    }
}

/// Whether the segment's file may get other content: no fetch is being sent from it, and no backup links to it.
pub(super) fn is_reusable(segment: &Segment) -> bool {
    // The segment and this function hold one reference each.
    segment.find_open_file().is_none_or(|file| Arc::strong_count(&file) <= 2)
        && segment.path().symlink_metadata().is_ok_and(|it| it.is_file() && it.nlink() == 1)
}

/// Durably empties the segment's file and gives it the name of a segment at `base_offset`. The caller syncs the directory.
pub(super) fn empty_and_rename(segment: &Segment, base_offset: Offset) -> Result<()> {
    let [path, indexes @ ..] = segment.paths();
    indexes.iter().try_for_each(|index| fs::remove_if_exists(index))?;
    let file = segment.file()?;
    fs::truncate(&file, &path, 0)?;
    fs::sync(&file, &path)?;
    if segment.base_offset == base_offset {
        return Ok(());
    }
    fs::rename(&path, &path.with_file_name(file_name(base_offset, "log")))
}
