//! The counters of client traffic, which any node can read from every broker.
//!
//! Nothing is sampled or kept. A caller computes rates from two readings.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prometheus_client::metrics::counter::Counter;
use serde::{Deserialize, Serialize};

use super::Metrics;
use crate::broker::Broker;
use crate::broker::envelope::calls::PeerCall;
use crate::controller::Refusal;
use crate::metadata::BrokerImage;
use crate::net::Peers;
use crate::protocol::envelope::{Message, Schema, Sealed};
use crate::protocol::native::Kind;
use crate::types::metrics::Latency;
use crate::types::{NodeId, TimestampMs, time};

/// The timeout for reading a broker's traffic counters. A frozen broker delays every reading by this
/// much, until it is fenced.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct ReadTraffic;

impl Message for ReadTraffic {
    const SCHEMA: Schema = Schema { name: "ReadTraffic", number: 20, version: 1, level: 6 };
}

/// A broker's client traffic totals since it started.
#[derive(Debug, Serialize, Deserialize)]
pub struct TrafficCounters {
    /// The time of the reading, on the broker's monotonic clock.
    pub clock_ms: TimestampMs,
    pub produced_bytes: u64,
    pub fetched_bytes: u64,
    /// The [`Latency::buckets`] of produce requests.
    pub produce_latency: BTreeMap<u32, u64>,
}

impl PeerCall for ReadTraffic {
    type Reply = TrafficCounters;

    async fn serve(self, broker: &Broker) -> Result<TrafficCounters, Refusal> {
        Ok(broker.metrics.meters().read())
    }
}

impl Metrics {
    /// Creates the metrics with the produce latency histograms of the client listeners, one per protocol.
    pub fn with_produce_latency(produce_latency: Vec<Arc<Latency>>) -> Self {
        Self { produce_latency, ..Self::default() }
    }

    fn meters(&self) -> Meters {
        Meters {
            produced_bytes: self.produced_bytes.clone(),
            fetched_bytes: self.fetched_bytes.clone(),
            produce_latency: self.produce_latency.clone(),
        }
    }
}

/// Handles to the client traffic counters. Unlike [`Metrics`], this does not keep the broker's logs open.
#[derive(Debug)]
struct Meters {
    produced_bytes: Counter,
    fetched_bytes: Counter,
    produce_latency: Vec<Arc<Latency>>,
}

impl Meters {
    fn read(&self) -> TrafficCounters {
        let mut produce_latency = BTreeMap::<u32, u64>::new();
        for (bound_us, count) in self.produce_latency.iter().flat_map(|it| it.buckets()) {
            *produce_latency.entry(bound_us).or_default() += count;
        }
        TrafficCounters {
            clock_ms: time::steady_ms(),
            produced_bytes: self.produced_bytes.get(),
            fetched_bytes: self.fetched_bytes.get(),
            produce_latency,
        }
    }
}

/// Reads the traffic counters of brokers. Uses the persistent connections between nodes, so
/// that a poll costs no handshake.
#[derive(Debug)]
pub struct TrafficReader {
    node_id: NodeId,
    /// This node's own counters, read directly because it may have no route to its advertised address.
    own: Meters,
    peers: Peers,
}

impl TrafficReader {
    pub fn new(node_id: NodeId, metrics: &Metrics, peers: Peers) -> Arc<Self> {
        Arc::new(Self { node_id, own: metrics.meters(), peers })
    }

    pub async fn read(&self, broker: &BrokerImage) -> Result<TrafficCounters, String> {
        if broker.registration.node_id == self.node_id {
            return Ok(self.own.read());
        }
        if broker.fenced {
            return Err("it is fenced".to_owned());
        }
        let (address, call) = (&broker.registration.endpoints.peer, Sealed::new(&ReadTraffic));
        let asked = self.peers.call(address, Kind::Message, &call, Bytes::new(), READ_TIMEOUT);
        let (reply, _): (Result<TrafficCounters, Refusal>, _) =
            asked.await.map_err(|error| error.to_string())?;
        reply.map_err(|refusal| refusal.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_call_and_its_reply_match_their_golden_bytes() {
        Golden::new("traffic")
            .with::<ReadTraffic>("ReadTraffic")
            .with::<TrafficCounters>("TrafficCounters")
            .check();
    }

    #[test]
    fn the_latency_of_all_protocols_is_summed() {
        let (kafka, native) = (Arc::<Latency>::default(), Arc::<Latency>::default());
        kafka.observe(Duration::from_micros(600));
        native.observe(Duration::from_millis(1));
        native.observe(Duration::from_secs(31));
        let mut buckets =
            Metrics::with_produce_latency(vec![kafka, native]).meters().read().produce_latency;
        buckets.retain(|_, count| *count > 0);
        assert_eq!(buckets, BTreeMap::from([(1_000, 2), (Latency::UNBOUNDED, 1)]));
    }
}
