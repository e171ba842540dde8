//! Computes recent per-second rates from the running totals of three counters, such as a topic's produced bytes,
//! produced records and fetched bytes. Needs no timer: the first increment in each second records the totals.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;

const WINDOW_SECONDS: i64 = 10;

type Totals = [u64; 3];

#[derive(Debug, Default)]
pub(super) struct RateWindow {
    next_mark_ms: AtomicI64,
    /// Each recent second in which the counters increased, with their totals at its start.
    marks: Mutex<VecDeque<(i64, Totals)>>,
}

impl RateWindow {
    /// Records the totals if this is the first call in the current second. Call it before each
    /// increment of the counters.
    #[inline]
    pub(super) fn mark(&self, now_ms: i64, totals: impl FnOnce() -> Totals) {
        if now_ms < self.next_mark_ms.load(Ordering::Relaxed) {
            return;
        }
        let (second, mut marks) = (now_ms / 1000, self.marks.lock());
        if marks.back().is_none_or(|(last, _)| *last < second) {
            marks.retain(|(at, _)| *at >= second - WINDOW_SECONDS);
            marks.push_back((second, totals()));
            self.next_mark_ms.store((second + 1) * 1000, Ordering::Relaxed);
        }
    }

    /// Returns each counter's rate in thousandths per second, over the last ten whole seconds and the current one.
    pub(super) fn milli_rates(&self, now_ms: i64, totals: Totals) -> Totals {
        let first = now_ms / 1000 - WINDOW_SECONDS;
        let span_ms = (now_ms - first * 1000).unsigned_abs();
        let before =
            self.marks.lock().iter().find(|(at, _)| *at >= first).map_or(totals, |it| it.1);
        std::array::from_fn(|i| {
            totals[i].saturating_sub(before[i]).saturating_mul(1_000_000) / span_ms
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_steady_rate_is_exact_and_falls_to_zero_when_traffic_ends() {
        let (window, mut total) = (RateWindow::default(), 0);
        for now_ms in (0..60_000).step_by(100) {
            window.mark(now_ms, || [total, 0, 0]);
            total += 5;
        }
        let rates =
            [60_000, 65_000, 70_000].map(|now_ms| window.milli_rates(now_ms, [total, 0, 0]));
        assert_eq!(rates, [[50_000, 0, 0], [25_000, 0, 0], [0; 3]]);
        assert_eq!(window.marks.lock().len(), 11);
    }
}
