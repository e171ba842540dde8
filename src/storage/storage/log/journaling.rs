//! A log's side of the journal: which of its bytes go there, and when its entries are cancelled.

use std::fs::File;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use super::super::fs::Unsynced;
use super::super::journal::{FrameBuilder, Journal, Place, Void};
use super::super::log_dir::LogDir;
use super::super::segment::Segment;
use super::super::{Result, fs};
use super::flush::Flushed;
use super::{PARTITION_METADATA, PartitionLog};
use crate::types::Offset;

/// From this many new bytes in one round on, a log should sync its own segment, so that they are written only once.
const LARGE_STEP: u64 = 32 << 10;
/// From this many on, it always does.
const STEP_MAX: u64 = 512 << 10;
/// Journaled bytes are written back once a log has so many. They stay behind its last page, which appends still change.
const WRITE_BEHIND: u64 = 64 << 10;
const LAST_PAGE: u64 = 4 << 10;

/// The end of the bytes that are durable: synced in their segments, or in the journal.
#[derive(Debug, Clone)]
pub(super) struct Cover {
    /// Compaction can put another segment under the same base offset.
    segment: Weak<Segment>,
    place: Place,
}

impl Cover {
    pub(super) fn end_of(segment: &Arc<Segment>) -> Self {
        Self::at(segment, segment.size())
    }

    fn at(segment: &Arc<Segment>, position: u64) -> Self {
        let place = Place { segment: segment.base_offset, position, is_first: false };
        Self { segment: Arc::downgrade(segment), place }
    }

    /// The segments from the covered one on, each with its bytes beyond the cover and the offset after them.
    fn rest<'a>(
        &self,
        segments: &'a [Arc<Segment>],
    ) -> Option<impl Iterator<Item = (&'a Arc<Segment>, Range<u64>, Offset)> + use<'a>> {
        let first = segments.iter().rposition(|it| Arc::as_ptr(it) == self.segment.as_ptr())?;
        let mut from = self.place.position;
        Some(segments[first..].iter().map(move |segment| {
            let (size, end_offset) = segment.end();
            (segment, std::mem::take(&mut from)..size, end_offset)
        }))
    }
}

#[derive(Debug, Default)]
pub(super) struct JournalState {
    /// `None`: the files may hold bytes on disk that were cut off, so the next flush must sync them.
    cover: Option<Cover>,
    /// Grows when the cover is dropped, so that a sync that began before does not restore it.
    pub(super) resets: u64,
    /// Of the last frame with an entry of this log.
    sequence: Option<u64>,
    /// No entry that counts has a record from here on.
    end_offset: Offset,
    /// Bytes journaled since the last sync of the segments: all, those of large steps, and those written back already.
    backlog: u64,
    large_backlog: u64,
    written_back: u64,
    is_write_behind_queued: bool,
}

impl JournalState {
    pub(super) fn on_directory_made(&mut self, first: &Arc<Segment>) {
        let mut cover = Cover::at(first, 0);
        cover.place.is_first = true;
        self.cover = Some(cover);
    }

    pub(super) fn uncover(&mut self) {
        self.cover = None;
        self.resets += 1;
    }

    pub(super) fn on_sync_begun(&mut self) {
        (self.backlog, self.large_backlog, self.written_back) = (0, 0, 0);
    }

    /// Everything before `cover` is synced.
    pub(super) fn on_synced(&mut self, cover: Cover) {
        let key = |cover: &Cover| (cover.place.segment, cover.place.position);
        if self.cover.as_ref().is_none_or(|known| key(known) <= key(&cover)) {
            self.cover = Some(cover);
        }
    }

    /// Whether a replay of `journal` would read an entry of this log.
    fn has_entries_in(&self, journal: &Journal) -> bool {
        self.sequence.is_some_and(|sequence| journal.needs(sequence))
    }

    fn unwritten_backlog(&self) -> u64 {
        self.backlog.saturating_sub(self.written_back)
    }

