//! Acquires records for a share fetch. Batches are sent from the log file as they are; only their headers are read.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::{Instant, timeout_at};

use super::partition::{Receipt, SharePartition};
use super::{ShareConfig, ShareMember};
use crate::broker::tier::Waiting;
use crate::broker::{Broker, FetchLimits, FetchWaiter, FetchedSlice, cold_read, disk_watch};
use crate::coordinator::group::share::window::{Acquired, BatchSpan, Demand, Limits};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::AcquiredRecords;
use crate::protocol::native::PartitionError;
use crate::record::{BatchHeader, HEADER_SIZE};
use crate::storage::open_files::slices_per_fetch_max;
use crate::storage::{ReadError, Slice};
use crate::types::{LeaderEpoch, Offset, TopicIdPartition, time};

const WAIT_MAX: Duration = Duration::from_secs(60);
/// The most bytes that one share fetch takes from one partition, unless a single batch is larger.
const READ_SIZE_MAX: usize = 8 << 20;
/// How many bytes of the log a share fetch reads at a time while it looks for batch headers.
const SCAN_SIZE: usize = 4096;

#[derive(Debug, Clone, Copy)]
pub struct ShareQuery {
    pub wait: Duration,
    pub bytes_min: usize,
    pub bytes_max: usize,
    pub records_max: i64,
    pub is_strict: bool,
    /// The number of records that the consumer prefers in one acquired range. Ignored if it is 0, or if `is_strict`.
    pub range_size: i64,
}

/// Records acquired by a share fetch that may be sent to the consumer, because the group coordinator has stored the
/// acquisition. `slice` may also hold records outside `ranges`.
#[derive(Debug)]
pub struct Delivered {
    pub slice: Slice,
    pub ranges: Vec<AcquiredRecords>,
}

/// Acquired records that await the coordinator's confirmation before they may be sent. Dropping this makes them
/// available again, without counting a delivery attempt.
#[derive(Debug)]
pub struct Delivery {
    shared: Arc<SharePartition>,
    member: Arc<str>,
    limits: Limits,
    slice: Slice,
    acquired: Acquired,
    receipt: Option<Receipt>,
}

impl Drop for Delivery {
    fn drop(&mut self) {
        if !self.acquired.ranges.is_empty() {
            let ranges = &self.acquired.ranges;
            self.shared.change(&self.limits, |window| (true, window.abandon(&self.member, ranges)));
        }
    }
}

type Found = Vec<(TopicIdPartition, Result<Delivery, PartitionError>)>;

/// One attempt to acquire records from the partitions of a share fetch.
struct Pass<'a> {
    broker: &'a Arc<Broker>,
    member: &'a ShareMember,
    config: &'a ShareConfig,
    /// The share fetch's record and byte limits, reduced by what has been acquired so far.
    left: ShareQuery,
    has_records: bool,
    /// True for the last attempt, made at the fetch's deadline. Only that attempt reports a failure to load the
    /// share-partition's state or tiered records.
    is_last: bool,
    waiter: Arc<FetchWaiter>,
    /// Set if the state of a share-partition is being loaded. The errors of other partitions wait for its records.
    awaits_load: AtomicBool,
}

/// The batches of one partition from which a share fetch can acquire records.
struct Candidate {
    shared: Arc<SharePartition>,
    wanted: Range<Offset>,
    fetched: FetchedSlice,
}

impl Broker {
    /// Waits until records are acquired, a partition fails or the query's wait ends. Returns only the partitions
    /// with records or an error.
    pub async fn acquire_shared(
        self: &Arc<Self>,
        member: &ShareMember,
        partitions: &[TopicIdPartition],
        query: ShareQuery,
        config: &ShareConfig,
    ) -> Found {
        let deadline = Instant::now() + query.wait.min(WAIT_MAX);
        loop {
            let (is_last, waiter) = (Instant::now() >= deadline, Arc::default());
            let mut pass = Pass {
                broker: self,
                member,
                config,
                left: query,
                has_records: false,
                is_last,
                waiter,
                awaits_load: AtomicBool::new(false),
            };
            if is_last || query.bytes_min <= 1 || pass.has_enough(partitions).await {
                let found = pass.acquire_all(partitions).await;
                let is_complete = pass.has_records || !pass.awaits_load.load(Ordering::Relaxed);
                if is_last || (is_complete && !found.is_empty()) {
                    return found;
                }
            }
            yield_now().await;
            let _ = timeout_at(deadline, pass.waiter.woken()).await;
        }
    }

