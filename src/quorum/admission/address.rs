//! Decides whether a restarted process may use its node identity at its address, from what its peers report about their
//! metadata logs (a *survey*).
//!
//! A node at an address that the quorum does not list has either moved, or runs on a copy of another process's data
//! directory. It has moved only if the process at the old address is gone and, if the cluster still runs, the node's
//! log has everything that the old process stored.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::View;
use super::survey::Found;
use super::voting::GRACE;
use crate::membership::members::GONE_AFTER;
use crate::types::gather::Gather;
use crate::types::{HostPort, RaftNodeId};

/// If a peer gets a message from another process with this node's id this long after this process started, that process
/// is alive: the message was not merely in flight.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(2);

const ADVICE: &str = "to make the copy an independent cluster, stop it and run `kontiki cluster clone`; \
    if the original node is gone for good, stop this one and run `kontiki quorum reset` on its data directory";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    Admitted,
    Waits(String),
    /// This data directory is a copy of a node that is still running. The verdict is final for this process.
    Copy(String),
}

impl Verdict {
    pub(super) fn copy_of_holder(view: &View<'_>, address: &HostPort) -> Self {
        Self::Copy(format!(
            "this data directory is a copy: node {} is running at {address}; {ADVICE}",
            view.node_id
        ))
    }
}

#[derive(Debug)]
pub(super) struct AddressCheck {
    started: Instant,
    /// True if the data directory was found to be a copy, in this process or at an earlier start.
    pub(super) is_known_copy: bool,
    /// True once this node's use of its identity at its address was approved on the answers of the quorum's leader or
    /// of a majority of the voters.
    pub(super) is_vetted: bool,
    silent_since: Option<Instant>,
    /// When a majority of the voters of a running cluster first answered this node. It starts the grace period in which
    /// the process at this node's old address may restart.
    cluster_seen: Option<Instant>,
}

impl AddressCheck {
    pub(super) fn new(is_known_copy: bool, now: Instant) -> Self {
        Self {
            started: now,
            is_known_copy,
            is_vetted: false,
            silent_since: None,
            cluster_seen: None,
        }
    }

    pub(super) fn decide(&mut self, view: &View<'_>, now: Instant) -> Verdict {
        let Some(listed) = view.former_address() else {
            self.is_vetted |= view.has_majority() || view.leader().is_some();
            return Verdict::Admitted;
        };
        let silences = view.peers().filter_map(|peer| peer.report.rival_silence_ms);
        let rival_silence = silences.min().map(Duration::from_millis);
        let uptime = view.asked_at.saturating_duration_since(self.started);
        if matches!(view.round.get(listed), Some(Found::Rival))
            || rival_silence.is_some_and(|silence| silence + IN_FLIGHT_MAX < uptime)
        {
            self.is_known_copy = true;
            return Verdict::copy_of_holder(view, listed);
        }
        if self.is_vetted {
            return Verdict::Admitted;
        }
        let reason = match rival_silence {
            Some(_) => Some("its previous process still sends heartbeats".to_owned()),
            None => self.find_obstacle(view, listed, now),
        };
        self.is_vetted = reason.is_none();
        reason.map_or(Verdict::Admitted, |reason| {
            let View { node_id, address, .. } = view;
            Verdict::Waits(format!(
                "node {node_id} cannot move from {listed} to {address}: {reason}"
            ))
        })
    }

    fn find_obstacle(
        &mut self,
        view: &View<'_>,
        listed: &HostPort,
        now: Instant,
    ) -> Option<String> {
        let cluster_runs = view.cluster_runs();
        // Without a running member to ask, any silent voter may be the original cluster.
        let voters = view.seats().values().filter(|seat| seat.is_voter && !cluster_runs);
        let mut watched: BTreeSet<_> = voters.map(|seat| &seat.peer).chain([listed]).gather();
        watched.remove(view.address);
        let is_silent = |at: &&HostPort| matches!(view.round.get(*at), None | Some(Found::Silent));
        let silent = watched.into_iter().find(is_silent);
        self.silent_since = silent.map(|_| self.silent_since.unwrap_or(now));

        self.is_known_copy |= cluster_runs && view.lost_entry().is_some();
        if cluster_runs && self.is_known_copy {
            return Some(format!(
                "this data directory is a copy, and the original ran after it was made; {ADVICE}"
            ));
        }
        let seeds = || view.seeds.iter().filter(|(node_id, _)| **node_id != view.node_id);
        let seed_reports = || {
            seeds().filter_map(|(_, address)| match view.round.get(address) {
                Some(Found::Peer(peer)) => Some(&peer.report),
                _ => None,
            })
        };
        if seed_reports().any(|report| report.is_copy) {
            return Some(format!("--peers names a copy of a running cluster; {ADVICE}"));
        }
        if cluster_runs && seeds().next().is_some() && seed_reports().all(|it| it.is_moving) {
            return Some(
                "its cluster is running at addresses that --peers does not name, so this may be a copy; \
                 to move the node, list the current addresses of the others in --peers; \
                 to make the copy an independent cluster, stop it and run `kontiki cluster clone`"
                    .to_owned(),
            );
        }
        if !view.has_majority() && view.leader().is_none() {
            return Some("a majority of the voters does not answer; check --peers".to_owned());
        }
        if cluster_runs && now - *self.cluster_seen.get_or_insert(now) < GRACE {
            return Some(format!("waiting {GRACE:?} in case it restarts at the old address"));
        }
        let silent =
            silent.filter(|_| self.silent_since.is_some_and(|at| now - at < GONE_AFTER))?;
        Some(format!("{silent} neither answers nor refuses; waiting up to {GONE_AFTER:?} for it"))
    }
}

/// Returns the old and new address of each quorum member if the whole cluster is restarting at new addresses. `--peers`
/// then also gives the addresses of members that have not started yet. The old addresses must not be used again: the
/// original cluster may come back there.
pub(super) fn relocations(view: &View<'_>) -> BTreeMap<RaftNodeId, (HostPort, HostPort)> {
    if view.former_address().is_none() || view.cluster_runs() {
        return BTreeMap::new();
    }
    let moves = view.seats().iter().filter_map(|(disk, seat)| {
        let new = if *disk == view.disk { view.address } else { view.seeds.get(&seat.node_id)? };
        (*new != seat.peer).then(|| (*disk, (seat.peer.clone(), new.clone())))
    });
    moves.gather()
}
