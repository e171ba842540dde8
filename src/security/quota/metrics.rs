//! Throttling metrics. The only label is the quota's key, because clients choose their ids.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use crate::metadata::security::QuotaKey;

type ByKey<M> = Family<[(&'static str, &'static str); 1], M>;

#[derive(Debug, Default)]
pub struct Metrics {
    throttles: ByKey<Counter>,
    seconds: ByKey<Counter<f64, AtomicU64>>,
}

impl Metrics {
    pub fn register(&self, registry: &mut Registry) {
        for key in QuotaKey::VARIANTS {
            self.add(*key, 0, Duration::ZERO);
        }
        let registry = registry.sub_registry_with_prefix("kontiki_quota");
        let help = "Times that a connection was throttled";
        registry.register("throttles", help, self.throttles.clone());
        let help = "Throttle time, summed over connections";
        registry.register("throttle_seconds", help, self.seconds.clone());
    }

    pub(super) fn count_throttle(&self, key: QuotaKey, time: Duration) {
        self.add(key, 1, time);
    }

    pub(super) fn add(&self, key: QuotaKey, throttles: u64, time: Duration) {
        let label = [("quota", key.name())];
        self.throttles.get_or_create(&label).inc_by(throttles);
        self.seconds.get_or_create(&label).inc_by(time.as_secs_f64());
    }
}
