//! Tests the client metrics protocol (KIP-714) and the resulting scrape output, with a clock that the test advances.

use prometheus_client::collector::Collector;
use prometheus_client::registry::Registry;
use prost::Message;

use super::otlp::*;
use super::*;
use crate::types::ConfigResource;

const ID: Uuid = Uuid([7; 16]);

#[derive(Default)]
struct Bench {
    metrics: Arc<ClientMetrics>,
    image: MetadataImage,
    now_ms: TimestampMs,
}

#[derive(Debug)]
struct Scrape(Arc<ClientMetrics>, TimestampMs);

impl Collector for Scrape {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.0.encode_at(&mut encoder, self.1)
    }
}

fn client() -> Client {
    Client { principal: "User:a".to_owned(), id: Some("app".to_owned()), ..Client::default() }
}

impl Bench {
    /// Creates a fixture with one subscription: metrics with the prefix `a.`, pushed every second.
    fn new() -> Self {
        let mut bench = Self::default();
        bench.set("first", &[("metrics", "a."), ("interval.ms", "1000")]);
        bench
    }

    fn set(&mut self, name: &str, configs: &[(&str, &str)]) {
        let configs = configs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned()));
        self.image.configs.insert(ConfigResource::ClientMetrics(name.into()), configs.collect());
    }

    fn situation(&self) -> Situation<'_> {
        Situation { image: &self.image, now_ms: self.now_ms, size_max: 4096, series_max: 3 }
    }

    fn get(&self, id: Uuid) -> Result<GetTelemetrySubscriptionsResponse, ErrorCode> {
        self.metrics.subscribe(id, client(), &self.situation())
    }

    /// An empty push under the instance's current subscription.
    fn request(&self, id: Uuid) -> PushTelemetryRequest {
        let subscription_id = self.get(id).unwrap().subscription_id;
        PushTelemetryRequest { client_instance_id: id, subscription_id, ..Default::default() }
    }

    fn push(&self, request: &PushTelemetryRequest) -> Result<(), ErrorCode> {
        self.metrics.push(request, client(), &self.situation())
    }

    fn send(&mut self, request: &PushTelemetryRequest, metrics: Vec<Metric>) {
        self.now_ms += 1000;
        let resource = ResourceMetrics { resource: None, scopes: vec![ScopeMetrics { metrics }] };
        let payload = MetricsData { resources: vec![resource] }.encode_to_vec();
        let metrics = zstd::encode_all(&payload[..], 1).unwrap().into();
        self.push(&PushTelemetryRequest { metrics, compression_type: 4, ..request.clone() })
            .unwrap();
    }

    /// The samples of the metrics whose names start with `kontiki_client_` and `name`.
    fn scrape(&self, name: &str) -> Vec<String> {
        let (mut registry, mut text) = (Registry::default(), String::new());
        registry.register_collector(Box::new(Scrape(self.metrics.clone(), self.now_ms)));
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        let samples = text.lines().filter_map(|line| line.strip_prefix("kontiki_client_"));
        samples.filter_map(|line| line.strip_prefix(name)).map(str::to_owned).collect()
    }
}

fn points(value: i64, attributes: &[(&str, &str)]) -> Points {
    let attributes = attributes.iter().map(|&(key, text)| KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { scalar: Some(Scalar::Text(text.to_owned())) }),
    });
    let point = Point { value: Some(Number::Int(value)), attributes: attributes.collect() };
    Points { points: vec![point], ..Points::default() }
}

fn level(name: &str, attributes: &[(&str, &str)]) -> Metric {
    Metric { name: name.to_owned(), gauge: Some(points(5, attributes)), sum: None }
}

