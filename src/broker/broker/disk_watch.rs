//! Keeps one hung log directory from stalling the others.
//!
//! Data threads do file I/O inline, and a call into a hung disk cannot be cancelled. With several log directories:
//! - The data runtime has one worker more than may be in disk calls. A call that gets no *turn* (a permit to block a
//!   worker) hands its worker's tasks to another thread first, so the runtime keeps running however many calls hang.
//! - Each thread publishes the directory of its current call. A watchdog marks the directory as *blocked* while a call
//!   makes no progress. Tasks that serve many partitions skip those of a blocked directory.
//! - A task that was caught before the mark is reported by [`run_until_blocked`], so that its owner can replace it.
//!
//! With one log directory no thread is enrolled, and every function here just runs its argument.

use std::cell::{Cell, OnceCell};
use std::collections::HashMap;
use std::fs;
use std::future::Future;
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, block_in_place};

use super::Broker;
use crate::storage::PartitionLog;
use crate::types::tasks::boxed;
use crate::types::time;

const TICK_MS: u64 = 50;
/// The interval between two checks of the disk watchdog.
pub(super) const TICK: Duration = Duration::from_millis(TICK_MS);
/// A disk call without progress for this many watchdog ticks marks its directory as blocked. Ticks, unlike time, do not
/// pass in a suspended process.
const BLOCKED_TICKS: u64 = 5;
/// How long a runtime worker thread waits for a lock, or for one of the limited permits to block in a disk call, before
/// it moves its tasks to another thread.
pub(super) const PATIENCE: Duration = Duration::from_millis(1);
/// Once a log directory has been blocked for this long, client requests for it are refused instead of left waiting.
const CLIENT_WAIT_MAX: Duration = Duration::from_secs(2);
/// Client requests for a hung log directory are refused at once if this many threads besides the runtime's workers are
/// already in disk calls.
const WAITING_THREADS_MAX: usize = 32;

thread_local! {
    static THREAD: OnceCell<Arc<DataThread>> = const { OnceCell::new() };
    /// True if this thread has moved its runtime worker's tasks to another thread, so its disk calls do not count
    /// against the limit on blocked workers.
    static IS_OFF_WORKER: Cell<bool> = const { Cell::new(false) };
}

/// Tracks the disk calls in progress, to detect a hung log directory. Shared by the threads of one data runtime.
#[derive(Debug)]
pub struct DiskWatch {
    /// The free permits (turns) for making a disk call on a worker thread.
    turns: AtomicUsize,
    /// True if no disk-call permit has been released since a thread gave up waiting for one.
    is_congested: AtomicBool,
    /// The number of disk calls in progress without a permit, each on a thread that has given up its worker's tasks.
    handed_over: AtomicUsize,
    threads: Mutex<Vec<Weak<DataThread>>>,
    /// Signalled on every watchdog tick while a log directory is blocked.
    alarm: watch::Sender<()>,
}

#[derive(Debug)]
struct DataThread {
    watch: Arc<DiskWatch>,
    /// The directory of the call in progress, or [`IDLE`] or [`UNKNOWN_DIR`].
    dir_key: AtomicUsize,
    /// The watchdog ticks since the current disk call began.
    ticks: AtomicU64,
    /// The path of the Linux file that counts this thread's completed reads and writes. `io_seen` holds its
    /// content at the last tick.
    io_counters: Option<PathBuf>,
    io_seen: Mutex<Option<Vec<u8>>>,
}

impl DataThread {
    /// Whether the call that was in progress on the last tick has completed any I/O since.
    fn has_progressed(&self) -> bool {
        let counters = self.io_counters.as_ref().filter(|_| self.ticks.load(Relaxed) > 0);
        let now = counters.and_then(|path| fs::read(path).ok());
        let before = std::mem::replace(&mut *self.io_seen.lock(), now.clone());
        before.zip(now).is_some_and(|(before, now)| before != now)
    }
}

const IDLE: usize = 0;
const UNKNOWN_DIR: usize = usize::MAX;

