//! Building blocks of metrics: a latency histogram without locks, and the encoding of labelled series.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use prometheus_client::encoding::{
    DescriptorEncoder, EncodeGaugeValue, EncodeLabelSet, NoLabelSet,
};
use prometheus_client::metrics::MetricType;
use xxhash_rust::xxh3::xxh3_64;

use super::time;

/// The latency of disk syncs of partition logs and journals in this process.
pub static LOG_SYNCS: Latency = Latency::new();
/// The latency of disk syncs of the metadata log in this process.
pub static METADATA_SYNCS: Latency = Latency::new();
/// The time from proposing a metadata batch until it is applied, in this process.
pub static CONTROLLER_COMMITS: Latency = Latency::new();

/// Upper bounds of the buckets, in microseconds.
const BOUNDS_US: [u32; 16] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 10_000_000, 30_000_000,
];

/// The maximum number of bytes of client-supplied text kept in a metric label or log line.
const TEXT_MAX: usize = 255;

/// A histogram of durations. An observation is two atomic additions.
#[derive(Debug, Default)]
pub struct Latency {
    /// The observation count of each bucket. The last bucket has no upper bound.
    buckets: [AtomicU64; BOUNDS_US.len() + 1],
    sum_ns: AtomicU64,
}

impl Latency {
    /// The placeholder upper bound reported for the last bucket, which is unbounded.
    pub const UNBOUNDED: u32 = u32::MAX;

    const fn new() -> Self {
        Self {
            buckets: [const { AtomicU64::new(0) }; BOUNDS_US.len() + 1],
            sum_ns: AtomicU64::new(0),
        }
    }

    pub fn observe(&self, took: Duration) {
        let ns = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_US.partition_point(|bound| u64::from(*bound) * 1000 < ns);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_ns.fetch_add(ns, Ordering::Relaxed);
    }

    pub fn observe_since(&self, start: Instant) {
        self.observe(time::now().saturating_duration_since(start));
    }

    /// Runs `work` and observes its duration.
    #[inline]
    pub fn time<T>(&self, work: impl FnOnce() -> T) -> T {
        let start = time::now();
        let result = work();
        self.observe_since(start);
        result
    }

    pub fn start(self: &Arc<Self>) -> Stopwatch {
        Stopwatch { latency: self.clone(), start: time::now() }
    }

    /// The upper bound in microseconds, and the count, of each bucket.
    pub fn buckets(&self) -> impl Iterator<Item = (u32, u64)> {
        let counts = self.buckets.iter().map(|bucket| bucket.load(Ordering::Relaxed));
        BOUNDS_US.into_iter().chain([Self::UNBOUNDED]).zip(counts)
    }

    pub fn is_empty(&self) -> bool {
        self.buckets.iter().all(|bucket| bucket.load(Ordering::Relaxed) == 0)
    }
}

/// A guard that records the time from its creation until its drop in a latency histogram.
#[derive(Debug)]
pub struct Stopwatch {
    latency: Arc<Latency>,
    start: Instant,
}

impl Drop for Stopwatch {
    fn drop(&mut self) {
        self.latency.observe_since(self.start);
    }
}

/// The labels of a metric that has none.
pub const NO_LABELS: [(&str, &str); 0] = [];

pub fn gauges<L: EncodeLabelSet, V: EncodeGaugeValue>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    series: impl IntoIterator<Item = (L, V)>,
) -> fmt::Result {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (labels, value) in series {
        metric.encode_family(&labels)?.encode_gauge(&value)?;
    }
    Ok(())
}

/// Encodes a gauge without labels. If `value` is `None`, the gauge is declared without a value.
pub fn gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    value: Option<impl EncodeGaugeValue>,
) -> fmt::Result {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    value.map_or(Ok(()), |value| metric.encode_gauge(&value))
}

