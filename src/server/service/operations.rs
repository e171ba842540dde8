//! What a node answers from its own metadata about operations and about stopping a node.
//!
//! Invariant: no answer names a topic, so Describe on the cluster covers all of them.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;

use super::AclOperation::Describe;
use super::conditions::Observation;
use super::{RequestContext, Resource, Service};
use crate::controller::{
    ControllerReply, ControllerRequest, OperationReply, OperationRequest, Refusal, StopCheck,
};
use crate::metadata::MetadataImage;
use crate::metadata::operations::{Operation, OperationState};
use crate::protocol::ErrorCode;
use crate::protocol::native::{QuorumMember, QuorumStatus};
use crate::types::gather::Gather;
use crate::types::text::{count, nodes};
use crate::types::{NodeId, time};

/// For the active controller's answer, and for this node to have applied as much.
const FRESHNESS_TIMEOUT: Duration = Duration::from_secs(2);
const APPLY_POLL: Duration = Duration::from_millis(5);
/// How often, and at what interval, a dedicated controller that lags is checked again.
const CATCH_UP_CHECKS: usize = 10;
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(100);

impl Service {
    /// The reason of a [`StopCheck`] that another node can do better.
    pub const METADATA_BEHIND: &str =
        "the metadata of the node that was asked is behind; ask another node";

    /// For the requests that [`OperationRequest::is_describe`].
    pub(super) async fn describe_operations(
        &self,
        context: &RequestContext,
        request: &OperationRequest,
    ) -> Result<ControllerReply, Refusal> {
        self.authorize(context, Describe, Resource::Cluster)?;
        let image = self.node.image();
        let reply = match request {
            OperationRequest::CheckStop { node_id } => {
                OperationReply::Stop(self.check_stop(Some(*node_id)).await?)
            }
            OperationRequest::ListUnderMinIsr => {
                let short = image.with_min_isr().filter(|(_, state, min)| state.isr.len() < *min);
                OperationReply::Partitions(short.map(|(id, ..)| id).collect())
            }
            _ => OperationReply::List {
                operations: without_ended_moves(&image),
                waits_for: image
                    .running_operation()
                    .and_then(|it| waits_for(&image, &it, &self.node.quorum_status())),
                balancer: image.balancer(),
            },
        };
        Ok(ControllerReply::Operation { reply, index: image.index })
    }

    /// Of this node by default. Needs no permission, as probes have no credentials.
    pub async fn check_stop(&self, node: Option<NodeId>) -> Result<StopCheck, Refusal> {
        let quorum = match Box::pin(self.settled_quorum()).await {
            Ok(quorum) => quorum,
            Err(reason) => {
                return Ok(StopCheck {
                    safe: false,
                    reasons: vec![reason.to_owned()],
                    warnings: Vec::new(),
                });
            }
        };
        let (image, node) =
            (self.node.image(), node.unwrap_or_else(|| self.node.quorum_status().node_id));
        let mut members = quorum.voters.iter().chain(&quorum.learners);
        if image.broker(node).is_none() && !members.any(|it| it.node_id == node) {
            return Err(Refusal::new(
                ErrorCode::BrokerIdNotRegistered,
                format!("there is no node {node}"),
            ));
        }
        let mut check = stop_check(&image, &quorum, node);
        check.reasons.extend(Box::pin(self.faulty_node_beside(node)).await);
        check.safe = check.reasons.is_empty();
        Ok(check)
    }

    /// A half-working node is not fenced, so the metadata counts it as a replica and a voter that can stand in.
    async fn faulty_node_beside(&self, node: NodeId) -> Option<String> {
        match self.policy.monitor.as_ref()?.stop_blockers().await {
            Ok(blockers) => other_fault(&blockers, node),
            Err(unknown) => Some(unknown),
        }
    }

