//! Takes a controller that will not return out of the quorum. If it starts again, it joins as a learner.
//!
//! Invariant: only a learner that is stopped and is no registered broker leaves this way.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::ChangeMembers;
use tokio::sync::oneshot;

use super::members::Present;
use crate::Inner;
use crate::controller::{ControllerReply, Refusal, invalid};
use crate::controller_loop::{Answer, Answering, ControllerLoop, Event, Unanswered};
use crate::net::ProbeOutcome;
use crate::propose::change_members;
use crate::protocol::ErrorCode;
use crate::types::log::info;
use crate::types::tasks::boxed;
use crate::types::{HostPort, NodeId, RaftNodeId, tasks};

const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

impl Inner {
    pub(crate) async fn unregister_here(&self, node_id: NodeId) -> Answer {
        let (answering, answer) = oneshot::channel();
        let sent = self.events.send(Event::Unregister(node_id, answering)).await;
        sent.map_err(|_| Unanswered::NotController)?;
        answer.await.unwrap_or(Err(Unanswered::Unknown))
    }
}

impl ControllerLoop {
    pub(crate) fn unregister(&mut self, node_id: NodeId, answering: Answering) {
        // The caller asks again, also while another change is under way.
        if !self.is_active() || self.is_cut_off() || self.is_changing_members() {
            let _ = answering.send(Err(Unanswered::NotController));
            return;
        }
        let present = self.present();
        let (id, peer) = match self.learner_of(&present, node_id) {
            Ok(learner) => learner,
            Err(refusal) => {
                let _ = answering.send(Ok(Err(refusal)));
                return;
            }
        };
        let (raft, transport) = (self.tools.raft.clone(), self.tools.transport.clone());
        let under_way = self.begin_change();
        tasks::spawn(boxed(async move {
            let runs = match transport.probe(&peer, PROBE_TIMEOUT).await {
                ProbeOutcome::Alive(who) => who.node_id == node_id,
                ProbeOutcome::Refused => false,
                ProbeOutcome::Unknown(_) => present.is_heard(id),
            };
            let answer = if runs {
                let message = format!("controller {node_id} still runs at {peer}; stop it first");
                Ok(invalid(message))
            } else {
                let removal = ChangeMembers::RemoveNodes(BTreeSet::from([id]));
                let removed = change_members(&raft, removal, true).await;
                let removed = removed.inspect(|()| info!(%node_id, "unregistered a controller"));
                removed.map(|()| Ok(ControllerReply::Done)).map_err(|_| Unanswered::Unknown)
            };
            drop(under_way);
            let _ = answering.send(answer);
        }));
    }

    fn learner_of(
        &self,
        present: &Present,
        node_id: NodeId,
    ) -> Result<(RaftNodeId, HostPort), Refusal> {
        let disks = present.members.nodes().filter(|(_, member)| member.node_id == node_id);
        let disk = disks.max_by_key(|(id, _)| present.voters.contains(id));
        let not_registered = |why: &str| {
            let message = format!("no controller is registered as {node_id}{why}");
            Refusal::new(ErrorCode::ControllerIdNotRegistered, message)
        };
        let (id, member) = disk.ok_or_else(|| not_registered(""))?;
        if present.voters.contains(id) {
            return invalid(format!(
                "controller {node_id} is a voter; run `kafka-metadata-quorum remove-controller` first"
            ));
        }
        match self.image().broker(node_id).map(|it| it.registration.listeners()) {
            None => Ok((*id, member.peer.clone())),
            Some(listeners) if listeners.iter().any(|(_, at)| *at == member.peer) => {
                Err(not_registered("; that node is a broker"))
            }
            Some(_) => invalid(format!(
                "node {node_id} is registered as a broker; run `kontiki broker decommission {node_id}`, or \
                 `kafka-cluster unregister --id {node_id}` first if it is gone"
            )),
        }
    }
}
