//! Tests that `safe-to-stop` and `healthy` count only the voters and replicas that are currently
//! working.

use std::future::ready;

use serde_json::Value;

use crate::harness::{Cluster, eventually};
use crate::observability::conditions::condition;
use crate::operations::command;

/// Returns the id of the active controller, followed by the ids of the two other nodes.
async fn roles(cluster: &Cluster) -> [i32; 3] {
    let controller = cluster.controller().await;
    [controller, controller % 3 + 1, (controller + 1) % 3 + 1]
}

fn json(cluster: &Cluster, id: i32, path: &str) -> Value {
    cluster.get(id, path).expect("answered").json()
}

async fn passes(cluster: &Cluster, id: i32, path: &str, verdict: &str) {
    eventually(path, || {
        let answer = json(cluster, id, path);
        ready((answer[verdict] == true).then_some(()).ok_or_else(|| answer.to_string()))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_with_a_new_disk_counts_once_it_has_the_vote() {
    let mut cluster = Cluster::start().await;
    let [controller, wiped, other] = roles(&cluster).await;
    let stop = format!("/v1/brokers/{other}/safe-to-stop");
    for (path, verdict) in [(stop.as_str(), "safe"), ("/v1/health", "healthy")] {
        let before = json(&cluster, controller, "/v1/quorum")["voters"].clone();
        let mut voters = before.as_array().expect("voters").iter();
        let lost = &voters.find(|it| it["node_id"] == wiped).expect("it votes")["raft_node_id"];
        cluster.kill(wiped);
        std::fs::remove_dir_all(cluster.directory().join(format!("node-{wiped}")))
            .expect("removed");
        cluster.restart(wiped).await;
        passes(&cluster, controller, path, verdict).await;
        let quorum = json(&cluster, controller, "/v1/quorum").to_string();
        assert!(!quorum.contains(&lost.to_string()), "{verdict} with the lost disk: {quorum}");
    }
    cluster.stop(other).await;
    command(&cluster, "topic create after --replication-factor 2");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_just_frozen_is_neither_a_voter_nor_a_replica() {
    // The frozen node stays unfenced for the whole test.
    let mut cluster = Cluster::start_with(&[("broker.session.timeout.ms", "60000")]).await;
    cluster.create_topic("t", 1).await;
    let [controller, frozen, other] = roles(&cluster).await;
    let stop = format!("/v1/brokers/{other}/safe-to-stop");
    passes(&cluster, other, &stop, "safe").await;
    cluster.pause(frozen);
    let check = json(&cluster, other, &stop);
    let reasons = check["reasons"].to_string();
    assert!(reasons.contains(&format!("voter {frozen} is down")), "{check}");
    assert!(reasons.contains(&format!("broker {frozen} is not in sync")), "{check}");
    let health = json(&cluster, controller, "/v1/health");
    assert_eq!(condition(&health, "voter-unresponsive")["nodes"][0], frozen, "{health}");
    cluster.resume(frozen);
    passes(&cluster, other, &stop, "safe").await;
    cluster.finish();
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_lacks_committed_metadata_does_not_count() {
    let shim = crate::shim::Shim::build();
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    cluster.node(1).preload = Some(shim.library());
    cluster.ids().into_iter().for_each(|id| cluster.launch(id));
    cluster.ready().await;
    if cluster.controller().await == 1 {
        command(&cluster, "quorum transfer 2");
    }
    passes(&cluster, 2, "/v1/brokers/3/safe-to-stop", "safe").await;
    shim.set("sync-ms", 600_000);
    let topic = serde_json::json!({ "name": "t", "replication_factor": 1 });
    assert_eq!(cluster.http(2, "POST", "/v1/topics", Some(&topic)).expect("answered").status, 201);
    let check = json(&cluster, 2, "/v1/brokers/3/safe-to-stop");
    assert!(check["reasons"].to_string().contains("because voter 1 "), "{check}");
}
