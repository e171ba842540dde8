//! The active controller's detector of partial failures: nodes that run but cannot do all their work. It evaluates the
//! work reports that nodes send periodically (`docs/partial-failures.md`). A broker at fault is *demoted*: it leads
//! only the partitions that no other broker can lead.
//!
//! ```text
//! reports, contacts -> symptoms -> those that last -> one demotion -> other leaders and ISRs
//! ```
//! Time limits are multiples of the broker session timeout, which reflects how slow the network may be.

mod buckets;
mod clocks;
#[cfg(test)]
mod judge_test;
mod partitions;
mod report;
mod routes;
mod ruling;
mod symptoms;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::clocks::{Clocks, Electorate};
use self::partitions::Attempts;
pub use self::report::{
    BrokerOutcomes, BrokerWork, BucketChecks, ClockVerdict, Finding, ListFindings, Permit, Stall,
    Standing, StreamFailure, WorkReport,
};
use self::routes::Obstacles;
pub use self::ruling::{Reroute, Ruling};
pub use self::symptoms::Contact;
use self::symptoms::{View, Views};
use crate::metadata::MetadataImage;
use crate::metadata::demotion::{Demotion, Symptom};
use crate::types::gather::Gather;
use crate::types::{MetadataIndex, NodeId, TimestampMs, TopicIdPartition};

/// How long a disk must be slow before its broker is considered at fault. This is longer than a sync stays in a
/// broker's latency statistics, so that a single slow sync demotes no broker.
const SLOW_DISK_LASTS: Duration = Duration::from_secs(6);
/// If a broker is demoted again this soon after its last demotion ended, the time that it must work without failure to
/// be restored doubles, at most [`RELAPSES_MAX`] times.
const RELAPSE_WITHIN: Duration = Duration::from_secs(30);
const RELAPSES_MAX: u32 = 3;

/// The in-memory failure detection state for one term of the active controller. All times are measured from one origin
/// of the caller's choice.
#[derive(Debug)]
pub struct Judge {
    controller: NodeId,
    session: Duration,
    reports: BTreeMap<NodeId, Received>,
    /// For each current symptom of a node: when it appeared, and since when the node is considered at fault for it.
    since: BTreeMap<(NodeId, Symptom), (Duration, Option<Duration>)>,
    /// When each node was last considered at fault, or failed to report while it was demoted.
    last_failed: BTreeMap<NodeId, Duration>,
    /// When each broker's last demotion ended, and how often in a row it had by then failed again soon after a
    /// demotion.
    restored: BTreeMap<NodeId, (Duration, u32)>,
    /// The metadata index and the detected failures at the last search for partitions that need another leader or ISR,
    /// if it found none. The search is not repeated until one of the two changes.
    routed: Option<(MetadataIndex, Obstacles)>,
    findings: Vec<Finding>,
    clocks: Clocks,
    attempts: Attempts,
}

#[derive(Debug)]
struct Received {
    at: Duration,
    report: WorkReport,
    /// When the reporting node's copy of the cluster metadata was last up to date, or last advanced. Used to detect a
    /// node that has stopped receiving metadata.
    advanced_at: Duration,
}

/// The actions that the active controller must take after one evaluation of the nodes' health reports.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    pub ruling: Option<Ruling>,
    /// True if this node should hand the active controller role over to another voter.
    pub hands_over: bool,
    /// The nodes that must not be fenced although the controller does not hear from them, because the fault is on the
    /// controller's side.
    pub unheard: Vec<NodeId>,
    /// The minimum time to wait for a silent node before fencing it; see [`Standing::patience`].
    pub patience: Duration,
}

impl Judge {
    pub fn new(controller: NodeId, session: Duration) -> Self {
        let (reports, since, last_failed, restored, routed, findings, clocks, attempts) =
            Default::default();
        Self {
            controller,
            session,
            reports,
            since,
            last_failed,
            restored,
            routed,
            findings,
            clocks,
            attempts,
        }
    }

    /// As [`Judge::new`], for a controller that takes over. It names the demoted brokers before its first evaluation,
    /// so that no other node passes for safe to stop meanwhile.
    pub fn taking_over(controller: NodeId, session: Duration, image: &MetadataImage) -> Self {
        let mut judge = Self::new(controller, session);
        judge.add_probations(image, &image.demotions());
        judge
    }

