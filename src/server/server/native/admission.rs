//! Reserves node memory for the calls of a native-protocol connection.

use std::collections::HashSet;
use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::net::FrameReader;
use crate::protocol::envelope::Sealed;
use crate::protocol::native::{Frame, Kind, WireError};
use crate::server::ServerConfig;
use crate::server::memory::work::{
    LISTING_SIZE_MIN, Lane, ROW_SIZE, Reservation, Unsent, WorkMemory,
};
use crate::server::memory::{FREE_SIZE, Share, SharedMemory};
use crate::service::BrokerService;
use crate::types::Uuid;

/// The time within which a call's frame must arrive completely, once memory has been reserved for it.
const FRAME_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of small calls that a connection may have in progress without reserving memory. Further calls must
/// reserve.
const FREE_CALLS_MAX: usize = 8;
/// The minimum frame size charged for a call on a connection that already has `FREE_CALLS_MAX` calls in progress.
/// `FETCH_ROWS_MIN` is the minimum number of partitions charged for such a fetch.
const FRAME_SIZE_MIN: usize = 2 << 10;
const FETCH_ROWS_MIN: usize = 32;
/// The delay before a connection's next fetch, after one that had no memory to wait for records. It is short, because
/// produce calls may be queued behind that fetch.
const FETCH_PAUSE: Duration = Duration::from_millis(100);
/// The estimated bytes of memory used for each byte of a call's message body.
const EXPANSION: usize = 16;

#[derive(Debug)]
pub(super) struct Admission {
    requests: SharedMemory,
    records: SharedMemory,
    is_crowded: AtomicBool,
    pauses_fetch: AtomicBool,
}

impl Admission {
    pub(super) fn new(config: &ServerConfig) -> Self {
        let (requests, records) = (config.memory.clone(), config.reply_memory.clone());
        Self { requests, records, is_crowded: false.into(), pauses_fetch: false.into() }
    }

    pub(super) fn work(&self) -> &WorkMemory {
        &self.requests.work
    }

    pub(super) fn set_calls(&self, in_progress: usize) {
        self.is_crowded.store(in_progress >= FREE_CALLS_MAX, Relaxed);
    }

    pub(super) fn pause_next_fetch(&self) {
        self.pauses_fetch.store(true, Relaxed);
    }

    /// Returns the amount to count against the node's request memory: `amount`, raised to `least` if the connection has
    /// many calls in progress.
    fn counted(&self, amount: usize, least: usize) -> usize {
        if self.is_crowded.load(Relaxed) { amount.max(least) } else { amount }
    }

    /// Reads the next call, after waiting for memory for its frame. `None` at the end of the stream.
    pub(super) async fn next_call(
        &self,
        reader: &mut FrameReader,
    ) -> io::Result<Option<(Frame, Share)>> {
        let Some(header) = reader.read_header().await? else { return Ok(None) };
        if header.kind == Kind::ClientFetch && self.pauses_fetch.swap(false, Relaxed) {
            sleep(FETCH_PAUSE).await;
        }
        let size = header.body_size + header.payload_size;
        let counted = self.counted(size, FRAME_SIZE_MIN);
        let share = match lane_of(header.kind).filter(|_| WorkMemory::admits_frame(counted)) {
            Some(lane) => Some(self.work().take_frame(lane, counted).await),
            None => self.requests.take(size).await,
        };
        let frame = timeout(FRAME_TIMEOUT, reader.read_frame()).await??;
        if !self.requests.may_keep(size) {
            reader.release();
        }
        Ok(frame.map(|frame| (frame, share)))
    }

    /// Rejects a call whose body is too large to decode within `requests.memory.bytes`.
    pub(super) fn check_size(&self, frame: &Frame) -> Result<(), WireError> {
        if frame.body.len() <= self.work().body_size_max() {
            return Ok(());
        }
        Err(WireError::Failed(self.work().exceeded("the request")))
    }

    pub(super) async fn reserve(&self, lane: Lane, size: usize) -> Reservation {
        self.work().reserve(lane, self.counted(size, FREE_SIZE + 1)).await
    }

    pub(super) async fn reserve_fetch(&self, rows: usize, wait: &mut Duration) -> Reservation {
        self.work().reserve_fetch(self.counted(rows, FETCH_ROWS_MIN), wait).await
    }

    /// Completes when the client must be disconnected for not reading the reply `frame`. The time limit applies even to
    /// a small reply, because the replies queued behind it hold memory too.
    pub(super) async fn outwait(&self, unsent: &Unsent, frame: &Frame) {
        let size = frame.body.len() + frame.payload.len();
        tokio::select! {
            biased; // Any order will do.
            () = self.work().outwait(unsent, size), if matches!(unsent, Unsent::Unfunded) => {}
            () = self.work().overdue(size) => {}
            () = self.records.overdue(size) => {}
        }
    }
}

/// Returns the lane (a class of requests with its own memory pools) of calls of `kind`. `None` for writes, which
/// `queued.max.request.bytes` bounds.
fn lane_of(kind: Kind) -> Option<Lane> {
    match kind {
        Kind::ClientProduce | Kind::ClientImport | Kind::ClientInitProducerId => None,
        Kind::ClientFetch => Some(Lane::Fetch),
        Kind::ClientMetadata | Kind::ClientListOffsets => Some(Lane::Lookup),
        _ => Some(Lane::Admin),
    }
}

/// Estimates the memory to reserve before a call is decoded. `None` if the call is exempt from the memory budget, or if
/// its handler makes the reservation itself.
pub(super) fn estimate(service: &BrokerService, frame: &Frame) -> Option<(Lane, usize)> {
    let reply = match frame.kind {
        Kind::ClientMetadata => return None,
        Kind::ClientDescribeConfigs | Kind::ClientMetadataLog => LISTING_SIZE_MIN,
        // Some list ACLs or users. Others wait for the controller, and must leave room meanwhile.
        Kind::Controller => FREE_SIZE,
        _ if Sealed::is_in(frame) => {
            service.enveloped_rows(frame).map_or(0, |rows| LISTING_SIZE_MIN + rows * ROW_SIZE)
        }
        _ => 0,
    };
    Some((lane_of(frame.kind)?, reply + EXPANSION * frame.body.len()))
}

/// Returns an upper bound on the topics and partitions in a metadata reply. Also removes duplicates from `names`,
/// because they would multiply the reply's size.
pub(super) fn metadata_rows(service: &BrokerService, names: Option<&mut Vec<String>>) -> usize {
    let Some(names) = names else { return service.metadata_rows() };
    let mut seen = HashSet::new();
    names.retain(|name| seen.insert(name.clone()));
    service.metadata_rows_of(&mut names.iter().map(|name| (Uuid::ZERO, name.as_str())))
}
