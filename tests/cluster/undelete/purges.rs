//! When a deleted topic goes for good, and how its faults are reported until then.

use serde_json::json;

use super::log_directories;
use crate::harness::Cluster;
use crate::link::site::{Broker, Server, assert_names, becomes, log};

const NO_DIRECTORY: [&str; 0] = [];

#[tokio::test(flavor = "multi_thread")]
async fn each_deadline_is_fixed_at_its_deletion() {
    let server = Server::start().await;
    for (topic, window) in [("long", "1d"), ("short", "1s")] {
        server.ok(&format!("broker config --set topic.undelete.window.ms={window}"));
        server.ok(&format!("topic create {topic} --partitions 1 -c file.delete.delay.ms=0"));
        server.write(topic, "a").await;
        server.ok(&format!("topic delete --yes {topic}"));
    }
    becomes("the directories", 1, async || log_directories(&server.directory).len()).await;
    server.refused("topic undelete short", &["there are long (--id"]);
    server.ok("topic undelete long");
    assert_eq!(server.read("long").await, log(0..1, "0:a"));
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_that_is_short_gets_the_space_of_deleted_topics() {
    let mut server = Server::start().await;
    for topic in ["empty", "full"] {
        server.ok(&format!("topic create {topic} --partitions 1"));
    }
    server.write("full", "a").await;
    server.ok("topic delete --yes empty full");
    let audit = server.directory.join("audit.log");
    server.node.set("audit.log.file", audit.to_str().unwrap());
    server.node.set("log.dirs.min.free", "1000000000000000");
    server.crash().await;
    becomes("the directories", NO_DIRECTORY, async || log_directories(&server.directory)).await;
    assert_eq!(server.ok("topic list --deleted")[0]["name"], "empty");
    let status = server.json("cluster status", 10)["conditions"].to_string();
    assert_names(&status, &["deleted-topics-purged", "broker 1 was short of disk space"]);
    assert_eq!(server.metric("kontiki_controller_deleted_topics"), Some(1.0));
    let events =
        async || std::fs::read_to_string(&audit).unwrap().matches("PurgeTopicEarly").count();
    becomes("the number of audit events", 1, events).await;
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_that_is_offline_blocks_no_stop_and_no_transaction_of_its_successor() {
    let mut cluster = Cluster::start().await;
    let broker = Broker::of(&cluster, 1);
    broker.ok("topic create t --assign 0=3");
    broker.begin("warm", "t", "a").await.commit().await.unwrap();
    broker.ok("topic delete --yes t");
    broker.ok("broker safe-to-stop 3");
    cluster.stop(3).await;
    broker.ok("topic create t --assign 0=1,2");
    let mut producer = broker.begin("new", "t", "x").await;
    producer.commit().await.unwrap();
    producer.send("t", 0, &[(None, Some(b"y"))]).await.unwrap();
    producer.commit().await.unwrap();
    let status = broker.json("cluster status", 10);
    let conditions = status["conditions"].as_array().unwrap();
    let of = |code: &str| {
        conditions.iter().find(|it| it["code"] == code).map(|it| it["severity"].clone())
    };
    assert_eq!(
        (of("deleted-topic-degraded"), of("partition-offline")),
        (Some(json!("warning")), None)
    );
    cluster.restart(3).await;
    broker.ok("topic undelete t --as u");
    becomes("the records", "0:a", async || broker.read("u").await.records).await;
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn emptying_a_log_directory_moves_deleted_topics_too() {
    let mut server = Server::prepare(&[]);
    let dirs = ["a", "b"].map(|name| server.directory.join(name));
    server.node.set("log.dirs", &format!("{},{}", dirs[0].display(), dirs[1].display()));
    server.launch().await;
    server.ok("topic create t --partitions 1");
    server.write("t", "a").await;
    let used = usize::from(log_directories(&dirs[0]).is_empty());
    server.ok("topic delete --yes t");
    let is_renamed = async || log_directories(&dirs[used]).iter().all(|it| it.starts_with('~'));
    becomes("the rename", true, is_renamed).await;
    let [from, to] = [used, 1 - used].map(|index| dirs[index].display());
    let line = format!("broker move-logs 1 --from {from} --to {to}");
    becomes("the directories", NO_DIRECTORY, async || {
        // The replica is out of service for a moment after its directory is renamed.
        server.command(&line).output().unwrap();
        log_directories(&dirs[used])
    })
    .await;
    server.ok("topic undelete t");
    assert_eq!(server.read("t").await, log(0..1, "0:a"));
    server.finish();
}
