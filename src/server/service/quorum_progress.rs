//! The metadata quorum in Kafka's terms: voters and observers with directory ids, offsets and endpoints.

use std::time::Duration;

use super::AclOperation::{Alter, Describe};
use super::{RequestContext, Resource, Service};
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, Refusal};
use crate::protocol::ErrorCode;
use crate::protocol::native::QuorumMember;
use crate::quorum::{self, QuorumReport};
use crate::types::listener::ListenerName;
use crate::types::roles::Roles;
use crate::types::{DirectoryId, HostPort, NodeId, TimestampMs, Uuid, time};

/// How long DescribeCluster waits for the active controller before it lists the controllers from local metadata.
const CONTROLLERS_WAIT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub struct QuorumProgress {
    pub leader_id: Option<NodeId>,
    pub leader_epoch: u64,
    pub high_watermark: u64,
    /// The voters, ordered by node id. The observers are ordered in the same way.
    pub voters: Vec<ReplicaProgress>,
    pub(crate) observers: Vec<ReplicaProgress>,
}

/// The replication progress of one voter or observer of the metadata log. A field is `None` if its value is unknown.
#[derive(Debug)]
pub struct ReplicaProgress {
    pub node_id: NodeId,
    /// The id of the node's metadata directory. Its last 8 bytes are zero if the active controller has never reached the
    /// node.
    pub directory_id: DirectoryId,
    pub is_controller: bool,
    pub listener: ListenerName,
    pub address: HostPort,
    pub(crate) log_end_offset: Option<u64>,
    pub(crate) last_fetch_ms: Option<TimestampMs>,
    pub(crate) last_caught_up_ms: Option<TimestampMs>,
}

impl QuorumProgress {
    /// The voters and observers, with each node listed once. A node is both voter and observer while a new disk replaces
    /// its old one.
    pub fn nodes(&self) -> impl Iterator<Item = &ReplicaProgress> {
        let observers = self.observers.iter().filter(|it| self.voter(it.node_id).is_none());
        self.voters.iter().chain(observers)
    }

    pub(super) fn voter(&self, node_id: NodeId) -> Option<&ReplicaProgress> {
        self.voters.iter().find(|voter| voter.node_id == node_id)
    }
}

pub(super) fn timed_out(error: &quorum::Error) -> Refusal {
    Refusal::new(ErrorCode::RequestTimedOut, error.to_string())
}

impl Service {
    /// The quorum as the active controller sees it.
    pub async fn describe_quorum(
        &self,
        context: &RequestContext,
        timeout: Duration,
    ) -> Result<QuorumProgress, Refusal> {
        self.authorize(context, Describe, Resource::Cluster)?;
        self.quorum_progress(context, timeout).await
    }

    /// Lists the controllers for DescribeCluster on a controller listener. As in Kafka, it needs Alter on the cluster.
    /// Works without an active controller.
    pub(crate) async fn describe_controllers(
        &self,
        context: &RequestContext,
    ) -> Result<QuorumProgress, Refusal> {
        self.authorize(context, Alter, Resource::Cluster)?;
        let status = self.node.quorum_status();
        if !self.lacks_controller()
            && let Ok(view) = self.quorum_progress(context, CONTROLLERS_WAIT).await
        {
            return Ok(view);
        }
        let local = self.view_of(&QuorumReport { status, members: Default::default() });
        Ok(QuorumProgress { leader_id: None, ..local })
    }

    /// Asks the active controller for the state of the quorum. The request must already be authorized.
    pub(super) async fn quorum_progress(
        &self,
        context: &RequestContext,
        timeout: Duration,
    ) -> Result<QuorumProgress, Refusal> {
        if let Some(quorum) = &self.policy.quorum {
            let report = Box::pin(quorum.report(timeout)).await;
            return Ok(self.view_of(&report.map_err(|error| timed_out(&error))?));
        }
        let principal = context.principal().as_str();
        match self
            .node
            .forward(ControllerCall::new(principal, ControllerRequest::DescribeQuorum), timeout)
            .await?
        {
            ControllerReply::Quorum(status) => {
                Ok(self.view_of(&QuorumReport { status, members: Default::default() }))
            }
            _ => Err(Refusal::new(
                ErrorCode::UnknownServerError,
                "unexpected reply from the controller",
            )),
        }
    }

    fn view_of(&self, QuorumReport { status, members }: &QuorumReport) -> QuorumProgress {
        let image = self.node.image();
        let replica = |member: &QuorumMember| {
            let report = members.get(&member.raft_node_id).cloned().unwrap_or_default();
            // A broker-only node is reached on one of its client listeners.
            let listeners = image.broker(member.node_id).map(|it| it.registration.listeners());
            let shared = listeners.into_iter().flatten().find(|(_, at)| *at == member.peer);
            let mut known_half = [0; 16];
            known_half[..8].copy_from_slice(&member.raft_node_id.to_be_bytes());
            let by_lag = member.lag.filter(|_| members.is_empty());
            let by_lag = by_lag.map(|lag| (status.last_log_index + 1).saturating_sub(lag));
            let leader_now = (status.leader_id == Some(member.node_id)).then(time::wall_ms);
            ReplicaProgress {
                node_id: member.node_id,
                directory_id: report.directory_id.unwrap_or(Uuid(known_half)),
                is_controller: report.roles.map_or(shared.is_none(), |it| it != Roles::Broker),
                listener: shared.map_or_else(|| self.policy.controller_listener.clone(), |it| it.0),
                address: member.peer.clone(),
                log_end_offset: report.log_end_offset.or(by_lag),
                last_fetch_ms: report.last_answer_ms.or(leader_now),
                last_caught_up_ms: report.last_caught_up_ms.or(leader_now),
            }
        };
        let sorted = |members: &[QuorumMember]| {
            let mut replicas: Vec<_> = members.iter().map(replica).collect();
            replicas.sort_by_key(|it| it.node_id);
            replicas
        };
        QuorumProgress {
            leader_id: status.leader_id,
            leader_epoch: status.term,
            high_watermark: status.applied_index + 1,
            voters: sorted(&status.voters),
            observers: sorted(&status.learners),
        }
    }
}