impl DiskWatch {
    /// Creates a watch that allows `turns` disk calls on worker threads at once. The runtime must have
    /// more than `turns` workers.
    pub fn new(turns: usize) -> Arc<Self> {
        Arc::new(Self {
            turns: turns.into(),
            is_congested: false.into(),
            handed_over: 0.into(),
            threads: Mutex::default(),
            alarm: watch::Sender::new(()),
        })
    }

    /// Registers the calling thread with the watchdog. Each thread of the runtime calls this when it starts.
    pub fn enrol_thread(self: &Arc<Self>) {
        let new = DataThread {
            watch: self.clone(),
            dir_key: IDLE.into(),
            ticks: 0.into(),
            io_counters: fs::canonicalize("/proc/thread-self/io").ok(),
            io_seen: Mutex::default(),
        };
        let enrolled = THREAD.with(|thread| Arc::downgrade(thread.get_or_init(|| Arc::new(new))));
        self.threads.lock().push(enrolled);
    }

    /// The watchdog. Runs on the control runtime until the broker is gone.
    pub async fn run(self: Arc<Self>, broker: Weak<Broker>) {
        loop {
            tokio::time::sleep(TICK).await;
            let Some(broker) = broker.upgrade() else { return };
            let mut oldest = self.age_calls();
            if !oldest.is_empty() {
                // If the worker that polled the sockets hangs, the sleeping ones take over only once woken.
                broker.data.spawn(boxed(async {}));
            }
            oldest.retain(|_, ticks| *ticks >= BLOCKED_TICKS);
            broker.logs.set_blocked(|key| oldest.get(&key).map_or(0, |ticks| ticks * TICK_MS));
            if !oldest.is_empty() {
                self.alarm.send_replace(());
            }
        }
    }

    /// Adds a tick to every disk call in progress. Returns the age in ticks of the oldest call in each log directory.
    fn age_calls(&self) -> HashMap<usize, u64> {
        let mut enrolled = self.threads.lock();
        enrolled.retain(|thread| thread.strong_count() > 0);
        let mut callers = HashMap::<usize, Vec<Arc<DataThread>>>::new();
        for thread in enrolled.iter().filter_map(Weak::upgrade) {
            callers.entry(thread.dir_key.load(Relaxed)).or_default().push(thread);
        }
        drop(enrolled);
        callers.remove(&IDLE);
        let age = |threads: Vec<Arc<DataThread>>| {
            // A long call that keeps reading, such as an index rebuild, is no hang; nor is waiting behind it.
            let working = threads.iter().filter(|thread| thread.has_progressed()).count();
            let ages = threads.iter().map(|thread| {
                if working > 0 {
                    thread.ticks.fetch_min(1, Relaxed);
                }
                thread.ticks.fetch_add(1, Relaxed) + 1
            });
            ages.max().unwrap_or(0)
        };
        callers.into_iter().map(|(key, threads)| (key, age(threads))).collect()
    }

    fn take_turn(&self) -> bool {
        let mut since = None;
        while self.turns.try_update(Relaxed, Relaxed, |turns| turns.checked_sub(1)).is_err() {
            let waited = since.get_or_insert_with(time::now).elapsed();
            if waited >= PATIENCE || self.is_congested.load(Relaxed) {
                self.is_congested.store(true, Relaxed);
                return false;
            }
            std::thread::yield_now();
        }
        true
    }
}

/// A disk call in progress.
struct Call<'a> {
    thread: &'a DataThread,
    has_turn: bool,
}

impl<'a> Call<'a> {
    fn begin(thread: &'a DataThread, dir_key: usize) -> Self {
        let has_turn = !IS_OFF_WORKER.get() && thread.watch.take_turn();
        if !has_turn {
            thread.watch.handed_over.fetch_add(1, Relaxed);
        }
        thread.ticks.store(0, Relaxed);
        thread.dir_key.store(dir_key, Relaxed);
        Self { thread, has_turn }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let watch = &self.thread.watch;
        self.thread.dir_key.store(IDLE, Relaxed);
        if self.has_turn {
            watch.turns.fetch_add(1, Relaxed);
            watch.is_congested.store(false, Relaxed);
        } else {
            watch.handed_over.fetch_sub(1, Relaxed);
        }
    }
}

