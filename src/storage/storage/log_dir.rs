//! One log directory: what its partitions share, and what waits for its threads.
//!
//! ```text
//! append (fsync mode) --flush_soon--> flush queue --> flusher: one frame of the journal --> on_durable
//!                                    large appends --> syncer: syncs segments, checkpoints the journal --> on_durable
//! roll, delete, high watermark ---------------------> housekeeper: sealed segments, checkpoints, deletions, closing files
//! ```
//! The threads sleep without a timeout when there is nothing to do.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use super::absent::{DeletedReplicas, Evicted};
use super::checkpoint::{OffsetMap, format_offsets};
use super::compaction::Compaction;
use super::config::OnTrouble;
use super::expectation::Checkpoint;
use super::expiry::Expiry;
use super::fs::{self, Durable};
use super::journal::Journal;
use super::manifest::ManifestWriter;
use super::placement::Load;
use super::progress::Progress;
use super::room::Room;
use super::spares::Spares;
use super::sync_times::SyncTimes;
use super::syncer::SyncQueue;
use super::{Error, PartitionLog, Result, StorageConfig};
use crate::metadata::config::{Durability, TopicConfig};
use crate::types::log::{error, warn};
use crate::types::time::now;
use crate::types::{Agenda, TopicIdPartition, TopicPartition};

pub(super) const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
pub(super) const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
pub(super) const LOG_STARTS: &str = "log-start-offset-checkpoint";
pub(super) const CLEAN_ENDS: &str = "cleaner-offset-checkpoint";
pub(super) const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
pub(super) const LOCK: &str = ".lock";
/// The broker's record of its last run. Without it, a crash counts as a loss of data.
pub const LIFE_FILE: &str = "kontiki-life";
const LACK_OF_SPACE: &str = "space, inodes or disk quota";

/// A log that must not serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OfflineLog {
    pub id: TopicIdPartition,
    /// It may lack records that it counted as stored: a page cache that could not be written, or damage.
    pub lossy: bool,
}

