//! Who takes part in the quorum: nodes that join, voters that lost their disk, and voters that come and go on request.
//!
//! A wiped disk is a new Raft node (design D4). Under the node id of a voter that is gone it joins as a learner, and when it
//! has caught up it takes that voter's place; the old disk is no member until it comes back. Nothing has to be done by
//! hand.
//!
//! Invariant: a node id that answers elsewhere is never given away, and a voter that was heard of lately is never
//! replaced. A change is made only when the majority that follows from it is there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::metrics::RaftDataMetrics;
use openraft::type_config::TypeConfigExt as _;
use openraft::type_config::alias::StoredMembershipOf;
use openraft::{ChangeMembers, Instant as _, LinearizerOption, Membership};

use crate::controller::{ControllerReply, ControllerRequest, Refusal};
use crate::net::ProbeOutcome;
use crate::protocol::ErrorCode;
use crate::protocol::native::{JoinReply, JoinRequest, NodeHello, WireError};
use crate::Inner;
use crate::controller_loop::{Answer, Answering, ControllerLoop, Unanswered};
use crate::propose::{change_members, confirms_lease};
use crate::raft::{Member, Raft, TypeConfig};
use crate::types::gather::Gather;
use crate::types::log::{debug, info, warn};
use crate::types::tasks::boxed;
use crate::types::{NodeId, RaftNodeId, tasks, time};

const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// A learner that is no more entries behind has caught up.
const LAG_MAX: u64 = 64;
/// A voter that was not heard of for so long may be replaced, and one that was heard of within it counts as there.
const SILENCE: Duration = Duration::from_secs(2);
/// A machine that was switched off refuses nothing. Its node id may be given away when nothing was heard from there for so
/// long, while its successor kept asking: rounds in which it meets other silent machines take seconds.
pub(crate) const GONE_AFTER: Duration = Duration::from_secs(10);

type Change = ChangeMembers<RaftNodeId, Member>;

impl Inner {
    /// Answers [`JoinRequest`].
    pub(crate) async fn on_join(
        &self,
        from: Option<&NodeHello>,
        request: JoinRequest,
    ) -> Result<JoinReply, WireError> {
        let raft_node_id = request.directory_id.raft_node_id();
        let member = Member { node_id: request.node_id, peer: request.peer };
        let (leads, known, committed) = {
            let server = self.raft.server_metrics();
            let server = server.borrow_watched();
            let membership = server.membership_config.clone();
            let committed = server.committed_membership_config.clone();
            (server.current_leader == Some(self.me), membership, committed)
        };
        let holder = known.get_node(&raft_node_id).filter(|former| **former != member);
        if let Some(holder) = holder
            && let Some(reason) = self.check_move(holder, from).await?
        {
            return Ok(JoinReply::Refused { reason });
        }
        if !leads {
            if holder.is_some() {
                self.moved.lock().insert(raft_node_id, member.peer);
            }
            let leader = self.leader().map(|(_, member)| member.peer);
            return Ok(JoinReply::NotLeader { leader });
        }
        let voters: BTreeSet<RaftNodeId> = known.voter_ids().gather();
        let mut former_learners = BTreeSet::new();
        for (id, former) in known.nodes() {
            if former.node_id != member.node_id || *id == raft_node_id {
                continue;
            }
            if let Err(reason) = self.is_gone(*id, former, from).await? {
                return Ok(JoinReply::Refused { reason });
            }
            if !voters.contains(id) {
                former_learners.insert(*id);
            }
        }
        let not_ready = |reason: &str| WireError::NotReady(reason.to_owned());
        // One successor at a time.
        if !former_learners.is_empty() {
            let removed = Change::RemoveNodes(former_learners);
            self.raft
                .change_membership(removed, true)
                .await
                .map_err(|error| not_ready(why_unchanged(&error)))?;
        }
        let changed = match known.get_node(&raft_node_id) {
            Some(present) if *present == member => {
                // A leader that is cut off has members that it added in vain, and some that others have replaced.
                if committed.get_node(&raft_node_id) != Some(&member) {
                    return Err(not_ready("the membership change is not committed yet"));
                }
                let confirmed = confirms_lease(&self.raft, self.config.timing.election_max).await;
                return confirmed.then_some(JoinReply::Joined).ok_or_else(|| {
                    not_ready("the active controller has not heard from a majority yet")
                });
            }
            Some(_) => {
                info!(node_id = %member.node_id, peer = %member.peer, "quorum member changed its address");
                let mut nodes = BTreeMap::new();
                for (id, (old, peer)) in self.gate.state().relocations {
                    if let Some(listed) = known.get_node(&id).filter(|listed| listed.peer == old) {
                        nodes.insert(id, Member { node_id: listed.node_id, peer });
                    }
                }
                nodes.insert(raft_node_id, member.clone());
                let changed =
                    self.raft.change_membership(ChangeMembers::SetNodes(nodes), true).await;
                // Raft refuses without a majority, and that may need this very member.
                changed.inspect_err(|_| _ = self.moved.lock().insert(raft_node_id, member.peer))
            }
            None => {
                let Member { node_id, peer } = member.clone();
                let added = self.raft.add_learner(raft_node_id, member, false).await;
                added.inspect(|_| info!(%node_id, %peer, "added a learner to the quorum"))
            }
        };
        match changed {
            Ok(_) => Ok(JoinReply::Joined),
            // Another change is under way, or leadership moved: the node asks again.
            Err(error) => Err(not_ready(why_unchanged(&error))),
        }
    }

