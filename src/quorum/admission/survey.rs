//! The survey: a read-only question that a restarted node asks its peers about their metadata logs.
//!
//! It travels as the payload of a cluster formation (`Form`) frame.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::storage::{RaftLogReader, RaftLogStorage};
use openraft::{EntryPayload, ReadPolicy};
use serde::{Deserialize, Serialize};

use crate::Inner;
use crate::codec::{self, Envelope};
use crate::metadata::MetadataImage;
use crate::net::{self, Reply};
use crate::propose::confirms_lease;
use crate::protocol::native::{FormReply, FormRequest, Frame, Kind, NodeHello, Refused, WireError};
use crate::raft::LogId;
use crate::transport::Transport;
use crate::types::log::warn;
use crate::types::{
    HostPort, IncarnationId, MetadataIndex, NodeId, RaftNodeId, TimestampMs, tasks,
};

const QUERY: Envelope =
    Envelope { what: "survey query", magic: *b"KTsq", version: 1, size_max: 1 << 10 };
const REPORT: Envelope =
    Envelope { what: "survey report", magic: *b"KTsr", version: 1, size_max: 4 << 20 };

/// The term and index of a metadata log entry. The ordering is Raft's "more up to date".
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(super) term: u64,
    pub(super) index: u64,
}

impl From<LogId> for Position {
    fn from(log_id: LogId) -> Self {
        Self { term: log_id.committed_leader_id().term, index: log_id.index }
    }
}

/// The survey request. It identifies the asking process, and that node's history by the last
/// metadata batch that it applied.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Query {
    incarnation: IncarnationId,
    batch_index: MetadataIndex,
    batch_time_ms: TimestampMs,
}

impl Query {
    pub(crate) fn new(incarnation: IncarnationId, image: &MetadataImage) -> Self {
        Self { incarnation, batch_index: image.batch_index, batch_time_ms: image.time_ms }
    }
}

/// Whether the leader's log contains the last metadata batch that the surveying node applied.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum History {
    /// The metadata logs were not compared, because the answering peer is not a confirmed Raft leader.
    #[default]
    Unchecked,
    Shared,
    /// Unknown, because the leader's metadata log was purged and begins after the last batch that the asking node
    /// applied.
    Purged,
    Forgotten,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Seat {
    pub(super) node_id: NodeId,
    pub(super) peer: HostPort,
    pub(super) is_voter: bool,
}

pub(super) type Seats = BTreeMap<RaftNodeId, Seat>;

/// The answer to a survey: the state of a node's metadata log, and what that node knows about the asker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The incarnation id of the answering process. Always `Some`.
    pub(super) incarnation: Option<IncarnationId>,
    pub(super) term: u64,
    pub(super) last: Option<Position>,
    pub(super) committed: Option<Position>,
    pub(super) seats: Seats,
    /// True if the quorum membership in the answering node's own log lists that node at an address other than its
    /// current one.
    pub(super) is_moving: bool,
    pub(crate) is_copy: bool,
    /// True if the answering node accepts Raft messages.
    pub(super) follows: bool,
    /// True if the answering process has been the Raft leader or caught up with one, so its metadata directory is not
    /// an old copy.
    pub(super) stayed_up: bool,
    pub(super) is_leader: bool,
    /// True if a majority has just acknowledged the answering node as Raft leader.
    pub(crate) has_lease: bool,
    pub(super) history: History,
    /// The index of a committed metadata log entry that the answering node knows the asking node to have stored.
    pub(super) asker_stored: Option<MetadataIndex>,
    /// If another live process uses the asking node's id: the milliseconds since the last message from that process.
    pub(super) rival_silence_ms: Option<u64>,
}

