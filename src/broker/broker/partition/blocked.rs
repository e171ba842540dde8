//! A partition's lock, which is held during disk writes, and ways to avoid waiting for it while the disk hangs. See
//! `disk_watch`.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::task::block_in_place;

use super::Partition;
use super::state::State;
use crate::broker::disk_watch::{self, PATIENCE, TICK};
use crate::types::tasks::boxed;

/// The lock of a partition's state. With several log directories, a thread that has to wait for it first moves its
/// Tokio worker's other tasks to another thread, because the holder may be stuck on a hung disk.
pub(super) struct StateLock(Mutex<State>);

impl StateLock {
    pub(super) fn new(state: State) -> Self {
        Self(Mutex::new(state))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        let wait = || self.0.lock();
        self.0.try_lock().unwrap_or_else(|| match disk_watch::current() {
            None => wait(),
            Some(_) => self.0.try_lock_for(PATIENCE).unwrap_or_else(|| block_in_place(wait)),
        })
    }
}

impl Partition {
    /// Returns true if the partition's log directory is known to hang.
    pub(in crate::broker) fn is_blocked(&self) -> bool {
        !self.log.blocked_for().is_zero()
    }

    /// Waits until a write in progress has ended (returns true) or is known to hang (returns false). Called
    /// on the partitions thread.
    pub(in crate::broker) fn is_responsive(&self) -> bool {
        while !self.is_blocked() {
            if self.state.0.try_lock_for(TICK).is_some() {
                return true;
            }
        }
        false
    }

    /// Runs `call` now, or in a task of its own once the log directory responds again.
    pub(in crate::broker) fn when_unblocked(
        self: &Arc<Self>,
        call: impl FnOnce(&Self) + Send + 'static,
    ) {
        if !self.is_blocked() {
            return call(self);
        }
        let partition = self.clone();
        tokio::spawn(boxed(async move {
            while partition.is_blocked() {
                tokio::time::sleep(TICK).await;
            }
            call(&partition);
        }));
    }
}
