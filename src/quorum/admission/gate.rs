//! The gate between the network and Raft: tracks how far this process is admitted to the quorum, and checks each
//! Raft message against that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::survey::Position;
use crate::migration::Older;
use crate::protocol::native::WireError;
use crate::raft::{LogId, Raft, TypeConfig, Vote};
use crate::types::{HostPort, MetadataIndex, RaftNodeId, tasks};

/// How long a Raft message waits for this node's first survey of its peers, so that a quick restart
/// costs the leader no back-off.
const OPENING_WAIT: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Default)]
pub(crate) struct State {
    /// True if this node is admitted far enough to serve incoming Raft messages and controller calls.
    pub(crate) follows: bool,
    /// True once enough peers agree that this process may use its node identity at its address.
    pub(crate) may_join: bool,
    /// True if this node casts and requests Raft votes. Until it has caught up, it supports only candidates whose logs
    /// reach the position `vote_floor`.
    pub(super) votes: bool,
    pub(super) vote_floor: Option<Position>,
    /// True once this node's log has held everything that a leader had committed. It may then vote for any candidate
    /// that Raft allows.
    pub(super) has_caught_up: bool,
    /// True once the node is fully admitted: it has caught up, and its history matches the leader's. It may then send
    /// requests to the active controller.
    pub(crate) is_confirmed: bool,
    pub(super) is_copy: bool,
    /// True if a leader's log contradicts an entry that this node applied.
    pub(super) has_diverged: bool,
    pub(crate) has_seeds: bool,
    /// True once another node has sent a frame to this process, which shows that peers can reach its address.
    pub(super) was_reached: bool,
    pub(super) was_asked_to_vote: bool,
    /// True if a peer has a metadata log. An empty local log then does not mean that the cluster is still forming.
    pub(crate) cluster_has_log: bool,
    /// The addresses at which quorum members answered this node's last query of its peers.
    pub(crate) answering: BTreeSet<HostPort>,
    /// Each member's address in the newest Raft membership that a peer reported. Kept only until this node has caught
    /// up.
    pub(crate) listed: BTreeMap<RaftNodeId, HostPort>,
    /// The old and new address of each member when the whole cluster moves.
    pub(crate) relocations: BTreeMap<RaftNodeId, (HostPort, HostPort)>,
    /// Why the node is not ready.
    pub(crate) obstacle: Option<Obstacle>,
    pub(crate) older: Older,
    /// Why the cluster cannot be migrated to a format level that this node serves.
    pub(crate) migration: Option<String>,
}

impl State {
    /// Why the node is not ready. A migration comes first, because nothing else is mended without it.
    pub(crate) fn first_obstacle(self) -> Option<Obstacle> {
        self.migration.map(Obstacle::Other).or(self.obstacle)
    }
}

/// Why a node is not ready, with the sentence for its operator.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    /// No active controller exists, or none answers this node.
    #[error("{0}")]
    NoController(String),
    #[error("{0}")]
    Other(String),
}

#[derive(Debug)]
pub(crate) struct Gate {
    state: watch::Sender<State>,
    /// The index of the last committed entry that each member's disk is known to have stored.
    stored: Mutex<BTreeMap<RaftNodeId, MetadataIndex>>,
    /// The newest entry that a leader has called committed, whether or not this node has it. A candidate without it
    /// could win only through a voter that has lost entries.
    announced: Mutex<Option<Position>>,
}

/// What a successful AppendEntries request proves: up to which committed index its sender and receiver store the log,
/// and whether the receiver has caught up.
#[derive(Debug, Clone, Copy)]
pub(crate) struct AppendProof {
    leader: RaftNodeId,
    stored: Option<MetadataIndex>,
    catches_up: bool,
}

impl AppendProof {
    pub(crate) fn of(request: &AppendEntriesRequest<TypeConfig>) -> Self {
        let last = request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id);
        let committed = request.leader_commit;
        // A leader knows everything that is committed once an entry of its own term is.
        let term = request.vote.leader_id.term;
        let is_current = committed.is_some_and(|id| Position::from(id).term == term);
        Self {
            leader: request.vote.leader_id.voted_for,
            stored: last.min(committed).map(|id| id.index),
            catches_up: is_current && last >= committed,
        }
    }
}

impl Gate {
    /// Creates the gate that admits this node to Raft. It admits at once a node with a new metadata directory
    /// (`is_new_disk`), which cannot have lost votes or entries and had no earlier process.
    pub(crate) fn new(is_new_disk: bool) -> Self {
        let gate = Self {
            state: watch::Sender::default(),
            stored: Mutex::default(),
            announced: Mutex::default(),
        };
        if is_new_disk {
            gate.confirm();
        } else {
            gate.update(|state| state.older = Older::Unknown);
        }
        gate
    }

    pub(crate) fn state(&self) -> State {
        self.state.borrow().clone()
    }