    /// A sync also writes the backlog. After a pause in a stream of small appends, that would delay them further.
    fn prefers_sync(&self, step: u64) -> bool {
        let small_backlog = self.backlog - self.large_backlog;
        step >= STEP_MAX || (step >= LARGE_STEP && self.large_backlog + step >= small_backlog)
    }

    /// The cover, if the bytes beyond it should go to the journal.
    fn choose(&self, segments: &[Arc<Segment>]) -> Option<&Cover> {
        let cover = self.cover.as_ref()?;
        let sizes = cover.rest(segments)?.map(|(_, bytes, _)| bytes.end.checked_sub(bytes.start));
        Some(cover).filter(|_| sizes.sum::<Option<u64>>().is_some_and(|it| !self.prefers_sync(it)))
    }
}

/// The outcome of [`PartitionLog::copy_to_journal`].
pub(in super::super) enum Journaled {
    /// `mark` holds once the frame is synced. `previous` is the frame with the log's entry before this one.
    Done {
        mark: Flushed,
        previous: Option<u64>,
        /// The syncer should call [`PartitionLog::take_write_behind`].
        wants_write_behind: bool,
    },
    /// All its bytes are durable already.
    Nothing(Flushed),
    NoRoom,
    NeedsSync,
}

impl PartitionLog {
    /// Whether its next flush would use the journal.
    pub(in super::super) fn wants_journal(&self) -> bool {
        !self.is_page_cache() && self.flush.lock().journal.choose(&self.segments.load()).is_some()
    }

    /// Copies the bytes that are not durable yet into the frame with this sequence number.
    #[inline]
    pub(in super::super) fn copy_to_journal(
        self: &Arc<Self>,
        dir: &LogDir,
        frame: &mut FrameBuilder,
        sequence: u64,
    ) -> Journaled {
        // From here on an append asks for another round.
        self.flush_queued.swap(false, Ordering::AcqRel);
        // A truncation takes this lock before it changes a file.
        let mut flush = self.flush.lock();
        if self.is_page_cache() || self.is_gone() || !self.lies_in(dir) {
            return Journaled::NeedsSync;
        }
        let mark = Flushed::new(self, self.end_offset(), flush.generation());
        let (segments, state) = (self.segments.load(), &mut flush.journal);
        let Some(mut cover) = state.choose(&segments).cloned() else { return Journaled::NeedsSync };
        let (frame_size, mut step, mut journaled_end) = (frame.size(), 0, state.end_offset);
        let rest = cover.rest(&segments).into_iter().flatten();
        for (segment, bytes, end_offset) in rest.filter(|(_, bytes, _)| !bytes.is_empty()) {
            let size = usize::try_from(bytes.end - bytes.start).unwrap_or(usize::MAX);
            let place =
                Place { segment: segment.base_offset, position: bytes.start, ..cover.place };
            let Some(space) = frame.push_records((&self.name, self.topic_id), place, size) else {
                frame.truncate(frame_size);
                return Journaled::NoRoom;
            };
            if segment.find_open_file().is_none_or(|it| fs::read(&it, space, bytes.start).is_err())
            {
                frame.truncate(frame_size);
                return Journaled::NeedsSync;
            }
            (cover, journaled_end) = (Cover::at(segment, bytes.end), end_offset);
            step += size as u64;
        }
        if step == 0 {
            return Journaled::Nothing(mark);
        }
        (state.cover, state.end_offset) = (Some(cover), journaled_end);
        state.backlog += step;
        state.large_backlog += if step >= LARGE_STEP { step } else { 0 };
        let wants_write_behind =
            !state.is_write_behind_queued && state.unwritten_backlog() >= WRITE_BEHIND + LAST_PAGE;
        state.is_write_behind_queued |= wants_write_behind;
        Journaled::Done { mark, previous: state.sequence.replace(sequence), wants_write_behind }
    }

    /// Bytes that only the journal has on disk.
    pub(in super::super) fn journal_backlog(&self) -> u64 {
        self.flush.lock().journal.backlog
    }

