//! Runs the startup checks on the log directory of a stopped node, for `kontiki fsck`.
//!
//! Invariant: only [`Restore::execute`] and [`Survey::replay_journal`] write.

use std::fs::File;
use std::path::{Path, PathBuf};

use super::absent::{DELETED, EMPTY, EVICTED};
use super::checkpoint::{OffsetMap, format_offsets};
use super::expectation::{Checkpoint, Expectation};
use super::fs::{self, Durable};
use super::identity::{self, IDENTITY};
use super::inspect::{Fault, Finding, PartitionFiles, Verified, verify, verify_found};
use super::journal::{self, Replayed};
use super::log::{PARTITION_METADATA, REPAIR_MARK, audit};
use super::log_dir::{CLEAN_SHUTDOWN, partition_dir};
use super::manifest::{Loaded, MANIFEST, Manifest};
use super::ownership::{Contents, find_topic_id, parse_put_away};
use super::segment::file_name;
use super::{LIFE_FILE, Owner, Result};
use crate::types::gather::Gather;
use crate::types::{TopicId, TopicPartition, Uuid};

const UNKNOWN_TOPIC: TopicId = Uuid([0; 16]);

/// A file that contradicts the log directory's manifest (its checksummed list of logs), although no record is lost.
pub struct Mismatch {
    /// A one-word category of this inconsistency found by `fsck`, such as `checkpoint`.
    pub kind: &'static str,
    pub path: PathBuf,
    pub reason: String,
    /// How `fsck` can correct the mismatch. `None` if only starting the node corrects it.
    pub restore: Option<Restore>,
}

/// The file change with which `fsck` corrects a [`Mismatch`] between a file and the log directory's manifest.
pub enum Restore {
    Write(PathBuf, String),
    Remove(PathBuf),
}

impl Restore {
    pub fn describe(&self) -> &'static str {
        match self {
            Self::Write(..) => "restore it from the manifest",
            Self::Remove(_) => "remove it",
        }
    }

    pub fn execute(&self) -> Result<()> {
        match self {
            Self::Write(path, text) => fs::replace(path, text.as_bytes(), Durable::Now),
            Self::Remove(path) => fs::remove_if_exists(path),
        }
    }
}

/// Whether `path` is one of Kafka's four offset checkpoint files in a log directory.
pub fn is_checkpoint(path: &Path) -> bool {
    Checkpoint::ALL.iter().any(|checkpoint| path.ends_with(checkpoint.file_name()))
}

/// Whether `path` is the unfinished version of a file that a node writes in a log directory.
pub fn is_temporary(path: &Path) -> bool {
    let finished = path.with_extension("");
    let others = [CLEAN_SHUTDOWN, IDENTITY, MANIFEST, LIFE_FILE, DELETED, EMPTY, EVICTED];
    path.extension().is_some_and(|extension| extension == "tmp")
        && (is_checkpoint(&finished) || others.iter().any(|name| finished.ends_with(name)))
}

/// The `fsck` checks of one log directory, and the mismatches that they have found.
pub struct Survey {
    expected: Expectation,
    pub mismatches: Vec<Mismatch>,
}

impl Survey {
    /// Checks the files at the top level of the log directory `dir`, such as its manifest and checkpoints. `lock` is
    /// its lock file.
    pub fn read(dir: &Path, lock: Option<&File>, kept_page_cache: bool) -> Result<Self> {
        let mut mismatches = Vec::new();
        let mut add = |kind, name: &str, reason: &str, restore| {
            let (path, reason) = (dir.join(name), reason.to_owned());
            mismatches.push(Mismatch { kind, path, reason, restore });
        };
        let manifest = match lock.map(|lock| Manifest::load(dir, lock)).transpose()? {
            Some(Loaded::Valid(manifest)) => Some(manifest),
            Some(Loaded::NotKept) | None => None,
            Some(Loaded::Invalid(reason)) => {
                add("manifest", MANIFEST, &reason, None);
                None
            }
        };
        let expected = Expectation::read(dir, manifest, kept_page_cache)?;
        if expected.has_stale_mark() {
            let restore = Restore::Remove(dir.join(CLEAN_SHUTDOWN));
            add("checkpoint", CLEAN_SHUTDOWN, "was not written by the last run", Some(restore));
        }
        if let Some(manifest) = &expected.manifest {
            if !identity::matches(dir, manifest.owner(), manifest.directory_id)? {
                add("identity", IDENTITY, "is missing, or contradicts the manifest", None);
            }
            for checkpoint in Checkpoint::ALL {
                let Some(reason) = expected.find_contradiction(checkpoint) else { continue };
                let logs = manifest.logs.iter();
                let offsets = logs.map(|(name, it)| (name.clone(), checkpoint.of(&it.offsets)));
                let offsets: OffsetMap = offsets.filter(|(_, offset)| *offset > 0).gather();
                let name = checkpoint.file_name();
                let restore = Restore::Write(dir.join(name), format_offsets(&offsets));
                add("checkpoint", name, &reason, Some(restore));
            }
        }
        Ok(Self { expected, mismatches })
    }

