//! Mirrors beside backups and wrong clocks.

use super::site::{assert_names, becomes, log};
use super::way_back::linked;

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
