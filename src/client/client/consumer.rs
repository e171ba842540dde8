//! Reading records.
//!
//! A consumer owns the position of each partition that it was assigned. [`Consumer::next`] keeps one fetch under way per
//! group of partitions with the same leader; while the caller looks at what came, the next is on its way, and no more:
//! a slow caller slows the fetches down. Leaders that move are followed. Where an unclean election gave up records that
//! were read, reading goes back to where the logs part, as Kafka's consumers do.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::{self, JoinSet};
use tokio::time::{Instant, sleep_until};

use super::decode::{decode_batch, visit_batches};
use super::error::{cause_at_broker, login_failure};
use super::metadata::{Cluster, Leader};
use super::retry::{BACKOFF, is_retriable, jittered};
use super::{ConsumerConfig, Error, Protocol};
use crate::net;
use crate::protocol::native::{
    FetchEntry, FetchReply, FetchRequest, Fetched, Kind, ListedOffset, OffsetQuery, PartitionError,
};
use crate::types::log::warn;
use crate::types::tasks::boxed;
use crate::types::{Backoff, HostPort, LeaderEpoch, Offset, TimestampMs, TopicId};

/// A fetch without an answer is given up when the broker is this much late.
const ANSWER_GRACE: Duration = Duration::from_secs(5);

/// Where to begin.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartAt {
    Earliest,
    /// After what is there now.
    Latest,
    Offset(Offset),
    /// With the first record at or after this time; at the end when there is none.
    Time(TimestampMs),
}

/// One record as it was written, and where it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumedRecord {
    pub offset: Offset,
    pub timestamp_ms: TimestampMs,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(String, Option<Bytes>)>,
}

/// What one fetch brought of one partition. `records` may be empty when only the position moved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedChunk {
    pub topic: Arc<str>,
    pub partition: i32,
    pub records: Vec<ConsumedRecord>,
    /// Where the next fetch begins.
    pub next_offset: Offset,
    /// Records before this are committed; at `next_offset`, everything was read.
    pub high_watermark: Offset,
}

/// Reads partitions. See the module.
#[derive(Debug)]
pub struct Consumer {
    cluster: Arc<Cluster>,
    config: ConsumerConfig,
    assigned: BTreeMap<PartitionKey, Position>,
    ready: VecDeque<(FetchedChunk, Vec<Bytes>)>,
    /// Chunks come with their batches instead of their records.
    keeps_batches: bool,
    /// What the caller was not told yet.
    errors: VecDeque<(PartitionKey, Error)>,
    /// Fetches, and at most one refresh of the metadata.
    under_way: JoinSet<Event>,
    /// The fetch under way per broker, over Kafka's protocol only. There a connection serves one request at a time, so a
    /// second long poll would delay the records of the first.
    latest_fetches: BTreeMap<HostPort, task::Id>,
    refreshing: bool,
    /// Counts assignments, so that the fetch of an earlier one is not taken for one of the next.
    generation: u64,
}

type PartitionKey = (Arc<str>, i32);

#[derive(Debug)]
struct Position {
    generation: u64,
    next_offset: Offset,
    /// Of what was read last.
    last_epoch: LeaderEpoch,
    /// Of the last successful fetch.
    topic_id: Option<TopicId>,
    is_fetching: bool,
    /// Not before this.
    retry_at: Option<Instant>,
    backoff: Backoff,
    failing_since: Option<Instant>,
    /// Of the last failure.
    cause: String,
}

#[derive(Debug)]
enum Event {
    Refreshed,
    Fetched { asked: Vec<Asked>, answer: FetchAnswer, answered_at: Instant },
}

type FetchAnswer = Result<(FetchReply, Bytes), net::Error>;

#[derive(Debug)]
struct Asked {
    key: PartitionKey,
    topic_id: TopicId,
    generation: u64,
    fetch_offset: Offset,
    last_epoch: LeaderEpoch,
}

