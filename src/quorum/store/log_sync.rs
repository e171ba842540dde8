//! Group commit: one thread makes whatever was written durable, and then tells those who wait, in order.
//!
//! sled's own flush writes its buffer and asks the kernel to start; only `fdatasync` of its file makes it durable. While
//! one sync runs, further writes gather, and the next sync covers them all.
//!
//! Invariant: after the first failure nothing is ever reported durable again: what a failed fsync dropped cannot be
//! known, so it is not retried (design D9).

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::database::{Db, is_full};
use crate::raft::TypeConfig;
use crate::types::log::warn;
use crate::types::metrics::METADATA_SYNCS;
use crate::types::time;

/// Who waits for writes that are done already to become durable.
pub(crate) enum Waiter {
    Append(IOFlushed<TypeConfig>),
    Caller(oneshot::Sender<io::Result<()>>),
    /// Nobody: durable soon is enough.
    Nobody,
}

/// How long a write that nobody waits for may stay in memory.
const SYNC_DELAY_MAX: Duration = Duration::from_millis(50);

/// How often an idle log on a full disk looks for room.
const OVERFLOW_POLL: Duration = Duration::from_secs(1);

/// Writes that wait for a sync. More than this blocks the writer, which is the back-pressure.
const WAITERS_MAX: usize = 4096;

/// The thread. Ends, after a last sync, when it is dropped.
#[derive(Debug)]
pub(crate) struct LogSync {
    waiters: Option<SyncSender<Waiter>>,
    thread: Option<JoinHandle<()>>,
    database: Db,
    file: Arc<File>,
    busy_since: Arc<Mutex<Option<Instant>>>,
}

impl LogSync {
    pub(crate) fn start(database: Db, directory: &Path) -> io::Result<Self> {
        // Its own descriptor of sled's file: fdatasync works on the file, whoever wrote it.
        let file = Arc::new(File::options().write(true).open(directory.join("db"))?);
        let (path, busy_since) = (directory.to_owned(), Arc::default());
        let mut latency = Latency { path, last: Duration::ZERO, warned: None, busy_since };
        let busy_since = latency.busy_since.clone();
        // What sled wrote while it was opened, before anything is written after it.
        sync(&database, &file, &mut latency)?;
        let (sender, receiver) = sync_channel(WAITERS_MAX);
        let (shared, synced) = (database.clone(), file.clone());
        let thread = thread::Builder::new()
            .name("kontiki-quorum-sync".to_owned())
            .spawn(move || run(&shared, &synced, &receiver, latency))?;
        Ok(Self { waiters: Some(sender), thread: Some(thread), database, file, busy_since })
    }

    /// Whether writes are in the overflow file, or the next one would go there.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.database.is_overflowing() || is_full(&self.file)
    }

    /// Before a shutdown: a sync that waits for free space fails instead.
    pub(crate) fn stop_waiting(&self) {
        self.database.stop_waiting();
    }

    /// How long the present sync has been running.
    pub(crate) fn stall(&self) -> Duration {
        self.busy_since.lock().map_or(Duration::ZERO, |since| time::now() - since)
    }

    pub(crate) fn wake(&self, waiter: Waiter) {
        let sender = self.waiters.as_ref().expect("present until dropped");
        // The thread lives as long as `self`; were it gone, whoever waits would see its waiter dropped.
        let _ = sender.send(waiter);
    }

    /// Returns when everything written before the call is durable.
    pub(crate) async fn synced(&self) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        self.wake(Waiter::Caller(sender));
        receiver.await.unwrap_or_else(|_| Err(io::Error::other("the log store has stopped")))
    }
}

impl Drop for LogSync {
    fn drop(&mut self) {
        self.stop_waiting();
        self.waiters = None;
        if let Some(thread) = self.thread.take() {
            // A panic there was printed by the panic hook.
            let _ = thread.join();
        }
    }
}

/// How long syncs take.
struct Latency {
    path: PathBuf,
    last: Duration,
    warned: Option<Instant>,
    busy_since: Arc<Mutex<Option<Instant>>>,
}

impl Latency {
    /// Worth a warning when two syncs in a row take this long.
    const SLOW: Duration = Duration::from_millis(100);
    /// Worth a warning by itself.
    const STALL: Duration = Duration::from_secs(1);
    const WARN_INTERVAL: Duration = Duration::from_secs(60);

    fn record(&mut self, start: Instant, end: Instant) {
        let took = end - start;
        METADATA_SYNCS.observe(took);
        let is_slow = took >= Self::STALL || took.min(self.last) >= Self::SLOW;
        self.last = took;
        if is_slow && self.warned.is_none_or(|at| end >= at + Self::WARN_INTERVAL) {
            self.warned = Some(end);
            let (path, sync_ms) = (self.path.display(), took.as_millis());
            warn!(%path, sync_ms, "slow metadata disk; elections and failover take longer");
        }
    }
}

fn run(database: &Db, file: &File, waiters: &Receiver<Waiter>, mut latency: Latency) {
    let mut failed: Option<io::Error> = None;
    let mut batch = Vec::new();
    while let Some(first) = next_waiter(database, waiters) {
        let mut urgent = !matches!(first, Waiter::Nobody);
        batch.push(first);
        while !urgent {
            // On a slow disk, a sync that is not urgent would delay the next append.
            match waiters.recv_timeout(latency.last.clamp(SYNC_DELAY_MAX, Latency::STALL)) {
                Ok(waiter) => {
                    urgent = !matches!(waiter, Waiter::Nobody);
                    batch.push(waiter);
                }
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => break,
            }
        }
        batch.extend(waiters.try_iter());
        if failed.is_none() {
            *latency.busy_since.lock() = Some(time::now());
            failed = sync(database, file, &mut latency).err();
            *latency.busy_since.lock() = None;
        }
        for waiter in batch.drain(..) {
            let result = failed.as_ref().map_or(Ok(()), |error| Err(copy(error)));
            match waiter {
                Waiter::Append(callback) => callback.io_completed(result),
                Waiter::Caller(caller) => drop(caller.send(result)),
                Waiter::Nobody => {}
            }
        }
    }
}

/// `None` when the store was dropped.
fn next_waiter(database: &Db, waiters: &Receiver<Waiter>) -> Option<Waiter> {
    if !database.is_overflowing() {
        return waiters.recv().ok();
    }
    match waiters.recv_timeout(OVERFLOW_POLL) {
        Err(RecvTimeoutError::Timeout) => Some(Waiter::Nobody),
        received => received.ok(),
    }
}

fn sync(database: &Db, file: &File, latency: &mut Latency) -> io::Result<()> {
    let mut start = time::now();
    database.write_out(|| {
        crate::types::sync_delay::before(|| file.sync_data())?;
        let end = time::now();
        latency.record(std::mem::replace(&mut start, end), end);
        Ok(())
    })?;
    // Writing to a file that was removed succeeds, and is worth nothing.
    if file.metadata()?.nlink() == 0 {
        return Err(io::Error::other("the metadata log was deleted while it was open"));
    }
    Ok(())
}

fn copy(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}
