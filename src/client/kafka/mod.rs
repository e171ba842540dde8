//! The client over Kafka's protocol: a dialect of [`Peers`](crate::net::Peers), so that batching, retries, identities and
//! leaders are the same whatever the brokers speak.
//!
//! Each connection has a writer, which translates frames into requests in their order, and a reader: Kafka answers in
//! that order too.
//!
//! Invariant: what has no counterpart in Kafka's protocol is refused, never left out.

pub(super) mod login;
mod translate;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::mpsc;

use self::translate::{ReadReply, Topics, Translator, Versions};
use crate::net::mismatch::{explain_close, foreign_answer};
use crate::net::{BoxFuture, Connector, Dialect, Error, Limits, Line, Stream};
use crate::protocol::kafka::{
    ApiVersionsRequest, ApiVersionsResponse, Encoded, decode_response, encode_request,
};
use crate::protocol::native::{Frame, Kind, Purpose, WireError};
use crate::types::HostPort;

/// Of ApiVersions: every broker knows it.
const HANDSHAKE_VERSION: i16 = 0;

/// Shared by all connections of a client.
#[derive(Debug)]
pub(super) struct KafkaDialect {
    topics: Arc<Topics>,
    connector: Connector,
    /// A connection was closed at its first request.
    suspects_sasl: Arc<AtomicBool>,
}

impl KafkaDialect {
    pub(super) fn new(connector: Connector) -> Self {
        Self { topics: Arc::default(), connector, suspects_sasl: Arc::default() }
    }
}

impl Dialect for KafkaDialect {
    fn open<'a>(&'a self, address: &'a HostPort) -> BoxFuture<'a, Result<Line, Error>> {
        Box::pin(async move { Ok(self.open_session(address).await?.0) })
    }

    fn open_session<'a>(
        &'a self,
        address: &'a HostPort,
    ) -> BoxFuture<'a, Result<(Line, Option<Duration>), Error>> {
        Box::pin(async move {
            let failed = |source| Error::Connect { address: address.clone(), source };
            let (stream, route) =
                self.connector.open(address, Purpose::Client).await.map_err(failed)?;
            let causes =
                "this may be a controller listener, or the broker is at a connection limit";
            let (mut stream, versions) =
                shake_hands(stream).await.map_err(|error| failed(explain_close(error, causes)))?;
            if route.dial.login.is_none() && self.suspects_sasl.swap(false, Ordering::Relaxed) {
                login::check_not_required(&mut stream).await.map_err(failed)?;
            }
            let lifetime = login::log_in(&mut stream, &route).await.map_err(failed)?;
            let translator = Translator { versions, topics: self.topics.clone() };
            let (requests, queue) = mpsc::channel(Limits::DEFAULT.calls_max);
            let (answers, replies) = mpsc::channel(Limits::DEFAULT.calls_max);
            tokio::spawn(speak(stream, translator, queue, answers, self.suspects_sasl.clone()));
            Ok(((requests, replies), lifetime))
        })
    }
}

/// Which versions of which APIs the broker has.
async fn shake_hands(mut stream: Stream) -> io::Result<(Stream, Versions)> {
    let asked = encode_request(HANDSHAKE_VERSION, 0, None, &ApiVersionsRequest::default());
    stream.send(&framed(&asked.map_err(invalid)?)).await?;
    let answer = read_frame(&mut stream).await?;
    let (_, answer): (_, ApiVersionsResponse) =
        decode_response::<ApiVersionsRequest>(HANDSHAKE_VERSION, answer).map_err(invalid)?;
    Ok((stream, Versions::of(&answer)))
}

/// Until either side closes.
async fn speak(
    stream: Stream,
    translator: Translator,
    mut queue: mpsc::Receiver<Frame>,
    answers: mpsc::Sender<Frame>,
    suspects_sasl: Arc<AtomicBool>,
) {
    let (mut read, mut write) = stream.into_split();
    let (expect, mut expected) = mpsc::channel::<Expected>(Limits::DEFAULT.calls_max);
    let refusals = answers.clone();
    let writer = async move {
        let mut correlation_id = 0_i32;
        while let Some(frame) = queue.recv().await {
            let (kind, request_id) = (frame.kind, frame.request_id);
            match translator.translate(&frame, correlation_id) {
                Ok((bytes, read)) => {
                    let expected = Expected { kind, request_id, correlation_id, read };
                    if expect.send(expected).await.is_err()
                        || write.send(&framed(&bytes)).await.is_err()
                    {
                        return;
                    }
                    correlation_id = correlation_id.wrapping_add(1);
                }
                Err(refused) => {
                    let refused = Frame::new(Kind::Error, request_id, &refused);
                    if refusals.send(refused).await.is_err() {
                        return;
                    }
                }
            }
        }
    };
    let reader = async move {
        while let Some(expected) = expected.recv().await {
            let Ok(bytes) = read_frame(&mut read).await else {
                suspects_sasl.fetch_or(expected.correlation_id == 0, Ordering::Relaxed);
                return;
            };
            if answers.send(expected.frame(bytes)).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = writer => {}
        () = reader => {}
    }
}

/// The answer to a request that was sent.
struct Expected {
    kind: Kind,
    request_id: u64,
    correlation_id: i32,
    read: ReadReply,
}

impl Expected {
    fn frame(self, bytes: BytesMut) -> Frame {
        match (self.read)(bytes) {
            Ok((correlation_id, _)) if correlation_id != self.correlation_id => {
                let problem = "the correlation id does not match the request".to_owned();
                Frame::new(Kind::Error, self.request_id, &WireError::Failed(problem))
            }
            Ok((_, (body, payload))) => {
                Frame { kind: self.kind, request_id: self.request_id, body, payload }
            }
            Err(error) => {
                let error = WireError::Failed(format!("malformed response: {error}"));
                Frame::new(Kind::Error, self.request_id, &error)
            }
        }
    }
}

/// With its length in front.
pub(super) fn framed(encoded: &Encoded) -> Vec<u8> {
    let length = u32::try_from(encoded.bytes.len()).expect("frames are below 2 GiB");
    [&length.to_be_bytes()[..], &encoded.bytes].concat()
}

pub(super) async fn read_frame(read: &mut (impl AsyncRead + Unpin)) -> io::Result<BytesMut> {
    let prefix = read.read_u32().await?;
    let size = prefix as usize;
    if size > Limits::DEFAULT.frame_size_max {
        let invalid =
            io::Error::new(io::ErrorKind::InvalidData, format!("invalid response size {size}"));
        return Err(foreign_answer(&prefix.to_be_bytes()).unwrap_or(invalid));
    }
    // Grows with what comes.
    let mut bytes = BytesMut::new();
    let mut rest = read.take(size as u64);
    while bytes.len() < size {
        if rest.read_buf(&mut bytes).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(bytes)
}

fn invalid(error: crate::protocol::kafka::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
