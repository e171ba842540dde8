//! Opening the log of one partition: trusted after a clean shutdown, else recovered (replication.md 3.5).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::super::epochs::EpochCache;
use super::super::expectation::FoundLog;
use super::super::fs::{self, Durable, remove_if_exists};
use super::super::inspect::PartitionFiles;
use super::super::log_dir::LogDir;
use super::super::manifest::LogEntry;
use super::super::producers::Producers;
use super::super::scan::Scanner;
use super::super::segment::{RecoveryRules, Segment, file_name};
use super::super::transactions::Aborted;
use super::super::{ReadError, Result};
use super::audit::{Audit, is_gap};
use super::damage::Damage;
use super::entry::read_snapshot_crc;
use super::journaling::Cover;
use super::prepare::{is_repairing, prepare};
use super::replay::Replay;
use super::truncate::remove_segment;
use super::{PartitionLog, Writer};
use crate::metadata::config::{Durability, TopicConfig};
use crate::record::{BatchHeader, EndMarker};
use crate::types::log::{info, warn};
use crate::types::time::{steady_ms, wall_ms};
use crate::types::{LeaderEpoch, Offset, TimestampMs};

pub(in super::super) fn open_log(
    dir: &Arc<LogDir>,
    mut found: FoundLog,
    config: Arc<TopicConfig>,
) -> Result<Arc<PartitionLog>> {
    let log = PartitionLog::new(dir, found.name.clone(), found.entry.topic_id, config);
    let distrusted = Damage::read(&log.path())?.map(|damage| damage.segment);
    let is_marked = is_repairing(&log.path(), &found)?;
    let prepared = prepare(&log.path(), &mut found)?;
    let damage = load(&log, &mut log.writer.lock(), &found, prepared, distrusted)?;
    if damage.is_some() {
        let frozen = LogEntry { is_frozen: true, ..found.entry };
        log.entry_state.lock().frozen = Some(Box::new(frozen));
    } else if distrusted.is_some() {
        info!(log = %log.name, "log marked as damaged is intact");
        Damage::forget(&log.path())?;
    }
    log.is_configured.store(false, Ordering::Relaxed);
    log.on_opened(damage, is_marked);
    Ok(log)
}

