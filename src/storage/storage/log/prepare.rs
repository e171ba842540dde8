//! Brings a partition directory into the state that recovery expects, acting on the findings of `audit`.
//!
//! Invariant: no segment file of a log that the audit finds damaged is removed or renamed.

use std::path::{Path, PathBuf};

use super::super::Result;
use super::super::expectation::FoundLog;
use super::super::fs::remove_if_exists;
use super::super::inspect::PartitionFiles;
use super::super::ownership::keep_as_stray;
use super::super::segment::{Segment, base_offset, file_name};
use super::audit::{Audit, audit};
use super::damage::REPAIR_MARK;
use super::entry::read_snapshot_crc;
use super::replace::Leftovers;
use super::truncate::remove_segment;
use crate::types::log::warn;

/// Audits a partition directory and removes or sets aside the files that are not part of the log. Returns the files to
/// open and the audit's findings.
pub(super) fn prepare(dir: &Path, found: &mut FoundLog) -> Result<(PartitionFiles, Audit)> {
    let mut files = finish_swaps(dir, found)?;
    let listed = files.segments.len() + files.snapshots.len();
    // A link to a file that is gone is a missing segment.
    files.segments.retain(|&base| dir.join(file_name(base, "log")).try_exists().unwrap_or(true));
    let audit = audit(dir, found, &files)?;
    files.segments.retain(|base| !audit.extra.contains(base));
    let start = found.entry.offsets.log_start;
    if let Some(damage) = &audit.damage {
        // The last base offset only says where the segment before it ends.
        files.segments.retain(|&base| base < damage.segment);
        files.segments.push(damage.segment);
    }
    // These were about to be deleted. Which of them a crash has left is chance.
    let below = files.segments.windows(2).take_while(|pair| pair[1] <= start).count();
    let below: Vec<_> = files.segments.drain(..below).collect();
    if audit.damage.is_none() {
        for &base in &audit.extra {
            set_aside(&dir.join(file_name(base, "log")))?;
        }
        for base in below {
            remove_segment(&Segment::open_unindexed(dir, base, 0)?)?;
        }
        files.leftovers.drain(..).try_for_each(|path| remove_if_exists(&path))?;
    }
    drop_foreign_snapshots(dir, found, &mut files)?;
    found.has_dropped_files = files.segments.len() + files.snapshots.len() < listed;
    Ok((files, audit))
}

/// Whether the log was being repaired when the last run ended.
pub(super) fn is_repairing(dir: &Path, found: &FoundLog) -> Result<bool> {
    let (mark, entry) = (dir.join(REPAIR_MARK), &found.entry);
    // A repair that began since would have set aside a listed segment, or left its damage mark.
    let is_known_whole = entry.derived.is_some() && !entry.is_frozen && !entry.is_repairing;
    if is_known_whole && mark.exists() && !dir.join(super::DAMAGE_MARK).exists() {
        warn!(path = %mark.display(), "stale repair mark removed");
        remove_if_exists(&mark)?;
    }
    Ok(entry.is_repairing || mark.exists())
}

fn set_aside(path: &Path) -> Result<()> {
    let kept = keep_as_stray(path)?;
    warn!(path = %kept.display(), "segment is not part of this log; set aside");
    Ok(())
}

/// Completes an interrupted compaction, and lists the directory.
fn finish_swaps(dir: &Path, found: &FoundLog) -> Result<PartitionFiles> {
    let files = PartitionFiles::list(dir)?;
    let of_segments = |extension: &str| {
        let has_it = |path: &&PathBuf| path.extension().is_some_and(|it| it == extension);
        let paths = files.leftovers.iter().filter(has_it);
        paths.filter_map(|path| Some((base_offset(path)?, path.clone()))).collect::<Vec<_>>()
    };
    let swaps = of_segments("swap");
    if swaps.is_empty() {
        return Ok(files);
    }
    if found.is_manifested && !found.entry.is_compacting {
        swaps.iter().try_for_each(|(_, path)| set_aside(path))?;
    } else {
        let first_cleaned = of_segments("cleaned").first().map(|(base, _)| *base);
        Leftovers { first_cleaned, swaps }.finish(dir, &files.segments)?;
    }
    PartitionFiles::list(dir)
}

/// Removes the producer snapshots that do not match the manifest. A snapshot's own checksum cannot reveal that it
/// belongs to another log or offset.
fn drop_foreign_snapshots(dir: &Path, found: &FoundLog, files: &mut PartitionFiles) -> Result<()> {
    let Some(derived) = &found.entry.derived else { return Ok(()) };
    let recovery_point = found.entry.offsets.recovery_point;
    for offset in std::mem::take(&mut files.snapshots) {
        let path = dir.join(file_name(offset, "snapshot"));
        let is_foreign = match derived.snapshots.get(&offset) {
            Some(&crc) => offset <= recovery_point && crc != read_snapshot_crc(&path)?,
            None => offset < recovery_point || found.entry.is_closed,
        };
        if is_foreign {
            warn!(path = %path.display(), "producer snapshot is not in the manifest; replaying the log");
            remove_if_exists(&path)?;
        } else {
            files.snapshots.push(offset);
        }
    }
    Ok(())
}
