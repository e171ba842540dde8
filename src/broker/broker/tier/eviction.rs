//! Evicts (deletes) the local records that are in the bucket.
//!
//! Invariant (INV-32): a replica never evicts on the tier metadata alone. It first reads the object lists, and the
//! index of each object, bypassing the cache. While the partition has a damaged object, it reads whole objects.

use std::ops::Range;
use std::sync::Arc;

use super::{Error, Replica, Result, off_worker};
use crate::broker::partition::Partition;
use crate::metadata::tier::{Kind, Part};
use crate::storage::{Span, TierState};
use crate::types::Offset;
use crate::types::log::debug;
use crate::types::probes::{mark, regressed};

/// The most bucket reads made to verify that records are in tiered storage before one deletion of their local copy. The
/// limit ensures that the first read is still recent at the time of the deletion.
const READS_MAX: usize = 32;

/// Runs the steps of local eviction (deleting records that tiered storage holds) that need no bucket access: rolls the
/// active segment if it is due, and removes the records below the log start offset. Returns true if an eviction is due.
pub(super) async fn prepare(
    partition: &Arc<Partition>,
    replica: &Replica,
    state: &TierState,
) -> Result<bool> {
    let (due, rolls) = plan(partition, replica, state)?;
    let deleted = if regressed!(EvictBeforeUpload) { due } else { due.min(state.row.start) };
    if rolls || deleted > partition.log().start_offset() {
        let held = partition.clone();
        off_worker(move || {
            if rolls {
                held.log().close_segment().map_err(Error::failed)?;
            }
            held.evict(deleted).map_err(Error::failed)
        })
        .await?;
    }
    Ok(due > partition.log().start_offset())
}

/// Evicts the local records that are due, up to the first object that cannot be read, and tries to repair that object.
pub(super) async fn evict(partition: &Arc<Partition>, replica: &Replica) -> Result<()> {
    let log = partition.log();
    let current = || log.tier().filter(|_| partition.is_usable()).ok_or(Error::Superseded);
    let state = current()?;
    let offsets = log.start_offset().max(state.row.start)..plan(partition, replica, &state)?.0;
    let Some(root) = state.row.live_root().filter(|_| !offsets.is_empty()) else { return Ok(()) };
    // The last attempt may have failed to read its own upload back.
    let reads_all = replica.has_damage() || replica.problems.lock().eviction.is_some();
    let (found_end, failure) = find(replica, *root, &offsets, reads_all).await?;
    // Tiering may have been turned off meanwhile, or damage found.
    let start = found_end.min(plan(partition, replica, &current()?)?.0);
    if start > offsets.start && (reads_all || !replica.has_damage()) {
        #[cfg(feature = "simulation")]
        super::simulated::note_eviction(*root, replica.folder.partition, offsets.start..start);
        let held = partition.clone();
        off_worker(move || held.evict(start).map_err(Error::failed)).await?;
        mark!("a replica evicts records");
        debug!(partition = %partition.name(), start, "local records evicted");
    }
    let Some((part, damage)) = failure else { return Ok(()) };
    // Neither another bucket nor a root that was replaced and deleted is damage.
    replica.tiering.confirm_bucket().await?;
    replica.tiering.catch_up().await?;
    if partition.is_closed() || current()?.row.root != Some(*root) {
        return Err(Error::Superseded);
    }
    mark!("a replica keeps the records of a damaged object");
    if replica.upload_again(partition, part, &damage).await? { Ok(()) } else { Err(damage) }
}

/// Verifies that the bucket has `offsets`. Returns the offset up to which it does, and the damaged object that
/// stopped the check, if any.
async fn find(
    replica: &Replica,
    root: Part,
    offsets: &Range<Offset>,
    reads_all: bool,
) -> Result<(Offset, Option<(Part, Error)>)> {
    if regressed!(EvictWithoutProof) {
        return Ok((offsets.end, None));
    }
    let (bucket, number) = (replica.tiering.bucket()?, replica.folder.partition);
    let is_wanted = |it: &Part| it.base < offsets.end && it.end > offsets.start;
    let (mut open, mut end) = (vec![root], offsets.start);
    for _ in 0..READS_MAX {
        let Some(part) = open.pop() else { break };
        let read = match part.id.kind {
            Kind::Data if reads_all => {
                let _memory = replica.tiering.uploads.acquire().await;
                bucket.read_object(&part, number).await.map(|_| end = part.end)
            }
            Kind::Data => bucket.read_index(&part, number).await.map(|_| end = part.end),
            _ => {
                let list = bucket.read_list(&part, number).await;
                list.map(|it| open.extend(it.parts.into_iter().rev().filter(is_wanted)))
            }
        };
        match read {
            Err(damage) if damage.is_damage() => return Ok((end, Some((part, damage)))),
            read => read?,
        }
    }
    Ok((end, None))
}

/// Returns the offset up to which the local copies of tiered records are due for deletion, and whether the active
/// segment must be rolled.
fn plan(partition: &Partition, replica: &Replica, state: &TierState) -> Result<(Offset, bool)> {
    let log = partition.log();
    let spans = log.spans(0).map_err(Error::failed)?;
    let (row, settings, now_ms) = (&state.row, log.config(), log.with_clock(|it| it.now_ms()));
    let high_watermark = log.high_watermark_checkpoint();
    let mut start = row.start.min(high_watermark);
    let is_deleted = |span: &Span| span.offsets.end <= start.max(log.start_offset());
    let mut rolls = spans.last().is_some_and(|it| it.is_active && is_deleted(it));
    if !state.is_enabled || !replica.tiering.knows_bucket() && row.root.is_some() {
        return Ok((start, rolls));
    }
    let uploaded = if regressed!(EvictBeforeUpload) { Offset::MAX } else { row.end() };
    // A link compares the last batch of a mirror with its source.
    let kept = if partition.is_mirroring() { log.end_offset() - 1 } else { Offset::MAX };
    let limit = uploaded.min(log.last_stable_offset(high_watermark)).min(kept);
    start = start.max(row.cleaned.min(limit));
    let (retention, is_short) = (settings.tier.local_retention(&settings), log.is_short_of_space());
    let mut after: u64 = spans.iter().map(|span| span.size).sum();
    for span in &spans {
        after -= span.size;
        let age_ms =
            if span.is_active { span.roll_age_ms(now_ms) } else { span.local_age_ms(now_ms) };
        let is_due = is_short && !span.is_active || retention.is_reached(age_ms, after);
        if !is_due && span.offsets.end > start.max(log.start_offset()) {
            break;
        }
        // Only closed segments are uploaded.
        rolls |=
            span.is_active && span.offsets.end <= high_watermark && !settings.tier.is_copy_disabled;
        if span.offsets.end <= limit {
            start = start.max(span.offsets.end);
        }
    }
    Ok((start, rolls))
}
