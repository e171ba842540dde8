//! `make bench-neighbours`: produce latency at 5 MB/s beside a cold catch-up reader and beside 5,000 idle connections,
//! and the resident memory of those connections. Linux only.
//!
//! `BIN` names another server binary. The arguments `cold` and `idle` select one part, and `fsync` selects the
//! durability mode `fsync` instead of `page-cache`. `search` runs `make bench-search` instead.

#![allow(dead_code, unused_imports, reason = "the harness has more than the benchmark needs")]

#[path = "../tests/support/harness/mod.rs"]
mod harness;
#[path = "neighbours/search.rs"]
mod search;

use std::fs::{self, File};
use std::io::Write;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use bytes::BytesMut;
use harness::Cluster;
use harness::kafka::{decode, frame, read_frame, read_frame_into};
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::time;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

const TOPIC: &str = "bench";
const PRODUCE_VERSION: i16 = 9;
const RECORD_SIZE: usize = 1000;
/// The produce requests per run: one request of five records per millisecond, for four seconds.
const REQUESTS: u32 = 4000;
const INTERVAL: Duration = Duration::from_millis(1);
/// The number of pairs of runs, one without and one with the catch-up reader.
const ROUNDS: usize = 3;
/// The number of batches (256 MB in total) in the backlog that the catch-up consumer reads from disk.
const BACKLOG_BATCHES: usize = 4000;
const BACKLOG_BATCH_RECORDS: usize = 64;
const BATCHES_PER_FETCH: usize = 16;
const CONNECTIONS: usize = 5000;

/// The broker that leads the topic's only partition.
struct Leader {
    port: u16,
    pid: i32,
    directory: PathBuf,
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let has = |word: &str| std::env::args().any(|it| it == word);
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit }).expect("allowed");
    let durability = if has("fsync") { "fsync" } else { "page-cache" };
    println!("three nodes, three replicas, acks=all, {durability}, Kafka protocol, 5 MB/s");
    if has("search") {
        let (cluster, leader) = start(durability).await;
        return search::run(&cluster, &leader).await;
    }
    if has("cold") || !has("idle") {
        let (_cluster, leader) = start(durability).await;
        cold_reader(&leader);
    }
    if has("idle") || !has("cold") {
        let (_cluster, leader) = start(durability).await;
        idle_connections(&leader);
    }
}

async fn start(durability: &str) -> (Cluster, Leader) {
    let settings = [("log.durability", durability), ("max.connections", "6000")];
    let mut cluster = Cluster::prepare(&settings, |_| Vec::new()).await;
    for id in cluster.ids() {
        if let Some(program) = std::env::var_os("BIN") {
            cluster.node(id).set_program(program.as_ref());
        }
        cluster.launch(id);
    }
    cluster.ready().await;
    cluster.create_topic(TOPIC, 1).await;
    let id = cluster.leader(TOPIC, 0).await;
    let leader = Leader {
        port: cluster.client_port(id),
        pid: cluster.node(id).pid().as_raw_nonzero().get(),
        directory: cluster.node(id).setting("data.dir").into(),
    };
    (cluster, leader)
}

fn cold_reader(leader: &Leader) {
    let (mut stream, request) = (connect(leader), produce_frame(TOPIC, BACKLOG_BATCH_RECORDS));
    for _ in 0..BACKLOG_BATCHES {
        stream.write_all(&request).expect("sent");
        assert_eq!(produce_error(&mut stream), 0);
    }
    let (mut alone, mut beside, mut read) = (Vec::new(), Vec::new(), 0);
    for _ in 0..ROUNDS {
        rustix::fs::sync();
        alone.extend(latencies(leader));
        rustix::fs::sync();
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            let reader = scope.spawn(|| read_backlog(leader, &stop));
            beside.extend(latencies(leader));
            stop.store(true, Ordering::Relaxed);
            read += reader.join().expect("the reader ends");
        });
    }
    let seconds = (INTERVAL * REQUESTS).as_secs_f64() * ROUNDS as f64;
    compare(&format!("a cold reader at {:.0} MB/s", read as f64 / 1e6 / seconds), alone, beside);
}

/// Reads the backlog again and again, and evicts it from the page cache before each pass. Returns the bytes read.
fn read_backlog(leader: &Leader, stop: &AtomicBool) -> usize {
    let (mut stream, mut response, mut total) = (connect(leader), BytesMut::new(), 0);
    let size = BATCHES_PER_FETCH * batch(BACKLOG_BATCH_RECORDS).len();
    for first in (0..BACKLOG_BATCHES).step_by(BATCHES_PER_FETCH).cycle() {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        if first == 0 {
            assert_ne!(evict(&leader.directory), 0, "no segment was found");
        }
        let partitions = vec![FetchPartition {
            fetch_offset: (first * BACKLOG_BATCH_RECORDS).try_into().expect("small"),
            partition_max_bytes: size.try_into().expect("small"),
            ..Default::default()
        }];
        let topics = vec![FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() }];
        stream
            .write_all(&frame(11, 1, &FetchRequest { topics, ..Default::default() }))
            .expect("sent");
        read_frame_into(&mut stream, &mut response);
        assert!(response.len() > size, "the fetch returned too little");
        total += size;
    }
    total
}

