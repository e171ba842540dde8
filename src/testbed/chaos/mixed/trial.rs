//! The `Trial`, which runs one seed of the mixed workload: its cluster, its model, and the loop that executes
//! the generator's steps.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tokio::time::sleep;

use super::admin::Metadata;
use super::faults::Squeeze;
use super::limits::Limiting;
use super::link::Link;
use super::producers::Producers;
use super::site::Site;
use super::tier::Tiering;
use crate::cli::error::Failure;
use crate::client::KafkaConnection;
use crate::model::{
    Anomaly, Fault, FaultKind, Finding, Generator, Model, Op, OpKind, Outcome, Partition, Setup,
    Step,
};
use crate::protocol::ErrorCode;
use crate::types::{NodeId, time};

const ROUNDS: usize = 2;
/// A round of the workload, after which the cluster is healed and checked, ends after `ROUND_STEPS` steps or after
/// `ROUND_MAX`. Bursts of short-lived producers do not count as steps.
const ROUND_STEPS: usize = 70;
const ROUND_MAX: Duration = Duration::from_secs(15);
/// How long a workload step, such as a write, is retried while injected faults are active.
const STEP_MAX: Duration = Duration::from_millis(1500);
/// The shorter retry time of a step once the cluster has had time to react to a fault, when more attempts
/// rarely succeed.
const FUTILE_STEP_MAX: Duration = Duration::from_millis(200);
/// The workload runs a consumer group member after this many write steps.
const WRITES_PER_MEMBER: usize = 5;
const FACTS_AGE_MAX: Duration = Duration::from_secs(1);
const SETTLE_MAX: Duration = Duration::from_secs(3);
const START_MAX: Duration = Duration::from_secs(60);
pub(super) const RETRY: Duration = Duration::from_millis(40);

#[derive(Debug, Clone)]
pub(super) struct Options {
    pub(super) base_port: u16,
    pub(super) set: Vec<(String, String)>,
    /// The time limit for each action that a healed cluster must complete.
    pub(super) heal_timeout: Duration,
    pub(super) has_registry: bool,
    /// Sending a cause on this channel ends the run as inconclusive.
    pub(super) abandon: mpsc::Sender<String>,
}

impl Options {
    pub(super) fn has_bucket(&self) -> bool {
        self.set.iter().any(|(key, _)| key == crate::types::settings::keys::TIER_URL)
    }
}

#[derive(Debug)]
pub(super) struct Trial {
    pub(super) setup: Setup,
    pub(super) options: Options,
    pub(super) site: Site,
    pub(super) model: Model,
    pub(super) findings: Vec<Finding>,
    /// True while a step writes to a read-only mirror topic. The refusal of that write has the same error code as
    /// exceeding the limit on producers.
    pub(super) expects_read_only: bool,
    pub(super) metadata: Metadata,
    pub(super) connections: BTreeMap<NodeId, KafkaConnection>,
    pub(super) producers: Producers,
    pub(super) tiering: Option<Tiering>,
    pub(super) limiting: Option<Limiting>,
    /// The injected faults that are not healed yet.
    pub(super) faults: Vec<Fault>,
    pub(super) squeezes: BTreeMap<NodeId, Squeeze>,
    /// The reference model (the cluster's expected content) at the time of the last backup; `None` if that backup
    /// failed.
    pub(super) backed_up: Option<Model>,
    /// The time until which the requests of the current workload step are retried.
    pub(super) deadline: Instant,
    /// A request counter that selects the nodes in round-robin order.
    pub(super) turn: usize,
    pub(super) steps: usize,
    pub(super) reads: usize,
    began: Instant,
    /// When an injected fault last began or ended.
    disturbed: Instant,
}

/// A failed workload step or request: the error, and whether it was refused or its outcome is unknown.
#[derive(Debug)]
pub(super) struct Miss {
    pub(super) outcome: Outcome,
    pub(super) code: Option<ErrorCode>,
    pub(super) text: String,
}

pub(super) type Done<T = ()> = Result<T, Miss>;

impl Miss {
    pub(super) fn refused(text: impl Into<String>) -> Self {
        Self { outcome: Outcome::Refused, code: None, text: text.into() }
    }

    pub(super) fn unknown(text: impl Into<String>) -> Self {
        Self { outcome: Outcome::Unknown, code: None, text: text.into() }
    }
}