pub(super) struct LogDir {
    pub(super) path: PathBuf,
    /// The directory, open from the start on: `syncfs` reports a failed write once to each open descriptor, but not
    /// to one that was opened after another was told.
    pub(super) opened: OnceLock<File>,
    /// Of topics that do not say themselves.
    durability: Durability,
    offline: OnceLock<Error>,
    /// Logs that have to be repaired before they may serve.
    damaged: Mutex<BTreeSet<TopicIdPartition>>,
    /// Logs that were found damaged, and that were repaired, since the start.
    pub(super) damages: Arc<DamageCount>,
    on_trouble: OnTrouble,
    /// Appends, and rounds of the flusher.
    pub(super) writes: Progress,
    pub(super) syncs: Progress,
    pub(super) sync_times: SyncTimes,
    /// Of appends, which are all that a write waits for with `log.durability=page-cache`.
    pub(super) write_times: SyncTimes,
    /// How long a data thread has been stuck in this directory; 0 if none is.
    pub(super) blocked_ms: AtomicU64,
    /// Waits for a free file descriptor.
    pub(super) starvation: Progress,
    pub(super) room: Room,
    /// When the system last refused a write or a file, and for lack of what.
    pub(super) last_lack: Mutex<Option<(Instant, &'static str)>>,
    pub(super) load: Mutex<Option<Load>>,
    pub(super) logs: Mutex<BTreeMap<TopicPartition, Arc<PartitionLog>>>,
    pub(super) flush: Queue<FlushQueue>,
    pub(super) sync: Queue<SyncQueue>,
    pub(super) journal: Journal,
    pub(super) chores: Queue<Chores>,
    pub(super) compaction: Arc<Compaction>,
    /// Partitions that are gone, while checkpoints still say something of them. Before one of the same name is made,
    /// they are written anew.
    pub(super) outdated: Mutex<BTreeSet<TopicPartition>>,
    /// The new names of logs that are being renamed. Checkpoints list such a log under both names.
    pub(super) second_names: Mutex<BTreeMap<TopicIdPartition, TopicPartition>>,
    /// Of the whole broker.
    pub(super) deleted: Arc<DeletedReplicas>,
    /// Of the copy of that list in this directory. Held while it is written.
    pub(super) deleted_generation: Mutex<u64>,
    pub(super) evicted: Evicted,
    /// One writer of a checkpoint at a time.
    pub(super) manifest: Mutex<Option<ManifestWriter>>,
    /// Locked only under `manifest`.
    pub(super) renames: Mutex<super::rename_list::RenameList>,
    /// Locked only under `manifest`.
    spares: Mutex<Spares>,
    /// Links lead from here to another file system, which `syncfs` does not cover.
    pub(super) spans_devices: AtomicBool,
    /// High watermarks that moved since they were written.
    high_watermarks_moved: AtomicBool,
    opened_at: Instant,
    pub(super) retention_check_interval: Duration,
    pub(super) producer_expiration_ms: AtomicI64,
    pub(super) expiry: Expiry,
    /// Whether clients are refused for lack of space, as the housekeeper last found.
    pub(super) is_out_of_space: AtomicBool,
    /// Whether followers are refused too.
    pub(super) refuses_replication: AtomicBool,
    /// Whether the housekeeper is removing deleted files now.
    pub(super) is_removing: AtomicBool,
    /// What the directory lacked when the housekeeper last looked.
    pub(super) lack: Mutex<Option<super::room::Lack>>,
}

/// Of one directory.
#[derive(Debug, Default)]
pub(super) struct DamageCount {
    pub(super) found: AtomicU64,
    pub(super) repaired: AtomicU64,
}

/// How many logs were found damaged since the start, and how many of them were repaired.
#[derive(Debug, Clone)]
pub struct Damages(pub(super) Vec<Arc<DamageCount>>);

impl Damages {
    pub fn found_and_repaired(&self) -> (u64, u64) {
        let sum = |count: fn(&DamageCount) -> &AtomicU64| {
            self.0.iter().map(|dir| count(dir).load(Ordering::Relaxed)).sum()
        };
        (sum(|dir| &dir.found), sum(|dir| &dir.repaired))
    }
}

/// Work for one thread.
pub(super) struct Queue<T> {
    pub(super) work: Mutex<T>,
    pub(super) wake: Condvar,
}

impl<T: Default> Default for Queue<T> {
    fn default() -> Self {
        Self { work: Mutex::default(), wake: Condvar::new() }
    }
}

impl<T> Queue<T> {
    pub(super) fn add(&self, change: impl FnOnce(&mut T)) {
        change(&mut self.work.lock());
        self.wake.notify_one();
    }

    /// Adds to a list that the thread looks at in its own time; wakes it when it may have no time set.
    pub(super) fn add_when_first<E>(&self, list: impl FnOnce(&mut T) -> &mut Vec<E>, entry: E) {
        let mut work = self.work.lock();
        let list = list(&mut work);
        list.push(entry);
        if list.len() == 1 {
            self.wake.notify_one();
        }
    }
}

#[derive(Default)]
pub(super) struct FlushQueue {
    pub(super) dirty: Vec<Arc<PartitionLog>>,
    pub(super) stopping: bool,
}

#[derive(Default)]
pub(super) struct Chores {
    /// Logs with segments that are complete and not synced.
    pub(super) sealed: Vec<Arc<PartitionLog>>,
    pub(super) write_backs: VecDeque<super::early_write_back::Step>,
    /// Files that have no name any more, and are to be closed.
    pub(super) unlinked: Vec<super::open_files::KeptFile>,
    /// Logs with open files.
    pub(super) warm: Vec<Arc<PartitionLog>>,
    /// Somebody had to open a file and found no free descriptor.
    pub(super) is_starved: bool,
    /// Renamed directories and files, and when they go.
    doomed: BinaryHeap<Reverse<(Instant, PathBuf)>>,
    pub(super) recovery_points: bool,
    pub(super) high_watermarks: bool,
    pub(super) log_starts: bool,
    /// Logs whose start was moved since it was written.
    pub(super) moved_starts: Vec<Arc<PartitionLog>>,
    /// When retention looks at which log.
    pub(super) retention: Agenda<TopicPartition, Instant>,
    /// When which log is flushed, in page-cache mode.
    pub(super) flushes: Agenda<TopicPartition, Instant>,
    /// When which log writes a producer snapshot, because producers have expired.
    pub(super) snapshots: Agenda<TopicPartition, Instant>,
    pub(super) clean_ends: bool,
    pub(super) deleted_replicas: bool,
    pub(super) stopping: bool,
}

impl Chores {
    /// Unlinks what was renamed to `paths` when it is `due`.
    pub(super) fn doom(&mut self, due: Instant, paths: impl IntoIterator<Item = PathBuf>) {
        self.doomed.extend(paths.into_iter().map(|path| Reverse((due, path))));
    }

