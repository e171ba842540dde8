//! The flusher of a log directory: makes everything that is dirty durable, in rounds.
//!
//! While one round is under way the next one gathers, so a slow disk makes larger groups. A round is one frame of the
//! journal; logs with large appends go to the syncer. Without a journal, this thread syncs the segments itself.

use std::collections::VecDeque;
use std::sync::Arc;

use super::fs::Unsynced;
use super::log_dir::LogDir;
use super::{OnDurable, PartitionLog, syncer};

/// Runs until the queue says `stopping`.
pub(super) fn run(dir: &LogDir, on_durable: &OnDurable) {
    loop {
        let dirty = {
            let mut queue = dir.flush.work.lock();
            let has_voids = || dir.offline().is_none() && dir.journal.has_voids();
            while queue.dirty.is_empty() && !queue.stopping && !has_voids() {
                dir.flush.wake.wait(&mut queue);
            }
            if queue.stopping {
                return;
            }
            std::mem::take(&mut queue.dirty)
        };
        flush(dir, dirty, on_durable);
    }
}

/// Journals whatever is dirty now, without waiting for more.
#[cfg(feature = "simulation")]
pub(super) fn round(dir: &LogDir, on_durable: &OnDurable) {
    if !dir.journal.is_enabled() {
        return;
    }
    let dirty = std::mem::take(&mut dir.flush.work.lock().dirty);
    if !dirty.is_empty() || dir.journal.has_voids() {
        flush(dir, dirty, on_durable);
    }
}

fn flush(dir: &LogDir, logs: Vec<Arc<PartitionLog>>, on_durable: &OnDurable) {
    if !dir.journal.is_enabled() {
        syncer::sync_logs(dir, &logs, on_durable, Unsynced::sync);
        return;
    }
    let mut logs = VecDeque::from(logs);
    // After an error the directory is offline.
    while let Ok(flushed) = dir.journal.commit(dir, &mut logs) {
        // One wake-up per replica stream, so that a follower acknowledges the round in one frame.
        crate::types::wakes::batched(|| {
            for mark in flushed.iter().filter(|mark| mark.publish()) {
                on_durable(&mark.log);
            }
        });
        if logs.is_empty() {
            return;
        }
    }
}
