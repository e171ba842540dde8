//! Tells every partition of a transaction how it ended, and then its coordinator that all of them know.
//!
//! ```text
//! effect of a shard --> jobs, one item for each partition --> by leader --> WriteMarkers
//!                         ^-- later: no leader, no answer, not enough replicas --'   '--> the last item: complete
//! ```
//! A job is tried until it is done, or until its shard is led by somebody else or under another epoch: whoever loads the
//! shard finds the transaction in its log and begins anew. A deleted topic that does not take its marker at once gets it
//! later, from the metadata (`kept`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::super::Broker;
use super::bridge_8;
use super::kept::marker_of;
use crate::broker::coordinator::DueEffect;
use crate::controller::deleted::KeepOutcomes;
use crate::coordinator::transaction::{EPOCH_BUMP_FROM, Ending};
use crate::coordinator::{InternalTopic, Producer};
use crate::metadata::MetadataImage;
use crate::metadata::deleted::SoftDeletion;
use crate::metadata::kept_outcome::KeptOutcome;
use crate::net;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Form;
use crate::protocol::native::{Kind, Marker, WriteMarkersReply, WriteMarkersRequest};
use crate::types::cluster_clock::PERMIT_MAX;
use crate::types::log::{debug, info};
use crate::types::probes::regressed;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::tasks::boxed;
use crate::types::{LeaderEpoch, NodeId, TimestampMs, TopicIdPartition};

/// Markers in one request.
const MARKERS_MAX: usize = 2000;
/// Requests to one leader that are not answered yet: one that waits for replicas must not hold up the others.
const IN_FLIGHT_MAX: usize = 16;
/// Longer than a leader waits.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// The same for deleted topics, which must not hold a producer up.
const DELETED_TIMEOUT: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_millis(50);

/// What shards hand over to the task.
#[derive(Debug, Default)]
pub(crate) struct Markers {
    inbox: Mutex<Vec<DueEffect<Ending>>>,
    news: Notify,
}

impl Markers {
    pub(crate) fn add(&self, due: DueEffect<Ending>) {
        self.inbox.lock().push(due);
        self.news.notify_one();
    }

    /// Until the broker is gone.
    pub(crate) async fn run(self: Arc<Self>, broker: Weak<Broker>) {
        let mut sender = Sender::default();
        loop {
            sender.wait(&self.news).await;
            let Some(broker) = broker.upgrade() else { return };
            for due in std::mem::take(&mut *self.inbox.lock()) {
                sender.begin(due, &broker);
            }
            sender.send(&broker);
        }
    }
}

/// A transaction of which some partitions may have no marker yet.
#[derive(Debug)]
struct Job {
    ending: Ending,
    shard: i32,
    coordinator_epoch: LeaderEpoch,
    left: usize,
    /// The partitions that have got an item.
    known: BTreeSet<TopicIdPartition>,
}

impl Job {
    /// Items for the partitions that have none yet. Newer metadata can give a bare name to a further topic.
    fn new_items(&mut self, broker: &Broker) -> Vec<Item> {
        let mut partitions = bridge_8::partitions(&self.ending, &broker.control.images().borrow());
        partitions.extend(std::mem::take(&mut self.ending.partitions).into_iter().map(|it| (it, true)));
        partitions.retain(|id, _| self.known.insert(*id));
        self.left += partitions.len();
        let (job, coordinator_epoch) = ((self.ending.id.clone(), self.ending.producer), self.coordinator_epoch);
        let item = |(partition, is_awaited)| {
            Item { job: job.clone(), coordinator_epoch, partition, is_awaited, deleted_since: None, has_failed: false }
        };
        partitions.into_iter().map(item).collect()
    }
}

type JobId = (Arc<str>, Producer);

#[derive(Debug, Clone)]
struct Item {
    job: JobId,
    coordinator_epoch: LeaderEpoch,
    partition: TopicIdPartition,
    /// If false, it is skipped while it takes no writes; see [`bridge_8::partitions`].
    is_awaited: bool,
    /// When its topic was first found deleted, and the time of that deletion.
    deleted_since: Option<(Instant, TimestampMs)>,
    /// Whether its leader was asked last, in vain.
    has_failed: bool,
}

/// Where markers go. Those of deleted topics have requests of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Route {
    leader: NodeId,
    is_deleted: bool,
}

/// One request and what came of it.
struct Answer {
    /// `None`: the controller was asked.
    route: Option<Route>,
    number: u64,
    items: Vec<Item>,
    codes: Vec<ErrorCode>,
    broker: Arc<Broker>,
}