    pub(super) fn next_removal(&self) -> Option<Instant> {
        self.doomed.peek().map(|Reverse((due, _))| *due)
    }

    /// What is due by `limit`, if anything, and since when. Without a limit, the next removal.
    pub(super) fn take_doomed(&mut self, limit: Option<Instant>) -> Option<(Instant, PathBuf)> {
        self.next_removal().filter(|due| limit.is_none_or(|limit| *due <= limit))?;
        self.doomed.pop().map(|Reverse(doomed)| doomed)
    }
}

impl LogDir {
    pub(super) fn new(path: PathBuf, config: &StorageConfig, compaction: &Arc<Compaction>) -> Self {
        Self {
            path,
            opened: OnceLock::new(),
            durability: config.durability,
            offline: OnceLock::new(),
            damaged: Mutex::default(),
            damages: Arc::default(),
            on_trouble: Arc::clone(&config.on_trouble),
            writes: Progress::new(),
            syncs: Progress::new(),
            sync_times: SyncTimes::default(),
            write_times: SyncTimes::default(),
            blocked_ms: AtomicU64::new(0),
            starvation: Progress::new(),
            room: Room::new(config.min_free),
            last_lack: Mutex::default(),
            load: Mutex::default(),
            logs: Mutex::default(),
            flush: Queue::default(),
            sync: Queue::default(),
            journal: Journal::default(),
            chores: Queue::default(),
            compaction: Arc::clone(compaction),
            outdated: Mutex::default(),
            second_names: Mutex::default(),
            renames: Mutex::default(),
            is_removing: AtomicBool::new(false),
            lack: Mutex::default(),
            deleted: Arc::default(),
            deleted_generation: Mutex::default(),
            evicted: Evicted::default(),
            manifest: Mutex::default(),
            spares: Mutex::default(),
            spans_devices: AtomicBool::new(false),
            high_watermarks_moved: AtomicBool::new(false),
            opened_at: now(),
            retention_check_interval: config.retention_check_interval,
            producer_expiration_ms: config.producer_expiration_ms.into(),
            expiry: Expiry::default(),
            is_out_of_space: AtomicBool::new(false),
            refuses_replication: AtomicBool::new(false),
        }
    }

    pub(super) fn with_journal(self, size_max: u64) -> Self {
        Self { journal: Journal::new(size_max), ..self }
    }

    pub(super) fn with_deleted(self, deleted: &Arc<DeletedReplicas>) -> Self {
        Self { deleted: Arc::clone(deleted), ..self }
    }

    pub(super) fn durability_of(&self, config: &TopicConfig) -> Durability {
        config.durability.unwrap_or(self.durability)
    }

    /// `producer.id.expiration.ms`, which is dynamic. Unlimited while this node may not know its current value.
    pub(super) fn producer_expiration_in_force_ms(&self) -> i64 {
        let is_current = self.expiry.clock().has_current_metadata();
        if is_current { self.producer_expiration_ms.load(Ordering::Relaxed) } else { i64::MAX }
    }

    pub(super) fn offline(&self) -> Option<&Error> {
        self.offline.get()
    }

