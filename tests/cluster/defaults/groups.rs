//! Tests that offsets can be put back, and that a figure which is not known is not shown as a good one.

use std::iter::repeat_n;
use std::process::Command;
use std::time::Duration;

use futures_util::future::try_join_all;
use kontiki::client::{ProducerConfig, Record};
use kontiki_protocol::protocol::kafka::DeleteGroupsRequest;
use kontiki_protocol::types::time::wall_ms;
use serde_json::{Value, json};

use crate::harness::{Cluster, eventually, kafka, kontiki};
use crate::link::site::{Broker, Server, assert_names, becomes};
use crate::operations::wait_for;

/// Runs the command that `text` gives for putting offsets back.
fn undo(server: &Server, text: &str) {
    let line = text.lines().find_map(|it| it.split_once("to put the offsets back: ")).unwrap().1;
    let program = format!("| {} ", kontiki().get_program().display());
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &line.replace("| kontiki ", &program)])
        .env("KONTIKI_BOOTSTRAP", &server.address);
    assert!(shell.output().unwrap().status.success(), "{line}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_and_a_deletion_can_be_undone() {
    let (server, group) = (Server::start().await, "it's");
    server.ok("topic create t");
    server.write("t", "a b c").await;
    server.commit(group, "t", 1).await;
    let said = server.run(&format!("group reset-offsets {group} --all-topics --to latest"), 0).1;
    assert_eq!(server.committed(group, "t").await, Some(3));
    undo(&server, &said);
    assert_eq!(server.committed(group, "t").await, Some(1));

    assert_names(&server.run(&format!("group delete {group} --dry-run"), 0).1, &["loses 1 offset"]);
    assert_names(&server.run(&format!("group delete {group}"), 0).1, &["t,0,1"]);
    assert_eq!(server.committed(group, "t").await, None);
    undo(&server, &noted(&server, "t,0,1", 2).await);
    assert_eq!(server.committed(group, "t").await, Some(1));

    server.commit(group, "t", 2).await;
    let request = DeleteGroupsRequest { groups_names: vec![group.into()] };
    assert_eq!(kafka::call(&server.address, 2, &request).results[0].error_code, 0);
    undo(&server, &noted(&server, "t,0,2", 1).await);
    assert_eq!(server.committed(group, "t").await, Some(2));
}

/// Waits until `count` lines of the history have `offset`, and returns the last.
async fn noted(server: &Server, offset: &str, count: usize) -> String {
    eventually("the history has the offsets", || async {
        let history = server.text("metadata log");
        history
            .lines()
            .filter(|it| it.contains(offset))
            .nth(count - 1)
            .map(str::to_owned)
            .ok_or(history)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_a_member_reads_counts_before_its_first_commit() {
    let mut server = Server::prepare(&[("usage.sample.interval.ms", "200")]);
    server.launch().await;
    server.ok("topic create t --partitions 3 -c retention.ms=10h");
    server.write("t", "a").await;
    server.commit("g", "t", 1).await;
    let client = server.client().await;
    let producer = client.producer(ProducerConfig::default());
    for _ in 0..5 {
        let record =
            Record::to("t").partition(1).value("v").timestamp_ms(wall_ms() - 9 * 3_600_000);
        producer.send(record).await.unwrap().await.unwrap();
    }
    let _member = client.member("g", "t", Duration::from_mins(20)).await.unwrap();
    assert_eq!(server.ok("group list --lag")[0]["lag"], 5);
    let described = server.ok("group describe g");
    assert_eq!((&described["lag"], &described["offsets"][1]["offset"]), (&json!(5), &json!(null)));
    becomes("the warning", true, async || {
        server.text("cluster status").contains("group-near-loss")
    })
    .await;
    let series = r#"kontiki_group_lag{group="g",topic="t"}"#;
    becomes("the gauge", Some(5.0), async || server.metric(series)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_marker_is_no_lost_record_for_another_leader_or_after_a_restart() {
    let mut cluster = Cluster::start_with(&[("log.retention.check.interval.ms", "100")]).await;
    let node = Broker::of(&cluster, 1);
    node.ok("topic create t --assign 0=3,2,1");
    node.begin("x", "t", "a").await.commit().await.unwrap();
    becomes("the marker", 2, async || node.read("t").await.end).await;
    node.commit("done", "t", 1).await;
    node.commit("late", "t", 0).await;
    node.ok("topic config t --set retention.ms=1 --yes");
    let lost = async |cluster: &Cluster| {
        let mut lost = Vec::new();
        for group in ["late", "done"] {
            let is_deleted = |it: &Value| it["backlog"]["has_unread"] == false;
            lost.push(
                wait_for(cluster, &format!("group describe {group}"), is_deleted).await["backlog"]
                    ["lost"]
                    .take(),
            );
        }
        lost
    };
    assert_eq!(lost(&cluster).await, [2, 0]);
    cluster.kill(3);
    cluster.other_leader("t", 0, &[3]).await;
    assert_eq!(lost(&cluster).await, [2, 0]);
    cluster.kill(1);
    cluster.kill(2);
    cluster.ids().into_iter().for_each(|id| cluster.launch(id));
    cluster.ready().await;
    assert_eq!(lost(&cluster).await, [2, 0]);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_few_large_records_after_many_small_ones_are_near_a_loss() {
    let server = Server::start().await;
    server.ok("topic create t -c retention.bytes=1000000 -c segment.bytes=1048576");
    let producer = server.client().await.producer(ProducerConfig::default());
    let mut sent = Vec::new();
    for size in repeat_n(1, 2000).chain(repeat_n(100_000, 9)) {
        sent.push(
            producer.send(Record::to("t").partition(0).value(vec![b'v'; size])).await.unwrap(),
        );
    }
    try_join_all(sent).await.unwrap();
    server.commit("g", "t", 2000).await;
    assert_eq!(server.ok("group describe g")["backlog"]["is_near_loss"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_beyond_the_end_is_not_caught_up() {
    let server = Server::start().await;
    server.ok("topic create t");
    server.write("t", "a b").await;
    server.commit("g", "t", 100).await;
    assert!(server.ok("group list --lag")[0]["lag"].is_null());
    assert!(server.ok("group describe g")["lag"].is_null());
    assert_names(&server.run("group describe g", 0).1, &["t-0 is beyond its end"]);
    becomes("the warning", true, async || {
        server.text("cluster status").contains("group-beyond-end")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_count_stays_a_bound_after_compaction_is_turned_off() {
    let server = Server::start().await;
    server.ok("topic create t -c cleanup.policy=compact");
    server.write("t", "a a a").await;
    server.ok("topic config t --set cleanup.policy=delete --yes");
    assert_names(&server.text("topic list"), &["<=3"]);
}
