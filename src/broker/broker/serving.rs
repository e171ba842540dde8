//! What clients do with partitions: produce, fetch, list offsets.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use super::conditions::outcomes::{Access, Outcomes};
use super::metrics::topic_metrics::BatchSize;
use super::partition::{FetchLimits, FetchedSlice, Partition, ProduceOutcome, TierQuery, TrimResult};
use super::purgatory::FetchWaiter;
use super::schemas::Validator;
use super::tier::Waiting;
use super::{Broker, Enlisting, FetchQuery, cold_read, disk_watch, producer_limit};
use crate::controller::protection;
use crate::coordinator::InternalTopic;
use crate::broker::usage::Client;
use crate::metadata::BrokerImage;
use crate::metadata::deleted::is_hidden;
use crate::metadata::reasons::ReplicaFault;
use crate::protocol::ErrorCode;
use crate::protocol::native::{ListedOffset, OffsetQuery, PartitionError, Produced, ReplicaState};
use crate::record::schema_ids::{IdCheck, SchemaIds};
use crate::storage::Admission;
use crate::storage::open_files::slices_per_fetch_max;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{LeaderEpoch, NodeId, Offset, TopicIdPartition, time};

/// Longest wait of a fetch: its memory is kept that long.
const FETCH_WAIT_MAX: Duration = Duration::from_secs(60);

/// An append, and the validator that refused it.
type Attempt = (ProduceOutcome, Option<Box<Validator>>);
type IsReachable<'a> = &'a (dyn Fn(&BrokerImage) -> bool + Sync);

/// The batches of one produce request.
#[derive(Debug)]
pub struct ProduceQuery<'a> {
    pub entries: Vec<(TopicIdPartition, BytesMut)>,
    /// -1, 0 or 1.
    pub acks: i16,
    pub timeout: Duration,
    /// The client for which the bytes are counted.
    pub client: Option<&'a Client>,
    pub origin: WriteOrigin,
    /// The answer of the transaction's coordinator for each entry, if it was asked.
    pub enlisting: Option<Enlisting>,
}

/// Where the batches of a produce request come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteOrigin {
    Producer,
    /// The rollback of a cluster link. The other cluster has accepted its batches, so the schema registry's guards let
    /// them pass.
    Rollback,
}

impl ProduceQuery<'_> {
    /// A producer's request that counts for no client, and about which no transaction coordinator was asked.
    pub fn new(entries: Vec<(TopicIdPartition, BytesMut)>, acks: i16, timeout: Duration) -> Self {
        Self { entries, acks, timeout, client: None, origin: WriteOrigin::Producer, enlisting: None }
    }
}

