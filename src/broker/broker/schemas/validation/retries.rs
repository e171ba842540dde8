//! Keeps the batches of a new idempotent producer in order when schema validation tells it to retry one. The log cannot do
//! that, because it lets an unknown producer start at any sequence.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::record::BatchHeader;
use crate::types::{ProducerId, TopicIdPartition, time};

/// How long the retry of a refused batch is awaited. After that, the producer is assumed to have given the batch up.
const LIFETIME: Duration = Duration::from_secs(10);
const PRODUCERS_MAX: usize = 10_000;

/// A partition, a producer id and the producer's epoch.
type Producer = (TopicIdPartition, ProducerId, i16);

#[derive(Debug, Clone, Copy)]
pub(super) struct Sequence(Producer, i32);

impl Sequence {
    pub(super) fn of(partition: TopicIdPartition, batch: &[u8]) -> Option<Self> {
        let header = BatchHeader::parse(batch).ok().filter(|it| it.producer_id >= 0)?;
        Some(Self((partition, header.producer_id, header.producer_epoch), header.base_sequence))
    }

    pub(super) fn producer_id(self) -> ProducerId {
        self.0.1
    }
}

#[derive(Debug, Default)]
pub(in crate::broker::schemas) struct Retries(Mutex<BTreeMap<Producer, (i32, Instant)>>);

impl Retries {
    pub(super) fn expect(&self, Sequence(producer, number): Sequence) {
        let (mut expected, now) = (self.0.lock(), time::now());
        expected.retain(|_, (_, expires)| now < *expires);
        if expected.len() < PRODUCERS_MAX {
            expected.insert(producer, (number, now + LIFETIME));
        }
    }

    pub(super) fn forget(&self, Sequence(producer, _): Sequence) {
        self.0.lock().remove(&producer);
    }

    /// Returns true if this batch would overtake an earlier batch of its producer whose retry is awaited.
    pub(super) fn holds_back(&self, Sequence(producer, number): Sequence) -> bool {
        let mut expected = self.0.lock();
        let overtakes = expected
            .get(&producer)
            .is_some_and(|(first, expires)| number > *first && time::now() < *expires);
        if !overtakes {
            expected.remove(&producer);
        }
        overtakes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

    #[test]
    fn later_batches_of_the_same_epoch_wait_for_the_retry() {
        let partition = TopicIdPartition { topic_id: Uuid::ZERO, partition: 0 };
        let retries = Retries::default();
        retries.expect(Sequence((partition, 1, 0), 0));
        let held = [(0, 5), (1, 5), (0, 9), (0, 0), (0, 5)]
            .map(|(epoch, number)| retries.holds_back(Sequence((partition, 1, epoch), number)));
        assert_eq!(held, [true, false, true, false, false]);
    }
}
