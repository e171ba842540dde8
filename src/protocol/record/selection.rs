//! Leaving records out of a batch, as compaction does (kafka-protocol.md 3.1; replication.md 3.9).
//!
//! What stays keeps its offset, and the batch its first and last offset, sequences and leader epoch: so a batch may have
//! gaps inside, end before its last offset, or have no record at all. Records are copied as bytes; only a delete horizon,
//! which takes the place of the base timestamp, changes their timestamp deltas.

use std::borrow::Cow;
use std::ops::Range;

use super::batch::{CODEC_MASK, DELETE_HORIZON};
use super::decode::decompress;
use super::records::{next_bytes, next_head};
use super::{
    Batch, BatchBuilder, BatchHeader, Compression, DECOMPRESSED_SIZE_MAX, HEADER_SIZE, Refusal,
    varint,
};
use crate::types::{LeaderEpoch, Offset, TimestampMs};

/// Well within the offsets that one segment can index.
const GAP_DELTA_MAX: i32 = 1 << 30;

/// What decides whether a record stays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyedRecord<'a> {
    pub offset: Offset,
    pub key: Option<&'a [u8]>,
    /// Otherwise it is a tombstone: it deletes its key.
    pub has_value: bool,
}

/// The records of a batch that stay.
#[derive(Debug)]
pub struct Selection<'a> {
    header: BatchHeader,
    /// Of all records, decompressed.
    body: Cow<'a, [u8]>,
    /// Where those that stay lie, neighbours together.
    kept: Vec<Range<usize>>,
    kept_count: i32,
    max_timestamp_ms: TimestampMs,
}

/// Asks about each record of `batch`, which is not decompressed to more than `size_max` bytes. Whatever is malformed is
/// refused.
pub fn select<'a>(
    batch: &Batch<'a>,
    size_max: usize,
    mut keep: impl FnMut(&KeyedRecord<'_>) -> bool,
) -> Result<Selection<'a>, Refusal> {
    let header = batch.header;
    let body = decompress(header.codec(), batch.body(), size_max)?;
    let mut kept: Vec<Range<usize>> = Vec::new();
    let mut kept_count = 0;
    let mut max_timestamp_ms = -1;
    let mut rest = body.as_ref();
    for _ in 0..header.record_count {
        let start = body.len() - rest.len();
        let head = next_head(&mut rest)?;
        let end = body.len() - rest.len();
        let mut fields = head.rest;
        let key = next_bytes(&mut fields)?;
        let has_value = next_bytes(&mut fields)?.is_some();
        let offset = header.offset_of(head.offset_delta);
        if !keep(&KeyedRecord { offset, key, has_value }) {
            continue;
        }
        kept_count += 1;
        let timestamp_ms = header.base_timestamp_ms.wrapping_add(head.timestamp_delta);
        max_timestamp_ms = max_timestamp_ms.max(timestamp_ms);
        match kept.last_mut().filter(|last| last.end == start) {
            Some(last) => last.end = end,
            None => kept.push(start..end),
        }
    }
    if header.is_log_append_time() {
        max_timestamp_ms = header.max_timestamp_ms;
    }
    Ok(Selection { header, body, kept, kept_count, max_timestamp_ms })
}

impl Selection<'_> {
    pub fn is_empty(&self) -> bool {
        self.kept_count == 0
    }

    /// Whether every record stays.
    pub fn is_whole(&self) -> bool {
        self.kept_count == self.header.record_count
    }

    /// The batch with the records that stay, in its own codec. With `delete_horizon_ms`, that is when its tombstones, or
    /// its marker, may go.
    pub fn encode(&self, delete_horizon_ms: Option<TimestampMs>) -> Vec<u8> {
        let flag = if delete_horizon_ms.is_some() { DELETE_HORIZON } else { 0 };
        self.encode_as(self.header.attributes | flag, delete_horizon_ms)
    }

    /// The same without the delete horizon that the batch has.
    pub fn encode_without_horizon(&self) -> Vec<u8> {
        self.encode_as(self.header.attributes & !DELETE_HORIZON, Some(self.max_timestamp_ms))
    }

    fn encode_as(&self, attributes: i16, base_timestamp_ms: Option<TimestampMs>) -> Vec<u8> {
        let mut records = Vec::with_capacity(self.kept.iter().map(Range::len).sum());
        for range in &self.kept {
            match base_timestamp_ms {
                None => records.extend_from_slice(&self.body[range.clone()]),
                Some(base_ms) => {
                    let moved = self.header.base_timestamp_ms.wrapping_sub(base_ms);
                    move_deltas(&self.body[range.clone()], moved, 0, &mut records);
                }
            }
        }
        let mut header = self.header;
        header.record_count = self.kept_count;
        header.max_timestamp_ms = self.max_timestamp_ms;
        header.attributes = attributes;
        header.base_timestamp_ms = base_timestamp_ms.unwrap_or(header.base_timestamp_ms);
        let mut batch = vec![0; HEADER_SIZE];
        let codec = Compression::from_codec(header.codec()).expect("it was decompressed");
        codec.compress(&records, &mut batch);
        header.write(&mut batch);
        batch
    }
}

