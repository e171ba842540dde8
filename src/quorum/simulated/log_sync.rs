//! Group commit in the simulator: a task instead of a thread, and a disk that takes its time.

use std::io;
use std::path::Path;
use std::time::Duration;

use openraft::storage::IOFlushed;
use tokio::sync::{mpsc, oneshot};

use super::database::Db;
use crate::raft::TypeConfig;
use crate::types::random::Seeded;
use crate::types::{random, tasks};

/// Who waits for writes that are done already to become durable.
pub(crate) enum Waiter {
    Append(IOFlushed<TypeConfig>),
    Caller(oneshot::Sender<io::Result<()>>),
    Nobody,
}

/// Longest ordinary sync, in microseconds; one in fifty takes up to a hundred times as long.
const SYNC_US_MAX: usize = 2000;

#[derive(Debug)]
pub(crate) struct LogSync(mpsc::Sender<Waiter>);

impl LogSync {
    /// A simulated sync never hangs.
    pub(crate) fn stall(&self) -> std::time::Duration {
        std::time::Duration::ZERO
    }

    /// The simulated disk is never full.
    pub(crate) fn is_disk_full(&self) -> bool {
        false
    }

    /// A simulated sync never waits for free space.
    pub(crate) fn stop_waiting(&self) {}

    pub(crate) fn start(database: Db, _: &Path) -> io::Result<Self> {
        database.sync()?;
        let (sender, receiver) = mpsc::channel(4096);
        tasks::spawn(run(database, receiver));
        Ok(Self(sender))
    }

    pub(crate) fn wake(&self, waiter: Waiter) {
        assert!(self.0.try_send(waiter).is_ok(), "the task lives as long as the store");
    }

    pub(crate) async fn synced(&self) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        self.wake(Waiter::Caller(sender));
        receiver.await.unwrap_or_else(|_| Err(io::Error::other("the log store has stopped")))
    }
}

async fn run(database: Db, mut waiters: mpsc::Receiver<Waiter>) {
    let mut has_failed = false;
    while let Some(first) = waiters.recv().await {
        let mut chance = Seeded(random::seed());
        let slow = if chance.below(50) == 0 { 100 } else { 1 };
        let took = u64::try_from(chance.below(SYNC_US_MAX * slow)).unwrap_or(0);
        tasks::sleep(Duration::from_micros(took)).await;
        let mut batch = vec![first];
        while let Ok(waiter) = waiters.try_recv() {
            batch.push(waiter);
        }
        has_failed |= database.sync().is_err();
        for waiter in batch {
            let failed = || io::Error::other("the simulated disk failed");
            let result = if has_failed { Err(failed()) } else { Ok(()) };
            match waiter {
                Waiter::Append(callback) => callback.io_completed(result),
                Waiter::Caller(caller) => drop(caller.send(result)),
                Waiter::Nobody => {}
            }
        }
    }
}
