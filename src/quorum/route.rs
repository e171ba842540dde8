//! How a request reaches the active controller, from any node.
//!
//! Invariant: a request is sent again only when it was certainly not applied before (replication.md 1.1 R4).

use std::time::Duration;

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver;
use openraft::{Instant as _, LinearizerOption};
use tokio::sync::oneshot;

use super::controller_loop::{Answer, Event, Unanswered};
use super::raft::Member;
use super::{Error, Inner};
use crate::codec;
use crate::controller::formats::require_level;
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, Refusal, bridge_8, reasons};
use crate::net::BoxFuture;
use crate::net;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Form;
use crate::protocol::native::{Kind, QuorumMember, QuorumStatus, WireError};
use crate::types::tasks::{sleep, timeout};
use crate::types::{HostPort, RaftNodeId, Uuid, time};

const RETRY: Duration = Duration::from_millis(10);

/// How long the creation of a topic waits for brokers that are starting. Kafka's clients would not retry it.
const REGISTRATION_WAIT_MAX: Duration = Duration::from_secs(10);
const REGISTRATION_RETRY: Duration = Duration::from_millis(50);

/// How long a forwarded request may wait here. Its sender has its own, shorter deadline.
const FORWARDED_WAIT_MAX: Duration = Duration::from_secs(60);

/// A voter that is no broker is never fenced. After this silence its lag is unknown, which health checks report.
const CONTROLLER_SILENCE_MAX: Duration = Duration::from_secs(3);

type Reply = Result<ControllerReply, Refusal>;

/// One attempt.
enum Attempt {
    Answered(Reply),
    NotApplied,
    Unknown,
}

impl Inner {
    /// The quorum as this node sees it.
    pub(super) fn status(&self) -> QuorumStatus {
        let image = self.images.borrow().clone();
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = &metrics.membership_config;
        let member = |(id, member): (&RaftNodeId, &Member)| {
            let replication = metrics.replication.as_ref().and_then(|all| all.get(id));
            let next = |index: Option<u64>| index.map_or(0, |index| index + 1);
            let acked = metrics.heartbeat.as_ref().and_then(|all| *all.get(id)?);
            let is_silent = *id != self.me
                && membership.voter_ids().any(|voter| voter == *id)
                && image.broker(member.node_id).is_none()
                && acked.is_none_or(|acked| acked.elapsed() > CONTROLLER_SILENCE_MAX);
            let lag = replication.filter(|_| !is_silent).map(|matched| {
                next(metrics.last_log_index).saturating_sub(next(matched.map(|id| id.index)))
            });
            QuorumMember {
                node_id: member.node_id,
                raft_node_id: *id,
                peer: member.peer.clone(),
                lag,
            }
        };
        let voters: Vec<RaftNodeId> = membership.voter_ids().collect();
        let (voters, learners): (Vec<_>, Vec<_>) =
            membership.nodes().map(member).partition(|m| voters.contains(&m.raft_node_id));
        let leader = metrics.current_leader.and_then(|id| membership.get_node(&id));
        QuorumStatus {
            cluster_id: self.identity.cluster_id().unwrap_or(Uuid::ZERO),
            node_id: self.identity.node_id,
            leader_id: leader.map(|member| member.node_id),
            term: metrics.current_term,
            last_log_index: metrics.last_log_index.unwrap_or(0),
            applied_index: metrics.last_applied.map_or(0, |id| id.index),
            voters,
            learners,
        }
    }

    /// Who leads, as far as this node knows.
    pub(super) fn leader(&self) -> Option<(RaftNodeId, Member)> {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let id = server.current_leader?;
        Some((id, server.membership_config.get_node(&id)?.clone()))
    }