impl Broker {
    /// Appends each batch to its partition before it returns; the future completes when all of them count as written
    /// under `acks`, or have failed, or `timeout` has passed. Results are in the order of the entries.
    pub fn produce(
        &self,
        query: ProduceQuery<'_>,
    ) -> impl Future<Output = Vec<Result<Produced, PartitionError>>> + Send + 'static + use<> {
        counted(self.work.outcomes.clone(), self.append_all(query))
    }

    fn append_all(&self, query: ProduceQuery<'_>) -> Vec<(TopicIdPartition, Attempt)> {
        let ProduceQuery { entries, acks, timeout, client, origin, enlisting } = query;
        let mut guards = enlisting.unwrap_or_default().into_iter();
        let deadline = time::now() + timeout;
        let (mut writes, mut unseen) = (client.map(Client::writes), client);
        let outcomes = entries.into_iter().map(|(id, batch)| {
            let size = batch.len() as u64;
            if let Some(client) = unseen.take() {
                client.on_produce(acks, &batch);
            }
            let (outcome, validator) = guards
                .next()
                .unwrap_or(Ok(None))
                .and_then(|guard| {
                    let admission = Admission { guard, ..Admission::default() };
                    let attempt = self.append(id, batch, acks, deadline, admission, origin);
                    if let Err(error) | Ok((ProduceOutcome::Done(Err(error)), _)) = &attempt {
                        self.work.outcomes.on_error(id, Access::Write, error);
                    }
                    attempt
                })
                .unwrap_or_else(|error| (ProduceOutcome::Done(Err(error)), None));
            if matches!(outcome, ProduceOutcome::Done(Err(_))) {
                self.metrics.produce_refusals.inc();
                // A producer that is refused still depends on the topic.
                writes.iter_mut().filter(|_| self.partition(id).is_some()).for_each(|it| it.add(id.topic_id, 0));
            } else {
                self.metrics.produced_batches.inc();
                self.metrics.produced_bytes.inc_by(size);
                writes.iter_mut().for_each(|it| it.add(id.topic_id, size));
            }
            (id, (outcome, validator))
        });
        disk_watch::append_together(|| outcomes.collect())
    }

    /// Appends batches that have their offsets already. See [`Partition::import`].
    pub async fn import(
        &self,
        id: TopicIdPartition,
        batches: BytesMut,
        expected_end: Offset,
        timeout: Duration,
    ) -> Result<Produced, PartitionError> {
        let partition = self.find_writable(id)?;
        match partition.import(batches, expected_end, time::now() + timeout) {
            ProduceOutcome::Done(result) => result,
            ProduceOutcome::Wait(waiter) => waiter.await,
        }
    }

    /// How far the replica here is, leader or not.
    pub fn replica_state(&self, id: TopicIdPartition) -> Result<ReplicaState, PartitionError> {
        let partition = self.find_partition(id)?;
        let log = partition.log();
        if !log.is_online() {
            return Err(PartitionError::new(ErrorCode::KafkaStorageError, "its log directory has failed"));
        }
        Ok(ReplicaState {
            log_start_offset: log.start_offset(),
            high_watermark: partition.high_watermark(),
            end_offset: log.end_offset(),
            last_epoch: log.latest_epoch(),
            size: log.size(),
        })
    }

    /// See [`Partition::read_replica`].
    pub fn read_replica(
        &self,
        id: TopicIdPartition,
        from: Offset,
        upper: Offset,
        bytes_max: usize,
    ) -> Result<FetchedSlice, PartitionError> {
        let partition = self.find_partition(id).map_err(|error| {
            let is_absent = error.code == ErrorCode::NotLeaderOrFollower;
            let cause = self.registry.not_created.lock().get(&id).filter(|_| is_absent).cloned();
            cause.map_or(error, |cause| {
                PartitionError::new(ErrorCode::KafkaStorageError, ReplicaFault::NotCreated { cause }.to_string())
            })
        })?;
        disk_watch::on_log(partition.log(), || partition.read_replica(from, upper, bytes_max))
    }

    /// As [`Broker::read_replica`], also from the bucket. Fails while those records are loaded.
    pub(super) fn read_records(
        &self,
        id: TopicIdPartition,
        from: Offset,
        bytes_max: usize,
    ) -> Result<FetchedSlice, PartitionError> {
        let partition = self.find_partition(id)?;
        let log = partition.log();
        let local = self.read_replica(id, from, Offset::MAX, bytes_max)?;
        let log_start_offset = log.first_offset();
        if !(log_start_offset..log.local_offset()).contains(&from) {
            return Ok(FetchedSlice { log_start_offset, ..local });
        }
        let limits = FetchLimits { bytes_max, at_least_one: true, committed_only: false, from_followers: false };
        let read = partition.fetch_read(from, LeaderEpoch::NONE, LeaderEpoch::NONE, limits)?;
        if read.slice.is_empty() { Err(super::tier::Miss::Loading.into()) } else { Ok(read) }
    }

    fn append(
        &self,
        id: TopicIdPartition,
        batch: BytesMut,
        acks: i16,
        deadline: std::time::Instant,
        admission: Admission,
        origin: WriteOrigin,
    ) -> Result<Attempt, PartitionError> {
        let is_rollback = origin == WriteOrigin::Rollback;
        if !matches!(acks, -1..=1) {
            let message = format!("acks must be -1, 0 or 1, not {acks}");
            return Err(PartitionError::new(ErrorCode::InvalidRequiredAcks, message));
        }
        let partition = self.find_writable(id)?;
        if !is_rollback && self.is_registry_topic(&partition.name().topic) {
            let message = "only the schema registry writes to this topic";
            return Err(PartitionError::new(ErrorCode::InvalidTopicException, message));
        }
        if let Some(quotas) = &self.quotas {
            producer_limit::admit(&quotas.producer_ids, &partition, &batch)
                .map_err(|it| PartitionError::new(ErrorCode::PolicyViolation, it.to_string()))?;
        }
        let size = BatchSize::of(&batch);
        let mut validator = if is_rollback { None } else { Validator::of(self, &partition, &batch)? };
        let mut check = validator.as_mut().map(|it| |ids: &SchemaIds| it.check(ids));
        let check = check.as_mut().map(|it| it as IdCheck<'_>);
        let outcome = partition.produce(batch, acks, deadline, admission, check);
        if !matches!(outcome, ProduceOutcome::Done(Err(_))) {
            self.metrics.workload.traffic(&partition).on_produced(size);
        }
        Ok((outcome, validator.and_then(Validator::finish)))
    }

    /// Reads all entries; waits while they are fewer than `bytes_min` bytes, no more could be read and none is refused,
    /// until `wait` has passed. At least one batch is returned, if there is one, however large.
    /// Only a broker that the client can reach becomes its preferred read replica.
    pub async fn fetch(
        &self,
        query: &FetchQuery,
        is_reachable: IsReachable<'_>,
    ) -> Vec<Result<FetchedSlice, PartitionError>> {
        let began = Instant::now();
        let partitions: Vec<_> =
            query.entries.iter().map(|entry| self.find_partition(entry.partition)).collect();
        loop {
            let read_all = || self.read_all(query, &partitions, is_reachable);
            let mut read = cold_read::run(searches_files(query, &partitions), read_all).await;
            let is_loading = read.size == 0 && read.waiting.count > 0;
            let wait_min = if is_loading { self.tiering.settings().fetch_wait } else { Duration::ZERO };
            let wait = query.wait.max(wait_min).min(FETCH_WAIT_MAX);
            let deadline = began + wait;
            let may_wait = (read.size < query.bytes_min || is_loading) && !read.is_final && !wait.is_zero();
            if !may_wait || Instant::now() >= deadline {
                self.metrics.fetched_bytes.inc_by(read.size as u64);
                for pair in partitions.iter().zip(&read.results) {
                    if let (Ok(partition), Ok(fetched)) = pair
                        && !fetched.slice.is_empty()
                    {
                        self.metrics.workload.traffic(partition).on_fetched(fetched.slice.size);
                    }
                }
                return read.results;
            }
            // A new one each time: the partitions that did not wake the last one forget it once it is gone.
            let waiter = read.waiting.waiter.take().unwrap_or_default();
            let is_registered = read.register(&partitions, &waiter, query.from_followers);
            drop(read);
            if is_registered {
                // What the time brings, the next look tells.
                let _ = timeout_at(deadline, waiter.woken()).await;
            } else {
                // Among many busy partitions one has always moved, and others have work too.
                yield_now().await;
            }
        }
    }

    fn read_all(
        &self,
        query: &FetchQuery,
        partitions: &[Result<Arc<Partition>, PartitionError>],
        is_reachable: IsReachable<'_>,
    ) -> Read {
        let mut read = Read {
            results: Vec::with_capacity(partitions.len()),
            size: 0,
            is_final: partitions.is_empty(),
            waiting: Waiting::default(),
        };
        let (mut has_more, mut aborted) = (false, 0);
        let mut slices_left = slices_per_fetch_max();
        for (entry, partition) in query.entries.iter().zip(partitions) {
            let (loads, waiting) = (read.waiting.count, &mut read.waiting);
            let result = partition.as_ref().map_err(Clone::clone).and_then(|partition| {
                check_disk(partition)?;
                let (offset, epoch) = (entry.fetch_offset, entry.leader_epoch);
                let rack = query.rack.as_deref();
                let nearest = rack
                    .and_then(|rack| self.nearest_replica(partition, offset, rack, is_reachable));
                let mut limits = FetchLimits {
                    bytes_max: entry.bytes_max.min(query.bytes_max.saturating_sub(read.size)),
                    at_least_one: read.size == 0,
                    committed_only: query.committed_only,
                    from_followers: query.from_followers,
                };
                if nearest.is_some() || slices_left == 0 || aborted >= FetchLimits::ABORTED_MAX {
                    (limits.bytes_max, limits.at_least_one) = (0, false);
                }
                let read = disk_watch::on_log(partition.log(), || {
                    partition.fetch_waiting(offset, [epoch, entry.last_fetched_epoch], limits, waiting)
                });
                let nearest = |read: &FetchedSlice| nearest.filter(|_| read.diverging.is_none());
                read.map(|read| FetchedSlice { nearest_replica: nearest(&read), ..read })
            });
            // A failing bucket has conditions of its own, and another leader would read the same one.
            let is_local = |it: &Arc<Partition>| entry.fetch_offset >= it.log().start_offset();
            if let Err(error) = &result
                && partition.as_ref().ok().is_none_or(is_local)
            {
                self.work.outcomes.on_error(entry.partition, Access::Read, error);
            }
            match &result {
                Ok(fetched) => {
                    self.work.outcomes.on_success(entry.partition, Access::Read);
                    let upper = match query.committed_only {
                        true => fetched.last_stable_offset,
                        false => fetched.high_watermark,
                    };
                    has_more |= fetched.slice.next_offset < upper;
                    read.size += fetched.slice.size;
                    aborted += fetched.aborted.len();
                    slices_left -= usize::from(!fetched.slice.is_empty());
                    read.is_final |=
                        fetched.diverging.is_some() || fetched.nearest_replica.is_some();
                }
                Err(_) => read.is_final |= read.waiting.count == loads,
            }
            read.results.push(result);
        }
        // Its limits or the end of a segment hold it back, and would again.
        read.is_final |= has_more && read.size > 0;
        read
    }

    /// The live follower that a reader in `rack` should ask from `offset` on, if it should not ask the leader (KIP-392).
    fn nearest_replica(
        &self,
        led: &Partition,
        offset: Offset,
        rack: &str,
        is_reachable: IsReachable<'_>,
    ) -> Option<NodeId> {
        let image = self.image();
        let is_there = |node: &NodeId| {
            let broker = image.broker(*node).filter(|broker| !broker.fenced);
            broker.is_some_and(|broker| broker.registration.rack.as_deref() == Some(rack))
        };
        if is_there(&self.node_id()) {
            return None;
        }
        let mut in_rack = led.followers_with(offset).into_iter().filter(is_there);
        in_rack.find(|node| image.broker(*node).is_some_and(|broker| is_reachable(broker)))
    }

    pub fn list_offset(
        &self,
        id: TopicIdPartition,
        query: OffsetQuery,
        leader_epoch: LeaderEpoch,
        committed_only: bool,
    ) -> Result<ListedOffset, PartitionError> {
        let partition = self.find_partition(id)?;
        disk_watch::on_log(partition.log(), || {
            partition.list_offset(query, leader_epoch, committed_only)
        })
    }

    /// As [`Broker::list_offset`], and waits for the bucket if it has the records (KIP-1075). The search has begun
    /// when this returns, so that those of several partitions overlap.
    pub fn find_offset(
        &self,
        id: TopicIdPartition,
        query: OffsetQuery,
        leader_epoch: LeaderEpoch,
        committed_only: bool,
    ) -> Search {
        self.search(id, (query, leader_epoch, Some(committed_only)))
    }

    /// As [`Broker::find_offset`], for tools that compare replicas: also on a follower, and up to the log end offset.
    pub fn find_replica_offset(&self, id: TopicIdPartition, query: OffsetQuery, leader_epoch: LeaderEpoch) -> Search {
        self.search(id, (query, leader_epoch, None))
    }

    fn search(&self, id: TopicIdPartition, asked: (OffsetQuery, LeaderEpoch, Option<bool>)) -> Search {
        let deadline = Instant::now() + self.tiering.settings().list_timeout;
        let mut search = Search { partition: self.find_partition(id), asked, deadline, state: Err(Arc::default()) };
        search.look();
        search
    }

    pub fn tier_offset(
        &self,
        id: TopicIdPartition,
        query: TierQuery,
        leader_epoch: LeaderEpoch,
    ) -> Result<ListedOffset, PartitionError> {
        self.find_partition(id)?.tier_offset(query, leader_epoch)
    }

    /// Deletes the records before the offset of each partition (-1: all that is committed). Answers with low watermarks,
    /// in the order of the entries, once every live replica has the new log starts, or when `timeout` has passed.
    pub async fn delete_records(
        &self,
        entries: Vec<(TopicIdPartition, Offset)>,
        timeout: Duration,
    ) -> Vec<TrimResult> {
        /// The time for the controller's answer, if the client allows less.
        const CONFIRMATION_MIN: Duration = Duration::from_millis(500);
        let deadline = time::now() + timeout;
        // A protection may be on its way.
        if !entries.is_empty() && !self.catch_up_with_controller(timeout.max(CONFIRMATION_MIN)).await {
            let message = "the active controller has not confirmed this broker's metadata, so nothing was deleted; see `kontiki cluster status`";
            return entries.iter().map(|_| Err(PartitionError::new(ErrorCode::RequestTimedOut, message.to_owned()))).collect();
        }
        let trim = |(id, offset): (TopicIdPartition, Offset)| {
            let (partition, image) = (self.find_partition(id)?, self.image());
            let topic = image.topic_by_id(id.topic_id).map_or("", |it| &it.name);
            protection::check(&image, "delete records of", topic)
                .map_err(|it| PartitionError::new(it.code, it.message))?;
            partition.delete_records(Some(offset).filter(|offset| *offset != -1), deadline)
        };
        let waiters: Vec<_> = entries.into_iter().map(trim).collect();
        let mut results = Vec::with_capacity(waiters.len());
        for waiter in waiters {
            results.push(match waiter {
                Ok(waiter) => waiter.await,
                Err(error) => Err(error),
            });
        }
        results
    }

    /// As [`Broker::find_partition`], for clients that write.
    fn find_writable(&self, id: TopicIdPartition) -> Result<Arc<Partition>, PartitionError> {
        let partition = self.find_partition(id)?;
        if InternalTopic::of_name(&partition.name().topic).is_some() {
            let message = "clients cannot produce to internal topics".to_owned();
            return Err(PartitionError::new(ErrorCode::InvalidTopicException, message));
        }
        Ok(partition)
    }

    /// The replica here, or why clients have no business with it here.
    pub(super) fn find_partition(
        &self,
        id: TopicIdPartition,
    ) -> Result<Arc<Partition>, PartitionError> {
        if let Some(partition) = self.partition(id).filter(|it| !is_hidden(&it.name().topic)) {
            return check_disk(&partition).map(|()| partition);
        }
        let image = self.image();
        if image.live_topic(id.topic_id).is_none() {
            let message = format!("unknown topic id {}", id.topic_id);
            return Err(PartitionError::new(ErrorCode::UnknownTopicId, message));
        }
        let Some(partition) = image.partition(id) else {
            let message = format!("the topic has no partition {}", id.partition);
            return Err(PartitionError::new(ErrorCode::UnknownTopicOrPartition, message));
        };
        let leader = partition.leader.known().map(|leader| (leader, partition.leader_epoch));
        let message = "this broker has no replica of the partition".to_owned();
        Err(PartitionError {
            code: ErrorCode::NotLeaderOrFollower,
            message,
            leader,
            record_errors: Vec::new(),
        })
    }
}

