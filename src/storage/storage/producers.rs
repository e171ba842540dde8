//! What the log knows about idempotent producers: epoch, last five batches and open transaction of each (replication.md
//! 3.7). Pure.
//!
//! The snapshot file is Kafka's, with an entry for each of these batches, so that a producer that was not answered before
//! a restart can send all of them again. Of several entries of one producer, Kafka's own reader keeps the last.

use std::collections::BTreeMap;

use super::AppendError;
use super::inspect::ProducerEntry;
use super::transactions::{Aborted, Admission, Ended, TransactionMarker, Verification};
use crate::metadata::deleted::UndeletedAfter;
use crate::record::{BatchHeader, EndMarker};
use crate::types::gather::Gather;
use crate::types::{Offset, ProducerId, RESTORED_PRODUCER, TimestampMs};

/// Batches of a producer that a retry is compared with.
const WINDOW: usize = 5;
/// At most: there may be many producers.
const EXPIRATION_CHECK_MS: i64 = 600_000;

/// A batch that was appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct AppendedBatch {
    pub(super) last_sequence: i32,
    pub(super) last_offset: Offset,
    pub(super) offset_delta: i32,
    pub(super) timestamp_ms: TimestampMs,
}

impl AppendedBatch {
    fn of(header: &BatchHeader) -> Self {
        Self {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta,
            timestamp_ms: header.max_timestamp_ms,
        }
    }

    pub(super) fn base_offset(&self) -> Offset {
        self.last_offset - i64::from(self.offset_delta)
    }