/// The part of `batch` from `offset` on, which lies inside it. Records keep their offsets and sequence numbers.
pub fn without_head(
    batch: &Batch<'_>,
    offset: Offset,
    size_max: usize,
) -> Result<Vec<u8>, Refusal> {
    let (old, mut rest) = (batch.header, select(batch, size_max, |it| it.offset >= offset)?);
    let cut =
        i32::try_from(offset - old.base_offset).map_err(|_| Refusal::Corrupt("offset delta"))?;
    let base_sequence = BatchHeader { last_offset_delta: cut, ..old }.last_sequence();
    rest.header = BatchHeader {
        base_offset: offset,
        last_offset_delta: old.last_offset_delta - cut,
        base_sequence,
        ..old
    };
    let mut records = Vec::new();
    for range in rest.kept.drain(..) {
        move_deltas(&rest.body[range], 0, cut, &mut records);
    }
    rest.kept.push(0..records.len());
    rest.body = records.into();
    Ok(if rest.is_empty() { without_records(&rest.header) } else { rest.encode(None) })
}

/// Adds `moved` to the timestamp delta of each record, and takes `cut` from its offset delta.
fn move_deltas(mut records: &[u8], moved: i64, cut: i32, out: &mut Vec<u8>) {
    const PARSED: &str = "the record was taken apart before";
    while !records.is_empty() {
        let head = next_head(&mut records).expect(PARSED);
        let delta = head.timestamp_delta.wrapping_add(moved);
        let offset_delta = i64::from(head.offset_delta) - i64::from(cut);
        let size = 1 + varint::size(delta) + varint::size(offset_delta) + head.rest.len();
        varint::write_int(out, i32::try_from(size).expect("a record is smaller than 2 GiB"));
        out.push(0);
        varint::write_long(out, delta);
        varint::write_long(out, offset_delta);
        out.extend_from_slice(head.rest);
    }
}

/// What is left of a batch without records: it tells of its producer and of its last offset.
pub fn without_records(header: &BatchHeader) -> Vec<u8> {
    let mut header = *header;
    header.record_count = 0;
    header.base_timestamp_ms = -1;
    // Neither a codec nor a delete horizon.
    header.attributes &= !(DELETE_HORIZON | CODEC_MASK);
    let mut batch = vec![0; HEADER_SIZE];
    header.write(&mut batch);
    batch
}

/// An empty batch that covers the offsets `gap`, or as many of the first ones as a batch can. Replicas take the start of
/// a leader epoch from its first batch, so that batch must not follow a gap.
pub fn gap_batch(gap: Range<Offset>, leader_epoch: LeaderEpoch) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Compression::None).build();
    if let Ok(header) = BatchHeader::parse(&batch) {
        let last_offset_delta =
            i32::try_from(gap.end - 1 - gap.start).unwrap_or(i32::MAX).min(GAP_DELTA_MAX);
        BatchHeader { base_offset: gap.start, last_offset_delta, leader_epoch, ..header }
            .write(&mut batch);
    }
    batch
}

/// As [`without_records`], but the delete horizon stays, to show that a tombstone or marker was removed.
pub fn with_horizon_only(header: &BatchHeader) -> Vec<u8> {
    let attributes = header.attributes & !CODEC_MASK;
    let mut batch = vec![0; HEADER_SIZE];
    BatchHeader { attributes, record_count: 0, ..*header }.write(&mut batch);
    batch
}

/// Whether compaction has removed a tombstone or marker from `batch`: it has a delete horizon, and nothing to delete.
pub fn has_lost_tombstone_or_marker(batch: &Batch<'_>) -> Result<bool, Refusal> {
    let header = &batch.header;
    if !header.has_delete_horizon() || header.is_control() {
        return Ok(header.has_delete_horizon() && header.record_count == 0);
    }
    batch.check_crc()?;
    Ok(select(batch, DECOMPRESSED_SIZE_MAX, |record| !record.has_value)?.is_empty())
}

#[cfg(test)]
#[path = "selection_test.rs"]
mod tests;
