//! Tests that configs which delete more take effect one check interval after their change.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use kontiki::client::{ProducerConfig, Record};
use kontiki_control::controller::ConfigOperation;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use kontiki_protocol::types::{ConfigResource, time};

use crate::harness::kafka::call;
use crate::harness::{Cluster, eventually};
use crate::link::site::{Broker, Server, assert_names, becomes};

const CHECK: (&str, &str) = ("log.retention.check.interval.ms", "8000");
const INTERVAL: Duration = Duration::from_secs(8);
const ALL: &str = "0:a 1:a 2:b";

/// Creates a topic with the records [`ALL`], which are two hours old and lie in a segment each.
async fn create(broker: &Broker, topic: &str, flags: &str) {
    let eager = "-c segment.ms=1 -c min.cleanable.dirty.ratio=0";
    broker.ok(format!("topic create {topic} {eager} {flags}").trim_end());
    let producer = broker.client().await.producer(ProducerConfig::default());
    for (word, minutes) in [("a", 122), ("a", 121), ("b", 120)] {
        let record = Record::to(topic).partition(0).key(word).value(word);
        let record = record.timestamp_ms(time::wall_ms() - minutes * 60_000);
        producer.send(record).await.unwrap().await.unwrap();
    }
}

/// Sets `key=value` or removes `key`, and returns a time before the change.
async fn change(broker: &Broker, topic: Option<&str>, text: &str) -> Instant {
    let resource = topic.map_or(ConfigResource::Cluster, |it| ConfigResource::Topic(it.into()));
    let operation = match text.split_once('=') {
        Some((key, value)) => (key.to_owned(), ConfigOperation::Set(value.to_owned())),
        None => (text.to_owned(), ConfigOperation::Delete),
    };
    let (admin, before) = (broker.client().await.admin(), time::now());
    admin.alter_configs(resource, vec![operation], false).await.unwrap();
    before
}

