//! The stored and sent layout of Raft's types: log entries, votes, snapshot metadata and RPCs.
//!
//! openraft's serde layout may change with any of its releases, so its types are converted to the frozen ones here.
//! Wrap a value in [`Frozen`], or mark a field with `#[serde(with = "wire")]`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::impls::leader_id_std::LeaderId;
use openraft::{EntryPayload, raft as rpc};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::raft::{self, Member, Proposal, TypeConfig};
use crate::metadata::MetadataBatch;
use crate::types::RaftNodeId;
use crate::types::gather::Gather;

/// An openraft type that can be converted to and from a frozen layout, which stays the same across openraft releases.
pub(super) trait Freeze: Sized {
    type Wire: Serialize + DeserializeOwned;

    fn freeze(&self) -> Self::Wire;

    /// Converts the frozen layout back into the openraft type. Fails with the reason if `wire` is not a valid value.
    fn thaw(wire: Self::Wire) -> Result<Self, String>;
}

pub(super) fn serialize<T: Freeze, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
    value.freeze().serialize(to)
}

pub(super) fn deserialize<'de, T: Freeze, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    T::thaw(T::Wire::deserialize(from)?).map_err(D::Error::custom)
}

/// Encodes and decodes `T` in its frozen layout.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct Frozen<T: Freeze>(#[serde(with = "self")] pub(super) T);

impl<T: Freeze> Freeze for Option<T> {
    type Wire = Option<T::Wire>;

    fn freeze(&self) -> Self::Wire {
        self.as_ref().map(T::freeze)
    }

