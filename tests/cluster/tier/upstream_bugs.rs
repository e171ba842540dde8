//! Regression tests for bugs that other brokers have had with tiered storage.

use std::fs;

use kontiki::client::{ProducerConfig, Record};
use kontiki_protocol::types::time;

use super::{Site, URL, lines};

/// Regression test for KAFKA-20732: `retention.bytes` counts records that are both local and
/// uploaded only once.
#[tokio::test(flavor = "multi_thread")]
async fn bytes_in_both_tiers_count_once_under_every_leader() {
    let site = Site::start("").await;
    site.run("topic config --yes t --unset local.retention.ms --set segment.ms=1");
    for from in (100..160).step_by(10) {
        site.produce(from..from + 10);
    }
    let row =
        site.until("most is uploaded", |it| it["tiered_end_offset"].as_u64() >= Some(50)).await;
    let size = row["local_bytes"].as_u64().unwrap();
    site.run(&format!("topic config --yes t --set retention.bytes={size}"));
    let mut site = site;
    for _ in 0..3 {
        let leader = site.cluster.leader("t", 0).await;
        site.cluster.stop(leader).await;
        site.cluster.restart(leader).await;
        site.cluster.in_sync().await;
    }
    site.assert_has(100..160);
    site.run(&format!("topic config --yes t --set retention.bytes={}", size / 2));
    let row =
        site.until("the oldest records go", |it| it["start_offset"].as_u64() >= Some(20)).await;
    assert!(row["start_offset"].as_u64() <= Some(30), "{row}");
    site.cluster.finish();
}

/// Regression test for KAFKA-15351 and KAFKA-16452: a sole replica keeps its start and end offsets
/// after a kill and the loss of its checkpoint files.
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

/// Regression test for KAFKA-15241: uploaded records survive the unclean election of a replica that
/// lacks them.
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
        assert!(code != 0 || text.contains("the uploaded ones are not lost"), "{text}");
        if code == 0 { Ok(()) } else { Err(text) }
    })
    .await;
    site.write(30..40).await;
    site.assert_has(0..40);
    site.cluster.restart(1).await;
    site.cluster.in_sync().await;
    site.run("tier check --read");
}

/// Regression test for KAFKA-20609: a timestamp in the future must not keep a record from being
/// evicted from local disk.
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

/// Regression test for KAFKA-19952: retention applies even while the bucket is unavailable.
#[tokio::test(flavor = "multi_thread")]
async fn retention_deletes_records_that_cannot_be_uploaded() {
    let site = Site::start("").await;
    site.write(0..10).await;
    let away = site.bucket.with_extension("away");
    fs::rename(&site.bucket, &away).unwrap();
    site.produce(10..20);
    site.run("topic config --yes t --set retention.ms=1");
    site.until("all has expired", |it| it["start_offset"] == 20 && it["local_bytes"] == 0).await;
    fs::rename(&away, &site.bucket).unwrap();
    site.until_no_objects().await;
}

/// Regression test for Redpanda's issue 29674: a broker with no bucket configured keeps all its
/// local records.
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

/// Regression test for KAFKA-15168 and KAFKA-16511: a new leader with different segment boundaries
/// uploads no batch twice.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_other_segments_uploads_each_batch_once() {
    let mut site = Site::start("").await;
    site.lead_by("1,2,3");
    site.run("topic config --yes t --unset local.retention.ms");
    site.produce(0..10);
    site.cluster.stop(2).await;
    site.run("topic config t --set segment.ms=1");
    site.produce(10..20);
    site.produce(20..30);
    site.until("two segments are uploaded", |it| it["tiered_end_offset"] == 20).await;
    // Broker 2 has all in one segment.
    site.run("topic config t --unset segment.ms");
    site.cluster.restart(2).await;
    site.cluster.in_sync().await;
    site.lead_by("2,3,1");
    let row = site.until("it leads", |it| it["leader"] == 2 && it["end_offset"] == 30).await;
    site.run("topic config --yes t --set local.retention.ms=0");
    assert_eq!(site.until_evicted(30).await["remote_bytes"], row["local_bytes"]);
    site.assert_has(0..30);
    site.until_swept().await;
    site.run("topic trim t --to end");
    site.until_no_objects().await;
}

