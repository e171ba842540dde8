//! The traffic counters of all brokers, from which the console draws its charts.

use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::Serialize;

use crate::broker::TrafficCounters;
use crate::controller::Refusal;
use crate::metadata::BrokerImage;
use crate::protocol::ErrorCode;
use crate::service::{AclOperation, RequestContext, Resource, Service};
use crate::types::NodeId;
use crate::types::metrics::Latency;

#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct ClusterTraffic {
    brokers: Vec<BrokerTraffic>,
    /// Registered brokers whose counters could not be read.
    missing: Vec<MissingTraffic>,
}

/// A broker's traffic counters. They are totals since the broker started, and exclude replication traffic.
#[derive(Debug, Serialize, JsonSchema)]
struct BrokerTraffic {
    node_id: NodeId,
    /// The broker's incarnation id, which changes with each restart. Compare only readings of the same incarnation.
    incarnation: String,
    /// The broker's monotonic clock at this reading.
    clock_ms: i64,
    produced_bytes: u64,
    fetched_bytes: u64,
    /// A histogram of produce request latency, fastest bucket first. The counts are not cumulative.
    produce_latency: Vec<LatencyBucket>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct LatencyBucket {
    /// The upper bound in microseconds; null for the last bucket.
    max_us: Option<u32>,
    requests: u64,
}

#[derive(Debug, Serialize, JsonSchema)]
struct MissingTraffic {
    node_id: NodeId,
    reason: String,
}

impl Service {
    pub async fn cluster_traffic(
        &self,
        context: &RequestContext,
    ) -> Result<ClusterTraffic, Refusal> {
        self.authorize(context, AclOperation::Describe, Resource::Cluster)?;
        let reader = self.policy.traffic.as_ref().ok_or_else(|| {
            Refusal::new(ErrorCode::LeaderNotAvailable, "this node cannot reach brokers")
        })?;
        let image = self.node.image();
        let mut reads = Vec::new();
        for broker in image.brokers.values() {
            reads.push(reader.read(broker));
        }
        let readings = join_all(reads).await;
        let mut traffic = ClusterTraffic::default();
        for ((&node_id, broker), reading) in image.brokers.iter().zip(readings) {
            match reading {
                Ok(counters) => traffic.brokers.push(view(broker, counters)),
                Err(reason) => traffic.missing.push(MissingTraffic { node_id, reason }),
            }
        }
        Ok(traffic)
    }
}

fn view(broker: &BrokerImage, counters: TrafficCounters) -> BrokerTraffic {
    let buckets = counters.produce_latency.into_iter().map(|(bound, requests)| LatencyBucket {
        max_us: (bound != Latency::UNBOUNDED).then_some(bound),
        requests,
    });
    BrokerTraffic {
        node_id: broker.registration.node_id,
        incarnation: broker.registration.incarnation.to_string(),
        clock_ms: counters.clock_ms,
        produced_bytes: counters.produced_bytes,
        fetched_bytes: counters.fetched_bytes,
        produce_latency: buckets.collect(),
    }
}
