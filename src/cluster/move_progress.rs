//! Progress of partition reassignments: bytes left, rate and time left.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::sleep;

use super::{ClusterService, Result};
use crate::client::Admin;
use crate::controller::{OperationReply, OperationRequest};
use crate::metadata::operations::OperationState;
use crate::protocol::native::PartitionView;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::nodes;
use crate::types::{NodeId, TopicIdPartition, time};

/// The time between the two samples from which the copy rate is computed.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct MoveProgress {
    pub moving: Vec<MovingPartition>,
    /// The number of moving partitions that are omitted because the caller may not describe their topics. Null if unknown.
    pub omitted: Option<usize>,
    /// The total bytes still to copy. Null if a leader does not answer, or if moves may be omitted.
    pub bytes_left: Option<u64>,
    pub bytes_per_second: Option<u64>,
    pub seconds_left: Option<u64>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct MovingPartition {
    pub topic: String,
    pub partition: i32,
    pub leader: NodeId,
    pub isr: Vec<NodeId>,
    pub adding: Vec<NodeId>,
    pub removing: Vec<NodeId>,
    pub waits_for: Vec<NodeId>,
    /// The brokers that have paused copying this partition to keep `log.dirs.min.free` free.
    pub short_of_space: Vec<NodeId>,
    /// The bytes still to copy. Null if the leader does not answer.
    pub bytes_left: Option<u64>,
}

impl MoveProgress {
    fn new(moving: Vec<MovingPartition>, omitted: Option<usize>) -> Self {
        let sum: Option<u64> = moving.iter().map(|it| it.bytes_left).sum();
        Self { moving, omitted, bytes_left: sum.filter(|_| omitted == Some(0)), ..Self::default() }
    }

    fn known_bytes_left(&self) -> u64 {
        self.moving.iter().filter_map(|it| it.bytes_left).sum()
    }

    /// The bytes that the visible reassignments have copied since the sample `before`. `None` if a size is
    /// unknown in either sample.
    fn copied_since(&self, before: &Self) -> Option<u64> {
        let is_known = self.moving.iter().chain(&before.moving).all(|it| it.bytes_left.is_some());
        is_known.then(|| before.known_bytes_left().saturating_sub(self.known_bytes_left()))
    }
}

impl ClusterService {
    /// Reports the progress of reassignments from two samples or, with `wait`, keeps sampling until all are
    /// complete. While waiting, `on_sample` is called with the bytes copied in each interval and the bytes left, as
    /// far as they are known.
    pub async fn move_progress(
        &self,
        context: &RequestContext,
        wait: bool,
        mut on_sample: impl FnMut(u64, u64),
    ) -> Result<MoveProgress> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
        let mut is_queued = wait && self.has_queued_moves(context).await;
        let mut progress = self.sample_moves(context, admin).await?;
        while !progress.moving.is_empty() || is_queued || (wait && progress.omitted > Some(0)) {
            let (before, started) = (progress, time::now());
            sleep(SAMPLE_INTERVAL).await;
            is_queued = wait && self.has_queued_moves(context).await;
            progress = self.sample_moves(context, admin).await?;
            let copied = progress.copied_since(&before);
            if let (Some(copied), Some(left)) = (copied, progress.bytes_left) {
                let rate = per_second(copied, time::now() - started);
                progress.bytes_per_second = Some(rate);
                progress.seconds_left = (rate > 0).then(|| left.div_ceil(rate));
            }
            if !wait {
                break;
            }
            on_sample(copied.unwrap_or(0), progress.known_bytes_left());
        }
        if wait {
            self.require_current(context).await?;
        }
        Ok(progress)
    }

    /// Returns true if a running operation has moves that it has not started yet. Call it before sampling, so that a move
    /// that starts in between shows in the sample.
    async fn has_queued_moves(&self, context: &RequestContext) -> bool {
        let listed = Box::pin(self.operate(context, OperationRequest::List)).await;
        let Ok(OperationReply::List { operations, .. }) = listed else { return false };
        operations.iter().any(|it| it.state == OperationState::Running && it.moves_queued > 0)
    }

    async fn sample_moves(&self, context: &RequestContext, admin: &Admin) -> Result<MoveProgress> {
        let cluster = self.visible_metadata(context).await?;
        let omitted = self.source.hidden_topics_if_told(context).await?.map(|it| it.moving);
        let mut moving = Vec::new();
        let mut shortages = Box::pin(self.shortages(&cluster)).await;
        let tails = self.tier_tails(&cluster).await;
        for topic in cluster.topics.into_values() {
            for view in &topic.partitions {
                if view.adding.is_empty() && view.removing.is_empty() {
                    continue;
                }
                let id = TopicIdPartition { topic_id: topic.topic_id, partition: view.partition };
                let bytes_left = bytes_left(admin, id, view, tails.get(&id).copied()).await;
                moving.push(MovingPartition {
                    topic: topic.name.clone(),
                    partition: view.partition,
                    leader: view.leader,
                    isr: view.isr.clone(),
                    adding: view.adding.clone(),
                    removing: view.removing.clone(),
                    waits_for: waits_for(view),
                    short_of_space: shortages
                        .remove(&(topic.name.clone(), view.partition))
                        .unwrap_or_default(),
                    bytes_left,
                });
            }
        }
        Ok(MoveProgress::new(moving, omitted))
    }
}