/// Whether a fetch has to read index or segment files to find its batches.
fn searches_files(
    query: &FetchQuery,
    partitions: &[Result<Arc<Partition>, PartitionError>],
) -> bool {
    query.entries.iter().zip(partitions).any(|(entry, partition)| {
        partition.as_ref().is_ok_and(|it| !it.log().is_recent(entry.fetch_offset))
    })
}

/// Waits until all of them count, or have failed.
async fn counted(
    outcomes: Arc<Outcomes>,
    attempts: Vec<(TopicIdPartition, Attempt)>,
) -> Vec<Result<Produced, PartitionError>> {
    let mut results = Vec::with_capacity(attempts.len());
    for (id, attempt) in attempts {
        let result = match attempt {
            (ProduceOutcome::Done(Err(error)), Some(it)) => Err(Box::pin(it.confirm(error)).await),
            (ProduceOutcome::Done(result), _) => result,
            (ProduceOutcome::Wait(waiter), _) => waiter.await,
        };
        if result.is_ok() {
            outcomes.on_success(id, Access::Write);
        }
        results.push(result);
    }
    results
}

/// A request that waited for a hung disk would hold up all others of its connection.
fn check_disk(partition: &Partition) -> Result<(), PartitionError> {
    if disk_watch::refuses_clients(partition.log()) { Err(unresponsive(partition)) } else { Ok(()) }
}

