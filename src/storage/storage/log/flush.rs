//! What is on disk, and what has to be synced before more may count as that.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::super::expectation::Checkpoint;
use super::super::fs;
use super::super::log_dir::LogDir;
use super::super::segment::Segment;
use super::super::{Error, Result, together};
use super::journaling::{Cover, JournalState};
use super::{EPOCHS, PARTITION_METADATA, PartitionLog};
use crate::metadata::config::TopicConfig;
use crate::types::Offset;
use crate::types::probes::regressed;
use crate::types::time::now;

#[derive(Debug, Default)]
pub(super) struct FlushState {
    /// Grows when the log is cut off, so that a sync that began before does not count.
    generation: u64,
    /// Segments before the active one with bytes that are not on disk.
    unsynced: Vec<Arc<Segment>>,
    /// Segments whose indexes and snapshots are not on disk.
    sealed: Vec<Arc<Segment>>,
    /// Where a segment ends that is complete, but may not be in `sealed` yet.
    rolling: Option<Offset>,
    /// The active segment was cut since it began. Until it is synced, a power loss may bring back the end that it had.
    is_cut: bool,
    /// Files in the partition's directory came or went.
    names_changed: bool,
    /// The directory is new or was recovered, and no flush has synced it yet.
    is_new: bool,
    /// Below, recovery trusts what it finds.
    recovery_point: Offset,
    /// The one in the checkpoint file.
    recovery_point_written: Offset,
    /// The largest that may be in the file at the moment.
    recovery_point_in_file_max: Offset,
    /// The largest high watermark that the manifest or its checkpoint file may hold.
    high_watermark_in_file_max: Offset,
    /// Below, the segments themselves are synced. The journal may have more.
    synced_end: Offset,
    /// On the syncer's list.
    is_sync_wanted: bool,
    pub(super) journal: JournalState,
}

impl FlushState {
    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    pub(super) fn recovery_point_written(&self) -> Offset {
        self.recovery_point_written
    }

    pub(super) fn synced_end(&self) -> Offset {
        self.synced_end
    }

    /// A log was opened with its segments synced up to `end_offset`; with `cover`, all of them are.
    pub(super) fn on_loaded(&mut self, end_offset: Offset, cover: Option<Cover>) {
        self.synced_end = end_offset;
        cover.into_iter().for_each(|cover| self.journal.on_synced(cover));
    }

    pub(super) fn on_directory_made(&mut self, first: &Arc<Segment>) {
        self.journal.on_directory_made(first);
        self.is_new = true;
        self.names_changed = true;
    }

    pub(super) fn on_directory_recovered(&mut self) {
        self.is_new = true;
    }

    /// The active segment is about to end at `end`. True when it has to be on disk before another one follows: recovery
    /// would trust what the disk has instead.
    pub(super) fn on_rolling(&mut self, end: Offset) -> bool {
        self.rolling = Some(end);
        self.is_cut || self.recovery_point_in_file_max >= end
    }

    pub(super) fn on_rolled(&mut self, sealed: &Arc<Segment>) {
        self.rolling = None;
        self.is_cut = false;
        self.unsynced.push(Arc::clone(sealed));
        self.sealed.push(Arc::clone(sealed));
        self.names_changed = true;
    }

    /// Complete segments that are not on disk with all that belongs to them.
    pub(super) fn unsealed(&self) -> impl Iterator<Item = &Arc<Segment>> {
        self.sealed.iter()
    }

    /// Nothing from `end_offset` on is in the files any more, and `active` is appended to.
    pub(super) fn on_truncated(&mut self, end_offset: Offset, active: Option<&Arc<Segment>>) {
        self.generation += 1;
        self.names_changed = true;
        self.is_cut = true;
        self.recovery_point = self.recovery_point.min(end_offset);
        self.synced_end = self.synced_end.min(end_offset);
        self.journal.uncover();
        self.unsynced.retain(|segment| segment.base_offset < end_offset);
        // The one that is cut is complete no longer, nor is one that lost only what came after it.
        let is_active = |it: &Arc<Segment>| active.is_some_and(|active| Arc::ptr_eq(active, it));
        self.sealed.retain(|segment| segment.next_offset() <= end_offset && !is_active(segment));
    }

