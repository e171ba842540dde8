//! The log directories of a broker: what is found at start, what is made, what goes, and the end.

mod rename;
#[cfg(feature = "simulation")]
mod simulated;

use std::collections::{BTreeMap, HashSet};
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use parking_lot::Mutex;

pub use self::rename::Renamed;
use super::absent::{DeletedReplicas, EmptyAtStop, Evicted};
use super::compaction::{self, Compaction, CompactionFigures};
use super::describe::DescribedDir;
use super::expectation::Checkpoint;
use super::fs::{self, Durable, Unsynced};
use super::journal::JournalFigures;
use super::log_dir::{CLEAN_SHUTDOWN, Damages, LogDir, OfflineLog, partition_dir};
use super::mover::{MoveRefusal, Mover};
use super::ownership::GENERATION_DIGITS;
use super::progress::Progress;
use super::room::{ShortDir, Shortage};
use super::start::{self, OpenedDir, Opener};
use super::{
    Error, PartitionLog, Result, StorageConfig, flusher, housekeeper, ownership, placement, syncer,
};
use crate::metadata::config::TopicConfig;
use crate::types::cluster_clock::ClusterClock;
use crate::types::log::{info, warn};
use crate::types::{BrokerEpoch, DirectoryId, TopicId, TopicPartition, random};

/// Called on the flusher or syncer thread after `durable_end_offset` moved, and on the housekeeper's after `durable_start_offset`
/// did. Must be quick and must not wait for the disk.
pub type OnDurable = Arc<dyn Fn(&PartitionLog) + Send + Sync>;

/// What was found at start. Logs that the metadata never knew are given to [`LogDirs::set_aside`].
pub type RecoveredLogs = Vec<Arc<PartitionLog>>;

/// Said where it happens, and again at each start.
pub(super) const SET_ASIDE: &str = "stray partitions are set aside and never deleted automatically; restore them with `kontiki log import`, or remove the directories";

/// A handle; dropping the last one stops the threads, as a crash would.
#[derive(Clone)]
pub struct LogDirs {
    inner: Arc<Inner>,
}

struct Inner {
    dirs: Vec<OpenedDir>,
    compaction: Arc<Compaction>,
    mover: Arc<Mover>,
    previous_broker_epoch: BrokerEpoch,
    has_unread: bool,
    deleted: Arc<DeletedReplicas>,
    /// `None` without a broker.
    empty_at_stop: Option<Arc<EmptyAtStop>>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl fmt::Debug for LogDirs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let dirs = self.inner.dirs.iter().map(|opened| &opened.dir.path);
        f.debug_list().entries(dirs).finish()
    }
}