/// Sets the state of `log` from its files. `distrusted` is a segment that was found damaged before.
pub(super) fn load(
    log: &PartitionLog,
    writer: &mut Writer,
    found: &FoundLog,
    (files, audit): (PartitionFiles, Audit),
    distrusted: Option<Offset>,
) -> Result<Option<Damage>> {
    let (dir, offsets) = (log.dir(), found.entry.offsets);
    let last_file = files.segments.last().max(files.snapshots.last()).copied();
    let mut opening = Opening::begin(log, found, files, audit, distrusted)?;
    opening.open_segments()?;
    let Opening {
        mut segments,
        mut epochs,
        replay,
        snapshots,
        mut suspect_from,
        mut damage,
        is_changed,
        has_wrong_epochs,
        ..
    } = opening;

    let mut end = segments.last().map_or(offsets.log_start, |last| last.next_offset());
    end = damage.as_ref().map_or(end, |damage| damage.from.max(offsets.log_start).min(end));
    let first_base = segments.first().map_or(end, |first| first.base_offset);
    let end_of_files = segments.last().map_or(0, |last| last.next_offset());
    if end_of_files < offsets.log_start && damage.is_none() {
        // What lies below the log start was deleted on purpose.
        for segment in segments.drain(..).rev() {
            remove_segment(&segment)?;
        }
        end = offsets.log_start;
        segments.push(Arc::new(Segment::create(&log.path(), end, &log.config.load(), wall_ms())?));
        // Its name has to be synced.
        suspect_from = suspect_from.min(end);
    }
    let start = offsets.log_start.max(first_base).min(end);
    epochs.truncate_from_end(end);
    if start < end && epochs.entries().first().is_none_or(|first| first.1 > start) {
        // Of a log start that did not reach the disk.
        epochs = EpochCache::default();
        for segment in &segments {
            let damaged = for_each_batch(segment, |header, _| {
                epochs.assign(header.leader_epoch, header.base_offset);
            })?;
            damage = damage.or(damaged);
            segment.close();
        }
    }
    if start == end && !found.is_trusted {
        // The crash may have taken the latest epochs with their batches, and a log without records needs none.
        epochs.clear();
    }
    epochs.truncate_from_start(start);
    if damage.is_some() {
        // The file stays as it is: the records may come back.
        epochs.take_changed();
    }

    let suspects = segments.partition_point(|segment| segment.base_offset < suspect_from);
    let durable_end = offsets.recovery_point.max(suspect_from).min(end);
    let recovery_point = match &damage {
        None => durable_end,
        Some(damage) => {
            // The next start has to find the same: it reads a segment that has no index, and takes for the torn end of a
            // log only what was not synced.
            remove_if_exists(&log.path().join(file_name(damage.segment, "index")))?;
            offsets.recovery_point.max(damage.from + 1)
        }
    };
    log.flush.lock().on_opened(recovery_point, offsets.recovery_point, &segments[suspects..]);
    // No file that was removed must come back behind the records that take its offset.
    if !found.is_trusted || found.has_dropped_files || last_file > Some(end) {
        log.flush.lock().on_directory_recovered();
    }
    let synced = segments.last().filter(|_| suspects == segments.len() && damage.is_none());
    log.flush.lock().on_loaded(durable_end, synced.map(Cover::end_of));
    if suspects + 1 < segments.len() {
        dir.chores.add(|chores| chores.sealed.extend(log.me.upgrade()));
    }
    dir.note_device(&log.path());
    segments.last().into_iter().for_each(|active| dir.note_device(active.path()));
    log.segments.store(Arc::new(segments));
    log.end_offset.store(end, Ordering::Release);
    log.start_offset.store(start, Ordering::Release);
    log.on_start_offset_written(start);
    log.clean_end.store(offsets.clean_end.min(end), Ordering::Release);
    log.high_watermark.store(offsets.high_watermark.clamp(start, end), Ordering::Release);
    log.durable_end_offset.store(durable_end, Ordering::Release);
    *log.epochs.lock() = epochs;
    if has_wrong_epochs && damage.is_none() {
        warn!(log = %log.name, "wrong or missing leader-epoch-checkpoint rebuilt");
        match log.write_epochs_if_changed() {
            Err(error) if error.is_full() => {}
            written => written?,
        }
    }
    let checksum = |&offset: &Offset| Ok((offset, read_snapshot_crc(&log.snapshot_path(offset))?));
    let checksums = snapshots.iter().map(checksum).collect::<Result<_>>()?;
    log.entry_state.lock().snapshots = checksums;
    // Nothing of a damaged log is completed.
    writer.changed = is_changed && damage.is_none();
    writer.snapshots = snapshots;
    writer.producers = replay.producers;
    log.snapshot_if_expired(writer);
    *log.unstable.lock() = replay.unstable;
    // Thousands of partitions may be opened; the files stay closed until somebody needs them.
    for segment in log.segments.load().iter() {
        segment.close();
    }
    Ok(damage)
}

/// A log that is being opened: its segments one after the other, and what they tell.
struct Opening<'a> {
    log: &'a PartitionLog,
    found: &'a FoundLog,
    bases: Vec<Offset>,
    /// Segments from here on are read. Below, everything is as it was synced.
    suspect_from: Offset,
    /// A segment that was found damaged before.
    distrusted: Option<Offset>,
    segments: Vec<Arc<Segment>>,
    epochs: EpochCache,
    epochs_lost: bool,
    /// `leader-epoch-checkpoint` lacks, or contradicts, epochs that were synced.
    has_wrong_epochs: bool,
    /// What the audit found. Segments from there on are not opened.
    audited: Option<Damage>,
    replay: Replay,
    snapshots: Vec<Offset>,
    /// Snapshots that may be of batches that are gone. They are written anew.
    doubtful: Vec<Offset>,
    now_ms: TimestampMs,
    damage: Option<Damage>,
    /// Some file has to be completed before the log may be closed.
    is_changed: bool,
}

impl<'a> Opening<'a> {
    fn begin(
        log: &'a PartitionLog,
        found: &'a FoundLog,
        files: PartitionFiles,
        audit: Audit,
        distrusted: Option<Offset>,
    ) -> Result<Self> {
        let bases = files.segments;
        let suspect_from = if found.is_trusted && distrusted.is_none() {
            Offset::MAX
        } else {
            let synced = found.entry.offsets.recovery_point.min(found.claimed.recovery_point);
            let first = bases.partition_point(|&base| base <= synced);
            bases.get(first.saturating_sub(1)).copied().unwrap_or(Offset::MAX)
        };
        let (epochs, has_wrong_epochs) = known_epochs(found, audit.epochs, suspect_from);
        let epochs_lost = epochs.is_none();
        let mut epochs = epochs.unwrap_or_default();
        epochs.truncate_from_end(suspect_from);
        let mut opening = Self {
            log,
            found,
            suspect_from,
            distrusted,
            segments: Vec::with_capacity(bases.len()),
            epochs,
            epochs_lost,
            has_wrong_epochs,
            audited: audit.damage,
            replay: Replay::default(),
            snapshots: files.snapshots,
            doubtful: Vec::new(),
            now_ms: wall_ms(),
            bases,
            damage: None,
            is_changed: false,
        };
        opening.load_snapshot()?;
        Ok(opening)
    }

