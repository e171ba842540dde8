//! Tests how `_schemas` is created, and the ids after a cluster has forgotten it.

use std::fs;
use std::path::Path;

use kontiki_protocol::protocol::kafka::{MetadataRequest, MetadataRequestTopic};
use serde_json::Value;

use super::{avro, port, register, start};
use crate::harness::{Cluster, eventually, kafka};
use crate::tools::run;

fn command(cluster: &Cluster, line: &str) -> (i32, Value) {
    let bootstrap = cluster.bootstrap().join(",");
    run(&Vec::from_iter(line.split(' ').chain(["--bootstrap", &bootstrap])))
}

/// Starts a cluster whose defaults for topics do not suit `_schemas`.
async fn start_with_other_defaults() -> Cluster {
    let cluster = start(&[("auto.create.topics.enable", "true"), ("num.partitions", "3")]).await;
    eventually("the registry is on", || async {
        let (code, said) = command(&cluster, "schema list");
        if code == 0 { Ok(()) } else { Err(said.to_string()) }
    })
    .await;
    cluster
}

async fn has_the_registrys_shape(cluster: &Cluster) {
    let described = eventually("the topic exists", || async {
        let (code, said) = command(cluster, "topic describe _schemas");
        if code == 0 { Ok(said) } else { Err(said.to_string()) }
    })
    .await;
    assert_eq!(described[0]["partitions"].as_array().map(Vec::len), Some(1), "{described}");
    let configs = command(cluster, "topic config _schemas").1.to_string();
    assert!(configs.contains(r#""compact""#) && configs.contains(r#""fsync""#), "{configs}");
    assert_eq!(register(port(cluster, 1), "s", &avro("a")).await, 1);
}

#[tokio::test]
async fn a_request_for_metadata_creates_the_topic_as_the_registry_does() {
    let cluster = start_with_other_defaults().await;
    let topic = MetadataRequestTopic { name: Some("_schemas".into()), ..Default::default() };
    let topics = Some(vec![topic]);
    let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
    kafka::call(&cluster.bootstrap()[0], 4, &request);
    has_the_registrys_shape(&cluster).await;
}

#[tokio::test]
async fn an_explicit_creation_is_completed_or_refused() {
    let cluster = start_with_other_defaults().await;
    for (flags, need) in [
        ("--partitions 3", "one partition"),
        ("--config cleanup.policy=delete", "cleanup.policy=compact"),
        ("--config log.durability=page-cache --dry-run", "log.durability=fsync"),
    ] {
        let (code, said) = command(&cluster, &format!("topic create _schemas {flags}"));
        assert!(code == 1 && said.to_string().contains(need), "{flags}: {said}");
    }
    let (code, said) = command(&cluster, "topic create _schemas");
    assert_eq!(code, 0, "{said}");
    has_the_registrys_shape(&cluster).await;
}

#[tokio::test]
async fn ids_jump_after_a_recovered_quorum_has_forgotten_the_topic() {
    let mut cluster = start(&[]).await;
    cluster.stop(3).await;
    assert_eq!(register(port(&cluster, 1), "s", &avro("a")).await, 1);
    for id in [1, 2] {
        cluster.kill(id);
        fs::remove_dir_all(Path::new(cluster.node(id).setting("data.dir")).join("meta")).unwrap();
    }
    let (code, said) = run(&["quorum", "recover", cluster.node(3).setting("data.dir")]);
    assert_eq!(code, 0, "{said}");
    for id in [3, 1, 2] {
        cluster.launch(id);
        cluster.node_ready(id).await;
    }
    let id = register(port(&cluster, 3), "s", &avro("b")).await;
    assert!(id > 10_000, "{id}");
    assert_eq!(register(port(&cluster, 1), "s", &avro("c")).await, id + 1);
}
