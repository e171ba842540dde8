//! Reads and writes a bounded number of records for a caller that keeps no connection.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;

use super::{ClusterService, Error, Result, find_partition, refused};
use crate::client::{
    ConsumedRecord, ConsumerConfig, Delivered, OffsetQuery, ProducerConfig, Record, StartAt,
};
use crate::protocol::ErrorCode;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{Offset, TopicId, time};

/// A page ends once its records have this many bytes.
const PAGE_SIZE_MAX: usize = 4 << 20;
/// Or after this long, as in a search for a rare key.
const SCAN_TIME_MAX: Duration = Duration::from_secs(5);
const FETCH_SIZE: u32 = 1 << 20;
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) enum Start {
    At {
        position: StartAt,
        back: Offset,
    },
    /// A partition that is not listed was added since, and is read from its start.
    Continued(TopicId, BTreeMap<i32, Offset>),
}

#[derive(Debug)]
pub(crate) struct BrowseRequest {
    /// Empty for all partitions.
    pub(crate) partitions: Vec<i32>,
    pub(crate) start: Start,
    pub(crate) limit: usize,
    pub(crate) key: Option<Bytes>,
    pub(crate) committed_only: bool,
    /// For new records, if no others are found.
    pub(crate) wait: Duration,
}

#[derive(Debug)]
pub(crate) struct BrowsedPage {
    pub(crate) topic_id: TopicId,
    /// Each with its partition.
    pub(crate) records: Vec<(i32, ConsumedRecord)>,
    /// The next offset of each partition.
    pub(crate) positions: BTreeMap<i32, Offset>,
    pub(crate) at_end: bool,
}

impl ClusterService {
    pub(crate) async fn browse(
        &self,
        context: &RequestContext,
        topic: &str,
        request: BrowseRequest,
    ) -> Result<BrowsedPage> {
        let admin = self.admin_for(context, AclOperation::Read, Resource::Topic(topic)).await?;
        let BrowseRequest { partitions, start, limit, key, committed_only, wait } = request;
        let topic_id = admin.describe_topic(topic).await?.topic_id;
        let position = match start {
            Start::At { position, .. } => position,
            Start::Continued(id, _) if id == topic_id => StartAt::Earliest,
            Start::Continued(..) => {
                let message =
                    "the cursor belongs to another topic, or to a deleted one of this name";
                return Err(refused(ErrorCode::InconsistentTopicId, message));
            }
        };
        let places = admin.find_places(topic, &partitions, position).await?;
        let mut unread: BTreeMap<_, _> = places.iter().map(|(at, it)| (*at, it.end)).collect();
        if committed_only {
            let partitions: Vec<i32> = places.keys().copied().collect();
            let stable = admin.list_offsets(topic, &partitions, OffsetQuery::LastStable).await?;
            unread.extend(stable.into_iter().map(|(partition, end)| (partition, end.offset)));
        }
        let positions = places.iter().map(|(partition, place)| {
            let wanted = match &start {
                Start::At { back, .. } => place.at - back,
                Start::Continued(_, offsets) => offsets.get(partition).copied().unwrap_or(place.at),
            };
            // A new leader's high watermark may be behind the cursor for a moment.
            (*partition, wanted.max(place.start))
        });
        let mut positions: BTreeMap<i32, Offset> = positions.collect();
        unread.retain(|partition, end| positions.get(partition).is_some_and(|at| at < end));

        let waiting =
            (unread.is_empty() && !wait.is_zero()).then(|| self.source.begin_wait()).flatten();
        let deadline = time::now() + if waiting.is_some() { wait } else { SCAN_TIME_MAX };
        let config = ConsumerConfig {
            committed_only,
            bytes_max: FETCH_SIZE,
            partition_bytes_max: FETCH_SIZE,
            ..ConsumerConfig::default()
        };
        let mut consumer = admin.client().consumer(config);
        for (partition, offset) in &positions {
            if waiting.is_some() || unread.contains_key(partition) {
                consumer.assign(topic, *partition, StartAt::Offset(*offset)).await?;
            }
        }
        let (mut records, mut size) = (Vec::new(), 0);
        let is_full = |records: &Vec<_>, size| records.len() >= limit || size >= PAGE_SIZE_MAX;
        while !is_full(&records, size)
            && (!unread.is_empty() || (waiting.is_some() && records.is_empty()))
            && let Some(left) = deadline.checked_duration_since(time::now())
            && let Ok(chunk) = timeout(left, consumer.next()).await
        {
            let chunk = chunk?;
            let mut next_offset = chunk.next_offset;
            for record in chunk.records.into_iter().filter(|it| key.is_none() || it.key == key) {
                if is_full(&records, size) {
                    next_offset = record.offset;
                    unread.entry(chunk.partition).or_insert(chunk.next_offset);
                    break;
                }
                size += size_of(&record);
                records.push((chunk.partition, detached(record)));
            }
            positions.insert(chunk.partition, next_offset);
            if unread.get(&chunk.partition).is_some_and(|end| next_offset >= *end) {
                unread.remove(&chunk.partition);
            }
        }
        Ok(BrowsedPage { topic_id, records, positions, at_end: unread.is_empty() })
    }

    /// Writes with `acks=all` and returns a result per record. Nothing is written if a partition does not exist.
    pub(crate) async fn produce(
        &self,
        context: &RequestContext,
        topic: &str,
        records: Vec<Record>,
    ) -> Result<Vec<Result<Delivered>>> {
        let admin = self.admin_for(context, AclOperation::Write, Resource::Topic(topic)).await?;
        let view = admin.describe_topic(topic).await?;
        for partition in records.iter().filter_map(|record| record.partition) {
            find_partition(&view, partition)?;
        }
        let config =
            ProducerConfig { delivery_timeout: DELIVERY_TIMEOUT, ..ProducerConfig::default() };
        // A producer id per request would fill the brokers' tables of producers.
        let producer = admin.client().producer(config).without_retries();
        let mut deliveries = Vec::with_capacity(records.len());
        for record in records {
            deliveries.push(producer.send(record).await);
        }
        producer.flush().await;
        let mut results = Vec::with_capacity(deliveries.len());
        for delivery in deliveries {
            results.push(async { delivery?.await }.await.map_err(of_one_attempt));
        }
        Ok(results)
    }
}

/// The producer reports a batch that it may not send again as out of time.
fn of_one_attempt(error: Error) -> Error {
    match error {
        Error::Deadline { cause, .. } if cause.ends_with("has no leader") => {
            refused(ErrorCode::LeaderNotAvailable, cause)
        }
        Error::Deadline { cause, .. } => refused(
            ErrorCode::RequestTimedOut,
            format!("not acknowledged, and perhaps written: {cause}"),
        ),
        error => error,
    }
}

fn size_of(record: &ConsumedRecord) -> usize {
    let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    // Many empty headers take room too.
    let headers = record.headers.iter().map(|(name, value)| 32 + name.len() + size(value));
    size(&record.key) + size(&record.value) + headers.sum::<usize>()
}

/// A record shares the buffer of its fetch. A search that finds one in each fetch would keep them all.
fn detached(mut record: ConsumedRecord) -> ConsumedRecord {
    let values = record.headers.iter_mut().map(|(_, value)| value);
    for bytes in values.chain([&mut record.key, &mut record.value]).flatten() {
        *bytes = Bytes::copy_from_slice(bytes);
    }
    record
}
