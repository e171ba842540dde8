//! Controller requests that start, cancel and describe operations (such as balancing) and drain brokers, and their
//! replies.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::metadata::operations::{Balancer, Operation, OperationGoal, PlannedMove};
use crate::types::text::nodes;
use crate::types::{NodeId, TopicIdPartition};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationRequest {
    /// Plans and starts a set of replica moves, such as a balance or a decommission. The reply is
    /// [`OperationReply::Plan`].
    Start(NewOperation),
    /// Reverts the moves in progress, unless their new replicas are needed. Finished moves stay.
    Cancel {
        id: u64,
        validate_only: bool,
    },
    SetThrottle {
        id: u64,
        throttle: Option<u64>,
        validate_only: bool,
    },
    SetBalancer {
        balancer: Option<Balancer>,
        validate_only: bool,
    },
    Drain {
        node_id: NodeId,
        force: bool,
        validate_only: bool,
    },
    Undrain {
        node_id: NodeId,
        validate_only: bool,
    },
    /// The active controller's request to itself to continue the running operation, such as a balance or a
    /// decommission. `members` are all quorum members, including the `voters`.
    Advance {
        voters: BTreeSet<NodeId>,
        members: BTreeSet<NodeId>,
    },
    /// Lists the cluster's operations, such as balances and decommissions. Like `CheckStop` and `ListUnderMinIsr`, it
    /// is answered by the receiving node.
    List,
    CheckStop {
        node_id: NodeId,
    },
    ListUnderMinIsr,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewOperation {
    pub goal: OperationGoal,
    /// The wanted replicas, for [`OperationGoal::Reassignment`].
    pub assignments: Vec<(TopicIdPartition, Vec<NodeId>)>,
    pub usage: DiskUsage,
    /// The replication throttle, in bytes per second per broker.
    pub throttle: Option<u64>,
    pub validate_only: bool,
}

/// Partition sizes and free disk space in bytes, as the brokers report them. The cluster metadata does not hold them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskUsage {
    /// The size of each partition's largest replica, by topic name and partition number. Missing partitions count as
    /// empty.
    pub sizes: BTreeMap<String, BTreeMap<i32, u64>>,
    /// The bytes that replica moves may use on each broker: its free space, less the reserved space and what moves in
    /// progress still have to copy.
    pub free: BTreeMap<NodeId, u64>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationReply {
    Done,
    Plan(OperationPlan),
    /// The cluster's operations, such as balances and decommissions, newest first. `waits_for` says what holds up the
    /// running one.
    List {
        operations: Vec<Operation>,
        waits_for: Option<String>,
        balancer: Option<Balancer>,
    },
    Stop(StopCheck),
    Partitions(Vec<TopicIdPartition>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationPlan {
    /// The id of the started operation. `None` after a dry run, or if there is nothing to do.
    pub id: Option<u64>,
    pub moves: Vec<PlannedMove>,
    pub brokers: Vec<BrokerOutlook>,
    pub warnings: Vec<String>,
}

/// A broker's load before and after a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrokerOutlook {
    pub id: NodeId,
    pub rack: Option<String>,
    pub before: BrokerLoad,
    pub after: BrokerLoad,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BrokerLoad {
    pub replicas: u64,
    /// The number of partitions for which the broker is the preferred leader.
    pub leaders: u64,
    pub bytes: u64,
}

/// Whether a node can be stopped without stopping writes or the metadata quorum.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StopCheck {
    pub safe: bool,
    /// The reasons why the node is not safe to stop yet.
    pub reasons: Vec<String>,
    /// Outages that waiting cannot prevent, such as those of partitions with a single replica.
    pub warnings: Vec<String>,
}

impl OperationRequest {
    pub fn is_describe(&self) -> bool {
        matches!(self, Self::List | Self::CheckStop { .. } | Self::ListUnderMinIsr)
    }

    pub fn is_validate_only(&self) -> bool {
        match self {
            Self::Start(NewOperation { validate_only, .. })
            | Self::Cancel { validate_only, .. }
            | Self::SetThrottle { validate_only, .. }
            | Self::SetBalancer { validate_only, .. }
            | Self::Drain { validate_only, .. }
            | Self::Undrain { validate_only, .. } => *validate_only,
            Self::Advance { .. } | Self::List | Self::CheckStop { .. } | Self::ListUnderMinIsr => {
                false
            }
        }
    }

    /// A short description of the request for the metadata log.
    pub fn summary(&self) -> String {
        match self {
            Self::Start(new) => match &new.goal {
                OperationGoal::Balance => "balance the cluster".to_owned(),
                OperationGoal::Decommission { brokers } => {
                    format!("decommission broker {}", nodes(brokers))
                }
                OperationGoal::ReplicationFactor { topic_id, factor } => {
                    format!("set the replication factor of topic {topic_id} to {factor}")
                }
                OperationGoal::Reassignment => {
                    format!("reassign {} partitions", new.assignments.len())
                }
            },
            Self::Cancel { id, .. } => format!("cancel operation {id}"),
            Self::SetThrottle { id, .. } => format!("change the throttle of operation {id}"),
            Self::SetBalancer { .. } => "configure continuous balancing".to_owned(),
            Self::Drain { node_id, force: true, .. } => format!("drain broker {node_id} by force"),
            Self::Drain { node_id, .. } => format!("drain broker {node_id}"),
            Self::Undrain { node_id, .. } => format!("undrain broker {node_id}"),
            Self::Advance { .. } => "continue the running operation".to_owned(),
            Self::List | Self::CheckStop { .. } | Self::ListUnderMinIsr => {
                "describe operations".to_owned()
            }
        }
    }
}
