//! Copies one partition from its leader: into data files, or for `__consumer_offsets` into memory.
//!
//! A copy advances in passes. In a pass without a cut (the backup's transactionally consistent point), everything
//! that is read is final. A pass with a cut also records which transactions the cut excludes, and anything that
//! makes the cut unusable.

use std::collections::BTreeSet;
use std::hash::Hasher;

use super::cut::Cut;
use super::manifest::{BatchId, OpenTransaction, Partition, format_checksum};
use super::offsets::{Key, OffsetsLog};
use super::store::Store;
use super::{Error, Observer, Result};
use crate::client::{LogRead, LogReader, OffsetQuery};
use crate::metadata::tier::Part;
use crate::record::{Batch, BatchHeader, batches, end_marker};
use crate::types::xxh3::Xxh3;
use crate::types::{LeaderEpoch, Offset, TopicIdPartition};

/// How often the copy of a partition may restart from the log start offset within one pass before it fails.
const RESTARTS_MAX: usize = 10;

/// The context that all partitions share during one copy pass.
pub(super) struct Pass<'a> {
    pub(super) reader: &'a LogReader,
    pub(super) store: &'a Store,
    pub(super) observer: &'a dyn Observer,
    pub(super) cut: Option<&'a Cut>,
}

/// What the last copy pass of a partition found out about the cut (the backup's consistent point).
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The reason why the cut (the backup's consistent point) is unusable, if this partition showed one.
    pub(super) spoiled: Option<String>,
    /// The lowest first offset of the transactions that committed after the backup's consistent point. A restore aborts
    /// them.
    pub(super) first_rolled_back: Option<Offset>,
    /// The group offsets at the backup's consistent point, if they differ from those at the end of the copied log.
    offsets: Option<OffsetsLog>,
    /// The group offsets that were committed by transactions which the backup holds as committed.
    pub(super) consumed: Vec<(Key, Offset)>,
    /// The keys of the group offsets that were committed by transactions after the backup's consistent point.
    lost: BTreeSet<Key>,
}

pub(super) struct PartitionCopy {
    id: TopicIdPartition,
    /// The partition's name for messages, as `TOPIC-PARTITION`.
    name: String,
    pub(super) state: Partition,
    /// The replayed group offsets, if this is a partition of `__consumer_offsets`.
    offsets: Option<OffsetsLog>,
    /// The running checksum of the last data file, while this backup appends to that file.
    hasher: Option<Box<Xxh3>>,
    /// True if `state` comes from an earlier backup generation and has not yet been compared with the leader's log.
    is_inherited: bool,
    /// True if the previous backup's files could not be reused, so that the partition was copied from its start.
    pub(super) is_recopied: bool,
    pub(super) findings: Findings,
    /// Why the partition could not be copied in full. The backup still has its tiered records and those
    /// copied before the failure.
    pub(super) failure: Option<String>,
}

impl PartitionCopy {
    /// Creates the copy of a partition, continuing from the `earlier` backup generation's state if possible. Records in
    /// the tiered storage objects that `root` lists are referenced instead of copied.
    pub(super) fn new(
        id: TopicIdPartition,
        name: String,
        earlier: Option<Partition>,
        root: Option<Part>,
    ) -> Self {
        let (base, end) = root.map_or((0, 0), |it| (it.base, it.end));
        let earlier =
            earlier.filter(|it| it.tiered_end() <= end && (root.is_none() || end < it.end_offset));
        let is_inherited = earlier.is_some();
        let mut state = earlier.unwrap_or(Partition { end_offset: end, ..Partition::default() });
        (state.root, state.start_offset) = (root, state.start_offset.max(base));
        state.files.retain(|file| file.end_offset > end);
        Self {
            id,
            name,
            is_inherited,
            state,
            offsets: None,
            hasher: None,
            is_recopied: false,
            findings: Findings::default(),
            failure: None,
        }
    }

    pub(super) fn of_group_offsets(id: TopicIdPartition, name: String) -> Self {
        Self { offsets: Some(OffsetsLog::default()), ..Self::new(id, name, None, None) }
    }

    /// The group offsets as of the last copy pass, at the backup's consistent point if that pass had one. `None` unless
    /// this is a readable partition of `__consumer_offsets`.
    pub(super) fn group_offsets(&self) -> Option<&OffsetsLog> {
        self.findings.offsets.as_ref().or(self.offsets.as_ref())
    }

    /// Marks the partition as left out of the backup because of `error`. Returns the error instead if it
    /// concerns the whole backup.
    pub(super) fn leave_out(&mut self, error: Error) -> Result<()> {
        if !error.is_partial() {
            return Err(error);
        }
        self.failure = Some(error.to_string());
        (self.offsets, self.findings) = (None, Findings::default());
        Ok(())
    }

