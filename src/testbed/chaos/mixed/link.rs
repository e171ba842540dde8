//! `--link`: a second cluster that mirrors the cluster under test, and the link operations and faults that run
//! between the generator's steps.
//!
//! The second cluster's steps are logged in the source cluster's history, and its findings are added to the source's
//! findings.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use super::admin::items;
use super::trial::{Done, Options, Trial};
use crate::cli::error::Failure;
use crate::model::{
    Anomaly, Fault, FaultKind, Finding, Op, Partition, Producer, Record, Shape, Step, Write,
};
use crate::types::random::Seeded;
use crate::types::{NodeId, Offset};

pub(super) const PATH: &str = "/v1/links/chaos";
pub(super) const RATE: &str = "link.max.bytes.per.second";
/// The timeout of a link command. It exceeds the command's own wait, so that no command takes effect after it has
/// timed out.
pub(super) const COMMAND_MAX: Duration = Duration::from_secs(60);
/// The offset of the mirror cluster's ports from the source cluster's, chosen to avoid the ports of the restore
/// cluster.
const TARGET_PORT_OFFSET: u16 = 10;
const TARGET_SHAPE: Shape = Shape { brokers: 3, dedicated_controllers: 0 };
/// The average number of workload steps between two random operations or faults on the link or the mirror cluster.
const STEPS_BETWEEN: usize = 2;
/// The first id for the records and transactions that the cluster link checks write themselves. It lies above the
/// record ids and keys of the random workload.
const FIRST_NUMBER: u32 = 1_000_000;
const DAY_MS: i64 = 86_400_000;
/// How often a topic's mirror may fail because the source removed tombstones before they were copied. After that, the
/// test raises the source's `delete.retention.ms`.
const RESYNCS_MAX: u32 = 3;
const LOOK_MAX: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Link {
    pub(super) target: Trial,
    random: Seeded,
    /// If true, topics keep tombstones for the whole run, so that compaction cannot make a mirror fail.
    keeps_tombstones: bool,
    /// The topics that the source may have deleted since the mirrors last caught up.
    pub(super) deleted: BTreeSet<String>,
    /// For each topic, how often its mirror has failed since the mirrors last caught up because the source removed
    /// tombstones before they were copied.
    pub(super) misses: BTreeMap<String, u32>,
    /// The groups' committed offsets in the mirror cluster when they were last compared with the source.
    pub(super) synced: BTreeMap<(String, Partition), Option<Offset>>,
    /// The last id given to a record or a transaction that the cluster link checks write themselves.
    number: u32,
}

impl Link {
    /// Starts the second cluster, and links it to the source.
    pub(super) async fn start(source: &mut Trial) -> Result<Self, Failure> {
        let mut setup = source.setup.clone();
        (setup.shape, setup.log_dirs, setup.producer_ids_max) = (TARGET_SHAPE, 1, None);
        setup.faults.clear();
        let base_port = source.options.base_port + TARGET_PORT_OFFSET;
        let options = Options { base_port, ..source.options.clone() };
        let directory = source.site.directory.join("mirror");
        let target = Box::pin(Trial::start(&setup, &directory, options)).await?;
        let mut random = Seeded(setup.seed ^ 0x6c69_6e6b);
        let mut link = Self {
            target,
            keeps_tombstones: random.below(2) == 0,
            random,
            deleted: BTreeSet::new(),
            misses: BTreeMap::new(),
            synced: BTreeMap::new(),
            number: FIRST_NUMBER,
        };
        let brokers = source.site.sound_brokers().into_iter();
        let servers: Vec<_> =
            brokers.map(|id| source.site.client_address(id).to_string()).collect();
        let configs = json!({ "topic.config.sync.ms": "200", "consumer.offset.sync.ms": "200" });
        let body = json!({ "name": "chaos", "source": servers.join(","), "configs": configs });
        let created = link.command(source, "POST", "/v1/links", body).await;
        created
            .map_err(|miss| Failure::refused(format!("cannot create the link: {}", miss.text)))?;
        Ok(link)
    }

    /// Notes topic deletions and adjusts the tombstone retention of new topics. Call it before each step of the random
    /// workload runs in the source cluster.
    pub(super) fn prepare(&mut self, step: &mut Step) {
        match step {
            Step::Do(Op::CreateTopic(spec)) if self.keeps_tombstones => {
                spec.delete_retention_ms = DAY_MS
            }
            Step::Do(Op::DeleteTopic { topic }) => _ = self.deleted.insert(topic.clone()),
            Step::Do(Op::UndeleteTopic(it)) => _ = self.deleted.insert(it.name.clone()),
            _ => {}
        }
    }

    /// Sometimes runs a random operation or fault on the cluster link or the mirror cluster. It may fail; any effects
    /// are repaired when the current round of faults ends.
    pub(super) async fn interleave(&mut self, source: &mut Trial) {
        if !self.one_in(STEPS_BETWEEN) {
            return;
        }
        self.target.refresh().await;
        if !self.target.faults.is_empty() && self.one_in(2) {
            self.heal(source).await;
        } else if let Some(partition) = self.pick(&source.model.partitions()) {
            Box::pin(self.draw(source, partition)).await;
        }
        self.collect(source).await;
    }

