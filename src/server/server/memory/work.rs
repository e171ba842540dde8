//! The `requests.memory.bytes` budget: the memory that a node uses to decode requests, hold waiting fetches and build
//! replies.
//!
//! A request reserves from up to three kinds of pool: *intake* for its frame and decoded form, *work* for its reply,
//! and, if it is a fetch that waits for records, *parking*.
//!
//! ```text
//! socket --intake--> decoded --work--> handled --> encoded (work is resized to the reply) --> written
//!                                         \--parking--> a fetch waits for records, and holds nothing else
//! ```
//! A request waits for intake memory while most of its bytes are still in the socket buffer. Each class of requests
//! ([`Lane`]) has its own pools, so admin requests do not delay consumers. Produces, heartbeats and joins have no lane,
//! and never wait here.
//!
//! Invariant: a request waits for intake memory before work memory, for each at most once, and never for parking
//! memory. So requests cannot deadlock.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use tokio::task::yield_now;

use super::{FREE_SIZE, LARGE_SIZE, Share};
use crate::net::LogLimit;
use crate::net::pool::{self, Grant, Pool};
use crate::types::log::warn;
use crate::types::settings::keys::REQUESTS_MEMORY;

/// The estimated memory, in bytes, for one row of a request or reply, such as a topic or a partition.
pub(in crate::server) const ROW_SIZE: usize = 256;
/// The minimum reservation, in bytes, for a reply that lists stored state such as groups or ACLs.
pub(in crate::server) const LISTING_SIZE_MIN: usize = 256 << 10;

/// The number of equal parts into which `requests.memory.bytes` is divided among the pools. The admin listener gets one part.
const PARTS: usize = 32;
/// Request frames up to this size are read without reserving memory from their lane.
const FREE_FRAME_SIZE: usize = 1 << 10;
/// The largest request frame that reserves memory from its lane. Larger frames count against `queued.max.request.bytes`, which
/// has room for them.
const FRAME_SIZE_MAX: usize = 8 << 20;
/// The estimated bytes per topic or partition of a fetch while its reply is built. `PARKED_SIZE` applies while the fetch waits
/// for records, and `CACHED_SIZE` in a fetch session.
const FETCHED_SIZE: usize = 640;
const PARKED_SIZE: usize = 288;
const CACHED_SIZE: usize = 384;
/// A fetch that needs at most this many bytes while it waits for records may always wait, without a reservation.
const FREE_PARKED_SIZE: usize = 8 << 10;
/// The longest pause before reading a client's next request, after its fetch had no memory to wait for records.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// The buffer size that one connection needs to copy a reply to its socket at full speed.
const SEND_BUFFER_SIZE: usize = 128 << 10;
/// How long a client may take to read a reply that no pool has room for, before it is disconnected.
const UNFUNDED_TIME: Duration = Duration::from_millis(250);

/// A class of requests with its own memory pools. A request waits for memory only behind requests of the same lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::server) enum Lane {
    Fetch,
    /// The metadata, coordinator and offset look-ups that producers and consumers need before they can work.
    Lookup,
    Admin,
    /// Writes to a coordinator that name many partitions, and hold their memory until they are replicated.
    Commit,
}

#[derive(Debug)]
pub(in crate::server) struct WorkMemory {
    total: usize,
    /// The pools for incoming request frames, indexed by lane and then by size class (ordinary, large).
    intake: [[Arc<Pool>; 2]; 4],
    work: [[Arc<Pool>; 2]; 4],
    parking: Arc<Pool>,
    send_buffers: Arc<Pool>,
    /// The pool for large replies to requests that reserved no memory beforehand.
    other_replies: Arc<Pool>,
    /// The pools whose memory a client can tie up by not reading its replies.
    contended: Vec<Arc<Pool>>,
    warnings: LogLimit,
}

/// The memory that one request has reserved.
#[derive(Debug, Default)]
pub(in crate::server) struct Reservation {
    intake: Share,
    work: Share,
    _parked: Share,
    /// Non-zero for a fetch that had no memory to wait for records. If that fetch finds too few records, the connection's next
    /// request is read after this delay.
    pub(in crate::server) pause: Duration,
}

/// The memory held for an encoded reply until it is written to the socket.
#[derive(Debug)]
pub(in crate::server) enum Unsent {
    Free,
    Funded { _grant: Grant },
    Unfunded,
}

impl Reservation {
    pub(in crate::server) fn of_frame(intake: Share) -> Self {
        Self { intake, ..Self::default() }
    }

    pub(in crate::server) fn is_empty(&self) -> bool {
        self.intake.is_none() && self.work.is_none()
    }
}