    pub(super) fn submit(
        &self,
        call: ControllerCall,
        within: Duration,
    ) -> BoxFuture<'_, Result<Reply, Error>> {
        Box::pin(async move {
            let deadline = time::now() + within;
            let registration_deadline = time::now() + REGISTRATION_WAIT_MAX.min(within / 2);
            if let Err(refusal) = require_level(&self.images.borrow(), call.request.format_level()) {
                return Ok(Err(refusal));
            }
            if let Err(refusal) = self.require_access_at_level_8(&call, within).await? {
                return Ok(Err(refusal));
            }
            // Such a request is never applied, so the next controller can be asked when one freezes or dies.
            let changes_nothing =
                call.request.is_validate_only() || call.request == ControllerRequest::DescribeQuorum;
            loop {
                let left = deadline.saturating_duration_since(time::now());
                if left.is_zero() {
                    return Err(Error::NoController(within));
                }
                if *self.stopping.borrow() {
                    return Err(Error::ShutDown);
                }
                let known = self.leader();
                let known_id = known.as_ref().map(|(id, _)| *id);
                // A broker that gets no metadata needs these to serve the partitions that no other can lead.
                let leader = match call.request {
                    ControllerRequest::Heartbeat(_)
                    | ControllerRequest::AlterPartition(_)
                    | ControllerRequest::AllocateProducerIds { .. } => self.answering_controller(),
                    _ => known,
                };
                let attempt = match leader.filter(|_| self.may_ask_controller()) {
                    Some((id, _)) if id == self.me => self.ask_here(call.clone(), left).await,
                    Some((id, member)) => {
                        self.ask_there([id, known_id.unwrap_or(id)], &member.peer, &call, left).await
                    }
                    None => Attempt::NotApplied,
                };
                match attempt {
                    Attempt::Answered(Err(refusal))
                        if refusal.code == ErrorCode::NotEnoughReplicas
                            && time::now() < registration_deadline =>
                    {
                        sleep(REGISTRATION_RETRY).await;
                    }
                    Attempt::Answered(reply) => return Ok(reply),
                    Attempt::Unknown if !changes_nothing => return Err(Error::Unknown(within)),
                    Attempt::Unknown | Attempt::NotApplied => sleep(RETRY.min(left)).await,
                }
            }
        })
    }

    /// Below the floor, the controller is of an older release, and would not do what this node expects of a request.
    pub(super) fn may_ask_controller(&self) -> bool {
        self.gate.is_confirmed() && !self.is_below_floor()
    }

    async fn ask_here(&self, call: ControllerCall, within: Duration) -> Attempt {
        match timeout(within, self.decide(call)).await {
            Ok(Ok(reply)) => Attempt::Answered(reply),
            Ok(Err(Unanswered::NotController)) => Attempt::NotApplied,
            Ok(Err(Unanswered::Unknown)) | Err(_) => Attempt::Unknown,
        }
    }

    /// `leaders` are the node that is asked, and the leader that this node knows of, which may be an earlier one.
    async fn ask_there(
        &self,
        leaders: [RaftNodeId; 2],
        address: &HostPort,
        call: &ControllerCall,
        within: Duration,
    ) -> Attempt {
        let asked = self.call_controller(address, call, within);
        let replied = tokio::select! {
            biased; // An answer that is there counts.
            replied = asked => replied,
            // Nobody will hear of a leader that froze. The caller may ask the next one, knowing what it risks.
            () = self.leader_changed(&leaders) => return Attempt::Unknown,
        };
        match replied {
            Ok(Err(refusal)) if refusal.code == ErrorCode::NotController => Attempt::NotApplied,
            Ok(reply) => Attempt::Answered(reply),
            Err(net::Error::Remote(WireError::NotReady(_) | WireError::Unexpected)) => {
                Attempt::NotApplied
            }
            Err(net::Error::Remote(WireError::Malformed(reason))) => {
                let message = format!("the active controller cannot decode this request: {reason}");
                Attempt::Answered(Err(Refusal::new(ErrorCode::InvalidRequest, message)))
            }
            Err(error) if error.certainly_not_delivered() => Attempt::NotApplied,
            Err(_) => Attempt::Unknown,
        }
    }

    /// One call to the node at `address`, which need not be the active controller.
    pub(super) async fn call_controller(
        &self,
        address: &HostPort,
        call: &ControllerCall,
        within: Duration,
    ) -> Result<Reply, net::Error> {
        let form = self.identity.form();
        let sent = bridge_8::write_call(call, form);
        let (kind, payload) = match &call.authorization {
            Some(it) if form == Form::Current => (Kind::Authorized, codec::encode(it).into()),
            _ => (Kind::Controller, Bytes::new()),
        };
        let (reply, payload) = self.transport.exchange(address, kind, &sent, payload, within).await?;
        Ok(bridge_8::read_reply(&call.request, reasons::attach(reply, &payload)?))
    }

    /// Completes when a node leads that is not among `from`.
    pub(super) async fn leader_changed(&self, from: &[RaftNodeId]) {
        let mut server = self.raft.server_metrics();
        loop {
            let leader = server.borrow_watched().current_leader;
            if leader.is_some_and(|leader| !from.contains(&leader)) || server.changed().await.is_err() {
                return;
            }
        }
    }

    /// Has this node's own controller loop decide.
    pub(super) async fn decide(&self, call: ControllerCall) -> Answer {
        if call.request == ControllerRequest::DescribeQuorum {
            // The answer may be outdated by the length of a lease. Without one, a majority has to answer a heartbeat that is sent anyway.
            let leads = self.raft.get_read_linearizer(LinearizerOption::new(None, false)).await;
            return match leads {
                Ok(_) => Ok(Ok(ControllerReply::Quorum(self.status()))),
                Err(_) => Err(Unanswered::NotController),
            };
        }
        let (answering, answer) = oneshot::channel();
        if self.events.send(Event::Call(call, answering)).await.is_err() {
            return Err(Unanswered::NotController);
        }
        answer.await.unwrap_or(Err(Unanswered::Unknown))
    }

    /// Answers a call of another node. It is not passed on: its sender finds the active controller.
    pub(super) async fn on_call(&self, call: ControllerCall) -> Result<Reply, WireError> {
        match timeout(FORWARDED_WAIT_MAX, self.decide(call)).await {
            Ok(Ok(reply)) => Ok(reply),
            Ok(Err(Unanswered::NotController)) => Ok(Err(Refusal::new(
                ErrorCode::NotController,
                format!("node {} is not the active controller", self.identity.node_id),
            ))),
            Ok(Err(Unanswered::Unknown)) | Err(_) => {
                Err(WireError::Failed("the request may or may not have been applied".to_owned()))
            }
        }
    }
}
