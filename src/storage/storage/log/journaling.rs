//! A log's use of the journal: which of its bytes are journaled, and when its journal entries are cancelled.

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

/// A log with at least this many new bytes in one flush prefers syncing its own segment to using the journal, so that
/// the bytes are written only once.
const LARGE_STEP: u64 = 32 << 10;
/// A log with at least this many new bytes in one flush always syncs its own segment instead of using the journal.
const STEP_MAX: u64 = 512 << 10;
/// Write-back of a segment starts once its log has this many journaled bytes that are not written back. It leaves out
/// the last page, which appends still change.
const WRITE_BEHIND: u64 = 64 << 10;
const LAST_PAGE: u64 = 4 << 10;

/// The position up to which a log's bytes are durable, either synced in their segments or held in the journal.
#[derive(Debug, Clone)]
pub(super) struct Cover {
    /// The segment in which the durable bytes end. Its base offset would not identify it, because compaction can put
    /// another segment there.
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

    /// The log's bytes after this durable position: for its segment and each later one, the segment, its byte range
    /// that is not durable yet, and its end offset. `None` if this position's segment is not in `segments`.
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
    /// The position up to which the log is durable. `None` if the disk may still hold truncated bytes, so that the next
    /// flush must sync the files.
    cover: Option<Cover>,
    /// Counts how often the log's durable position (`cover`) was cleared, so that a sync that began before it was
    /// cleared does not restore it.
    pub(super) resets: u64,
    /// The sequence number of the last journal frame with an entry of this log.
    sequence: Option<u64>,
    /// The end of this log's journaled records. No entry that is still valid has a record at or above this offset.
    end_offset: Offset,
    /// The bytes journaled since the last sync of the segments. Of these, `large_backlog` counts those from flushes of
    /// at least `LARGE_STEP`, and `written_back` those whose write-back has started.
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

    /// Advances the log's durable position to `cover`, after all segment bytes before it have been synced.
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

    /// Returns true if `step` new bytes should be made durable by syncing their segment instead of through the journal.
    /// A segment sync also writes all journaled bytes that are not synced yet. So a large backlog from small appends
    /// favours the journal: a sync would delay appends that queued up during a pause.
    fn prefers_sync(&self, step: u64) -> bool {
        let small_backlog = self.backlog - self.large_backlog;
        step >= STEP_MAX || (step >= LARGE_STEP && self.large_backlog + step >= small_backlog)
    }

    /// The position up to which the log is durable, if the bytes beyond it should go to the journal. `None` if the
    /// segments should be synced instead.
    fn choose(&self, segments: &[Arc<Segment>]) -> Option<&Cover> {
        let cover = self.cover.as_ref()?;
        let sizes = cover.rest(segments)?.map(|(_, bytes, _)| bytes.end.checked_sub(bytes.start));
        sizes.sum::<Option<u64>>().is_some_and(|it| !self.prefers_sync(it)).then_some(cover)
    }
}

/// The outcome of [`PartitionLog::copy_to_journal`].
pub(in super::super) enum Journaled {
    /// The log's new bytes were copied into the journal frame. Once the frame is synced, the log is durable up to the
    /// end offset in `mark`. `previous` is the sequence number of the last earlier frame with an entry of this log.
    Done {
        mark: Flushed,
        previous: Option<u64>,
        /// True if the syncer thread should start writing the log's journaled bytes back to their segment, with
        /// [`PartitionLog::take_write_behind`].
        wants_write_behind: bool,
    },
    /// There was nothing to copy: all bytes of the log are durable already.
    Nothing(Flushed),
    NoRoom,
    NeedsSync,
}

impl PartitionLog {
    /// Returns true if the log's next flush would use the journal.
    pub(in super::super) fn wants_journal(&self) -> bool {
        !self.is_page_cache() && self.flush.lock().journal.choose(&self.segments.load()).is_some()
    }

    /// Copies this log's bytes that are not durable yet into `frame`, the journal's next write, whose number is
    /// `sequence`.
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

    /// The number of this log's bytes that are durable only in the journal, and not yet synced in their segments.
    pub(in super::super) fn journal_backlog(&self) -> u64 {
        self.flush.lock().journal.backlog
    }

    /// The number of this log's journaled bytes whose write-back to their segment has not been started.
    pub(in super::super) fn unwritten_backlog(&self) -> u64 {
        self.flush.lock().journal.unwritten_backlog()
    }

    /// Takes the next `size` bytes of the active segment that are so far durable only in the journal, for the caller to
    /// start their write-back to disk. Returns the file and byte range, or `None` unless more than `size` bytes are
    /// left.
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

    /// Takes up to `size_max` journaled bytes of the active segment, for the caller to start their write-back to disk.
    /// Returns the file and byte range. Leaves out the last page, which appends still change.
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

    /// Adds to `unsynced` every file of this log that a journal replay might write, even if a sync in progress covers
    /// it already.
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

    /// Queues a void entry that cancels the log's journal entries for `offsets` with the next frame. Returns true if
    /// the journal may hold entries of this log.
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

    /// Cancels this log's journal entries for `offsets`, so that a replay does not restore them. Unlike
    /// [`PartitionLog::void_soon`], it waits until the cancellation is durable.
    pub(super) fn void(&self, offsets: Range<Offset>) -> Result<()> {
        let dir = self.dir();
        if self.void_soon(offsets) { dir.journal.commit_voids(&dir) } else { Ok(()) }
    }

    /// Syncs the records that are durable only in the journal to their segments. Call it before the log's directory is
    /// renamed as stray.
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
