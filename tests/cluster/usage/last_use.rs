//! The last use of topics, and `topic list --unused`.

use kontiki::client::{ProducerConfig, Record};
use serde_json::{Value, json};

use super::{prints, send, start, text};
use crate::harness::request_with;
use crate::operations::{command, wait_for};

fn names(topics: &Value) -> Vec<&str> {
    topics.as_array().into_iter().flatten().filter_map(|it| it["name"].as_str()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_use_outlives_its_broker_and_keeps_a_topic_off_the_unused_list() {
    let mut cluster = start(&[]).await;
    for name in ["browsed", "idle", "polled", "refused", "written"] {
        command(&cluster, &format!("topic create {name} --assign 0=1"));
    }
    send(&cluster.client().await.producer(ProducerConfig::default()), Record::to("written")).await;
    command(&cluster, "topic config refused --set max.message.bytes=10");
    let producer = cluster.client().await.producer(ProducerConfig::default());
    producer.send(Record::to("refused").value("v")).await.unwrap().await.unwrap_err();
    for (topic, headers) in [("polled", ""), ("browsed", "X-Requested-With: kontiki-console\r\n")] {
        let path = format!("/v1/topics/{topic}/records?from=latest&wait_ms=50");
        assert_eq!(
            request_with(cluster.admin_port(2), "GET", &path, headers, None).unwrap().status,
            200
        );
    }
    wait_for(&cluster, "topic list --unused 2s", |it| names(it) == ["browsed", "idle"]).await;
    assert_eq!(
        names(&cluster.get(3, "/v1/topics?unused=2s").unwrap().json()["topics"]),
        ["browsed", "idle"]
    );
    prints(&cluster, "topic list --unused 30d", &["this leaves out 2 topics", "observed for less"])
        .await;
    assert_eq!(
        (
            text(&cluster, "topic list --unused 30").0,
            cluster.get(3, "/v1/topics?unused=0d").unwrap().status
        ),
        (2, 400)
    );
    prints(&cluster, "topic describe idle", &["no client has used it since"]).await;
    prints(
        &cluster,
        "topic delete written --dry-run",
        &["has users: User:ANONYMOUS wrote in the last hour"],
    )
    .await;
    assert!(!text(&cluster, "metadata log").1.contains("use of topics"));

    cluster.kill(1);
    prints(
        &cluster,
        "topic list --unused 2s",
        &["cannot tell which topics are unused", "broker 1"],
    )
    .await;
    // Only the stored row can know this now.
    let described = wait_for(&cluster, "topic describe written", |it| {
        it[0]["last_use"]["last_write_ms"].is_i64()
    })
    .await;
    let used = &described[0]["last_use"];
    assert_eq!(
        [&used["users"][0]["principal"], &used["last_read_ms"], &used["unused_for_ms"]],
        [&json!("User:ANONYMOUS"), &Value::Null, &Value::Null]
    );
    cluster.launch(1);
    cluster.ready().await;
    wait_for(&cluster, "topic list --unused 2s", |it| names(it) == ["browsed", "idle"]).await;

    // Nobody could use a topic while it was deleted.
    let deleted_ms = kontiki_protocol::types::time::wall_ms();
    command(&cluster, "topic delete --yes idle");
    command(&cluster, "topic undelete idle");
    wait_for(&cluster, "topic describe idle", |it| {
        it[0]["last_use"]["observed_since_ms"].as_i64() >= Some(deleted_ms)
    })
    .await;

    // A new topic of the same name has no past.
    command(&cluster, "topic delete --yes written --permanent");
    command(&cluster, "topic create written");
    wait_for(&cluster, "topic list --unused 1s", |it| names(it).contains(&"written")).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_stops_reports_its_uses_first() {
    let mut cluster = start(&[("usage.sample.interval.ms", "3600000")]).await;
    command(&cluster, "topic create t --assign 0=1");
    send(&cluster.client().await.producer(ProducerConfig::default()), Record::to("t")).await;
    cluster.stop(1).await;
    wait_for(&cluster, "topic describe t", |it| it[0]["last_use"]["last_write_ms"].is_i64()).await;
    cluster.finish();
}
