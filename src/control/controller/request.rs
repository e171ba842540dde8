//! What can be asked of the active controller, and its answers. Any node forwards these to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::metadata::security::Authorization;
use crate::metadata::{MetadataImage, OfflineImage, PartitionImage, RegisterBrokerRecord};
use crate::protocol::ErrorCode;
pub use crate::protocol::Refusal;
use crate::protocol::native::QuorumStatus;
use crate::types::probes::regressed;
use crate::types::{
    BrokerEpoch, ClusterId, ConfigResource, LeaderEpoch, MetadataIndex, NodeId, PartitionEpoch,
    TopicId, TopicIdPartition, Uuid,
};

pub(crate) fn refuse<T>(code: ErrorCode, message: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal::new(code, message))
}

/// Fails with INVALID_REQUEST.
pub fn invalid<T>(message: impl Into<String>) -> Result<T, Refusal> {
    refuse(ErrorCode::InvalidRequest, message)
}

/// A request with its origin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControllerCall {
    /// For the audit trail: `broker-2`, `User:ANONYMOUS`, `controller`.
    pub principal: String,
    pub request: ControllerRequest,
    /// Of a change that its client may ask for again when it hears nothing: all copies are one change, and get its answer.
    pub once: Option<Uuid>,
    /// Set by the node that has allowed a client's change. It travels beside the call, so no client can set it.
    #[serde(skip)]
    pub authorization: Option<Authorization>,
}

impl ControllerCall {
    pub fn new(principal: impl Into<String>, request: ControllerRequest) -> Self {
        Self { principal: principal.into(), request, once: None, authorization: None }
    }

