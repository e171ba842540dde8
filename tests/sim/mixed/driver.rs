//! Runs the mixed workload in rounds. A round executes random operations and faults (steps), heals all faults, and then
//! checks the cluster.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::broker::Broker;
use kontiki_control::metadata::protection::Scope;
use kontiki_control::metadata::{InternalTopic, MetadataDelta, MetadataImage};
use kontiki_protocol::types::ConfigResource;
use kontiki_protocol::types::tasks::sleep;
use kontiki_verify::model::{
    Anomaly, Facts, FaultKind, Finding, Generator, Limiter, Model, Op, Outcome, Partition,
    PartitionFacts, Producer, Registrar, Setup, Step, Write,
};

use super::access::Teams;
use super::link::Link;
use super::operator::alter_configs;
use super::producers::Producers;
use super::requests::{Failed, retry};
use super::tier::{Tiering, find_step_back};
use super::{Part, elapsed, note};
use crate::nemesis::pick;
use crate::world::Cluster;

const ROUNDS: usize = 2;
/// The number of steps per round. A burst of short-lived producers counts as one step.
const STEPS: usize = 70;
/// The virtual time within which a cluster without faults must complete a request.
pub(super) const HEALED_WITHIN: Duration = Duration::from_secs(30);
/// The longest time that a [`Step::Settle`] waits for the simulated cluster to become stable.
const SETTLE_MAX: Duration = Duration::from_secs(4);
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(100);

pub(super) struct Driver<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) setup: &'a Setup,
    pub(super) model: &'a mut Model,
    pub(super) producers: Producers,
    pub(super) findings: Vec<Finding>,
    pub(super) facts: Facts,
    pub(super) tails: Vec<super::tails::Tail>,
    pub(super) tiering: Option<Tiering>,
    pub(super) registrar: Option<Registrar>,
    /// The active controller's metadata image when the driver last looked at the cluster. `facts` is derived from it.
    pub(super) image: Arc<MetadataImage>,
    /// The newest image seen so far. Unlike `image`, it does not go back when a deposed controller is asked.
    pub(super) newest: Arc<MetadataImage>,
    /// The protections that an unanswered request may still remove.
    pub(super) late_unprotects: BTreeSet<Scope>,
    pub(super) limiter: Option<Limiter>,
    pub(super) teams: Option<Teams>,
}

impl<'a> Driver<'a> {
    pub(super) fn new(
        cluster: &'a Cluster,
        setup: &'a Setup,
        model: &'a mut Model,
        tiering: Option<Tiering>,
        has_teams: bool,
    ) -> Self {
        Self {
            cluster,
            setup,
            model,
            producers: Producers::default(),
            findings: Vec::new(),
            facts: Facts::default(),
            tails: Vec::new(),
            tiering,
            registrar: None,
            image: Arc::default(),
            newest: Arc::default(),
            late_unprotects: BTreeSet::new(),
            limiter: has_teams.then(|| Limiter::new(setup.seed)),
            teams: has_teams.then(Teams::default),
        }
    }

    /// Runs the workload's rounds of operations and faults, and returns the violations found. Stops after the first
    /// round that has any.
    pub(super) async fn run(
        mut self,
        only: Option<Part>,
        has_link: bool,
        has_registry: bool,
    ) -> Vec<Finding> {
        let mut generator = Generator::new(self.setup);
        self.form().await;
        let (cluster, turn) = (self.cluster, self.setup.seed % 3);
        let outcome = match (only, turn) {
            (Some(Part::Partial), _) | (None, 0) => cluster.judge_partial_fault().await,
            (Some(Part::Stops), _) | (None, 1) => cluster.judge_maintenance().await,
            (Some(Part::Slips), _) => cluster.judge_slips().await,
            _ => Ok(()),
        };
        if let Err(text) = outcome {
            self.report(Anomaly::Unavailable, None, text);
        }
        if self.has_failed() || matches!(only, Some(Part::Partial | Part::Stops | Part::Slips)) {
            return self.findings;
        }
        let mut link = if has_link { Some(Link::create(&mut self).await) } else { None };
        if has_registry {
            self.open_registry().await;
        }
        for round in 1..=ROUNDS {
            self.disturb(&mut generator, &mut link).await;
            self.wind_down(&mut generator).await;
            self.judge(&mut generator, &mut link, round == ROUNDS).await;
            self.register_schema(Registrar::new_subject).await;
            self.judge_purges().await;
            self.judge_uses().await;
            self.judge_access().await;
            self.judge_bucket().await;
            self.judge_tails();
            if self.has_failed() || self.model.is_rolled_back() {
                break;
            }
        }
        self.findings
    }

