//! The active controller's single-writer loop, and the soft state that every voter keeps.
//!
//! ```text
//! calls, fences --> queue --> turn: decide all on a clone of the image --> one batch --> applied --> answers
//!                     ^          one batch in flight; what arrives meanwhile is the next turn
//! ```
//!
//! Invariant: nothing is decided before this leadership's own first entry is applied, and nothing is answered before
//! its batch is applied or, without a batch, before leadership was confirmed after the request arrived
//! (replication.md 1.1 R2, R3). A proposal whose fate is not known is answered as unknown, never as failed (R4).
//! `evidence` has the part that judges who is alive, `propose` the part that waits for Raft.

use std::collections::{BTreeSet, VecDeque};
use std::future::pending;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::{mpsc, oneshot, watch};

use super::Timing;
use super::contacts::Contacts;
use super::evidence::{Patience, log_elections};
use super::network::Members;
use super::lease::Lease;
use super::planning;
use super::propose::{TurnEnd, confirm, propose};
use super::raft::Raft;
use super::recent_writes::RecentWrites;
use super::transport::Transport;
use crate::controller::{
    ClusterDefaults, ControllerCall, ControllerReply, ControllerRequest, DecisionContext,
    DecisionRequest, HeartbeatRequest, Liveness, LivenessConfig, PendingReply, Planned,
    ProbeVerdict, Refusal, Turn, heartbeat_reply, stranded,
};
use crate::metadata::{MetadataImage, RegisterBrokerRecord};
use crate::net::{BoxFuture, Identity};
use crate::protocol::ErrorCode;
use crate::protocol::native::NodeHello;
use crate::types::log::{debug, error, info};
use crate::types::probes::{mark, mutated};
use crate::types::tasks::{self, Ticks, boxed};
use crate::types::{IncarnationId, NodeId, random, time};

/// Requests that may wait for a turn.
pub(super) const QUEUE_MAX: usize = 4096;
const TICK: Duration = Duration::from_millis(60);
/// Raft shares this thread, and refused requests add no records that would fill a turn.
const DECIDING_MAX: Duration = Duration::from_millis(20);

/// Why a request got no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unanswered {
    /// Certainly not applied.
    NotController,
    /// Perhaps applied.
    Unknown,
}

pub(super) type Answer = Result<Result<ControllerReply, Refusal>, Unanswered>;
pub(super) type Answering = oneshot::Sender<Answer>;

#[derive(Debug)]
pub(super) enum Event {
    Call(ControllerCall, Answering),
    /// A registration whose predecessor was probed.
    Checked(ControllerCall, Answering, IncarnationId),
    Unregister(NodeId, Answering),
    PeerLost(NodeHello),
    Probed {
        node_id: NodeId,
        incarnation: IncarnationId,
        verdict: ProbeVerdict,
    },
}

/// What the loop works with.
#[derive(Debug)]
pub(super) struct Tools {
    pub(super) raft: Raft,
    pub(super) lease: Arc<Lease>,
    pub(super) images: watch::Receiver<Arc<MetadataImage>>,
    pub(super) transport: Transport,
    pub(super) identity: Arc<Identity>,
    pub(super) contacts: Arc<Contacts>,
    /// Unset on a node without a broker.
    pub(super) recent_writes: Arc<OnceLock<Arc<RecentWrites>>>,
    pub(super) events: mpsc::WeakSender<Event>,
    pub(super) liveness: LivenessConfig,
    pub(super) timing: Timing,
    /// Nothing is decided below this format level.
    pub(super) format_floor: i16,
    pub(super) partition_count: i32,
    pub(super) replication_factor: Option<i16>,
    pub(super) balance: Option<Duration>,
}

struct Waiting {
    request: DecisionRequest,
    /// `None` for what the controller's own soft state asks for.
    answering: Option<Answering>,
    /// Once it is decided, it stays at the head of the queue until its last step.
    planned: Option<Planned>,
    /// The only process that a registration may replace: the one that was probed for it.
    predecessor: Option<IncarnationId>,
}