    /// Records a node's health report. Returns whether the node may delete expired data. That answer is valid only if
    /// the caller knows that it is still the active controller.
    pub fn on_report(
        &mut self,
        image: &MetadataImage,
        node: NodeId,
        report: WorkReport,
        now: Duration,
    ) -> Permit {
        let is_stuck = |last: &&Received| {
            report.applied_index < image.index
                && report.applied_index == last.report.applied_index
                && now < last.at + 2 * self.session
        };
        let advanced_at =
            self.reports.get(&node).filter(is_stuck).map_or(now, |last| last.advanced_at);
        self.clocks.on_report(node, report.wall_ms, now);
        self.reports.insert(node, Received { at: now, report, advanced_at });
        let is_named =
            |it: &Finding| (it.node, it.symptom) == (node, Symptom::ClockSkew) && it.is_blamed;
        let clock = if self.clocks.agrees(node) {
            ClockVerdict::Agrees
        } else if self.findings.iter().any(is_named) {
            ClockVerdict::Wrong
        } else {
            ClockVerdict::Unsettled
        };
        Permit {
            metadata_index: image.index,
            agreed_time_ms: self.clocks.agreed_ms(now),
            latest_time_ms: self.clocks.latest_ms(now),
            clock,
        }
    }

    /// The wall clock time that most nodes agree on, if they do.
    pub fn agreed_ms(&self, now: Duration) -> Option<TimestampMs> {
        self.clocks.agreed_ms(now)
    }

    /// Returns true if the node's last health report covers its broker, and so the state of its disks.
    pub fn watches(&self, node: NodeId) -> bool {
        self.reports.get(&node).is_some_and(|it| it.report.broker.is_some())
    }

    /// The problems found by the last evaluation of the reports: the symptoms that have persisted, and the demotions.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Returns true if the node is not considered at fault, has not failed within the last `length`, and is at neither
    /// end of a broken connection between two nodes.
    pub fn trusts(&self, node: NodeId, length: Duration, now: Duration) -> bool {
        let concerns = |it: &Finding| match it.symptom {
            Symptom::BrokenLink => it.node == node || it.peers.contains(&node),
            _ => it.node == node && it.is_blamed,
        };
        self.last_failed.get(&node).is_none_or(|at| now >= *at + length)
            && !self.findings.iter().any(concerns)
    }

    /// The partitions that `node` still leads, if it has stopped receiving metadata and so cannot know; otherwise
    /// `None`. See [`Standing::still_led`].
    pub fn still_led(
        &self,
        image: &MetadataImage,
        node: NodeId,
    ) -> Option<BTreeSet<TopicIdPartition>> {
        let is_stale =
            self.findings.iter().any(|it| (it.node, it.symptom) == (node, Symptom::NoMetadata));
        let is_behind = self.reports.get(&node).is_some_and(|it| it.advanced_at < it.at);
        // Before its partitions have moved, the list would be long.
        (is_stale && is_behind && (self.routed.is_some() || !image.demotes())).then(|| {
            image.all_with_min_isr().filter(|it| it.1.leader == node).map(|it| it.0).gather()
        })
    }