/// Runs a call that may wait for the disk of `log`, or for a lock that is held over such a call.
pub(super) fn on_log<R>(log: &PartitionLog, run: impl FnOnce() -> R) -> R {
    watched(|| log.dir_key(), run)
}

/// Like [`on_log`], for a disk call whose log is not known. Marks no directory as blocked.
pub fn on_file<R>(run: impl FnOnce() -> R) -> R {
    watched(|| UNKNOWN_DIR, run)
}

/// Runs disk calls on a thread that is not a runtime worker, or has already moved its worker's tasks to another thread.
pub(super) fn off_worker<R>(run: impl FnOnce() -> R) -> R {
    let before = IS_OFF_WORKER.replace(true);
    let result = run();
    IS_OFF_WORKER.set(before);
    result
}

fn watched<R>(dir_key: impl FnOnce() -> usize, run: impl FnOnce() -> R) -> R {
    THREAD.with(|thread| {
        let outermost = thread.get().filter(|thread| thread.dir_key.load(Relaxed) == IDLE);
        let call = outermost.map(|thread| Call::begin(thread, dir_key()));
        if call.as_ref().is_none_or(|call| call.has_turn) { run() } else { block_in_place(run) }
    })
}

/// Returns the disk watch that the calling thread is enrolled with, if any.
pub(super) fn current() -> Option<Arc<DiskWatch>> {
    THREAD.with(|thread| thread.get().map(|thread| thread.watch.clone()))
}

/// Runs the appends of one request, and wakes the flusher only after the last. With several log directories, each
/// append wakes its directory's flusher at once, because a later append may hang.
pub(super) fn append_together<R>(append: impl FnOnce() -> R) -> R {
    if current().is_some() { append() } else { crate::storage::append_together(append) }
}

/// Whether a client's request for `log` is refused instead of left to wait for the disk.
pub(super) fn refuses_clients(log: &PartitionLog) -> bool {
    let is_crowded = |watch: Arc<DiskWatch>| watch.handed_over.load(Relaxed) >= WAITING_THREADS_MAX;
    let blocked_for = log.blocked_for();
    !blocked_for.is_zero() && (blocked_for >= CLIENT_WAIT_MAX || current().is_some_and(is_crowded))
}

/// Runs `work` to completion and returns `None`. If `work` stops responding while a log directory is blocked, returns
/// its still running task instead.
pub(super) async fn run_until_blocked(
    work: impl Future<Output = ()> + Send + 'static,
) -> Option<JoinHandle<()>> {
    const MISSED_PINGS_MAX: u32 = 2;
    let Some(watch) = current() else {
        work.await;
        return None;
    };
    let (ping, mut pings) = mpsc::channel(1);
    let mut task = tokio::spawn(boxed(async move {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                biased; // Busy is not blocked.
                Some(()) = pings.recv() => {}
                () = &mut work => return,
            }
        }
    }));
    let (mut alarm, mut missed) = (watch.alarm.subscribe(), 0);
    while missed < MISSED_PINGS_MAX {
        tokio::select! {
            _ = &mut task => return None,
            _ = alarm.changed() => missed = if ping.try_send(()).is_ok() { 0 } else { missed + 1 },
        }
    }
    Some(task)
}

#[cfg(all(test, target_os = "linux", not(feature = "portable")))]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn a_call_ages_only_while_it_completes_no_io() {
        let (watch, step) = (DiskWatch::new(1), Barrier::new(2));
        let age = || watch.age_calls().get(&UNKNOWN_DIR).copied();
        let ages = std::thread::scope(|scope| {
            scope.spawn(|| {
                watch.enrol_thread();
                on_file(|| {
                    step.wait();
                    step.wait();
                    fs::read("/proc/self/stat").unwrap();
                    step.wait();
                    step.wait();
                });
            });
            step.wait();
            let mut ages = vec![age(), age(), age()];
            step.wait();
            step.wait();
            ages.push(age());
            step.wait();
            ages
        });
        // Some kernels are built without I/O accounting.
        let after_io = if fs::read("/proc/thread-self/io").is_ok() { 2 } else { 4 };
        assert_eq!(ages, [1, 2, 3, after_io].map(Some));
        assert_eq!(age(), None);
    }
}
