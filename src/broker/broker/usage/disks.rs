//! Samples the file systems of the log directories, and reports when each will be full.

use std::collections::BTreeMap;
use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::sync::Weak;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::DescriptorEncoder;
use serde::{Deserialize, Serialize};

use super::forecast::{Forecast, History, SAMPLES_MAX, Stored};
use crate::broker::Broker;
use crate::broker::conditions::{Observation, Observations, Scope, kinds};
use crate::metadata::tier::Limit;
use crate::storage::{PartitionLog, Space};
use crate::types::metrics::{gauges, label_value};
use crate::types::tasks::{sleep, spawn_blocking};
use crate::types::{TopicId, time};

/// A disk that has stalled for longer than this is not sampled.
const STALL_MAX: Duration = Duration::from_secs(1);
const TOPICS_MAX: usize = 5;
const HOUR_MS: i64 = 3_600_000;

/// The forecast for one file system.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DiskForecast {
    /// Its first log directory.
    pub path: String,
    pub bytes_per_second: u64,
    /// The time until clients are refused. `None` if it stays level, or will before it is full.
    pub full_in_ms: Option<i64>,
    /// The topics that grow most, with their bytes per second.
    pub topics: Vec<(TopicId, u64)>,
    /// False while the forecast rests on few samples.
    pub is_settled: bool,
}

impl DiskForecast {
    #[expect(clippy::cast_possible_truncation, reason = "the casts saturate")]
    fn new(path: String, forecast: Forecast, is_settled: bool) -> Self {
        let per_second = |per_ms: f64| ((per_ms * 1000.0).ceil() as i64).unsigned_abs();
        let topics =
            forecast.topics.into_iter().take(TOPICS_MAX).map(|(id, rate)| (id, per_second(rate)));
        let full_in_ms = forecast.full_in_ms.map(|it| it as i64);
        Self {
            path,
            bytes_per_second: per_second(forecast.rate),
            full_in_ms,
            topics: topics.collect(),
            is_settled,
        }
    }
}

/// The latest forecasts. Empty until there are enough samples, and while a disk does not respond.
#[derive(Debug, Default)]
pub(in crate::broker) struct DiskForecasts(Mutex<Vec<DiskForecast>>);

impl DiskForecasts {
    pub(in crate::broker) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        let forecasts = self.0.lock().clone();
        let series = forecasts
            .iter()
            .filter_map(|it| Some(([("path", label_value(&it.path))], it.full_in_ms? / 1000)));
        gauges(
            encoder,
            "kontiki_disk_full_in_seconds",
            "Time until a log directory is full, at its recent growth",
            series,
        )
    }
}

/// Keeps the forecasts up to date until the broker is gone.
pub(in crate::broker) async fn keep_forecast(weak: Weak<Broker>) {
    let mut histories = BTreeMap::new();
    while let Some(broker) = weak.upgrade() {
        let interval = broker.config.usage_interval;
        let sampled = spawn_blocking(move || {
            let forecasts = broker.sample_disks(&mut histories);
            *broker.disk_forecasts.0.lock() = forecasts;
            histories
        });
        let Ok(sampled) = sampled.await else { return };
        histories = sampled;
        sleep(interval).await;
    }
}

fn stored(log: &PartitionLog) -> Stored {
    let settings = log.config();
    let retention = match settings.cleanup_policy.delete {
        _ if log.is_tiered() => settings.tier.local_retention(&settings),
        true => Limit::of_retention(&settings),
        false => Limit { ms: -1, bytes: -1 },
    };
    let segment = Limit { ms: settings.segment_ms, bytes: settings.segment_bytes.into() };
    Stored {
        size: 0,
        replicas: 0,
        retention,
        segment,
        is_compacted: settings.cleanup_policy.compact,
    }
}

impl Broker {
    pub fn disk_forecasts(&self) -> Vec<DiskForecast> {
        self.disk_forecasts.0.lock().clone()
    }

    /// Adds a sample to the history of each file system, by its device number. Blocks.
    fn sample_disks(&self, histories: &mut BTreeMap<u64, History>) -> Vec<DiskForecast> {
        // Until then, the replicas and their configs are not all known.
        if self.logs.stall() > STALL_MAX || self.publication.applied_index() == 0 {
            return Vec::new();
        }
        let (partitions, mut disks) = (self.registry.all(), BTreeMap::new());
        let logs = BTreeMap::from_iter(partitions.values().map(|it| (&*it.name().topic, it.log())));
        for dir in self.logs.describe().into_iter().filter(|it| !it.is_offline) {
            let (Ok(metadata), Some(space)) = (dir.path.metadata(), dir.space) else { continue };
            let (_, _, topics) = disks
                .entry(metadata.dev())
                .or_insert_with(|| (dir.path.clone(), space, BTreeMap::new()));
            for replica in &dir.logs {
                let Some(log) = logs.get(&*replica.name.topic) else { continue };
                let topic: &mut Stored =
                    topics.entry(log.topic_id()).or_insert_with(|| stored(log));
                (topic.size, topic.replicas) = (topic.size + replica.size, topic.replicas + 1);
            }
        }
        histories.retain(|device, _| disks.contains_key(device));
        let forecasts =
            disks.into_iter().filter_map(|(device, (path, Space { free, total }, topics))| {
                let history = histories.entry(device).or_default();
                let spare = free.saturating_sub(Space::floor(total, self.logs.min_free()));
                let forecast = history.add(time::steady_ms(), free, spare, &topics)?;
                Some(DiskForecast::new(
                    path.display().to_string(),
                    forecast,
                    history.len() == SAMPLES_MAX,
                ))
            });
        forecasts.collect()
    }

    /// Reports the disks that will be full within a day. Each topic with a third of the growth gets its own observation, because
    /// callers may see different topics.
    pub(in crate::broker) fn observe_disk_growth(&self, found: &mut Observations) {
        let (node, image) = (self.node_id(), self.image());
        for disk in self.disk_forecasts() {
            let within = match disk.full_in_ms {
                // A full disk has its own condition.
                Some(1..HOUR_MS) => "an hour",
                Some(ms) if disk.is_settled && (HOUR_MS..24 * HOUR_MS).contains(&ms) => "a day",
                _ => continue,
            };
            let cause = format!(
                "{} of broker {node} will be full within {within} at its recent growth",
                disk.path
            );
            let large = disk.topics.iter().filter(|it| it.1 >= disk.bytes_per_second.div_ceil(3));
            let topics = Vec::from_iter(large.filter_map(|it| image.live_topic(it.0)));
            for topic in &topics {
                let cause = format!("{cause}, much of which is topic {}", topic.name);
                found.add(
                    Observation::new(&kinds::DISK_FILLING, cause)
                        .on(node)
                        .about(Scope::Topic(topic.name.to_string())),
                );
            }
            if topics.is_empty() {
                found.add(Observation::new(&kinds::DISK_FILLING, cause).on(node));
            }
        }
    }
}
