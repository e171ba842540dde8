//! The journal of a log directory: one sync makes small appends to any number of partitions durable.
//!
//! ```text
//! append --> segment, unsynced --flusher: copies the new bytes--> frame, synced --> acknowledged
//!                              --syncer: checkpoint--> segment, synced --> the tail moves on
//! ```
//!
//! It is a physical redo log: an entry names a segment, a position and the bytes that belong there. The file is created
//! by the first small append of a run and removed by a clean stop or a replay. When the journal is full, logs sync
//! their own segments. They also do so when the disk has no room for a frame, as can happen on a copy-on-write file
//! system; the file is then removed for a while.
//!
//! Invariant: before journaled bytes of a segment change or are replaced, a void entry for them is durable.
//! Lock order: a log's `writer`, the journal's `state`, the manifest, a log's `flush`, `voids`.

mod file;
mod frame;
mod mark;
mod read;
mod replay;

#[cfg(test)]
mod journal_test;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use file::{Cursor, JournalFile};
pub use frame::Entry;
pub(super) use frame::FrameBuilder;
pub(crate) use frame::{Place, Void};
pub use read::{StoredJournal, is_journal};
pub(super) use replay::recover;
pub use replay::{Lack, Replayed, find_lacks};

use super::fs::Unsynced;
use super::log::{Flushed, Journaled};
use super::log_dir::LogDir;
use super::room::Space;
use super::{Error, PartitionLog, Result, fs, syncer};
use crate::types::log::warn;
use crate::types::time::now;
use crate::types::{Uuid, random};

pub(super) const JOURNAL: &str = "kontiki-journal";

/// The default and the range of `log.journal.bytes`.
pub const SIZE_DEFAULT: u64 = 64 << 20;
pub const SIZE_MIN: u64 = 32 << 10;
pub const SIZE_MAX: u64 = 1 << 30;

const FIRST_SIZE: u64 = 512 << 10;
/// Until it reaches its full size, the journal file is grown to this multiple of the bytes written to it.
const GROWTH_LEAD: u64 = 16;
const GROWTH_STEP: u64 = 2 << 20;
/// The journal takes at most 1/`DISK_SHARE` of its file system.
const DISK_SHARE: u64 = 32;
/// The longest time that a journal entry waits for a checkpoint.
const AGE_MAX: Duration = Duration::from_secs(30);
/// The delay before the next attempt to create the journal file, after a lack of disk space or file descriptors.
const CREATE_RETRY: Duration = Duration::from_secs(1);

/// Counters and gauges of one journal.
#[derive(Debug, Default)]
pub struct JournalFigures {
    pub syncs: AtomicU64,
    pub written_bytes: AtomicU64,
    pub checkpoints: AtomicU64,
    /// How often a log's flush found the journal full.
    pub overflows: AtomicU64,
    pub used_bytes: AtomicU64,
    pub size_bytes: AtomicU64,
}

#[derive(Default)]
pub(super) struct Journal {
    /// `log.journal.bytes`; 0 turns the journal off.
    size_max: u64,
    state: Mutex<State>,
    /// The void entries that are queued for the next journal write. Each cancels earlier entries of a log, so that
    /// crash recovery does not replay them.
    voids: Mutex<VecDeque<Void>>,
    /// The sequence number of the oldest frame that a replay needs. Earlier frames are never replayed.
    tail: AtomicU64,
    /// The sequence number of the last frame that was synced.
    synced: AtomicU64,
    pub(super) figures: Arc<JournalFigures>,
}

#[derive(Default)]
struct State {
    file: Option<JournalFile>,
    /// A new journal file whose id is not yet recorded in both the `.lock` and the `meta.properties` of the log
    /// directory. One of them may have the id already, so a retry of the creation reuses this file.
    unmarked: Option<JournalFile>,
    /// The journal's id, set before the first attempt to create the file.
    id: Option<Uuid>,
    next_attempt: Option<Instant>,
    /// The sequence number of the first write to the next journal file. Logs remember these numbers, so they must never
    /// repeat, even across files.
    first_sequence: u64,
    /// True if the journal file was removed, but its id could not be cleared from `.lock` and `meta.properties` for
    /// lack of space.
    is_mark_stale: bool,
    is_closed: bool,
    size_max: u64,
    /// The logs with entries in the journal writes numbered `listed_from` or higher. The next checkpoint must sync
    /// their segments.
    logs: Vec<Arc<PartitionLog>>,
    listed_from: u64,
    is_checkpoint_requested: bool,
    is_growth_requested: bool,
}