    pub(super) fn report(&mut self, anomaly: Anomaly, partition: Option<&Partition>, text: String) {
        self.findings.push(Finding::new(anomaly, partition, text));
    }

    pub(super) fn has_failed(&mut self) -> bool {
        self.findings.append(&mut self.cluster.state.lock().findings);
        self.findings.extend(self.model.take_findings());
        !self.findings.is_empty()
    }

    /// Starts the nodes. In most runs the internal topics are then created, and compacted eagerly.
    async fn form(&mut self) {
        let cluster = self.cluster;
        cluster.links.lock().is_calm = true;
        cluster.node_ids().into_iter().for_each(|node| cluster.start(node));
        let is_ready = |node| cluster.broker(node).is_some_and(|it| it.readiness().is_ok());
        while !cluster.broker_ids().into_iter().all(is_ready) {
            assert!(
                elapsed() < HEALED_WITHIN && !self.has_failed(),
                "no cluster forms: {:?}",
                self.findings
            );
            sleep(LOOK_EVERY).await;
        }
        sleep(LOOK_EVERY).await;
        if pick(&[true, false, false]) {
            return;
        }
        for topic in [InternalTopic::ConsumerOffsets, InternalTopic::TransactionState] {
            let nothing = |_: Arc<Broker>| async { Ok(()) };
            let found = retry(async || cluster.at_coordinator(topic, "any", nothing).await).await;
            found.expect("a healthy cluster has coordinators");
            let configs = [
                ("segment.ms", "200"),
                ("delete.retention.ms", "100"),
                ("min.cleanable.dirty.ratio", "0"),
            ];
            let configs = configs.map(|(key, value)| (key, Some(value.to_owned())));
            let request = alter_configs(ConfigResource::Topic(topic.name().into()), configs);
            cluster.administer(request).await.expect("a healthy cluster takes configs");
        }
    }

    async fn disturb(&mut self, generator: &mut Generator, link: &mut Option<Link>) {
        self.cluster.links.lock().is_calm = false;
        let (mut count, mut was_burst) = (0, false);
        while count < STEPS && !self.has_failed() {
            // Older metadata has left nothing to judge, and the generator nothing to aim at.
            if self.model.is_rolled_back() && self.model.partitions().is_empty() {
                break;
            }
            self.look();
            let step = generator.next(self.model, &self.facts);
            let is_burst =
                matches!(step, Step::Do(Op::Write(Write { producer: Producer::ShortLived, .. })));
            count += usize::from(!(is_burst && was_burst));
            was_burst = is_burst;
            if let (Some(link), Step::Break(fault)) = (link.as_mut(), &step) {
                link.meet(self, fault);
            }
            // In the other seeds, a transaction that hangs must show.
            if self.setup.seed % 7 == 4 {
                self.cluster.abort_hanging_transactions();
            }
            if matches!(step, Step::Heal(_)) {
                self.trim_to_tails(generator).await;
            }
            self.judge_tails();
            self.take(&step).await;
            if let Some(link) = link.as_mut().filter(|_| !is_burst && !generator.is_urgent()) {
                link.act(self).await;
            }
            if !is_burst && !generator.is_urgent() {
                self.change_tiers(&link.as_ref().map(Link::topics).unwrap_or_default()).await;
                self.use_registry().await;
                self.test_validation().await;
                self.change_protections().await;
                self.change_limits().await;
                self.change_access().await;
            }
        }
        self.tiering.iter().for_each(|it| it.bucket.heal());
        self.cluster.calm_down();
    }

