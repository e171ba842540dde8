//! The task of one tiered replica. Eviction and retention run beside the work on the bucket, which may hang.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::join;
use tokio::sync::Mutex;

use super::lead::Lead;
use super::retention::Retention;
use super::{Error, Problems, Replica, Result, off_worker};
use crate::broker::partition::Partition;
use crate::storage::{PartitionLog, Span, TierState};
use crate::types::log::{debug, warn};
use crate::types::probes::{mark, regressed};
use crate::types::tasks::{sleep, timeout};
use crate::types::{Offset, time};

/// The longest pause after failures, in task intervals.
const BACKOFF_MAX: u32 = 8;
const LEADER_CHECK: Duration = Duration::from_secs(1);

pub(super) async fn run(
    partition: Arc<Partition>,
    replica: Arc<Replica>,
    lead: Arc<Mutex<Option<Lead>>>,
) {
    let goes_on = || !partition.is_closed() && !replica.tiering.is_stopped();
    let interval = || replica.tiering.settings().interval;
    let local = async {
        let mut retention = Retention::default();
        while goes_on() {
            if let Some(state) = partition.log().tier().filter(|_| partition.is_usable()) {
                let evicted = evict(&partition, &replica, &state).await;
                let expired = retention.apply(&partition, &replica, &state).await;
                replica.note(&partition, |it| &mut it.local, evicted.and(expired));
            }
            let _ = timeout(interval(), replica.wake.notified()).await;
        }
    };
    let remote = async {
        let mut pauses = 1;
        while goes_on() {
            let stepped = Box::pin(step(&partition, &replica, &lead)).await;
            pauses = match &stepped {
                Ok(has_more) => u32::from(!has_more),
                Err(Error::Superseded) => 1,
                Err(_) => (2 * pauses).clamp(1, BACKOFF_MAX),
            };
            replica.note(&partition, |it| &mut it.lead, stepped.map(drop));
            sleep(interval() * pauses).await;
        }
    };
    join(local, remote).await;
}

/// Returns whether there is more to do at once.
async fn step(
    partition: &Arc<Partition>,
    replica: &Arc<Replica>,
    lead: &Mutex<Option<Lead>>,
) -> Result<bool> {
    let mut slot = lead.lock().await;
    match Lead::current(&mut slot, partition, replica).await? {
        Some(lead) => {
            // A request that hangs must not hold up a later leadership.
            let (epoch, mut stepped) = (lead.epoch, pin!(lead.step()));
            while partition.led_epoch() == Some(epoch) {
                if let Ok(stepped) = timeout(LEADER_CHECK, &mut stepped).await {
                    return stepped;
                }
            }
            Err(Error::Superseded)
        }
        None => {
            replica.is_held.store(false, Ordering::Relaxed);
            Ok(false)
        }
    }
}

impl Replica {
    /// Logs the first of a series of failures.
    fn note(
        &self,
        partition: &Partition,
        slot: fn(&mut Problems) -> &mut Option<String>,
        result: Result<()>,
    ) {
        let problem = match result {
            Err(Error::Superseded) => return,
            result => result.err().map(|error| error.to_string()),
        };
        let before = std::mem::replace(slot(&mut self.problems.lock()), problem.clone());
        if let (None, Some(error)) = (before, problem) {
            warn!(partition = %partition.name(), error, "tiering of a partition is stalled; retrying");
        }
    }
}

async fn evict(partition: &Arc<Partition>, replica: &Replica, state: &TierState) -> Result<()> {
    let log = partition.log();
    let spans = log.spans(0).map_err(Error::failed)?;
    let knows_bucket = state.is_enabled && replica.tiering.knows_bucket();
    let (start, rolls) = plan(log, state, &spans, knows_bucket, partition.is_mirroring());
    if start <= log.start_offset() && !rolls {
        return Ok(());
    }
    let held = partition.clone();
    off_worker(move || {
        if rolls {
            held.log().close_segment().map_err(Error::failed)?;
        }
        held.evict(start).map_err(Error::failed)
    })
    .await?;
    if start > state.row.start {
        mark!("a replica evicts records");
        debug!(partition = %partition.name(), start, "local records evicted");
    }
    Ok(())
}

/// The local start offset that is due, and whether the active segment is.
fn plan(
    log: &PartitionLog,
    state: &TierState,
    spans: &[Span],
    knows_bucket: bool,
    is_mirror: bool,
) -> (Offset, bool) {
    let (row, settings, now_ms) = (&state.row, log.settings(), time::wall_ms());
    let high_watermark = log.high_watermark_checkpoint();
    let mut start = row.start.min(high_watermark);
    let is_deleted = |span: &Span| span.offsets.end <= start.max(log.start_offset());
    let mut rolls = spans.last().is_some_and(|it| it.is_active && is_deleted(it));
    if !knows_bucket && row.root.is_some() || !state.is_enabled {
        return (start, rolls);
    }
    let uploaded = if regressed!(EvictBeforeUpload) { Offset::MAX } else { row.end() };
    // A link compares the last batch of a mirror with its source.
    let kept = if is_mirror { log.end_offset() - 1 } else { Offset::MAX };
    let limit = uploaded.min(log.last_stable_offset(high_watermark)).min(kept);
    start = start.max(row.cleaned.min(limit));
    let (retention, is_short) = (settings.tier.local_retention(&settings), log.is_short_of_space());
    let mut after: u64 = spans.iter().map(|span| span.size).sum();
    for span in spans {
        after -= span.size;
        let is_due =
            is_short && !span.is_active || retention.is_reached(span.local_age_ms(now_ms), after);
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
    (start, rolls)
}
