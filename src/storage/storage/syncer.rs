//! The syncer thread of a log directory. It syncs segments, so that the flusher thread never waits for those syncs.
//!
//! It serves logs with large appends first. In between it extends the journal, and checkpoints it in small steps with
//! pauses, which keeps the disk's queue short. It also writes journaled bytes back early: another program's `sync` would
//! write them all at once, ahead of the journal's frames.
//!
//! Invariant: one thread at a time is between `begin_flush` and `end_flush` in a directory.

#[cfg(feature = "simulation")]
pub(super) mod steps;

use std::collections::VecDeque;
use std::fs::File;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use super::fs::Unsynced;
use super::journal::Checkpoint;
use super::log::Dirty;
use super::log_dir::LogDir;
use super::{OnDurable, PartitionLog, Result, fs};
use crate::metadata::config::Durability;
use crate::types::log::warn;
use crate::types::probes::mutated;
use crate::types::time::now;
use crate::types::wakes;

/// The most logs that are synced before their appends are acknowledged, unless one `syncfs` serves them all.
const GROUP_MAX: usize = 32;
/// One step of a journal checkpoint normally syncs at most `STEP_LOGS` logs, and writes about `STEP_BYTES` bytes.
const STEP_LOGS: usize = 16;
const STEP_BYTES: u64 = 384 << 10;
/// The longest pause between two steps of a journal checkpoint.
const PAUSE_MAX: Duration = Duration::from_millis(40);
/// The delay before a sync is retried when a file cannot be opened.
const RETRY_WAIT: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(super) struct SyncQueue {
    dirty: Vec<Arc<PartitionLog>>,
    /// Logs with enough journaled bytes to write back.
    pub(super) write_behind: VecDeque<Arc<PartitionLog>>,
    /// When the next journal checkpoint is due to begin.
    checkpoint: Option<Instant>,
    pub(super) grows_journal: bool,
    pub(super) stopping: bool,
}

impl SyncQueue {
    fn has_work(&self) -> bool {
        self.grows_journal || !self.dirty.is_empty() || !self.write_behind.is_empty()
    }
}

/// Queues `logs` for the syncer thread, which syncs their segments.
pub(super) fn sync_soon(dir: &LogDir, logs: impl IntoIterator<Item = Arc<PartitionLog>>) {
    let logs: Vec<_> = logs.into_iter().filter(|log| log.on_sync_wanted(dir)).collect();
    if !logs.is_empty() {
        dir.sync.add(|queue| queue.dirty.extend(logs));
    }
}

pub(super) fn checkpoint_by(dir: &LogDir, due: Instant) {
    dir.sync.add(|queue| queue.checkpoint = Some(queue.checkpoint.map_or(due, |it| it.min(due))));
}

/// The main loop of the syncer thread. It returns once `stopping` is set in its queue.
pub(super) fn run(dir: &LogDir, on_durable: &OnDurable) {
    let file_system = fs::open_file_system(&dir.path);
    // The checkpoint under way, and when its next step is due.
    let mut running: Option<(Checkpoint, Instant)> = None;
    loop {
        let (dirty, grows, is_due) = {
            let mut queue = dir.sync.work.lock();
            let is_due = loop {
                let due = running.as_ref().map(|(_, due)| *due).or(queue.checkpoint);
                let is_due = due.is_some_and(|due| due <= now());
                if queue.stopping {
                    return;
                } else if is_due || queue.has_work() {
                    break is_due;
                } else if let Some(due) = due {
                    dir.sync.wake.wait_until(&mut queue, due);
                } else {
                    dir.sync.wake.wait(&mut queue);
                }
            };
            queue.checkpoint.take_if(|_| is_due && running.is_none());
            (std::mem::take(&mut queue.dirty), std::mem::take(&mut queue.grows_journal), is_due)
        };
        if file_system.is_some() && is_one_sync_cheaper(dir, dirty.len()) {
            sync_logs(dir, &dirty, on_durable, |it, dir| {
                it.sync_through(dir, file_system.as_ref())
            });
        } else {
            sync_groups(dir, &dirty, on_durable);
        }
        if grows {
            grow_journal(dir);
        }
        write_behind(dir);
        if is_due {
            let started = now();
            let begun = running.take().map(|(checkpoint, _)| checkpoint);
            let checkpoint = begun.or_else(|| dir.journal.begin_checkpoint(dir));
            running = checkpoint.and_then(|it| advance(dir, it, on_durable)).map(|checkpoint| {
                let pause = started.elapsed() * dir.journal.pause_factor(&checkpoint);
                (checkpoint, now() + pause.min(PAUSE_MAX))
            });
        }
    }
}

