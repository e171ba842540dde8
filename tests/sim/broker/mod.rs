//! A broker's shell, as `kontiki_broker::broker` has it around its partitions, with messages instead of sockets: registration
//! and heartbeats, following the image, ISR changes, ticks, flushing, and both sides of the replica streams.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_broker::broker::{LogReporter, NextStep, Outbox, Partition, PartitionEvents};
use kontiki_control::controller::{
    AlterPartitionRequest, ControllerCall, ControllerReply, ControllerRequest, HeartbeatRequest,
    Refusal, RegisterBrokerRequest,
};
use kontiki_control::metadata::{Durability, MetadataImage, RegisterBrokerRecord, supported_features};
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::native::{AckedPartition, PushEvent, Subscription};
use kontiki_control::replication::{RoleChange, Timing};
use kontiki_storage::storage::{CompactionConfig, LogDirs, OnDurable, Owner, PartitionLog, StorageConfig};
use kontiki_protocol::types::random::Seeded;
use kontiki_protocol::types::simulation::random;
use kontiki_protocol::types::tasks::{sleep, spawn, timeout};
use kontiki_protocol::types::{
    BrokerEpoch, Endpoints, LeaderEpoch, NodeId, TopicIdPartition, TopicPartition, time,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use crate::cluster::{Cluster, Life, pause_up_to};
use crate::network::address;

mod repair;
mod streams;

pub(crate) struct Broker {
    me: Weak<Broker>,
    pub(crate) node: NodeId,
    pub(crate) life: Life,
    cluster: Cluster,
    logs: LogDirs,
    recovered: Mutex<BTreeMap<TopicIdPartition, Arc<PartitionLog>>>,
    partitions: Mutex<BTreeMap<TopicIdPartition, Arc<Partition>>>,
    /// What the partitions follow.
    image: Mutex<Arc<MetadataImage>>,
    applied: AtomicU64,
    isr_changes: Mutex<BTreeSet<TopicIdPartition>>,
    isr_news: Notify,
    ticks: Mutex<BTreeSet<TopicIdPartition>>,
    next_slot: AtomicU32,
    leaders: BTreeMap<NodeId, FollowedLeader>,
    previous_broker_epoch: BrokerEpoch,
    log_reporter: LogReporter,
}

/// The follower's side of a stream.
#[derive(Default)]
struct FollowedLeader {
    to_subscribe: Mutex<BTreeSet<TopicIdPartition>>,
    slots: Mutex<BTreeMap<u32, Arc<Partition>>>,
    to_ack: Mutex<Vec<AckedPartition>>,
    acks: Arc<Outbox>,
    news: Notify,
}

impl PartitionEvents for Broker {
    fn active_broker_epoch(&self, node: NodeId) -> Option<BrokerEpoch> {
        let image = self.image.lock();
        let broker = image.broker(node).filter(|broker| broker.is_active())?;
        Some(broker.broker_epoch)
    }

    fn can_serve(&self, node: NodeId, partition: TopicIdPartition) -> bool {
        self.image.lock().can_serve(node, partition)
    }

    fn may_serve(&self, _: &[NodeId]) -> bool {
        // Also a leader that nobody vouches for must do no harm.
        true
    }

    fn unclean_epoch(&self, partition: TopicIdPartition) -> Option<LeaderEpoch> {
        self.image.lock().unclean.get(&partition).copied()
    }

    fn isr_change_wanted(&self, partition: TopicIdPartition) {
        self.isr_changes.lock().insert(partition);
        self.isr_news.notify_one();
    }

    fn tick_wanted(&self, partition: TopicIdPartition) {
        self.ticks.lock().insert(partition);
    }
}

/// `PartitionEvents` that do not keep the broker alive.
struct Events(Weak<Broker>);

impl PartitionEvents for Events {
    fn format_level(&self) -> i16 {
        self.0.upgrade().map_or(1, |broker| broker.image().format_level())
    }

    fn comparison_wanted(&self, partition: TopicIdPartition) {
        if let Some(broker) = self.0.upgrade() {
            broker.log_reporter.want(partition);
        }
    }

    fn active_broker_epoch(&self, node: NodeId) -> Option<BrokerEpoch> {
        self.0.upgrade()?.active_broker_epoch(node)
    }

    fn can_serve(&self, node: NodeId, partition: TopicIdPartition) -> bool {
        self.0.upgrade().is_some_and(|broker| broker.can_serve(node, partition))
    }

    fn may_serve(&self, isr: &[NodeId]) -> bool {
        self.0.upgrade().is_some_and(|broker| broker.may_serve(isr))
    }

    fn unclean_epoch(&self, partition: TopicIdPartition) -> Option<LeaderEpoch> {
        self.0.upgrade()?.unclean_epoch(partition)
    }

    fn isr_change_wanted(&self, partition: TopicIdPartition) {
        if let Some(broker) = self.0.upgrade() {
            broker.isr_change_wanted(partition);
        }
    }

    fn tick_wanted(&self, partition: TopicIdPartition) {
        if let Some(broker) = self.0.upgrade() {
            broker.tick_wanted(partition);
        }
    }
}

impl Broker {
    /// Recovers the logs and begins to live, in the group that calls.
    pub(crate) fn start(
        cluster: Cluster,
        life: Life,
        path: &Path,
        previous_broker_epoch: BrokerEpoch,
        metadata_at_start: Arc<MetadataImage>,
    ) -> Result<Arc<Self>, kontiki_storage::storage::Error> {
        let owner = Owner {
            cluster_id: life.identity.cluster_id().expect("it is a member"),
            node_id: life.identity.node_id,
        };
        let config = StorageConfig {
            owner,
            metadata: metadata_at_start.clone(),
            dirs: vec![path.to_owned()],
            durability: cluster.plan.durability,
            retention_check_interval: Duration::from_secs(300),
            producer_expiration_ms: 86_400_000,
            recovery_threads: 1,
            progress: Arc::default(),
            compaction: CompactionConfig::default(),
            min_free: Some(0),
            on_trouble: Arc::new(|| {}),
        };
        let kept_page_cache = config.durability == Durability::PageCache
            && previous_broker_epoch != BrokerEpoch::NONE;
        let (logs, recovered) = LogDirs::open_simulated(&config, kept_page_cache)?;
        let node = life.identity.node_id;
        let others = cluster.plan.node_ids().filter(|other| *other != node);
        let leaders = others.map(|other| (other, FollowedLeader::default())).collect();
        let first_slot = u32::try_from(random(Seeded::number) >> 33).expect("31 bits");
        let log_reporter = LogReporter::new(
            life.identity.clone(),
            metadata_at_start,
            previous_broker_epoch,
            false,
        );
        let broker = Arc::new_cyclic(|me| Self {
            me: me.clone(),
            node,
            life,
            cluster,
            logs,
            recovered: Mutex::new(recovered.into_iter().map(|log| (log.id(), log)).collect()),
            partitions: Mutex::default(),
            image: Mutex::default(),
            applied: AtomicU64::new(0),
            isr_changes: Mutex::default(),
            isr_news: Notify::new(),
            ticks: Mutex::default(),
            // As every process: the slots of an earlier life mean nothing.
            next_slot: AtomicU32::new(first_slot),
            leaders,
            log_reporter,
            previous_broker_epoch,
        });
        spawn(broker.clone().run_lifecycle());
        spawn(broker.clone().run_reconciler());
        spawn(broker.clone().run_isr_changes());
        spawn(broker.clone().run_ticks());
        spawn(broker.clone().run_log_reporter());
        spawn(broker.clone().run_repairs());
        spawn(broker.clone().run_flusher());
        spawn(broker.clone().run_housekeeper());
        for leader in broker.leaders.keys() {
            spawn(broker.clone().run_follower(*leader));
        }
        Ok(broker)
    }

    pub(crate) fn partition(&self, id: TopicIdPartition) -> Option<Arc<Partition>> {
        self.partitions.lock().get(&id).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<Partition>> {
        self.partitions.lock().values().cloned().collect()
    }

    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.image.lock().clone()
    }

    /// A sync or a write has failed: nothing here serves any more.
    pub(crate) fn is_offline(&self) -> bool {
        self.logs.is_all_offline()
    }

    /// Something happened to the partition.
    pub(crate) fn touch(&self, id: TopicIdPartition) {
        self.cluster.truth.lock().touch(self.node, id);
    }

    async fn submit(
        &self,
        request: ControllerRequest,
        within: Duration,
    ) -> Option<Result<ControllerReply, Refusal>> {
        let principal = format!("broker-{}", self.node);
        self.life.quorum.submit(ControllerCall::new(principal, request), within).await.ok()
    }

    async fn run_lifecycle(self: Arc<Self>) {
        loop {
            let broker_epoch = self.register().await;
            loop {
                let request = ControllerRequest::Heartbeat(HeartbeatRequest {
                    node_id: self.node,
                    broker_epoch,
                    applied_index: self.applied.load(Ordering::Relaxed),
                    want_fence: self.is_offline() || self.holds_back(),
                    want_shutdown: false,
                    disk_stall_ms: 0,
                });
                let answer = self.submit(request, Duration::from_millis(200)).await;
                if let Some(Err(refusal)) = answer
                    && matches!(
                        refusal.code,
                        ErrorCode::StaleBrokerEpoch | ErrorCode::BrokerIdNotRegistered
                    )
                {
                    break;
                }
                sleep(Duration::from_millis(100)).await;
            }
        }
    }

    async fn register(&self) -> BrokerEpoch {
        let here = address(self.node);
        let identity = &self.life.identity;
        let request = ControllerRequest::RegisterBroker(RegisterBrokerRequest {
            cluster_id: identity.cluster_id().expect("formed"),
            registration: RegisterBrokerRecord {
                node_id: self.node,
                incarnation: identity.incarnation,
                raft_node_id: identity.directory_id.raft_node_id(),
                directory_ids: vec![identity.directory_id],
                endpoints: Endpoints { client: here.clone(), peer: here.clone(), admin: here },
                rack: None,
                features: if self.cluster.plan.is_upgraded {
                    supported_features()
                } else {
                    BTreeMap::new()
                },
            },
            previous_broker_epoch: self.previous_broker_epoch,
            unread_dirs: 0,
            accepts_lost_dirs: false,
            supersede: false,
        });
        loop {
            let answer = self.submit(request.clone(), Duration::from_secs(2)).await;
            if let Some(Ok(ControllerReply::RegisterBroker { broker_epoch })) = answer {
                identity.set_broker_epoch(broker_epoch);
                self.cluster.note(|| format!("{} is registered as {broker_epoch}", self.node));
                return broker_epoch;
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    async fn run_reconciler(self: Arc<Self>) {
        let mut images = self.life.quorum.images();
        loop {
            let image = images.borrow_and_update().clone();
            self.reconcile(&image);
            if images.changed().await.is_err() {
                return;
            }
            // Some brokers are behind for a while, and then leap over states.
            let slow = random(|random| random.below(100)) < 5;
            pause_up_to(if slow { 400 } else { 3 }).await;
        }
    }

    fn reconcile(&self, image: &Arc<MetadataImage>) {
        let own = image
            .broker(self.node)
            .filter(|broker| broker.registration.incarnation == self.life.identity.incarnation);
        let before = std::mem::replace(&mut *self.image.lock(), image.clone());
        let Some(own) = own else { return };
        if own.broker_epoch > self.life.identity.broker_epoch() {
            self.life.identity.set_broker_epoch(own.broker_epoch);
        }
        let is_held = |id: &TopicIdPartition| {
            image.partition(*id).is_some_and(|state| state.replicas.contains(&self.node))
        };
        let gone: Vec<_> = self.partitions.lock().extract_if(.., |id, _| !is_held(id)).collect();
        for (id, partition) in gone {
            self.cluster.truth.lock().forget_replica(self.node, id);
            partition.close();
            self.logs.delete(partition.log());
        }
        for topic in image.topics.values() {
            for (partition, state) in (0..).zip(&topic.partitions) {
                let id = TopicIdPartition { topic_id: topic.topic_id, partition };
                if !state.replicas.contains(&self.node) {
                    continue;
                }
                let name = TopicPartition { topic: topic.name.clone(), partition };
                let Some(held) = self.hold(id, name, image) else { continue };
                let is_leader = state.leader == self.node;
                match held.apply_image(state) {
                    RoleChange::Leader { new_epoch: true, epoch } => {
                        let end = held.log().end_offset();
                        self.cluster.note(|| {
                            format!("{} leads {partition}, epoch {epoch}, from {end}", self.node)
                        });
                    }
                    RoleChange::Follower { leader, new_epoch: true, .. } => self.follow(leader, id),
                    _ => {}
                }
                if is_leader && before.brokers != image.brokers && held.on_tick(time::now()) {
                    self.tick_wanted(id);
                }
                self.touch(id);
            }
        }
        let strays = std::mem::take(&mut *self.recovered.lock());
        for (_, log) in strays {
            self.logs.set_aside(&log);
        }
        self.applied.store(image.index, Ordering::Relaxed);
    }

    fn hold(
        &self,
        id: TopicIdPartition,
        name: TopicPartition,
        image: &MetadataImage,
    ) -> Option<Arc<Partition>> {
        if let Some(partition) = self.partition(id) {
            return Some(partition);
        }
        let config = image.topic_config(&name.topic, self.node);
        let log = match self.recovered.lock().remove(&id) {
            Some(log) => {
                log.update_config(config);
                log
            }
            None => self.logs.create(&name, id.topic_id, config).ok()?,
        };
        let events = Arc::new(Events(self.me.clone()));
        let partition = Partition::new(self.node, log, Timing::default(), events);
        self.partitions.lock().insert(id, partition.clone());
        Some(partition)
    }

    async fn run_isr_changes(self: Arc<Self>) {
        let mut sequence = 0;
        loop {
            let wanted = std::mem::take(&mut *self.isr_changes.lock());
            if wanted.is_empty() {
                self.isr_news.notified().await;
                continue;
            }
            let partitions: Vec<_> =
                wanted.iter().filter_map(|id| self.partition(*id)?.pending_alter()).collect();
            if partitions.is_empty() {
                continue;
            }
            sequence += 1;
            let broker_epoch = self.life.identity.broker_epoch();
            let node_id = self.node;
            let request = AlterPartitionRequest { node_id, broker_epoch, sequence, partitions };
            let results = loop {
                let call = ControllerRequest::AlterPartition(request.clone());
                match self.submit(call, Duration::from_millis(500)).await {
                    Some(Ok(ControllerReply::AlterPartition { results })) => {
                        break results.into_iter().map(Some).collect();
                    }
                    Some(_) => break vec![None; request.partitions.len()],
                    None => {}
                }
                // A resend keeps its number.
                sleep(Duration::from_millis(50)).await;
            };
            for (sent, result) in request.partitions.iter().zip(results) {
                if !matches!(result, Some(Ok(_))) {
                    sleep(Duration::from_millis(50)).await;
                }
                if let Some(partition) = self.partition(sent.partition) {
                    partition.on_alter_reply(sent, result);
                    self.touch(sent.partition);
                }
            }
        }
    }

    async fn run_log_reporter(self: Arc<Self>) {
        self.log_reporter.run(&self.life.quorum, |id| self.partition(id)).await;
    }

    async fn run_ticks(self: Arc<Self>) {
        loop {
            sleep(Duration::from_millis(100)).await;
            let wanted = std::mem::take(&mut *self.ticks.lock());
            for id in wanted {
                let Some(partition) = self.partition(id) else { continue };
                if partition.on_tick(time::now()) {
                    self.tick_wanted(id);
                }
                self.touch(id);
            }
        }
    }

    /// More of a log is durable, or its start is.
    fn on_durable(&self) -> OnDurable {
        let me = self.me.clone();
        Arc::new(move |log| {
            let Some(broker) = me.upgrade() else { return };
            if let Some(partition) = broker.partition(log.id()) {
                partition.on_durable();
                broker.touch(log.id());
            }
        })
    }

    async fn run_flusher(self: Arc<Self>) {
        let on_durable = self.on_durable();
        loop {
            // At first what was recovered: until then this life vouches for nothing of it.
            self.logs.flush(&on_durable);
            let stalls = random(|random| random.below(400)) == 0;
            pause_up_to(if stalls { 900 } else { 4 }).await;
        }
    }

    async fn run_housekeeper(self: Arc<Self>) {
        let on_durable = self.on_durable();
        loop {
            pause_up_to(1500).await;
            self.logs.keep_house(&on_durable);
        }
    }
}
