//! The metadata changes that the partial failure detector (`Judge`) requests, such as demoting a broker or moving
//! leaders.
//!
//! Invariant: leaders come from the ISR or the ELR by the rules of every other election, so a wrong diagnosis loses no
//! committed record.

use serde::{Deserialize, Serialize};

use crate::controller::envelope::{Access, Request};
use crate::controller::sweep::Sweep;
use crate::controller::{DecisionContext, Refusal, brokers};
use crate::metadata::demotion::{Demotion, schema};
use crate::metadata::incomplete::IncompleteReplicas;
use crate::metadata::tier::BucketFault;
use crate::metadata::{MetadataImage, MetadataRecord, PartitionImage};
use crate::protocol::envelope::{Message, Schema};
use crate::types::text::count;
use crate::types::{NodeId, PartitionEpoch, TopicIdPartition};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ruling {
    Demote(NodeId, Demotion),
    Restore(NodeId),
    Reroute(Vec<Reroute>),
    BucketFault(NodeId),
    EndBucketFault(NodeId),
    /// Records, for each partition, the replicas that lack the oldest records of their leader's log; `None` clears the
    /// list.
    Incomplete(Vec<(TopicIdPartition, Option<IncompleteReplicas>)>),
}

/// A change of one partition's leader or ISR. It has no effect if the partition epoch has changed since it was decided.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reroute {
    pub(super) partition: TopicIdPartition,
    pub(super) partition_epoch: PartitionEpoch,
    pub(super) leader: NodeId,
    /// The replica to remove from the ISR, if any.
    pub(super) leaving: Option<NodeId>,
}

impl Reroute {
    fn record(&self, image: &MetadataImage) -> Option<MetadataRecord> {
        let found = image.topic_and_partition(self.partition);
        let (topic, old) = found.filter(|(_, old)| old.partition_epoch == self.partition_epoch)?;
        let mut wanted = PartitionImage::clone(old);
        // A member of the ELR is elected from an empty ISR, as after a fencing.
        wanted.isr.retain(|it| old.isr.contains(&self.leader) && Some(*it) != self.leaving);
        let acceptable = |node| node == self.leader && image.is_active(node);
        let sweep = Sweep::new(image, &acceptable);
        let record = sweep.change(self.partition, old, wanted, image.min_isr(&topic.name));
        record.filter(|it| !brokers::is_leaderless(it))
    }
}

impl Message for Ruling {
    const SCHEMA: Schema = schema("Ruling", 6);
}

impl Request for Ruling {
    type Reply = ();

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        match self {
            Self::Demote(node, demotion) => format!("demote broker {node}: {}", demotion.cause),
            Self::Restore(node) => format!("end the demotion of broker {node}"),
            Self::BucketFault(node) => format!("take the work in the bucket from broker {node}"),
            Self::EndBucketFault(node) => format!("let broker {node} work in the bucket again"),
            Self::Incomplete(all) => {
                format!("note the incomplete replicas of {}", count(all.len(), "partition"))
            }
            Self::Reroute(all) => {
                format!("avoid a failing node or link in {}", count(all.len(), "partition"))
            }
        }
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        Ok((self.records(image), ()))
    }
}

impl Ruling {
    pub(super) fn records(&self, image: &MetadataImage) -> Vec<MetadataRecord> {
        match self {
            Self::Demote(node, demotion) => vec![MetadataRecord::put_row(node, demotion)],
            Self::Restore(node) => vec![MetadataRecord::remove_row::<Demotion>(node)],
            Self::BucketFault(node) => vec![MetadataRecord::put_row(node, &BucketFault)],
            Self::EndBucketFault(node) => vec![MetadataRecord::remove_row::<BucketFault>(node)],
            Self::Incomplete(all) => Vec::from_iter(all.iter().map(|(id, row)| match row {
                Some(row) => MetadataRecord::put_row(id, row),
                None => MetadataRecord::remove_row::<IncompleteReplicas>(id),
            })),
            Self::Reroute(all) => all.iter().filter_map(|it| it.record(image)).collect(),
        }
    }
}
