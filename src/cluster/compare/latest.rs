//! Computes the state that a `read_committed` consumer would build from one replica of a compacted partition. Does no I/O.
//!
//! Replicas compact at different times, so their records differ. The latest committed value of each key must still agree,
//! and so must the open transactions.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::record::{DECOMPRESSED_SIZE_MAX, Refusal, batches, end_marker, records};
use crate::types::xxh3::xxh3_64;
use crate::types::{Offset, ProducerId};

/// Two parts of a message about a difference: what is true of a record, and on which replica ("here" or "there").
pub(crate) type Reason = (&'static str, &'static str);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Entry {
    Value(Offset),
    OpenTransaction(Offset),
    /// The key has a tombstone, or the transaction has a marker, at this offset.
    Ended(Offset),
    /// The key or transaction changed above the offset range that all replicas have, so it is not compared.
    Unsettled,
}

impl Entry {
    fn offset(self) -> Offset {
        match self {
            Self::Value(at) | Self::OpenTransaction(at) | Self::Ended(at) => at,
            Self::Unsettled => Offset::MAX,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Latest {
    /// The latest entry of each record key and of each producer's transaction, by the hash of the key or producer id.
    entries: BTreeMap<u64, Entry>,
    entries_max: usize,
    /// The range of record key and producer id hashes that this pass over the replica tracks. It shrinks to keep the
    /// number of entries within `entries_max`; the hashes above it need another pass.
    pub(crate) hashes: RangeInclusive<u64>,
    uncommitted: BTreeMap<ProducerId, Vec<(u64, Entry)>>,
    /// The highest log start offset seen while reading the replica.
    pub(crate) start_offset: Offset,
    end_offset: Offset,
}

impl Latest {
    pub(crate) fn new(hashes: RangeInclusive<u64>, entries_max: usize, end_offset: Offset) -> Self {
        let (entries, uncommitted) = Default::default();
        Self { entries, entries_max, hashes, uncommitted, start_offset: 0, end_offset }
    }

    /// Updates the latest value of each key from the replica's next batches. Batches past the compared range (from
    /// `end_offset` on) count too, because compaction may have removed earlier records in their favour.
    pub(crate) fn read(&mut self, bytes: &[u8]) -> Result<(), Refusal> {
        for batch in batches(bytes) {
            let batch = batch?;
            let (header, producer) = (&batch.header, batch.header.producer_id);
            let transaction = xxh3_64_with_seed(&producer.to_be_bytes(), 1);
            if let Some(marker) = end_marker(&batch)? {
                let ended = self.uncommitted.remove(&producer).filter(|_| marker.commits);
                for (key, entry) in ended.unwrap_or_default() {
                    self.set(key, entry, header.base_offset);
                }
                self.set(transaction, Entry::Ended(header.base_offset), header.base_offset);
            }
            if header.is_control() {
                continue;
            }
            for record in records(&batch, DECOMPRESSED_SIZE_MAX)?.iter() {
                let record = record?;
                let (at, Some(key)) = (record.offset, record.key.map(xxh3_64)) else { continue };
                let entry = record.value.map_or(Entry::Ended(at), |_| Entry::Value(at));
                if !header.is_transactional() {
                    self.set(key, entry, at);
                    continue;
                }
                self.set(transaction, Entry::OpenTransaction(at), at);
                if self.hashes.contains(&key) {
                    self.uncommitted.entry(producer).or_default().push((key, entry));
                }
            }
        }
        Ok(())
    }

    fn set(&mut self, hash: u64, entry: Entry, decided_at: Offset) {
        if !self.hashes.contains(&hash) {
            return;
        }
        let entry = if decided_at < self.end_offset { entry } else { Entry::Unsettled };
        let latest = self.entries.entry(hash).or_insert(entry);
        // Compaction goes by the order of offsets, not by that of commits.
        if latest.offset() < entry.offset() {
            *latest = entry;
        }
        if self.entries.len() > self.entries_max
            && let Some((last, _)) = self.entries.pop_last()
        {
            self.hashes = *self.hashes.start()..=last - 1;
        }
    }

    /// The latest values and open transactions that only one of the two replicas has, by offset.
    pub(crate) fn differences(&self, other: &Self) -> BTreeMap<Offset, Reason> {
        self.only(other, "here").chain(other.only(self, "there")).collect()
    }

    fn only(&self, other: &Self, side: &'static str) -> impl Iterator<Item = (Offset, Reason)> {
        let start = self.start_offset.max(other.start_offset);
        self.entries.range(other.hashes.clone()).filter_map(move |(hash, entry)| {
            let (offset, what) = match *entry {
                Entry::Value(at) => (at, "it is the latest value of its key"),
                Entry::OpenTransaction(at) => (at, "its transaction is open"),
                Entry::Ended(_) | Entry::Unsettled => return None,
            };
            let agrees = |it: &Entry| it == entry || *it == Entry::Unsettled;
            let differs = offset >= start && !other.entries.get(hash).is_some_and(agrees);
            differs.then_some((offset, (what, side)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{BatchBuilder, Compression, EndMarker, assign_offset};
    use crate::types::LeaderEpoch;

    /// Reads a test log into `latest`. `log` has one word per offset: a key, `-key` for its tombstone, `+key` in a
    /// transaction, `commit`, `abort`, or `.` for no record.
    fn latest(log: &str, mut latest: Latest) -> Latest {
        for (offset, word) in (0..).zip(log.split(' ')).filter(|(_, word)| *word != ".") {
            let mut builder = BatchBuilder::new(Compression::None);
            if word.starts_with('+') {
                builder.set_producer(7, 0, 0);
                builder.set_transactional(false);
            }
            let value = (!word.starts_with('-')).then_some(&b"value"[..]);
            builder.push(0, Some(word.trim_start_matches(['+', '-']).as_bytes()), value, &[]);
            let marker = EndMarker { commits: word == "commit", coordinator_epoch: 0 };
            let mut batch = if word.len() > 2 { marker.batch(7, 0, 0) } else { builder.build() };
            assign_offset(&mut batch, offset, LeaderEpoch(0));
            latest.read(&batch).unwrap();
        }
        latest
    }

    #[test]
    fn only_what_compaction_cannot_explain_is_a_difference() {
        for (one, other, expected) in [
            ("a a b -b", ". a . .", &[][..]),
            ("a +a abort b", "a . . b", &[]),
            ("+a a commit b", ". a . b", &[]),
            // Offset 4 is above the common range.
            ("a b c d", ". b c d a", &[]),
            ("a b c +a", ". b c +a commit", &[]),
            ("a b c +a", "a b c . abort", &[]),
            ("a . b c", ". . b c", &[0]),
            ("a . b c", "a -a b c", &[0]),
            ("a a b c", "a . b c", &[0, 1]),
            ("+a . +b commit", ". . +b commit", &[0]),
            ("+a . a b", ". . a b", &[0]),
        ] {
            let [here, there] = [one, other].map(|it| latest(it, Latest::new(0..=u64::MAX, 9, 4)));
            for found in [here.differences(&there), there.differences(&here)] {
                assert_eq!(found.into_keys().collect::<Vec<_>>(), expected, "{one} | {other}");
            }
        }
    }

    #[test]
    fn passes_of_bounded_size_cover_every_key() {
        let (mut next, mut found) = (Some(0), BTreeMap::new());
        while let Some(from) = next {
            let here = latest("a b c . e f g", Latest::new(from..=u64::MAX, 2, 7));
            let there = latest("a . c d e f .", Latest::new(here.hashes.clone(), 2, 7));
            assert!(here.entries.len() <= 2 && there.entries.len() <= 2);
            found.extend(here.differences(&there));
            next = there.hashes.end().checked_add(1);
        }
        assert_eq!(found.into_keys().collect::<Vec<_>>(), [1, 3, 6]);
    }
}
