//! What a consumer at some offset has yet to read. Reads only the headers of batches, and no records from the bucket.

use std::ops::Range;

use super::Partition;
use super::fetch::unreadable;
use crate::broker::tier::Waiting;
use crate::protocol::native::{OffsetQuery, PartitionError};
use crate::record::{BatchHeader, HEADER_SIZE};
use crate::types::{LeaderEpoch, Offset, TimestampMs};

/// The most markers and aborted batches that one search skips.
const HEADERS_MAX: usize = 100;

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
        let skipped = self.without_data.lock().clone();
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
        if first.is_none() && offset >= start && from < stable {
            let mut known = self.without_data.lock();
            *known = if (known.start..=known.end).contains(&from) || known.end == stable {
                known.start.min(from)..stable
            } else {
                from..stable
            };
        }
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
        for _ in 0..HEADERS_MAX {
            let (mut slice, aborted) = self
                .log
                .read_committed(offsets.start, offsets.end, 0, true)
                .map_err(|it| unreadable(&it))?;
            if slice.is_empty() {
                return Ok(None);
            }
            let mut bytes = [0; HEADER_SIZE];
            slice.size = HEADER_SIZE;
            slice.read_exact(&mut bytes).map_err(|it| unreadable(&it))?;
            let Ok(header) = BatchHeader::parse(&bytes) else { break };
            let is_aborted = header.is_transactional()
                && aborted.iter().any(|it| {
                    it.producer_id == header.producer_id
                        && (it.first_offset..=it.last_offset).contains(&header.base_offset)
                });
            if !header.is_control() && !is_aborted && header.record_count > 0 {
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
