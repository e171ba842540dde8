//! Single produce requests over a connection in Kafka's protocol.

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::{ProducePartition, ProduceRequest, ProduceTopic, Records};
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::time;

use crate::harness::kafka::Connection;

impl Connection {
    /// Sends a produce request with `acks=all`, without waiting for the response.
    pub(super) fn produce(&mut self, topic: &'static str, index: i32, batch: &[u8]) -> &mut Self {
        let partition_data =
            vec![ProducePartition { index, records: Records::Bytes(batch.into()) }];
        let topic_data =
            vec![ProduceTopic { name: topic.into(), partition_data, ..Default::default() }];
        self.send(
            9,
            &ProduceRequest { acks: -1, timeout_ms: 120_000, topic_data, transactional_id: None },
        );
        self
    }

    /// Reads the next produce response, and returns its base offset or its error.
    pub(super) fn offset(&mut self) -> Result<i64, ErrorCode> {
        let response = self.receive::<ProduceRequest>(9);
        let partition = &response.responses[0].partition_responses[0];
        match ErrorCode::from_code(partition.error_code) {
            ErrorCode::None => Ok(partition.base_offset),
            code => Err(code),
        }
    }
}

/// Builds a batch of one record, optionally with a producer id and a sequence number.
pub(super) fn batch(producer: Option<(i64, i32)>) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Compression::None);
    if let Some((id, sequence)) = producer {
        batch.set_producer(id, 0, sequence);
    }
    batch.push(time::wall_ms(), None, Some(b"value"), &[]);
    batch.build()
}
