//! Admits a restarted node to the quorum. Its metadata directory (its *disk*) may be outdated, or a copy of a running
//! node's, so the node first asks its peers about their metadata logs (a *survey*).
//!
//! ```text
//! survey peers -> address check -> follows -> caught up, history checked -> confirmed: submits requests
//!                       |             +-> no leader: votes, for the most up-to-date log only
//!                       +-> a copy: stays out             diverged: sets its metadata aside and starts over
//! ```
//!
//! Invariant: until it is admitted, a process sends only surveys and probes, which change nothing. Until it is confirmed,
//! its broker cannot register, so no partition acts on metadata that may be replaced.

mod address;
#[cfg(test)]
mod decisions_test;
pub(super) mod gate;
pub(super) mod survey;
mod view;
mod voting;

use std::collections::BTreeSet;
use std::future::pending;
use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use openraft::async_runtime::WatchReceiver;
use openraft::raft::VoteRequest;
use openraft::storage::RaftLogStorage;

use self::address::{AddressCheck, Verdict};
use self::gate::{Gate, Obstacle, State};
use self::survey::{History, Query};
use self::view::View;
use self::voting::{GRACE, Voting, VotingCheck};
use super::engine::ImageSender;
use super::raft::Vote;
use super::recover::RECOVERY_ADVICE;
use super::store::directory;
use super::store::marker::Marker;
use super::{Error, Inner};
use crate::net::ProbeOutcome;
use crate::types::gather::Gather;
use crate::types::log::{error, info, warn};
use crate::types::{HostPort, NodeId, RaftNodeId, tasks, time};

/// The pause between survey rounds. `LONG_PAUSE` applies once the wait for admission has become long.
const PAUSE: Duration = Duration::from_millis(25);
const LONG_PAUSE: Duration = Duration::from_millis(250);
/// How long a restarted node waits to be given the addresses in `--peers` before it queries the other nodes without
/// them.
pub(super) const SEEDS_WAIT: Duration = Duration::from_millis(250);
/// A wait for admission is logged only once it has lasted this long.
const QUIET_START: Duration = Duration::from_secs(1);
/// A Raft node id that no member has. Voting for it uses up this node's vote in a term.
const NO_CANDIDATE: RaftNodeId = 0;

/// Admits this restarted node to the quorum, and then watches for its metadata log diverging from the quorum's.
pub(super) async fn run(node: Weak<Inner>, gate: Arc<Gate>, images: ImageSender) {
    let Some(mut admission) = node.upgrade().map(|node| Admission::new(&node)) else { return };
    let _ = tasks::timeout(SEEDS_WAIT, gate.wait_for(|state| state.has_seeds)).await;
    loop {
        let has_work = |state: &State| state.has_diverged || !(state.is_confirmed || state.is_copy);
        gate.wait_for(|state| has_work(state) && state.older.allows_raft()).await;
        let Some(node) = node.upgrade() else { return };
        let stepped = if gate.state().has_diverged {
            Box::pin(admission.start_over(&node, &images)).await
        } else {
            Box::pin(admission.step(&node)).await.map_err(|source| {
                directory::Error::Io { path: node.config.directory.path().to_owned(), source }
                    .into()
            })
        };
        if let Err(error) = stepped {
            if !*node.stopping.borrow() {
                node.config.fault.stop(&error.to_string());
            }
            return;
        }
    }
}

struct Admission {
    started: Instant,
    query: Query,
    address: AddressCheck,
    voting: VotingCheck,
    /// The addresses of quorum members, from the newest Raft membership that a peer reported.
    learned: BTreeSet<HostPort>,
    /// The last logged reason why this node is still waiting for admission to the quorum.
    logged: String,
    has_raised_term: bool,
    has_skipped_terms: bool,
    has_reported_rollback: bool,
}

