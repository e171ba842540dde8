//! Runs coordinators: one shard per partition of an internal topic that this broker leads (replication.md 4.1).
//!
//! [`Coordinators`] has the shards of each kind and starts and ends them as leaderships come and go. A shard is one task
//! with a queue; see `shard` for its life. `internal_topics` makes the topics.
//!
//! Invariant: nobody else has written to the partition since the shard was loaded. It lives under one leader epoch, or,
//! where the machine allows it, under adjacent ones that this broker leads: between them nobody can have led.

#[cfg(test)]
mod coordinator_test;
mod internal_topics;
mod load;
mod operation;
mod shard;

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::{Duration, Instant};

use parking_lot::RwLock;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

pub(super) use self::internal_topics::keep_replicated;
pub use self::internal_topics::{InternalTopicConfig, InternalTopicsConfig};
use self::load::Throttle;
use self::operation::Operation;
use self::shard::{COMMIT_TIMEOUT, Shard};
use super::conditions::outcomes::Outcomes;
use super::{BrokerConfig, BrokerResources};
use super::conditions::{Observations, kinds};
use super::publication::Publication;
use super::registry::Registry;
use crate::broker::transactions::{Demand, Markers};
use crate::coordinator::group::GroupShard;
use crate::coordinator::transaction::TransactionShard;
use crate::coordinator::{Changes, Context, InternalTopic, StateMachine, Ticket, partition_of};
use crate::metadata::{MetadataDelta, MetadataImage, PartitionDelta};
use crate::protocol::ErrorCode;
use crate::storage::{TransactionMarker, VerificationGuard};
use crate::types::gather::Gather;
use crate::types::tasks::{boxed, spawn_on};
use crate::types::{LeaderEpoch, NodeId, TopicId, TopicIdPartition, time};

/// Requests of one shard that wait for it. More are told to come again.
const QUEUE_SIZE: usize = 16_384;

/// Shards that read their logs at a time. Each takes a thread, whose stack counts against a memory rlimit.
const LOADS_MAX: usize = 8;

/// All shards of this broker.
#[derive(Debug)]
pub struct Coordinators {
    pub groups: Shards<GroupShard>,
    pub transactions: Shards<TransactionShard>,
}

impl Coordinators {
    pub(super) fn new(
        node_id: NodeId,
        config: &BrokerConfig,
        resources: &BrokerResources,
        registry: Arc<Registry>,
        publication: Arc<Publication>,
        markers: Arc<Markers>,
        outcomes: Arc<Outcomes>,
    ) -> Self {
        let (groups, transactions) = (config.groups.clone(), config.transactions.clone());
        let (quotas, rebalances) =
            (resources.quotas.clone(), resources.metrics.workload.rebalances.clone());
        let settings = publication.group_settings.clone();
        let surroundings = Arc::new(Surroundings {
            node_id,
            data: resources.data.clone(),
            registry,
            publication,
            outcomes,
            started: time::now(),
            loads: Semaphore::new(LOADS_MAX),
            throttle: Throttle::new(quotas.clone()),
        });
        let limits = quotas.clone();
        let make = move || {
            let mut shard = GroupShard::new(groups.clone(), settings.clone());
            shard.observe_rebalances(rebalances.clone());
            if let Some(quotas) = &quotas {
                shard.limit(&quotas.groups, &quotas.offsets, &quotas.members);
            }
            shard
        };
        let mut groups =
            Shards::new(InternalTopic::ConsumerOffsets, surroundings.clone(), make, |effect| {
                match effect.what {}
            });
        groups.commit_timeout = config.commit_timeout;
        let make = move || {
            let mut shard = TransactionShard::new(transactions.clone());
            if let Some(quotas) = &limits {
                shard.limit(&quotas.transactional_ids, &quotas.transaction_partitions);
            }
            shard
        };
        let on_effect = move |due| markers.add(due);
        let transactions =
            Shards::new(InternalTopic::TransactionState, surroundings, make, on_effect);
        Self { groups, transactions }
    }

    /// Takes up what this broker leads since this image, and drops what it does not lead any more. Called after the
    /// partitions have followed the image.
    pub(super) fn follow(&self, image: &MetadataImage, delta: &MetadataDelta) {
        if !delta.partitions.is_empty() {
            self.groups.follow(image, delta);
            self.transactions.follow(image, delta);
        }
    }
}

/// Where shards run.
#[derive(Debug)]
struct Surroundings {
    node_id: NodeId,
    data: Handle,
    registry: Arc<Registry>,
    publication: Arc<Publication>,
    outcomes: Arc<Outcomes>,
    /// From here on [`Context::now_ms`] counts.
    started: Instant,
    loads: Semaphore,
    throttle: Throttle,
}

