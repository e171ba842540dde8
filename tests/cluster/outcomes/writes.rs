//! Tests brokers that cannot write, for a known or an unknown cause.

use kontiki_storage::storage::Space;

use super::{command, conditions, named, succeed, write};
use crate::harness::{Cluster, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_with_a_full_disk_does_not_lead_and_cannot_stand_in() {
    // Clients are refused there, and replication is not.
    let floor = 2 * Space::of(&std::env::temp_dir()).expect("it has a size").free;
    let of_node =
        |id| Vec::from_iter((id == 1).then(|| ("log.dirs.min.free".to_owned(), floor.to_string())));
    let mut cluster = Cluster::start_in(&[], of_node).await;
    let (code, said) = command(&cluster, "broker safe-to-stop 2");
    assert!(code != 0 && said.to_string().contains("out of disk space"), "{said}");
    succeed(&cluster, "topic create led --assign 0=1,2,3");
    succeed(&cluster, "topic create next --assign 0=2,1,3");
    assert_eq!(write(&cluster, "led").await, 0);
    named(&cluster, "disk-full", 1, "it is demoted").await;
    assert_eq!(conditions(&cluster).iter().filter(|it| it["code"] == "disk-full").count(), 1);
    cluster.in_sync().await;
    cluster.stop(2).await;
    assert_eq!(cluster.other_leader("next", 0, &[2]).await, 3);
    assert_eq!(write(&cluster, "next").await, 0);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_broker_may_stop_while_the_others_are_full_too() {
    let cluster = Cluster::start_with(&[("log.dirs.min.free", "1000000000000000")]).await;
    for node in cluster.ids() {
        named(&cluster, "disk-full", node, "log.dirs.min.free").await;
    }
    eventually("the stop is safe", || async {
        let (code, said) = command(&cluster, "broker safe-to-stop 2");
        if code == 0 { Ok(()) } else { Err(said.to_string()) }
    })
    .await;
    cluster.finish();
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_partition_whose_writes_fail_is_named_and_moves_alone() {
    let shim = crate::shim::Shim::build();
    let mut cluster = shim.launch(&[]).await;
    cluster.ready().await;
    for topic in ["t", "other"] {
        succeed(&cluster, &format!("topic create {topic} --assign 0=1,2,3"));
        write(&cluster, topic).await;
    }
    // A quota leaves the free space of the file system as it is.
    shim.set("quota-node", 1);
    assert_eq!(write(&cluster, "t").await, 1);
    let found = named(&cluster, "writes-failing", 1, "t-0").await;
    assert!(found["severity"] == "error" && found["blocks_stop"] == true, "{found}");
    assert_eq!(cluster.leader("other", 0).await, 1);
    shim.set("quota-node", 0);
    super::healthy(&cluster).await;
    cluster.finish();
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_takes_no_transaction_marker_moves_too() {
    let shim = crate::shim::Shim::build();
    let mut cluster = shim.launch(&[]).await;
    cluster.ready().await;
    succeed(&cluster, "topic create t --assign 0=1,2,3");
    let client = cluster.client().await;
    let mut producer = client.transactional("p", crate::harness::DEADLINE).await.expect("begun");
    producer.send("t", 0, &[(None, Some(b"a"))]).await.expect("written");
    shim.set("quota-node", 1);
    producer.commit().await.expect("decided");
    named(&cluster, "writes-failing", 1, "t-0").await;
    producer.send("t", 0, &[(None, Some(b"b"))]).await.expect("the next transaction begins");
    cluster.finish();
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_slow_appends_is_named_without_any_sync() {
    let shim = crate::shim::Shim::build();
    let mut cluster = shim.launch(&[("log.durability", "page-cache")]).await;
    cluster.ready().await;
    succeed(&cluster, "topic create t --assign 0=1,2,3");
    shim.set("slow-node", 3);
    let writing = async {
        loop {
            write(&cluster, "t").await;
        }
    };
    tokio::select! {
        _ = named(&cluster, "disk-slow", 3, "it is demoted") => {}
        () = writing => {}
    }
    cluster.finish();
}