    /// Gives dedicated controllers time to store the log as it is now. Their lag is what they then still lack of it.
    async fn settled_quorum(&self) -> Result<QuorumStatus, &'static str> {
        let mut quorum = self.current_quorum().await?;
        let (index, image) = (quorum.last_log_index, self.node.image());
        for _ in 0..CATCH_UP_CHECKS {
            if !quorum
                .voters
                .iter()
                .any(|it| it.lag > Some(0) && image.broker(it.node_id).is_none())
            {
                break;
            }
            sleep(CATCH_UP_INTERVAL).await;
            quorum = self.current_quorum().await?;
            let newer = quorum.last_log_index.saturating_sub(index);
            for lag in quorum.voters.iter_mut().filter_map(|it| it.lag.as_mut()) {
                *lag = lag.saturating_sub(newer);
            }
        }
        Ok(quorum)
    }

    /// The active controller's view, once the local image is as new.
    async fn current_quorum(&self) -> Result<QuorumStatus, &'static str> {
        let deadline = time::now() + FRESHNESS_TIMEOUT;
        let asked = self.node.admin("probe", ControllerRequest::DescribeQuorum, FRESHNESS_TIMEOUT);
        let Ok(ControllerReply::Quorum(quorum)) = asked.await else {
            return Err("no active controller answers, so the state of the other nodes is unknown");
        };
        while self.node.image().index < quorum.applied_index {
            if time::now() >= deadline {
                return Err(Self::METADATA_BEHIND);
            }
            sleep(APPLY_POLL).await;
        }
        Ok(quorum)
    }

    /// As [`Service::readiness`], and this broker's replicas have rejoined their ISRs.
    pub fn in_sync_readiness(&self) -> Result<(), String> {
        self.readiness()?;
        match self.node.image().lagging_replicas(self.node.quorum_status().node_id) {
            0 => Ok(()),
            lagging => Err(format!("{} not in sync yet", count(lagging, "replica"))),
        }
    }
}

/// Even a faulty node may hold up a majority or an ISR, if another fails too.
fn other_fault(blockers: &[Observation], node: NodeId) -> Option<String> {
    let other = blockers.iter().find(|it| it.nodes != [node])?;
    let is_alone = blockers.iter().all(|it| it.nodes == other.nodes);
    let remedy = if is_alone { "repair or stop" } else { "repair" };
    Some(format!("{remedy} node {} first: {}", nodes(&other.nodes), other.cause))
}

/// The operations. A cancelled one lists only those of its moves that are still in progress.
fn without_ended_moves(image: &MetadataImage) -> Vec<Operation> {
    let mut operations = image.operations();
    for operation in operations.iter_mut().filter(|it| it.state != OperationState::Running) {
        operation.active.retain(|planned| {
            image.partition(planned.partition).is_some_and(|state| {
                let target = state.replicas.iter().filter(|node| !state.removing.contains(node));
                state.is_moving() && target.eq(&planned.to)
            })
        });
    }
    operations
}

fn stop_check(image: &MetadataImage, quorum: &QuorumStatus, node: NodeId) -> StopCheck {
    let (mut reasons, mut warnings) = (Vec::new(), Vec::new());
    let impact = image.stop_impact(node);
    if impact.at_risk > 0 {
        reasons.push(format!(
            "{} would refuse writes, because broker {} is not in sync",
            count(impact.at_risk, "partition"),
            nodes(&Vec::from_iter(impact.out_of_sync))
        ));
    }
    if impact.without_spare > 0 {
        warnings.push(format!(
            "{} will refuse writes while it is down, having no more replicas than min.insync.replicas",
            count(impact.without_spare, "partition")
        ));
    }
    let is_up = |voter: &QuorumMember| match image.broker(voter.node_id) {
        Some(broker) => !broker.fenced,
        None => voter.lag == Some(0),
    };
    let others = || quorum.voters.iter().filter(|voter| voter.node_id != node);
    let down: Vec<_> = others().filter(|voter| !is_up(voter)).map(|it| it.node_id).collect();
    if quorum.voter_ids().contains(&node)
        && others().count() - down.len() <= quorum.voters.len() / 2
    {
        match down.is_empty() {
            true => warnings
                .push("the metadata quorum will have no majority while it is down".to_owned()),
            false => reasons.push(format!(
                "the metadata quorum would lose its majority, because voter {} is down",
                nodes(&down)
            )),
        }
    }
    StopCheck { safe: reasons.is_empty(), reasons, warnings }
}

