//! Bugs that other brokers have had with tiered storage.

use std::fs;

use kontiki::client::{ProducerConfig, Record};
use kontiki::types::time;

use super::{Site, URL};

/// KAFKA-20732.
#[tokio::test(flavor = "multi_thread")]
async fn bytes_in_both_tiers_count_once_under_every_leader() {
    let site = Site::start("").await;
    site.run("topic config t --unset local.retention.ms --set segment.ms=1");
    for from in (100..160).step_by(10) {
        site.produce(from..from + 10);
    }
    let row =
        site.until("most is uploaded", |it| it["tiered_end_offset"].as_u64() >= Some(50)).await;
    let size = row["local_bytes"].as_u64().unwrap();
    site.run(&format!("topic config t --set retention.bytes={size}"));
    let mut site = site;
    for _ in 0..3 {
        let leader = site.cluster.leader("t", 0).await;
        site.cluster.stop(leader).await;
        site.cluster.restart(leader).await;
        site.cluster.in_sync().await;
    }
    site.assert_has(100..160);
    site.run(&format!("topic config t --set retention.bytes={}", size / 2));
    let row =
        site.until("the oldest records go", |it| it["start_offset"].as_u64() >= Some(20)).await;
    assert!(row["start_offset"].as_u64() <= Some(30), "{row}");
    site.cluster.finish();
}

/// KAFKA-15351 and KAFKA-16452.
#[tokio::test(flavor = "multi_thread")]
async fn the_offsets_of_a_sole_replica_outlast_a_kill_and_its_checkpoints() {
    let mut site = Site::start("--replication-factor 1").await;
    site.write(0..10).await;
    let leader = site.cluster.leader("t", 0).await;
    site.cluster.kill(leader);
    for name in ["replication", "recovery-point", "log-start"] {
        let _ = fs::remove_file(site.data(leader).join(format!("logs/{name}-offset-checkpoint")));
    }
    site.cluster.restart(leader).await;
    let row = site.until("it leads", |it| it["end_offset"].is_u64()).await;
    assert!(row["start_offset"] == 0 && row["end_offset"] == 10, "{row}");
    site.write(10..20).await;
    site.assert_has(0..20);
}

/// KAFKA-15241.
#[tokio::test(flavor = "multi_thread")]
async fn an_unclean_election_of_a_short_replica_keeps_the_uploaded_records() {
    let mut site = Site::start("--replication-factor 2 --config min.insync.replicas=1").await;
    site.run("partition move t 0 --to 1,2");
    site.run("partition status --wait");
    site.write(0..10).await;
    site.cluster.stop(2).await;
    site.write(10..20).await;
    site.cluster.restart(2).await;
    site.cluster.in_sync().await;
    site.cluster.stop(2).await;
    site.write(20..30).await;
    site.cluster.kill(1);
    site.cluster.restart(2).await;
    crate::harness::eventually("the short replica is elected", || async {
        let (code, text) = site.attempt("partition recover t 0 --to 2", "");
        if code == 0 { Ok(()) } else { Err(text) }
    })
    .await;
    site.write(30..40).await;
    site.assert_has(0..40);
    site.cluster.restart(1).await;
    site.cluster.in_sync().await;
    site.run("tier check --read");
}

/// KAFKA-20609.
#[tokio::test(flavor = "multi_thread")]
async fn a_record_from_the_future_is_evicted() {
    let site = Site::start("").await;
    let producer = site.cluster.client().await.producer(ProducerConfig::default());
    let record = Record::to("t").value("0").timestamp_ms(time::wall_ms() + 3_000_000);
    producer.send(record).await.unwrap().await.unwrap();
    site.until_evicted(1).await;
    site.assert_has(0..1);
    site.cluster.finish();
}

/// KAFKA-19952.
#[tokio::test(flavor = "multi_thread")]
async fn retention_deletes_records_that_cannot_be_uploaded() {
    let site = Site::start("").await;
    site.write(0..10).await;
    let away = site.bucket.with_extension("away");
    fs::rename(&site.bucket, &away).unwrap();
    site.produce(10..20);
    site.run("topic config t --set retention.ms=1");
    site.until("all has expired", |it| it["start_offset"] == 20 && it["local_bytes"] == 0).await;
    fs::rename(&away, &site.bucket).unwrap();
    site.until_no_objects().await;
}

/// Redpanda's issue 29674.
#[tokio::test(flavor = "multi_thread")]
async fn a_broker_without_the_bucket_evicts_nothing() {
    let mut site = Site::start("").await;
    let other = site.cluster.leader("t", 0).await % 3 + 1;
    site.cluster.stop(other).await;
    site.cluster.node(other).set(URL, "");
    site.cluster.restart(other).await;
    site.cluster.in_sync().await;
    site.write(0..10).await;
    site.write(10..20).await;
    assert!(site.attempt("tier describe", "").1.contains("it has no remote.storage.url"));
    site.run(&format!("partition move t 0 --to {other}"));
    site.run("partition status --wait");
    let row = site.until("it leads", |it| it["leader"] == other && it["end_offset"] == 20).await;
    assert_eq!(row["local_start_offset"], 0);
    site.assert_has(0..20);
}
