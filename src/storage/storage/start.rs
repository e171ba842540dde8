//! What happens before the first request: locks, leftovers, and recovery of all partitions side by side.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;
use rustix::process::{Resource, getrlimit, setrlimit};

use super::checkpoint::format_topic_id;
use super::dirs::put_away_name;
use super::expectation::{Checkpoint, Expectation, FoundLog};
use super::fs::{self, Change, Durable, Unsynced, remove_if_exists};
use super::listing::{Lister, Listing, set_aside};
use super::log::{MOVE_MARK, PARTITION_METADATA, open_log};
use super::log_dir::{CLEAN_SHUTDOWN, LOCK, LogDir, partition_dir};
use super::manifest::{Loaded, LogEntry, Manifest, ManifestWriter};
use super::{
    Error, OnDurable, PartitionLog, Result, StorageConfig, duplicates, identity, journal, lock,
    ownership, syncer,
};
use crate::metadata::config::TopicConfig;
use crate::types::gather::Gather;
use crate::types::log::{info, warn};
use crate::types::probes::regressed;
use crate::types::time::now;
use crate::types::{BrokerEpoch, DirectoryId, FileLock};

/// Who opens the log directories.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Opener {
    /// A test or benchmark that uses storage without a broker. It is given every log in the directories, and has no
    /// cluster that could settle a doubtful one.
    Embedded,
    /// A broker. `kept_page_cache`: no unsynced write of its last run can be lost.
    Broker { kept_page_cache: bool },
}

/// A log directory that is ours while this lives.
pub(super) struct OpenedDir {
    pub(super) dir: Arc<LogDir>,
    /// `None` of a directory that was offline from the start.
    pub(super) id: Option<DirectoryId>,
    pub(super) previous_broker_epoch: BrokerEpoch,
    /// Copies of logs that were on their way here.
    pub(super) futures: Vec<PathBuf>,
    /// None of an offline directory.
    _lock: Option<Arc<FileLock>>,
}

impl OpenedDir {
    fn offline(dir: Arc<LogDir>) -> Self {
        let previous_broker_epoch = BrokerEpoch::NONE;
        Self { dir, id: None, previous_broker_epoch, futures: Vec::new(), _lock: None }
    }
}

/// As [`open_dir`]; a directory that cannot be read or written is offline from the start.
pub(super) fn open_or_fail(
    dir: Arc<LogDir>,
    config: &StorageConfig,
    opener: Opener,
) -> Result<(OpenedDir, Option<Expectation>)> {
    Ok(match or_offline(&dir, open_dir(&dir, config, opener))? {
        Some((opened, expected)) => (opened, Some(expected)),
        None => (OpenedDir::offline(dir), None),
    })
}

/// `None`: the disk has failed, and the directory is offline.
fn or_offline<T>(dir: &LogDir, done: Result<T>) -> Result<Option<T>> {
    match done {
        Err(error @ Error::Io { .. }) if !error.is_resource_limit() => {
            dir.fail(error);
            Ok(None)
        }
        done => done.map(Some),
    }
}

/// Every partition that is written has a file open, and 1024, a common limit, is soon reached.
pub(super) fn raise_descriptor_limit() {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current < limit.maximum || limit.maximum.is_none() {
        limit.current = limit.maximum;
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            warn!(%error, "cannot raise the limit of open files");
        }
    }
}

/// Takes all permissions on a log directory from users outside its group, unless it is shared like `/tmp`. A failure is
/// only logged: the directory may belong to another user, or its file system may have no modes.
fn close_to_others(path: &std::path::Path) {
    use std::os::unix::fs::PermissionsExt;
    const OTHERS: u32 = 0o007;
    const STICKY: u32 = 0o1000;
    let mode = std::fs::metadata(path).map_or(0, |it| it.permissions().mode());
    if mode & OTHERS != 0
        && mode & STICKY == 0
        && let Err(error) = std::fs::set_permissions(path, PermissionsExt::from_mode(mode & !OTHERS))
    {
        warn!(path = %path.display(), %error, "cannot close the log directory to other users; use chmod o-rwx");
    }
}

