//! Traffic and size of each topic on this broker.
//!
//! A partition looks its topic's counters up once, at its first traffic, and then only adds to them. Topics beyond
//! `metrics.max.series` share the label [`OTHER`], so sums stay complete.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use prometheus_client::encoding::DescriptorEncoder;

use super::rate::RateWindow;
use super::sampled::Sampled;
use crate::broker::partition::Partition;
use crate::broker::registry::Registry;
use crate::types::metrics::{counters, gauges};
use crate::types::time;

/// The `topic` label shared by the topics beyond `metrics.max.series`. It is not a valid topic
/// name, so it cannot collide.
const OTHER: &str = "(other)";
/// The byte position of the record count in a batch header.
const RECORD_COUNT_AT: usize = 57;

#[derive(Debug, Default)]
pub(in crate::broker) struct Traffic {
    produced_bytes: AtomicU64,
    produced_records: AtomicU64,
    fetched_bytes: AtomicU64,
    window: RateWindow,
}

impl Traffic {
    fn totals(&self) -> [u64; 3] {
        [&self.produced_bytes, &self.produced_records, &self.fetched_bytes]
            .map(|it| it.load(Ordering::Relaxed))
    }

    pub(in crate::broker) fn on_produced(&self, size: BatchSize) {
        self.window.mark(time::steady_ms(), || self.totals());
        self.produced_bytes.fetch_add(size.bytes, Ordering::Relaxed);
        self.produced_records.fetch_add(size.records, Ordering::Relaxed);
    }

    pub(in crate::broker) fn on_fetched(&self, bytes: usize) {
        self.window.mark(time::steady_ms(), || self.totals());
        self.fetched_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

#[derive(Debug, Clone, Copy)]
pub(in crate::broker) struct BatchSize {
    bytes: u64,
    records: u64,
}

impl BatchSize {
    /// Reads the size and record count of `batch` without validating it. The result is
    /// meaningful only for a valid batch.
    pub(in crate::broker) fn of(batch: &[u8]) -> Self {
        let count = batch.get(RECORD_COUNT_AT..).and_then(<[u8]>::first_chunk);
        let records = count.map_or(0, |count| u32::from_be_bytes(*count).into());
        Self { bytes: batch.len() as u64, records }
    }
}

#[derive(Debug, Default)]
pub(in crate::broker) struct TopicMetrics {
    /// The traffic counters by topic name. The partitions own the counters, so a topic's entry ends
    /// with its last local replica.
    named: Mutex<BTreeMap<Arc<str>, Weak<Traffic>>>,
    other: Arc<Traffic>,
    sizes: Sampled<Vec<(Arc<str>, u64)>>,
}

impl TopicMetrics {
    pub(in crate::broker) fn traffic<'a>(
        &self,
        partition: &'a Partition,
        series_max: usize,
    ) -> &'a Traffic {
        partition.traffic.get_or_init(|| self.find_or_add(&partition.name().topic, series_max))
    }

    /// Returns a topic's rates in thousandths per second, from its partitions' counters. `None` if it
    /// shares the [`OTHER`] counters.
    pub(in crate::broker) fn milli_rates(&self, counters: &[Arc<Traffic>]) -> Option<[u64; 3]> {
        if counters.iter().any(|it| Arc::ptr_eq(it, &self.other)) {
            return None;
        }
        Some(
            counters
                .first()
                .map_or([0; 3], |it| it.window.milli_rates(time::steady_ms(), it.totals())),
        )
    }

    fn find_or_add(&self, topic: &Arc<str>, series_max: usize) -> Arc<Traffic> {
        let mut named = self.named.lock();
        match named.get(topic).map(Weak::upgrade) {
            Some(Some(traffic)) => return traffic,
            None if named.len() >= series_max => return self.other.clone(),
            _ => {}
        }
        let traffic = Arc::default();
        named.insert(topic.clone(), Arc::downgrade(&traffic));
        traffic
    }

    /// Keeps the topic sizes up to date. They are sampled on another thread, because reading them can wait for a disk.
    pub(in crate::broker) async fn keep_sizes(&self, registry: Weak<Registry>, series_max: usize) {
        let sample = || {
            let partitions = registry.upgrade().map(|registry| registry.all());
            async move {
                let partitions = partitions?;
                let measure = move || {
                    let responsive = partitions.values().filter(|it| {
                        !it.is_blocked() && !crate::metadata::deleted::is_hidden(&it.name().topic)
                    });
                    largest(responsive.map(|it| (&it.name().topic, it.log().size())), series_max)
                };
                tokio::task::spawn_blocking(measure).await.ok()
            }
        };
        self.sizes.refresh(None, sample).await;
    }