impl Waiting {
    /// The sender may have died since, and its successor would lose its partitions. A live sender asks again.
    fn overtaken_registration(&self, image: &MetadataImage) -> Option<Refusal> {
        let DecisionRequest::Call(call) = &self.request else { return None };
        let ControllerRequest::RegisterBroker(request) = &call.request else { return None };
        let RegisterBrokerRecord { node_id, incarnation, .. } = request.registration;
        let holder = image.broker(node_id)?.registration.incarnation;
        (holder != incarnation && Some(holder) != self.predecessor).then(|| {
            let message = format!("another process has just registered as node {node_id}");
            Refusal::new(ErrorCode::DuplicateBrokerRegistration, message)
        })
    }
}

enum Pending {
    Decided(PendingReply),
    Refused(Refusal),
}

struct InFlight {
    end: BoxFuture<'static, TurnEnd>,
    answers: Vec<(Answering, Pending)>,
}

enum Role {
    Standby,
    /// Leads, but its own first entry may not be applied yet.
    Taking {
        term: u64,
        ready: BoxFuture<'static, ()>,
    },
    Active {
        term: u64,
    },
}

pub(super) struct ControllerLoop {
    pub(super) tools: Tools,
    pub(super) server: Members,
    pub(super) liveness: Liveness,
    pub(super) session: Duration,
    started: Instant,
    pub(super) last_tick: Instant,
    /// When it was last elected.
    pub(super) elected: Instant,
    /// When leaders are looked at that are not where they should be.
    pub(super) next_balance: Instant,
    /// When the running operation takes its next step.
    pub(super) next_advance: Instant,
    /// When deleted topics are looked at next.
    pub(super) next_purge: Instant,
    /// When it may hand over again for a fault of its own.
    pub(super) next_handover: Instant,
    /// When decommissioned learners that are silent leave the quorum.
    pub(super) removal_due: Option<Instant>,
    /// The last heartbeat of a leader that hears no majority, and has fallen silent.
    pub(super) last_sign: Option<Instant>,
    pub(super) patience: Patience,
    /// Alive while one is under way; one at a time.
    pub(super) membership_change: Weak<()>,
    /// The last tick found that this controller was not served in time.
    pub(super) is_stalled: bool,
    /// When this node was last elected, or last came back from a stall.
    pub(super) resumed_at: Instant,
    role: Role,
    defaults: Option<ClusterDefaults>,
    queue: VecDeque<Waiting>,
    /// Refusals of heartbeats, which need no decision but do need confirmed leadership.
    refused: Vec<(Answering, Refusal)>,
    in_flight: Option<InFlight>,
    /// The decision of the request at the head of the queue.
    planning: Option<oneshot::Receiver<Planned>>,
    /// Brokers that are elected where they can be, once a heartbeat shows that they are alive.
    stranded: BTreeSet<NodeId>,
}

impl ControllerLoop {
    pub(super) fn new(tools: Tools) -> Self {
        let now = time::now();
        Self {
            server: tools.raft.server_metrics(),
            session: tools.liveness.session,
            liveness: Liveness::new(tools.liveness.clone()),
            tools,
            started: now,
            last_tick: now,
            elected: now,
            next_balance: now,
            next_advance: now,
            next_purge: now,
            next_handover: now,
            removal_due: None,
            last_sign: None,
            patience: Patience::new(now),
            membership_change: Weak::new(),
            is_stalled: false,
            resumed_at: time::now(),
            role: Role::Standby,
            defaults: None,
            queue: VecDeque::new(),
            refused: Vec::new(),
            in_flight: None,
            planning: None,
            stranded: BTreeSet::new(),
        }
    }

