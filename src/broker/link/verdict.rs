//! Decides from the source's responses what one mirror partition appends, or why it must stop (INV-28). No I/O.

use std::fmt;

use bytes::{Buf, BytesMut};

use crate::metadata::link::SourceEpochs;
use crate::record::{
    Batch, BatchBuilder, BatchHeader, Compression, DECOMPRESSED_SIZE_MAX, EndMarker, assign_offset,
    batches, first_conflict, gap_batch, without_head,
};
use crate::types::probes::regressed;
use crate::types::{LeaderEpoch, Offset, ProducerId, TimestampMs};

/// The maximum number of source leader epoch changes that one append may add to a mirror's metadata.
const NEW_EPOCHS_MAX: usize = 64;
/// The assumed maximum clock skew between brokers. The margin applied is at most a quarter of `delete.retention.ms`.
const CLOCK_SKEW_MAX_MS: i64 = 3_600_000;

/// The reason why a mirror partition stops copying. The mirror keeps the records that it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The source has lost or replaced records below `end`, the mirror's log end offset.
    Diverged {
        end: Offset,
    },
    Recreated,
    Deleted,
    /// The source's leader epoch is lower than that of records already mirrored.
    EpochWentBack,
    /// The mirror's log contains records that the link did not write.
    OwnRecords {
        end: Offset,
        expected: Offset,
    },
    /// The source has removed records from `offset` on that may have included tombstones or transaction markers.
    MissedDeletions {
        offset: Offset,
    },
}

impl Failure {
    /// Returns a message for the operator with the cause of the failure and the commands that resolve it.
    pub fn explain(self, link: &str, topic: &str) -> String {
        let resync = format!(
            "`kontiki mirror resync {topic}` sets the records here aside and copies the topic again"
        );
        let keep =
            format!("`kontiki link failover {link} --topic {topic}` keeps the topic as it is");
        match self {
            Self::Deleted => {
                format!("{self}; {keep}, and `kontiki topic delete {topic}` removes it")
            }
            Self::MissedDeletions { .. } => format!(
                "{self}; {resync}, and {keep}; if a resync fails too, first raise delete.retention.ms at the source"
            ),
            _ => format!("{self}; {resync}, and {keep}"),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Diverged { end } => write!(
                f,
                "the source has lost records below offset {end}, by an unclean election, a restore or a re-created topic"
            ),
            Self::Recreated => f.write_str("the topic was deleted and created again at the source"),
            Self::Deleted => f.write_str("the topic was deleted at the source"),
            Self::EpochWentBack => {
                f.write_str("the source's leader epoch went back, so the topic was re-created or restored there")
            }
            Self::OwnRecords { end, expected } => {
                write!(f, "the partition has records of its own: it ends at {end} instead of {expected}")
            }
            Self::MissedDeletions { offset } => write!(
                f,
                "the mirror was behind for so long that the source may have removed tombstones or transaction \
                 markers after offset {offset}"
            ),
        }
    }
}

/// Checks for divergence, given the source's OffsetForLeaderEpoch response for `asked`, the leader epoch of the
/// mirror's last batch (KIP-279).
///
/// The mirror fills a gap in the source's offsets with an empty batch, which has the epoch of the source leader that
/// reported the gap. The source forgets an epoch without records, so an unknown `asked` counts as divergence only if
/// `has_records` returns true.
pub fn check_epoch(
    asked: LeaderEpoch,
    (epoch, epoch_end): (LeaderEpoch, Offset),
    end: Offset,
    has_records: impl FnOnce() -> bool,
) -> Result<(), Failure> {
    // A source without a record of its epochs answers -1. The comparison of the last batch follows in any case.
    let is_lost = epoch_end >= 0 && (epoch_end < end || (epoch < asked && has_records()));
    if is_lost && !regressed!(TrustTruncatedSource) {
        Err(Failure::Diverged { end })
    } else {
        Ok(())
    }
}

