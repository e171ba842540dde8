//! Checks a partition directory: every batch, and everything beside the batches against them.
//!
//! One pass over the log, in order. What lies beside it is compared as the pass goes by.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::super::checkpoint::{OffsetMap, parse_offsets};
use super::super::expectation::{Checkpoint, FoundLog};
use super::super::fs::read_lossy;
use super::super::log::{EPOCHS, PARTITION_METADATA};
use super::super::log_dir::CLEAN_SHUTDOWN;
use super::super::producers::Producers;
use super::super::segment::file_name;
use super::super::transactions::Aborted;
use super::super::{Error, Result, rename_list};
use super::content::{Content, read};
use super::files::{PartitionFiles, is_set_aside};
use super::indexes::Indexes;
use super::walk::LogFile;
use crate::record::{
    Batch, BatchHeader, DECOMPRESSED_SIZE_MAX, EndMarker, Refusal, end_marker, records,
};
use crate::types::{LeaderEpoch, Offset, TopicPartition};

/// What is at fault, and so what can be done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Records are lost or cannot be read. Only another replica has them.
    Records,
    /// The end of the log, beyond what was flushed, is torn. Opening cuts it off.
    Tail,
    /// An index disagrees with its log. It can be made anew.
    Index,
    /// `leader-epoch-checkpoint` disagrees with the batches. It can be made anew.
    Epochs,
    /// A producer snapshot disagrees with the batches. Without it, the log is replayed.
    Producers,
    /// `partition.metadata` does not say which topic this is.
    Identity,
}

impl Fault {
    /// One word.
    pub fn name(self) -> &'static str {
        match self {
            Self::Records => "records",
            Self::Tail => "tail",
            Self::Index => "index",
            Self::Epochs => "epochs",
            Self::Producers => "producers",
            Self::Identity => "identity",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub fault: Fault,
    pub path: PathBuf,
    /// In the file, in bytes.
    pub position: Option<u64>,
    pub reason: String,
}

/// What was looked at, and what is wrong with it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verified {
    pub findings: Vec<Finding>,
    pub files: PartitionFiles,
    pub start_offset: Offset,
    pub end_offset: Offset,
    pub batches: u64,
    pub records: u64,
    pub size: u64,
    /// Transactions that have not ended.
    pub unfinished: u64,
}

/// More are not listed, but for the first of a kind; whoever has that many needs another replica.
const FINDINGS_MAX: usize = 1000;

/// Checks one partition directory. The checkpoints of its log directory, if they are there, say what was flushed. What a
/// running node deletes meanwhile is not missed; when that is the directory, the error says so.
pub fn verify(dir: &Path) -> Result<Verified> {
    run(Pass::new(dir, PartitionFiles::list(dir)?)?)
}

/// As [`verify`], for these files, with the offsets that a start would use in place of the checkpoints.
pub(in super::super) fn verify_found(
    dir: &Path,
    files: PartitionFiles,
    found: &FoundLog,
) -> Result<Verified> {
    let start = found.entry.offsets.log_start.max(files.segments.first().copied().unwrap_or(0));
    let mut pass = Pass::new(dir, files)?;
    (pass.seen.start_offset, pass.seen.end_offset) = (start, start);
    (pass.recovery_point, pass.is_clean) = (found.end_min(), found.is_trusted);
    pass.is_sparse = found.entry.offsets.clean_end > 0;
    pass.allows_gaps = false;
    run(pass)
}

fn run(mut pass: Pass<'_>) -> Result<Verified> {
    let dir = pass.dir;
    let mut index = 0;
    while index < pass.seen.files.segments.len() {
        match pass.segment(index) {
            Err(error) if error.is_not_found() => {
                pass.begin_after(index);
                index = 0;
                continue;
            }
            Err(error) if error.is_unreadable() => pass.unreadable(index, &error),
            done => done?,
        }
        index += 1;
    }
    pass.finish();
    if is_set_aside(dir) {
        // Records that a truncation has saved come as bare segments, and no node opens them.
        pass.seen.findings.retain(|it| it.fault <= Fault::Tail || it.path.exists());
    }
    match dir.try_exists() {
        Ok(false) => Err(Error::io("list", dir)(ErrorKind::NotFound.into())),
        _ => Ok(pass.seen),
    }
}

struct Pass<'d> {
    dir: &'d Path,
    seen: Verified,
    recovery_point: Offset,
    is_clean: bool,
    /// Offsets are missing inside of batches or between them: the log was compacted.
    is_sparse: bool,
    /// Kafka may have written it, whose cleaner leaves gaps between segments.
    allows_gaps: bool,
    /// Segments before which offsets are missing, from this one on. Not lost if the log was compacted.
    gaps: Vec<(PathBuf, Offset)>,
    epochs: Vec<(LeaderEpoch, Offset)>,
    last_epoch: LeaderEpoch,
    epoch_found: bool,
    producers: Producers,
    /// How many of the snapshots have been compared.
    snapshots_done: usize,
}