impl LogDirs {
    /// Opens the directories, makes missing ones, replays their journals, and recovers every partition in them.
    pub fn open(config: StorageConfig, on_durable: OnDurable) -> Result<(Self, RecoveredLogs)> {
        let (config, on_durable, opener) = (&config, &on_durable, config.opener);
        start::raise_descriptor_limit();
        let compaction = Arc::new(Compaction::new(config.compaction.clone()));
        let mut dirs = Vec::with_capacity(config.dirs.len());
        let deleted = Arc::<DeletedReplicas>::default();
        let mut expectations = Vec::with_capacity(config.dirs.len());
        for (index, path) in config.dirs.iter().enumerate() {
            if let Some(same) = config.dirs[..index].iter().find(|it| fs::is_same(it, path)) {
                let reason = format!(
                    "is the same directory as {}; take one out of log.dirs",
                    same.display()
                );
                return Err(Error::malformed(path, reason));
            }
            let dir = LogDir::new(path.clone(), config, &compaction).with_journal(config.journal_bytes);
            let dir = dir.with_deleted(&deleted);
            let (dir, expected) = start::open_or_fail(Arc::new(dir), config, opener)?;
            if let Some(twin) =
                dirs.iter().find(|it: &&OpenedDir| it.id.is_some() && it.id == dir.id)
            {
                let reason = format!(
                    "has the identity of {}: one is a copy of the other; take one out of log.dirs",
                    twin.dir.path.display()
                );
                return Err(Error::malformed(&dir.dir.path, reason));
            }
            expectations.push(expected);
            dirs.push(dir);
        }
        let listings = start::list(&mut dirs, &expectations, config, opener)?;
        let mut leftovers = BTreeMap::new();
        for (id, generation) in listings.iter().flat_map(|it| &it.deleted) {
            let highest = leftovers.entry(*id).or_insert(*generation);
            *highest = (*highest).max(*generation);
        }
        let mut strays = Vec::from_iter(listings.iter().flat_map(|it| &it.set_aside).copied());
        let found = start::take_over(&dirs, listings, opener)?;
        let logs = start::recover(found, config, opener)?;
        dirs.iter().for_each(|opened| Evicted::load(&opened.dir, &logs));
        for (opened, expected) in dirs.iter().zip(expectations) {
            start::sync_recovered(&opened.dir);
            expected.map_or(Ok(()), |expected| start::write_manifest(&opened.dir, &expected))?;
        }
        let mut epochs = dirs
            .iter()
            .filter(|opened| opened.dir.offline().is_none())
            .map(|opened| opened.previous_broker_epoch);
        let Some(first_epoch) = epochs.next() else {
            let failed = dirs.iter().find_map(|opened| opened.dir.offline().cloned());
            return Err(failed.unwrap_or_else(no_directory));
        };
        let all_agree = epochs.all(|epoch| epoch == first_epoch);
        let previous_broker_epoch = if all_agree { first_epoch } else { BrokerEpoch::NONE };

        let has_unread = dirs.iter().any(|opened| opened.dir.offline().is_some());
        let mut empty_at_stop = None;
        if opener != Opener::Embedded {
            // A move between directories leaves a `-delete` directory too.
            for log in &logs {
                leftovers.remove(&log.id());
            }
            let online = dirs.iter().map(|opened| &opened.dir).filter(|it| it.offline().is_none());
            let held: HashSet<_> = logs.iter().map(|log| log.id()).collect();
            strays.retain(|(id, _)| !has_unread && !held.contains(id));
            let leftovers = leftovers.into_iter().filter(|_| !has_unread);
            deleted.load(&online.collect::<Vec<_>>(), leftovers, &strays);
            empty_at_stop = Some(Arc::new(EmptyAtStop::take(&dirs, previous_broker_epoch, config)));
        }

        let mover = Arc::<Mover>::default();
        for OpenedDir { dir, futures, .. } in &dirs {
            futures.iter().for_each(|copy| mover.take_up(&logs, dir, copy));
        }
        // The simulator has no threads: it calls `flush` and `keep_house`.
        let threads = match cfg!(feature = "simulation") {
            true => Vec::new(),
            false => start_threads(&dirs, &compaction, &mover, on_durable)?,
        };
        let inner = Inner {
            dirs,
            compaction,
            mover,
            previous_broker_epoch,
            has_unread,
            deleted,
            empty_at_stop,
            threads: Mutex::new(threads),
        };
        Ok((Self { inner: Arc::new(inner) }, logs))
    }

    /// A new, empty log. Cheap: files are made at the first write. The existing one, if there is.
    pub fn create(
        &self,
        name: &TopicPartition,
        topic_id: TopicId,
        config: Arc<TopicConfig>,
    ) -> Result<Arc<PartitionLog>> {
        let mut online = Vec::with_capacity(self.inner.dirs.len());
        let mut offline = no_directory();
        let responds = |dir: &LogDir| dir.blocked_ms.load(Ordering::Relaxed) == 0;
        let has_choice =
            self.inner.dirs.iter().any(|it| it.dir.offline().is_none() && responds(&it.dir));
        for OpenedDir { dir, .. } in &self.inner.dirs {
            if let Some(log) = dir.logs.lock().get(name) {
                if log.topic_id() == topic_id {
                    return Ok(Arc::clone(log));
                }
                // In an offline directory, the log of a deleted topic keeps its old name.
                if dir.offline().is_none() {
                    let reason = format!("belongs to topic id {}", log.topic_id());
                    return Err(Error::malformed(&log.path(), reason));
                }
            }
            // Even looking up a name can hang there.
            if has_choice && !responds(dir) {
                continue;
            }
            let path = partition_dir(&dir.path, name);
            let usable = dir.check_online().and_then(|()| ownership::check_usable(&path, topic_id));
            match usable {
                // Its files are behind a link to a disk that is not mounted. An empty log must not take their place.
                Err(error) if path.is_symlink() && !path.exists() => return Err(error),
                Ok(()) => online.push(dir),
                Err(error) => offline = error,
            }
        }
        let preferred = self.inner.mover.moves.work.lock().preferred.remove(name);
        let preferred = online.iter().find(|dir| Some(&dir.path) == preferred.as_ref()).copied();
        let dir = preferred.or_else(|| placement::choose(&online)).ok_or(offline)?;
        // A power loss must not bring back a deleted copy elsewhere: a start could prefer it to the new one.
        for other in online.iter().filter(|it| !Arc::ptr_eq(it, dir)) {
            let _under_way = other.writes.begin();
            if let Err(error) = other.forget_outdated(name) {
                warn!(log = %name, %error, "cannot sync the deletion of an earlier copy");
            }
        }
        let log = PartitionLog::new(dir, name.clone(), topic_id, config);
        dir.logs.lock().insert(name.clone(), Arc::clone(&log));
        Ok(log)
    }