    /// Takes what was synced with the segments before it. Later snapshots may be of batches that are gone.
    fn load_snapshot(&mut self) -> Result<()> {
        let synced = self.snapshots.partition_point(|&snapshot| snapshot <= self.suspect_from);
        self.doubtful.extend(self.snapshots.drain(synced..));
        self.replay = self.replay_to(Offset::MAX)?;
        for &offset in &self.doubtful {
            let content = fs::read_lossy(&self.log.snapshot_path(offset))?.unwrap_or_default();
            self.replay.later.extend(Producers::decode(&content, offset, 0).map(|it| (offset, it)));
        }
        Ok(())
    }

    /// Beginning with a snapshot of `end` or before.
    fn replay_to(&mut self, end: Offset) -> Result<Replay> {
        let first_base = self.bases.first().copied().unwrap_or(0);
        let high_watermark = self.found.entry.offsets.high_watermark;
        Replay::begin(self.log, &mut self.snapshots, (first_base, end), high_watermark, steady_ms())
    }

    fn on_batch(&mut self, header: &BatchHeader, marker: Option<EndMarker>) -> Option<Aborted> {
        if self.epochs_lost || header.base_offset >= self.suspect_from {
            self.epochs.assign(header.leader_epoch, header.base_offset);
        }
        self.replay.on_batch(header, marker)
    }

    /// Whether no power loss can have taken what was not synced.
    fn is_believed(&self) -> bool {
        self.found.is_trusted || self.found.kept_page_cache || self.distrusted.is_some()
    }

    /// How far the files must reach if `claimed` was synced. Segments below the log start are deleted without a sync, so
    /// a power loss may bring a part of them back, and a claim that ends there vouches for none of it.
    fn vouched_end(&self, claimed: Offset) -> Offset {
        let is_deleted = claimed <= self.found.entry.offsets.log_start && !self.is_believed();
        if is_deleted { 0 } else { claimed }
    }

    fn open_segments(&mut self) -> Result<()> {
        let bases = self.bases.clone();
        let from = self.found.entry.offsets.log_start;
        let synced = self.vouched_end(self.found.end_min());
        // Without syncs, a power loss may take a segment that was new, and leave what the checkpoints say of it.
        let durability = self.log.dir().durability_of(&self.log.config.load());
        let is_believed = self.is_believed();
        if bases.is_empty() && from < synced && (is_believed || durability == Durability::Fsync) {
            let reason = format!("no segment is left, and offsets up to {synced} were synced");
            self.damage = Some(Damage { from, segment: from, reason });
        }
        for (index, &base) in bases.iter().enumerate() {
            self.damage = self.audited.take_if(|damage| damage.segment <= base);
            if self.damage.is_some() {
                break;
            }
            let later = &bases[index + 1..];
            let segment = match self.open_trusted(base, later.first().copied())? {
                Some(segment) => segment,
                None => self.recover(base, later)?,
            };
            let end = segment.next_offset();
            // One log may have more segments than the process may open.
            segment.close();
            self.segments.push(Arc::new(segment));
            if self.damage.is_some() {
                break;
            }
            let Some(reason) = self.what_is_missing(end, later) else {
                self.write_snapshot(base, end, later)?;
                continue;
            };
            if end < synced || is_believed || self.audited.is_some() {
                self.damage = Some(Damage { from: end, segment: base, reason });
                break;
            }
            for &later in later.iter().rev() {
                let later = Segment::open_unindexed(&self.log.path(), later, self.now_ms)?;
                warn!(path = %later.path().display(), "deleting segment that follows lost records");
                remove_segment(&later)?;
            }
            break;
        }
        for doubtful in std::mem::take(&mut self.doubtful) {
            // The next audit needs those of a damaged part; a repair sets them aside.
            let is_needed = self.damage.as_ref().is_some_and(|damage| doubtful >= damage.segment);
            if !is_needed && !self.snapshots.contains(&doubtful) {
                remove_if_exists(&self.log.snapshot_path(doubtful))?;
            }
        }
        let end = self.segments.last().map_or(0, |last| last.next_offset());
        // A snapshot beyond the end tells of batches that are gone.
        if self.damage.is_none() && self.snapshots.last().is_some_and(|&snapshot| snapshot > end) {
            self.reload_producers()?;
        }
        Ok(())
    }

