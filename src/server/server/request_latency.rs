//! Request latency by protocol and API, from the start of a request until its response is ready.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;

use crate::protocol::kafka::Api;
use crate::protocol::native::Kind;
use crate::types::metrics::{Latency, Stopwatch, histograms};

const NATIVE_APIS: [&str; 3] = ["Produce", "Fetch", "Other"];

/// The request latency histograms of all APIs. Clones are cheap and share the same histograms.
#[derive(Debug, Clone)]
pub(super) struct RequestLatency {
    /// One histogram per Kafka API, in the order of [`Api::ALL`].
    kafka: Arc<[Arc<Latency>]>,
    native: Arc<[Arc<Latency>; NATIVE_APIS.len()]>,
}

impl Default for RequestLatency {
    fn default() -> Self {
        Self { kafka: Api::ALL.iter().map(|_| Arc::default()).collect(), native: Arc::default() }
    }
}

impl RequestLatency {
    pub(super) fn start_kafka(&self, api: Api) -> Option<Stopwatch> {
        Some(self.kafka[Api::ALL.iter().position(|it| *it == api)?].start())
    }

    pub(super) fn of_produce(&self) -> Vec<Arc<Latency>> {
        let kafka = Api::ALL.iter().position(|it| *it == Api::Produce).map(|at| &self.kafka[at]);
        let [native, ..] = &*self.native;
        kafka.into_iter().chain([native]).cloned().collect()
    }

    pub(super) fn start_native(&self, kind: Kind) -> Stopwatch {
        let [produce, fetch, other] = &*self.native;
        match kind {
            Kind::ClientProduce => produce.start(),
            Kind::ClientFetch => fetch.start(),
            _ => other.start(),
        }
    }
}

impl Collector for RequestLatency {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let kafka = Api::ALL.iter().map(|api| ("kafka", api.name())).zip(self.kafka.iter());
        let native = NATIVE_APIS.map(|api| ("native", api)).into_iter().zip(self.native.iter());
        let used = kafka.chain(native).filter(|(_, latency)| !latency.is_empty());
        let series =
            used.map(|((protocol, api), it)| ([("protocol", protocol), ("api", api)], &**it));
        let help = "Time from the start of a request until its response is ready";
        histograms(&mut encoder, "request_duration_seconds", help, series)
    }
}