impl From<std::io::Error> for Miss {
    fn from(error: std::io::Error) -> Self {
        Self::unknown(error.to_string())
    }
}

impl Trial {
    /// Starts a cluster and waits until all brokers are registered and the cluster is healthy.
    pub(super) async fn start(
        setup: &Setup,
        directory: &Path,
        options: Options,
    ) -> Result<Self, Failure> {
        let mut trial = Self {
            setup: setup.clone(),
            site: Site::start(setup, directory, &options)?,
            options,
            model: Model::new(setup),
            findings: Vec::new(),
            expects_read_only: false,
            metadata: Metadata::default(),
            connections: BTreeMap::new(),
            producers: Producers::default(),
            tiering: None,
            limiting: None,
            faults: Vec::new(),
            squeezes: BTreeMap::new(),
            backed_up: None,
            deadline: time::now(),
            turn: 0,
            steps: 0,
            reads: 0,
            began: time::now(),
            disturbed: time::now(),
        };
        loop {
            trial.tend().await;
            if let Some(finding) = trial.findings.first() {
                return Err(Failure::refused(format!(
                    "the cluster did not start: {}",
                    finding.text
                )));
            }
            trial.refresh_with_health().await;
            let facts = &trial.metadata.facts;
            if facts.brokers.len() == setup.shape.brokers && facts.health == Some(Ok(())) {
                return Ok(trial);
            }
            if trial.began.elapsed() > START_MAX {
                let logs = directory.display();
                return Err(Failure::refused(format!(
                    "the cluster did not form within {START_MAX:?}; its logs are in {logs}"
                )));
            }
            sleep(RETRY).await;
        }
    }

    /// Runs the rounds of steps and checks, and stops after the first round that has findings.
    pub(super) async fn run(&mut self, mut link: Option<&mut Link>) {
        let mut generator = Generator::new(&self.setup);
        self.limiting = Limiting::of_seed(self.setup.seed);
        let mut registrar = Box::pin(self.open_registry(link.is_some())).await;
        for _ in 0..ROUNDS {
            let (mut end, mut looked, mut steps) = (time::now() + ROUND_MAX, time::now(), 0);
            let (mut is_outdated, mut writes) = (false, 0);
            while steps < ROUND_STEPS
                && time::now() < end
                && self.findings.is_empty()
                && !self.model.is_rolled_back()
            {
                let mut step = generator.next(&self.model, &self.metadata.facts);
                link.iter_mut().for_each(|link| link.prepare(&mut step));
                let is_burst =
                    matches!(&step, Step::Do(op) if op.kind() == OpKind::ShortLivedProducer);
                steps += usize::from(!is_burst);
                // The model has the outcome.
                let _ = self.take(&step).await;
                let is_of_client = matches!(
                    step,
                    Step::Do(Op::Write(_) | Op::EndTransaction { .. } | Op::CommitOffset { .. })
                );
                is_outdated |= !is_of_client || looked.elapsed() > FACTS_AGE_MAX;
                // Writes around a fault must come before the cluster has noticed it.
                if is_outdated && !generator.is_urgent() {
                    self.refresh().await;
                    (looked, is_outdated) = (time::now(), false);
                }
                let topic = match &step {
                    Step::Do(Op::Write(write)) if !is_burst => {
                        writes += 1;
                        (writes >= WRITES_PER_MEMBER).then_some(&write.partition.topic)
                    }
                    Step::Do(Op::Consume { topic, .. }) => Some(topic),
                    Step::Do(Op::Trim { partition, .. }) => Some(&partition.topic),
                    _ => None,
                };
                if let Some(topic) = topic.filter(|_| !generator.is_urgent()) {
                    writes = 0;
                    self.allow_step();
                    Box::pin(self.read_as_member(topic)).await;
                }
                if let Some(link) = link.as_mut().filter(|_| !is_burst && !generator.is_urgent()) {
                    let began = time::now();
                    Box::pin(link.interleave(self)).await;
                    end += began.elapsed();
                }
                if !is_burst && !generator.is_urgent() {
                    Box::pin(self.change_tiers(link.as_mut().map(|it| &mut it.target))).await;
                    if let Some(step) = registrar.as_mut().and_then(|it| it.draw(&self.model)) {
                        let began = time::now();
                        self.allow_step();
                        let _ = Box::pin(self.take_schema_step(&step)).await;
                        end += began.elapsed();
                    }
                    let began = time::now();
                    Box::pin(self.change_limits()).await;
                    end += began.elapsed();
                }
            }
            self.heal_bucket();
            if !self.findings.is_empty() {
                return;
            }
            for step in generator.wind_down(&self.model) {
                self.insist(&step, None).await;
            }
            self.await_health().await;
            Box::pin(self.lift_limits()).await;
            for mut step in generator.reveal(&self.model) {
                link.iter_mut().for_each(|link| link.prepare(&mut step));
                if self.findings.is_empty() {
                    self.insist(&step, None).await;
                }
            }
            Box::pin(self.verify()).await;
            Box::pin(self.judge_purges()).await;
            Box::pin(self.register_schema()).await;
            Box::pin(self.judge_bucket()).await;
            Box::pin(self.judge_schedule()).await;
            for partition in self.led_partitions() {
                if self.findings.is_empty() {
                    let step = Step::Do(Op::Write(generator.last_write(&partition)));
                    self.insist(&step, Some(&partition)).await;
                }
            }
            if let Some(link) = link.as_mut().filter(|_| self.findings.is_empty()) {
                Box::pin(link.judge(self)).await;
            }
            if !self.findings.is_empty() || self.model.is_rolled_back() {
                return;
            }
        }
        if let Some(link) = link {
            Box::pin(link.cut_over(self)).await;
        }
    }