pub(super) fn unresponsive(partition: &Partition) -> PartitionError {
    let message = format!("the log directory of {} does not respond", partition.name());
    PartitionError::new(ErrorCode::KafkaStorageError, message)
}

/// A look-up of an offset that may need the bucket.
pub struct Search {
    partition: Result<Arc<Partition>, PartitionError>,
    /// The last part is `committed_only` for a consumer, and `None` for a tool that compares replicas.
    asked: (OffsetQuery, LeaderEpoch, Option<bool>),
    deadline: Instant,
    /// The answer, or what the next load wakes.
    state: Result<Result<ListedOffset, PartitionError>, Arc<FetchWaiter>>,
}

impl Search {
    fn look(&mut self) {
        let ((query, epoch, committed_only), mut waiting) = (self.asked, Waiting::default());
        let answer = self.partition.as_ref().map_err(Clone::clone).and_then(|partition| {
            disk_watch::on_log(partition.log(), || match committed_only {
                Some(committed_only) => partition.list_waiting(query, epoch, committed_only, &mut waiting),
                None => partition.list_replica_offset(query, epoch, &mut waiting),
            })
        });
        self.state = waiting.waiter.filter(|_| Instant::now() < self.deadline).map_or(Ok(answer), Err);
    }

    /// Gives itself back if it has to wait.
    pub fn into_answer(self) -> Result<Result<ListedOffset, PartitionError>, Box<Self>> {
        match self.state {
            Ok(answer) => Ok(answer),
            Err(_) => Err(Box::new(self)),
        }
    }

    pub async fn answer(mut self) -> Result<ListedOffset, PartitionError> {
        loop {
            match self.state {
                Ok(answer) => return answer,
                Err(ref waiter) => _ = timeout_at(self.deadline, waiter.woken()).await,
            }
            self.look();
        }
    }
}

/// One look at all partitions of a fetch.
struct Read {
    results: Vec<Result<FetchedSlice, PartitionError>>,
    size: usize,
    /// Somebody has to be told something, however little was read.
    is_final: bool,
    waiting: Waiting,
}

impl Read {
    /// `false`: something has changed since, so look again.
    fn register(
        &self,
        partitions: &[Result<Arc<Partition>, PartitionError>],
        waiter: &Arc<FetchWaiter>,
        from_followers: bool,
    ) -> bool {
        self.results.iter().zip(partitions).all(|(result, partition)| match (result, partition) {
            (Ok(fetched), Ok(partition)) => {
                partition.register_fetch_waiter(waiter, fetched.high_watermark, from_followers)
            }
            _ => true,
        })
    }
}