    /// Whether the process that had this node id does not run any more: nobody listens at its address, or the one who
    /// asks does, or its machine has been silent for long. Else the reason to refuse.
    async fn is_gone(
        &self,
        id: RaftNodeId,
        former: &Member,
        from: Option<&NodeHello>,
    ) -> Result<Result<(), String>, WireError> {
        let found = self.transport.probe(&former.peer, PROBE_TIMEOUT).await;
        let is_silent = self.silent.lock().note(id, &found, time::now())
            && !is_heard(&self.raft.data_metrics().borrow_watched(), id);
        let unless_heard = || Ok(self.check_heartbeats(former, from)?.map_or(Ok(()), Err));
        match found {
            ProbeOutcome::Refused => unless_heard(),
            ProbeOutcome::Alive(who) if from.is_some_and(|f| f.incarnation == who.incarnation) => {
                unless_heard()
            }
            ProbeOutcome::Alive(_) => Ok(Err(format!(
                "node {0} runs with another data directory, at {1}; give this node its own id",
                former.node_id, former.peer
            ))),
            ProbeOutcome::Unknown(_) if is_silent => unless_heard(),
            ProbeOutcome::Unknown(reason) => Err(WireError::NotReady(format!(
                "cannot tell whether node {} still runs at {}: {reason}",
                former.node_id, former.peer
            ))),
        }
    }
}

/// Members that did not answer a successor's question whether they run: since when, and when it was asked last.
#[derive(Debug, Default)]
pub(crate) struct Silent(BTreeMap<RaftNodeId, (Instant, Instant)>);

impl Silent {
    /// Notes what a probe found. Whether the member has answered none for [`GONE_AFTER`], asked again and again.
    fn note(&mut self, id: RaftNodeId, found: &ProbeOutcome, now: Instant) -> bool {
        if !matches!(found, ProbeOutcome::Unknown(_)) {
            self.0.remove(&id);
            return false;
        }
        let (since, asked) = self.0.entry(id).or_insert((now, now));
        if now - *asked > GONE_AFTER {
            *since = now;
        }
        *asked = now;
        now - *since >= GONE_AFTER
    }
}

/// Whether the disk has answered this leader lately.
fn is_heard(data: &RaftDataMetrics<TypeConfig>, id: RaftNodeId) -> bool {
    let acked = data.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
    acked.is_some_and(|acked| acked.elapsed() < SILENCE)
}

impl ControllerLoop {
    /// Finishes what another leader began; then gives the place of a voter that lost its disk to its successor, when that
    /// is due.
    pub(crate) fn tend_voters(&mut self) {
        if self.is_changing_members() {
            return;
        }
        let members = self.server.borrow_watched().membership_config.clone();
        match unfinished_change(members.membership()) {
            Some(voters) => self.finish_change(voters),
            None => self.replace_lost_voters(),
        }
    }

    pub(crate) fn is_changing_members(&self) -> bool {
        self.membership_change.strong_count() > 0
    }

    /// No other change begins until this is dropped.
    pub(crate) fn begin_change(&mut self) -> Arc<()> {
        let under_way = Arc::new(());
        self.membership_change = Arc::downgrade(&under_way);
        under_way
    }

    /// Whoever agrees now also agrees without the old membership, so no majority has to be looked for.
    fn finish_change(&mut self, voters: BTreeSet<RaftNodeId>) {
        let (raft, under_way) = (self.tools.raft.clone(), self.begin_change());
        tasks::spawn(boxed(async move {
            info!(voters = node_ids(&raft, &voters), "completing an interrupted change of voters");
            if let Err(reason) = set_voters(&raft, voters).await {
                warn!(reason, "change of voters failed; retrying");
            }
            drop(under_way);
        }));
    }

