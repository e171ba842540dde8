//! Lets the simulator, which has no storage threads, run the work of these threads step by step.

use std::sync::Arc;
use std::time::Duration;

use super::{LogDirs, OnDurable, RecoveredLogs};
use crate::storage::start::OpenedDir;
use crate::storage::syncer::steps::Steps;
use crate::storage::{compaction, flusher, housekeeper};

impl LogDirs {
    /// Runs one round of the flusher and syncer threads of all log directories.
    pub fn flush(&self, on_durable: &OnDurable) {
        self.commit_journals(on_durable);
        let mut step = self.syncer();
        while step(on_durable) {}
    }

    /// Returns a function that stands in for the syncer threads. Each call makes one step, and returns true if another
    /// must follow.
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

    /// The open logs of all log directories.
    pub fn all(&self) -> RecoveredLogs {
        self.inner
            .dirs
            .iter()
            .flat_map(|it| Vec::from_iter(it.dir.logs.lock().values().cloned()))
            .collect()
    }

    /// Commits one frame to the journal of each log directory.
    pub fn commit_journals(&self, on_durable: &OnDurable) {
        for OpenedDir { dir, .. } in &self.inner.dirs {
            flusher::round(dir, on_durable);
        }
    }

    /// Runs all pending work of the housekeeper threads.
    pub fn keep_house(&self, on_durable: &OnDurable) {
        for OpenedDir { dir, .. } in &self.inner.dirs {
            housekeeper::round(dir, on_durable);
        }
    }

    /// Returns a function that stands in for the log cleaner thread. Each call makes at most one compaction pass.
    pub fn cleaner(&self) -> impl FnMut() + Send + use<> {
        compaction::turns(Arc::clone(&self.inner.compaction))
    }

    /// Sets the simulated delay that is counted in the duration of the next syncs.
    pub fn set_sync_wait(&self, wait: Duration) {
        self.inner.dirs.iter().for_each(|it| *it.dir.sync_times.waited.lock() = wait);
    }
}
