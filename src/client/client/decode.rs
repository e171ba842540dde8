//! What one fetch brought of a partition, as records. Pure.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;

use super::ConsumedRecord;
use crate::record::{self, Batch};
use crate::types::{LeaderEpoch, Offset, ProducerId};

/// Largest batch when decompressed. Brokers take no batch of more than a few MiB.
const DECOMPRESSED_MAX: usize = 256 << 20;

/// The records from `fetch_offset` on, without those of `aborted` transactions, where the next fetch begins, and the last
/// epoch.
pub(super) fn decode(
    bytes: &Bytes,
    fetch_offset: Offset,
    aborted: Vec<(ProducerId, Offset)>,
) -> Result<(Vec<ConsumedRecord>, Offset, LeaderEpoch), record::Refusal> {
    let mut decoded = Vec::new();
    let (next_offset, last_epoch) = visit_batches(bytes, fetch_offset, aborted, |batch| {
        decode_batch(bytes, batch, fetch_offset, &mut decoded)
    })?;
    Ok((decoded, next_offset, last_epoch))
}

/// Visits the batches that are neither markers nor aborted. Returns where the next fetch begins, and the last epoch.
pub(super) fn visit_batches(
    bytes: &[u8],
    fetch_offset: Offset,
    mut aborted: Vec<(ProducerId, Offset)>,
    mut visit: impl FnMut(&Batch<'_>) -> Result<(), record::Refusal>,
) -> Result<(Offset, LeaderEpoch), record::Refusal> {
    let (mut next_offset, mut last_epoch) = (fetch_offset, LeaderEpoch::NONE);
    // By first offset, the next one last.
    aborted.sort_unstable_by_key(|(_, first_offset)| Reverse(*first_offset));
    let mut aborting = BTreeSet::new();
    for batch in record::batches(bytes) {
        let batch = batch?;
        batch.check_crc()?;
        let producer_id = batch.header.producer_id;
        let begins = |(_, first): &mut (_, Offset)| *first < batch.header.next_offset();
        while let Some((aborted_id, _)) = aborted.pop_if(begins) {
            aborting.insert(aborted_id);
        }
        if batch.header.is_control() {
            // Whatever kind it is of: the next transaction of this producer has an entry of its own.
            aborting.remove(&producer_id);
        } else if !(batch.header.is_transactional() && aborting.contains(&producer_id)) {
            visit(&batch)?;
        }
        next_offset = next_offset.max(batch.header.next_offset());
        last_epoch = batch.header.leader_epoch;
    }
    Ok((next_offset, last_epoch))
}

pub(super) fn decode_batch(
    bytes: &Bytes,
    batch: &Batch<'_>,
    fetch_offset: Offset,
    decoded: &mut Vec<ConsumedRecord>,
) -> Result<(), record::Refusal> {
    // Parts of what was fetched are shared, parts of what was decompressed are copied.
    let owned = |part: &[u8]| match batch.header.is_compressed() {
        true => Bytes::copy_from_slice(part),
        false => bytes.slice_ref(part),
    };
    for record in record::records(batch, DECOMPRESSED_MAX)?.iter() {
        let record = record?;
        // The first batch may begin before what was asked for.
        if record.offset >= fetch_offset {
            decoded.push(ConsumedRecord::new(&record, owned));
        }
    }
    Ok(())
}

#[doc(hidden)]
impl ConsumedRecord {
    /// `owned` copies or shares a part of the record.
    pub fn new(record: &record::Record<'_>, owned: impl Fn(&[u8]) -> Bytes + Copy) -> Self {
        let name = |name| String::from_utf8_lossy(name).into_owned();
        let headers = record.headers.iter();
        Self {
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            key: record.key.map(owned),
            value: record.value.map(owned),
            headers: headers.map(|(n, v)| (name(n), v.map(owned))).collect(),
        }
    }

    pub fn borrowed(&self) -> record::Record<'_> {
        let headers = self.headers.iter();
        record::Record {
            offset: self.offset,
            timestamp_ms: self.timestamp_ms,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: headers.map(|(name, value)| (name.as_bytes(), value.as_deref())).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{BatchBuilder, Compression, EndMarker};

    fn batches(compression: Compression) -> Bytes {
        let mut bytes = Vec::new();
        for base_offset in [10_i64, 12] {
            let mut builder = BatchBuilder::new(compression);
            builder.push(1000, Some(b"k"), Some(b"a"), &[("h", Some(b"x")), ("n", None)]);
            builder.push(1001, None, None, &[]);
            let mut batch = builder.build();
            batch[..8].copy_from_slice(&base_offset.to_be_bytes());
            bytes.extend_from_slice(&batch);
        }
        bytes.into()
    }

    #[test]
    fn records_come_out_as_they_went_in_from_the_fetch_offset_on() {
        for compression in Compression::ALL {
            let (records, next_offset, _) =
                decode(&batches(compression), 11, Vec::new()).expect("well-formed");
            assert_eq!(next_offset, 14);
            let offsets: Vec<_> = records.iter().map(|record| record.offset).collect();
            assert_eq!(offsets, [11, 12, 13], "{compression:?}");
            assert_eq!((&records[0].key, &records[0].value), (&None, &None));
            assert_eq!(records[1].key.as_deref(), Some(&b"k"[..]));
            let headers = [("h".to_owned(), Some(Bytes::from("x"))), ("n".to_owned(), None)];
            assert_eq!(records[1].headers, headers);
            assert_eq!(records[2].timestamp_ms, 1001);
        }
    }

    #[test]
    fn damaged_batches_are_refused() {
        let mut damaged = batches(Compression::None).to_vec();
        let last = damaged.len() - 1;
        damaged[last] ^= 1;
        assert!(decode(&damaged.into(), 10, Vec::new()).is_err());
        assert!(decode(&batches(Compression::None).slice(..80), 10, Vec::new()).is_err());
    }

    #[test]
    fn records_of_aborted_transactions_are_left_out() {
        let mut log = Vec::new();
        let mut append = |mut batch: Vec<u8>| {
            let offset = i64::try_from(log.len()).expect("small");
            batch[..8].copy_from_slice(&offset.to_be_bytes());
            log.push(batch);
        };
        let of = |producer_id, value: &str| {
            let mut builder = BatchBuilder::new(Compression::None);
            builder.set_producer(producer_id, 0, 0);
            builder.set_transactional(false);
            builder.push(1000, None, Some(value.as_bytes()), &[]);
            builder.build()
        };
        let end = |producer_id, commits| {
            EndMarker { commits, coordinator_epoch: 0 }.batch(producer_id, 0, 1000)
        };
        append(of(1, "aborted"));
        append(of(2, "committed"));
        append(end(1, false));
        append(of(1, "the next one"));
        append(end(2, true));
        append(end(1, true));
        append(of(1, "aborted as well"));
        append(end(1, false));
        let decoded = decode(&log.concat().into(), 0, vec![(1, 6), (1, 0)]).expect("well-formed");
        let values: Vec<_> = decoded.0.iter().map(|record| record.value.as_deref()).collect();
        assert_eq!(values, [Some(&b"committed"[..]), Some(b"the next one")]);
        assert_eq!(decoded.1, 8);
    }
}