/// Waits until the topic has lost its first record, and checks that a whole interval has passed since `changed`.
async fn loses_late(broker: &Broker, topic: &str, changed: Instant) {
    eventually(&format!("{topic} loses a record"), || async {
        let mut command = broker.command(&format!("consume {topic} --until-end --timeout 2"));
        let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
        let is_lost = output.status.success() && !output.stdout.starts_with(b"a\na\n");
        is_lost.then_some(()).ok_or_else(|| format!("{output:?}"))
    })
    .await;
    let waited = time::now() - changed;
    assert!(waited >= INTERVAL, "{topic} lost records after {waited:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_shorter_retention_waits_one_interval_and_can_be_taken_back() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("file://{}", bucket.path().display());
    let tier = [("remote.storage.url", &*url), ("remote.log.manager.task.interval.ms", "50")];
    let mut server = Server::prepare(&[&[CHECK][..], &tier].concat());
    server.launch().await;
    let kept = "-c retention.ms=1d";
    let tiered = "-c retention.ms=1d -c remote.storage.enable=true";
    let cases = [
        ("age", kept, "retention.ms=1800000"),
        ("size", kept, "retention.bytes=1"),
        ("to-compact", kept, "cleanup.policy=compact"),
        (
            "to-delete",
            "-c retention.ms=1h -c cleanup.policy=compact -c min.compaction.lag.ms=1d",
            "cleanup.policy",
        ),
        ("lag", "-c cleanup.policy=compact -c min.compaction.lag.ms=1d", "min.compaction.lag.ms"),
        ("tiered-age", tiered, "retention.ms=1800000"),
        ("tiered-compact", tiered, "cleanup.policy=compact"),
    ];
    let others = [("undone", kept), ("inherits", ""), ("restless", kept)];
    for (topic, flags) in cases.map(|it| (it.0, it.1)).into_iter().chain(others) {
        create(&server, topic, flags).await;
    }
    change(&server, Some("undone"), "retention.ms=1800000").await;
    change(&server, Some("undone"), "retention.ms=2592000000").await;
    let mut changed = vec![("inherits", change(&server, None, "log.retention.ms=1800000").await)];
    for (topic, _, text) in cases {
        changed.push((topic, change(&server, Some(topic), text).await));
    }
    changed.push(("restless", change(&server, Some("restless"), "retention.ms=1800000").await));
    let keep_changing = async {
        for less in 1..1_800_000 {
            change(&server, Some("restless"), &format!("retention.ms={}", 1_800_000 - less)).await;
            tokio::time::sleep(INTERVAL / 20).await;
        }
    };
    tokio::select! {
        _ = join_all(changed.iter().map(|(topic, at)| loses_late(&server, topic, *at))) => {}
        () = keep_changing => panic!("the topics kept their records through every change"),
    }
    assert_eq!(server.read("undone").await.records, ALL);
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_a_move_and_a_new_leader_do_not_shorten_the_wait() {
    let mut cluster = Cluster::prepare(&[CHECK], |_| Vec::new()).await;
    cluster.ids().into_iter().for_each(|id| cluster.launch(id));
    cluster.ready().await;
    let broker = Broker::of(&cluster, 1);
    let cases = [
        ("restarted", "3", "cleanup.policy=compact"),
        ("moved", "1", "cleanup.policy=compact"),
        ("failed-over", "3,2,1", "retention.ms=1800000"),
    ];
    for (topic, replicas, _) in cases {
        create(&broker, topic, &format!("--assign 0={replicas}")).await;
    }
    let mut changed = Vec::new();
    for (topic, _, text) in cases {
        changed.push((topic, change(&broker, Some(topic), text).await));
    }
    broker.text("partition move moved 0 --to 2");
    cluster.kill(3);
    cluster.restart(3).await;
    join_all(changed.iter().map(|(topic, at)| loses_late(&broker, topic, *at))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_default_of_one_broker_cannot_keep_less_and_keeps_more_on_all() {
    let cluster = Cluster::start_with(&[(CHECK.0, "200")]).await;
    let broker = Broker::of(&cluster, 1);
    for mistake in ["log.retention.ms=30m", "log.retention.bytes=1", "log.cleanup.policy=compact"] {
        broker.refused(
            &format!("broker config 3 --yes --set {mistake}"),
            &["cannot be set for one broker"],
        );
    }
    broker.ok("broker config 3 --set log.retention.ms=1000d");
    broker.ok("broker config --yes --set log.retention.ms=30m");
    create(&broker, "kept", "--assign 0=1,2").await;
    create(&broker, "expired", "--assign 0=1,2 -c retention.ms=30m").await;
    let client = broker.client().await;
    let start = async || {
        client.offsets("expired", kontiki::client::OffsetQuery::Earliest).await.unwrap()[&0].offset
    };
    becomes("the start of a topic with its own retention", 3, start).await;
    assert_eq!(broker.read("kept").await.records, ALL);
    assert_eq!(broker.config("kept", "retention.ms").await, "86400000000");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_metadata_is_not_confirmed_trims_nothing() {
    let mut cluster = Cluster::start().await;
    let broker = Broker::of(&cluster, 2);
    create(&broker, "t", "--assign 0=2").await;
    [1, 3].into_iter().for_each(|id| cluster.kill(id));
    let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 3 }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
    let answer = call(&broker.address, 2, &DeleteRecordsRequest { topics, timeout_ms: 1000 });
    assert_eq!(
        ErrorCode::from_code(answer.topics[0].partitions[0].error_code),
        ErrorCode::RequestTimedOut
    );
    [1, 3].into_iter().for_each(|id| cluster.launch(id));
    cluster.ready().await;
    assert_eq!(broker.read("t").await.records, ALL);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_shows_old_values() {
    let server = Server::start().await;
    for line in [
        "topic create t -c retention.ms=7d",
        "topic config --yes t --set retention.ms=30m --set segment.ms=1h",
        "topic config --yes t --unset retention.ms",
        "broker config --yes --set log.retention.ms=1d",
        "broker config --yes --set log.retention.ms=2d",
        "broker config 1 --set max.connections=900",
        "broker config 1 --unset max.connections",
        "group config g --set consumer.session.timeout.ms=50000",
        "group config g --set consumer.session.timeout.ms=51000",
        "quota set --user a producer_byte_rate=5000",
        "quota set --user a producer_byte_rate=6000",
    ] {
        server.ok(line);
    }
    assert_names(
        &server.ok("metadata log"),
        &[
            "topic t: retention.ms=604800000\"",
            "topic t: retention.ms=1800000 (was 604800000)",
            "topic t: segment.ms=3600000 (was not set)",
            "topic t: retention.ms deleted (was 1800000)",
            "all brokers: log.retention.ms=172800000 (was 86400000)",
            "broker 1: max.connections deleted (was 900)",
            "group g: consumer.session.timeout.ms=51000 (was 50000)",
            "quotas of user a: producer_byte_rate=6000 (was producer_byte_rate=5000)",
        ],
    );
    server.finish();
}