    /// Copies the partition's records up to offset `end`. `start` is the log start offset, if it was looked up.
    pub(super) async fn advance(
        &mut self,
        pass: &Pass<'_>,
        start: Option<Offset>,
        end: Offset,
    ) -> Result<()> {
        self.findings = Findings::default();
        self.state.rolled_back.clear();
        if let Some(start) = start {
            self.trim(start);
        }
        let is_inherited = std::mem::take(&mut self.is_inherited);
        if is_inherited && !self.is_continued(pass, end).await? {
            self.restart(pass).await?;
        }
        let mut restarts = 0;
        while self.state.end_offset < end {
            let last_epoch = self.state.last_batch.map(|it| LeaderEpoch(it.leader_epoch));
            let (position, last_epoch) =
                (self.state.end_offset, last_epoch.unwrap_or(LeaderEpoch::NONE));
            let is_continued = match pass.reader.read(self.id, position, last_epoch).await? {
                LogRead::TopicDeleted => return Ok(()),
                LogRead::Discontinued => false,
                LogRead::Batches(bytes) => {
                    let is_whole = self.take(pass, &bytes, end)?;
                    if !is_whole {
                        self.spoil(pass, "was compacted");
                    }
                    // Compaction may have removed tombstones and abort markers that the earlier files depend on.
                    is_whole || !is_inherited || !self.has_earlier_files(pass)
                }
            };
            if !is_continued {
                restarts += 1;
                if restarts > RESTARTS_MAX {
                    return Err(Error::Unreadable(format!(
                        "records of {} are deleted faster than they can be copied",
                        self.name
                    )));
                }
                self.restart(pass).await?;
            }
        }
        Ok(())
    }

    fn has_earlier_files(&self, pass: &Pass<'_>) -> bool {
        self.state.files.first().is_some_and(|it| it.generation < pass.store.next_generation())
    }

    /// Moves the copy's start to the log start offset `start`, and drops the data files that end at or below it.
    fn trim(&mut self, start: Offset) {
        // A start that went back means that the log was replaced by an older one.
        if start >= self.state.end_offset || (start < self.state.start_offset && self.is_inherited)
        {
            self.reset(start);
        } else if start > self.state.start_offset {
            self.state.start_offset = start;
            self.state.root.take_if(|root| root.end <= start);
            self.state.files.retain(|file| file.end_offset > start);
        }
    }

    /// Returns true if the previous backup's copy of this partition can be extended: its files exist, and its last
    /// batch is still in the leader's log.
    async fn is_continued(&self, pass: &Pass<'_>, end: Offset) -> Result<bool> {
        if end < self.state.end_offset || pass.store.find_lost(&self.state.files)?.is_some() {
            return Ok(false);
        }
        let Some(last) = self.state.last_batch else { return Ok(true) };
        match pass.reader.read_one(self.id, last.last_offset).await? {
            LogRead::Batches(bytes) => Ok(BatchId::of(&BatchHeader::parse(&bytes)?) == last),
            LogRead::Discontinued | LogRead::TopicDeleted => Ok(false),
        }
    }

    async fn restart(&mut self, pass: &Pass<'_>) -> Result<()> {
        let starts = pass.reader.offsets(&[self.id], OffsetQuery::Earliest).await?;
        self.is_recopied |= self.has_earlier_files(pass);
        self.reset(starts.get(&self.id).copied().unwrap_or(0));
        self.spoil(pass, "was trimmed or truncated");
        Ok(())
    }

    fn reset(&mut self, start: Offset) {
        let root = self.state.root.filter(|root| root.end > start);
        let (start_offset, end_offset) =
            root.map_or((start, start), |it| (start.max(it.base), it.end));
        self.state = Partition { start_offset, end_offset, root, ..Partition::default() };
        self.offsets = self.offsets.as_ref().map(|_| OffsetsLog::default());
        self.hasher = None;
    }

    fn spoil(&mut self, pass: &Pass<'_>, what: &str) {
        if pass.cut.is_some() {
            self.findings.spoiled = Some(format!("{} {what} while it was read", self.name));
        }
    }

