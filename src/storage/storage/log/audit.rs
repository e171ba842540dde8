//! Checks the segment files of a log against what is expected of it, before recovery changes any of them.
//!
//! Segments in the manifest must be present, with their size and first batch. Other synced segments must join without a
//! gap: a roll starts a segment where the last one ends, and the cleaner keeps the last batch of each.
//!
//! Invariant: nothing is written, so `fsck` and a start come to the same result.

use std::path::{Path, PathBuf};

use super::super::checkpoint::parse_epochs;
use super::super::epochs::EpochCache;
use super::super::expectation::FoundLog;
use super::super::inspect::PartitionFiles;
use super::super::manifest::SegmentEntry;
use super::super::segment::{base_offset, file_name, first_batch, last_batch};
use super::super::{Error, Result, fs};
use super::EPOCHS;
use super::damage::Damage;
use crate::record::BatchHeader;
use crate::types::Offset;
use crate::types::log::warn;
use crate::types::probes::mutated;

/// The findings from checking a log's segment files against the manifest and checkpoints.
#[derive(Default)]
pub(in super::super) struct Audit {
    /// The first place in the log where the segment files lack the expected records or hold other ones. `None` if there
    /// is no such place.
    pub(in super::super) damage: Option<Damage>,
    /// Base offsets of segment files that are not part of the log.
    pub(in super::super) extra: Vec<Offset>,
    /// The content of `leader-epoch-checkpoint`. `None` if the file is missing or contradicts the batches.
    pub(super) epochs: Option<EpochCache>,
}

/// Checks the segment files in `dir` against `found`, the state that the log is expected to have. Also corrects the
/// offsets in `found` that the files disprove.
pub(in super::super) fn audit(
    dir: &Path,
    found: &mut FoundLog,
    files: &PartitionFiles,
) -> Result<Audit> {
    let epochs = fs::read_lossy(&dir.join(EPOCHS))?;
    let epochs = epochs.and_then(|content| parse_epochs(&content).ok()).map(EpochCache::new);
    let (bases, result) = (files.segments.clone(), Audit { epochs, ..Audit::default() });
    let mut auditor = Auditor { dir, found, files, bases, result };
    auditor.correct_offsets()?;
    let listed = auditor.check_listed()?;
    if listed.is_none() && auditor.found.is_manifested {
        auditor.find_extra()?;
    }
    let damages = [listed, auditor.check_start()?, auditor.check_unlisted()?];
    let damage = damages.into_iter().flatten().min_by_key(|damage| damage.segment);
    Ok(Audit { damage, ..auditor.result })
}

/// Returns true if offsets are missing between a segment that ends at `end` and the next one. A jump of more than
/// `i32::MAX` offsets is no gap: a roll skips a range that is too large for one segment.
pub(super) fn is_gap(end: Offset, next_base: Offset) -> bool {
    end < next_base && next_base - end <= i64::from(i32::MAX) && !mutated!(AcceptSegmentGap)
}

struct Auditor<'a> {
    dir: &'a Path,
    found: &'a mut FoundLog,
    files: &'a PartitionFiles,
    /// The base offsets of the log's segments, without the files that are not part of the log.
    bases: Vec<Offset>,
    result: Audit,
}

fn damage_at(segment: Offset, reason: String) -> Damage {
    Damage { from: segment, segment, reason }
}

/// Turns the error for an unreadable sector into `None`. Recovery or the first fetch reports that error later.
fn readable<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error) if error.is_unreadable() => Ok(None),
        read => read.map(Some),
    }
}