    /// For whoever is about to write.
    pub(super) fn check_online(&self) -> Result<()> {
        match self.offline() {
            None => Ok(()),
            Some(error) => {
                Err(Error::Offline { dir: self.path.clone(), reason: error.to_string() })
            }
        }
    }

    /// There was no free descriptor, which says nothing about the disk: the housekeeper closes what it can, and whoever
    /// met it may try again. Gives the error back.
    pub(super) fn on_starved(&self, error: Error) -> Error {
        *self.last_lack.lock() = Some((now(), "file descriptors"));
        self.chores.add(|chores| chores.is_starved = true);
        error
    }

    /// Takes the directory out of service for good, because `error` was a failed write or sync, unless that was for want
    /// of a descriptor. Gives the error back.
    pub(super) fn fail(&self, error: Error) -> Error {
        if error.is_resource_limit() {
            return self.on_starved(error);
        }
        if self.offline.set(error.clone()).is_ok() {
            error!(dir = %self.path.display(), %error, "log directory goes offline");
            (self.on_trouble)();
        }
        error
    }

    /// A log was found damaged, so that it must not serve, be it while it was repaired; or it is whole again.
    pub(super) fn set_damaged(&self, log: TopicIdPartition, is_damaged: bool) {
        let mut damaged = self.damaged.lock();
        if is_damaged {
            damaged.insert(log)
        } else {
            damaged.remove(&log)
        };
        drop(damaged);
        (self.on_trouble)();
    }

    /// What cannot serve here, and whether it may lack records that counted as stored.
    pub(super) fn offline_logs(&self, found: &mut Vec<OfflineLog>) {
        found.extend(self.damaged.lock().iter().map(|&id| OfflineLog { id, lossy: true }));
        if self.offline().is_some() {
            let logs = self.logs.lock();
            found.extend(logs.values().map(|log| OfflineLog {
                id: log.id(),
                lossy: log.config().durability.unwrap_or(self.durability)
                    == Durability::PageCache,
            }));
        }
    }

    /// As [`LogDir::fail`], for what leaves everything as it was and may be tried again when there is room.
    pub(super) fn fail_unless_full(&self, error: Error) -> Error {
        if error.is_full() {
            warn!(dir = %self.path.display(), %error, "a log directory is full");
            *self.last_lack.lock() = Some((now(), LACK_OF_SPACE));
            return error;
        }
        self.fail(error)
    }

    /// Asks the housekeeper to write the high watermarks in a while.
    pub(super) fn on_high_watermark(&self) {
        let moved = &self.high_watermarks_moved;
        if !moved.load(Ordering::Relaxed) && !moved.swap(true, Ordering::AcqRel) {
            self.chores.add(|chores| chores.high_watermarks = true);
        }
    }

    /// When retention does what comes up at `at`: at the end of that interval, together with what else comes up then.
    /// `None`: never.
    pub(super) fn end_of_interval(&self, at: Instant) -> Option<Instant> {
        let interval = self.retention_check_interval.as_nanos().max(1);
        let intervals = at.duration_since(self.opened_at).as_nanos() / interval + 1;
        let nanos = u64::try_from(intervals.saturating_mul(interval)).ok()?;
        self.opened_at.checked_add(Duration::from_nanos(nanos))
    }

    /// Before a directory is made for `name`.
    pub(super) fn forget_outdated(&self, name: &TopicPartition) -> Result<()> {
        let mut outdated = self.outdated.lock();
        if outdated.contains(name) {
            self.journal.commit_voids(self)?;
            self.write_checkpoints(&Checkpoint::ALL)?;
            outdated.clear();
        }
        Ok(())
    }

    /// Whether more of some log is on disk than the checkpoint says.
    pub(super) fn has_recovery_points_to_write(&self) -> bool {
        self.logs.lock().values().any(|log| log.recovery_point() > log.recovery_point_written())
    }

    /// Takes note if `path`, a file of a log, is on another file system.
    pub(super) fn note_device(&self, path: &Path) {
        if fs::device(path).is_some_and(|device| Some(device) != fs::device(&self.path))
            && !self.spans_devices.swap(true, Ordering::AcqRel)
        {
            warn!(
                path = %path.display(),
                "partition is on another file system than its log directory; files are synced one by one"
            );
        }
    }

