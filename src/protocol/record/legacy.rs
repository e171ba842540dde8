//! Converts legacy messages (formats 0 and 1) to format v2 batches. Kafka before 4.0 returns such
//! messages as it stored them.
//!
//! Each message or compressed wrapper becomes one batch with the same offsets, timestamps and codec.

use std::borrow::Cow;

use xxhash_rust::xxh32::xxh32;

use super::decode::decompress;
use super::{
    BatchHeader, Compression, DECOMPRESSED_SIZE_MAX, HEADER_SIZE, LENGTH_OVERHEAD, Refusal, varint,
};
use crate::types::{LeaderEpoch, Offset, TimestampMs};

const CODEC_MASK: u8 = 0x07;
const LOG_APPEND_TIME: u8 = 0x08;

struct Message<'a> {
    offset: Offset,
    magic: u8,
    attributes: u8,
    /// The message's timestamp, or -1 in format 0, which has none.
    timestamp_ms: TimestampMs,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], Refusal> {
    let (taken, rest) = bytes.split_first_chunk().ok_or(Refusal::CutShort)?;
    *bytes = rest;
    Ok(*taken)
}

fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>, Refusal> {
    let Ok(size) = usize::try_from(i32::from_be_bytes(take(bytes)?)) else { return Ok(None) };
    bytes.split_off(..size).ok_or(Refusal::CutShort).map(Some)
}

impl<'a> Message<'a> {
    fn take(bytes: &mut &'a [u8]) -> Result<Self, Refusal> {
        let offset = i64::from_be_bytes(take(bytes)?);
        let body = &mut take_bytes(bytes)?.ok_or(Refusal::Corrupt("negative length"))?;
        let stored = u32::from_be_bytes(take(body)?);
        let mut crc = flate2::Crc::new();
        crc.update(body);
        if crc.sum() != stored {
            return Err(Refusal::Checksum { stored, computed: crc.sum() });
        }
        let [magic, attributes] = take(body)?;
        let timestamp_ms = match magic {
            0 => -1,
            1 => i64::from_be_bytes(take(body)?),
            _ => return Err(Refusal::Magic(magic.cast_signed())),
        };
        let (key, value) = (take_bytes(body)?, take_bytes(body)?);
        Ok(Self { offset, magic, attributes, timestamp_ms, key, value })
    }
}

/// Converts one legacy message, including its offset and length prefix, to a format v2 batch.
pub(super) fn convert(mut entry: &[u8]) -> Result<Vec<u8>, Refusal> {
    let outer = Message::take(&mut entry)?;
    let codec = outer.attributes & CODEC_MASK;
    let compression = Compression::from_codec(codec).ok_or(Refusal::Codec(codec))?;
    let append_time =
        (outer.magic == 1 && outer.attributes & LOG_APPEND_TIME != 0).then_some(outer.timestamp_ms);
    if compression == Compression::None {
        return build(&[outer], compression, append_time);
    }
    let mut compressed = Cow::Borrowed(outer.value.unwrap_or_default());
    if compression == Compression::Lz4 && outer.magic == 0 {
        repair_lz4_header(compressed.to_mut());
    }
    let plain = decompress(codec, &compressed, DECOMPRESSED_SIZE_MAX)?;
    let (mut rest, mut inner) = (&plain[..], Vec::new());
    while !rest.is_empty() {
        inner.push(Message::take(&mut rest)?);
    }
    // A wrapper has its last offset. In format 1 the inner offsets are relative.
    let last = inner.last().map_or(0, |it| it.offset);
    let shift = if outer.magic == 1 { outer.offset.saturating_sub(last).max(0) } else { 0 };
    inner.iter_mut().for_each(|it| it.offset = it.offset.saturating_add(shift));
    build(&inner, compression, append_time)
}

/// Recomputes the LZ4 frame descriptor checksum, which message format 0 wrongly computes over the
/// magic number too (KAFKA-3160).
fn repair_lz4_header(frame: &mut [u8]) {
    const HAS_CONTENT_SIZE: u8 = 0b1000;
    let has_size = frame.get(4).is_some_and(|flags| flags & HAS_CONTENT_SIZE != 0);
    let end = if has_size { 14 } else { 6 };
    if frame.len() > end {
        frame[end] = xxh32(&frame[4..end], 0).to_le_bytes()[1];
    }
}

fn build(
    messages: &[Message<'_>],
    compression: Compression,
    append_time: Option<TimestampMs>,
) -> Result<Vec<u8>, Refusal> {
    const DISORDER: Refusal = Refusal::Corrupt("offsets out of order");
    let first = messages.first().ok_or(Refusal::Corrupt("a wrapper without messages"))?;
    let time_of = |message: &Message<'_>| append_time.unwrap_or(message.timestamp_ms);
    let (mut body, mut record, mut last_offset_delta) = (Vec::new(), Vec::new(), -1);
    for message in messages {
        let delta = i32::try_from(message.offset.saturating_sub(first.offset)).ok();
        last_offset_delta = delta.filter(|it| *it > last_offset_delta).ok_or(DISORDER)?;
        record.clear();
        record.push(0);
        varint::write_long(&mut record, time_of(message).wrapping_sub(time_of(first)));
        varint::write_int(&mut record, last_offset_delta);
        for field in [message.key, message.value] {
            varint::write_int(&mut record, field.map_or(Ok(-1), |it| length(it.len()))?);
            record.extend_from_slice(field.unwrap_or_default());
        }
        // No headers.
        record.push(0);
        varint::write_int(&mut body, length(record.len())?);
        body.extend_from_slice(&record);
    }
    let mut batch = vec![0; HEADER_SIZE];
    compression.compress(&body, &mut batch);
    length(batch.len() - LENGTH_OVERHEAD)?;
    let mut header = BatchHeader {
        base_offset: first.offset,
        size: batch.len(),
        leader_epoch: LeaderEpoch::NONE,
        magic: 2,
        crc: 0,
        attributes: compression as i16,
        last_offset_delta,
        base_timestamp_ms: time_of(first),
        max_timestamp_ms: -1,
        producer_id: -1,
        producer_epoch: -1,
        base_sequence: -1,
        record_count: length(messages.len())?,
    };
    let latest = messages.iter().map(time_of).max().unwrap_or(-1);
    header.set_max_timestamp(latest, append_time.is_some());
    header.write(&mut batch);
    Ok(batch)
}

fn length(size: usize) -> Result<i32, Refusal> {
    i32::try_from(size).map_err(|_| Refusal::Huge { size })
}
