//! Tests what reassignment plans report about racks, quorum voters and the replicas that they leave
//! out.

use serde_json::{Value, json};

use crate::harness::{Cluster, eventually};
use crate::operations::{attempt, command, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn a_decommission_says_what_becomes_of_the_vote_and_lists_internal_topics_last() {
    let mut cluster = Cluster::start_with(&[("offsets.topic.num.partitions", "2")]).await;
    command(&cluster, "topic create t --assign 0=1,2");
    command(&cluster, "group reset-offsets g --topic t --to earliest");
    let spare = cluster.grow().await;
    let line = "broker decommission 2 --dry-run";
    let passes = json!(["node 2 votes on metadata; another node takes that vote"]);
    wait_for(&cluster, line, |it| it["warnings"] == passes).await;

    cluster.stop(spare).await;
    cluster.node(spare).set("process.roles", "broker");
    cluster.restart(spare).await;
    let shrinks = json!([
        "node 2 votes on metadata; no other node takes that vote",
        "the metadata quorum will shrink to 2 voters, and tolerate 0 failures instead of 1",
    ]);
    let plan = wait_for(&cluster, line, |it| it["warnings"] == shrinks).await;
    assert_eq!(plan["moves"][0]["topic"], "t", "{plan}");
    assert_eq!(plan["moves"][1]["topic"], "__consumer_offsets", "{plan}");
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_that_moves_replicas_warns_of_racks() {
    let rack = |id: i32| vec![("broker.rack".to_owned(), format!("rack-{}", id % 2))];
    let cluster = Cluster::start_in(&[], rack).await;
    command(&cluster, "topic create t --assign 0=1,2");
    let entry = json!({ "topic": "t", "partition": 0, "replicas": [1, 3] });
    for (method, path, body) in [
        ("POST", "/v1/reassignments/plan", json!({ "version": 1, "partitions": [entry] })),
        ("PUT", "/v1/reassignments/t/0", json!({ "replicas": [1, 3] })),
        ("POST", "/v1/reassignments", json!({ "from": 2, "to": 3 })),
        ("POST", "/v1/brokers/2/decommission", json!({})),
    ] {
        eventually(path, || async {
            let reply = cluster.http(1, method, &format!("{path}?dry_run=true"), Some(&body))?;
            let warns = reply.body.contains("1 partition will span fewer racks");
            if reply.status == 200 && warns { Ok(()) } else { Err(reply.body) }
        })
        .await;
    }
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_that_leaves_replicas_behind_is_no_success() {
    let cluster = Cluster::start().await;
    command(&cluster, "topic create held --assign 0=1,3");
    command(&cluster, "topic create t --assign 0=2,3");
    let (code, said) = attempt(&cluster, "partition move --from 3 --to 1 held");
    assert!(code == 1 && said.to_string().contains("keeps 1 of its replicas"), "{said}");
    let (code, plan) = attempt(&cluster, "partition move --from 3 --to 1");
    assert_eq!((code, &plan["skipped"]), (1, &json!(1)), "{plan}");
    let is_moved = |it: &Value| it[0]["partitions"][0]["replicas"] == json!([2, 1]);
    wait_for(&cluster, "topic describe t", is_moved).await;
    cluster.finish();
}
