//! Tests enabling tiered storage while the replicas differ in which records they have deleted.

use kontiki::client::{ProducerConfig, Record};

use super::Site;
use crate::harness::eventually;

/// Only broker 1 applies a `topic trim` (DeleteRecords), because broker 2 is down. During broker 2's first upload to
/// tiered storage, broker 1 is either stopped or a follower.
#[tokio::test(flavor = "multi_thread")]
async fn a_trim_that_timed_out_leaves_no_gap_after_the_tier() {
    for is_away in [false, true] {
        let mut site = Site::without_topic(&[]).await;
        site.run("topic create t --assign 0=1,2 -c min.insync.replicas=2 -c segment.ms=1");
        site.produce(0..10);
        site.produce(10..20);
        site.run("topic config t --unset segment.ms");
        site.produce(20..30);
        site.cluster.stop(2).await;
        assert_ne!(site.attempt("topic trim t --to 25 --timeout 2", "").0, 0);
        site.assert_has(25..30);
        site.cluster.stop(1).await;
        site.cluster.restart(2).await;
        site.cluster.other_leader("t", 0, &[1]).await;
        if !is_away {
            site.cluster.restart(1).await;
            site.cluster.in_sync().await;
        }
        site.run("topic config --yes t --set remote.storage.enable=true");
        site.until("it uploads", |it| it["tiered_end_offset"].as_u64() > Some(0)).await;
        if is_away {
            site.cluster.restart(1).await;
            site.cluster.in_sync().await;
        }
        site.run("partition elect t");
        assert_eq!(site.cluster.other_leader("t", 0, &[2]).await, 1);
        site.assert_has(0..30);
        site.cluster.finish();
    }
}

/// Only broker 2 compacts, so its later segments lack the tombstone for a value that is still in broker 1's
/// first segment.
#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_was_once_compacted_revives_no_key() {
    let mut site = Site::without_topic(&[]).await;
    site.cluster.stop(1).await;
    site.cluster.node(1).set("log.cleaner.enable", "false");
    site.cluster.restart(1).await;
    let configs = "-c min.cleanable.dirty.ratio=0 -c delete.retention.ms=0 -c segment.ms=1";
    site.run(&format!("topic create t --assign 0=2,1 -c cleanup.policy=compact {configs}"));
    let producer = site.cluster.client().await.producer(ProducerConfig::default());
    let write = |text| assert_eq!(site.attempt("produce t --key-separator =", text).0, 0);
    let read = |site: &Site| site.run("consume t --until-end --key-separator =");
    write("a=1\n");
    producer.send(Record::to("t").key("a")).await.unwrap().await.unwrap();
    write("b=1\n");
    write("c=1\n");
    eventually("the tombstone is removed", || async {
        Some(read(&site)).filter(|it| it == "b=1\nc=1\n").ok_or_else(|| read(&site))
    })
    .await;
    site.cluster.in_sync().await;
    site.lead_by("1,2");
    site.cluster.other_leader("t", 0, &[2]).await;
    let uncompacted = read(&site);
    assert_eq!(uncompacted.lines().count(), 4, "{uncompacted}");

    // Only the first segment is followed by so many bytes.
    let lag = "--set remote.copy.lag.ms=-1 --set remote.copy.lag.bytes=180";
    site.run("topic config --yes t --set cleanup.policy=delete");
    site.run(&format!("topic config --yes t --set remote.storage.enable=true {lag}"));
    site.until("it uploads", |it| it["tiered_end_offset"].as_u64() > Some(0)).await;
    site.lead_by("2,1");
    site.cluster.other_leader("t", 0, &[1]).await;
    site.run("topic config --yes t --set local.retention.ms=0 --set remote.copy.lag.ms=0");
    site.until_evicted(4).await;
    assert_eq!(read(&site), uncompacted);
    site.cluster.finish();
}
