//! Tests scheduled backups, and restoring a cluster of which only the bucket is left.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use kontiki_protocol::types::time;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::copies::copy_tree;
use super::{Site, URL, files, lines, put};
use crate::harness::eventually;

pub(super) const SCHEDULE: [(&str, &str); 2] =
    [("remote.backup.interval.ms", "200"), ("remote.backup.keep", "2")];
const COPY_RATE: &str = "remote.log.manager.copy.max.bytes.per.second";
pub(super) const COMMITTED: &str = "--until-end --isolation-level read_committed";

impl Site {
    pub(super) fn url(&self) -> String {
        format!("file://{}", self.bucket.display())
    }

    pub(super) fn folder(&self) -> PathBuf {
        let cluster = self.cluster.get(self.cluster.any(), "/v1/cluster").expect("answered").json();
        self.bucket.join(cluster["cluster_id"].as_str().expect("an id"))
    }

    /// Waits for two new scheduled backups, because the first may have listed the tiered partitions' objects before
    /// this call.
    pub(super) async fn until_backed_up(&self) {
        for _ in 0..2 {
            let now_ms = time::wall_ms();
            self.until_printed("tier describe", |it| {
                it["backups"]["taken_ms"].as_i64() > Some(now_ms)
            })
            .await;
        }
    }

    /// Waits until the backup schedule has run more often than the number of backups (generations) that it keeps,
    /// counting incomplete ones. Returns the generations that are then listed.
    pub(super) async fn until_more_generations(&self) -> Vec<Value> {
        let list = format!("backup list {}", self.folder().display());
        let newest = |it: &Value| it["generations"].as_array()?.last()?["generation"].as_u64();
        let wanted = newest(&self.json(&list)).expect("a generation") + 3;
        let listing = self.until_printed(&list, |it| newest(it) >= Some(wanted)).await;
        listing["generations"].as_array().expect("a list").clone()
    }

    /// Takes the backup lock, so that no backup is taken or removed until the returned file is dropped.
    pub(super) async fn hold_backups(&self) -> File {
        let lock = File::open(self.folder().join("backups/lock")).expect("opened");
        eventually("no backup is being written", || async {
            lock.try_lock_shared().map_err(|it| it.to_string())
        })
        .await;
        lock
    }
}

/// The bucket of a cluster whose nodes are all lost.
struct Lost {
    bucket: TempDir,
    folder: PathBuf,
    url: String,
}

pub(super) fn make_old(folder: &Path) {
    for file in files(folder) {
        File::open(file).and_then(|it| it.set_modified(SystemTime::UNIX_EPOCH)).expect("set");
    }
}

/// Builds a cluster and keeps only its bucket. Topic `t` has the records 0 to 19, a committed and an aborted
/// record whose markers are not uploaded, and then 20 to 29. One more transaction is open in `t` and in the
/// untiered topic `u`.
async fn lost_cluster() -> Lost {
    let mut site = Site::without_topic(&SCHEDULE).await;
    site.create("");
    site.run("topic create u --partitions 1");
    site.write(0..10).await;
    for order in ["2,3,1", "3,1,2", "1,2,3"] {
        site.lead_by(order);
    }
    site.write(10..20).await;
    assert_eq!(site.run("consume t --group g --count 5"), lines(0..5));

    let client = site.cluster.client().await;
    let begin = async |id: &str| {
        let mut transaction =
            client.transactional(id, Duration::from_secs(600)).await.expect("begun");
        for topic in ["t", "u"] {
            transaction.send(topic, 0, &[(None, Some(id.as_bytes()))]).await.expect("sent");
        }
        transaction
    };
    let (mut committed, mut aborted) = (begin("committed").await, begin("aborted").await);
    site.until("their segments are closed", |it| it["lag_bytes"] == it["local_bytes"]).await;
    site.run("topic config --yes t --set local.retention.ms=1h");
    committed.commit().await.expect("committed");
    aborted.abort().await.expect("aborted");
    site.until("their records are uploaded", |it| it["tiered_end_offset"] == 22).await;
    site.produce(20..30);
    let _open = begin("open").await;
    site.until_backed_up().await;
    let bucket = tempfile::tempdir().expect("created");
    let folder = bucket.path().join(site.folder().file_name().expect("an id"));
    let _held = site.hold_backups().await;
    site.cluster.ids().into_iter().for_each(|id| site.cluster.kill(id));
    copy_tree(&site.bucket, bucket.path());
    Lost { url: format!("file://{}", bucket.path().display()), bucket, folder }
}

