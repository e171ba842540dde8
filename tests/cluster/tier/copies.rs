//! Tests tiered storage with metadata restored from an older copy, and with clones that share the original cluster's bucket.

use std::fs;
use std::path::{Path, PathBuf};

use super::{Site, files, put};
use crate::harness::eventually;

pub(super) fn copy_tree(from: &Path, to: &Path) {
    for file in files(from) {
        let copy = to.join(file.strip_prefix(from).expect("below"));
        fs::create_dir_all(copy.parent().expect("a folder")).expect("created");
        fs::copy(file, copy).expect("copied");
    }
}

/// Runs `later`, stops the nodes, and restores their metadata directories to the state from before `later`.
pub(super) async fn roll_back_metadata(site: &mut Site, later: impl AsyncFnOnce(&Site)) {
    site.stop_all().await;
    let places =
        [1, 2, 3].map(|id| (site.data(id).join("meta"), site.data(id).with_extension("old")));
    places.iter().for_each(|(meta, old)| copy_tree(meta, old));
    site.start_all().await;
    later(site).await;
    site.stop_all().await;
    for (meta, old) in places {
        fs::remove_dir_all(&meta).expect("removed");
        fs::rename(old, meta).expect("renamed");
    }
}

/// Removes the object if `is_missing`, and otherwise flips a bit of its records. Returns its original contents.
fn damage(object: &Path, is_missing: bool) -> Vec<u8> {
    let sound = fs::read(object).expect("read");
    let mut flipped = sound.clone();
    flipped[70] ^= 1;
    if is_missing {
        fs::remove_file(object).expect("removed");
    } else {
        put(object, flipped);
    }
    sound
}

