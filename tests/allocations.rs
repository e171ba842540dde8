//! Bounds the heap allocations of a produce and of a fetch, over three nodes in this process.
//!
//! The allocator counts for the whole process, so this binary has one test. Background tasks allocate too, which only
//! adds, so the bounds apply to the lower quartile of many requests.

#![allow(clippy::unwrap_used, reason = "helpers of a test")]

#[allow(dead_code, reason = "it has more than this test needs")]
#[path = "support/harness/kafka.rs"]
mod kafka;

use std::alloc::System;
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::time::Duration;

use bytes::BytesMut;
use kontiki::client::{Client, NewTopic};
use kontiki::config::Config;
use kontiki::node::Node;
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::time;
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const TOPIC: &str = "orders";
const DEADLINE: Duration = Duration::from_secs(120);
const REQUESTS: usize = 200;
/// The limits on allocations and reallocations per produce and per fetch request, summed over all three nodes.
const PRODUCE_ALLOCATIONS_MAX: usize = 32;
const FETCH_ALLOCATIONS_MAX: usize = 16;
/// The limit on allocated bytes per request. It is below the size of the larger batch, because records pass through
/// reused buffers.
const BYTES_MAX: usize = 8 << 10;

#[test]
fn a_produce_and_a_fetch_allocate_little_whatever_their_size() {
    let directory = tempfile::tempdir().unwrap();
    let (nodes, addresses) = start_cluster(directory.path());
    let mut stream = TcpStream::connect(&addresses[create_topic(&addresses)]).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let mut end = 0;
    for records in [1, 100] {
        let (request, size) = produce(records);
        let (response, count, bytes) = measure(&mut stream, 9, &request);
        let produced = &response.responses[0].partition_responses[0];
        end += records * i64::try_from(REQUESTS).unwrap();
        assert_eq!((produced.error_code, produced.base_offset), (0, end - records));
        let produce_cost = (count, bytes);

        let (response, count, bytes) = measure(&mut stream, 11, &fetch(end - records));
        let fetched = &response.responses[0].partitions[0].records;
        assert!(matches!(fetched, Records::Bytes(batch) if batch.len() == size));
        let costs = format!("{records} records: produce {produce_cost:?}, fetch {count}, {bytes}");
        println!("{costs}");
        assert!(
            produce_cost.0 <= PRODUCE_ALLOCATIONS_MAX && produce_cost.1 <= BYTES_MAX,
            "{costs}"
        );
        assert!(count <= FETCH_ALLOCATIONS_MAX && bytes <= BYTES_MAX, "{costs}");
    }
    drop(nodes);
}

/// Repeats a request. Returns the last response, and the allocations and allocated bytes of one request.
fn measure<Q: Request>(
    stream: &mut TcpStream,
    version: i16,
    request: &Q,
) -> (Q::Response, usize, usize) {
    let frame = kafka::frame(version, 1, request);
    let mut response = BytesMut::with_capacity(1 << 20);
    let (mut counts, mut bytes) = (Vec::new(), Vec::new());
    for _ in 0..REQUESTS {
        let region = Region::new(ALLOCATOR);
        stream.write_all(&frame).unwrap();
        kafka::read_frame_into(stream, &mut response);
        let change = region.change();
        counts.push(change.allocations + change.reallocations);
        bytes.push(change.bytes_allocated);
    }
    counts.sort_unstable();
    bytes.sort_unstable();
    (kafka::decode::<Q>(version, 1, response), counts[REQUESTS / 4], bytes[REQUESTS / 4])
}

/// Returns a produce request with this many records, and the size of its batch in bytes.
fn produce(records: i64) -> (ProduceRequest, usize) {
    let mut builder = BatchBuilder::new(Compression::None);
    (0..records).for_each(|_| builder.push(time::wall_ms(), None, Some(&[7; 120]), &[]));
    let batch = BytesMut::from(builder.build().as_slice());
    let size = batch.len();
    let partition_data = vec![ProducePartition { index: 0, records: Records::Bytes(batch) }];
    let topic_data =
        vec![ProduceTopic { name: TOPIC.into(), partition_data, ..Default::default() }];
    (ProduceRequest { transactional_id: None, acks: -1, timeout_ms: 60_000, topic_data }, size)
}

fn fetch(fetch_offset: i64) -> FetchRequest {
    let partitions =
        vec![FetchPartition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic: TOPIC.into(), partitions, ..Default::default() }];
    FetchRequest { topics, ..Default::default() }
}

/// Starts three nodes in this process, and returns them with their client addresses.
fn start_cluster(directory: &Path) -> (Vec<Node>, Vec<String>) {
    // Outgoing connections take their ports on 127.0.0.1, so they cannot take these.
    let host = if cfg!(target_os = "linux") { "127.0.0.3" } else { "127.0.0.1" };
    let ports = [(); 9].map(|()| TcpListener::bind((host, 0)).unwrap());
    let addresses = ports.map(|port| port.local_addr().unwrap().to_string());
    let voters = format!("0@{},1@{},2@{}", addresses[3], addresses[4], addresses[5]);
    let start = |id: usize| {
        let settings = [
            ("node.id", id.to_string()),
            ("data.dir", directory.join(id.to_string()).display().to_string()),
            ("controller.quorum.voters", voters.clone()),
            ("listeners", addresses[id].clone()),
            ("peer.listener", addresses[3 + id].clone()),
            ("admin.listener", addresses[6 + id].clone()),
            ("log.durability", "page-cache".to_owned()),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value));
        let node = Node::start(Config::load(None, &settings).unwrap()).unwrap();
        node.wait_until_ready(DEADLINE).unwrap();
        node
    };
    let nodes = std::thread::scope(|scope| {
        [0, 1, 2].map(|id| scope.spawn(move || start(id))).map(|thread| thread.join().unwrap())
    });
    (nodes.into(), addresses[..3].to_vec())
}

/// Creates the test topic, and returns the id of the leader of its only partition.
fn create_topic(addresses: &[String]) -> usize {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let admin = Client::connect(addresses).await.unwrap().admin();
        admin.create_topic(NewTopic::new(TOPIC).partitions(1).replication_factor(3)).await.unwrap();
        let topic = admin.describe_topic(TOPIC).await.unwrap();
        usize::try_from(topic.partitions[0].leader.0).unwrap()
    })
}
