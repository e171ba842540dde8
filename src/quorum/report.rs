//! What only the active controller knows of each member, for DescribeQuorum: its directory, roles and progress.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver;
use serde::{Deserialize, Serialize};

use super::controller_loop::Unanswered;
use super::store::log_store::LogStore;
use super::{Error, Inner, Quorum, bridge_8};
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, Refusal};
use crate::net;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Form;
use crate::protocol::native::{Kind, QuorumStatus, WireError};
use crate::types::gather::Gather;
use crate::types::roles::Roles;
use crate::types::{DirectoryId, NodeId, RaftNodeId, TimestampMs, tasks, time};

const RETRY: Duration = Duration::from_millis(20);
/// Only a member that has answered the active controller within this time is asked for its roles. This is also the
/// least time between two such requests to a member.
const RECENT: Duration = Duration::from_secs(2);
/// The most log entries read in search of one with a timestamp. Raft's own entries have none.
const UNTIMED_MAX: u64 = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Inquiry {
    Report,
    /// Takes a stopped learner out of the quorum.
    Unregister(NodeId),
}

/// What the active controller knows about one quorum member. `None` means unknown. Times are by the
/// active controller's clock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberReport {
    pub directory_id: Option<DirectoryId>,
    pub roles: Option<Roles>,
    pub log_end_offset: Option<u64>,
    pub last_answer_ms: Option<TimestampMs>,
    pub last_caught_up_ms: Option<TimestampMs>,
}

type Members = BTreeMap<RaftNodeId, MemberReport>;

#[derive(Debug)]
pub struct QuorumReport {
    pub status: QuorumStatus,
    pub members: Members,
}

/// The directory id and roles that a member last reported, and when it did.
#[derive(Debug, Clone, Copy)]
pub(super) struct Introduction {
    directory_id: DirectoryId,
    roles: Option<Roles>,
    at: Instant,
}

/// The active controller's reply to an [`Inquiry`], and its report on each quorum member.
pub(super) type Answered = (Result<ControllerReply, Refusal>, Members);

impl Quorum {
    /// Asks the active controller, on this node or another, for the quorum status and its report on each member.
    pub async fn report(&self, within: Duration) -> Result<QuorumReport, Error> {
        match self.inner.inquire(Inquiry::Report, within).await? {
            (Ok(ControllerReply::Quorum(status)), members) => Ok(QuorumReport { status, members }),
            _ => Err(Error::Unknown(within)),
        }
    }

    /// Asks the active controller to remove a stopped, non-voting controller from the quorum.
    pub async fn unregister(
        &self,
        node_id: NodeId,
        within: Duration,
    ) -> Result<Result<(), Refusal>, Error> {
        let (reply, _) = self.inner.inquire(Inquiry::Unregister(node_id), within).await?;
        Ok(reply.map(drop))
    }
}

impl Inner {
    async fn inquire(&self, inquiry: Inquiry, within: Duration) -> Result<Answered, Error> {
        let deadline = time::now() + within;
        let is_change = inquiry != Inquiry::Report;
        loop {
            if *self.stopping.borrow() {
                return Err(Error::ShutDown);
            }
            match tasks::timeout_at(deadline, self.inquire_once(inquiry, within)).await {
                Ok(Ok(answered)) => return Ok(answered),
                Ok(Err(Unanswered::Unknown)) | Err(_) if is_change => {
                    return Err(Error::Unknown(within));
                }
                _ if time::now() + RETRY >= deadline => return Err(Error::NoController(within)),
                _ => tasks::sleep(RETRY).await,
            }
        }
    }

    async fn inquire_once(
        &self,
        inquiry: Inquiry,
        within: Duration,
    ) -> Result<Answered, Unanswered> {
        let leader = self.leader().filter(|_| self.may_ask_controller());
        let (id, leader) = leader.ok_or(Unanswered::NotController)?;
        if id == self.me {
            return self.answer(inquiry).await;
        }
        let (transport, to) = (&self.transport, &leader.peer);
        let asked = async {
            match self.identity.form() {
                Form::Level8 => bridge_8::inquire(transport, to, inquiry, within).await,
                Form::Current => {
                    transport.call(to, Kind::Inquiry, &inquiry, Bytes::new(), within).await
                }
            }
        };
        let replied: Result<Answered, _> = tokio::select! {
            biased; // An answer that has arrived counts.
            replied = asked => replied,
            () = self.leader_changed(std::slice::from_ref(&id)) => return Err(Unanswered::Unknown),
        };
        match replied {
            Ok((Err(refusal), _)) if refusal.code == ErrorCode::NotController => {
                Err(Unanswered::NotController)
            }
            Ok(answered) => Ok(answered),
            Err(net::Error::Remote(WireError::NotReady(_))) => Err(Unanswered::NotController),
            Err(error) if error.certainly_not_delivered() => Err(Unanswered::NotController),
            Err(_) => Err(Unanswered::Unknown),
        }
    }