/// A journal checkpoint in progress: the logs whose segments must be synced before the journal's tail may move to
/// `head`.
pub(super) struct Checkpoint {
    pub(super) logs: Vec<Arc<PartitionLog>>,
    /// The journaled bytes whose segment files this checkpoint has written back so far. Used to pace the checkpoint.
    pub(super) done_bytes: u64,
    /// The bytes of the journal that were in use when the checkpoint began.
    used_bytes: u64,
    head: Cursor,
}

impl Journal {
    pub(super) fn new(size_max: u64) -> Self {
        Self { size_max, ..Self::default() }
    }

    pub(super) fn is_enabled(&self) -> bool {
        self.size_max > 0
    }

    /// Whether a replay would read the frame with this sequence number.
    pub(super) fn needs(&self, sequence: u64) -> bool {
        sequence >= self.tail.load(Ordering::Acquire)
    }

    pub(super) fn synced_sequence(&self) -> u64 {
        self.synced.load(Ordering::Acquire)
    }

    /// Returns true if the journal is at least 7/8 full. A running checkpoint should then no longer pause.
    pub(super) fn is_nearly_full(&self) -> bool {
        self.used_bytes() >= self.nearly_full_bytes()
    }

    fn used_bytes(&self) -> u64 {
        self.figures.used_bytes.load(Ordering::Relaxed)
    }

    fn nearly_full_bytes(&self) -> u64 {
        self.figures.size_bytes.load(Ordering::Relaxed) / 8 * 7
    }

    /// How long a journal checkpoint may pause between steps and still finish before the journal is nearly full, as a
    /// multiple of the duration of its last step.
    pub(super) fn pause_factor(&self, checkpoint: &Checkpoint) -> u32 {
        if self.is_nearly_full() {
            return 0;
        }
        let room = self.nearly_full_bytes().saturating_sub(checkpoint.used_bytes);
        let taken = self.used_bytes().saturating_sub(checkpoint.used_bytes);
        let is_ahead = checkpoint.done_bytes.saturating_mul(room) >= taken * checkpoint.used_bytes;
        if is_ahead { 8 } else { 1 }
    }

    /// Copies the newly appended bytes of as many of `logs` as fit into the journal, with one write and one sync.
    /// Returns the logs that are durable as a result. The others stay in `logs`, or are handed to the thread that syncs
    /// segment files.
    pub(super) fn commit(
        &self,
        dir: &LogDir,
        logs: &mut VecDeque<Arc<PartitionLog>>,
    ) -> Result<Vec<Flushed>> {
        let state = &mut *self.state.lock();
        dir.check_online()?;
        // Reading the segments can hang too.
        let _under_way = dir.syncs.begin();
        if state.file.is_none() && logs.iter().any(|log| log.wants_journal()) {
            state.create_file(self.size_max, dir)?;
        }
        self.begin_frame(state, dir).or_else(|error| self.remove_if_full(state, dir, error))?;
        let Some(file) = &mut state.file else {
            syncer::sync_soon(dir, logs.drain(..));
            return Ok(Vec::new());
        };
        let (mut flushed, mut direct, mut is_full) = (Vec::new(), Vec::new(), false);
        let had_logs = !state.logs.is_empty();
        while let Some(log) = logs.pop_front() {
            match log.copy_to_journal(dir, &mut file.frame, file.head.sequence) {
                Journaled::Done { mark, previous, wants_write_behind } => {
                    if wants_write_behind {
                        dir.sync.add(|queue| queue.write_behind.push_back(Arc::clone(&log)));
                    }
                    if previous.is_none_or(|sequence| sequence < state.listed_from) {
                        state.logs.push(log);
                    }
                    flushed.push(mark);
                }
                Journaled::Nothing(mark) => flushed.push(mark),
                Journaled::NoRoom if !file.frame.is_empty() => {
                    logs.push_front(log);
                    break;
                }
                Journaled::NoRoom => {
                    self.figures.overflows.fetch_add(1, Ordering::Relaxed);
                    is_full = true;
                    direct.push(log);
                }
                Journaled::NeedsSync => direct.push(log),
            }
        }
        syncer::sync_soon(dir, direct);
        if !had_logs && !state.logs.is_empty() {
            syncer::checkpoint_by(dir, now() + AGE_MAX);
        }
        if !file.frame.is_empty() {
            let started = now();
            let written = self.write(file, file.tail, dir);
            dir.sync_times.on_synced(started);
            written.or_else(|error| self.remove_if_full(state, dir, error))?;
        }
        state.request_work(dir, is_full);
        Ok(flushed)
    }

