//! A disk that does nothing for a while, or next to nothing, under a process that is alive (reliability.md D17).

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::Duration;

use kontiki_protocol::types::time;
use rustix::fs::{major, minor};

use crate::POSSIBLE;
use crate::disks::Disks;
use crate::volume::Volume;
use crate::workload::{Load, write};

const TOPIC: &str = "orders";

/// The victim leads partition 0, or is the active controller.
async fn frozen(mut disks: Disks, controller: bool) {
    disks.cluster.create_topic(TOPIC, 3).await;
    let load = Load::start(&disks.cluster, TOPIC).await;
    let led = disks.cluster.leader(TOPIC, 0).await;
    let victim = if controller { disks.cluster.controller().await } else { led };

    // A second is nothing special.
    disks.volume(victim).freeze().expect(POSSIBLE);
    tokio::time::sleep(Duration::from_secs(1)).await;
    disks.volume(victim).thaw().expect(POSSIBLE);
    load.progress().await;
    assert_eq!(disks.cluster.leader(TOPIC, 0).await, led);

    disks.volume(victim).freeze().expect(POSSIBLE);
    disks.cluster.node(victim).set_hanging(true);
    let since = time::now();
    for partition in 0..3 {
        disks.cluster.other_leader(TOPIC, partition, &[victim]).await;
    }
    load.progress().await;
    let resumed = since.elapsed();
    assert!(resumed < Duration::from_secs(20), "written again only after {resumed:?}");
    eprintln!("frozen disk: written again after {resumed:?}");
    disks.volume(victim).thaw().expect(POSSIBLE);
    disks.cluster.node(victim).set_hanging(false);
    disks.cluster.node_ready(victim).await;
    disks.cluster.in_sync().await;
    load.progress().await;
    load.check(&disks.cluster).await;
    disks.cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_leave_a_frozen_log_disk_and_nothing_diverges() {
    frozen(Disks::logs(|_| Volume::new(256, "defaults", None).expect(POSSIBLE), &[]).await, false)
        .await;
}

/// Its metadata log hangs as well: the quorum goes on without it.
#[tokio::test(flavor = "multi_thread")]
async fn a_controller_whose_only_disk_is_frozen_gives_way() {
    frozen(Disks::whole(|_| Volume::new(256, "defaults", None).expect(POSSIBLE), &[]).await, true)
        .await;
}

/// What the process of a node writes to its disk is throttled, until this is dropped: a control group of Linux.
struct Throttled {
    group: PathBuf,
    pid: String,
}

impl Throttled {
    fn new(disks: &mut Disks, id: i32, bytes_per_second: u32) -> Self {
        let device = fs::metadata(disks.volume(id).path()).expect(POSSIBLE).dev();
        let pid = disks.cluster.node(id).pid().as_raw_nonzero().to_string();
        let group = PathBuf::from(format!("{GROUPS}/kontiki-{pid}"));
        fs::create_dir(&group).expect(POSSIBLE);
        let limit = format!("{}:{} {bytes_per_second}", major(device), minor(device));
        fs::write(group.join("blkio.throttle.write_bps_device"), limit).expect(POSSIBLE);
        fs::write(group.join("cgroup.procs"), &pid).expect(POSSIBLE);
        Self { group, pid }
    }
}

impl Drop for Throttled {
    fn drop(&mut self) {
        let freed = fs::write(format!("{GROUPS}/cgroup.procs"), &self.pid);
        freed.and_then(|()| fs::remove_dir(&self.group)).expect("the group was ours");
    }
}

const GROUPS: &str = "/sys/fs/cgroup/blkio";

/// Ten megabytes come to a disk that writes half a megabyte in a second. Whether its broker goes on leading or not: small
/// writes to all partitions go on, and nothing is lost.
#[tokio::test(flavor = "multi_thread")]
async fn a_slow_disk_holds_nobody_up_for_long_and_loses_nothing() {
    let mut disks = Disks::logs(|_| Volume::new(256, "defaults", None).expect(POSSIBLE), &[]).await;
    disks.cluster.create_topic(TOPIC, 3).await;
    disks.cluster.create_topic("bulk", 1).await;
    let load = Load::start(&disks.cluster, TOPIC).await;
    let client = disks.cluster.client().await;
    let victim = disks.cluster.leader("bulk", 0).await;
    let slow = Throttled::new(&mut disks, victim, 512 << 10);
    let since = time::now();
    let mut written = 0;
    for _ in 0..20 {
        written += i64::from(write(&client, "bulk", 500_000).await.is_ok());
    }
    load.progress().await;
    let leader = disks.cluster.leader("bulk", 0).await;
    eprintln!(
        "slow disk: {written} of 20 large records in time, small ones go on after {:?}; broker {victim} was the \
         leader, {leader} is",
        since.elapsed()
    );
    drop(slow);
    disks.cluster.in_sync().await;
    load.progress().await;
    load.check(&disks.cluster).await;
    disks.cluster.finish();
}
