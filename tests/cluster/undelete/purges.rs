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

fn deleted_names(broker: &Broker) -> Vec<String> {
    let list = broker.ok("topic list --deleted");
    list.as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_purge_takes_a_topic_whose_name_is_protected() {
    let mut server =
        Server::prepare(&[("max.partitions", "3"), ("topic.undelete.window.ms", "5000")]);
    server.launch().await;
    server.ok("topic create prod.orders");
    server.write("prod.orders", "a").await;
    server.ok("topic create other");
    server.ok("topic delete --yes prod.orders other");
    server.ok("topic protect --prefix prod.");
    server.refused(
        "topic purge --all --yes",
        &["cannot purge deleted topic prod.orders", "unprotect --prefix prod."],
    );
    becomes("the topics past their deadline", ["prod.orders"], async || deleted_names(&server))
        .await;
    server.ok("topic create large --partitions 3");
    assert_names(&server.text("topic list --deleted"), &["its protection is lifted"]);
    server.ok("topic undelete prod.orders");
    assert_eq!(server.read("prod.orders").await, log(0..1, "0:a"));
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn new_partitions_take_the_room_of_empty_topics_and_of_their_own_prefix_first() {
    let mut server = Server::prepare(&[("max.partitions", "4")]);
    server.launch().await;
    server.ok("topic limit --prefix team. --max-partitions 3");
    for topic in ["orders", "team.used", "empty"] {
        server.ok(&format!("topic create {topic}"));
        if topic != "empty" {
            server.write(topic, "a").await;
        }
        server.ok(&format!("topic delete --yes {topic}"));
    }
    server.ok("topic create team.a --partitions 2");
    assert_eq!(deleted_names(&server), ["orders", "team.used"]);
    server.ok("topic create team.b");
    assert_eq!(deleted_names(&server), ["orders"]);
    server.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn new_partitions_do_not_take_an_imported_topic_for_an_empty_one() {
    use kontiki_protocol::record::{BatchBuilder, Compression};
    let mut server = Server::prepare(&[("max.partitions", "2")]);
    server.launch().await;
    server.ok("topic create imported");
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(kontiki_protocol::types::time::wall_ms(), None, Some(b"a"), &[]);
    server.client().await.admin().import("imported", 0, batch.build().into(), 0).await.unwrap();
    server.ok("topic delete --yes imported");
    server.ok("topic create empty");
    server.ok("topic delete --yes empty");
    server.ok("topic create new");
    assert_eq!(deleted_names(&server), ["imported"]);
    server.finish();
}

#[test]
fn one_wrong_clock_does_not_stop_a_purge() {
    crate::applications::scenario(
        "--set topic.undelete.window.ms=2000",
        r#"
kontiki topic create t --assign 0=2,3
kontiki dev clock 1 -7200
await ends 10 clock-skew kontiki cluster status
kontiki topic delete --yes t
is_purged() { ((SECONDS < 60)) || exit 1; [[ $(kontiki topic list --deleted --output json) == '[]' ]]; }
await is_purged
"#,
    );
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