    /// Frees the name at once; the files go after `file.delete.delay.ms`, unless the disk is short of space.
    pub fn delete(&self, log: &Arc<PartitionLog>) {
        let Some(path) = self.put_away(log, "delete") else { return };
        let due = log.removal_due();
        log.dir().chores.add(|chores| chores.doom(due, [path]));
    }

    /// For recovered logs that no metadata claims: frees the name and, as Kafka does, leaves the files to an operator.
    pub fn set_aside(&self, log: &Arc<PartitionLog>) {
        if let Err(error) = log.sync_journaled() {
            warn!(log = %log.name(), %error, "cannot sync a log that is set aside");
        }
        if let Some(path) = self.put_away(log, "stray") {
            warn!(path = %path.display(), topic_id = %log.topic_id(), "{SET_ASIDE}");
        }
    }

    /// Where its files are now, if it has any.
    fn put_away(&self, log: &Arc<PartitionLog>, suffix: &str) -> Option<PathBuf> {
        log.abandon();
        let dir = log.dir();
        let _under_way = dir.writes.begin();
        // Not locked while the disk is used: if that hangs, logs are still created in other directories.
        let is_known = dir.logs.lock().get(log.name()).is_some_and(|known| Arc::ptr_eq(known, log));
        if !is_known {
            return None;
        }
        let generation = self.inner.deleted.add(log);
        // Moves are kept by name, so one that waits would pass for that of the next log of this name.
        self.inner.mover.want(log, &dir);
        let has_files = log.is_on_disk()
            || log.is_damaged()
            || ownership::find_topic_id(&log.path()) == Some(log.topic_id());
        let target = has_files.then(|| dir.path.join(listed_name(log.name(), generation, suffix)));
        let moved = match target.as_ref().map(|target| ownership::move_log(&log.path(), target)) {
            // A new name may need room, which only a removal gives.
            Some(Err(error)) if error.is_full() && suffix == "delete" => {
                // No name is left that tells a start to finish the removal.
                fs::Change::of(&dir.path).commit(|| ownership::remove(&log.path()))
            }
            moved => moved.unwrap_or(Ok(())),
        };
        if let Err(error) = moved
            && !error.is_not_found()
        {
            dir.fail(error);
        }
        dir.logs.lock().remove(log.name());
        if has_files {
            dir.chores.add(|chores| {
                chores.recovery_points = true;
                chores.high_watermarks = true;
                chores.log_starts = true;
                chores.clean_ends = true;
            });
        }
        dir.outdated.lock().insert(log.name().clone());
        let mut chores = dir.chores.work.lock();
        chores.retention.remove(log.name());
        chores.flushes.remove(log.name());
        chores.snapshots.remove(log.name());
        target
    }

    /// Moves a log to the directory at `path` in its own time, and forgets what was asked for before.
    pub fn move_log(&self, log: &Arc<PartitionLog>, path: &Path) -> Result<(), MoveRefusal> {
        let to = self.find_online(path)?;
        if let Some(offline) = log.dir().offline().map(|_| log.dir().path.clone()) {
            return Err(MoveRefusal::Offline(offline));
        }
        self.inner.mover.want(log, to);
        Ok(())
    }