    /// A roll wrote one at the end of a segment that is read again now.
    fn write_snapshot(&mut self, base: Offset, end: Offset, later: &[Offset]) -> Result<()> {
        if base < self.suspect_from || later.is_empty() {
            return Ok(());
        }
        let content = self.replay.producers.encode();
        match fs::replace(&self.log.snapshot_path(end), &content, Durable::Later) {
            // The log opens on a full disk, too: what a snapshot says is read from the batches then.
            Err(error) if error.is_full() => return Ok(()),
            written => written?,
        }
        self.snapshots.push(end);
        Ok(())
    }

    /// What the log says of the place where the last segment ends: nothing if the next one goes on there, or if it is
    /// the end of the log.
    fn what_is_missing(&self, end: Offset, later: &[Offset]) -> Option<String> {
        match later.first() {
            None if end < self.vouched_end(self.found.end_min()) => {
                Some(format!("ends at {end}, before the recovery point ({})", self.found.end_min()))
            }
            None => None,
            // A segment begins where the one before ends, but for a gap that is too large for one.
            Some(&next) if is_gap(end, next) => {
                Some(format!("offsets {end} to {next} are missing"))
            }
            Some(_) => None,
        }
    }

    /// The segment, if nothing in it has to be read, or next to nothing.
    fn open_trusted(&mut self, base: Offset, next_base: Option<Offset>) -> Result<Option<Segment>> {
        // A distrusted one is read again: its disk may have been mended.
        if base >= self.suspect_from || self.distrusted == Some(base) {
            return Ok(None);
        }
        let end = next_base.unwrap_or(Offset::MAX);
        let listed = self.found.entry.find_segment(base);
        let segment = Segment::open_trusted(&self.log.path(), base, end, self.now_ms)?
            .filter(|segment| listed.is_none_or(|listed| segment.verify_indexes(listed)));
        let Some(segment) = segment else {
            warn!(log = %self.log.name, segment = base, "wrong or missing index; rebuilding");
            return Ok(None);
        };
        if next_base.is_none() {
            let recovery_point = self.found.entry.offsets.recovery_point;
            if segment.load_end().is_err()
                || (recovery_point > 0 && segment.next_offset() != recovery_point)
            {
                return Ok(None);
            }
        }
        if self.epochs_lost || segment.next_offset() > self.replay.until {
            let damage = for_each_batch(&segment, |header, marker| {
                self.on_batch(header, marker);
            })?;
            self.damage = self.damage.take().or(damage);
        }
        Ok(Some(segment))
    }

    /// Reads the segment, and cuts off what a crash left at its end.
    fn recover(&mut self, base: Offset, later: &[Offset]) -> Result<Segment> {
        self.is_changed = true;
        let segment = Segment::open_unindexed(&self.log.path(), base, self.now_ms)?;
        let is_suspect = base >= self.suspect_from;
        let recovery_point = self.found.entry.offsets.recovery_point;
        let clean_end = Some(recovery_point).filter(|&end| !is_suspect && end > 0);
        let listed = self.found.entry.find_segment(base);
        let listed_end =
            listed.filter(|it| it.size == Some(segment.size())).map(|it| it.end_offset);
        let epochs = match &self.found.entry.derived {
            Some(derived) => Some((EpochCache::new(derived.leader_epochs.clone()), recovery_point)),
            None => (!is_suspect && !self.epochs_lost).then(|| (self.epochs.clone(), Offset::MAX)),
        };
        let end_max = later.first().copied().or(clean_end).or(listed_end).unwrap_or(Offset::MAX);
        let rules = RecoveryRules {
            index_interval: self.log.config.load().index_interval_bytes,
            // When something is not as it should be, everything is looked at.
            flushed: if is_suspect && self.distrusted != Some(base) { recovery_point } else { 0 },
            end_max,
            epoch_min: self.epochs.epoch_of(base - 1).unwrap_or(LeaderEpoch::NONE),
            epochs,
            is_active: later.is_empty(),
        };
        let size = segment.size();
        // What it aborts is told by the state before it.
        let mut before = if base < self.replay.until { Some(self.replay_to(base)?) } else { None };
        if let Some(before) = &mut before {
            self.damage = damage_met(before.read(&self.segments))?;
            if self.damage.is_some() {
                return Ok(segment);
            }
        }
        let recovered = segment.recover(&rules, |header, marker| {
            let aborted = self.on_batch(header, marker);
            before.as_mut().map_or(aborted, |before| before.on_batch(header, marker))
        });
        let bad = recovered?;
        if !is_suspect {
            // No flush comes back to it. Without a manifest, a lost `.txnindex` would mean that nothing was aborted.
            let synced = fs::Change::of(self.log.path()).needs(self.log.derived(&segment)).sync();
            synced.or_else(|error| if error.is_full() { Ok(()) } else { Err(error) })?;
        }
        let (position, from) = (segment.size(), segment.next_offset());
        let Some(error) = bad else {
            if position < size && from >= recovery_point {
                // It was preallocated.
                segment.cut_tail()?;
            }
            return Ok(segment);
        };
        // What a crash has torn can be read.
        let is_readable = matches!(error, ReadError::Corrupt(_));
        // Bad bytes are cut off only if neither the manifest nor the checkpoint vouches for them.
        let vouched = self.vouched_end(self.found.end_min().max(self.found.claimed.recovery_point));
        let is_followed = self.found.kept_page_cache && !later.is_empty();
        let is_synced =
            from < vouched || is_followed || !is_suspect || self.distrusted == Some(base);
        if is_synced || !is_readable {
            let reason = format!("byte {position} of segment {base}: {error}");
            self.damage = Some(Damage { from, segment: base, reason });
        } else {
            warn!(
                path = %segment.path().display(), position, size, reason = %error,
                "truncating the damaged end of a segment"
            );
            segment.cut_tail()?;
        }
        Ok(segment)
    }

