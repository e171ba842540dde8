//! Counts partitions and replicas for the summaries of topics and brokers, from this node's metadata image
//! or from a client's view.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::metadata::PartitionImage;
use crate::protocol::native::PartitionView;
use crate::types::NodeId;

/// The leader and the replica lists of one partition, borrowed for counting.
#[derive(Debug, Clone, Copy)]
pub struct ReplicaSet<'a> {
    leader: NodeId,
    replicas: &'a [NodeId],
    isr: &'a [NodeId],
    adding: &'a [NodeId],
}

impl ReplicaSet<'_> {
    /// Returns true if a replica is outside the ISR. Replicas that a reassignment is adding are expected
    /// to be behind, and do not count.
    pub fn is_under_replicated(self) -> bool {
        self.replicas.iter().any(|it| !self.isr.contains(it) && !self.adding.contains(it))
    }
}

impl<'a> From<&'a Arc<PartitionImage>> for ReplicaSet<'a> {
    fn from(image: &'a Arc<PartitionImage>) -> Self {
        Self {
            leader: image.leader,
            replicas: &image.replicas,
            isr: &image.isr,
            adding: &image.adding,
        }
    }
}

impl<'a> From<&'a PartitionView> for ReplicaSet<'a> {
    fn from(view: &'a PartitionView) -> Self {
        Self { leader: view.leader, replicas: &view.replicas, isr: &view.isr, adding: &view.adding }
    }
}

/// The total, leaderless and under-replicated partition counts of a topic or of the cluster.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionCounts {
    pub(super) total: usize,
    pub(super) leaderless: usize,
    pub(super) under_replicated: usize,
}

impl PartitionCounts {
    pub(super) fn of<'a>(partitions: impl IntoIterator<Item: Into<ReplicaSet<'a>>>) -> Self {
        let mut counts = Self::default();
        for partition in partitions {
            let partition: ReplicaSet<'a> = partition.into();
            counts.total += 1;
            counts.leaderless += usize::from(partition.leader.known().is_none());
            counts.under_replicated += usize::from(partition.is_under_replicated());
        }
        counts
    }
}

/// The number of partitions that one broker leads, and the number of replicas that it holds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaCounts {
    pub leaders: usize,
    pub replicas: usize,
}

impl ReplicaCounts {
    pub fn of<'a>(
        broker: NodeId,
        partitions: impl IntoIterator<Item: Into<ReplicaSet<'a>>>,
    ) -> Self {
        let mut counts = Self::default();
        for partition in partitions {
            let ReplicaSet { leader, replicas, .. } = partition.into();
            counts.leaders += usize::from(leader == broker);
            counts.replicas += usize::from(replicas.contains(&broker));
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{LeaderEpoch, PartitionEpoch};

    /// One healthy partition, one that lacks a follower, and one without a leader.
    fn partitions() -> [PartitionView; 3] {
        let ids = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
        let partition = |leader, replicas: &[i32], isr: &[i32]| PartitionView {
            partition: 0,
            leader,
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(0),
            replicas: ids(replicas),
            isr: ids(isr),
            elr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
        };
        [
            partition(NodeId(1), &[1, 2], &[1, 2]),
            partition(NodeId(1), &[1, 2, 3], &[1, 2]),
            partition(NodeId::NONE, &[3], &[]),
        ]
    }

    #[test]
    fn partitions_are_counted_by_their_health() {
        let expected = PartitionCounts { total: 3, leaderless: 1, under_replicated: 2 };
        assert_eq!(PartitionCounts::of(&partitions()), expected);
        let moving = PartitionView { adding: vec![NodeId(3)], ..partitions()[1].clone() };
        assert_eq!(PartitionCounts::of([&moving]).under_replicated, 0);
    }

    #[test]
    fn a_broker_has_its_assigned_replicas_whether_or_not_they_are_in_sync() {
        let counts = [1, 2, 3, 4].map(|id| ReplicaCounts::of(NodeId(id), &partitions()));
        assert_eq!(counts.map(|it| (it.leaders, it.replicas)), [(2, 2), (0, 2), (0, 2), (0, 0)]);
    }
}