/// Regression test for KAFKA-15388: reads and retention work across the offset gaps of a formerly
/// compacted topic.
#[tokio::test(flavor = "multi_thread")]
async fn reads_and_retention_cross_the_gaps_of_a_once_compacted_log() {
    let site = Site::without_topic(&[("log.cleaner.backoff.ms", "50")]).await;
    let configs = ["cleanup.policy=compact", "min.cleanable.dirty.ratio=0", "segment.ms=1"]
        .map(|it| format!("--config {it}"));
    site.run(&format!(
        "topic create t --partitions 1 --replication-factor 1 {}",
        configs.join(" ")
    ));
    for text in ["a=1\nb=1\n", "b=2\n", "b=3\nc=1\n", "c=2\n", "d=1\n"] {
        assert_eq!(site.attempt("produce t --key-separator =", text).0, 0);
    }
    let (read, kept) = (
        |from| site.run(&format!("consume t --until-end --key-separator = --from {from}")),
        "a=1\nb=3\nc=2\nd=1\n",
    );
    crate::harness::eventually("it is compacted", || async {
        Some(read(0)).filter(|it| it == kept).ok_or_else(|| read(0))
    })
    .await;
    site.run("topic config --yes t --set cleanup.policy=delete --set remote.storage.enable=true --set local.retention.ms=0");
    site.until_evicted(7).await;
    assert_eq!([read(0), read(1), read(4)], [kept, &kept[4..], &kept[8..]]);
    site.run("topic config --yes t --set retention.bytes=1 --set local.retention.bytes=1");
    site.until("the older objects expire", |it| it["start_offset"] == 6).await;
    assert_eq!(read(6), "d=1\n");
}

/// Regression test for KAFKA-14915, KAFKA-19462, KAFKA-19763 and KAFKA-19795: a consumer reads many
/// tiered partitions within a small cache limit.
#[tokio::test(flavor = "multi_thread")]
async fn one_consumer_reads_a_hundred_partitions_through_a_cache_of_two_blocks() {
    let site = Site::without_topic(&[("remote.log.cache.bytes", "1200000")]).await;
    site.create("--partitions 100 --replication-factor 1");
    let producer = site.cluster.client().await.producer(ProducerConfig::default());
    let mut sent = Vec::new();
    for partition in 0..100 {
        sent.push(
            producer
                .send(Record::to("t").partition(partition).value(partition.to_string()))
                .await
                .unwrap(),
        );
    }
    futures_util::future::try_join_all(sent).await.unwrap();
    let is_evicted = |it: &serde_json::Value| it["local_start_offset"] == 1;
    site.until_printed("tier describe t", |it| {
        it["partitions"].as_array().is_some_and(|all| all.iter().all(is_evicted))
    })
    .await;
    let mut read = Vec::from_iter(
        site.run("consume t --until-end").lines().map(|it| it.parse::<i32>().unwrap()),
    );
    read.sort_unstable();
    assert_eq!(read, Vec::from_iter(0..100));
    for id in site.cluster.ids() {
        let metrics = site.cluster.get(id, "/metrics").unwrap().body;
        let used =
            metrics.lines().find_map(|it| it.strip_prefix("kontiki_tier_cache_bytes ")).unwrap();
        assert!((1..=1_200_000).contains(&used.parse::<u32>().unwrap()), "{used}");
    }
}

/// Regression test for KAFKA-16780 and AutoMQ's issue 754: `read_committed` skips an aborted record
/// without reading the object that holds its marker.
#[tokio::test(flavor = "multi_thread")]
async fn an_aborted_record_is_hidden_without_the_object_of_its_marker() {
    let site = Site::start("").await;
    let client = site.cluster.client().await;
    let mut aborted =
        client.transactional("aborted", std::time::Duration::from_secs(600)).await.unwrap();
    aborted.send("t", 0, &[(None, Some(b"aborted"))]).await.unwrap();
    site.produce(0..5);
    site.until("their segments are closed", |it| {
        it["end_offset"] == 6 && it["lag_bytes"] == it["local_bytes"]
    })
    .await;
    aborted.abort().await.unwrap();
    site.until_evicted(7).await;
    let is_marker = |it: &std::path::PathBuf| {
        site.run(&format!("log dump {}", it.display())).contains("is_control")
    };
    fs::remove_file(site.objects("data").into_iter().find(is_marker).unwrap()).unwrap();
    assert_eq!(site.run("consume t --count 5 --isolation-level read_committed"), lines(0..5));
}
