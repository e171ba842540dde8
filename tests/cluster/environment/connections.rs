//! Tests ports with very many connections, and clients that close their sending side before they
//! read.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use kontiki_net::{Limits, Peers};
use kontiki_protocol::protocol::kafka::{CreatableTopic, CreateTopicsRequest};
use kontiki_protocol::protocol::native::{
    Frame, Kind, ProduceEntry, ProduceReply, ProduceRequest, Purpose,
};
use rustix::process::Signal;

use super::server::{ADMIN, CLIENTS, PEERS, Server};
use super::wire::batch;

fn crowd(address: &str, count: usize, first_bytes: &str) -> Vec<TcpStream> {
    let connect = |_| {
        let mut stream = TcpStream::connect(address).expect("it listens");
        stream.write_all(first_bytes.as_bytes()).expect("sent");
        stream
    };
    (0..count).map(connect).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_admin_connections_make_room_for_probes() {
    let server = Server::start("", "broker.session.timeout.ms=60000").await;
    for sent in [
        "",
        "GET /rea",
        "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n",
        "POST /v1/topics HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 9\r\n\r\n{",
    ] {
        let _idle = crowd(&server.address(ADMIN), 300, sent);
        assert_eq!(server.get("/readyz").err(), None, "after {sent:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn crowds_on_all_ports_leave_descriptors_for_storage_and_the_quorum() {
    let mut server = Server::start("ulimit -n 256", "broker.session.timeout.ms=60000").await;
    let mut kafka = server.kafka();
    let _crowds = [CLIENTS, PEERS, ADMIN].map(|port| crowd(&server.address(port), 130, ""));
    server.logs("refused a client's connection").await;
    assert_eq!(kafka.call(5, &creation("t", 10)).topics[0].error_code, 0);
    for partition in 0..10 {
        assert_eq!(kafka.produce("t", partition, &batch(None)).offset(), Ok(0));
    }
    assert_eq!(server.get("/readyz").err(), None);
    let mut joining =
        Server::new(&format!("node.id=2 controller.quorum.voters=1@{}", server.address(PEERS)));
    joining.launch("");
    joining.ready().await;
    server.stop(Signal::TERM).await;
    assert!(!server.log().contains("Too many open files"));
}

fn creation(name: &'static str, num_partitions: i32) -> CreateTopicsRequest {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor: 1,
        ..Default::default()
    };
    CreateTopicsRequest { topics: vec![topic], ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_half_closed_kafka_connection_gets_every_response() {
    let server = Server::start("", "").await;
    // A request that is served alone, with others queued behind it.
    let mut kafka = server.kafka();
    kafka.send(5, &creation("t", 1));
    kafka.produce("t", 0, &batch(None)).stream.shutdown(Shutdown::Write).expect("connected");
    assert_eq!(kafka.receive::<CreateTopicsRequest>(5).topics[0].error_code, 0);
    assert_eq!(kafka.offset(), Ok(0));

    let mut kafka = server.kafka();
    for _ in 1..=1000 {
        kafka.produce("t", 0, &batch(None));
    }
    kafka.stream.shutdown(Shutdown::Write).expect("connected");
    for offset in 1..=1000 {
        assert_eq!(kafka.offset(), Ok(offset));
    }
    assert_eq!(kafka.stream.read(&mut [0]).expect("an orderly close"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_half_closed_native_connection_gets_every_reply() {
    let server = Server::start("", "").await;
    server.create_topic("t", 1).await;
    let topic_id = server.client().await.topic("t").await.expect("it exists").topic_id;
    let address = server.address(CLIENTS).parse().expect("an address");
    let opened = Peers::of_client(Limits::DEFAULT).open_stream(&address, Purpose::Client).await;
    let (mut reader, mut writer, _) = opened.expect("connected");
    for id in 0..1000 {
        let batch = batch(None);
        let size = batch.len().try_into().expect("small");
        let entries = vec![ProduceEntry { topic_id, partition: 0, size }];
        let request = ProduceRequest { acks: -1, timeout_ms: 120_000, entries };
        let frame =
            Frame { payload: batch.into(), ..Frame::new(Kind::ClientProduce, id, &request) };
        writer.write_frame(&frame).await.expect("sent");
    }
    drop(writer);
    let mut offsets = Vec::new();
    while let Some(frame) = reader.read_frame().await.expect("an orderly close") {
        let reply: ProduceReply = frame.body().expect("well-formed");
        offsets.push(reply.results[0].as_ref().expect("written").base_offset);
    }
    offsets.sort_unstable();
    assert_eq!(offsets, Vec::from_iter(0..1000));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_half_closed_http_connection_gets_its_response() {
    let server = Server::start("", "").await;
    let request = "POST /v1/topics HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n\
                   Content-Length: 12\r\n\r\n{\"name\":\"t\"}";
    let mut stream = crowd(&server.address(ADMIN), 1, request).remove(0);
    stream.shutdown(Shutdown::Write).expect("connected");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("an orderly close");
    assert!(response.starts_with("HTTP/1.1 201"), "{response}");
}
