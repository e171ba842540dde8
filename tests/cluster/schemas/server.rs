//! Tests that schema ids stay unique through leader failures, and how the registry treats its topic
//! `_schemas`.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::MetadataRequest;
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::time;
use parking_lot::Mutex;
use serde_json::Value::Null;
use serde_json::json;

use super::validation::produce;
use super::{avro, call, port, register, start};
use crate::harness::{Cluster, eventually, kafka, request};

fn batch(key: &str, value: &str) -> BatchBuilder {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(time::wall_ms(), Some(key.as_bytes()), Some(value.as_bytes()), &[]);
    batch
}

async fn reports(cluster: &Cluster, code: &str) {
    let health = || {
        cluster
            .get(cluster.any(), "/v1/health")
            .and_then(|it| it.body.contains(code).then_some(()).ok_or(it.body))
    };
    eventually(code, || ready(health())).await;
}

#[tokio::test]
async fn no_id_is_given_twice_while_leaders_are_paused_and_killed() {
    let mut cluster = start(&[]).await;
    let acknowledged = Arc::new(Mutex::new(Vec::new()));
    let writers = [1, 2, 3].map(|node| {
        let (port, acknowledged) = (port(&cluster, node), Arc::downgrade(&acknowledged));
        std::thread::spawn(move || {
            for number in 0.. {
                let schema = avro(&format!("f{node}_{number}"));
                let answer = request(
                    port,
                    "POST",
                    &format!("/subjects/s{}/versions", number / 5),
                    Some(&json!({ "schema": schema })),
                );
                let Some(acknowledged) = acknowledged.upgrade() else { return };
                match answer.ok().filter(|it| it.status < 500) {
                    Some(it) => acknowledged
                        .lock()
                        .push((it.json()["id"].as_i64().expect(&it.body), schema)),
                    None => std::thread::sleep(std::time::Duration::from_millis(20)),
                }
            }
        })
    });
    let progress = async || {
        let goal = acknowledged.lock().len() + 10;
        eventually("registrations", || {
            ready((acknowledged.lock().len() >= goal).then_some(()).ok_or(String::new()))
        })
        .await;
    };
    for (fault, repair) in [
        (Cluster::pause as fn(&mut Cluster, i32), Cluster::resume as fn(&mut Cluster, i32)),
        (Cluster::kill, Cluster::launch),
    ] {
        progress().await;
        let leader = cluster.leader("_schemas", 0).await;
        fault(&mut cluster, leader);
        progress().await;
        repair(&mut cluster, leader);
        cluster.ready().await;
    }
    let all = acknowledged.lock().clone();
    drop(acknowledged);
    writers.into_iter().for_each(|it| it.join().unwrap());
    for node in cluster.ids() {
        let listed = call(port(&cluster, node), "GET /schemas", Null).await;
        let listed = listed.as_array().unwrap();
        let texts = BTreeMap::from_iter(
            listed.iter().map(|it| (it["id"].as_i64().unwrap(), &it["schema"])),
        );
        assert_eq!(texts.len(), listed.len());
        all.iter().for_each(|(id, schema)| assert_eq!(texts[id], schema));
    }

    // Without a quorum, a known id is still served, and an unknown one is not declared missing.
    let alone = cluster.leader("_schemas", 0).await % 3 + 1;
    cluster.ids().into_iter().filter(|it| *it != alone).for_each(|it| cluster.kill(it));
    cluster.node_not_ready(alone).await;
    let get = |id| {
        request(port(&cluster, alone), "GET", &format!("/schemas/ids/{id}"), None).unwrap().json()
    };
    assert_eq!(get(all[0].0)["schema"], all[0].1);
    let unknown = || Some(get(999_999)).filter(|it| it["error_code"] == 50001).ok_or(String::new());
    eventually("an outage", || ready(unknown())).await;
}