    async fn wind_down(&mut self, generator: &mut Generator) {
        for step in generator.wind_down(self.model) {
            self.insist(&step).await;
        }
        self.lift_protections().await;
        self.lift_limits().await;
    }

    /// Repeats a step until it succeeds.
    pub(super) async fn insist(&mut self, step: &Step) {
        let deadline = elapsed() + HEALED_WITHIN;
        while !self.has_failed() && self.take(step).await != Outcome::Ok {
            if elapsed() > deadline {
                self.look();
                let findings = self.model.judge_facts(&self.facts);
                self.findings.extend(findings);
                self.report(Anomaly::Blocked, None, format!("it fails without a fault: {step}"));
            }
            self.end_late_drains().await;
            self.lift_protections().await;
            self.lift_limits().await;
            if elapsed() > deadline - HEALED_WITHIN / 2 {
                self.look();
                self.recover_stranded().await;
                if let Some(before) = step.unblocker() {
                    self.take(&before).await;
                }
            }
            sleep(5 * LOOK_EVERY).await;
        }
    }

    pub(super) async fn end_late_drains(&mut self) {
        for broker in self.model.late_drains() {
            // The metadata tells whether it worked.
            let _ = self.operate(&Op::Undrain(broker)).await;
        }
    }

    pub(super) async fn take(&mut self, step: &Step) -> Outcome {
        self.tell_time();
        self.model.begin(step);
        note(format!("> {step}"));
        let mut outcome = Outcome::Ok;
        match step {
            Step::Do(op) => {
                if let Err(failed) = self.carry_out(op).await {
                    self.model.note(None, failed.code.name());
                    note(format!("< {failed:?}"));
                    outcome = failed.outcome;
                }
            }
            Step::Break(fault) => {
                if self.setup.faults.contains(&FaultKind::Wipe) && pick(&[true, false, false]) {
                    self.cluster
                        .running_brokers()
                        .into_iter()
                        .for_each(|node| self.cluster.copy_logs(node));
                }
                outcome = self.cluster.begin_fault(fault).await;
            }
            Step::Heal(fault) => self.cluster.end_fault(fault).await,
            Step::WaitMs(ms) => sleep(Duration::from_millis(*ms)).await,
            Step::Settle => {
                let deadline = elapsed() + SETTLE_MAX;
                self.look();
                while !(self.facts.is_settled() && self.are_brokers_ready()) && elapsed() < deadline
                {
                    sleep(LOOK_EVERY).await;
                    self.look();
                }
            }
        }
        self.tell_time();
        self.model.end(step, outcome);
        self.judge_log_starts();
        outcome
    }

    pub(super) fn tell_time(&mut self) {
        self.model.set_time_ms(u64::try_from(elapsed().as_millis()).expect("a short run"));
    }

    /// Checks the log start offset of every replica. None may have deleted a record too early, even if it could copy
    /// the record again.
    fn judge_log_starts(&mut self) {
        // Evictions move the start of a local log too. `Bucket` judges those.
        if self.tiering.is_some() || self.model.is_rolled_back() {
            return;
        }
        self.tell_time();
        for partition in self.model.partitions() {
            let Ok(id) = self.id(&partition) else { continue };
            for node in self.cluster.broker_ids() {
                let replica = self.cluster.broker(node).and_then(|it| it.partition(id));
                let log = replica.map(|it| it.log().clone()).filter(|it| !it.is_damaged());
                let Some(start) = log.map(|it| it.start_offset()).filter(|it| *it > 0) else {
                    continue;
                };
                self.findings.extend(self.model.judge_log_start(&partition, node, start));
            }
        }
    }

