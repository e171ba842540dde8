//! Tests of client quotas over sockets, with a clock that advances only when a test moves it.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{ClientServer, Metrics, ServerConfig, SharedMemory};
use crate::broker::testing::{Nodes, batch};
use crate::metadata::Durability;
use crate::metadata::security::QuotaKey::{self, *};
use crate::net::{Acceptor, Limits, Peers};
use crate::protocol::kafka::*;
use crate::protocol::native::{self, Kind};
use crate::security::quota::ClientQuotas;
use crate::security::quota::testing::ManualClock;
use crate::service::{BrokerService, Policy};
use crate::types::{HostPort, LeaderEpoch, NodeId, TopicId};

const DEADLINE: Duration = Duration::from_secs(120);

/// One broker with topic `t`, and quotas for one entity.
struct Fixture {
    _nodes: Nodes,
    topic_id: TopicId,
    quotas: Arc<ClientQuotas>,
    clock: Arc<ManualClock>,
    address: HostPort,
    _stop: watch::Sender<bool>,
}

impl Fixture {
    async fn start(entity: &str, values: &[(QuotaKey, f64)]) -> Self {
        let nodes = Nodes::start(1, Durability::PageCache).await;
        let topic_id = nodes.create_topic(NodeId(1), "t", 1, 1).await;
        let (quotas, clock) = ClientQuotas::with_manual_clock(Default::default());
        quotas.set(entity, values);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address: HostPort = listener.local_addr().unwrap().to_string().parse().unwrap();
        let config = ServerConfig {
            admin: address.clone(),
            request_size_max: 1 << 20,
            // Room for one of the larger requests.
            memory: SharedMemory::new(128 << 10),
            reply_memory: SharedMemory::new(1 << 20),
            connections_max: 100,
            idle_max: DEADLINE,
            fetch_size_max: 1 << 20,
            fetch_sessions_max: 10,
            nearest_replicas: false,
            auto_create_topics: true,
            metrics: Metrics::default(),
        };
        let (_stop, stopped) = watch::channel(false);
        let server = ClientServer::new(config, stopped);
        let policy = Policy { quotas: quotas.clone(), ..Policy::default() };
        server.open(BrokerService::new(nodes.broker(NodeId(1)).clone(), policy));
        tokio::spawn(server.serve(Acceptor::new("PLAINTEXT", listener), None));
        Self { _nodes: nodes, topic_id, quotas, clock, address, _stop }
    }

    async fn connect(&self, client_id: &'static str) -> Client {
        Client { stream: TcpStream::connect(self.address.to_string()).await.unwrap(), client_id }
    }

    async fn until_waiting(&self, sleepers: usize) {
        until(async || self.clock.sleepers() == sleepers).await;
    }

    async fn end_offset(&self) -> i64 {
        let response = self.connect("free").await.call(11, &fetch(0, 0, -1)).await;
        response.responses[0].partitions[0].high_watermark
    }
}

async fn until(condition: impl AsyncFn() -> bool) {
    let met = async {
        while !condition().await {
            sleep(Duration::from_millis(2)).await;
        }
    };
    timeout(DEADLINE, met).await.unwrap();
}

struct Client {
    stream: TcpStream,
    client_id: &'static str,
}

impl Client {
    async fn send<Q: Request>(&mut self, version: i16, request: &Q) {
        let request =
            encode_request(version, 1, Some(self.client_id.into()), request).unwrap().bytes;
        let size = u32::try_from(request.len()).unwrap().to_be_bytes();
        self.stream.write_all(&[&size, &request[..]].concat()).await.unwrap();
    }

    async fn receive<Q: Request>(&mut self, version: i16) -> Q::Response {
        let size = timeout(DEADLINE, self.stream.read_u32()).await.unwrap().unwrap();
        let mut response = BytesMut::zeroed(size as usize);
        self.stream.read_exact(&mut response).await.unwrap();
        decode_response::<Q>(version, response).unwrap().1
    }

    async fn call<Q: Request>(&mut self, version: i16, request: &Q) -> Q::Response {
        self.send(version, request).await;
        self.receive::<Q>(version).await
    }
}

fn produce(acks: i16, size: usize) -> ProduceRequest {
    let partition =
        ProducePartition { index: 0, records: Records::Bytes(batch(&"x".repeat(size))) };
    let topic =
        ProduceTopic { name: "t".into(), partition_data: vec![partition], ..Default::default() };
    ProduceRequest { acks, timeout_ms: 60_000, topic_data: vec![topic], ..Default::default() }
}

