//! Reads and writes a bounded number of records for a caller that keeps no connection.

use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::timeout_at;

use super::{ClusterService, Error, Result, find_partition, refused};
use crate::client::{Consumer, ConsumerConfig, Delivered, ProducerConfig, Record, StartAt};
use crate::protocol::ErrorCode;
use crate::schema::Decoder;
use crate::service::search::page::{Page, Scan};
use crate::service::search::range::{Cursor, Range, Start};
use crate::service::search::{Criteria, Filter, Load, use_only_idle_time};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{Offset, time};

/// The longest time spent reading one page of records, unless the request waits for new ones.
const SCAN_TIME_MAX: Duration = Duration::from_secs(5);
/// The longest time spent on one page of a search. It is short, to show progress and to let other
/// searches take their turn.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(1);
/// The bytes that a search page scans at normal priority, so that it advances on a busy node too. Beyond this,
/// it uses only idle CPU time.
const SEARCH_SIZE_ASSURED: usize = 4 << 20;
const FETCH_SIZE: u32 = 1 << 20;
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub struct BrowseRequest {
    pub topic: String,
    /// The partitions to read. If empty, all partitions are read.
    pub partitions: Vec<i32>,
    pub start: Start,
    pub limit: usize,
    pub criteria: Criteria,
    pub decode: bool,
    pub committed_only: bool,
    /// How long to wait for new records if there are none to read.
    pub wait: Duration,
}

impl ClusterService {
    /// Reads one page of records, and returns it with the cursor for the next. Takes `self` by value and moves it to a
    /// worker thread, so that its broker connections run there too.
    pub async fn browse(
        self,
        context: &RequestContext,
        request: BrowseRequest,
    ) -> Result<(Page, Cursor)> {
        self.policy.authorize(context, AclOperation::Read, Resource::Topic(&request.topic))?;
        let load = if request.criteria.is_search() { Load::Search } else { Load::Read };
        let workers = self.policy.workers.clone();
        let decoder =
            request.decode.then(|| Decoder::new(self.registry()).with_permit(self.permit(context)));
        workers.run(load, Box::pin(self.read_page(request, decoder))).await?
    }

    async fn read_page(
        self,
        request: BrowseRequest,
        decoder: Option<Decoder>,
    ) -> Result<(Page, Cursor)> {
        let BrowseRequest { topic, partitions, start, criteria, committed_only, wait, .. } =
            request;
        let is_search = criteria.is_search();
        let filter = Filter::new(criteria).map_err(|it| refused(ErrorCode::InvalidRequest, it))?;
        let admin = self.source.admin().await?;
        let mut range = Range::resolve(admin, &topic, &partitions, &start, committed_only).await?;
        let is_tail = range.unread.is_empty() && !wait.is_zero();
        let waiting = is_tail.then(|| self.source.begin_wait()).flatten();

        let config = ConsumerConfig {
            committed_only,
            bytes_max: FETCH_SIZE,
            partition_bytes_max: FETCH_SIZE,
            ..ConsumerConfig::default()
        };
        let mut consumer = admin.client().consumer(config).keeping_batches();
        for (partition, offset) in &range.cursor.positions {
            if waiting.is_some() || range.unread.contains_key(partition) {
                consumer.assign(&topic, *partition, StartAt::Offset(*offset)).await?;
            }
        }
        let time_max = if waiting.is_some() { wait } else { SCAN_TIME_MAX };
        let scan = Scan {
            topic: &topic,
            filter,
            decoder,
            limit: request.limit,
            batch_size_max: (is_search || request.decode)
                .then_some(self.policy.workers.batch_size_max),
            deadline: time::now()
                + if is_search { time_max.min(SEARCH_TIME_MAX) } else { time_max },
        };
        let mut page = fill(consumer, &scan, &mut range, waiting.is_some(), is_search).await?;
        // The consumer follows the name, also to a topic that was created again.
        range.cursor.check_topic(admin.client().topic(&topic).await?.topic_id)?;
        page.progress.remaining_offsets = range.remaining();
        if range.deleted > 0 {
            page.warnings.push(format!("offsets deleted before they were read: {}", range.deleted));
        }
        Ok((page, range.cursor))
    }

