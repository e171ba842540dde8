//! The metrics of topics and groups, whose labels clients choose, and the limit on their series.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use super::group_lag::GroupLag;
use super::rebalances::Rebalances;
use super::topic_metrics::{TopicMetrics, Traffic};
use crate::broker::Broker;
use crate::broker::client_metrics::ClientMetrics;
use crate::broker::link::metrics::LinkMetrics;
use crate::broker::partition::Partition;
use crate::broker::share::Shares;
use crate::types::tasks::boxed;

/// The metrics of topics, groups, clients and links. Cheap to clone: all clones share the same counters.
#[derive(Debug, Clone, Default)]
pub(in crate::broker) struct WorkloadMetrics {
    pub(in crate::broker) rebalances: Arc<Rebalances>,
    pub(in crate::broker) clients: Arc<ClientMetrics>,
    pub(in crate::broker) shares: Arc<Shares>,
    pub(in crate::broker) topics: Arc<TopicMetrics>,
    pub(in crate::broker) lag: Arc<GroupLag>,
    links: Arc<LinkMetrics>,
    series_max: Arc<AtomicUsize>,
}

impl WorkloadMetrics {
    /// Applies `metrics.max.series` and starts the sampling tasks. Call it before the broker serves clients.
    pub(in crate::broker) fn start(&self, broker: &Arc<Broker>) {
        let series_max = broker.config.series_max;
        self.series_max.store(series_max, Ordering::Relaxed);
        self.links.0.get_or_init(|| Arc::downgrade(broker));
        if cfg!(feature = "simulation") {
            return;
        }
        let (topics, registry) = (self.topics.clone(), Arc::downgrade(&broker.registry));
        broker.data.spawn(boxed(async move { topics.keep_sizes(registry, series_max).await }));
        let (lag, weak) = (self.lag.clone(), Arc::downgrade(broker));
        let interval = broker.config.usage_interval;
        broker.data.spawn(boxed(async move { lag.keep(weak, series_max, interval).await }));
        broker
            .data
            .spawn(boxed(crate::broker::usage::disks::keep_forecast(Arc::downgrade(broker))));
    }

    pub(in crate::broker) fn traffic<'a>(&self, partition: &'a Partition) -> &'a Traffic {
        self.topics.traffic(partition, self.series_max.load(Ordering::Relaxed))
    }
}

impl Collector for WorkloadMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        self.topics.encode(&mut encoder)?;
        self.clients.encode(&mut encoder)?;
        self.lag.encode(&mut encoder)?;
        self.links.encode(&mut encoder)?;
        let broker = self.links.0.get().and_then(std::sync::Weak::upgrade);
        crate::broker::tier::metrics::encode(broker.as_deref(), &mut encoder)?;
        if let Some(broker) = &broker {
            broker.clients.encode(&mut encoder)?;
            broker.disk_forecasts.encode(&mut encoder)?;
            self.lag.risks.keep_shards(&broker.coordinators.groups.led());
            self.lag.risks.encode(broker.config.series_max, &mut encoder)?;
        }
        self.shares.encode(&mut encoder)?;
        self.rebalances.encode(&mut encoder)
    }
}