/// Takes a directory into possession and reads what it should hold.
fn open_dir(
    dir: &Arc<LogDir>,
    config: &StorageConfig,
    opener: Opener,
) -> Result<(OpenedDir, Expectation)> {
    let path = &dir.path;
    fs::create_dir_all(path)?;
    close_to_others(path);
    let _ = dir.opened.set(File::open(path).map_err(Error::io("open", path))?);
    let lock_path = path.join(LOCK);
    let lock = fs::open(&lock_path).or_else(|_| fs::open_or_create(&lock_path))?;
    lock::acquire(path, &lock)?;
    let lock = Arc::new(FileLock(lock));
    let loaded = Manifest::load(path, &lock)?;
    let lost_manifest = matches!(loaded, Loaded::Invalid(_));
    let manifest = match loaded {
        Loaded::Valid(manifest) => Some(manifest).filter(|it| it.owner() == config.owner),
        Loaded::NotKept => None,
        Loaded::Invalid(reason) => {
            warn!(dir = %path.display(), reason, "invalid manifest; rebuilding it from the logs");
            None
        }
    };
    if let Some(Manifest { directory_id, .. }) = manifest
        && !identity::matches(path, config.owner, directory_id)?
    {
        warn!(dir = %path.display(), "meta.properties restored from the manifest");
        identity::restore(path, config.owner, directory_id)?;
    }
    let id = identity::claim(path, config.owner)?;
    *dir.manifest.lock() = Some(ManifestWriter::new(config.owner, id, manifest.as_ref(), &lock));

    let kept_page_cache = opener == Opener::Broker { kept_page_cache: true };
    let mut expected = Expectation::read(path, manifest, kept_page_cache)?;
    expected.lost_manifest = lost_manifest;
    *dir.renames.lock() = super::rename_list::RenameList::found(expected.has_renames);
    journal::recover(&expected, Some(&lock))?;
    if expected.has_stale_mark() {
        warn!(dir = %path.display(), "stale clean-shutdown mark ignored");
    }
    let previous_broker_epoch = expected.clean_shutdown().unwrap_or(BrokerEpoch::NONE);
    let (dir, futures) = (Arc::clone(dir), Vec::new());
    let opened = OpenedDir { dir, id: Some(id), previous_broker_epoch, futures, _lock: Some(lock) };
    Ok((opened, expected))
}

/// Lists the partitions of each directory.
pub(super) fn list(
    dirs: &mut [OpenedDir],
    expectations: &[Option<Expectation>],
    config: &StorageConfig,
    opener: Opener,
) -> Result<Vec<Listing>> {
    let all: Vec<&Expectation> = expectations.iter().flatten().collect();
    let mut listings = Vec::with_capacity(dirs.len());
    for (opened, expected) in dirs.iter_mut().zip(expectations) {
        let mut listing = Listing::default();
        if let Some(expected) = expected {
            let lister = Lister { dir: &opened.dir, expected, all: &all, config, opener };
            match or_offline(&opened.dir, lister.list())? {
                Some(listed) => listing = listed,
                None => *opened = OpenedDir::offline(Arc::clone(&opened.dir)),
            }
        }
        opened.futures = std::mem::take(&mut listing.futures);
        listings.push(listing);
    }
    Ok(listings)
}

/// Before the first append: writes a manifest of the opened logs, and the checkpoints that differed from the last one.
pub(super) fn write_manifest(dir: &LogDir, expected: &Expectation) -> Result<()> {
    if dir.offline().is_some() {
        return Ok(());
    }
    let mut stale = Checkpoint::ALL.to_vec();
    if expected.manifest.is_some() || dir.logs.lock().is_empty() {
        stale.retain(|&checkpoint| expected.differs(checkpoint));
    }
    for &checkpoint in &stale {
        let path = dir.path.join(checkpoint.file_name());
        if let Some(reason) = expected.find_contradiction(checkpoint) {
            warn!(path = %path.display(), reason, "wrong checkpoint restored from the manifest");
        } else {
            info!(path = %path.display(), "checkpoint brought up to date");
        }
    }
    match dir.write_checkpoints(&stale) {
        Err(error) if error.is_full() => Ok(()),
        written => or_offline(dir, written).map(|_| ()),
    }
}

/// Syncs all recovered logs at once, before the manifest or an append relies on them.
///
/// A killed process and recovery both leave changes in the page cache. A power loss that undid them later would bring
/// back old files or bytes beside newer records.
pub(super) fn sync_recovered(dir: &LogDir) {
    let mut logs: Vec<_> = dir.logs.lock().values().cloned().collect();
    logs.retain(|log| log.awaits_first_flush());
    if regressed!(SkipRecoveredSync) {
        logs.retain(|log| log.durable_end_offset() < log.end_offset());
    }
    let (on_durable, started): (OnDurable, _) = (Arc::new(|_| {}), now());
    if !logs.is_empty() && syncer::sync_logs(dir, &logs, &on_durable, Unsynced::sync_many) {
        let (partitions, took) = (logs.len(), started.elapsed());
        info!(dir = %dir.path.display(), partitions, ?took, "recovered logs synced");
    }
}

