//! Queries that the broker's limits make of a log: its producers, and whether I/O in its directory is blocked.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::PartitionLog;
use crate::types::ProducerId;
use crate::types::time::steady_ms;

impl PartitionLog {
    /// Returns true if the log has state for this producer. Blocks while a write is in progress.
    pub fn knows_producer(&self, producer_id: ProducerId) -> bool {
        self.writer.lock().producers.contains(producer_id)
    }

    /// Expires idle producers and counts the others. `None` while a write is in progress.
    pub fn try_count_producers(&self) -> Option<usize> {
        let mut writer = self.writer.try_lock()?;
        let expiration_ms = self.dir.load().producer_expiration_in_force_ms();
        writer.producers.expire(steady_ms(), expiration_ms);
        self.snapshot_if_expired(&mut writer);
        Some(writer.producers.count())
    }

    /// A key that identifies the log's directory within this process. Never 0.
    pub fn dir_key(&self) -> usize {
        Arc::as_ptr(&self.dir.load()).addr()
    }

    /// How long I/O in the log's directory has been blocked, as last given to
    /// [`LogDirs::set_blocked`](crate::storage::LogDirs::set_blocked).
    #[inline]
    pub fn blocked_for(&self) -> Duration {
        Duration::from_millis(self.dir.load().blocked_ms.load(Ordering::Relaxed))
    }
}
