//! Tests a voter that is restored from an old copy, both alone and together with a restart of all
//! nodes.

use super::*;
use crate::workload::write;

const LATE: &str = "late";

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_voter_is_detected_and_rejoins() {
    let (mut cluster, ledger) = with_records().await;
    let victim = cluster.controller().await % 3 + 1;
    let (live, backup) = (data(&cluster, victim), cluster.directory().join("backup"));
    cluster.kill(victim);
    replace(&live, &backup);
    cluster.restart(victim).await;
    for (round, part) in ["", "meta", "meta/log"].into_iter().enumerate() {
        let topic = format!("topic-{round}");
        cluster.create_topic(&topic, 1).await;
        cluster.kill(victim);
        replace(&backup.join(part), &live.join(part));
        cluster.restart(victim).await;
        cluster.in_sync().await;
        assert!(has_topic(&cluster, victim, &topic), "{part}");
        let reports = cluster.node(victim).log().matches("stale metadata log detected").count();
        assert_eq!(reports, round + 1, "{part}");
    }
    // It votes again: there is no majority without it.
    let other = victim % 3 + 1;
    cluster.kill(other);
    cluster.other_controller(&[other]).await;
    ledger.check(&cluster).await;
    cluster.finish();
}

/// Builds a cluster in which only the paused node 3 knows the topic [`LATE`]: node 2 missed it, and
/// node 1 was restored from an older copy.
async fn with_one_witness() -> (Cluster, Ledger) {
    let (mut cluster, ledger) = with_records().await;
    let (meta, backup) = (data(&cluster, 1).join("meta"), cluster.directory().join("backup"));
    cluster.kill(2);
    cluster.kill(1);
    replace(&meta, &backup);
    start_nodes(&mut cluster, &[1]).await;
    let client = cluster.client().await;
    create_on(&cluster, LATE, 3).await;
    eventually("a record is written", || write(&client, LATE, 100)).await;
    // Its next entry makes the commit index that covers the topic durable on node 3.
    create_on(&cluster, "later", 3).await;
    cluster.pause(3);
    cluster.kill(1);
    replace(&backup, &meta);
    (cluster, ledger)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cold_start_waits_for_the_voter_with_the_newest_log() {
    let (mut cluster, ledger) = with_one_witness().await;
    cluster.kill(3);
    cluster.launch(1);
    cluster.launch(2);
    not_ready_because(&cluster, 1, "for voters 3").await;
    // Keeps the grace from running out on a busy machine.
    cluster.kill(2);
    cluster.launch(3);
    cluster.node_not_ready(3).await;
    start_nodes(&mut cluster, &[2]).await;
    for id in cluster.ids() {
        assert!(has_topic(&cluster, id, LATE), "node {id}");
    }
    ledger.check(&cluster).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_is_known_to_be_restored_makes_no_majority() {
    let (mut cluster, ledger) = with_records().await;
    let (live, backup) = (data(&cluster, 1), cluster.directory().join("backup"));
    cluster.kill(1);
    replace(&live, &backup);
    cluster.restart(1).await;
    cluster.in_sync().await;
    cluster.stop(2).await;
    create_on(&cluster, LATE, 3).await;
    cluster.kill(1);
    cluster.kill(3);
    replace(&backup, &live);
    cluster.launch(1);
    cluster.launch(2);
    // Node 2 knows of no fault in itself, so its grace runs out.
    eventually("node 2 stands for election", || {
        let log = cluster.node(2).log();
        std::future::ready(log.contains("without all voters").then_some(()).ok_or(log))
    })
    .await;
    let reason = cluster.get(1, "/readyz").expect("it answers").body;
    assert!(reason.contains("is an old copy") && reason.contains("quorum recover"), "{reason}");
    cluster.restart(3).await;
    cluster.ready().await;
    for id in cluster.ids() {
        assert!(has_topic(&cluster, id, LATE), "node {id}");
    }
    ledger.check(&cluster).await;
    cluster.finish();
}

async fn has_rejoined_and_kept_everything(mut cluster: Cluster, ledger: Ledger) {
    let log = cluster.node(3).log();
    assert!(log.lines().any(|it| it.contains(" ERROR ") && it.contains("metadata diverged")));
    assert!(data(&cluster, 3).join("meta/set-aside-1/log/db").is_file());
    assert!(!has_topic(&cluster, 3, LATE));
    let logs = data(&cluster, 3).join("logs");
    let stray = eventually("the forgotten replica is set aside", || async {
        let is_stray = |name: &String| name.starts_with("late-0") && name.ends_with("-stray");
        names(&logs).into_iter().find(is_stray).ok_or_else(|| names(&logs).join(" "))
    })
    .await;
    let segment = fs::read(logs.join(stray).join("00000000000000000000.log")).expect("kept");
    assert!(segment.windows(100).any(|value| value == [7; 100]));
    cluster.in_sync().await;
    cluster.kill(3);
    cluster.restart(3).await;
    assert!(!data(&cluster, 3).join("meta/set-aside-2").exists());
    ledger.check(&cluster).await;
    cluster.expect_errors("metadata diverged");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_voter_with_forgotten_entries_sets_them_aside_and_rejoins() {
    let (mut cluster, ledger) = with_one_witness().await;
    cluster.kill(3);
    start_nodes(&mut cluster, &[1, 2]).await;
    cluster.restart(3).await;
    has_rejoined_and_kept_everything(cluster, ledger).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_voter_with_forgotten_entries_stops_once_and_rejoins() {
    let (mut cluster, ledger) = with_one_witness().await;
    start_nodes(&mut cluster, &[1, 2]).await;
    cluster.resume(3);
    assert_eq!(cluster.node(3).exit().await.status.code(), Some(70));
    cluster.restart(3).await;
    has_rejoined_and_kept_everything(cluster, ledger).await;
}
