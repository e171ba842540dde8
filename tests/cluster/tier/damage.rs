//! Tests the remedies for a missing or corrupt object in the bucket.

use std::fs;
use std::path::PathBuf;

use super::{Site, put};
use crate::harness::eventually;

/// Creates a tiered topic that also keeps its records locally, and returns the path and bytes of
/// one uploaded object.
async fn upload(site: &Site) -> (PathBuf, Vec<u8>) {
    site.run("topic create t --partitions 1 -c remote.storage.enable=true -c segment.ms=1");
    site.produce(0..10);
    site.produce(10..20);
    site.until("it uploads", |it| it["tiered_end_offset"].as_u64() > Some(0)).await;
    let object = site.objects("data").remove(0);
    let bytes = fs::read(&object).expect("read");
    (object, bytes)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_uploads_an_object_again_until_its_records_are_evicted() {
    let site = Site::without_topic(&[("remote.log.delete.delay.ms", "3600000")]).await;
    let (object, sound) = upload(&site).await;
    let (name, mut flipped) = (object.file_name().unwrap().to_str().unwrap(), sound.clone());
    flipped[70] ^= 1;
    for content in [None, Some(&flipped[..]), Some(&sound[1..])] {
        content.map_or_else(|| fs::remove_file(&object), |it| fs::write(&object, it)).unwrap();
        let (code, text) = site.attempt("tier check t --read", "");
        assert!(code == 10 && text.contains("run `kontiki tier repair t`"), "{text}");
        let (code, text) = site.attempt("tier describe t", "");
        assert!(code == 10 && text.contains(name), "{text}");
        assert!(site.run("tier repair t").contains("repaired"));
        assert_eq!(fs::read(&object).unwrap(), sound);
        site.run("tier describe t");
    }
    site.run("topic config --yes t --set local.retention.ms=0");
    site.until_evicted(20).await;
    site.assert_has(0..20);

    put(&object, flipped);
    assert!(!site.attempt("tier check t --read", "").1.contains("tier repair"));
    for _ in 0..2 {
        let (code, text) = site.attempt("tier repair t", "");
        assert!(code == 10 && text.contains(name), "{text}");
    }
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_names_the_corrupt_object_that_a_consumer_has_met() {
    let site = Site::start("").await;
    site.write(0..10).await;
    let object = site.objects("data").remove(0);
    site.write(10..20).await;
    let mut bytes = fs::read(&object).unwrap();
    bytes[70] ^= 1;
    put(&object, bytes);
    let name = object.file_name().unwrap().to_str().unwrap();
    eventually("a check names it", || async {
        assert_ne!(site.attempt("consume t --until-end --timeout 2", "").0, 0);
        let (code, text) = site.attempt("tier check t", "");
        if code == 10 && text.contains(name) { Ok(()) } else { Err(text) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_uploads_an_object_again_that_its_listing_lacks() {
    let site = Site::without_topic(&[]).await;
    let (object, sound) = upload(&site).await;
    fs::remove_file(&object).unwrap();
    site.produce(20..30);
    eventually("the object is back", || async { fs::read(&object).map_err(|it| it.to_string()) })
        .await;
    assert_eq!(fs::read(&object).unwrap(), sound);
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_that_a_check_prints_unblock_a_compacted_topic() {
    follow_the_check(
        Site::start("-c cleanup.policy=compact -c min.compaction.lag.ms=3600000").await,
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_that_a_check_prints_unblock_a_topic_that_inherits_compaction() {
    let site = Site::without_topic(&[("log.cleanup.policy", "compact")]).await;
    site.create("-c min.compaction.lag.ms=3600000");
    follow_the_check(site).await;
}

async fn follow_the_check(site: Site) {
    for (text, end) in [("a=1\n", 1), ("b=1\n", 2)] {
        assert_eq!(site.attempt("produce t --key-separator =", text).0, 0);
        site.until_evicted(end).await;
    }
    fs::remove_file(site.objects("data").remove(0)).expect("removed");
    let remedy = site.attempt("tier check", "").1;
    for command in remedy.split("`kontiki ").skip(1) {
        let command = command.split('`').next().expect("a command");
        site.run(&command.replace("topic config ", "topic config --yes "));
    }
    assert_eq!(site.run("consume t --until-end --key-separator ="), "b=1\n");
    site.cluster.finish();
}