    /// Runs until Raft stops or nobody can send events any more.
    pub(super) async fn run(mut self, mut events: mpsc::Receiver<Event>) {
        let mut ticks = Ticks::aligned(TICK);
        self.on_server_state();
        loop {
            let leads = !matches!(self.role, Role::Standby);
            tokio::select! {
                // Leadership first: nothing may be decided or answered after it is gone. Then answers, so that a flood
                // of requests does not hold them back.
                biased;
                changed = self.server.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    self.on_server_state();
                }
                () = ready(&mut self.role) => self.on_ready(),
                end = turn_end(&mut self.in_flight) => self.on_turn_end(end),
                planned = planning_end(&mut self.planning) => {
                    self.planning = None;
                    if let Some(mut waiting) = self.queue.pop_front() {
                        let warnings = self.warnings_about_votes(&waiting.request);
                        waiting.planned = planned.map(|it| it.with_warnings(warnings));
                        self.queue.push_front(waiting);
                    }
                }
                event = events.recv(), if self.queue.len() < QUEUE_MAX => match event {
                    Some(event) => self.on_event(event),
                    None => return,
                },
                _ = ticks.tick(), if leads => self.on_tick(),
            }
            // Whatever else is there already belongs to the same turn.
            while self.queue.len() < QUEUE_MAX
                && let Ok(event) = events.try_recv()
            {
                self.on_event(event);
            }
            self.begin_turn();
        }
    }

    pub(super) fn is_active(&self) -> bool {
        matches!(self.role, Role::Active { .. })
    }

    pub(super) fn now(&self) -> Duration {
        time::now().saturating_duration_since(self.started)
    }

    pub(super) fn image(&self) -> Arc<MetadataImage> {
        self.tools.images.borrow().clone()
    }

    fn on_server_state(&mut self) {
        let (leads, term) = {
            let server = self.server.borrow_watched();
            let vote = &server.vote;
            let leads = server.state == ServerState::Leader && vote.is_committed();
            (leads, vote.leader_id().term)
        };
        let present = match &self.role {
            Role::Standby => None,
            Role::Taking { term, .. } | Role::Active { term } => Some(*term),
        };
        let wanted = leads.then_some(term);
        if present == wanted {
            return;
        }
        if present.is_some() {
            self.step_down();
        }
        if let Some(term) = wanted {
            // Confirms leadership, and waits until everything up to this term's first entry is applied.
            let confirmed = confirm(self.tools.raft.clone(), term, self.image().index);
            let (mut images, floor) = (self.tools.images.clone(), self.tools.format_floor);
            let ready = Box::pin(async move {
                if !mutated!(ServeBeforeOwnTerm)
                    && matches!(confirmed.await, TurnEnd::Unanswered(_))
                {
                    // Leadership is gone, as the server state will say.
                    pending::<()>().await;
                }
                // `migration` commits the level. The sender ends only with this loop.
                let _ = images.wait_for(|image| image.format_level() >= floor).await;
            });
            self.role = Role::Taking { term, ready };
            self.elected = time::now();
            self.last_tick = self.elected;
        }
    }

    fn on_ready(&mut self) {
        let Role::Taking { term, .. } = self.role else { return };
        let Some(cluster_id) = self.tools.identity.cluster_id() else { return };
        self.defaults = Some(ClusterDefaults {
            partition_count: self.tools.partition_count,
            replication_factor: self.tools.replication_factor,
            cluster_id,
        });
        self.role = Role::Active { term };
        self.resumed_at = time::now();
        self.set_judging_term(Some(term));
        info!(term, "this node is the active controller");
        self.stranded = stranded(&self.image());
        let effects = self.liveness.on_elected(&self.image(), self.now());
        self.execute(effects);
    }

    fn step_down(&mut self) {
        if self.is_active() {
            mark!("an active controller is deposed");
            info!("this node is no longer the active controller");
            self.liveness.on_deposed();
            self.set_judging_term(None);
        }
        if self.last_sign.take().is_some() {
            self.tools.raft.runtime_config().heartbeat(true);
        }
        self.role = Role::Standby;
        if let Some(InFlight { answers, .. }) = self.in_flight.take() {
            for (answering, _) in answers {
                let _ = answering.send(Err(Unanswered::Unknown));
            }
        }
        self.planning = None;
        self.break_off_steps();
        for waiting in self.queue.drain(..) {
            if let Some(answering) = waiting.answering {
                let _ = answering.send(Err(Unanswered::NotController));
            }
        }
        for (answering, _) in self.refused.drain(..) {
            let _ = answering.send(Err(Unanswered::NotController));
        }
    }

    /// Drops the rest of a decision whose steps have begun.
    fn break_off_steps(&mut self) {
        let begun = self.queue.pop_front_if(|waiting| waiting.planned.is_some());
        if let Some(answering) = begun.and_then(|waiting| waiting.answering) {
            let _ = answering.send(Err(Unanswered::Unknown));
        }
    }

    /// The elections that an unfencing of this broker would make, if steps that were broken off may have left some out.
    fn missed_elections(&mut self, heartbeat: &HeartbeatRequest) -> Option<DecisionRequest> {
        let HeartbeatRequest { node_id, broker_epoch, .. } = *heartbeat;
        // With an index before any registration, it cannot undo a fence that is decided first.
        let request = DecisionRequest::Unfence { node_id, broker_epoch, applied_index: 0 };
        self.stranded.remove(&node_id).then_some(request)
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Call(call, answering) => self.on_call(call, answering),
            Event::Checked(call, answering, predecessor) => {
                self.enqueue_after(Some(predecessor), DecisionRequest::Call(call), Some(answering));
            }
            Event::Unregister(node_id, answering) => self.unregister(node_id, answering),
            Event::PeerLost(node) => {
                let now = self.now();
                if matches!(self.role, Role::Standby) {
                    // Nothing ticks on a standby, so old evidence goes when new one comes.
                    let effects = self.liveness.on_tick(&self.image(), now);
                    self.execute(effects);
                }
                let effects = self.liveness.on_peer_lost(node.node_id, node.incarnation, now);
                self.execute(effects);
            }
            Event::Probed { node_id, incarnation, verdict } => {
                debug!(%node_id, ?verdict, "probed");
                let is_heard = self.is_heard_from(node_id, incarnation);
                let verdict = if is_heard { ProbeVerdict::Alive } else { verdict };
                // The end of a copy says nothing about its original.
                let is_copy = self.tools.contacts.rival_silence(node_id, incarnation).is_some();
                if verdict == ProbeVerdict::Dead && !is_copy {
                    self.succeed(node_id);
                }
                let now = self.now();
                let image = self.image();
                let effects = self.liveness.on_probe(&image, node_id, incarnation, verdict, now);
                self.execute(effects);
            }
        }
    }

    /// Whether that process is this one, or is connected and sending. This outranks any probe.
    fn is_heard_from(&self, node_id: NodeId, incarnation: IncarnationId) -> bool {
        incarnation == self.tools.identity.incarnation
            || self.tools.contacts.is_connected(node_id, incarnation)
    }

    fn on_call(&mut self, mut call: ControllerCall, answering: Answering) {
        // Without a quorum nothing that is asked now will come to an end here.
        if matches!(self.role, Role::Standby) || self.is_cut_off() {
            let _ = answering.send(Err(Unanswered::NotController));
            return;
        }
        let image = self.image();
        match &mut call.request {
            ControllerRequest::Heartbeat(request) => {
                self.liveness.on_heartbeat(request, self.now());
                // Without a quorum it cannot know what it would promise: another may lead, and have fenced this broker.
                if !self.is_active() || self.is_cut_off() {
                    let _ = answering.send(Err(Unanswered::NotController));
                    return;
                }
                // The broker may only have missed a controller. If the answer does not help, it asks again.
                if self.has_just_resumed() && image.is_active(request.node_id) {
                    request.want_fence = false;
                }
                match heartbeat_reply(&image, &self.liveness, request) {
                    Ok((reply, asked)) => {
                        let _ = answering.send(Ok(Ok(ControllerReply::Heartbeat(reply))));
                        let asked = asked.filter(|it| {
                            !matches!(it, DecisionRequest::Relieve { node_id, .. } if self.is_judged(*node_id))
                        });
                        if let Some(request) = asked.or_else(|| self.missed_elections(request)) {
                            self.enqueue(request, None);
                        }
                    }
                    Err(refusal) => self.refused.push((answering, refusal)),
                }
            }
            ControllerRequest::RegisterBroker(request) => {
                request.supersede = false;
                let predecessor = image.broker(request.registration.node_id).filter(|broker| {
                    broker.registration.incarnation != request.registration.incarnation
                });
                let Some(predecessor) = predecessor else {
                    self.enqueue(DecisionRequest::Call(call), Some(answering));
                    return;
                };
                let RegisterBrokerRecord { node_id, incarnation, .. } = predecessor.registration;
                let probe = self.probe(node_id, incarnation);
                let is_heard = self.is_heard_from(node_id, incarnation);
                let events = self.tools.events.clone();
                tasks::spawn(boxed(async move {
                    let verdict = probe.await;
                    if let ControllerRequest::RegisterBroker(request) = &mut call.request {
                        request.supersede = verdict == ProbeVerdict::Dead && !is_heard;
                    }
                    if let Some(events) = events.upgrade() {
                        // A loop that is gone answers nobody; the caller sees its answer dropped.
                        let _ = events.send(Event::Checked(call, answering, incarnation)).await;
                    }
                }));
            }
            ControllerRequest::ReportLogs(request) => {
                let now = self.now();
                self.liveness.log_reports.on_report(&image, request, now);
                self.enqueue(DecisionRequest::Call(call), Some(answering));
            }
            ControllerRequest::AddVoter { .. }
            | ControllerRequest::RemoveVoter { .. }
            | ControllerRequest::TransferController { .. } => match call.require_access(&image) {
                Ok(()) => self.change_quorum(&call.request, answering),
                Err(refusal) => self.refused.push((answering, refusal)),
            },
            _ => self.enqueue(DecisionRequest::Call(call), Some(answering)),
        }
    }

    pub(super) fn enqueue(&mut self, request: DecisionRequest, answering: Option<Answering>) {
        self.enqueue_after(None, request, answering);
    }

    fn enqueue_after(
        &mut self,
        predecessor: Option<IncarnationId>,
        request: DecisionRequest,
        answering: Option<Answering>,
    ) {
        if matches!(self.role, Role::Standby) {
            if let Some(answering) = answering {
                let _ = answering.send(Err(Unanswered::NotController));
            }
            return;
        }
        // A broker that waits to be unfenced asks with every heartbeat.
        if answering.is_some() || !self.is_queued(|queued| *queued == request) {
            self.queue.push_back(Waiting { request, answering, planned: None, predecessor });
        }
    }

    pub(super) fn is_queued(&self, is_it: impl Fn(&DecisionRequest) -> bool) -> bool {
        self.queue.iter().any(|waiting| is_it(&waiting.request))
    }

    fn begin_turn(&mut self) {
        let Role::Active { term } = self.role else { return };
        if self.in_flight.is_some()
            || self.planning.is_some()
            || (self.queue.is_empty() && self.refused.is_empty())
        {
            return;
        }
        let Some(defaults) = &self.defaults else { return };
        let image = self.image();
        let context = DecisionContext {
            now_ms: self.tools.contacts.work.clock().now_ms(),
            seed: random::seed(),
            liveness: &self.liveness,
            defaults,
        };
        let mut turn = Turn::begin(&image, context)
            .with_members(self.members_to_register())
            .with_starting_brokers(self.starting_brokers(&image));
        let mut answers: Vec<_> = self
            .refused
            .drain(..)
            .map(|(answering, refusal)| (answering, Pending::Refused(refusal)))
            .collect();
        let deadline = time::now() + DECIDING_MAX;
        let is_large = std::cell::LazyCell::new(|| planning::is_large(&image));
        while !turn.is_full()
            && let Some(mut waiting) = self.queue.pop_front()
        {
            // Who gave up does not want it done any more.
            let is_given_up = waiting.answering.as_ref().is_some_and(Answering::is_closed);
            if is_given_up && waiting.planned.is_none() {
                continue;
            }
            // A registration ends its turn, so `image` has all earlier ones.
            if let Some(refusal) = waiting.overtaken_registration(&image) {
                answers.extend(waiting.answering.map(|it| (it, Pending::Refused(refusal))));
                continue;
            }
            if waiting.planned.is_none() && planning::takes_long(&waiting.request, || *is_large) {
                if turn.is_empty() {
                    let (members, request) = (self.members_to_register(), waiting.request.clone());
                    let writes = self.tools.recent_writes.get().cloned();
                    self.planning =
                        Some(planning::begin(image.clone(), context, members, request, writes));
                }
                self.queue.push_front(waiting);
                break;
            }
            let planned = waiting.planned.get_or_insert_with(|| {
                let writes = self.tools.recent_writes.get();
                let written = || writes.map(|writes| writes.partitions()).unwrap_or_default();
                turn.plan(&waiting.request, written)
            });
            let Some(reply) = turn.step(&waiting.request, planned) else {
                self.queue.push_front(waiting);
                break;
            };
            if let Some(fault) = reply.fault() {
                error!(%fault, "a request to the controller is dropped");
            }
            answers.extend(waiting.answering.map(|a| (a, Pending::Decided(reply))));
            if time::now() >= deadline {
                break;
            }
        }
        let raft = self.tools.raft.clone();
        let end: BoxFuture<'static, TurnEnd> = match turn.finish(term) {
            Some(batch) => {
                log_elections(&image, &batch);
                Box::pin(propose(raft, term, Arc::new(batch)))
            }
            None if answers.is_empty() && (self.queue.is_empty() || self.planning.is_some()) => {
                return;
            }
            None => Box::pin(confirm(raft, term, image.index)),
        };
        self.in_flight = Some(InFlight { end, answers });
    }

    fn on_turn_end(&mut self, end: TurnEnd) {
        let Some(InFlight { answers, .. }) = self.in_flight.take() else { return };
        if matches!(end, TurnEnd::Unanswered(_)) {
            self.break_off_steps();
            self.stranded = stranded(&self.image());
        }
        for (answering, pending) in answers {
            let answer = match (end, pending) {
                (TurnEnd::Unanswered(why), _) => Err(why),
                (TurnEnd::Settled(index), Pending::Decided(reply)) => Ok(reply.settled_at(index)),
                (TurnEnd::Settled(_), Pending::Refused(refusal)) => Ok(Err(refusal)),
            };
            // A caller that gave up has been told that it does not know.
            let _ = answering.send(answer);
        }
    }
}

async fn ready(role: &mut Role) {
    match role {
        Role::Taking { ready, .. } => ready.await,
        Role::Standby | Role::Active { .. } => pending().await,
    }
}

/// `None` if the runtime dropped the work.
async fn planning_end(planning: &mut Option<oneshot::Receiver<Planned>>) -> Option<Planned> {
    match planning {
        Some(planned) => planned.await.ok(),
        None => pending().await,
    }
}

async fn turn_end(in_flight: &mut Option<InFlight>) -> TurnEnd {
    match in_flight {
        Some(in_flight) => (&mut in_flight.end).await,
        None => pending().await,
    }
}