impl Admission {
    fn new(node: &Inner) -> Self {
        let started = time::now();
        Self {
            started,
            query: Query::new(node.identity.incarnation, &node.images.borrow()),
            address: AddressCheck::new(Marker::Copy.is_set(node.config.directory.path()), started),
            voting: VotingCheck::default(),
            learned: BTreeSet::new(),
            logged: String::new(),
            has_raised_term: false,
            has_skipped_terms: false,
            has_reported_rollback: false,
        }
    }

    /// Runs one survey round and the pause after it. Both end early if this node catches up, diverges or is elected.
    async fn step(&mut self, node: &Inner) -> io::Result<()> {
        let had_caught_up = node.gate.state().has_caught_up;
        let has_news = |state: &State| {
            state.has_diverged || state.is_confirmed || state.has_caught_up != had_caught_up
        };
        let pause = if time::now() - self.started < 2 * GRACE { PAUSE } else { LONG_PAUSE };
        let round = async {
            self.round(node).await?;
            tasks::sleep(pause).await;
            Ok(())
        };
        tokio::select! {
            biased; // News makes the round obsolete.
            () = node.gate.wait_for(has_news) => Ok(()),
            () = elected(node) => confirm(node),
            done = round => done,
        }
    }

    async fn round(&mut self, node: &Inner) -> io::Result<()> {
        let (before, asked_at) = (node.gate.state(), time::now());
        let seeds = node.seeds.lock().clone();
        let mut addresses = self.learned.clone();
        addresses.extend(node.seats().into_values().map(|seat| seat.peer));
        addresses.extend(seeds.values().chain(node.moved.lock().values()).cloned());
        addresses.remove(&node.peer);
        let probe_self =
            async { if before.follows { None } else { Some(node.probe_holder(&node.peer).await) } };
        let (round, at_own_address) = tokio::join!(node.survey(&addresses, self.query), probe_self);
        let view = View {
            node_id: node.identity.node_id,
            disk: node.me,
            address: &node.peer,
            seeds: &seeds,
            own: &node.report().await?,
            round: &round,
            asked_at,
        };
        self.learned = view.seats().values().map(|seat| seat.peer.clone()).gather();
        if (view.former_address().is_some() && !before.has_seeds)
            || !self.check_address(node, &view, at_own_address)?
        {
            return Ok(());
        }
        let found = |history| view.peers().any(|peer| peer.report.history == history);
        let voting = self.voting.decide(&view, before.was_asked_to_vote, time::now());
        if found(History::Forgotten) {
            node.gate.update(|state| state.has_diverged = true);
            return Ok(());
        }
        if found(History::Purged) {
            node.identity.distrust_stored_metadata();
        }
        self.report_rollback(&view);
        node.gate.update(|state| {
            let follows = before.has_caught_up || !matches!(voting, Voting::Stale { .. });
            (state.follows, state.may_join) = (follows, self.address.is_vetted);
            state.cluster_has_log |= view.peers().any(|peer| peer.report.last.is_some());
            state.answering = view.answers().map(|(address, _)| address.clone()).gather();
            state.listed = view.seats().iter().map(|(disk, it)| (*disk, it.peer.clone())).gather();
            state.relocations.extend(address::relocations(&view));
        });
        if !before.has_caught_up {
            self.apply(node, &view, voting).await?;
        } else if found(History::Shared) || found(History::Purged) {
            confirm(node)?;
        }
        node.raft.runtime_config().elect(node.gate.supports(view.own.last));
        Ok(())
    }

