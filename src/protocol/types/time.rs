//! The clock. Everything that needs the time gets it from here, so that pure modules can be given it instead.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::TimestampMs;

/// How far this process's wall clock is from the machine's.
static WALL_SHIFT_MS: AtomicI64 = AtomicI64::new(0);

/// The wall clock, in milliseconds since the Unix epoch.
#[expect(clippy::disallowed_methods, reason = "the only place that reads the wall clock")]
pub fn wall_ms() -> TimestampMs {
    #[cfg(feature = "simulation")]
    if let Some(wall_ms) = super::simulation::find_in_world(|world| world.wall_ms()) {
        return wall_ms;
    }
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let wall_ms = TimestampMs::try_from(since_epoch.as_millis()).unwrap_or(TimestampMs::MAX);
    wall_ms.saturating_add(WALL_SHIFT_MS.load(Ordering::Relaxed))
}

/// From now on the wall clock of this process differs by so much from the machine's: what a clock that jumps would do.
/// Linux can shift no wall clock of a single process, and a preloaded library would not be everywhere.
pub fn shift_wall_clock(by_ms: i64) {
    WALL_SHIFT_MS.store(by_ms, Ordering::Relaxed);
}

/// The monotonic clock.
#[expect(clippy::disallowed_methods, reason = "the only place that reads the monotonic clock")]
#[inline]
pub fn now() -> Instant {
    #[cfg(feature = "simulation")]
    if let Some(now) = super::simulation::find_in_world(|world| world.now()) {
        return now;
    }
    Instant::now()
}

/// Milliseconds by the monotonic clock, from some moment before the first call in this process on.
pub fn steady_ms() -> TimestampMs {
    static BEGIN: OnceLock<Instant> = OnceLock::new();
    let begin = *BEGIN.get_or_init(now);
    #[cfg(feature = "simulation")]
    let begin = super::simulation::find_in_world(|world| world.begin_instant()).unwrap_or(begin);
    let since_begin = now().saturating_duration_since(begin);
    TimestampMs::try_from(since_begin.as_millis()).unwrap_or(TimestampMs::MAX)
}

/// Timers of the control plane fire together, at multiples of this: an idle node wakes once for all of them.
pub const GRAIN: Duration = Duration::from_millis(20);

/// The first multiple of [`GRAIN`] that is not before `moment`. Multiples count from the first call in this process, so
/// that they differ between nodes, whose elections should not collide.
pub fn round_up_to_grain(moment: Instant) -> Instant {
    round_up(moment, GRAIN)
}

/// As [`round_up_to_grain`], for any grain. All count from the same origin.
pub(super) fn round_up(moment: Instant, grain: Duration) -> Instant {
    static BEGIN: OnceLock<Instant> = OnceLock::new();
    let begin = *BEGIN.get_or_init(now);
    #[cfg(feature = "simulation")]
    let begin = super::simulation::find_in_world(|world| world.begin_instant()).unwrap_or(begin);
    // To the nanosecond: openraft asks again, for as long as it is woken too early.
    let grain_ns = grain.as_nanos();
    let since_begin_ns = moment.saturating_duration_since(begin).as_nanos();
    let rounded_ns = since_begin_ns.div_ceil(grain_ns) * grain_ns;
    begin + Duration::from_nanos(u64::try_from(rounded_ns).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_rounded_up_to_the_grain() {
        let begin = round_up_to_grain(now());
        let grain_ns = 20_000_000;
        let cases = [(0, 0), (1, 1), (grain_ns, 1), (grain_ns + 1, 2), (3 * grain_ns - 1, 3)];
        for (wanted_ns, grains) in cases {
            let rounded = round_up_to_grain(begin + Duration::from_nanos(wanted_ns));
            assert_eq!(rounded - begin, GRAIN * grains, "{wanted_ns} ns");
        }
    }
}