/// Checks for divergence by comparing the mirror's last batch with the source's batch at the same offset.
pub fn check_last_batch(ours: &[u8], theirs: &[u8], end: Offset) -> Result<(), Failure> {
    let (Ok((ours, _)), Ok((theirs, _))) = (Batch::split_first(ours), Batch::split_first(theirs))
    else {
        return Ok(());
    };
    match first_conflict(&ours, &theirs) {
        Ok(None) => Ok(()),
        _ if regressed!(TrustTruncatedSource) => Ok(()),
        _ => Err(Failure::Diverged { end }),
    }
}

/// Returns true if tombstones and transaction markers that the source wrote after `current_ms` may have expired. Allows
/// for clock skew, because `current_ms` may come from another broker's clock.
pub fn is_late(current_ms: TimestampMs, now_ms: TimestampMs, delete_retention_ms: i64) -> bool {
    let margin_ms = CLOCK_SKEW_MAX_MS.min(delete_retention_ms / 4);
    now_ms.saturating_sub(current_ms) > delete_retention_ms - margin_ms
}

/// The state of a mirror partition on its leader.
#[derive(Debug, Clone, Copy)]
pub struct Local<'a> {
    pub start: Offset,
    pub end: Offset,
    /// True if the mirror is so far behind that the source may have compacted away tombstones which the mirror has not
    /// copied; see [`is_late`].
    pub is_late: bool,
    /// True if records that the source deletes by retention or trimming are also deleted from the mirror.
    pub follows_start: bool,
    pub is_compacted: bool,
    /// The id and epoch of each producer with an open transaction in the mirror. If the source has deleted both the
    /// transaction's records and offsets that may have held its marker, the mirror aborts the transaction.
    pub open: &'a [(ProducerId, i16)],
    /// The leader epoch of the source partition's leader.
    pub source_epoch: LeaderEpoch,
    /// True if the next batch is the first that the mirror's current leader appends, so other replicas may have
    /// uncommitted batches from this leader's log end offset on.
    pub begins_epoch: bool,
}

/// The batches to append to a mirror partition after one fetch from the source.
#[derive(Debug, Default)]
pub struct Plan {
    /// The batches to append, which still carry the source's leader epochs.
    pub batches: BytesMut,
    /// The number of offsets that the source deleted before they were copied.
    pub skipped: i64,
}

/// Removes the records below `end` from the first fetched batch if the mirror has skipped into the
/// middle of that batch.
///
/// A source whose high watermark equals its log start offset looks empty, so the mirror skips to that offset, which may
/// lie inside a batch. `has_records` returns true if the mirror ends with records rather than with such a skip.
pub fn cut_skipped_head(
    fetched: &mut BytesMut,
    end: Offset,
    source_start: Offset,
    has_records: impl FnOnce() -> bool,
) {
    if source_start >= end
        && let Ok((first, later)) = Batch::split_first(fetched)
        && first.header.base_offset < end
        && end < first.header.next_offset()
        && !has_records()
        && let Ok(tail) = without_head(&first, end, DECOMPRESSED_SIZE_MAX)
    {
        *fetched = BytesMut::from(&[&tail, later].concat()[..]);
    }
}

