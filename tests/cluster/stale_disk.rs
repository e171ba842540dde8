//! Tests a node that comes back with an old copy of its disk, or with an empty disk.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;

use kontiki::client::{ConsumerConfig, ProducerConfig, Record, StartAt};
use serde_json::Value;

use super::harness::{Cluster, DEADLINE, eventually};
use super::tools::run;

fn command(cluster: &Cluster, line: &str) -> Result<Value, String> {
    let line = format!("{line} --bootstrap {}", cluster.bootstrap().join(","));
    match run(&line.split(' ').collect::<Vec<_>>()) {
        (0, printed) => Ok(printed),
        (code, printed) => Err(format!("{line}: exit code {code}: {printed}")),
    }
}

/// Starts a cluster whose topic `t` has these replicas and the records 0 to 9.
async fn start(replicas: &str) -> Cluster {
    let mut cluster = Cluster::start().await;
    command(&cluster, &format!("topic create t --assign 0={replicas}")).expect("created");
    write(&cluster, 0..10).await;
    cluster.in_sync().await;
    cluster
}

async fn write(cluster: &Cluster, numbers: Range<i64>) {
    let producer = cluster.client().await.producer(ProducerConfig::default());
    for number in numbers {
        let sent = producer.send(Record::to("t").value(number.to_string())).await;
        sent.expect("queued").await.expect("acknowledged");
    }
}

/// Asserts that topic `t` holds exactly the `expected` records and that all its replicas are equal.
/// Appends an end marker to do so.
async fn expect_records(cluster: &mut Cluster, expected: impl Iterator<Item = i64>) {
    cluster.ready().await;
    cluster.in_sync().await;
    write(cluster, -1..0).await;
    let mut consumer = cluster.client().await.consumer(ConsumerConfig::default());
    consumer.assign_topic("t", StartAt::Earliest).await.expect("assigned");
    let mut found: Vec<i64> = Vec::new();
    while found.last() != Some(&-1) {
        let chunk = tokio::time::timeout(DEADLINE, consumer.next()).await.expect("in time");
        for record in chunk.expect("read").records {
            found.push(serde_json::from_slice(&record.value.expect("a value")).expect("a number"));
        }
    }
    assert_eq!(found, expected.chain([-1]).collect::<Vec<_>>());
    eventually("the replicas are equal", || async { command(cluster, "partition compare t") })
        .await;
}

/// A copy of a directory of a running node.
struct Snapshot {
    original: PathBuf,
    copy: PathBuf,
}

impl Snapshot {
    fn take(cluster: &mut Cluster, id: i32, below: &str) -> Self {
        let original = cluster.directory().join(format!("node-{id}{below}"));
        let copy = cluster.directory().join(format!("copy-{id}"));
        cluster.pause(id);
        let copied = Command::new("cp").arg("-a").args([&original, &copy]).status();
        cluster.resume(id);
        assert!(copied.expect("cp runs").success());
        Self { original, copy }
    }

    fn restore(self) {
        fs::remove_dir_all(&self.original).expect("removed");
        fs::rename(&self.copy, &self.original).expect("restored");
    }
}

fn kill_all(cluster: &mut Cluster) {
    (1..=3).for_each(|id| cluster.pause(id));
    (1..=3).for_each(|id| cluster.kill(id));
}

async fn launch(cluster: &mut Cluster, ids: &[i32]) {
    ids.iter().for_each(|id| cluster.launch(*id));
    cluster.ready().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_snapshot_does_not_truncate_the_healthy_replicas() {
    for (below, first, last) in [("", [1, 2], 3), ("/logs", [3, 1], 2)] {
        let mut cluster = start("1,2,3").await;
        let snapshot = Snapshot::take(&mut cluster, 1, below);
        write(&cluster, 10..100).await;
        cluster.in_sync().await;
        kill_all(&mut cluster);
        snapshot.restore();
        launch(&mut cluster, &first).await;
        write(&cluster, 100..101).await;
        cluster.launch(last);
        expect_records(&mut cluster, 0..101).await;
        assert!(cluster.node(1).log().contains("replica is stale"));
    }
}

/// Builds a cluster in which nodes 1 and 2 serve 10 records from restored disks, while node 3,
/// which has 100 records, is down.
async fn elect_without_the_good_copy() -> Cluster {
    let mut cluster = start("1,2,3").await;
    let snapshots = [1, 2].map(|id| Snapshot::take(&mut cluster, id, "/logs"));
    write(&cluster, 10..100).await;
    cluster.in_sync().await;
    kill_all(&mut cluster);
    snapshots.into_iter().for_each(Snapshot::restore);
    launch(&mut cluster, &[1, 2]).await;
    cluster.other_leader("t", 0, &[-1, 3]).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_replica_with_a_longer_log_takes_over() {
    let mut cluster = elect_without_the_good_copy().await;
    cluster.launch(3);
    expect_records(&mut cluster, 0..100).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_replica_saves_records_whose_offsets_were_reused() {
    let mut cluster = elect_without_the_good_copy().await;
    write(&cluster, 200..205).await;
    cluster.launch(3);
    expect_records(&mut cluster, (0..10).chain(200..205)).await;
    let entries = fs::read_dir(cluster.directory().join("node-3/logs")).expect("listed");
    let mut paths = entries.map(|entry| entry.expect("listed").path().display().to_string());
    let saved = paths.find(|path| path.ends_with("-stray")).expect("a saved copy");
    command(&cluster, "topic delete --yes t").expect("deleted");
    command(&cluster, "topic create t --assign 0=1,2,3").expect("created");
    command(&cluster, &format!("log import {saved} --topic t --partition 0")).expect("imported");
    expect_records(&mut cluster, 10..100).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_replica_is_offline_until_its_disk_returns_or_the_loss_is_accepted() {
    for disk_returns in [true, false] {
        let mut cluster = start("1").await;
        cluster.kill(1);
        let directory = cluster.directory();
        let volume = Snapshot { original: directory.join("node-1"), copy: directory.join("away") };
        fs::rename(&volume.original, &volume.copy).expect("unmounted");
        cluster.restart(1).await;
        let admin = cluster.client().await.admin();
        eventually("the partition is offline, with the reason", || async {
            let said = format!("{:?}", admin.explain("t", 0).await);
            let is_told = said.contains("Unavailable") && said.contains("empty or older disk");
            if is_told { Ok(()) } else { Err(said) }
        })
        .await;
        if disk_returns {
            cluster.stop(1).await;
            volume.restore();
            cluster.launch(1);
        } else {
            eventually("recovered", || async { command(&cluster, "partition recover t 0") }).await;
        }
        expect_records(&mut cluster, 0..if disk_returns { 10 } else { 0 }).await;
    }
}
