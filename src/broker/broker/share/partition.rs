//! One share-partition on its leader: the window of in-flight records, and the state shared between requests
//! and its persistence task.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;

use crate::broker::Partition;
use crate::broker::purgatory::{FetchQueue, FetchWaiter};
use crate::coordinator::group::share::window::{Limits, Window};
use crate::protocol::ErrorCode;
use crate::protocol::native::PartitionError;
use crate::types::{LeaderEpoch, TimestampMs, time};

/// How long a request waits for the group coordinator to store a change of the share-partition's state. The write
/// itself is retried for longer.
const STORE_WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct SharePartition {
    pub(super) group: Arc<str>,
    pub(super) partition: Arc<Partition>,
    pub(super) state: Mutex<State>,
    /// The number of the last change to the in-flight records that the group coordinator has stored, or the error with
    /// which the share-partition was unloaded.
    pub(super) stored: watch::Sender<Result<i64, ErrorCode>>,
    /// Wakes the share-partition's persistence task.
    pub(super) work: Notify,
}

#[derive(Debug)]
pub(super) struct State {
    /// The in-flight records. `None` before the share-partition is loaded and after it has ended.
    pub(super) window: Option<Window>,
    /// Counts the changes to the window of in-flight records, to tell which of them the group coordinator has stored.
    pub(super) version: i64,
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) used_ms: TimestampMs,
    /// When to next ask the group coordinator whether this broker's copy of the share-partition's state is still
    /// current.
    pub(super) check_ms: TimestampMs,
    /// Why the last attempt to load the share-partition's state from the group coordinator failed.
    pub(super) load_failure: Option<ErrorCode>,
    pub(super) has_ended: bool,
    waiters: FetchQueue,
}

impl SharePartition {
    pub(super) fn new(group: Arc<str>, partition: Arc<Partition>) -> Arc<Self> {
        let state = State {
            window: None,
            version: 0,
            leader_epoch: partition.leader_epoch(),
            used_ms: time::steady_ms(),
            check_ms: TimestampMs::MAX,
            load_failure: None,
            has_ended: false,
            waiters: FetchQueue::default(),
        };
        let (state, stored) = (Mutex::new(state), watch::Sender::new(Ok(0)));
        Arc::new(Self { group, partition, state, stored, work: Notify::new() })
    }

    /// Returns true if this share-partition's state is still valid for `partition`: no other broker can have led the
    /// partition since the state was loaded.
    pub(super) fn follows(&self, partition: &Arc<Partition>) -> bool {
        let (epoch, mut state) = (partition.leader_epoch(), self.state.lock());
        let follows = !state.has_ended
            && Arc::ptr_eq(&self.partition, partition)
            && epoch <= state.leader_epoch.next();
        if follows {
            state.leader_epoch = state.leader_epoch.max(epoch);
        }
        follows
    }

    /// Registers `waiter` to be woken when more records become available for acquisition.
    pub(super) fn watch(&self, waiter: &Arc<FetchWaiter>) {
        let (now_ms, mut state) = (time::steady_ms(), self.state.lock());
        state.used_ms = now_ms;
        state.waiters.register(waiter);
        if state.has_ended {
            waiter.wake();
        } else if state.check_ms <= now_ms {
            self.work.notify_one();
        }
    }

    pub(super) fn check_soon(&self) {
        self.state.lock().check_ms = 0;
    }

    pub(super) fn look<R>(&self, look: impl FnOnce(&Window) -> R) -> Option<R> {
        self.state.lock().window.as_ref().map(look)
    }

    /// Applies `change` to the window of in-flight records; the closure returns whether it modified the window. Returns
    /// the closure's result and a handle for waiting until the coordinator has stored the change, or `None` if no
    /// window is loaded.
    pub(super) fn change<R>(
        self: &Arc<Self>,
        limits: &Limits,
        change: impl FnOnce(&mut Window) -> (bool, R),
    ) -> Option<(R, Receipt)> {
        let mut state = self.state.lock();
        let window = state.window.as_mut()?;
        let next = |window: &Window| window.wanted(1, limits).map(|offsets| offsets.start);
        let before = next(window);
        let (is_changed, result) = change(window);
        let has_more = next(window).is_some_and(|next| before.is_none_or(|before| next < before));
        state.version += i64::from(is_changed);
        let receipt =
            Receipt { shared: self.clone(), version: state.version, is_sent: !is_changed };
        if has_more {
            state.wake_fetches();
        }
        Some((result, receipt))
    }

    /// Unloads the share-partition: drops its in-flight records, and fails with `code` the requests that wait for a
    /// change to be stored. The next fetch loads it again.
    pub(super) fn end(&self, code: ErrorCode) {
        self.state.lock().end();
        self.stored.send_modify(|stored| *stored = stored.and(Err(code)));
        self.work.notify_one();
    }
}

impl State {
    pub(super) fn wake_fetches(&mut self) {
        self.waiters.take().iter().filter_map(|it| it.upgrade()).for_each(|it| it.wake());
    }

    pub(super) fn end(&mut self) {
        (self.window, self.has_ended) = (None, true);
        self.wake_fetches();
    }
}

/// A handle to an in-memory change of a share-partition. The write to the coordinator starts when the receipt is
/// awaited or dropped, so that the changes of a request share one write.
#[derive(Debug)]
pub struct Receipt {
    shared: Arc<SharePartition>,
    version: i64,
    is_sent: bool,
}

impl Receipt {
    /// Waits until the coordinator has stored the change. After an error, the change may still become durable.
    pub async fn stored(mut self) -> Result<(), PartitionError> {
        self.send();
        let mut stored = self.shared.stored.subscribe();
        let is_over = |stored: &Result<i64, _>| !stored.is_ok_and(|it| it < self.version);
        let stored = timeout(STORE_WAIT_MAX, stored.wait_for(is_over)).await;
        let stored = stored.ok().and_then(Result::ok).map(|stored| *stored);
        stored.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable)).map(drop).map_err(|code| {
            PartitionError::new(
                code,
                format!("the share group's state could not be stored: {}", code.name()),
            )
        })
    }

    fn send(&mut self) {
        if !std::mem::replace(&mut self.is_sent, true) {
            self.shared.work.notify_one();
        }
    }
}

impl Drop for Receipt {
    fn drop(&mut self) {
        self.send();
    }
}