    /// Replays the directory's journal and removes it, as a start does.
    pub fn replay_journal(&self, lock: Option<&File>) -> Result<Replayed> {
        journal::recover(&self.expected, lock)
    }

    /// The reason why this is not a log directory of `owner`. `None` if it is one.
    pub fn find_ownership_problem(&self, owner: Owner) -> Result<Option<String>> {
        if self.expected.manifest.as_ref().is_some_and(|manifest| manifest.owner() == owner) {
            return Ok(None);
        }
        Ok(match fs::read_lossy(&self.expected.path.join(IDENTITY))? {
            Some(content) => identity::parse(&content, owner).err(),
            None => Some(format!("has no {IDENTITY}, so this node has never used it")),
        })
    }

    /// Verifies a partition directory, or a `-stray` one. `None` if the node did not write it.
    pub fn verify(&mut self, dir: &Path) -> Result<Option<Verified>> {
        let dir_name = dir.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let Some(name) = TopicPartition::parse(dir_name) else {
            return parse_put_away(dir_name, "stray").map(|_| verify(dir)).transpose();
        };
        let stated = find_topic_id(dir);
        if !self.expected.knows(&name) && self.is_foreign(dir, &name, stated) {
            return Ok(None);
        }
        let listed = self.expected.find_entry(&name).map(|entry| entry.topic_id);
        let topic_id = listed.or(stated).unwrap_or(UNKNOWN_TOPIC);
        let mut found = self.expected.found_log(&name, topic_id);
        let mut files = PartitionFiles::list(dir)?;
        let is_swap = |path: &PathBuf| path.extension().is_some_and(|it| it == "swap");
        if found.entry.segments.is_empty() && files.leftovers.iter().any(is_swap) {
            // Segments may be missing until the next start completes the compaction.
            return verify(dir).map(Some);
        }
        let audit = audit(dir, &mut found, &files)?;
        files.segments.retain(|base| !audit.extra.contains(base));
        let start = found.entry.offsets.log_start;
        let expired = files.segments.windows(2).take_while(|pair| pair[1] <= start).count();
        files.segments.drain(..expired);
        self.mismatches.extend(audit.extra.iter().map(|&base| Mismatch {
            kind: "extra",
            path: dir.join(file_name(base, "log")),
            reason: "the segment is not part of this log".to_owned(),
            restore: None,
        }));
        let mut seen = verify_found(dir, files, &found)?;
        let mut add = |fault, name: &str, reason| {
            seen.findings
                .insert(0, Finding { fault, path: dir.join(name), position: None, reason });
        };
        if let Some(stated) = stated.filter(|&stated| stated != topic_id) {
            let reason = format!("has topic id {stated}; the manifest has {topic_id}");
            add(Fault::Identity, PARTITION_METADATA, reason);
        }
        if let Some(damage) = audit.damage {
            add(Fault::Records, &file_name(damage.segment, "log"), damage.reason);
        } else if found.entry.is_repairing {
            add(Fault::Records, REPAIR_MARK, "a repair from the leader is unfinished".to_owned());
        }
        Ok(Some(seen))
    }

    /// Whether `dir` is not a partition directory that this node wrote: it holds no log files, or it is a copy of
    /// another partition directory, judging by the topic id `stated` in it.
    fn is_foreign(&self, dir: &Path, name: &TopicPartition, stated: Option<TopicId>) -> bool {
        let mut entries = self.expected.manifest.iter().flat_map(|manifest| &manifest.logs);
        !Contents::list(dir).is_ok_and(|contents| !contents.own.is_empty())
            || stated.is_some_and(|topic_id| self.expected.has_copy(name, topic_id))
            || entries.any(|(other, it)| Some(it.topic_id) == stated && other.topic != name.topic)
    }

    /// The directories of logs that had records, are gone, and are not waiting for deletion.
    pub fn missing(&self) -> Result<Vec<PathBuf>> {
        let Self { expected, .. } = self;
        let entries = Contents::list(&expected.path)?.foreign;
        let deleted: std::collections::BTreeSet<_> = entries
            .iter()
            .filter(|_| expected.clean_shutdown().is_none())
            .filter_map(|path| parse_put_away(path.file_name()?.to_str()?, "delete"))
            .gather();
        let had_records = |name: &&TopicPartition| {
            let topic_id = expected.find_entry(name).map_or(UNKNOWN_TOPIC, |it| it.topic_id);
            expected.found_log(name, topic_id).end_min() > 0 && !deleted.contains(*name)
        };
        let names = expected.names().into_iter().filter(had_records);
        Ok(names
            .map(|name| partition_dir(&expected.path, name))
            .filter(|it| !it.is_dir())
            .collect())
    }
}
