//! Counts completed records and their latencies, per interval and for the run after its warm-up.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;

/// The largest latency that the histogram records, in microseconds (one hour). Longer latencies are
/// clamped to it.
const LATENCY_US_MAX: u64 = 3_600_000_000;
/// The percentiles that the latency distribution reports, spaced to suit a plot with a logarithmic
/// tail axis.
const PERCENTILES: [f64; 23] = [
    0.0, 10.0, 20.0, 30.0, 40.0, 50.0, 60.0, 70.0, 80.0, 90.0, 95.0, 98.0, 99.0, 99.5, 99.8, 99.9,
    99.95, 99.98, 99.99, 99.995, 99.998, 99.999, 100.0,
];

/// Throughput and latency over a period.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Figures {
    pub(super) records: u64,
    /// The total size of the record values, before compression.
    pub(super) bytes: u64,
    pub(super) seconds: f64,
    pub(super) records_per_second: f64,
    /// The throughput in megabytes per second, where 1 MB is 1,000,000 bytes.
    pub(super) mb_per_second: f64,
    pub(super) latency_ms: Option<Latency>,
    /// The latency at each of a fixed list of percentiles. Present only in the run's summary, not in
    /// an interval.
    #[serde(skip_serializing_if = "Option::is_none")]
    distribution: Option<Vec<Point>>,
}

#[derive(Debug, Clone, Copy, Serialize)]
pub(super) struct Latency {
    pub(super) mean: f64,
    pub(super) p50: f64,
    pub(super) p90: f64,
    pub(super) p99: f64,
    pub(super) p99_9: f64,
    pub(super) max: f64,
}

#[derive(Debug, Clone, Copy, Serialize)]
struct Point {
    percentile: f64,
    latency_ms: f64,
}

/// Accumulates throughput and latency, for the current interval and for the whole run. Times are
/// measured from the start of the run, and a record counts in the period in which it completes.
#[derive(Debug)]
pub(super) struct Meter {
    warmup: Duration,
    interval: Window,
    summary: Window,
    /// The number of records completed so far, including those of the warm-up.
    all_records: u64,
    end: Duration,
}

#[derive(Debug)]
struct Window {
    records: u64,
    bytes: u64,
    latencies_us: Histogram<u64>,
}

impl Meter {
    pub(super) fn new(warmup: Duration) -> Self {
        let (interval, summary) = (Window::new(), Window::new());
        Self { warmup, interval, summary, all_records: 0, end: Duration::ZERO }
    }

    /// Counts a record that completed at `now`. If `due` is given, also records the latency from that
    /// scheduled send time.
    pub(super) fn add(&mut self, now: Duration, bytes: u64, due: Option<Duration>) {
        let latency_us = due.map(|due| {
            u64::try_from(now.saturating_sub(due).as_micros()).unwrap_or(LATENCY_US_MAX)
        });
        self.all_records += 1;
        self.interval.add(bytes, latency_us);
        if now >= self.warmup {
            self.summary.add(bytes, latency_us);
        }
        self.extend_to(now);
    }

    /// Makes the measured period last at least until `end`.
    pub(super) fn extend_to(&mut self, end: Duration) {
        self.end = self.end.max(end);
    }

    pub(super) fn all_records(&self) -> u64 {
        self.all_records
    }

    pub(super) fn measured_records(&self) -> u64 {
        self.summary.records
    }

    /// Returns the figures of the current interval and begins the next.
    pub(super) fn take_interval(&mut self, length: Duration) -> Figures {
        let figures = self.interval.figures(length);
        (self.interval.records, self.interval.bytes) = (0, 0);
        self.interval.latencies_us.reset();
        figures
    }

    pub(super) fn summary(&self) -> Figures {
        let point = |percentile| Point { percentile, latency_ms: self.summary.ms_at(percentile) };
        let figures = self.summary.figures(self.end.saturating_sub(self.warmup));
        let distribution = figures.latency_ms.map(|_| PERCENTILES.map(point).into());
        Figures { distribution, ..figures }
    }
}

impl Window {
    fn new() -> Self {
        let latencies_us =
            Histogram::new_with_bounds(1, LATENCY_US_MAX, 3).expect("the bounds are valid");
        Self { records: 0, bytes: 0, latencies_us }
    }

    fn add(&mut self, bytes: u64, latency_us: Option<u64>) {
        self.records += 1;
        self.bytes += bytes;
        if let Some(latency_us) = latency_us {
            self.latencies_us.saturating_record(latency_us.min(LATENCY_US_MAX));
        }
    }

    fn ms_at(&self, percentile: f64) -> f64 {
        self.latencies_us.value_at_percentile(percentile) as f64 / 1000.0
    }

    fn figures(&self, length: Duration) -> Figures {
        let seconds = length.as_secs_f64();
        let per_second = |count: u64| if length.is_zero() { 0.0 } else { count as f64 / seconds };
        let latency_ms = (!self.latencies_us.is_empty()).then(|| Latency {
            mean: self.latencies_us.mean().round() / 1000.0,
            p50: self.ms_at(50.0),
            p90: self.ms_at(90.0),
            p99: self.ms_at(99.0),
            p99_9: self.ms_at(99.9),
            max: self.ms_at(100.0),
        });
        Figures {
            records: self.records,
            bytes: self.bytes,
            seconds,
            records_per_second: per_second(self.records),
            mb_per_second: per_second(self.bytes) / 1e6,
            latency_ms,
            distribution: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn percentiles_have_three_significant_digits() {
        let mut meter = Meter::new(Duration::ZERO);
        for ms in 1..=10_000 {
            meter.add(20 * SECOND, 1000, Some(20 * SECOND - Duration::from_millis(ms)));
        }
        let summary = meter.summary();
        assert_eq!((summary.records_per_second, summary.mb_per_second), (500.0, 0.5));
        let Latency { mean, p50, p90, p99, p99_9, max } = summary.latency_ms.unwrap();
        let expected = [5000.5, 5000.0, 9000.0, 9900.0, 9990.0, 10_000.0];
        for (found, expected) in [mean, p50, p90, p99, p99_9, max].into_iter().zip(expected) {
            assert!((found / expected - 1.0).abs() < 0.002, "{found} for {expected}");
        }
        assert!(summary.distribution.unwrap().is_sorted_by_key(|point| point.latency_ms));
    }

    #[test]
    fn the_warmup_is_in_the_intervals_but_not_in_the_summary() {
        let mut meter = Meter::new(2 * SECOND);
        meter.add(SECOND, 10, Some(Duration::ZERO));
        assert_eq!(meter.take_interval(SECOND).records, 1);
        assert_eq!(meter.summary().records_per_second, 0.0);
        assert!(meter.take_interval(SECOND).latency_ms.is_none());
        meter.add(3 * SECOND, 10, Some(3 * SECOND - Duration::from_millis(1)));
        let summary = meter.summary();
        assert_eq!((meter.all_records(), summary.records, summary.seconds), (2, 1, 1.0));
        assert_eq!(summary.latency_ms.unwrap().max, 1.0);
    }

    #[test]
    fn an_extreme_latency_is_capped_and_not_dropped() {
        let mut meter = Meter::new(Duration::ZERO);
        meter.add(100_000 * SECOND, 0, Some(Duration::ZERO));
        assert!((3.6e6..3.61e6).contains(&meter.summary().latency_ms.unwrap().max));
    }
}
