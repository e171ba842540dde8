//! Runs one pass of the cleaner on demand, for tests of this crate and of the broker.

#![allow(clippy::unwrap_used, reason = "it serves tests only")]

use std::sync::Arc;
use std::time::Duration;

use super::choice::{Dirt, Verdict, judge};
use super::pace::Pace;
use super::pass::{Done, Stop, clean};
use super::{Compaction, CompactionConfig};
use crate::metadata::config::TopicConfig;
use crate::storage::PartitionLog;
use crate::types::TimestampMs;
use crate::types::time::now;

/// An offset map size that has room for every key of a test.
pub(super) const LARGE_MAP: usize = 1 << 20;

pub(super) fn flush_sealed(log: &Arc<PartitionLog>) {
    // The housekeeper may be at it, too.
    wait_until("complete segments are on disk", || {
        log.sync_sealed().unwrap();
        let segments = log.view().segments;
        let complete = segments.len().checked_sub(2).map(|last| segments[last].next_offset());
        complete.is_none_or(|end| log.recovery_point() >= end)
    });
    log.dir().write_recovery_points().unwrap();
}

/// The part of the log that the cleaner would compact ([`judge`] decides that), ignoring `min.cleanable.dirty.ratio`.
pub(super) fn dirt_of(log: &PartitionLog, now_ms: TimestampMs) -> Dirt {
    let config = log.config();
    let eager = TopicConfig { min_cleanable_dirty_ppm: 0, ..(*config).clone() };
    log.update_config(Arc::new(eager));
    let verdict = judge(log, None, now_ms).unwrap();
    log.update_config(config);
    match verdict {
        Verdict::Clean(dirt) | Verdict::Wait { dirt: Some(dirt), .. } => dirt,
        other => panic!("nothing to clean: {other:?}"),
    }
}

/// Runs one compaction pass, regardless of the dirty ratio.
pub(super) fn pass(
    log: &Arc<PartitionLog>,
    now_ms: TimestampMs,
    map_bytes_max: usize,
) -> Result<Done, Stop> {
    let dirt = dirt_of(log, now_ms);
    let shared = Compaction::new(CompactionConfig::default());
    let done = clean(log, &dirt, now_ms, map_bytes_max, &mut Pace::new(&shared))?;
    log.set_clean_end(&dirt.view, done.clean_end);
    Ok(done)
}

/// A [`pass`] that must succeed.
pub(in super::super) fn compact(log: &Arc<PartitionLog>, now_ms: TimestampMs) {
    pass(log, now_ms, LARGE_MAP).unwrap();
}

impl PartitionLog {
    /// Rolls the active segment and compacts all committed records once. For tests of other layers.
    pub fn compact_at(self: &Arc<Self>, now_ms: TimestampMs) {
        self.roll_active().unwrap();
        flush_sealed(self);
        compact(self, now_ms);
    }
}

pub(in crate::storage) fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let deadline = now() + Duration::from_secs(60);
    while !condition() {
        assert!(now() < deadline, "waited too long until {what}");
        std::thread::sleep(Duration::from_millis(1));
    }
}
