//! Draws an operator's slips and a test suite's churn around one topic that must keep all its records.
//!
//! No step allows a loss: a shorter retention is taken back within its wait, and a default is set for one broker only.
//! No step allows a refusal either, because live topics stay within the quotas and have one fault at most.

mod clients;

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_control::controller::deleted::UndeleteTopic;
use kontiki_control::controller::envelope::Request;
use kontiki_control::controller::{ControllerRequest, CreatableTopic, Reassignment, TopicSelector};
use kontiki_control::metadata::deleted::UNDELETE_WINDOW;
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
            Some(_) => &[Transact, Transact, Crowd, Move, Delete, Delete, Delete],
            None => &[Transact, Transact, Crowd, Undelete],
        };
        let of_retention =
            [Write, Write, Mistake, DefaultForOneBroker, ShortDisk, NextLeader, Pause];
        match self.fault {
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
                cluster.order(set).await?;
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
