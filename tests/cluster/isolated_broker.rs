//! Tests that a broker without a controller serves what it can, and disconnects clients that need another
//! broker.

use std::io::{Read, Write};
use std::time::Duration;

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{
    AddOffsetsToTxnRequest, FetchPartition, FetchPartitionResponse, FetchRequest, FetchTopic,
    FindCoordinatorRequest, MetadataRequest,
};
use kontiki_protocol::types::time;

use super::harness::kafka::{Connection, api_versions, frame};
use super::harness::{Cluster, eventually};
use super::workload::TOPIC;

fn all_topics() -> MetadataRequest {
    MetadataRequest { topics: None, ..Default::default() }
}

fn look_up_and_fetch(connection: &mut Connection) -> FetchPartitionResponse {
    let topic_id = connection.call(12, &all_topics()).topics[0].topic_id;
    let partitions = vec![FetchPartition::default()];
    let topics = vec![FetchTopic { topic_id, partitions, ..Default::default() }];
    let request = FetchRequest { topics, ..Default::default() };
    connection.call(16, &request).responses.remove(0).partitions.remove(0)
}

fn try_look_up(connection: &mut Connection) -> std::io::Result<()> {
    connection.stream.write_all(&frame(12, 0, &all_topics()))?;
    let mut size = [0; 4];
    connection.stream.read_exact(&mut size)?;
    connection.stream.read_exact(&mut vec![0; u32::from_be_bytes(size) as usize])
}

#[tokio::test(flavor = "multi_thread")]
async fn it_hints_at_no_leader_and_disconnects_only_clients_that_poll() {
    let mut cluster = Cluster::start().await;
    cluster.create_topic(TOPIC, 1).await;
    let leader = cluster.leader(TOPIC, 0).await;
    let address = format!("127.0.0.1:{}", cluster.client_port(leader));
    let (mut fetching, mut polling) = (Connection::to(&address), Connection::to(&address));
    let start = time::now();
    eventually("a healthy broker has been polled for a while", || {
        try_look_up(&mut polling).expect("the connection stays");
        let is_done = start.elapsed() > Duration::from_millis(500);
        async move { is_done.then_some(()).ok_or("not yet".to_owned()) }
    })
    .await;

    for other in cluster.ids().into_iter().filter(|id| *id != leader) {
        cluster.pause(other);
    }
    let refusal = eventually("the leader refuses fetches", || {
        let row = look_up_and_fetch(&mut fetching);
        let is_refused = row.error_code == ErrorCode::NotLeaderOrFollower.code();
        async move { is_refused.then_some(row).ok_or("it serves".to_owned()) }
    })
    .await;
    assert_eq!(refusal.current_leader.leader_id, -1);

    eventually("the polling client is disconnected", || {
        let result = try_look_up(&mut polling);
        look_up_and_fetch(&mut fetching);
        async move { result.err().ok_or("it is answered".to_owned()) }
    })
    .await;
    try_look_up(&mut Connection::to(&address)).expect("a new connection is answered");
    cluster.finish();
}

/// The broker must disconnect, because librdkafka looks for a coordinator again only after one of its
/// connections has closed.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_finds_no_group_coordinator_three_times_is_disconnected() {
    let mut cluster = Cluster::start_with(&[("offsets.topic.replication.factor", "1")]).await;
    let request = FindCoordinatorRequest { key: "g".into(), ..Default::default() };
    let ports = [1, 2, 3].map(|id| (id, cluster.client_port(id)));
    let connect = |but: i32| {
        let (_, port) = ports.iter().find(|(id, _)| *id != but).expect("another broker");
        Connection::to(&format!("127.0.0.1:{port}"))
    };
    let answers = async |but: i32, code: i16| {
        eventually("the look-up has this outcome", || async {
            let found = connect(but).call(2, &request);
            if found.error_code == code { Ok(found.node_id) } else { Err(format!("{found:?}")) }
        })
        .await
    };
    let (coordinator, unavailable) =
        (answers(0, 0).await, ErrorCode::CoordinatorNotAvailable.code());
    cluster.stop(coordinator).await;
    answers(coordinator, unavailable).await;
    let mut kafka = connect(coordinator);
    for _ in 0..3 {
        assert_eq!(kafka.call(2, &request).error_code, unavailable);
    }
    assert!(try_look_up(&mut kafka).is_err(), "the connection is still open");
    cluster.finish();
}

/// The broker must disconnect, because librdkafka may be waiting for a cached group coordinator that is gone.
#[tokio::test(flavor = "multi_thread")]
async fn a_librdkafka_producer_that_stops_after_adding_offsets_is_disconnected() {
    let cluster = Cluster::start().await;
    let address = format!("127.0.0.1:{}", cluster.client_port(1));
    let request = AddOffsetsToTxnRequest {
        transactional_id: "x".into(),
        group_id: "g".into(),
        ..Default::default()
    };
    let [mut java, mut busy, mut stuck] = [3, 0, 0].map(|version| {
        let mut kafka = Connection::to(&address);
        kafka.call(version, &request);
        kafka
    });
    busy.call(3, &api_versions());
    try_look_up(&mut stuck).expect("it is answered");
    assert_eq!(stuck.stream.read(&mut [0]).expect("the connection is closed"), 0);
    try_look_up(&mut java).expect("the connection stays");
    try_look_up(&mut busy).expect("the connection stays");
    cluster.finish();
}