/// Decides what the mirror appends, or why it must stop. `fetched` holds the validated batches from
/// the source, and `source_start` is the source's log start offset. The source is known to have no
/// records between the mirror's end and `gap_end`.
pub fn plan(
    local: &Local<'_>,
    mut fetched: BytesMut,
    source_start: Offset,
    gap_end: Offset,
    now_ms: TimestampMs,
) -> Result<Plan, Failure> {
    let end = local.end;
    while let Ok(first) = BatchHeader::parse(&fetched)
        && first.base_offset < end
    {
        if first.next_offset() > end {
            return Err(Failure::Diverged { end });
        }
        fetched.advance(first.size);
    }
    let first_base = BatchHeader::parse(&fetched).ok().map(|it| it.base_offset);
    if first_base.is_none() && gap_end < source_start {
        // The source's start may lie within a batch, which must arrive first.
        return Ok(Plan::default());
    }
    let resumes_at = first_base.unwrap_or(source_start.max(gap_end).max(end));
    let deleted_end = source_start.clamp(end, resumes_at);
    let keeps_records = local.start < end && (!local.follows_start || source_start < end);
    let is_compacted = resumes_at > deleted_end || is_thinned(&fetched);
    let may_have_missed =
        (is_compacted && local.is_late) || (deleted_end > end && local.is_compacted);
    let awaits_marker = !local.open.is_empty() && deleted_end == end;
    if (keeps_records || awaits_marker) && may_have_missed && !regressed!(IgnoreMissedTombstones) {
        return Err(Failure::MissedDeletions { offset: end });
    }
    let mut plan =
        Plan { batches: BytesMut::new(), skipped: if end > 0 { deleted_end - end } else { 0 } };
    let mut next = end;
    // Their markers may be among the deleted offsets. Their records are deleted too, so the outcome does not matter.
    for (producer_id, epoch) in local.open.iter().filter(|_| deleted_end > end) {
        if keeps_records || next == deleted_end {
            return Err(Failure::MissedDeletions { offset: end });
        }
        let abort = EndMarker { commits: false, coordinator_epoch: 0 };
        plan.push(abort.batch(*producer_id, *epoch, now_ms), next, LeaderEpoch::NONE);
        next += 1;
    }
    if local.begins_epoch && next == end && resumes_at > end {
        let epoch = BatchHeader::parse(&fetched).map_or(local.source_epoch, |it| it.leader_epoch);
        plan.batches.extend_from_slice(&gap_batch(end..resumes_at, epoch));
        next = headers(&plan.batches).last().map_or(end, |it| it.next_offset());
    }
    if first_base.is_none() && resumes_at > next {
        // An empty batch makes the log end where the source's does.
        plan.push(BatchBuilder::new(Compression::None).build(), resumes_at - 1, local.source_epoch);
    }
    plan.batches.unsplit(fetched);
    Ok(plan)
}

/// Whether compaction has removed records between or within these batches.
fn is_thinned(fetched: &[u8]) -> bool {
    let mut next = None;
    headers(fetched).any(|it| {
        let follows_gap = next.replace(it.next_offset()).is_some_and(|next| next != it.base_offset);
        follows_gap || it.record_count <= it.last_offset_delta
    })
}

fn headers(bytes: &[u8]) -> impl Iterator<Item = BatchHeader> {
    batches(bytes).map_while(Result::ok).map(|batch| batch.header)
}

impl Plan {
    fn push(&mut self, mut batch: Vec<u8>, offset: Offset, epoch: LeaderEpoch) {
        assign_offset(&mut batch, offset, epoch);
        self.batches.extend_from_slice(&batch);
    }

    /// Truncates the batches to append at the first one whose source leader epoch is not yet in `noted`, the epochs
    /// recorded in the mirror's metadata. Returns the epochs to record before the removed batches can be appended, or
    /// `None` if no batch was removed.
    pub fn split_at_new_epoch(
        &mut self,
        noted: &SourceEpochs,
        local: LeaderEpoch,
    ) -> Option<SourceEpochs> {
        let has = |epochs: &SourceEpochs, it: &BatchHeader| {
            epochs.at(it.last_offset(), local) == Some(it.leader_epoch)
        };
        let size: usize =
            headers(&self.batches).take_while(|it| has(noted, it)).map(|it| it.size).sum();
        if size == self.batches.len() {
            return None;
        }
        let mut epochs = noted.clone();
        for header in headers(&self.batches[size..]) {
            if !has(&epochs, &header) {
                epochs.push(header.leader_epoch, header.base_offset, local);
            }
            if epochs.len() >= noted.len() + NEW_EPOCHS_MAX {
                break;
            }
        }
        self.batches.truncate(size);
        Some(epochs)
    }
}

#[cfg(test)]
#[path = "verdict_test.rs"]
mod tests;
