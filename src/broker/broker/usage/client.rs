//! The handle through which one connection counts its requests. Counting takes only the lock of the client's own entry.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use super::entry::{Count, Entry, remember};
use super::last_use::LastUses;
use crate::metadata::topic_use::LastUse;
use crate::protocol::ErrorCode;
use crate::record::BatchHeader;
use crate::types::metrics::shortened;
use crate::types::{TopicId, time};

/// The software names under which the console and backups connect. Their reads are no use of a topic.
pub const PROGRAM_CONSOLE: &str = "kontiki-console";
pub const PROGRAM_BACKUP: &str = "kontiki-backup";

/// A client tells [`LastUses`] about a topic once in each span of this length, because that takes a shared lock.
pub(super) const LIVE_PRECISION_MS: i64 = 1000;

/// Who has opened a connection.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    pub principal: &'a str,
    pub client_id: &'a str,
    pub address: IpAddr,
    pub listener: &'a str,
    /// The name and version of the client library, if it has told them.
    pub software: Option<(&'a str, &'a str)>,
}

/// Counts as an open connection until it is dropped.
#[derive(Debug)]
pub struct Client {
    entry: Arc<Entry>,
    principal: Arc<str>,
    uses: Arc<LastUses>,
    /// True if the entry also counts other principals or programs.
    is_shared: bool,
    reads_are_use: bool,
    last_producer_id: AtomicI64,
    throttled_until_ms: AtomicI64,
}

const WRITE: usize = 0;
const READ: usize = 1;

impl Client {
    pub(super) fn open(
        (entry, is_shared): (Arc<Entry>, bool),
        principal: Arc<str>,
        caller: &Caller<'_>,
        uses: Arc<LastUses>,
        now_ms: i64,
    ) -> Self {
        let mut state = entry.state.lock();
        (state.connections, state.last_seen_ms) = (state.connections + 1, now_ms);
        shortened(caller.client_id).clone_into(&mut state.latest_id);
        drop(state);
        Self {
            entry,
            principal,
            uses,
            is_shared,
            reads_are_use: !matches!(caller.software, Some((PROGRAM_CONSOLE | PROGRAM_BACKUP, _))),
            last_producer_id: AtomicI64::new(-1),
            throttled_until_ms: AtomicI64::new(0),
        }
    }

    fn add(&self, count: Count, amount: u64) {
        self.entry.state.lock().add(time::steady_ms(), count, amount);
    }

    pub fn on_connected(&self) {
        self.add(Count::NewConnections, 1);
    }

    /// Counts a request. `versions` has its version if it is Kafka's Produce or Fetch, in that order.
    #[inline]
    pub fn on_request(&self, versions: [Option<i16>; 2]) {
        let mut state = self.entry.state.lock();
        state.add(time::steady_ms(), Count::Requests, 1);
        for (oldest, version) in state.habits.oldest_versions.iter_mut().zip(versions) {
            *oldest = oldest.iter().copied().chain(version).min();
        }
    }

    /// Counts a response with the error `code`, unless that is a normal step of a protocol.
    pub fn on_error(&self, request: &'static str, version: Option<i16>, code: ErrorCode) {
        use ErrorCode::{ConcurrentTransactions, MemberIdRequired, None, RebalanceInProgress};
        if !matches!(code, None | MemberIdRequired | RebalanceInProgress | ConcurrentTransactions) {
            self.on_failure(request, version, code.name());
        }
    }

    /// Counts a failure that has no error code.
    pub fn on_failure(&self, request: &'static str, version: Option<i16>, error: &'static str) {
        let (mut state, now_ms) = (self.entry.state.lock(), time::steady_ms());
        state.add(now_ms, Count::Errors, 1);
        state.last_error = Some((now_ms, request, version, error));
    }

    /// Notes that a quota holds the connection for the next `ms`. Overlapping spans count once.
    pub fn on_throttled(&self, ms: i64) {
        if ms > 0 {
            let now_ms = time::steady_ms();
            let before = self.throttled_until_ms.fetch_max(now_ms + ms, Ordering::Relaxed);
            self.add(
                Count::ThrottledMs,
                u64::try_from(now_ms + ms - before.max(now_ms)).unwrap_or(0),
            );
        }
    }