/// Something that a shard wants done, now that what it decided with it is committed.
#[derive(Debug)]
pub(super) struct DueEffect<E> {
    pub partition: i32,
    pub leader_epoch: LeaderEpoch,
    pub what: E,
}

/// The shards of one kind.
pub struct Shards<M: StateMachine> {
    topic: InternalTopic,
    surroundings: Arc<Surroundings>,
    commit_timeout: Duration,
    make: Arc<dyn Fn() -> M + Send + Sync>,
    on_effect: Arc<dyn Fn(DueEffect<M::Effect>) + Send + Sync>,
    led: RwLock<BTreeMap<i32, Led<M>>>,
    /// Changes when topics or partitions have come or gone.
    topics: watch::Sender<()>,
}

/// A shard from outside. It ends when this is dropped.
struct Led<M: StateMachine> {
    topic_id: TopicId,
    epoch: watch::Sender<LeaderEpoch>,
    queue: mpsc::Sender<Operation<M>>,
    load_error: watch::Receiver<Option<String>>,
    _stop: oneshot::Sender<()>,
}

impl<M: StateMachine> Led<M> {
    /// Whether it goes on under this epoch of this topic; then it knows.
    fn goes_on(&self, topic_id: TopicId, epoch: LeaderEpoch) -> bool {
        let known = *self.epoch.borrow();
        let goes_on = topic_id == self.topic_id && epochs::<M>(known).contains(&epoch);
        if goes_on {
            self.epoch.send_replace(epoch);
        }
        goes_on
    }
}

/// The epochs under which a machine may write that last heard of this one. A change of leader takes two to come back.
fn epochs<M: StateMachine>(known: LeaderEpoch) -> RangeInclusive<LeaderEpoch> {
    let last = if M::OUTLIVES_EPOCHS { known.next() } else { known };
    known..=last
}

impl<M: StateMachine> fmt::Debug for Shards<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shards").field("topic", &self.topic).finish_non_exhaustive()
    }
}

impl<M: StateMachine> Shards<M> {
    fn new(
        topic: InternalTopic,
        surroundings: Arc<Surroundings>,
        make: impl Fn() -> M + Send + Sync + 'static,
        on_effect: impl Fn(DueEffect<M::Effect>) + Send + Sync + 'static,
    ) -> Self {
        Self {
            topic,
            surroundings,
            commit_timeout: COMMIT_TIMEOUT,
            make: Arc::new(make),
            on_effect: Arc::new(on_effect),
            led: RwLock::default(),
            topics: watch::channel(()).0,
        }
    }

    /// Runs an operation on the shard of a group or transactional id. Queued before this returns; the reply comes when
    /// what it tells of is committed. Errors are those that clients of a coordinator know: whoever gets one may ask
    /// again, and must not take an operation for not done.
    pub fn run<R: Send + 'static>(
        &self,
        key: &str,
        operation: impl FnOnce(&mut M, &Context<'_>) -> (Changes<M>, R) + Send + 'static,
    ) -> Pending<R> {
        let partition = self.partition_of(key);
        self.run_on(partition, operation)
    }

    /// As [`Shards::run`], of an operation that only looks: it is served even where nothing can be written because
    /// replicas are missing.
    pub fn read<R: Send + 'static>(
        &self,
        key: &str,
        look: impl FnOnce(&M, &Context<'_>) -> R + Send + 'static,
    ) -> Pending<R> {
        self.read_on(self.partition_of(key), look)
    }

    /// As [`Shards::read`], on the shard of a partition.
    pub fn read_on<R: Send + 'static>(
        &self,
        partition: Option<i32>,
        look: impl FnOnce(&M, &Context<'_>) -> R + Send + 'static,
    ) -> Pending<R> {
        let (operation, reply) = Operation::read(look);
        self.send(partition, operation);
        Pending(reply)
    }

