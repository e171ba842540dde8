//! Classifies the entries of a log directory at startup: logs, lost logs, leftovers of this node, and foreign
//! directories.
//!
//! A name alone proves nothing. A directory belongs to this node if the manifest, the checkpoints or the cluster
//! metadata name it, or if it may be a log that was created just before a crash.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::checkpoint::{format_topic_id, parse_topic_id};
use super::dirs::{SET_ASIDE, put_away_name};
use super::expectation::{Expectation, FoundLog};
use super::fs::{self, Durable};
use super::log::PARTITION_METADATA;
use super::log_dir::{LogDir, partition_dir};
use super::manifest::LogEntry;
use super::origin::META;
use super::ownership::{self, Contents, find_topic_id, parse_generation, parse_put_away};
use super::segment::{file_name, first_batch};
use super::start::Opener;
use super::{Result, StorageConfig};
use crate::metadata::deleted::hidden_id;
use crate::types::gather::Gather;
use crate::types::log::warn;
use crate::types::time::now;
use crate::types::{TopicId, TopicIdPartition, TopicPartition};

/// The partitions of a log directory.
#[derive(Default)]
pub(super) struct Listing {
    pub(super) logs: Vec<FoundLog>,
    /// Logs that had records, and whose directory is gone or does not hold them.
    pub(super) lost: Vec<FoundLog>,
    /// The `-future` directories: copies of logs that were being moved to this log directory.
    pub(super) futures: Vec<PathBuf>,
    /// The logs found in `-delete` directories. Each comes with a number from its directory name, if there is one: the
    /// version of the broker's persisted list of deleted replicas that first includes it.
    pub(super) deleted: Vec<(TopicIdPartition, Option<u64>)>,
    /// The replicas found in `-stray` directories. Each comes with a number from its directory name: the version of the
    /// broker's persisted list of deleted replicas that first includes it.
    pub(super) set_aside: Vec<(TopicIdPartition, u64)>,
}

pub(super) struct Lister<'a> {
    pub(super) dir: &'a LogDir,
    pub(super) expected: &'a Expectation,
    /// For each readable log directory of the node, the partitions that it is expected to hold.
    pub(super) all: &'a [&'a Expectation],
    pub(super) config: &'a StorageConfig,
    pub(super) opener: Opener,
}

enum Verdict {
    Log(TopicId),
    /// The directory belongs to this node, but has no usable topic id.
    Unidentified,
    Foreign,
}

