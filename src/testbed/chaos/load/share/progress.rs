//! Tracks the records that the share group's members have received, to decide when the final drain is complete.
//! The brokers' share group offsets are not consulted.

use std::collections::{BTreeMap, BTreeSet};

use crate::checker::KeyEnd;

/// How long fetches must stay empty after every record was delivered, so that wrong redeliveries have time to
/// appear.
const IDLE_US: u64 = 2_000_000;

#[derive(Debug, Default)]
pub(super) struct Progress {
    keys: BTreeMap<u32, Received>,
    /// The longest record lock duration that a broker has announced.
    lock_us: u64,
    pub(super) first_deliveries: u64,
    pub(super) last_error: Option<String>,
}

#[derive(Debug, Default)]
struct Received {
    /// Every offset of the partition before this one was delivered to a member of the share group.
    end: i64,
    beyond: BTreeSet<i64>,
    /// The times of the first and the last empty fetch since the last delivery or error.
    idle_us: Option<(u64, u64)>,
}

impl Progress {
    pub(super) fn on_lock_duration(&mut self, lock_ms: i32) {
        self.lock_us = self.lock_us.max(u64::try_from(lock_ms).unwrap_or(0) * 1000);
    }

    pub(super) fn on_fetch(&mut self, key: u32, offsets: &[i64], now_us: u64) {
        let received = self.keys.entry(key).or_default();
        let since_us = received.idle_us.map_or(now_us, |(since_us, _)| since_us);
        received.idle_us = offsets.is_empty().then_some((since_us, now_us));
        for &offset in offsets {
            self.first_deliveries +=
                u64::from(offset >= received.end && received.beyond.insert(offset));
        }
        while received.beyond.remove(&received.end) {
            received.end += 1;
        }
    }

    pub(super) fn on_error(&mut self, key: u32, error: String) {
        self.keys.entry(key).or_default().idle_us = None;
        self.last_error = Some(error);
    }

    pub(super) fn forget_idle_times(&mut self) {
        self.keys.values_mut().for_each(|received| received.idle_us = None);
    }

    /// Returns true if the share fetches of every partition have been empty for long enough. An undelivered record adds
    /// twice the record lock duration to the wait, because a fetch whose response was lost may have locked it.
    pub(super) fn is_drained(&self, ends: &[KeyEnd]) -> bool {
        ends.iter().all(|end| {
            let Some(received) = self.keys.get(&end.key) else { return false };
            let wait_us = IDLE_US + if received.end < end.offset { 2 * self.lock_us } else { 0 };
            received.idle_us.is_some_and(|(first_us, last_us)| first_us + wait_us <= last_us)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDS: &[KeyEnd] = &[KeyEnd { key: 0, offset: 3 }];

    fn after(offsets: &[i64]) -> Progress {
        let mut progress = Progress::default();
        progress.on_lock_duration(15_000);
        progress.on_fetch(0, offsets, 0);
        progress
    }

    fn is_drained_at(progress: &mut Progress, second: u64) -> bool {
        progress.on_fetch(0, &[], second * 1_000_000);
        progress.is_drained(ENDS)
    }

    #[test]
    fn a_complete_drain_ends_after_a_short_idle_time() {
        assert!(!Progress::default().is_drained(ENDS));
        let mut progress = after(&[2, 0, 1, 0]);
        assert_eq!([1, 2, 3].map(|at| is_drained_at(&mut progress, at)), [false, false, true]);
        assert_eq!(progress.first_deliveries, 3);
    }

    #[test]
    fn a_missing_record_is_awaited_until_its_lock_must_have_ended() {
        let mut progress = after(&[0, 2]);
        assert_eq!([1, 32, 33].map(|at| is_drained_at(&mut progress, at)), [false, false, true]);
    }

    #[test]
    fn failing_fetches_are_not_idle_time() {
        let mut progress = after(&[0, 2]);
        assert!(!is_drained_at(&mut progress, 1));
        progress.on_error(0, "down".to_owned());
        assert_eq!([90, 122].map(|at| is_drained_at(&mut progress, at)), [false, true]);
    }
}
