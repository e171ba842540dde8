//! `make bench-scale`: the topic list, failover and recovery of three nodes that hold many idle partitions, with three replicas each.
//!
//! The argument is the number of partitions, 100,000 by default. `BIN` names another server binary, for comparisons.
//! A small topic is written to throughout, with `acks=all`.

#![allow(dead_code, unused_imports, reason = "the harness has more than the benchmark needs")]

#[path = "../tests/support/harness/mod.rs"]
mod harness;

use std::path::PathBuf;
use std::time::Duration;

use harness::{Cluster, DEADLINE, kontiki};
use kontiki::client::{NewTopic, Producer, ProducerConfig, Record};
use kontiki_protocol::types::{NodeId, time};
use serde_json::Value;
use tokio::time::sleep;

const TOPIC_SIZE: i32 = 1000;
const NODES: [i32; 3] = [1, 2, 3];
/// The topic that is written to throughout. Node `n` is the initial leader of its partition `n - 1`.
const BUSY: &str = "busy";
/// The interval between two polls of the metrics. It is long, because each poll makes the nodes scan their metadata.
const POLL: Duration = Duration::from_millis(200);
/// A pause that lets the work of one phase end before the next begins.
const REST: Duration = Duration::from_secs(2);

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let count = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let count: i32 = count.map_or(100_000, |it| it.parse().expect("a number of partitions"));
    let mut cluster = Cluster::prepare(&[], |_| Vec::new()).await;
    for id in NODES {
        if let Some(program) = std::env::var_os("BIN") {
            cluster.node(id).set_program(&PathBuf::from(program));
        }
        cluster.launch(id);
    }
    cluster.ready().await;
    println!("three nodes, {count} idle partitions, three replicas");

    let (client, start) = (cluster.client().await, time::now());
    for first in (0..count).step_by(TOPIC_SIZE as usize) {
        let topic = NewTopic::new(format!("idle-{first}")).replication_factor(3);
        let topic = topic.partitions(TOPIC_SIZE.min(count - first));
        client.admin().create_topic(topic).await.expect("created");
    }
    println!("create {:.2?}", start.elapsed());
    let mut busy = NewTopic::new(BUSY);
    let replicas = |partition| (0..3).map(|i| NodeId((partition + i) % 3 + 1)).collect();
    busy.assignments = (0..3).map(|partition| (partition, replicas(partition))).collect();
    client.admin().create_topic(busy).await.expect("created");
    let config = ProducerConfig { linger: Duration::ZERO, ..ProducerConfig::default() };
    let producer = client.producer(config);
    write(&producer).await;
    sleep(REST).await;
    print_memory(&cluster);
    if std::env::var_os("BIN").is_none() {
        list_topics(&cluster);
    }

    let controller = cluster.controller().await;
    let plain = NODES.into_iter().rfind(|id| *id != controller).expect("there are three");
    for (role, victim) in [("a leader", plain), ("the active controller", controller)] {
        let is_controller = victim == cluster.controller().await;
        println!("kill -9 of {role} (node {victim}, active controller: {is_controller})");
        fail_over(&mut cluster, &producer, victim, is_controller, count + 3).await;
        print_memory(&cluster);
    }
    println!("kill -9 of all nodes");
    restart_all(&mut cluster, count + 3).await;
    print_memory(&cluster);
}

/// Measures how long it takes to list all topics with their sizes. The target is one second at 10,000 partitions.
fn list_topics(cluster: &Cluster) {
    let measure = |label: &str, list: &dyn Fn() -> Value| {
        let runs = (0..5).map(|_| {
            let start = time::now();
            let topics = list();
            let is_known = |topic: &Value| topic["contents"]["size_bytes"].is_u64();
            assert!(topics.as_array().expect("a list").iter().all(is_known), "{topics}");
            start.elapsed()
        });
        println!("  {label:31}{:.2?}", runs.max().expect("five runs"));
    };
    println!("topic list with sizes, slowest of five");
    measure("CLI", &|| {
        let mut command = kontiki();
        command.args(["topic", "list", "--output", "json", "--bootstrap", &cluster.bootstrap()[0]]);
        serde_json::from_slice(&command.output().expect("it runs").stdout).expect("JSON")
    });
    measure("HTTP", &|| {
        cluster.get(1, "/v1/topics?contents=true").expect("answered").json()["topics"].take()
    });
}

