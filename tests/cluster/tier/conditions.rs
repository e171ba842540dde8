//! Tests that a bucket outage appears as a condition in the cluster's status.

use std::fs;

use serde_json::json;

use super::{SETTINGS, Site, URL};
use crate::acls::{self, User};
use crate::harness::eventually;
use crate::observability::conditions::condition;

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_is_named_everywhere_and_blocks_no_restart() {
    let mut site = Site::without_topic(&[("remote.backup.interval.ms", "1000")]).await;
    site.create("");
    site.write(0..10).await;
    assert!(site.run("topic list").contains(" B in the bucket"));
    let away = site.bucket.with_extension("away");
    fs::rename(&site.bucket, &away).unwrap();
    let codes = ["bucket-unusable", "tier-failing", "backup-failing"];
    let status = site
        .until_printed("cluster status", |it| {
            it["healthy"] == true
                && codes.iter().all(|code| condition(it, code)["blocks_stop"] == false)
        })
        .await;
    assert_eq!(condition(&status, "tier-failing")["topics"], json!(["t"]));
    site.run("broker safe-to-stop 2 --wait");
    let (code, text) = site.attempt("explain partition t 0", "");
    assert!(code == 10 && text.contains("[tier-failing]"), "{text}");

    fs::rename(&away, &site.bucket).unwrap();
    site.until_printed("cluster status", |it| it["conditions"] == json!([])).await;
    site.cluster.expect_errors("cannot use the bucket");
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_learns_only_the_names_and_causes_that_it_may_describe() {
    let home = tempfile::tempdir().unwrap();
    let url = format!("file://{}/unmounted", home.path().display());
    let mut cluster = acls::start_with("false", |_, node| {
        SETTINGS.iter().chain(&[(URL, url.as_str())]).for_each(|(key, value)| node.set(key, value));
    })
    .await;
    let [admin, alice, bob] = ["admin", "alice", "bob"].map(|name| User::new(&cluster, name, 1));
    admin.run("acl add --user bob --operation describe --cluster", 0, "added");
    admin.run("acl add --user alice --operation describe --topic payroll", 0, "added");
    admin.run("topic create payroll --assign 0=3 -c remote.storage.enable=true", 0, "");
    let status = eventually("the partition is counted", || async {
        let status = bob.run("cluster status --output json", 0, "");
        if status.contains("1 partition with failing tiered storage") {
            Ok(status)
        } else {
            Err(status)
        }
    })
    .await;
    assert!(!status.contains("payroll") && status.contains("unmounted"), "{status}");
    let told =
        alice.run("explain partition payroll 0", 10, "the cause needs Describe on the cluster");
    assert!(!told.contains("unmounted"), "{told}");
    cluster.expect_errors("cannot use the bucket");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_warning_of_a_reader_that_gave_up_ends_with_the_outage() {
    let mut site = Site::start("--replication-factor 1").await;
    site.write(0..10).await;
    let away = site.bucket.with_extension("away");
    fs::rename(&site.bucket, &away).unwrap();
    assert_ne!(site.attempt("consume t --until-end --timeout 2", "").0, 0);
    site.until_printed("tier describe", |it| {
        (0..3).all(|index| it["brokers"][index]["problem"].is_string())
    })
    .await;
    fs::rename(&away, &site.bucket).unwrap();
    site.until_printed("cluster status", |it| it["conditions"] == json!([])).await;
    site.cluster.expect_errors("cannot use the bucket");
    site.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadline_for_compaction_that_a_default_brings_in_is_named_while_uploads_are_off() {
    let site = Site::without_topic(&[]).await;
    site.run("topic create t --partitions 1 -c remote.storage.enable=true -c cleanup.policy=compact -c remote.log.copy.disable=true");
    site.run("broker config --yes --set log.cleaner.max.compaction.lag.ms=60000");
    site.until_printed("cluster status", |it| {
        condition(it, "tier-failing").to_string().contains("max.compaction.lag.ms")
    })
    .await;
}