    /// False if a move of the log to the online directory at `path` would use up the space reserved there.
    pub fn has_room_to_move(&self, log: &PartitionLog, path: &Path) -> bool {
        let Ok(to) = self.find_online(path) else { return true };
        let is_under_way = {
            let moves = self.inner.mover.moves.work.lock();
            moves.wanted.get(log.name()).is_some_and(|it| Arc::ptr_eq(&it.to, to))
        };
        is_under_way
            || Arc::ptr_eq(&log.dir(), to)
            || to.room.has_room_for_move(&to.path, log.size())
    }

    /// Where a replica is made that is not there yet.
    pub fn prefer(&self, name: TopicPartition, path: &Path) -> Result<(), MoveRefusal> {
        let to = self.find_online(path)?;
        self.inner.mover.prefer(name, &to.path);
        Ok(())
    }

    /// Most bytes in a second that are copied to move logs; none before it was called.
    pub fn set_move_rate(&self, bytes_per_second_max: u64) {
        self.inner.mover.set_rate(bytes_per_second_max);
    }

    /// The rate applies at once, the memory from the next pass.
    pub fn set_compaction_limits(&self, memory_max: usize, bytes_per_second_max: u64) {
        self.inner.compaction.set_limits(memory_max, bytes_per_second_max);
    }

    pub fn set_producer_expiration(&self, expiration_ms: i64) {
        for opened in &self.inner.dirs {
            opened.dir.producer_expiration_ms.store(expiration_ms, Ordering::Relaxed);
        }
    }

    /// From now on, data expires only as `clock` permits, and retention applies only to leaders. Call it before a log gets its configs.
    pub fn follow_clock(&self, clock: &Arc<ClusterClock>) {
        self.inner.compaction.expiry.follow(clock);
        for OpenedDir { dir, .. } in &self.inner.dirs {
            dir.chores.add(|_| dir.expiry.follow(clock));
        }
    }

    fn find_online(&self, path: &Path) -> Result<&Arc<LogDir>, MoveRefusal> {
        let is_it = |dir: &LogDir| {
            dir.path == path || std::path::absolute(&dir.path).is_ok_and(|it| it == path)
        };
        let dir = self.inner.dirs.iter().map(|opened| &opened.dir).find(|dir| is_it(dir));
        let dir = dir.ok_or_else(|| MoveRefusal::NoSuchDirectory(path.to_owned()))?;
        match dir.offline() {
            None => Ok(dir),
            Some(_) => Err(MoveRefusal::Offline(path.to_owned())),
        }
    }

    /// Flushes everything, writes the checkpoints and the clean-shutdown marks, stops the threads. Appends fail
    /// afterwards.
    pub fn shut_down(&self, broker_epoch: BrokerEpoch) {
        // No log changes its directory any more.
        self.inner.mover.moves.add(|moves| moves.stopping = true);
        let settling = self.inner.mover.settling.lock();
        for OpenedDir { dir, .. } in &self.inner.dirs {
            if let Err(error) = shut_down_dir(dir, broker_epoch) {
                dir.fail(error);
            }
        }
        if let Some(before) = &self.inner.empty_at_stop {
            before.write_next(&self.inner.dirs, broker_epoch);
        }
        drop(settling);
        self.inner.stop_threads();
    }

    /// The epoch given to the last clean shutdown; NONE after an unclean one.
    pub fn previous_broker_epoch(&self) -> BrokerEpoch {
        self.inner.previous_broker_epoch
    }

    pub fn deleted(&self) -> &DeletedReplicas {
        &self.inner.deleted
    }

    /// Lists nothing unless the last run ended cleanly.
    pub fn empty_at_stop(&self) -> Arc<EmptyAtStop> {
        self.inner.empty_at_stop.clone().unwrap_or_default()
    }

    /// Tells what compaction has done and has to do, and keeps no directory open.
    pub fn watch_compaction(&self) -> impl Fn() -> CompactionFigures + Send + Sync + use<> {
        let compaction = Arc::clone(&self.inner.compaction);
        move || compaction.figures()
    }

