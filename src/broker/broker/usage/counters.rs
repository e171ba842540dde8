//! Counters that know their totals and their rates in the last minute. They need no timer.

use serde::{Deserialize, Serialize};

const SLOT_MS: i64 = 10_000;
/// Six whole slots, and the current one.
const SLOTS: usize = 7;
/// How long an addition can count for a rate.
pub(super) const WINDOW_MS: i64 = SLOT_MS * SLOTS as i64;

/// The reading of one counter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measure {
    pub total: u64,
    /// The rate in the last minute, in thousandths per second.
    pub milli_rate: u64,
}

impl std::ops::AddAssign for Measure {
    fn add_assign(&mut self, other: Self) {
        self.total += other.total;
        self.milli_rate += other.milli_rate;
    }
}

#[derive(Debug)]
pub(super) struct Counters<const N: usize> {
    pub(super) totals: [u64; N],
    /// The number of the latest slot with an addition, counted from the start of the monotonic clock.
    slot: i64,
    /// The additions in the slots up to `slot`, as a ring.
    recent: [[u64; N]; SLOTS],
}

impl<const N: usize> Default for Counters<N> {
    fn default() -> Self {
        Self { totals: [0; N], slot: 0, recent: [[0; N]; SLOTS] }
    }
}

fn position(slot: i64) -> usize {
    usize::try_from(slot.rem_euclid(SLOTS as i64)).unwrap_or(0)
}

impl<const N: usize> Counters<N> {
    #[inline]
    pub(super) fn add(&mut self, now_ms: i64, counter: usize, amount: u64) {
        let slot = (now_ms / SLOT_MS).max(self.slot);
        for passed in (self.slot + 1..=slot).take(SLOTS) {
            self.recent[position(passed)] = [0; N];
        }
        self.slot = slot;
        self.recent[position(slot)][counter] += amount;
        self.totals[counter] += amount;
    }

    pub(super) fn read(&self, now_ms: i64) -> [Measure; N] {
        let first = (now_ms / SLOT_MS).max(self.slot) + 1 - SLOTS as i64;
        let span_ms = u128::from((now_ms - first * SLOT_MS).unsigned_abs()).max(1);
        std::array::from_fn(|counter| {
            let sum: u64 = (first..=self.slot).map(|it| self.recent[position(it)][counter]).sum();
            let milli_rate = u64::try_from(u128::from(sum) * 1_000_000 / span_ms);
            Measure { total: self.totals[counter], milli_rate: milli_rate.unwrap_or(u64::MAX) }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_rate_is_exact_and_falls_to_zero() {
        let mut counters = Counters::<2>::default();
        (0..200_000).step_by(100).for_each(|now_ms| counters.add(now_ms, 1, 5));
        let rates = [200_000, 230_000, 260_000].map(|now_ms| counters.read(now_ms)[1].milli_rate);
        assert_eq!(rates, [50_000, 25_000, 0]);
        counters.add(900_000, 1, 60);
        assert_eq!(
            counters.read(900_000),
            [Measure::default(), Measure { total: 10_060, milli_rate: 1000 }]
        );
    }
}