    async fn carry_out(&mut self, op: &Op) -> Result<(), Failed> {
        match op {
            Op::Write(write) => self.write(write).await,
            Op::EndTransaction { transaction, ending } => {
                self.end_transaction(*transaction, *ending).await
            }
            Op::CommitOffset { group, partition, offset, within } => {
                self.commit_offset(group, partition, *offset, *within).await
            }
            Op::Consume { group, topic } => self.consume(group, topic).await,
            _ => self.operate(op).await,
        }
    }

    /// Returns true if every registered broker, except those killed for good, is ready in its current incarnation, and
    /// is neither fenced nor demoted from leading partitions.
    pub(super) fn are_brokers_ready(&self) -> bool {
        self.image.brokers.iter().all(|(node, registered)| {
            let is_ready = |broker: Arc<Broker>| {
                broker.identity().incarnation == registered.registration.incarnation
                    && broker.readiness().is_ok()
            };
            self.cluster.host(*node, |host| host.is_gone)
                || !registered.fenced
                    && !self.image.demotions().contains_key(node)
                    && self.cluster.broker(*node).is_some_and(is_ready)
        })
    }

    /// Updates `facts` and `image` from the active controller.
    pub(super) fn look(&mut self) {
        self.follow_metadata();
        let Some(controller) = self.cluster.controller() else {
            self.facts.is_stale = true;
            return;
        };
        let (image, status) = (controller.quorum().image(), controller.quorum().status());
        let mut partitions = Vec::new();
        for topic in image.topics.values() {
            for (index, state) in (0..).zip(&topic.partitions) {
                partitions.push(PartitionFacts {
                    partition: Partition { topic: topic.name.to_string(), index },
                    replicas: state.replicas.clone(),
                    isr: state.isr.clone(),
                    elr: state.elr.clone(),
                    leader: state.leader.known(),
                    is_moving: !state.adding.is_empty() || !state.removing.is_empty(),
                });
            }
        }
        partitions.sort_by(|left, right| left.partition.cmp(&right.partition));
        // The ISRs still name a broker whose crash the controller has not noticed.
        let is_stale = image.brokers.iter().any(|(node, registered)| {
            let running = self.cluster.broker(*node).map(|it| it.identity().incarnation);
            !registered.fenced
                && running != Some(registered.registration.incarnation)
                && !self.cluster.host(*node, |host| host.is_gone)
        });
        self.facts = Facts {
            brokers: image.brokers.keys().copied().collect(),
            voters: status.voter_ids(),
            controller: status.leader_id,
            partitions,
            operation: controller.running_operation().map(|it| format!("{:?}", it.goal)),
            health: None,
            is_stale,
        };
        if !self.model.is_rolled_back()
            && let Some(text) = find_step_back(&self.image, &image)
        {
            self.report(Anomaly::Lost, None, text);
        }
        note_changes(&std::mem::replace(&mut self.image, image.clone()), &image);
    }
}

impl Cluster {
    /// Returns true if every quorum voter is running, with the same directory id as when it joined the quorum.
    pub(super) fn are_voters_ready(&self) -> bool {
        let Some(controller) = self.controller() else { return false };
        controller.quorum().status().voters.iter().all(|voter| {
            let life = self.life(voter.node_id);
            life.is_some_and(|(_, node)| {
                node.identity().directory_id.raft_node_id() == voter.raft_node_id
            })
        })
    }
}

fn note_changes(before: &Arc<MetadataImage>, image: &Arc<MetadataImage>) {
    let ids =
        |nodes: &[kontiki_protocol::types::NodeId]| nodes.iter().map(|it| it.0).collect::<Vec<_>>();
    for change in MetadataDelta::between(before, image).partitions {
        let Some((topic, it)) = image.topic_and_partition(change.partition) else { continue };
        let (name, index) = (&topic.name, change.partition.partition);
        let (replicas, isr, elr) = (ids(&it.replicas), ids(&it.isr), ids(&it.elr));
        note(format!(
            "  {name}-{index}: leader {} in epoch {}, replicas {replicas:?}, ISR {isr:?}, ELR \
             {elr:?}",
            it.leader, it.leader_epoch
        ));
    }
}
