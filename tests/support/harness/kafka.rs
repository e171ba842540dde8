//! Connections that speak Kafka's protocol in chosen versions, and their framing. Every failure panics.
//!
//! Suites without the rest of the harness include this file alone, below a module that has a `DEADLINE`.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::BytesMut;
use kontiki_protocol::protocol::kafka::{
    ApiVersionsRequest, Request, decode_response, encode_request,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::DEADLINE;

/// Builds an ApiVersions request with the client software name and version, which are required from
/// version 3 on.
#[allow(dead_code, reason = "not every suite asks for versions")]
pub(crate) fn api_versions() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: "tests".into(),
        client_software_version: "1".into(),
        ..Default::default()
    }
}

/// Sends one request on a new connection, and returns the response.
pub(crate) fn call<Q: Request>(address: &str, version: i16, request: &Q) -> Q::Response {
    Connection::to(address).call(version, request)
}

/// A blocking connection. Requests may be pipelined; responses must come in their order.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) stream: TcpStream,
    sent: i32,
    received: i32,
}

impl Connection {
    pub(crate) fn to(address: &str) -> Self {
        let stream = TcpStream::connect(address).expect("it listens");
        stream.set_read_timeout(Some(DEADLINE)).expect("a timeout above zero");
        Self { stream, sent: 0, received: 0 }
    }

    pub(crate) fn call<Q: Request>(&mut self, version: i16, request: &Q) -> Q::Response {
        self.send(version, request);
        self.receive::<Q>(version)
    }

    pub(crate) fn send<Q: Request>(&mut self, version: i16, request: &Q) {
        self.sent += 1;
        self.stream.write_all(&frame(version, self.sent, request)).expect("sent");
    }

    pub(crate) fn receive<Q: Request>(&mut self, version: i16) -> Q::Response {
        self.received += 1;
        decode::<Q>(version, self.received, read_frame(&mut self.stream))
    }
}

/// An async Kafka connection, whose calls have no timeout.
#[derive(Debug)]
#[allow(dead_code, reason = "only benchmarks use it")]
pub(crate) struct AsyncConnection {
    pub(crate) stream: tokio::net::TcpStream,
}

#[allow(dead_code, reason = "only benchmarks use it")]
impl AsyncConnection {
    /// The correlation id of every request; constant, so that a benchmark can encode a frame once and
    /// send it often.
    pub(crate) const CORRELATION_ID: i32 = 1;

    pub(crate) async fn to(port: u16) -> Self {
        let stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.expect("it listens");
        stream.set_nodelay(true).expect("a TCP socket");
        Self { stream }
    }

    pub(crate) async fn call<Q: Request>(&mut self, version: i16, request: &Q) -> Q::Response {
        self.send(version, request).await;
        self.receive::<Q>(version).await
    }

    pub(crate) async fn send<Q: Request>(&mut self, version: i16, request: &Q) {
        let frame = frame(version, Self::CORRELATION_ID, request);
        self.stream.write_all(&frame).await.expect("sent");
    }

    pub(crate) async fn receive<Q: Request>(&mut self, version: i16) -> Q::Response {
        let size = self.stream.read_u32().await.expect("a response");
        let mut response = BytesMut::zeroed(size as usize);
        self.stream.read_exact(&mut response).await.expect("a whole response");
        decode::<Q>(version, Self::CORRELATION_ID, response)
    }
}

/// Encodes a request as a frame, with its header and length prefix.
pub(crate) fn frame<Q: Request>(version: i16, correlation_id: i32, request: &Q) -> Vec<u8> {
    let encoded = encode_request(version, correlation_id, Some("test".into()), request);
    sized(&encoded.expect("it fits").bytes)
}

/// Returns `bytes` with a four-byte length prefix.
pub(crate) fn sized(bytes: &[u8]) -> Vec<u8> {
    [&u32::try_from(bytes.len()).expect("a small frame").to_be_bytes(), bytes].concat()
}

/// Reads the next frame, and returns it without its length prefix.
pub(crate) fn read_frame(stream: &mut impl Read) -> BytesMut {
    let mut frame = BytesMut::new();
    read_frame_into(stream, &mut frame);
    frame
}

/// Reads the next frame into `frame`, and allocates only if that buffer is too small.
pub(crate) fn read_frame_into(stream: &mut impl Read, frame: &mut BytesMut) {
    let mut size = [0; 4];
    stream.read_exact(&mut size).expect("a response");
    frame.resize(u32::from_be_bytes(size) as usize, 0);
    stream.read_exact(frame).expect("a whole response");
}

/// Decodes the response in a frame, and asserts its correlation id.
pub(crate) fn decode<Q: Request>(
    version: i16,
    correlation_id: i32,
    frame: BytesMut,
) -> Q::Response {
    let decoded = decode_response::<Q>(version, frame);
    let (answered, response) = decoded.expect("every field of the version is there");
    assert_eq!(answered, correlation_id, "the correlation id");
    response
}