/// `None` while the operation only copies data.
fn waits_for(
    image: &MetadataImage,
    operation: &Operation,
    quorum: &QuorumStatus,
) -> Option<String> {
    let moving =
        || operation.active.iter().filter_map(|it| Some((it, image.partition(it.partition)?)));
    let unable = moving().flat_map(|(planned, _)| {
        planned.to.iter().filter(|node| !image.can_serve(**node, planned.partition))
    });
    let unable = Vec::from_iter(unable.copied().gather::<BTreeSet<_>>());
    let leaderless: Vec<_> = moving().filter(|(_, state)| state.leader == NodeId::NONE).collect();
    if !leaderless.is_empty() {
        let holders: BTreeSet<_> =
            leaderless.iter().flat_map(|(planned, _)| planned.from.iter().copied()).gather();
        return Some(format!(
            "waiting for broker {} to lead {}; see `kontiki cluster status` and `kontiki explain partition`",
            nodes(&Vec::from_iter(holders)),
            count(leaderless.len(), "partition")
        ));
    }
    if !unable.is_empty() {
        return Some(format!(
            "waiting for broker {}, which is down, drained or has offline replicas",
            nodes(&unable)
        ));
    }
    if !operation.active.is_empty() || operation.moves_queued > 0 {
        return None;
    }
    let leaving = image.decommissioning();
    Some(if leaving.is_empty() || image.emptied(&leaving).len() < leaving.len() {
        "waiting for other reassignments to end, or for a broker that is down".to_owned()
    } else if quorum.voters.iter().any(|voter| leaving.contains(&voter.node_id)) {
        let mut down = quorum.voter_ids();
        down.retain(|id| !leaving.contains(id) && image.broker(*id).is_some_and(|it| it.fenced));
        match down.is_empty() {
            true => "handing over the vote in the metadata quorum".to_owned(),
            false => format!(
                "handing over the vote in the metadata quorum, which may need voter {} to be back",
                nodes(&down)
            ),
        }
    } else {
        "waiting for the decommissioned node to stop".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::PartitionImage;
    use crate::metadata::test_support::{apply, partition, topic_records};
    use crate::service::conditions::kinds;
    use crate::types::Uuid;

    fn quorum(lags: &[Option<u64>]) -> QuorumStatus {
        let voter = |(id, lag): (i32, &Option<u64>)| QuorumMember {
            node_id: NodeId(id),
            raft_node_id: 1,
            peer: "127.0.0.1:1".parse().unwrap(),
            lag: *lag,
        };
        QuorumStatus {
            cluster_id: Uuid::ZERO,
            node_id: NodeId(1),
            leader_id: Some(NodeId(1)),
            term: 1,
            last_log_index: 1,
            applied_index: 1,
            voters: (1..).zip(lags).map(voter).collect(),
            learners: Vec::new(),
        }
    }

    #[test]
    fn a_stop_is_unsafe_only_if_waiting_would_help() {
        let mut image = MetadataImage::default();
        let lagging = PartitionImage { isr: vec![NodeId(1), NodeId(2)], ..partition(&[1, 2, 3]) };
        apply(&mut image, topic_records("t", 1, vec![lagging, partition(&[4])]));
        let up = Some(0);
        for (lags, node, expected) in [
            (&[up, up, up][..], 1, (1, 0)),
            (&[up, up, up], 3, (0, 0)),
            (&[up, up, up], 4, (0, 1)),
            (&[up, None, up], 3, (1, 0)),
            (&[up, Some(1), up], 3, (1, 0)),
            (&[up, up, None], 3, (0, 0)),
            (&[up, None, up, up, up], 3, (0, 0)),
            (&[up, up], 2, (1, 1)),
        ] {
            let check = stop_check(&image, &quorum(lags), NodeId(node));
            assert_eq!((check.reasons.len(), check.warnings.len()), expected, "{lags:?} {node}");
            assert_eq!(check.safe, expected.0 == 0);
        }
    }

    #[test]
    fn a_faulty_node_may_stop_only_if_no_other_is_faulty() {
        let findings = [1, 2].map(|node| {
            Observation::new(&kinds::METADATA_DISK_STALLED, "it stalls").on(NodeId(node))
        });
        assert_eq!(other_fault(&findings[..1], NodeId(1)), None);
        assert_eq!(
            other_fault(&findings[..1], NodeId(2)).unwrap(),
            "repair or stop node 1 first: it stalls"
        );
        assert_eq!(other_fault(&findings, NodeId(1)).unwrap(), "repair node 2 first: it stalls");
    }
}
