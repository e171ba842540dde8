//! Kafka's quorum reconfiguration requests (KIP-853), which identify a voter by node id and directory id.
//!
//! This module checks those ids. The change itself is the same as that of `kontiki quorum`, including the active
//! controller's safety checks.

use std::time::Duration;

use tokio::time::sleep;

use super::AclOperation::Alter;
use super::quorum_progress::{QuorumProgress, ReplicaProgress, timed_out};
use super::{RequestContext, Resource, Service};
use crate::controller::{ControllerRequest, Refusal, invalid};
use crate::protocol::ErrorCode;
use crate::security::audit::Change;
use crate::types::{DirectoryId, NodeId, TimestampMs, time};

/// How long a voter change waits for a newly started controller to join and catch up, or for a new quorum leader to
/// take over.
const SETTLING_MAX: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(100);

/// The ids by which a request to add or remove a voter identifies that voter.
#[derive(Debug, Clone, Copy)]
pub(crate) struct VoterKey<'a> {
    pub(crate) cluster_id: Option<&'a str>,
    pub(crate) node_id: NodeId,
    pub(crate) directory_id: DirectoryId,
}

impl Service {
    /// Makes an observer a voter. `ports` are those of its controller listeners, as the caller knows them.
    pub(crate) async fn add_voter(
        &self,
        context: &RequestContext,
        key: VoterKey<'_>,
        ports: &[u16],
        timeout: Duration,
    ) -> Result<(), Refusal> {
        let checked = self.check_addition(context, key, ports, timeout).await;
        let request = ControllerRequest::AddVoter { node_id: key.node_id };
        self.submit_checked(context, checked, request, timeout).await
    }

    /// Makes a voter an observer. If that voter is the active controller, it first transfers leadership to another voter.
    pub(crate) async fn remove_voter(
        &self,
        context: &RequestContext,
        key: VoterKey<'_>,
        timeout: Duration,
    ) -> Result<(), Refusal> {
        let checked = self.prepare_removal(context, key, timeout).await;
        let request = ControllerRequest::RemoveVoter { node_id: key.node_id };
        self.submit_checked(context, checked, request, timeout).await
    }

    /// Takes a stopped controller that does not vote out of the quorum.
    pub(crate) async fn unregister_controller(
        &self,
        context: &RequestContext,
        node_id: NodeId,
        timeout: Duration,
    ) -> Result<(), Refusal> {
        let change = || [Change::new("UnregisterController", "Node", &node_id.to_string())];
        let mut trail = self.trail(context, change);
        let unregistered = async {
            self.authorize(context, Alter, Resource::Cluster)?;
            self.policy.acl_guard.as_ref().map_or(Ok(()), |guard| guard.admit_change())?;
            let quorum = self.policy.quorum.as_ref().ok_or_else(|| {
                let message = "this node cannot unregister controllers; ask another one";
                Refusal::new(ErrorCode::UnsupportedVersion, message)
            })?;
            quorum.unregister(node_id, timeout).await.map_err(|error| timed_out(&error))?
        };
        let result = Box::pin(unregistered).await;
        trail.finish(result.as_ref().err().map(|refusal| refusal.code));
        result
    }

    /// Submits `request` to the controller if `checked` is `Ok`. Otherwise audits and returns the refusal, as if the
    /// controller had refused.
    async fn submit_checked(
        &self,
        context: &RequestContext,
        checked: Result<(), Refusal>,
        request: ControllerRequest,
        timeout: Duration,
    ) -> Result<(), Refusal> {
        if let Err(refusal) = checked {
            self.trail(context, || self.changes_of(&request)).finish(Some(refusal.code));
            return Err(refusal);
        }
        self.submit(context, request, timeout).await.map(drop)
    }

    fn admit_key(&self, context: &RequestContext, key: VoterKey<'_>) -> Result<(), Refusal> {
        self.authorize(context, Alter, Resource::Cluster)?;
        let VoterKey { cluster_id, node_id, directory_id } = key;
        let ours = self.cluster_identity().0.to_string();
        if let Some(theirs) = cluster_id.filter(|theirs| *theirs != ours) {
            let message = format!("the request is for cluster {theirs:?}, but this is {ours}");
            return Err(Refusal::new(ErrorCode::InconsistentClusterId, message));
        }
        if node_id.0 < 0 || directory_id.is_zero() {
            return invalid(format!(
                "node id {node_id} with directory id {directory_id} is not a valid voter"
            ));
        }
        Ok(())
    }

