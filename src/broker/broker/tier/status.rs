//! A broker's report on its tiered storage bucket and on the tiered partitions that it leads. These types are sent
//! between nodes, so their layouts must not change within a version of the call that returns them.

use std::time::Duration;

use parking_lot::MutexGuard;
use serde::{Deserialize, Serialize};

use super::backups::BackupStatus;
use super::{Problems, Replica};
use crate::broker::partition::Partition;
use crate::broker::{Broker, disk_watch};
use crate::types::{Offset, TopicId, TopicIdPartition, time};

const READ_PROBLEM_FOR: Duration = Duration::from_mins(5);
/// How long an open transaction must hold uploads back before it is reported, in multiples of
/// `remote.log.manager.task.interval.ms`. Shorter waits are normal.
const TRANSACTION_PATIENCE: u32 = 10;

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TierReport {
    pub url: Option<String>,
    pub problem: Option<String>,
    pub led: Vec<LedTier>,
    /// The status of scheduled backups. `None` unless this broker takes them.
    pub backup: Option<BackupStatus>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct LedTier {
    pub id: TopicIdPartition,
    pub start_offset: Offset,
    pub local_start_offset: Offset,
    pub tiered_end_offset: Offset,
    pub high_watermark: Offset,
    pub remote_bytes: u64,
    pub local_bytes: u64,
    /// The bytes of closed segments that are not uploaded yet.
    pub lag_bytes: u64,
    /// The bytes that a new replica would copy: those not yet uploaded to tiered storage if it may skip uploaded
    /// records, or else the whole local log.
    pub tail_bytes: u64,
    pub objects: u64,
    pub is_borrowing: bool,
    pub problem: Option<String>,
}

impl Replica {
    /// Why the last read from the bucket failed, among those that have not succeeded since.
    pub(super) fn read_problem(&self) -> Option<String> {
        self.current_problems().reads.newest().cloned()
    }

    /// Locks and returns the replica's tiered storage errors, after dropping the failed bucket reads that are out of
    /// date.
    pub(super) fn current_problems(&self) -> MutexGuard<'_, Problems> {
        // A read that failed in an outage says nothing once the bucket is back.
        let passing = self.tiering.bucket_checks().filter(|it| it.passed);
        let age_max = passing.map_or(READ_PROBLEM_FOR, |it| it.first_age.min(READ_PROBLEM_FOR));
        let start = self.partition.upgrade().map(|it| it.log().first_offset());
        let mut problems = self.problems.lock();
        problems.reads.expire(age_max, time::now());
        problems.reads.end_within(0..start.unwrap_or(Offset::MAX));
        problems
    }

    pub(super) fn problem(&self) -> Option<String> {
        let (read, problems) = (self.read_problem(), self.problems.lock());
        let Problems { lead, local, eviction, damaged, .. } = &*problems;
        let of_steps = [lead, local, eviction].into_iter().flatten().next().cloned();
        of_steps.or_else(|| damaged.values().next_back().map(ToString::to_string)).or(read)
    }

    pub(super) fn note_held_at(&self, offset: Option<Offset>) {
        let known = &mut self.problems.lock().transaction;
        if known.map(|it| it.0) != offset {
            *known = offset.map(|it| (it, time::now()));
        }
    }

    pub(super) fn upload_obstacle(&self) -> Option<String> {
        let (offset, since) = self.problems.lock().transaction?;
        (time::now() - since >= self.tiering.settings().interval.saturating_mul(TRANSACTION_PATIENCE)).then(|| {
            format!("uploads wait for the transaction that is open from offset {offset}; see `kontiki txn list`")
        })
    }
}

/// Returns a warning if `remote.log.copy.disable=true` keeps `max.compaction.lag.ms` from being met. The controller
/// refuses that combination on a topic, but a broker's default can still produce it.
pub(super) fn unkept_lag(partition: &Partition) -> Option<String> {
    let settings = partition.log().config();
    let has_deadline = settings.cleanup_policy.compact && settings.max_compaction_lag_ms < i64::MAX;
    let cause = "with remote.log.copy.disable=true, tombstones do not reach the bucket, so max.compaction.lag.ms is not kept";
    (has_deadline && settings.tier.is_copy_disabled).then(|| cause.to_owned())
}

impl LedTier {
    /// Builds the status of a tiered partition that this broker leads. Counts a partly uploaded segment in full.
    /// Takes no partition's lock.
    pub(super) fn of(partition: &Partition) -> Option<Self> {
        let log = partition.log();
        let unlisted = partition.led_epoch().map(|_| partition.unlisted_problem())?;
        if !log.is_tiered() && unlisted.is_none() {
            return None;
        }
        let row = log.tier().map(|it| it.row).unwrap_or_default();
        let (root, start_offset) = (row.live_root(), log.first_offset());
        let tiered_end_offset = row.end().max(start_offset);
        let spans = log.spans(tiered_end_offset).unwrap_or_default();
        let is_copied = !log.config().tier.is_copy_disabled;
        let replica = partition.tier.get();
        let skips = replica.is_some_and(|it| it.tiering.settings().skips_tiered);
        let lag_bytes =
            spans.iter().filter(|it| !it.is_active && is_copied).map(|it| it.size).sum();
        let outage = || replica?.tiering.bucket_health()?.err().filter(|_| lag_bytes > 0);
        Some(Self {
            id: partition.id(),
            start_offset,
            local_start_offset: log.local_offset(),
            tiered_end_offset,
            high_watermark: log.high_watermark_checkpoint(),
            remote_bytes: root.map_or(0, |root| root.size),
            local_bytes: log.size(),
            lag_bytes,
            tail_bytes: if skips { spans.iter().map(|it| it.size).sum() } else { log.size() },
            objects: root.map_or(0, |root| root.count),
            is_borrowing: row.is_borrowing()
                || root.zip(replica).is_some_and(|(root, it)| !it.folder.owns(&root.id)),
            problem: replica
                .and_then(|it| it.problem())
                .or(unlisted)
                .or_else(|| outage().map(|it| it.to_string()))
                .or_else(|| replica?.upload_obstacle())
                .or_else(|| unkept_lag(partition)),
        })
    }
}

impl Broker {
    pub fn report_tiers(&self, is_wanted: &dyn Fn(TopicId) -> bool) -> TierReport {
        let partitions = self.registry.all();
        let wanted = partitions.values().filter(|it| {
            (it.tier.get().is_some() || it.log().unlisted().is_some()) && it.is_usable()
        });
        let wanted = wanted.filter(|it| is_wanted(it.id().topic_id));
        let of = |it: &std::sync::Arc<Partition>| disk_watch::on_log(it.log(), || LedTier::of(it));
        TierReport {
            url: self.tiering.bucket.as_ref().map(|it| it.location.to_string()),
            problem: self.tiering.bucket_health().and_then(Result::err).map(|it| it.to_string()),
            led: wanted.filter_map(of).collect(),
            backup: self.tiering.backups.status.lock().clone(),
        }
    }
}
