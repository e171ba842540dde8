//! Answers, from this node's own metadata, requests that list cluster operations or ask whether a node is safe to stop.
//! An operation is a set of partition moves that the controller carries out, such as a balance or a decommission.
//!
//! Invariant: no answer names a topic, so Describe on the cluster is permission enough for all of them.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join;

use super::AclOperation::Describe;
use super::conditions::{Observation, kinds};
use super::{RequestContext, Resource, Service};
use crate::controller::{
    ControllerCall, ControllerReply, ControllerRequest, OperationReply, OperationRequest, Refusal,
    StopCheck,
};
use crate::metadata::MetadataImage;
use crate::metadata::demotion::Symptom;
use crate::metadata::operations::{Operation, OperationState};
use crate::protocol::ErrorCode;
use crate::protocol::native::QuorumStatus;
use crate::quorum::RollCall;
use crate::types::gather::Gather;
use crate::types::probes::regressed;
use crate::types::tasks::sleep;
use crate::types::text::{count, nodes};
use crate::types::{NodeId, time};

/// How long to wait for the active controller's answer, and for this node's metadata to catch up with it.
const FRESHNESS_TIMEOUT: Duration = Duration::from_secs(2);
const APPLY_POLL: Duration = Duration::from_millis(5);
const NO_ANSWER: &str = "no active controller answers, so the state of the other nodes is unknown";

impl Service {
    /// The reason in a [`StopCheck`] when this node's metadata is stale, so that the caller should ask another node.
    pub const METADATA_BEHIND: &str =
        "the metadata of the node that was asked is behind; ask another node";

    /// Answers the read-only requests, those for which [`OperationRequest::is_describe`] is true: listing operations,
    /// checking whether a node is safe to stop, and reporting partitions below `min.insync.replicas`.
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

    /// Checks whether `node`, or this node if `None`, is safe to stop. Needs no permission, because an orchestrator's
    /// health probes have no credentials.
    pub async fn check_stop(&self, node: Option<NodeId>) -> Result<StopCheck, Refusal> {
        let unknown = |reason: &str| {
            Ok(StopCheck { safe: false, reasons: vec![reason.to_owned()], warnings: Vec::new() })
        };
        let quorum = match Box::pin(self.current_quorum()).await {
            Ok(quorum) => quorum,
            Err(reason) => return unknown(reason),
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
        let calling = async {
            match self.policy.monitor.as_ref().filter(|_| !regressed!(CountReplacedVoter)) {
                Some(monitor) => Box::pin(monitor.quorum.roll_call()).await,
                None => Ok(RollCall::of_status(&quorum, &image)),
            }
        };
        let blocking = Box::pin(self.faulty_node_beside(node));
        let (roll, (fault, links)) = join(calling, blocking).await;
        let Ok(roll) = roll else { return unknown(NO_ANSWER) };
        // The ISRs may have shrunk while a node was waited for.
        let mut check = stop_check(&self.node.image(), &roll, node);
        check.reasons.extend(fault);
        if quorum.leader_id == Some(node) {
            check.reasons.extend(split_voters(&roll, &links, node));
        }
        check.safe = check.reasons.is_empty();
        Ok(check)
    }

    /// Returns the fault of another node that makes it unsafe to stop `node`, and the broken links between
    /// nodes. A partly failed node is not fenced, so the metadata alone would count it as a working replica and
    /// voter.
    async fn faulty_node_beside(&self, node: NodeId) -> (Option<String>, Vec<BrokenLink>) {
        let Some(monitor) = &self.policy.monitor else { return (None, Vec::new()) };
        match monitor.stop_blockers(node).await {
            Ok((mut blockers, findings)) => {
                let splits = blockers.extract_if(.., |it| it.kind.is(&kinds::VOTERS_SPLIT));
                let mut links = Vec::from_iter(
                    splits.filter_map(|it| Some((it.nodes.try_into().ok()?, it.cause))),
                );
                for it in findings.iter().filter(|it| it.symptom == Symptom::BrokenLink) {
                    links.extend(it.peers.iter().map(|peer| ([it.node, *peer], it.cause.clone())));
                }
                (other_fault(&blockers, node), links)
            }
            Err(unknown) => (Some(unknown), Vec::new()),
        }
    }

    /// Returns the active controller's quorum status, after waiting for the local metadata image to catch up with it.
    async fn current_quorum(&self) -> Result<QuorumStatus, &'static str> {
        let deadline = time::now() + FRESHNESS_TIMEOUT;
        let asked = self.node.forward(
            ControllerCall::new("probe", ControllerRequest::DescribeQuorum),
            FRESHNESS_TIMEOUT,
        );
        let Ok(ControllerReply::Quorum(quorum)) = asked.await else {
            return Err(NO_ANSWER);
        };
        while self.node.image().index < quorum.applied_index {
            if time::now() >= deadline {
                return Err(Self::METADATA_BEHIND);
            }
            sleep(APPLY_POLL).await;
        }
        Ok(quorum)
    }

