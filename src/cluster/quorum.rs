//! The metadata quorum: its status, its voters and its leader.

use std::io::ErrorKind;
use std::time::Duration;

use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{sleep, timeout};

use super::{ClusterService, Result};
use crate::client::ClusterView;
use crate::controller::ControllerRequest;
use crate::net::Connector;
use crate::protocol::native::{Purpose, QuorumMember, QuorumStatus};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::{count, nodes};
use crate::types::{NodeId, time};

/// How long to wait for the new quorum leader after a leadership transfer, which is acknowledged
/// before its election.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, JsonSchema)]
pub struct QuorumDescription {
    pub cluster_id: String,
    pub leader_id: Option<NodeId>,
    pub term: u64,
    pub last_log_index: u64,
    pub applied_index: u64,
    answered_by: NodeId,
    pub voters: Vec<Member>,
    pub learners: Vec<Member>,
    /// Whether an active controller has confirmed its leadership.
    #[serde(skip)]
    pub is_available: bool,
    #[serde(skip)]
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "QuorumMember")]
pub struct Member {
    pub id: NodeId,
    raft_node_id: String,
    pub peer: String,
    /// The number of log entries by which the member is behind the quorum leader, if known.
    pub lag: Option<u64>,
}

#[derive(Debug, Clone, Copy)]
pub enum QuorumChange {
    AddVoter(NodeId),
    RemoveVoter(NodeId),
    TransferLeadership(NodeId),
}

impl ClusterService {
    pub async fn describe_quorum(&self, context: &RequestContext) -> Result<QuorumDescription> {
        self.policy.authorize(context, AclOperation::Describe, Resource::Cluster)?;
        // After a transfer, this waits for the next active controller.
        let stale = self.staleness_warning(context).await;
        let status = self.source.quorum(context).await?;
        let remark = remark(&status, &self.visible_metadata(context).await?);
        let advice = if stale.is_some() { Some(voters_to_start(&status).await) } else { None };
        let member = |member: &QuorumMember| Member {
            id: member.node_id,
            raft_node_id: format!("{:016x}", member.raft_node_id),
            peer: member.peer.to_string(),
            lag: member.lag,
        };
        Ok(QuorumDescription {
            cluster_id: status.cluster_id.to_string(),
            leader_id: status.leader_id.filter(|_| stale.is_none()),
            term: status.term,
            last_log_index: status.last_log_index,
            applied_index: status.applied_index,
            answered_by: status.node_id,
            voters: status.voters.iter().map(member).collect(),
            learners: status.learners.iter().map(member).collect(),
            is_available: stale.is_none() && status.leader_id.is_some(),
            warnings: stale.into_iter().chain(advice).chain(remark).collect(),
        })
    }

    /// Adds or removes a voter, or transfers leadership. Returns the quorum's
    /// description after the change.
    pub async fn change_quorum(
        &self,
        context: &RequestContext,
        change: QuorumChange,
    ) -> Result<QuorumDescription> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        let request = match change {
            QuorumChange::AddVoter(node_id) => ControllerRequest::AddVoter { node_id },
            QuorumChange::RemoveVoter(node_id) => ControllerRequest::RemoveVoter { node_id },
            QuorumChange::TransferLeadership(node_id) => {
                ControllerRequest::TransferController { node_id }
            }
        };
        admin.change_quorum(request).await?;
        let deadline = time::now() + TRANSFER_TIMEOUT;
        loop {
            let quorum = self.describe_quorum(context).await?;
            let is_under_way = matches!(change, QuorumChange::TransferLeadership(to) if quorum.leader_id != Some(to));
            if !is_under_way || time::now() >= deadline {
                return Ok(quorum);
            }
            sleep(TRANSFER_TIMEOUT / 40).await;
        }
    }
}

/// Advice for a quorum without an active controller: which voters to start, namely those that refuse a
/// connection from this host.
pub(super) async fn voters_to_start(status: &QuorumStatus) -> String {
    let connector = Connector::of_client();
    let probes = status.voters.iter().map(|voter| {
        let connecting = timeout(PROBE_TIMEOUT, connector.connect(&voter.peer, Purpose::Probe));
        Box::pin(async move {
            let is_refused = matches!(connecting.await, Ok(Err(it)) if it.kind() == ErrorKind::ConnectionRefused);
            is_refused.then_some(voter.node_id)
        })
    });
    let mut stopped: Vec<NodeId> = join_all(probes).await.into_iter().flatten().collect();
    let mut voters = status.voter_ids();
    stopped.sort_unstable();
    voters.sort_unstable();
    let advice = match stopped[..] {
        [] => "start those that are down, and check the network between them".to_owned(),
        _ => format!("start node {}", nodes(&stopped)),
    };
    let majority = status.voters.len() / 2 + 1;
    format!("the metadata quorum needs {majority} of the voters {}: {advice}", nodes(&voters))
}

/// True if the cluster has brokers and none of them votes.
pub(super) fn has_separate_roles(view: &ClusterView, voters: &[NodeId]) -> bool {
    !view.brokers.is_empty() && !voters.iter().any(|id| view.brokers.contains_key(id))
}

/// Advice on a voter count that is even, or too small for the cluster.
pub(super) fn remark(status: &QuorumStatus, view: &ClusterView) -> Option<String> {
    let (voters, others) = (status.voters.len(), status.learners.len());
    let survives = voters.saturating_sub(1) / 2;
    if voters == 0 || voters % 2 == 1 && (voters >= 3 || others == 0) {
        return None;
    }
    let outcome = match survives {
        0 => "no change of metadata is possible once a voter fails".to_owned(),
        _ => format!("only {survives} may fail, as with {} voters", voters - 1),
    };
    let more = match others {
        0 => "",
        _ if has_separate_roles(view, &status.voter_ids()) => {
            "; start another controller, and make it a voter with `kontiki quorum add`"
        }
        _ => "; `kontiki quorum add` makes another node a voter",
    };
    Some(format!("the metadata quorum has {}: {outcome}{more}", count(voters, "voter")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

    #[test]
    fn few_or_even_voters_are_remarked_on() {
        let members = |count: i32| {
            let member = |id| QuorumMember {
                node_id: NodeId(id),
                raft_node_id: 1,
                peer: "127.0.0.1:1".parse().unwrap(),
                lag: None,
            };
            (0..count).map(member).collect()
        };
        for (voters, learners, expected) in [
            (1, 0, None),
            (3, 0, None),
            (3, 2, None),
            (1, 2, Some("has 1 voter: no change")),
            (2, 0, Some("has 2 voters: no change")),
            (4, 0, Some("only 1 may fail, as with 3 voters")),
        ] {
            let status = QuorumStatus {
                cluster_id: Uuid([1; 16]),
                node_id: NodeId(1),
                leader_id: Some(NodeId(1)),
                term: 1,
                last_log_index: 1,
                applied_index: 1,
                voters: members(voters),
                learners: members(learners),
            };
            let remark = remark(&status, &ClusterView::default());
            assert_eq!(remark.is_some(), expected.is_some(), "{voters} {learners}: {remark:?}");
            assert!(remark.unwrap_or_default().contains(expected.unwrap_or_default()));
        }
    }
}
