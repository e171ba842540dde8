//! Tests that every kind of reader finds the records that are only in the bucket.

use std::time::Duration;

use serde_json::Value;

use super::{Site, lines};
use crate::harness::eventually;

#[tokio::test(flavor = "multi_thread")]
async fn groups_searches_and_backups_read_the_bucket() {
    let site = Site::start("").await;
    site.write(0..50).await;
    site.write(50..100).await;
    site.run("group config s --set share.auto.offset.reset=earliest");
    assert_eq!(site.run("consume t --until-end --share-group s"), lines(0..100));
    assert_eq!(site.run("consume t --until-end --from 1d"), lines(0..100));
    let page = site.cluster.get(1, "/v1/topics/t/records?from=earliest").unwrap().json();
    assert_eq!(page["records"][0]["offset"], 0, "{page}");
    let topic = site.cluster.get(1, "/v1/topics/t?contents=true").unwrap().json();
    assert_eq!(topic["contents"]["record_count"], 100, "{topic}");
    assert!(topic["contents"]["remote_bytes"].as_u64() > Some(0), "{topic}");

    let backup = site.cluster.directory().join("backup").display().to_string();
    site.run(&format!("backup create {backup}"));
    site.run("topic delete --yes t");
    site.run(&format!("restore {backup} --topic t --skip groups"));
    site.until_evicted(100).await;
    site.assert_has(0..100);
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_transaction_stays_local_and_an_aborted_one_stays_hidden() {
    let site = Site::start("").await;
    site.write(0..5).await;
    let client = site.cluster.client().await;
    let mut open = client.transactional("open", Duration::from_secs(600)).await.unwrap();
    open.send("t", 0, &[(None, Some(b"aborted"))]).await.unwrap();
    site.produce(5..10);
    let row = site.until("a segment waits", |it| it["lag_bytes"].as_u64() > Some(0)).await;
    assert_eq!(row["tiered_end_offset"], 5);
    let reason = "transaction that is open from offset 5";
    site.until(reason, |it| it["problem"].to_string().contains(reason)).await;
    site.until_printed("cluster status", |it| it["warnings"].to_string().contains(reason)).await;
    open.abort().await.unwrap();
    assert_eq!(site.until_evicted(12).await["problem"], Value::Null);
    assert_eq!(site.run("consume t --until-end --isolation-level read_committed"), lines(0..10));
    let all = site.run("consume t --until-end --isolation-level read_uncommitted");
    assert_eq!(all, format!("{}aborted\n{}", lines(0..5), lines(5..10)));
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_are_compacted_and_a_tombstone_outlasts_its_value() {
    let configs =
        ["cleanup.policy=compact", "min.cleanable.dirty.ratio=0", "delete.retention.ms=0"];
    let site = Site::start(&configs.map(|it| format!("--config {it}")).join(" ")).await;
    let client = site.cluster.client().await;
    let mut writer = client.transactional("writer", Duration::from_secs(600)).await.unwrap();
    assert_eq!(site.attempt("produce t --key-separator =", "a=1\nb=1\nc=1\n").0, 0);
    site.until_evicted(3).await;
    writer.send("t", 0, &[(Some(b"a"), Some(b"2")), (Some(b"b"), None)]).await.unwrap();
    writer.commit().await.unwrap();
    eventually("only the last values stay", || async {
        let read = site.run("consume t --until-end --key-separator =");
        if read == "c=1\na=2\n" { Ok(()) } else { Err(read) }
    })
    .await;
    site.run("tier check --read");
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_upload_lag_outlasts_the_deadline_of_compaction() {
    let site = Site::without_topic(&[]).await;
    let configs = "-c remote.storage.enable=true -c cleanup.policy=compact \
                   -c max.compaction.lag.ms=500 -c min.cleanable.dirty.ratio=1";
    let lags = [
        ("by-time", "--set remote.copy.lag.ms=3600000"),
        ("by-size", "--set remote.copy.lag.ms=-1 --set remote.copy.lag.bytes=1000000"),
    ];
    for (topic, lag) in lags {
        site.run(&format!("topic create {topic} --partitions 1 {configs} -c local.retention.ms=0"));
        let produce = format!("produce {topic} --key-separator = --null-marker null");
        assert_eq!(site.attempt(&produce, "a=secret\n").0, 0);
        site.until_printed(&format!("tier describe {topic}"), |it| {
            it["partitions"][0]["local_start_offset"] == 1
        })
        .await;
        site.run(&format!("topic config --yes {topic} --unset local.retention.ms {lag}"));
        assert_eq!(site.attempt(&produce, "a=null\n").0, 0);
    }
    for (topic, _) in lags {
        eventually("the deleted value is gone", || async {
            let read = site.run(&format!("consume {topic} --until-end"));
            if read.contains("secret") { Err(read) } else { Ok(()) }
        })
        .await;
    }
}

/// The first upload must cover the whole compacted log: replicas may have removed different tombstones,
/// so another leader could not continue it.
#[tokio::test(flavor = "multi_thread")]
async fn the_first_commit_of_a_compacted_log_includes_its_active_segment() {
    let site = Site::without_topic(&[]).await;
    for (policy, end) in [("delete", 2), ("compact", 3)] {
        let configs = format!("--config cleanup.policy={policy} --config segment.bytes=1048576");
        site.run(&format!("topic create {policy} --partitions 1 {configs}"));
        for key in ["a", "b", "c"] {
            let record = format!("{key}={}\n", "x".repeat(600_000));
            let line = format!("produce {policy} --key-separator = --compression none");
            assert_eq!(site.attempt(&line, &record).0, 0);
        }
        site.run(&format!("topic config --yes {policy} --set remote.storage.enable=true"));
        let tiered_end = |it: &Value| it["partitions"][0]["tiered_end_offset"].as_i64();
        let line = format!("tier describe {policy}");
        let first = site.until_printed(&line, |it| tiered_end(it) > Some(0)).await;
        assert_eq!(tiered_end(&first), Some(end), "{first}");
    }
    site.cluster.finish();
}
