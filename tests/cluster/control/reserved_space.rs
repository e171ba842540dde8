//! Tests the health of a broker whose remaining disk space is all reserved, and reassignments to
//! that broker.

use kontiki_protocol::protocol::kafka::{
    AlterReplicaLogDir, AlterReplicaLogDirsRequest, NamedPartitions,
};
use kontiki_protocol::types::NodeId;
use serde_json::json;

use crate::harness::{Cluster, eventually, kafka};
use crate::operations::{attempt, command, wait_for};
use crate::workload::write;

#[tokio::test(flavor = "multi_thread")]
async fn moves_leave_the_reserved_space_alone_and_in_sync_replicas_use_it() {
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    let disk = rustix::fs::statvfs(cluster.directory()).unwrap();
    let dirs = ["a", "b"].map(|name| cluster.directory().join(name).display().to_string());
    // In-sync followers may write down to a quarter of it.
    cluster.node(2).set("log.dirs.min.free", &(2 * disk.f_bavail * disk.f_frsize).to_string());
    cluster.node(2).set("log.dirs", &dirs.join(","));
    cluster.ids().into_iter().for_each(|id| cluster.launch(id));
    cluster.ready().await;
    command(&cluster, "topic create held --assign 0=1,2 --config min.insync.replicas=2");
    command(&cluster, "topic create t --assign 0=1,3");
    let client = cluster.client().await;
    for topic in ["held", "t"] {
        eventually("a record is written", || write(&client, topic, 100_000)).await;
    }

    let listed = command(&cluster, "broker log-dirs 2");
    let empty = &dirs[usize::from(listed["directories"][0]["replicas"] == 1)];
    for line in [
        "topic alter t --replication-factor 3",
        "partition move t 0 --to 2",
        "partition move --from 3 --to 2 --dry-run",
        "broker decommission 3",
        &format!("broker move-logs 2 --topic held --to {empty}"),
    ] {
        let (code, said) = attempt(&cluster, line);
        assert!(code == 1 && said.to_string().contains("log.dirs.min.free"), "{line}: {said}");
    }
    let topics = vec![NamedPartitions { name: "held".into(), partitions: vec![0] }];
    let dirs = vec![AlterReplicaLogDir { path: empty.clone().into(), topics }];
    let moved = kafka::call(&cluster.bootstrap()[1], 2, &AlterReplicaLogDirsRequest { dirs });
    assert_eq!(moved.results[0].partitions[0].error_code, 56);

    // The controller knows no sizes, and accepts this.
    client.admin().reassign("t", vec![(0, Some(vec![NodeId(1), NodeId(2)]))]).await.unwrap();
    let is_short = |it: &serde_json::Value| it["moving"][0]["short_of_space"] == json!([2]);
    let status = wait_for(&cluster, "partition status", is_short).await;
    assert!(status["bytes_left"].as_u64() > Some(100_000), "{status}");
    cluster.stop(2).await;
    cluster.node(2).set("log.dirs.min.free", "0");
    cluster.restart(2).await;
    wait_for(&cluster, "partition status", |it| it["moving"] == json!([])).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_refuses_writes_makes_the_cluster_unhealthy() {
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    cluster.node(3).set("log.dirs.min.free", "1000000000000000");
    cluster.ids().into_iter().for_each(|id| cluster.launch(id));
    cluster.ready().await;

    let names_it = |health: &serde_json::Value| {
        let problems = health["problems"].to_string();
        health["healthy"] == false
            && problems.matches("is out of disk space").count() == 1
            && problems.contains("broker 3 is out of disk space")
            && problems.contains("log.dirs.min.free (1000000000000000)")
    };
    wait_for(&cluster, "cluster status", names_it).await;
    assert_eq!(attempt(&cluster, "cluster status").0, 10);
    for id in cluster.ids() {
        eventually("every node names the broker", || async {
            let health = cluster.get(id, "/v1/health")?.json();
            if names_it(&health) { Ok(()) } else { Err(health.to_string()) }
        })
        .await;
    }

    command(&cluster, "topic create t --assign 0=3 --assign 1=1");
    let is_full = |it: &serde_json::Value| it["replicas"].to_string().contains("out of disk space");
    wait_for(&cluster, "explain partition t 0", is_full).await;
    assert!(!is_full(&command(&cluster, "explain partition t 1")));

    cluster.stop(3).await;
    cluster.node(3).set("log.dirs.min.free", "0");
    cluster.restart(3).await;
    wait_for(&cluster, "cluster status", |it| it["healthy"] == true).await;
    cluster.finish();
}