    /// Like [`Service::readiness`], but also requires that this broker's replicas have rejoined their ISRs.
    pub fn in_sync_readiness(&self) -> Result<(), String> {
        self.readiness()?;
        match self.node.image().lagging_replicas(self.node.quorum_status().node_id) {
            0 => Ok(()),
            lagging => Err(format!("{} not in sync yet", count(lagging, "replica"))),
        }
    }
}

/// Two nodes of which one cannot reach the other, and the cause.
type BrokenLink = ([NodeId; 2], String);

/// Returns a reason not to stop the active controller if, because of broken links, none of the other voters could reach
/// a majority and be elected.
fn split_voters(roll: &RollCall, links: &[BrokenLink], controller: NodeId) -> Option<String> {
    let others = roll.voters.iter().filter(|(id, absence)| *id != controller && absence.is_none());
    let others = Vec::from_iter(others.map(|(id, _)| *id));
    let broken_link =
        |a: NodeId, b: NodeId| links.iter().find(|it| it.0 == [a, b] || it.0 == [b, a]);
    let can_win = |candidate: &NodeId| {
        let reached = others.iter().filter(|it| broken_link(*candidate, **it).is_none());
        reached.count() > roll.voters.len() / 2
    };
    if others.iter().any(can_win) {
        return None;
    }
    let link = others.iter().find_map(|a| others.iter().find_map(|b| broken_link(*a, *b)))?;
    Some(format!("the other voters could not elect a controller: {}", link.1))
}

/// Returns advice on the first fault in `blockers` (faults that make stopping a node unsafe) that is not just that of
/// `node`. Even if `node` is faulty itself, it may be needed for a majority or an ISR when another node fails too.
fn other_fault(blockers: &[Observation], node: NodeId) -> Option<String> {
    let other = blockers.iter().find(|it| it.nodes != [node])?;
    let is_alone = blockers.iter().all(|it| it.nodes == other.nodes);
    let remedy = if is_alone { "repair or stop" } else { "repair" };
    Some(format!("{remedy} node {} first: {}", nodes(&other.nodes), other.cause))
}

/// Lists the replica-moving operations, such as balances and decommissions. For one that is no longer running, lists
/// only the partition moves that are still in progress.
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

fn stop_check(image: &MetadataImage, roll: &RollCall, node: NodeId) -> StopCheck {
    let (mut reasons, mut warnings) = (Vec::new(), Vec::new());
    let others_silent = roll.silent_brokers.iter().copied().filter(|it| *it != node).gather();
    let impact = image.stop_impact_without(node, &others_silent);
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
    let others = || roll.voters.iter().filter(|(id, _)| *id != node);
    let absent = others().filter_map(|(id, absence)| Some(format!("voter {id} {}", (*absence)?)));
    let absent = Vec::from_iter(absent);
    let is_voter = others().count() < roll.voters.len();
    if is_voter && roll.is_changing {
        reasons.push("a change of voters is in progress".to_owned());
    } else if is_voter && others().count() - absent.len() <= roll.voters.len() / 2 {
        match absent.is_empty() {
            true => warnings
                .push("the metadata quorum will have no majority while it is down".to_owned()),
            false => reasons.push(format!(
                "the metadata quorum would lose its majority, because {}",
                absent.join(", and ")
            )),
        }
    }
    StopCheck { safe: reasons.is_empty(), reasons, warnings }
}

