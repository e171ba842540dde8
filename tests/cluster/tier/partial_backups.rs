//! Tests backups of a degraded cluster, and restores of a damaged backup.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use super::backups::{COMMITTED, SCHEDULE};
use super::copies::{copy_tree, roll_back_metadata};
use super::last_copy::flip_a_bit;
use super::{Site, files, lines};
use crate::observability::conditions::condition;

/// Settings for scheduled backups with unreplicated internal topics, so that stopping one broker
/// can take a coordinator down.
const FRAGILE: [(&str, &str); 4] = [
    SCHEDULE[0],
    SCHEDULE[1],
    ("offsets.topic.replication.factor", "1"),
    ("transaction.state.log.replication.factor", "1"),
];

impl Site {
    #[track_caller]
    fn assert_refused(&self, line: &str, words: &[&str]) {
        let (code, text) = self.attempt(line, "");
        assert!(code == 1 && words.iter().all(|it| text.contains(it)), "{line}: {code}: {text}");
    }

    async fn until_condition(&self, code: &str) -> Value {
        let status =
            self.until_printed("cluster status", |it| condition(it, code).is_object()).await;
        condition(&status, code).clone()
    }

    /// Deletes topic `t` and restores it with `--partial`. Returns the cause that the restore gives
    /// for the lost part.
    fn salvage(&self) -> String {
        self.run("topic delete --yes t");
        let restore = format!("restore {} --topic t", self.url());
        self.assert_refused(&restore, &["t-0: ", "--partial"]);
        let report = self.run(&format!("{restore} --partial --output json"));
        self.run(&format!("{restore} --partial --resume"));
        let report: Value = serde_json::from_str(&report).expect("JSON");
        report["left_out"][0]["cause"].as_str().unwrap_or_default().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_names_a_leaderless_partition_takes_the_rest_and_keeps_the_complete_generations() {
    let mut site = Site::without_topic(&FRAGILE).await;
    site.create("");
    site.run("topic create scratch --assign 0=3");
    assert_eq!(site.attempt("produce scratch", "kept\n").0, 0);
    site.write(0..20).await;
    site.run("consume t --group g --count 5");
    site.run("partition move __consumer_offsets 0 --to 3");
    site.run("partition status --wait");
    site.until_backed_up().await;
    site.cluster.kill(3);
    site.write(20..40).await;
    site.until_condition("backup-incomplete").await;
    let listed = site.until_more_generations().await;
    let complete = Vec::from_iter(listed.iter().map(|it| it["problem"].is_null()));
    assert!(
        complete.starts_with(&[true, true]) && complete.ends_with(&[false, false]),
        "{listed:?}"
    );
    let named = site.until_condition("backup-incomplete").await;
    assert_eq!(named["topics"], json!(["__consumer_offsets", "scratch"]));

    let (held, url) = (site.hold_backups().await, site.url());
    assert!(site.run(&format!("backup list {url}")).contains("is incomplete: scratch-0: "));
    assert_eq!(site.attempt(&format!("backup verify {url}"), "").0, 10);
    let copy = tempfile::tempdir().unwrap();
    copy_tree(&site.bucket, copy.path());
    drop(held);
    site.cluster.restart(3).await;
    site.until_printed(&format!("backup verify {url}"), |it| it["problems"] == json!([])).await;
    drop(site);

    let (target, url) = (Site::without_topic(&[]).await, copy.path().display());
    let last_complete = format!("--generation {},", listed[1]["generation"]);
    target.assert_refused(&format!("restore {url}"), &["scratch-0", "--partial", &last_complete]);
    target.run(&format!("restore {url} --exclude-topic scratch --skip groups --dry-run"));
    assert!(target.run(&format!("restore {url} --partial")).contains("restored a part of"));
    target.assert_has(0..40);
    assert_eq!(target.run("consume scratch --until-end"), "kept\n");
    assert_eq!(target.run("consume t --group g --count 1"), "5\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_without_a_transaction_coordinator_has_the_records_and_says_so() {
    let mut site = Site::without_topic(&FRAGILE).await;
    site.create("");
    let client = site.cluster.client().await;
    client.transactional("id", Duration::from_secs(600)).await.unwrap();
    site.run("partition move __transaction_state 0 --to 3");
    site.run("partition status --wait");
    site.until_backed_up().await;
    let held = site.hold_backups().await;
    site.write(0..10).await;
    site.cluster.kill(3);
    drop(held);
    site.until_printed("tier describe", |it| {
        it["backups"]["problem"].as_str().is_some_and(|it| it.contains("transactions at the cut"))
    })
    .await;
    // The next backup would hold the lock while it waits for the coordinator.
    site.cluster.ids().into_iter().filter(|id| *id != 3).for_each(|id| site.cluster.kill(id));
    let copy = tempfile::tempdir().unwrap();
    copy_tree(&site.bucket, copy.path());
    drop(site);

    let target = Site::without_topic(&[]).await;
    let restore = format!("restore {}", copy.path().display());
    target.assert_refused(&restore, &["transactions at the cut", "--partial"]);
    target.run(&format!("{restore} --partial"));
    target.assert_has(0..10);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_restore_takes_what_is_left_of_objects_lists_and_files() {
    let site = Site::without_topic(&SCHEDULE).await;
    site.create("");
    for number in 0..3 {
        site.write(number..number + 1).await;
    }
    site.run("topic config --yes t --set local.retention.ms=1h");
    site.until_backed_up().await;
    // One file gets both records.
    let held = site.hold_backups().await;
    site.produce(3..4);
    site.produce(4..5);
    drop(held);
    site.until_backed_up().await;
    let _held = site.hold_backups().await;
    let (objects, roots) = (site.objects("data"), site.objects("root"));

    let away = site.bucket.with_extension("away");
    for (lost, left) in [(0, "1\n2\n3\n4\n"), (1, "0\n2\n3\n4\n")] {
        fs::rename(&objects[lost], &away).unwrap();
        assert_eq!(site.salvage(), format!("offsets {lost} to {lost} are unreadable"));
        assert_eq!(site.run("consume t --until-end"), left);
        fs::rename(&away, &objects[lost]).unwrap();
    }

    roots.iter().for_each(|it| _ = fs::remove_file(it));
    assert_eq!(site.salvage(), "");
    site.assert_has(0..5);

    let file = files(&site.folder().join("backups/data")).pop_last().unwrap();
    let bytes = fs::read(&file).unwrap();
    fs::write(&file, &bytes[..bytes.len() - 1]).unwrap();
    fs::remove_file(&objects[1]).unwrap();
    assert_eq!(site.salvage(), "offsets 1 to 1, 4 to 4 are unreadable");
    site.run("topic config --yes t --set local.retention.ms=0");
    site.write(5..6).await;
    assert_eq!(site.run("consume t --until-end"), "0\n2\n3\n5\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_abort_marker_commits_no_record() {
    let site = Site::without_topic(&[]).await;
    site.run("topic create t --partitions 1");
    let (client, backup) = (site.cluster.client().await, site.bucket.with_extension("backup"));
    let back_up = || site.run(&format!("backup create {}", backup.display()));
    let mut producer = client.transactional("id", Duration::from_secs(600)).await.unwrap();
    producer.send("t", 0, &[(None, Some(b"aborted"))]).await.unwrap();
    back_up();
    producer.abort().await.unwrap();
    back_up();
    producer.send("t", 0, &[(None, Some(b"committed"))]).await.unwrap();
    producer.commit().await.unwrap();
    back_up();
    fs::remove_dir_all(backup.join("data/2")).unwrap();
    site.run("topic delete --yes t");
    let report =
        site.run(&format!("restore {} --topic t --partial --output json", backup.display()));
    assert!(report.contains("1 transaction with an unknown outcome"), "{report}");
    assert_eq!(site.run(&format!("consume t {COMMITTED}")), "committed\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_backup_of_a_forgotten_topic_stays_until_it_is_removed() {
    let mut site = Site::without_topic(&SCHEDULE).await;
    site.until_backed_up().await;
    roll_back_metadata(&mut site, async |site| {
        site.create("");
        site.write(0..10).await;
        site.until_backed_up().await;
    })
    .await;
    site.start_all().await;
    let (kept, url) = (site.until_more_generations().await.remove(0), site.url());
    assert_eq!(kept["topics"], 1, "{kept}");
    site.until_condition("backup-ahead").await;
    let generation = format!("--generation {}", kept["generation"]);
    site.assert_refused(&format!("restore {url} --topic t"), &[&generation]);
    site.run(&format!("backup remove --yes {url} {generation} --dry-run"));
    site.run(&format!("restore {url} --topic t {generation}"));

    site.run(&format!("backup remove --yes {url} {generation}"));
    site.until_backed_up().await;
    site.until_printed("tier describe", |it| it["backups"]["problem"].is_null()).await;
    assert_ne!(site.until_more_generations().await[0], kept);
    site.assert_has(0..10);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_waits_for_a_repair_is_left_out_and_pushes_out_no_backup() {
    let mut site = Site::without_topic(&[SCHEDULE[0], ("remote.backup.keep", "1")]).await;
    site.create("");
    site.until_backed_up().await;
    roll_back_metadata(&mut site, async |site| {
        site.write(0..10).await;
        site.write(10..20).await;
        site.until_backed_up().await;
    })
    .await;
    site.start_all().await;
    assert_eq!(site.until_condition("backup-incomplete").await["topics"], json!(["t"]));
    let list = format!("backup list {}", site.url());
    let kept = site.json(&list)["generations"][0].take();
    assert!(kept["problem"].is_null() && kept["tiered_size"].as_u64() > Some(0), "{kept}");

    site.run("tier repair t");
    assert_eq!(
        site.until_more_generations().await[0],
        kept,
        "other records may have taken its offsets"
    );
    site.until_condition("backup-ahead").await;
    site.run(&format!("backup remove --yes {} --generation {}", site.url(), kept["generation"]));
    site.until_backed_up().await;
    let renewed = site.json(&list)["generations"][0].take();
    assert!(renewed != kept && renewed["size"] == kept["size"], "{renewed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_golden_incomplete_backup_restores_only_on_request() {
    let site = Site::without_topic(&[]).await;
    copy_tree(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/backup-4"), &site.bucket);
    let restore = format!("restore {} --config retention.ms=-1", site.url());
    site.assert_refused(&restore, &["scratch-0", "--partial"]);
    site.run(&format!("{restore} --partial"));
    assert_eq!(site.run("consume t --until-end"), lines(0..20));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partial_restore_borrows_no_corrupt_object() {
    let site = Site::without_topic(&SCHEDULE).await;
    site.create("");
    site.write(0..1).await;
    site.write(1..2).await;
    site.until_backed_up().await;
    let _held = site.hold_backups().await;
    flip_a_bit(&site.objects("data")[0]);
    site.run("topic delete --yes t");
    let report = site.run(&format!("restore {} --topic t --partial --output json", site.url()));
    assert!(report.contains("offsets 0 to 0 are unreadable"), "{report}");
    site.assert_has(1..2);
}
