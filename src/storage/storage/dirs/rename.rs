//! Renames logs, for topics that are deleted or undeleted.
//!
//! ```text
//! close and sync --> cancel journal entries --> list the rename --> rename and reopen --> sync
//! ```
//! The manifest and the checkpoints know logs by name, and `rename_list` amends them. If they are written while a
//! directory is renamed, they list its log under both names, so a start finds the same offsets whichever name survived.
//! See `Expectation::forget_unused_names`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::super::absent::Evicted;
use super::super::expectation::{Checkpoint, FoundLog};
use super::super::fs::{Change, Unsynced};
use super::super::log_dir::{LogDir, partition_dir};
use super::super::{Error, PartitionLog, Result, rename_list};
use super::LogDirs;
use crate::protocol::envelope::Form;
use crate::types::TopicPartition;

/// A log, and the result of its rename: the log that has taken over from it.
pub type Renamed = (Arc<PartitionLog>, Result<Arc<PartitionLog>>);

type Rename = (Arc<PartitionLog>, TopicPartition);

impl LogDirs {
    /// Gives each log another topic name, durably. One of its two names must be the topic's hidden name. A log that
    /// cannot be renamed stays usable under its old name. Waits for the disk, and must not overlap a shutdown.
    /// A release of format level 8 does not read the list of renames, so that `form` writes all checkpoints instead.
    pub fn rename(&self, renames: Vec<(Arc<PartitionLog>, Arc<str>)>, form: Form) -> Vec<Renamed> {
        let mut results = Vec::with_capacity(renames.len());
        let mut by_dir = BTreeMap::<usize, (Vec<Rename>, Unsynced)>::new();
        for (log, topic) in renames {
            let name = TopicPartition { topic, partition: log.name().partition };
            let mut unsynced = Unsynced::default();
            if let Err(error) = log.begin_rename(&mut unsynced) {
                results.push((log, Err(error)));
                continue;
            }
            // A closed log stays in its log directory. Moves are kept by name, so one that waits is cancelled.
            self.inner.mover.want(&log, &log.dir());
            if let Err(error) = check_free(&log.dir(), &name) {
                log.cancel_rename();
                results.push((log, Err(error)));
                continue;
            }
            let (renames, all) = by_dir.entry(log.dir_key()).or_default();
            all.paths.append(&mut unsynced.paths);
            all.dirs.append(&mut unsynced.dirs);
            renames.push((log, name));
        }
        for (renames, mut unsynced) in by_dir.into_values() {
            unsynced.dirs.sort_unstable();
            unsynced.dirs.dedup();
            results.extend(rename_in(&renames[0].0.dir(), renames, &unsynced, form));
        }
        results
    }
}

fn check_free(dir: &LogDir, name: &TopicPartition) -> Result<()> {
    dir.check_online()?;
    let path = partition_dir(&dir.path, name);
    let is_empty = || path.read_dir().is_ok_and(|mut entries| entries.next().is_none());
    let is_used = path.symlink_metadata().is_ok_and(|found| !found.is_dir() || !is_empty());
    if dir.logs.lock().contains_key(name) {
        Err(Error::malformed(&path, "still belongs to another topic"))
    } else if is_used {
        Err(Error::malformed(&path, "is in the way; move it elsewhere"))
    } else {
        Ok(())
    }
}

fn rename_in(dir: &LogDir, renames: Vec<Rename>, unsynced: &Unsynced, form: Form) -> Vec<Renamed> {
    let has_files = renames.iter().any(|(log, _)| log.has_directory());
    let logs = renames.iter().map(|(log, _)| Arc::clone(log));
    let prepared = prepare(dir, &renames, unsynced, has_files, form);
    let listed_in = prepared.as_ref().ok().and_then(|(_, listed_in)| *listed_in);
    let mut results: Vec<Renamed> = match prepared {
        Err(error) => logs.map(|log| (log, Err(error.clone()))).collect(),
        Ok((found, _)) => {
            let reopen = |(log, found): (Arc<PartitionLog>, FoundLog)| {
                let _under_way = dir.writes.begin();
                let reopened = log.reopen_as(found);
                (log, reopened)
            };
            logs.zip(found).map(reopen).collect()
        }
    };
    // Only now may the old names leave the manifest.
    while let Some(Err(error)) = has_files.then(|| Change::of(&dir.path).sync()) {
        if !dir.fail(error).is_resource_limit() {
            break;
        }
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    let no_checkpoint = dir.manifest.lock();
    let (mut logs, mut second_names) = (dir.logs.lock(), dir.second_names.lock());
    for (old, result) in &mut results {
        second_names.remove(&old.id());
        if let Ok(new) = result {
            logs.remove(old.name());
            logs.insert(new.name().clone(), Arc::clone(new));
        }
    }
    drop((logs, second_names));
    let is_listed =
        listed_in == Some(dir.renames.lock().removals) && results.iter().all(|it| it.1.is_ok());
    let has_second_names = has_files && !is_listed;
    drop(no_checkpoint);
    for ((old, result), (_, name)) in results.iter().zip(renames) {
        if result.is_err() {
            old.cancel_rename();
        }
        if has_second_names {
            dir.outdated.lock().insert(if result.is_ok() { old.name().clone() } else { name });
        }
    }
    dir.chores.add(|chores| {
        for (old, _) in results.iter().filter(|it| it.1.is_ok()) {
            chores.retention.remove(old.name());
        }
        chores.recovery_points |= has_files;
        chores.high_watermarks |= has_files;
        chores.log_starts |= has_files && listed_in.is_none();
        chores.clean_ends |= has_files;
    });
    results
}

/// Makes the closed logs durable without the journal, and stores their new names. Also returns the `removals` of the
/// list of renames, if that has them.
fn prepare(
    dir: &LogDir,
    renames: &[Rename],
    unsynced: &Unsynced,
    has_files: bool,
    form: Form,
) -> Result<(Vec<FoundLog>, Option<u64>)> {
    unsynced.sync(dir).map_err(|error| dir.fail(error))?;
    let found = Vec::from_iter(renames.iter().map(|(log, name)| log.describe_closed(name)));
    if !has_files {
        return Ok((found, None));
    }
    dir.journal.commit_voids(dir)?;
    renames.iter().try_for_each(|(_, name)| dir.forget_outdated(name))?;
    dir.second_names.lock().extend(renames.iter().map(|(log, name)| (log.id(), name.clone())));
    let listed_in = if form == Form::Current { list(dir, renames, &found)? } else { None };
    if listed_in.is_none() {
        dir.write_checkpoints(&Checkpoint::ALL)?;
    }
    Ok((found, listed_in))
}

fn list(dir: &LogDir, renames: &[Rename], found: &[FoundLog]) -> Result<Option<u64>> {
    let manifest = dir.manifest.lock();
    dir.check_online()?;
    if renames.iter().any(|(log, _)| log.known_tier().is_some()) {
        let logs = Vec::from_iter(dir.logs.lock().values().cloned());
        Evicted::write(dir, logs.iter().map(|log| &**log))?;
    }
    let Some(amends) = manifest.as_ref().map(|it| (it.series, it.generation)) else {
        return Ok(None);
    };
    let stored = renames.iter().zip(found).filter(|((log, _), _)| log.is_in_checkpoints());
    let entries = Vec::from_iter(stored.map(|((log, new), found)| rename_list::Rename {
        old: log.name().clone(),
        new: new.clone(),
        entry: found.entry.clone(),
        amends,
    }));
    let mut list = dir.renames.lock();
    Ok(list.append(&dir.path, &entries).then_some(list.removals))
}