/// Describes what a running operation that moves replicas, such as a decommission, is waiting for. `None` while it only
/// copies data.
fn waits_for(
    image: &MetadataImage,
    operation: &Operation,
    quorum: &QuorumStatus,
) -> Option<String> {
    let moving =
        || operation.active.iter().filter_map(|it| Some((it, image.partition(it.partition)?)));
    let unable = moving().flat_map(|(planned, it)| {
        let awaited =
            crate::controller::awaited_replicas(&it.replicas, &it.adding, &it.removing, &it.isr);
        awaited.into_iter().filter(|node| !image.can_serve(*node, planned.partition))
    });
    let unable = Vec::from_iter(unable.gather::<BTreeSet<_>>());
    let leaderless: Vec<_> = moving().filter(|(_, state)| state.leader == NodeId::NONE).collect();
    if !leaderless.is_empty() {
        let holders: BTreeSet<_> =
            leaderless.iter().flat_map(|(planned, _)| planned.from.iter().copied()).gather();
        let mut topics = leaderless.iter().map(|(planned, _)| planned.partition.topic_id);
        let remedy = match topics.find(|id| image.live_topic(*id).is_none()) {
            Some(id) => format!("to give up a deleted topic, run `kontiki topic purge --id {id}`"),
            None => "see `kontiki cluster status` and `kontiki explain partition`".to_owned(),
        };
        return Some(format!(
            "waiting for broker {} to lead {}; {remedy}",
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
    use crate::quorum::Absence;

    fn roll(absences: &[Option<Absence>]) -> RollCall {
        let voters = (1..).map(NodeId).zip(absences.iter().copied()).collect();
        RollCall { voters, ..RollCall::default() }
    }

    #[test]
    fn a_stop_is_unsafe_only_if_waiting_would_help() {
        let mut image = MetadataImage::default();
        let lagging = PartitionImage { isr: vec![NodeId(1), NodeId(2)], ..partition(&[1, 2, 3]) };
        apply(&mut image, topic_records("t", 1, vec![lagging, partition(&[4])]));
        let (up, down) = (None, Some(Absence::Silent));
        for (voters, node, expected) in [
            (&[up, up, up][..], 1, (1, 0)),
            (&[up, up, up], 3, (0, 0)),
            (&[up, up, up], 4, (0, 1)),
            (&[up, down, up], 3, (1, 0)),
            (&[up, Some(Absence::Behind), up], 3, (1, 0)),
            (&[up, up, down], 3, (0, 0)),
            (&[up, down, up, up, up], 3, (0, 0)),
            (&[up, up], 2, (1, 1)),
        ] {
            let check = stop_check(&image, &roll(voters), NodeId(node));
            assert_eq!((check.reasons.len(), check.warnings.len()), expected, "{voters:?} {node}");
            assert_eq!(check.safe, expected.0 == 0);
        }
    }

    #[test]
    fn no_voter_may_stop_while_the_voters_change() {
        let (image, roll) =
            (MetadataImage::default(), RollCall { is_changing: true, ..roll(&[None; 4]) });
        let reasons = |node| stop_check(&image, &roll, NodeId(node)).reasons;
        assert_eq!(reasons(3), ["a change of voters is in progress"]);
        assert_eq!(reasons(5), [""; 0]);
    }

    #[test]
    fn the_active_controller_may_stop_only_if_the_others_can_elect() {
        let link = [([NodeId(2), NodeId(3)], "it is cut".to_owned())];
        let reason = "the other voters could not elect a controller: it is cut";
        assert_eq!(split_voters(&roll(&[None; 3]), &link, NodeId(1)).unwrap(), reason);
        assert_eq!(split_voters(&roll(&[None; 3]), &link, NodeId(2)), None);
        assert_eq!(split_voters(&roll(&[None; 3]), &[], NodeId(1)), None);
        assert_eq!(split_voters(&roll(&[None; 5]), &link, NodeId(1)), None);
    }

    #[test]
    fn a_replica_that_does_not_answer_is_no_spare() {
        let mut image = MetadataImage::default();
        apply(&mut image, topic_records("t", 1, vec![partition(&[4, 5, 6])]));
        let roll = RollCall { silent_brokers: [NodeId(5)].into(), ..roll(&[None; 3]) };
        let reasons = |node| stop_check(&image, &roll, NodeId(node)).reasons;
        assert_eq!(
            reasons(4),
            ["1 partition would refuse writes, because broker 5 is not in sync"]
        );
        assert_eq!(reasons(5), [""; 0]);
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