async fn restart_all(cluster: &mut Cluster, partitions: i32) {
    let term = |cluster: &Cluster| total(cluster, &NODES[..1], "kontiki_quorum_term");
    let term_before = term(cluster);
    for id in NODES {
        cluster.kill(id);
    }
    let restarted = time::now();
    for id in NODES {
        cluster.launch(id);
    }
    // Until a node has registered again, its gauges show the metadata from before the kill.
    let is_ready = |id: &i32| cluster.get(*id, "/readyz").is_ok_and(|it| it.status == 200);
    while !(NODES.iter().all(is_ready) && is_healthy(cluster, partitions)) {
        assert!(restarted.elapsed() < 3 * DEADLINE, "the cluster did not recover");
        sleep(POLL).await;
    }
    println!("  restart to healthy             {:.2?}", restarted.elapsed());
    println!("  extra controller epochs        {}", term(cluster) - term_before - 1.0);
}

fn is_healthy(cluster: &Cluster, partitions: i32) -> bool {
    let all = f64::from(partitions);
    total(cluster, &NODES, "kontiki_broker_under_replicated_partitions") == 0.0
        && total(cluster, &NODES, "kontiki_broker_leaders") == all
        && total(cluster, &NODES, "kontiki_broker_replicas") == 3.0 * all
}

async fn fail_over(
    cluster: &mut Cluster,
    producer: &Producer,
    victim: i32,
    is_controller: bool,
    partitions: i32,
) {
    let survivors: Vec<i32> = NODES.into_iter().filter(|id| *id != victim).collect();
    let term = |cluster: &Cluster| total(cluster, &survivors[..1], "kontiki_quorum_term");
    let (term_before, fencings_before) = (term(cluster), false_fencings(cluster, victim));
    write(producer).await;

    let killed = time::now();
    cluster.kill(victim);
    write(producer).await;
    println!("  kill to ack, busy partitions   {:.2?}", killed.elapsed());
    let all = f64::from(partitions);
    let mut gap = wait(producer, || {
        total(cluster, &survivors, "kontiki_broker_under_replicated_partitions") == all
    })
    .await;
    println!("  kill to last partition moved   {:.2?}", killed.elapsed());
    sleep(REST).await;

    let restarted = time::now();
    cluster.launch(victim);
    gap = gap.max(wait(producer, || is_healthy(cluster, partitions)).await);
    println!("  restart to healthy             {:.2?}", restarted.elapsed());
    println!("  slowest later write            {gap:.2?}");
    sleep(REST).await;
    let elections = term(cluster) - term_before - f64::from(u8::from(is_controller));
    println!("  extra controller epochs        {elections}");
    println!(
        "  extra fencings                 {}",
        false_fencings(cluster, victim) - fencings_before
    );
}

/// Writes one record to each partition of the busy topic, and waits for the acknowledgements.
async fn write(producer: &Producer) {
    let mut deliveries = Vec::new();
    for partition in 0..3 {
        let record = Record::to(BUSY).partition(partition).value(vec![b'x'; 100]);
        deliveries.push(producer.send(record).await.expect("taken"));
    }
    for delivery in deliveries {
        delivery.await.expect("acknowledged");
    }
}

/// Writes until `is_done`. Returns the duration of the slowest write.
async fn wait(producer: &Producer, is_done: impl Fn() -> bool) -> Duration {
    let (start, mut slowest) = (time::now(), Duration::ZERO);
    while !is_done() {
        assert!(start.elapsed() < DEADLINE, "the cluster did not recover within {DEADLINE:?}");
        let sent = time::now();
        write(producer).await;
        slowest = slowest.max(sent.elapsed());
        sleep(POLL).await;
    }
    slowest
}

/// A metric, summed over nodes. NaN if one of them does not have it.
fn total(cluster: &Cluster, nodes: &[i32], name: &str) -> f64 {
    let of = |id: i32| {
        let metrics = cluster.get(id, "/metrics").ok()?.body;
        metrics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok())
    };
    nodes.iter().map(|id| of(*id).unwrap_or(f64::NAN)).sum()
}

/// Counts the fencings of brokers other than `victim` in the nodes' logs. Consecutive log lines with the same cause count once.
fn false_fencings(cluster: &mut Cluster, victim: i32) -> usize {
    let count = |log: String| {
        let causes = log.lines().filter_map(|line| Some(line.split_once("fence broker ")?.1));
        let mut causes: Vec<_> = causes.collect();
        causes.dedup();
        causes.iter().filter(|cause| !cause.starts_with(&format!("{victim}:"))).count()
    };
    NODES.into_iter().map(|id| count(cluster.node(id).log())).sum()
}

fn print_memory(cluster: &Cluster) {
    let megabytes = NODES.map(|id| total(cluster, &[id], "process_resident_memory_bytes") / 1e6);
    println!("  RSS per node, MB               {megabytes:.0?}");
}
