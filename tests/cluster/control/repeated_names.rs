//! Tests Kafka requests that name the same resource twice.

use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::types::Uuid;
use serde_json::json;

use crate::harness::kafka::Connection;
use crate::harness::{Cluster, eventually};
use crate::operations::command;
use crate::workload::write;

const INVALID_REQUEST: i16 = 42;
const TIMEOUT_MS: i32 = 60_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_resource_is_answered_as_kafka_does() {
    let cluster = Cluster::start().await;
    let mut connection = Connection::to(&cluster.bootstrap()[0]);
    let created = command(&cluster, "topic create t --assign 0=1");
    let id: Uuid = created["topic_id"].as_str().unwrap().parse().unwrap();
    command(&cluster, "topic create u --assign 0=1");

    topics_stay_as_they_are(&mut connection, id);
    configs_stay_as_they_are(&mut connection);
    let described = command(&cluster, "topic describe t");
    assert_eq!(described[0]["partitions"].as_array().unwrap().len(), 1);
    assert!(!described.to_string().contains("retention.ms"), "{described}");

    let client = cluster.client().await;
    for _ in 0..3 {
        eventually("a record is written", || write(&client, "t", 10)).await;
    }
    let trim = |offset| DeleteRecordsTopic {
        name: "t".into(),
        partitions: vec![DeleteRecordsPartition { partition_index: 0, offset }],
    };
    let request = DeleteRecordsRequest { topics: vec![trim(3), trim(1)], timeout_ms: TIMEOUT_MS };
    let rows = connection.call(2, &request).topics.into_iter().flat_map(|it| it.partitions);
    assert_eq!(Vec::from_iter(rows.map(|it| (it.error_code, it.low_watermark))), [(0, 1)]);

    let to = |broker| ReassignedPartition { partition_index: 0, replicas: Some(vec![broker]) };
    let topics = vec![ReassignedTopic { name: "t".into(), partitions: vec![to(2), to(1)] }];
    let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    let rows = connection.call(0, &request).responses.remove(0).partitions;
    assert_eq!(Vec::from_iter(rows.iter().map(|it| it.error_code)), [0, 0]);
    assert_eq!(command(&cluster, "topic describe t")[0]["partitions"][0]["replicas"], json!([1]));

    let request = DeleteGroupsRequest { groups_names: vec!["g".into(); 2] };
    assert_eq!(connection.call(1, &request).results.len(), 1);
    cluster.finish();
}

fn topics_stay_as_they_are(connection: &mut Connection, id: Uuid) {
    let grow = |name: &'static str, count| CreatePartitionsTopic {
        name: name.into(),
        count,
        assignments: None,
    };
    let topics = vec![grow("t", 3), grow("t", 5), grow("u", 2)];
    let request = CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
    let rows = connection.call(0, &request).results;
    let rows = Vec::from_iter(rows.iter().map(|it| (it.name.as_str(), it.error_code)));
    assert_eq!(rows, [("t", INVALID_REQUEST), ("u", 0)]);

    let topic = CreatableTopic {
        name: "v".into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic; 2], ..Default::default() };
    let rows = connection.call(2, &request).topics;
    assert_eq!(Vec::from_iter(rows.iter().map(|it| it.error_code)), [INVALID_REQUEST]);

    let topic_names = ["t", "u", "t"].map(Text::from).to_vec();
    let request = DeleteTopicsRequest { topic_names, timeout_ms: TIMEOUT_MS, topics: Vec::new() };
    let rows = connection.call(1, &request).responses;
    assert_eq!(Vec::from_iter(rows.iter().map(|it| it.error_code)), [INVALID_REQUEST, 0]);

    let entry = |name: Option<&'static str>, topic_id| DeleteTopicState {
        name: name.map(Text::from),
        topic_id,
    };
    let (by_name, by_id) = (entry(Some("t"), Uuid::ZERO), entry(None, id));
    for topics in [
        vec![by_id.clone(), by_id.clone()],
        vec![by_id.clone(), by_name.clone()],
        vec![by_name, by_id],
        vec![entry(Some("t"), id)],
        vec![entry(None, Uuid::ZERO)],
    ] {
        let request =
            DeleteTopicsRequest { topics, timeout_ms: TIMEOUT_MS, topic_names: Vec::new() };
        let rows = connection.call(6, &request).responses;
        assert_eq!(
            Vec::from_iter(rows.iter().map(|it| it.error_code)),
            [INVALID_REQUEST],
            "{request:?}"
        );
    }
}

fn configs_stay_as_they_are(connection: &mut Connection) {
    let set = |resource_type, resource: &'static str, name: &'static str, value: &'static str| {
        let configs = vec![AlterableConfig {
            name: name.into(),
            config_operation: 0,
            value: Some(value.into()),
        }];
        AlterConfigsResource { resource_type, resource_name: resource.into(), configs }
    };
    let (topic, logger) = (set(2, "t", "retention.ms", "1"), set(8, "1", "root", "INFO"));
    let resources = vec![topic.clone(), logger.clone(), topic, logger];
    let rows = connection
        .call(1, &IncrementalAlterConfigsRequest { resources, validate_only: false })
        .responses;
    assert_eq!(Vec::from_iter(rows.iter().map(|it| it.error_code)), [INVALID_REQUEST; 4]);

    let replaced =
        ReplacedConfigs { resource_type: 2, resource_name: "t".into(), configs: Vec::new() };
    let request = AlterConfigsRequest { resources: vec![replaced; 2], validate_only: false };
    let rows = connection.call(1, &request).responses;
    assert_eq!(Vec::from_iter(rows.iter().map(|it| it.error_code)), [INVALID_REQUEST; 2]);
}
