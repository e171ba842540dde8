//! Tests of the built-in schema registry.

mod commands;
mod dev;
mod moving;
mod server;
mod topic;
mod validation;

use std::future::ready;

use serde_json::{Value, json};

use crate::harness::{Cluster, eventually, request};

/// Starts three nodes that all serve the schema registry.
async fn start(settings: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::prepare(settings, |_| Vec::new()).await;
    for id in cluster.ids() {
        let url = format!("http://127.0.0.1:{}", port(&cluster, id));
        cluster.node(id).set("schema.registry.listeners", &url);
        cluster.node(id).start();
    }
    cluster.ready().await;
    cluster
}

fn port(cluster: &Cluster, id: i32) -> u16 {
    cluster.spare_port(u16::try_from(id - 1).expect("an id from 1"))
}

/// Sends the registry request `METHOD PATH` and returns the JSON response. Retries after a server
/// error, as a client does.
async fn call(port: u16, line: &str, body: Value) -> Value {
    let (method, path) = line.split_once(' ').expect("a method and a path");
    eventually(line, || {
        let answer = request(port, method, path, Some(&body).filter(|it| !it.is_null()));
        ready(answer.and_then(|it| if it.status < 500 { Ok(it.json()) } else { Err(it.body) }))
    })
    .await
}

/// Returns the canonical Avro schema of a record with one field of this name. All such schemas are
/// mutually compatible.
fn avro(field: &str) -> String {
    format!(
        r#"{{"type":"record","name":"R","fields":[{{"name":"{field}","type":"int","default":0}}]}}"#
    )
}

/// Registers a schema under `subject`, and returns its id.
async fn register(port: u16, subject: &str, schema: &str) -> i64 {
    let answer =
        call(port, &format!("POST /subjects/{subject}/versions"), json!({ "schema": schema }))
            .await;
    answer["id"].as_i64().unwrap_or_else(|| panic!("{answer}"))
}
