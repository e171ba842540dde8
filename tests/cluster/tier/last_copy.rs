//! Tests that replicas keep their local records while the bucket lacks an intact copy of them.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use super::copies::copy_tree;
use super::{Site, URL, files, put};
use crate::harness::eventually;
use crate::observability::conditions::condition;

pub(super) const NO_SWEEP: [(&str, &str); 1] = [("remote.log.delete.delay.ms", "3600000")];

/// Starts a cluster with a tiered topic that rolls a segment at each write and keeps its uploaded
/// records on disk.
async fn uploading(replicas: &str) -> Site {
    let site = Site::without_topic(&NO_SWEEP).await;
    site.run(&format!(
        "topic create t --assign 0={replicas} -c remote.storage.enable=true -c segment.ms=1"
    ));
    site.produce(0..1);
    upload_up_to(&site, 1).await;
    site
}

async fn upload_up_to(site: &Site, end: u32) {
    site.produce(end..end + 1);
    site.until("it uploads", |it| it["tiered_end_offset"] == end).await;
}

async fn restart_with(site: &mut Site, bucket: &Path) {
    site.stop_all().await;
    for id in site.cluster.ids() {
        site.cluster.node(id).set(URL, &format!("file://{}", bucket.display()));
    }
    site.start_all().await;
}

pub(super) fn flip_a_bit(object: &Path) {
    let mut bytes = fs::read(object).expect("read");
    bytes[30] ^= 1;
    put(object, bytes);
}