/// Evicts the catch-up consumer's backlog from the page cache, so that it is read from disk. Returns the number of
/// segment files below `directory`.
fn evict(directory: &Path) -> usize {
    let evict_entry = |path: PathBuf| {
        if path.is_dir() {
            return evict(&path);
        }
        if path.extension().is_none_or(|extension| extension != "log") {
            return 0;
        }
        let file = File::open(path).expect("a segment");
        #[cfg(target_os = "linux")]
        {
            let size = (BACKLOG_BATCHES * BACKLOG_BATCH_RECORDS * RECORD_SIZE) as u64;
            let advice = rustix::fs::Advice::DontNeed;
            rustix::fs::fadvise(&file, 0, size.try_into().ok(), advice).expect("a regular file");
        }
        drop(file);
        1
    };
    let entries = fs::read_dir(directory).expect("a directory");
    entries.map(|entry| evict_entry(entry.expect("an entry").path())).sum()
}

fn idle_connections(leader: &Leader) {
    // The first run warms the brokers up.
    latencies(leader);
    let mut alone = latencies(leader);
    let before = resident_kib(leader);
    let mut streams: Vec<_> = (0..CONNECTIONS).map(|_| connect(leader)).collect();
    for records in [1, 60, 500] {
        // The broker reads the whole request, and stores nothing.
        let request = produce_frame("missing", records);
        for stream in &mut streams {
            stream.write_all(&request).expect("sent");
            assert_ne!(produce_error(stream), 0);
        }
        let each = (resident_kib(leader) - before) / CONNECTIONS as f64;
        println!("{each:.1} KiB per idle connection after a request of {records} KB");
    }
    let mut beside = latencies(leader);
    beside.extend(latencies(leader));
    drop(streams);
    latencies(leader);
    alone.extend(latencies(leader));
    compare(&format!("{CONNECTIONS} idle connections"), alone, beside);
}

fn resident_kib(leader: &Leader) -> f64 {
    let status = fs::read_to_string(format!("/proc/{}/status", leader.pid)).expect("it runs");
    let value = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("a size");
    value.trim_end_matches("kB").trim().parse().expect("a number")
}

/// Produces at a fixed rate and returns each request's latency, counted from when the request was due (open loop).
fn latencies(leader: &Leader) -> Vec<Duration> {
    let (mut reader, request) = (connect(leader), produce_frame(TOPIC, 5));
    let (mut writer, start) = (reader.try_clone().expect("a descriptor"), time::now());
    let due = move |number: u32| start + INTERVAL * number;
    thread::scope(|scope| {
        scope.spawn(move || {
            for number in 0..REQUESTS {
                thread::sleep(due(number).saturating_duration_since(time::now()));
                writer.write_all(&request).expect("sent");
            }
        });
        let latency = |number| {
            assert_eq!(produce_error(&mut reader), 0);
            due(number).elapsed()
        };
        (0..REQUESTS).map(latency).collect()
    })
}

/// Prints the p50 and p99 latencies without and with the neighbouring load, and returns the ratio of the p99s.
fn compare(neighbour: &str, alone: Vec<Duration>, beside: Vec<Duration>) -> f64 {
    let [alone, beside] = [alone, beside].map(|mut times| {
        times.sort();
        [50, 99].map(|percent| times[times.len() * percent / 100])
    });
    let ratio = beside[1].as_secs_f64() / alone[1].as_secs_f64();
    println!("p50 and p99 alone {alone:.2?}, beside {neighbour} {beside:.2?}: p99 x {ratio:.2}");
    ratio
}

fn connect(leader: &Leader) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", leader.port)).expect("it listens");
    stream.set_nodelay(true).expect("a TCP socket");
    stream
}

fn batch(records: usize) -> BytesMut {
    let mut builder = BatchBuilder::new(Compression::None);
    (0..records).for_each(|_| builder.push(time::wall_ms(), None, Some(&[b'x'; RECORD_SIZE]), &[]));
    BytesMut::from(builder.build().as_slice())
}

fn produce_frame(topic: &'static str, records: usize) -> Vec<u8> {
    let partition_data =
        vec![ProducePartition { index: 0, records: Records::Bytes(batch(records)) }];
    let topic_data =
        vec![ProduceTopic { name: topic.into(), partition_data, ..Default::default() }];
    let request =
        ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 30_000, topic_data };
    frame(PRODUCE_VERSION, 1, &request)
}

/// Reads the next produce response, and returns its error code.
fn produce_error(stream: &mut TcpStream) -> i16 {
    let response = decode::<ProduceRequest>(PRODUCE_VERSION, 1, read_frame(stream));
    response.responses[0].partition_responses[0].error_code
}