    /// Writes with `acks=all` and returns a result per record. Nothing is written if a partition does not exist.
    pub async fn produce(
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
            results.push(async { delivery?.await }.await.map_err(map_produce_error));
        }
        Ok(results)
    }
}

/// Fetches records until the page is complete or `range` is read. With `is_tail`, it keeps waiting until it has
/// a record or the deadline passes.
pub async fn fill(
    mut consumer: Consumer,
    scan: &Scan<'_>,
    range: &mut Range,
    is_tail: bool,
    is_search: bool,
) -> Result<Page> {
    let (mut page, mut has_answer, mut given_up) = (Page::default(), false, None);
    // If the first fetch were cut short too, a search over a slow link would never advance.
    let mut deadline = if is_tail { scan.deadline } else { time::now() + SCAN_TIME_MAX };
    while !page.is_complete(scan)
        && (!range.unread.is_empty() || (is_tail && page.records.is_empty()))
        && let Ok(fetched) = timeout_at(deadline.into(), consumer.next_batches()).await
    {
        let (chunk, batches) = match fetched {
            // Retention has overtaken the read. The next page continues at the log start.
            Err(error) if !is_tail && error.code() == Some(ErrorCode::OffsetOutOfRange) => break,
            // The client retries for about as long as a page takes, so either can end first.
            Err(Error::Partition { partition, error, .. })
                if !is_tail && matches!(*error, Error::Deadline { .. }) =>
            {
                given_up = Some((partition, error.to_string()));
                break;
            }
            fetched => fetched?,
        };
        (deadline, has_answer) = (scan.deadline, true);
        if is_search && page.progress.scanned_bytes > SEARCH_SIZE_ASSURED {
            use_only_idle_time();
        }
        // Lets the next fetch go out before this one is scanned.
        yield_now().await;
        let (partition, cursor) = (chunk.partition, &range.cursor);
        let end =
            cursor.ends.get(&partition).copied().unwrap_or(Offset::MAX).min(chunk.next_offset);
        let offsets = cursor.positions[&partition]..end;
        let next_offset = page.scan(scan, partition, &batches, offsets).await?;
        range.advance(partition, next_offset, end);
        if !is_tail && !range.unread.contains_key(&partition) {
            consumer.unassign(scan.topic, partition);
        }
    }
    // A search often runs out of time. A plain read does so only if it waits for a partition.
    let has_waited = !is_search && time::now() >= scan.deadline;
    let is_short = has_waited || !page.is_complete(scan) || page.records.is_empty();
    let failing = consumer.failures().next().filter(|_| is_short);
    let failing = failing.map(|(partition, cause)| (partition, cause.to_owned()));
    let is_stuck = !has_answer && time::now() >= deadline;
    let silent = range.unread.keys().next().filter(|_| is_stuck).map(|partition| {
        (*partition, format!("no records arrived within {} s", SCAN_TIME_MAX.as_secs()))
    });
    if let Some((partition, cause)) = given_up.or(failing).or(silent) {
        page.warnings.push(format!("partition {partition} cannot be read now: {cause}"));
        page.unreadable_partition = Some(partition);
    }
    Ok(page)
}

/// Gives a code to the errors of a producer without retries, which reports any failed attempt as `Deadline`.
fn map_produce_error(error: Error) -> Error {
    match error {
        Error::NoLeader => refused(ErrorCode::LeaderNotAvailable, error.to_string()),
        Error::Deadline { cause, .. } => refused(
            ErrorCode::RequestTimedOut,
            format!("not acknowledged, and perhaps written: {cause}"),
        ),
        error => error,
    }
}
