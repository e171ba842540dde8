//! Tests a slow metadata disk, and a metadata log that gets large entries or is damaged.

use kontiki_control::controller::ConfigOperation;
use kontiki_protocol::types::{ConfigResource, time};

use super::harness::Cluster;
use super::shim::Shim;
use super::workload::{Load, TOPIC};

/// Checks failover under load: kills the active controller once disk syncs take `sync_ms`
/// milliseconds.
async fn fail_over(sync_ms_at_start: u32, sync_ms: u32) {
    let shim = Shim::build();
    shim.set("sync-ms", sync_ms_at_start);
    let mut cluster = shim.launch(&[]).await;
    cluster.ready().await;
    cluster.create_topic(TOPIC, 3).await;
    let load = Load::start(&cluster, TOPIC).await;
    shim.set("sync-ms", sync_ms);

    let controller = cluster.controller().await;
    cluster.kill(controller);
    let killed = time::now();
    load.progress().await;
    let successor = cluster.other_controller(&[controller]).await;
    let term = &cluster.get(successor, "/v1/quorum").expect("answered").json()["term"];
    println!("syncs of {sync_ms} ms: writes resumed after {:?}, term {term}", killed.elapsed());

    let node = cluster.node(successor);
    let (log, disk) = (node.log(), format!("{}/meta", node.setting("data.dir")));
    let parts = [" WARN ", "slow metadata disk", &disk];
    assert!(log.lines().any(|line| parts.iter().all(|part| line.contains(part))), "{log}");
    load.check(&cluster).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_forms_and_fails_over_on_slow_disks() {
    fail_over(300, 300).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_completes_when_syncs_suddenly_take_seconds() {
    fail_over(0, 1500).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_entries_are_purged_long_before_they_are_many() {
    const KEY: &str = "leader.replication.throttled.replicas";
    let mut cluster = Cluster::start().await;
    cluster.create_topic(TOPIC, 1).await;
    cluster.kill(3);
    let admin = cluster.client().await.admin();
    let value = |round: u32| format!("0:{round:030000}");
    let resource = ConfigResource::Topic(TOPIC.into());
    // 18 MB in all.
    for round in 0..300 {
        let keys = [KEY, "follower.replication.throttled.replicas"];
        let changes = keys.map(|key| (key.to_owned(), ConfigOperation::Set(value(round))));
        admin.alter_configs(resource.clone(), changes.into(), false).await.expect("changed");
    }
    cluster.restart(3).await;

    for id in cluster.ids() {
        cluster.stop(id).await;
        let log = cluster.directory().join(format!("node-{id}/meta/log"));
        let purged = kontiki_quorum::log_store::LogStore::open(&log).expect("intact").purged();
        assert!(purged.is_some_and(|last| last.index > 150), "node {id} purged {purged:?}");
        cluster.restart(id).await;
    }
    let configs = admin.describe_configs(resource).await.expect("described");
    assert!(format!("{configs:?}").contains(&value(299)));
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_rejoins_after_damage_that_makes_the_log_store_panic() {
    const SEGMENT_SIZE: usize = 512 << 10;
    let mut cluster = Cluster::start().await;
    cluster.create_topic(TOPIC, 3).await;
    let load = Load::start(&cluster, TOPIC).await;
    cluster.stop(1).await;
    // sled asserts that no segment occurs twice.
    let path = cluster.directory().join("node-1/meta/log/db");
    let mut segment = std::fs::read(&path).expect("read");
    segment.resize(SEGMENT_SIZE, 0);
    std::fs::write(&path, segment.repeat(2)).expect("written");

    cluster.restart(1).await;
    cluster.in_sync().await;
    let log = cluster.node(1).log();
    assert_eq!(log.matches("cannot read the metadata log; restarting").count(), 1, "{log}");
    load.check(&cluster).await;
}
