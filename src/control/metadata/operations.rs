//! Long-running operations that move replicas. See `docs/decisions/0024-operations.md`.
//!
//! Invariant: at most one operation runs, and all that a new controller needs to continue it is in the image.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::tables::{Table, TableId};
use super::{BrokerImage, MetadataImage};
use crate::types::gather::Gather;
use crate::types::probes::regressed;
use crate::types::{NodeId, RaftNodeId, TimestampMs, TopicId, TopicIdPartition};

/// The format level that introduced long-running operations.
pub(crate) const OPERATIONS_LEVEL: i16 = 4;
/// How many ended operations the metadata keeps.
const ENDED_MAX: u64 = 50;

/// The goal of a long-running operation that moves replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationGoal {
    Balance,
    Decommission {
        brokers: Vec<NodeId>,
    },
    ReplicationFactor {
        topic_id: TopicId,
        factor: u16,
    },
    /// Applies replica assignments that the operator has chosen.
    Reassignment,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationState {
    Running,
    Done,
    Cancelled,
    Failed { reason: String },
}

/// New replicas for one partition, the preferred leader first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedMove {
    pub partition: TopicIdPartition,
    pub from: Vec<NodeId>,
    pub to: Vec<NodeId>,
    /// The size of one replica in bytes when the move was planned.
    pub size: u64,
}

impl PlannedMove {
    pub fn adding(&self) -> impl Iterator<Item = NodeId> {
        self.to.iter().copied().filter(|node| !self.from.contains(node))
    }

    /// The bytes that this move copies: the partition's size for each added replica.
    pub fn bytes(&self) -> u64 {
        self.size.saturating_mul(self.adding().count() as u64)
    }
}

/// Bytes that these moves copy.
pub fn total_bytes(moves: &[PlannedMove]) -> u64 {
    moves.iter().map(PlannedMove::bytes).fold(0, u64::saturating_add)
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The operation's sequence number, starting at 1.
    pub id: u64,
    pub goal: OperationGoal,
    pub state: OperationState,
    pub principal: String,
    pub started_ms: TimestampMs,
    pub ended_ms: Option<TimestampMs>,
    /// The replication throttle, in bytes per second per broker.
    pub throttle: Option<u64>,
    pub moves_total: usize,
    pub moves_done: usize,
    /// The number of moves that were abandoned, for example because their partition was deleted or reassigned by
    /// another request.
    pub moves_skipped: usize,
    /// The number of moves that have not started. They are the last ones of the plan.
    pub moves_queued: usize,
    /// The moves in progress. After a cancel, the moves that could not be reverted.
    pub active: Vec<PlannedMove>,
    pub bytes_total: u64,
    /// The total bytes that the operation's queued and running partition moves copy.
    pub bytes_left: u64,
}

/// The settings of continuous balancing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Balancer {
    pub interval_seconds: u32,
    pub throttle: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationRecord {
    /// The complete state of an operation. If the operation has ended, this record also removes its plan.
    State(Operation),
    /// Replaces the plan of the running operation.
    Plan(Vec<PlannedMove>),
    /// The broker is decommissioned, and must not register again with this metadata directory.
    Removed { node_id: NodeId, disk: Option<RaftNodeId> },
    /// A new node has taken the id of a decommissioned one.
    Readmitted { node_id: NodeId },
    /// Sets the settings of continuous balancing. `None` turns it off.
    Balancer(Option<Balancer>),
    /// An operator has set the replication factor of this internal topic, so brokers no longer raise it.
    FactorChosen { topic_id: TopicId },
}

impl MetadataImage {
    pub fn running_operation(&self) -> Option<Operation> {
        self.table(TableId::RunningOperation).get(&())
    }

    pub(crate) fn operation_plan(&self) -> Vec<PlannedMove> {
        self.table(TableId::OperationPlan).get(&()).unwrap_or_default()
    }

    /// The running operation and the retained ended ones, newest first.
    pub fn operations(&self) -> Vec<Operation> {
        let ended = self.table::<u64, Operation>(TableId::EndedOperations);
        let mut all: Vec<_> =
            ended.iter().map(|(_, it)| it).chain(self.running_operation()).collect();
        all.sort_unstable_by_key(|it| std::cmp::Reverse(it.id));
        all
    }

    pub fn balancer(&self) -> Option<Balancer> {
        self.table(TableId::Balancer).get(&())
    }

    pub fn has_chosen_factor(&self, topic_id: TopicId) -> bool {
        self.table::<_, ()>(TableId::ChosenFactors).get(&topic_id).is_some()
    }

