//! Share groups at the partition leader: share sessions, acquisition, acknowledgement and dead letters.
//!
//! ```text
//! ShareFetch -> sessions -> acknowledge, acquire (memory) -> one write to the group's coordinator -> response
//! ```
//! Invariant: no record is sent and no acknowledgement confirmed until the coordinator has committed a write that this
//! leader made after the acquisition or acknowledgement. A leader that was replaced without noticing therefore delivers
//! nothing.

mod config;
mod dead_letters;
mod fetch;
mod metrics;
mod partition;
mod persistence;
mod sessions;
mod unstarted;

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::FutureExt;
use parking_lot::Mutex;

pub use self::config::ShareConfig;
pub use self::fetch::{Delivered, ShareQuery};
use self::metrics::ShareMetrics;
pub use self::partition::Receipt;
use self::partition::SharePartition;
use self::sessions::Sessions;
pub use self::sessions::{ShareConnection, ShareMember};
use super::Broker;
use super::partition::Partition;
use crate::coordinator::group::share::Acknowledgement;
use crate::net::Reply;
use crate::protocol::ErrorCode;
use crate::protocol::native::{
    DeadLettersReply, DeadLettersRequest, Frame, Kind, OffsetQuery, PartitionError,
    ShareStateReply, WireError,
};
use crate::types::quota::{Asker, Claim};
use crate::types::tasks::boxed;
use crate::types::{LeaderEpoch, Offset, TopicIdPartition, time};

/// The most share-partitions that one broker keeps in memory. Each has a task.
const PARTITIONS_MAX: usize = 100_000;
/// The bytes that each share-partition counts against `max.broker.member.bytes`.
const PARTITION_SIZE: u64 = 3 << 10;

/// Everything that this broker keeps for share consumers.
#[derive(Debug, Default)]
pub(super) struct Shares {
    sessions: Mutex<Sessions>,
    cache: Mutex<Cache>,
    metrics: ShareMetrics,
}

#[derive(Debug, Default)]
struct Cache {
    groups: HashMap<Arc<str>, HashMap<TopicIdPartition, Arc<SharePartition>>>,
    count: usize,
}

impl Shares {
    fn find(&self, group: &str, id: TopicIdPartition) -> Option<Arc<SharePartition>> {
        self.cache.lock().groups.get(group)?.get(&id).cloned()
    }

    fn of_group(&self, group: &str) -> Vec<Arc<SharePartition>> {
        self.cache.lock().groups.get(group).into_iter().flat_map(HashMap::values).cloned().collect()
    }

    fn forget(&self, shared: &Arc<SharePartition>) {
        let (cache, id) = (&mut *self.cache.lock(), shared.partition.id());
        let Some(group) = cache.groups.get_mut(&shared.group) else { return };
        if group.get(&id).is_some_and(|it| Arc::ptr_eq(it, shared)) {
            group.remove(&id);
            cache.count -= 1;
        }
        if group.is_empty() {
            cache.groups.remove(&shared.group);
        }
    }
}

impl Broker {
    /// Returns the partition and its log start offset. Fails unless this broker leads it.
    fn led_partition(
        &self,
        id: TopicIdPartition,
    ) -> Result<(Arc<Partition>, Offset), PartitionError> {
        let partition = self.find_partition(id)?;
        let earliest = partition.list_offset(OffsetQuery::Earliest, LeaderEpoch::NONE, false)?;
        Ok((partition, earliest.offset))
    }

    /// Finds or creates the share-partition, which may still be loading, and returns it with the log start offset.
    /// Fails unless this broker leads the partition.
    fn share_partition(
        self: &Arc<Self>,
        group: &Arc<str>,
        id: TopicIdPartition,
    ) -> Result<(Arc<SharePartition>, Offset), PartitionError> {
        let (partition, log_start) = self.led_partition(id)?;
        let shares = &self.metrics.workload.shares;
        if let Some(shared) = shares.find(group, id) {
            if shared.follows(&partition) {
                return Ok((shared, log_start));
            }
            shared.end(ErrorCode::NotLeaderOrFollower);
            shares.forget(&shared);
        }
        let cache = &mut *shares.cache.lock();
        if cache.count >= PARTITIONS_MAX {
            let message = format!("this broker already serves {PARTITIONS_MAX} share-partitions");
            return Err(PartitionError::new(ErrorCode::UnknownServerError, message));
        }
        let mut claim = self.quotas.as_ref().map(|quotas| Claim::new(&quotas.members));
        if let Some(Err(limit)) =
            claim.as_mut().map(|it| it.resize(PARTITION_SIZE, Asker::Admitted))
        {
            // Share consumers retry after this one.
            return Err(PartitionError::new(ErrorCode::OffsetNotAvailable, limit.to_string()));
        }
        let shared =
            cache.groups.entry(group.clone()).or_default().entry(id).or_insert_with(|| {
                let shared = SharePartition::new(group.clone(), partition);
                let keep = persistence::keep(Arc::downgrade(self), shared.clone());
                self.data.spawn(boxed(keep.map(move |()| drop(claim))));
                cache.count += 1;
                shared
            });
        Ok((shared.clone(), log_start))
    }

    /// Applies a share consumer's acknowledgements in memory at once. The receipt tells when they are durable.
    pub fn acknowledge_shared(
        &self,
        member: &ShareMember,
        id: TopicIdPartition,
        acknowledgements: &[Acknowledgement],
        config: &ShareConfig,
    ) -> Result<Receipt, PartitionError> {
        let (partition, _) = self.led_partition(id)?;
        let shares = &self.metrics.workload.shares;
        let shared = shares.find(&member.group, id).filter(|it| it.follows(&partition));
        let changed = shared.and_then(|shared| {
            shared.change(&config.limits, |window| {
                let now_ms = time::steady_ms();
                let tally =
                    window.acknowledge(&member.id, acknowledgements, &config.limits, now_ms);
                (tally.is_ok(), tally)
            })
        });
        let Some((tally, receipt)) = changed else {
            let message =
                "the member holds no records of this partition; its leader may have changed";
            return Err(PartitionError::new(ErrorCode::InvalidRecordState, message));
        };
        shares.metrics.count(&tally.map_err(|it| PartitionError::new(it.code, it.message))?);
        Ok(receipt)
    }

    /// Serves [`Kind::ShareState`] and [`Kind::DeadLetters`].
    pub(super) async fn on_share_call(self: Arc<Self>, frame: Frame) -> Result<Reply, WireError> {
        let malformed = |error: crate::codec::Error| WireError::Malformed(error.to_string());
        if frame.kind == Kind::ShareState {
            let reply: ShareStateReply =
                self.share_state_here(frame.body().map_err(malformed)?).await;
            return Ok(Reply::new(&reply));
        }
        let DeadLettersRequest { partition } = frame.body().map_err(malformed)?;
        let appended = self.append_dead_letters(partition, &frame.payload).await;
        Ok(Reply::new(&DeadLettersReply { appended }))
    }
}