async fn until_held(site: &Site) {
    site.until("it is held", |it| {
        it["problem"].as_str().is_some_and(|it| it.contains("tier repair"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn older_metadata_skips_no_evicted_records_while_their_root_is_corrupt() {
    let mut site = Site::without_topic(&[("remote.log.delete.delay.ms", "3600000")]).await;
    site.create("--replication-factor 1");
    site.write(0..1).await;
    roll_back_metadata(&mut site, async |site| site.write(1..2).await).await;
    let root = site.objects("root").pop().unwrap();
    let sound = fs::read(&root).unwrap();
    fs::write(&root, "corrupt").unwrap();
    site.start_all().await;
    until_held(&site).await;
    put(&root, sound);
    site.write(2..3).await;
    site.assert_has(0..3);
}

#[tokio::test(flavor = "multi_thread")]
async fn older_metadata_deletes_nothing_and_is_repaired_from_the_bucket() {
    let mut site = Site::start("").await;
    site.write(0..10).await;
    roll_back_metadata(&mut site, async |site| {
        for from in [10, 20, 30] {
            site.write(from..from + 10).await;
        }
    })
    .await;
    let before = site.objects("data");
    site.start_all().await;
    until_held(&site).await;
    assert_eq!(site.objects("data"), before);
    assert!(site.run("tier repair t").contains("repaired"));
    site.write(40..50).await;
    site.assert_has(0..50);
    site.run("tier check --read");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_of_older_metadata_fails_while_an_object_is_damaged() {
    for (is_missing, repair) in [(false, "tier repair t"), (true, "tier repair t --discard")] {
        let mut site = Site::without_topic(&[("remote.log.delete.delay.ms", "3600000")]).await;
        site.create("");
        site.write(0..10).await;
        let object = site.objects("data").remove(0);
        roll_back_metadata(&mut site, async |site| {
            for from in [10, 20, 30] {
                site.write(from..from + 10).await;
            }
        })
        .await;
        site.start_all().await;
        until_held(&site).await;
        let sound = damage(&object, is_missing);
        let name = object.file_name().unwrap().to_str().unwrap();
        for command in ["tier check t --read", repair] {
            let (code, text) = site.attempt(command, "");
            assert!(code == 10 && text.contains(name), "{command}: exit code {code}: {text}");
        }
        put(&object, sound);
        site.run("tier repair t");
        site.run("tier check t --read");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_copies_the_objects_of_its_original_and_deletes_only_its_own() {
    let mut site = Site::start("").await;
    site.write(0..10).await;
    site.write(10..20).await;
    site.stop_all().await;
    let original = files(&site.bucket);
    let peers = site.cluster.node(1).setting("controller.quorum.voters").to_owned();
    let directories = [1, 2, 3].map(|id| site.data(id).display().to_string()).join(" ");
    site.run(&format!("cluster clone {directories} --peers {peers}"));
    let borrowed = site.objects("data").len();
    site.start_all().await;
    site.assert_has(0..20);
    let until_objects = async |count: usize| {
        eventually("the clone has its objects", || async {
            let found = site.objects("data");
            if found.len() == count { Ok(()) } else { Err(format!("{found:?}")) }
        })
        .await;
    };
    until_objects(2 * borrowed).await;
    site.assert_has(0..20);
    site.run("topic delete --yes t --permanent");
    until_objects(borrowed).await;
    assert!(files(&site.bucket).is_superset(&original));
    site.cluster.finish();
}

/// Runs `later`, stops the nodes, and restores their data directories to the state from before `later`.
pub(super) async fn roll_back_directories(site: &mut Site, later: impl AsyncFnOnce(&Site)) {
    site.stop_all().await;
    let places = [1, 2, 3].map(|id| site.data(id));
    places.iter().for_each(|data| copy_tree(data, &data.with_extension("old")));
    site.start_all().await;
    later(site).await;
    site.stop_all().await;
    for data in places {
        fs::remove_dir_all(&data).expect("removed");
        fs::rename(data.with_extension("old"), data).expect("renamed");
    }
}

/// Rolls the data directories back to before `later`, once the partition's old root object (its list of objects) has
/// been deleted. Then starts the nodes and waits until the partition reports that it needs `tier repair`.
async fn roll_back(site: &mut Site, later: impl AsyncFnOnce(&Site)) {
    let root = site.objects("root").pop().expect("a root");
    roll_back_directories(site, async |site| {
        later(site).await;
        eventually("the old root is deleted", || async {
            if root.exists() { Err(String::new()) } else { Ok(()) }
        })
        .await;
    })
    .await;
    site.start_all().await;
    until_held(site).await;
}

/// Damages an object while the nodes are stopped. Asserts that `tier repair` names the object, and succeeds once it is
/// restored.
async fn repair_around(site: &mut Site, object: &Path, is_missing: bool) {
    let sound = damage(object, is_missing);
    site.start_all().await;
    until_held(site).await;
    let name = object.file_name().expect("a name").to_string_lossy();
    for _ in 0..2 {
        let (code, text) = site.attempt("tier repair t", "");
        assert!(code == 10 && text.contains(&*name), "{name}: exit code {code}: {text}");
    }
    put(object, sound);
    site.run("tier repair t");
    site.run("tier check t --read");
}

async fn repair_around_the_newest(extension: &str, is_missing: bool, has_old_logs: bool) {
    let mut site = Site::without_topic(&[("remote.log.delete.delay.ms", "3600000")]).await;
    site.create("");
    site.write(0..10).await;
    let later = async |site: &Site| {
        for from in [10, 20, 30] {
            site.write(from..from + 10).await;
        }
    };
    match has_old_logs {
        true => roll_back_directories(&mut site, later).await,
        false => roll_back_metadata(&mut site, later).await,
    }
    let object = site.objects(extension).pop().expect("an object");
    repair_around(&mut site, &object, is_missing).await;
    site.produce(40..50);
    site.assert_has(0..50);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_keeps_the_offsets_of_a_missing_newer_object() {
    repair_around_the_newest("data", true, true).await;
    repair_around_the_newest("data", true, false).await;
}

/// A log end offset large enough that each tiered object has several blocks. A repair compares an object's last block
/// with the log, whereas this file's `damage` corrupts the first.
const LOG_END: u32 = 200_000;

/// Uploads the offsets 10 to `end` as one object and runs `later`, then rolls the stopped nodes back to a log that ends at
/// `LOG_END` and is uploaded up to 10. Returns the cluster and that object.
async fn roll_back_before_an_upload(end: u32, later: impl AsyncFnOnce(&Site)) -> (Site, PathBuf) {
    let mut site = Site::without_topic(&[("remote.log.delete.delay.ms", "3600000")]).await;
    site.create("");
    site.write(0..10).await;
    site.run("topic config --yes t --set local.retention.ms=1h");
    site.produce(10..LOG_END);
    let mut object = None;
    roll_back_directories(&mut site, async |site| {
        if end > LOG_END {
            site.produce(LOG_END..end);
        }
        site.run("topic config --yes t --set local.retention.ms=0");
        site.until_evicted(end).await;
        object = site.objects("data").pop();
        later(site).await;
    })
    .await;
    (site, object.expect("an object"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_uploads_a_damaged_object_again_before_it_restarts_the_log() {
    for is_missing in [false, true] {
        let (mut site, object) = roll_back_before_an_upload(LOG_END, async |site| {
            site.write(LOG_END..LOG_END + 10).await
        })
        .await;
        damage(&object, is_missing);
        site.start_all().await;
        until_held(&site).await;
        assert!(site.run("tier repair t").contains("repaired"));
        site.assert_has(0..LOG_END + 10);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_discard_uploads_a_corrupt_object_again_before_it_adopts_it() {
    let (mut site, object) = roll_back_before_an_upload(LOG_END, async |site| {
        site.run("topic trim t --to 10");
        site.until("the first object has expired", |it| it["objects"] == 1).await;
    })
    .await;
    let sound = damage(&object, false);
    site.start_all().await;
    until_held(&site).await;
    site.run("topic config --yes t --set local.retention.ms=0");
    site.run("tier repair t --discard");
    assert!(fs::read(&object).unwrap() == sound, "the object is still corrupt");
    site.run("tier check t --read");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_verifies_the_checksums_of_the_objects_that_it_adopts() {
    repair_around_the_newest("data", false, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_does_not_fall_back_from_a_corrupt_root() {
    repair_around_the_newest("root", false, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_does_not_take_a_corrupt_object_for_other_records() {
    let (mut site, object) = roll_back_before_an_upload(LOG_END + 1, async |site| {
        site.write(LOG_END + 1..LOG_END + 10).await
    })
    .await;
    repair_around(&mut site, &object, false).await;
    site.assert_has(0..LOG_END + 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_never_replaces_records_that_were_written_after_a_restore() {
    let mut site = Site::start("").await;
    site.write(0..10).await;
    roll_back(&mut site, async |site| {
        site.produce(77..78);
        site.until_evicted(11).await;
    })
    .await;
    site.produce(10..20);
    let (code, text) = site.attempt("tier repair t", "");
    assert!(code == 10 && text.contains("offsets 10 to 10"), "{text}");
    site.run("tier repair t --discard");
    site.until_evicted(20).await;
    site.assert_has(0..20);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_brings_back_uploaded_records_that_the_restored_logs_lack() {
    let mut site = Site::start("").await;
    site.write(0..10).await;
    site.run("topic config --yes t --set local.retention.ms=1h");
    site.produce(10..20);
    roll_back(&mut site, async |site| {
        site.run("topic config --yes t --set local.retention.ms=0");
        for order in ["2,3,1", "3,1,2", "1,2,3"] {
            site.lead_by(order);
        }
        site.write(20..30).await;
    })
    .await;
    assert!(site.run("tier repair t").contains("repaired"));
    site.produce(30..40);
    site.assert_has(0..40);
    site.cluster.in_sync().await;
    site.run("tier check --read");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_discard_keeps_the_older_part_of_a_compacted_object() {
    let mut site =
        Site::start("--config cleanup.policy=compact --config min.cleanable.dirty.ratio=0").await;
    let write =
        |site: &Site, text| assert_eq!(site.attempt("produce t --key-separator =", text).0, 0);
    write(&site, "a=1\nb=1\n");
    site.until_evicted(2).await;
    roll_back(&mut site, async |site| {
        write(site, "c=1\n");
        site.until("one object has all", |it| it["tiered_end_offset"] == 3 && it["objects"] == 1)
            .await;
    })
    .await;
    write(&site, "d=1\n");
    assert_eq!(site.attempt("tier repair t", "").0, 10);
    site.run("tier repair t --discard");
    assert_eq!(site.run("consume t --until-end --key-separator ="), "a=1\nb=1\nd=1\n");
    site.run("tier check --read");
}
