//! Client metrics (KIP-714): what each client instance is asked to push, and its last values for `/metrics`.
//!
//! An instance is known only to the brokers that it has talked to. Its subscription id is derived from what it is asked
//! for, so any broker accepts its pushes. No task runs here: requests and scrapes remove expired instances.
//!
//! Invariant: at most [`INSTANCES_MAX`] instances and `metrics.max.client.series` series are kept.

#[cfg(test)]
mod client_metrics_test;
mod otlp;
mod series;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use imbl::OrdMap;
use parking_lot::Mutex;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use xxhash_rust::xxh3::xxh3_64;

use self::series::{Pushed, Series};
use super::Broker;
use crate::metadata::MetadataImage;
use crate::metadata::config::{PUSH_INTERVAL_MS, SELECTORS, Subscription};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{GetTelemetrySubscriptionsResponse, PushTelemetryRequest};
use crate::record::{self, Compression};
use crate::types::gather::Gather;
use crate::types::log::debug;
use crate::types::metrics::{counters, gauge, label_value};
use crate::types::{Agenda, TimestampMs, Uuid, random, time};

/// The most client instances that a broker tracks, as in Kafka. A further instance replaces the one that expires first.
const INSTANCES_MAX: usize = 16_384;
/// An instance expires after three push intervals without a request, and no sooner than this.
const LIFETIME_MIN_MS: TimestampMs = 60_000;
/// The compression codecs accepted for pushed metrics, in order of preference.
const CODECS: [Compression; 4] =
    [Compression::Zstd, Compression::Lz4, Compression::Gzip, Compression::Snappy];

/// The client that sent a telemetry request. The broker retains these strings, so they must be short.
#[derive(Debug, Clone, Default)]
pub struct Client {
    pub principal: String,
    pub id: Option<String>,
    /// The name and version of the client software.
    pub software: Option<(String, String)>,
    pub address: String,
    pub port: Option<u16>,
}

impl Client {
    fn selectors(&self, instance: Uuid) -> [Option<String>; SELECTORS.len()] {
        let (name, version) = self.software.clone().unzip();
        let (address, port) = (self.address.clone(), self.port.map(|port| port.to_string()));
        [Some(instance.to_string()), self.id.clone(), name, version, Some(address), port]
    }
}

/// The metadata, time and limits against which a telemetry request is handled.
struct Situation<'a> {
    image: &'a MetadataImage,
    /// The current time on the monotonic clock.
    now_ms: TimestampMs,
    /// The largest accepted push in bytes (`telemetry.max.bytes`).
    size_max: usize,
    series_max: usize,
}

impl Broker {
    /// Handles a GetTelemetrySubscriptions request. If `instance` is zero, assigns a new client instance id.
    pub fn telemetry_subscription(
        &self,
        instance: Uuid,
        client: Client,
    ) -> Result<GetTelemetrySubscriptionsResponse, ErrorCode> {
        let (image, id) =
            (self.image(), if instance.is_zero() { random::uuid() } else { instance });
        self.metrics.workload.clients.subscribe(id, client, &self.telemetry_situation(&image))
    }

    /// Handles a PushTelemetry request: validates it and stores the pushed values.
    pub fn push_telemetry(
        &self,
        request: &PushTelemetryRequest,
        client: Client,
    ) -> Result<(), ErrorCode> {
        let image = self.image();
        self.metrics.workload.clients.push(request, client, &self.telemetry_situation(&image))
    }

