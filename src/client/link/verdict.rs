//! What a source's answers mean for one mirror partition (INV-28). Pure.

use std::fmt;

use bytes::{Buf, BytesMut};

use crate::metadata::link::SourceEpochs;
use crate::record::{
    Batch, BatchBuilder, BatchHeader, Compression, DECOMPRESSED_SIZE_MAX, EndMarker, assign_offset,
    batches, first_conflict, gap_batch, without_head,
};
use crate::types::probes::regressed;
use crate::types::{LeaderEpoch, Offset, ProducerId, TimestampMs};

/// Changes of the source's epoch that one append may add to a mirror's row.
const NEW_EPOCHS_MAX: usize = 64;
/// By how much the clocks of brokers may differ, if `delete.retention.ms` is at least four times that.
const CLOCK_SKEW_MAX_MS: i64 = 3_600_000;

/// Why a mirror stops. It keeps its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The source no longer has, or has replaced, records below this offset.
    Diverged {
        end: Offset,
    },
    Recreated,
    Deleted,
    /// The source's leader epoch is below that of mirrored records.
    EpochWentBack,
    /// The log had records that the link did not write.
    OwnRecords {
        end: Offset,
        expected: Offset,
    },
    /// The source has removed records from this offset on that may have ended a key or a transaction.
    MissedDeletions {
        offset: Offset,
    },
}

impl Failure {
    /// The cause and the remedy.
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

/// Judges the source's answer to where `asked`, the epoch of the mirror's last batch, ends (KIP-279).
///
/// An empty batch that fills a gap has the epoch of the leader that reported the gap. The source forgets such an epoch
/// if it has no records, so `has_records` tells whether the source must know it.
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

/// Compares the mirror's last batch with what the source returns for its last offset.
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

/// Whether tombstones and markers that the source wrote after `current_ms` may have expired. Another broker's clock may
/// have given that time.
pub fn is_late(current_ms: TimestampMs, now_ms: TimestampMs, delete_retention_ms: i64) -> bool {
    let margin_ms = CLOCK_SKEW_MAX_MS.min(delete_retention_ms / 4);
    now_ms.saturating_sub(current_ms) > delete_retention_ms - margin_ms
}

/// A mirror partition as its leader has it.
#[derive(Debug, Clone, Copy)]
pub struct Local<'a> {
    pub start: Offset,
    pub end: Offset,
    /// By [`is_late`].
    pub is_late: bool,
    /// What the source has deleted by retention or a trim is deleted here too.
    pub follows_start: bool,
    pub is_compacted: bool,
    /// The producers of open transactions. Needed only if none of its records stay.
    pub open: &'a [(ProducerId, i16)],
    /// Of the source's leader.
    pub source_epoch: LeaderEpoch,
    /// The next batch is the first one of this leader, and other replicas may have uncommitted ones from `end` on.
    pub begins_epoch: bool,
}

/// What to append.
#[derive(Debug, Default)]
pub struct Plan {
    /// They carry the source's leader epochs.
    pub batches: BytesMut,
    /// Offsets that the source deleted before they were copied.
    pub skipped: i64,
}

/// A source whose high watermark is at its log start looks empty, so the mirror skips to that offset. If that lies inside a
/// batch, this removes the deleted records from it. `has_records`: the mirror ends with records, not with a skip.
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

/// `fetched` are the checked batches that the source returned, and `source_start` is its log start. It is known to have no
/// record between the mirror's end and `gap_end`.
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

    /// Keeps the batches whose source epochs are `noted`. Returns what must be noted before the others are appended.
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