    /// Begins a journal frame, and adds the queued void entries, which cancel earlier entries.
    fn begin_frame(&self, state: &mut State, dir: &LogDir) -> Result<()> {
        let voids = std::mem::take(&mut *self.voids.lock());
        let Some(file) = &mut state.file else { return Ok(()) };
        file.begin();
        for void in &voids {
            if file.frame.push_void(void) {
                continue;
            }
            if !file.frame.is_empty() {
                self.write(file, file.tail, dir)?;
                file.begin();
            }
            if !file.frame.push_void(void) {
                return self.empty(state, dir);
            }
        }
        Ok(())
    }

    /// Empties the journal by syncing all journaled segments on this thread. Used when there is no room for a void
    /// entry, which cancels earlier entries: afterwards none is left to cancel.
    fn empty(&self, state: &mut State, dir: &LogDir) -> Result<()> {
        let Some(file) = &mut state.file else { return Ok(()) };
        sync_journaled_files(dir)?;
        file.begin();
        self.write(file, file.head, dir)?;
        file.begin();
        Ok(())
    }

    /// If `error` says that the disk is full, syncs all journaled segments and continues without the journal file,
    /// which makes pending void entries unnecessary. Any other error is returned.
    fn remove_if_full(&self, state: &mut State, dir: &LogDir, error: Error) -> Result<()> {
        let Some(file) = state.file.take_if(|_| error.is_full()) else { return Err(error) };
        warn!(%error, "no room for the journal; syncing segments until there is");
        let first_sequence = file.head.sequence + 1;
        drop(file);
        sync_journaled_files(dir)?;
        let cleared = mark::clear_making_room(&dir.path, || mark::set(dir, None));
        syncer::sync_patiently(dir, || fs::Change::of(&dir.path).remove([dir.path.join(JOURNAL)]))
            .map_err(|error| fail(dir, &error))?;
        self.tail.store(first_sequence, Ordering::Release);
        self.figures.used_bytes.store(0, Ordering::Relaxed);
        self.figures.size_bytes.store(0, Ordering::Relaxed);
        // They learn that they have no backlog any more.
        syncer::sync_soon(dir, std::mem::take(&mut state.logs));
        let next_attempt = Some(now() + CREATE_RETRY);
        *state = State { id: state.id, next_attempt, first_sequence, ..State::default() };
        state.listed_from = first_sequence;
        state.on_mark_cleared(dir, cleared)
    }

    /// Writes and syncs the current frame. A failure takes the directory offline, unless the disk is full: see
    /// [`Journal::remove_if_full`].
    fn write(&self, file: &mut JournalFile, tail: Cursor, dir: &LogDir) -> Result<()> {
        let _under_way = dir.syncs.begin();
        let size = file.write(tail).map_err(|it| if it.is_full() { it } else { fail(dir, &it) })?;
        self.tail.store(tail.sequence, Ordering::Release);
        self.synced.store(file.head.sequence - 1, Ordering::Release);
        self.figures.syncs.fetch_add(1, Ordering::Relaxed);
        self.figures.written_bytes.fetch_add(size, Ordering::Relaxed);
        self.figures.used_bytes.store(file.used(), Ordering::Relaxed);
        self.figures.size_bytes.store(file.size, Ordering::Relaxed);
        dir.check_online()
    }

    /// Queues a void entry, which cancels earlier entries of a log. It is written before every entry that is added
    /// later.
    pub(super) fn push_void(&self, void: Void) {
        self.voids.lock().push_back(void);
    }

