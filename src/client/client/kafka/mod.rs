//! The client over Kafka's protocol: a dialect of [`Peers`](crate::net::Peers), so that batching, retries, identities and
//! leaders are the same whatever the brokers speak.
//!
//! Each connection has a writer, which translates frames into requests in their order, and a reader: Kafka answers in
//! that order too.
//!
//! Invariant: what has no counterpart in Kafka's protocol is refused, never left out.

pub(super) mod connection;
mod login;
mod produce;
mod translate;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use self::produce::Merged;
use self::translate::{ReadReply, Topics, Translator, Versions};
use crate::net::login::NODES_ONLY;
use crate::net::mismatch::{explain_close, foreign_answer};
use crate::net::{BoxFuture, Connector, Dialect, Error, Limits, Line, Stream};
use crate::protocol::kafka::{
    Api, ApiVersionsRequest, ApiVersionsResponse, Encoded, decode_response, encode_request,
};
use crate::protocol::native::{Frame, Kind, Purpose, WireError};
use crate::types::HostPort;
use crate::types::tasks::boxed;

/// Of ApiVersions: every broker knows it.
const HANDSHAKE_VERSION: i16 = 0;
/// Produce requests in flight per connection: the Java client's default `max.in.flight.requests.per.connection`.
const PRODUCES_IN_FLIGHT_MAX: usize = 5;
/// Most memory reserved for a response before its bytes arrive.
const READ_RESERVE_MAX: usize = 4 << 20;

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
            let lifetime = login::log_in(&mut stream, &route, &versions).await.map_err(failed)?;
            let translator = Translator { versions, topics: self.topics.clone() };
            let (requests, queue) = mpsc::channel(Limits::DEFAULT.calls_max);
            let (answers, replies) = mpsc::channel(Limits::DEFAULT.calls_max);
            tokio::spawn(boxed(speak(
                stream,
                translator,
                queue,
                answers,
                self.suspects_sasl.clone(),
            )));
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
    let lists = |api: Api| answer.api_keys.iter().any(|it| it.api_key == api.key());
    if lists(Api::DescribeQuorum) && !lists(Api::Metadata) {
        return Err(io::Error::other(NODES_ONLY));
    }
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
    let local_answers = answers.clone();
    let writer = async move {
        let window = Arc::new(Semaphore::new(PRODUCES_IN_FLIGHT_MAX));
        let mut correlation_id = 0_i32;
        let mut held = None;
        loop {
            let frame = match held.take() {
                Some(frame) => frame,
                None => queue.recv().await?,
            };
            let mut call =
                Call { kind: frame.kind, request_ids: vec![frame.request_id], _slot: None };
            let (mut batches, mut is_answered) = (Vec::new(), true);
            let translated = match frame.kind {
                Kind::ClientProduce => {
                    call._slot = window.clone().acquire_owned().await.ok();
                    Merged::new(&frame).and_then(|mut merged| {
                        held = merged.fill(&mut queue);
                        let request;
                        (request, call.request_ids, batches) = merged.into_parts();
                        is_answered = request.acks != 0;
                        translator.produce(request, correlation_id)
                    })
                }
                _ => translator.translate(&frame, correlation_id),
            };
            let replies = match translated {
                Ok((encoded, read)) => {
                    let bytes = produce::framed_with(&encoded, &batches);
                    let replies = if is_answered {
                        expect.send(Expected { call, correlation_id, read }).await.ok()?;
                        Vec::new()
                    } else {
                        produce::unacknowledged(&call.request_ids)
                    };
                    write.send(&bytes).await.ok()?;
                    correlation_id = correlation_id.wrapping_add(1);
                    replies
                }
                Err(refused) => call.fail(&refused),
            };
            for reply in replies {
                if local_answers.send(reply).await.is_err() {
                    return None::<()>;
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
            for frame in expected.frames(bytes) {
                if answers.send(frame).await.is_err() {
                    return;
                }
            }
        }
    };
    tokio::select! {
        _ = writer => {}
        () = reader => {}
    }
}

/// The frames that one request stands for. Only a produce request has more than one.
struct Call {
    kind: Kind,
    request_ids: Vec<u64>,
    /// Held by a produce request until its response arrives.
    _slot: Option<OwnedSemaphorePermit>,
}

impl Call {
    fn fail(&self, error: &WireError) -> Vec<Frame> {
        self.request_ids.iter().map(|id| Frame::new(Kind::Error, *id, error)).collect()
    }
}

/// The answer to a request that was sent.
struct Expected {
    call: Call,
    correlation_id: i32,
    read: ReadReply,
}

impl Expected {
    fn frames(self, bytes: BytesMut) -> Vec<Frame> {
        let Self { call, correlation_id, read } = self;
        let problem = match read(bytes) {
            Ok((answered, _)) if answered != correlation_id => {
                "the correlation id does not match the request".to_owned()
            }
            Ok((_, (body, payload))) => {
                let frame =
                    Frame { kind: call.kind, request_id: call.request_ids[0], body, payload };
                return match call.request_ids.len() {
                    1 => vec![frame],
                    _ => produce::split_reply(&frame, &call.request_ids),
                };
            }
            Err(error) => format!("malformed response: {error}"),
        };
        call.fail(&WireError::Failed(problem))
    }
}

/// With its length in front.
pub(super) fn framed(encoded: &Encoded) -> Vec<u8> {
    produce::framed_with(encoded, &[])
}

pub(super) async fn read_frame(read: &mut (impl AsyncRead + Unpin)) -> io::Result<BytesMut> {
    let prefix = read.read_u32().await?;
    let size = prefix as usize;
    if size > Limits::DEFAULT.frame_size_max {
        let invalid =
            io::Error::new(io::ErrorKind::InvalidData, format!("invalid response size {size}"));
        return Err(foreign_answer(&prefix.to_be_bytes()).unwrap_or(invalid));
    }
    let mut bytes = BytesMut::with_capacity(size.min(READ_RESERVE_MAX));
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