/// Encodes a counter with one series per label set. `name` must omit the `_total` suffix.
pub fn counters<L: EncodeLabelSet>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    series: impl IntoIterator<Item = (L, u64)>,
) -> fmt::Result {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
    for (labels, value) in series {
        metric.encode_family(&labels)?.encode_counter::<NoLabelSet, u64, u64>(&value, None)?;
    }
    Ok(())
}

pub fn histograms<'a, const N: usize>(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    series: impl IntoIterator<Item = ([(&'a str, &'a str); N], &'a Latency)>,
) -> fmt::Result {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Histogram)?;
    for (labels, latency) in series {
        let bounds = BOUNDS_US.iter().map(|us| f64::from(*us) / 1e6).chain([f64::INFINITY]);
        let counts = latency.buckets.iter().map(|bucket| bucket.load(Ordering::Relaxed));
        let buckets: Vec<(f64, u64)> = bounds.zip(counts).collect();
        let count = buckets.iter().map(|(_, count)| count).sum();
        let sum = Duration::from_nanos(latency.sum_ns.load(Ordering::Relaxed)).as_secs_f64();
        if N == 0 {
            metric.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)?;
        } else {
            let mut labelled = metric.encode_family(&labels)?;
            labelled.encode_histogram::<NoLabelSet>(sum, count, &buckets, None)?;
        }
    }
    Ok(())
}

/// Truncates client-supplied text to at most `TEXT_MAX` bytes.
pub fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_MAX)]
}

/// Converts client-supplied text to a label value. Long or unprintable text is truncated and escaped, and gets a hash
/// suffix so that different texts remain different series.
pub fn label_value(text: &str) -> Cow<'_, str> {
    let is_plain = |c: char| matches!(c, '"' | '\'' | '\\') || c.escape_debug().len() == 1;
    if text.len() <= TEXT_MAX && text.chars().all(is_plain) {
        return text.into();
    }
    format!("{}#{:016x}", shortened(text).escape_debug(), xxh3_64(text.as_bytes())).into()
}

#[cfg(test)]
mod tests {
    use prometheus_client::collector::Collector;
    use prometheus_client::registry::Registry;

    use super::*;

    #[derive(Debug)]
    struct Both(Latency);

    impl Collector for Both {
        fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
            histograms(&mut encoder, "plain", "Help", [(NO_LABELS, &self.0)])?;
            histograms(&mut encoder, "named", "Help", [([("api", "Fetch")], &self.0)])
        }
    }

    #[test]
    fn buckets_include_their_upper_bound_and_are_cumulative() {
        let latency = Latency::new();
        assert!(latency.is_empty());
        for us in [100, 101, 1_000_000, 59_000_000] {
            latency.observe(Duration::from_micros(us));
        }
        let (mut registry, mut text) = (Registry::default(), String::new());
        registry.register_collector(Box::new(Both(latency)));
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        for line in [
            r#"plain_bucket{le="0.0001"} 1"#,
            r#"plain_bucket{le="0.00025"} 2"#,
            r#"plain_bucket{le="30.0"} 3"#,
            r#"plain_bucket{le="+Inf"} 4"#,
            "plain_count 4",
            r#"named_count{api="Fetch"} 4"#,
        ] {
            assert!(text.lines().any(|it| it == line), "{line} in\n{text}");
        }
        assert!(text.contains("plain_sum 60.0002"), "{text}");
    }

    #[test]
    fn label_values_are_short_printable_and_distinct() {
        assert_eq!(label_value("bücher \"a\\b\""), "bücher \"a\\b\"");
        let escaped = label_value("g\x1b[31m\n\u{202e}");
        assert!(escaped.starts_with(r"g\u{1b}[31m\n\u{202e}#"), "{escaped}");
        let long = ["a", "b"].map(|end| "é".repeat(200) + end);
        let [one, other] = [label_value(&long[0]), label_value(&long[1])];
        assert!(one != other && one.len() < 300, "{one} {other}");
    }
}
