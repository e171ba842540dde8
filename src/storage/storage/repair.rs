//! Mending a log directory offline, for `kontiki fsck`: what [`inspect`](super::inspect) found and a node would have to
//! make anew, or refuse to start over.
//!
//! Invariant: no repair takes away a record that can be read. What only another replica has is left as it is. Nothing is
//! touched while a node has the directory, which whoever repairs has [locked](lock).

use std::fs::File;
use std::path::{Path, PathBuf};

use super::checkpoint::format_epochs;
use super::epochs::EpochCache;
use super::fs::{self, Durable};
use super::inspect::{Fault, Finding, LogFile, PartitionFiles};
use super::log::EPOCHS;
use super::log_dir::LOCK;
use super::producers::Producers;
use super::segment::base_offset;
use super::segment::{RecoveryRules, Segment, file_name};
use super::{Error, ReadError, Result};
use crate::metadata::config::TopicConfig;
use crate::record::{BatchHeader, end_marker};
use crate::types::time::wall_ms;
use crate::types::{LeaderEpoch, Offset};

/// Something that can be done.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Repair {
    /// Makes the indexes of a segment anew.
    Reindex(Offset),
    /// Cuts off what is no batch at the end of the last segment, and makes its indexes anew.
    CutTail(Offset),
    /// Makes `leader-epoch-checkpoint` anew.
    RewriteEpochs,
    /// Of a file that the log can do without.
    Remove(PathBuf),
    /// Of what [`leftovers`] lists.
    RemoveLeftovers,
}

/// What can be done about a finding. Nothing when records are at stake.
pub fn repair_of(finding: &Finding) -> Option<Repair> {
    let base = base_offset(&finding.path);
    match finding.fault {
        Fault::Tail => base.map(Repair::CutTail),
        Fault::Index => base.map(Repair::Reindex),
        Fault::Epochs => Some(Repair::RewriteEpochs),
        Fault::Producers => Some(Repair::Remove(finding.path.clone())),
        Fault::Records | Fault::Identity => None,
    }
}

/// What waits to be deleted, and what interrupted work left and nobody finishes. A swap of compacted segments is finished
/// by the next start, which then needs all of it.
pub fn leftovers(files: &PartitionFiles) -> &[PathBuf] {
    let is_swap = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "swap");
    if files.leftovers.iter().any(is_swap) { &[] } else { &files.leftovers }
}

/// Repairs a partition directory. Durable when it returns.
pub fn repair(dir: &Path, repair: &Repair) -> Result<()> {
    let change = fs::Change::of(dir);
    match repair {
        Repair::Reindex(base) => change.commit(|| reindex(dir, *base, false)),
        Repair::CutTail(base) => change.commit(|| reindex(dir, *base, true)),
        Repair::RewriteEpochs => change.commit(|| rewrite_epochs(dir)),
        Repair::Remove(path) => change.remove([path.clone()]),
        Repair::RemoveLeftovers => change.remove(leftovers(&PartitionFiles::list(dir)?).to_vec()),
    }
}

fn reindex(dir: &Path, base: Offset, may_cut: bool) -> Result<()> {
    let segment = Segment::open_unindexed(dir, base, wall_ms())?;
    let rules = RecoveryRules {
        index_interval: TopicConfig::default().index_interval_bytes,
        flushed: 0,
        end_max: Offset::MAX,
        epoch_min: LeaderEpoch::NONE,
        epochs: None,
        is_active: false,
    };
    let mut producers = producers_before(dir, base)?;
    let mut aborted = |header: &BatchHeader, marker| {
        producers.on_appended(header, marker, 0).and_then(|ended| ended.aborted)
    };
    match segment.recover(&rules, &mut aborted)? {
        Some(ReadError::Corrupt(_)) if may_cut => segment.cut_tail()?,
        Some(error) => return Err(Error::malformed(segment.path(), error.to_string())),
        None => {}
    }
    segment.paths().iter().try_for_each(|path| fs::sync_if_exists(path))
}

/// As the segments before `base` leave them.
fn producers_before(dir: &Path, base: Offset) -> Result<Producers> {
    let mut producers = Producers::default();
    let segments = PartitionFiles::list(dir)?.segments;
    for before in segments.into_iter().filter(|&it| it < base) {
        LogFile::open(&dir.join(file_name(before, "log")))?.walk(|_, batch| {
            producers.on_appended(&batch.header, end_marker(&batch).ok().flatten(), 0);
            Ok::<(), Error>(())
        })?;
    }
    Ok(producers)
}

fn rewrite_epochs(dir: &Path) -> Result<()> {
    let seen = super::inspect::verify(dir)?;
    let mut epochs = EpochCache::default();
    for base in seen.files.segments {
        LogFile::open(&dir.join(file_name(base, "log")))?.walk(|_, batch| {
            epochs.assign(batch.header.leader_epoch, batch.header.base_offset);
            Ok::<(), Error>(())
        })?;
    }
    epochs.truncate_from_start(seen.start_offset);
    fs::replace(&dir.join(EPOCHS), format_epochs(epochs.entries()).as_bytes(), Durable::Now)
}

/// Keeps a node from starting on a log directory for as long as the file lives. An error when one runs on it. `None`
/// when no node ever did.
pub fn lock(dir: &Path) -> Result<Option<File>> {
    let path = dir.join(LOCK);
    // A replay of the journal writes to it.
    let writable = File::options().read(true).write(true).open(&path);
    let file = match writable.or_else(|_| File::open(&path)) {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Error::io("open", &path)(error)),
    };
    super::lock::acquire(dir, &file)?;
    Ok(Some(file))
}