    /// Waits until the coordinator has stored the acquisition, which proves that this broker still serves the
    /// share-partition. `None` on failure.
    pub async fn confirm_delivery(&self, mut delivery: Delivery) -> Option<Delivered> {
        delivery.receipt.take()?.stored().await.ok()?;
        let (acquired, slice) = (std::mem::take(&mut delivery.acquired), delivery.slice.clone());
        let workload = &self.metrics.workload;
        self.metrics.fetched_bytes.inc_by(slice.size as u64);
        workload.traffic(&delivery.shared.partition).on_fetched(slice.size);
        workload.shares.metrics.count_delivered(acquired.count.unsigned_abs());
        Some(Delivered { slice, ranges: acquired.ranges })
    }
}

impl Pass<'_> {
    /// Returns true if the fetch's `min_bytes` are available, or if waiting would not bring more.
    async fn has_enough(&self, partitions: &[TopicIdPartition]) -> bool {
        let mut size = 0;
        for id in partitions {
            match self.candidate(*id).await {
                Err(_) => return true,
                Ok(None) => {}
                Ok(Some(Candidate { fetched, wanted, .. })) => {
                    size += fetched.slice.size;
                    if size >= self.left.bytes_min || fetched.slice.next_offset >= wanted.end {
                        return true;
                    }
                }
            }
        }
        false
    }

    async fn acquire_all(&mut self, partitions: &[TopicIdPartition]) -> Found {
        let (mut found, slices_max) = (Found::new(), slices_per_fetch_max());
        for &id in partitions {
            let Some(result) = self.acquire(id).await.transpose() else { continue };
            if let Ok(Delivery { acquired, slice, .. }) = &result {
                self.has_records = true;
                self.left.bytes_max = self.left.bytes_max.saturating_sub(slice.size);
                self.left.records_max -=
                    if acquired.is_isolated { self.left.records_max } else { acquired.count };
            }
            found.push((id, result));
            let is_full = self.left.records_max <= 0 || self.left.bytes_max == 0;
            if is_full || (self.has_records && found.len() >= slices_max) {
                break;
            }
        }
        found
    }

    /// Finds the batches of partition `id` from which this share fetch can acquire records. Also registers the fetch to
    /// be woken when there may be more.
    async fn candidate(&self, id: TopicIdPartition) -> Result<Option<Candidate>, PartitionError> {
        let (shared, log_start) = self.broker.share_partition(&self.member.group, id)?;
        let limits = &self.config.limits;
        shared.watch(&self.waiter);
        let wanted = shared.change(limits, |window| {
            (window.trim(log_start), window.wanted(self.left.records_max, limits))
        });
        let Some(wanted) = wanted.map(|(wanted, _)| wanted) else {
            let failure = shared.state.lock().load_failure;
            self.awaits_load.fetch_or(failure.is_none(), Ordering::Relaxed);
            return match failure.filter(|_| self.is_last) {
                Some(ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition) => {
                    let group = &self.member.group;
                    let message =
                        format!("no member of a share group {group} subscribes to the topic");
                    Err(PartitionError::new(ErrorCode::UnknownTopicOrPartition, message))
                }
                _ => Ok(None),
            };
        };
        let Some(wanted) = wanted else { return Ok(None) };
        let (partition, log) = (&shared.partition, shared.partition.log());
        // An operator may have set the start beyond the end of the log.
        let from = wanted.start.min(log.end_offset());
        let limits = FetchLimits {
            bytes_max: self.left.bytes_max.min(READ_SIZE_MAX),
            at_least_one: !self.has_records,
            committed_only: self.config.committed_only,
            from_followers: false,
        };
        let none = LeaderEpoch::NONE;
        let mut waiting = Waiting { waiter: Some(self.waiter.clone()), count: 0 };
        let read = || {
            disk_watch::on_log(log, || {
                partition.fetch_waiting(from, [none; 2], limits, &mut waiting)
            })
        };
        let fetched = match cold_read::run(!log.is_recent(from), read).await {
            // Retention has just moved the start of the log.
            Err(error) if error.code == ErrorCode::OffsetOutOfRange => {
                self.waiter.wake();
                return Ok(None);
            }
            Err(_) if waiting.count > 0 && !self.is_last => return Ok(None),
            fetched => fetched?,
        };
        if !partition.register_fetch_waiter(&self.waiter, fetched.high_watermark, false) {
            self.waiter.wake();
        }
        let has_batches = from == wanted.start && !fetched.slice.is_empty();
        Ok(has_batches.then_some(Candidate { shared, wanted, fetched }))
    }

    async fn acquire(&self, id: TopicIdPartition) -> Result<Option<Delivery>, PartitionError> {
        let Some(Candidate { shared, wanted, fetched }) = self.candidate(id).await? else {
            return Ok(None);
        };
        let (batches, ends) = scan(&fetched, wanted.end).await?;
        let (member, limits) = (&self.member.id, self.config.limits);
        let ShareQuery { records_max, is_strict, range_size, .. } = self.left;
        let demand = Demand { member, records_max, is_strict, is_first: !self.has_records };
        let changed = shared.change(&limits, |window| {
            (true, window.acquire(demand, (wanted.start, &batches), &limits, time::steady_ms()))
        });
        let Some((mut acquired, receipt)) = changed else { return Ok(None) };
        if !is_strict && range_size > 0 {
            acquired.divide(&batches, range_size);
        }
        let (Some(first), Some(last)) = (acquired.ranges.first(), acquired.ranges.last()) else {
            // Another member was faster, or the batches had nothing to deliver.
            self.waiter.wake();
            return Ok(None);
        };
        let index_of = |offset| batches.partition_point(|batch| batch.offsets.end <= offset);
        let (first, last) = (index_of(first.first_offset), index_of(last.last_offset));
        let start = first.checked_sub(1).map_or(0, |before| ends[before]);
        let slice = part(&fetched.slice, start..ends[last]);
        Ok(Some(Delivery {
            shared,
            member: member.clone(),
            limits,
            slice,
            acquired,
            receipt: Some(receipt),
        }))
    }
}