    /// Retries a step that must succeed on a healed cluster. Reports a finding if it still fails after the heal
    /// timeout.
    pub(super) async fn insist(&mut self, step: &Step, partition: Option<&Partition>) {
        let deadline = time::now() + self.options.heal_timeout;
        while let Err(miss) = self.take(step).await {
            if time::now() > deadline {
                let text =
                    format!("after the faults have ended, this fails: {step}: {}", miss.text);
                return self.findings.push(Finding::new(Anomaly::Blocked, partition, text));
            }
            sleep(5 * RETRY).await;
            self.refresh().await;
            Box::pin(self.lift_limits()).await;
            if time::now() > deadline - self.options.heal_timeout / 2 {
                Box::pin(self.nudge()).await;
                if let Some(before) = step.unblocker() {
                    // The step itself tells whether it helped.
                    let _ = self.take(&before).await;
                }
            }
        }
    }

    /// Executes a workload step (an operation, a fault, a heal or a wait), and records it and its outcome in the
    /// reference model.
    pub(super) async fn take(&mut self, step: &Step) -> Done {
        self.begin(step);
        if matches!(step, Step::Break(_) | Step::Heal(_)) {
            self.disturbed = time::now();
        }
        self.allow_step();
        let done = match step {
            Step::Do(op) => Box::pin(self.operate(op)).await,
            Step::Break(fault) => Box::pin(self.inflict(fault)).await,
            Step::Heal(fault) => Box::pin(self.heal(fault)).await,
            Step::WaitMs(ms) => {
                sleep(Duration::from_millis(*ms)).await;
                Ok(())
            }
            Step::Settle => self.settle().await,
        };
        self.end(step, &done);
        if let Err(miss) = &done {
            self.abandon_if_fault(step, miss).await;
        }
        self.tend().await;
        done
    }

    /// If `step` failed to inject or heal a fault, ends the run as inconclusive and never returns: later
    /// findings could not be blamed on the cluster.
    async fn abandon_if_fault(&mut self, step: &Step, miss: &Miss) {
        let (fault, verb) = match step {
            // The nodes have ended, though not cleanly.
            Step::Break(it) if matches!(it.kind, FaultKind::Stop | FaultKind::StopAll) => return,
            Step::Break(fault) => (fault, "injected"),
            Step::Heal(fault) => (fault, "undone"),
            _ => return,
        };
        let (kind, nodes) = (fault.kind, crate::types::text::nodes(&fault.nodes));
        let cause = format!("{kind:?} of node {nodes} could not be {verb}: {}", miss.text);
        // The receiver drops this future.
        let _ = self.options.abandon.try_send(cause);
        std::future::pending().await
    }

    fn allow_step(&mut self) {
        let is_futile = !self.faults.is_empty() && self.disturbed.elapsed() > 2 * STEP_MAX;
        self.allow(if is_futile { FUTILE_STEP_MAX } else { STEP_MAX });
    }

