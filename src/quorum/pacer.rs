//! Stops openraft's ticker while no tick can have an effect.
//!
//! A tick starts an election that is due, or sends a leader's heartbeat. After an accepted append no election is due
//! for `election_min`, and a leader needs only one timer per heartbeat. If nodes of this cluster have recently stalled
//! and recovered, followers wait longer before they start an election.
//!
//! Invariant: the ticker runs again before an election can be due. Leases and votes do not depend on ticks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;

use super::Timing;
use super::contacts::Contacts;
use super::lease::Lease;
use super::raft::Raft;
use crate::types::tasks::{self, Ticks};
use crate::types::{random, time};

#[derive(Debug)]
pub(super) struct Pacer {
    raft: Raft,
    timing: Timing,
    contacts: Arc<Contacts>,
    /// A random addition to this node's election delay, so that voters whose delays end together do not split the vote.
    jitter: Duration,
    state: watch::Sender<State>,
    pub(super) lease: Lease,
}

#[derive(Debug, Clone, Copy)]
struct State {
    sends_heartbeats: bool,
    paused_until: Instant,
}

impl Pacer {
    pub(super) fn new(raft: Raft, timing: Timing, contacts: Arc<Contacts>) -> Arc<Self> {
        let state = State { sends_heartbeats: true, paused_until: time::now() };
        let jitter = timing.election_min * u32::from(random::seed().to_be_bytes()[0]) / 256;
        Arc::new(Self {
            raft,
            timing,
            contacts,
            jitter,
            state: watch::Sender::new(state),
            lease: Lease::default(),
        })
    }

    /// Switches the periodic heartbeats of a leader on or off.
    pub(super) fn set_heartbeats(&self, enabled: bool) {
        self.raft.runtime_config().heartbeat(enabled);
        self.state.send_modify(|state| state.sends_heartbeats = enabled);
    }

    /// Renews the leader's lease and pauses the ticker after Raft accepted an append. Raft has restarted its election
    /// timer at `received` or later.
    pub(super) fn on_appended(&self, received: Instant) {
        self.lease.renew(received + self.timing.election_max);
        // The ticker resumes within its period, which is less than a quarter of a heartbeat.
        let until = received + self.timing.election_min.saturating_sub(self.timing.heartbeat / 4);
        let patience = self.contacts.work.patience();
        let until =
            if patience.is_zero() { until } else { until.max(received + patience + self.jitter) };
        self.state.send_modify(|state| state.paused_until = state.paused_until.max(until));
    }

    /// Switches openraft's ticker on and off, and triggers a leader's heartbeats, until Raft stops.
    pub(super) async fn run(self: Arc<Self>) {
        let (mut server, mut states) = (self.raft.server_metrics(), self.state.subscribe());
        let mut heartbeats = Ticks::aligned(heartbeat_period(self.timing.heartbeat));
        loop {
            let State { sends_heartbeats, paused_until } = *states.borrow_and_update();
            let (leads, follows) = {
                let server = server.borrow_watched();
                // The only voter elects itself without a time-out.
                let is_alone = server.membership_config.voter_ids().eq([server.id]);
                let follows = matches!(server.state, ServerState::Follower | ServerState::Learner);
                (server.state == ServerState::Leader, follows && !is_alone)
            };
            let is_beating = leads && sends_heartbeats;
            let is_paused = follows && time::now() < paused_until;
            self.raft.runtime_config().tick(!is_beating && !is_paused);
            let is_running = tokio::select! {
                biased; // A change may cancel what is due.
                changed = server.changed() => changed.is_ok(),
                changed = states.changed() => changed.is_ok(),
                () = heartbeats.tick(), if is_beating => self.raft.trigger().heartbeat().await.is_ok(),
                () = tasks::sleep_until(paused_until), if is_paused => true,
            };
            if !is_running {
                return;
            }
        }
    }
}

/// Rounds the heartbeat interval up to a multiple of the timer granularity, so that heartbeats share their
/// wake-ups with other timers.
pub(super) fn heartbeat_period(heartbeat: Duration) -> Duration {
    let grains = heartbeat.as_nanos().div_ceil(time::GRAIN.as_nanos()).max(1);
    time::GRAIN * u32::try_from(grains).unwrap_or(u32::MAX)
}