    pub(super) fn has_voids(&self) -> bool {
        !self.voids.lock().is_empty()
    }

    /// Blocks until every queued void entry is durable.
    pub(super) fn commit_voids(&self, dir: &LogDir) -> Result<()> {
        if self.is_enabled() { self.commit(dir, &mut VecDeque::new()).map(drop) } else { Ok(()) }
    }

    pub(super) fn begin_checkpoint(&self, dir: &LogDir) -> Option<Checkpoint> {
        let state = &mut *self.state.lock();
        dir.check_online().ok()?;
        if state.is_mark_stale {
            state.on_mark_cleared(dir, mark::set(dir, None)).ok()?;
        }
        if state.file.as_ref()?.is_unlinked() {
            warn!(dir = %dir.path.display(), "the journal was removed; syncing its records and creating a new one");
            // Without room or a descriptor, the next checkpoint tries again.
            let _ = self.replace_file(state, dir).map_err(|error| dir.fail_unless_full(error));
        }
        let (head, used_bytes) = state.file.as_ref().map(|file| (file.head, file.used()))?;
        (state.listed_from, state.is_checkpoint_requested) = (head.sequence, true);
        Some(Checkpoint { logs: std::mem::take(&mut state.logs), done_bytes: 0, used_bytes, head })
    }

    fn replace_file(&self, state: &mut State, dir: &LogDir) -> Result<()> {
        self.empty(state, dir)?;
        let Some(file) = &mut state.file else { return Ok(()) };
        *file = file.successor(state.size_max.min(FIRST_SIZE))?;
        syncer::sync_patiently(dir, || fs::Change::of(&dir.path).sync())
    }

    /// Ends a checkpoint by advancing the journal's tail. All logs of `checkpoint` must have been synced.
    pub(super) fn end_checkpoint(&self, dir: &LogDir, checkpoint: &Checkpoint) -> Result<()> {
        let state = &mut *self.state.lock();
        dir.check_online()?;
        let moved = self.move_tail(state, dir, checkpoint);
        moved.or_else(|error| self.remove_if_full(state, dir, error))
    }

    fn move_tail(&self, state: &mut State, dir: &LogDir, checkpoint: &Checkpoint) -> Result<()> {
        // The checkpoint has skipped deleted segments, whose void entries may still be queued.
        self.begin_frame(state, dir)?;
        let Some(file) = &mut state.file else { return Ok(()) };
        if !file.frame.is_empty() {
            self.write(file, file.tail, dir)?;
        }
        if checkpoint.head.sequence > file.tail.sequence {
            file.begin();
            self.write(file, checkpoint.head, dir)?;
        }
        self.figures.checkpoints.fetch_add(1, Ordering::Relaxed);
        (state.is_checkpoint_requested, state.is_growth_requested) = (false, false);
        state.request_work(dir, false);
        Ok(())
    }

    /// Extends the journal file by one step. If the disk has no room, the next attempt comes after the next checkpoint.
    pub(super) fn grow(&self, dir: &LogDir) -> Result<()> {
        let (range, first_sequence) = {
            let state = self.state.lock();
            (state.next_growth(), state.first_sequence)
        };
        let Some(range) = range else { return Ok(()) };
        if !dir.room.has_spare(&dir.path, range.end - range.start) {
            return Ok(());
        }
        match file::extend(&dir.path.join(JOURNAL), range.clone()) {
            Err(error) if error.passes() || error.is_not_found() => return Ok(()),
            extended => extended?,
        }
        let state = &mut *self.state.lock();
        // It may be another file by now.
        if let Some(file) = state.file.as_mut().filter(|_| state.first_sequence == first_sequence) {
            file.size = range.end;
        }
        state.is_growth_requested = false;
        state.request_work(dir, false);
        Ok(())
    }

    /// Removes the journal at a clean stop, after all segments were synced.
    pub(super) fn close(&self, dir: &LogDir) -> Result<()> {
        let id = {
            let mut state = self.state.lock();
            let id = state.id;
            *state = State { is_closed: true, ..State::default() };
            id
        };
        self.tail.store(u64::MAX, Ordering::Release);
        if id.is_some() {
            mark::clear_making_room(&dir.path, || mark::set(dir, None))?;
            fs::remove_if_exists(&dir.path.join(JOURNAL))?;
        }
        Ok(())
    }

