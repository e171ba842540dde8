//! What stopping one broker would do to the partitions.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{MetadataImage, PartitionImage, TopicImage};
use crate::types::{NodeId, TopicIdPartition};

/// The effect of stopping one broker on the partitions that have it in their ISR.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct StopImpact {
    /// The number of partitions that would lose their leader or refuse `acks=all` writes, because other replicas are
    /// out of sync.
    pub at_risk: usize,
    /// The brokers that hold the out-of-sync replicas of the partitions at risk.
    pub out_of_sync: BTreeSet<NodeId>,
    /// The number of partitions that would refuse writes although all their replicas are in sync, so that waiting does
    /// not help.
    pub without_spare: usize,
}

impl MetadataImage {
    /// Iterates over the partitions of live topics, each with its state and the number of in-sync replicas that `acks=all` needs.
    pub fn with_min_isr(&self) -> impl Iterator<Item = (TopicIdPartition, &PartitionImage, usize)> {
        self.partitions_of(self.live_topics())
    }

    /// As [`MetadataImage::with_min_isr`], with the partitions of deleted topics, which need working leaders too.
    pub fn all_with_min_isr(
        &self,
    ) -> impl Iterator<Item = (TopicIdPartition, &PartitionImage, usize)> {
        self.partitions_of(self.topics.values())
    }

    fn partitions_of<'a>(
        &'a self,
        topics: impl Iterator<Item = &'a Arc<TopicImage>>,
    ) -> impl Iterator<Item = (TopicIdPartition, &'a PartitionImage, usize)> {
        topics.flat_map(|topic| {
            let min_isr = self.min_isr(&topic.name);
            (0..).zip(&topic.partitions).map(move |(partition, state)| {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition };
                (id, &**state, min_isr.of(state.settled_count()))
            })
        })
    }

    pub fn stop_impact(&self, node: NodeId) -> StopImpact {
        self.stop_impact_without(node, &BTreeSet::new())
    }

    /// The effect of stopping broker `node`, assuming that the brokers in `gone` have already left their ISRs.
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

    /// The number of partitions with a leader in which the broker's replica is out of sync. Replicas that a
    /// reassignment is adding do not count.
    pub fn lagging_replicas(&self, node: NodeId) -> usize {
        let partitions = self.live_topics().flat_map(|topic| &topic.partitions);
        partitions
            .filter(|it| it.leader != NodeId::NONE && it.replicas.contains(&node))
            .filter(|it| !it.isr.contains(&node) && !it.adding.contains(&node))
            .count()
    }
}