impl<'d> Pass<'d> {
    fn new(dir: &'d Path, files: PartitionFiles) -> Result<Self> {
        let parent = dir.parent().filter(|_| dir.file_name().is_some()).unwrap_or(Path::new("."));
        let name = dir.file_name().and_then(|name| name.to_str()).and_then(TopicPartition::parse);
        let mut checkpoints = <[OffsetMap; 4]>::default();
        for (offsets, kind) in checkpoints.iter_mut().zip(Checkpoint::ALL) {
            *offsets = parse_offsets(&read_lossy(&parent.join(kind.file_name()))?.unwrap_or_default()).unwrap_or_default();
        }
        rename_list::apply(parent, None, &mut checkpoints)?;
        let offset = |kind: Checkpoint| name.as_ref().and_then(|name| checkpoints[kind as usize].get(name)).copied();
        let first = files.segments.first().copied().unwrap_or(0);
        let start_offset = offset(Checkpoint::LogStarts).unwrap_or(0).max(first);
        let mut pass = Self {
            dir,
            recovery_point: offset(Checkpoint::RecoveryPoints).unwrap_or(0),
            is_clean: parent.join(CLEAN_SHUTDOWN).exists(),
            is_sparse: offset(Checkpoint::CleanEnds).is_some(),
            allows_gaps: true,
            gaps: Vec::new(),
            epochs: Vec::new(),
            last_epoch: LeaderEpoch::NONE,
            epoch_found: false,
            producers: Producers::default(),
            snapshots_done: 0,
            seen: Verified { files, start_offset, end_offset: start_offset, ..Verified::default() },
        };
        let metadata = dir.join(PARTITION_METADATA);
        if let Err(error) = read(&metadata) {
            pass.find_error(Fault::Identity, &metadata, &error);
        }
        let epochs = dir.join(EPOCHS);
        match read(&epochs) {
            Ok(Content::LeaderEpochs(entries)) => pass.epochs = entries,
            Err(error) if error.is_not_found() => {}
            Err(error) => {
                pass.find_error(Fault::Epochs, &epochs, &error);
                pass.epoch_found = true;
            }
            Ok(_) => {}
        }
        Ok(pass)
    }

    fn find(
        &mut self,
        fault: Fault,
        path: &Path,
        position: Option<u64>,
        reason: impl Into<String>,
    ) {
        let findings = &mut self.seen.findings;
        if findings.len() < FINDINGS_MAX || !findings.iter().any(|found| found.fault == fault) {
            let (path, reason) = (path.to_path_buf(), reason.into());
            findings.push(Finding { fault, path, position, reason });
        }
    }

    fn find_error(&mut self, fault: Fault, path: &Path, error: &Error) {
        let reason = match error {
            Error::Malformed { reason, .. } => reason.clone(),
            Error::Io { source, .. } => source.to_string(),
            error => error.to_string(),
        };
        self.find(fault, path, None, reason);
    }

    fn has_lost_records(&self) -> bool {
        self.seen.findings.iter().any(|finding| finding.fault <= Fault::Tail)
    }

    /// This segment is gone, and so is what was before it: the log begins with the next one.
    fn begin_after(&mut self, index: usize) {
        let seen = &mut self.seen;
        seen.files.segments.drain(..=index);
        let first = seen.files.segments.first().copied().unwrap_or(seen.end_offset);
        seen.start_offset = seen.start_offset.max(first);
        seen.end_offset = seen.end_offset.max(first);
    }

    /// The disk does not give this segment, or not all of it. It is taken to reach up to the next one, and the last one up
    /// to the last snapshot.
    fn unreadable(&mut self, index: usize, error: &Error) {
        let PartitionFiles { segments, snapshots, .. } = &self.seen.files;
        let path = self.dir.join(file_name(segments[index], "log"));
        let end = segments.get(index + 1).or(snapshots.last()).copied().unwrap_or(0);
        self.seen.end_offset = self.seen.end_offset.max(end);
        self.find_error(Fault::Records, &path, error);
    }