impl Consumer {
    pub(super) fn new(cluster: Arc<Cluster>, config: ConsumerConfig) -> Self {
        Self {
            cluster,
            config,
            assigned: BTreeMap::new(),
            ready: VecDeque::new(),
            keeps_batches: false,
            errors: VecDeque::new(),
            under_way: JoinSet::new(),
            latest_fetches: BTreeMap::new(),
            refreshing: false,
            generation: 0,
        }
    }

    /// Reads this partition from `start` on; again, if it was assigned before. Returns the offset of the start.
    pub async fn assign(
        &mut self,
        topic: &str,
        partition: i32,
        start: StartAt,
    ) -> Result<Offset, Error> {
        self.cluster.topic_with(topic, partition).await?;
        let offsets = self.assign_all(topic, &[partition], start).await?;
        offsets.get(&partition).copied().ok_or(Error::Closed)
    }

    /// Reads all partitions that the topic has now. Returns where each starts.
    pub async fn assign_topic(
        &mut self,
        topic: &str,
        start: StartAt,
    ) -> Result<BTreeMap<i32, Offset>, Error> {
        let view = self.cluster.topic_now(topic).await?;
        let partitions: Vec<i32> = view.partitions.iter().map(|p| p.partition).collect();
        self.assign_all(topic, &partitions, start).await
    }

    async fn assign_all(
        &mut self,
        topic: &str,
        partitions: &[i32],
        start: StartAt,
    ) -> Result<BTreeMap<i32, Offset>, Error> {
        let list = |query| self.cluster.list_offsets(topic, partitions, query);
        let offset_of = |(partition, listed): (i32, ListedOffset)| (partition, listed.offset);
        let mut offsets: BTreeMap<i32, Offset> = match start {
            StartAt::Offset(offset) => partitions.iter().map(|p| (*p, offset)).collect(),
            StartAt::Earliest => {
                list(OffsetQuery::Earliest).await?.into_iter().map(offset_of).collect()
            }
            StartAt::Latest if self.config.committed_only => {
                list(OffsetQuery::LastStable).await?.into_iter().map(offset_of).collect()
            }
            StartAt::Latest => {
                list(OffsetQuery::Latest).await?.into_iter().map(offset_of).collect()
            }
            StartAt::Time(time) => {
                list(OffsetQuery::Timestamp(time)).await?.into_iter().map(offset_of).collect()
            }
        };
        if offsets.values().any(|offset| *offset < 0) {
            let ends = list(OffsetQuery::Latest).await?;
            for (partition, offset) in offsets.iter_mut().filter(|(_, offset)| **offset < 0) {
                *offset = ends.get(partition).map_or(0, |end| end.offset);
            }
        }
        let topic: Arc<str> = topic.into();
        for (&partition, &next_offset) in &offsets {
            self.generation += 1;
            let position = Position::new(self.generation, next_offset);
            self.assigned.insert((topic.clone(), partition), position);
            self.forget_news(&topic, partition);
        }
        Ok(offsets)
    }

    /// No longer reads this partition.
    pub fn unassign(&mut self, topic: &str, partition: i32) {
        self.assigned.retain(|key, _| (key.0.as_ref(), key.1) != (topic, partition));
        self.forget_news(topic, partition);
    }

    /// Of an assignment that is over.
    fn forget_news(&mut self, topic: &str, partition: i32) {
        self.ready.retain(|(it, _)| (it.topic.as_ref(), it.partition) != (topic, partition));
        self.errors.retain(|(key, _)| (key.0.as_ref(), key.1) != (topic, partition));
    }

    /// The next chunk of any assigned partition, in the order of offsets within each. Waits until there is one.
    ///
    /// An error names the partition that it concerns. One that a retry cannot mend (an offset out of range) unassigns it.
    /// A re-created topic is read from offset 0. Cancel safe.
    pub async fn next(&mut self) -> Result<FetchedChunk, Error> {
        self.next_batches().await.map(|(chunk, _)| chunk)
    }

