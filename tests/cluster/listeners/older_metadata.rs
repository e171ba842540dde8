//! Tests a dedicated controller that is restored from a copy taken before a reassignment, whose
//! older metadata the brokers then follow.

use std::fs;
use std::process::Command;

use kontiki::client::{Client, ProducerConfig, Record};
use serde_json::json;

use super::deployment::{Deployment, Listener};
use crate::harness::eventually;

async fn write(nodes: &Deployment, value: &'static str) {
    let client = Client::connect(&[nodes.address(3, Listener::Outside)]).await.expect("connected");
    let producer = client.producer(ProducerConfig::default());
    let sent = producer.send(Record::to("moved").value(value)).await;
    sent.expect("queued").await.expect("acknowledged");
}

#[tokio::test]
async fn a_partition_that_moved_after_the_copy_is_offline_until_it_is_recovered() {
    let mut nodes = Deployment::new(None);
    nodes.configure(1, "controller", &[1]).start();
    (2..=3).for_each(|id| nodes.configure(id, "broker", &[1]).start());
    nodes.ready(&[1, 2, 3]).await;
    nodes.run(2, "topic create moved --assign 0=2 --if-not-exists").await;
    write(&nodes, "first").await;
    nodes.node(1).stop().await;
    let (live, copy) = (nodes.data(1), nodes.data(1).with_extension("copy"));
    assert!(Command::new("cp").arg("-a").args([&live, &copy]).status().unwrap().success());
    nodes.node(1).start();
    nodes.run(2, "partition move moved 0 --to 3").await;
    nodes.logs(2, "replicas deleted").await;

    nodes.node(2).kill();
    nodes.wipe(1);
    fs::rename(&copy, &live).unwrap();
    nodes.node(1).start();
    assert_eq!(nodes.node(3).exit().await.status.code(), Some(70));
    (2..=3).for_each(|id| nodes.node(id).start());
    nodes.ready(&[1, 2, 3]).await;
    let view = nodes.view(2, "/v1/topics/moved", |_| true).await;
    let state = &view["partitions"][0];
    assert_eq!((&state["replicas"], &state["isr"]), (&json!([2]), &json!([])), "{view}");
    let plan = nodes.run(2, "partition recover moved 0 --dry-run").await;
    assert!(plan.contains("this broker deleted the replica"), "{plan}");

    nodes.run(2, "partition recover moved 0").await;
    let stray = eventually("broker 3 has set its copy aside", || async {
        let paths = fs::read_dir(nodes.data(3)).unwrap().map(|entry| entry.unwrap().path());
        let mut paths = paths.map(|path| path.display().to_string());
        paths.find(|path| path.ends_with("-stray")).ok_or_else(String::new)
    })
    .await;
    nodes.run(2, &format!("log import {stray} --topic moved --partition 0")).await;
    nodes.node(2).stop().await;
    nodes.node(2).start();
    nodes.ready(&[2]).await;
    write(&nodes, "second").await;
    assert_eq!(nodes.run(2, "consume moved --count 2").await, "first\nsecond\n");
}