    fn segment(&mut self, index: usize) -> Result<()> {
        let bases = &self.seen.files.segments;
        let (base, is_last) = (bases[index], index + 1 == bases.len());
        let path = self.dir.join(file_name(base, "log"));
        let expected = self.seen.end_offset;
        // What is below the start of the log may lie there until it is deleted, and says nothing of where a segment ends.
        if index > 0 && base < expected && expected > self.seen.start_offset {
            let reason = format!("begins below {expected}, the end of the previous segment");
            self.find(Fault::Records, &path, Some(0), reason);
        }
        let witness = self.seen.files.snapshots.binary_search(&expected).is_ok()
            && (self.allows_gaps || base - expected > i64::from(i32::MAX));
        if index > 0 && base > expected && !witness {
            self.gaps.push((path.clone(), expected));
        }
        let mut indexes = Indexes::load(&path, base);
        // After the indexes: a segment that is deleted loses its log first.
        let log = LogFile::open(&path)?;
        let mut next = base;
        let mut aborted = Vec::new();
        let mut last_refused = None;
        let (position, stopped) = log.walk(|position, batch| {
            let header = batch.header;
            self.find_refused(&path, last_refused.take());
            if header.base_offset < next || header.last_offset() - base > i64::from(i32::MAX) {
                let reason = format!(
                    "offsets {} to {} do not continue from {next}",
                    header.base_offset,
                    header.last_offset()
                );
                self.find(Fault::Records, &path, Some(position), reason);
                return Ok::<(), Error>(());
            }
            self.is_sparse |= header.base_offset > next && next > base;
            next = header.next_offset();
            self.compare_snapshots(header.base_offset);
            self.seen.batches += 1;
            let offered = batch.check_crc().and_then(|()| self.records(&batch));
            match offered {
                Ok(marker) => {
                    indexes.on_batch(position, &header);
                    let ended = self.producers.on_appended(&header, marker, 0);
                    aborted.extend(ended.and_then(|ended| ended.aborted));
                    self.epoch(&path, position, &header, is_last);
                }
                Err(refusal) => {
                    let offset = header.base_offset;
                    last_refused = Some((position, offset, refusal));
                    indexes.on_unreadable(position, &header);
                }
            }
            Ok(())
        })?;
        // A preallocated file goes on behind its log.
        let size = if stopped.is_none() { position } else { log.size() };
        self.seen.size += size;
        // Only the very last batch may be one that a crash cut short.
        let torn_batch = last_refused.take_if(|_| is_last && stopped.is_none());
        self.find_refused(&path, last_refused);
        let torn = torn_batch.or_else(|| stopped.map(|refusal| (position, next, refusal)));
        let is_whole = torn.is_none();
        if let Some((position, offset, refusal)) = torn {
            self.torn(&path, position, offset, &refusal, is_last, size);
        }
        let must_be_complete = is_whole && (!is_last || self.is_clean);
        for (path, position, reason) in indexes.finish(must_be_complete && size > 0) {
            self.find(Fault::Index, &path, position, reason);
        }
        self.transactions(&path, &aborted, must_be_complete);
        self.seen.end_offset = next.max(self.seen.end_offset);
        Ok(())
    }

    /// A batch that cannot be read though others follow: its position, its offset, and why.
    fn find_refused(&mut self, path: &Path, refused: Option<(u64, Offset, Refusal)>) {
        if let Some((position, offset, refusal)) = refused {
            let reason = format!("batch at offset {offset}: {refusal}");
            self.find(Fault::Records, path, Some(position), reason);
        }
    }

    /// What cannot be a batch, up to the end of the segment. Only beyond what was flushed is that what a crash leaves.
    fn torn(
        &mut self,
        path: &Path,
        position: u64,
        offset: Offset,
        refusal: &Refusal,
        is_last: bool,
        size: u64,
    ) {
        let is_tail = is_last && !self.is_clean && offset >= self.recovery_point;
        let fault = if is_tail { Fault::Tail } else { Fault::Records };
        let rest = size - position;
        let reason =
            format!("no batch in the last {rest} bytes, from offset {offset} on: {refusal}");
        self.find(fault, path, Some(position), reason);
    }

    fn records(&mut self, batch: &Batch<'_>) -> Result<Option<EndMarker>, Refusal> {
        let header = &batch.header;
        let mut next = header.base_offset;
        let mut count = 0;
        let body = records(batch, DECOMPRESSED_SIZE_MAX)?;
        for record in body.iter() {
            let record = record?;
            if record.offset < next || record.offset > header.last_offset() {
                return Err(Refusal::Corrupt("record offsets are out of order"));
            }
            next = record.offset + 1;
            count += 1;
        }
        if i64::from(header.record_count) != count {
            return Err(Refusal::Corrupt("fewer records than the batch header states"));
        }
        self.is_sparse |= count != i64::from(header.last_offset_delta) + 1;
        self.seen.records += count.cast_unsigned();
        end_marker(batch)
    }