    /// Refuses the call if its caller's access has changed since it was allowed.
    pub fn require_access(&self, image: &MetadataImage) -> Result<(), Refusal> {
        let authorization = self.authorization.as_ref().filter(|_| !regressed!(TrustOldAccess));
        authorization.map_or(Ok(()), |it| image.require_current(it))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControllerRequest {
    RegisterBroker(RegisterBrokerRequest),
    Heartbeat(HeartbeatRequest),
    AlterPartition(AlterPartitionRequest),
    AllocateProducerIds {
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
    },
    CreateTopics {
        topics: Vec<CreatableTopic>,
        validate_only: bool,
    },
    DeleteTopics {
        topics: Vec<TopicSelector>,
    },
    AlterConfigs {
        changes: Vec<ConfigChange>,
        validate_only: bool,
    },
    /// Moves every leadership away from the broker and keeps new ones away, until it registers again.
    Drain {
        node_id: NodeId,
    },
    UnregisterBroker {
        node_id: NodeId,
    },
    ReportOffline(ReportOfflineRequest),
    /// Leadership goes to the first replica of these partitions, or of all (Kafka's preferred election).
    ElectLeaders {
        partitions: Option<Vec<TopicIdPartition>>,
    },
    CreatePartitions {
        topics: Vec<MorePartitions>,
        validate_only: bool,
    },
    /// Starts, replaces or cancels moves of replicas.
    Reassign {
        partitions: Vec<Reassignment>,
    },
    /// Makes a learner of the quorum a voter. Carried out by the active controller without a record: the membership is Raft's.
    AddVoter {
        node_id: NodeId,
    },
    /// Makes a voter a learner.
    RemoveVoter {
        node_id: NodeId,
    },
    /// Another voter becomes the active controller.
    TransferController {
        node_id: NodeId,
    },
    /// Of partitions that nobody may lead (these, or all), a replica that lacks acknowledged records leads; they are lost.
    /// Answered with [`ControllerReply::ElectLeaders`].
    ElectUnclean {
        partitions: Option<Vec<TopicIdPartition>>,
        /// The only one that may lead; `None`: whoever led last, or else the first that is there, those that are being
        /// added after all others.
        leader: Option<NodeId>,
    },
    /// Changes nothing: what only the active controller knows of the quorum.
    DescribeQuorum,
    /// Raises the cluster's format level. Nodes cannot go back to an older release afterwards.
    FinalizeFormat {
        level: i16,
        validate_only: bool,
    },
    /// Answered with [`ControllerReply::Done`].
    ReportLogs(super::ReportLogsRequest),
    Security(super::SecurityRequest),
    Operation(super::OperationRequest),
    Numbered(super::envelope::Numbered),
}

impl ControllerRequest {
    /// Changes nothing. Only a controller that still leads answers, and the [`ControllerReply::index`] of its answer
    /// covers all that was decided before the request. It needs no permission.
    pub fn read_barrier() -> Self {
        super::envelope::Request::to_request(&super::barrier::ReadBarrier)
    }

    /// Whether it is a change that is only to be checked.
    pub fn is_validate_only(&self) -> bool {
        match self {
            Self::CreateTopics { validate_only, .. }
            | Self::CreatePartitions { validate_only, .. }
            | Self::FinalizeFormat { validate_only, .. }
            | Self::AlterConfigs { validate_only, .. } => *validate_only,
            Self::Security(request) => request.is_validate_only(),
            Self::Operation(request) => request.is_validate_only(),
            Self::Numbered(request) => request.opened().is_ok_and(|it| !it.is_change),
            _ => false,
        }
    }

    /// Whether a late copy of it may do harm. An election of first replicas may be made again.
    pub fn must_happen_once(&self) -> bool {
        let is_change = matches!(
            self,
            Self::CreateTopics { .. }
                | Self::CreatePartitions { .. }
                | Self::AlterConfigs { .. }
                | Self::DeleteTopics { .. }
                | Self::Drain { .. }
                | Self::UnregisterBroker { .. }
                | Self::ElectUnclean { .. }
                | Self::Reassign { .. }
        ) || matches!(self, Self::Security(request) if !request.is_describe())
            || matches!(self, Self::Operation(request) if !request.is_describe())
            || matches!(self, Self::Numbered(request) if request.opened().is_ok());
        is_change && !self.is_validate_only()
    }
}

/// The answer to the request of the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControllerReply {
    /// To what the controller asks of itself, and to changes of the quorum.
    Done,
    RegisterBroker {
        broker_epoch: BrokerEpoch,
    },
    Heartbeat(HeartbeatReply),
    AlterPartition {
        results: Vec<Result<PartitionImage, AlterPartitionRefusal>>,
    },
    /// `[first, first + count)`.
    AllocateProducerIds {
        first: i64,
        count: i64,
    },
    CreateTopics {
        results: Vec<Result<CreatedTopic, Refusal>>,
        index: MetadataIndex,
    },
    DeleteTopics {
        results: Vec<Result<DeletedTopic, Refusal>>,
        index: MetadataIndex,
    },
    AlterConfigs {
        results: Vec<Result<(), Refusal>>,
        index: MetadataIndex,
    },
    Drain {
        index: MetadataIndex,
    },
    UnregisterBroker {
        index: MetadataIndex,
    },
    /// Of all partitions: those that needed an election.
    ElectLeaders {
        results: Vec<(TopicIdPartition, Result<(), Refusal>)>,
        index: MetadataIndex,
    },
    CreatePartitions {
        results: Vec<Result<(), Refusal>>,
        index: MetadataIndex,
    },
    Reassign {
        results: Vec<Result<(), Refusal>>,
        index: MetadataIndex,
    },
    Quorum(QuorumStatus),
    FinalizeFormat {
        index: MetadataIndex,
    },
    Security {
        reply: super::SecurityReply,
        index: MetadataIndex,
    },
    Operation {
        reply: super::OperationReply,
        index: MetadataIndex,
    },
    Numbered {
        reply: crate::protocol::envelope::Sealed,
        index: MetadataIndex,
    },
}

impl ControllerReply {
    /// Where the result of an admin request is in the metadata log.
    pub fn index(&self) -> Option<MetadataIndex> {
        match self {
            Self::CreateTopics { index, .. }
            | Self::DeleteTopics { index, .. }
            | Self::AlterConfigs { index, .. }
            | Self::CreatePartitions { index, .. }
            | Self::Drain { index }
            | Self::FinalizeFormat { index }
            | Self::Security { index, .. }
            | Self::Operation { index, .. }
            | Self::Numbered { index, .. }
            | Self::UnregisterBroker { index }
            | Self::ElectLeaders { index, .. }
            | Self::Reassign { index, .. } => Some(*index),
            Self::Done
            | Self::Quorum(_)
            | Self::RegisterBroker { .. }
            | Self::Heartbeat(_)
            | Self::AlterPartition { .. }
            | Self::AllocateProducerIds { .. } => None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterBrokerRequest {
    pub cluster_id: ClusterId,
    pub registration: RegisterBrokerRecord,
    /// The registration under which the broker last ran, if nothing that it had acknowledged can have been lost since:
    /// from the clean-shutdown mark, or because all of it was on disk and recovery found it there (replication.md
    /// 1.5). Else [`BrokerEpoch::NONE`], and then its replicas are no eligible leaders.
    pub previous_broker_epoch: BrokerEpoch,
    /// How many of its log directories could not be opened: their ids are not among the registered ones.
    pub unread_dirs: usize,
    /// The operator says that directories which are missing are gone for good.
    pub accepts_lost_dirs: bool,
    /// Set by the controller's shell after a probe showed that the registered incarnation is gone.
    pub supersede: bool,
}

/// All that a broker cannot serve, as of now. Answered with [`ControllerReply::Done`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportOfflineRequest {
    pub node_id: NodeId,
    pub broker_epoch: BrokerEpoch,
    pub offline: Arc<OfflineImage>,
    /// Those of its replicas that may lack records that they had acknowledged: they are no eligible leaders any more.
    pub lossy: BTreeSet<TopicIdPartition>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatRequest {
    pub node_id: NodeId,
    pub broker_epoch: BrokerEpoch,
    /// Last metadata index that the broker has applied *and published* to its partitions.
    pub applied_index: MetadataIndex,
    pub want_fence: bool,
    pub want_shutdown: bool,
    /// How long some log disk has not done what it was asked to do.
    pub disk_stall_ms: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReply {
    pub is_fenced: bool,
    pub is_caught_up: bool,
    pub in_controlled_shutdown: bool,
    pub should_shut_down: bool,
}

/// Leaders propose ISR changes with this (replication.md 1.4.4, 2.9).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterPartitionRequest {
    pub node_id: NodeId,
    pub broker_epoch: BrokerEpoch,
    /// Numbered per broker incarnation from 1. A resend keeps its number.
    pub sequence: u64,
    pub partitions: Vec<AlterPartition>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterPartition {
    pub partition: TopicIdPartition,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// With the broker epoch of each member as the leader knows it; NONE where it does not.
    pub isr: Vec<(NodeId, BrokerEpoch)>,
    pub recovered: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    pub partition: TopicIdPartition,
    /// Who shall hold it, the preferred leader first; `None` cancels what is under way.
    pub replicas: Option<Vec<NodeId>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterPartitionRefusal {
    pub code: ErrorCode,
    /// What the controller holds, where the partition exists.
    pub current: Option<Box<PartitionImage>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatableTopic {
    pub name: String,
    /// Chosen by the shell that received the request, so that deciding stays pure.
    pub topic_id: TopicId,
    /// -1: the cluster's default.
    pub partition_count: i32,
    /// -1: the cluster's default, min(3, registered brokers).
    pub replication_factor: i16,
    /// Partition number to replicas. Empty: placed by the controller.
    pub assignments: BTreeMap<i32, Vec<NodeId>>,
    pub configs: Vec<(String, Option<String>)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreatedTopic {
    pub name: String,
    pub topic_id: TopicId,
    pub partition_count: i32,
    pub replication_factor: i16,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MorePartitions {
    pub name: String,
    /// How many there shall be.
    pub count: i32,
    /// Replicas of each new one. `None`: placed by the controller.
    pub assignments: Option<Vec<Vec<NodeId>>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicSelector {
    Name(String),
    Id(TopicId),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopic {
    pub name: Arc<str>,
    pub topic_id: TopicId,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigChange {
    pub resource: ConfigResource,
    /// Applied together or not at all.
    pub operations: Vec<(String, ConfigOperation)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigOperation {
    Set(String),
    Delete,
    /// To a list.
    Append(String),
    /// From a list.
    Subtract(String),
}