async fn evict_and_read(site: &Site, end: u32) {
    site.run("topic config --yes t --set local.retention.ms=0");
    site.until_evicted(end).await;
    site.run("tier check t --read");
    site.assert_has(0..end);
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_written_to_a_bare_mount_point() {
    let mut site = Site::start("").await;
    let [mount, bare, next] = ["mount", "bare", "next"].map(|it| site.bucket.with_extension(it));
    let point_at = |target: &Path| {
        symlink(target, &next).unwrap();
        fs::rename(&next, &mount).unwrap();
    };
    fs::create_dir(&bare).unwrap();
    point_at(&site.bucket);
    site.cluster
        .ids()
        .into_iter()
        .for_each(|id| site.cluster.node(id).set(NO_SWEEP[0].0, NO_SWEEP[0].1));
    restart_with(&mut site, &mount).await;
    site.run("topic config t --set segment.ms=1");
    site.write(0..10).await;
    point_at(&bare);
    site.produce(10..20);
    site.produce(20..30);
    site.until("it is stalled", |it| it["problem"].is_string()).await;
    assert_eq!(site.attempt("tier repair t", "").0, 10);
    point_at(&site.bucket);
    evict_and_read(&site, 30).await;
    assert_eq!(files(&bare).first(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_the_bucket_gets_the_objects_that_it_has_missed() {
    let mut site = uploading("1,2,3").await;
    let new = site.bucket.with_extension("new");
    site.stop_all().await;
    copy_tree(&site.bucket, &new);
    site.start_all().await;
    upload_up_to(&site, 2).await;
    upload_up_to(&site, 3).await;
    restart_with(&mut site, &new).await;
    evict_and_read(&site, 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_that_is_lost_unnoticed_is_uploaded_again_before_the_eviction() {
    let site = uploading("1,2,3").await;
    upload_up_to(&site, 2).await;
    let objects = site.objects("data");
    fs::remove_file(&objects[0]).unwrap();
    fs::write(&objects[1], "cut short").unwrap();
    evict_and_read(&site, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_repairs_an_object_that_a_leader_without_its_records_has_found_corrupt() {
    let site = uploading("1").await;
    upload_up_to(&site, 2).await;
    site.lead_by("2,1");
    site.until("it has skipped records", |it| it["local_start_offset"] == 1).await;
    let object = site.objects("data").remove(0);
    let sound = fs::read(&object).unwrap();
    flip_a_bit(&object);
    assert_eq!(site.attempt("tier check t --read", "").0, 10);
    site.run("topic config --yes t --set local.retention.ms=0");
    eventually("it is repaired", || async {
        (fs::read(&object).unwrap() == sound).then_some(()).ok_or_else(String::new)
    })
    .await;
    evict_and_read(&site, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_is_reported_through_restarts_until_it_is_repaired() {
    let mut site = Site::without_topic(&NO_SWEEP).await;
    site.create("--replication-factor 1");
    site.write(0..10).await;
    site.write(10..20).await;
    let (object, aside) = (site.objects("data").remove(0), site.bucket.with_extension("aside"));
    fs::rename(&object, &aside).unwrap();
    assert_eq!(site.attempt("tier check t", "").0, 10);
    site.stop_all().await;
    site.start_all().await;
    let name = object.file_name().unwrap().to_str().unwrap();
    site.until_printed("cluster status", |it| {
        condition(it, "tier-failing").to_string().contains(name)
    })
    .await;
    fs::rename(aside, &object).unwrap();
    site.run("tier check t");
    site.run("tier describe t");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_replica_copies_all_records_while_the_bucket_is_lost() {
    let site = uploading("1").await;
    upload_up_to(&site, 2).await;
    fs::rename(&site.bucket, site.bucket.with_extension("lost")).unwrap();
    assert_eq!(site.attempt("tier check t", "").0, 10);
    site.lead_by("2");
    site.run(
        "topic config --yes t --set remote.storage.enable=false --set remote.log.delete.on.disable=true",
    );
    site.assert_has(0..3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_has_only_a_part_of_a_lost_object_keeps_it() {
    let site = uploading("1,2").await;
    site.run("topic config t --set segment.ms=1h");
    site.produce(2..3);
    site.run("topic config t --set segment.ms=1");
    upload_up_to(&site, 3).await;
    site.run("topic trim t --to 2");
    let (object, aside) =
        (site.objects("data").pop().unwrap(), site.bucket.with_extension("aside"));
    site.until("the trim is applied", |it| it["objects"] == 1).await;
    fs::rename(&object, &aside).unwrap();
    site.run("topic config --yes t --set local.retention.ms=0");
    site.until_printed("cluster status", |it| condition(it, "tier-eviction-blocked").is_object())
        .await;
    site.lead_by("2,1");
    site.assert_has(2..4);
    site.run("tier repair t");
    site.until_evicted(4).await;
    site.assert_has(2..4);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_corrupt_object_is_forgotten_in_a_restart_however_many_there_are() {
    let mut site = uploading("1").await;
    for end in 2..12 {
        upload_up_to(&site, end).await;
    }
    site.objects("data").iter().for_each(|it| flip_a_bit(it));
    assert_eq!(site.attempt("tier check t --read", "").0, 10);
    site.stop_all().await;
    site.start_all().await;
    site.run("tier repair t");
    evict_and_read(&site, 12).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_object_that_compaction_has_met_is_repaired() {
    let site = Site::without_topic(&NO_SWEEP).await;
    site.run("topic create t --assign 0=1 -c remote.storage.enable=true -c segment.ms=1");
    for text in ["a=1\n", "a=2\n", "b=1\n"] {
        assert_eq!(site.attempt("produce t --key-separator =", text).0, 0);
    }
    site.until("it uploads", |it| it["tiered_end_offset"] == 2).await;
    site.objects("data").iter().for_each(|it| flip_a_bit(it));
    site.run("topic config --yes t --set cleanup.policy=compact");
    site.until_printed("tier check t", |it| it["partitions"][0]["corrupt"][0].is_object()).await;
    site.attempt("tier check t --read", "");
    site.run("tier repair t");
    site.run("topic config --yes t --set local.retention.ms=0");
    site.until_evicted(3).await;
    assert!(site.run("consume t --until-end --key-separator =").ends_with("a=2\nb=1\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_returning_follower_saves_the_records_of_a_lost_object() {
    let mut site = uploading("1,2,3").await;
    site.cluster.stop(3).await;
    upload_up_to(&site, 2).await;
    site.run("topic config --yes t --set local.retention.ms=0");
    site.until_evicted(3).await;
    let object = site.objects("data").remove(0);
    let header = fs::read(&object).unwrap()[..61].to_vec();
    fs::remove_file(object).unwrap();
    assert_eq!(site.attempt("tier check t", "").0, 10);
    site.cluster.restart(3).await;
    site.cluster.in_sync().await;
    let is_saved = |it: &std::path::PathBuf| fs::read(it).is_ok_and(|it| it.starts_with(&header));
    // Its own eviction may come first, and upload the object again.
    assert!(files(&site.data(3)).iter().chain(&site.objects("data")).any(is_saved));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_copies_the_records_of_an_object_that_is_lost_unnoticed() {
    let site = uploading("1").await;
    upload_up_to(&site, 2).await;
    fs::remove_file(site.objects("data").remove(0)).unwrap();
    site.lead_by("2");
    let row = site.until("it has moved", |it| it["leader"] == 2).await;
    assert_eq!(row["local_start_offset"], 0, "{row}");
    evict_and_read(&site, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_has_a_follower_upload_what_the_leader_has_skipped() {
    let site = uploading("1").await;
    upload_up_to(&site, 2).await;
    site.lead_by("2,1");
    site.until("it has skipped records", |it| it["local_start_offset"] == 1).await;
    fs::remove_file(site.objects("data").remove(0)).unwrap();
    site.until_repaired().await;
    site.assert_has(0..3);
}
