//! Tests topics that are created while a broker is stopped or being decommissioned.

use kontiki_protocol::protocol::kafka::{
    FindCoordinatorRequest, MetadataRequest, MetadataRequestTopic,
};
use serde_json::{Value, json};

use crate::harness::{Cluster, eventually, kafka};
use crate::operations::{command, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_broker_costs_no_new_topic_a_replica() {
    let settings = [("auto.create.topics.enable", "true"), ("offsets.topic.num.partitions", "2")];
    let mut cluster = Cluster::start_with(&settings).await;
    cluster.stop(3).await;
    cluster.other_controller(&[3]).await;
    let address = &cluster.bootstrap()[0];
    assert_eq!(command(&cluster, "topic create cli")["replication_factor"], 3);
    command(&cluster, "topic alter cli --partitions 2");
    command(&cluster, "topic create explicit --replication-factor 3");
    let created = cluster.http(1, "POST", "/v1/topics", Some(&json!({ "name": "http" })));
    assert_eq!(created.unwrap().status, 201);
    let topics =
        Some(vec![MetadataRequestTopic { name: Some("auto".into()), ..Default::default() }]);
    let metadata =
        MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
    kafka::call(address, 4, &metadata);
    let find = FindCoordinatorRequest { key: "group".into(), ..Default::default() };
    eventually("a coordinator is found", || async {
        let code = kafka::call(address, 1, &find).error_code;
        if code == 0 { Ok(()) } else { Err(code.to_string()) }
    })
    .await;
    for topic in ["cli", "explicit", "http", "auto", "__consumer_offsets"] {
        let line = format!("topic describe {topic}");
        let described = wait_for(&cluster, &line, |it| it[0]["partitions"].is_array()).await;
        for partition in described[0]["partitions"].as_array().unwrap() {
            assert_eq!(partition["replicas"].as_array().unwrap().len(), 3, "{described}");
        }
    }
    cluster.restart(3).await;
    cluster.in_sync().await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_that_a_cancelled_decommission_has_cost_a_replica_get_it() {
    let cluster = Cluster::start().await;
    command(&cluster, "topic create slow --assign 0=3");
    let file = cluster.directory().join("records");
    std::fs::write(&file, ("x".repeat(100_000) + "\n").repeat(30)).unwrap();
    command(&cluster, &format!("produce slow --file {}", file.display()));
    wait_for(&cluster, "broker decommission 3 --throttle 1", |it| it["operation_id"] == 1).await;
    for topic in ["deleted", "raised"] {
        assert_eq!(command(&cluster, &format!("topic create {topic}"))["replication_factor"], 2);
    }
    command(&cluster, "topic create chosen --replication-factor 2");
    let named = |status: &Value| {
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let low = conditions.find(|it| it["code"] == "replication-factor-low");
        low.map(|it| it["topics"].clone())
    };
    assert_eq!(named(&wait_for(&cluster, "cluster status", Value::is_object).await), None);

    command(&cluster, "topic delete deleted");
    command(&cluster, "operation cancel 1");
    wait_for(&cluster, "topic describe raised", |it| it[0]["replication_factor"] == 3).await;
    assert_eq!(command(&cluster, "topic describe chosen")[0]["replication_factor"], 2);
    wait_for(&cluster, "cluster status", |it| it["conditions"] == json!([])).await;
    cluster.finish();
}
