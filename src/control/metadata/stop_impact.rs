//! What stopping one broker would do to the partitions.

use std::collections::BTreeSet;

use super::{MetadataImage, PartitionImage};
use crate::types::{NodeId, TopicIdPartition};

/// Counts of the partitions that have the broker in their ISR, by what would become of them.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct StopImpact {
    /// Would lose their leader or refuse `acks=all`, because other replicas are out of sync.
    pub at_risk: usize,
    /// The brokers of those replicas.
    pub out_of_sync: BTreeSet<NodeId>,
    /// Need all their replicas, so waiting does not help.
    pub without_spare: usize,
}

impl MetadataImage {
    /// Each partition with its state and the in-sync replicas that `acks=all` needs.
    #[doc(hidden)]
    pub fn with_min_isr(&self) -> impl Iterator<Item = (TopicIdPartition, &PartitionImage, usize)> {
        self.topics.values().flat_map(|topic| {
            let min_isr = self.min_isr(&topic.name);
            (0..).zip(&topic.partitions).map(move |(partition, state)| {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition };
                (id, &**state, min_isr.of(state.settled_count()))
            })
        })
    }

    #[doc(hidden)]
    pub fn stop_impact(&self, node: NodeId) -> StopImpact {
        self.stop_impact_without(node, &BTreeSet::new())
    }

    /// As if the brokers in `gone` had already left their ISRs.
    #[doc(hidden)]
    pub fn stop_impact_without(&self, node: NodeId, gone: &BTreeSet<NodeId>) -> StopImpact {
        let mut impact = StopImpact::default();
        for (_, state, min_isr) in self.with_min_isr() {
            let is_in_sync = |it: &&NodeId| state.isr.contains(it) && !gone.contains(it);
            if !is_in_sync(&&node) || state.isr.iter().filter(is_in_sync).count() > min_isr {
                continue;
            }
            let settled = state.replicas.iter().filter(|it| !state.adding.contains(it));
            let missing: Vec<_> = settled.filter(|it| !is_in_sync(it)).collect();
            match missing.is_empty() {
                true => impact.without_spare += 1,
                false => impact.at_risk += 1,
            }
            impact.out_of_sync.extend(missing);
        }
        impact
    }

    /// Replicas of the broker that have a leader and are not in its ISR, apart from those that a move is adding.
    #[doc(hidden)]
    pub fn lagging_replicas(&self, node: NodeId) -> usize {
        let partitions = self.topics.values().flat_map(|topic| &topic.partitions);
        partitions
            .filter(|it| it.leader != NodeId::NONE && it.replicas.contains(&node))
            .filter(|it| !it.isr.contains(&node) && !it.adding.contains(&node))
            .count()
    }
}