    /// Decommissioned brokers, each with its metadata directory if it was registered.
    pub fn removed_brokers(&self) -> Table<NodeId, Option<RaftNodeId>> {
        self.table(TableId::RemovedBrokers)
    }

    pub fn is_removed(&self, node_id: NodeId, disk: RaftNodeId) -> bool {
        self.removed_brokers().get(&node_id) == Some(Some(disk))
    }

    /// The brokers that the running operation decommissions.
    pub fn decommissioning(&self) -> Vec<NodeId> {
        match self.running_operation().map(|it| it.goal) {
            Some(OperationGoal::Decommission { brokers }) => brokers,
            _ => Vec::new(),
        }
    }

    /// The brokers among `nodes` that hold no replica.
    pub fn emptied(&self, nodes: &[NodeId]) -> BTreeSet<NodeId> {
        let holds = |node| {
            let mut partitions = self.topics.values().flat_map(|topic| &topic.partitions);
            partitions.any(|it| it.replicas.contains(node))
        };
        nodes.iter().filter(|node| !holds(node)).copied().gather()
    }

    /// The brokers that may get new partitions: all but those that are being decommissioned. A stopped broker counts,
    /// because a partition keeps its replicas long after the broker is back.
    pub fn placeable_brokers(&self) -> impl Iterator<Item = &BrokerImage> {
        let leaving = self.decommissioning();
        self.brokers.values().map(|broker| &**broker).filter(move |broker| {
            let is_left_out =
                regressed!(FactorFromLiveBrokers) && broker.in_controlled_shutdown && broker.fenced;
            !is_left_out && !leaving.contains(&broker.registration.node_id)
        })
    }

    pub(super) fn replay_operation(&mut self, record: &OperationRecord) {
        match record {
            OperationRecord::State(operation) if operation.state == OperationState::Running => {
                self.set_row(TableId::RunningOperation, &(), Some(operation));
            }
            OperationRecord::State(operation) => {
                self.set_row(TableId::RunningOperation, &(), None::<()>);
                self.set_row(TableId::OperationPlan, &(), None::<()>);
                self.set_row(TableId::EndedOperations, &operation.id, Some(operation));
                let expired = operation.id.saturating_sub(ENDED_MAX);
                self.set_row(TableId::EndedOperations, &expired, None::<()>);
            }
            OperationRecord::Plan(moves) => self.set_row(TableId::OperationPlan, &(), Some(moves)),
            OperationRecord::Removed { node_id, disk } => {
                self.set_row(TableId::RemovedBrokers, node_id, Some(disk));
            }
            OperationRecord::Readmitted { node_id } => {
                self.set_row(TableId::RemovedBrokers, node_id, None::<()>);
            }
            OperationRecord::FactorChosen { topic_id } => {
                self.set_row(TableId::ChosenFactors, topic_id, Some(()))
            }
            OperationRecord::Balancer(balancer) => self.set_row(TableId::Balancer, &(), *balancer),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::{Golden, samples};
    use crate::metadata::FORMAT_FEATURE;

    #[test]
    fn a_snapshot_with_operations_matches_its_golden_bytes() {
        let mut image = MetadataImage::default();
        image.features.insert(FORMAT_FEATURE.to_owned(), OPERATIONS_LEVEL);
        let samples = samples::<OperationRecord>("r");
        for label in
            ["r/2.Done", "r", "r/0.Plan", "r/0.Removed", "r/0.Balancer", "r/0.FactorChosen"]
        {
            image.replay_operation(&samples.iter().find(|it| it.label == label).unwrap().value);
        }
        assert_eq!(image.tables.encoded().count(), 6);
        let bytes = image.to_snapshot();
        assert_eq!(MetadataImage::from_snapshot(&bytes).unwrap().operations(), image.operations());
        Golden::new("operations").with_bytes("Snapshot", "one row in each table", &bytes).check();
    }

    #[test]
    fn only_the_latest_ended_operations_are_kept() {
        let mut image = MetadataImage::default();
        let sample = samples::<Operation>("o").remove(0).value;
        for id in 1..=60 {
            let ended = Operation { id, state: OperationState::Done, ..sample.clone() };
            image.replay_operation(&OperationRecord::State(ended));
        }
        let ids: Vec<_> = image.operations().iter().map(|it| it.id).collect();
        assert_eq!(ids, Vec::from_iter((11..=60).rev()));
    }
}
