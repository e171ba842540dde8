//! The time that the nodes agree on, and this node's permission to expire data (`docs/decisions/0040-one-decision-deletes.md`).
//!
//! The active controller renews both the time and the permission in each response to a node's periodic report. Between
//! responses, the agreed time advances with the monotonic clock, so a jump of this node's wall clock does not change
//! it.
//!
//! Invariant (INV-35): code that deletes by age or by a config takes its time from [`ClusterClock::expiry_ms`], and reads the
//! config afterwards.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use std::time::Duration;

use super::TimestampMs;
use super::probes::regressed;
use super::time::{steady_ms, wall_ms};

/// Two wall clocks agree if they differ by no more than this.
pub const SKEW_MAX_MS: u64 = 60_000;
/// The longest validity of a permit (a lease to delete expired data). Even with a longer broker session, a permit must
/// expire before a metadata change is acknowledged without this node having applied it, which takes 5 s.
pub const PERMIT_MAX: Duration = Duration::from_secs(3);
/// The smallest change of the agreed cluster time that counts as a clock jump, which invalidates scheduled expiries.
const STEP_MIN_MS: u64 = 5_000;
const NO_OFFSET: i64 = i64::MIN;

#[derive(Debug)]
pub struct ClusterClock {
    /// The agreed cluster time minus the monotonic clock, [`steady_ms`].
    offset_ms: AtomicI64,
    step_count: AtomicU64,
    has_agreed_time: AtomicBool,
    is_wall_clock_wrong: AtomicBool,
    /// The time, by the monotonic [`steady_ms`], until which this node's metadata counts as current. Until
    /// `permitted_until_ms`, the wall clock also counts as correct, so that data may be expired.
    current_until_ms: AtomicI64,
    permitted_until_ms: AtomicI64,
}

impl Default for ClusterClock {
    /// Creates a clock that does not let this node expire (delete) any data until [`ClusterClock::permit`] is called.
    fn default() -> Self {
        Self::permitting_until(steady_ms())
    }
}

impl ClusterClock {
    /// Creates a clock that always gives the wall time, so that retention never waits for a controller to confirm it.
    /// For storage without a broker, and other code without a quorum.
    pub const fn unchecked() -> Self {
        Self::permitting_until(i64::MAX)
    }

    const fn permitting_until(until_ms: i64) -> Self {
        Self {
            offset_ms: AtomicI64::new(NO_OFFSET),
            step_count: AtomicU64::new(0),
            has_agreed_time: AtomicBool::new(false),
            is_wall_clock_wrong: AtomicBool::new(false),
            current_until_ms: AtomicI64::new(until_ms),
            permitted_until_ms: AtomicI64::new(until_ms),
        }
    }

    /// Returns the wall clock time, or the agreed cluster time if the two differ by more than [`SKEW_MAX_MS`].
    pub fn now_ms(&self) -> TimestampMs {
        let (wall_ms, agreed_ms) = self.readings();
        if wall_ms.abs_diff(agreed_ms) <= SKEW_MAX_MS { wall_ms } else { agreed_ms }
    }

    /// Returns the time for stamping and validating records. After a forward jump of the wall clock that the controller
    /// has not yet judged wrong, this is the wall clock: all clocks may have jumped, as when a laptop wakes up, and
    /// producers do not retry a rejected timestamp.
    #[inline]
    pub fn record_time_ms(&self) -> TimestampMs {
        let (wall_ms, agreed_ms) = self.readings();
        let is_plausible = wall_ms.abs_diff(agreed_ms) <= SKEW_MAX_MS
            || (wall_ms > agreed_ms && !self.is_wall_clock_wrong.load(Relaxed));
        if is_plausible { wall_ms } else { agreed_ms }
    }

    /// Returns the current time to use for expiring data, or `None` while this node must not delete anything.
    pub fn expiry_ms(&self) -> Option<TimestampMs> {
        let (wall_ms, agreed_ms) = self.readings();
        if regressed!(TrustOwnClock) {
            return self.has_current_metadata().then_some(wall_ms);
        }
        let is_permitted = steady_ms() < self.permitted_until_ms.load(Acquire);
        (is_permitted || regressed!(ExpireByOldConfigs)).then(|| wall_ms.min(agreed_ms))
    }

    /// Returns true if this node's metadata, and thus its configs, are known to be current. That suffices for expiry
    /// measured by the monotonic clock.
    pub fn has_current_metadata(&self) -> bool {
        steady_ms() < self.current_until_ms.load(Acquire)
    }

