//! Records of one partition that wait to be sent, in batches.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep_until};

use super::{Delivered, Observer, Record};
use crate::client::Error;

/// Bytes that a record adds to a batch beside its key, value and headers, at most.
const RECORD_OVERHEAD: usize = 32;

/// Filled by [`super::Producer::send`], emptied by the partition's sender.
#[derive(Debug)]
pub(super) struct Queue {
    batch_bytes: AtomicUsize,
    linger: Duration,
    waiting: Arc<Waiting>,
    state: Mutex<State>,
    /// For the sender: there is more to look at.
    wake: Notify,
    /// For flushes: nothing is outstanding.
    idle: Notify,
    observer: Option<Arc<dyn Observer>>,
}

/// Where the outcome of a record goes.
#[derive(Debug)]
pub(super) enum Waiter {
    Delivery(oneshot::Sender<Result<Delivered, Error>>),
    /// To the queue's observer.
    Tag(u64),
}

#[derive(Debug, Default)]
struct State {
    open: Option<Batch>,
    full: VecDeque<Batch>,
    /// Records that have no outcome yet.
    outstanding: usize,
    flushes: usize,
    closed: bool,
}

/// How many calls wait for room in the buffer of a producer. While there are any, nothing lingers in its queues.
#[derive(Debug, Default)]
pub(super) struct Waiting(AtomicUsize);

impl Waiting {
    /// Counts one more until what this returns is dropped; says whether it is the only one. Queues have to
    /// [look again](Queue::look_again) then.
    pub(super) fn start(&self) -> (WaitingCall<'_>, bool) {
        let others = self.0.fetch_add(1, Ordering::Relaxed);
        (WaitingCall(self), others == 0)
    }
}

#[derive(Debug)]
pub(super) struct WaitingCall<'a>(&'a Waiting);

impl Drop for WaitingCall<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Records that travel together.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) records: Vec<Record>,
    pub(super) bytes: usize,
    /// When its first record came.
    pub(super) opened_at: Instant,
    waiters: Vec<Waiter>,
}

impl Queue {
    pub(super) fn new(batch_bytes: usize, linger: Duration, waiting: Arc<Waiting>) -> Self {
        let (state, wake, idle) = (Mutex::default(), Notify::new(), Notify::new());
        Self { batch_bytes: batch_bytes.into(), linger, waiting, state, wake, idle, observer: None }
    }

    pub(super) fn observed_by(self, observer: Option<Arc<dyn Observer>>) -> Self {
        Self { observer, ..self }
    }

    /// Whether a record of this size would join others. A batch that it does not fit in leaves at once.
    pub(super) fn has_room(&self, size: usize) -> bool {
        let mut state = self.state.lock();
        let has_room = state.has_room(size, self.batch_bytes.load(Ordering::Relaxed));
        let is_full = !state.full.is_empty();
        drop(state);
        if !has_room && is_full {
            self.wake.notify_one();
        }
        has_room
    }

    /// Has [`Queue::take`] decide anew whether what is here may linger.
    pub(super) fn look_again(&self) {
        let lingers = self.state.lock().open.is_some();
        if lingers {
            self.wake.notify_one();
        }
    }

    #[cfg(test)]
    fn push(&self, record: Record, size: usize) -> oneshot::Receiver<Result<Delivered, Error>> {
        let (waiter, delivery) = oneshot::channel();
        self.push_for(Waiter::Delivery(waiter), record, size);
        delivery
    }

    pub(super) fn push_for(&self, waiter: Waiter, record: Record, size: usize) {
        let mut state = self.state.lock();
        state.outstanding += 1;
        let batch_bytes = self.batch_bytes.load(Ordering::Relaxed);
        let is_first = !state.has_room(size, batch_bytes);
        let open = state.open.get_or_insert_with(Batch::new);
        open.records.push(record);
        open.waiters.push(waiter);
        open.bytes += size;
        let is_full = open.bytes >= batch_bytes;
        if is_full {
            state.close_batch();
        }
        drop(state);
        if is_first || is_full {
            self.wake.notify_one();
        }
    }

    /// Later batches are no larger than this.
    pub(super) fn shrink(&self, batch_bytes: usize) {
        self.batch_bytes.fetch_min(batch_bytes, Ordering::Relaxed);
    }

    /// The next batch to send: a full one, or one that has waited long enough. `None` once closed and empty.
    ///
    /// Cancel safe. For one caller at a time.
    pub(super) async fn take(&self) -> Option<Batch> {
        loop {
            let linger_end = {
                let mut state = self.state.lock();
                if let Some(full) = state.full.pop_front() {
                    return Some(full);
                }
                let linger_end = state.open.as_ref().map(|open| open.opened_at + self.linger);
                let is_waited_for = self.waiting.0.load(Ordering::Relaxed) > 0;
                let at_once = state.flushes > 0 || state.closed || is_waited_for;
                match linger_end {
                    Some(end) if at_once || end <= Instant::now() => return state.open.take(),
                    None if state.closed => return None,
                    _ => linger_end,
                }
            };
            match linger_end {
                Some(end) => tokio::select! {
                    () = self.wake.notified() => {}
                    () = sleep_until(end) => {}
                },
                None => self.wake.notified().await,
            }
        }
    }

    /// Waits until every record that was pushed has its outcome.
    pub(super) async fn flush(&self) {
        let _flush = Flush::start(self);
        loop {
            let idle = self.idle.notified();
            tokio::pin!(idle);
            idle.as_mut().enable();
            if self.state.lock().outstanding == 0 {
                return;
            }
            idle.await;
        }
    }