    async fn check_addition(
        &self,
        context: &RequestContext,
        key: VoterKey<'_>,
        ports: &[u16],
        timeout: Duration,
    ) -> Result<(), Refusal> {
        self.admit_key(context, key)?;
        let node_id = key.node_id;
        let first = self.quorum_progress(context, timeout).await?;
        let goal = first.high_watermark;
        let is_settled = |view: &QuorumProgress| {
            let observer = view.observers.iter().find(|it| it.node_id == node_id);
            view.voter(node_id).is_some()
                || observer.is_some_and(|it| it.log_end_offset >= Some(goal))
        };
        let view = self.settled(context, first, is_settled, timeout).await?;
        if view.voter(node_id).is_some() {
            let message = format!("node {node_id} is already among the voters {}", listed(&view));
            return Err(Refusal::new(ErrorCode::DuplicateVoter, message));
        }
        let observer = view.observers.iter().find(|it| it.node_id == node_id).ok_or_else(|| {
            let message = format!(
                "node {node_id} has not joined the cluster; start it with \
                 controller.quorum.bootstrap.servers, then add it"
            );
            Refusal::new(ErrorCode::RequestTimedOut, message)
        })?;
        if !self.has_directory(observer, key.directory_id) {
            return invalid(format!(
                "node {node_id} has directory id {}, not {}; use the configuration file that it runs with",
                observer.directory_id, key.directory_id
            ));
        }
        // The controller refuses a broker-only node in its own words.
        if observer.is_controller && !ports.contains(&observer.address.port) {
            return invalid(format!(
                "node {node_id} has joined with the address {}, but the request has listeners on the ports {ports:?}",
                observer.address
            ));
        }
        Ok(())
    }

    async fn prepare_removal(
        &self,
        context: &RequestContext,
        key: VoterKey<'_>,
        timeout: Duration,
    ) -> Result<(), Refusal> {
        self.admit_key(context, key)?;
        let VoterKey { node_id, directory_id, .. } = key;
        let view = self.quorum_progress(context, timeout).await?;
        let not_found = |message| Refusal::new(ErrorCode::VoterNotFound, message);
        if !view.voter(node_id).is_some_and(|voter| self.has_directory(voter, directory_id)) {
            return Err(not_found(format!(
                "node {node_id} with directory id {directory_id} is not among the voters {}",
                listed(&view)
            )));
        }
        if view.leader_id != Some(node_id) {
            return Ok(());
        }
        if view.voters.len() == 1 {
            // Kafka has this code for the last voter too.
            return Err(not_found(format!(
                "node {node_id} is the only voter; add another one first"
            )));
        }
        self.hand_over(context, view, node_id, timeout).await
    }

    /// Moves the active controller away from `node_id`, provided that the other voters have a majority without it.
    async fn hand_over(
        &self,
        context: &RequestContext,
        view: QuorumProgress,
        node_id: NodeId,
        timeout: Duration,
    ) -> Result<(), Refusal> {
        let since_ms = view.voter(node_id).and_then(|it| it.last_fetch_ms);
        let has_majority = |view: &QuorumProgress| {
            2 * answering(view, node_id, since_ms).len() >= view.voters.len()
        };
        let view = self.settled(context, view, has_majority, timeout).await?;
        let candidates = answering(&view, node_id, since_ms);
        let successor = candidates.iter().max_by_key(|it| (it.log_end_offset, it.last_fetch_ms));
        let Some(successor) = successor.filter(|_| has_majority(&view)) else {
            return invalid(format!(
                "only {} of the other {} voters answer, which is no majority without node {node_id}",
                candidates.len(),
                view.voters.len() - 1
            ));
        };
        let transfer = ControllerRequest::TransferController { node_id: successor.node_id };
        self.submit(context, transfer, timeout).await.map_err(
            |Refusal { code, message, .. }| {
                let message = format!("active controller {node_id} cannot hand over: {message}");
                Refusal::new(code, message)
            },
        )?;
        let has_moved = |view: &QuorumProgress| view.leader_id != Some(node_id);
        self.settled(context, view, has_moved, timeout).await.map(drop)
    }

    /// Polls the quorum's state until `holds` is true, and returns that state. After a bounded wait, returns the last
    /// state seen.
    async fn settled(
        &self,
        context: &RequestContext,
        mut view: QuorumProgress,
        holds: impl Fn(&QuorumProgress) -> bool,
        timeout: Duration,
    ) -> Result<QuorumProgress, Refusal> {
        let deadline = time::now() + SETTLING_MAX.min(timeout / 2);
        while !holds(&view) && time::now() < deadline {
            sleep(POLL).await;
            view = self.quorum_progress(context, timeout).await?;
        }
        Ok(view)
    }

    /// Returns true if `id` is the replica's metadata directory or one of its broker's log directories. Kafka's tool
    /// reads the id from `meta.properties`, which on a combined node may be that of a log directory.
    fn has_directory(&self, replica: &ReplicaProgress, id: DirectoryId) -> bool {
        let image = self.node.image();
        let broker = image.broker(replica.node_id);
        id.raft_node_id() == replica.directory_id.raft_node_id()
            || broker.is_some_and(|it| it.registration.directory_ids.contains(&id))
    }
}

/// The voters other than `leader` that have responded to the leader since `since_ms`, a time on the leader's clock.
fn answering(
    view: &QuorumProgress,
    leader: NodeId,
    since_ms: Option<TimestampMs>,
) -> Vec<&ReplicaProgress> {
    let others = view.voters.iter().filter(|it| it.node_id != leader);
    others.filter(|it| it.last_fetch_ms >= since_ms).collect()
}

fn listed(view: &QuorumProgress) -> String {
    let voters = view.voters.iter().map(|it| format!("{} ({})", it.node_id, it.directory_id));
    voters.collect::<Vec<_>>().join(", ")
}