fn assert_restored(site: &Site) {
    assert_eq!(
        site.run(&format!("consume t {COMMITTED}")),
        format!("{}committed\n{}", lines(0..20), lines(20..30))
    );
    assert_eq!(site.run(&format!("consume u {COMMITTED}")), "committed\n");
    // Offsets and markers, as a copy sees them.
    let copy = site.cluster.directory().join(format!("copy-{}", time::wall_ms()));
    site.run(&format!("backup create {} --topic t", copy.display()));
    let text = fs::read_to_string(copy.join("manifest-1")).expect("read");
    let manifest: Value =
        serde_json::from_str(text.split_once('\n').expect("a header").1).expect("JSON");
    let partition = &manifest["topics"][0]["partitions"][0];
    assert_eq!((&partition["end_offset"], &partition["open"]), (&json!(36), &json!([])));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_cluster_serves_its_objects_at_once_and_is_purged_when_they_are_copied() {
    let Lost { bucket: _bucket, folder, url } = lost_cluster().await;
    let purge = format!("tier purge --yes {}", folder.display());
    let mut site = Site::without_topic(&[(URL, &url), SCHEDULE[0]]).await;
    site.until_backed_up().await;
    site.run(&format!("broker config --set {COPY_RATE}=1"));
    let report = site.json(&format!("restore {url}"));
    assert!(report["restored"] == true && report["tiered_size"].as_u64() > Some(0), "{report}");
    assert_eq!(site.until("it is led", |it| it["borrows"].is_boolean()).await["borrows"], true);
    assert_restored(&site);
    assert_eq!(site.run("consume t --group g --count 1"), "5\n");
    assert_eq!(site.json(&format!("restore {url} --resume"))["restored"], true);

    assert!(site.attempt(&purge, "").1.contains("may be running"));
    make_old(&folder);
    assert!(site.attempt(&purge, "").1.contains("topic t of cluster"));
    site.run(&format!("broker config --unset {COPY_RATE}"));
    fs::write(folder.join("notes"), "").unwrap();
    site.until_printed(&purge, |it| it["deleted"] == true).await;
    assert_eq!(files(&folder), BTreeSet::from([folder.join("notes")]));
    site.stop_all().await;
    site.start_all().await;
    assert_restored(&site);
    site.run("tier check --read");
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_another_bucket_imports_the_objects_unless_one_is_damaged() {
    let Lost { bucket, folder, url } = lost_cluster().await;
    let site = Site::without_topic(&[]).await;
    let object =
        files(&folder).into_iter().find(|it| it.extension() == Some("data".as_ref())).unwrap();
    let sound = fs::read(&object).unwrap();
    let dumped = site.run(&format!("log dump file://{} --records", object.display()));
    assert!(dumped.contains("offset=9 ") && dumped.contains("value=\"9\""), "{dumped}");
    put(&object, [&sound[..70], &[!sound[70]], &sound[71..]].concat());
    assert_eq!(site.attempt(&format!("log dump {}", object.display()), "").0, 10);
    assert_eq!(site.attempt(&format!("backup verify {url}"), "").0, 10);
    assert!(site.attempt(&format!("restore {url}"), "").1.contains("checksum mismatch"));

    put(&object, sound);
    site.run(&format!("backup verify {url}"));
    site.run(&format!("restore {url}"));
    drop(bucket);
    assert_restored(&site);
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_keeps_trimmed_records_and_deleted_topics_until_it_is_removed() {
    let site = Site::without_topic(&SCHEDULE).await;
    site.create("");
    site.write(0..10).await;
    site.write(10..20).await;
    site.until_backed_up().await;
    let (held, pinned) = (site.hold_backups().await, site.objects("data"));
    site.write(20..30).await;
    site.run("topic trim t --to end");
    let until_objects = async |what, holds: &dyn Fn(&[PathBuf]) -> bool| {
        eventually(what, || async {
            let found = site.objects("data");
            if holds(&found) { Ok(()) } else { Err(format!("{found:?}")) }
        })
        .await;
    };
    until_objects("only the pinned objects are left", &|it| it == pinned).await;
    site.run("topic delete --yes t");
    site.run(&format!("broker config --set {COPY_RATE}=1"));
    site.run(&format!("restore {} --topic t", site.url()));

    // The restored topic keeps them after the last backup of the deleted one.
    drop(held);
    site.until_backed_up().await;
    site.until_backed_up().await;
    site.assert_has(0..20);
    site.run(&format!("broker config --unset {COPY_RATE}"));
    until_objects("the deleted topic is purged", &|it| !it.iter().any(|it| pinned.contains(it)))
        .await;
    site.run("tier check --read");
    site.assert_has(0..20);
    let backups = site.folder().join("backups");
    let create = format!("backup create {}", backups.display());
    eventually("a command may not add a generation", || async {
        let (_, text) = site.attempt(&create, "");
        if text.contains("folder of the scheduled backups") { Ok(()) } else { Err(text) }
    })
    .await;
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_under_another_name_shares_no_object_with_its_original() {
    let site = Site::without_topic(&SCHEDULE).await;
    site.create("");
    site.write(0..10).await;
    site.write(10..20).await;
    site.until_backed_up().await;
    let (held, originals) = (site.hold_backups().await, site.objects("data"));
    let restore = format!("restore {} --topic t --as copy", site.url());
    site.run(&format!("broker config --set {COPY_RATE}=1"));
    site.run(&restore);
    site.run(&format!("{restore} --resume"));
    let row = |it: &Value| it["partitions"][0].clone();
    let copy = site.until_printed("tier describe copy", |it| row(it)["borrows"].is_boolean()).await;
    assert_eq!(row(&copy)["borrows"], false);
    drop(held);
    site.run(&format!("broker config --unset {COPY_RATE}"));
    site.until_printed("tier describe copy", |it| row(it)["local_start_offset"] == 20).await;
    assert_eq!(site.run("consume copy --until-end"), lines(0..20));

    site.run("topic trim copy --to end");
    eventually("only the original's objects are left", || async {
        let found = site.objects("data");
        if found == originals { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
    site.assert_has(0..20);
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn another_broker_takes_over_and_a_missing_object_fails_the_backup() {
    let mut site = Site::without_topic(&SCHEDULE).await;
    site.create("");
    site.write(0..10).await;
    site.until_backed_up().await;
    site.cluster.kill(1);
    site.until_backed_up().await;
    assert_eq!(site.json("tier describe")["backups"]["node_id"], 2);

    let object = site.objects("data").remove(0);
    fs::rename(&object, object.with_extension("away")).unwrap();
    let is_named = |it: &Value| {
        it["backups"]["problem"].as_str().is_some_and(|it| it.contains("it is missing"))
    };
    let sound = site.until_printed("tier describe", is_named).await["backups"]["generation"]
        .as_u64()
        .unwrap();
    site.until_more_generations().await;
    assert_eq!(site.json("tier describe")["backups"]["generation"], sound);
    assert!(site.folder().join(format!("backups/manifest-{sound}")).exists());
    fs::rename(object.with_extension("away"), object).unwrap();
    site.until_printed("tier describe", |it| {
        it["backups"].is_object() && it["backups"]["problem"].is_null()
    })
    .await;
    let metrics = site.cluster.get(2, "/metrics").unwrap().body;
    assert!(metrics.contains("\nkontiki_tier_backup_age_seconds "), "{metrics}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_backup_is_not_recent_for_the_broker_that_takes_over() {
    let mut site = Site::without_topic(&SCHEDULE).await;
    site.create("");
    site.write(0..10).await;
    site.until_backed_up().await;
    fs::remove_file(site.objects("data").remove(0)).unwrap();
    let is_named = |it: &Value| {
        it["backups"]["problem"].as_str().is_some_and(|it| it.contains("it is missing"))
    };
    let before = site.until_printed("tier describe", is_named).await["backups"].clone();

    site.stop_all().await;
    for id in site.cluster.ids() {
        site.cluster.node(id).set(SCHEDULE[0].0, "86400000");
    }
    site.start_all().await;
    let after =
        site.until_printed("tier describe", |it| it["backups"]["generation"].is_u64()).await;
    assert_eq!(after["backups"]["generation"], before["generation"]);
    assert!(is_named(&after), "{after}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_cluster_with_the_same_id_leaves_the_backups_alone() {
    let Lost { bucket: _bucket, folder, url } = lost_cluster().await;
    let id = folder.file_name().unwrap().to_str().unwrap();
    let before = fs::read(folder.join("backups/kontiki-backup")).unwrap();
    let site =
        Site::without_topic(&[(URL, &url), ("cluster.id", id), SCHEDULE[0], SCHEDULE[1]]).await;
    let is_refused = |it: &Value| {
        it["backups"]["problem"].as_str().is_some_and(|it| it.contains("another cluster.id"))
    };
    site.until_printed("tier describe", is_refused).await;
    assert_eq!(fs::read(folder.join("backups/kontiki-backup")).unwrap(), before);
    assert!(site.attempt(&format!("restore {url}"), "").1.contains("with another id"));
    site.run(&format!("restore {url} --topic *"));
    assert_restored(&site);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_objects_of_a_topic_that_is_gone_are_purged_by_its_id() {
    let site = Site::start("").await;
    site.write(0..10).await;
    let object = site.objects("data").remove(0);
    let topic = object.ancestors().nth(3).unwrap();
    let (id, gone) = (topic.file_name().unwrap().to_str().unwrap(), "AAAAAAAAAAAAAAAAAAAABw");
    assert!(
        site.attempt(&format!("tier purge --yes --topic-id {id}"), "").1.contains("which exists")
    );
    let left = topic.with_file_name(gone).join(object.strip_prefix(topic).unwrap());
    fs::create_dir_all(left.parent().unwrap()).unwrap();
    fs::copy(&object, &left).unwrap();
    site.run(&format!("tier purge --yes --topic-id {gone}"));
    eventually("it is purged", || async {
        if left.exists() { Err(String::new()) } else { Ok(()) }
    })
    .await;
    site.assert_has(0..10);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_golden_bucket_restores() {
    let (site, golden) = (
        Site::without_topic(&[]).await,
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/backup-2"),
    );
    copy_tree(&golden, &site.bucket);
    site.run(&format!("backup verify {}", site.url()));
    site.run(&format!("restore {} --config retention.ms=-1", site.url()));
    assert_restored(&site);
}