impl WorkMemory {
    pub(super) fn new(total: usize) -> Self {
        let part = total / PARTS;
        let intake = [(); 4].map(|()| [Pool::new(part / 2), Pool::new(part / 2)]);
        let work = [3, 3, 6, 1].map(|large: usize| [Pool::new(part), Pool::new(large * part)]);
        let other_replies = Pool::new(part);
        let contended = intake.iter().chain(&work).flatten().chain([&other_replies]);
        Self {
            total,
            contended: contended.cloned().collect(),
            intake,
            work,
            parking: Pool::new(5 * part),
            send_buffers: Pool::new(part),
            other_replies,
            warnings: LogLimit::default(),
        }
    }

    /// The limit on the total number of partitions cached in all fetch sessions.
    pub(in crate::server) fn session_partitions_max(&self) -> usize {
        self.total / PARTS * 3 / CACHED_SIZE
    }

    /// The size at which a reply is truncated, for the APIs that allow a partial reply.
    pub(in crate::server) fn reply_size_max(&self) -> usize {
        self.total / 4
    }

    /// The size limit of a native-protocol message. Unlike Kafka requests, these messages have no limit on their number of
    /// elements.
    pub(in crate::server) fn body_size_max(&self) -> usize {
        (self.total / 32).max(4 << 20)
    }

    /// Builds the error message which says that `what` exceeds `requests.memory.bytes`.
    pub(in crate::server) fn exceeded(&self, what: &str) -> String {
        format!("{what} does not fit {REQUESTS_MEMORY}={}; ask for less at a time", self.total)
    }

    /// Returns true if a request frame of `size` bytes must reserve memory from this budget. Frames up to
    /// `FREE_FRAME_SIZE` and frames above `FRAME_SIZE_MAX` do not.
    pub(in crate::server) fn admits_frame(size: usize) -> bool {
        (FREE_FRAME_SIZE + 1..=FRAME_SIZE_MAX).contains(&size)
    }

    pub(in crate::server) fn try_take_frame(&self, lane: Lane, size: usize) -> Option<Grant> {
        let (pool, size) = self.intake_for(lane, size);
        pool.try_take(size)
    }

    pub(in crate::server) async fn take_frame(&self, lane: Lane, size: usize) -> Grant {
        let (pool, size) = self.intake_for(lane, size);
        self.take(pool, size).await
    }

    /// Returns the intake pool for a frame of `size` bytes, and the bytes to reserve for the frame together with its decoded
    /// form.
    fn intake_for(&self, lane: Lane, size: usize) -> (&Arc<Pool>, usize) {
        let size = size * if lane == Lane::Fetch { 2 } else { 8 };
        (&self.intake[lane as usize][usize::from(size > LARGE_SIZE)], size)
    }

    /// Waits until `size` bytes for building a reply can be reserved from the memory of the request class `lane`. Small
    /// sizes need no reservation.
    pub(in crate::server) async fn reserve(&self, lane: Lane, size: usize) -> Reservation {
        if size <= FREE_SIZE {
            return Reservation::default();
        }
        let pool = &self.work[lane as usize][usize::from(size > LARGE_SIZE)];
        let work = Some(self.take(pool, size).await);
        if size >= LISTING_SIZE_MIN {
            // A large reply also takes long to build. This fills the pool first, so that the rest of a burst waits in its
            // queue, and not in the runtime's ahead of writes and heartbeats.
            yield_now().await;
        }
        Reservation { work, ..Reservation::default() }
    }

    /// Waits for the memory to answer a fetch of `rows` topics and partitions. Sets `wait` to zero if there is no memory for the
    /// fetch to wait for records.
    pub(in crate::server) async fn reserve_fetch(
        &self,
        rows: usize,
        wait: &mut Duration,
    ) -> Reservation {
        let mut reservation = self.reserve(Lane::Fetch, rows * FETCHED_SIZE).await;
        if wait.is_zero() {
            return reservation;
        }
        if rows * PARKED_SIZE > FREE_PARKED_SIZE {
            reservation._parked = self.parking.try_take(rows * PARKED_SIZE);
            if reservation._parked.is_none() {
                self.report("fetches are answered without waiting for records");
                reservation.pause = std::mem::take(wait).min(PAUSE_MAX);
                return reservation;
            }
        }
        if let Some(work) = &mut reservation.work {
            work.resize(0);
        }
        reservation
    }

    /// Converts a request's reservation into one for the `size` bytes of its encoded reply.
    pub(in crate::server) fn settle(&self, reservation: Reservation, size: usize) -> Unsent {
        if size <= FREE_SIZE {
            return Unsent::Free;
        }
        let Some(mut grant) = reservation.work.or_else(|| self.other_replies.try_take(size)) else {
            return Unsent::Unfunded;
        };
        grant.resize(size);
        Unsent::Funded { _grant: grant }
    }

    /// Reserves a send buffer if one is free. Without a send buffer, a reply is copied to the socket in small pieces.
    pub(in crate::server) fn try_take_send_buffer(&self) -> Option<Grant> {
        self.send_buffers.try_take(SEND_BUFFER_SIZE)
    }