    pub(crate) fn is_confirmed(&self) -> bool {
        self.state.borrow().is_confirmed
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut State)) {
        self.state.send_modify(change);
    }

    fn set(&self, flag: impl FnOnce(&mut State) -> &mut bool) {
        self.state.send_if_modified(|state| !std::mem::replace(flag(state), true));
    }

    pub(crate) async fn wait_for(&self, reached: impl FnMut(&State) -> bool) {
        // The sender lives in `self`, so the channel cannot close.
        let _ = self.state.subscribe().wait_for(reached).await;
    }

    pub(super) fn confirm(&self) {
        self.update(|state| {
            (state.follows, state.may_join) = (true, true);
            (state.has_caught_up, state.is_confirmed) = (true, true);
            state.obstacle = None;
            state.listed.clear();
        });
    }

    pub(crate) fn on_seeds(&self) {
        self.set(|state| &mut state.has_seeds);
    }

    pub(crate) fn on_reached(&self) {
        self.set(|state| &mut state.was_reached);
    }

    pub(crate) async fn admit_frame(&self) -> Result<(), WireError> {
        let is_open =
            |state: &State| state.follows && !state.has_diverged && state.older.allows_raft();
        if is_open(&self.state.borrow()) {
            return Ok(());
        }
        tasks::timeout(OPENING_WAIT, self.wait_for(is_open)).await.map_err(|_| self.refusal())
    }

    /// Returns true if this node may vote for a candidate whose last log entry is `last`. The
    /// candidate may be this node.
    pub(crate) fn supports(&self, last: Option<impl Into<Position>>) -> bool {
        let last = last.map(Into::into);
        let is_complete = last >= *self.announced.lock();
        let state = self.state.borrow();
        let reaches_floor = state.votes && last >= state.vote_floor;
        is_complete
            && state.follows
            && !state.has_diverged
            && (state.has_caught_up || reaches_floor)
    }

    /// Returns true if this node, whose last log entry is `last`, may ask for votes.
    pub(crate) fn may_stand(&self, last: Option<LogId>) -> bool {
        self.older() == Older::None && self.supports(last)
    }

    pub(crate) fn older(&self) -> Older {
        self.state.borrow().older
    }

    pub(crate) fn admit_ballot(&self, last: Option<LogId>) -> Result<(), WireError> {
        self.set(|state| &mut state.was_asked_to_vote);
        if self.supports(last) { Ok(()) } else { Err(self.refusal()) }
    }

    /// Refuses a leader, and marks this node as diverged, if its `log_ids` contradict this node's last committed entry.
    /// Raft would skip them without comparing.
    pub(crate) fn admit_log_ids(
        &self,
        raft: &Raft,
        leader: Vote,
        mut log_ids: impl Iterator<Item = LogId>,
    ) -> Result<(), WireError> {
        let own_term = raft.server_metrics().borrow_watched().vote.leader_id.term;
        let committed = raft.data_metrics().borrow_watched().local_committed;
        let Some(committed) = committed.map(Position::from) else { return Ok(()) };
        // Raft itself rejects a deposed leader, whose uncommitted entries may differ.
        let is_deposed = leader.leader_id.term < own_term.max(committed.term);
        if is_deposed || !log_ids.any(|log_id| contradicts(log_id.into(), committed)) {
            return Ok(());
        }
        self.set(|state| &mut state.has_diverged);
        Err(self.refusal())
    }

    /// Records the commit in an AppendEntries request, before Raft learns of it.
    pub(crate) fn on_announced(&self, committed: Option<impl Into<Position>>) {
        let mut announced = self.announced.lock();
        *announced = committed.map(Into::into).max(*announced);
    }

    /// Records what follows from an AppendEntries request that this node accepted: how far the leader stores the log,
    /// and whether this node has caught up.
    pub(crate) fn on_appended(&self, proof: AppendProof) {
        self.on_stored(proof.leader, proof);
        if proof.catches_up {
            self.set(|state| &mut state.has_caught_up);
        }
    }

    /// Raises the highest committed index that the Raft member `disk` is known to store. `proof` comes from a successful
    /// AppendEntries request that this member sent or accepted.
    pub(crate) fn on_stored(&self, disk: RaftNodeId, proof: AppendProof) {
        if let Some(index) = proof.stored {
            let mut stored = self.stored.lock();
            let known = stored.entry(disk).or_default();
            *known = index.max(*known);
        }
    }

    pub(super) fn stored_by(&self, disk: RaftNodeId) -> Option<MetadataIndex> {
        self.stored.lock().get(&disk).copied()
    }

    fn refusal(&self) -> WireError {
        let obstacle = self.state().first_obstacle().map(|it| it.to_string());
        WireError::NotReady(obstacle.unwrap_or_else(|| "comparing metadata logs".to_owned()))
    }
}

/// Returns true if `entry` and `committed` cannot be in the same log, because terms never decrease along a log.
fn contradicts(entry: Position, committed: Position) -> bool {
    (entry.index <= committed.index && entry.term > committed.term)
        || (entry.index >= committed.index && entry.term < committed.term)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_candidate_is_supported_that_lacks_a_commit_which_a_leader_has_announced() {
        let (gate, at) = (Gate::new(true), |term, index| Some(Position { term, index }));
        assert!(gate.supports(at(3, 30)));
        gate.on_announced(at(4, 33));
        gate.on_announced(at(3, 30));
        let candidates = [at(3, 30), at(4, 32), at(4, 33), at(20, 31)];
        assert_eq!(candidates.map(|it| gate.supports(it)), [false, false, true, true]);
    }
}
