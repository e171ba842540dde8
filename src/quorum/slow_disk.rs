//! Keeps the quorum working when a sync of the metadata log takes longer than an election time-out.
//!
//! Raft's timers are sized for the network, but an election syncs the vote on the candidate and then on the voters.
//! [`ElectionBackoff`] keeps the next round from starting before this one can finish.

use std::time::{Duration, Instant};

use openraft::raft::VoteResponse;
use parking_lot::Mutex;

use super::raft::TypeConfig;
use crate::types::{random, time};

/// Deadline of a vote request, which includes a sync on the voter. A reply for an earlier term is ignored.
pub(super) const VOTE_TIMEOUT: Duration = Duration::from_secs(30);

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
