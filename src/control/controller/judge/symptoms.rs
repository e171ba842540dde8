//! Derives failure symptoms from the current reports of all nodes, and attributes them to the node that the failures
//! have in common.

use std::collections::BTreeMap;
use std::time::Duration;

use super::report::{BrokerOutcomes, BrokerWork, Finding, Stall, StreamFailure};
use crate::controller::heartbeat::DISK_STALL_MAX_MS;
use crate::metadata::demotion::Symptom;
use crate::types::NodeId;
use crate::types::gather::Gather;
use crate::types::probes::regressed;
use crate::types::text::nodes;

const SLOW_SYNC: Duration = Duration::from_millis(200);
/// A disk is an outlier if it is at least this many times slower than the others.
const OUTLIER_FACTOR: u32 = 4;
/// A node keeps stalling if it had this many stalls within [`STALL_WINDOW`], and the last one is recent.
const STALLS_MIN: usize = 3;
const STALL_WINDOW: Duration = Duration::from_secs(30);
const STALL_RECENT: Duration = Duration::from_secs(7);

/// What the active controller's own connections show of another node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Contact {
    /// The time since the node last called the controller.
    pub since_call: Duration,
    /// The time since the node last answered a Raft message from the controller.
    pub since_answer: Duration,
}

#[derive(Debug)]
pub(super) struct View<'a> {
    pub(super) contact: Contact,
    /// True if the node's last report is recent.
    pub(super) reports: bool,
    /// True if the node's requests reach a quorum voter other than the active controller.
    pub(super) calls_others: bool,
    /// How long the node's metadata has been behind without any progress.
    pub(super) stuck_for: Duration,
    pub(super) stalls: Vec<Stall>,
    /// The broker's report on its replica streams, disks and tiered storage bucket. `None` unless the node is an
    /// unfenced broker that has reported recently.
    pub(super) work: Option<&'a BrokerWork>,
    pub(super) outcomes: Option<&'a BrokerOutcomes>,
}

#[derive(Debug)]
pub(super) struct Views<'a> {
    pub(super) controller: NodeId,
    pub(super) session: Duration,
    pub(super) nodes: BTreeMap<NodeId, View<'a>>,
}

pub(super) fn finding(
    node: NodeId,
    symptom: Symptom,
    peers: Vec<NodeId>,
    is_blamed: bool,
    what: &str,
) -> Finding {
    Finding {
        node,
        symptom,
        peers,
        is_blamed,
        is_demoted: false,
        cause: format!("node {node} {what}"),
    }
}

