//! Records, offsets and transactions across a deletion, and what clients see meanwhile.

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::types::TopicId;

use super::log_directories;
use crate::harness::Cluster;
use crate::harness::kafka::call;
use crate::link::site::{Broker, Server, becomes, log};

fn delete_as_kafka_does(broker: &Broker, name: &'static str) -> TopicId {
    let request = DeleteTopicsRequest {
        topics: vec![DeleteTopicState { name: Some(name.into()), ..Default::default() }],
        timeout_ms: 200_000,
        ..Default::default()
    };
    let row = call(&broker.address, 6, &request).responses.remove(0);
    assert_eq!(row.error_code, 0);
    row.topic_id
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_whose_name_was_used_again_returns_on_a_broker_that_missed_it_all() {
    let mut cluster = Cluster::start().await;
    let broker = Broker::of(&cluster, 1);
    broker.ok("topic create t --assign 0=3,1,2 -c retention.ms=30d");
    broker.write("t", "a b c").await;
    broker.commit("g", "t", 2).await;
    broker.ok("topic trim t --to 1");
    cluster.kill(3);
    cluster.other_leader("t", 0, &[3]).await;
    let id = delete_as_kafka_does(&broker, "t");
    broker.ok("topic create t --assign 0=1,2,3");
    assert_eq!((broker.read("t").await, broker.committed("g", "t").await), (log(0..0, ""), None));
    broker.write("t", "x").await;
    broker.commit("g", "t", 1).await;
    broker.ok(&format!("topic undelete --id {id} --as u"));
    cluster.restart(3).await;
    cluster.in_sync().await;

    broker.ok("topic delete --yes u");
    broker.ok("topic undelete u --as t --replace --yes");
    broker.ok("topic undelete t --as v");
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    cluster.ids().into_iter().for_each(|id| cluster.launch(id));
    cluster.ready().await;
    cluster.in_sync().await;
    broker.write("t", "d").await;
    assert_eq!(broker.read("t").await, log(1..4, "1:b 2:c 3:d"));
    assert_eq!(broker.read("v").await, log(0..1, "0:x"));
    assert_eq!(
        [broker.committed("g", "t").await, broker.committed("g", "v").await],
        [Some(2), Some(1)]
    );
    assert_eq!(broker.config("t", "retention.ms").await, "2592000000");
    for topic in ["t", "v"] {
        broker.ok(&format!("partition compare {topic}"));
    }
    assert_eq!(log_directories(cluster.directory()), ["t-0", "t-0", "t-0", "v-0", "v-0", "v-0"]);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_that_span_a_deletion_end_in_the_deleted_topic_too() {
    let mut server = Server::start().await;
    server.ok("topic create t --partitions 1");
    let mut committed = server.begin("one", "t", "committed").await;
    let mut aborted = server.begin("two", "t", "aborted").await;
    let mut late = server.begin("three", "t", "late").await;
    server.ok("topic delete --yes t");
    server.ok("topic create t --partitions 1");
    committed.commit().await.unwrap();
    server.crash().await;
    aborted.abort().await.unwrap();
    server.ok("topic undelete t --as u");
    let status = server.ok("cluster status").to_string();
    assert!(!status.contains("hanging"), "{status}");
    late.commit().await.unwrap();
    becomes("the records", "0:committed 2:late", async || server.read("u").await.records).await;
    assert_eq!(server.read("t").await.records, "");
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_and_views_see_nothing_of_a_deleted_topic() {
    let server = Server::start().await;
    server.ok("topic create gone --partitions 1");
    server.write("gone", "a").await;
    server.commit("g", "gone", 1).await;
    let id = delete_as_kafka_does(&server, "gone");
    let (address, hidden) = (&server.address, format!("~{id}"));
    becomes("the directories", [format!("{hidden}-0")], async || {
        log_directories(&server.directory)
    })
    .await;

    let partitions = vec![FetchPartition { partition_max_bytes: 1000, ..Default::default() }];
    let topics = vec![FetchTopic { topic_id: id, partitions, ..Default::default() }];
    let fetched = call(address, 13, &FetchRequest { topics, ..Default::default() });
    assert_eq!(fetched.responses[0].partitions[0].error_code, ErrorCode::UnknownTopicId.code());
    let by_name = server.fetch(&hidden, FetchPartition::default());
    assert_eq!(by_name.error_code, ErrorCode::UnknownTopicOrPartition.code());
    let all_offsets = OffsetFetchGroup { group_id: "g".into(), topics: None, ..Default::default() };
    let mut seen = format!(
        "{:?} {:?} {:?} {:?}",
        call(address, 12, &MetadataRequest { topics: None, ..Default::default() }),
        call(address, 4, &DescribeLogDirsRequest { topics: None }),
        call(
            address,
            0,
            &DescribeTopicPartitionsRequest { response_partition_limit: 999, ..Default::default() }
        ),
        call(address, 8, &OffsetFetchRequest { groups: vec![all_offsets], ..Default::default() }),
    );
    for line in ["topic list", "group describe g", "broker log-dirs 1", "cluster status", "export"]
    {
        seen += &server.text(line);
    }
    for path in ["/metrics", "/v1/topics", "/v1/groups/g", "/v1/cluster", "/v1/brokers/1"] {
        let answer = crate::harness::request(server.admin_port, "GET", path, None).unwrap();
        seen += &format!("{answer:?}");
    }
    assert!(!seen.contains(&id.to_string()), "{seen}");
    for line in [
        format!("topic describe {hidden}"),
        format!("topic config --yes {hidden} --set retention.ms=1"),
    ] {
        server.run(&line, 1);
    }
    assert!(server.ok("topic list --deleted")[0]["size_bytes"].as_u64() > Some(0));
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_mirror_returns_as_an_ordinary_topic_and_a_link_follows_an_undeleted_source() {
    let (source, target) = Server::pair(&[]).await;
    for topic in ["kept", "left"] {
        source.ok(&format!("topic create {topic} --partitions 1"));
        source.write(topic, "a").await;
    }
    target.link("l", &source.address);
    for topic in ["kept", "left"] {
        target.mirrors("l", topic, log(0..1, "0:a")).await;
    }
    source.ok("topic delete --yes kept left");
    for topic in ["kept", "left"] {
        target.mirror_has("l", topic, serde_json::json!({ "state": "FAILED" })).await;
    }
    target.ok("topic delete --yes left");
    source.ok("topic undelete kept");
    source.write("kept", "b").await;
    target.ok("link resume l");
    target.mirrors("l", "kept", log(0..2, "0:a 1:b")).await;
    target.ok("topic undelete left");
    target.write("left", "own").await;
    assert_eq!(target.read("left").await, log(0..2, "0:a 1:own"));
    target.finish();
}
