//! Tests that a deleted topic holds nothing up: no transaction, no quota and no move.

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{
    AddPartitionsToTxnRequest, EndTxnRequest, FindCoordinatorRequest, InitProducerIdRequest,
    NamedPartitions, ProducePartition, ProduceRequest, ProduceTopic, Records,
};
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::NodeId;
use kontiki_protocol::types::time::wall_ms;

use crate::harness::Cluster;
use crate::harness::kafka::call;
use crate::link::site::{Broker, Server, becomes};

#[tokio::test(flavor = "multi_thread")]
async fn transactions_end_while_a_deleted_topic_is_offline_and_an_undelete_has_their_outcomes() {
    let mut cluster = Cluster::start().await;
    let broker = Broker::of(&cluster, 1);
    broker.ok("topic create live --assign 0=1,2");
    broker.ok("topic create scratch --assign 0=3");
    let mut committing = broker.begin("committing", "scratch", "a").await;
    let mut aborting = broker.begin("aborting", "scratch", "x").await;
    broker.ok("topic delete --yes scratch");
    cluster.stop(3).await;
    committing.commit().await.unwrap();
    aborting.abort().await.unwrap();
    for producer in [&mut committing, &mut aborting] {
        producer.send("live", 0, &[(None, Some(b"l"))]).await.unwrap();
        producer.commit().await.unwrap();
    }
    broker.ok("topic undelete scratch");
    cluster.restart(3).await;
    // Each next transaction has the other outcome.
    committing.send("scratch", 0, &[(None, Some(b"y"))]).await.unwrap();
    committing.abort().await.unwrap();
    aborting.send("scratch", 0, &[(None, Some(b"b"))]).await.unwrap();
    aborting.commit().await.unwrap();
    let values = async || {
        let records = broker.read("scratch").await.records;
        records.split(' ').filter_map(|it| Some(it.split_once(':')?.1)).collect::<String>()
    };
    becomes("the committed records", "ab", values).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_ends_in_a_topic_that_has_had_many_successors() {
    let server = Server::start().await;
    let id = server.ok("topic create t")["topic_id"].as_str().unwrap().to_owned();
    let (mut producer, admin) = (server.begin("p", "t", "a").await, server.client().await.admin());
    for _ in 0..105 {
        admin.delete_topic("t").await.unwrap();
        server.ok("topic create t");
    }
    producer.commit().await.unwrap();
    server.ok(&format!("topic undelete --id {id} --as first"));
    becomes("the committed records", "0:a", async || server.read("first").await.records).await;
    server.finish();
}

/// A producer of the older protocol adds a name only once.
#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_follows_its_name_to_a_successor_and_spares_other_namesakes() {
    let mut server = Server::start().await;
    let create =
        |server: &Server| server.ok("topic create t")["topic_id"].as_str().unwrap().to_owned();
    let earlier = create(&server);
    server.ok("topic delete --yes t");
    let first = create(&server);
    let find = FindCoordinatorRequest { key: "p".into(), key_type: 1, ..Default::default() };
    becomes("the coordinator", 0, async || call(&server.address, 2, &find).error_code).await;
    let init = InitProducerIdRequest {
        transactional_id: Some("p".into()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    becomes("a producer id", 0, async || call(&server.address, 1, &init).error_code).await;
    let given = call(&server.address, 1, &init);
    let (producer_id, producer_epoch) = (given.producer_id, given.producer_epoch);
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: "p".into(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: producer_epoch,
        v3_and_below_topics: vec![NamedPartitions { name: "t".into(), partitions: vec![0] }],
        ..Default::default()
    };
    call(&server.address, 3, &add);
    let write = async |value: &str| {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.set_producer(producer_id, producer_epoch, 0);
        batch.set_transactional(false);
        batch.push(wall_ms(), None, Some(value.as_bytes()), &[]);
        let partition_data = vec![ProducePartition {
            index: 0,
            records: Records::Bytes(batch.build().as_slice().into()),
        }];
        let topic_data =
            vec![ProduceTopic { name: "t".into(), partition_data, ..Default::default() }];
        let request = ProduceRequest {
            transactional_id: Some("p".into()),
            acks: -1,
            timeout_ms: 60_000,
            topic_data,
        };
        let code = async || {
            call(&server.address, 9, &request).responses[0].partition_responses[0].error_code
        };
        becomes("the write", 0, code).await;
    };
    write("a").await;
    server.ok("topic delete --yes t");
    create(&server);
    write("b").await;
    server.crash().await;
    let end = EndTxnRequest {
        transactional_id: "p".into(),
        producer_id,
        producer_epoch,
        committed: true,
    };
    becomes("the commit", 0, async || call(&server.address, 3, &end).error_code).await;
    becomes("the successor's records", "0:b", async || server.read("t").await.records).await;
    server.ok(&format!("topic undelete --id {first} --as first"));
    becomes("the first topic's records", "0:a", async || server.read("first").await.records).await;
    server.ok(&format!("topic undelete --id {earlier} --as earlier"));
    let end_offset = async || {
        let answer = server.fetch("earlier", Default::default());
        (answer.error_code, answer.high_watermark)
    };
    becomes("the end of a topic without a marker", (0, 0), end_offset).await;
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_producers_of_a_deleted_topic_leave_their_quota() {
    let mut server = Server::prepare(&[("max.broker.producer.ids", "5")]);
    server.launch().await;
    server.ok("topic create live");
    server.ok("topic create scratch");
    let write = |topic, producer_id| {
        let mut batch = BatchBuilder::new(Compression::None);
        batch.set_producer(producer_id, 0, 0);
        batch.push(wall_ms(), None, Some(b"a"), &[]);
        server.produce(topic, &batch.build()).map_err(|it| it.0)
    };
    for producer_id in 0..5 {
        assert_eq!(write("scratch", producer_id), Ok(producer_id));
    }
    assert_eq!(write("live", 9), Err(ErrorCode::PolicyViolation));
    server.ok("topic delete --yes scratch");
    becomes("the first write of a new producer", Ok(0), async || write("live", 9)).await;
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_offsets_of_a_deleted_topic_leave_their_quota() {
    let mut server = Server::prepare(&[("max.broker.group.offsets", "3")]);
    server.launch().await;
    server.ok("topic create live");
    server.ok("topic create scratch --partitions 3");
    server.ok("group reset-offsets g --topic scratch --to latest");
    let commits = async || {
        server
            .command("group reset-offsets g --topic live --to latest")
            .output()
            .unwrap()
            .status
            .success()
    };
    assert!(!commits().await);
    server.ok("topic delete --yes scratch");
    becomes("a first commit", true, commits).await;
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancel_and_a_deletion_end_a_move_with_the_replicas_in_their_old_order() {
    let mut cluster = Cluster::start().await;
    let broker = Broker::of(&cluster, 1);
    for topic in ["cancelled", "deleted"] {
        broker.ok(&format!("topic create {topic} --assign 0=1,2"));
    }
    // A move to this broker cannot end.
    cluster.stop(3).await;
    let admin = broker.client().await.admin();
    let reassign = async |topic: &str, replicas: Option<&[i32]>| {
        let replicas = replicas.map(|it| it.iter().copied().map(NodeId).collect());
        admin.reassign(topic, vec![(0, replicas)]).await.unwrap();
    };
    for topic in ["cancelled", "deleted"] {
        reassign(topic, Some(&[3, 2])).await;
    }
    reassign("cancelled", None).await;
    broker.ok("topic delete --yes deleted");
    broker.ok("topic undelete deleted");
    for topic in ["cancelled", "deleted"] {
        let described = broker.client().await.admin().describe_topic(topic).await.unwrap();
        assert_eq!(described.partitions[0].replicas, [1, 2].map(NodeId), "{topic}");
    }
    cluster.finish();
}
