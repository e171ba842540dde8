//! Accepting the loss in a damaged log that no other replica can repair (`kontiki partition recover`).
//!
//! Every readable batch keeps its offset. Each lost range becomes a segment that ends with an empty batch, as compaction
//! leaves it, so consumers skip it and later starts find no gap. Transactions that are open where a lost range begins are
//! aborted, because their markers may have been in it.
//!
//! Invariant: no segment is deleted; damaged ones are kept as `.stray`. A crash leaves the log damaged, to be salvaged again.

use std::fs::File;
use std::ops::Range;
use std::path::Path;

use super::super::expectation::{Checkpoint, FoundLog};
use super::super::inspect::PartitionFiles;
use super::super::manifest::{LogEntry, Offsets};
use super::super::ownership::{Contents, keep_as_stray, parse_put_away};
use super::super::producers::Producers;
use super::super::scan::Scanner;
use super::super::segment::{base_offset, file_name, first_batch};
use super::super::{AppendError, Error, Result, fs};
use super::audit::{Audit, audit, is_gap};
use super::damage::{DAMAGE_MARK, REPAIR_MARK};
use super::{EPOCHS, PartitionLog, Writer, open};
use crate::record::{BatchHeader, EndMarker, assign_offset, without_records};
use crate::types::Offset;
use crate::types::log::warn;

const COPY_SIZE: usize = 1 << 20;

impl PartitionLog {
    /// Makes a damaged log whole by giving up the records that cannot be read. Its start offset, end offset and high
    /// watermark may change in either direction. Reads the whole log; does nothing if it is not damaged.
    pub fn accept_loss(&self) -> Result<(), AppendError> {
        let mut writer = self.writer.lock();
        if writer.closed {
            return Err(AppendError::Closed);
        }
        self.dir().check_online()?;
        let Some(reason) = self.damage_reason() else { return Ok(()) };
        self.salvage(&mut writer)?;
        self.on_whole();
        drop(writer);
        let (start, end) = (self.start_offset(), self.end_offset());
        warn!(log = %self.name, start, end, reason, "data loss accepted; replica is back in service");
        self.flush_soon();
        Ok(())
    }

    fn salvage(&self, writer: &mut Writer) -> Result<()> {
        self.leave_journal()?;
        let (dir, entry) = (self.path(), self.freeze_entry());
        self.dir().write_checkpoints(&[])?;
        self.restore_directory()?;
        self.take_back_stray(&entry)?;
        let files = PartitionFiles::list(&dir)?;
        let mut found = FoundLog::new(self.name.clone(), entry.clone());
        found.is_manifested = true;
        let extra = audit(&dir, &mut found, &files)?.extra;
        let mut salvage =
            Salvage { log: self, dir: &dir, last: None, producers: Producers::default() };
        let mut bases = Vec::new();
        for base in files.segments {
            let path = dir.join(file_name(base, "log"));
            if extra.contains(&base) || !path.exists() || is_replaced(&path, &entry) {
                keep_as_stray(&path)?;
            } else {
                bases.push(base);
            }
        }
        for (index, &base) in bases.iter().enumerate() {
            salvage.segment(base..bases.get(index + 1).copied().unwrap_or(Offset::MAX))?;
        }
        for path in Contents::list(&dir)?.own {
            if path.extension().is_some_and(|it| it == "damaged") {
                keep_as_stray(&path)?;
            }
        }
        let mut files = PartitionFiles::list(&dir)?;
        let orphans = files.leftovers.iter().filter(|it| it.to_string_lossy().ends_with("index"));
        // Only a snapshot at the first base offset tells of the log as it is now.
        let first = files.segments.first().copied();
        let snapshots = files.snapshots.extract_if(.., |offset| Some(*offset) != first);
        let snapshots = snapshots.map(|offset| self.snapshot_path(offset));
        fs::Change::of(&dir).remove(orphans.cloned().chain([dir.join(EPOCHS)]).chain(snapshots))?;

        self.flush.lock().on_truncated(0, None);
        let offsets = Offsets { recovery_point: 0, clean_end: 0, ..entry.offsets };
        let found = FoundLog::new(self.name.clone(), LogEntry::new(self.topic_id, offsets));
        if let Some(damage) = open::load(self, writer, &found, (files, Audit::default()), None)? {
            return Err(Error::Damaged { path: dir, reason: damage.reason });
        }
        fs::Change::of(&dir).remove([REPAIR_MARK, DAMAGE_MARK].map(|name| dir.join(name)))?;
        self.thaw_entry(false);
        self.dir().write_checkpoints(&Checkpoint::ALL)
    }

    /// Moves back the segments that startup put into a `-stray` directory because their `partition.metadata` was
    /// unreadable.
    fn take_back_stray(&self, entry: &LogEntry) -> Result<()> {
        let listed = entry.segments.last().filter(|it| it.first_crc.is_some());
        let Some(listed) = listed.filter(|_| !self.is_on_disk()) else { return Ok(()) };
        let is_ours = |stray: &Path| {
            let name = stray.file_name().and_then(|name| parse_put_away(name.to_str()?, "stray"));
            name.as_ref() == Some(&self.name)
                && first_batch(&stray.join(file_name(listed.base_offset, "log")))
                    .is_ok_and(|first| first.map(|header| header.crc) == listed.first_crc)
        };
        let entries = Contents::list(&self.dir().path)?.foreign;
        let Some(stray) = entries.iter().find(|path| is_ours(path)) else { return Ok(()) };
        for base in PartitionFiles::list(stray)?.segments {
            let name = file_name(base, "log");
            if !self.path().join(&name).exists() {
                fs::rename(&stray.join(&name), &self.path().join(&name))?;
            }
        }
        Ok(())
    }
}