#[derive(Default)]
struct Sender {
    jobs: BTreeMap<JobId, Job>,
    ready: Vec<Item>,
    later: Vec<Item>,
    /// When the later ones are ready.
    retry_at: Option<Instant>,
    by_leader: BTreeMap<Route, Queue>,
    in_flight: JoinSet<Answer>,
    /// Requests, and the last of those that got no answer.
    sent: u64,
    given_up: u64,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<(Item, Marker)>,
    in_flight: usize,
}

impl Sender {
    /// Until there is something to do.
    async fn wait(&mut self, news: &Notify) {
        if self.later.is_empty() {
            self.retry_at = None;
        }
        let retry_at = *self.retry_at.get_or_insert_with(|| Instant::now() + RETRY);
        tokio::select! {
            () = news.notified() => {}
            Some(answer) = self.in_flight.join_next() => self.on_answer(answer),
            () = sleep_until(retry_at), if !self.later.is_empty() => {
                self.retry_at = None;
                self.ready.append(&mut self.later);
            }
        }
    }

    fn begin(&mut self, due: DueEffect<Ending>, broker: &Arc<Broker>) {
        let DueEffect { partition: shard, leader_epoch: coordinator_epoch, what: ending } = due;
        let id = (ending.id.clone(), ending.producer);
        match self.jobs.get_mut(&id) {
            Some(job) if job.coordinator_epoch > coordinator_epoch => return,
            // Its shard was loaded again, and takes the end of this job for what it wants.
            Some(job) if job.coordinator_epoch == coordinator_epoch => {
                job.ending.loading = ending.loading;
                return;
            }
            _ => {}
        }
        let mut job = Job { ending, shard, coordinator_epoch, left: 0, known: BTreeSet::new() };
        self.ready.extend(job.new_items(broker));
        if job.left == 0 {
            complete(job, broker);
        } else {
            self.jobs.insert(id, job);
        }
    }

    fn on_answer(&mut self, answer: Result<Answer, tokio::task::JoinError>) {
        let Ok(Answer { route, number, items, codes, broker }) = answer else { return };
        if codes.contains(&ErrorCode::NetworkException) {
            self.given_up = self.given_up.max(number);
        }
        if let Some(queue) = route.and_then(|it| self.by_leader.get_mut(&it)) {
            queue.in_flight -= 1;
        }
        for (item, code) in items.into_iter().zip(codes) {
            match code {
                ErrorCode::None => self.on_written(&item, &broker),
                // Somebody newer has ended this transaction, or will.
                ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced => {
                    info!(id = %item.job.0, partition = ?item.partition, ?code, "transaction marker fenced by a newer epoch");
                    if self.current(&item).is_some() {
                        self.jobs.remove(&item.job);
                    }
                }
                _ => {
                    debug!(id = %item.job.0, partition = ?item.partition, ?code, "transaction marker not written; retrying");
                    self.later.push(Item { has_failed: route.is_some(), ..item });
                }
            }
        }
    }

    /// The partition knows, or is gone.
    fn on_written(&mut self, item: &Item, broker: &Arc<Broker>) {
        let Some(job) = self.current(item) else { return };
        job.left -= 1;
        if job.left > 0 {
            return;
        }
        let more = job.new_items(broker);
        if more.is_empty()
            && let Some(job) = self.jobs.remove(&item.job)
        {
            complete(job, broker);
        }
        self.later.extend(more);
    }

    fn current(&mut self, item: &Item) -> Option<&mut Job> {
        self.jobs.get_mut(&item.job).filter(|job| job.coordinator_epoch == item.coordinator_epoch)
    }

