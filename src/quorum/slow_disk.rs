//! Keeps the quorum working when a sync of the metadata log takes longer than an election time-out.
//!
//! Raft's timers are sized for the network. Two of its steps also wait for a disk:
//! - An election syncs the vote on the candidate and then on the voters. [`ElectionBackoff`] keeps the next round from
//!   starting before this one can finish.
//! - A follower replies to a heartbeat only after its pending appends are synced. [`Appends`] replies earlier, so that the
//!   leader does not take a slow disk for a lost quorum.
//!
//! Invariant: no vote and no entry is acknowledged before it is durable.

use std::pin::pin;
use std::time::{Duration, Instant};

use openraft::errors::RaftError;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteResponse};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::raft::{LogId, Raft, TypeConfig, Vote};
use super::store::log_store::LogStore;
use crate::types::{random, tasks, time};

/// Deadline of a vote request, which includes a sync on the voter. A reply for an earlier term is ignored.
pub(super) const VOTE_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a heartbeat waits behind a sync before it is answered separately.
const HEARTBEAT_DELAY_MAX: Duration = Duration::from_millis(20);

/// Suspends pre-votes while this node syncs a vote, and for a multiple of that time afterwards. The multiple doubles
/// with each election that leads to no commit. On a fast disk the pause is over long before the election time-out.
#[derive(Debug, Default)]
pub(super) struct ElectionBackoff(Mutex<Backoff>);

#[derive(Debug, Default)]
struct Backoff {
    is_syncing: bool,
    until: Option<Instant>,
    doublings: u32,
}

impl ElectionBackoff {
    /// The cap on the vote's sync time from which the pause before the next election is computed. It bounds the effect
    /// of one long disk stall.
    const BASE_MAX: Duration = Duration::from_secs(1);
    const DOUBLINGS_MAX: u32 = 2;

    /// Runs `sync`, which writes a Raft vote to disk, and then suspends pre-votes for a multiple of the time that it
    /// took, so that a new election does not interrupt a slow one.
    pub(super) async fn measure<T>(&self, sync: impl Future<Output = T>) -> T {
        let start = time::now();
        self.0.lock().is_syncing = true;
        let result = sync.await;
        let now = time::now();
        let mut backoff = self.0.lock();
        let pause = (now - start).min(Self::BASE_MAX) * (1 << backoff.doublings);
        // The jitter separates candidates that split the vote.
        let jitter = pause * u32::from(random::seed().to_be_bytes()[0]) / 256;
        let doublings = (backoff.doublings + 1).min(Self::DOUBLINGS_MAX);
        *backoff = Backoff { is_syncing: false, until: Some(now + pause + jitter), doublings };
        result
    }

    /// Resets the backoff when a leader has committed an entry, because the election is then over.
    pub(super) fn on_commit(&self) {
        *self.0.lock() = Backoff::default();
    }

    /// Turns a Raft pre-vote reply that this node sends or receives into a rejection while a vote is being synced to
    /// disk, and during the backoff that follows.
    pub(super) fn filter(&self, mut reply: VoteResponse<TypeConfig>) -> VoteResponse<TypeConfig> {
        let backoff = self.0.lock();
        if backoff.is_syncing || backoff.until.is_some_and(|until| time::now() < until) {
            reply.vote_granted = false;
        }
        reply
    }
}

/// On a follower, passes the leader's appends and heartbeats to Raft, and answers a heartbeat itself if Raft's reply is
/// held up by a slow disk sync.
#[derive(Debug)]
pub(super) struct Appends {
    raft: Raft,
    store: LogStore,
    /// A leader, identified by its Raft vote (term and node), and the last entry that this follower acknowledged to it
    /// as durable.
    acknowledged: Mutex<Option<(Vote, LogId)>>,
}

impl Appends {
    pub(super) fn new(raft: Raft, store: LogStore) -> Self {
        Self { raft, store, acknowledged: Mutex::default() }
    }

    pub(super) async fn serve(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RaftError<TypeConfig>> {
        let vote = request.vote;
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let is_heartbeat = request.entries.is_empty() && last <= self.acknowledged_to(vote);
        let mut reply = pin!(self.raft.append_entries(request));
        if is_heartbeat {
            if let Ok(reply) = tasks::timeout(HEARTBEAT_DELAY_MAX, &mut reply).await {
                return reply;
            }
            if self.follows(vote).await {
                return Ok(AppendEntriesResponse::Success);
            }
        }
        let reply = reply.await?;
        if matches!(reply, AppendEntriesResponse::Success) && last > self.acknowledged_to(vote) {
            *self.acknowledged.lock() = last.map(|last| (vote, last));
        }
        Ok(reply)
    }

    fn acknowledged_to(&self, leader: Vote) -> Option<LogId> {
        self.acknowledged.lock().filter(|(vote, _)| *vote == leader).map(|(_, last)| last)
    }

    /// Returns true if this node still follows `leader`. Called after a heartbeat was passed to Raft: the query queues
    /// behind it, so Raft has renewed the leader's lease when it answers.
    async fn follows(&self, leader: Vote) -> bool {
        let (sender, current) = oneshot::channel();
        let asked = self.raft.external_request(move |state| {
            let _ = sender.send(*state.vote_ref());
        });
        asked.await.is_ok() && current.await == Ok(leader) && self.store.has_voted_for(&leader)
    }
}