    fn telemetry_situation<'a>(&self, image: &'a MetadataImage) -> Situation<'a> {
        Situation {
            image,
            now_ms: time::steady_ms(),
            size_max: self.config.telemetry_bytes_max,
            series_max: self.config.client_series_max,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct ClientMetrics {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The configs that `subscriptions` were compiled from.
    configs: Vec<OrdMap<String, String>>,
    subscriptions: Vec<Subscription>,
    /// Counts the changes of `subscriptions`.
    version: u64,
    /// The distinct lists of metric prefixes, shared by the client instances that are asked for the same metrics.
    prefix_lists: BTreeSet<Arc<[String]>>,
    instances: BTreeMap<Uuid, Instance>,
    expiries: Agenda<Uuid, TimestampMs>,
    /// The number of series stored for all client instances together.
    series_count: usize,
    dropped: u64,
    /// The number of pushes, keyed by the name of the error code returned.
    pushes: BTreeMap<&'static str, u64>,
}

#[derive(Debug, Default)]
struct Instance {
    client: Arc<Client>,
    /// The value of the broker's subscription change counter when `terms`, the metrics and interval requested from this
    /// client, were computed.
    version: Option<u64>,
    terms: Terms,
    values: Arc<BTreeMap<Series, f64>>,
}

/// The metrics and push interval requested from a client instance, and its protocol state since the
/// subscriptions last changed.
#[derive(Debug, Default)]
struct Terms {
    subscription_id: i32,
    prefixes: Arc<[String]>,
    interval_ms: i32,
    /// The time of the last accepted GetTelemetrySubscriptions or PushTelemetry request.
    last_request_ms: Option<TimestampMs>,
    /// True if the client has pushed since its last GetTelemetrySubscriptions. The first push is
    /// exempt from the push interval.
    has_pushed: bool,
    /// True if the last error response told the client to send GetTelemetrySubscriptions again.
    must_resubscribe: bool,
    is_terminated: bool,
}

impl ClientMetrics {
    fn subscribe(
        &self,
        id: Uuid,
        client: Client,
        at: &Situation<'_>,
    ) -> Result<GetTelemetrySubscriptionsResponse, ErrorCode> {
        let mut state = self.state.lock();
        let terms = state.terms(id, client, at)?;
        if terms.is_early(at.now_ms) && !terms.must_resubscribe {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        terms.last_request_ms = Some(at.now_ms);
        (terms.has_pushed, terms.must_resubscribe) = (false, false);
        Ok(GetTelemetrySubscriptionsResponse {
            client_instance_id: id,
            subscription_id: terms.subscription_id,
            accepted_compression_types: CODECS.map(|codec| codec as i8).to_vec(),
            push_interval_ms: terms.interval_ms,
            telemetry_max_bytes: i32::try_from(at.size_max).unwrap_or(i32::MAX),
            // Totals stay right when a push is lost or the client turns to another broker.
            delta_temporality: false,
            requested_metrics: terms.prefixes.iter().map(|prefix| prefix.clone().into()).collect(),
            ..Default::default()
        })
    }

    fn push(
        &self,
        request: &PushTelemetryRequest,
        client: Client,
        at: &Situation<'_>,
    ) -> Result<(), ErrorCode> {
        let result = self.try_push(request, client, at);
        *self
            .state
            .lock()
            .pushes
            .entry(result.err().unwrap_or(ErrorCode::None).name())
            .or_default() += 1;
        result
    }

    fn try_push(
        &self,
        request: &PushTelemetryRequest,
        client: Client,
        at: &Situation<'_>,
    ) -> Result<(), ErrorCode> {
        let id = request.client_instance_id;
        // Kafka reserves these two ids.
        if u128::from_be_bytes(id.0) <= 1 {
            return Err(ErrorCode::InvalidRequest);
        }
        let (codec, prefixes) = self.state.lock().terms(id, client, at)?.admit(request, at)?;
        if request.metrics.is_empty() {
            return Ok(());
        }
        let unreadable = |error: &dyn fmt::Display| {
            debug!(client_instance_id = %id, %error, "refused unreadable client metrics");
            ErrorCode::InvalidRecord
        };
        let payload = record::decompress(codec as u8, &request.metrics, at.size_max)
            .map_err(|error| unreadable(&error))?;
        let pushed = series::decode(&payload, &prefixes).map_err(|error| unreadable(&error))?;
        self.state.lock().store(id, pushed, at.series_max);
        Ok(())
    }

    pub(super) fn encode(&self, encoder: &mut DescriptorEncoder<'_>) -> fmt::Result {
        self.encode_at(encoder, time::steady_ms())
    }

    fn encode_at(&self, encoder: &mut DescriptorEncoder<'_>, now_ms: TimestampMs) -> fmt::Result {
        let mut state = self.state.lock();
        state.expire(now_ms);
        let shown = state.instances.iter().filter(|(_, it)| !it.values.is_empty());
        let shown: Vec<_> =
            shown.map(|(id, it)| (*id, it.client.clone(), it.values.clone())).collect();
        let (count, dropped, pushes) = (state.instances.len(), state.dropped, state.pushes.clone());
        drop(state);

        let help = "Client instances that this broker tracks for client metrics";
        gauge(encoder, "kontiki_client_telemetry_instances", help, i64::try_from(count).ok())?;
        let pushes = pushes.into_iter().map(|(error, count)| ([("error", error)], count));
        counters(encoder, "kontiki_client_telemetry_pushes", "Pushes of client metrics", pushes)?;
        let (name, help) =
            ("kontiki_client_telemetry_dropped", "Pushed data points that were left out");
        let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Counter)?;
        metric.encode_counter::<NoLabelSet, u64, u64>(&dropped, None)?;
        for (is_counter, name, help, kind) in [
            (false, "kontiki_client_gauge", "Gauges that clients pushed", MetricType::Gauge),
            (true, "kontiki_client_counter", "Counters that clients pushed", MetricType::Counter),
        ] {
            let mut metric = encoder.encode_descriptor(name, help, None, kind)?;
            for (id, client, values) in &shown {
                let (id, principal) = (id.to_string(), label_value(&client.principal));
                let client_id = label_value(client.id.as_deref().unwrap_or_default());
                let own = [
                    ("client_id", &*client_id),
                    ("client_instance_id", &id),
                    ("principal", &principal),
                ];
                for (series, value) in values.iter().filter(|(it, _)| it.is_counter == is_counter) {
                    let labels = series.labels.iter().map(|(name, value)| (&**name, &**value));
                    let labels: Vec<(&str, &str)> = labels.chain(own).collect();
                    let mut sample = metric.encode_family(&labels)?;
                    match is_counter {
                        true => sample.encode_counter::<NoLabelSet, f64, f64>(value, None)?,
                        false => sample.encode_gauge(value)?,
                    }
                }
            }
        }
        Ok(())
    }
}

impl State {
    /// Returns the current subscription terms of client instance `id`. Creates the instance if needed,
    /// and postpones its expiry.
    fn terms(
        &mut self,
        id: Uuid,
        client: Client,
        at: &Situation<'_>,
    ) -> Result<&mut Terms, ErrorCode> {
        self.follow(at.image);
        self.expire(at.now_ms);
        match self.instances.get(&id) {
            // Instance ids appear in logs and metrics, so knowing one must not allow pushing in its name.
            Some(known) if known.client.principal != client.principal => {
                return Err(ErrorCode::InvalidRequest);
            }
            None if self.instances.len() >= INSTANCES_MAX => self.remove_first(),
            _ => {}
        }
        let new = || Instance { client: Arc::new(client), ..Instance::default() };
        let instance = self.instances.entry(id).or_insert_with(new);
        if instance.version.replace(self.version) != Some(self.version) {
            instance.terms = Terms::new(id, &instance.client, &self.subscriptions);
            match self.prefix_lists.get(&instance.terms.prefixes) {
                Some(shared) => instance.terms.prefixes = shared.clone(),
                None => {
                    self.prefix_lists.retain(|list| Arc::strong_count(list) > 1);
                    self.prefix_lists.insert(instance.terms.prefixes.clone());
                }
            }
            if instance.terms.prefixes.is_empty() {
                self.series_count -= std::mem::take(&mut instance.values).len();
            }
        }
        let lifetime_ms = LIFETIME_MIN_MS.max(3 * i64::from(instance.terms.interval_ms));
        self.expiries.set(&id, at.now_ms + lifetime_ms);
        Ok(&mut instance.terms)
    }

    fn follow(&mut self, image: &MetadataImage) {
        let configs = || image.subscriptions().map(|(_, configs)| configs);
        if !configs().eq(&self.configs) {
            self.configs = configs().cloned().collect();
            self.subscriptions = configs().filter_map(Subscription::new).collect();
            self.version += 1;
        }
    }

    fn expire(&mut self, now_ms: TimestampMs) {
        while self.expiries.next().is_some_and(|expires_ms| expires_ms <= now_ms) {
            self.remove_first();
        }
    }

    fn remove_first(&mut self) {
        let removed = self.expiries.take_first().and_then(|id| self.instances.remove(&id));
        self.series_count -= removed.map_or(0, |instance| instance.values.len());
    }

    /// Replaces the stored metric values of client instance `id`. If the broker-wide limit of `series_max` time series
    /// leaves too little room, the series that the instance already had take priority.
    fn store(&mut self, id: Uuid, pushed: Pushed, series_max: usize) {
        let Some(instance) = self.instances.get_mut(&id) else { return };
        let (before, count) = (std::mem::take(&mut instance.values), pushed.values.len());
        self.series_count -= before.len();
        let (known, new): (Vec<_>, Vec<_>) =
            pushed.values.into_iter().partition(|(series, _)| before.contains_key(series));
        let kept = known.into_iter().chain(new).take(series_max.saturating_sub(self.series_count));
        let values = kept.map(|(series, (value, is_delta))| {
            let base = before.get(&series).filter(|_| is_delta).copied().unwrap_or(0.0);
            (series, base + value)
        });
        instance.values = Arc::new(values.gather());
        self.series_count += instance.values.len();
        self.dropped += pushed.dropped + (count - instance.values.len()) as u64;
    }
}

impl Terms {
    /// The union of the metrics of all matching subscriptions, at the shortest of their intervals.
    fn new(id: Uuid, client: &Client, subscriptions: &[Subscription]) -> Self {
        let (selectors, mut prefixes) = (client.selectors(id), BTreeSet::new());
        let mut interval_ms = PUSH_INTERVAL_MS;
        for subscription in subscriptions.iter().filter(|it| it.selects(&selectors)) {
            prefixes.extend(subscription.prefixes.iter().map(String::as_str));
            interval_ms = interval_ms.min(subscription.interval_ms);
        }
        if prefixes.contains("*") {
            prefixes = ["*"].into();
        }
        let prefixes: Arc<[String]> = prefixes.into_iter().map(str::to_owned).collect();
        let hash = xxh3_64(format!("{id},{interval_ms},{}", prefixes.join(",")).as_bytes());
        let [a, b, c, d, ..] = hash.to_be_bytes();
        let subscription_id = i32::from_be_bytes([a, b, c, d]);
        Self { subscription_id, prefixes, interval_ms, ..Self::default() }
    }

    fn is_early(&self, now_ms: TimestampMs) -> bool {
        self.last_request_ms.is_some_and(|last_ms| now_ms - last_ms < self.interval_ms.into())
    }

    /// Validates a push with Kafka's checks, in Kafka's order. Returns the push's codec and the
    /// subscribed metric prefixes.
    fn admit(
        &mut self,
        request: &PushTelemetryRequest,
        at: &Situation<'_>,
    ) -> Result<(Compression, Arc<[String]>), ErrorCode> {
        if self.is_terminated {
            return Err(ErrorCode::InvalidRequest);
        }
        (self.is_terminated, self.must_resubscribe) = (request.terminating, false);
        if self.has_pushed && self.is_early(at.now_ms) && !request.terminating {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        (self.last_request_ms, self.has_pushed) = (Some(at.now_ms), true);
        let is_current = request.subscription_id == self.subscription_id;
        let codec = Compression::from_codec(request.compression_type.cast_unsigned());
        self.must_resubscribe = !is_current || codec.is_none();
        match codec {
            _ if !is_current => Err(ErrorCode::UnknownSubscriptionId),
            None => Err(ErrorCode::UnsupportedCompressionType),
            _ if request.metrics.len() > at.size_max => Err(ErrorCode::TelemetryTooLarge),
            Some(codec) => Ok((codec, self.prefixes.clone())),
        }
    }
}