    /// Those of them whose write-back has not been started.
    pub(in super::super) fn unwritten_backlog(&self) -> u64 {
        self.flush.lock().journal.unwritten_backlog()
    }

    /// The next `size` bytes of the backlog in the active segment, for write-back; `None` when fewer are left.
    pub(in super::super) fn next_write_back(
        &self,
        dir: &LogDir,
        size: u64,
    ) -> Option<(Arc<File>, Range<u64>)> {
        let state = &mut self.flush.lock().journal;
        let active = self.segments.load().last().filter(|_| self.lies_in(dir)).cloned()?;
        let left = state.unwritten_backlog().min(active.size());
        let (file, start) =
            (active.find_open_file().filter(|_| left > size)?, active.size().saturating_sub(left));
        state.written_back = state.backlog - left + size;
        Some((file, start..start + size))
    }

    /// As [`PartitionLog::next_write_back`], for the complete pages of the backlog, up to `size_max` bytes.
    pub(in super::super) fn take_write_behind(
        &self,
        dir: &LogDir,
        size_max: u64,
    ) -> Option<(Arc<File>, Range<u64>)> {
        let unwritten = {
            let state = &mut self.flush.lock().journal;
            state.is_write_behind_queued = false;
            state.unwritten_backlog().min(self.segments.load().last()?.size())
        };
        let size = unwritten.checked_sub(LAST_PAGE).filter(|size| *size > 0)?;
        self.next_write_back(dir, size.min(size_max))
    }

    /// Adds every file that a replay might write, whatever a sync under way has taken on.
    pub(in super::super) fn add_journaled_files(&self, unsynced: &mut Unsynced) {
        let (dir, flush) = (self.dir(), self.flush.lock());
        if flush.journal.has_entries_in(&dir.journal) {
            let segments = self.segments.load();
            let later = segments.iter().filter(|it| it.next_offset() > flush.synced_end());
            unsynced.paths.extend(later.map(|segment| segment.path().to_path_buf()));
            unsynced.paths.push(self.path().join(PARTITION_METADATA));
            unsynced.dirs.extend([self.path(), dir.path.clone()]);
        }
    }

    /// Cancels the log's entries in `offsets` with the next frame. True if it may have any.
    pub(super) fn void_soon(&self, offsets: Range<Offset>) -> bool {
        let dir = self.dir();
        let state = &mut self.flush.lock().journal;
        let is_needed = state.has_entries_in(&dir.journal);
        if !is_needed || state.end_offset <= offsets.start {
            // An earlier void entry that covers these offsets may still be queued.
            return is_needed;
        }
        if offsets.end >= state.end_offset {
            state.end_offset = offsets.start;
        }
        dir.journal.push_void(Void { log: self.id(), offsets });
        dir.flush.add(|_| {});
        true
    }

    /// As [`PartitionLog::void_soon`], and waits until that is durable.
    pub(super) fn void(&self, offsets: Range<Offset>) -> Result<()> {
        let dir = self.dir();
        if self.void_soon(offsets) { dir.journal.commit_voids(&dir) } else { Ok(()) }
    }

    /// Syncs the records that only the journal has, before the log is set aside.
    pub(in super::super) fn sync_journaled(&self) -> Result<()> {
        let _writer = self.writer.lock();
        self.leave_journal()
    }

    /// Makes the log independent of the journal before its files are moved or replaced. The caller holds the writer lock.
    pub(super) fn leave_journal(&self) -> Result<()> {
        let dir = self.dir();
        if !dir.journal.is_enabled() {
            return Ok(());
        }
        self.flush.lock().journal.uncover();
        let mut unsynced = Unsynced::default();
        self.add_journaled_files(&mut unsynced);
        unsynced.sync_each(&dir).map_err(|error| dir.fail(error))?;
        self.void_soon(0..Offset::MAX);
        dir.journal.commit_voids(&dir)
    }
}