fn is_one_sync_cheaper(dir: &LogDir, logs: usize) -> bool {
    logs > fs::SINGLE_SYNCS_MAX
        && !dir.spans_devices.load(Ordering::Acquire)
        && fs::is_little_unwritten(logs)
}

fn sync_groups(dir: &LogDir, logs: &[Arc<PartitionLog>], on_durable: &OnDurable) {
    for group in logs.chunks(GROUP_MAX) {
        sync_logs(dir, group, on_durable, Unsynced::sync_each);
    }
}

fn grow_journal(dir: &LogDir) {
    if let Err(error) = dir.check_online().and_then(|()| dir.journal.grow(dir)) {
        dir.fail(error);
    }
}

/// Takes the next queued log, and writes back to disk its segment bytes that so far are durable only in the write-ahead
/// journal. Returns false if no log was queued.
fn write_behind(dir: &LogDir) -> bool {
    let Some(log) = dir.sync.work.lock().write_behind.pop_front() else { return false };
    if let Some((file, range)) = log.take_write_behind(dir, STEP_BYTES) {
        // After an error the directory is offline.
        let _ = dir.check_online().and_then(|()| write_back(dir, &file, range));
    }
    true
}

fn write_back(dir: &LogDir, file: &File, range: Range<u64>) -> Result<()> {
    let _under_way = dir.syncs.begin();
    fs::write_back(file, &dir.path, range).map_err(|error| dir.fail(error))
}

/// Runs one step of a journal checkpoint, which syncs segments so that their bytes in the write-ahead journal are no
/// longer needed. Returns the checkpoint if steps remain, and `None` if it has finished or failed.
pub(super) fn advance(
    dir: &LogDir,
    mut checkpoint: Checkpoint,
    on_durable: &OnDurable,
) -> Option<Checkpoint> {
    dir.check_online().ok()?;
    // The next log must have a backlog, or a large one behind it would be synced in one step.
    while checkpoint.logs.pop_if(|log| log.journal_backlog() == 0).is_some() {}
    let is_hurried = dir.journal.is_nearly_full();
    let large = checkpoint.logs.last().filter(|_| !is_hurried);
    if let Some((file, range)) = large.and_then(|log| log.next_write_back(dir, STEP_BYTES)) {
        write_back(dir, &file, range).ok()?;
        checkpoint.done_bytes += STEP_BYTES;
        return Some(checkpoint);
    }
    let (mut group, mut bytes) = (Vec::new(), 0);
    while let Some(log) = checkpoint.logs.last() {
        let (backlog, unwritten) = (log.journal_backlog(), log.unwritten_backlog());
        bytes += unwritten;
        let is_enough = !group.is_empty() && (group.len() >= STEP_LOGS || bytes > STEP_BYTES);
        if group.len() >= GROUP_MAX || (is_enough && !is_hurried) {
            break;
        }
        checkpoint.done_bytes += backlog;
        // Without a backlog, its segments were synced after its last entry.
        group.extend(checkpoint.logs.pop().filter(|_| backlog > 0));
    }
    if !sync_logs(dir, &group, on_durable, Unsynced::sync_each) {
        return None;
    }
    if checkpoint.logs.is_empty() {
        // After an error the directory is offline.
        dir.journal.end_checkpoint(dir, &checkpoint).ok()?;
        dir.chores.add(|chores| chores.recovery_points = true);
        return None;
    }
    Some(checkpoint)
}

