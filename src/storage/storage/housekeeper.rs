//! The housekeeper of a log directory: everything that nobody waits for.
//!
//! Syncs complete segments and moves recovery points, writes checkpoints at most every few seconds, removes what was
//! deleted a while ago, closes files that nobody used, carries out retention. In a broker it also looks at
//! the clock and the free space every second.

use std::fs::File;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::expectation::Checkpoint;
use super::log_dir::{Chores, LogDir};
use super::room::Space;
use super::{AppendError, Error, OnDurable, PartitionLog, Result, ownership, release};
use crate::types::log::{debug, warn};
use crate::types::time::now;

/// Between two writes of the same checkpoint.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(5);
/// The same, of log starts: deleting records waits for it.
const LOG_STARTS_INTERVAL: Duration = Duration::from_millis(50);
/// Files that were not used for one to two of these are closed.
const COOLING_INTERVAL: Duration = Duration::from_secs(10);
/// Retention looks again after this, in case that the wall clock was set.
pub(super) const LOOK_AGAIN_MAX: Duration = Duration::from_secs(3600);
/// Between two looks at the clock and the free space.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);
/// Until the next attempt when there is no free descriptor.
const RETRY_WAIT: Duration = Duration::from_millis(50);
/// On a full disk, a deletion of records is tried again after this long.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(1);
/// Directories are removed in small groups, because removing thousands at once stalls a file system.
const REMOVALS_AT_ONCE: usize = 20;
const REMOVAL_PAUSE: Duration = Duration::from_millis(200);
/// Files are removed for so long at a time, and without a limit when they must not wait any longer.
const REMOVAL_TIME: Duration = Duration::from_millis(50);

/// When which chore is due.
struct Timetable {
    checkpoints: Instant,
    log_starts: Instant,
    deleted_replicas: Instant,
    cooling: Instant,
    removals: Instant,
    retention: Instant,
    watch: Instant,
}

impl Timetable {
    /// Everything.
    fn new() -> Self {
        let now = now();
        Self {
            checkpoints: now,
            log_starts: now,
            deleted_replicas: now,
            cooling: now,
            removals: now,
            retention: now,
            watch: now,
        }
    }
}

/// Runs until the queue says `stopping`.
pub(super) fn run(dir: &LogDir, on_durable: &OnDurable) {
    let mut due = Timetable::new();
    loop {
        let sealed = {
            let mut chores = dir.chores.work.lock();
            loop {
                if chores.stopping {
                    return;
                }
                if !chores.sealed.is_empty() || !chores.write_backs.is_empty() || !chores.unlinked.is_empty() || chores.is_starved
                {
                    break;
                }
                match next_deadline(dir, &chores, &due) {
                    None => dir.chores.wake.wait(&mut chores),
                    Some(deadline) if deadline > now() => {
                        dir.chores.wake.wait_until(&mut chores, deadline);
                    }
                    Some(_) => break,
                }
            }
            std::mem::take(&mut chores.sealed)
        };
        do_chores(dir, sealed, &mut due, on_durable);
    }
}

/// Everything, whether its time has come or not.
#[cfg(feature = "simulation")]
pub(super) fn round(dir: &LogDir, on_durable: &OnDurable) {
    let mut due = Timetable::new();
    let sealed = std::mem::take(&mut dir.chores.work.lock().sealed);
    do_chores(dir, sealed, &mut due, on_durable);
}

fn do_chores(
    dir: &LogDir,
    sealed: Vec<Arc<PartitionLog>>,
    due: &mut Timetable,
    on_durable: &OnDurable,
) {
    super::unlinked::close_all(dir);
    find_descriptor(dir);
    watch(dir, due);
    retain(dir, due);
    flush_due(dir);
    super::early_write_back::start_next(dir);
    write_snapshots(dir);
    let written = sync_sealed(dir, sealed)
        .and_then(|()| write_checkpoints(dir, due))
        .and_then(|()| write_log_starts(dir, due, on_durable));
    if let Err(error) = written
        && dir.fail_unless_full(error).is_full()
    {
        due.log_starts = now() + FULL_DISK_INTERVAL;
    }
    cool(dir, due);
    // First: until a deletion is listed, only its directory tells of it.
    write_deleted_replicas(dir, due);
    dir.is_removing.store(dir.chores.work.lock().next_removal().is_some(), Ordering::SeqCst);
    remove_doomed(dir, due);
    dir.is_removing.store(false, Ordering::SeqCst);
}

