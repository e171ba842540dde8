//! How long the recent syncs or appends of a log directory took. Only those that clients wait for count.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::types::time::now;

const COUNT_MAX: usize = 9;
const AGE_MAX: Duration = Duration::from_secs(5);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct SyncTimes {
    /// The end time and duration of each recent sync, newest first.
    recent: Mutex<VecDeque<(Instant, Duration)>>,
    /// How long the simulator waited before a sync. It counts as the sync's duration, because a simulated sync takes no
    /// time.
    #[cfg(feature = "simulation")]
    pub(super) waited: Mutex<Duration>,
}

impl SyncTimes {
    pub(super) fn on_synced(&self, started: Instant) {
        #[cfg(feature = "simulation")]
        let started = started - *self.waited.lock();
        let ended = now();
        self.add(ended, ended - started);
    }

    /// Records the duration of a frequent operation, at most once per `SAMPLE_INTERVAL`. The median is thus taken over
    /// time, not over calls.
    #[inline]
    pub(super) fn sample(&self, started: Instant) {
        let ended = now();
        let is_due = |recent: &VecDeque<(Instant, Duration)>| {
            recent.front().is_none_or(|it| ended >= it.0 + SAMPLE_INTERVAL)
        };
        if self.recent.try_lock().is_some_and(|it| is_due(&it)) {
            self.add(ended, ended - started);
        }
    }

    fn add(&self, ended: Instant, length: Duration) {
        let mut recent = self.recent.lock();
        recent.truncate(COUNT_MAX - 1);
        recent.push_front((ended, length));
    }

    pub(super) fn median(&self, now: Instant) -> Option<Duration> {
        let is_recent = |it: &&(Instant, Duration)| now < it.0 + AGE_MAX;
        let mut lengths: Vec<_> =
            self.recent.lock().iter().filter(is_recent).map(|it| it.1).collect();
        lengths.sort_unstable();
        lengths.get(lengths.len() / 2).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_follows_most_of_the_last_syncs_and_expires() {
        let (times, start) = (SyncTimes::default(), now());
        let (fast, slow) = (Duration::from_millis(1), Duration::from_millis(400));
        for (count, length, median) in [(100, fast, fast), (4, slow, fast), (1, slow, slow)] {
            (0..count).for_each(|_| times.add(start, length));
            assert_eq!(times.median(start), Some(median));
        }
        assert_eq!(times.median(start + AGE_MAX), None);
    }
}