    pub(super) fn begin(&mut self, step: &Step) {
        self.steps += 1;
        self.tell_time();
        self.model.begin(step);
    }

    /// Adds a free-text line to the test run's history of steps.
    pub(super) fn remark(&mut self, text: &str) {
        self.tell_time();
        self.model.note(None, text);
    }

    pub(super) fn tell_time(&mut self) {
        self.model.set_time_ms(u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX));
    }

    pub(super) fn end(&mut self, step: &Step, done: &Done) {
        if let Err(miss) = done {
            self.model.note(None, &miss.text);
        }
        self.model.end(step, done.as_ref().err().map_or(Outcome::Ok, |miss| miss.outcome));
        self.findings.extend(self.model.take_findings());
    }

    async fn operate(&mut self, op: &Op) -> Done {
        match op {
            Op::Write(write) => self.write(write).await,
            Op::EndTransaction { transaction, ending } => {
                self.end_transaction(*transaction, *ending).await
            }
            Op::CommitOffset { group, partition, offset, within: Some(transaction) } => {
                self.commit_within(*transaction, group, partition, *offset).await
            }
            Op::CommitOffset { group, partition, offset, within: None } => {
                self.commit(group, None, partition, *offset).await
            }
            Op::Consume { group, topic } => Box::pin(self.consume(group, topic)).await,
            Op::ShareConsume { group, partition } => {
                Box::pin(self.share_consume(group, partition)).await
            }
            Op::Backup => self.back_up().await,
            Op::Restore { used } => Box::pin(self.restore(*used)).await,
            _ => Box::pin(self.administer(op)).await,
        }
    }

    async fn settle(&mut self) -> Done {
        self.allow(SETTLE_MAX);
        // Right after a restart, the metadata still shows the time before it.
        self.refresh_with_health().await;
        while !self.metadata.facts.is_settled() || self.metadata.facts.health != Some(Ok(())) {
            if time::now() > self.deadline {
                return Err(Miss::unknown("not yet"));
            }
            sleep(2 * RETRY).await;
            self.refresh_with_health().await;
        }
        Ok(())
    }

    /// Sets the deadline for the requests that the test sends next, including their retries, to `time` from now.
    pub(super) fn allow(&mut self, time: Duration) {
        self.deadline = time::now() + time;
    }

    /// Sleeps briefly and refreshes the metadata before a retry. Returns false if the deadline has passed.
    pub(super) async fn may_retry(&mut self) -> bool {
        sleep(RETRY).await;
        if time::now() < self.deadline {
            self.refresh().await;
        }
        time::now() < self.deadline
    }

    /// The partitions of the model that have a leader.
    pub(super) fn led_partitions(&self) -> Vec<Partition> {
        self.model.partitions().into_iter().filter(|it| self.leader(it).is_some()).collect()
    }

    pub(super) fn leader(&self, partition: &Partition) -> Option<NodeId> {
        self.metadata.facts.find_partition(partition)?.leader
    }

    /// Detects nodes that have exited. Restarts a node if a fault explains its exit, and reports unexplained
    /// exits as findings.
    pub(super) async fn tend(&mut self) {
        /// The exit code of a node whose disk has failed or whose metadata has diverged.
        const GAVE_UP: Option<i32> = Some(70);
        for id in self.site.nodes.keys().copied().collect::<Vec<_>>() {
            let Some(status) = self.site.reap(id) else { continue };
            let node = &self.site.nodes[&id];
            self.model.note(None, &format!("node {id} has ended with {status}"));
            let log = std::fs::read_to_string(self.site.log_file(id)).unwrap_or_default();
            if node.is_leaving
                && log.lines().rev().take(50).any(|line| line.contains("decommissioned"))
            {
                continue;
            }
            let restarted = match node.fault {
                _ if status.code() != GAVE_UP || !node.may_give_up => Err(status.to_string()),
                None | Some(FaultKind::OldMetadata) => {
                    self.site.spawn(id).map_err(|error| error.to_string())
                }
                // The end of the fault starts it.
                Some(_) => Ok(()),
            };
            if let Err(why) = restarted {
                let text = format!(
                    "node {id} has ended ({why}): {}",
                    log.lines().last().unwrap_or_default()
                );
                self.findings.push(Finding::new(Anomaly::NodeDown, None, text));
            }
        }
        self.check_squeezes().await;
    }
}