    /// Of each directory. They keep no directory open.
    pub fn journal_figures(&self) -> Vec<Arc<JournalFigures>> {
        self.inner.dirs.iter().map(|opened| Arc::clone(&opened.dir.journal.figures)).collect()
    }

    /// Logs that must not serve. Not those of directories that could not be read at start: nobody knows which they are.
    pub fn offline_logs(&self) -> Vec<OfflineLog> {
        let mut found = Vec::new();
        self.inner.dirs.iter().for_each(|opened| opened.dir.offline_logs(&mut found));
        found
    }

    /// Outlives this handle.
    pub fn damages(&self) -> Damages {
        Damages(self.inner.dirs.iter().map(|opened| opened.dir.damages.clone()).collect())
    }

    /// Whether some directory was not read to its end at start, so that it may hold logs that nobody knows of.
    pub fn has_unread(&self) -> bool {
        self.inner.has_unread
    }

    /// Of the directories that could be opened, and how many could not.
    pub fn ids(&self) -> (Vec<DirectoryId>, usize) {
        let ids: Vec<DirectoryId> = self.inner.dirs.iter().filter_map(|opened| opened.id).collect();
        let unread = self.inner.dirs.len() - ids.len();
        (ids, unread)
    }

    /// The directories that can be written.
    pub fn online(&self) -> Vec<PathBuf> {
        let online = self.inner.dirs.iter().filter(|opened| opened.dir.offline().is_none());
        online.map(|opened| opened.dir.path.clone()).collect()
    }

    /// How long the disk of some directory has not done what it was asked to do, be it for want of a file descriptor.
    pub fn stall(&self) -> Duration {
        let online = self.inner.dirs.iter().filter(|opened| opened.dir.offline().is_none());
        let stalls = online.flat_map(|OpenedDir { dir, .. }| {
            let blocked = Duration::from_millis(dir.blocked_ms.load(Ordering::Relaxed));
            let stalls = [&dir.writes, &dir.syncs, &dir.starvation].map(Progress::stall);
            stalls.into_iter().chain([blocked])
        });
        stalls.max().unwrap_or_default()
    }

    /// The median time of the recent syncs or appends in the slowest directory, and its path.
    pub fn sync_time(&self) -> Option<(Duration, &std::path::Path)> {
        let online = self.inner.dirs.iter().map(|it| &it.dir).filter(|it| it.offline().is_none());
        let now = crate::types::time::now();
        online.filter_map(|dir| Some((dir.sync_times.median(now).max(dir.write_times.median(now))?, &*dir.path))).max()
    }

    /// Records how long each directory, named by [`PartitionLog::dir_key`], has been blocking a caller.
    pub fn set_blocked(&self, blocked_ms: impl Fn(usize) -> u64) {
        for OpenedDir { dir, .. } in &self.inner.dirs {
            let now_ms = blocked_ms(Arc::as_ptr(dir).addr());
            let path = dir.path.display();
            match (dir.blocked_ms.swap(now_ms, Ordering::Relaxed), now_ms) {
                (0, 1..) => warn!(%path, "log directory does not respond"),
                (after_ms @ 1.., 0) => {
                    info!(%path, after_ms, "log directory responds again")
                }
                _ => {}
            }
        }
    }

    /// What lies where.
    pub fn describe(&self) -> Vec<DescribedDir> {
        let moves = self.inner.mover.moves.work.lock().wanted.clone();
        let of = |dir| DescribedDir::of(dir, moves.values());
        self.inner.dirs.iter().map(|opened| of(&opened.dir)).collect()
    }

    /// In how many directories clients cannot write, because there is too little room.
    pub fn full_count(&self) -> usize {
        self.inner.dirs.iter().filter(|opened| opened.dir.room.is_full()).count()
    }

    /// The online directories in which clients could not write a moment ago, and whether no other is left. Asks no disk.
    pub fn out_of_space(&self) -> (Vec<&Path>, bool) {
        let online = self.inner.dirs.iter().map(|it| &it.dir).filter(|it| it.offline().is_none());
        let (full, others): (Vec<_>, Vec<_>) = online.partition(|it| it.is_out_of_space.load(Ordering::Relaxed));
        (full.iter().map(|it| &*it.path).collect(), others.is_empty())
    }

