//! Decides when a restarted voter may vote, and for which candidates, from what its peers report about their logs.
//!
//! The voter's disk may be outdated and lack entries and votes, so the voter compares a candidate's log with its peers'
//! logs as well as its own.

use std::time::{Duration, Instant};

use super::View;
use super::survey::Position;
use crate::types::NodeId;
use crate::types::probes::regressed;

/// How long a cold start waits for absent voters once a majority is present.
pub(super) const GRACE: Duration = Duration::from_secs(5);

/// An upper bound on how many Raft terms pass per second in a cluster that still commits entries. It is used to
/// estimate the highest term that an absent voter can have reached.
const TERMS_PER_SECOND: u64 = 2;
/// The minimum by which the Raft term is raised when a restarted quorum elects a leader without all its voters, so that
/// it exceeds the terms of the absent ones. It covers a burst of elections.
const TERMS_SKIPPED_MIN: u64 = 5;
/// The cap on the time since the last commit, when that time is used to estimate the Raft term of absent voters. It
/// keeps a wrong clock from using up the 31 bits that Kafka's protocol has for the term.
const GAP_MAX: Duration = Duration::from_secs(30 * 24 * 3600);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Voting {
    /// This node does not vote, because there is a leader to catch up with, or no majority has answered.
    Abstains,
    Awaits {
        absent: Vec<NodeId>,
    },
    /// This node's log has lost entries, so it counts as an empty disk, and the others present are no majority. It
    /// does not follow either, because that would give a deposed leader its majority.
    Stale {
        absent: Vec<NodeId>,
    },
    Votes {
        floor: Option<Position>,
        absent: Vec<NodeId>,
    },
}

#[derive(Debug, Default)]
pub(super) struct VotingCheck {
    /// The newest committed entry that any voter has reported. Candidates must have it, even after that voter is gone.
    committed: Option<Position>,
    /// True once a peer has known of an entry that this node's log has lost, even after that peer is gone.
    is_stale: bool,
    waiting_since: Option<Instant>,
}

impl VotingCheck {
    /// Decides whether this restarted node may vote in Raft elections, from one round of its peers' reports about their
    /// logs. `was_asked` is true if a candidate has requested its vote, perhaps under a membership that it has not
    /// seen.
    pub(super) fn decide(&mut self, view: &View<'_>, was_asked: bool, now: Instant) -> Voting {
        let seats = view.seats();
        let voters = || {
            view.peers().filter(|peer| {
                seats.get(&peer.disk).is_some_and(|seat| seat.is_voter)
                    && (peer.report.follows || !peer.report.is_moving)
            })
        };
        self.committed = voters().map(|peer| peer.report.committed).fold(self.committed, Ord::max);
        self.is_stale |= view.lost_entry().is_some();
        if view.leader().is_some() {
            self.waiting_since = None;
            return Voting::Abstains;
        }
        let floor = voters().map(|peer| peer.report.last).fold(self.committed, Ord::max);
        let absent = seats.iter().filter(|(disk, seat)| {
            seat.is_voter && **disk != view.disk && voters().all(|peer| peer.disk != **disk)
        });
        let mut absent: Vec<_> = absent.map(|(_, seat)| seat.node_id).collect();
        absent.sort_unstable();
        if absent.is_empty() {
            self.waiting_since = None;
            return Voting::Votes { floor, absent };
        }
        // The entries that this node has lost may be committed, and known only to the absent voters.
        let others = voters().count();
        if self.is_stale && others <= absent.len() + 1 && !regressed!(VoteWhenStale) {
            return Voting::Stale { absent };
        }
        if !view.has_majority() && !was_asked {
            return Voting::Abstains;
        }
        let waited = now - *self.waiting_since.get_or_insert(now);
        // A leader that lost its majority gets it back from this node without an election.
        let is_failover = view.has_majority()
            && voters().any(|peer| peer.report.stayed_up)
            && !voters().any(|peer| peer.report.is_leader)
            && !self.is_stale;
        if is_failover || waited >= GRACE {
            Voting::Votes { floor, absent }
        } else {
            Voting::Awaits { absent }
        }
    }
}

/// A Raft term above any that an absent voter can have reached in the time `gap` since an entry of `term` was
/// committed.
///
/// Entries written from that term on never share a log id with entries that only the absent voters have, and they win
/// later elections against those.
pub(super) fn term_after_gap(term: u64, gap: Duration) -> u64 {
    term + TERMS_SKIPPED_MIN + TERMS_PER_SECOND * gap.min(GAP_MAX).as_secs()
}