    /// Evaluates the latest reports, and decides what the active controller must do. `contacts` must have every member
    /// of the quorum. A metadata change is requested again until `image` contains it.
    pub fn judge(
        &mut self,
        image: &MetadataImage,
        contacts: &BTreeMap<NodeId, Contact>,
        now: Duration,
    ) -> Verdict {
        self.reports.retain(|node, _| contacts.contains_key(node));
        let of_clocks = self.compare_clocks(image, contacts, now);
        let (demotions, views) = (image.demotions(), self.views(image, contacts, now));
        let (mut present, unheard, patience) =
            (views.findings(), views.unheard(), views.patience());
        present.extend(of_clocks);
        present.sort_by_key(|it| it.node);
        // A disk is still slow when the others have become idle, or slow too.
        for finding in &mut present {
            finding.is_blamed |=
                demotions.get(&finding.node).is_some_and(|it| it.symptom == finding.symptom);
        }
        let working: BTreeSet<NodeId> = views.brokers().map(|it| it.0).gather();
        let is_stale = |node: &NodeId| {
            present.iter().any(|it| (it.node, it.symptom) == (*node, Symptom::NoMetadata))
        };
        // A disk that was demoted as slow may hang later.
        let worst = |node: NodeId, symptom| {
            let hangs =
                present.iter().any(|it| (it.node, it.symptom) == (node, Symptom::StalledDisk));
            if hangs { Symptom::StalledDisk } else { symptom }
        };
        let mut obstacles = Obstacles {
            demoted: demotions.iter().map(|(node, it)| (*node, worst(*node, it.symptom))).gather(),
            informed: working.iter().copied().filter(|it| !is_stale(it)).gather(),
            streams: views
                .failing_streams()
                .map(|(follower, leader, it)| ((follower, leader), it.length >= 4 * self.session))
                .gather(),
            failing: BTreeSet::new(),
            without_room: views
                .outcomes()
                .filter(|(_, it)| it.are_all_full)
                .map(|it| it.0)
                .gather(),
            unfit_for_tiers: image.unfit_for_tiers(),
            with_bucket: views.with_bucket(),
        };
        let (of_buckets, of_replicas) =
            (views.bucket_ruling(image), views.incomplete_ruling(image));
        let failing = views.failing_partitions();
        obstacles.failing = self.attempts.update(&failing, now);
        for node in demotions.keys() {
            let is_failing = !working.contains(node)
                || present.iter().any(|it| it.node == *node && it.is_blamed);
            if is_failing || !self.last_failed.contains_key(node) {
                self.last_failed.insert(*node, now);
            }
        }
        self.last_failed.extend(failing.iter().map(|(_, node)| (*node, now)));
        self.keep_lasting(present, &demotions, now);
        let is_at_fault = self.findings.iter().any(|it| it.node == self.controller && it.is_blamed);
        let mut ruling = of_replicas.or_else(|| self.restoration(image, &demotions, now));
        if image.demotes() {
            ruling = ruling
                .or_else(|| self.demotion(image, &demotions, &working, now))
                .or_else(|| self.reroute(image, obstacles));
        }
        let ruling = ruling.or(of_buckets);
        self.add_probations(image, &demotions);
        // The successor would have to find the symptom again, so the demotion comes first.
        let hands_over =
            is_at_fault && image.demotes() && !matches!(ruling, Some(Ruling::Demote(..)));
        Verdict { ruling, hands_over, unheard, patience }
    }

    fn compare_clocks(
        &mut self,
        image: &MetadataImage,
        contacts: &BTreeMap<NodeId, Contact>,
        now: Duration,
    ) -> Vec<Finding> {
        let recent = self.reports.iter().filter(|(_, it)| now < it.at + self.session);
        self.clocks.compare(&Electorate {
            reporting: recent.map(|it| *it.0).gather(),
            unfenced: image.brokers.iter().filter(|(_, it)| !it.fenced).map(|it| *it.0).gather(),
            members: contacts.keys().copied().gather(),
        })
    }

