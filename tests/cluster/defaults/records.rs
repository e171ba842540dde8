//! Tests that no command deletes records, revives aborted ones or leaves too few replicas without being asked to.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Stdio;

use kontiki::client::{ProducerConfig, Record};
use kontiki_protocol::types::time;
use serde_json::json;

use crate::harness::request;
use crate::link::site::{Broker, Server, assert_names, becomes};

const MONTH_MS: i64 = 30 * 24 * 3_600_000;

async fn write_old(server: &Broker, topic: &str, age_ms: i64) {
    let producer = server.client().await.producer(ProducerConfig::default());
    let record = Record::to(topic).partition(0).value("old").timestamp_ms(time::wall_ms() - age_ms);
    producer.send(record).await.unwrap().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_script_confirms_a_loss_and_nothing_else() {
    let mut server = Server::start().await;
    let port = server.admin_port;
    server.ok("topic create t");
    write_old(&server, "t", 3_600_000).await;
    server.commit("g", "t", 0).await;
    let http = |method, path: &str, configs| {
        let body = json!({ "configs": configs });
        request(port, method, path, (method == "PATCH").then_some(&body)).unwrap()
    };
    let (of_topic, of_brokers) = (json!({"retention.ms": "30m"}), json!({"log.retention.ms": "7"}));
    let none = json!({});
    for (line, method, path, configs) in [
        ("topic config t --set retention.ms=30m", "PATCH", "/v1/topics/t", &of_topic),
        ("broker config --set log.retention.ms=7", "PATCH", "/v1/brokers", &of_brokers),
        ("topic delete __consumer_offsets", "DELETE", "/v1/topics/__consumer_offsets", &none),
        ("topic delete t", "DELETE", "/v1/topics/t", &none),
    ] {
        assert_names(&server.run(line, 2).1, &["nothing was changed", "--yes"]);
        let answer = http(method, path, configs);
        assert_eq!(answer.status, 409, "{path}: {}", answer.body);
        assert_names(&answer.body, &["force=true"]);
    }
    assert_eq!(server.config("t", "retention.ms").await, "604800000");
    assert_eq!(server.committed("g", "t").await, Some(0));

    server.ok("topic config t --set retention.ms=2h");
    server.ok("topic create unused");
    server.ok("topic delete unused");
    assert_names(&server.run("topic purge unused", 2).1, &["--yes"]);
    server.ok("topic purge unused --yes");
    server.ok("topic create idle");
    write_old(&server, "idle", 0).await;
    // Its write rate has gone with the restart.
    server.crash().await;
    assert_names(&server.run("topic delete idle --permanent", 2).1, &["--yes"]);
    assert_eq!(http("DELETE", "/v1/topics/idle?permanent=true", &none).status, 409);
    server.ok("topic delete idle");
    assert_eq!(http("PATCH", "/v1/topics/t?force=true", &of_topic).status, 200);
    assert_eq!(server.config("t", "retention.ms").await, "1800000");
    server.ok("topic delete t --yes");
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_records_are_loaded_only_where_they_stay_or_on_request() {
    let mut server = Server::prepare(&[("log.retention.check.interval.ms", "3600000")]);
    server.launch().await;
    server.ok("topic create t");
    write_old(&server, "t", MONTH_MS).await;
    server.ok("backup create saved");
    let restore = "restore saved --topic t --as";
    server.refused(&format!("{restore} copy"), &["--config retention.ms=-1", "--accept-loss"]);
    assert!(!server.topics().await.contains(&"copy".to_owned()));
    server.ok(&format!("{restore} copy --config retention.ms=-1"));
    assert_eq!(server.read("copy").await.records, "0:old");
    server.ok(&format!("{restore} doomed --accept-loss"));

    server.node.stop().await;
    fs::create_dir(server.directory.join("t-0")).unwrap();
    let segment = Path::new("t-0/00000000000000000000.log");
    fs::copy(server.directory.join("data/logs").join(segment), server.directory.join(segment))
        .unwrap();
    server.launch().await;
    for verb in ["import", "replay"] {
        server.ok(&format!("topic create {verb}"));
        let load = format!("log {verb} t-0 --topic {verb}");
        server.refused(&load, &["retention.ms=-1", "--accept-loss"]);
        server.ok(&format!("topic config {verb} --set retention.ms=-1"));
        server.ok(&load);
        assert_eq!(server.read(verb).await.records, "0:old");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_protected_topic_keeps_the_retention_that_a_file_gave_it() {
    let settings = [("log.retention.check.interval.ms", "200"), ("log.retention.ms", "-1")];
    let mut server = Server::prepare(&settings);
    server.launch().await;
    for topic in ["kept", "other"] {
        server.ok(&format!("topic create {topic}"));
        write_old(&server, topic, MONTH_MS).await;
    }
    server.ok("topic protect kept");
    server.node.set("log.retention.ms", "604800000");
    server.crash().await;
    becomes("the other topic's start", 1, async || server.read("other").await.start).await;
    assert_eq!(server.config("kept", "retention.ms").await, "-1");
    assert_eq!(server.read("kept").await.records, "0:old");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replay_revives_no_aborted_record() {
    let server = Server::start().await;
    server.ok("topic create t");
    server.ok("topic create u");
    server.begin("x", "t", "aborted").await.abort().await.unwrap();
    server.write("t", "kept").await;
    becomes("the stable records", "2:kept", async || {
        server.read("t").await.records.replace("1:", "2:")
    })
    .await;
    let read = server.text("consume t --until-end --output json");
    let mut produce =
        server.command("produce u --input json").stdin(Stdio::piped()).spawn().unwrap();
    produce.stdin.take().unwrap().write_all(read.as_bytes()).unwrap();
    assert!(produce.wait().unwrap().success());
    assert_eq!(server.read("u").await.records, "0:kept");
    let page = |query: &str| {
        let path = format!("/v1/topics/t/records?from=earliest{query}");
        request(server.admin_port, "GET", &path, None).unwrap().body
    };
    assert!(page("").contains("kept") && !page("").contains("\"aborted\""));
    assert_names(&page("&read_committed=false"), &["\"aborted\""]);
    assert_eq!(
        server.text("consume t --until-end --isolation-level read_uncommitted"),
        "aborted\nkept\n"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn files_with_records_are_closed_to_other_users() {
    let mut server = Server::prepare(&[]);
    let logs = server.directory.join("data/logs");
    fs::create_dir_all(&logs).unwrap();
    fs::set_permissions(&logs, fs::Permissions::from_mode(0o755)).unwrap();
    server.launch().await;
    server.ok("topic create t");
    server.write("t", "a").await;
    server.ok("backup create saved");
    server.node.stop().await;
    let (mut paths, mut count) = (vec![logs, server.directory.join("saved")], 0);
    while let Some(path) = paths.pop() {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o007, 0, "{}", path.display());
        paths.extend(fs::read_dir(&path).into_iter().flatten().map(|it| it.unwrap().path()));
        count += 1;
    }
    assert!(count > 6, "{count}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_gained_a_replica_does_not_hold_up_a_decommission() {
    let first = Server::start().await;
    first.ok("topic create early");
    let voters = format!("1@{}", first.node.setting("peer.listener"));
    let mut second = Server::prepare(&[("node.id", "2"), ("controller.quorum.voters", &voters)]);
    second.launch().await;
    let admin = first.client().await.admin();
    let in_sync = async || admin.describe_topic("early").await.unwrap().partitions[0].isr.len();
    becomes("the replicas in sync", 2, in_sync).await;
    first.text("broker decommission 2 --wait");
    assert_eq!(in_sync().await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_early_topic_gains_replicas_unless_its_factor_was_chosen() {
    let first = Server::start().await;
    first.ok("topic create early --partitions 2");
    first.ok("topic create chosen --replication-factor 1");
    first.write("early", "a").await;
    let (voters, mut others) = (format!("1@{}", first.node.setting("peer.listener")), Vec::new());
    let admin = first.client().await.admin();
    let in_sync = async |topic: &str| {
        let view = admin.describe_topic(topic).await.unwrap();
        Vec::from_iter(view.partitions.iter().map(|it| it.isr.len()))
    };
    for (id, factor) in [("2", 2), ("3", 3), ("4", 3)] {
        let mut server = Server::prepare(&[("node.id", id), ("controller.quorum.voters", &voters)]);
        server.launch().await;
        others.push(server);
        becomes("the replicas in sync", [factor, factor], async || in_sync("early").await).await;
    }
    assert_eq!(in_sync("chosen").await, [1]);
    assert_names(&first.text("cluster status"), &["too-few-voters"]);

    let plan =
        json!({"version": 1, "partitions": [{"topic": "early", "partition": 0, "replicas": [1]}]});
    fs::write(first.directory.join("plan.json"), plan.to_string()).unwrap();
    first.ok("partition reassign plan.json");
    becomes("the replicas in sync", [1, 3], async || in_sync("early").await).await;
    assert!(!first.text("cluster status").contains("replication-factor-low"));
    assert_eq!(first.read("early").await.records, "0:a");
}