    fn send(&mut self, broker: &Arc<Broker>) {
        let published = broker.image();
        // The one that `while_led` goes by: it gives up a request at once if one of its partitions has moved.
        let image = broker.control.images().borrow().clone();
        let (mut kept, mut outcomes) = (Vec::new(), Vec::new());
        let given_up = (broker.node_id(), broker.identity.incarnation, self.given_up);
        for mut item in std::mem::take(&mut self.ready) {
            let Some(job) = self.current(&item) else { continue };
            if !is_led(&published, job, broker.node_id()) {
                self.jobs.remove(&item.job);
                continue;
            }
            let id = item.partition;
            let Some(state) = image.partition(id) else {
                self.on_written(&item, broker);
                continue;
            };
            let (Ending { producer, commit, version, .. }, coordinator_epoch) = (&job.ending, job.coordinator_epoch);
            let (producer_epoch, commit, is_epoch_bumped) = (producer.epoch, *commit, *version >= EPOCH_BUMP_FROM);
            let key = (id, producer.id);
            // The outcome of an earlier transaction comes first.
            let leader = state.leader.known().filter(|_| image.kept_outcome(&key).is_none());
            let is_open = || leader.is_some() && takes_writes(&image, id);
            let can_keep = image.form() == Form::Current && !regressed!(AwaitDeletedTopics);
            let deletion = image.rows::<SoftDeletion>().get(&id.topic_id).filter(|_| can_keep);
            let (is_deleted, deleted_ms) = (deletion.is_some(), deletion.map_or(0, |it| it.deleted_ms));
            let known = item.deleted_since.filter(|(_, of)| *of == deleted_ms);
            item.deleted_since = is_deleted.then(|| known.unwrap_or((Instant::now(), deleted_ms)));
            // Until its permit ends, a leader that has missed the deletion takes the next transaction of this epoch for
            // more of this one.
            let may_keep = item.deleted_since.is_some_and(|(since, _)| is_epoch_bumped || Instant::now() > since + PERMIT_MAX);
            let outcome = KeptOutcome { producer_epoch, commit, coordinator_epoch, is_epoch_bumped, deleted_ms, given_up };
            match leader {
                _ if may_keep && (item.has_failed || !is_open()) => {
                    outcomes.push((job.shard, key, outcome));
                    kept.push(item);
                }
                _ if !item.is_awaited && !is_open() => self.on_written(&item, broker),
                None => self.later.push(item),
                Some(leader) => {
                    let queue = self.by_leader.entry(Route { leader, is_deleted }).or_default();
                    queue.waiting.push_back((item, marker_of(key, &outcome)));
                }
            }
        }
        for (items, outcomes) in kept.chunks(MARKERS_MAX).zip(outcomes.chunks(MARKERS_MAX)) {
            self.in_flight.spawn(boxed(keep(broker.clone(), items.to_vec(), KeepOutcomes(outcomes.to_vec()))));
        }
        for (route, queue) in &mut self.by_leader {
            while !queue.waiting.is_empty() && queue.in_flight < IN_FLIGHT_MAX {
                let count = queue.waiting.len().min(MARKERS_MAX);
                let is_there = |(_, marker): &(Item, Marker)| {
                    image.partition(marker.partition).is_some_and(|it| it.leader == route.leader)
                };
                let (there, moved): (Vec<_>, Vec<_>) =
                    queue.waiting.drain(..count).partition(is_there);
                self.later.extend(moved.into_iter().map(|(item, _)| item));
                if there.is_empty() {
                    continue;
                }
                let (items, markers) = there.into_iter().unzip();
                queue.in_flight += 1;
                self.sent += 1;
                let request = WriteMarkersRequest {
                    sender: broker.identity.incarnation,
                    number: self.sent,
                    given_up: self.given_up,
                    markers,
                };
                self.in_flight.spawn(boxed(call(broker.clone(), *route, items, request)));
            }
        }
        self.by_leader.retain(|_, queue| queue.in_flight > 0);
    }
}

/// Whether the shard of the job is still led here, under the same epoch.
fn is_led(image: &MetadataImage, job: &Job, me: NodeId) -> bool {
    InternalTopic::TransactionState.find(image).is_some_and(|(topic_id, _)| {
        let shard = image.partition(TopicIdPartition { topic_id, partition: job.shard });
        shard.is_some_and(|it| it.leader == me && it.leader_epoch == job.coordinator_epoch)
    })
}

pub(super) fn takes_writes(image: &MetadataImage, id: TopicIdPartition) -> bool {
    image.topic_and_partition(id).is_some_and(|(topic, state)| {
        state.leader.known().is_some() && state.isr.len() >= image.min_isr(&topic.name).of(state.settled_count())
    })
}

async fn keep(broker: Arc<Broker>, items: Vec<Item>, request: KeepOutcomes) -> Answer {
    let code = |is_kept| if is_kept { ErrorCode::None } else { ErrorCode::RequestTimedOut };
    let codes = broker.keep_outcomes(request).await.into_iter().map(code).collect();
    Answer { route: None, number: 0, items, codes, broker }
}

