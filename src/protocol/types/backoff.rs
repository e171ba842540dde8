//! Exponential back-off: the pauses between attempts at something that keeps failing.

use std::time::Duration;

/// A sequence of retry pauses that double from `first` up to `max`. It reads no clock and adds no
/// jitter.
#[derive(Debug, Clone)]
pub struct Backoff {
    first: Duration,
    max: Duration,
    /// The number of failures since the last reset.
    failures: u32,
}

impl Backoff {
    /// Creates a backoff that starts at `first`. No pause exceeds `max`, even if `first` does.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { first, max, failures: 0 }
    }

    /// Counts a failure, and returns how long to wait before the next attempt.
    pub fn next_pause(&mut self) -> Duration {
        let pause = self.after(self.failures);
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// Resets the backoff, so that the next pause is `first` again.
    pub fn reset(&mut self) {
        self.failures = 0;
    }

    fn after(&self, failures: u32) -> Duration {
        self.first.saturating_mul(2u32.saturating_pow(failures)).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(first: u64, max: u64) -> Backoff {
        Backoff::new(Duration::from_secs(first), Duration::from_secs(max))
    }

    #[test]
    fn backoff_doubles_up_to_its_maximum() {
        let backoff = seconds(1, 5);
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|it| backoff.after(it).as_secs()), [1, 2, 4, 5, 5]);
    }

    #[test]
    fn a_reset_returns_to_the_first_pause() {
        let mut backoff = seconds(3, 20);
        assert_eq!([(); 5].map(|()| backoff.next_pause().as_secs()), [3, 6, 12, 20, 20]);
        backoff.reset();
        assert_eq!([(); 2].map(|()| backoff.next_pause().as_secs()), [3, 6]);
    }

    #[test]
    fn extreme_bounds_are_kept_without_overflow() {
        assert_eq!(seconds(9, 2).next_pause().as_secs(), 2);
        let mut longest = Backoff { failures: u32::MAX, ..seconds(u64::MAX, u64::MAX) };
        assert_eq!([(); 2].map(|()| longest.next_pause().as_secs()), [u64::MAX; 2]);
    }
}