    /// The epoch that the checkpoint says for the batch. What is newer than the checkpoint stands in the last segment only.
    fn epoch(&mut self, log: &Path, position: u64, header: &BatchHeader, is_last: bool) {
        let found = header.leader_epoch;
        if found < self.last_epoch {
            let reason = format!("leader epoch {found} after {}", self.last_epoch);
            self.find(Fault::Records, log, Some(position), reason);
        }
        self.last_epoch = found.max(self.last_epoch);
        let above = self.epochs.partition_point(|entry| entry.1 <= header.last_offset());
        let stated = above.checked_sub(1).map(|at| self.epochs[at].0);
        let lags =
            is_last && !self.is_clean && self.epochs.last().is_none_or(|last| last.0 < found);
        let is_below_start = header.last_offset() < self.seen.start_offset;
        if stated == Some(found)
            || found < LeaderEpoch(0)
            || lags
            || is_below_start
            || self.epoch_found
        {
            return;
        }
        self.epoch_found = true;
        let stated = stated.map_or("nothing".to_owned(), |stated| format!("epoch {stated}"));
        let reason = format!(
            "has {stated} for offset {}, but the batch has epoch {found}",
            header.base_offset
        );
        self.find(Fault::Epochs, &self.dir.join(EPOCHS), None, reason);
    }

    /// Compares the snapshots that cover what was read, which ends at or before `offset`.
    fn compare_snapshots(&mut self, offset: Offset) {
        while let Some(&at) = self.seen.files.snapshots.get(self.snapshots_done)
            && at <= offset
        {
            self.snapshots_done += 1;
            let path = self.dir.join(file_name(at, "snapshot"));
            let decoded = std::fs::read(&path).map(|content| Producers::decode(&content, at, 0));
            let reason = match decoded {
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                Err(error) => Some(error.to_string()),
                Ok(None) => Some("truncated snapshot or checksum mismatch".to_owned()),
                // The batches of a producer may be gone by compaction, or lost.
                Ok(Some(_))
                    if self.is_sparse || self.has_lost_records() || !self.gaps.is_empty() =>
                {
                    None
                }
                Ok(Some(stated)) => {
                    let first = self.seen.files.segments.first().copied().unwrap_or(at);
                    self.producers.disagreement(&stated, first)
                }
            };
            if let Some(reason) = reason {
                self.find(Fault::Producers, &path, None, reason);
            }
        }
    }

    /// The transaction index of a segment against its markers. While a segment is appended to, entries are in memory.
    fn transactions(&mut self, log: &Path, found: &[Aborted], must_be_complete: bool) {
        let path = log.with_extension("txnindex");
        let stated = match read(&path) {
            Ok(Content::Aborted(stated)) => stated,
            Err(error) if error.is_not_found() => Vec::new(),
            Err(error) => return self.find_error(Fault::Index, &path, &error),
            Ok(_) => return,
        };
        if !stated.is_sorted_by(|a, b| a.last_offset < b.last_offset) {
            self.find(Fault::Index, &path, None, "entries are out of order");
        }
        // What a transaction began with may be gone: by retention, or by compaction.
        let first = self.seen.files.segments.first().copied().unwrap_or(0);
        let is_sparse = self.is_sparse;
        let are_same = |a: &Aborted, b: &Aborted| {
            (a.producer_id, a.last_offset) == (b.producer_id, b.last_offset)
                && (a.first_offset == b.first_offset || a.first_offset < first || is_sparse)
        };
        let missing = found.iter().find(|found| !stated.iter().any(|it| are_same(it, found)));
        if let Some(Aborted { producer_id, last_offset, .. }) = missing.filter(|_| must_be_complete)
        {
            let reason =
                format!("does not list the abort of producer {producer_id} at {last_offset}");
            self.find(Fault::Index, &path, None, reason);
        }
        let is_from_before = |it: &Aborted| is_sparse || it.first_offset < first;
        let invented = stated
            .iter()
            .find(|stated| !is_from_before(stated) && !found.iter().any(|it| are_same(stated, it)));
        if let Some(Aborted { producer_id, last_offset, .. }) = invented {
            let reason = format!(
                "lists an abort of producer {producer_id} at {last_offset} that is not in the log"
            );
            self.find(Fault::Index, &path, None, reason);
        }
    }

    fn finish(&mut self) {
        if !self.is_sparse || !self.allows_gaps {
            for (path, from) in std::mem::take(&mut self.gaps) {
                let reason = format!("offsets from {from} on are missing before it");
                self.find(Fault::Records, &path, Some(0), reason);
            }
        }
        let end = self.seen.end_offset;
        self.seen.unfinished = self.producers.open_count() as u64;
        self.compare_snapshots(end);
        let beyond = self.seen.files.snapshots[self.snapshots_done..].to_vec();
        for offset in beyond {
            let path = self.dir.join(file_name(offset, "snapshot"));
            self.find(
                Fault::Producers,
                &path,
                None,
                format!("is for offset {offset}, but the log ends at {end}"),
            );
        }
        if end < self.recovery_point && !self.has_lost_records() {
            let reason = format!("ends at {end}, but {} was flushed", self.recovery_point);
            self.find(Fault::Records, self.dir, None, reason);
        }
    }
}
