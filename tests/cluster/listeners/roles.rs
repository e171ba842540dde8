//! Tests dedicated controllers, broker-only nodes, and changes of a node's roles.

use kontiki::client::{Client, ProducerConfig, Record};
use kontiki_control::metadata::FORMAT_LEVEL_MAX;
use serde_json::json;
use tokio::runtime::Handle;

use super::deployment::{COMBINED, Deployment, Listener, ids};
use super::two_sides::{self, BROKERS};
use crate::harness::{eventually, request};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_controllers_and_three_brokers_serve_two_listeners_through_kills() {
    let mut nodes = Deployment::new(None);
    two_sides::run(&mut nodes, [Handle::current(), Handle::current()], &BROKERS[..1]).await;
    let levels = nodes.run(4, "cluster upgrade status").await;
    assert!(levels.contains(&format!("format level {FORMAT_LEVEL_MAX} ")), "{levels}");
    nodes.run(4, "cluster status").await;
    eventually("a broker is refused as a voter", || async {
        let refusal = nodes.command(4, "quorum add 5").expect_err("never added");
        if refusal.contains("process.roles=broker") { Ok(()) } else { Err(refusal) }
    })
    .await;

    let (port, topic) = (nodes.port(1, Listener::Admin), json!({ "name": "by-controller" }));
    eventually("a controller creates a topic", || async {
        request(port, "POST", "/v1/topics", Some(&topic))?;
        nodes.get(1, "/v1/topics/by-controller")
    })
    .await;
    assert_eq!(nodes.view(1, "/v1/cluster", |_| true).await["brokers"]["registered"], 3);
    nodes.view(1, "/v1/groups/outside", |it| it.to_string().contains("outside")).await;
    assert!(nodes.get(1, "/metrics").expect("served").contains("kontiki_quorum_voters 3"));

    for id in [2, 3] {
        assert!(nodes.node(id).stop().await.status.success());
    }
    eventually("a controller without a majority is not ready", || async {
        let answer = nodes.get(1, "/readyz").unwrap_or_else(|refusal| refusal);
        if answer.contains("no active controller") { Ok(()) } else { Err(answer) }
    })
    .await;
}

#[tokio::test]
async fn a_role_is_dropped_only_after_its_vote_or_replicas_have_moved() {
    let mut nodes = Deployment::new(None);
    (1..=2).for_each(|id| nodes.configure(id, COMBINED, &[1, 2]).start());
    nodes.ready(&[1, 2]).await;
    nodes.run(1, "topic create kept --replication-factor 2 --if-not-exists").await;
    let client = Client::connect(&[nodes.address(1, Listener::Outside)]).await.unwrap();
    let producer = client.producer(ProducerConfig::default());
    producer.send(Record::to("kept").value("record")).await.unwrap().await.unwrap();

    for (id, roles, advice) in
        [(1, "controller", "partition move"), (2, "broker", "quorum remove 2")]
    {
        nodes.node(id).stop().await;
        nodes.configure(id, roles, &[1]).start();
        let exit = nodes.node(id).exit().await;
        assert!(!exit.status.success() && exit.log.contains(advice), "{}", exit.log);
        nodes.configure(id, COMBINED, &[1, 2]).start();
        nodes.ready(&[1, 2]).await;
    }

    nodes.run(2, "partition move kept 0 --to 2").await;
    nodes.view(1, "/v1/topics/kept", |it| it["partitions"][0]["replicas"] == json!([2])).await;
    eventually("node 2 gives up its vote", || async {
        nodes.command(2, "quorum transfer 1")?;
        nodes.command(2, "quorum remove 2")
    })
    .await;
    nodes.view(2, "/v1/quorum", |it| ids(&it["voters"]) == [1]).await;
    for (id, roles) in [(1, "controller"), (2, "broker")] {
        nodes.node(id).stop().await;
        nodes.configure(id, roles, &[1]).start();
        nodes.ready(&[1, 2]).await;
    }
    nodes.view(2, "/v1/cluster", |it| it["brokers"]["registered"] == 1).await;
    assert_eq!(nodes.run(2, "consume kept --count 1").await, "record\n");
}

#[tokio::test]
async fn a_wiped_voter_that_returns_as_a_broker_gets_no_vote() {
    let mut nodes = Deployment::new(None);
    let all = [1, 2, 3, 4, 5];
    all.into_iter().for_each(|id| nodes.configure(id, "controller", &all).start());
    nodes.ready(&all).await;
    nodes.wipe(3);
    nodes.configure(3, "broker", &[1, 2]).start();
    nodes.logs(3, "quorum remove 3").await;
    // Its disk was lost later, so its replacement is due after that of node 3.
    nodes.wipe(4);
    nodes.node(4).start();
    nodes.ready(&[4]).await;
    let is_replaced = |quorum: &serde_json::Value| !ids(&quorum["learners"]).contains(&4);
    assert_eq!(ids(&nodes.view(4, "/v1/quorum", is_replaced).await["learners"]), [3]);
}