    /// Completes when a client has taken too long to read a reply of `size` bytes, and must be disconnected.
    pub(in crate::server) async fn outwait(&self, unsent: &Unsent, size: usize) {
        match unsent {
            Unsent::Free => std::future::pending().await,
            Unsent::Funded { .. } => self.overdue(size).await,
            Unsent::Unfunded => tokio::time::sleep(UNFUNDED_TIME).await,
        }
    }

    /// Completes when a client's time to read a reply of `size` bytes is over, and other requests lack memory.
    pub(in crate::server) async fn overdue(&self, size: usize) {
        pool::overdue(size, &self.contended).await;
    }

    async fn take(&self, pool: &Arc<Pool>, size: usize) -> Grant {
        if let Some(grant) = pool.try_take(size) {
            return grant;
        }
        self.report("requests wait for memory");
        // Boxed, so that requests that do not wait carry no state of the queue.
        Box::pin(pool.take(size)).await
    }

    fn report(&self, effect: &str) {
        if self.warnings.is_due() {
            warn!("{effect}: this node has reached {REQUESTS_MEMORY}={}", self.total);
        }
    }

    fn pools_by_name(&self) -> [(&'static str, Vec<&Arc<Pool>>); 6] {
        let of = |lane: Lane| {
            self.intake[lane as usize].iter().chain(&self.work[lane as usize]).collect::<Vec<_>>()
        };
        [
            ("fetch", of(Lane::Fetch)),
            ("lookup", of(Lane::Lookup)),
            ("admin", of(Lane::Admin)),
            ("commit", of(Lane::Commit)),
            ("waiting_fetches", vec![&self.parking]),
            ("replies", vec![&self.send_buffers, &self.other_replies]),
        ]
    }
}

/// The part of `requests.memory.bytes` that belongs to the admin listener.
pub fn http_memory(total: usize) -> usize {
    total / PARTS
}

#[derive(Debug)]
pub(in crate::server) struct MemoryMetrics(pub(in crate::server) Arc<WorkMemory>);

impl Collector for MemoryMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let named = self.0.pools_by_name();
        let (name, help) = ("kontiki_clients_memory_bytes", "Memory reserved by requests");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (name, pools) in &named {
            let used: usize = pools.iter().map(|pool| pool.used()).sum();
            let gauge = ConstGauge::new(i64::try_from(used).unwrap_or(i64::MAX));
            gauge.encode(family.encode_family(&[("pool", *name)])?)?;
        }
        let (name, help) = ("kontiki_clients_memory_shortages", "Times that a pool was full");
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        for (name, pools) in &named {
            let counter = ConstCounter::new(pools.iter().map(|pool| pool.misses()).sum::<u64>());
            counter.encode(family.encode_family(&[("pool", *name)])?)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Polls `reserving` and returns its result, or `None` if it has to wait for memory. A single yield does not count as
    /// waiting.
    fn granted<T>(reserving: impl Future<Output = T>) -> Option<T> {
        let mut reserving = std::pin::pin!(reserving);
        let first = reserving.as_mut().now_or_never();
        first.or_else(|| reserving.now_or_never())
    }

    fn fetch(memory: &WorkMemory, rows: usize) -> Option<(Reservation, Duration)> {
        let mut wait = MINUTE;
        let reservation = granted(memory.reserve_fetch(rows, &mut wait))?;
        Some((reservation, wait))
    }

    #[test]
    fn parked_fetches_keep_no_request_waiting() {
        let memory = WorkMemory::new(PARTS << 20);
        let parked: Vec<_> = std::iter::from_fn(|| fetch(&memory, 2000))
            .take_while(|(_, wait)| *wait == MINUTE)
            .collect();
        assert_eq!(parked.len(), (5 << 20) / (2000 * PARKED_SIZE));
        let (polled, wait) = fetch(&memory, 2000).expect("it is answered at once");
        assert_eq!((wait, polled.pause), (Duration::ZERO, PAUSE_MAX));
        assert_eq!(fetch(&memory, 10).expect("it is small").1, MINUTE);
        drop((parked, polled));
        assert_eq!(fetch(&memory, 2000).expect("there is room").1, MINUTE);
    }

    #[test]
    fn an_unread_reply_holds_up_only_large_requests_of_its_lane() {
        let memory = WorkMemory::new(PARTS << 20);
        let reserve = |lane, size| granted(memory.reserve(lane, size));
        let unsent = memory.settle(reserve(Lane::Admin, LISTING_SIZE_MIN).unwrap(), 8 << 20);
        assert!(reserve(Lane::Admin, LISTING_SIZE_MIN).is_none());
        assert!(reserve(Lane::Admin, FREE_SIZE).is_some());
        assert!(reserve(Lane::Lookup, LISTING_SIZE_MIN).is_some());
        drop(unsent);
        assert!(reserve(Lane::Admin, LISTING_SIZE_MIN).is_some());

        let unreserved = || memory.settle(Reservation::default(), 8 << 20);
        let (first, second) = (unreserved(), unreserved());
        assert!(matches!((first, second), (Unsent::Funded { .. }, Unsent::Unfunded)));
    }
}
