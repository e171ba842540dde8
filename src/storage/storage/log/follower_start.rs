//! Handles a follower whose log start offset is above its leader's. This happens if an earlier leader deleted those
//! records, or if release 0.3.0 did so on the follower. The leader's retention then checks whether the records have
//! expired in its own log too, and deletes those that have.

use std::sync::atomic::Ordering;

use super::super::{AppendError, ReadError};
use super::PartitionLog;
use crate::metadata::config::TopicConfig;
use crate::types::log::info;
use crate::types::probes::regressed;
use crate::types::time::now;
use crate::types::{Offset, TimestampMs};

impl PartitionLog {
    /// Records whether this replica is the leader. In a broker, only the leader applies retention; followers adopt its
    /// log start offset.
    pub fn set_leader(&self, is_leader: bool) {
        self.is_leader.store(is_leader, Ordering::Release);
        self.check_follower_start(0);
    }

    /// Asks retention to delete the expired records below a follower's log start offset `start`. Returns true once
    /// retention has checked that offset. A `start` of 0 withdraws the request.
    pub fn check_follower_start(&self, start: Offset) -> bool {
        if self.follower_start.swap(start, Ordering::AcqRel) != start {
            self.checked_follower_start.store(0, Ordering::Release);
            if start > 0 {
                self.dir().chores.add(|chores| chores.retention.set(&self.name, now()));
            }
        }
        self.checked_follower_start.load(Ordering::Acquire) == start
    }

    pub(super) fn applies_retention(&self) -> bool {
        self.is_leader.load(Ordering::Acquire)
            || !self.dir().expiry.is_of_broker()
            || regressed!(ExpireByOldConfigs)
    }

    /// Does what [`PartitionLog::check_follower_start`] asks for. The caller must not hold the writer lock.
    pub(super) fn adopt_follower_start(&self, now_ms: TimestampMs) -> Result<(), AppendError> {
        let wanted = self.follower_start.load(Ordering::Acquire);
        let (config, upper) =
            (self.expiry_config(now_ms).0, wanted.min(self.high_watermark_checkpoint()));
        let deletes = || config.cleanup_policy.delete && !self.is_tiered() && !self.has_uploads();
        let mut raised = Ok(());
        if upper > self.start_offset() && deletes() {
            // Records that cannot be read have not been shown to be expired.
            let start = self.first_retained(&config, now_ms, upper).unwrap_or(0);
            if start > self.start_offset() {
                info!(log = %self.name, from = self.start_offset(), to = start, "log start offset advanced by retention");
                raised = self.raise_start_offset(start);
            }
        }
        self.checked_follower_start.store(wanted, Ordering::Release);
        raised
    }

    /// The first offset that retention keeps, at most `upper`. It is determined per record, not per segment, because
    /// replicas roll their segments at different offsets.
    fn first_retained(
        &self,
        config: &TopicConfig,
        now_ms: TimestampMs,
        upper: Offset,
    ) -> Result<Offset, ReadError> {
        self.keep_warm();
        let segments = self.segments.load_full();
        if let Ok(retention_bytes) = u64::try_from(config.retention_bytes) {
            let mut kept_bytes = 0;
            for segment in segments.iter().filter(|it| it.next_offset() > upper) {
                let from =
                    if segment.base_offset < upper { segment.position_of(upper)? } else { 0 };
                kept_bytes += segment.size().saturating_sub(from);
            }
            if kept_bytes >= retention_bytes {
                return Ok(upper);
            }
        }
        if config.retention_ms < 0 {
            return Ok(0);
        }
        let oldest_ms = now_ms.saturating_sub(config.retention_ms).max(0);
        let mut upper = upper;
        // The search below does not find records without a timestamp.
        for segment in segments.iter().filter(|it| it.next_offset() > self.start_offset()) {
            let is_unstamped = segment.base_offset < upper && segment.largest_timestamp_ms()? < 0;
            if is_unstamped && segment.modified_ms()? >= oldest_ms {
                upper = segment.base_offset;
            }
        }
        Ok(self.find_by_timestamp(oldest_ms, upper)?.map_or(upper, |found| found.offset))
    }
}