    fn views(
        &self,
        image: &MetadataImage,
        contacts: &BTreeMap<NodeId, Contact>,
        now: Duration,
    ) -> Views<'_> {
        let witnesses = self.reports.values().filter(|it| now < it.at + self.session);
        let callers: BTreeSet<NodeId> =
            witnesses.flat_map(|it| &it.report.callers).copied().gather();
        let view = |(node, contact): (&NodeId, &Contact)| {
            let last = self.reports.get(node);
            let recent = last.filter(|it| now < it.at + self.session);
            let epoch = image.broker(*node).filter(|it| !it.fenced).map(|it| it.broker_epoch);
            let stalls = last.iter().flat_map(|last| {
                last.report
                    .stalls
                    .iter()
                    .map(|it| Stall { age: it.age + now.saturating_sub(last.at), ..*it })
            });
            let view = View {
                contact: *contact,
                reports: recent.is_some(),
                calls_others: callers.contains(node),
                stuck_for: recent.map_or(Duration::ZERO, |it| it.at.saturating_sub(it.advanced_at)),
                stalls: stalls.collect(),
                work: recent
                    .and_then(|it| it.report.broker.as_ref())
                    .filter(|it| Some(it.broker_epoch) == epoch),
                outcomes: recent.map(|it| &it.report.outcomes),
            };
            (*node, view)
        };
        Views {
            controller: self.controller,
            session: self.session,
            nodes: contacts.iter().map(view).gather(),
        }
    }

    fn keep_lasting(
        &mut self,
        present: Vec<Finding>,
        demotions: &BTreeMap<NodeId, Demotion>,
        now: Duration,
    ) {
        let before = std::mem::take(&mut self.since);
        self.findings.clear();
        for mut finding in present {
            let key = (finding.node, finding.symptom);
            let (since, blamed_since) = before.get(&key).copied().unwrap_or((now, None));
            let blamed_since = finding.is_blamed.then(|| blamed_since.unwrap_or(now));
            self.since.insert(key, (since, blamed_since));
            let demotion = demotions.get(&finding.node);
            let length = match finding.symptom {
                symptom if demotion.is_some_and(|it| it.symptom == symptom) => Duration::ZERO,
                Symptom::StalledDisk => Duration::ZERO,
                Symptom::SlowDisk => SLOW_DISK_LASTS,
                _ => self.session,
            };
            finding.is_blamed = blamed_since.is_some_and(|since| now >= since + length);
            finding.is_demoted = demotion.is_some();
            if finding.is_blamed {
                self.last_failed.insert(finding.node, now);
            }
            if now >= since + length {
                self.findings.push(finding);
            }
        }
    }

    /// How long a demoted broker must work before it is restored.
    fn probation(&self, demotion: &Demotion) -> Duration {
        self.session * (3 << demotion.relapses.min(RELAPSES_MAX))
    }

    fn add_probations(&mut self, image: &MetadataImage, demotions: &BTreeMap<NodeId, Demotion>) {
        for (&node, demotion) in demotions.iter().filter(|(node, _)| image.is_active(**node)) {
            if !self.findings.iter().any(|it| it.node == node && it.is_blamed) {
                let (symptom, seconds) = (demotion.symptom, self.probation(demotion).as_secs_f64());
                let cause = format!(
                    "node {node} must work for {seconds:.0} s to be restored; earlier, {}",
                    demotion.cause
                );
                self.findings.push(Finding {
                    node,
                    symptom,
                    peers: Vec::new(),
                    is_blamed: true,
                    is_demoted: true,
                    cause,
                });
            }
        }
    }

    fn restoration(
        &mut self,
        image: &MetadataImage,
        demotions: &BTreeMap<NodeId, Demotion>,
        now: Duration,
    ) -> Option<Ruling> {
        let (node, demotion) = image.rows::<Demotion>().iter().find(|(node, it)| {
            !image.demotes()
                || !demotions.contains_key(node)
                || now >= self.last_failed[node] + self.probation(it)
        })?;
        self.restored.insert(node, (now, demotion.relapses));
        Some(Ruling::Restore(node))
    }

    fn demotion(
        &self,
        image: &MetadataImage,
        demotions: &BTreeMap<NodeId, Demotion>,
        working: &BTreeSet<NodeId>,
        now: Duration,
    ) -> Option<Ruling> {
        // With a single broker at work, no other could take over.
        // A full disk or a wrong clock explains no other node's symptom, and can last for days.
        let may_mislead =
            |it: &Demotion| !it.symptom.is_certain() || it.symptom == Symptom::StalledDisk;
        let is_first = working.len() > 1
            && !demotions.iter().any(|(node, it)| image.is_active(*node) && may_mislead(it));
        let is_due = |it: &&Finding| match demotions.get(&it.node) {
            // A broker that only has a wrong clock still stands in for others.
            Some(old) if old.symptom == Symptom::ClockSkew => it.symptom != Symptom::ClockSkew,
            Some(old) => it.symptom.delays_writes() && !old.symptom.delays_writes(),
            None => is_first || it.symptom.is_certain(),
        };
        let found = self
            .findings
            .iter()
            .filter(|it| it.is_blamed && working.contains(&it.node))
            .find(is_due)?;
        let relapse = self.restored.get(&found.node).filter(|(at, _)| now < *at + RELAPSE_WITHIN);
        let demotion = Demotion {
            broker_epoch: image.broker(found.node)?.broker_epoch,
            symptom: found.symptom,
            cause: found.cause.clone(),
            relapses: relapse.map_or(0, |(_, relapses)| relapses.saturating_add(1)),
        };
        Some(Ruling::Demote(found.node, demotion))
    }

    fn reroute(&mut self, image: &MetadataImage, obstacles: Obstacles) -> Option<Ruling> {
        let basis = (image.batch_index, obstacles);
        if self.routed.as_ref() == Some(&basis) {
            return None;
        }
        let reroutes = basis.1.reroutes(image);
        self.routed = reroutes.is_empty().then_some(basis);
        (!reroutes.is_empty()).then_some(Ruling::Reroute(reroutes))
    }
}
