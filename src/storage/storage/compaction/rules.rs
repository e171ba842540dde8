//! What stays of a batch (replication.md 3.9).
//!
//! A record stays when it lies beyond the range of the pass, or is the last one of its key there; a tombstone only until
//! the delete horizon of its batch. Records of aborted transactions go at once, a marker when nothing of its
//! transaction is left and its horizon has passed. The first batch of a leader epoch stays, if need be without records:
//! whoever copies the log learns its epochs from the batches, and tells returning replicas where they end. Every batch
//! of the log is shown in order, because some of this is known from those before it.
//!
//! A batch that loses a tombstone or marker keeps its delete horizon, and no other batch without one does. A follower
//! that is sent such a *trace* knows that it may have missed something. It must get the trace before any later record, because
//! its next leader may have none; so only adjacent traces are merged.

use std::collections::{BTreeMap, BTreeSet};

use super::offset_map::OffsetMap;
use super::transactions::Outcomes;
use crate::record::{
    Batch, BatchHeader, DECOMPRESSED_SIZE_MAX, Refusal, Selection, end_marker, select,
    with_horizon_only, without_records,
};
use crate::types::{LeaderEpoch, Offset, ProducerId, TimestampMs};

/// The newest batch of a producer that has a sequence, and its epoch.
pub(in super::super) type LastBatches = BTreeMap<ProducerId, (i16, Option<Offset>)>;

#[derive(Debug)]
pub(super) struct Rules {
    pub(super) map: OffsetMap,
    pub(super) outcomes: Outcomes,
    /// Batches from here on stay as they are.
    pub(super) clean_end: Offset,
    pub(super) now_ms: TimestampMs,
    pub(super) delete_retention_ms: TimestampMs,
    pub(super) last_batches: LastBatches,
    /// Tombstones and markers from here on stay, whatever their horizon: a follower has not copied them.
    pub(super) copied_end: Offset,
    /// False for the local part of a tiered log: the time of a tombstone runs once the bucket is clean.
    pub(super) sets_horizons: bool,
    /// Of the batch before.
    pub(super) leader_epoch: LeaderEpoch,
    /// Producers whose transaction, the one under way in the order of the log, has batches.
    with_batches: BTreeSet<ProducerId>,
    /// Abort markers of transactions that had batches.
    pub(super) needed_aborts: BTreeSet<Offset>,
    pub(super) seen: Seen,
}

/// What was come across.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Seen {
    /// The earliest delete horizon of a batch that stayed.
    pub(super) next_horizon_ms: Option<TimestampMs>,
    /// The end of the last tombstone or marker that stayed only for a follower.
    pub(super) held_end: Option<Offset>,
    /// Records that have no key and so cannot stay.
    pub(super) without_key: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Keep,
    Drop,
    Replace(Vec<u8>),
    /// Only a trace is left of it, which a trace right after it makes unnecessary.
    Trace(Vec<u8>),
}

impl Rules {
    pub(super) fn new(map: OffsetMap, clean_end: Offset, now_ms: TimestampMs) -> Self {
        Self {
            map,
            outcomes: Outcomes::default(),
            clean_end,
            now_ms,
            delete_retention_ms: 0,
            last_batches: LastBatches::new(),
            copied_end: Offset::MAX,
            sets_horizons: true,
            leader_epoch: LeaderEpoch::NONE,
            with_batches: BTreeSet::new(),
            needed_aborts: BTreeSet::new(),
            seen: Seen::default(),
        }
    }

    /// With `holds_end`, the batch shows where its segment ends, and stays at least without records.
    pub(super) fn judge(&mut self, batch: &Batch<'_>, holds_end: bool) -> Result<Fate, Refusal> {
        let header = &batch.header;
        if header.base_offset >= self.clean_end {
            return Ok(Fate::Keep);
        }
        let before = std::mem::replace(&mut self.leader_epoch, header.leader_epoch);
        let fate = if header.is_control() {
            self.judge_marker(batch)?
        } else {
            self.judge_records(batch)?
        };
        let emptied = match fate {
            Fate::Drop => without_records,
            Fate::Trace(_) => with_horizon_only,
            Fate::Keep | Fate::Replace(_) => return Ok(fate),
        };
        let left = if holds_end || self.is_last_of_producer(header) {
            emptied(header)
        } else if header.leader_epoch != before {
            // Only the epoch counts. With its producer, it would keep the marker of its transaction, too.
            emptied(&header.without_producer())
        } else {
            return Ok(fate);
        };
        Ok(if left == batch.bytes { Fate::Keep } else { Fate::Replace(left) })
    }