    async fn draw(&mut self, source: &mut Trial, partition: Partition) {
        match self.random.below(12) {
            0 => {
                let topics = Vec::from_iter(self.one_in(2).then_some(&partition.topic));
                let _ = self.order(source, "pause", json!({ "topics": topics })).await;
            }
            // Resuming also retries failed mirrors, so their reasons are judged first.
            1 | 2 => {
                if let Ok(view) = self.describe().await {
                    self.failed_topics(source, &view);
                    let _ = self.order(source, "resume", Value::Null).await;
                }
            }
            3 => {
                let rate = self.pick(&["2000", "50000", "none"]);
                let body = json!({ "configs": { RATE: rate } });
                let _ = self.command(source, "PATCH", PATH, body).await;
            }
            4 | 5 => {
                if let Ok(view) = self.describe().await {
                    self.resync_failed(source, &view).await;
                }
            }
            6..9 if self.target.faults.is_empty() => {
                use FaultKind::{Isolate, Kill, KillAll, Stop};
                let kind = self.pick(&[Kill, Kill, Kill, Stop, Isolate, KillAll]).unwrap_or(Kill);
                let leader = self.target.leader(&partition).filter(|_| !self.one_in(3));
                let fault = self.fault(kind, leader);
                let _ = self.take(source, &Step::Break(fault)).await;
                if kind == KillAll {
                    self.heal(source).await;
                }
            }
            6..10 => {
                let mut to = self.nodes();
                let first = self.random.below(to.len());
                to.rotate_left(first);
                to.truncate(2 + self.random.below(2));
                let step = Step::Do(Op::Move { partition, to, throttle: None });
                let _ = self.take(source, &step).await;
            }
            10 => _ = self.try_to_change(source, &partition).await,
            _ => self.judge_offset_bounds(source).await,
        }
    }

    /// Checks that a mirror partition refuses a write and a DeleteRecords request. Returns the result of the write.
    pub(super) async fn try_to_change(
        &mut self,
        source: &mut Trial,
        partition: &Partition,
    ) -> Done {
        let write = self.write(partition, Producer::ShortLived);
        self.target.expects_read_only = true;
        let written = self.take(source, &write).await;
        self.target.expects_read_only = false;
        let trim = Step::Do(Op::Trim { partition: partition.clone(), keep: 0 });
        let trimmed = self.take(source, &trim).await;
        for (done, what) in [(&written, "write"), (&trimmed, "trim")] {
            if done.is_ok() {
                self.report(Anomaly::Phantom, Some(partition), format!("a client may {what} it"));
            }
        }
        written
    }

    async fn judge_offset_bounds(&mut self, source: &mut Trial) {
        let Some((group, partition)) = self.pick(&source.model.offsets()) else { return };
        let topic_id = self.target.topic_id(&partition.topic).ok();
        self.target.allow(LOOK_MAX);
        let Ok(Some(offset)) = self.target.fetch_offset(&group, &partition).await else { return };
        let Ok(held) = self.target.offset_range(&partition).await else { return };
        // Otherwise the end is that of a topic which a resync has created.
        self.target.refresh().await;
        let is_same = !self.target.metadata.facts.is_stale
            && self.target.topic_id(&partition.topic).ok() == topic_id;
        if offset > held.end && is_same {
            let text =
                format!("group {group} has the offset {offset}, beyond the end {}", held.end);
            self.report(Anomaly::WrongCommittedOffset, Some(&partition), text);
        }
    }

    /// Returns the topics whose mirrors have failed for a reason that earlier operations or faults explain, such as a
    /// deleted source topic. Reports any other mirror failure as a violation.
    pub(super) fn failed_topics(&mut self, source: &Trial, view: &Value) -> BTreeSet<String> {
        let mut topics = BTreeSet::new();
        for mirror in items(&view["mirrors"]).filter(|it| it["state"] == "FAILED") {
            let (partition, reason) = (partition_of(mirror), mirror["problem"].to_string());
            let (model, topic) = (&source.model, &partition.topic);
            let is_explained = if reason.contains("records of its own") {
                false
            } else if self.deleted.contains(topic) {
                true
            } else if reason.contains("has lost records") {
                model.may_have_lost_records(topic)
            } else {
                reason.contains("removed tombstones") && model.may_outrun_a_reader(&partition)
            };
            if is_explained {
                topics.insert(partition.topic);
            } else {
                let text = format!("it has failed, and no step explains why: {reason}");
                self.report(Anomaly::Unavailable, Some(&partition), text);
            }
        }
        topics
    }

    pub(super) async fn resync_failed(&mut self, source: &mut Trial, view: &Value) {
        for topic in self.failed_topics(source, view) {
            let failed = |it: &&Value| it["state"] == "FAILED" && it["topic"] == topic;
            let reason = items(&view["mirrors"]).find(failed).and_then(|it| it["problem"].as_str());
            let cause = reason.and_then(|it| it.split(';').next()).unwrap_or_default();
            source.remark(&format!("LINK {topic} has failed: {cause}"));
            if cause.contains("removed tombstones") {
                Box::pin(self.note_missed_tombstones(source, &topic)).await;
            }
            self.synced.retain(|(_, partition), _| partition.topic != topic);
            // The next view shows whether it worked.
            let _ = self.order(source, "resync", json!({ "topics": [topic] })).await;
        }
    }