    fn thaw(wire: Self::Wire) -> Result<Self, String> {
        wire.map(T::thaw).transpose()
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct LogId {
    term: u64,
    index: u64,
}

impl Freeze for raft::LogId {
    type Wire = LogId;

    fn freeze(&self) -> LogId {
        LogId { term: self.leader_id.term, index: self.index }
    }

    fn thaw(wire: LogId) -> Result<Self, String> {
        Ok(Self::new_term_index(wire.term, wire.index))
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Vote {
    term: u64,
    /// The candidate that was voted for. Always `Some`; decoding refuses `None`.
    voted_for: Option<RaftNodeId>,
    committed: bool,
}

impl Freeze for raft::Vote {
    type Wire = Vote;

    fn freeze(&self) -> Vote {
        let LeaderId { term, voted_for } = self.leader_id;
        Vote { term, voted_for: Some(voted_for), committed: self.committed }
    }

    fn thaw(wire: Vote) -> Result<Self, String> {
        let voted_for = wire.voted_for.ok_or("a vote without a candidate")?;
        Ok(Self { leader_id: LeaderId { term: wire.term, voted_for }, committed: wire.committed })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Membership {
    /// The set of voters, or the old and the new set during a joint configuration.
    voters: Vec<BTreeSet<RaftNodeId>>,
    members: BTreeMap<RaftNodeId, Member>,
}

impl Freeze for openraft::Membership<RaftNodeId, Member> {
    type Wire = Membership;

    fn freeze(&self) -> Membership {
        let members = self.nodes().map(|(id, member)| (*id, member.clone())).gather();
        Membership { voters: self.get_joint_config().clone(), members }
    }

    fn thaw(wire: Membership) -> Result<Self, String> {
        Self::new(wire.voters, wire.members).map_err(|error| format!("invalid membership: {error}"))
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Entry {
    log_id: LogId,
    payload: Payload,
}

#[derive(Serialize, Deserialize)]
enum Payload {
    Blank,
    Batch(Arc<MetadataBatch>),
    Membership(Membership),
}

impl Freeze for raft::Entry {
    type Wire = Entry;

    fn freeze(&self) -> Entry {
        let payload = match &self.payload {
            EntryPayload::Blank => Payload::Blank,
            EntryPayload::Normal(Proposal(batch)) => Payload::Batch(batch.clone()),
            EntryPayload::Membership(membership) => Payload::Membership(membership.freeze()),
        };
        Entry { log_id: self.log_id.freeze(), payload }
    }

    fn thaw(wire: Entry) -> Result<Self, String> {
        let payload = match wire.payload {
            Payload::Blank => EntryPayload::Blank,
            Payload::Batch(batch) => EntryPayload::Normal(Proposal(batch)),
            Payload::Membership(membership) => EntryPayload::Membership(Freeze::thaw(membership)?),
        };
        Ok(Self { log_id: Freeze::thaw(wire.log_id)?, payload })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct SnapshotMeta {
    last_log_id: Option<LogId>,
    membership_log_id: Option<LogId>,
    membership: Membership,
    /// An unused field of the frozen layout: written empty and ignored when read.
    snapshot_id: String,
}

impl Freeze for raft::SnapshotMeta {
    type Wire = SnapshotMeta;

    fn freeze(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.last_log_id.freeze(),
            membership_log_id: self.last_membership.log_id().freeze(),
            membership: self.last_membership.membership().freeze(),
            snapshot_id: String::new(),
        }
    }

    fn thaw(wire: SnapshotMeta) -> Result<Self, String> {
        let last_membership = raft::StoredMembership::new(
            Freeze::thaw(wire.membership_log_id)?,
            Freeze::thaw(wire.membership)?,
        );
        Ok(Self { last_log_id: Freeze::thaw(wire.last_log_id)?, last_membership })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct AppendRequest {
    vote: Vote,
    prev_log_id: Option<LogId>,
    entries: Vec<Entry>,
    leader_commit: Option<LogId>,
}

impl Freeze for rpc::AppendEntriesRequest<TypeConfig> {
    type Wire = AppendRequest;

    fn freeze(&self) -> AppendRequest {
        AppendRequest {
            vote: self.vote.freeze(),
            prev_log_id: self.prev_log_id.freeze(),
            entries: self.entries.iter().map(Freeze::freeze).collect(),
            leader_commit: self.leader_commit.freeze(),
        }
    }

    fn thaw(wire: AppendRequest) -> Result<Self, String> {
        Ok(Self {
            vote: Freeze::thaw(wire.vote)?,
            prev_log_id: Freeze::thaw(wire.prev_log_id)?,
            entries: wire.entries.into_iter().map(raft::Entry::thaw).collect::<Result<_, _>>()?,
            leader_commit: Freeze::thaw(wire.leader_commit)?,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) enum AppendResponse {
    Success,
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl From<&rpc::AppendResult<TypeConfig>> for AppendResponse {
    fn from(result: &rpc::AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(rpc::AppendError::Conflict { .. }) => Self::Conflict,
            Err(rpc::AppendError::HigherVote(vote)) => Self::HigherVote(vote.freeze()),
        }
    }
}

impl AppendResponse {
    /// The result of a request whose entries follow `previous` and end with `last`.
    pub(super) fn thaw(
        self,
        previous: Option<raft::LogId>,
        last: Option<raft::LogId>,
    ) -> Result<rpc::AppendResult<TypeConfig>, String> {
        Ok(match self {
            Self::Success => Ok(last),
            Self::PartialSuccess(matched) => Ok(Freeze::thaw(matched)?),
            Self::Conflict => {
                let log_id = previous.ok_or("a conflict before the first entry")?;
                Err(rpc::AppendError::Conflict { log_id, hint: None })
            }
            Self::HigherVote(vote) => Err(rpc::AppendError::HigherVote(Freeze::thaw(vote)?)),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct VoteRequest {
    vote: Vote,
    last_log_id: Option<LogId>,
    leadership_transfer: bool,
}

impl From<&rpc::VoteRequest<TypeConfig>> for VoteRequest {
    fn from(request: &rpc::VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote.freeze(),
            last_log_id: request.last_log_id.freeze(),
            leadership_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

impl VoteRequest {
    /// The request as a voter with `own_vote` handles it.
    ///
    /// The target of a transfer stands in the term after that of the leader which authorized it, and a term has one
    /// leader. So a transfer overrides this voter's lease only if it follows the leader of the term before.
    pub(super) fn thaw(self, own_vote: raft::Vote) -> Result<rpc::VoteRequest<TypeConfig>, String> {
        let is_authorized = self.leadership_transfer
            && own_vote.committed
            && self.vote.term.checked_sub(1) == Some(own_vote.leader_id.term);
        Ok(rpc::VoteRequest {
            vote: Freeze::thaw(self.vote)?,
            last_log_id: Freeze::thaw(self.last_log_id)?,
            leadership_transfer_from: is_authorized.then_some(own_vote),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct VoteResponse {
    vote: Vote,
    vote_granted: bool,
    last_log_id: Option<LogId>,
}

impl Freeze for rpc::VoteResponse<TypeConfig> {
    type Wire = VoteResponse;

    fn freeze(&self) -> VoteResponse {
        VoteResponse {
            vote: self.vote.freeze(),
            vote_granted: self.vote_granted,
            last_log_id: self.last_log_id.freeze(),
        }
    }

    fn thaw(wire: VoteResponse) -> Result<Self, String> {
        Ok(Self {
            vote: Freeze::thaw(wire.vote)?,
            vote_granted: wire.vote_granted,
            last_log_id: Freeze::thaw(wire.last_log_id)?,
        })
    }
}

impl Freeze for rpc::SnapshotResponse<TypeConfig> {
    type Wire = Vote;

    fn freeze(&self) -> Vote {
        self.vote.freeze()
    }

    fn thaw(wire: Vote) -> Result<Self, String> {
        Ok(Self { vote: Freeze::thaw(wire)? })
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct TransferRequest {
    from: Vote,
    to: RaftNodeId,
    last_log_id: Option<LogId>,
}

impl Freeze for rpc::TransferLeaderRequest<TypeConfig> {
    type Wire = TransferRequest;

    fn freeze(&self) -> TransferRequest {
        TransferRequest {
            from: self.from_leader().freeze(),
            to: *self.to_node_id(),
            last_log_id: self.last_log_id().map(Freeze::freeze),
        }
    }

    fn thaw(wire: TransferRequest) -> Result<Self, String> {
        Ok(Self::new(Freeze::thaw(wire.from)?, wire.to, Freeze::thaw(wire.last_log_id)?))
    }
}

#[derive(Serialize, Deserialize)]
pub(super) enum TransferRefusal {
    VoteChanged { expected: Vote, actual: Vote },
    LogNotFlushed { expected: Option<LogId>, actual: Option<LogId> },
}

impl Freeze for rpc::TransferLeaderResponse<TypeConfig> {
    type Wire = Result<(), TransferRefusal>;

    fn freeze(&self) -> Self::Wire {
        let Err(error) = self else { return Ok(()) };
        Err(match error {
            rpc::TransferLeaderError::VoteChanged { expected, actual } => {
                TransferRefusal::VoteChanged {
                    expected: expected.freeze(),
                    actual: actual.freeze(),
                }
            }
            rpc::TransferLeaderError::LogNotFlushed { expected, actual } => {
                TransferRefusal::LogNotFlushed {
                    expected: expected.freeze(),
                    actual: actual.freeze(),
                }
            }
        })
    }

    fn thaw(wire: Self::Wire) -> Result<Self, String> {
        let Err(refusal) = wire else { return Ok(Ok(())) };
        Ok(Err(match refusal {
            TransferRefusal::VoteChanged { expected, actual } => {
                rpc::TransferLeaderError::VoteChanged {
                    expected: Freeze::thaw(expected)?,
                    actual: Freeze::thaw(actual)?,
                }
            }
            TransferRefusal::LogNotFlushed { expected, actual } => {
                rpc::TransferLeaderError::LogNotFlushed {
                    expected: Freeze::thaw(expected)?,
                    actual: Freeze::thaw(actual)?,
                }
            }
        }))
    }
}
