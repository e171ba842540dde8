//! What a consumer at some offset has yet to read. Reads only the headers of batches, and no records from the bucket.

use std::ops::Range;

use super::Partition;
use super::fetch::unreadable;
use crate::broker::tier::Waiting;
use crate::protocol::native::{OffsetQuery, PartitionError};
use crate::storage::SKIPPED_MAX;
use crate::types::{LeaderEpoch, Offset, TimestampMs};

#[derive(Debug)]
pub(in crate::broker) struct Unread {
    pub(in crate::broker) high_watermark: Offset,
    /// The number of unread offsets below the log start.
    pub(in crate::broker) lost: i64,
    /// The next batch that a `read_committed` consumer gets. `None` if there is none.
    pub(in crate::broker) first: Option<FirstBatch>,
    /// True if the consumer must wait for an open transaction before it gets that batch.
    pub(in crate::broker) is_blocked: bool,
    /// The size of the unread batches. For those only in the bucket, it is estimated from the average size per offset.
    pub(in crate::broker) bytes: i64,
}

#[derive(Debug, Clone, Copy)]
pub(in crate::broker) struct FirstBatch {
    /// Its largest timestamp. `None` if it has none, or the bucket has not told it yet.
    pub(in crate::broker) timestamp_ms: Option<TimestampMs>,
    pub(in crate::broker) is_approximate: bool,
}

impl FirstBatch {
    fn new(timestamp_ms: Option<TimestampMs>, is_approximate: bool) -> Self {
        Self { timestamp_ms: timestamp_ms.filter(|it| *it >= 0), is_approximate }
    }
}

impl Partition {
    /// Fails unless this replica leads, and knows its high watermark. `waiting` is woken by the load from the bucket that
    /// the timestamp needs.
    pub(in crate::broker) fn unread(
        &self,
        offset: Offset,
        waiting: &mut Waiting,
    ) -> Result<Unread, PartitionError> {
        let high_watermark =
            self.list_offset(OffsetQuery::Latest, LeaderEpoch::NONE, false)?.offset;
        let (start, stable) =
            (self.log.first_offset(), self.log.last_stable_offset(high_watermark));
        // A group that stopped before a transaction's marker has lost nothing when the marker is deleted.
        let skipped = if offset < start { self.log.skipped_offsets() } else { 0..0 };
        let offset = if skipped.contains(&offset) { skipped.end } else { offset };
        let from = offset.max(start);
        let row = self.log.tier().map(|it| it.row);
        let mut first = match (self.tier.get(), row.filter(|it| it.live_root().is_some())) {
            _ if from >= stable => None,
            (Some(replica), Some(row)) if from < self.log.local_offset() => {
                Some(FirstBatch::new(replica.block_timestamp(&row, from, waiting), true))
            }
            _ => self.first_local_batch(from..stable)?,
        };
        let is_blocked = first.is_none() && from.max(stable) < high_watermark;
        if is_blocked {
            first = self.first_local_batch(from.max(stable)..high_watermark)?;
        }
        let local_start = self.log.start_offset();
        let local = match from < high_watermark {
            true => self.log.size_from(from.max(local_start)).map_err(|it| unreadable(&it))?,
            false => 0,
        };
        let remote = row.as_ref().and_then(|it| it.live_root()).map_or(0, |it| {
            i128::from(it.size) * i128::from((local_start - from).max(0))
                / i128::from((it.end - it.base).max(1))
        });
        let bytes = i128::from(local) + remote;
        let lost = start.saturating_sub(offset).max(0);
        Ok(Unread {
            high_watermark,
            lost,
            first,
            is_blocked,
            bytes: i64::try_from(bytes).unwrap_or(i64::MAX),
        })
    }

    fn first_local_batch(
        &self,
        mut offsets: Range<Offset>,
    ) -> Result<Option<FirstBatch>, PartitionError> {
        let mut latest_ms = None;
        for _ in 0..SKIPPED_MAX {
            let next = self.log.next_header(offsets.clone()).map_err(|it| unreadable(&it))?;
            let Some((header, has_records)) = next else { return Ok(None) };
            if has_records {
                // Compaction may have removed all records of this batch that follow the offset.
                let is_unsure = header.base_offset < offsets.start
                    && header.record_count <= header.last_offset_delta;
                return Ok(Some(FirstBatch::new(Some(header.max_timestamp_ms), is_unsure)));
            }
            (offsets.start, latest_ms) = (header.next_offset(), Some(header.max_timestamp_ms));
        }
        Ok((!offsets.is_empty()).then(|| FirstBatch::new(latest_ms, true)))
    }
}