    /// Returns true if this process may take part in the quorum at its address. Otherwise, as for a copy of another
    /// running node, stops it from accepting Raft messages.
    fn check_address(
        &mut self,
        node: &Inner,
        view: &View<'_>,
        at_own_address: Option<ProbeOutcome>,
    ) -> io::Result<bool> {
        let was_known_copy = self.address.is_known_copy;
        // A cloned machine may advertise the address of the original.
        let verdict = match at_own_address {
            Some(ProbeOutcome::Alive(who))
                if who.node_id == view.node_id && who.incarnation != node.identity.incarnation =>
            {
                Verdict::copy_of_holder(view, view.address)
            }
            Some(ProbeOutcome::Refused)
                if view.seats().len() > 1
                    && view.former_address().is_none()
                    && !node.gate.state().was_reached =>
            {
                Verdict::Waits(format!(
                    "the advertised peer address {} does not lead to this process; correct \
                     advertised.peer.listener, or run `kontiki cluster clone` if this is a copy",
                    view.address
                ))
            }
            // The original may be starting or paused there. A member that cannot dial itself is called by its peers.
            Some(ProbeOutcome::Unknown(_))
                if view.seats().get(&view.disk).is_some_and(|seat| seat.peer == *view.address)
                    && view
                        .seats()
                        .iter()
                        .any(|(disk, seat)| seat.is_voter && *disk != view.disk)
                    && !node.gate.state().was_reached =>
            {
                Verdict::Waits(format!(
                    "the advertised peer address {} does not answer, and no other node has connected",
                    view.address
                ))
            }
            _ => self.address.decide(view, time::now()),
        };
        if self.address.is_known_copy && !was_known_copy {
            Marker::Copy.set(node.config.directory.path())?;
        }
        let is_copy = matches!(verdict, Verdict::Copy(_));
        let (Verdict::Waits(reason) | Verdict::Copy(reason)) = verdict else { return Ok(true) };
        if is_copy {
            error!(reason, "node not admitted to the quorum");
        } else if time::now() - self.started > QUIET_START && self.logged != reason {
            self.logged.clone_from(&reason);
            warn!(reason, "node not admitted to the quorum yet");
        }
        node.raft.runtime_config().elect(false);
        node.gate.update(|state| {
            (state.follows, state.may_join, state.is_copy) = (false, false, is_copy);
            state.obstacle = Some(Obstacle::Other(reason));
        });
        Ok(false)
    }

    fn report_rollback(&mut self, view: &View<'_>) {
        if let Some(stored_index) = view.lost_entry()
            && !std::mem::replace(&mut self.has_reported_rollback, true)
        {
            warn!(
                last_index = view.own.last.map(|last| last.index),
                stored_index,
                "stale metadata log detected, probably restored from an old copy; catching up from the quorum"
            );
        }
    }

    /// Logs and returns the reason if so many voters have lost their metadata that no election can
    /// succeed without an operator.
    fn report_wiped_majority(&mut self, view: &View<'_>) -> Option<String> {
        let wiped = view.wiped_majority().filter(|_| time::now() - self.started > QUIET_START)?;
        let reason = format!(
            "no active controller: voters {} started without their metadata, which leaves no majority; {RECOVERY_ADVICE}",
            list(&wiped)
        );
        if self.logged != reason {
            self.logged.clone_from(&reason);
            error!(reason, "the metadata quorum has lost its majority");
        }
        Some(reason)
    }

    async fn apply(&mut self, node: &Inner, view: &View<'_>, voting: Voting) -> io::Result<()> {
        let (votes, floor, obstacle) = match voting {
            Voting::Abstains => (false, None, None),
            Voting::Awaits { absent } => {
                let absent = list(&absent);
                if node.gate.state().obstacle.is_none() {
                    info!(absent, grace = ?GRACE, "waiting for absent voters before an election");
                }
                let reason = format!(
                    "no active controller yet: waiting up to {GRACE:?} for voters {absent}, which may have newer metadata"
                );
                (false, None, Some(reason))
            }
            Voting::Stale { absent } => {
                let reason = format!(
                    "no active controller: the metadata of node {} is an old copy, so it cannot vote without voters {}, \
                     which may have the only copy of later changes; start them, or {RECOVERY_ADVICE}",
                    view.node_id,
                    list(&absent)
                );
                if self.logged != reason {
                    self.logged.clone_from(&reason);
                    warn!(reason, "waiting for absent voters before an election");
                }
                (false, None, Some(reason))
            }
            Voting::Votes { floor, absent } => {
                (self.pass_forgotten_terms(node, view, &absent).await?, floor, None)
            }
        };
        let obstacle = self.report_wiped_majority(view).or(obstacle).map(Obstacle::NoController);
        node.gate.update(|state| {
            (state.votes, state.vote_floor, state.obstacle) = (votes, floor, obstacle);
        });
        Ok(())
    }

