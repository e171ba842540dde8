//! Tests a node that has a wrong clock or cannot write: it deletes nothing, a condition names it, and another broker
//! takes over as leader.

mod clocks;
mod writes;

use kontiki::client::{ProducerConfig, Record};
use serde_json::Value;

use crate::harness::{Cluster, eventually};
use crate::tools::run;

fn command(cluster: &Cluster, line: &str) -> (i32, Value) {
    let line = format!("{line} --bootstrap {}", cluster.bootstrap().join(","));
    run(&Vec::from_iter(line.split(' ')))
}

#[track_caller]
fn succeed(cluster: &Cluster, line: &str) -> Value {
    let (code, said) = command(cluster, line);
    assert_eq!(code, 0, "{line}: {said}");
    said
}

/// Retries until the record is acknowledged, and returns its offset.
async fn write(cluster: &Cluster, topic: &str) -> i64 {
    let producer = cluster.client().await.producer(ProducerConfig::default());
    let sent = producer.send(Record::to(topic).key("k").value("v")).await.expect("taken");
    sent.await.expect("acknowledged").offset
}

fn conditions(cluster: &Cluster) -> Vec<Value> {
    command(cluster, "cluster status").1["conditions"].as_array().cloned().unwrap_or_default()
}

/// Waits until the cluster reports a health condition with this code that names `node` and contains `text`.
async fn named(cluster: &Cluster, code: &str, node: i32, text: &str) -> Value {
    eventually(&format!("{code} names node {node}"), || async {
        let all = conditions(cluster);
        let is_it = |it: &&Value| {
            it["code"] == code && it["nodes"][0] == node && it["message"].to_string().contains(text)
        };
        all.iter().find(is_it).cloned().ok_or_else(|| format!("{all:?}"))
    })
    .await
}

async fn healthy(cluster: &Cluster) {
    eventually("the cluster is healthy", || async {
        let (code, said) = command(cluster, "cluster status");
        if code == 0 { Ok(()) } else { Err(said["conditions"].to_string()) }
    })
    .await;
}
