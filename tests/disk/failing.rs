//! A disk that fails under one node: its replicas move, everybody else goes on (reliability.md D2, D12, D14, D15).

use std::fs::File;
use std::process::Command;

use rustix::fs::{FallocateFlags, fallocate};
use serde_json::Value;

use crate::POSSIBLE;
use crate::disks::Disks;
use crate::harness::{Cluster, eventually};
use crate::volume::Volume;
use crate::workload::Load;

const TOPIC: &str = "orders";

/// The directory that a node says is offline, as another node shows it.
async fn offline_directory(cluster: &Cluster, asked: i32, failed: i32) -> String {
    eventually(&format!("node {failed} says that its directory is offline"), || async {
        let view = cluster.get(asked, &format!("/v1/brokers/{failed}"))?.json();
        let directories = view["offline_directories"].as_object().cloned().unwrap_or_default();
        let reason = directories.values().next().and_then(Value::as_str);
        reason.map(str::to_owned).ok_or_else(|| view.to_string())
    })
    .await
}

/// Breaks the disk of the node that leads, and expects that nothing but its replicas is concerned.
async fn fails(mut disks: Disks, break_it: impl AsyncFn(&Disks, i32), reasons: &[&str]) -> Disks {
    let cluster = &mut disks.cluster;
    cluster.expect_errors("log directory goes offline");
    cluster.create_topic(TOPIC, 3).await;
    let load = Load::start(cluster, TOPIC).await;
    let victim = disks.cluster.leader(TOPIC, 0).await;
    break_it(&disks, victim).await;
    for partition in 0..3 {
        disks.cluster.other_leader(TOPIC, partition, &[victim]).await;
    }
    let other = if victim == 1 { 2 } else { 1 };
    let shown = offline_directory(&disks.cluster, other, victim).await;
    let says_why = reasons.iter().any(|reason| shown.contains(reason));
    assert!(says_why, "{shown:?} says none of {reasons:?}");
    load.progress().await;
    // It is alive, and a voter, but no replica.
    assert!(disks.cluster.node(victim).is_running());
    disks.cluster.create_topic("later", 1).await;
    load.progress().await;

    disks.cluster.kill(victim);
    load.progress().await;
    load.check(&disks.cluster).await;
    disks
}

/// `errors=remount-ro`, and an error: files that are open stay open (D14).
#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_became_read_only_moves_leaders_away() {
    let disks =
        Disks::logs(|_| Volume::new(256, "errors=remount-ro", None).expect(POSSIBLE), &[]).await;
    let break_it =
        async |disks: &Disks, id: i32| disks.volume(id).make_read_only().expect(POSSIBLE);
    // A sync that was under way in that moment ends with the error that made it read-only.
    let reasons = ["Read-only file system", "Input/output error"];
    let mut disks = fails(disks, break_it, &reasons).await;

    // It stays so over a restart, and refuses: this node has no other directory (D15).
    let id = disks.down();
    disks.cluster.launch(id);
    let exit = disks.cluster.node(id).exit().await;
    assert!(!exit.status.success());
    let last = exit.log.lines().last().unwrap_or_default().to_owned();
    assert!(last.contains("Read-only file system"), "{last}");
    disks.volume(id).unmount().expect(POSSIBLE);
    disks.volume(id).mount().expect(POSSIBLE);
    disks.cluster.restart(id).await;
    disks.cluster.in_sync().await;
    disks.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_does_not_offer_a_replica_whose_directory_has_failed() {
    let volume = Volume::new(256, "errors=remount-ro", None).expect(POSSIBLE);
    // The second directory keeps the broker in the cluster.
    let (bad, good) = (volume.path().join("logs"), tempfile::tempdir().expect(POSSIBLE));
    let dirs = ("log.dirs".to_owned(), format!("{},{}", bad.display(), good.path().display()));
    let mut cluster =
        Cluster::start_in(&[], |id| Vec::from_iter((id == 1).then(|| dirs.clone()))).await;
    cluster.expect_errors("log directory goes offline");
    let bootstrap = cluster.bootstrap().join(",");
    let run = |line: &str| {
        let mut command = crate::harness::kontiki();
        command.args(line.split(' ')).args(["--bootstrap", &bootstrap]).output().expect(POSSIBLE)
    };
    let mut loads = Vec::new();
    for topic in ["a", "b"] {
        assert!(run(&format!("topic create {topic} --assign 0=1")).status.success());
        loads.push(Load::start(&cluster, topic).await);
    }
    let topic = ["a", "b"].into_iter().find(|it| bad.join(format!("{it}-0")).exists());
    let recover = format!("partition recover {} 0 --dry-run", topic.expect("one in each"));
    volume.make_read_only().expect(POSSIBLE);
    offline_directory(&cluster, 2, 1).await;

    eventually("recovery finds no replica", || async {
        let output = run(&recover);
        assert!(!output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        said.contains("no replica is reachable").then_some(()).ok_or(said)
    })
    .await;
}

/// Has room for all of ext4's journal. A failed write to that would make the file system read-only, which an append can
/// meet before the sync returns.
fn thin_volume() -> Volume {
    let volume = Volume::new(256, "errors=continue", Some(48)).expect(POSSIBLE);
    let block_size = rustix::fs::statvfs(volume.path()).expect(POSSIBLE).f_frsize;
    let listed = Command::new("debugfs").args(["-c", "-R", "blocks <8>"]).arg(volume.image()).output();
    let blocks = String::from_utf8(listed.expect(POSSIBLE).stdout).expect("text");
    assert!(!blocks.trim().is_empty(), "debugfs lists no journal");
    let image = File::options().write(true).open(volume.image()).expect(POSSIBLE);
    for block in blocks.split_whitespace() {
        let at = block.parse::<u64>().expect("a block number") * block_size;
        fallocate(&image, FallocateFlags::empty(), at, block_size).expect(POSSIBLE);
    }
    volume
}

/// The disk has promised more than it has: writing back fails, and `fsync` tells once, or twice, and then not any more
/// (D2). This broker vouches for nothing after the first time (D12), and has everything from before when it comes back.
#[tokio::test(flavor = "multi_thread")]
async fn a_sync_that_fails_is_the_last_one() {
    let disks = Disks::logs(|_| thin_volume(), &[]).await;
    let break_it = async |disks: &Disks, id: i32| disks.volume(id).exhaust().expect(POSSIBLE);
    let mut disks = fails(disks, break_it, &["sync"]).await;
    let id = disks.down();
    disks.volume(id).relieve().expect(POSSIBLE);
    disks.volume(id).unmount().expect(POSSIBLE);
    disks.volume(id).mount().expect(POSSIBLE);
    disks.cluster.restart(id).await;
    disks.cluster.in_sync().await;
    disks.cluster.finish();
}
