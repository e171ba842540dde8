//! Tests that the bucket's root objects, which list each partition's objects, and the mark that identifies the bucket
//! are rebuilt from the data objects.

use std::fs;

use super::last_copy::NO_SWEEP;
use super::{Site, files};

async fn repair_from_data_objects(site: &mut Site) {
    site.stop_all().await;
    let kept = site.objects("data");
    for file in files(&site.bucket).into_iter().filter(|it| !kept.contains(it)) {
        fs::remove_file(file).expect("removed");
    }
    site.start_all().await;
    assert!(site.run("tier repair t").contains("repaired"));
    site.run("tier check t --read");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_data_objects_bring_back_every_record_and_no_trimmed_one() {
    let mut site = Site::without_topic(&NO_SWEEP).await;
    site.create("");
    for from in [0, 10, 20] {
        site.write(from..from + 10).await;
    }
    site.run("topic trim t --to 15");
    repair_from_data_objects(&mut site).await;
    site.write(30..40).await;
    site.assert_has(15..40);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_data_objects_bring_back_a_compacted_topic() {
    let mut site = Site::start("-c cleanup.policy=compact -c min.cleanable.dirty.ratio=0").await;
    for (text, end) in [("a=1\n", 1), ("b=1\n", 2), ("a=2\n", 3)] {
        assert_eq!(site.attempt("produce t --key-separator =", text).0, 0);
        site.until("it is compacted", |it| it["local_start_offset"] == end && it["objects"] == 1)
            .await;
    }
    site.until_swept().await;
    repair_from_data_objects(&mut site).await;
    assert_eq!(site.run("consume t --until-end --key-separator ="), "b=1\na=2\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_root_is_not_rebuilt_around_a_missing_object() {
    let mut site = Site::start("--replication-factor 1").await;
    for from in [0, 10, 20] {
        site.write(from..from + 10).await;
    }
    site.until_swept().await;
    site.stop_all().await;
    let (object, aside) = (site.objects("data").remove(1), site.bucket.with_extension("aside"));
    fs::rename(&object, &aside).unwrap();
    fs::write(site.objects("root").pop().unwrap(), "corrupt").unwrap();
    site.start_all().await;
    assert_eq!(site.attempt("tier repair t", "").0, 10);
    fs::rename(aside, object).unwrap();
    site.run("tier repair t");
    site.assert_has(0..30);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_reads_its_records_although_the_original_has_deleted_that_root() {
    let mut site = Site::start("").await;
    site.write(0..10).await;
    super::copies::roll_back_directories(&mut site, async |site| {
        site.write(10..20).await;
        site.until_swept().await;
    })
    .await;
    let peers = site.cluster.node(1).setting("controller.quorum.voters").to_owned();
    let directories = [1, 2, 3].map(|id| site.data(id).display().to_string()).join(" ");
    site.run(&format!("cluster clone {directories} --peers {peers}"));
    site.start_all().await;
    site.assert_has(0..10);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_resort_for_a_lost_root_gives_up_only_the_lost_data_objects() {
    let site = Site::start("").await;
    for number in 0..3 {
        site.write(number..number + 1).await;
    }
    site.until_swept().await;
    for object in site.objects("data").into_iter().take(1).chain(site.objects("root")) {
        fs::remove_file(object).unwrap();
    }
    assert_eq!(site.attempt("tier repair t", "").0, 10);
    let (trim, advice) = ("topic trim t --partition 0 --to 1", site.attempt("tier check t", "").1);
    assert!(advice.contains(trim), "{advice}");
    site.run(trim);
    site.run("tier repair t");
    site.assert_has(1..3);
}