    /// Adds the fetched batches that begin below `end` to the copy. Returns true if they hold a record for every
    /// offset, that is, if compaction has removed none.
    fn take(&mut self, pass: &Pass<'_>, bytes: &[u8], end: Offset) -> Result<bool> {
        let (mut size, mut is_whole, mut oldest_ms) = (0, true, None);
        let mut follow_all = || -> Result<()> {
            for batch in batches(bytes) {
                let batch = batch?;
                let header = &batch.header;
                is_whole &= header.base_offset <= self.state.end_offset;
                if header.base_offset >= end {
                    self.state.end_offset = end;
                    break;
                }
                batch.check_crc().map_err(|error| {
                    let offset = header.base_offset;
                    Error::Unreadable(format!(
                        "{} is damaged at offset {offset}: {error}",
                        self.name
                    ))
                })?;
                is_whole &= header.record_count > header.last_offset_delta;
                self.follow(pass.cut, &batch)?;
                self.state.end_offset = header.next_offset();
                self.state.last_batch = Some(BatchId::of(header));
                let timestamp_ms = Some(header.max_timestamp_ms).filter(|ms| *ms >= 0);
                oldest_ms = oldest_ms.into_iter().chain(timestamp_ms).min();
                size += header.size;
                if self.state.end_offset >= end {
                    break;
                }
            }
            Ok(())
        };
        // The batches before a damaged one are written, because the state has passed them.
        let followed = follow_all();
        if size > 0 && self.offsets.is_none() {
            self.write(pass.store, &bytes[..size], oldest_ms)?;
        }
        pass.observer.advance(size as u64);
        followed.map(|()| is_whole)
    }

    fn write(&mut self, store: &Store, bytes: &[u8], oldest_ms: Option<i64>) -> Result<()> {
        let files = &mut self.state.files;
        if self.hasher.is_none() || files.last().is_none_or(|file| !store.takes_more(file)) {
            files.push(store.new_file()?);
            self.hasher = None;
        }
        let (last, hasher) = (files.len() - 1, self.hasher.get_or_insert_default());
        let file = &mut files[last];
        store.append(file, bytes)?;
        hasher.write(bytes);
        file.size += bytes.len() as u64;
        file.checksum = format_checksum(hasher.finish());
        file.end_offset = self.state.end_offset;
        file.oldest_ms = file.oldest_ms.into_iter().chain(oldest_ms).min();
        Ok(())
    }

    /// Updates the backup's record of open transactions and of committed group offsets with one copied batch.
    fn follow(&mut self, cut: Option<&Cut>, batch: &Batch<'_>) -> Result<()> {
        let header = &batch.header;
        if cut.is_some() && self.findings.offsets.is_none() {
            self.findings.offsets.clone_from(&self.offsets);
        }
        if let Some(marker) = end_marker(batch)? {
            self.end_transaction(cut, header, marker.commits);
            return Ok(());
        }
        if header.is_control() {
            return Ok(());
        }
        if header.is_transactional() {
            let BatchHeader { producer_id, producer_epoch, base_offset: first_offset, .. } =
                *header;
            match self.state.open.iter_mut().find(|it| it.producer_id == producer_id) {
                Some(open) => open.producer_epoch = producer_epoch,
                None => {
                    self.state.open.push(OpenTransaction {
                        producer_id,
                        producer_epoch,
                        first_offset,
                    });
                }
            }
        }
        // A later commit could cover records, or results of processing them, that are beyond the cut.
        let counts = header.is_transactional()
            || cut.is_some_and(|cut| cut.precedes(self.id, header.base_offset));
        let at_cut = self.findings.offsets.as_mut().filter(|_| counts);
        self.offsets.iter_mut().chain(at_cut).try_for_each(|log| log.add(batch))
    }

    fn end_transaction(&mut self, cut: Option<&Cut>, marker: &BatchHeader, commits: bool) {
        let producer_id = marker.producer_id;
        let Some(index) = self.state.open.iter().position(|it| it.producer_id == producer_id)
        else {
            return;
        };
        let first_offset = self.state.open.remove(index).first_offset;
        if let Some(log) = &mut self.offsets {
            log.end(producer_id, commits);
        }
        let Some(cut) = cut else { return };
        let findings = &mut self.findings;
        let is_held = commits
            && cut.holds(self.id, marker).unwrap_or_else(|reason| {
                findings.spoiled = Some(reason);
                false
            });
        let written = findings.offsets.as_mut().map(|log| log.end(producer_id, is_held));
        let written = written.unwrap_or_default();
        if is_held {
            if written.iter().any(|(key, _)| findings.lost.contains(key)) {
                findings.spoiled =
                    Some("a partition moved between the members of a group".to_owned());
            }
            findings.consumed.extend(written);
        } else if commits {
            self.state.rolled_back.push(marker.base_offset);
            findings.first_rolled_back =
                findings.first_rolled_back.into_iter().chain([first_offset]).min();
            findings.lost.extend(written.into_iter().map(|(key, _)| key));
        }
    }
}