    fn replace_lost_voters(&mut self) {
        let Some((present, voters)) = self.voters_without_lost() else { return };
        let may_vote = self.check_may_vote(&Vec::from_iter(&voters - &present.voters));
        let (raft, under_way) = (self.tools.raft.clone(), self.begin_change());
        tasks::spawn(boxed(async move {
            info!(voters = node_ids(&raft, &voters), "replacing a voter that lost its disk");
            let replaced = match may_vote.await.and(present.check_majorities(&raft, &voters).await)
            {
                Ok(()) => set_voters(&raft, voters).await,
                Err(reason) => Err(reason),
            };
            if let Err(reason) = replaced {
                warn!(reason, "voter replacement failed; retrying");
            }
            drop(under_way);
        }));
    }

    /// The quorum, and its voters after one replacement; `None` when none is due.
    fn voters_without_lost(&self) -> Option<(Present, BTreeSet<RaftNodeId>)> {
        let server = self.server.borrow_watched();
        if server.membership_config.nodes().count() == server.membership_config.voter_ids().count()
        {
            return None;
        }
        drop(server);
        let quorum = self.present();
        let learners = quorum.members.nodes().filter(|(id, _)| !quorum.voters.contains(id));
        let successors = learners.filter_map(|(id, learner)| {
            let former = quorum.voters.iter().find(|voter| {
                quorum.members.get_node(voter).is_some_and(|m| m.node_id == learner.node_id)
            });
            Some((*id, *former?)).filter(|_| !self.is_known_broker_only(learner.node_id))
        });
        let next = successors.into_iter().find_map(|(new, old)| {
            let mut next = quorum.voters.clone();
            next.remove(&old);
            next.insert(new);
            let is_due = quorum.is_heard(new) && quorum.has_caught_up(new) && !quorum.is_heard(old);
            is_due.then_some(next)
        })?;
        Some((quorum, next))
    }

    /// What an operator asks for. The answer comes when it is done.
    pub(crate) fn change_quorum(
        &mut self,
        request: &ControllerRequest,
        answering: Answering,
    ) {
        let present = self.present();
        let is_changing =
            self.is_changing_members() || unfinished_change(present.members.membership()).is_some();
        let planned = match is_changing {
            true => Err("another quorum change is in progress; try again".to_owned()),
            false => present.plan(request),
        };
        let change = match planned {
            Ok(change) => change,
            Err(reason) => {
                let refusal = Refusal::new(ErrorCode::InvalidRequest, reason);
                let _ = answering.send(Ok(Err(refusal)));
                return;
            }
        };
        self.start_change(present, change, |answer| {
            let _ = answering.send(answer);
        });
    }

    /// Carries out `change` in the background, and passes the outcome to `report`.
    pub(crate) fn start_change(
        &mut self,
        present: Present,
        change: Planned,
        report: impl FnOnce(Answer) + Send + 'static,
    ) {
        let may_vote = self.check_may_vote(&match &change {
            Planned::Voters(voters) => Vec::from_iter(voters - &present.voters),
            Planned::Nothing | Planned::Leader(_) => Vec::new(),
        });
        let (raft, under_way) = (self.tools.raft.clone(), self.begin_change());
        tasks::spawn(boxed(async move {
            let answer = match may_vote.await {
                Ok(()) => carry_out(&raft, &present, change).await,
                Err(reason) => Ok(Err(Refusal::new(ErrorCode::InvalidRequest, reason))),
            };
            // Whoever hears it may ask for the next change at once.
            drop(under_way);
            report(answer);
        }));
    }
}

impl Present {
    /// What an operator's request comes to, or the reason to refuse.
    fn plan(&self, request: &ControllerRequest) -> Result<Planned, String> {
        match *request {
            ControllerRequest::AddVoter { node_id } => {
                let id = self.disk_of(node_id)?;
                if self.voters.contains(&id) {
                    return Ok(Planned::Nothing);
                }
                if !self.is_heard(id) {
                    return Err(format!("node {node_id} does not answer"));
                }
                if !self.has_caught_up(id) {
                    return Err(format!(
                        "node {node_id} has not caught up with the metadata log; `kontiki quorum status` shows its lag"
                    ));
                }
                let mut voters = self.voters_without(node_id);
                voters.insert(id);
                Ok(Planned::Voters(voters))
            }
            ControllerRequest::RemoveVoter { node_id } => {
                self.disk_of(node_id)?;
                let voters = self.voters_without(node_id);
                if voters == self.voters {
                    return Ok(Planned::Nothing);
                }
                if !voters.contains(&self.me) {
                    return Err(format!(
                        "node {node_id} is the active controller; run `kontiki quorum transfer` first"
                    ));
                }
                Ok(Planned::Voters(voters))
            }
            ControllerRequest::TransferController { node_id } => {
                let id = self.disk_of(node_id)?;
                if id == self.me {
                    return Ok(Planned::Nothing);
                }
                if !self.voters.contains(&id) {
                    return Err(format!(
                        "node {node_id} does not vote; promote it with `kontiki quorum add`"
                    ));
                }
                if !self.is_heard(id) {
                    return Err(format!("node {node_id} does not answer"));
                }
                Ok(Planned::Leader(id))
            }
            _ => Err("not a quorum change request".to_owned()),
        }
    }

