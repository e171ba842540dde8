//! Generates keys and values. Values are slices of a pool that is filled once.

use bytes::Bytes;
use clap::ValueEnum;
use serde::Serialize;

use super::plan::Producers;
use crate::types::random::Seeded;

const POOL_SIZE_MIN: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Content {
    /// Random capital letters, as in kafka-producer-perf-test
    Letters,
    /// Random bytes, which do not compress
    Random,
    /// Zero bytes, which compress to almost nothing
    Zeros,
    /// JSON-like text, which compresses as application events do
    Events,
}

/// The header at the start of each record value in an end-to-end run, which identifies the record
/// and when it was due.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    /// A random id that distinguishes this run's records from all others.
    pub(super) run: u64,
    pub(super) producer: u16,
    /// The record's sequence number within its producer. It is stored in 48 bits.
    pub(super) sequence: u64,
    /// The record's scheduled send time, in nanoseconds since the start of the run.
    pub(super) due_ns: u64,
}

impl Stamp {
    pub(super) const SIZE: usize = 24;

    /// A copy of `value`, which has at least [`Stamp::SIZE`] bytes, that begins with this stamp.
    pub(super) fn apply(self, value: &[u8]) -> Bytes {
        let words = [self.run, u64::from(self.producer) << 48 | self.sequence, self.due_ns];
        [words.map(u64::to_be_bytes).as_flattened(), &value[Self::SIZE..]].concat().into()
    }

    pub(super) fn read(value: &[u8]) -> Option<Self> {
        let word = |at: usize| Some(u64::from_be_bytes(*value.get(at..)?.first_chunk()?));
        let (run, origin, due_ns) = (word(0)?, word(8)?, word(16)?);
        let producer = u16::try_from(origin >> 48).ok()?;
        Some(Self { run, producer, sequence: origin & ((1 << 48) - 1), due_ns })
    }
}

#[derive(Debug)]
pub(super) struct Payload {
    pool: Bytes,
    position: usize,
    record_size: usize,
    keys: Option<u64>,
    random: Seeded,
}

impl Payload {
    pub(super) fn new(settings: &Producers, seed: u64) -> Self {
        let record_size = settings.record_size as usize;
        let mut random = Seeded(seed);
        // Larger than a batch, so that a codec finds no repeated values.
        let size = POOL_SIZE_MIN.max(settings.batch_size as usize) + record_size;
        let bytes = std::iter::repeat_with(|| random.number().to_le_bytes()).flatten().take(size);
        let pool: Vec<u8> = match settings.payload {
            Content::Letters => bytes.map(|byte| b'A' + byte % 26).collect(),
            Content::Random => bytes.collect(),
            Content::Zeros => vec![0; size],
            Content::Events => events(seed, size),
        };
        Self { pool: pool.into(), position: 0, record_size, keys: settings.keys, random }
    }

    pub(super) fn value(&mut self) -> Bytes {
        if self.position + self.record_size > self.pool.len() {
            self.position = 0;
        }
        let start = self.position;
        self.position += self.record_size;
        self.pool.slice(start..self.position)
    }

    pub(super) fn key(&mut self) -> Option<Bytes> {
        self.keys.map(|keys| (self.random.number() % keys).to_string().into())
    }
}

fn events(seed: u64, size: usize) -> Vec<u8> {
    let (mut random, mut text) = (Seeded(seed), Vec::new());
    while text.len() < size {
        let (user, item) = (random.below(1_000_000), random.below(10_000));
        let event = format!("\"user\":{user},\"action\":\"view\",\"page\":\"/item/{item}\"");
        text.push(b'{');
        text.extend_from_slice(event.as_bytes());
        text.push(b'}');
    }
    text.truncate(size);
    text
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn events_are_text_of_the_requested_size() {
        let text = String::from_utf8(events(1, 1000)).unwrap();
        assert_eq!(text.len(), 1000);
        assert!(text.matches("action").count() > 10);
        assert_ne!(events(1, 1000), events(2, 1000));
    }

    #[test]
    fn a_stamp_replaces_the_beginning_of_a_value() {
        let stamp = Stamp { run: u64::MAX, producer: 255, sequence: 1 << 47, due_ns: 9 };
        let value = stamp.apply(&[7; 30]);
        assert_eq!((Stamp::read(&value), &value[Stamp::SIZE..]), (Some(stamp), &[7; 6][..]));
        assert_eq!(Stamp::read(&value[..Stamp::SIZE - 1]), None);
    }

    #[test]
    fn values_keep_their_size_when_the_pool_wraps() {
        let settings = Producers {
            count: 1,
            rate: None,
            record_size: 70_000,
            payload: Content::Letters,
            keys: Some(3),
            acks: String::new(),
            compression: String::new(),
            linger_ms: 0,
            batch_size: 0,
            sync: false,
            transaction_records: None,
        };
        let mut payload = Payload::new(&settings, 1);
        assert!(payload.value().iter().all(u8::is_ascii_uppercase));
        assert_ne!(payload.value(), payload.value());
        assert!((0..100).all(|_| payload.value().len() == 70_000));
        let keys: BTreeSet<_> = (0..100).filter_map(|_| payload.key()).collect();
        assert_eq!(keys, ["0", "1", "2"].map(Bytes::from).into());
    }
}