    /// How long [`ClusterClock::expiry_ms`] has been `None`.
    pub fn suspended_for(&self) -> Duration {
        let length_ms = steady_ms().saturating_sub(self.permitted_until_ms.load(Acquire));
        Duration::from_millis(u64::try_from(length_ms).unwrap_or(0))
    }

    /// Returns how many times the agreed cluster time has jumped.
    pub fn step_count(&self) -> u64 {
        self.step_count.load(Acquire)
    }

    /// Handles the case in which no majority of clocks agrees. A node that has never had an agreed time adopts
    /// `latest_ms`, the time of the clock furthest ahead, because data with too late a timestamp is merely kept longer.
    pub fn set_disputed_time(&self, latest_ms: TimestampMs) {
        if !self.has_agreed_time.load(Relaxed) {
            self.set_time(latest_ms, false);
        }
    }

    pub fn set_agreed_time(&self, agreed_ms: TimestampMs, is_wall_clock_wrong: bool) {
        self.has_agreed_time.store(true, Relaxed);
        self.set_time(agreed_ms, is_wall_clock_wrong);
    }

    fn set_time(&self, agreed_ms: TimestampMs, is_wall_clock_wrong: bool) {
        let offset_ms = agreed_ms.saturating_sub(steady_ms());
        let before_ms = self.offset_ms.swap(offset_ms, Release);
        self.is_wall_clock_wrong.store(is_wall_clock_wrong, Relaxed);
        if before_ms != NO_OFFSET && before_ms.abs_diff(offset_ms) >= STEP_MIN_MS {
            self.step_count.fetch_add(1, Release);
        }
    }

    /// Marks this node's cluster metadata as up to date until `until_ms`, a time of the monotonic clock [`steady_ms`].
    /// If this node's wall clock agrees with the cluster's (`does_clock_agree`), also lets the node expire data until
    /// then.
    pub fn permit(&self, until_ms: TimestampMs, does_clock_agree: bool) {
        self.current_until_ms.fetch_max(until_ms, Release);
        if does_clock_agree {
            self.permitted_until_ms.fetch_max(until_ms, Release);
        }
    }

    /// Returns the wall clock time and the agreed cluster time. Without an agreed time, both are the wall clock's.
    #[inline]
    fn readings(&self) -> (TimestampMs, TimestampMs) {
        let wall_ms = wall_ms();
        match self.offset_ms.load(Acquire) {
            NO_OFFSET => (wall_ms, wall_ms),
            offset_ms => (wall_ms, offset_ms.saturating_add(steady_ms())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;

    fn hours_ahead(time_ms: TimestampMs) -> i64 {
        (time_ms - wall_ms() + HOUR_MS / 2).div_euclid(HOUR_MS)
    }

    #[test]
    fn nothing_expires_without_current_metadata_and_an_agreeing_clock() {
        let clock = ClusterClock::default();
        let state = || (clock.has_current_metadata(), clock.expiry_ms().is_some());
        clock.permit(steady_ms(), true);
        assert_eq!(state(), (false, false), "the permit has ended");
        clock.permit(steady_ms() + HOUR_MS, false);
        assert_eq!(state(), (true, false));
        clock.permit(steady_ms() + HOUR_MS, true);
        assert_eq!((state(), clock.suspended_for()), ((true, true), Duration::ZERO));
    }

    #[test]
    fn without_a_majority_a_node_keeps_the_last_agreed_time_or_takes_the_latest() {
        let clock = ClusterClock::default();
        clock.set_disputed_time(wall_ms() + 9 * HOUR_MS);
        assert_eq!([clock.now_ms(), clock.record_time_ms()].map(hours_ahead), [9, 9]);
        clock.set_agreed_time(wall_ms(), false);
        clock.set_disputed_time(wall_ms() + 9 * HOUR_MS);
        assert_eq!([clock.now_ms(), clock.record_time_ms()].map(hours_ahead), [0, 0]);
    }

    #[test]
    fn a_stepped_wall_clock_neither_ages_data_nor_refuses_records() {
        for (agreed, is_wrong, now, record, expiry) in [
            (-9, false, -9, 0, -9),
            (-9, true, -9, -9, -9),
            (9, false, 9, 9, 0),
            (0, false, 0, 0, 0),
        ] {
            let clock = ClusterClock::unchecked();
            clock.set_agreed_time(wall_ms(), false);
            clock.set_agreed_time(wall_ms() + agreed * HOUR_MS, is_wrong);
            let found = [clock.now_ms(), clock.record_time_ms(), clock.expiry_ms().unwrap()];
            assert_eq!(found.map(hours_ahead), [now, record, expiry], "{agreed} {is_wrong}");
            assert_eq!(clock.step_count(), u64::from(agreed != 0));
        }
    }
}
