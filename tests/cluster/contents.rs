//! Tests how the CLI and the HTTP API report topic sizes, offsets, groups and disk usage, and how
//! they handle values with units.

use std::time::Duration;

use kontiki::client::{ProducerConfig, Record};
use serde_json::{Value, json};

use crate::acls::{self, User};
use crate::harness::{Cluster, eventually, kontiki};
use crate::operations::{command, wait_for};

/// Repeats a command until its output contains all of `parts`. Runs of whitespace count as one
/// space.
async fn prints(cluster: &Cluster, line: &str, parts: &[&str]) {
    eventually(line, || async {
        let mut command = kontiki();
        command.args(line.split(' ')).args(["--bootstrap", &cluster.bootstrap()[0]]);
        let output = command.output().expect("it runs");
        let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("UTF-8");
        let text = Vec::from_iter(text.split_whitespace()).join(" ");
        parts.iter().all(|part| text.contains(part)).then_some(()).ok_or(text)
    })
    .await;
}

async fn served(cluster: &Cluster, path: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
    eventually(path, || async {
        let body = cluster.get(1, path)?.json();
        if is_reached(&body) { Ok(body) } else { Err(body.to_string()) }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn contents_are_counted_and_become_unknown_with_their_broker() {
    const TOPIC: &str = "/v1/topics/t?contents=true";
    let settings = [
        ("offsets.topic.num.partitions", "3"),
        ("transaction.state.log.num.partitions", "1"),
        // The frozen broker must stay unfenced.
        ("broker.session.timeout.ms", "60000"),
    ];
    let mut cluster = Cluster::start_with(&settings).await;
    let victim = if cluster.controller().await == 3 { 2 } else { 3 };
    command(&cluster, &format!("topic create t --assign 0=1 --assign 1={victim}"));
    command(&cluster, "topic create table --assign 0=1 --config cleanup.policy=compact");
    command(&cluster, "topic create busy --assign 0=1");
    let client = cluster.client().await;
    let producer = client.producer(ProducerConfig::default());
    for partition in [0, 0, 0, 0, 0, 1, 1] {
        let record = Record::to("t").partition(partition).value("v");
        producer.send(record).await.unwrap().await.unwrap();
    }
    command(&cluster, "topic trim t --partition 0 --to 1");
    client.admin().reset_group_offsets("g", "t", &[(0, 3), (1, 1)].into()).await.unwrap();
    client.admin().reset_group_offsets("other", "table", &[(0, 0)].into()).await.unwrap();
    let mut writer = client.transactional("x", Duration::from_secs(60)).await.unwrap();
    writer.send("table", 0, &[(Some(b"k"), Some(b"v"))]).await.unwrap();
    writer.abort().await.unwrap();

    let group =
        json!({ "name": "g", "type": "Classic", "state": "Empty", "lag": 3, "backlog": null });
    let consumers = json!({ "groups": [group], "unknown": null });
    let has_consumers = |topic: &Value| {
        // The backlog's age keeps changing.
        let mut found = topic["consumers"].clone();
        found.pointer_mut("/groups/0/backlog").is_some_and(|it| it.take().is_object())
            && found == consumers
    };
    let topic = served(&cluster, TOPIC, has_consumers).await;
    // A batch with one such record has 69 bytes.
    let first = json!({ "start_offset": 1, "end_offset": 5, "record_count": 4, "size_bytes": 345, "remote_bytes": null });
    assert_eq!(topic["partitions"][0]["contents"], first);
    let printed = wait_for(&cluster, "topic describe t", |it| has_consumers(&it[0])).await;
    for field in ["/partitions", "/partition_count", "/contents/size_bytes"] {
        assert_eq!(printed[0].pointer(field), topic.pointer(field));
    }
    prints(&cluster, "topic list", &["t 2 1 0 6 483 B", "table 1 1 0 <=2", "busy 1 1 0 0 0 B"])
        .await;
    prints(
        &cluster,
        "topic describe table",
        &["compaction and transactions", "other Classic Empty 2"],
    )
    .await;
    eventually("a rate", || async {
        producer.send(Record::to("busy").value("v")).await.unwrap().await.unwrap();
        let list = cluster.get(1, "/v1/topics?name=busy&contents=true")?.json();
        let rate = |name: &str| list["topics"][0]["contents"][name].as_u64();
        let is_seen = rate("produced_bytes_per_second") > Some(0)
            && rate("fetched_bytes_per_second") == Some(0);
        is_seen.then_some(()).ok_or(list.to_string())
    })
    .await;
    let has_disk = |it: &Value| it["disk"]["log_bytes"].as_u64() > Some(345);
    let broker = served(&cluster, "/v1/brokers/1?disk=true", has_disk).await;
    let printed = wait_for(&cluster, "broker list", |it| has_disk(&it[0])).await;
    for field in ["/node_id", "/status", "/client", "/broker_epoch", "/disk/total_bytes"] {
        assert_eq!(printed[0].pointer(field).unwrap(), broker.pointer(field).unwrap());
    }

    cluster.pause(victim);
    let topic = served(&cluster, TOPIC, |it| it["partitions"][0]["contents"] == first).await;
    for field in [
        "/contents/record_count",
        "/contents/produced_bytes_per_second",
        "/partitions/1/contents/end_offset",
    ] {
        assert_eq!(topic.pointer(field), Some(&Value::Null), "{topic}");
    }
    for part in ["contents", "consumers"] {
        assert!(topic[part]["unknown"].to_string().contains("no answer"), "{topic}");
    }
    cluster.kill(victim);
    prints(&cluster, "topic describe t", &["records unknown", "g Classic Empty unknown"]).await;
    prints(&cluster, "broker list", &["fenced", "unknown unknown", "B of "]).await;
    cluster.finish();
}

#[tokio::test]
async fn contents_respect_acls() {
    let cluster = acls::start_with("false", |_, _| ()).await;
    let [admin, bob] = ["admin", "bob"].map(|name| User::new(&cluster, name, 1));
    for line in [
        "topic create t",
        "topic create secret",
        "produce t",
        "group reset-offsets open --topic t --to earliest",
        "group reset-offsets secret --topic t --to earliest",
        "acl add --user bob --operation describe --topic t --group open",
    ] {
        admin.run(line, 0, "");
    }
    for (line, expected) in
        [("topic describe t", r#""lag":1"#), ("topic list", r#""record_count":1"#)]
    {
        eventually(line, || async {
            let printed = bob.run(&format!("{line} --output json"), 0, "");
            assert!(!printed.contains("secret"), "{printed}");
            printed.contains(expected).then_some(()).ok_or(printed)
        })
        .await;
    }
    assert!(!bob.run("broker list", 0, "needs Describe on the cluster").contains("B of "));
    bob.run("partition status", 0, "may not describe are unknown");
    bob.run("broker drain 1", 1, "needs Alter on the cluster");
    cluster.finish();
}

#[tokio::test]
async fn values_take_units_and_slips_get_a_warning() {
    let cluster = Cluster::start().await;
    let created = command(&cluster, "topic create t -r 3 -c retention.ms=2d -c segment.ms=7");
    assert_eq!(created["warnings"].as_array().map(Vec::len), Some(1), "{created}");
    for (line, printed) in [
        ("topic config t", "retention.ms 172800000 topic 2d"),
        ("topic config t", "min.insync.replicas 2 default"),
        ("topic config t --set min.insync.replicas=5 --dry-run", "exceeds the topic's 3 replicas"),
        ("topic config --yes t --set retention.ms=1GB", "a duration such as"),
        ("quota set --user a producer_byte_rate=1MB", "1000000 (1MB/s)"),
    ] {
        prints(&cluster, line, &[printed]).await;
    }
    let configs = |key: &str, value: &str| json!({ "configs": { key: value } });
    let quota = |rate: Value| json!({ "entity": { "user": "a" }, "quotas": { "consumer_byte_rate": rate } });
    let new = json!({ "name": "u", "configs": { "segment.bytes": "2MiB", "retention.ms": "7" } });
    for (method, path, body, status, part) in [
        ("POST", "topics", new, 201, "retention.ms=7 is in milliseconds"),
        ("PATCH", "topics/t", configs("retention.bytes", "1.5GB"), 200, "1500MB"),
        ("PATCH", "topics/t", configs("min.insync.replicas", "5"), 200, "exceeds"),
        ("PATCH", "topics/t", configs("retention.bytes", "7d"), 400, "INVALID_CONFIG"),
        ("PATCH", "groups/g", configs("consumer.session.timeout.ms", "50s"), 204, ""),
        ("PATCH", "brokers", configs("log.retention.ms", "3d"), 204, ""),
        (
            "PATCH",
            "brokers?warnings=true&force=true",
            configs("log.retention.ms", "3"),
            200,
            "add a unit",
        ),
        ("PATCH", "quotas", quota(json!("2MiB/s")), 200, "2097152"),
        ("PATCH", "quotas", quota(json!(2)), 200, "add a unit"),
        ("PUT", "cluster/balancer", json!({ "enabled": true, "throttle": "5MB" }), 200, "5000000"),
    ] {
        let answer = cluster.http(1, method, &format!("/v1/{path}"), Some(&body)).unwrap();
        assert!(answer.status == status && answer.body.contains(part), "{body}: {answer:?}");
    }
    let strict = kontiki::client::NewTopic::new("v").config("retention.ms", "7d");
    let refused = cluster.client().await.admin().create_topic(strict).await.unwrap_err();
    assert!(refused.to_string().contains("a whole number"), "{refused}");
    cluster.finish();
}