    fn judge_marker(&mut self, batch: &Batch<'_>) -> Result<Fate, Refusal> {
        let header = &batch.header;
        if header.record_count == 0 {
            return Ok(if header.has_delete_horizon() { trace_of(header) } else { Fate::Drop });
        }
        let Some(marker) = end_marker(batch)? else {
            return Ok(Fate::Keep);
        };
        let is_needed = self.with_batches.remove(&header.producer_id);
        let fate = if is_needed {
            if !marker.commits {
                self.needed_aborts.insert(header.base_offset);
            }
            Fate::Keep
        } else if !header.has_delete_horizon() && !self.sets_horizons {
            Fate::Keep
        } else if !header.has_delete_horizon() {
            Fate::Replace(self.with_horizon(&select(batch, DECOMPRESSED_SIZE_MAX, |_| true)?))
        } else if self.is_past_horizon(header) {
            trace_of(header)
        } else {
            self.wait_for_horizon(header);
            Fate::Keep
        };
        Ok(fate)
    }

    fn judge_records(&mut self, batch: &Batch<'_>) -> Result<Fate, Refusal> {
        let header = &batch.header;
        if header.is_transactional() {
            self.with_batches.insert(header.producer_id);
            if self.outcomes.is_aborted(header.producer_id, header.base_offset) {
                return Ok(Fate::Drop);
            }
        }
        let tombstones_go = self.is_past_horizon(header);
        let (mut tombstones, mut without_key) = (0, 0);
        let (mut had_tombstone, mut loses_tombstone) = (false, false);
        let selection = select(batch, DECOMPRESSED_SIZE_MAX, |record| {
            let Some(key) = record.key else {
                without_key += 1;
                return false;
            };
            let is_last = self.map.get(key).is_none_or(|last| record.offset >= last);
            let stays = is_last && (record.has_value || !tombstones_go);
            had_tombstone |= !record.has_value;
            loses_tombstone |= is_last && !stays;
            tombstones += usize::from(stays && !record.has_value);
            stays
        })?;
        self.seen.without_key += without_key;
        let is_trace = header.has_delete_horizon() && (loses_tombstone || !had_tombstone);
        if selection.is_empty() {
            return Ok(if is_trace { trace_of(header) } else { Fate::Drop });
        }
        match (tombstones > 0, header.has_delete_horizon()) {
            (true, false) if !self.sets_horizons => {}
            (true, false) => return Ok(Fate::Replace(self.with_horizon(&selection))),
            (true, true) => self.wait_for_horizon(header),
            // Later records replace its tombstones.
            (false, true) if !is_trace => {
                return Ok(Fate::Replace(selection.encode_without_horizon()));
            }
            (false, _) => {}
        }
        if selection.is_whole() {
            return Ok(Fate::Keep);
        }
        Ok(Fate::Replace(selection.encode(None)))
    }

    fn with_horizon(&mut self, selection: &Selection<'_>) -> Vec<u8> {
        let horizon_ms = self.now_ms.saturating_add(self.delete_retention_ms);
        self.wait_for(horizon_ms);
        selection.encode(Some(horizon_ms))
    }

    /// Whether the tombstones or the marker of the batch may go.
    fn is_past_horizon(&self, header: &BatchHeader) -> bool {
        header.has_delete_horizon()
            && header.base_timestamp_ms <= self.now_ms
            && header.next_offset() <= self.copied_end
    }

    fn wait_for_horizon(&mut self, header: &BatchHeader) {
        if header.base_timestamp_ms <= self.now_ms {
            self.seen.held_end = Some(header.next_offset());
        } else {
            self.wait_for(header.base_timestamp_ms);
        }
    }

    fn wait_for(&mut self, horizon_ms: TimestampMs) {
        let next = self.seen.next_horizon_ms.get_or_insert(horizon_ms);
        *next = horizon_ms.min(*next);
    }

    /// Its sequence, or at least its epoch, must not be forgotten.
    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        self.last_batches.get(&header.producer_id).is_some_and(|(epoch, last)| match last {
            Some(last) => *last == header.last_offset(),
            None => header.is_control() && header.producer_epoch == *epoch,
        })
    }
}

fn trace_of(header: &BatchHeader) -> Fate {
    Fate::Trace(with_horizon_only(&header.without_producer()))
}
