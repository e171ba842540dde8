//! Validates and converts record batches that are fetched from, or produced to, another cluster.

use bytes::BytesMut;

use super::batch::CODEC_MASK;
use super::rewrite::rewrite;
use super::{
    Batch, BatchHeader, Compression, DECOMPRESSED_SIZE_MAX, LENGTH_OVERHEAD, Refusal,
    STORED_SIZE_MAX, end_marker, legacy, records,
};
use crate::types::{LeaderEpoch, Offset, ProducerId};

/// The highest offset accepted from another cluster, which leaves a log room to grow without overflow.
pub const FOREIGN_OFFSET_MAX: Offset = 1 << 62;

/// Batches fetched from another cluster: complete, in format v2, in offset order and with valid checksums.
#[derive(Debug, Default)]
pub struct ForeignBatches {
    pub bytes: BytesMut,
    /// The number of batches that were converted from message format 0 or 1.
    pub converted: u64,
}

impl ForeignBatches {
    /// Reads the record set of a fetch response, which may end in a partial batch. An invalid batch is an error only if
    /// it is the first; otherwise reading stops there, so that the next fetch begins with it.
    pub fn read(mut records: BytesMut) -> Result<Self, Refusal> {
        let (mut position, mut next_offset, mut converted) = (0, 0, 0);
        // Stays empty unless a batch is converted.
        let mut copy = BytesMut::new();
        while let Some(entry) = first_entry(&records[position..]) {
            let checked = entry.and_then(|entry| {
                let is_old = matches!(entry.get(16), Some(0 | 1));
                let new = is_old.then(|| legacy::convert(entry)).transpose()?;
                let next_offset = check(new.as_deref().unwrap_or(entry), next_offset)?;
                Ok((entry, new, next_offset))
            });
            let (entry, new);
            (entry, new, next_offset) = match checked {
                Ok(checked) => checked,
                Err(refusal) if position == 0 => return Err(refusal),
                Err(_) => break,
            };
            if new.is_some() && converted == 0 {
                copy.extend_from_slice(&records[..position]);
            }
            converted += u64::from(new.is_some());
            if converted > 0 {
                copy.extend_from_slice(new.as_deref().unwrap_or(entry));
            }
            position += entry.len();
        }
        records.truncate(position);
        Ok(Self { bytes: if converted > 0 { copy } else { records }, converted })
    }
}

/// Returns the first batch or legacy message in `bytes`, or `None` if it is incomplete.
fn first_entry(bytes: &[u8]) -> Option<Result<&[u8], Refusal>> {
    let length = i32::from_be_bytes(*bytes.get(8..)?.first_chunk()?);
    match usize::try_from(length) {
        Ok(length) => bytes.get(..LENGTH_OVERHEAD + length).map(Ok),
        Err(_) => Some(Err(Refusal::Corrupt("negative length"))),
    }
}

/// Validates one batch, whose base offset must be at least `lowest`, and returns the offset after the batch.
fn check(bytes: &[u8], lowest: Offset) -> Result<Offset, Refusal> {
    let batch = Batch::split_first(bytes)?.0;
    let header = &batch.header;
    if header.size > STORED_SIZE_MAX {
        return Err(Refusal::Huge { size: header.size });
    }
    batch.check_crc()?;
    end_marker(&batch)?;
    if header.base_offset < lowest || header.next_offset() > FOREIGN_OFFSET_MAX {
        return Err(Refusal::Corrupt("offsets out of order"));
    }
    Ok(header.next_offset())
}

/// Returns the first offset at which both batches have a record and the records differ. Compaction
/// never causes such a conflict.
pub fn first_conflict(one: &Batch<'_>, other: &Batch<'_>) -> Result<Option<Offset>, Refusal> {
    let identity = |it: &BatchHeader| (it.base_offset, it.crc, it.size);
    if identity(&one.header) == identity(&other.header) {
        return Ok(None);
    }
    let ours = records(one, DECOMPRESSED_SIZE_MAX)?;
    let theirs = records(other, DECOMPRESSED_SIZE_MAX)?;
    let theirs: Vec<_> = theirs.iter().collect::<Result<_, _>>()?;
    for record in ours.iter() {
        let record = record?;
        let Ok(index) = theirs.binary_search_by_key(&record.offset, |it| it.offset) else {
            continue;
        };
        if record != theirs[index] || one.header.is_control() != other.header.is_control() {
            return Ok(Some(record.offset));
        }
    }
    Ok(None)
}

/// Converts a stored batch into the form in which an idempotent producer would send it: without offset gaps, and
/// outside any transaction.
pub fn as_produced(
    batch: &Batch<'_>,
    (producer_id, producer_epoch): (ProducerId, i16),
    base_sequence: i32,
) -> Result<Vec<u8>, Refusal> {
    let header = batch.header;
    let compression =
        Compression::from_codec(header.codec()).ok_or(Refusal::Codec(header.codec()))?;
    let mut bytes = if header.record_count - 1 == header.last_offset_delta {
        batch.bytes.to_vec()
    } else {
        rewrite(batch, compression, compression.default_level(), true)?
    };
    BatchHeader {
        base_offset: 0,
        leader_epoch: LeaderEpoch::NONE,
        attributes: header.attributes & CODEC_MASK,
        last_offset_delta: header.record_count - 1,
        producer_id,
        producer_epoch,
        base_sequence,
        ..header
    }
    .write(&mut bytes);
    Ok(bytes)
}

#[cfg(test)]
#[path = "foreign_test.rs"]
mod tests;