    /// Sends one fetch per leader for the partitions that have none in flight. Returns when the next retry is due.
    fn start_fetches(&mut self) -> Option<Instant> {
        let view = self.cluster.view();
        let now = Instant::now();
        let mut is_leaderless = false;
        let mut by_leader: BTreeMap<HostPort, Vec<(Asked, Leader)>> = BTreeMap::new();
        for (key, position) in &mut self.assigned {
            if position.is_fetching || position.retry_at.is_some_and(|at| at > now) {
                continue;
            }
            position.begin_attempt(now);
            let Some(leader) = view.leader(&key.0, key.1) else {
                self.cluster.want(&key.0);
                let cause = "the partition has no leader".to_owned();
                let late = position.failed(now, self.cluster.deadline, cause);
                self.errors.extend(late.map(|error| (key.clone(), error)));
                is_leaderless = true;
                continue;
            };
            if self.latest_fetches.contains_key(&leader.address) {
                continue;
            }
            if position.topic_id.is_some_and(|id| id != leader.topic_id) {
                warn!(topic = %key.0, partition = key.1, "topic was re-created; reading from offset 0");
                *position = Position::new(position.generation, 0);
            }
            position.is_fetching = true;
            let asked = Asked {
                key: key.clone(),
                topic_id: leader.topic_id,
                generation: position.generation,
                fetch_offset: position.next_offset,
                last_epoch: position.last_epoch,
            };
            by_leader.entry(leader.address.clone()).or_default().push((asked, leader));
        }
        for (address, entries) in by_leader {
            self.fetch(address, entries);
        }
        if is_leaderless {
            self.refresh();
        }
        self.assigned.values().filter_map(|position| position.retry_at).min()
    }

    fn fetch(&mut self, address: HostPort, entries: Vec<(Asked, Leader)>) {
        let entry_of = |(asked, leader): &(Asked, Leader)| FetchEntry {
            topic_id: leader.topic_id,
            partition: leader.partition.partition,
            leader_epoch: leader.partition.leader_epoch,
            last_fetched_epoch: asked.last_epoch,
            fetch_offset: asked.fetch_offset,
            bytes_max: self.config.partition_bytes_max,
        };
        let request = FetchRequest {
            wait_ms: u32::try_from(self.config.wait.as_millis()).unwrap_or(u32::MAX),
            bytes_min: 1,
            bytes_max: self.config.bytes_max,
            committed_only: self.config.committed_only,
            entries: entries.iter().map(entry_of).collect(),
        };
        let (cluster, within) = (self.cluster.clone(), self.config.wait + ANSWER_GRACE);
        let serial = (cluster.protocol == Protocol::Kafka).then(|| address.clone());
        let task = self.under_way.spawn(boxed(async move {
            // When a node falls silent its partitions move, all of them: one is enough to notice.
            let first =
                entries.first().map(|(asked, leader)| (asked.key.0.clone(), leader.clone()));
            let asked = entries.into_iter().map(|(asked, _)| asked).collect();
            let moved = async {
                match &first {
                    Some((topic, leader)) => cluster.moved(topic, leader, Instant::now()).await,
                    None => std::future::pending().await,
                }
            };
            let call =
                cluster.peers.call(&address, Kind::ClientFetch, &request, Bytes::new(), within);
            let answer = tokio::select! {
                biased;
                answer = call => answer,
                () = moved => Err(net::Error::Lost("the partition's leader changed".to_owned())),
            };
            Event::Fetched { asked, answer, answered_at: Instant::now() }
        }));
        self.latest_fetches.extend(serial.map(|address| (address, task.id())));
    }

    fn refresh(&mut self) {
        if !std::mem::replace(&mut self.refreshing, true) {
            let cluster = self.cluster.clone();
            self.under_way.spawn(boxed(async move {
                // Without an answer the old view is as good as any; fetches that fail ask again.
                let _ = cluster.refresh(&cluster.view()).await;
                Event::Refreshed
            }));
        }
    }

