//! Draws an operator's slips and a test suite's churn around one topic that must keep all its records.
//!
//! No step allows a loss: a shorter retention is taken back within its wait, a default is set for one broker only, and
//! only what is protected is trimmed or purged.
//! No step allows a refusal either, because live topics stay within the quotas and have one fault at most.

mod clients;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::broker::Broker;
use kontiki_control::controller::deleted::{PurgeTopic, UndeleteTopic};
use kontiki_control::controller::envelope::Request;
use kontiki_control::controller::protection::ChangeProtection;
use kontiki_control::controller::{ControllerRequest, CreatableTopic, Reassignment, TopicSelector};
use kontiki_control::metadata::deleted::UNDELETE_WINDOW;
use kontiki_control::metadata::protection::Scope;
use kontiki_protocol::types::tasks::sleep;
use kontiki_protocol::types::{ConfigResource, NodeId, TopicIdPartition, random};
use kontiki_verify::model::{Fault, FaultKind};

use self::clients::{Clients, persist};
use super::note;
use super::operator::alter_configs;
use crate::nemesis::pick;
use crate::world::{Cluster, FREE_BYTES};

const KEPT: &str = "kept";
const SCRATCH: &str = "scratch";
const STEPS: usize = 30;
/// `log.retention.check.interval.ms`: how long a shorter retention waits.
const WAIT: Duration = Duration::from_secs(8);
const MIN_FREE: u64 = 1 << 20;
/// How many short-lived producers write to a scratch topic. Two such crowds exceed the quota.
const CROWD: usize = 10;
/// The topic configs that delete records, each with the name of its default and a mistaken value.
const MISTAKES: [(&str, &str, &str); 3] = [
    ("cleanup.policy", "log.cleanup.policy", "compact"),
    ("retention.ms", "log.retention.ms", "1000"),
    ("retention.bytes", "log.retention.bytes", "1"),
];

/// The settings that replace those of the seed.
pub(super) fn settings() -> Vec<(&'static str, String)> {
    vec![
        ("log.retention.ms", "-1".to_owned()),
        ("log.retention.check.interval.ms", WAIT.as_millis().to_string()),
        ("log.dirs.min.free", MIN_FREE.to_string()),
        ("max.broker.producer.ids", (2 * CROWD - 1).to_string()),
        ("producer.id.expiration.ms", "86400000".to_owned()),
        (UNDELETE_WINDOW, "86400000".to_owned()),
    ]
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Write,
    Mistake,
    DefaultForOneBroker,
    ShortDisk,
    NextLeader,
    Pause,
    Transact,
    EndTransaction,
    Crowd,
    Move,
    Delete,
    Undelete,
    MissedDeletion,
    ProtectAndTrim,
    ProtectAndPurge,
    Break,
    Heal,
}

struct Slips<'a> {
    cluster: &'a Cluster,
    clients: Clients<'a>,
    kept: TopicIdPartition,
    /// The live topic of the name [`SCRATCH`].
    scratch: Option<TopicIdPartition>,
    deleted: Vec<TopicIdPartition>,
    crowded: Vec<TopicIdPartition>,
    /// The one broker that gets defaults of its own.
    odd_broker: NodeId,
    /// Whether [`KEPT`] is protected, which is for good. `None` in a run that leaves it without protection.
    is_protected: Option<bool>,
    fault: Option<Fault>,
}

impl Cluster {
    /// Runs the steps on a healthy cluster that has [`settings`].
    pub(super) async fn judge_slips(&self) -> Result<(), String> {
        let brokers = self.broker_ids();
        let mut slips = Slips {
            cluster: self,
            clients: Clients::new(self),
            kept: self.create_on(KEPT, brokers[..3].to_vec()).await?,
            scratch: None,
            deleted: Vec::new(),
            crowded: Vec::new(),
            odd_broker: pick(&brokers),
            is_protected: pick(&[None, None, Some(false)]),
            fault: None,
        };
        for _ in 0..STEPS {
            let step = slips.draw();
            note(format!("> {step:?}"));
            let outcome = slips.take(step).await.and_then(|()| slips.judge());
            outcome.map_err(|text| format!("{step:?}: {text}"))?;
        }
        slips.finish().await.map_err(|text| format!("at the end: {text}"))
    }

