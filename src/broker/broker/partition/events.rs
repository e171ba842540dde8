//! What a partition asks of the broker that holds it.

use crate::controller::sync_quorum::QuorumChange;
use crate::metadata::sync_quorum::SyncQuorum;
use crate::types::{BrokerEpoch, LeaderEpoch, NodeId, TopicIdPartition};

/// Implemented by the broker. None of these may call a partition, wait, or take a lock that is held while one is called.
pub trait PartitionEvents: Send + Sync {
    /// The epoch of a broker that is registered, unfenced and not in controlled shutdown, by the published image.
    fn active_broker_epoch(&self, node: NodeId) -> Option<BrokerEpoch>;
    /// Whether a replica is in service at a broker that is active, by the published image.
    fn can_serve(&self, node: NodeId, partition: TopicIdPartition) -> bool;
    /// Whether clients may be served as a leader with this ISR: not when another may lead by now.
    fn may_serve(&self, isr: &[NodeId]) -> bool;
    /// Whether the broker gets no metadata, and does not lead the partition any more.
    fn is_outdated(&self, _partition: TopicIdPartition) -> bool {
        false
    }
    /// Whether the replica is to stay out of the ISR, because it would delay writes.
    fn is_sidelined(&self, _node: NodeId, _partition: TopicIdPartition) -> bool {
        false
    }
    /// The last leader epoch that began with an unclean election, by the published image.
    fn unclean_epoch(&self, partition: TopicIdPartition) -> Option<LeaderEpoch>;
    /// The partition has a proposal for the controller: send its `pending_alter` until there is an answer.
    fn isr_change_wanted(&self, partition: TopicIdPartition);
    /// The partition has no leader, or a contested one: report its log position to the controller.
    fn comparison_wanted(&self, _partition: TopicIdPartition) {}
    /// The latest undelete of the partition's topic.
    fn undeleted_after(&self, _partition: TopicIdPartition) -> Option<crate::metadata::deleted::UndeletedAfter> {
        None
    }
    /// The replica gives up records that may have been acknowledged.
    fn lost(&self, _losses: &[crate::metadata::losses::Loss]) {}

    /// The high watermark moved. Repeated every few seconds while it keeps moving.
    fn written(&self, _partition: TopicIdPartition) {}
    /// Writes wait, and have made no progress for longer than a slow follower can explain. Repeated at each tick.
    fn writes_stuck(&self, _partition: TopicIdPartition) {}
    /// A follower lacks these offsets, and stays in the ISR because that needs it. Repeated at each tick.
    fn follower_incomplete(&self, _partition: TopicIdPartition, _follower: NodeId, _missing: std::ops::Range<crate::types::Offset>) {}
    /// The partition's sync quorum, by the published image.
    fn sync_quorum(&self, _partition: TopicIdPartition) -> Option<SyncQuorum> {
        None
    }
    /// Whether an in-sync replica of the partition is in page-cache mode, by the published image.
    fn has_page_cache_replica(&self, _partition: TopicIdPartition) -> bool {
        false
    }
    /// The leader needs this change of its sync quorum. Repeated at each tick until the image has it.
    fn quorum_change_wanted(&self, _partition: TopicIdPartition, _change: QuorumChange) {}
    /// Put the partition into the set that is ticked, every 100 ms or so.
    fn tick_wanted(&self, partition: TopicIdPartition);
}
