//! Tests removing one of two directories from `log.dirs`: empty partitions stay online, and those that lose
//! records go offline.

use std::fs;

use kontiki_protocol::types::NodeId;
use rustix::process::Signal;

use super::server::{CLIENTS, Server};
use super::wire::batch;
use crate::harness::{eventually, kontiki};

const PARTITIONS: i32 = 6;

/// Waits until the partition takes a record, and returns its offset.
async fn write(server: &Server, partition: i32) -> i64 {
    eventually(&format!("t-{partition} takes a record"), || async {
        let written = server.kafka().produce("t", partition, &batch(None)).offset();
        written.map_err(|code| format!("{code:?}"))
    })
    .await
}

fn move_logs(server: &Server, from: &str, to: &str) {
    let mut command = kontiki();
    command.args(["broker", "move-logs", "1", "--bootstrap", &server.address(CLIENTS)]);
    command.arg("--from").arg(server.path(from)).arg("--to").arg(server.path(to));
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{output:?}");
}

async fn moved(server: &Server, from: &str, to: &str) {
    move_logs(server, from, to);
    eventually("the log has moved", || async {
        let [left, right] = [from, to].map(|dir| server.path(&format!("{dir}/t-0")).exists());
        (!left && right).then_some(()).ok_or_else(String::new)
    })
    .await;
}

/// Starts a node with the log directories `a` and `b`, writes one record to partition 0, and moves all logs
/// to `dir`.
async fn start(dir: &str) -> Server {
    let mut server = Server::new("");
    let [a, b] = ["a", "b"].map(|name| server.path(name).display().to_string());
    server.set(&format!("metadata.log.dir=data log.dirs={a},{b}"));
    server.launch("");
    server.ready().await;
    server.create_topic("t", PARTITIONS).await;
    write(&server, 0).await;
    moved(&server, if dir == "a" { "b" } else { "a" }, dir).await;
    server
}

async fn start_on(server: &mut Server, dirs: &[&str]) {
    let paths: Vec<_> = dirs.iter().map(|dir| server.path(dir).display().to_string()).collect();
    server.set(&format!("log.dirs={}", paths.join(",")));
    server.launch("");
    server.ready().await;
}

async fn leaderless(server: &Server) -> Vec<i32> {
    let topic = server.client().await.admin().describe_topic("t").await.expect("described");
    let offline = topic.partitions.iter().filter(|it| it.leader == NodeId::NONE);
    offline.map(|it| it.partition).collect()
}

#[tokio::test]
async fn retiring_an_emptied_directory_takes_nothing_offline() {
    for dirs in [&["b"][..], &["b", "new"]] {
        let mut server = start("b").await;
        server.restart("").await;
        server.stop(Signal::TERM).await;
        server.set(&format!("log.dirs.accept.lost={}", dirs.len() > 1));
        start_on(&mut server, dirs).await;
        if dirs.len() == 1 {
            assert_eq!(leaderless(&server).await, [0; 0]);
        }
        assert!(!server.log().contains("were removed from log.dirs"));
        assert_eq!((write(&server, 0).await, write(&server, 1).await), (1, 0));
        // The controller no longer expects the directory.
        server.kill();
        start_on(&mut server, dirs).await;
        assert_eq!(leaderless(&server).await, [0; 0]);
    }
}

#[tokio::test]
async fn a_removed_or_unreadable_directory_takes_only_its_records_offline() {
    for dirs in [&["b"][..], &["a", "b"]] {
        let mut server = start("a").await;
        server.stop(Signal::TERM).await;
        fs::rename(server.path("a"), server.path("away")).expect("renamed");
        fs::write(server.path("a"), "not a directory").expect("written");
        start_on(&mut server, dirs).await;
        for partition in 1..PARTITIONS {
            assert_eq!(write(&server, partition).await, 0);
        }
        assert_eq!(leaderless(&server).await, [0]);
    }
}

#[tokio::test]
async fn a_directory_that_was_used_since_the_clean_stop_is_not_taken_for_empty() {
    let mut server = start("b").await;
    server.restart("").await;
    moved(&server, "b", "a").await;
    server.kill();
    start_on(&mut server, &["b"]).await;
    assert!(leaderless(&server).await.contains(&0));
}