    /// Counts a failure of `topic`'s mirror because the source removed tombstones before they were copied. After too
    /// many, raises the source's `delete.retention.ms`: a copy that takes longer than that would fail each time it is
    /// started over.
    async fn note_missed_tombstones(&mut self, source: &mut Trial, topic: &str) {
        let misses = self.misses.entry(topic.to_owned()).or_default();
        *misses += 1;
        if *misses > RESYNCS_MAX {
            let body = json!({ "configs": { "delete.retention.ms": DAY_MS.to_string() } });
            let done =
                source.change("PATCH", &format!("/v1/topics/{topic}?force=true"), body).await;
            source.remark(&format!("{topic} keeps tombstones for a day -> {}", outcome(&done)));
        }
    }

    pub(super) async fn describe(&mut self) -> Done<Value> {
        self.target.change("GET", PATH, Value::Null).await
    }

    /// Runs the link command `verb`, such as `pause` or `resync`, with a POST request.
    pub(super) async fn order(
        &mut self,
        source: &mut Trial,
        verb: &str,
        body: Value,
    ) -> Done<Value> {
        self.command(source, "POST", &format!("{PATH}/{verb}"), body).await
    }

    pub(super) async fn command(
        &mut self,
        source: &mut Trial,
        method: &str,
        path: &str,
        body: Value,
    ) -> Done<Value> {
        let arguments = if body.is_null() { String::new() } else { format!(" {body}") };
        let done = self.target.change_within(method, path, body, COMMAND_MAX).await;
        source.remark(&format!("LINK {method} {path}{arguments} -> {}", outcome(&done)));
        done
    }

    /// Runs a step in the mirror cluster and logs it in the source's history.
    pub(super) async fn take(&mut self, source: &mut Trial, step: &Step) -> Done {
        let done = Box::pin(self.target.take(step)).await;
        source.remark(&format!("MIRROR {step} -> {}", outcome(&done)));
        done
    }

    pub(super) async fn heal(&mut self, source: &mut Trial) {
        for fault in self.target.faults.clone() {
            if let Err(miss) = self.take(source, &Step::Heal(fault)).await {
                self.report(Anomaly::NodeDown, None, miss.text);
            }
        }
    }

    /// Builds a fault for node `aim`, or for a random node if `aim` is `None`. `KillAll` targets every node.
    pub(super) fn fault(&mut self, kind: FaultKind, aim: Option<NodeId>) -> Fault {
        let all = self.nodes();
        let nodes = match kind {
            FaultKind::KillAll => all,
            _ => Vec::from_iter(aim.or_else(|| self.pick(&all))),
        };
        Fault { kind, nodes }
    }

    /// Builds a step that writes one record with a unique key, so that compaction keeps it.
    pub(super) fn write(&mut self, partition: &Partition, producer: Producer) -> Step {
        let key = self.number();
        Step::Do(Op::Write(Write {
            partition: partition.clone(),
            producer,
            records: vec![Record { id: key.into(), key, size: Some(8) }],
            is_old: false,
            is_in_flight: false,
        }))
    }

    pub(super) fn report(&mut self, anomaly: Anomaly, partition: Option<&Partition>, text: String) {
        self.target.findings.push(Finding::new(anomaly, partition, text));
    }

    /// Moves the violations found in the mirror cluster to the source cluster's list of findings. Returns true if
    /// neither cluster has any.
    pub(super) async fn collect(&mut self, source: &mut Trial) -> bool {
        self.target.tend().await;
        source.reads += std::mem::take(&mut self.target.reads);
        let placed = |it: Finding| Finding { text: format!("in the mirror, {}", it.text), ..it };
        source.findings.extend(self.target.findings.drain(..).map(placed));
        source.findings.is_empty()
    }

    pub(super) fn number(&mut self) -> u32 {
        self.number += 1;
        self.number
    }

    pub(super) fn one_in(&mut self, sides: usize) -> bool {
        self.random.below(sides) == 0
    }

    pub(super) fn pick<T: Clone>(&mut self, choices: &[T]) -> Option<T> {
        choices.get(self.random.below(choices.len())).cloned()
    }

    fn nodes(&self) -> Vec<NodeId> {
        self.target.site.nodes.keys().copied().collect()
    }
}

/// Returns the partition that a JSON row of a link's description or verification report refers to.
pub(super) fn partition_of(row: &Value) -> Partition {
    let index = row["partition"].as_i64().and_then(|it| i32::try_from(it).ok());
    Partition {
        topic: row["topic"].as_str().unwrap_or_default().to_owned(),
        index: index.unwrap_or(-1),
    }
}

pub(super) fn outcome<T>(done: &Done<T>) -> String {
    match done {
        Ok(_) => "Ok".to_owned(),
        Err(miss) => format!("{:?}: {}", miss.outcome, miss.text),
    }
}