    /// While a node's disk takes the place of a lost one, both are members: the one that answers is meant.
    fn disk_of(&self, node_id: NodeId) -> Result<RaftNodeId, String> {
        let members = self.members.nodes().filter(|(_, member)| member.node_id == node_id);
        let disk = members
            .map(|(id, _)| *id)
            .max_by_key(|id| (self.is_heard(*id), self.voters.contains(id)));
        disk.ok_or_else(|| format!("node {node_id} is no member of the cluster"))
    }

    fn voters_without(&self, node_id: NodeId) -> BTreeSet<RaftNodeId> {
        let is_of_node =
            |id: &RaftNodeId| self.members.get_node(id).is_some_and(|m| m.node_id == node_id);
        self.voters.iter().copied().filter(|id| !is_of_node(id)).gather()
    }
}

/// A change of several voters takes two entries, and between them the old and the new membership both have to agree to everything. The
/// voters that a leader which was lost there left to be set.
fn unfinished_change(members: &Membership<RaftNodeId, Member>) -> Option<BTreeSet<RaftNodeId>> {
    let [_, new] = &members.get_joint_config()[..] else { return None };
    Some(new.clone())
}

/// Whether the voters that go learn on. A lost disk does not: another one votes in its place.
fn keeps_former(members: &Membership<RaftNodeId, Member>, next: &BTreeSet<RaftNodeId>) -> bool {
    let node_id = |id: &RaftNodeId| members.get_node(id).map(|member| member.node_id);
    let has_successor = |gone: &RaftNodeId| next.iter().any(|id| node_id(id) == node_id(gone));
    !members.voter_ids().filter(|id| !next.contains(id)).any(|gone| has_successor(&gone))
}

/// Or says why not.
async fn set_voters(raft: &Raft, voters: BTreeSet<RaftNodeId>) -> Result<(), String> {
    let members = raft.server_metrics().borrow_watched().membership_config.clone();
    let keeps = keeps_former(members.membership(), &voters);
    let changed = change_members(raft, Change::ReplaceAllVoters(voters), keeps).await;
    changed.map_err(|error| why_unchanged(&error).to_owned())
}

/// Raft's own messages name disk ids, which mean nothing to an operator.
fn why_unchanged(error: &RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> &'static str {
    debug!(%error, "membership change failed");
    match error {
        RaftError::Fatal(_) => "the controller is shutting down",
        RaftError::APIError(ClientWriteError::ForwardToLeader(_)) => {
            "the active controller changed or lost its majority"
        }
        RaftError::APIError(_) => "another membership change is in progress",
    }
}