pub fn waiting_for_space(brokers: &BTreeSet<NodeId>) -> String {
    let brokers = nodes(&Vec::from_iter(brokers.iter().copied()));
    format!("waiting for free space on broker {brokers}, which is near log.dirs.min.free")
}

fn per_second(bytes: u64, elapsed: Duration) -> u64 {
    let rate = u128::from(bytes) * 1000 / elapsed.as_millis().max(1);
    u64::try_from(rate).unwrap_or(u64::MAX)
}

/// The total bytes by which a reassignment's target replicas are behind the leader. For a tiered partition, they copy
/// only the end of the leader's local log, whose size is `tail`.
async fn bytes_left(
    admin: &Admin,
    id: TopicIdPartition,
    view: &PartitionView,
    tail: Option<u64>,
) -> Option<u64> {
    let leader = admin.replica_state(view.leader, id).await.ok()?;
    let mut left = 0;
    for node in waits_for(view) {
        // A replica that has not begun yet has nothing.
        let size = admin.replica_state(node, id).await.map_or(0, |state| state.size);
        left += tail.unwrap_or(leader.size).saturating_sub(size);
    }
    Some(left)
}

fn waits_for(partition: &PartitionView) -> Vec<NodeId> {
    let PartitionView { replicas, adding, removing, isr, .. } = partition;
    crate::controller::awaited_replicas(replicas, adding, removing, isr)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_total_with_an_unknown_part_is_unknown() {
        let partition = |bytes_left| MovingPartition {
            topic: "t".to_owned(),
            partition: 0,
            leader: NodeId(1),
            isr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
            waits_for: Vec::new(),
            short_of_space: Vec::new(),
            bytes_left,
        };
        let of = |second, omitted| {
            MoveProgress::new(vec![partition(Some(5)), partition(second)], omitted)
        };
        let known = of(Some(7), Some(0));
        assert_eq!(known.bytes_left, Some(12));
        for unknown in [of(None, Some(0)), of(Some(7), Some(1)), of(Some(7), None)] {
            assert_eq!(unknown.bytes_left, None);
        }
        assert_eq!(of(Some(4), Some(0)).copied_since(&known), Some(3));
        assert_eq!(of(None, Some(0)).copied_since(&known), None);
    }

    #[test]
    fn a_slow_look_is_part_of_the_time() {
        assert_eq!(per_second(9000, Duration::from_millis(1500)), 6000);
        assert_eq!(per_second(5, Duration::ZERO), 5000);
    }
}
