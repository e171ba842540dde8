//! Tests health, quorum status and lag with dedicated controllers and a broker-only node.

use serde_json::{Value, json};

use super::deployment::{Deployment, Listener};
use crate::harness::eventually;
use crate::tools::run;

/// Repeats a `kontiki` command against the broker-only node (id 4) until its exit code and JSON output are as expected.
async fn printed(
    nodes: &Deployment,
    line: &str,
    code: i32,
    holds: impl Fn(&Value) -> bool,
) -> Value {
    let line = format!("{line} --bootstrap {}", nodes.address(4, Listener::Inside));
    eventually(&line, || async {
        let (exit, json) = run(&line.split(' ').collect::<Vec<_>>());
        if exit == code && holds(&json) { Ok(json) } else { Err(format!("{exit}: {json}")) }
    })
    .await
}

#[tokio::test]
async fn health_follows_dedicated_controllers_and_their_broker() {
    let (mut nodes, controllers) = (Deployment::new(None), [1, 2, 3]);
    for id in controllers {
        nodes.configure(id, "controller", &controllers).start();
    }
    nodes.view(1, "/v1/health", |it| it["problems"] == json!(["no broker is registered"])).await;
    nodes.configure(4, "broker", &controllers).start();
    nodes.ready(&[1, 2, 3, 4]).await;
    nodes.run(4, "topic create t --partitions 1 --if-not-exists").await;
    nodes.run(4, "group reset-offsets g --topic t --to earliest").await;

    let health = printed(&nodes, "cluster status", 0, |it| it["remark"].is_null()).await;
    assert_eq!(health["dedicated_controllers"].as_array().map(Vec::len), Some(3), "{health}");
    let group = printed(&nodes, "group describe g", 0, |it| it["offsets"][0]["lag"] == 0).await;
    for id in 1..=4 {
        nodes.view(id, "/v1/health", |it| it["healthy"] == true).await;
        nodes.view(id, "/v1/groups/g", |it| *it == group).await;
    }
    let quorum = printed(&nodes, "quorum status", 0, |it| {
        it["answered_by"] == it["leader_id"] && (0..3).all(|i| it["voters"][i]["lag"] == 0)
    })
    .await;

    // Nothing is written after this, so the dead follower never falls behind.
    let follower = if quorum["leader_id"] == 2 { 3 } else { 2 };
    nodes.node(follower).kill();
    let names_follower =
        |it: &Value| it["problems"].to_string().contains(&format!("node {follower} votes"));
    printed(&nodes, "cluster status", 10, names_follower).await;
    nodes.view(1, "/v1/health", names_follower).await;
    nodes.node(follower).start();
    printed(&nodes, "cluster status", 0, |it| it["healthy"] == true).await;

    nodes.node(4).kill();
    nodes.view(1, "/v1/health", |it| it["brokers"][0]["state"] == "fenced").await;
}