    fn on_fetched(&mut self, asked: &[Asked], answer: FetchAnswer, answered_at: Instant) {
        let (results, mut payload) = match answer {
            Ok((reply, payload)) if reply.results.len() == asked.len() => (reply.results, payload),
            answer => {
                if let Some(error) = answer.as_ref().err().and_then(login_failure) {
                    self.errors.extend(asked.iter().map(|it| (it.key.clone(), error.clone())));
                }
                let cause = match answer {
                    Ok(_) => "expected one result per partition".to_owned(),
                    Err(error) => cause_at_broker(&error),
                };
                for asked in asked {
                    self.retry_later(asked, answered_at, cause.clone());
                }
                return;
            }
        };
        for (asked, result) in asked.iter().zip(results) {
            match result {
                Ok(fetched) => {
                    let size = usize::try_from(fetched.size).unwrap_or(usize::MAX);
                    if size > payload.len() {
                        // Nor can what follows be told apart.
                        payload.clear();
                        self.retry_later(asked, answered_at, "truncated record batches".to_owned());
                        continue;
                    }
                    let batches = payload.split_to(size);
                    self.on_batches(asked, fetched, &batches);
                }
                Err(error) => self.on_refused(asked, answered_at, error),
            }
        }
    }

    fn on_batches(&mut self, asked: &Asked, fetched: Fetched, batches: &Bytes) {
        let Some(position) = position_of(&mut self.assigned, asked) else { return };
        position.is_fetching = false;
        position.topic_id = Some(asked.topic_id);
        position.failing_since = None;
        position.backoff.reset();
        if let Some((epoch, end_offset)) = fetched.diverging {
            let ((topic, partition), from) = (&asked.key, position.next_offset);
            warn!(%topic, partition, from, end_offset, "log truncation detected; rewinding");
            position.next_offset = from.min(end_offset);
            position.last_epoch = epoch;
            return;
        }
        if batches.is_empty() {
            return;
        }
        let (mut records, mut kept) = (Vec::new(), Vec::new());
        let visited = visit_batches(batches, asked.fetch_offset, fetched.aborted, |batch| {
            if self.keeps_batches {
                kept.push(batches.slice_ref(batch.bytes));
                return Ok(());
            }
            decode_batch(batches, batch, asked.fetch_offset, &mut records)
        });
        match visited {
            Ok((next_offset, last_epoch)) => {
                (position.next_offset, position.last_epoch) = (next_offset, last_epoch);
                let chunk = FetchedChunk {
                    topic: asked.key.0.clone(),
                    partition: asked.key.1,
                    records,
                    next_offset,
                    high_watermark: fetched.high_watermark,
                };
                self.ready.push_back((chunk, kept));
            }
            Err(refusal) => self.give_up(asked, refusal.into()),
        }
    }

    fn on_refused(&mut self, asked: &Asked, answered_at: Instant, error: PartitionError) {
        // It says nothing about what was assigned since.
        let Some(position) = position_of(&mut self.assigned, asked) else { return };
        if !is_retriable(error.code) {
            self.give_up(asked, error.into());
        } else if self.cluster.learn_leader(&asked.key.0, asked.key.1, &error) {
            position.is_fetching = false;
        } else {
            self.retry_later(asked, answered_at, Error::from(error).to_string());
        }
    }

    fn give_up(&mut self, asked: &Asked, error: Error) {
        self.assigned.remove(&asked.key);
        self.errors.push_back((asked.key.clone(), error));
    }

    fn retry_later(&mut self, asked: &Asked, failed_at: Instant, cause: String) {
        self.refresh();
        let Some(position) = position_of(&mut self.assigned, asked) else { return };
        position.is_fetching = false;
        let late = position.failed(failed_at, self.cluster.deadline, cause);
        self.errors.extend(late.map(|error| (asked.key.clone(), error)));
    }
}

#[doc(hidden)]
impl Consumer {
    /// For a caller that decompresses within its own limits, and reads with [`Consumer::next_batches`].
    pub fn keeping_batches(self) -> Self {
        Self { keeps_batches: true, ..self }
    }