    /// After a failed roll, the file of `old` has become the empty segment `active`.
    pub(super) fn on_reused(&mut self, old: &[Arc<Segment>], active: &Arc<Segment>) {
        self.rolling = None;
        self.on_discarded(old);
        self.on_truncated(active.base_offset, Some(active));
    }

    /// The log lies elsewhere now. What has to be synced there is in `unsynced`.
    pub(super) fn on_moved(
        &mut self,
        recovery_point: Offset,
        written: Offset,
        unsynced: &[Arc<Segment>],
    ) {
        let generation = self.generation + 1;
        *self = Self { generation, ..Self::default() };
        self.on_opened(recovery_point, written, unsynced);
    }

    /// They need no sync any more.
    pub(super) fn on_discarded(&mut self, segments: &[Arc<Segment>]) {
        let is_left = |it: &Arc<Segment>| !segments.iter().any(|gone| Arc::ptr_eq(gone, it));
        self.unsynced.retain(is_left);
        self.sealed.retain(is_left);
    }

    /// The state of a log that was just opened; `suspects` were recovered.
    pub(super) fn on_opened(
        &mut self,
        recovery_point: Offset,
        written: Offset,
        suspects: &[Arc<Segment>],
    ) {
        self.recovery_point = recovery_point;
        self.recovery_point_written = written;
        self.recovery_point_in_file_max = written;
        self.names_changed = !suspects.is_empty();
        // What was made just before the crash may be known to the page cache only, the directory itself too.
        self.is_new = self.names_changed;
        self.is_cut = self.names_changed;
        if let Some((_active, complete)) = suspects.split_last() {
            self.unsynced = complete.to_vec();
            self.sealed = complete.to_vec();
        }
    }
}

/// What one flush of one log has to sync.
pub(in super::super) struct Dirty {
    pub(in super::super) log: Arc<PartitionLog>,
    pub(in super::super) files: Vec<Arc<File>>,
    /// Files that are not open.
    pub(in super::super) paths: Vec<PathBuf>,
    pub(in super::super) dirs: Vec<PathBuf>,
    /// It syncs the new directory.
    is_new: bool,
    end_offset: Offset,
    generation: u64,
    cover: Option<Cover>,
    cover_resets: u64,
}

/// How far a log is durable when a flush that began at this moment has ended.
pub(in super::super) struct Flushed {
    pub(in super::super) log: Arc<PartitionLog>,
    end_offset: Offset,
    generation: u64,
}

impl Flushed {
    pub(super) fn new(log: &Arc<PartitionLog>, end_offset: Offset, generation: u64) -> Self {
        Self { log: Arc::clone(log), end_offset, generation }
    }

    /// The flush has ended. True when the durable end moved.
    #[inline]
    pub(in super::super) fn publish(&self) -> bool {
        let flush = self.log.flush.lock();
        flush.generation == self.generation && self.log.raise_durable_end(self.end_offset)
    }
}

impl PartitionLog {
    /// Asks the flusher for a round. Appends in fsync mode do that themselves.
    pub fn flush_soon(&self) {
        if !self.flush_queued.swap(true, Ordering::AcqRel) {
            self.flush_here_soon();
        }
    }

    /// The same for a log that is in another directory now: it may be on the list of a flusher that never comes to it.
    pub(super) fn flush_here_soon(&self) {
        self.flush_queued.store(true, Ordering::Release);
        if let Some(me) = self.me.upgrade() {
            let dir = self.dir();
            dir.flush.work.lock().dirty.push(me);
            together::wake_flusher(dir);
        }
    }

