//! Tests a cluster whose metadata is restored from a copy that predates a partition's objects in
//! the bucket.

use std::fs;

use serde_json::Value;

use super::copies::roll_back_metadata;
use super::{Site, files, lines};

const ENABLE: &str =
    "topic config --yes t --set remote.storage.enable=true --set local.retention.ms=0";

/// Writes 30 records, and waits until they are uploaded and evicted from local disk.
async fn write_and_evict(site: &Site) {
    for from in [0, 10, 20] {
        site.write(from..from + 10).await;
    }
}

fn find_condition(status: &Value, code: &str) -> Option<String> {
    status["conditions"].as_array()?.iter().find(|it| it["code"] == code).map(Value::to_string)
}

async fn until_condition(site: &Site, code: &str) -> String {
    let status =
        site.until_printed("cluster status", |it| find_condition(it, code).is_some()).await;
    find_condition(&status, code).expect("it was just found")
}

async fn until_no_condition(site: &Site, code: &str) {
    let is_gone = |it: &Value| it["conditions"].is_array() && find_condition(it, code).is_none();
    site.until_printed("cluster status", is_gone).await;
}

async fn forget_tiering() -> Site {
    let mut site = Site::without_topic(&[]).await;
    site.run("topic create t --partitions 1 --replication-factor 1");
    roll_back_metadata(&mut site, async |site| {
        site.run(ENABLE);
        write_and_evict(site).await;
    })
    .await;
    site.start_all().await;
    assert!(until_condition(&site, "tier-records-unlisted").await.contains("offsets 0 to 29"));
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn evicted_records_do_not_count_as_deleted_and_trimmed_ones_do() {
    let mut site = Site::start("--replication-factor 1").await;
    roll_back_metadata(&mut site, async |site| {
        write_and_evict(site).await;
        site.run("topic trim t --to 10");
    })
    .await;
    site.start_all().await;
    let row = site.until_evicted(30).await;
    assert_eq!(row["start_offset"], 10, "{row}");
    assert_eq!(site.attempt("tier check t", "").0, 10);
    site.run("tier repair t");
    site.assert_has(10..30);
}

#[tokio::test(flavor = "multi_thread")]
async fn forgotten_tiering_is_named_and_repaired_also_on_a_new_replica() {
    let site = forget_tiering().await;
    let other = site.until_evicted(30).await["leader"].as_i64().unwrap() % 3 + 1;
    site.lead_by(&other.to_string());
    let row =
        site.until("it has moved", |it| it["leader"] == other && it["end_offset"] == 30).await;
    assert_eq!(row["start_offset"], 0, "{row}");
    for command in ["tier describe", "tier check", "tier repair t"] {
        let (code, text) = site.attempt(command, "");
        assert!(
            code == 10 && text.contains("remote.storage.enable=true"),
            "{command}: {code}: {text}"
        );
    }
    site.run(ENABLE);
    site.until_repaired().await;
    site.assert_has(0..30);
    until_no_condition(&site, "tier-objects-unknown").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trim_gives_up_the_records_of_forgotten_tiering() {
    let site = forget_tiering().await;
    site.produce(30..35);
    site.run("topic trim t --to 30");
    site.assert_has(30..35);
    until_no_condition(&site, "tier-records-unlisted").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_objects_of_a_forgotten_topic_are_named_until_they_are_purged() {
    let mut site = Site::without_topic(&[]).await;
    roll_back_metadata(&mut site, async |site| {
        site.create("");
        site.write(0..10).await;
    })
    .await;
    site.start_all().await;
    let object = site.objects("data").remove(0);
    let id = object.iter().nth_back(3).unwrap().to_str().unwrap();
    assert!(until_condition(&site, "tier-objects-unknown").await.contains(id));
    assert!(site.attempt("doctor", "").1.contains(id));
    site.run(&format!("tier purge --yes --topic-id={id}"));
    site.until_no_objects().await;
    until_no_condition(&site, "tier-objects-unknown").await;
}

/// Removes the `kontiki-evicted` files, so that the logs look as if an earlier release had written
/// them.
fn remove_lists_of_evictions(site: &Site) {
    let all = site.cluster.ids().into_iter().flat_map(|id| files(&site.data(id)));
    let lists = all.filter(|it| it.ends_with("kontiki-evicted"));
    assert_ne!(lists.map(|it| fs::remove_file(it).expect("removed")).collect::<Vec<_>>(), []);
}

#[tokio::test(flavor = "multi_thread")]
async fn evictions_that_no_log_has_recorded_are_found_in_the_bucket() {
    let mut site = Site::start("--replication-factor 1").await;
    roll_back_metadata(&mut site, write_and_evict).await;
    remove_lists_of_evictions(&site);
    site.start_all().await;
    let row =
        site.until("it is held", |it| it["problem"].to_string().contains("tier repair")).await;
    assert_eq!(row["start_offset"], 0, "{row}");
    site.run("tier repair t");
    site.assert_has(0..30);
}

/// Builds a cluster with four one-record objects in tiered storage, whose metadata is restored from a copy that lists
/// only the first. The root objects, which list a partition's objects in the bucket, are deleted too.
async fn forget_objects_and_roots() -> Site {
    let mut site = Site::start("--replication-factor 1").await;
    site.write(0..1).await;
    roll_back_metadata(&mut site, async |site| {
        for number in 1..4 {
            site.write(number..number + 1).await;
        }
    })
    .await;
    site.objects("root").iter().for_each(|it| fs::remove_file(it).expect("removed"));
    site.start_all().await;
    site.until("it is held", |it| it["problem"].is_string()).await;
    site
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_needs_only_the_data_objects() {
    let site = forget_objects_and_roots().await;
    site.run("tier repair t");
    site.write(4..5).await;
    site.assert_has(0..5);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_discard_gives_up_only_the_offsets_that_the_refusal_has_named() {
    let site = forget_objects_and_roots().await;
    let objects = site.objects("data");
    [1, 3].into_iter().for_each(|it| fs::remove_file(&objects[it]).unwrap());
    let (code, text) = site.attempt("tier repair t", "");
    assert!(code == 10 && text.contains("offsets 1 to 1, 3 to 3 "), "{text}");
    site.run("tier repair t --discard");
    site.write(4..5).await;
    assert_eq!(site.run("consume t --until-end"), [0..1, 2..3, 4..5].map(lines).concat());
    site.run("tier check t --read");
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_from_before_tiering_was_turned_off_is_named() {
    let off = "topic config --yes t --set remote.storage.enable=false --set remote.log.delete.on.disable=true";
    let mut site = Site::start("--replication-factor 1").await;
    site.write(0..10).await;
    roll_back_metadata(&mut site, async |site| {
        site.run(off);
        site.produce(10..20);
        site.until_no_objects().await;
    })
    .await;
    site.start_all().await;
    site.until("it is named", |it| it["problem"].to_string().contains("turn it off again")).await;
    site.run(off);
    site.assert_has(10..20);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_older_retention_deletes_nothing_before_the_repair() {
    let keep = "topic config t --set remote.storage.enable=true --set retention.ms=-1";
    for was_tiered in [true, false] {
        let mut site = Site::without_topic(&[("log.retention.check.interval.ms", "10")]).await;
        site.run(&format!("topic create t --assign 0=1 -c retention.ms=1 -c segment.ms=1 -c remote.storage.enable={was_tiered}"));
        roll_back_metadata(&mut site, async |site| {
            site.run(keep);
            for number in 0..4 {
                site.produce(number..number + 1);
                site.until("it uploads", |it| it["tiered_end_offset"] == number).await;
            }
        })
        .await;
        site.start_all().await;
        until_condition(&site, if was_tiered { "tier-failing" } else { "tier-objects-unknown" })
            .await;
        site.run(keep);
        site.until_repaired().await;
        site.assert_has(0..4);
    }
}