    /// As [`Consumer::next`], with the batches that were kept. The first may begin before the position.
    pub async fn next_batches(&mut self) -> Result<(FetchedChunk, Vec<Bytes>), Error> {
        loop {
            if let Some(((topic, partition), error)) = self.errors.pop_front() {
                return Err(Error::Partition { topic, partition, error: Box::new(error) });
            }
            if let Some(chunk) = self.ready.pop_front() {
                return Ok(chunk);
            }
            let next_retry = self.start_fetches();
            let (task, event) = tokio::select! {
                event = next_event(&mut self.under_way) => event,
                () = sleep_until(next_retry.unwrap_or_else(Instant::now)), if next_retry.is_some() => continue,
            };
            self.latest_fetches.retain(|_, fetch| *fetch != task);
            match event {
                Event::Refreshed => self.refreshing = false,
                Event::Fetched { asked, answer, answered_at } => {
                    self.on_fetched(&asked, answer, answered_at);
                    if !self.ready.is_empty() {
                        // The response is decoded only after the caller has taken these chunks.
                        self.start_fetches();
                    }
                }
            }
        }
    }

    /// The partitions whose fetches are being retried, and why.
    pub fn failures(&self) -> impl Iterator<Item = (i32, &str)> {
        let failing = self.assigned.iter().filter(|(_, it)| it.failing_since.is_some());
        failing.map(|(key, position)| (key.1, position.cause.as_str()))
    }
}

impl Position {
    fn new(generation: u64, next_offset: Offset) -> Self {
        Self {
            generation,
            next_offset,
            last_epoch: LeaderEpoch::NONE,
            topic_id: None,
            is_fetching: false,
            retry_at: None,
            backoff: BACKOFF,
            failing_since: None,
            cause: String::new(),
        }
    }

    /// Time in which the caller was busy, and nobody tried again, is no time of failure.
    fn begin_attempt(&mut self, now: Instant) {
        if let (Some(retry_at), Some(since)) = (self.retry_at.take(), &mut self.failing_since) {
            *since += now - retry_at;
        }
    }

    /// What the caller is told when it has failed for too long. It is tried again anyway.
    fn failed(&mut self, now: Instant, within: Duration, cause: String) -> Option<Error> {
        self.cause.clone_from(&cause);
        self.retry_at = Some(now + jittered(self.backoff.next_pause()));
        let since = *self.failing_since.get_or_insert(now);
        if now - since <= within {
            return None;
        }
        self.failing_since = None;
        Some(Error::Deadline { what: "the fetch", within, cause })
    }
}

/// The position that a fetch was for, unless it was assigned anew since.
fn position_of<'a>(
    assigned: &'a mut BTreeMap<PartitionKey, Position>,
    asked: &Asked,
) -> Option<&'a mut Position> {
    assigned.get_mut(&asked.key).filter(|position| position.generation == asked.generation)
}

