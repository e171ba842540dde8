//! Keeps reads that may wait for the disk from stalling other connections.
//!
//! Threads of the data runtime read files inline, which is fastest for cached data. Before a read that may miss the
//! page cache (a cold read), the thread hands its Tokio worker (the task queue and the polling of sockets) to another
//! thread. Only the reading task waits.
//!
//! On a thread that has not called `ColdReads::enrol_thread`, every function here just runs its argument.

use std::cell::OnceCell;
use std::sync::Arc;

use rustix::process::{Resource, getrlimit};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::block_in_place;

use super::disk_watch;
use crate::storage::{ReadError, Slice};

/// The most client reads that may wait for the disk (cold reads) at once. Each occupies a thread.
const READS_MAX: usize = 16;
/// The bytes of the process's memory rlimit that are budgeted for each thread: eight times a thread's stack size.
const MEMORY_PER_THREAD: u64 = 16 << 20;

thread_local! {
    static PERMITS: OnceCell<Arc<Semaphore>> = const { OnceCell::new() };
}

/// The permits that limit concurrent cold reads (reads that may miss the page cache). Shared by the threads of
/// one multi-threaded runtime.
#[derive(Debug)]
pub struct ColdReads(Arc<Semaphore>);

impl ColdReads {
    #[expect(clippy::new_without_default, reason = "one is made for each runtime")]
    pub fn new() -> Self {
        Self(Arc::new(Semaphore::new(READS_MAX)))
    }

    /// Returns the most threads that the runtime may start in addition to its workers.
    ///
    /// Each cold read moves its worker's tasks to a new thread unless one is idle, so on busy cores the threads far
    /// outnumber the reads. Their stacks stay mostly untouched, and cost memory only under an rlimit. Without an rlimit
    /// the bound is high, to allow for calls that are stuck on a hung disk.
    pub fn threads_max() -> usize {
        let limits = [Resource::Data, Resource::As].map(|it| getrlimit(it).current);
        let bytes = limits.into_iter().flatten().min().unwrap_or(u64::MAX);
        usize::try_from(bytes / MEMORY_PER_THREAD).unwrap_or(usize::MAX).clamp(2 * READS_MAX, 512)
    }

    /// Enables cold-read handling on the calling thread. Each thread of the runtime calls this when it starts.
    pub fn enrol_thread(&self) {
        PERMITS.with(|permits| _ = permits.set(self.0.clone()));
    }
}

/// Runs a client's read. If `is_cold` (it may miss the page cache), first moves the worker's
/// other tasks to another thread.
pub async fn run<R>(is_cold: bool, read: impl FnOnce() -> R) -> R {
    let permits = is_cold.then(|| PERMITS.with(|permits| permits.get().cloned())).flatten();
    let Some(permits) = permits else { return read() };
    // With several log directories, one that hangs may hold all permits. The disk watch then protects the workers.
    let permit = match disk_watch::current() {
        Some(_) => permits.try_acquire().ok(),
        None => acquire(&permits).await,
    };
    run_now(permit.is_some(), read)
}

/// Waits for a cold-read permit, but joins the queue only on the second poll. A connection polls a request once and may
/// then wait for its socket, and a permit granted meanwhile would stay unused.
async fn acquire(permits: &Semaphore) -> Option<SemaphorePermit<'_>> {
    if let Ok(permit) = permits.try_acquire() {
        return Some(permit);
    }
    tokio::task::yield_now().await;
    permits.acquire().await.ok()
}

/// Runs a read for a replica stream. If `is_cold` (it may miss the page cache), first moves the Tokio worker's other
/// tasks to another thread. Unlike [`run`], it ignores the limit on concurrent cold reads, because a broker has only a
/// few replica streams.
pub(super) fn run_now<R>(is_cold: bool, read: impl FnOnce() -> R) -> R {
    if is_cold && PERMITS.with(|permits| permits.get().is_some()) {
        block_in_place(|| disk_watch::off_worker(read))
    } else {
        read()
    }
}

/// Reads a log slice into `out` for a client. Falls back to a cold read if the bytes are not in the page cache.
pub async fn read_slice(slice: &Slice, out: &mut [u8]) -> Result<(), ReadError> {
    if disk_watch::on_file(|| slice.read_cached(out)) {
        return Ok(());
    }
    run(true, || disk_watch::on_file(|| slice.read_exact(out))).await
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc::sync_channel;
    use std::time::Duration;

    use parking_lot::RwLock;
    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn blocked_reads_are_bounded_and_leave_the_only_worker_free() {
        const DEADLINE: Duration = Duration::from_secs(60);
        let reads = ColdReads::new();
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(1).on_thread_start(move || reads.enrol_thread());
        let runtime = builder.build().unwrap();
        let (disk, begun) = (Arc::new(RwLock::new(())), Arc::new(AtomicUsize::new(0)));
        let stalled = disk.write();
        let (report, reports) = sync_channel(4 * READS_MAX);
        let spawn_read = |_| {
            let (disk, begun, report) = (disk.clone(), begun.clone(), report.clone());
            runtime.spawn(run(true, move || {
                begun.fetch_add(1, Ordering::SeqCst);
                report.send("cold").unwrap();
                drop(disk.read());
            }))
        };
        let tasks: Vec<_> = (0..2 * READS_MAX).map(spawn_read).collect();
        for _ in 0..READS_MAX {
            assert_eq!(reports.recv_timeout(DEADLINE), Ok("cold"));
        }
        runtime.spawn(run(false, move || report.send("warm").unwrap()));
        assert_eq!(reports.recv_timeout(DEADLINE), Ok("warm"));
        assert_eq!(begun.load(Ordering::SeqCst), READS_MAX);
        drop(stalled);
        tasks.into_iter().for_each(|task| runtime.block_on(task).unwrap());
        assert_eq!(begun.load(Ordering::SeqCst), 2 * READS_MAX);
    }
}