    pub(in crate::broker) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let mut topics = vec![(Arc::from(OTHER), self.other.clone())];
        self.named.lock().retain(|name, traffic| {
            traffic.upgrade().map(|traffic| topics.push((name.clone(), traffic))).is_some()
        });
        let mut counter = |name, help, of: fn(&Traffic) -> &AtomicU64| {
            let series = (topics.iter())
                .map(|(topic, it)| ([("topic", &**topic)], of(it).load(Ordering::Relaxed)));
            counters(encoder, name, help, series)
        };
        counter("kontiki_topic_produced_bytes", "Bytes produced", |it| &it.produced_bytes)?;
        counter("kontiki_topic_produced_records", "Records produced", |it| &it.produced_records)?;
        counter("kontiki_topic_fetched_bytes", "Bytes fetched", |it| &it.fetched_bytes)?;
        let sizes = self.sizes.scrape().unwrap_or_default();
        let series = sizes.iter().map(|(topic, size)| ([("topic", &**topic)], *size));
        gauges(encoder, "kontiki_topic_size_bytes", "Size of the replicas on this broker", series)
    }
}

/// Sums the replica sizes by topic. Returns the `series_max` largest topics, and the total of the rest as [`OTHER`].
fn largest<'a>(
    replicas: impl Iterator<Item = (&'a Arc<str>, u64)>,
    series_max: usize,
) -> Vec<(Arc<str>, u64)> {
    let mut sums = HashMap::<&Arc<str>, u64>::new();
    for (topic, size) in replicas {
        *sums.entry(topic).or_default() += size;
    }
    let mut sums = Vec::from_iter(sums);
    sums.sort_unstable_by_key(|(topic, size)| (Reverse(*size), *topic));
    let (named, rest) = sums.split_at(series_max.min(sums.len()));
    let rest = (!rest.is_empty()).then(|| (OTHER.into(), rest.iter().map(|(_, size)| size).sum()));
    named.iter().map(|(topic, size)| (Arc::clone(topic), *size)).chain(rest).collect()
}

#[cfg(test)]
mod tests {
    use prometheus_client::collector::Collector;

    use super::*;

    #[derive(Debug)]
    struct Shared(Arc<TopicMetrics>);

    impl Collector for Shared {
        fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
            self.0.encode(&mut encoder)
        }
    }

    #[test]
    fn topics_beyond_the_limit_share_a_series_until_one_is_deleted() {
        let metrics = Arc::<TopicMetrics>::default();
        let mut registry = prometheus_client::registry::Registry::default();
        registry.register_collector(Box::new(Shared(metrics.clone())));
        let fetched = || {
            let mut text = String::new();
            prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
            let prefix = "kontiki_topic_fetched_bytes_total";
            text.lines().filter_map(|line| line.strip_prefix(prefix)).collect::<String>()
        };
        let fetch = |topic: &str| {
            let traffic = metrics.find_or_add(&topic.into(), 1);
            traffic.on_fetched(5);
            traffic
        };
        let partitions = ["a", "a", "b", "c", "d"].map(fetch);
        assert_eq!(fetched(), r#"{topic="(other)"} 15{topic="a"} 10"#);
        assert!(metrics.milli_rates(&partitions[..2]).is_some());
        assert_eq!(metrics.milli_rates(&partitions[2..3]), None);
        drop(partitions);
        assert_eq!(fetched(), r#"{topic="(other)"} 15"#);
        let _partition = fetch("e");
        assert_eq!(fetched(), r#"{topic="(other)"} 15{topic="e"} 5"#);
    }

    #[test]
    fn the_largest_topics_are_named() {
        let [a, b, c]: [Arc<str>; 3] = ["a", "b", "c"].map(Arc::from);
        let sizes = largest([(&a, 4), (&b, 3), (&b, 3), (&c, 1)].into_iter(), 1);
        assert_eq!(sizes, [(b, 6), (OTHER.into(), 5)]);
    }
}