fn next_deadline(dir: &LogDir, chores: &Chores, due: &Timetable) -> Option<Instant> {
    let checkpoints = chores.recovery_points || chores.high_watermarks || chores.clean_ends;
    [
        checkpoints.then_some(due.checkpoints),
        chores.log_starts.then_some(due.log_starts),
        chores.deleted_replicas.then_some(due.deleted_replicas),
        chores.retention.next().map(|deadline| deadline.max(due.retention)),
        dir.expiry.is_of_broker().then_some(due.watch),
        chores.flushes.next(),
        chores.snapshots.next(),
        (!chores.warm.is_empty()).then_some(due.cooling),
        chores.next_removal().map(|deadline| deadline.max(due.removals)),
    ]
    .into_iter()
    .flatten()
    .min()
}

fn sync_sealed(dir: &LogDir, logs: Vec<Arc<PartitionLog>>) -> Result<()> {
    let mut logs = logs.into_iter();
    while let Some(log) = logs.next() {
        dir.check_online()?;
        match log.sync_sealed() {
            Ok(false) => {}
            Ok(true) => dir.chores.work.lock().recovery_points = true,
            // It was cut off or deleted meanwhile; its recovery point stays where it is.
            Err(error) if error.is_not_found() => {}
            Err(error) if error.is_resource_limit() => {
                warn!(log = %log.name(), %error, "sync of rolled segments postponed");
                let mut chores = dir.chores.work.lock();
                chores.sealed.push(log);
                chores.sealed.extend(logs);
                chores.is_starved = true;
                return Ok(());
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn write_checkpoints(dir: &LogDir, due: &mut Timetable) -> Result<()> {
    if due.checkpoints > now() {
        return Ok(());
    }
    let (recovery_points, high_watermarks, clean_ends) = {
        let mut chores = dir.chores.work.lock();
        (
            std::mem::take(&mut chores.recovery_points),
            std::mem::take(&mut chores.high_watermarks),
            std::mem::take(&mut chores.clean_ends),
        )
    };
    if dir.offline().is_some() || !(recovery_points || high_watermarks || clean_ends) {
        return Ok(());
    }
    due.checkpoints = now() + CHECKPOINT_INTERVAL;
    let recovery_points = recovery_points || dir.has_recovery_points_to_write();
    let wanted = [
        recovery_points.then_some(Checkpoint::RecoveryPoints),
        high_watermarks.then_some(Checkpoint::HighWatermarks),
        clean_ends.then_some(Checkpoint::CleanEnds),
    ];
    let written = dir.write_checkpoints(&wanted.into_iter().flatten().collect::<Vec<_>>());
    if written.is_err() {
        // Where the disk is only full, they are written when there is room.
        let mut chores = dir.chores.work.lock();
        chores.recovery_points |= recovery_points;
        chores.high_watermarks |= high_watermarks;
        chores.clean_ends |= clean_ends;
    }
    written
}

/// Writes log starts, and deletes what is below them.
fn write_log_starts(dir: &LogDir, due: &mut Timetable, on_durable: &OnDurable) -> Result<()> {
    if due.log_starts > now() {
        return Ok(());
    }
    let (is_wanted, moved) = {
        let mut chores = dir.chores.work.lock();
        (std::mem::take(&mut chores.log_starts), std::mem::take(&mut chores.moved_starts))
    };
    if !is_wanted || dir.offline().is_some() {
        return Ok(());
    }
    due.log_starts = now() + LOG_STARTS_INTERVAL;
    // A segment that is discarded is no longer synced, and neither is what its roll wrote.
    if let Err(error) = sync_sealed(dir, moved.clone()).and_then(|()| dir.write_log_starts()) {
        let mut chores = dir.chores.work.lock();
        chores.log_starts = true;
        chores.moved_starts.extend(moved);
        return Err(error);
    }
    let mut done = Ok(());
    for log in moved {
        on_durable(&log);
        match log.drop_below_start() {
            // It was deleted meanwhile, or the directory has failed.
            Ok(()) | Err(AppendError::Closed) => {}
            Err(AppendError::Storage(error)) if log.is_gone() && error.is_not_found() => {}
            Err(AppendError::Storage(error)) if !matches!(error, Error::Damaged { .. }) => {
                done = done.and(Err(error));
            }
            Err(error) => warn!(log = %log.name(), %error, "cannot delete segments"),
        }
    }
    done
}

fn write_deleted_replicas(dir: &LogDir, due: &mut Timetable) {
    if due.deleted_replicas > now() || !std::mem::take(&mut dir.chores.work.lock().deleted_replicas)
    {
        return;
    }
    if let Err(error) = dir.deleted.write_to(dir) {
        dir.fail_unless_full(error);
        dir.chores.work.lock().deleted_replicas = true;
        due.deleted_replicas = now() + CHECKPOINT_INTERVAL;
    }
}

/// Has the flusher sync what `flush.ms` says.
fn flush_due(dir: &LogDir) {
    loop {
        let Some(name) = dir.chores.work.lock().flushes.take_due(now()) else { return };
        if let Some(log) = dir.logs.lock().get(&name) {
            log.flush_soon();
        }
    }
}

/// A snapshot that is not written lets expired producers come back after a crash, or loses those of deleted batches.
fn write_snapshots(dir: &LogDir) {
    loop {
        let Some(name) = dir.chores.work.lock().snapshots.take_due(now()) else { return };
        let Some(log) = dir.logs.lock().get(&name).cloned() else { continue };
        if let Err(error) = log.write_present_snapshot() {
            debug!(log = %name, %error, "producer snapshot not written");
            if matches!(error, AppendError::Storage(error) if error.passes()) {
                dir.chores.work.lock().snapshots.bring_forward(&name, now() + CHECKPOINT_INTERVAL);
            }
        }
    }
}

/// Notices a step of the time, and a disk that another program has filled or freed.
fn watch(dir: &LogDir, due: &mut Timetable) {
    if due.watch > now() || !dir.expiry.is_of_broker() {
        return;
    }
    due.watch = now() + WATCH_INTERVAL;
    if dir.offline().is_some() {
        return;
    }
    let shortage = dir.room.shortage(&dir.path);
    dir.is_out_of_space.store(shortage.is_some(), Ordering::Relaxed);
    let refuses_brokers = shortage.is_some_and(|it| dir.room.refuses_brokers(it));
    dir.refuses_replication.store(refuses_brokers, Ordering::Relaxed);
    *dir.lack.lock() = dir.room.lack(&dir.path);
    if dir.expiry.take_step() {
        let logs = Vec::from_iter(dir.logs.lock().values().cloned());
        logs.iter().for_each(|log| log.on_time_step());
    }
}

/// Looks at the logs of which something may have expired.
fn retain(dir: &LogDir, due: &mut Timetable) {
    while dir.offline().is_none() {
        let Some(now_ms) = dir.expiry.clock().expiry_ms() else {
            due.retention = now() + WATCH_INTERVAL / 5;
            return;
        };
        let Some(name) = dir.chores.work.lock().retention.take_due(now()) else { return };
        let Some(log) = dir.logs.lock().get(&name).cloned() else { continue };
        match log.retain(now_ms) {
            Ok(next) => {
                let wait = next.map(|wait| wait.min(LOOK_AGAIN_MAX));
                let next = wait.and_then(|wait| dir.end_of_interval(now().checked_add(wait)?));
                if let Some(next) = next {
                    dir.chores.work.lock().retention.bring_forward(&name, next);
                }
            }
            // Deleted, or about to be: there is nothing to do for retention.
            Err(AppendError::Closed) => {}
            Err(AppendError::Storage(error)) if log.is_gone() && error.is_not_found() => {}
            Err(error) => {
                warn!(log = %name, %error, "retention postponed");
                if let Some(next) = dir.end_of_interval(now()) {
                    dir.chores.work.lock().retention.bring_forward(&name, next);
                }
            }
        }
    }
}

fn cool(dir: &LogDir, due: &mut Timetable) {
    if due.cooling > now() {
        return;
    }
    due.cooling = now() + COOLING_INTERVAL;
    close_files(dir, |log| {
        log.check_open_files();
        // A failed write-back must be reported to the checkpoint.
        log.journal_backlog() == 0 && log.cool()
    });
}

/// `close` says whether a log has no open file any more.
fn close_files(dir: &LogDir, close: impl Fn(&PartitionLog) -> bool) {
    let warm = std::mem::take(&mut dir.chores.work.lock().warm);
    let still_warm: Vec<_> = warm.into_iter().filter(|log| !close(log)).collect();
    dir.chores.work.lock().warm.extend(still_warm);
}

/// When somebody found no free descriptor: closes every file that is not in use, and waits until one can be opened. That
/// counts as a disk that stands still, so that leaders move away when it takes long.
fn find_descriptor(dir: &LogDir) {
    if !dir.chores.work.lock().is_starved {
        return;
    }
    let _stands_still = dir.starvation.begin();
    loop {
        super::unlinked::close_all(dir);
        // The first look only forgets that a file was in use.
        close_files(dir, |log| log.cool() || log.cool());
        let found = File::open(&dir.path).map_err(Error::io("open", &dir.path));
        let mut chores = dir.chores.work.lock();
        chores.is_starved = found.is_err_and(|error| error.is_resource_limit());
        if !chores.is_starved || chores.stopping {
            return;
        }
        dir.chores.wake.wait_for(&mut chores, RETRY_WAIT);
    }
}

fn remove_doomed(dir: &LogDir, due: &mut Timetable) {
    if due.removals > now() {
        return;
    }
    due.removals = now() + REMOVAL_PAUSE;
    let Some(next) = dir.chores.work.lock().next_removal() else { return };
    let needs_space = dir.room.needs_space(&dir.path);
    if next > now() && !needs_space {
        return;
    }
    // The blocks of an open file would be freed later and all at once, by whichever thread closes it.
    close_files(dir, |log| log.is_gone() && (log.cool() || log.cool()));
    let (started, space) = (now(), Space::of(&dir.path).filter(|_| !needs_space));
    let mut directories = 0;
    while directories < REMOVALS_AT_ONCE {
        let limit = (!needs_space).then(now);
        let Some((since, path)) = dir.chores.work.lock().take_doomed(limit) else { return };
        let factor = space.and_then(|space| release::pause_factor(now() - since, space));
        if let Some(factor) = factor.filter(|_| release::step(&path)) {
            dir.chores.work.lock().doom(since, [path]);
            due.removals = now() + ((now() - started) * factor).min(REMOVAL_PAUSE);
            return;
        }
        directories += usize::from(path.is_dir());
        if let Err(error) = ownership::remove(&path) {
            // It is tried again at the next start; nothing depends on it.
            warn!(%error, "cannot remove deleted files");
        }
        if factor.is_some() && now() - started >= REMOVAL_TIME {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::config::Durability;
    use crate::storage::StorageConfig;
    use crate::storage::compaction::Compaction;

    #[test]
    fn overdue_files_go_in_one_round_and_directories_in_groups() {
        let temp = tempfile::tempdir().unwrap();
        let config = StorageConfig::test_min(temp.path(), Durability::Fsync);
        let compaction = Arc::new(Compaction::new(config.compaction.clone()));
        let dir = LogDir::new(temp.path().to_owned(), &config, &compaction);
        let left_after_a_round = |create: fn(&std::path::Path)| {
            let paths = Vec::from_iter((0..500).map(|it| temp.path().join(it.to_string())));
            paths.iter().for_each(|path| create(path));
            let since = now().checked_sub(Duration::from_secs(600)).unwrap();
            dir.chores.work.lock().doom(since, paths);
            remove_doomed(&dir, &mut Timetable::new());
            std::fs::read_dir(temp.path()).unwrap().count()
        };
        assert_eq!(left_after_a_round(|path| std::fs::write(path, "x").unwrap()), 0);
        assert_eq!(left_after_a_round(|path| std::fs::create_dir(path).unwrap()), 480);
    }
}