/// The node ids of these disks, for the log.
fn node_ids(raft: &Raft, disks: &BTreeSet<RaftNodeId>) -> String {
    let members = raft.server_metrics().borrow_watched().membership_config.clone();
    let ids: BTreeSet<_> =
        disks.iter().filter_map(|id| Some(members.get_node(id)?.node_id)).gather();
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

async fn carry_out(raft: &Raft, present: &Present, change: Planned) -> Answer {
    let checked = match &change {
        Planned::Nothing => Ok(()),
        Planned::Voters(voters) => present.check_majorities(raft, voters).await,
        Planned::Leader(id) => present.check_answers(raft, *id).await,
    };
    if let Err(reason) = checked {
        return Ok(Err(Refusal::new(ErrorCode::InvalidRequest, reason)));
    }
    // Neither of these writes to the log, so Raft would not refuse them on a controller that is handing over.
    if matches!(change, Planned::Nothing | Planned::Leader(_))
        && raft.get_read_linearizer(LinearizerOption::new(None, false)).await.is_err()
    {
        return Err(Unanswered::NotController);
    }
    let done = match change {
        Planned::Nothing => Ok(()),
        Planned::Voters(voters) => {
            info!(voters = node_ids(raft, &voters), "changing the voters of the quorum");
            set_voters(raft, voters).await
        }
        Planned::Leader(id) => {
            let transferred = raft.trigger().transfer_leader(id).await;
            transferred.map_err(|error| error.to_string())
        }
    };
    match done {
        Ok(()) => Ok(Ok(ControllerReply::Done)),
        // It may be done by the next controller, or have been done before the failure.
        Err(reason) => {
            warn!(reason, "the quorum was not changed");
            Err(Unanswered::Unknown)
        }
    }
}

pub(crate) enum Planned {
    Nothing,
    /// Who shall vote.
    Voters(BTreeSet<RaftNodeId>),
    Leader(RaftNodeId),
}

/// The quorum as the active controller sees it at one moment.
pub(crate) struct Present {
    pub(crate) me: RaftNodeId,
    pub(crate) members: Arc<StoredMembershipOf<TypeConfig>>,
    pub(crate) voters: BTreeSet<RaftNodeId>,
    heard: BTreeSet<RaftNodeId>,
    caught_up: BTreeSet<RaftNodeId>,
}

impl ControllerLoop {
    pub(crate) fn present(&self) -> Present {
        let (me, members) = {
            let server = self.server.borrow_watched();
            (server.id, server.membership_config.clone())
        };
        let data = self.tools.raft.data_metrics();
        let data = data.borrow_watched();
        let is_heard = |id: &RaftNodeId| *id == me || is_heard(&data, *id);
        let last = data.last_log.as_ref().map_or(0, |last| last.index);
        let has_caught_up = |id: &RaftNodeId| {
            let matched = data.replication.as_ref().and_then(|all| (*all.get(id)?).as_ref());
            matched.is_some_and(|matched| last.saturating_sub(matched.index) <= LAG_MAX)
        };
        let those = |holds: &dyn Fn(&RaftNodeId) -> bool| {
            members.nodes().map(|(id, _)| *id).filter(|id| holds(id)).collect()
        };
        let (heard, caught_up) = (those(&is_heard), those(&has_caught_up));
        let voters = members.voter_ids().collect();
        Present { me, voters, heard, caught_up, members }
    }
}

impl Present {
    pub(crate) fn is_heard(&self, id: RaftNodeId) -> bool {
        self.heard.contains(&id)
    }

    pub(crate) fn has_caught_up(&self, id: RaftNodeId) -> bool {
        self.caught_up.contains(&id)
    }

    /// The disks that acknowledge a heartbeat from now on, once they are `enough` or the time is over. A probe of the
    /// address would not do: after a wipe, a new disk answers there.
    async fn call_roll(
        &self,
        raft: &Raft,
        enough: impl Fn(&BTreeSet<RaftNodeId>) -> bool,
    ) -> BTreeSet<RaftNodeId> {
        let (began, mut metrics) = (TypeConfig::now(), raft.data_metrics());
        let mut there = BTreeSet::from([self.me]);
        let listen = async {
            while !enough(&there) && metrics.changed().await.is_ok() {
                let data = metrics.borrow_watched();
                let acks = data.heartbeat.iter().flatten();
                there.extend(acks.filter(|it| it.1.is_some_and(|at| *at >= began)).map(|it| *it.0));
            }
        };
        // If Raft has stopped, the metrics end too.
        let _ = raft.trigger().heartbeat().await;
        let _ = tasks::timeout(PROBE_TIMEOUT, listen).await;
        there
    }

    /// Whoever is to lead has to be there: the leader that gives way decides nothing more, until somebody else is elected.
    async fn check_answers(&self, raft: &Raft, id: RaftNodeId) -> Result<(), String> {
        let Some(Member { node_id, .. }) = self.members.get_node(&id) else {
            return Err("the node is no longer a quorum member".to_owned());
        };
        match self.call_roll(raft, |there| there.contains(&id)).await.contains(&id) {
            true => Ok(()),
            false => Err(format!("node {node_id} does not answer")),
        }
    }

    /// Both memberships have to agree to a change. Begun without a majority that is there now, it would stop the quorum.
    async fn check_majorities(
        &self,
        raft: &Raft,
        next: &BTreeSet<RaftNodeId>,
    ) -> Result<(), String> {
        let judge = |there: &BTreeSet<RaftNodeId>| {
            [&self.voters, next].into_iter().try_for_each(|voters| {
                let (count, all) = (voters.intersection(there).count(), voters.len());
                match count > all / 2 {
                    true => Ok(()),
                    false => Err(format!(
                        "only {count} of {all} voters answer: the change could not be agreed on"
                    )),
                }
            })
        };
        judge(&self.call_roll(raft, |there| judge(there).is_ok()).await)
    }
}

#[cfg(test)]
#[path = "members_test.rs"]
mod tests;