    /// Drops the journal file and the references to logs without syncing, as a crash would.
    pub(super) fn abandon(&self) {
        *self.state.lock() = State { is_closed: true, ..State::default() };
    }
}

impl State {
    fn create_file(&mut self, size_max: u64, dir: &LogDir) -> Result<()> {
        if self.is_closed || self.next_attempt.is_some_and(|due| now() < due) {
            return Ok(());
        }
        let share = Space::of(&dir.path).map_or(u64::MAX, |space| space.total / DISK_SHARE);
        self.size_max = size_max.min(share).max(SIZE_MIN).next_multiple_of(frame::BLOCK_MAX as u64);
        let size = self.size_max.min(FIRST_SIZE);
        let is_first = self.next_attempt.replace(now() + CREATE_RETRY).is_none();
        if !dir.room.has_spare(&dir.path, size) {
            return Ok(());
        }
        let (id, path) = (*self.id.get_or_insert_with(random::uuid), dir.path.join(JOURNAL));
        let _under_way = dir.syncs.begin();
        let mut create = || -> Result<()> {
            if self.unmarked.is_none() {
                let file = JournalFile::create(path.clone(), id, size, self.first_sequence)?;
                self.unmarked = Some(file);
            }
            fs::Change::of(&dir.path).sync()?;
            mark::set(dir, Some(id))
        };
        match create() {
            Ok(()) => (self.file, self.is_mark_stale) = (self.unmarked.take(), false),
            Err(error) if error.passes() && is_first => {
                warn!(%error, "cannot create the journal yet; syncing segments instead");
            }
            Err(error) if error.passes() => {}
            Err(error) => return Err(dir.fail(error)),
        }
        Ok(())
    }

    /// Handles the result of clearing a removed journal's id from the log directory's `.lock` and `meta.properties`.
    /// After a power loss, an id without its journal file would be taken for lost records, so a transient failure is
    /// retried in the background.
    fn on_mark_cleared(&mut self, dir: &LogDir, cleared: Result<()>) -> Result<()> {
        self.is_mark_stale = cleared.is_err();
        match cleared {
            Ok(()) => {}
            Err(error) if error.passes() => syncer::checkpoint_by(dir, now() + CREATE_RETRY),
            Err(error) => return Err(fail(dir, &error)),
        }
        Ok(())
    }

    fn next_growth(&self) -> Option<Range<u64>> {
        let file = self.file.as_ref()?;
        let wanted = (file.head.position * GROWTH_LEAD).min(self.size_max);
        let end = (file.size + GROWTH_STEP).min(2 * file.size).min(self.size_max);
        (file.size < wanted).then_some(file.size..end)
    }

    /// Wakes the background sync thread when the journal file should grow, or when a checkpoint is due to free journal
    /// space.
    fn request_work(&mut self, dir: &LogDir, is_full: bool) {
        let Some(file) = &self.file else { return };
        if !self.is_checkpoint_requested && (is_full || file.used() >= file.size / 8 * 5) {
            self.is_checkpoint_requested = true;
            syncer::checkpoint_by(dir, now());
        }
        if !self.is_growth_requested && self.next_growth().is_some() {
            self.is_growth_requested = true;
            dir.sync.add(|queue| queue.grows_journal = true);
        }
    }
}

/// Syncs every segment file of `dir` that a replay of the journal after a crash might write to.
fn sync_journaled_files(dir: &LogDir) -> Result<()> {
    let logs: Vec<_> = dir.logs.lock().values().cloned().collect();
    let mut unsynced = Unsynced::default();
    logs.iter().for_each(|log| log.add_journaled_files(&mut unsynced));
    syncer::sync_patiently(dir, || unsynced.sync(dir)).map_err(|error| fail(dir, &error))?;
    dir.check_online()
}

/// Takes the log directory offline, even for an error that is treated as transient elsewhere.
fn fail(dir: &LogDir, error: &Error) -> Error {
    let reason = error.to_string();
    let error = match error.passes() {
        true => Error::malformed(&dir.path.join(JOURNAL), &reason),
        false => error.clone(),
    };
    dir.fail(error);
    Error::Offline { dir: dir.path.clone(), reason }
}