    pub(super) async fn on_inquiry(&self, inquiry: Inquiry) -> Result<Answered, WireError> {
        self.answer(inquiry).await.map_err(|unanswered| match unanswered {
            Unanswered::NotController => {
                WireError::NotReady("it is not the active controller".to_owned())
            }
            Unanswered::Unknown => {
                WireError::Failed("the request may or may not have been applied".to_owned())
            }
        })
    }

    async fn answer(&self, inquiry: Inquiry) -> Result<Answered, Unanswered> {
        match inquiry {
            Inquiry::Report => {
                self.refresh_introductions().await;
                let reply = self.decide(describe_call()).await?;
                Ok((reply, self.member_reports().await))
            }
            Inquiry::Unregister(node_id) => {
                Ok((self.unregister_here(node_id).await?, Members::new()))
            }
        }
    }

    /// Asks the running members for their roles and full directory ids, which the Raft membership does not hold.
    async fn refresh_introductions(&self) {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let answers = self.raft.data_metrics().borrow_watched().heartbeat.clone();
        let due: Vec<_> = {
            let mut known = self.introductions.lock();
            known.retain(|id, _| members.get_node(id).is_some());
            let is_due = |id: &RaftNodeId| {
                let answered = answers.as_ref().and_then(|all| *all.get(id)?);
                *id != self.me
                    && answered.is_some_and(|at| at.elapsed() < RECENT)
                    && known.get(id).is_none_or(|it| time::now() - it.at >= RECENT)
            };
            members.nodes().filter(|(id, _)| is_due(id)).map(|(_, it)| it.peer.clone()).collect()
        };
        let introduced = join_all(due.iter().map(|peer| self.introduce(peer))).await;
        for it in introduced.into_iter().flatten().chain([self.own_introduction()]) {
            let (directory_id, roles) = (it.node.directory_id, it.profile.map(|it| it.roles));
            let introduction = Introduction { directory_id, roles, at: time::now() };
            self.introductions.lock().insert(directory_id.raft_node_id(), introduction);
        }
    }

    async fn member_reports(&self) -> Members {
        let (mut members, log_end) = self.progress();
        for member in members.values_mut() {
            member.last_caught_up_ms = match member.log_end_offset.zip(member.last_answer_ms) {
                Some((offset, answered)) if offset < log_end => {
                    let store = self.store.clone();
                    let found = tasks::spawn_blocking(move || fell_behind(&store, offset, log_end));
                    found.await.ok().flatten().map(|fell_behind| fell_behind.min(answered))
                }
                known => known.map(|(_, answered)| answered),
            };
        }
        members
    }

    /// Returns the report on each member, with `last_caught_up_ms` still unset, and the end offset of this node's log.
    fn progress(&self) -> (Members, u64) {
        let founders = self.config.directory.cluster().map(|it| it.voters).unwrap_or_default();
        let introductions = self.introductions.lock().clone();
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (now, log_end) = (time::wall_ms(), metrics.last_log_index.map_or(0, |last| last + 1));
        let report = |id: &RaftNodeId| {
            let introduced = introductions.get(id);
            let founder =
                founders.iter().map(|it| it.directory_id).find(|it| it.raft_node_id() == *id);
            let matched = metrics.replication.as_ref().and_then(|all| *all.get(id)?);
            let answered = metrics.heartbeat.as_ref().and_then(|all| *all.get(id)?);
            let silence = answered.and_then(|at| i64::try_from(at.elapsed().as_millis()).ok());
            let is_me = *id == self.me;
            MemberReport {
                directory_id: introduced.map(|it| it.directory_id).or(founder),
                roles: introduced.and_then(|it| it.roles),
                log_end_offset: if is_me { Some(log_end) } else { matched.map(|it| it.index + 1) },
                last_answer_ms: if is_me { Some(now) } else { silence.map(|it| now - it) },
                last_caught_up_ms: None,
            }
        };
        (metrics.membership_config.nodes().map(|(id, _)| (*id, report(id))).gather(), log_end)
    }
}

pub(super) fn describe_call() -> ControllerCall {
    ControllerCall::new("", ControllerRequest::DescribeQuorum)
}

/// Returns when a member whose log ends at `offset` fell behind: the time of the first batch that it lacks. `None` if
/// that was purged; `TimestampMs::MAX` if no batch is found.
fn fell_behind(store: &LogStore, offset: u64, log_end: u64) -> Option<TimestampMs> {
    if store.purged().is_some_and(|purged| offset <= purged.index) {
        return None;
    }
    let mut entries = offset..log_end.min(offset + UNTIMED_MAX);
    let batch = entries.find_map(|index| store.batch_at(index).ok().flatten());
    Some(batch.map_or(TimestampMs::MAX, |batch| batch.time_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn inquiries_match_their_golden_bytes() {
        Golden::new("inquiry")
            .with::<Inquiry>("Inquiry")
            .with::<Members>("Members")
            .with_bytes("inquiry envelope", "empty body", &bridge_8::INQUIRY.seal_bytes(&[]))
            .with_bytes("report envelope", "empty body", &bridge_8::MEMBERS.seal_bytes(&[]))
            .check();
    }
}