    /// In page-cache mode nobody waits for a flush; `flush.messages` and `flush.ms` say when there is one all the same.
    pub(super) fn flush_as_configured(&self, config: &TopicConfig) {
        let flushed = self.durable_end_offset.load(Ordering::Acquire);
        if self.end_offset() - flushed >= config.flush_messages {
            self.flush_soon();
        } else if config.flush_ms < i64::MAX
            && let Ok(ms) = u64::try_from(config.flush_ms)
            && let Some(due) = now().checked_add(Duration::from_millis(ms))
        {
            self.dir().chores.add(|chores| chores.flushes.bring_forward(&self.name, due));
        }
    }

    /// Whether its directory is new or was recovered, and is not synced yet.
    pub(in super::super) fn awaits_first_flush(&self) -> bool {
        self.flush.lock().is_new
    }

    /// Whether the syncer of `dir` has to put the log on its list.
    pub(in super::super) fn on_sync_wanted(&self, dir: &LogDir) -> bool {
        // From here on an append asks for another round.
        self.flush_queued.swap(false, Ordering::AcqRel);
        let mut flush = self.flush.lock();
        if !self.lies_in(dir) {
            drop(flush);
            self.flush_soon();
            return false;
        }
        !self.is_gone() && !std::mem::replace(&mut flush.is_sync_wanted, true)
    }

    /// Takes what has to be synced so that everything before the present end offset is on disk. Nothing if the log does
    /// not lie in `dir` any more.
    pub(in super::super) fn begin_flush(self: &Arc<Self>, dir: &LogDir) -> Result<Option<Dirty>> {
        // From here on an append asks for another round. What was appended by one that did not ask is seen below.
        self.flush_queued.swap(false, Ordering::AcqRel);
        let mut flush = self.flush.lock();
        if !self.lies_in(dir) {
            drop(flush);
            self.flush_soon();
            return Ok(None);
        }
        flush.is_sync_wanted = false;
        let end_offset = self.end_offset();
        let segments = self.segments.load();
        let mut files = Vec::with_capacity(1 + flush.unsynced.len());
        let (mut paths, mut dirs) = (Vec::new(), Vec::new());
        for segment in flush.unsynced.iter().chain(segments.last()) {
            // After a crash a round may have more files than the process may open.
            if let Some(file) = segment.find_open_file() {
                files.push(file);
            } else {
                segment.path().metadata().map_err(Error::io("stat", segment.path()))?;
                paths.push(segment.path().to_path_buf());
            }
        }
        let is_new = flush.is_new;
        if is_new {
            paths.push(self.path().join(PARTITION_METADATA));
            dirs.push(self.dir().path.clone());
        }
        if is_new || (flush.names_changed && !segments.is_empty()) {
            dirs.push(self.path().clone());
        }
        flush.is_new &= !regressed!(TrustBegunFlush);
        flush.unsynced.clear();
        flush.names_changed = false;
        flush.journal.on_sync_begun();
        let (log, generation) = (Arc::clone(self), flush.generation);
        let (cover, cover_resets) = (segments.last().map(Cover::end_of), flush.journal.resets);
        Ok(Some(Dirty {
            log,
            files,
            paths,
            dirs,
            is_new,
            end_offset,
            generation,
            cover,
            cover_resets,
        }))
    }

    /// Everything in `dirty` was synced. True when the durable end moved.
    pub(in super::super) fn end_flush(&self, dirty: &Dirty) -> bool {
        let mut flush = self.flush.lock();
        if flush.generation != dirty.generation {
            return false;
        }
        flush.is_new &= !dirty.is_new;
        flush.synced_end = flush.synced_end.max(dirty.end_offset);
        let cover = dirty.cover.clone().filter(|_| flush.journal.resets == dirty.cover_resets);
        cover.into_iter().for_each(|cover| flush.journal.on_synced(cover));
        self.raise_durable_end(dirty.end_offset)
    }