    /// The online directories that were short of space a moment ago. Asks no disk.
    pub fn short_of_space(&self) -> Vec<ShortDir> {
        let online = self.inner.dirs.iter().map(|it| &it.dir).filter(|it| it.offline().is_none());
        let short = online.filter_map(|dir| {
            let lack = (*dir.lack.lock()).filter(|_| dir.blocked_ms.load(Ordering::Relaxed) == 0)?;
            // In the order in which a deleted log passes through them.
            let logs = Vec::from_iter(dir.logs.lock().values().cloned());
            let is_removing = dir.chores.work.lock().next_removal().is_some() || dir.is_removing.load(Ordering::SeqCst);
            let is_full = dir.is_out_of_space.load(Ordering::Relaxed);
            Some(ShortDir { path: dir.path.clone(), lack, is_full, is_removing, logs })
        });
        short.collect()
    }

    /// Those of [`LogDirs::short_of_space`] that still are, with their present figures. Asks the disks.
    pub fn measure_shortages(&self) -> Vec<ShortDir> {
        let measured = self.short_of_space().into_iter().filter_map(|short| {
            let room = &self.find_online(&short.path).ok()?.room;
            Some(ShortDir { lack: room.lack(&short.path)?, is_full: room.shortage(&short.path).is_some(), ..short })
        });
        measured.collect()
    }

    /// Whether an online directory had no room even for followers when the housekeeper last checked.
    pub fn refuses_replication(&self) -> bool {
        let mut online = self.inner.dirs.iter().map(|it| &it.dir).filter(|it| it.offline().is_none());
        online.any(|it| it.refuses_replication.load(Ordering::Relaxed))
    }

    /// The value of `log.dirs.min.free`, if it is set.
    pub fn min_free(&self) -> Option<u64> {
        self.inner.dirs.first().and_then(|it| it.dir.room.min_free)
    }

    /// The online directories in which clients cannot write now. Asks the disks.
    pub fn full(&self) -> Vec<(PathBuf, Shortage)> {
        let online = self.inner.dirs.iter().map(|it| &it.dir).filter(|it| it.offline().is_none());
        online.filter_map(|dir| Some((dir.path.clone(), dir.room.shortage(&dir.path)?))).collect()
    }

    /// The directories in which the system has refused a write or a file within `age`, and for lack of what.
    pub fn lacks(&self, age: Duration) -> Vec<(PathBuf, &'static str)> {
        let recent = |dir: &LogDir| {
            let (at, lack) = (*dir.last_lack.lock())?;
            (crate::types::time::now() < at + age).then(|| (dir.path.clone(), lack))
        };
        self.inner.dirs.iter().filter_map(|opened| recent(&opened.dir)).collect()
    }

    pub fn is_all_offline(&self) -> bool {
        self.inner.dirs.iter().all(|opened| opened.dir.offline().is_some())
    }

    /// Directories that failed, and why.
    pub fn offline(&self) -> Vec<(PathBuf, Error)> {
        let error = |dir: &LogDir| Some((dir.path.clone(), dir.offline()?.clone()));
        self.inner.dirs.iter().filter_map(|opened| error(&opened.dir)).collect()
    }
}

fn no_directory() -> Error {
    Error::malformed(Path::new("log.dirs"), "no log directory")
}

/// `<topic>-<partition>.<unique>-<suffix>`, the topic cut so that it is a valid file name.
pub(super) fn put_away_name(name: &TopicPartition, suffix: &str) -> String {
    listed_name(name, None, suffix)
}

/// As [`put_away_name`]. The unique part begins with the generation of `kontiki-deleted` that lists the replica, if any.
fn listed_name(name: &TopicPartition, generation: Option<u64>, suffix: &str) -> String {
    const FILE_NAME_MAX: usize = 255;
    let mut unique: String = random::uuid().0.iter().map(|byte| format!("{byte:02x}")).collect();
    if let Some(generation) = generation {
        unique.replace_range(..GENERATION_DIGITS, &format!("{generation:0GENERATION_DIGITS$x}"));
    }
    let end = format!("-{}.{unique}-{suffix}", name.partition);
    let topic: String = name.topic.chars().take(FILE_NAME_MAX - end.len()).collect();
    topic + &end
}