    /// Raises this node's term past every term in which it may have cast a vote that it has forgotten.
    /// Returns false if Raft refused.
    async fn pass_forgotten_terms(
        &mut self,
        node: &Inner,
        view: &View<'_>,
        absent: &[NodeId],
    ) -> io::Result<bool> {
        let is_voter = view.seats().get(&view.disk).is_some_and(|seat| seat.is_voter);
        let skips = !absent.is_empty() && !self.has_skipped_terms;
        if !is_voter || (self.has_raised_term && !skips) {
            return Ok(true);
        }
        let mut term = view.peers().map(|peer| peer.report.term).max().unwrap_or(0);
        if skips {
            let batch_time_ms = node.images.borrow().time_ms;
            let age_ms = if batch_time_ms > 0 { time::wall_ms() - batch_time_ms } else { 0 };
            let age = Duration::from_millis(age_ms.try_into().unwrap_or(0));
            let committed = view.own.committed.map_or(term, |committed| committed.term);
            term = term.max(voting::term_after_gap(committed, age.max(time::now() - self.started)));
        }
        if term > view.own.term {
            let last = node.store.clone().get_log_state().await?.last_log_id;
            let request = VoteRequest::new(Vote::new(term, NO_CANDIDATE), last);
            if !node.raft.vote(request).await.is_ok_and(|reply| reply.vote_granted) {
                return Ok(false);
            }
        }
        if skips {
            warn!(absent = list(absent), term, "electing a controller without all voters");
        }
        self.has_raised_term = true;
        self.has_skipped_terms |= skips;
        Ok(true)
    }

    /// Moves aside local metadata that has diverged from the quorum's, and rejoins with an empty log. Fails if the node
    /// was already admitted to the quorum or this process has done so before; the next start of the node then does it.
    async fn start_over(&mut self, node: &Inner, images: &ImageSender) -> Result<(), Error> {
        error!(
            applied_index = node.images.borrow().index,
            "metadata diverged: this node applied entries that the quorum has lost, probably because a voter was \
             restored from an old copy; repeat recent changes of topics, configs, users and ACLs, \
             and look for -stray partition directories"
        );
        let path = node.config.directory.path();
        let io_error = |source| directory::Error::Io { path: path.to_owned(), source };
        Marker::Diverged.set(path).map_err(io_error)?;
        // A registered broker has acted on the lost entries, and its epochs cannot go back.
        if node.gate.is_confirmed() || node.replacement.get().is_some() {
            let reason = "metadata diverged from the quorum; start this node again, and it sets its \
                          metadata aside and rejoins";
            return Err(Error::Formation(reason.to_owned()));
        }
        node.identity.distrust_stored_metadata();
        self.learned.extend(node.seats().into_values().map(|seat| seat.peer));
        node.replace_engine(images).await?;
        self.query = Query::new(node.identity.incarnation, &node.images.borrow());
        self.has_reported_rollback = true;
        node.gate.update(|state| {
            (state.has_diverged, state.has_caught_up, state.votes) = (false, false, false);
        });
        Ok(())
    }
}

fn confirm(node: &Inner) -> io::Result<()> {
    node.gate.confirm();
    node.raft.runtime_config().elect(true);
    Marker::Copy.clear(node.config.directory.path())
}

/// Completes when this node becomes the Raft leader.
async fn elected(node: &Inner) {
    let mut server = node.raft.server_metrics();
    while server.borrow_watched().current_leader != Some(node.me) {
        if server.changed().await.is_err() {
            pending::<()>().await;
        }
    }
}

fn list(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
