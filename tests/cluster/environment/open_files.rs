//! Tests a node with more active partitions than it may open files.

use kontiki_protocol::protocol::kafka::{ProducePartition, ProduceRequest, ProduceTopic, Records};

use super::server::Server;
use super::wire::batch;

const PARTITIONS: i32 = 600;
const LIMIT: &str = "ulimit -n 256";

fn write_to_all(server: &Server, offset: i64) {
    let batch = batch(None);
    let entry = |index| ProducePartition { index, records: Records::Bytes(batch[..].into()) };
    let partition_data = (0..PARTITIONS).map(entry).collect();
    let topic_data = vec![ProduceTopic { name: "t".into(), partition_data, ..Default::default() }];
    let request =
        ProduceRequest { acks: -1, timeout_ms: 120_000, topic_data, transactional_id: None };
    let results = server.kafka().call(9, &request).responses.remove(0).partition_responses;
    let written = results.iter().filter(|it| (it.error_code, it.base_offset) == (0, offset));
    assert_eq!(written.count(), PARTITIONS as usize);
    assert!(!server.log().contains("Too many open files"));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_request_writes_to_more_partitions_than_files_may_be_open() {
    for settings in ["", "log.dirs=a,b,c"] {
        let server = Server::start(LIMIT, settings).await;
        server.create_topic("t", PARTITIONS).await;
        write_to_all(&server, 0);
        write_to_all(&server, 1);
    }
}
