//! A blocking connection in Kafka's protocol.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::BytesMut;
use kontiki::protocol::ErrorCode;
use kontiki::protocol::kafka::{
    ProducePartition, ProduceRequest, ProduceTopic, Records, Request, decode_response,
    encode_request,
};
use kontiki::record::{BatchBuilder, Compression};
use kontiki::types::time;

use crate::harness::DEADLINE;

pub(crate) struct Kafka(pub(super) TcpStream);

impl Kafka {
    pub(crate) fn connect(address: &str) -> Self {
        let stream = TcpStream::connect(address).expect("it listens");
        stream.set_read_timeout(Some(DEADLINE)).expect("above zero");
        Self(stream)
    }

    pub(super) fn send<Q: Request>(&mut self, version: i16, request: &Q) {
        let request = encode_request(version, 1, None, request).expect("it fits").bytes;
        let size = u32::try_from(request.len()).expect("small").to_be_bytes();
        self.0.write_all(&[&size[..], &request].concat()).expect("sent");
    }

    pub(super) fn receive<Q: Request>(&mut self, version: i16) -> Q::Response {
        let mut size = [0; 4];
        self.0.read_exact(&mut size).expect("a response");
        let mut response = BytesMut::zeroed(u32::from_be_bytes(size) as usize);
        self.0.read_exact(&mut response).expect("a whole response");
        decode_response::<Q>(version, response).expect("well-formed").1
    }

    pub(crate) fn call<Q: Request>(&mut self, version: i16, request: &Q) -> Q::Response {
        self.send(version, request);
        self.receive::<Q>(version)
    }

    /// With acks=all.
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

    /// The base offset in the next produce response.
    pub(super) fn offset(&mut self) -> Result<i64, ErrorCode> {
        let response = self.receive::<ProduceRequest>(9);
        let partition = &response.responses[0].partition_responses[0];
        match ErrorCode::from_code(partition.error_code) {
            ErrorCode::None => Ok(partition.base_offset),
            code => Err(code),
        }
    }
}

/// One record, optionally with a producer id and a sequence.
pub(super) fn batch(producer: Option<(i64, i32)>) -> Vec<u8> {
    let mut batch = BatchBuilder::new(Compression::None);
    if let Some((id, sequence)) = producer {
        batch.set_producer(id, 0, sequence);
    }
    batch.push(time::wall_ms(), None, Some(b"value"), &[]);
    batch.build()
}
