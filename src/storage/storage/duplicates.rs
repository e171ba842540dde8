//! Chooses between two copies of one replica in different log directories, as when the replica was moved away and back
//! while its directory was offline. The other copy is set aside, never deleted.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use super::expectation::FoundLog;
use super::inspect::PartitionFiles;
use super::log_dir::{LogDir, partition_dir};
use super::segment::{file_name, last_batch};
use super::start::Opener;
use super::{Error, Result, fs, listing};
use crate::types::log::warn;
use crate::types::{LeaderEpoch, Offset, TopicId};

type Located = (Arc<LogDir>, FoundLog);

/// Returns one copy of each replica, and sets the other copies aside. Logs with the same name but different topic ids
/// are not duplicates.
pub(super) fn resolve(found: Vec<Located>, opener: Opener) -> Result<Vec<Located>> {
    let mut chosen = BTreeMap::new();
    for copy in found {
        match chosen.entry(identity(&copy.1, opener)) {
            Entry::Vacant(entry) => {
                entry.insert(copy);
            }
            Entry::Occupied(mut entry) => choose(entry.get_mut(), copy, opener)?,
        }
    }
    Ok(chosen.into_values().collect())
}

/// What the copies of one replica have in common. On a broker, their topic names can differ: a copy in a directory that
/// was offline has missed a rename.
pub(super) fn identity(log: &FoundLog, opener: Opener) -> (Option<Arc<str>>, i32, TopicId) {
    let name = (opener == Opener::Embedded).then(|| log.name.topic.clone());
    (name, log.name.partition, log.entry.topic_id)
}

fn choose(kept: &mut Located, mut other: Located, opener: Opener) -> Result<()> {
    let path = |(dir, log): &Located| partition_dir(&dir.path, &log.name);
    // With a link from one to the other, setting either aside would take both.
    if opener == Opener::Embedded || fs::is_same(&path(kept), &path(&other)) {
        let reason = format!(
            "{} has this replica too; move the one out of log.dirs that is a link or out of date",
            kept.0.path.display()
        );
        return Err(Error::malformed(&path(&other), reason));
    }
    if rank(&other)? > rank(kept)? {
        std::mem::swap(kept, &mut other);
    }
    let (dir, log) = other;
    warn!(log = %log.name, kept = %path(kept).display(), "replica found in two log directories");
    dir.outdated.lock().insert(log.name.clone());
    fs::Change::of(&dir.path).commit(|| listing::set_aside(&dir, &log.name))
}

/// The sort key for choosing between two copies of a replica. The copy with the later leader epoch, then the longer
/// one, has every committed record of the other. Of equal copies, the one listed in a manifest wins.
fn rank((dir, log): &Located) -> Result<(LeaderEpoch, Offset, bool)> {
    let (path, is_listed) = (partition_dir(&dir.path, &log.name), log.entry.derived.is_some());
    let bases = PartitionFiles::list(&path)?.segments;
    for &base in bases.iter().rev() {
        if let Ok(Some(last)) = last_batch(&path.join(file_name(base, "log"))) {
            return Ok((last.leader_epoch, last.next_offset(), is_listed));
        }
    }
    // Retention has deleted every record.
    let noted = log.entry.derived.as_ref().and_then(|derived| derived.leader_epochs.last());
    Ok((noted.map_or(LeaderEpoch::NONE, |it| it.0), bases.last().copied().unwrap_or(0), is_listed))
}