fn fetch(fetch_offset: i64, session_id: i32, session_epoch: i32) -> FetchRequest {
    let partition =
        FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() };
    let topic = FetchTopic { topic: "t".into(), partitions: vec![partition], ..Default::default() };
    FetchRequest { session_id, session_epoch, topics: vec![topic], ..Default::default() }
}

fn fetched_kilobytes(response: &FetchResponse) -> usize {
    assert_eq!(response.error_code, 0);
    match response.responses.first().map(|topic| &topic.partitions[0].records) {
        Some(Records::Bytes(bytes)) => bytes.len() / 1000,
        _ => 0,
    }
}

fn create(topics: &[(&'static str, i32)]) -> CreateTopicsRequest {
    let topics = topics.iter().map(|&(name, num_partitions)| CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor: 1,
        ..Default::default()
    });
    CreateTopicsRequest { topics: topics.collect(), timeout_ms: 120_000, validate_only: false }
}

fn created(response: CreateTopicsResponse) -> (Vec<i16>, i32) {
    (response.topics.iter().map(|it| it.error_code).collect(), response.throttle_time_ms)
}

#[tokio::test]
async fn a_producer_over_its_quota_is_answered_then_muted_until_the_quota_is_lifted() {
    let fixture = Fixture::start("client-id=app", &[(ProducerByteRate, 10_000.0)]).await;
    let (mut first, mut second) = (fixture.connect("app").await, fixture.connect("app").await);
    let throttle_ms = first.call(9, &produce(1, 30_000)).await.throttle_time_ms;
    assert!((2750..2800).contains(&throttle_ms), "{throttle_ms}");
    first.send(0, &ApiVersionsRequest::default()).await;
    second.send(9, &produce(1, 30_000)).await;
    fixture.until_waiting(2).await;
    // The held request has left the shared memory to others.
    let free = fixture.connect("free").await.call(9, &produce(1, 30_000)).await;
    assert_eq!((free.throttle_time_ms, fixture.end_offset().await), (0, 2));
    fixture.quotas.set("client-id=app", &[]);
    assert_eq!(first.receive::<ApiVersionsRequest>(0).await.error_code, 0);
    assert_eq!(second.receive::<ProduceRequest>(9).await.throttle_time_ms, 0);
    assert_eq!(fixture.end_offset().await, 3);
}

#[tokio::test]
async fn pipelined_requests_are_paced_and_survive_the_end_of_their_connection() {
    for acks in [0, 1] {
        let fixture = Fixture::start("client-id=app", &[(ProducerByteRate, 1000.0)]).await;
        let mut client = fixture.connect("app").await;
        for _ in 0..4 {
            client.send(9, &produce(acks, 2000)).await;
        }
        client.stream.shutdown().await.unwrap();
        for appended in 1..4 {
            until(async || fixture.end_offset().await >= appended).await;
            fixture.until_waiting(1).await;
            assert_eq!(fixture.end_offset().await, appended);
            fixture.clock.advance_ms(2200);
        }
        until(async || fixture.end_offset().await == 4).await;
    }
}

#[tokio::test]
async fn a_throttled_fetch_has_no_records_and_its_session_delivers_them_later() {
    let fixture = Fixture::start("client-id=app", &[(ConsumerByteRate, 1000.0)]).await;
    let (mut first, mut second) = (fixture.connect("app").await, fixture.connect("app").await);
    for _ in 0..3 {
        first.call(9, &produce(1, 5000)).await;
    }
    let served = first.call(11, &fetch(0, 0, -1)).await;
    assert_eq!((fetched_kilobytes(&served), served.throttle_time_ms / 100), (5, 48));
    second.send(11, &fetch(1, 0, 0)).await;
    fixture.until_waiting(2).await;
    fixture.clock.advance_ms(2000);
    let empty = second.receive::<FetchRequest>(11).await;
    assert_eq!((fetched_kilobytes(&empty), empty.throttle_time_ms / 100), (0, 28));
    fixture.clock.advance_ms(2900);
    let unchanged = FetchRequest { topics: Vec::new(), ..fetch(1, empty.session_id, 1) };
    assert_eq!(fetched_kilobytes(&second.call(11, &unchanged).await), 5);
}

#[tokio::test]
async fn native_calls_use_the_same_byte_quotas() {
    let quotas = [(ProducerByteRate, 1000.0), (ConsumerByteRate, 1000.0)];
    let fixture = Fixture::start("client-id=kontiki", &quotas).await;
    let (peers, topic_id) = (Peers::of_client(Limits::DEFAULT), fixture.topic_id);
    fixture.connect("kontiki").await.call(9, &produce(1, 5000)).await;
    let payload = batch("x").freeze();
    let size = payload.len().try_into().unwrap();
    let entries = vec![native::ProduceEntry { topic_id, partition: 0, size }];
    let request = native::ProduceRequest { acks: 1, timeout_ms: 60_000, entries };
    let _reply =
        peers.send(&fixture.address, Kind::ClientProduce, &request, payload).await.unwrap();
    fixture.until_waiting(1).await;
    assert_eq!(fixture.end_offset().await, 1);
    fixture.clock.advance_ms(5000);
    until(async || fixture.end_offset().await == 2).await;

    let (leader_epoch, last_fetched_epoch, bytes_max) =
        (LeaderEpoch::NONE, LeaderEpoch::NONE, 1 << 20);
    let entries = vec![native::FetchEntry {
        topic_id,
        partition: 0,
        leader_epoch,
        last_fetched_epoch,
        fetch_offset: 0,
        bytes_max,
    }];
    let request = native::FetchRequest {
        wait_ms: 0,
        bytes_min: 1,
        bytes_max,
        committed_only: false,
        entries,
    };
    let fetched = async || {
        let call =
            peers.call(&fixture.address, Kind::ClientFetch, &request, Bytes::new(), DEADLINE);
        let (_, payload): (native::FetchReply, _) = call.await.unwrap();
        payload.len()
    };
    assert_eq!(fetched().await / 1000, 5);
    let time_passes = async {
        fixture.until_waiting(2).await;
        fixture.clock.advance_ms(2000);
    };
    assert_eq!(tokio::join!(fetched(), time_passes).0, 0);
}

#[tokio::test]
async fn mutations_over_the_quota_are_refused_in_strict_versions_and_delayed_in_older_ones() {
    let fixture = Fixture::start("user", &[(ControllerMutationRate, 1.0)]).await;
    let connect = || fixture.connect("app");
    let dry_run = CreateTopicsRequest { validate_only: true, ..create(&[("a", 50)]) };
    assert_eq!(created(connect().await.call(6, &dry_run).await), (vec![0], 0));
    let request = create(&[("t", 50), ("a", 13), ("b", 1), ("c", 0)]);
    assert_eq!(created(connect().await.call(6, &request).await), (vec![36, 0, 89, 37], 2000));
    let delete = DeleteTopicsRequest {
        topic_names: vec!["a".into()],
        timeout_ms: 120_000,
        ..Default::default()
    };
    assert_eq!(connect().await.call(5, &delete).await.responses[0].error_code, 89);
    let topics = vec![CreatePartitionsTopic { name: "a".into(), count: 15, assignments: None }];
    let grow = CreatePartitionsRequest { topics, timeout_ms: 120_000, validate_only: false };
    assert_eq!(connect().await.call(3, &grow).await.results[0].error_code, 89);

    let mut old = connect().await;
    old.send(5, &create(&[("b", 2), ("c", 1)])).await;
    fixture.until_waiting(1).await;
    fixture.clock.advance_ms(2000);
    assert_eq!(created(old.receive::<CreateTopicsRequest>(5).await), (vec![0, 0], 3000));
    fixture.clock.advance_ms(3000);
    assert_eq!(old.call(2, &grow).await.throttle_time_ms, 2000);
    fixture.clock.advance_ms(2000);
    assert_eq!(old.call(4, &delete).await.throttle_time_ms, 15_000);
}

#[tokio::test]
async fn an_address_over_its_connection_rate_is_delayed_and_then_closed() {
    let fixture = Fixture::start("ip=127.0.0.1", &[(ConnectionCreationRate, 1.0)]).await;
    fixture.end_offset().await;
    let mut delayed = fixture.connect("app").await;
    fixture.until_waiting(1).await;
    let mut refused = fixture.connect("app").await;
    fixture.until_waiting(2).await;
    fixture.clock.advance_ms(1000);
    assert_eq!(delayed.call(0, &ApiVersionsRequest::default()).await.error_code, 0);
    assert_eq!(refused.stream.read(&mut [0]).await.unwrap(), 0);
}
