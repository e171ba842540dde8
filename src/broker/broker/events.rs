//! What partitions ask of the broker: it notes it and wakes who does it.

use std::ops::Range;
use std::sync::Arc;

use super::conditions::outcomes::{Access, Outcomes};
use super::log_reporter::LogReporter;
use super::membership::evictions::Evictions;
use super::membership::isolation::Isolation;
use super::partition::PartitionEvents;
use super::publication::Publication;
use super::streams::alter_partition::IsrChanges;
use super::streams::quorum_changes::QuorumChanges;
use super::ticks::Ticks;
use crate::controller::sync_quorum::QuorumChange;
use crate::metadata::deleted::UndeletedAfter;
use crate::metadata::losses::Loss;
use crate::metadata::sync_quorum::SyncQuorum;
use crate::protocol::ErrorCode;
use crate::protocol::native::PartitionError;
use crate::quorum::RecentWrites;
use crate::types::{BrokerEpoch, LeaderEpoch, NodeId, Offset, TopicIdPartition};

#[derive(Debug)]
pub(super) struct Events {
    pub(super) publication: Arc<Publication>,
    pub(super) isr_changes: Arc<IsrChanges>,
    pub(super) quorum_changes: Arc<QuorumChanges>,
    pub(super) log_reporter: Arc<LogReporter>,
    pub(super) control: Arc<dyn super::ControlPlane>,
    pub(super) ticks: Arc<Ticks>,
    pub(super) isolation: Arc<Isolation>,
    pub(super) evictions: Arc<Evictions>,
    pub(super) outcomes: Arc<Outcomes>,
    pub(super) recent_writes: Arc<RecentWrites>,
}

impl PartitionEvents for Events {
    fn active_broker_epoch(&self, node: NodeId) -> Option<BrokerEpoch> {
        self.publication.with_image(|image| {
            let broker = image.broker(node).filter(|broker| broker.is_active())?;
            (!self.evictions.is_under_way(node)).then_some(broker.broker_epoch)
        })
    }

    fn can_serve(&self, node: NodeId, partition: TopicIdPartition) -> bool {
        self.publication.with_image(|image| image.can_serve(node, partition))
    }

    fn isr_change_wanted(&self, partition: TopicIdPartition) {
        self.isr_changes.want(partition);
    }

    fn may_serve(&self, isr: &[NodeId]) -> bool {
        self.isolation.may_serve(isr)
    }

    fn is_outdated(&self, partition: TopicIdPartition) -> bool {
        self.isolation.is_outdated(partition)
    }

    fn is_sidelined(&self, node: NodeId, partition: TopicIdPartition) -> bool {
        self.evictions.is_slow(node)
            && self.publication.with_image(|image| {
                image.topic_and_partition(partition).is_some_and(|(topic, state)| {
                    state.can_spare(node, image.min_isr(&topic.name).of(state.settled_count()))
                })
            })
    }

    fn unclean_epoch(&self, partition: TopicIdPartition) -> Option<LeaderEpoch> {
        self.publication.with_image(|image| image.unclean.get(&partition).copied())
    }

    fn undeleted_after(&self, partition: TopicIdPartition) -> Option<UndeletedAfter> {
        self.publication.with_image(|image| image.rows::<UndeletedAfter>().get(&partition.topic_id))
    }

    fn writes_stuck(&self, partition: TopicIdPartition) {
        let message = "appended records are not acknowledged, although enough replicas are in sync";
        let error = PartitionError::new(ErrorCode::UnknownServerError, message);
        self.outcomes.on_error(partition, Access::Write, &error);
    }

    fn follower_incomplete(&self, partition: TopicIdPartition, follower: NodeId, missing: Range<Offset>) {
        self.outcomes.incomplete.note(partition, follower, missing);
    }

    fn sync_quorum(&self, partition: TopicIdPartition) -> Option<SyncQuorum> {
        self.publication.with_image(|image| image.sync_quorum(partition))
    }

    fn has_page_cache_replica(&self, partition: TopicIdPartition) -> bool {
        self.publication.with_image(|image| image.has_page_cache_replica(partition))
    }

    fn quorum_change_wanted(&self, partition: TopicIdPartition, change: QuorumChange) {
        self.quorum_changes.want(partition, change);
    }

    fn comparison_wanted(&self, partition: TopicIdPartition) {
        self.log_reporter.want(partition);
    }

    fn lost(&self, losses: &[Loss]) {
        self.control.note_losses(losses);
    }

    fn written(&self, partition: TopicIdPartition) {
        self.recent_writes.note(partition);
    }

    fn tick_wanted(&self, partition: TopicIdPartition) {
        self.ticks.want(partition);
    }
}
