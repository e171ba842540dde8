//! Finds the voters that cannot vote right now, and the registered brokers that no longer run.
//!
//! A voter counts as able to vote only on two pieces of evidence, both obtained after the roll call began: a process on
//! the voter's own data directory answers that it is admitted to the quorum, and the active controller hears from it
//! and has replicated the committed log to it.
//!
//! Invariant: an answer from the right node id or address is no evidence. After a disk is replaced, the node answers
//! under both, but has no vote.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use futures_util::future::{join, join_all};
use openraft::async_runtime::WatchReceiver;

use crate::admission::survey::{Found, Presence, Query};
use crate::metadata::MetadataImage;
use crate::protocol::native::{QuorumMember, QuorumStatus};
use crate::raft::Member;
use crate::types::gather::Gather;
use crate::types::{NodeId, RaftNodeId, tasks, time};
use crate::{Error, Inner, Quorum, QuorumReport};

/// The timeout for each report from the active controller during a roll call.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// The least time that a node gets to answer a roll call and store the committed log. Longer election timeouts raise it.
const PATIENCE_MIN: Duration = Duration::from_secs(1);

/// Why a voter cannot be counted on to vote. The `Display` text completes a sentence that starts with "node N".
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    /// The voter's broker is fenced, so the node is down, stopping or starting.
    Fenced,
    /// The active controller gets no answer from the voter.
    Silent,
    NewDirectory,
    Moving,
    NotAdmitted,
    Behind,
    /// The active controller hears from the voter, but the voter does not answer this node.
    Unconfirmed,
}

impl fmt::Display for Absence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Fenced | Self::Silent => "is down",
            Self::NewDirectory => "has a new data directory, which does not vote yet",
            Self::Moving => "has a new address, which the quorum has not stored yet",
            Self::NotAdmitted => "has restarted, and is not admitted to the quorum yet",
            Self::Behind => "has not caught up with the metadata log",
            Self::Unconfirmed => "does not answer the node that was asked",
        })
    }
}

#[derive(Debug, Default)]
pub struct RollCall {
    /// Each voter, with the reason if it cannot vote at the moment. A voter is identified by its data directory, so a
    /// node may be listed twice while its disk is replaced.
    pub voters: Vec<(NodeId, Option<Absence>)>,
    /// True if a change of voters is in progress, which needs a majority of both the old and the new voters.
    pub is_changing: bool,
    /// Brokers that are not fenced yet, although their registered process does not answer.
    pub silent_brokers: BTreeSet<NodeId>,
}

impl RollCall {
    /// Derives a roll call from the active controller's status alone, for a broker that is embedded without its quorum.
    pub fn of_status(status: &QuorumStatus, image: &MetadataImage) -> Self {
        let absence = |voter: &QuorumMember| match image.broker(voter.node_id) {
            Some(broker) => broker.fenced.then_some(Absence::Fenced),
            None => voter.lag.is_none().then_some(Absence::Silent),
        };
        let voters = status.voters.iter().map(|it| (it.node_id, absence(it))).collect();
        Self { voters, ..Self::default() }
    }
}

/// What the active controller knows of one voter.
#[derive(Debug, Clone, Copy)]
struct Progress {
    /// The time since the voter last answered the active controller. `None` if it never has.
    silence: Option<Duration>,
    log_end: u64,
}

impl Progress {
    fn of(voter: &QuorumMember, QuorumReport { status, members }: &QuorumReport) -> Self {
        let log_end = voter.lag.map_or(0, |lag| (status.last_log_index + 1).saturating_sub(lag));
        if members.is_empty() || voter.node_id == status.node_id {
            return Self { silence: Some(Duration::ZERO), log_end };
        }
        // The controller reports itself as answering now.
        let now_ms = members.values().filter_map(|it| it.last_answer_ms).max();
        let answered_ms = members.get(&voter.raft_node_id).and_then(|it| it.last_answer_ms);
        let silence = now_ms.zip(answered_ms).map(|(now, answered)| now.abs_diff(answered));
        Self { silence: silence.map(Duration::from_millis), log_end }
    }
}

/// Returns why the voter with the Raft id `disk` cannot vote, or `None` if it can. `waited` is the time from the start
/// of this check of all voters to the active controller's answer, and `log_end` is the offset up to which a voter must
/// have stored the metadata log.
fn absence(
    disk: RaftNodeId,
    presence: Option<Presence>,
    progress: Progress,
    waited: Duration,
    log_end: u64,
) -> Option<Absence> {
    match presence {
        Some(it) if it.disk != disk => Some(Absence::NewDirectory),
        Some(it) if it.is_moving => Some(Absence::Moving),
        Some(it) if !it.is_admitted => Some(Absence::NotAdmitted),
        _ if progress.silence.is_none_or(|it| it > waited) => Some(Absence::Silent),
        _ if progress.log_end < log_end => Some(Absence::Behind),
        None => Some(Absence::Unconfirmed),
        Some(_) => None,
    }
}

