//! Lag as an age, the time until records are lost, and lost records.

use std::time::Duration;

use kontiki::client::{ProducerConfig, Record};
use kontiki_protocol::types::time::wall_ms;
use serde_json::{Value, json};

use super::{HOUR_MS, item, metric, prints, send, start, text};
use crate::harness::Cluster;
use crate::operations::{command, wait_for};

async fn commit(cluster: &Cluster, group: &str, topic: &str, offset: i64) {
    let admin = cluster.client().await.admin();
    admin.reset_group_offsets(group, topic, &[(0, offset)].into()).await.expect("committed");
}

/// The age and the time to loss of a group, rounded to hours.
async fn hours(cluster: &Cluster, group: &str) -> [Option<i64>; 2] {
    let described = wait_for(cluster, &format!("group describe {group}"), |it| {
        it["backlog"]["age_ms"].is_i64()
    })
    .await;
    ["age_ms", "loss_in_ms"]
        .map(|it| described["backlog"][it].as_i64().map(|ms| (ms + HOUR_MS / 2) / HOUR_MS))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_group_is_warned_of_and_its_loss_outlasts_the_reset() {
    let mut cluster = start(&[]).await;
    command(&cluster, "topic create t --partitions 1 -r 3 --config retention.ms=10h");
    let producer = cluster.client().await.producer(ProducerConfig::default());
    for age in [9, 5, 3, 2] {
        send(&producer, Record::to("t").timestamp_ms(wall_ms() - age * HOUR_MS)).await;
    }
    for (group, offset) in [("slow", 0), ("console-consumer-1", 0), ("fine", 2), ("done", 4)] {
        commit(&cluster, group, "t", offset).await;
    }
    assert_eq!(hours(&cluster, "slow").await, [Some(9), Some(1)]);
    assert_eq!(hours(&cluster, "done").await, [Some(0), None]);
    let status = prints(&cluster, "cluster status", &["group-near-loss", r#"group "slow""#]).await;
    assert!(
        !status.contains("console-consumer")
            && !status.contains("fine")
            && !status.contains("unhealthy"),
        "{status}"
    );
    assert_eq!(
        (metric(&cluster, r#"kontiki_group_lag_seconds{group="fine",topic="t"}"#).await / 3600.0)
            .round(),
        3.0
    );
    assert_eq!(
        (metric(&cluster, r#"kontiki_group_loss_in_seconds{group="fine",topic="t"}"#).await
            / 3600.0)
            .round(),
        7.0
    );
    prints(
        &cluster,
        "group list --lag",
        &["done Empty Classic 0 0s - 0", "fine Empty Classic 2 3h"],
    )
    .await;

    let slow = "console-consumer-1 (up to 2 records), slow (up to 2 records)";
    for line in [
        "topic config t --set retention.ms=4h --dry-run",
        "topic trim t --to 2 --dry-run",
        "topic trim t --to 2",
    ] {
        let (code, printed) = text(&cluster, line);
        assert!(
            code == 0 && printed.contains(slow) && !printed.contains("fine"),
            "{line}: {printed}"
        );
    }
    let described = command(&cluster, "group describe slow");
    assert_eq!(
        [
            &described["lag"],
            &described["backlog"]["lost"],
            &described["offsets"][0]["backlog"]["lost"]
        ],
        [4, 2, 2]
    );
    prints(
        &cluster,
        "group describe slow",
        &["t 0 0 4 2 3h", "total lag: 2 2 records were deleted unread"],
    )
    .await;
    let listed = cluster.get(2, "/v1/groups?lag=true").unwrap().json();
    assert_eq!(
        [
            &item(&listed["groups"], "name", "slow")["lag"],
            &item(&listed["groups"], "name", "slow")["backlog"]["lost"]
        ],
        [4, 2]
    );
    let lag = &cluster.get(2, "/v1/topics?name=t&lag=true").unwrap().json();
    let lag = &item(&lag["topics"], "name", "t")["lag"];
    assert_eq!([&lag["groups"], &lag["unread"], &lag["backlog"]["lost"]], [4, 2, 4]);

    prints(
        &cluster,
        "cluster status",
        &["group-lost-records", r#"group "slow" lost up to 2 records"#],
    )
    .await;
    commit(&cluster, "slow", "t", 4).await;
    crate::harness::eventually("a later sample", || async {
        let age = metric(&cluster, r#"kontiki_group_lag_seconds{group="slow""#).await;
        (age == 0.0).then_some(()).ok_or(age.to_string())
    })
    .await;
    assert_eq!(metric(&cluster, r#"kontiki_group_lost_records{group="slow""#).await, 2.0);
    command(&cluster, "group delete slow");
    wait_for(&cluster, "cluster status", |it| {
        it["healthy"] == true && !it.to_string().contains("group-lost")
    })
    .await;

    let leader = cluster.leader("t", 0).await;
    cluster.kill(leader);
    assert_eq!(hours(&cluster, "fine").await, [Some(3), Some(7)]);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn markers_aborted_records_and_open_transactions_have_no_age() {
    let cluster = start(&[]).await;
    command(&cluster, "topic create t --partitions 1 --config retention.ms=10h");
    let client = cluster.client().await;
    let mut writer = client.transactional("x", Duration::from_secs(600)).await.unwrap();
    // 0 is committed, 2 is aborted, and 1 and 3 are their markers.
    for commits in [true, false] {
        writer.send("t", 0, &[(None, Some(b"v"))]).await.unwrap();
        if commits { writer.commit().await.unwrap() } else { writer.abort().await.unwrap() }
    }
    commit(&cluster, "g", "t", 1).await;
    wait_for(&cluster, "group describe g", |it| it["lag"] == 3).await;
    assert_eq!(hours(&cluster, "g").await, [Some(0), None]);
    assert_eq!(command(&cluster, "topic trim t --to 2")["warnings"], Value::Null);
    writer.send("t", 0, &[(None, Some(b"v"))]).await.unwrap();
    writer.abort().await.unwrap();
    wait_for(&cluster, "group describe g", |it| it["lag"] == 5).await;
    for _ in 0..2 {
        assert_eq!(command(&cluster, "group describe g")["backlog"]["lost"], 0);
    }

    writer.send("t", 0, &[(None, Some(b"v"))]).await.unwrap();
    send(
        &client.producer(ProducerConfig::default()),
        Record::to("t").timestamp_ms(wall_ms() - 4 * HOUR_MS),
    )
    .await;
    assert_eq!(
        hours(&cluster, "g").await,
        [Some(0), Some(10)],
        "the records are behind an open transaction"
    );
    prints(&cluster, "topic trim t --to end --dry-run", &["g (up to"]).await;
    writer.abort().await.unwrap();
    wait_for(&cluster, "group describe g", |it| it["backlog"]["age_ms"].as_i64() > Some(0)).await;
    assert_eq!(hours(&cluster, "g").await, [Some(4), Some(6)]);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_record_has_no_age_and_an_offline_partition_an_unknown_one() {
    let mut cluster = start(&[("log.cleaner.backoff.ms", "50")]).await;
    let configs = "-c cleanup.policy=compact -c min.cleanable.dirty.ratio=0 -c segment.ms=60000 -c delete.retention.ms=8h";
    command(&cluster, &format!("topic create t --assign 0=3 {configs}"));
    let producer = cluster.client().await.producer(ProducerConfig::default());
    for (key, age) in [("k", 7), ("k", 5), ("other", 1)] {
        send(&producer, Record::to("t").key(key).timestamp_ms(wall_ms() - age * HOUR_MS)).await;
    }
    commit(&cluster, "g", "t", 0).await;
    prints(&cluster, "group describe g", &["t 0 0 3 3 5h", "(only deletions) 0"]).await;
    assert_eq!(hours(&cluster, "g").await, [Some(5), Some(3)]);
    cluster.kill(3);
    let described =
        wait_for(&cluster, "group describe g", |it| it["name"] == "g" && it["lag"].is_null()).await;
    assert_eq!([&described["backlog"], &described["offsets"][0]["backlog"]], [&json!(null); 2]);
    cluster.finish();
}