async fn call(
    broker: Arc<Broker>,
    route: Route,
    items: Vec<Item>,
    request: WriteMarkersRequest,
) -> Answer {
    let (leader, number, count) = (route.leader, request.number, items.len());
    let partitions: Vec<_> = request.markers.iter().map(|marker| marker.partition).collect();
    let written = broker.while_led(leader, &partitions, write(&broker, leader, request));
    let written = match route.is_deleted {
        true => crate::types::tasks::timeout(DELETED_TIMEOUT, written).await.ok().flatten(),
        false => written.await,
    };
    let codes = match written {
        Some(Ok(codes)) if codes.len() == count => codes,
        other => {
            debug!(%leader, ?other, "transaction marker request not answered");
            vec![ErrorCode::NetworkException; count]
        }
    };
    Answer { route: Some(route), number, items, codes, broker }
}

async fn write(
    broker: &Arc<Broker>,
    leader: NodeId,
    request: WriteMarkersRequest,
) -> Result<Vec<ErrorCode>, net::Error> {
    if leader == broker.node_id() {
        // An append may hang: it holds up nobody but this task.
        let broker = broker.clone();
        let written = tokio::spawn(boxed(async move { broker.write_markers_of(request).await }));
        return Ok(written.await.unwrap_or_default());
    }
    let answer = broker.call_peer(leader, Kind::WriteMarkers, &request, CALL_TIMEOUT).await;
    answer.map(|(WriteMarkersReply { codes }, _)| codes)
}

/// Has the coordinator write down that the transaction is over.
fn complete(job: Job, broker: &Arc<Broker>) {
    let (broker, job) = (Arc::downgrade(broker), Arc::new(job));
    tokio::spawn(boxed(async move {
        while let Some(broker) = broker.upgrade() {
            let (ended, owner) = (job.clone(), Arc::downgrade(&broker));
            let shards = &broker.coordinators.transactions;
            let completed = shards.run_on(Some(job.shard), move |shard, context| {
                if let Some(broker) = owner.upgrade() {
                    broker.completions.resume(&broker.coordinators.transactions, &ended.ending.id);
                }
                (shard.complete(&ended.ending, context), ())
            });
            drop(broker);
            match completed.await {
                Ok(()) | Err(ErrorCode::NotCoordinator) => return,
                // It may be written or not: to write it again does nothing.
                Err(_) => sleep(RETRY).await,
            }
        }
    }));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::testing::Nodes;
    use crate::metadata::config::Durability;
    use crate::types::TopicId;

    fn item() -> Item {
        let job = ("id".into(), Producer { id: 1, epoch: 0 });
        let partition = TopicIdPartition { topic_id: TopicId::ZERO, partition: 0 };
        Item { job, coordinator_epoch: LeaderEpoch(1), partition, is_awaited: true, deleted_since: None, has_failed: false }
    }

    /// A marker that waits for its turn at a leader.
    fn waiting_for(leader: NodeId, topic_id: TopicId) -> Sender {
        let marker = Marker {
            partition: TopicIdPartition { topic_id, partition: 0 },
            producer_id: 1,
            producer_epoch: 0,
            commit: true,
            coordinator_epoch: 1,
            is_epoch_bumped: false,
        };
        let mut sender = Sender::default();
        sender.by_leader.entry(Route { leader, is_deleted: false }).or_default().waiting.push_back((item(), marker));
        sender
    }

    #[tokio::test]
    async fn a_partition_without_a_leader_keeps_nobody_busy() {
        let mut sender = Sender { later: vec![item()], ..Sender::default() };
        let (news, begun) = (Notify::new(), Instant::now());
        for _ in 0..4 {
            sender.wait(&news).await;
            assert_eq!(sender.ready.len(), 1);
            sender.later.append(&mut sender.ready);
        }
        assert!(begun.elapsed() >= 4 * RETRY);
    }

    #[tokio::test]
    async fn what_waits_for_a_leader_goes_to_the_next_one() {
        let nodes = Nodes::start(1, Durability::PageCache).await;
        let (present, former) = (NodeId(1), NodeId(2));
        let topic_id = nodes.create_topic(present, "t", 1, 1).await;
        let mut sender = waiting_for(former, topic_id);
        sender.send(nodes.broker(present));
        assert_eq!((sender.later.len(), sender.in_flight.len()), (1, 0));
    }

    #[tokio::test]
    async fn leaders_are_known_before_their_image_is_published() {
        let nodes = Nodes::start(1, Durability::PageCache).await;
        let leader = NodeId(1);
        let topic_id = nodes.create_topic(leader, "t", 1, 1).await;
        let broker = nodes.broker(leader);
        broker.publication.publish(Arc::default());
        let mut sender = waiting_for(leader, topic_id);
        sender.send(broker);
        assert_eq!((sender.later.len(), sender.in_flight.len()), (0, 1));
    }
}
