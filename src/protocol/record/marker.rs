//! Control batches that end a transaction in a partition (kafka-protocol.md 3.1).

use super::{Batch, BatchBuilder, Compression, DECOMPRESSED_SIZE_MAX, Refusal, records};
use crate::types::{ProducerId, TimestampMs};

/// How a transaction ended, and who says so.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndMarker {
    pub commits: bool,
    /// The epoch of the coordinator that wrote it. An older one must not write any more.
    pub coordinator_epoch: i32,
}

impl EndMarker {
    /// The batch that ends a transaction of this producer, without an offset.
    pub fn batch(
        self,
        producer_id: ProducerId,
        producer_epoch: i16,
        now_ms: TimestampMs,
    ) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(producer_id, producer_epoch, -1);
        builder.set_transactional(true);
        let mut value = [0; 6];
        value[2..].copy_from_slice(&self.coordinator_epoch.to_be_bytes());
        builder.push(now_ms, Some(&[0, 0, 0, u8::from(self.commits)]), Some(&value), &[]);
        builder.build()
    }
}

/// The marker that a batch holds. `None` for records, for control records of other kinds, and for a batch whose marker
/// compaction has removed.
pub fn end_marker(batch: &Batch<'_>) -> Result<Option<EndMarker>, Refusal> {
    if !batch.header.is_control() {
        return Ok(None);
    }
    let records = records(batch, DECOMPRESSED_SIZE_MAX)?;
    let Some(record) = records.iter().next().transpose()? else {
        return Ok(None);
    };
    // A version, then the type.
    let commits = match record.key {
        Some([_, _, 0, 0, ..]) => false,
        Some([_, _, 0, 1, ..]) => true,
        _ => return Ok(None),
    };
    // A version, then the epoch.
    let epoch = record.value.and_then(|value| value.get(2..)?.first_chunk().copied());
    let epoch = epoch.ok_or(Refusal::Corrupt("transaction marker without a coordinator epoch"))?;
    Ok(Some(EndMarker { commits, coordinator_epoch: i32::from_be_bytes(epoch) }))
}