    /// What was pushed is still sent; then [`Queue::take`] ends.
    pub(super) fn close(&self) {
        self.state.lock().closed = true;
        self.wake.notify_one();
    }

    /// Tells the waiters of a batch how it ended.
    pub(super) fn complete(
        &self,
        batch: Batch,
        outcome_of: impl Fn(usize) -> Result<Delivered, Error>,
    ) {
        let count = batch.waiters.len();
        let mut tags = Vec::new();
        for (index, waiter) in batch.waiters.into_iter().enumerate() {
            match waiter {
                // Who sent it may not want to know.
                Waiter::Delivery(waiter) => drop(waiter.send(outcome_of(index))),
                Waiter::Tag(tag) => tags.push(tag),
            }
        }
        if let Some(observer) = self.observer.as_ref().filter(|_| !tags.is_empty()) {
            observer.on_outcome(&tags, outcome_of(0).err());
        }
        let mut state = self.state.lock();
        state.outstanding = state.outstanding.saturating_sub(count);
        if state.outstanding == 0 {
            self.idle.notify_waiters();
        }
    }
}

impl State {
    /// Closes the open batch if a record of this size does not fit in.
    fn has_room(&mut self, size: usize, batch_bytes: usize) -> bool {
        if self.open.as_ref().is_some_and(|open| open.bytes + size > batch_bytes) {
            self.close_batch();
        }
        self.open.is_some()
    }

    /// Nothing joins the open batch any more.
    fn close_batch(&mut self) {
        let full = self.open.take();
        self.full.extend(full);
    }
}

/// While one of these lives, batches do not linger.
struct Flush<'a>(&'a Queue);

impl<'a> Flush<'a> {
    fn start(queue: &'a Queue) -> Self {
        queue.state.lock().flushes += 1;
        queue.look_again();
        Self(queue)
    }
}

impl Drop for Flush<'_> {
    fn drop(&mut self) {
        self.0.state.lock().flushes -= 1;
    }
}

impl Batch {
    fn new() -> Self {
        let (records, waiters) = (Vec::new(), Vec::new());
        Self { records, bytes: 0, opened_at: Instant::now(), waiters }
    }

    pub(super) fn halves(mut self) -> [Self; 2] {
        let middle = self.records.len() / 2;
        let (records, waiters) = (self.records.split_off(middle), self.waiters.split_off(middle));
        let bytes = records.iter().map(size_of).sum();
        self.bytes -= bytes;
        let second = Self { records, bytes, opened_at: self.opened_at, waiters };
        [self, second]
    }
}

/// Bytes that a record takes in a batch, at most.
pub(super) fn size_of(record: &Record) -> usize {
    let optional = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    let headers = record.headers.iter().map(|(name, value)| 10 + name.len() + optional(value));
    RECORD_OVERHEAD + optional(&record.key) + optional(&record.value) + headers.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(value: &'static str) -> Record {
        Record::to("t").value(value)
    }

    #[tokio::test]
    async fn a_record_that_fills_a_batch_does_not_linger() {
        let queue = Queue::new(100, Duration::from_secs(3600), Arc::default());
        let _delivery = queue.push(record("a"), 100);
        assert_eq!(queue.take().await.expect("a full batch").records, [record("a")]);
    }

    #[tokio::test]
    async fn full_batches_leave_at_once_and_the_rest_when_flushed() {
        let queue = Queue::new(100, Duration::from_secs(3600), Arc::default());
        assert!(!queue.has_room(60));
        let _first = queue.push(record("a"), 60);
        assert!(queue.has_room(40) && !queue.has_room(60));
        let _second = queue.push(record("b"), 60);
        let full = queue.take().await.expect("a full batch");
        assert_eq!(full.records, [record("a")]);
        let flush = queue.flush();
        tokio::pin!(flush);
        let rest = tokio::select! {
            biased;
            () = &mut flush => unreachable!("nothing has an outcome"),
            rest = queue.take() => rest.expect("what is left"),
        };
        assert_eq!(rest.records, [record("b")]);
        for batch in [full, rest] {
            queue.complete(batch, |_| Err(Error::Closed));
        }
        flush.await;
    }

    #[tokio::test]
    async fn a_closed_queue_gives_out_what_it_has() {
        let queue = Queue::new(100, Duration::from_secs(3600), Arc::default());
        let delivery = queue.push(record("a"), 10);
        queue.close();
        let batch = queue.take().await.expect("the record");
        assert!(queue.take().await.is_none());
        queue.complete(batch, |_| Ok(Delivered { partition: 1, offset: 2, timestamp_ms: 3 }));
        let delivered = delivery.await.expect("completed").expect("delivered");
        assert_eq!(delivered.offset, 2);
    }

    #[tokio::test]
    async fn a_lingering_batch_leaves_by_itself() {
        let queue = Queue::new(100, Duration::from_millis(1), Arc::default());
        let _delivery = queue.push(record("a"), 10);
        assert_eq!(queue.take().await.expect("lingered").records, [record("a")]);
    }

    #[tokio::test]
    async fn nothing_lingers_in_a_queue_that_is_new_to_who_waits_for_room() {
        let waiting = Arc::<Waiting>::default();
        let (_call, is_only) = waiting.start();
        assert!(is_only && !waiting.start().1);
        let queue = Queue::new(100, Duration::from_secs(3600), waiting.clone());
        let _delivery = queue.push(record("a"), 10);
        assert_eq!(queue.take().await.expect("at once").records, [record("a")]);
    }
}
