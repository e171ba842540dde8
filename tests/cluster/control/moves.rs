//! Tests partition reassignments that involve lost brokers, or very many partitions.

use kontiki::client::NewTopic;
use kontiki_protocol::types::NodeId;
use serde_json::{Value, json};

use crate::harness::Cluster;
use crate::operations::{command, operate, wait_for};

fn is_fenced(brokers: &Value, id: i32) -> bool {
    brokers.as_array().into_iter().flatten().any(|it| it["id"] == id && it["state"] == "fenced")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decommission_ends_after_a_cancel_left_a_move_to_the_lost_broker() {
    let settings = [("unclean.recovery.timeout.ms", "500")];
    let mut cluster = Cluster::start_with(&settings).await;
    let lost = cluster.grow_with(&settings).await;
    command(&cluster, "topic create t --assign 0=1,4 --config min.insync.replicas=3");
    command(
        &cluster,
        "topic create only --assign 0=4 --config unclean.leader.election.enable=true",
    );
    cluster.kill(lost);
    wait_for(&cluster, "broker list", |it| is_fenced(it, lost)).await;

    wait_for(&cluster, "topic alter t --replication-factor 3", |it| it["operation_id"] == 1).await;
    wait_for(&cluster, "partition status", |it| it["moving"][0]["waits_for"] == json!([lost]))
        .await;
    let waiting = wait_for(&cluster, "operation status 1", |it| it["detail"].is_string()).await;
    assert!(waiting["detail"].to_string().contains("t-0"), "{waiting}");
    let cancelled = command(&cluster, "operation cancel 1");
    assert_eq!((&cancelled["state"], &cancelled["moves_active"]), (&json!("cancelled"), &json!(1)));
    assert!(cancelled["detail"].to_string().contains("t-0"), "{cancelled}");

    command(&cluster, "partition move only 0 --to 1");
    wait_for(&cluster, "topic describe only", |it| {
        it[0]["partitions"][0]["leader"] == 1 && it[0]["partitions"][0]["replicas"] == json!([1])
    })
    .await;

    operate(&cluster, "broker decommission 4").await;
    wait_for(&cluster, "operation status 1", |it| it["moves_active"] == 0).await;
    wait_for(&cluster, "cluster status", |it| it["healthy"] == true).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_throttled_move_is_not_limited_by_the_size_of_a_config() {
    let mut cluster = Cluster::start().await;
    cluster.grow().await;
    let assignments = (0..1_750).map(|partition| (partition, [1, 2, 3].map(NodeId).to_vec()));
    let topic = NewTopic { assignments: assignments.collect(), ..NewTopic::new("wide") };
    let admin = cluster.client().await.admin();
    admin.create_topic(topic).await.unwrap();
    command(&cluster, "partition move --from 3 --to 4 --throttle 1000000");
    assert_eq!(command(&cluster, "operation status")["throttle"], 1_000_000);
    command(&cluster, "partition status --wait");
    wait_for(&cluster, "operation status", |it| it["moves_done"] == 1_750).await;
    cluster.finish();
}