/// The logs of all directories. From here on, a crash is one.
pub(super) fn take_over(
    dirs: &[OpenedDir],
    listings: Vec<Listing>,
    opener: Opener,
) -> Result<Vec<(Arc<LogDir>, FoundLog)>> {
    let has_unread = dirs.iter().any(|opened| opened.dir.offline().is_some());
    let id = |log: &FoundLog| duplicates::identity(log, opener);
    let mut held: BTreeSet<_> = listings.iter().flat_map(|it| &it.logs).map(id).gather();
    let mut found = Vec::new();
    for (OpenedDir { dir, .. }, Listing { mut logs, lost, .. }) in dirs.iter().zip(listings) {
        if dir.offline().is_some() {
            continue;
        }
        let begin = || -> Result<()> {
            for log in lost {
                set_aside(dir, &log.name)?;
                // A replica that is lost here may lie elsewhere.
                if !held.insert(id(&log)) {
                    continue;
                }
                let path = partition_dir(&dir.path, &log.name);
                if !has_unread && ownership::check_usable(&path, log.entry.topic_id).is_ok() {
                    make_bare(dir, &log)?;
                    logs.push(log);
                } else if let Some(manifest) = &mut *dir.manifest.lock() {
                    warn!(path = %path.display(), "partition directory is missing");
                    manifest.absent.insert(log.name, LogEntry { is_frozen: true, ..log.entry });
                }
            }
            Change::of(&dir.path).remove([dir.path.join(CLEAN_SHUTDOWN)])
        };
        if or_offline(dir, begin())?.is_some() {
            found.extend(logs.into_iter().map(|log| (Arc::clone(dir), log)));
        }
    }
    Ok(found)
}

/// In the place of a log that is lost: recovery finds that there were records. The topic id may be out of date, so nothing
/// else is put there.
fn make_bare(dir: &LogDir, lost: &FoundLog) -> Result<()> {
    let path = partition_dir(&dir.path, &lost.name);
    if !path.is_dir() {
        fs::create_dir(&path)?;
    }
    let topic_id = format_topic_id(lost.entry.topic_id);
    fs::replace(&path.join(PARTITION_METADATA), topic_id.as_bytes(), Durable::Now)?;
    Change::of(&dir.path).sync()?;
    dir.outdated.lock().remove(&lost.name);
    Ok(())
}

/// Of a log that was moved when the process ended there may be two copies: the marked one does not count then.
fn finish_moves(found: &mut Vec<(Arc<LogDir>, FoundLog)>) -> Result<()> {
    let is_home = |log: &FoundLog| (!log.is_moving).then(|| (log.name.clone(), log.entry.topic_id));
    let homes: BTreeSet<_> = found.iter().filter_map(|(_, log)| is_home(log)).gather();
    for (dir, log) in found.extract_if(.., |(_, log)| {
        log.is_moving && homes.contains(&(log.name.clone(), log.entry.topic_id))
    }) {
        let path = partition_dir(&dir.path, &log.name);
        let doomed = dir.path.join(put_away_name(&log.name, "delete"));
        Change::of(&dir.path).commit(|| ownership::move_log(&path, &doomed))?;
        dir.outdated.lock().insert(log.name);
        dir.chores.work.lock().doom(now(), [doomed]);
    }
    for (dir, log) in found.iter().filter(|(_, log)| log.is_moving) {
        remove_if_exists(&partition_dir(&dir.path, &log.name).join(MOVE_MARK))?;
    }
    Ok(())
}

/// Opens all logs, on several threads.
pub(super) fn recover(
    mut found: Vec<(Arc<LogDir>, FoundLog)>,
    config: &StorageConfig,
    opener: Opener,
) -> Result<Vec<Arc<PartitionLog>>> {
    finish_moves(&mut found)?;
    // Of topics of one name, the metadata knows at most one: the broker sets aside the logs of the others.
    let found = duplicates::resolve(found, opener)?;
    let (threads, progress) = (config.recovery_threads, &config.progress);
    let config = Arc::new(TopicConfig::default());
    let count = found.len();
    let started = now();
    progress.begin(count);
    let jobs = Mutex::new(found.into_iter());
    let results: Mutex<Vec<Result<Arc<PartitionLog>>>> = Mutex::new(Vec::with_capacity(count));
    let work = || {
        loop {
            let job = jobs.lock().next();
            let Some((dir, log)) = job else {
                return;
            };
            if dir.offline().is_some() {
                continue;
            }
            let opened = or_offline(&dir, open_log(&dir, log, Arc::clone(&config)));
            results.lock().extend(opened.transpose());
            progress.advance();
        }
    };
    thread::scope(|scope| {
        for _ in 1..threads.min(count) {
            scope.spawn(work);
        }
        work();
    });
    if count > 0 {
        info!(partitions = count, took = ?started.elapsed(), "logs loaded");
    }
    let mut logs = results.into_inner().into_iter().collect::<Result<Vec<_>>>()?;
    logs.sort_unstable_by(|a, b| a.name().cmp(b.name()));
    for log in &logs {
        log.dir().logs.lock().insert(log.name().clone(), Arc::clone(log));
    }
    Ok(logs)
}