    /// The caller holds the flush lock.
    fn raise_durable_end(&self, end_offset: Offset) -> bool {
        self.durable_end_offset.fetch_max(end_offset, Ordering::AcqRel) < end_offset
    }

    /// Before the log is cut off: what is written there from now on is neither on disk nor committed, whatever the
    /// checkpoints say.
    pub(super) fn cut_durable_end(&self, end_offset: Offset) -> Result<()> {
        self.cut_ends(end_offset, end_offset)
    }

    /// The same, for a log whose next record will have the offset `next`. The high watermark is lowered only to that, so
    /// that a log on a full disk can skip ahead without a write.
    pub(super) fn cut_ends(&self, end_offset: Offset, next: Offset) -> Result<()> {
        let stale = {
            let segments = self.segments.load();
            let mut flush = self.flush.lock();
            flush.on_truncated(end_offset, segments.last());
            self.durable_end_offset.fetch_min(end_offset, Ordering::AcqRel);
            self.high_watermark.fetch_min(next, Ordering::AcqRel);
            [
                (flush.recovery_point_in_file_max > end_offset).then_some(Checkpoint::RecoveryPoints),
                (flush.high_watermark_in_file_max > next).then_some(Checkpoint::HighWatermarks),
            ]
        };
        self.void(end_offset..Offset::MAX)?;
        let stale = Vec::from_iter(stale.into_iter().flatten());
        if stale.is_empty() { Ok(()) } else { self.dir().write_checkpoints(&stale) }
    }

    /// Makes complete segments durable with all that belongs to them, and moves the recovery point behind them. True
    /// when it moved.
    pub(in super::super) fn sync_sealed(&self) -> Result<bool> {
        let (sealed, generation, is_new) = {
            let flush = self.flush.lock();
            (flush.sealed.clone(), flush.generation, flush.is_new)
        };
        let (mut recovery_point, mut change) = (0, fs::Change::of(self.path()));
        for segment in &sealed {
            if self.is_gone() {
                return Ok(false);
            }
            let open = || fs::open(segment.path()).map(Arc::new);
            match segment.find_open_file().map_or_else(open, Ok) {
                Ok(file) => fs::sync(&file, segment.path())?,
                // It was taken out of the log.
                Err(error) if error.is_not_found() && !self.holds(segment) => continue,
                Err(error) => return Err(error),
            }
            change = change.needs(self.derived(segment));
            recovery_point = segment.next_offset();
        }
        if sealed.is_empty() {
            return Ok(false);
        }
        if is_new {
            // No flush has ended since the directory was made, or since a crash. Without it all of this is nobody's.
            change = change.needs([self.path().join(PARTITION_METADATA)]).needs_dir(&self.dir().path);
        }
        change.needs([self.path().join(EPOCHS)]).sync()?;
        let mut flush = self.flush.lock();
        if flush.generation != generation {
            return Ok(false);
        }
        flush.sealed.retain(|segment| !sealed.iter().any(|synced| Arc::ptr_eq(synced, segment)));
        let moved = recovery_point > flush.recovery_point;
        flush.recovery_point = flush.recovery_point.max(recovery_point);
        Ok(moved)
    }

    /// What belongs to a complete segment beside its `.log`.
    pub(super) fn derived(&self, segment: &Segment) -> impl Iterator<Item = PathBuf> + use<> {
        let snapshot = self.snapshot_path(segment.next_offset());
        let [_log, indexes @ ..] = segment.paths();
        indexes.into_iter().chain([snapshot])
    }

    /// For the checkpoint file: what is on disk with all that belongs to it. Only what was committed counts, so that a
    /// replica that is cut off for another leader's sake hardly ever has to take it back.
    pub(in super::super) fn recovery_point(&self) -> Offset {
        self.recovery_point_of(&self.flush.lock())
    }