    /// Without the snapshot, which was wrong.
    fn reload_producers(&mut self) -> Result<()> {
        let end = self.segments.last().map_or(0, |last| last.next_offset());
        while let Some(snapshot) = self.snapshots.pop_if(|snapshot| *snapshot > end) {
            remove_if_exists(&self.log.snapshot_path(snapshot))?;
        }
        self.load_snapshot()?;
        self.damage = damage_met(self.replay.read(&self.segments))?;
        Ok(())
    }
}

/// Segments that were taken for whole are read sometimes, and may not be.
fn damage_met(read: Result<()>) -> Result<Option<Damage>> {
    match read {
        Ok(()) => Ok(None),
        Err(error) => Damage::met(&error).map(Some).ok_or(error),
    }
}

/// Shows the headers of a segment, and the markers, to `on_batch`. Some damage, if there is.
fn for_each_batch(
    segment: &Segment,
    mut on_batch: impl FnMut(&BatchHeader, Option<EndMarker>),
) -> Result<Option<Damage>> {
    let file = segment.file()?;
    let mut scanner = Scanner::sequential(&file, 0, segment.size());
    let mut from = segment.base_offset;
    loop {
        let next = scanner.next().and_then(|next| match next {
            Some(batch) => Ok(Some((batch.header, scanner.end_marker(&batch)?))),
            None => Ok(None),
        });
        match next {
            Ok(Some((header, marker))) => {
                on_batch(&header, marker);
                from = header.next_offset();
            }
            Ok(None) => return Ok(None),
            Err(error) => {
                let error = error.into_read_error(segment.path());
                if !error.is_damage() {
                    return Err(error.into_storage());
                }
                let position = scanner.position();
                let base = segment.base_offset;
                let reason = format!("byte {position} of segment {base}: {error}");
                return Ok(Some(Damage { from, segment: base, reason }));
            }
        }
    }
}

/// The leader epochs from the manifest, or else from their file; and whether the file is wrong below `suspect_from`.
fn known_epochs(
    found: &FoundLog,
    file: Option<EpochCache>,
    suspect_from: Offset,
) -> (Option<EpochCache>, bool) {
    let offsets = found.entry.offsets;
    let synced = offsets.log_start..suspect_from.min(offsets.recovery_point);
    let Some(derived) = &found.entry.derived else {
        let is_wrong = file.is_none() && !synced.is_empty();
        return (file, is_wrong);
    };
    let mut epochs = EpochCache::new(derived.leader_epochs.clone());
    let file = file.unwrap_or_default();
    let starts = epochs.entries().iter().chain(file.entries()).map(|entry| entry.1);
    let mut starts = starts.chain([synced.start]).filter(|start| synced.contains(start));
    let is_wrong = starts.any(|start| epochs.epoch_of(start) != file.epoch_of(start));
    if epochs != file {
        epochs.set_changed();
    }
    epochs.truncate_from_end(offsets.recovery_point);
    (Some(epochs), is_wrong)
}
