//! What a log knows of its transactions beside their producers: which are unstable, which were aborted, and which may
//! begin (replication.md 3.7, 5.3). Pure.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU64;

use super::index::Entry;
use crate::record::EndMarker;
use crate::types::{Offset, ProducerId, TimestampMs};

/// A transaction that was aborted by the marker at `last_offset`: an entry of a `.txnindex` file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Aborted {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    pub last_offset: Offset,
    /// Where the first transaction of another producer began that had no marker then; else, after the marker. Whatever is
    /// aborted later begins there at the earliest.
    pub last_stable_offset: Offset,
}

impl Entry for Aborted {
    const SIZE: usize = 34;

    fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&[0; 2]);
        let fields =
            [self.producer_id, self.first_offset, self.last_offset, self.last_stable_offset];
        fields.iter().for_each(|field| out.extend_from_slice(&field.to_be_bytes()));
    }

    fn decode(bytes: &[u8]) -> Self {
        let field = |at: usize| {
            i64::from_be_bytes(bytes[at..at + 8].try_into().expect("an entry has its size"))
        };
        Self {
            producer_id: field(2),
            first_offset: field(10),
            last_offset: field(18),
            last_stable_offset: field(26),
        }
    }
}

/// A transaction that has got its marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ended {
    pub(super) first_offset: Offset,
    pub(super) marker_offset: Offset,
    pub(super) aborted: Option<Aborted>,
}

/// What readers of committed records must not pass: transactions without a marker, or with one that may yet be lost.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Unstable {
    /// Where the first one without a marker begins.
    pub(super) first_open: Option<Offset>,
    /// Marker and first offset of the others, in the order of the markers.
    ended: VecDeque<(Offset, Offset)>,
}

impl Unstable {
    pub(super) fn on_ended(&mut self, ended: &Ended) {
        self.ended.push_back((ended.marker_offset, ended.first_offset));
    }

    /// Where the first of them begins. Markers below `high_watermark` stay for good.
    pub(super) fn first(&mut self, high_watermark: Offset) -> Option<Offset> {
        while self.ended.pop_front_if(|(marker, _)| *marker < high_watermark).is_some() {}
        self.ended.iter().map(|(_, first)| *first).chain(self.first_open).min()
    }
}

/// The marker that the coordinator of a transaction wants written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionMarker {
    pub producer_id: ProducerId,
    pub producer_epoch: i16,
    pub end: EndMarker,
    /// The epoch is one more than that of the transaction, as from `transaction.version` 2 on (KIP-890, KIP-1228).
    pub is_epoch_bumped: bool,
}

/// Says that the producer was free to begin a transaction when its coordinator was asked about it (KIP-890). Of one
/// producer, another one is given once the transaction has begun, or ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct VerificationGuard(NonZeroU64);

/// Who wrote a batch, as far as it matters before it is in the log.
#[derive(Debug, Clone, Copy, Default)]
pub struct Admission {
    /// A coordinator of this node: it numbers no batches.
    pub by_coordinator: bool,
    /// For the first batch of a transaction: what `begin_verification` gave before the coordinator confirmed that the
    /// partition takes part.
    pub guard: Option<VerificationGuard>,
}

/// Of a producer that may begin a transaction, from the question to its coordinator to its first batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Verification {
    guard: VerificationGuard,
    epoch: i16,
    /// No batch before this one may be left out.
    pub(super) sequence_min: i32,
    /// Each of its transactions has an epoch of its own.
    pub(super) bumps_epochs: bool,
    begun_ms: TimestampMs,
}

impl Verification {
    pub(super) fn is_passed(&self, guard: Option<VerificationGuard>) -> bool {
        guard == Some(self.guard)
    }
}

/// Longer than any producer waits for its coordinator.
const VERIFICATION_MAX_MS: i64 = 24 * 3_600_000;

/// Questions that are remembered. Far fewer producers begin a transaction in one partition at the same time.
const VERIFICATIONS_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Verifications {
    by_id: BTreeMap<ProducerId, Verification>,
    /// Oldest first: guards are numbers that grow.
    by_age: BTreeMap<VerificationGuard, ProducerId>,
    given: u64,
    /// Some were begun since [`Verifications::forget_sequences`].
    has_sequences: bool,
}

impl Verifications {
    pub(super) fn get(&self, producer_id: ProducerId) -> Option<&Verification> {
        self.by_id.get(&producer_id)
    }

    /// Of a batch with this `sequence`, -1 for none.
    pub(super) fn begin(
        &mut self,
        (producer_id, epoch): (ProducerId, i16),
        sequence: i32,
        bumps_epochs: bool,
        now_ms: TimestampMs,
    ) -> VerificationGuard {
        self.make_room(now_ms);
        self.has_sequences = true;
        let (given, by_age) = (&mut self.given, &mut self.by_age);
        let verification = self.by_id.entry(producer_id).or_insert_with(|| {
            *given += 1;
            let guard = VerificationGuard(NonZeroU64::new(*given).expect("just counted up"));
            by_age.insert(guard, producer_id);
            Verification { guard, epoch, sequence_min: sequence, bumps_epochs, begun_ms: now_ms }
        });
        if epoch > verification.epoch {
            (verification.epoch, verification.sequence_min) = (epoch, sequence);
        } else if epoch == verification.epoch {
            verification.sequence_min = sequence.min(verification.sequence_min);
        }
        verification.guard
    }

    /// When another broker has led. It may have taken the awaited batches, and deleted them before they were copied here.
    pub(super) fn forget_sequences(&mut self) {
        if std::mem::take(&mut self.has_sequences) {
            self.by_id.values_mut().for_each(|it| it.sequence_min = i32::MAX);
        }
    }

    /// Forgets who is late, and the first of too many: a producer whose coordinator refuses it may never come back.
    fn make_room(&mut self, now_ms: TimestampMs) {
        let is_late = |it: &Verification| now_ms.saturating_sub(it.begun_ms) >= VERIFICATION_MAX_MS;
        while let Some((_, &oldest)) = self.by_age.first_key_value()
            && (self.by_id.len() >= VERIFICATIONS_MAX || is_late(&self.by_id[&oldest]))
        {
            self.end(oldest);
        }
    }

    /// Its transaction has begun, or ended.
    pub(super) fn end(&mut self, producer_id: ProducerId) {
        if let Some(verification) = self.by_id.remove(&producer_id) {
            self.by_age.remove(&verification.guard);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whoever is refused by its coordinator may never come back, and another producer comes instead.
    #[test]
    fn questions_that_come_to_nothing_do_not_pile_up() {
        let mut verifications = Verifications::default();
        let max = ProducerId::try_from(VERIFICATIONS_MAX).expect("small");
        for id in 0..max + 5 {
            verifications.begin((id, 0), 0, false, 0);
        }
        assert_eq!(verifications.by_id.len(), VERIFICATIONS_MAX);
        assert!(verifications.get(4).is_none() && verifications.get(5).is_some());
        verifications.begin((7, 0), 0, false, VERIFICATION_MAX_MS);
        assert_eq!(verifications.by_id.len(), 1, "the others are too old");
        verifications.end(7);
        assert!(verifications.get(7).is_none());
    }
}
