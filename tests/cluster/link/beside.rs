//! Tests mirror topics in combination with backups, tiered storage and wrong clocks.

use std::fs;

use super::site::{Server, assert_names, becomes, log};
use super::way_back::linked;
use crate::harness::request;

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_names_its_mirrors_and_is_not_held_up_by_their_transactions() {
    let (source, target) = linked(&["t"]).await;
    let mut producer = source.begin("busy", "t", "c").await;
    let busy = tokio::spawn(async move {
        loop {
            producer.commit().await.unwrap();
            producer.send("t", 0, &[(None, Some(b"d"))]).await.unwrap();
        }
    });
    becomes("some transactions", true, async || target.read("t").await.end > 10).await;

    let warnings = &target.ok("backup create backup")["warnings"];
    assert_names(warnings, &["these mirrors", "can be incomplete", ": t"]);
    assert!(!busy.is_finished());
    busy.abort();
    target.ok("link failover l");
    assert_eq!(target.ok("backup create backup")["warnings"], serde_json::json!([]));
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_after_a_resync_is_kept_whatever_the_clock_says() {
    let (source, mut target) = linked(&["t"]).await;
    source.commit("g", "t", 1).await;
    target.ok("mirror resync t");
    target.node.shift_clock(-1_800_000);
    target.mirrors("l", "t", log(0..2, "0:a 1:b")).await;
    becomes("the offset", Some(1), async || target.committed("g", "t").await).await;

    target.commit("g", "t", 2).await;
    source.commit("g", "t", 0).await;
    source.commit("later", "t", 1).await;
    becomes("the offset", Some(1), async || target.committed("later", "t").await).await;
    assert_eq!(target.committed("g", "t").await, Some(2));
    target.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tiered_mirror_is_not_promoted_while_its_bucket_is_away_or_an_object_is_damaged() {
    let (bucket, away) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let url = format!("file://{}", bucket.path().display());
    let tiering = [("remote.storage.url", &*url), ("remote.log.manager.task.interval.ms", "50")];
    let (source, target) = Server::pair(&tiering).await;
    source.ok("topic create t --partitions 1");
    target.link("l", &source.address);
    target.ok("link describe l --wait");
    target.ok("topic config --yes t --set remote.storage.enable=true --set local.retention.ms=0");
    for (word, end) in [("a", 1), ("b", 2)] {
        source.write("t", word).await;
        let row = async || {
            let answer = request(target.admin_port, "GET", "/v1/tiered-storage", None).unwrap();
            answer.json()["partitions"][0].clone()
        };
        becomes("the tiered end", end, async || row().await["tiered_end_offset"].clone()).await;
        becomes("the local start", end - 1, async || row().await["local_start_offset"].clone())
            .await;
    }

    fs::rename(bucket.path(), away.path()).unwrap();
    target.refused(
        "link promote l --producers-stopped",
        &["nothing was promoted", "t-0: cannot check its objects"],
    );
    fs::rename(away.path(), bucket.path()).unwrap();
    let mut objects = crate::tier::files(bucket.path()).into_iter();
    let object = objects.find(|it| it.extension().is_some_and(|it| it == "data")).unwrap();
    let sound = fs::read(&object).unwrap();
    let mut flipped = sound.clone();
    flipped[20] ^= 1;
    fs::write(&object, flipped).unwrap();
    for check in ["tier check t --read", "tier check t"] {
        assert_eq!(target.json(check, 10)["partitions"][0]["corrupt"][0]["start_offset"], 0);
    }
    target.refused(
        "link promote l --producers-stopped",
        &["is corrupt", "`kontiki mirror resync t`"],
    );
    fs::write(&object, sound).unwrap();
    target.ok("tier check t");

    fs::remove_file(object).unwrap();
    let reasons = ["is missing", "`kontiki mirror resync t`"];
    target.refused("link promote l --producers-stopped", &reasons);
    assert_names(
        &target.json("link promote l --producers-stopped --dry-run", 1)["problems"],
        &reasons,
    );

    target.ok("mirror resync t");
    target.mirrors("l", "t", log(0..2, "0:a 1:b")).await;
    target.ok("link promote l --producers-stopped");
    target.write("t", "c").await;
    assert_eq!(target.read("t").await, log(0..3, "0:a 1:b 2:c"));
}
