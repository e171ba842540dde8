//! Tests that a broker keeps serving one log directory while its other directory hangs.

use std::fs;

use kontiki::client::NewTopic;
use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use kontiki_protocol::types::NodeId;
use rustix::process::Signal;

use super::server::Server;
use super::wire::batch;
use crate::harness::eventually;

/// The topics and their replicas. Broker 1 has the hung disk; all replicas must acknowledge, so no write succeeds
/// without that broker.
const TOPICS: [(&str, &[i32]); 3] =
    [("alone", &[1]), ("led", &[1, 2, 3]), ("followed", &[2, 1, 3])];
const PARTITIONS: i32 = 6;

async fn start() -> [Server; 3] {
    let mut servers = Server::three("num.io.threads=2 broker.session.timeout.ms=60000");
    servers[0].set("log.dirs=bad-disk,good-disk");
    servers[0].launch_with_hangs();
    servers[1..].iter_mut().for_each(|server| server.launch(""));
    for server in &servers {
        server.ready().await;
    }
    for (name, replicas) in TOPICS {
        let mut topic =
            NewTopic::new(name).config("min.insync.replicas", replicas.len().to_string());
        let replicas: Vec<_> = replicas.iter().copied().map(NodeId).collect();
        topic.assignments.extend((0..PARTITIONS).map(|partition| (partition, replicas.clone())));
        servers[1].client().await.admin().create_topic(topic).await.expect("created");
    }
    for (topic, _) in TOPICS {
        for partition in 0..PARTITIONS {
            write(&servers, &[(topic, partition)], 0).await;
        }
    }
    servers
}

fn partitions_in(server: &Server, directory: &str) -> Vec<(&'static str, i32)> {
    let all = TOPICS.iter().flat_map(|(topic, _)| (0..PARTITIONS).map(|number| (*topic, number)));
    let found: Vec<_> = all
        .filter(|(topic, number)| server.path(&format!("{directory}/{topic}-{number}")).exists())
        .collect();
    assert_eq!(found.len(), 9, "{found:?}");
    found
}

/// Writes a record with this sequence number to the leader of each partition, and asserts that its offset equals
/// that number.
async fn write(servers: &[Server], partitions: &[(&'static str, i32)], sequence: i32) {
    let batch = batch(Some((1, sequence)));
    for &(topic, partition) in partitions {
        let offset =
            eventually(&format!("{topic}-{partition} takes record {sequence}"), || async {
                let write =
                    |server: &Server| server.kafka().produce(topic, partition, &batch).offset();
                servers.iter().find_map(|server| write(server).ok()).ok_or_else(String::new)
            })
            .await;
        assert_eq!(offset, i64::from(sequence), "{topic}-{partition}");
    }
}

async fn other_directories_are_served(flag: &str) {
    let mut servers = start().await;
    let [bad, good] = ["bad-disk", "good-disk"].map(|name| partitions_in(&servers[0], name));
    fs::write(servers[0].path(flag), "").expect("written");
    // More hung requests than there are data threads.
    let mut waiting = Vec::new();
    for &(topic, partition) in bad.iter().chain(&bad) {
        let mut kafka = servers[usize::from(topic == "followed")].kafka();
        kafka.produce(topic, partition, &batch(Some((1, 1))));
        waiting.push(kafka);
    }
    // Produce requests read nothing on a data thread; a search by time does.
    let mut searching = servers[0].kafka();
    let partitions = vec![ListOffsetsPartition { partition_index: bad[0].1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: bad[0].0.into(), partitions }];
    searching.send(6, &ListOffsetsRequest { topics, ..Default::default() });
    write(&servers, &good, 1).await;
    servers[0].logs("log directory does not respond").await;
    write(&servers, &good, 2).await;

    let admin = servers[1].client().await.admin();
    eventually("leaders leave the broker", || async {
        let topic = admin.describe_topic("led").await.map_err(|error| error.to_string())?;
        let moved = topic.partitions.iter().all(|partition| partition.leader != NodeId(1));
        moved.then_some(()).ok_or_else(String::new)
    })
    .await;
    // The broker must now follow the metadata, and its new leaders, past the locks of the hung partitions.
    write(&servers, &good, 3).await;
    eventually("the hung directory refuses requests", || async {
        let mut kafka = servers[0].kafka();
        kafka.produce(bad[0].0, bad[0].1, &batch(Some((1, 1))));
        kafka.stream.set_read_timeout(Some(std::time::Duration::from_secs(1))).expect("above zero");
        kafka.stream.peek(&mut [0]).map_err(|error| error.to_string())?;
        (kafka.offset() == Err(ErrorCode::KafkaStorageError)).then_some(()).ok_or_else(String::new)
    })
    .await;

    fs::remove_file(servers[0].path(flag)).expect("removed");
    write(&servers, &bad, 1).await;
    write(&servers, &bad, 2).await;
    write(&servers, &good, 4).await;
    servers[0].stop(Signal::TERM).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_writes_do_not_stall_other_log_directories() {
    other_directories_are_served("hang-writes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_reads_do_not_stall_other_log_directories() {
    other_directories_are_served("hang-reads").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hung_deletion_does_not_keep_the_broker_from_applying_metadata() {
    delete_on_a_hung_disk(0, async |server| {
        assert!(server.log().contains("log directory does not respond"));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hung_rename_of_a_deleted_topic_holds_up_only_its_successor() {
    delete_on_a_hung_disk(86_400_000, async |server| {
        eventually("the status names the rename", || async {
            let status = server.get("/v1/health")?;
            if status.contains("rename-pending") { Ok(()) } else { Err(status) }
        })
        .await;
    })
    .await;
}

/// Deletes and re-creates a topic while one log directory hangs. `check` runs before the directory answers again.
async fn delete_on_a_hung_disk(window_ms: i64, check: impl AsyncFn(&Server)) {
    let mut server =
        Server::new(&format!("log.dirs=bad-disk,good-disk topic.undelete.window.ms={window_ms}"));
    server.launch_with_hangs();
    server.ready().await;
    server.create_topic("old", 2).await;
    write(std::slice::from_ref(&server), &[("old", 0), ("old", 1)], 0).await;
    let hung = [0, 1].into_iter().find(|it| server.path(&format!("bad-disk/old-{it}")).exists());
    let hung = hung.expect("each directory has a partition");

    fs::write(server.path("hang-renames"), "").expect("written");
    server.client().await.admin().delete_topic("old").await.expect("deleted");
    server.create_topic("old", 2).await;
    server.create_topic("new", 2).await;
    write(std::slice::from_ref(&server), &[("new", 0), ("new", 1), ("old", 1 - hung)], 0).await;
    check(&server).await;

    fs::remove_file(server.path("hang-renames")).expect("removed");
    write(std::slice::from_ref(&server), &[("old", hung)], 0).await;
    server.stop(Signal::TERM).await;
}