impl Report {
    pub(crate) fn member_addresses(&self) -> impl Iterator<Item = HostPort> {
        self.seats.values().map(|seat| seat.peer.clone())
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Peer {
    pub(super) node_id: NodeId,
    pub(super) disk: RaftNodeId,
    pub(crate) report: Report,
}

/// Identifies the process and metadata directory that answered for a node when it was asked about its metadata log, and
/// tells whether that process is fully admitted to the quorum.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Presence {
    pub(crate) node_id: NodeId,
    pub(crate) disk: RaftNodeId,
    pub(crate) incarnation: Option<IncarnationId>,
    pub(crate) is_admitted: bool,
    pub(crate) is_moving: bool,
}

impl Peer {
    pub(crate) fn presence(&self) -> Presence {
        let Report { incarnation, follows, stayed_up, is_moving, .. } = self.report;
        let is_admitted = follows && stayed_up;
        Presence { node_id: self.node_id, disk: self.disk, incarnation, is_admitted, is_moving }
    }
}

/// The result of surveying one peer address.
#[derive(Debug, Clone)]
pub(crate) enum Found {
    Peer(Box<Peer>),
    /// The address is served by another process that has the asking node's id.
    Rival,
    /// No peer is at this address: the connection was refused, or another cluster or the asker itself answered.
    Vacant,
    Silent,
}

pub(super) type Round = BTreeMap<HostPort, Found>;

/// Sends a survey query to one address, and classifies the answer.
pub(crate) async fn ask(
    transport: &Transport,
    address: &HostPort,
    asker: &FormRequest,
    query: Query,
    within: Duration,
) -> Found {
    let asking = async {
        let payload = Bytes::from(QUERY.seal(&query));
        let (reply, payload): (FormReply, _) =
            transport.exchange(address, Kind::Form, asker, payload, within).await?;
        let (node_id, disk) = (reply.node_id, reply.directory_id.raft_node_id());
        Ok::<_, net::Error>(Peer { node_id, disk, report: REPORT.open(&payload)? })
    };
    match asking.await {
        Ok(peer) if peer.report.incarnation == Some(query.incarnation) => Found::Vacant,
        Ok(peer) if peer.node_id == asker.node_id => Found::Rival,
        Ok(peer) => Found::Peer(Box::new(peer)),
        Err(net::Error::Refused { refused: Refused::DuplicateNodeId(_), .. }) => Found::Rival,
        Err(net::Error::Refused { refused: Refused::OtherCluster { .. }, .. }) => Found::Vacant,
        Err(net::Error::Connect { source, .. })
            if source.kind() == io::ErrorKind::ConnectionRefused =>
        {
            Found::Vacant
        }
        Err(_) => Found::Silent,
    }
}

impl Inner {
    pub(crate) fn own_presence(&self) -> Presence {
        Presence {
            node_id: self.identity.node_id,
            disk: self.me,
            incarnation: Some(self.identity.incarnation),
            is_admitted: self.gate.is_confirmed(),
            is_moving: self.seats().get(&self.me).is_some_and(|seat| seat.peer != self.peer),
        }
    }

    pub(crate) async fn ask_peer(
        &self,
        address: &HostPort,
        query: Query,
        within: Duration,
    ) -> Found {
        let asker = FormRequest {
            node_id: self.identity.node_id,
            directory_id: self.identity.directory_id,
            peer: self.peer.clone(),
            decided: None,
        };
        ask(&self.transport, address, &asker, query, within).await
    }

    pub(crate) async fn survey_one(&self, address: &HostPort, query: Query) -> Found {
        let found = self.ask_peer(address, query, 2 * self.config.timing.election_max).await;
        if matches!(found, Found::Peer(_)) && !Box::pin(self.shares_founders(address)).await {
            return Found::Silent;
        }
        found
    }

    /// Surveys all `addresses` concurrently. Ends early when a leader answers that lists this node's
    /// disk at its current address.
    pub(super) async fn survey(&self, addresses: &BTreeSet<HostPort>, query: Query) -> Round {
        let mut asking = FuturesUnordered::new();
        for address in addresses {
            asking.push(async move { (address, self.survey_one(address, query).await) });
        }
        let mut round = Round::new();
        while let Some((address, found)) = asking.next().await {
            if let Found::Peer(peer) = &found
                && peer.report.has_lease
                && peer.report.seats.get(&self.me).is_some_and(|seat| seat.peer == self.peer)
            {
                // Another copy of the cluster may answer at addresses that this one has left.
                round.retain(|at, _| peer.report.member_addresses().any(|listed| listed == *at));
                round.insert(address.clone(), found);
                break;
            }
            round.insert(address.clone(), found);
        }
        round
    }