impl Lister<'_> {
    pub(super) fn list(&self) -> Result<Listing> {
        let (mut listing, mut names, mut strays) = (Listing::default(), Vec::new(), Vec::new());
        // After a crash, the manifest may list logs that were deleted just before.
        let mut deleted = BTreeSet::<(TopicPartition, TopicId)>::new();
        for path in Contents::list(&self.dir.path)?.foreign.into_iter().filter(|it| it.is_dir()) {
            let file_name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            if let Some(name) = TopicPartition::parse(file_name) {
                names.push(name);
            } else if let Some(name) = parse_put_away(file_name, "delete") {
                if let Some(topic_id) = find_topic_id(&path) {
                    let id = TopicIdPartition { topic_id, partition: name.partition };
                    listing.deleted.push((id, parse_generation(file_name)));
                    deleted.insert((name, topic_id));
                }
                self.dir.chores.work.lock().doom(now(), [path]);
            } else if parse_put_away(file_name, "future").is_some() {
                listing.futures.push(path);
            } else if let Some(TopicPartition { partition, .. }) =
                parse_put_away(file_name, "stray")
            {
                let id =
                    find_topic_id(&path).map(|topic_id| TopicIdPartition { topic_id, partition });
                listing.set_aside.extend(id.zip(parse_generation(file_name)));
                strays.push(path);
            } else if file_name != META {
                self.leave(&path, file_name.ends_with("-delete"));
            }
        }
        if let Some(first) = strays.first() {
            warn!(count = strays.len(), first = %first.display(), "{SET_ASIDE}");
        }
        let is_deleted = |name: &TopicPartition| {
            let entry = self.expected.find_entry(name).filter(|_| !self.expected.is_complete());
            entry.is_some_and(|entry| deleted.contains(&(name.clone(), entry.topic_id)))
        };
        let mut unfound: BTreeSet<&TopicPartition> = self.expected.names().into_iter().gather();
        for name in &names {
            let path = partition_dir(&self.dir.path, name);
            match self.judge(name, &path, is_deleted(name))? {
                Verdict::Log(topic_id) => {
                    unfound.remove(name);
                    listing.logs.push(self.found_log(name, topic_id));
                }
                Verdict::Unidentified => {
                    unfound.insert(name);
                }
                // Only this node gives a directory a hidden name. A crash came before its first file.
                Verdict::Foreign
                    if hidden_id(&name.topic).is_some() && fs::remove_empty_dir(&path).is_ok() => {}
                Verdict::Foreign => {
                    if let Some(manifest) = &mut *self.dir.manifest.lock() {
                        manifest.copies.extend(find_topic_id(&path).map(|id| (name.clone(), id)));
                    }
                    self.leave(&path, true);
                }
            }
        }
        for name in unfound {
            match self.find_lost(name).filter(|_| !is_deleted(name)) {
                Some(lost) => listing.lost.push(lost),
                None => set_aside(self.dir, name)?,
            }
        }
        let held: BTreeSet<&TopicPartition> = listing.logs.iter().map(|log| &log.name).gather();
        let outdated = self.expected.checkpointed().filter(|name| !held.contains(name));
        self.dir.outdated.lock().extend(outdated.cloned());
        Ok(listing)
    }

    /// Warns about a directory that is not one of this node's partitions, and leaves it alone. If `may_be_leftover`, a
    /// crash may have left it behind; without a broker, it is then removed if it is empty.
    fn leave(&self, path: &Path, may_be_leftover: bool) {
        let is_log_dir = |dir: &PathBuf| fs::is_same(dir, path);
        if self.config.dirs.iter().any(is_log_dir) {
            return;
        }
        if self.opener == Opener::Embedded && may_be_leftover && fs::remove_empty_dir(path).is_ok()
        {
            return;
        }
        warn!(path = %path.display(), "directory is not a partition of this node; left alone");
    }

    fn judge(&self, name: &TopicPartition, path: &Path, is_deleted: bool) -> Result<Verdict> {
        let (metadata, assigned) = (path.join(PARTITION_METADATA), self.config.topic_id_of(name));
        let is_known = self.expected.knows(name);
        let content = match fs::read_if_exists(&metadata) {
            Err(error) if error.is_unreadable() && is_known => Some(Vec::new()),
            Err(error) if error.is_denied() && !is_known && assigned.is_none() => None,
            read => read?,
        };
        let topic_id = content.as_deref().and_then(parse_topic_id);
        if let Some(entry) = self.expected.find_entry(name) {
            if topic_id == Some(entry.topic_id) {
                return Ok(Verdict::Log(entry.topic_id));
            }
            if let Some(topic_id) = topic_id.filter(|_| topic_id == assigned) {
                return Ok(Verdict::Log(topic_id));
            }
            // Unknown content may be of a format that this release does not read, and is not overwritten.
            let right = format_topic_id(entry.topic_id);
            let is_cut = content.is_none_or(|content| right.as_bytes().starts_with(&content));
            if is_deleted || !(is_cut || topic_id.is_some()) || !holds(path, entry) {
                return Ok(Verdict::Unidentified);
            }
            warn!(path = %metadata.display(), "topic id restored from the manifest");
            fs::replace(&metadata, right.as_bytes(), Durable::Now)?;
            return Ok(Verdict::Log(entry.topic_id));
        }
        let is_torn = content.is_some() && self.expected.clean_shutdown().is_none();
        Ok(match topic_id {
            Some(topic_id) if !is_known && self.is_copy(name, path, topic_id) => Verdict::Foreign,
            Some(topic_id) => Verdict::Log(topic_id),
            None if is_known || is_torn => Verdict::Unidentified,
            None if assigned.is_some() && !self.expected.is_complete() => Verdict::Unidentified,
            None => Verdict::Foreign,
        })
    }

    /// Returns true if a partition directory that none of this node's bookkeeping files (manifests and offset
    /// checkpoints) lists was copied here from elsewhere.
    fn is_copy(&self, name: &TopicPartition, path: &Path, topic_id: TopicId) -> bool {
        if self.opener == Opener::Embedded || self.all.iter().any(|other| other.knows(name)) {
            return false;
        }
        let was_copy = self.expected.has_copy(name, topic_id);
        let mut entries = self.all.iter().flat_map(|it| &it.manifest).flat_map(|it| &it.logs);
        if self.config.topic_id_of(name) == Some(topic_id) {
            return (self.expected.is_complete() || was_copy)
                && entries.any(|(_, entry)| entry.topic_id == topic_id && holds(path, entry));
        }
        // The manifest leaves out a log without segments.
        let has_records = || Contents::list(path).is_ok_and(|contents| contents.has_records());
        let topic = self.config.metadata.topic_by_id(topic_id);
        // The node stopped before it had renamed the log of a deleted or undeleted topic.
        let has_old_name = hidden_id(&name.topic) == Some(topic_id)
            || self.config.metadata.has_had_name(topic_id, &name.topic);
        if has_old_name && !was_copy && !self.expected.is_complete() {
            return false;
        }
        was_copy
            || (self.expected.is_complete() && has_records())
            || topic.is_some_and(|topic| topic.name != name.topic)
            || entries.any(|(other, entry)| {
                entry.topic_id == topic_id
                    && other.topic != name.topic
                    && hidden_id(&other.topic).is_none()
            })
    }

    fn found_log(&self, name: &TopicPartition, topic_id: TopicId) -> FoundLog {
        // An operator may move a partition between the directories of a stopped node.
        let was_there = |other: &&Expectation| {
            other.find_entry(name).is_some_and(|it| it.topic_id == topic_id && it.is_closed)
                && !partition_dir(&other.path, name).exists()
        };
        let mut found = self.expected.found_log(name, topic_id);
        if !self.expected.knows(name)
            && let Some(origin) = self.all.iter().copied().find(was_there)
        {
            found = FoundLog { is_moving: found.is_moving, ..origin.found_log(name, topic_id) };
        }
        let id = TopicIdPartition { topic_id, partition: name.partition };
        let partition = self.config.metadata.partition(id);
        found.is_replicated = partition.is_some_and(|partition| partition.replicas.len() > 1);
        found.may_be_kafkas = self.opener == Opener::Embedded && !found.is_manifested;
        found
    }

    /// The log that is expected under `name` but was not found. `None` if it had no records.
    fn find_lost(&self, name: &TopicPartition) -> Option<FoundLog> {
        // A broker's metadata may lag or be lost; it drops the log later if the cluster does not know it.
        let listed = self.expected.find_entry(name).map(|entry| entry.topic_id);
        let assigned = self.config.topic_id_of(name);
        let is_wanted = assigned.is_some() || self.opener != Opener::Embedded;
        let mut lost = self.found_log(name, listed.or(assigned).filter(|_| is_wanted)?);
        let path = partition_dir(&self.dir.path, name);
        let is_unexplained = lost.kept_page_cache || lost.claimed.recovery_point > 0;
        if lost.end_min() == 0
            && is_unexplained
            && Contents::list(&path).is_ok_and(|contents| contents.has_records())
        {
            lost.entry.offsets.recovery_point = 1;
        }
        (lost.end_min() > 0).then_some(lost)
    }
}