    /// The same, when it is about to be written. A cut that comes now knows that it may be there already.
    pub(in super::super) fn on_recovery_point_writing(&self) -> Offset {
        let mut flush = self.flush.lock();
        let offset = self.recovery_point_of(&flush);
        flush.recovery_point_in_file_max = flush.recovery_point_in_file_max.max(offset);
        offset
    }

    /// The high watermark, for a checkpoint that is about to be written. A truncation below it rewrites the checkpoint.
    pub(super) fn on_high_watermark_writing(&self) -> Offset {
        let (mut flush, offset) = (self.flush.lock(), self.high_watermark_checkpoint());
        flush.high_watermark_in_file_max = flush.high_watermark_in_file_max.max(offset);
        offset
    }

    /// The manifest and the checkpoint file hold the high watermark `offset` now.
    pub(in super::super) fn on_high_watermark_written(&self, offset: Offset) {
        self.flush.lock().high_watermark_in_file_max = offset;
    }

    fn recovery_point_of(&self, flush: &FlushState) -> Offset {
        let committed = flush.synced_end.min(self.high_watermark_checkpoint());
        // Without its indexes and snapshot, a segment has to be read again.
        let unsealed = flush.sealed.first().map(|first| first.next_offset()).or(flush.rolling);
        let unsealed = unsealed.map_or(Offset::MAX, |end| end - 1);
        flush.recovery_point.max(committed.min(unsealed))
    }

    pub(in super::super) fn recovery_point_written(&self) -> Offset {
        self.flush.lock().recovery_point_written
    }

    /// The checkpoint file says `offset` now.
    pub(in super::super) fn on_recovery_point_written(&self, offset: Offset) {
        let before = {
            let mut flush = self.flush.lock();
            flush.recovery_point_in_file_max = offset;
            std::mem::replace(&mut flush.recovery_point_written, offset)
        };
        if offset > before {
            self.compact_soon();
        }
    }

    /// What [`PartitionLog::close`] gave is on disk.
    pub(in super::super) fn on_closed(&self) {
        let end_offset = self.end_offset();
        let mut flush = self.flush.lock();
        // That of a damaged log is beyond its end.
        flush.recovery_point = flush.recovery_point.max(end_offset);
        flush.synced_end = end_offset;
        self.durable_end_offset.store(end_offset, Ordering::Release);
        self.entry_state.lock().closed_at = (!self.is_damaged()).then_some(end_offset);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::config::Durability;
    use crate::record::Compression;
    use crate::storage::tests::test_support::{Disk, append, batch, small_config};

    #[test]
    fn a_flush_that_begins_before_the_first_segment_is_published_syncs_its_name() {
        let disk = Disk::new(Durability::PageCache);
        let log = disk.create("t", &small_config());
        log.make_directory(0, 0).unwrap();
        log.segments.store(Arc::default());
        let dirty = log.begin_flush(&log.dir()).unwrap().unwrap();
        assert_eq!(dirty.dirs, [disk.path().to_owned(), disk.partition_path("t")]);
    }

    /// Otherwise what is appended while it is synced would count as synced.
    #[test]
    fn a_segment_that_is_appended_to_again_does_not_count_as_complete() {
        let disk = Disk::new(Durability::PageCache);
        let log = disk.create("t", &small_config());
        while log.segments.load().len() < 2 {
            append(&log, 0, batch(Compression::None, &[(1, 100)])).unwrap();
        }
        let segments = log.segments.load_full();
        let mut flush = FlushState::default();
        flush.on_rolled(&segments[0]);
        flush.on_truncated(segments[1].base_offset, segments.last());
        assert_eq!(flush.unsealed().count(), 1, "the next one is there still");
        log.truncate_to(segments[1].base_offset).unwrap();
        assert_eq!(log.segments.load().len(), 1);
        flush.on_truncated(log.end_offset(), log.segments.load().last());
        assert_eq!((flush.unsealed().count(), log.flush.lock().unsealed().count()), (0, 0));
    }
}
