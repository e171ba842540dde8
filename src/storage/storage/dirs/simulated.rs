//! The work of the storage threads, for the simulator, which has none.

use std::sync::Arc;
use std::time::Duration;

use super::{LogDirs, OnDurable, RecoveredLogs};
use crate::storage::start::OpenedDir;
use crate::storage::syncer::steps::Steps;
use crate::storage::{Result, StorageConfig, compaction, flusher, housekeeper};

impl LogDirs {
    /// As a broker opens them.
    pub fn open_simulated(
        config: &StorageConfig,
        kept_page_cache: bool,
    ) -> Result<(Self, RecoveredLogs)> {
        let on_durable: OnDurable = Arc::new(|_| {});
        // Small enough to wrap around, and to be full at times.
        Self::open_for_broker(config, &on_durable, kept_page_cache, 256 << 10)
    }

    /// A round of the flushers.
    #[doc(hidden)]
    pub fn flush(&self, on_durable: &OnDurable) {
        self.commit_journals(on_durable);
        let mut step = self.syncer();
        while step(on_durable) {}
    }

    /// The syncers: each call makes one step, and returns whether another must follow.
    #[doc(hidden)]
    pub fn syncer(&self) -> impl FnMut(&OnDurable) -> bool + Send + use<> {
        let mut all = Vec::from_iter(
            self.inner.dirs.iter().map(|it| (it.dir.clone(), Steps::default(), false)),
        );
        move |on_durable| {
            let begins = all.iter().all(|it| !it.2);
            for (dir, steps, goes_on) in &mut all {
                *goes_on = (begins || *goes_on) && steps.take(dir, on_durable);
            }
            all.iter().any(|it| it.2)
        }
    }

    /// The open logs.
    #[doc(hidden)]
    pub fn all(&self) -> RecoveredLogs {
        self.inner
            .dirs
            .iter()
            .flat_map(|it| Vec::from_iter(it.dir.logs.lock().values().cloned()))
            .collect()
    }

    /// One frame of each journal.
    #[doc(hidden)]
    pub fn commit_journals(&self, on_durable: &OnDurable) {
        for OpenedDir { dir, .. } in &self.inner.dirs {
            flusher::round(dir, on_durable);
        }
    }

    /// Everything that the housekeepers would do by and by.
    #[doc(hidden)]
    pub fn keep_house(&self, on_durable: &OnDurable) {
        for OpenedDir { dir, .. } in &self.inner.dirs {
            housekeeper::round(dir, on_durable);
        }
    }

    /// The cleaner: each call makes at most one pass.
    #[doc(hidden)]
    pub fn cleaner(&self) -> impl FnMut() + Send + use<> {
        compaction::turns(Arc::clone(&self.inner.compaction))
    }

    /// Says how long the simulator has waited before the next syncs.
    #[doc(hidden)]
    pub fn set_sync_wait(&self, wait: Duration) {
        self.inner.dirs.iter().for_each(|it| *it.dir.sync_times.waited.lock() = wait);
    }
}