#[test]
fn a_client_gets_the_union_of_its_subscriptions_at_the_shortest_interval() {
    let mut bench = Bench::new();
    let mut terms_with = |name, configs: &[_]| {
        bench.set(name, configs);
        let response = bench.get(ID).unwrap();
        format!("{:?} {}", response.requested_metrics, response.push_interval_ms)
    };
    let foreign = [("metrics", "*"), ("interval.ms", "100"), ("match", "client_id=other")];
    assert_eq!(terms_with("foreign", &foreign), r#"["a."] 1000"#);
    assert_eq!(terms_with("more", &[("metrics", "b.,a.")]), r#"["a.", "b."] 1000"#);
    assert_eq!(terms_with("all", &[("metrics", "*"), ("interval.ms", "200")]), r#"["*"] 200"#);
}

#[test]
fn requests_before_the_interval_are_throttled_but_for_the_first_and_last_push() {
    let mut bench = Bench::new();
    let request = bench.request(ID);
    assert_eq!(bench.get(ID), Err(ErrorCode::ThrottlingQuotaExceeded));
    assert_eq!(bench.push(&request), Ok(()));
    bench.now_ms += 999;
    assert_eq!(bench.push(&request), Err(ErrorCode::ThrottlingQuotaExceeded));
    bench.now_ms += 1;
    assert_eq!(bench.push(&request), Ok(()));
    let last = PushTelemetryRequest { terminating: true, ..request.clone() };
    assert_eq!(bench.push(&last), Ok(()));
    assert_eq!(bench.push(&last), Err(ErrorCode::InvalidRequest));
    assert_eq!(Bench::new().push(&request), Ok(()), "another broker knows the subscription id");
}

#[test]
fn a_changed_subscription_makes_the_client_ask_again_at_once() {
    let mut bench = Bench::new();
    let request = bench.request(ID);
    bench.send(&request, vec![level("a.x", &[])]);
    bench.image = MetadataImage::default();
    assert_eq!(bench.push(&request), Err(ErrorCode::UnknownSubscriptionId));
    let response = bench.get(ID).unwrap();
    assert_eq!((response.requested_metrics.len(), response.push_interval_ms), (0, 300_000));
    assert!(bench.scrape("gauge").is_empty());
}

#[test]
fn bad_pushes_get_kafkas_errors() {
    let inflated = zstd::encode_all(&[0; 4097][..], 1).unwrap();
    for (compression_type, payload, expected) in [
        (9, vec![], ErrorCode::UnsupportedCompressionType),
        (0, vec![0; 4097], ErrorCode::TelemetryTooLarge),
        (0, vec![0x0a, 0x7f], ErrorCode::InvalidRecord),
        (1, vec![1, 2, 3], ErrorCode::InvalidRecord),
        (4, inflated, ErrorCode::InvalidRecord),
    ] {
        let bench = Bench::new();
        let request =
            PushTelemetryRequest { compression_type, metrics: payload.into(), ..bench.request(ID) };
        assert_eq!(bench.push(&request), Err(expected));
        assert_eq!(
            bench.scrape("telemetry_pushes_total"),
            [format!("{{error=\"{}\"}} 1", expected.name())]
        );
    }
    let bench = Bench::new();
    assert_eq!(bench.push(&PushTelemetryRequest::default()), Err(ErrorCode::InvalidRequest));
    let other = Client { principal: "User:b".to_owned(), ..client() };
    let pushed = bench.metrics.push(&bench.request(ID), other, &bench.situation());
    assert_eq!(pushed, Err(ErrorCode::InvalidRequest));
}

#[test]
fn values_are_shown_with_safe_labels_until_the_instance_expires() {
    let mut bench = Bench::new();
    let request = bench.request(ID);
    let sum = Some(Points { temporality: DELTA, is_monotonic: true, ..points(2, &[]) });
    let delta = Metric { name: "a.total".to_owned(), gauge: None, sum };
    let odd = level("a.\"x\"", &[("node-id", "1"), ("principal", "User:b"), ("__name__", "up")]);
    let mut empty = level("a.empty", &[]);
    empty.gauge.as_mut().unwrap().points[0].value = Some(Number::Double(f64::NAN));
    for _ in 0..2 {
        bench
            .send(&request, vec![empty.clone(), odd.clone(), delta.clone(), level("unasked", &[])]);
    }
    let own = format!(r#"client_id="app",client_instance_id="{ID}",principal="User:a""#);
    let labels =
        r#"attribute___name__="up",attribute_principal="User:b",name="a.\"x\"",node_id="1""#;
    assert_eq!(bench.scrape("gauge"), [format!("{{{labels},{own}}} 5.0")]);
    assert_eq!(bench.scrape("counter_total"), [format!("{{name=\"a.total\",{own}}} 4.0")]);
    assert_eq!(bench.scrape("telemetry_dropped_total"), [" 2"]);
    bench.now_ms += LIFETIME_MIN_MS - 1;
    assert_eq!(bench.scrape("gauge").len(), 1);
    bench.now_ms += 1;
    assert!(bench.scrape("gauge").is_empty());
    assert_eq!(bench.scrape("telemetry_instances"), [" 0"]);
}

#[test]
fn series_and_instances_are_bounded() {
    let mut bench = Bench::new();
    let (one, other) = (bench.request(ID), bench.request(Uuid([8; 16])));
    bench.send(
        &one,
        vec![level("a.y", &[]), level("a.z", &[]), level("a.long", &[("k", &"v".repeat(1024))])],
    );
    bench.send(&other, vec![level("a.y", &[]), level("a.z", &[])]);
    bench.send(&one, vec![level("a.x", &[]), level("a.y", &[]), level("a.z", &[])]);
    let shown = bench.scrape("gauge");
    assert!(shown.len() == 3 && !shown.concat().contains("a.x"), "{shown:?}");
    assert_eq!(bench.scrape("telemetry_dropped_total"), [" 3"]);

    bench.now_ms += 1;
    for number in 0..INSTANCES_MAX {
        bench.get(Uuid((number as u128 + 2).to_be_bytes())).unwrap();
    }
    assert_eq!(bench.scrape("telemetry_instances"), [format!(" {INSTANCES_MAX}")]);
    assert_eq!(bench.metrics.state.lock().series_count, 0);
}