/// Returns true if the partition directory `dir` holds the last segment that the manifest `entry` lists.
fn holds(dir: &Path, entry: &LogEntry) -> bool {
    entry.segments.last().is_some_and(|listed| {
        let first = first_batch(&dir.join(file_name(listed.base_offset, "log")));
        matches!(first, Ok(Some(header)) if Some(header.crc) == listed.first_crc)
    })
}

/// Renames the directory of a partition whose files cannot be opened as its log, to free the name. It is kept as
/// `-stray` if it has records, and otherwise deleted.
pub(super) fn set_aside(dir: &LogDir, name: &TopicPartition) -> Result<()> {
    let path = partition_dir(&dir.path, name);
    if !path.is_dir() {
        return Ok(());
    }
    let contents = Contents::list(&path)?;
    if contents.own.is_empty() {
        return Ok(());
    }
    let has_records = contents.has_records();
    let aside = dir.path.join(put_away_name(name, if has_records { "stray" } else { "delete" }));
    warn!(path = %path.display(), has_records, "partition directory set aside");
    ownership::move_log(&path, &aside)?;
    if has_records {
        warn!(path = %aside.display(), "{SET_ASIDE}");
    } else {
        dir.chores.work.lock().doom(now(), [aside]);
    }
    Ok(())
}
