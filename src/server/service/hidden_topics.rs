//! Counts the topics and partitions that a caller may not describe, so that a health check can still cover
//! the whole cluster.
//!
//! Invariant: the counts name no topic, so Describe on the cluster is enough to read them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::counts::{ReplicaCounts, ReplicaSet};
use super::envelope::Query;
use super::{AclOperation, RequestContext, Resource, Service};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::InternalTopic;
use crate::protocol::envelope::{Message, Schema};
use crate::types::NodeId;

#[derive(Debug, Serialize, Deserialize)]
pub struct CountHiddenTopics;

impl Message for CountHiddenTopics {
    const SCHEMA: Schema = Schema { name: "CountHiddenTopics", number: 1, version: 1, level: 6 };
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HiddenTopics {
    pub topics: usize,
    /// The number of hidden topics that are not internal topics.
    pub user_topics: usize,
    pub partitions: usize,
    pub leaderless: usize,
    /// The number of under-replicated partitions. Like `under_min_isr`, it counts only partitions that have a
    /// leader.
    pub out_of_sync: usize,
    pub under_min_isr: usize,
    /// Partitions that are being reassigned.
    pub moving: usize,
    pub brokers: BTreeMap<NodeId, ReplicaCounts>,
}

impl Query for CountHiddenTopics {
    type Reply = HiddenTopics;

    fn access(&self) -> Access {
        Access::Cluster(AclOperation::Describe)
    }

    fn answer(self, service: &Service, context: &RequestContext) -> Result<HiddenTopics, Refusal> {
        Ok(service.hidden_topics(context))
    }
}

impl Service {
    /// Counts the topics that the caller may not describe, and their partitions. Does not check the caller's
    /// permission on the cluster.
    pub fn hidden_topics(&self, context: &RequestContext) -> HiddenTopics {
        let (image, mut hidden) = (self.node.image(), HiddenTopics::default());
        for topic in image.live_topics() {
            if self.allows(context, AclOperation::Describe, Resource::Topic(&topic.name)) {
                continue;
            }
            hidden.topics += 1;
            hidden.user_topics += usize::from(InternalTopic::of_name(&topic.name).is_none());
            let min_isr = image.min_isr(&topic.name);
            for state in &topic.partitions {
                hidden.partitions += 1;
                hidden.moving += usize::from(state.is_moving());
                for node in &state.replicas {
                    let counts = hidden.brokers.entry(*node).or_default();
                    counts.replicas += 1;
                    counts.leaders += usize::from(state.leader == *node);
                }
                if state.leader.known().is_none() {
                    hidden.leaderless += 1;
                    continue;
                }
                hidden.out_of_sync += usize::from(ReplicaSet::from(state).is_under_replicated());
                let is_short = state.isr.len() < min_isr.of(state.settled_count());
                hidden.under_min_isr += usize::from(is_short);
            }
        }
        hidden
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_and_its_reply_match_their_golden_bytes() {
        Golden::new("hidden-topics")
            .with::<CountHiddenTopics>("CountHiddenTopics")
            .with::<HiddenTopics>("HiddenTopics")
            .check();
    }
}