    /// As [`Shards::run`], for an operation that may answer later, under the ticket that it gets.
    pub fn run_late(
        &self,
        key: &str,
        operation: impl FnOnce(&mut M, Ticket, &Context<'_>) -> Changes<M> + Send + 'static,
    ) -> Pending<M::Late> {
        let (operation, reply) = Operation::late(operation);
        self.send(self.partition_of(key), operation);
        Pending(reply)
    }

    /// As [`Shards::run`], on the shard of a partition.
    pub fn run_on<R: Send + 'static>(
        &self,
        partition: Option<i32>,
        operation: impl FnOnce(&mut M, &Context<'_>) -> (Changes<M>, R) + Send + 'static,
    ) -> Pending<R> {
        let (operation, reply) = Operation::now(None, operation);
        self.send(partition, operation);
        Pending(reply)
    }

    /// As [`Shards::run`], for an operation whose records are part of a transaction: `guard` is what
    /// `begin_verification` of the partition gave before the coordinator of the transaction was asked.
    pub fn run_in_transaction<R: Send + 'static>(
        &self,
        key: &str,
        guard: Option<VerificationGuard>,
        operation: impl FnOnce(&mut M, &Context<'_>) -> (Changes<M>, R) + Send + 'static,
    ) -> Pending<R> {
        let (operation, reply) = Operation::now(guard, operation);
        self.send(self.partition_of(key), operation);
        Pending(reply)
    }

    /// Ends a transaction in a partition of the shards, in its log and in the shard, if somebody still wants that.
    pub(in crate::broker) fn write_marker(
        &self,
        partition: i32,
        marker: TransactionMarker,
        demand: Demand,
    ) -> Pending<()> {
        let (sender, reply) = oneshot::channel();
        self.send(Some(partition), Operation::End(marker, demand, sender));
        Pending(reply)
    }

    /// The partitions whose shards are here.
    pub fn led(&self) -> Vec<i32> {
        self.led.read().keys().copied().collect()
    }

    /// Who coordinates the key, by the published image. `None` before the first use of the topic.
    pub fn partition_of(&self, key: &str) -> Option<i32> {
        let find = |image: &MetadataImage| self.topic.find(image);
        let (_, count) = self.surroundings.publication.with_image(find)?;
        Some(partition_of(key, count))
    }

    pub(super) fn observe(&self, found: &mut Observations) {
        for (partition, shard) in self.led.read().iter() {
            if let Some(error) = &*shard.load_error.borrow() {
                let cause = format!("broker {}: {error}", self.surroundings.node_id);
                let (kind, topic) = (&kinds::COORDINATOR_FAILING, self.topic.name());
                found.add_partition(kind, topic, *partition, &cause);
            }
        }
    }

    fn send(&self, partition: Option<i32>, operation: Operation<M>) {
        let led = self.led.read();
        match partition.and_then(|partition| led.get(&partition)) {
            None => operation.refuse(ErrorCode::NotCoordinator),
            Some(shard) => {
                if let Err(mpsc::error::TrySendError::Full(operation)) =
                    shard.queue.try_send(operation)
                {
                    operation.refuse(ErrorCode::CoordinatorLoadInProgress);
                }
            }
        }
    }

    fn follow(&self, image: &MetadataImage, delta: &MetadataDelta) {
        let me = self.surroundings.node_id;
        let topic = image.topic(self.topic.name());
        let now: BTreeMap<i32, (TopicId, LeaderEpoch)> = topic
            .into_iter()
            .flat_map(|topic| {
                (0..).zip(&topic.partitions).map(|(p, state)| (topic.topic_id, p, state))
            })
            .filter(|(_, _, state)| state.leader == me)
            .map(|(topic_id, partition, state)| (partition, (topic_id, state.leader_epoch)))
            .gather();
        let mut led = self.led.write();
        led.retain(|partition, shard| {
            now.get(partition).is_some_and(|(topic_id, epoch)| shard.goes_on(*topic_id, *epoch))
        });
        for (partition, (topic_id, epoch)) in now {
            if !led.contains_key(&partition)
                && let Some(shard) = self.start(TopicIdPartition { topic_id, partition }, epoch)
            {
                led.insert(partition, shard);
            }
        }
        let is_news = |change: &PartitionDelta| change.old.is_none() || change.new.is_none();
        if delta.partitions.iter().any(is_news) {
            self.topics.send_replace(());
        }
    }

    fn start(&self, id: TopicIdPartition, epoch: LeaderEpoch) -> Option<Led<M>> {
        // Without a replica here, which is not in order but not to be repaired from here either, there is no shard.
        let partition = self.surroundings.registry.get(id)?;
        let (queue, requests) = mpsc::channel(QUEUE_SIZE);
        let (stop, stopped) = oneshot::channel();
        let (epoch, known_epoch) = watch::channel(epoch);
        let (report_error, load_error) = watch::channel(None);
        let shard = Shard {
            load_error: report_error,
            commit_timeout: self.commit_timeout,
            partition,
            epoch: known_epoch,
            surroundings: self.surroundings.clone(),
            make: self.make.clone(),
            on_effect: self.on_effect.clone(),
            topics: self.topics.subscribe(),
        };
        spawn_on(&self.surroundings.data, boxed(shard.run(requests, stopped)));
        Some(Led { topic_id: id.topic_id, epoch, queue, load_error, _stop: stop })
    }
}

/// An operation that was asked for. Dropping this does not undo it.
#[derive(Debug)]
pub struct Pending<R>(oneshot::Receiver<Result<R, ErrorCode>>);

impl<R> Future for Pending<R> {
    type Output = Result<R, ErrorCode>;

    /// A shard that ended, or never was here, drops what it was asked.
    fn poll(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(cx).map(|reply| reply.unwrap_or(Err(ErrorCode::NotCoordinator)))
    }
}