impl Quorum {
    /// Finds the voters that cannot vote and the brokers that do not answer. Takes about one heartbeat if all nodes work,
    /// and a second or two if one has just failed.
    pub async fn roll_call(&self) -> Result<RollCall, Error> {
        let (node, image, began) = (&self.inner, self.image(), time::now());
        let timing = node.config.timing;
        let patience = PATIENCE_MIN.max(3 * timing.election_max);
        let finding = Box::pin(node.find_present(&image, patience));
        let ask_controller = || async move {
            let report = Box::pin(self.report(REPORT_TIMEOUT)).await?;
            Ok::<_, Error>((report, time::now() - began))
        };
        let (present, answer) = join(finding, ask_controller()).await;
        let (mut report, mut waited) = answer?;
        let (committed, deadline) = (report.status.applied_index, time::now() + patience);
        loop {
            let members = node.raft.server_metrics().borrow_watched().membership_config.clone();
            // A voter that lacks the last change of members would ask the wrong nodes for votes.
            let log_end = 1 + members.log_id().map_or(committed, |it| it.index.max(committed));
            let (mut voters, mut may_improve) = (Vec::new(), false);
            for voter in &report.status.voters {
                let (id, progress) = (voter.node_id, Progress::of(voter, &report));
                let presence = present.get(&id).copied();
                let absence = match is_fenced(&image, id) {
                    true => Some(Absence::Fenced),
                    false => absence(voter.raft_node_id, presence, progress, waited, log_end),
                };
                may_improve |= matches!(absence, Some(Absence::Silent | Absence::Behind))
                    && progress.silence.is_none_or(|it| it < patience);
                voters.push((id, absence));
            }
            if !may_improve || time::now() >= deadline {
                let listed: BTreeSet<_> =
                    report.status.voters.iter().map(|it| it.raft_node_id).gather();
                let is_changing = members.membership().get_joint_config()[..] != [listed];
                let silent_brokers = silent_brokers(&image, &present);
                return Ok(RollCall { voters, is_changing, silent_brokers });
            }
            tasks::sleep(timing.heartbeat).await;
            (report, waited) = ask_controller().await?;
        }
    }
}

fn is_fenced(image: &MetadataImage, node: NodeId) -> bool {
    image.broker(node).is_some_and(|it| it.fenced)
}

fn silent_brokers(image: &MetadataImage, present: &BTreeMap<NodeId, Presence>) -> BTreeSet<NodeId> {
    let live = image.brokers.values().filter(|it| !it.fenced).map(|it| &it.registration);
    live.filter(|broker| {
        let found = present.get(&broker.node_id);
        found.is_none_or(|it| it.incarnation != Some(broker.incarnation))
    })
    .map(|it| it.node_id)
    .gather()
}

impl Inner {
    /// Contacts the voters and the unfenced brokers, and returns the identity of each process that answers, by node id.
    async fn find_present(
        &self,
        image: &MetadataImage,
        within: Duration,
    ) -> BTreeMap<NodeId, Presence> {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let mut addresses = BTreeMap::new();
        for (id, broker) in image.brokers.iter().filter(|(_, it)| !it.fenced) {
            addresses.insert(*id, &broker.registration.endpoints.peer);
        }
        for voter in members.voter_ids().filter_map(|id| members.get_node(&id)) {
            let Member { node_id, peer } = voter;
            if !is_fenced(image, *node_id) {
                addresses.insert(*node_id, peer);
            }
        }
        addresses.remove(&self.identity.node_id);
        let query = Query::new(self.identity.incarnation, &MetadataImage::default());
        let mut asked = Vec::new();
        for address in addresses.into_values() {
            asked.push(tasks::timeout(within, self.ask_peer(address, query, within)));
        }
        let mut present = BTreeMap::from([(self.identity.node_id, self.own_presence())]);
        for found in join_all(asked).await {
            if let Ok(Found::Peer(peer)) = found {
                let presence = peer.presence();
                present.insert(presence.node_id, presence);
            }
        }
        present
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_counts_only_if_its_directory_answers_and_follows_the_controller() {
        let ms = Duration::from_millis;
        let ready = Presence {
            node_id: NodeId(2),
            disk: 7,
            incarnation: None,
            is_admitted: true,
            is_moving: false,
        };
        let current = Progress { silence: Some(ms(20)), log_end: 10 };
        for (presence, progress, expected) in [
            (Some(ready), current, None),
            (Some(Presence { disk: 8, ..ready }), current, Some(Absence::NewDirectory)),
            (Some(Presence { is_moving: true, ..ready }), current, Some(Absence::Moving)),
            (Some(Presence { is_admitted: false, ..ready }), current, Some(Absence::NotAdmitted)),
            (Some(ready), Progress { log_end: 9, ..current }, Some(Absence::Behind)),
            (Some(ready), Progress { silence: None, ..current }, Some(Absence::Silent)),
            (None, Progress { silence: Some(ms(61)), ..current }, Some(Absence::Silent)),
            (None, current, Some(Absence::Unconfirmed)),
        ] {
            assert_eq!(absence(7, presence, progress, ms(60), 10), expected, "{presence:?}");
        }
    }
}