    async fn create_on(
        &self,
        name: &str,
        replicas: Vec<NodeId>,
    ) -> Result<TopicIdPartition, String> {
        let eager = [("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
        let topic = CreatableTopic {
            name: name.to_owned(),
            topic_id: random::uuid(),
            partition_count: -1,
            replication_factor: -1,
            assignments: [(0, replicas)].into(),
            configs: eager.map(|(key, value)| (key.to_owned(), Some(value.to_owned()))).into(),
        };
        let id = TopicIdPartition { topic_id: topic.topic_id, partition: 0 };
        let request = ControllerRequest::CreateTopics { topics: vec![topic], validate_only: false };
        self.order(request).await.map(|()| id)
    }

    /// Has the controller of a cluster without faults carry out `request`.
    async fn order(&self, request: ControllerRequest) -> Result<(), String> {
        self.administer(request).await.map_err(|it| format!("the request ends with {:?}", it.code))
    }
}

impl Slips<'_> {
    fn draw(&self) -> Step {
        use Step::*;
        let of_scratch: &[Step] = match self.scratch {
            Some(_) => &[Transact, Transact, Crowd, Move, Delete, Delete, Delete, MissedDeletion],
            None => &[Transact, Transact, Crowd, Undelete, ProtectAndPurge],
        };
        let of_retention =
            [Write, Write, Mistake, DefaultForOneBroker, ShortDisk, NextLeader, Pause];
        match self.fault {
            _ if self.is_protected.is_some() && pick(&[true, false, false, false, false]) => {
                ProtectAndTrim
            }
            Some(_) => pick(&[Write, EndTransaction, EndTransaction, Heal]),
            None => {
                pick(&[&of_retention[..], of_scratch, &[EndTransaction, Break, Break]].concat())
            }
        }
    }

    async fn take(&mut self, step: Step) -> Result<(), String> {
        let cluster = self.cluster;
        match step {
            Step::Write => self.clients.write(self.kept).await?,
            Step::Mistake => {
                let (key, default, value) = pick(&MISTAKES);
                let (resource, key) = match pick(&[true, false]) {
                    true => (ConfigResource::Topic(KEPT.into()), key),
                    false => (ConfigResource::Cluster, default),
                };
                let set = alter_configs(resource.clone(), [(key, Some(value.to_owned()))]);
                cluster
                    .order(set)
                    .await
                    .or_else(|it| if self.is_protected == Some(true) { Ok(()) } else { Err(it) })?;
                sleep(WAIT / pick(&[3, 20])).await;
                cluster.order(alter_configs(resource, [(key, None)])).await?;
            }
            Step::DefaultForOneBroker => {
                let (_, key, value) = pick(&MISTAKES);
                let resource = ConfigResource::Broker(self.odd_broker);
                // It may be refused, or have no effect.
                let _ =
                    cluster.order(alter_configs(resource, [(key, Some(value.to_owned()))])).await;
            }
            Step::ShortDisk => {
                let free = pick(&[MIN_FREE * 3 / 2, MIN_FREE * 3 / 2, FREE_BYTES]);
                let node = pick(&cluster.broker_ids());
                cluster.update_machine(node, |host| host.machine.free_bytes = free);
            }
            Step::NextLeader => {
                let state = cluster.image().and_then(|it| it.partition(self.kept).cloned());
                let mut replicas = state.ok_or("no controller is active")?.replicas.clone();
                replicas.rotate_left(1);
                self.reassign(self.kept, replicas).await?;
                cluster.order(ControllerRequest::ElectLeaders { partitions: None }).await?;
            }
            Step::Pause => sleep(2 * WAIT).await,
            Step::Transact => {
                let scratch = self.need_scratch().await?;
                self.clients.transact(SCRATCH, scratch).await?;
                self.clients.transact(KEPT, self.kept).await?;
            }
            Step::EndTransaction => {
                // A live topic with one replica may hold a transaction up.
                if self.scratch.is_some() {
                    self.heal().await?;
                }
                self.clients.end(pick(&[true, false])).await?;
                self.clients.transact(KEPT, self.kept).await?;
                self.clients.end(true).await?;
            }
            Step::Crowd => {
                let scratch = self.need_scratch().await?;
                if !self.crowded.contains(&scratch) {
                    self.crowded.push(scratch);
                    for _ in 0..CROWD {
                        self.clients.write_as_new_producer(scratch).await?;
                    }
                }
            }
            Step::Move => {
                let (scratch, target) = (self.need_scratch().await?, pick(&cluster.broker_ids()));
                let rate = [("follower.replication.throttled.rate", Some("1".to_owned()))];
                cluster.order(alter_configs(ConfigResource::Cluster, rate)).await?;
                let all = [("follower.replication.throttled.replicas", Some("*".to_owned()))];
                cluster.order(alter_configs(ConfigResource::Topic(SCRATCH.into()), all)).await?;
                self.reassign(scratch, vec![target]).await?;
            }
            Step::Delete => {
                let scratch = self.scratch.take().ok_or("no topic is left to delete")?;
                let topics = vec![TopicSelector::Id(scratch.topic_id)];
                cluster.order(ControllerRequest::DeleteTopics { topics }).await?;
                self.deleted.push(scratch);
            }
            Step::Undelete => {
                if let Some(id) = self.deleted.pop() {
                    self.undelete(id, SCRATCH.to_owned()).await?;
                    self.scratch = Some(id);
                }
            }
            Step::MissedDeletion => self.delete_past_the_leader().await?,
            Step::ProtectAndTrim => {
                let (kept, scope) = (self.kept, Scope::Topic(KEPT.to_owned()));
                let leader = cluster.leader(kept);
                persist("a protection", async || self.protect(scope.clone(), true).await).await?;
                self.is_protected = Some(true);
                let trim = move |broker: Arc<Broker>| async move {
                    let mut results = broker.delete_records(vec![(kept, -1)], WAIT).await;
                    results.remove(0).map_err(|error| error.code)
                };
                if async { cluster.at(leader?, trim).await }.await.is_ok() {
                    return Err("a protected topic is trimmed".to_owned());
                }
            }
            Step::ProtectAndPurge => {
                if let Some(id) = self.deleted.last() {
                    let scope = Scope::Prefix(SCRATCH[..3].to_owned());
                    self.protect(scope.clone(), true).await?;
                    let purge = PurgeTopic {
                        topic_id: id.topic_id,
                        former_name: SCRATCH.to_owned(),
                        is_dry_run: false,
                    };
                    if cluster.order(purge.to_request()).await.is_ok() {
                        return Err("a protected topic is purged".to_owned());
                    }
                    self.protect(scope, false).await?;
                }
            }
            Step::Break => {
                let stop =
                    Fault { kind: FaultKind::Stop, nodes: vec![pick(&cluster.broker_ids())] };
                let fault = if pick(&[true, false]) { stop } else { cluster.draw_lasting_fault() };
                note(format!("{fault:?}"));
                cluster.begin_fault(&fault).await;
                self.fault = Some(fault);
            }
            Step::Heal => self.heal().await?,
        }
        Ok(())
    }

    /// Deletes and undeletes a topic whose only replica is cut off and goes on serving. One transaction ends in between, and
    /// the next has the other outcome.
    async fn delete_past_the_leader(&mut self) -> Result<(), String> {
        let (cluster, scratch, commit) =
            (self.cluster, self.need_scratch().await?, pick(&[true, false]));
        let nodes = cluster
            .image()
            .and_then(|it| Some(it.partition(scratch)?.replicas.clone()))
            .unwrap_or_default();
        let [leader] = nodes[..] else { return Ok(()) };
        self.clients.transact(SCRATCH, scratch).await?;
        cluster.begin_fault(self.fault.insert(Fault { kind: FaultKind::Isolate, nodes })).await;
        // An answer may be lost with the node.
        let is_live = || cluster.image().map(|it| it.live_topic(scratch.topic_id).is_some());
        persist("a deletion", async || {
            let topics = vec![TopicSelector::Id(scratch.topic_id)];
            let answer = cluster.order(ControllerRequest::DeleteTopics { topics }).await;
            if is_live() == Some(false) { Ok(()) } else { Err(answer) }
        })
        .await?;
        self.clients.end(commit).await?;
        self.clients.transact(KEPT, self.kept).await?;
        persist("an undelete", async || {
            let answer = self.undelete(scratch, SCRATCH.to_owned()).await;
            if is_live() == Some(true) { Ok(()) } else { Err(answer) }
        })
        .await?;
        self.clients.transact_at(Some(leader), SCRATCH, scratch).await?;
        self.clients.end(!commit).await?;
        self.heal().await
    }

    async fn protect(&self, scope: Scope, is_protected: bool) -> Result<(), String> {
        self.cluster
            .order(ChangeProtection { scope, is_protected, dry_run: false }.to_request())
            .await
    }

    async fn need_scratch(&mut self) -> Result<TopicIdPartition, String> {
        if let Some(scratch) = self.scratch {
            return Ok(scratch);
        }
        let mut replicas = self.cluster.broker_ids();
        replicas.rotate_left(pick(&[0, 1, 2]));
        replicas.truncate(pick(&[1, 1, 3]));
        Ok(*self.scratch.insert(self.cluster.create_on(SCRATCH, replicas).await?))
    }

    async fn reassign(&self, partition: TopicIdPartition, to: Vec<NodeId>) -> Result<(), String> {
        let partitions = vec![Reassignment { partition, replicas: Some(to) }];
        self.cluster.order(ControllerRequest::Reassign { partitions }).await
    }

    async fn undelete(&self, id: TopicIdPartition, name: String) -> Result<(), String> {
        let request = UndeleteTopic {
            topic_id: id.topic_id,
            former_name: SCRATCH.to_owned(),
            name,
            replaces: None,
            as_deleter: false,
            is_dry_run: false,
        };
        self.cluster.order(request.to_request()).await
    }

    /// Ends the fault. Moves and throttles go too, so that every replica can catch up.
    async fn heal(&mut self) -> Result<(), String> {
        let Some(fault) = self.fault.take() else { return Ok(()) };
        self.cluster.end_fault(&fault).await;
        // A move to a short disk waits for room. The request is refused if no move is under way.
        if let Some(partition) = self.scratch {
            let partitions = vec![Reassignment { partition, replicas: None }];
            let _ = self.cluster.order(ControllerRequest::Reassign { partitions }).await;
        }
        persist("the end of throttles", async || self.cluster.unthrottle().await).await?;
        self.cluster.until_whole(&format!("after {fault:?}")).await
    }

    /// Checks that all in-sync replicas have the same records, and that deleted topics are kept and have no move.
    fn judge(&self) -> Result<(), String> {
        let Some(image) = self.cluster.image() else { return Ok(()) };
        for node in image.partition(self.kept).iter().flat_map(|it| &it.isr) {
            self.clients.judge_replica(self.kept, *node)?;
        }
        self.deleted.iter().try_for_each(|id| match image.partition(*id) {
            None => Err("a deleted topic is purged, although that frees nothing".to_owned()),
            Some(state) if state.is_moving() => Err("a deleted topic still moves".to_owned()),
            Some(_) => Ok(()),
        })
    }

    /// Undeletes every topic, and checks that each transaction has its outcome in all of them.
    async fn finish(&mut self) -> Result<(), String> {
        self.heal().await?;
        self.clients.end(true).await?;
        let mut topics = BTreeMap::from_iter(self.scratch.map(|id| (id, SCRATCH.to_owned())));
        for (number, id) in std::mem::take(&mut self.deleted).into_iter().enumerate() {
            let name = topics.entry(id).or_insert(format!("back-{number}"));
            self.undelete(id, name.clone()).await?;
        }
        for id in topics.into_keys().chain([self.kept]) {
            self.clients.judge_committed(id).await?;
        }
        self.judge()
    }
}