/// Never ends when nothing is under way.
async fn next_event(under_way: &mut JoinSet<Event>) -> (task::Id, Event) {
    loop {
        match under_way.join_next_with_id().await {
            Some(Ok(event)) => return event,
            // A task that panicked has aborted the process, or the runtime is going down.
            Some(Err(_)) => {}
            None => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::ClientConfig;
    use crate::protocol::ErrorCode;
    use crate::record::{BatchBuilder, Compression};

    /// Of partitions from 0 on, of which each is being fetched.
    fn consumer(partitions: i32) -> Consumer {
        let cluster = Cluster::new(ClientConfig::new(&["127.0.0.1:1"]).unwrap());
        let mut consumer = Consumer::new(Arc::new(cluster), ConsumerConfig::default());
        for partition in 0..partitions {
            let position = Position { is_fetching: true, ..Position::new(7, 10) };
            consumer.assigned.insert(("t".into(), partition), position);
        }
        consumer
    }

    fn asked((partition, generation): (i32, u64)) -> Asked {
        let (key, last_epoch) = (("t".into(), partition), LeaderEpoch::NONE);
        Asked { key, topic_id: TopicId::ZERO, generation, fetch_offset: 10, last_epoch }
    }

    /// What a fetch brings that was sent when partitions had these generations.
    fn bring(
        consumer: &mut Consumer,
        results: Vec<(u64, Result<Fetched, PartitionError>)>,
        payload: Bytes,
    ) {
        let generations = results.iter().map(|(generation, _)| *generation);
        let asked = (0..).zip(generations).map(asked).collect();
        let results = results.into_iter().map(|(_, result)| result).collect();
        let answer = Ok((FetchReply { results }, payload));
        let answered_at = Instant::now();
        consumer.under_way.spawn(async move { Event::Fetched { asked, answer, answered_at } });
    }

    fn out_of_range() -> Result<Fetched, PartitionError> {
        let (code, message) = (ErrorCode::OffsetOutOfRange, "the log starts later".to_owned());
        Err(PartitionError { code, message, leader: None, record_errors: Vec::new() })
    }

    #[tokio::test]
    async fn each_partition_that_is_given_up_is_named() {
        let mut consumer = consumer(3);
        bring(&mut consumer, vec![(7, out_of_range()), (7, out_of_range())], Bytes::new());
        for partition in 0..2 {
            let next = tokio::time::timeout(Duration::from_secs(10), consumer.next()).await;
            let error = next.expect("one error each").unwrap_err();
            assert_eq!(error.code(), Some(ErrorCode::OffsetOutOfRange));
            assert!(error.to_string().starts_with(&format!("t-{partition}: ")), "{error}");
        }
        assert_eq!(consumer.assigned.len(), 1);
    }

    #[tokio::test]
    async fn time_in_which_the_caller_was_busy_is_no_failure() {
        let mut consumer = consumer(2);
        let long_ago = Instant::now() - Duration::from_secs(3600);
        for position in consumer.assigned.values_mut() {
            let late = position.failed(long_ago, Duration::from_secs(30), String::new());
            assert!(late.is_none());
        }
        // One had no leader; the other was tried again, in vain, while the caller was busy.
        consumer.assigned.values_mut().next().expect("two").is_fetching = false;
        let answer = Err(net::Error::Lost(String::new()));
        consumer.on_fetched(&[asked((1, 7))], answer, long_ago + Duration::from_secs(1));
        // In the old view, neither has a leader.
        consumer.start_fetches();
        assert!(consumer.errors.is_empty(), "{:?}", consumer.errors);
    }

    #[tokio::test]
    async fn a_refusal_does_not_concern_what_was_assigned_since() {
        let mut consumer = consumer(2);
        let mut batch = BatchBuilder::new(Compression::None);
        batch.push(1000, None, Some(b"a"), &[]);
        let mut batch = batch.build();
        batch[..8].copy_from_slice(&10_i64.to_be_bytes());
        let fetched = Fetched {
            high_watermark: 11,
            log_start_offset: 0,
            size: u32::try_from(batch.len()).unwrap(),
            aborted: Vec::new(),
            diverging: None,
        };
        bring(&mut consumer, vec![(6, out_of_range()), (7, Ok(fetched))], batch.into());
        assert_eq!(consumer.next().await.expect("of the other partition").partition, 1);
        assert_eq!(consumer.assigned.len(), 2);
    }

    #[tokio::test]
    async fn the_partitions_of_one_response_are_fetched_again_in_one_request() {
        let (world, client) = crate::client::scripted_test::brokers(1, 0).await;
        world.lock().partitions = 100;
        let mut consumer = client.consumer(ConsumerConfig::default());
        consumer.assign_topic("t", StartAt::Offset(10)).await.unwrap();
        let mut batch = BatchBuilder::new(Compression::None);
        batch.push(1000, None, Some(b"a"), &[]);
        let mut batch = batch.build();
        batch[..8].copy_from_slice(&10_i64.to_be_bytes());
        let results = consumer.assigned.values_mut().map(|position| {
            position.is_fetching = true;
            let fetched = Fetched {
                high_watermark: 11,
                log_start_offset: 0,
                size: u32::try_from(batch.len()).unwrap(),
                aborted: Vec::new(),
                diverging: None,
            };
            (position.generation, Ok(fetched))
        });
        let results = results.collect();
        bring(&mut consumer, results, batch.repeat(100).into());
        for partition in 0..100 {
            assert_eq!(consumer.next().await.unwrap().partition, partition);
            assert_eq!(consumer.under_way.len(), 1);
        }
    }
}