    /// Sequences count modulo 2^31.
    fn first_sequence(&self) -> i32 {
        self.last_sequence.wrapping_sub(self.offset_delta) & i32::MAX
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Producer {
    epoch: i16,
    /// Oldest first, at most [`WINDOW`].
    batches: Vec<AppendedBatch>,
    /// Of its last marker.
    coordinator_epoch: i32,
    /// Of its last marker; -1 without one, and after a snapshot, which does not have it.
    marker_offset: Offset,
    /// -1 without an open transaction.
    transaction_first_offset: Offset,
    /// Of its last batch or marker.
    timestamp_ms: TimestampMs,
    /// When it last wrote, by the steady clock: a client's timestamps may be years old, and a wall clock may jump.
    seen_ms: TimestampMs,
}

/// All producers of one partition.
#[derive(Debug, Clone, Default)]
pub(super) struct Producers {
    by_id: BTreeMap<ProducerId, Producer>,
    /// Whose transactions are open, by their first offsets.
    open: BTreeMap<Offset, ProducerId>,
    expired_ms: TimestampMs,
    /// A producer has expired since [`Producers::take_has_expired`].
    has_expired: bool,
}

impl Producers {
    /// Decides about a batch whose offsets are not assigned yet: `Some` when it was appended before. `verification` is
    /// that of its producer. `undelete_since` gives the topic's undelete if that came after the entry with this offset and
    /// timestamp. It is asked only about a batch that does not follow its producer's last one.
    #[inline]
    pub(super) fn check(
        &self,
        header: &BatchHeader,
        admission: Admission,
        verification: Option<&Verification>,
        undelete_since: impl Fn(Offset, TimestampMs) -> Option<UndeletedAfter>,
    ) -> Result<Option<AppendedBatch>, AppendError> {
        let (producer_id, found) = (header.producer_id, header.producer_epoch);
        if producer_id < 0 {
            return Ok(None);
        }
        let known = self.by_id.get(&producer_id);
        if !admission.by_coordinator
            && let Some(copy) = known.and_then(|known| known.copy_of(header))
            // A client that has dropped the deleted topic counts from 0 again. A retry has the same timestamps.
            && (copy.timestamp_ms == header.max_timestamp_ms || undelete_since(copy.last_offset, copy.timestamp_ms).is_none())
        {
            return Ok(Some(copy));
        }
        if header.is_transactional()
            && !self.has_open_transaction(producer_id, found)
            && !verification.is_some_and(|it| it.is_passed(admission.guard))
        {
            return Err(AppendError::NotInTransaction { producer_id });
        }
        if let Some(known) = known.filter(|known| found < known.epoch) {
            return Err(AppendError::InvalidProducerEpoch {
                producer_id,
                found,
                current: known.epoch,
            });
        }
        if !admission.by_coordinator {
            check_sequence(header, known, verification, undelete_since)?;
        }
        if !header.is_transactional() && known.is_some_and(|it| it.transaction_first_offset >= 0) {
            return Err(AppendError::InTransaction { producer_id });
        }
        Ok(None)
    }

    /// Decides about a marker.
    pub(super) fn check_marker(&self, marker: &TransactionMarker) -> Result<(), AppendError> {
        let producer_id = marker.producer_id;
        let Some(known) = self.by_id.get(&producer_id) else { return Ok(()) };
        let (found, current) = (marker.producer_epoch, known.epoch);
        let is_again = found == current && known.transaction_first_offset < 0;
        if found < current || (marker.is_epoch_bumped && found == current && !is_again) {
            return Err(AppendError::InvalidProducerEpoch { producer_id, found, current });
        }
        let (found, current) = (marker.end.coordinator_epoch, known.coordinator_epoch);
        if found < current {
            return Err(AppendError::CoordinatorFenced { producer_id, found, current });
        }
        Ok(())
    }

    pub(super) fn coordinator_epoch(&self, producer_id: ProducerId) -> i32 {
        self.by_id.get(&producer_id).map_or(-1, |it| it.coordinator_epoch)
    }

    /// Whether the next transactional batch of this producer needs no word of its coordinator.
    pub(super) fn has_open_transaction(&self, producer_id: ProducerId, epoch: i16) -> bool {
        self.by_id
            .get(&producer_id)
            .is_some_and(|it| it.epoch == epoch && it.transaction_first_offset >= 0)
    }

    /// Takes note of a batch that is in the log, with the marker that it holds. The transaction that it ends, if it ends
    /// one that has records. `now_ms` is that of the steady clock.
    pub(super) fn on_appended(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
        now_ms: TimestampMs,
    ) -> Option<Ended> {
        let ended = self.note(header, marker, now_ms);
        let id = header.producer_id;
        // No client has a restored id, so there is no retry to recognise.
        if id >= RESTORED_PRODUCER && !self.has_open_transaction(id, header.producer_epoch) {
            self.by_id.remove(&id);
        }
        ended
    }

    fn note(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndMarker>,
        now_ms: TimestampMs,
    ) -> Option<Ended> {
        if header.producer_id < 0 {
            return None;
        }
        let producer = self.by_id.entry(header.producer_id).or_insert_with(|| Producer {
            epoch: header.producer_epoch,
            batches: Vec::new(),
            coordinator_epoch: -1,
            marker_offset: -1,
            transaction_first_offset: -1,
            timestamp_ms: -1,
            seen_ms: now_ms,
        });
        if producer.epoch != header.producer_epoch {
            producer.epoch = header.producer_epoch;
            producer.batches.clear();
        }
        producer.seen_ms = now_ms;
        if !header.is_control() {
            producer.remember(AppendedBatch::of(header));
            producer.timestamp_ms = header.max_timestamp_ms;
            if header.is_transactional() && producer.transaction_first_offset < 0 {
                producer.transaction_first_offset = header.base_offset;
                self.open.insert(header.base_offset, header.producer_id);
            }
            return None;
        }
        // Compaction removes a marker after the records of its transaction, but a replay can begin between them.
        let removed = EndMarker { commits: true, coordinator_epoch: producer.coordinator_epoch };
        let marker = marker.or((header.record_count == 0).then_some(removed));
        let EndMarker { commits, coordinator_epoch } = marker?;
        (producer.coordinator_epoch, producer.marker_offset) = (coordinator_epoch, header.base_offset);
        producer.timestamp_ms = header.max_timestamp_ms;
        let first_offset = std::mem::replace(&mut producer.transaction_first_offset, -1);
        self.open.remove(&first_offset)?;
        let marker_offset = header.base_offset;
        let aborted = (!commits).then(|| Aborted {
            producer_id: header.producer_id,
            first_offset,
            last_offset: marker_offset,
            last_stable_offset: self.first_open().unwrap_or(marker_offset + 1),
        });
        Some(Ended { first_offset, marker_offset, aborted })
    }

    /// Ends the open transactions that began below `offset`, without a marker.
    pub(super) fn end_transactions_below(&mut self, offset: Offset) {
        let later = self.open.split_off(&offset);
        for id in std::mem::replace(&mut self.open, later).into_values() {
            self.by_id.entry(id).and_modify(|it| it.transaction_first_offset = -1);
        }
    }

    /// Ends the open transactions whose batches all lie below `end`, without a marker.
    pub(super) fn end_transactions_within(&mut self, end: Offset) {
        self.open.retain(|_, id| {
            let is_within = |it: &&mut Producer| it.batches.last().is_some_and(|last| last.last_offset < end);
            self.by_id.get_mut(id).filter(is_within).map(|it| it.transaction_first_offset = -1).is_none()
        });
    }

    /// Forgets what one producer wrote below `offset`, unless its transaction from there is still open.
    pub(super) fn forget_below(&mut self, producer_id: ProducerId, offset: Offset) {
        let Some(producer) = self.by_id.get_mut(&producer_id) else { return };
        if (0..offset).contains(&producer.transaction_first_offset) {
            return;
        }
        producer.batches.retain(|batch| batch.last_offset >= offset);
        if (0..offset).contains(&producer.marker_offset) {
            producer.coordinator_epoch = -1;
        }
        let is_open = producer.transaction_first_offset >= 0;
        if producer.batches.is_empty() && producer.marker_offset < offset && !is_open {
            self.by_id.remove(&producer_id);
        }
    }

    /// A snapshot has the coordinator epoch of a producer's last marker, but not its offset.
    pub(super) fn knows_marker_offset(&self, producer_id: ProducerId) -> bool {
        self.by_id.get(&producer_id).is_some_and(|it| it.marker_offset >= 0)
    }

    /// Forgets who has not written for `expiration_ms`, unless its transaction is open.
    pub(super) fn expire(&mut self, now_ms: TimestampMs, expiration_ms: i64) {
        if now_ms.saturating_sub(self.expired_ms) >= EXPIRATION_CHECK_MS.min(expiration_ms) {
            self.expired_ms = now_ms;
            self.expire_if(|_, producer| now_ms.saturating_sub(producer.seen_ms) >= expiration_ms);
        }
    }

    /// Forgets the producers that `snapshot`, of the same offset, lacks, unless it is of another log.
    pub(super) fn expire_all_but(&mut self, snapshot: &Self) {
        if self.disagreement(snapshot, 0).is_none() {
            self.expire_unless(|id| snapshot.contains(id));
        }
    }

    pub(super) fn expire_unless(&mut self, is_live: impl Fn(ProducerId) -> bool) {
        self.expire_if(|id, _| !is_live(id));
    }

    fn expire_if(&mut self, is_expired: impl Fn(ProducerId, &Producer) -> bool) {
        let before = self.by_id.len();
        self.by_id.retain(|id, it| it.transaction_first_offset >= 0 || !is_expired(*id, it));
        self.has_expired |= self.by_id.len() < before;
    }

    pub(super) fn take_has_expired(&mut self) -> bool {
        std::mem::take(&mut self.has_expired)
    }

    /// Notes that a producer last wrote `idle_ms` ago, and forgets it if it has expired since.
    pub(super) fn backdate(
        &mut self,
        producer_id: ProducerId,
        now_ms: TimestampMs,
        idle_ms: i64,
        expiration_ms: i64,
    ) {
        let Some(producer) = self.by_id.get_mut(&producer_id) else { return };
        producer.seen_ms = now_ms.saturating_sub(idle_ms);
        if idle_ms >= expiration_ms && producer.transaction_first_offset < 0 {
            self.by_id.remove(&producer_id);
            self.has_expired = true;
        }
    }

    /// For each producer, the time since it last wrote.
    pub(super) fn idle_ms(&self, now_ms: TimestampMs) -> Vec<(ProducerId, i64)> {
        self.by_id.iter().map(|(id, it)| (*id, now_ms.saturating_sub(it.seen_ms))).collect()
    }

    /// The state that follows from the batches below `offset` and is still needed. Open transactions are left out: their
    /// records below `offset` are deleted, and a later batch opens them again.
    pub(super) fn below(&self, offset: Offset) -> Self {
        let below = |(id, producer): (&ProducerId, &Producer)| {
            let mut producer = Producer { transaction_first_offset: -1, ..producer.clone() };
            let has_only_markers = producer.batches.is_empty();
            producer.batches.retain(|batch| batch.last_offset < offset);
            (has_only_markers || !producer.batches.is_empty()).then_some((*id, producer))
        };
        Self { by_id: self.by_id.iter().filter_map(below).collect(), ..Self::default() }
    }

    /// Where the first transaction begins that has no marker.
    pub(super) fn first_open(&self) -> Option<Offset> {
        self.open.first_key_value().map(|(first, _)| *first)
    }

    pub(super) fn contains(&self, producer_id: ProducerId) -> bool {
        self.by_id.contains_key(&producer_id)
    }

    pub(super) fn count(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn open_count(&self) -> usize {
        self.open.len()
    }

    /// Whether a producer ever wrote a marker.
    pub(super) fn know_transactions(&self) -> bool {
        !self.open.is_empty() || self.by_id.values().any(|it| it.coordinator_epoch >= 0)
    }

    /// Epoch and newest batch of each.
    pub(super) fn last_batches(&self) -> BTreeMap<ProducerId, (i16, Option<Offset>)> {
        let last = |producer: &Producer| producer.batches.last().map(|batch| batch.last_offset);
        self.by_id.iter().map(|(&id, it)| (id, (it.epoch, last(it)))).gather()
    }

    /// The last sequence of each producer.
    #[cfg(test)]
    pub(super) fn last_sequences(&self) -> BTreeMap<ProducerId, i32> {
        let last = |producer: &Producer| Some(producer.batches.last()?.last_sequence);
        self.by_id.iter().filter_map(|(id, producer)| Some((*id, last(producer)?))).collect()
    }

    pub(super) fn clear(&mut self) {
        self.by_id.clear();
        self.open.clear();
    }

    /// Each with its last batch.
    pub(super) fn entries(&self) -> impl Iterator<Item = ProducerEntry> {
        self.by_id.iter().map(|(id, producer)| producer.entry(*id))
    }

    /// Where `stated`, a snapshot, contradicts this, which was replayed from a log that begins at `first_offset`. A
    /// producer that a snapshot does not list may have expired.
    pub(super) fn disagreement(&self, stated: &Self, first_offset: Offset) -> Option<String> {
        stated.entries().find_map(|stated| {
            let id = stated.producer_id;
            let replayed = self.by_id.get(&id);
            let last = replayed.and_then(|replayed| replayed.batches.last());
            let last = last.map_or((-1, -1), |last| (last.last_sequence, last.last_offset));
            let is_same = last == (stated.last_sequence, stated.last_offset)
                && replayed.is_none_or(|replayed| {
                    replayed.epoch == stated.producer_epoch
                        && (stated.transaction_first_offset < first_offset
                            || replayed.transaction_first_offset == stated.transaction_first_offset)
                });
            (!is_same && stated.last_offset >= first_offset).then(|| {
                format!(
                    "producer {id} has sequence {} at offset {} in it, {} at {} in the log",
                    stated.last_sequence, stated.last_offset, last.0, last.1
                )
            })
        })
    }

    /// The content of a snapshot file.
    pub(super) fn encode(&self) -> Vec<u8> {
        let entries: Vec<_> = self.by_id.iter().flat_map(|(id, it)| it.window(*id)).collect();
        let mut out = Vec::with_capacity(HEAD_SIZE + ENTRY_SIZE * entries.len());
        out.extend_from_slice(&SNAPSHOT_VERSION.to_be_bytes());
        out.extend_from_slice(&[0; 4]);
        let count = i32::try_from(entries.len()).expect("fewer entries than 2^31");
        out.extend_from_slice(&count.to_be_bytes());
        for entry in entries {
            out.extend_from_slice(&entry.producer_id.to_be_bytes());
            out.extend_from_slice(&entry.producer_epoch.to_be_bytes());
            out.extend_from_slice(&entry.last_sequence.to_be_bytes());
            out.extend_from_slice(&entry.last_offset.to_be_bytes());
            out.extend_from_slice(&entry.offset_delta.to_be_bytes());
            out.extend_from_slice(&entry.timestamp_ms.to_be_bytes());
            out.extend_from_slice(&entry.coordinator_epoch.to_be_bytes());
            out.extend_from_slice(&entry.transaction_first_offset.to_be_bytes());
        }
        let crc = crc32c::crc32c(&out[CHECKSUMMED_FROM..]);
        out[2..CHECKSUMMED_FROM].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// `None` when the content is not that of a whole snapshot of what is below `end`: then the log is replayed instead.
    pub(super) fn decode(content: &[u8], end: Offset, now_ms: TimestampMs) -> Option<Self> {
        let (head, entries) = content.split_at_checked(HEAD_SIZE)?;
        let version = i16::from_be_bytes(*head.first_chunk()?);
        let crc = u32::from_be_bytes(*head[2..].first_chunk()?);
        let count = usize::try_from(i32::from_be_bytes(*head[6..].first_chunk()?)).ok()?;
        let whole = version == SNAPSHOT_VERSION
            && entries.len().checked_div(ENTRY_SIZE) == Some(count)
            && entries.len().is_multiple_of(ENTRY_SIZE)
            && crc32c::crc32c(&content[CHECKSUMMED_FROM..]) == crc;
        if !whole {
            return None;
        }
        let mut by_id: BTreeMap<ProducerId, Producer> = BTreeMap::new();
        let mut open = BTreeMap::new();
        for entry in entries.chunks_exact(ENTRY_SIZE) {
            let last = AppendedBatch {
                last_sequence: i32::from_be_bytes(*entry[10..].first_chunk()?),
                last_offset: i64::from_be_bytes(*entry[14..].first_chunk()?),
                offset_delta: i32::from_be_bytes(*entry[22..].first_chunk()?),
                timestamp_ms: i64::from_be_bytes(*entry[26..].first_chunk()?),
            };
            let producer_id = i64::from_be_bytes(*entry.first_chunk()?);
            let earlier = by_id.remove(&producer_id);
            let mut producer = Producer {
                epoch: i16::from_be_bytes(*entry[8..].first_chunk()?),
                batches: earlier.map(|earlier| earlier.batches).unwrap_or_default(),
                coordinator_epoch: i32::from_be_bytes(*entry[34..].first_chunk()?),
                marker_offset: -1,
                transaction_first_offset: i64::from_be_bytes(*entry[38..].first_chunk()?),
                timestamp_ms: last.timestamp_ms,
                seen_ms: now_ms,
            };
            if last.last_offset >= end || producer.transaction_first_offset >= end {
                return None;
            }
            if last.last_offset >= 0 {
                producer.remember(last);
            }
            if producer.transaction_first_offset >= 0 {
                open.insert(producer.transaction_first_offset, producer_id);
            }
            by_id.insert(producer_id, producer);
        }
        // Earlier releases kept restored producers.
        by_id.retain(|id, it| *id < RESTORED_PRODUCER || it.transaction_first_offset >= 0);
        Some(Self { by_id, open, expired_ms: now_ms, has_expired: false })
    }
}

impl Producer {
    fn remember(&mut self, batch: AppendedBatch) {
        if self.batches.len() == WINDOW {
            self.batches.remove(0);
        }
        self.batches.push(batch);
    }

    fn entry(&self, producer_id: ProducerId) -> ProducerEntry {
        let last = self.batches.last();
        ProducerEntry {
            producer_id,
            producer_epoch: self.epoch,
            last_sequence: last.map_or(-1, |last| last.last_sequence),
            last_offset: last.map_or(-1, |last| last.last_offset),
            offset_delta: last.map_or(0, |last| last.offset_delta),
            timestamp_ms: self.timestamp_ms,
            coordinator_epoch: self.coordinator_epoch,
            transaction_first_offset: self.transaction_first_offset,
        }
    }

    /// An entry for each batch that is remembered, the last one last.
    fn window(&self, producer_id: ProducerId) -> impl Iterator<Item = ProducerEntry> {
        let newest = self.entry(producer_id);
        let earlier = self.batches.split_last().map_or(&[][..], |(_, earlier)| earlier);
        let earlier = earlier.iter().map(move |batch| ProducerEntry {
            last_sequence: batch.last_sequence,
            last_offset: batch.last_offset,
            offset_delta: batch.offset_delta,
            timestamp_ms: batch.timestamp_ms,
            ..newest
        });
        earlier.chain([newest])
    }

    /// The latest batch that was appended and has the same sequences.
    fn copy_of(&self, header: &BatchHeader) -> Option<AppendedBatch> {
        let (first, last) = (header.base_sequence, header.last_sequence());
        let is_copy =
            |batch: &&AppendedBatch| batch.first_sequence() == first && batch.last_sequence == last;
        self.batches.iter().rfind(is_copy).filter(|_| self.epoch == header.producer_epoch).copied()
    }
}

/// Whether a client's batch goes on where the last one ended.
fn check_sequence(
    header: &BatchHeader,
    known: Option<&Producer>,
    verification: Option<&Verification>,
    undelete_since: impl Fn(Offset, TimestampMs) -> Option<UndeletedAfter>,
) -> Result<(), AppendError> {
    let (producer_id, found) = (header.producer_id, header.base_sequence);
    let out_of_order = |expected| AppendError::OutOfOrderSequence { producer_id, found, expected };
    if let Some(verification) = verification {
        let is_first = known.is_none_or(|known| known.batches.is_empty());
        if verification.bumps_epochs && found != 0 && is_first {
            return Err(out_of_order(0));
        }
        if found > verification.sequence_min {
            return Err(out_of_order(verification.sequence_min));
        }
    }
    // It may be new, or its state may have expired: then any sequence is good.
    let expected = known.map(|known| {
        let last = known.batches.last().filter(|_| known.epoch == header.producer_epoch);
        last.map_or(0, |last| last.last_sequence.wrapping_add(1) & i32::MAX)
    });
    // While the topic was deleted, the producer may have begun again, or gone on in another topic of its name.
    let has_moved_on = |it: &Producer| {
        let last_offset = it.batches.last().map_or(it.marker_offset, |it| it.last_offset);
        undelete_since(last_offset, it.timestamp_ms).is_some_and(|it| found == 0 || it.had_successor)
    };
    expected
        .filter(|expected| *expected != found && !known.is_some_and(has_moved_on))
        .map_or(Ok(()), |expected| Err(out_of_order(expected)))
}

const SNAPSHOT_VERSION: i16 = 1;
/// Version, CRC, count.
const HEAD_SIZE: usize = 10;
const CHECKSUMMED_FROM: usize = 6;
const ENTRY_SIZE: usize = 46;

#[cfg(test)]
#[path = "producers_test.rs"]
mod tests;