#[tokio::test]
async fn every_broker_names_the_cluster_and_gives_one_answer_by_id() {
    let cluster = start(&[]).await;
    let before = time::wall_ms();
    assert_eq!(register(port(&cluster, 1), "s", r#""int""#).await, 1);
    let first = call(port(&cluster, 1), "GET /contexts/./schemas/ids/1", Null).await;
    assert_eq!((&first["subject"], &first["version"]), (&json!("s"), &json!(1)));
    assert_eq!(first["guid"], "ef524ea1-b91e-7317-3d93-8ade36c1db32");
    assert!((before..=time::wall_ms()).contains(&first["ts"].as_i64().unwrap()), "{first}");
    for node in cluster.ids() {
        let get = async |line| call(port(&cluster, node), line, Null).await;
        assert_eq!(get("GET /schemas/ids/1").await, first);
        assert_eq!(get("GET /contexts").await, json!(["."]));
        assert_eq!(get("GET /v1/metadata/version").await["version"], env!("CARGO_PKG_VERSION"));
        let address = format!("127.0.0.1:{}", cluster.client_port(node));
        let cluster_id = kafka::call(&address, 4, &MetadataRequest::default()).cluster_id.unwrap();
        let named = get("GET /v1/metadata/id").await;
        assert_eq!(named["scope"]["clusters"]["kafka-cluster"], cluster_id.to_string());
    }
}

#[tokio::test]
async fn clients_cannot_change_the_topic() {
    let cluster = start(&[]).await;
    assert_eq!(register(port(&cluster, 1), "s", &avro("a")).await, 1);
    assert_eq!(
        produce(&cluster, "_schemas", batch("k", "v")).await.error_code,
        ErrorCode::InvalidTopicException.code()
    );
    for (method, body) in [
        ("DELETE", None),
        ("PATCH", Some(json!({"configs": {"remote.storage.enable": "true"}}))),
        ("PATCH", Some(json!({"configs": {"log.durability": "page-cache"}}))),
        ("PATCH", Some(json!({"configs": {"cleanup.policy": "delete"}}))),
    ] {
        let answer =
            request(cluster.admin_port(1), method, "/v1/topics/_schemas", body.as_ref()).unwrap();
        assert!(answer.body.contains("while the schema registry is on"), "{answer:?}");
    }
    for schema in ["[".repeat(500_000), "x".repeat(3 << 20)] {
        let answer =
            call(port(&cluster, 2), "POST /subjects/s/versions", json!({ "schema": schema })).await;
        assert_eq!(answer["error_code"], 42201);
    }
}

#[tokio::test]
async fn the_topic_of_another_registry_is_followed_and_then_taken_over() {
    let mut cluster = start(&[("schema.registry.takeover.enable", "false")]).await;
    let port = port(&cluster, 1);
    cluster.create_topic("_schemas", 1).await;
    for subject in ["a", "b", ":.context:c"] {
        let key = json!({"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 0});
        let value = json!({"id": 7, "schema": avro(subject)});
        assert_eq!(
            produce(&cluster, "_schemas", batch(&key.to_string(), &value.to_string()))
                .await
                .error_code,
            0
        );
    }
    assert_eq!(call(port, "GET /subjects", Null).await, json!(["a", "b"]));
    let refusal = async || {
        call(port, "POST /subjects/s/versions", json!({"schema": avro("s")})).await.to_string()
    };
    assert!(refusal().await.contains("another registry"));

    for id in cluster.ids() {
        cluster.stop(id).await;
        cluster.node(id).set("schema.registry.takeover.enable", "true");
        cluster.launch(id);
        cluster.ready().await;
    }
    for code in ["schemas-topic-unsafe", "schema-id-conflict", "schemas-skipped"] {
        reports(&cluster, code).await;
    }
    assert!(refusal().await.contains("cleanup.policy=compact"));
    call(
        cluster.admin_port(1),
        "PATCH /v1/topics/_schemas?force=true",
        json!({"configs": {"cleanup.policy": "compact"}}),
    )
    .await;
    assert!(register(port, "s", &avro("s")).await > 10_007);
}

#[tokio::test]
async fn a_deposed_leader_does_not_deny_what_it_has_missed() {
    use std::io::{Read, Write};
    let mut cluster = start(&[]).await;
    register(port(&cluster, 1), "s", &avro("a")).await;
    cluster.in_sync().await;
    let leader = cluster.leader("_schemas", 0).await;
    cluster.pause(leader);
    let id = register(port(&cluster, leader % 3 + 1), "s", &avro("b")).await;
    let mut queued = std::net::TcpStream::connect(("127.0.0.1", port(&cluster, leader))).unwrap();
    write!(queued, "GET /schemas/ids/{id} HTTP/1.0\r\n\r\n").unwrap();
    cluster.resume(leader);
    let mut answer = String::new();
    queued.read_to_string(&mut answer).unwrap();
    assert!(["200", "500"].contains(&&answer[9..12]), "{answer}");
}

#[tokio::test]
async fn the_registry_works_without_a_quorum_while_all_its_replicas_answer() {
    let mut cluster = start(&[("offsets.topic.replication.factor", "1")]).await;
    register(port(&cluster, 1), "s", &avro("a")).await;
    let leader = cluster.leader("_schemas", 0).await;
    let port = port(&cluster, leader);
    assert_eq!(call(port, "GET /schemas/ids/2", Null).await["error_code"], 40403);
    cluster.ids().into_iter().filter(|it| *it != leader).for_each(|it| cluster.kill(it));
    cluster.node_not_ready(leader).await;
    assert_eq!(call(port, "GET /subjects/s/versions/latest", Null).await["id"], 1);
    assert_eq!(call(port, "GET /schemas/ids/2", Null).await["error_code"], 40403);
    assert_eq!(register(port, "s", &avro("b")).await, 2);
}

#[tokio::test]
async fn a_schema_with_many_references_decodes_during_an_outage() {
    let mut cluster = start(&[]).await;
    let (port, mut fields, mut references) = (port(&cluster, 1), Vec::new(), Vec::new());
    for name in (0..20).map(|it| format!("part{it}")) {
        let part = json!({"type": "record", "name": name, "fields": []});
        register(port, &name, &part.to_string()).await;
        fields.push(json!({"name": name, "type": name}));
        references.push(json!({"name": name, "subject": name, "version": 1}));
    }
    let schema = json!({"type": "record", "name": "Whole", "fields": fields}).to_string();
    let body = json!({"schema": schema, "references": references});
    assert_eq!(call(port, "POST /subjects/t-value/versions", body).await["id"], 21);
    let topic = json!({"name": "t", "partition_count": 1, "replication_factor": 1});
    call(cluster.admin_port(1), "POST /v1/topics", topic).await;
    assert_eq!(produce(&cluster, "t", batch("k", "\0\0\0\0\x15")).await.error_code, 0);
    let alone = cluster.leader("t", 0).await;
    call(super::port(&cluster, alone), "GET /schemas/ids/21", Null).await;
    cluster.ids().into_iter().filter(|it| *it != alone).for_each(|it| cluster.kill(it));
    cluster.node_not_ready(alone).await;
    let line = "GET /v1/topics/t/records?from=earliest&decode=true";
    let page = call(cluster.admin_port(alone), line, Null).await.to_string();
    assert!(page.contains("part19") && !page.contains("value_error"), "{page}");
}

#[tokio::test]
async fn status_names_a_registry_that_is_down_and_the_topics_that_need_it() {
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    let url = format!("http://127.0.0.1:{}", port(&cluster, 3));
    cluster.node(3).set("schema.registry.listeners", &url);
    cluster.ids().into_iter().for_each(|it| cluster.launch(it));
    cluster.ready().await;
    cluster.create_topic("t", 1).await;
    let validated = json!({"configs": {"confluent.value.schema.validation": "true"}});
    call(cluster.admin_port(1), "PATCH /v1/topics/t", validated).await;
    cluster.stop(3).await;
    reports(&cluster, "schemas-unavailable").await;
    cluster.node(3).set("schema.registry.listeners", "");
    cluster.launch(3);
    reports(&cluster, "schema-validation-blocked").await;
}

#[tokio::test]
async fn a_trimmed_topic_gives_no_id_again_and_a_tiered_one_keeps_its_objects() {
    let bucket = tempfile::tempdir().unwrap();
    let url = format!("file://{}", bucket.path().display());
    let mut cluster =
        start(&[("schema.registry.takeover.enable", "false"), ("remote.storage.url", &url)]).await;
    cluster.create_topic("_schemas", 1).await;
    assert_eq!(produce(&cluster, "_schemas", batch("k", "v")).await.error_code, 0);
    let bootstrap = cluster.bootstrap().join(",");
    let run = |line: &str| {
        crate::tools::run(&Vec::from_iter(line.split(' ').chain(["--bootstrap", &bootstrap])))
    };
    for line in [
        "topic trim _schemas --to end",
        "topic config --yes _schemas --set cleanup.policy=compact --set remote.storage.enable=true",
    ] {
        let (code, answer) = run(line);
        assert_eq!(code, 0, "{answer}");
    }
    for id in cluster.ids() {
        cluster.stop(id).await;
        cluster.node(id).set("schema.registry.takeover.enable", "true");
        cluster.launch(id);
        cluster.ready().await;
    }
    assert!(register(port(&cluster, 1), "s", &avro("s")).await > 10_000);
    let off = json!({"configs": {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"}});
    let answer = call(cluster.admin_port(1), "PATCH /v1/topics/_schemas", off).await;
    assert!(answer.to_string().contains("while the schema registry is on"), "{answer}");
}