impl Auditor<'_> {
    fn path(&self, base: Offset) -> PathBuf {
        self.dir.join(file_name(base, "log"))
    }

    fn has_snapshot(&self, offset: Offset) -> bool {
        self.files.snapshots.binary_search(&offset).is_ok()
    }

    /// The base offsets of the time index files whose segment file is missing.
    fn orphans(&self) -> impl Iterator<Item = Offset> {
        let is_index = |path: &&PathBuf| path.extension().is_some_and(|it| it == "timeindex");
        self.files.leftovers.iter().filter(is_index).filter_map(|path| base_offset(path))
    }

    fn find_end(&self, base: Offset) -> Result<Option<Offset>> {
        let last = readable(last_batch(&self.path(base)))?;
        Ok(last.map(|last| last.map_or(base, |header| header.next_offset())))
    }

    /// The first offset in `leader-epoch-checkpoint`. After a clean shutdown it equals the log start offset.
    fn first_epoch_start(&self) -> Option<Offset> {
        Some(self.result.epochs.as_ref()?.entries().first()?.1)
    }

    fn correct_offsets(&mut self) -> Result<()> {
        let (Some(&first), Some(&last)) = (self.bases.first(), self.bases.last()) else {
            return Ok(());
        };
        let (mut offsets, claimed) = (self.found.entry.offsets, self.found.claimed.log_start);
        let is_unconfirmed = self.found.lost_manifest && self.found.kept_page_cache;
        if !self.found.is_trusted && is_unconfirmed && self.found.is_replicated && first < claimed {
            // A wrong start would spread to the other replicas, while a true one comes back from them.
            warn!(log = %self.found.name, claimed, start = first, "unconfirmed log start checkpoint ignored");
            offsets.log_start = first;
        } else if !self.found.is_trusted {
            // A deletion up to the checkpointed start that a power loss interrupted confirms the checkpoint.
            let is_half_deleted = self.bases.contains(&claimed)
                && self.orphans().any(|orphan| first < orphan && orphan < claimed);
            if is_half_deleted && !self.found.kept_page_cache && !self.found.entry.is_frozen {
                offsets.log_start = offsets.log_start.max(claimed);
            }
        } else if !self.found.is_manifested {
            if let Some(end) = self.find_end(last)?.filter(|&end| self.has_snapshot(end)) {
                offsets.recovery_point = offsets.recovery_point.max(end);
            }
            // On a follower, the first epoch may start with a batch that holds the log start.
            let head = readable(first_batch(&self.path(first)))?.flatten();
            let is_past_head = head.is_some_and(|head| head.next_offset() <= claimed);
            if let Some(start) = self.first_epoch_start().filter(|_| is_past_head)
                && (first..claimed).contains(&start)
            {
                warn!(log = %self.found.name, claimed, start, "unconfirmed log start checkpoint ignored");
                offsets.log_start = start;
            }
        }
        self.found.entry.offsets = offsets;
        Ok(())
    }

    fn check_listed(&self) -> Result<Option<Damage>> {
        let entry = &self.found.entry;
        for listed in entry.segments.iter().filter(|it| it.end_offset > entry.offsets.log_start) {
            if let Some(problem) = self.find_problem(listed)? {
                let (base, last) = (listed.base_offset, listed.end_offset - 1);
                let name = file_name(base, "log");
                let reason = format!("segment {name} (offsets {base} to {last}) {problem}");
                return Ok(Some(damage_at(base, reason)));
            }
        }
        Ok(None)
    }

    fn find_problem(&self, listed: &SegmentEntry) -> Result<Option<String>> {
        if let Err(index) = self.bases.binary_search(&listed.base_offset) {
            let is_first = index == 0;
            let accepts_first = mutated!(AcceptMissingFirstSegment);
            let accepts_gap = mutated!(AcceptSegmentGap);
            let is_accepted = if is_first { accepts_first } else { accepts_gap };
            return Ok((!is_accepted).then(|| "is missing".to_owned()));
        }
        let (path, entry) = (self.path(listed.base_offset), &self.found.entry);
        let size = path.metadata().map_err(Error::io("stat", &path))?.len();
        let may_have_grown = !entry.is_closed && listed.end_offset == entry.offsets.recovery_point;
        if let Some(expected) = listed.size
            && (size < expected || (size > expected && !may_have_grown))
        {
            return Ok(Some(format!("has {size} bytes instead of {expected}")));
        }
        let first_crc = readable(first_batch(&path))?.map(|first| first.map(|header| header.crc));
        let is_replaced =
            listed.first_crc.is_some() && first_crc.is_some_and(|crc| crc != listed.first_crc);
        Ok(is_replaced.then(|| "does not begin with the batch that was written".to_owned()))
    }

    fn find_extra(&mut self) -> Result<()> {
        for base in std::mem::take(&mut self.bases) {
            if self.is_extra(base, self.bases.last().copied())? {
                self.result.extra.push(base);
            } else {
                self.bases.push(base);
            }
        }
        Ok(())
    }

    fn is_extra(&self, base: Offset, previous: Option<Offset>) -> Result<bool> {
        let entry = &self.found.entry;
        let recovery_point = entry.offsets.recovery_point;
        if entry.find_segment(base).is_some() {
            return Ok(false);
        }
        if entry.is_closed && !entry.is_compacting {
            let is_empty = self.path(base).metadata().is_ok_and(|file| file.len() == 0);
            return Ok(base != recovery_point || !is_empty);
        }
        if entry.first_base.is_some_and(|first| base < first) {
            // A power loss can bring back a deleted segment.
            return Ok(self.found.kept_page_cache);
        }
        if base < recovery_point {
            return Ok(entry
                .segments
                .iter()
                .any(|it| it.base_offset < base && base < it.end_offset));
        }
        // A roll leaves a snapshot at the new base offset. One at the recovery point may be from a clean stop.
        let is_rolled = self.has_snapshot(base);
        let Some(previous) = previous.filter(|_| !is_rolled || base == recovery_point) else {
            return Ok(false);
        };
        let Some(end) = self.find_end(previous)? else { return Ok(false) };
        Ok(end > base || (!is_rolled && end >= self.found.end_min() && is_gap(end, base)))
    }

    /// Reports damage if the first segment begins above the log start offset and there is evidence of an earlier
    /// segment. An imported log, or a follower that restarts at its leader's log start, never had one.
    fn check_start(&self) -> Result<Option<Damage>> {
        let (found, start) = (&*self.found, self.found.entry.offsets.log_start);
        let Some(&first) = self.bases.first().filter(|&&first| first > start) else {
            return Ok(None);
        };
        let epoch_start = self.first_epoch_start();
        let had_earlier = match found.entry.first_base {
            Some(listed) => listed < first,
            None if !found.is_manifested && epoch_start.is_some_and(|it| it >= first) => false,
            None => {
                self.files.snapshots.first().is_some_and(|&snapshot| snapshot <= first)
                    || self.orphans().any(|orphan| orphan < first)
                    || Damage::read(self.dir)?.is_some_and(|mark| mark.segment < first)
                    || (!found.is_manifested && found.is_replicated && epoch_start.is_some())
            }
        };
        let reason = format!("the segment with offsets {start} to {} is missing", first - 1);
        Ok((had_earlier && !mutated!(AcceptMissingFirstSegment)).then(|| damage_at(start, reason)))
    }

    /// Looks for gaps and overlaps among the segments that recovery will not read, and that are not in the manifest
    /// (the stored list of expected segments).
    fn check_unlisted(&mut self) -> Result<Option<Damage>> {
        let offsets = self.found.entry.offsets;
        for index in 0..self.bases.len() {
            let (base, next) = (self.bases[index], self.bases.get(index + 1).copied());
            if next.is_some_and(|next| next <= offsets.log_start) {
                continue;
            }
            if let Some(next) = next.filter(|&next| self.was_never_rolled(base, next)) {
                let reason = format!("segment {} is not from this log", file_name(next, "log"));
                return Ok(Some(damage_at(next, reason)));
            }
            let is_synced = next.is_some_and(|next| next <= offsets.recovery_point);
            if !(is_synced || self.found.is_trusted)
                || self.found.entry.find_segment(base).is_some()
            {
                continue;
            }
            let Some(last) = readable(last_batch(&self.path(base)))? else { continue };
            let first = readable(first_batch(&self.path(base)))?.flatten();
            first.iter().chain(&last).for_each(|header| self.check_epoch(header));
            let end = last.map_or(base, |last| last.next_offset());
            let Some(next) = next else { continue };
            let is_compacted = self.found.may_be_kafkas && next <= offsets.clean_end;
            if end > next || (is_gap(end, next) && !is_compacted) {
                let name = file_name(base, "log");
                let reason = format!("segment {name} ends at {end}, and the next begins at {next}");
                return Ok(Some(damage_at(base, reason)));
            }
        }
        Ok(None)
    }

    /// Returns true if the segment at `next` cannot come from a roll of the segment at `base`. A roll writes the old
    /// segment's indexes and a producer snapshot before it creates the new segment.
    fn was_never_rolled(&self, base: Offset, next: Offset) -> bool {
        self.found.kept_page_cache
            && self.found.is_manifested
            && next >= self.found.entry.offsets.recovery_point
            && !self.has_snapshot(next)
            && !self.dir.join(file_name(base, "index")).exists()
            // The index of a damaged segment is removed on purpose.
&& !matches!(Damage::read(self.dir), Ok(Some(mark)) if mark.segment == base)
            && self.path(next).metadata().is_ok_and(|file| file.len() > 0)
    }

    fn check_epoch(&mut self, header: &BatchHeader) {
        let noted = self.result.epochs.as_ref().and_then(|it| it.epoch_of(header.base_offset));
        if noted.is_some_and(|noted| noted != header.leader_epoch) {
            self.result.epochs = None;
        }
    }
}