    /// Notes that a quota has held the connection until now.
    pub fn on_held(&self, held: std::time::Duration) {
        let (now_ms, ms) = (time::steady_ms(), i64::try_from(held.as_millis()).unwrap_or(i64::MAX));
        let before = self.throttled_until_ms.fetch_max(now_ms, Ordering::Relaxed);
        self.add(Count::ThrottledMs, u64::try_from(ms.min(now_ms - before)).unwrap_or(0));
    }

    pub fn on_group(&self, group: &str) {
        remember(&mut self.entry.state.lock().habits.groups, group);
    }

    pub fn on_transaction(&self, id: &str) {
        remember(&mut self.entry.state.lock().habits.transactional_ids, id);
    }

    /// Notes the `acks` of a produce request, and whether its producer is new to this broker. `batch` is any of its batches.
    #[inline]
    pub fn on_produce(&self, acks: i16, batch: &[u8]) {
        let header = BatchHeader::parse(batch).ok();
        let first = header
            .filter(|it| it.producer_id >= 0 && it.producer_epoch == 0 && it.base_sequence == 0);
        let is_new = first.is_some_and(|it| {
            self.last_producer_id.swap(it.producer_id, Ordering::Relaxed) != it.producer_id
        });
        if is_new {
            self.entry.meters[2].fetch_add(1, Ordering::Relaxed);
            self.add(Count::NewProducers, 1);
        }
        if let Ok(index @ 0..=2) = usize::try_from(i32::from(acks) + 1) {
            self.entry.state.lock().habits.acks[index] = true;
        }
    }

    /// Starts to count the appended batches of one request.
    #[inline]
    pub fn writes(&self) -> Tally<'_> {
        Tally { client: self, direction: WRITE, run: None }
    }

    /// Starts to count the partitions of one fetch. An empty read is a use too.
    #[inline]
    pub fn reads(&self) -> Tally<'_> {
        Tally { client: self, direction: READ, run: None }
    }

    fn on_traffic(&self, direction: usize, topic: TopicId, bytes: u64) {
        let (mut state, now_ms) = (self.entry.state.lock(), time::steady_ms());
        state.add(now_ms, [Count::BytesIn, Count::BytesOut][direction], bytes);
        let previous_ms = state.topic(topic, &self.entry.budgets).and_then(|counter| {
            counter.bytes.add(now_ms, direction, bytes);
            counter.last_ms[direction].replace(now_ms)
        });
        drop(state);
        self.entry.meters[direction].fetch_add(bytes, Ordering::Relaxed);
        let is_told = !self.is_shared
            && previous_ms.is_some_and(|it| it / LIVE_PRECISION_MS == now_ms / LIVE_PRECISION_MS);
        if !is_told && (direction == WRITE || self.reads_are_use) {
            self.uses.note(topic, &self.principal, |at_ms| match direction {
                WRITE => LastUse { read_ms: None, write_ms: Some(at_ms) },
                _ => LastUse { read_ms: Some(at_ms), write_ms: None },
            });
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.entry.state.lock().connections -= 1;
    }
}

/// Counts the bytes of one request. It sums consecutive partitions of a topic, and counts the last sum when dropped.
#[derive(Debug)]
pub struct Tally<'a> {
    client: &'a Client,
    direction: usize,
    run: Option<(TopicId, u64)>,
}

impl Tally<'_> {
    #[inline]
    pub fn add(&mut self, topic: TopicId, bytes: u64) {
        match &mut self.run {
            Some((current, sum)) if *current == topic => *sum += bytes,
            _ => {
                self.flush();
                self.run = Some((topic, bytes));
            }
        }
    }

    fn flush(&mut self) {
        if let Some((topic, bytes)) = self.run.take() {
            self.client.on_traffic(self.direction, topic, bytes);
        }
    }
}

impl Drop for Tally<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}
