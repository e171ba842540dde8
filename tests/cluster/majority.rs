//! Tests `log.sync.replicas=majority` beside a node with slow syncs.

use std::time::Duration;

use kontiki::client::{Client, Producer, ProducerConfig, Record};
use tokio::time::Instant;

use crate::harness::{Cluster, DEADLINE, eventually};
use crate::tools::run;

/// Short enough for the node to stay in the ISR.
const SLOW_SYNC_MS: u64 = 1000;
/// With `all`, each kind of write would wait for the slow node for twice the deadline.
const ROUNDS: u64 = 2 * DEADLINE.as_secs() * 1000 / SLOW_SYNC_MS;

fn command(cluster: &Cluster, line: &str) -> serde_json::Value {
    let line = format!("{line} --bootstrap {}", cluster.bootstrap().join(","));
    let (code, said) = run(&Vec::from_iter(line.split(' ')));
    assert_eq!(code, 0, "{line}: {said}");
    said
}

/// Writes to both partitions, commits a transaction and commits an offset, `rounds` times each.
async fn write_all_kinds(client: &Client, rounds: u64) {
    let producer = client.producer(ProducerConfig::default());
    let mut transactions =
        client.transactional("x", Duration::from_secs(600)).await.expect("acknowledged");
    for round in 0..rounds {
        for partition in 0..2 {
            let record = Record::to("t").partition(partition).value("v");
            producer.send(record).await.expect("acknowledged").await.expect("acknowledged");
        }
        transactions.send("t", 0, &[(None, Some(b"v"))]).await.expect("acknowledged");
        transactions.commit().await.expect("acknowledged");
        let offsets = [(0, round.cast_signed())].into();
        client.admin().reset_group_offsets("g", "t", &offsets).await.expect("acknowledged");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_leader_or_follower_delays_no_write_transaction_or_offset_commit() {
    let mut cluster = Cluster::start_with(&[("auto.demotion.enable", "false")]).await;
    let slow = cluster.controller().await % 3 + 1;
    let (second, third) = (slow % 3 + 1, (slow + 1) % 3 + 1);
    command(&cluster, "broker config --set log.sync.replicas=majority");
    let assignment = format!("0={slow},{second},{third} --assign 1={second},{third},{slow}");
    command(&cluster, &format!("topic create t --assign {assignment}"));
    let client = cluster.client().await;
    write_all_kinds(&client, 1).await;

    cluster.node(slow).delay_syncs(SLOW_SYNC_MS);
    tokio::time::timeout(DEADLINE, write_all_kinds(&client, ROUNDS)).await.expect("in time");
    cluster.node(slow).delay_syncs(0);

    // The move can only end once the slow node has synced all that it has acknowledged.
    command(&cluster, &format!("partition move t 1 --to {slow}"));
    eventually("the move ends", || async {
        let topic = client.admin().describe_topic("t").await.map_err(|it| it.to_string())?;
        let replicas = &topic.partitions[1].replicas;
        (replicas.len() == 1).then_some(()).ok_or_else(|| format!("{replicas:?}"))
    })
    .await;
    let producer = client.producer(ProducerConfig::default());
    let sent = producer.send(Record::to("t").partition(1).value("v")).await.unwrap();
    assert_eq!(sent.await.unwrap().offset, ROUNDS.cast_signed() + 1);
    cluster.finish();
}

/// Writes one record to the topic `t`, and returns how long its acknowledgement took.
async fn timed_write(producer: &Producer) -> Duration {
    let started = Instant::now();
    producer.send(Record::to("t").value("v")).await.unwrap().await.unwrap();
    started.elapsed()
}

async fn commit_without_the_slow_node(producer: &Producer, sync_ms: u64) {
    eventually("a write is committed without the slow node's sync", || async {
        let took = timed_write(producer).await;
        (took < Duration::from_millis(sync_ms)).then_some(()).ok_or(format!("{took:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_in_page_cache_mode_is_no_part_of_a_majority() {
    /// Short enough for the node to stay in the ISR although it acknowledges only syncs.
    const SYNC_MS: u64 = 200;
    let mut cluster = Cluster::start_with(&[("auto.demotion.enable", "false")]).await;
    let slow = cluster.controller().await % 3 + 1;
    let (leader, unsynced) = (slow % 3 + 1, (slow + 1) % 3 + 1);
    command(&cluster, &format!("broker config {unsynced} --set log.durability=page-cache"));
    let assignment = format!("--assign 0={leader},{unsynced},{slow}");
    command(&cluster, &format!("topic create t {assignment} --config log.sync.replicas=majority"));
    let client = cluster.client().await;
    let producer = client.producer(ProducerConfig::default());
    let epoch =
        async || client.admin().describe_topic("t").await.unwrap().partitions[0].partition_epoch;
    let first_epoch = epoch().await;
    cluster.node(slow).delay_syncs(SYNC_MS);
    eventually("the delay takes effect", || async {
        let took = timed_write(&producer).await;
        (took >= Duration::from_millis(SYNC_MS)).then_some(()).ok_or(format!("{took:?}"))
    })
    .await;
    for _ in 0..8 {
        let took = timed_write(&producer).await;
        // A write need not wait for a node that a stall of the machine has taken out of the ISR.
        let is_right = took >= Duration::from_millis(SYNC_MS) || epoch().await != first_epoch;
        assert!(is_right, "acknowledged after {took:?}");
    }

    command(&cluster, &format!("broker config {unsynced} --set log.durability=fsync"));
    commit_without_the_slow_node(&producer, SYNC_MS).await;
    cluster.node(slow).delay_syncs(0);
    cluster.finish();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_names_the_replicas_that_an_election_waits_for() {
    let mut cluster = Cluster::start_with(&[("auto.demotion.enable", "false")]).await;
    let members = [1, 2, cluster.grow().await];
    let [first, second, slow] = members;
    let assignment = format!("--assign 0={first},{second},{slow}");
    command(&cluster, &format!("topic create t {assignment} --config log.sync.replicas=majority"));
    let producer = cluster.client().await.producer(ProducerConfig::default());
    cluster.node(slow).delay_syncs(SLOW_SYNC_MS);
    commit_without_the_slow_node(&producer, SLOW_SYNC_MS).await;

    // None may live to see that another has died.
    members.iter().for_each(|id| cluster.pause(*id));
    members.iter().for_each(|id| cluster.kill(*id));
    cluster.restart(second).await;
    let expected = format!(
        "1 partition without a leader (unavailable): t-0: its election waits for 1 of nodes {first}, {slow} to come back"
    );
    let bootstrap = cluster.bootstrap().join(",");
    eventually("the status names them", || async {
        let said = run(&["cluster", "status", "--bootstrap", &bootstrap]).1.to_string();
        said.contains(&expected).then_some(()).ok_or(said)
    })
    .await;
    cluster.restart(first).await;
    cluster.leader("t", 0).await;
    cluster.finish();
}