    /// Answers a restarted peer's [`Query`] about this node's metadata log. The query is the payload of `frame`.
    pub(crate) async fn on_survey(
        &self,
        from: Option<NodeHello>,
        frame: &Frame,
    ) -> Result<Reply, WireError> {
        let malformed = |error: codec::Error| WireError::Malformed(error.to_string());
        let failed = |error: io::Error| WireError::Failed(error.to_string());
        let asker: FormRequest = frame.body().map_err(malformed)?;
        let query: Query = QUERY.open(&frame.payload).map_err(malformed)?;
        let disk = asker.directory_id.raft_node_id();
        let mut report = self.report().await.map_err(failed)?;
        if disk == self.me
            && query.incarnation != self.identity.incarnation
            && from.is_some_and(|copy| self.contacts.on_refused(&copy).is_none())
        {
            warn!(address = %asker.peer, "a copy of this node's data directory was started");
        }
        if report.is_leader {
            report.has_lease = confirms_lease(&self.raft, self.config.timing.election_max).await;
            report.history = self.find_batch(query).await.map_err(failed)?;
            // The asker is back. An error means that Raft has stopped.
            let _ = self.raft.trigger().reset_backoff([disk]).await;
        }
        let registered = self.images.borrow().broker(asker.node_id).and_then(|broker| {
            let is_earlier = broker.registration.incarnation != query.incarnation;
            u64::try_from(broker.broker_epoch.0).ok().filter(|_| is_earlier)
        });
        report.asker_stored = registered.max(self.gate.stored_by(disk));
        let silence = self.contacts.rival_silence(asker.node_id, query.incarnation);
        report.rival_silence_ms = silence.and_then(|silence| silence.as_millis().try_into().ok());
        let payload = REPORT.seal(&report).into();
        Ok(Reply { payload, ..Reply::new(&self.on_form(&asker)?) })
    }

    /// Reports the state of this node's metadata log for a restarted peer that asks about it. The fields that depend on
    /// the asking peer are left to the caller.
    pub(super) async fn report(&self) -> io::Result<Report> {
        let mut store = self.store.clone();
        let last = store.get_log_state().await?.last_log_id;
        let (seats, gate) = (self.seats(), self.gate.state());
        let server = self.raft.server_metrics().borrow_watched().clone();
        let committed = self.raft.data_metrics().borrow_watched().last_applied;
        Ok(Report {
            incarnation: Some(self.identity.incarnation),
            term: server.vote.leader_id.term,
            last: last.max(committed).map(Position::from),
            committed: committed.map(Position::from),
            is_moving: seats.get(&self.me).is_some_and(|seat| seat.peer != self.peer),
            seats,
            is_copy: gate.is_copy,
            follows: gate.follows,
            stayed_up: gate.is_confirmed,
            is_leader: server.current_leader == Some(self.me),
            ..Report::default()
        })
    }

    pub(crate) fn member_addresses(&self) -> impl Iterator<Item = HostPort> {
        self.seats().into_values().map(|seat| seat.peer)
    }

    /// The quorum members in this node's metadata log, or the initial voters while the log is empty.
    pub(super) fn seats(&self) -> Seats {
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let mut seats = Seats::new();
        for (disk, member) in members.nodes() {
            let is_voter = members.voter_ids().any(|voter| voter == *disk);
            let seat = Seat { node_id: member.node_id, peer: member.peer.clone(), is_voter };
            seats.insert(*disk, seat);
        }
        if seats.is_empty() {
            for voter in self.config.directory.cluster().into_iter().flat_map(|it| it.voters) {
                let seat = Seat { node_id: voter.node_id, peer: voter.peer, is_voter: true };
                seats.insert(voter.directory_id.raft_node_id(), seat);
            }
        }
        seats
    }

    async fn confirms_leadership(&self) -> bool {
        let confirming = self.raft.ensure_linearizable(ReadPolicy::ReadIndex);
        matches!(tasks::timeout(self.config.timing.election_min, confirming).await, Ok(Ok(_)))
    }

    async fn find_batch(&self, query: Query) -> io::Result<History> {
        let Query { batch_index: index, batch_time_ms, .. } = query;
        let image = self.images.borrow().clone();
        if index == 0 || (image.batch_index, image.time_ms) == (index, batch_time_ms) {
            return Ok(History::Shared);
        }
        let entry = self.store.clone().try_get_log_entries(index..=index).await?.pop();
        Ok(match entry.map(|entry| entry.payload) {
            Some(EntryPayload::Normal(batch)) if batch.0.time_ms == batch_time_ms => {
                History::Shared
            }
            None if self.store.purged().is_some_and(|last| last.index >= index) => History::Purged,
            // A deposed leader lacks entries too, so a majority has to confirm this one.
            _ if self.confirms_leadership().await => History::Forgotten,
            _ => History::Unchecked,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_survey_matches_its_golden_bytes() {
        Golden::new("survey")
            .with::<Query>("Query")
            .with::<Report>("Report")
            .with_bytes("query envelope", "empty body", &QUERY.seal_bytes(&[]))
            .with_bytes("report envelope", "empty body", &REPORT.seal_bytes(&[]))
            .check();
    }
}