/// Returns true if the segment file was replaced by another: it begins with a valid batch other than the one recorded
/// in `entry`, the log's entry in the log directory's manifest.
fn is_replaced(path: &Path, entry: &LogEntry) -> bool {
    let compare = || {
        let written = entry.find_segment(base_offset(path)?)?.first_crc?;
        let file = File::open(path).ok()?;
        let mut scanner = Scanner::new(&file, 0, file.metadata().ok()?.len());
        let first = scanner.next().ok()??;
        Some(first.header.crc != written && scanner.check_crc(&first).is_ok())
    };
    compare().unwrap_or(false)
}

/// One pass over the segments of a damaged log, in order, that keeps every readable batch.
struct Salvage<'a> {
    log: &'a PartitionLog,
    dir: &'a Path,
    /// The header of the last readable batch that the salvage has kept so far.
    last: Option<BatchHeader>,
    producers: Producers,
}

impl Salvage<'_> {
    /// Salvages the segment that covers `offsets`. An intact segment is kept; otherwise each run of valid batches
    /// becomes a segment of its own.
    fn segment(&mut self, offsets: Range<Offset>) -> Result<()> {
        let path = self.dir.join(file_name(offsets.start, "log"));
        let file = File::open(&path).map_err(Error::io("open", &path))?;
        let size = file.metadata().map_err(Error::io("stat", &path))?.len();
        let mut runs: Vec<(Offset, Range<u64>)> = Vec::new();
        let mut fillers = Vec::new();
        let mut scanner = Scanner::sequential(&file, 0, size);
        while let Ok(Some(batch)) = scanner.next() {
            let header = batch.header;
            let checked = scanner.check_crc(&batch).and_then(|()| scanner.end_marker(&batch));
            let fits = offsets.contains(&header.base_offset)
                && offsets.contains(&header.last_offset())
                && self.last.is_none_or(|last| last.leader_epoch <= header.leader_epoch);
            let Some(marker) = checked.ok().filter(|_| fits) else { continue };
            match runs.last_mut() {
                Some((_, run)) if run.end == batch.position => run.end = batch.end(),
                _ => {
                    let base = if batch.position == 0 { offsets.start } else { header.base_offset };
                    fillers.extend(self.fill_up_to(base));
                    runs.push((base, batch.position..batch.end()));
                }
            }
            self.producers.on_appended(&header, marker, 0);
            self.last = Some(header);
        }
        if size == 0 && offsets.end == Offset::MAX {
            // An empty active segment says where the log goes on.
            fillers.extend(self.fill_up_to(offsets.start));
        } else if !matches!(&runs[..], [(_, run)] if *run == (0..size)) {
            self.split(&file, &path, &runs)?;
        }
        for (base, batches) in fillers {
            let path = self.dir.join(file_name(base, "log"));
            let file = fs::create(&path)?;
            fs::write(&file, &path, &batches, 0)?;
            fs::sync(&file, &path)?;
        }
        Ok(())
    }

    fn split(&self, file: &File, path: &Path, runs: &[(Offset, Range<u64>)]) -> Result<()> {
        let copy_path = |base: Offset| self.dir.join(file_name(base, "log.cleaned"));
        let mut buffer = vec![0; COPY_SIZE];
        let mut size_left: u64 = runs.iter().map(|(_, run)| run.end - run.start).sum();
        let copied = runs.iter().try_for_each(|(base, run)| {
            let target = copy_path(*base);
            let copy = fs::create(&target)?;
            for position in run.clone().step_by(COPY_SIZE) {
                self.log.check_room_for_copy(&target, size_left)?;
                let left = usize::try_from(run.end - position).unwrap_or(COPY_SIZE);
                let part = &mut buffer[..left.min(COPY_SIZE)];
                fs::read(file, part, position).map_err(Error::io("read", path))?;
                fs::write(&copy, &target, part, position - run.start)?;
                size_left -= part.len() as u64;
            }
            fs::sync(&copy, &target)
        });
        if let Err(error) = copied {
            runs.iter().try_for_each(|(base, _)| fs::remove_if_exists(&copy_path(*base)))?;
            return Err(error);
        }
        keep_as_stray(path)?;
        let mut copies = runs.iter().map(|(base, _)| copy_path(*base));
        copies.try_for_each(|copy| fs::rename(&copy, &copy.with_extension("")))
    }

    /// The base offset and content of a filler segment for the lost offsets below `next`. `None` if no offsets are
    /// missing.
    fn fill_up_to(&mut self, next: Offset) -> Option<(Offset, Vec<u8>)> {
        let last = self.last.filter(|last| is_gap(last.next_offset(), next))?;
        let from = last.next_offset();
        warn!(path = %self.dir.display(), from, to = next - 1, "lost offsets are skipped");
        let open: Vec<_> =
            self.producers.entries().filter(|it| it.transaction_first_offset >= 0).collect();
        let (mut batches, mut end) = (Vec::new(), from);
        for (offset, producer) in (from..next).zip(open) {
            let coordinator_epoch = producer.coordinator_epoch.max(0);
            let abort = EndMarker { commits: false, coordinator_epoch };
            let mut batch =
                abort.batch(producer.producer_id, producer.producer_epoch, last.max_timestamp_ms);
            assign_offset(&mut batch, offset, last.leader_epoch);
            let header = BatchHeader::parse(&batch).expect("the marker was just built");
            self.producers.on_appended(&header, Some(abort), 0);
            batches.extend(batch);
            end = offset + 1;
        }
        if end < next {
            let (base_offset, plain) = (next - 1, last.without_producer());
            batches.extend(without_records(&BatchHeader {
                base_offset,
                last_offset_delta: 0,
                ..plain
            }));
        }
        Some((from, batches))
    }
}