/// Syncs the segments of `logs` with `sync`, and calls `on_durable` for the logs that have more durable records as a
/// result. Returns false after a failure.
pub(super) fn sync_logs(
    dir: &LogDir,
    logs: &[Arc<PartitionLog>],
    on_durable: &OnDurable,
    sync: impl Fn(&Unsynced, &LogDir) -> Result<()>,
) -> bool {
    let Some(round) = Round::begin(dir, logs) else { return false };
    let _under_way = dir.syncs.begin();
    let started = now();
    round.sync(dir, sync) && round.end(dir, started, on_durable)
}

/// One flush of a set of logs, in three phases: begin, sync and end. Appends and housekeeping continue between the
/// phases.
struct Round {
    begun: Vec<Dirty>,
    unsynced: Unsynced,
}

impl Round {
    fn begin(dir: &LogDir, logs: &[Arc<PartitionLog>]) -> Option<Self> {
        dir.check_online().ok()?;
        let mut unsynced = Unsynced::default();
        let mut begun: Vec<Dirty> = Vec::with_capacity(logs.len());
        for log in logs {
            match log.begin_flush(dir) {
                Ok(dirty) => begun.extend(dirty),
                Err(_) if log.is_gone() => {}
                Err(error) if error.is_not_found() => {
                    // A checkpoint relies on this sync for the files that are left.
                    log.add_journaled_files(&mut unsynced);
                    if !log.is_damaged() {
                        postpone(dir, log, &error);
                    }
                }
                Err(error) => {
                    dir.fail(error);
                    return None;
                }
            }
        }
        for dirty in &mut begun {
            unsynced.files.append(&mut dirty.files);
            unsynced.paths.append(&mut dirty.paths);
            unsynced.dirs.append(&mut dirty.dirs);
        }
        unsynced.dirs.sort_unstable();
        unsynced.dirs.dedup();
        Some(Self { begun, unsynced })
    }

    fn sync(&self, dir: &LogDir, sync: impl Fn(&Unsynced, &LogDir) -> Result<()>) -> bool {
        let mut synced = sync_patiently(dir, || sync(&self.unsynced, dir));
        if synced.is_err() && mutated!(RetryFailedSync) {
            synced = sync(&self.unsynced, dir);
        }
        synced.map_err(|error| dir.fail(error)).is_ok()
    }

    fn end(self, dir: &LogDir, started: Instant, on_durable: &OnDurable) -> bool {
        // After any failure, what the disk says is not believed.
        if dir.offline().is_some() {
            return false;
        }
        let mut was_awaited = false;
        wakes::batched(|| {
            for dirty in self.begun.iter().filter(|dirty| dirty.log.end_flush(dirty)) {
                was_awaited |= dir.durability_of(&dirty.log.config()) != Durability::PageCache;
                on_durable(&dirty.log);
            }
        });
        if was_awaited {
            dir.sync_times.on_synced(started);
        }
        true
    }
}

/// Retries the flush of `log` after a short wait, because a file was missing. A segment that is being truncated away
/// has no file; the next attempt sees the segment before it.
fn postpone(dir: &LogDir, log: &PartitionLog, error: &super::Error) {
    warn!(%error, "flush postponed");
    log.check_files_if_idle();
    log.flush_soon();
    dir.sync.wake.wait_for(&mut dir.sync.work.lock(), RETRY_WAIT);
}

/// Runs `sync`, and retries it while it fails for lack of file descriptors. That is safe, because no fsync has failed
/// then.
pub(super) fn sync_patiently(dir: &LogDir, sync: impl Fn() -> Result<()>) -> Result<()> {
    loop {
        match sync() {
            Err(error) if error.is_resource_limit() && !dir.flush.work.lock().stopping => {
                warn!(%error, "sync postponed");
                dir.on_starved(error);
                thread::sleep(RETRY_WAIT);
            }
            synced => return synced,
        }
    }
}