    #[cfg(any(test, feature = "testing"))]
    pub(super) fn write_recovery_points(&self) -> Result<()> {
        self.write_checkpoints(&[Checkpoint::RecoveryPoints])
    }

    pub(super) fn write_log_starts(&self) -> Result<()> {
        self.write_checkpoints(&[Checkpoint::LogStarts])
    }

    /// Writes the manifest, then these checkpoints with the same offsets, and tells each log what they say of it.
    pub(super) fn write_checkpoints(&self, checkpoints: &[Checkpoint]) -> Result<()> {
        let mut manifest = self.manifest.lock();
        self.check_online()?;
        let mut renames = self.renames.lock();
        let checkpoints = if renames.exists() { &Checkpoint::ALL } else { checkpoints };
        if checkpoints.contains(&Checkpoint::HighWatermarks) {
            self.high_watermarks_moved.store(false, Ordering::Release);
        }
        let logs: Vec<Arc<PartitionLog>> = self.logs.lock().values().cloned().collect();
        let logs: Vec<_> = logs.into_iter().map(|log| (log.offsets_to_write(), log)).collect();
        Evicted::write(self, logs.iter().map(|(_, log)| &**log))?;
        let second_names = self.second_names.lock().clone();
        let named = || {
            logs.iter().flat_map(|(offsets, log)| {
                let names = std::iter::once(log.name()).chain(second_names.get(&log.id()));
                names.map(move |name| (name, offsets, log))
            })
        };
        if let Some(manifest) = &mut *manifest {
            let entries = named()
                .filter(|(_, _, log)| log.is_in_checkpoints())
                .map(|(name, offsets, log)| (name.clone(), log.manifest_entry(*offsets)));
            manifest.on_journal_synced(self.journal.synced_sequence());
            manifest.write(&self.path, entries.collect()).map_err(|error| self.fail(error))?;
        }
        for &checkpoint in checkpoints {
            let offsets = named().map(|(name, it, _)| (name.clone(), checkpoint.of(it)));
            let offsets: OffsetMap = offsets.filter(|(_, offset)| *offset > 0).collect();
            self.write_offsets(checkpoint, &offsets).map_err(|error| self.fail_unless_full(error))?;
        }
        // The list overrules these files, so their offsets count only when it has gone.
        renames.remove(&self.path).map_err(|error| self.fail(error))?;
        for &checkpoint in checkpoints {
            for (offsets, log) in &logs {
                match checkpoint {
                    Checkpoint::RecoveryPoints => {
                        log.on_recovery_point_written(offsets.recovery_point)
                    }
                    Checkpoint::LogStarts => log.on_start_offset_written(offsets.log_start),
                    Checkpoint::HighWatermarks => {
                        log.on_high_watermark_written(offsets.high_watermark)
                    }
                    Checkpoint::CleanEnds => {}
                }
            }
        }
        match self.spares.lock().provide(&self.path, logs.iter().map(|(_, log)| log.name())) {
            Err(error) if !error.passes() => Err(self.fail(error)),
            // The next checkpoint tries again.
            _ => Ok(()),
        }
    }

    fn write_offsets(&self, checkpoint: Checkpoint, offsets: &OffsetMap) -> Result<()> {
        let path = self.path.join(checkpoint.file_name());
        match fs::replace(&path, format_offsets(offsets).as_bytes(), Durable::Now) {
            Err(error) if error.is_full() => {
                *self.last_lack.lock() = Some((now(), LACK_OF_SPACE));
                fs::remove_if_exists(&path.with_added_extension("tmp"))?;
                if self.spares.lock().replace(&path, offsets)? { Ok(()) } else { Err(error) }
            }
            replaced => replaced,
        }
    }
}

/// The directory of a partition, in its log directory.
pub(super) fn partition_dir(log_dir: &Path, name: &TopicPartition) -> PathBuf {
    log_dir.join(name.to_string())
}
