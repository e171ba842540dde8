//! Tests turning a failed-over topic back into a mirror, on disks that lack the space to save the records that this
//! truncates.

use serde_json::json;

use crate::POSSIBLE;
use crate::disks::{Disks, command};
use crate::harness::{Cluster, eventually};
use crate::volume::Volume;
use crate::workload::write;

/// The free space left on each disk: more than `log.dirs.min.free`, and less than the failover drill writes.
const LEFT: u64 = 9 << 20;

async fn await_partition(cluster: &Cluster, leads: impl Fn(i64) -> bool, in_sync: &[i32]) {
    eventually(&format!("the ISR is {in_sync:?}"), || async {
        let view = cluster.get(2, "/v1/topics/t/partitions")?.json();
        let partition = &view["partitions"][0];
        let mut isr = Vec::from_iter(partition["isr"].as_array().into_iter().flatten().cloned());
        isr.sort_by_key(serde_json::Value::as_i64);
        let is_led = partition["leader"].as_i64().is_some_and(&leads);
        if is_led && json!(isr) == json!(in_sync) { Ok(()) } else { Err(view.to_string()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_without_room_for_its_cut_records_is_offline_until_it_has_some() {
    let source = Cluster::start().await;
    let mut disks = Disks::logs(|_| Volume::new(64, "defaults", None).expect(POSSIBLE), &[]).await;
    disks.cluster.expect_errors("cannot save and truncate");
    source.create_topic("t", 1).await;
    let (to_source, to_target) = (source.client().await, disks.cluster.client().await);
    eventually("the source has a record", || write(&to_source, "t", 10)).await;
    let cluster = &disks.cluster;
    command(cluster, &format!("link create l --source {}", source.bootstrap()[0]), 0);
    eventually("the record is mirrored", || async {
        let ends = to_target.offsets("t", kontiki::client::OffsetQuery::Latest).await;
        ends.ok().filter(|it| it[&0].offset == 1).ok_or_else(|| "not yet".to_owned())
    })
    .await;
    command(cluster, "link failover l", 0);
    for _ in 0..20 {
        eventually("the drill writes", || write(&to_target, "t", 600_000)).await;
    }
    await_partition(cluster, |_| true, &[1, 2, 3]).await;

    cluster.ids().into_iter().for_each(|id| disks.volume(id).fill(LEFT).expect(POSSIBLE));
    let refusal = command(cluster, "mirror resync t --truncate", 1);
    assert!(refusal.contains("no in-sync replica of t-0 has room"), "{refusal}");

    let short = cluster.leader("t", 0).await;
    let others = Vec::from_iter(cluster.ids().into_iter().filter(|id| *id != short));
    others.iter().for_each(|id| disks.volume(*id).empty().expect(POSSIBLE));
    let warning = command(cluster, "mirror resync t --truncate", 0);
    assert!(warning.contains(&format!("broker {short} must save about")), "{warning}");
    await_partition(cluster, |leader| leader != i64::from(short), &others).await;
    let status = command(cluster, "cluster status", 10);
    assert!(status.contains(&format!("broker {short} cannot save the records")), "{status}");
    assert!(!status.contains("out of disk space"), "{status}");

    disks.volume(short).empty().expect(POSSIBLE);
    await_partition(cluster, |_| true, &[1, 2, 3]).await;
    command(cluster, "partition compare t", 0);
    cluster.finish();
}
