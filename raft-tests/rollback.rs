//! Tests the quorum after a voter's disk is restored from an older copy, with snapshots and purged
//! logs.

use std::fs;
use std::path::Path;

use crate::cluster::{Cluster, eventually};
use crate::snapshot::written;

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("created");
    for entry in fs::read_dir(from).expect("a directory") {
        let name = entry.expect("listed").file_name();
        if from.join(&name).is_dir() {
            copy(&from.join(&name), &to.join(&name));
        } else {
            fs::copy(from.join(&name), to.join(&name)).expect("copied");
        }
    }
}

/// The test cluster's invariant check fails this test if a block of producer ids is allocated
/// twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_and_a_lagging_voter_never_outvote_the_newest_log() {
    let mut cluster = Cluster::of(3);
    cluster.snapshot_entries = 10;
    for node in 1..=3 {
        cluster.open(node).await;
    }
    cluster.join_all().await;
    for [restored, lagging, newest] in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
        let path = |name: &str| cluster.directory.path().join(format!("{restored}{name}"));
        let (live, backup, lost) = (path(""), path("-backup"), path("-lost"));
        cluster.node(newest).register().await;
        cluster.converged().await;
        cluster.kill(lagging).await;
        cluster.kill(restored).await;
        copy(&live, &backup);
        cluster.start(restored).await;
        let is_led = async || cluster.node(newest).heartbeat().await.ok();
        drop(eventually("a controller answers", is_led).await);
        written(&cluster, newest, 30).await;
        let before = cluster.converged().await;
        cluster.kill(restored).await;
        cluster.kill(newest).await;
        fs::rename(&live, lost).expect("renamed");
        fs::rename(backup, &live).expect("renamed");
        for node in [restored, lagging, newest] {
            cluster.start(node).await;
        }
        cluster.node(restored).register().await;
        assert!(cluster.node(restored).allocated().await >= before.next_producer_id);
        assert!(cluster.converged().await.index > before.index);
    }
}