impl Views<'_> {
    /// The current symptoms of all nodes, sorted by node, with causes before their effects.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let all = [
            self.of_calls(),
            self.of_streams(),
            self.of_metadata(),
            self.of_disks(),
            self.of_space(),
            self.of_stalls(),
        ];
        let keyed = all.into_iter().flatten().map(|it| ((it.node, it.symptom), it));
        keyed.gather::<BTreeMap<_, _>>().into_values().collect()
    }

    fn those(&self, holds: impl Fn(&View<'_>) -> bool) -> Vec<NodeId> {
        let others = self.nodes.iter().filter(|(node, _)| **node != self.controller);
        others.filter(|(_, view)| holds(view)).map(|(node, _)| *node).collect()
    }

    pub(super) fn brokers(&self) -> impl Iterator<Item = (NodeId, &BrokerWork)> {
        self.nodes.iter().filter_map(|(node, view)| Some((*node, view.work?)))
    }

    pub(super) fn outcomes(&self) -> impl Iterator<Item = (NodeId, &BrokerOutcomes)> {
        let brokers = self.nodes.iter().filter(|(_, view)| view.work.is_some());
        brokers.filter_map(|(node, view)| Some((*node, view.outcomes?)))
    }

    /// The failing replica streams, as (follower, leader, failure).
    pub(super) fn failing_streams(&self) -> impl Iterator<Item = (NodeId, NodeId, &StreamFailure)> {
        self.brokers().filter(|_| !regressed!(IgnoreFailingStreams)).flat_map(|(follower, work)| {
            work.failing_streams.iter().map(move |(leader, failure)| (follower, *leader, failure))
        })
    }

    /// The nodes that are running, but whose calls have not reached the controller for `length`.
    fn mute_for(&self, length: Duration) -> Vec<NodeId> {
        self.those(|View { contact, calls_others, .. }| {
            (*calls_others || contact.since_answer < self.session.min(contact.since_call))
                && contact.since_call > length
        })
    }

    /// The nodes that cannot call the controller, if the controller is at fault; otherwise empty. It is at fault if
    /// they are most of the nodes, or if two of them can call other voters.
    pub(super) fn unheard(&self) -> Vec<NodeId> {
        let mute = self.mute_for(self.session / 2);
        let calling = self.those(|view| view.contact.since_call <= self.session / 2).len();
        let witnessed = mute.iter().filter(|it| self.nodes[it].calls_others).count();
        let is_at_fault = witnessed >= 2 || mute.len() > calling.max(1);
        if is_at_fault && !regressed!(KeepUnreachableController) { mute } else { Vec::new() }
    }

    fn of_calls(&self) -> Vec<Finding> {
        let (controller, unheard) = (self.controller, self.unheard());
        if !unheard.is_empty() {
            let what = format!(
                "is the active controller, but nodes {} cannot connect to it",
                nodes(&unheard)
            );
            return vec![finding(controller, Symptom::Unreachable, unheard, true, &what)];
        }
        let what = format!("runs, but cannot connect to the active controller, node {controller}");
        let is_callable = !self.those(|view| view.contact.since_call < self.session).is_empty();
        let describe = |node| {
            let is_blamed = is_callable && !self.nodes[&node].calls_others;
            let symptom = if is_blamed { Symptom::CannotConnect } else { Symptom::BrokenLink };
            finding(node, symptom, vec![controller], is_blamed, &what)
        };
        self.mute_for(2 * self.session).into_iter().map(describe).collect()
    }

    fn of_streams(&self) -> Vec<Finding> {
        // A leader that is silent, or whose disk hangs, has another finding or is fenced.
        let serves =
            |node| self.brokers().any(|(it, work)| it == node && work.disk_stall < self.session);
        let failing: Vec<_> =
            self.failing_streams().filter(|(_, leader, _)| serves(*leader)).collect();
        let mut found = Vec::new();
        for (node, _) in self.brokers() {
            let (followers, inbound): (Vec<_>, Vec<_>) =
                failing.iter().filter(|it| it.1 == node).map(|it| (it.0, &it.2.error)).unzip();
            let (leaders, outbound): (Vec<_>, Vec<_>) =
                failing.iter().filter(|it| it.0 == node).map(|it| (it.1, &it.2.error)).unzip();
            let is_common = followers.len() + leaders.len() == failing.len();
            if is_common && followers.len() >= 2 {
                let what = format!(
                    "runs, but nodes {} cannot replicate from it: {}",
                    nodes(&followers),
                    inbound[0]
                );
                found.push(finding(node, Symptom::Unreachable, followers, true, &what));
            }
            let Some(error) = outbound.first() else { continue };
            let noun = if leaders.len() == 1 { "node" } else { "nodes" };
            let what = format!("cannot replicate from {noun} {}: {error}", nodes(&leaders));
            let is_blamed = is_common && leaders.len() >= 2;
            let symptom = if is_blamed { Symptom::CannotConnect } else { Symptom::BrokenLink };
            found.push(finding(node, symptom, leaders, is_blamed, &what));
        }
        if found.iter().any(|it| it.is_blamed) {
            found.retain(|it| it.is_blamed);
        }
        found
    }

    fn of_metadata(&self) -> Vec<Finding> {
        let (controller, session) = (self.controller, self.session);
        let is_cut = |view: &View<'_>| view.contact.since_answer > 2 * session;
        let stale = self.those(|view| {
            view.reports
                && (is_cut(view) || view.stuck_for > 3 * session)
                && !regressed!(IgnoreStaleMetadata)
        });
        let is_blamed = 2 * stale.len() < self.nodes.len();
        let describe = |node| {
            let what = match is_cut(&self.nodes[&node]) {
                true => format!(
                    "runs, but gets no metadata: the active controller, node {controller}, cannot reach it"
                ),
                false => "runs, but its metadata is behind and does not advance".to_owned(),
            };
            finding(node, Symptom::NoMetadata, vec![controller], is_blamed, &what)
        };
        stale.into_iter().map(describe).collect()
    }

    fn of_disks(&self) -> Vec<Finding> {
        let delay = |work: &BrokerWork| {
            work.sync_time.as_ref().map_or(work.disk_stall, |it| it.0.max(work.disk_stall))
        };
        let mut found = Vec::new();
        for (node, work) in self.brokers() {
            let others = || self.brokers().filter(move |it| it.0 != node).map(|it| it.1);
            if let Some((time, dir)) = work
                .sync_time
                .as_ref()
                .filter(|it| it.0 >= SLOW_SYNC && !regressed!(IgnoreSlowDisk))
            {
                // An idle disk says nothing about how fast it would be.
                let busy = || others().filter(|it| it.sync_time.is_some());
                let faster = busy().filter(|it| OUTLIER_FACTOR * delay(it) <= *time).count();
                let what = format!(
                    "has a slow disk: writes or syncs in {dir} take {} ms",
                    time.as_millis()
                );
                found.push(finding(
                    node,
                    Symptom::SlowDisk,
                    Vec::new(),
                    2 * faster > busy().count(),
                    &what,
                ));
            }
            if work.disk_stall >= Duration::from_millis(DISK_STALL_MAX_MS.into()) {
                let is_blamed = others().any(|it| OUTLIER_FACTOR * delay(it) <= work.disk_stall);
                let what = format!(
                    "has a stalled disk: no I/O has completed for {} s",
                    work.disk_stall.as_secs()
                );
                found.push(finding(node, Symptom::StalledDisk, Vec::new(), is_blamed, &what));
            }
        }
        found
    }

    fn of_space(&self) -> Vec<Finding> {
        // If no broker has room, their own conditions say all.
        if self.outcomes().all(|(_, it)| !it.full_directories.is_empty()) {
            return Vec::new();
        }
        let describe = |(node, outcomes): (NodeId, &BrokerOutcomes)| {
            let what = format!("is out of disk space in {}", outcomes.full_directories.join(", "));
            let symptom = if outcomes.refuses_replication {
                Symptom::ExhaustedDisk
            } else {
                Symptom::FullDisk
            };
            finding(node, symptom, Vec::new(), true, &what)
        };
        self.outcomes().filter(|(_, it)| !it.full_directories.is_empty()).map(describe).collect()
    }

    fn of_stalls(&self) -> Vec<Finding> {
        let count = |view: &View<'_>| view.stalls.iter().filter(|it| it.age < STALL_WINDOW).count();
        let mut found = Vec::new();
        for (node, view) in self.nodes.iter().filter(|(_, view)| count(view) >= STALLS_MIN) {
            let Some(last) = view.stalls.last().filter(|it| it.age < STALL_RECENT) else {
                continue;
            };
            let is_blamed = self
                .nodes
                .iter()
                .all(|(other, it)| other == node || count(it) + STALLS_MIN <= count(view));
            let what = format!(
                "keeps stalling: its process paused {} times in {} s, last for about {} ms",
                count(view),
                STALL_WINDOW.as_secs(),
                last.length.as_millis()
            );
            found.push(finding(*node, Symptom::Stalls, Vec::new(), is_blamed, &what));
        }
        found
    }

    /// How long to wait for a silent node before treating it as failed. Zero unless nodes have recently had at least
    /// two short stalls (process pauses), after which a silence is most likely another stall.
    pub(super) fn patience(&self) -> Duration {
        let stalls = self
            .nodes
            .values()
            .flat_map(|view| &view.stalls)
            .filter(|it| it.age < 2 * STALL_WINDOW);
        let short: Vec<_> =
            stalls.map(|it| it.length).filter(|it| *it <= self.session * 5 / 2).collect();
        let longest = short.iter().max().filter(|_| short.len() >= 2);
        longest.map_or(Duration::ZERO, |longest| *longest + self.session / 2)
    }
}
