//! Drives the running operation (a planned set of replica moves, such as a decommission) on the active controller, and
//! takes decommissioned brokers out of the quorum.
//!
//! ```text
//! no replicas left -> controller role handed over -> vote given to a learner -> unregistered -> process gone -> no member
//! ```
//! Each step follows from the image and the membership alone, so a new controller continues where the last one was.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use openraft::ChangeMembers;

use super::controller_loop::ControllerLoop;
use super::membership::members::{Planned, Present};
use crate::controller::{
    ControllerCall, ControllerRequest, DecisionRequest, OperationRequest, vote_warnings,
    voters_wanted,
};
use crate::metadata::MetadataImage;
use crate::metadata::operations::OperationGoal;
use crate::types::gather::Gather;
use crate::types::log::{debug, info};
use crate::types::tasks::boxed;
use crate::types::{NodeId, RaftNodeId, tasks};

const INTERVAL: Duration = Duration::from_millis(200);
/// How long a newly elected controller, or a member that has just joined, gets for its first heartbeats before a silent
/// decommissioned member is removed.
const FIRST_HEARTBEATS: Duration = Duration::from_secs(2);

impl ControllerLoop {
    pub(super) fn tend_operation(&mut self, now: Instant) {
        if now < self.next_advance {
            return;
        }
        self.next_advance = now + INTERVAL;
        let image = self.image();
        let running = image.running_operation();
        if running.is_none() && image.removed_brokers().is_empty() {
            return;
        }
        let present = self.present();
        if let Some(operation) = running {
            let ids = |only_voters: bool| {
                let members = present.members.nodes();
                members
                    .filter(|(id, _)| !only_voters || present.voters.contains(id))
                    .map(|(_, it)| it.node_id)
                    .gather()
            };
            let advance = OperationRequest::Advance { voters: ids(true), members: ids(false) };
            let call = ControllerCall::new("controller", ControllerRequest::Operation(advance));
            self.enqueue(DecisionRequest::Call(call), None);
            if !operation.active.is_empty() || operation.moves_queued > 0 {
                return;
            }
        }
        if self.is_changing_members() {
            return;
        }
        match self.vote_change(&image, &present) {
            Some(change) => self.start_change(present, change, |outcome| {
                debug!(?outcome, "quorum change for a decommission ended");
            }),
            None if now >= self.elected + FIRST_HEARTBEATS => {
                self.forget_removed(&image, &present, now)
            }
            None => {}
        }
    }

    fn may_take_vote(&self, image: &MetadataImage, node: NodeId) -> bool {
        image.is_active(node) && !self.is_known_broker_only(node)
    }

    /// Returns warnings about the quorum voters that a requested decommission removes. Computed here because the
    /// cluster metadata does not say which non-voting members (learners) have the controller role.
    pub(super) fn warnings_about_votes(&self, request: &DecisionRequest) -> Vec<String> {
        let DecisionRequest::Call(ControllerCall {
            request: ControllerRequest::Operation(OperationRequest::Start(new)),
            ..
        }) = request
        else {
            return Vec::new();
        };
        let OperationGoal::Decommission { brokers } = &new.goal else { return Vec::new() };
        let (image, present) = (self.image(), self.present());
        let voters = present.members.nodes().filter(|(id, _)| present.voters.contains(id));
        let voters: BTreeSet<NodeId> = voters.map(|(_, it)| it.node_id).gather();
        let members: BTreeSet<NodeId> = present.members.nodes().map(|(_, it)| it.node_id).gather();
        let is_spare = |node: &NodeId| !brokers.contains(node) && self.may_take_vote(&image, *node);
        let spares = members.difference(&voters).copied().filter(is_spare).count();
        vote_warnings(&Vec::from_iter(voters), brokers, spares)
    }

    /// Plans the next quorum change that takes the votes from brokers being decommissioned, once none
    /// of them has replicas left.
    fn vote_change(&self, image: &MetadataImage, present: &Present) -> Option<Planned> {
        let leaving = image.decommissioning();
        let node_of =
            |id: &RaftNodeId| present.members.get_node(id).map_or(NodeId::NONE, |it| it.node_id);
        let mut voters = present.voters.clone();
        voters.retain(|id| !leaving.contains(&node_of(id)));
        if voters == present.voters || image.emptied(&leaving).len() < leaving.len() {
            return None;
        }
        let is_current = |id: &RaftNodeId| present.is_heard(*id) && present.has_caught_up(*id);
        let spares = present.members.nodes().map(|(id, _)| *id).filter(|id| {
            let node = node_of(id);
            self.may_take_vote(image, node)
                && !leaving.contains(&node)
                && !present.voters.iter().any(|voter| node_of(voter) == node)
        });
        let spares = Vec::from_iter(spares);
        let mut learners = spares.iter().copied().filter(is_current);
        if !voters.contains(&present.me) {
            return match voters.iter().copied().find(is_current) {
                Some(successor) => Some(Planned::Leader(successor)),
                None => {
                    Some(Planned::Voters(&present.voters | &BTreeSet::from([learners.next()?])))
                }
            };
        }
        let wanted = voters_wanted(present.voters.len());
        let possible = voters.len() + spares.iter().map(node_of).gather::<BTreeSet<_>>().len();
        voters.extend(learners.take(wanted.saturating_sub(voters.len())));
        // A learner that lags, or has not answered a new controller yet, either catches up or is fenced.
        (voters.len() >= wanted.min(possible)).then_some(Planned::Voters(voters))
    }

    /// Removes decommissioned learners from the quorum. A running learner stays until it has read that it is
    /// decommissioned, and has stopped.
    fn forget_removed(&mut self, image: &MetadataImage, present: &Present, now: Instant) {
        let removed = image.removed_brokers();
        let gone = present.members.nodes().filter(|(id, member)| {
            let is_meant = |disk: Option<RaftNodeId>| {
                disk == Some(**id) || image.decommissioning().contains(&member.node_id)
            };
            !present.voters.contains(id)
                && !present.is_heard(**id)
                && removed.get(&member.node_id).is_some_and(is_meant)
        });
        let gone: BTreeSet<_> = gone.map(|(id, _)| *id).gather();
        if gone.is_empty() {
            self.removal_due = None;
            return;
        }
        // One that has just joined again has not answered yet either.
        if now < *self.removal_due.get_or_insert(now + FIRST_HEARTBEATS) {
            return;
        }
        self.removal_due = None;
        let (raft, under_way) = (self.tools.raft.clone(), self.begin_change());
        tasks::spawn(boxed(async move {
            if raft.change_membership(ChangeMembers::RemoveNodes(gone), true).await.is_ok() {
                info!("removed a decommissioned node from the quorum");
            }
            drop(under_way);
        }));
    }
}