fn shut_down_dir(dir: &LogDir, broker_epoch: BrokerEpoch) -> Result<()> {
    let logs: Vec<Arc<PartitionLog>> = dir.logs.lock().values().cloned().collect();
    if logs.iter().any(|log| log.durable_start_offset() < log.start_offset()) {
        // Otherwise, after a crash, the closing snapshot of an empty log would pass for a trace of a lost segment.
        dir.write_log_starts()?;
    }
    let mut closing = Vec::new();
    for log in &logs {
        closing.extend(log.close()?);
    }
    dir.check_online()?;
    let mut unsynced = Unsynced::default();
    // Also those of a damaged log, which is not completed.
    logs.iter().for_each(|log| log.add_journaled_files(&mut unsynced));
    for closing in closing {
        unsynced.paths.extend(closing.paths);
        unsynced.dirs.push(closing.dir);
    }
    if !unsynced.dirs.is_empty() {
        unsynced.dirs.push(dir.path.clone());
        unsynced.sync(dir)?;
    }
    dir.journal.close(dir)?;
    if let Err(error) = dir.deleted.write_to(dir) {
        dir.fail_unless_full(error);
    }
    logs.iter().for_each(|log| log.on_closed());
    if let Some(manifest) = &mut *dir.manifest.lock() {
        manifest.clean_shutdown = Some(broker_epoch);
    }
    dir.write_checkpoints(&Checkpoint::ALL)?;
    let mark = format!("{{\"version\":0,\"brokerEpoch\":{broker_epoch}}}");
    fs::replace(&dir.path.join(CLEAN_SHUTDOWN), mark.as_bytes(), Durable::Now)
}

fn start_threads(
    dirs: &[OpenedDir],
    compaction: &Arc<Compaction>,
    mover: &Arc<Mover>,
    on_durable: &OnDurable,
) -> Result<Vec<JoinHandle<()>>> {
    let mut threads = Vec::new();
    for OpenedDir { dir, .. } in dirs {
        if dir.journal.is_enabled() {
            let (synced, on_durable) = (Arc::clone(dir), Arc::clone(on_durable));
            threads.push(spawn("log-syncer", move || syncer::run(&synced, &on_durable))?);
        }
        let (flushed, kept) = (Arc::clone(dir), Arc::clone(dir));
        let (on_durable, on_start_durable) = (Arc::clone(on_durable), Arc::clone(on_durable));
        threads.push(spawn("log-flusher", move || flusher::run(&flushed, &on_durable))?);
        threads.push(spawn("log-keeper", move || housekeeper::run(&kept, &on_start_durable))?);
    }
    if compaction.is_enabled() {
        let compaction = Arc::clone(compaction);
        threads.push(spawn("log-cleaner", move || compaction::run(&compaction))?);
    }
    if dirs.len() > 1 {
        let mover = Arc::clone(mover);
        threads.push(spawn("log-mover", move || mover.run())?);
    }
    Ok(threads)
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>> {
    thread::Builder::new()
        .name(name.to_owned())
        .spawn(run)
        .map_err(Error::io("start the thread", name.as_ref()))
}

impl Inner {
    fn stop_threads(&self) {
        self.compaction.news.add(|news| news.stopping = true);
        self.mover.moves.add(|moves| moves.stopping = true);
        for OpenedDir { dir, .. } in &self.dirs {
            dir.flush.add(|queue| queue.stopping = true);
            dir.sync.add(|queue| queue.stopping = true);
            dir.chores.add(|chores| chores.stopping = true);
        }
        for thread in self.threads.lock().drain(..) {
            // A callback may hold the last handle; a thread does not wait for itself.
            if thread.thread().id() != thread::current().id() {
                let _ = thread.join();
            }
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop_threads();
        *self.compaction.news.work.lock() = Default::default();
        *self.mover.moves.work.lock() = Default::default();
        for OpenedDir { dir, .. } in &self.dirs {
            // Logs know their directory: the circle is broken here.
            dir.logs.lock().clear();
            dir.journal.abandon();
            *dir.flush.work.lock() = Default::default();
            *dir.sync.work.lock() = Default::default();
            *dir.chores.work.lock() = Default::default();
        }
    }
}
