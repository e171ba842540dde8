//! Retention of a tiered partition. Only its leader moves the log start offset, and only through the metadata.
//!
//! Bytes that are both local and in the bucket count once (KAFKA-20732). If all objects have expired, retention works
//! without access to the bucket (KAFKA-19952).

use std::sync::atomic::Ordering;

use super::read::{Look, Looked};
use super::{Error, Replica, Result};
use crate::broker::partition::Partition;
use crate::controller::tier::TierChange;
use crate::metadata::tier::{Kind, Limit, Part, Tier};
use crate::storage::{PartitionLog, TierState};
use crate::types::log::info;
use crate::types::probes::mark;
use crate::types::{LeaderEpoch, Offset, TimestampMs};

/// Applies retention to a tiered partition. Remembers the partition's oldest object, so that the lists of its objects
/// need not stay in the cache.
#[derive(Debug, Default)]
pub(super) struct Retention(Option<Oldest>);

#[derive(Debug, Clone, Copy)]
struct Oldest {
    row: (u64, Offset),
    age_base_ms: TimestampMs,
    remote_after: u64,
}

/// A retention scan from the oldest records to the first ones that are retained.
struct Walk {
    limit: Limit,
    now_ms: TimestampMs,
    /// The partition's size in bytes, less the objects that the retention scan has found expired so far.
    size: u64,
    start: Offset,
}

impl Walk {
    /// Advances the retention scan over the expired objects that `part` refers to, directly or through a list. Returns
    /// the first data object that is retained, if any.
    fn pass(&mut self, look: &mut Look<'_>, part: &Part) -> Looked<Option<Part>> {
        let after = self.size.saturating_sub(part.size);
        let age_ms = self.now_ms.saturating_sub(part.age_base_ms);
        if part.end <= self.start || self.limit.is_reached(age_ms, after) {
            (self.size, self.start) = (after, self.start.max(part.end));
            return Ok(None);
        }
        if part.id.kind == Kind::Data {
            return Ok(Some(*part));
        }
        for child in &look.list(part)?.parts {
            if let Some(kept) = self.pass(look, child)? {
                return Ok(Some(kept));
            }
        }
        Ok(None)
    }
}

/// Returns true if the partition's tiered storage metadata `row` may be a restored older version, whose retention
/// settings are outdated. A leader first compares it with the bucket; during a bucket outage, it can only compare it
/// with its own log.
fn may_be_outdated(replica: &Replica, log: &PartitionLog, row: &Tier) -> bool {
    let is_away =
        || !replica.tiering.has_bucket() || matches!(replica.tiering.bucket_health(), Some(Err(_)));
    !replica.is_compared.load(Ordering::Relaxed)
        && (!is_away() || log.known_tier().is_some_and(|it| it.generation > row.generation))
}

impl Retention {
    pub(super) async fn apply(
        &mut self,
        partition: &Partition,
        replica: &Replica,
        state: &TierState,
    ) -> Result<()> {
        let (log, row) = (partition.log(), &state.row);
        let Some(leader_epoch) = partition.led_epoch() else { return Ok(()) };
        let wanted =
            replica.wanted_start.load(Ordering::Relaxed).min(log.high_watermark_checkpoint());
        // Older metadata forgets deletions too.
        let deleted = log.known_tier().map_or(0, |it| it.start.min(log.start_offset()));
        let wanted = wanted.max(deleted);
        let mut next = (wanted, LeaderEpoch::NONE);
        // After a gap, the bucket may have more than the row says.
        let is_doubtful = replica.is_held.load(Ordering::Relaxed)
            || may_be_outdated(replica, log, row)
            || log.unlisted().is_some()
            || row.live_root().is_some_and(|root| root.end < log.start_offset());
        if let Some(now_ms) = log.with_clock(|it| it.expiry_ms())
            && state.is_enabled
            && let (settings, _) = log.expiry_config(now_ms)
            && settings.cleanup_policy.delete
            && !is_doubtful
        {
            next = next.max(self.expired(
                log,
                replica,
                row,
                Limit::of_retention(&settings),
                now_ms,
            )?);
        }
        let (start, from) = (next.0, log.first_offset());
        if start > from || deleted > row.start {
            let epoch = log.epoch_of(start).unwrap_or(next.1);
            replica.submit(leader_epoch, TierChange::RaiseStart(start, epoch)).await?;
            if start > wanted && log.first_offset() >= start {
                mark!("retention deletes tiered records");
                info!(log = %log.name(), from, to = start, "log start offset advanced by retention");
            }
            replica.wake.notify_one();
        }
        Ok(())
    }

    /// Returns the first offset that retention keeps, and its leader epoch if the bucket's object lists have it.
    fn expired(
        &mut self,
        log: &PartitionLog,
        replica: &Replica,
        row: &Tier,
        limit: Limit,
        now_ms: TimestampMs,
    ) -> Result<(Offset, LeaderEpoch)> {
        let mut spans = log.spans(row.end()).map_err(Error::failed)?;
        // Leaving out the rest of a segment that is partly in the bucket can only keep records longer.
        for span in
            spans.iter_mut().filter(|it| row.live_root().is_some() && it.offsets.start < row.end())
        {
            span.size = 0;
        }
        let local: u64 = spans.iter().map(|span| span.size).sum();
        let is_kept = |it: Oldest| {
            it.row == (row.generation, row.start)
                && !limit.is_reached(now_ms.saturating_sub(it.age_base_ms), it.remote_after + local)
        };
        if (limit.ms < 0 && limit.bytes < 0) || self.0.is_some_and(is_kept) {
            return Ok((row.start, row.start_epoch));
        }
        let size = local + row.live_root().map_or(0, |root| root.size);
        let mut walk = Walk { limit, now_ms, size, start: row.start };
        match row.live_root().map_or(Ok(None), |root| walk.pass(&mut replica.look(None), root)) {
            Ok(None) => {}
            Ok(Some(kept)) => {
                let remote_after = walk.size.saturating_sub(local + kept.size);
                let row = (row.generation, walk.start);
                self.0 = Some(Oldest { row, age_base_ms: kept.age_base_ms, remote_after });
                return Ok((walk.start, kept.epochs[0]));
            }
            // The lists are being loaded, or the bucket is away.
            Err(_) => return Ok((walk.start, LeaderEpoch::NONE)),
        }
        for span in spans.iter().take_while(|it| it.offsets.end <= log.high_watermark_checkpoint())
        {
            walk.size -= span.size;
            if !limit.is_reached(span.age_ms(now_ms), walk.size) {
                break;
            }
            walk.start = span.offsets.end;
        }
        Ok((walk.start, LeaderEpoch::NONE))
    }
}