fn part(slice: &Slice, bytes: Range<usize>) -> Slice {
    let mut part = slice.clone();
    (part.position, part.size) = (slice.position + bytes.start as u64, bytes.len());
    part
}

/// Reads the batch headers of the fetched slice up to offset `until`. Returns the batches, and the byte position in
/// the slice where each ends.
async fn scan(
    fetched: &FetchedSlice,
    until: Offset,
) -> Result<(Vec<BatchSpan>, Vec<usize>), PartitionError> {
    let unreadable = |error: ReadError| PartitionError::new(error.code(), error.to_string());
    let (slice, mut batches, mut ends) = (&fetched.slice, Vec::<BatchSpan>::new(), Vec::new());
    let (mut buffer, mut buffered, mut at) = (Vec::new(), 0..0, 0);
    while at < slice.size && batches.last().is_none_or(|last| last.offsets.end < until) {
        if at + HEADER_SIZE > buffered.end {
            buffered = at..slice.size.min(at + SCAN_SIZE);
            buffer.resize(buffered.len(), 0);
            cold_read::read_slice(&part(slice, buffered.clone()), &mut buffer)
                .await
                .map_err(unreadable)?;
        }
        let header = BatchHeader::parse(&buffer[at - buffered.start..]).ok();
        let Some(header) = header.filter(|header| at + header.size <= slice.size) else {
            return Err(PartitionError::new(
                ErrorCode::KafkaStorageError,
                "the log changed during the read",
            ));
        };
        let is_aborted = header.is_transactional()
            && fetched.aborted.iter().any(|it| {
                it.producer_id == header.producer_id
                    && (it.first_offset..=it.last_offset).contains(&header.base_offset)
            });
        let is_deliverable = !is_aborted && !header.is_control() && header.record_count > 0;
        batches
            .push(BatchSpan { offsets: header.base_offset..header.next_offset(), is_deliverable });
        at += header.size;
        ends.push(at);
    }
    Ok((batches, ends))
}
