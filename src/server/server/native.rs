//! Native connections of Rust programs to the clients port.
//!
//! Calls of one connection run beside each other, and replies leave as they come, by request id. Produce requests are
//! appended in the order of their frames, which is what keeps a producer's batches in order.
//!
//! Invariant: what nodes say to each other (registrations, heartbeats, ISR changes) is refused here, whoever says it.

mod admission;
mod faults;
mod tools;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::{TryStreamExt, stream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::{JoinSet, yield_now};
use tokio::time::timeout;

use self::admission::Admission;
use super::memory::work::{Lane, ROW_SIZE, Reservation, Unsent};
use super::memory::{Share, SharedMemory};
use super::request_latency::RequestLatency;
use super::{HALF_CLOSE_WAIT, ServerConfig, UNREAD_REPLY};
use crate::broker::usage::Client;
use crate::broker::{FetchPartition, FetchQuery, FetchedSlice, cold_read, disk_watch};
use crate::controller::{Refusal, bridge_8};
use crate::metadata::format::level_8::reasons::refusal_as_error;
use crate::net::login::accept_login;
use crate::net::{FrameReader, Limits, Reply, Stream, accept_hello};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::protocol::native::{
    DeleteRecordsReply, DeleteRecordsRequest, DescribeConfigsRequest, DescribeReplicaRequest,
    ExplainRequest, FetchReply, FetchRequest, Fetched, Frame, InitProducerIdReply,
    InitProducerIdRequest, Kind, ListOffsetsReply, ListOffsetsRequest, MetadataRequest,
    OffsetQuery, PartitionError, ProduceReply, ProduceRequest, Produced, Purpose,
    QuorumStatusRequest, WireError,
};
use crate::security::quota::{ConnectionMeter, OWN_CLIENT_ID, timed, timed_polls};
use crate::security::sasl::NativeLogin;
use crate::service::{BrokerService, RequestContext};
use crate::types::log::{debug, info};
use crate::types::tasks::boxed;
use crate::types::{LeaderEpoch, TopicIdPartition, random};

/// How long an admin request waits for the active controller and for every live broker to serve its result.
const ADMIN_WAIT_MAX: Duration = Duration::from_secs(8);
/// Calls that were taken get this long to be answered when the node stops.
const LAST_ANSWERS: Duration = Duration::from_millis(500);
/// A call that waits longer for its quota ends the connection: its client has given up.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(60);
/// Replies of one connection that wait for its socket.
const REPLIES_MAX: usize = 16;
/// Fetch replies of one connection that are in memory at a time.
const FETCHES_IN_MEMORY_MAX: usize = 2;
/// Whoever takes longer for one reply has stopped reading.
const STALL_MAX: Duration = Duration::from_secs(60);

/// Serves one connection whose preface was read already, until it ends or `shutdown` turns true.
pub(super) async fn serve(
    stream: Stream,
    context: RequestContext,
    login: Option<NativeLogin>,
    operations: Arc<BrokerService>,
    config: &ServerConfig,
    shutdown: watch::Receiver<bool>,
) {
    if let Err(error) = serve_calls(stream, context, login, operations, config, shutdown).await {
        debug!(%error, "a native connection ended");
    }
}

async fn serve_calls(
    stream: Stream,
    mut context: RequestContext,
    mut login: Option<NativeLogin>,
    operations: Arc<BrokerService>,
    config: &ServerConfig,
    mut shutdown: watch::Receiver<bool>,
) -> io::Result<()> {
    let limits = Limits { frame_size_max: config.request_size_max, ..Limits::DEFAULT };
    let (mut reader, mut writer) = stream.into_frames(limits.frame_size_max);
    let claim = context.claim();
    if let Some(login) = &mut login {
        let before = operations.before_login();
        let accepted = accept_login(&mut reader, &mut writer, login).await;
        if login.is_refused() {
            operations.count_failed_login(&context, OWN_CLIENT_ID);
        }
        accepted?;
        let identity = login.authenticated().ok_or(io::ErrorKind::PermissionDenied)?;
        context = RequestContext::of_login(identity, context.listener().clone(), context.address())
            .revocable(before, identity);
    }
    let context = operations.while_current(operations.apply_claim(context, claim).await);
    let served = [Purpose::Client];
    let hello =
        accept_hello(&mut reader, &mut writer, operations.identity(), &served, limits).await?;
    let Some(hello) = hello else { return Ok(()) };
    // The form is `kontiki/0.4.0`, perhaps with `+` and a suffix.
    let software = hello.software.split('+').next().and_then(|it| it.split_once('/'));
    let context = operations.count_client(&context, OWN_CLIENT_ID, software);
    let client = context.client().cloned();
    operations.wait_for_acls(&context).await.map_err(io::Error::other)?;

    let (replies, mut to_write) = mpsc::channel::<Outgoing>(REPLIES_MAX);
    let mut writing = JoinSet::new();
    let admission = Arc::new(Admission::new(config));
    let watcher = admission.clone();
    writing.spawn(boxed(async move {
        while let Some(Outgoing { frame, _room, unsent }) = to_write.recv().await {
            tokio::select! {
                biased; // A write that does not block starts no timer.
                written = timeout(STALL_MAX, writer.write_frame(&frame)) => written??,
                () = async { Box::pin(watcher.outwait(&unsent, &frame)).await } => {
                    info!("closed a native connection: {UNREAD_REPLY}");
                    break;
                }
            }
        }
        io::Result::Ok(())
    }));
    let (meter, mut revocation) = (operations.connection_meter(&context), context.revocation());
    let service = Service {
        operations,
        context,
        fetch_size_max: config.fetch_size_max,
        fetches: Arc::new(Semaphore::new(FETCHES_IN_MEMORY_MAX)),
        memory: config.reply_memory.clone(),
        admission: admission.clone(),
        latency: config.metrics.latency.clone(),
        replies,
        shutdown: shutdown.clone(),
    };
    let frames = stream::try_unfold(reader, |mut reader| async {
        reader.wait_idle().await?;
        wait_for_quota(&mut reader, &meter, client.as_deref()).await?;
        Ok::<_, io::Error>(admission.next_call(&mut reader).await?.map(|it| (it, reader)))
    });
    let mut frames = pin!(frames);
    // Dropped with the connection: nobody is left to be answered.
    let mut calls = JoinSet::new();
    let patience = loop {
        admission.set_calls(calls.len());
        let frame = tokio::select! {
            biased; // A client that never pauses does not hold up a shutdown.
            _ = shutdown.wait_for(|stop| *stop) => break LAST_ANSWERS,
            _ = writing.join_next() => return Ok(()),
            // Makes room, so it comes before the next frame.
            Some(_) = calls.join_next() => continue,
            frame = frames.try_next(), if calls.len() < limits.calls_max => frame,
            Some(_) = revocation.join_next(), if calls.is_empty() => break LAST_ANSWERS,
        };
        match frame {
            Ok(Some(_)) if service.context.end_of_access().is_some() => break LAST_ANSWERS,
            // Native clients renew a session by moving to a new connection.
            Ok(Some(_)) if login.as_ref().is_some_and(NativeLogin::note_expiry) => {
                break LAST_ANSWERS;
            }
            Ok(Some((frame, share))) => {
                let (meter, mut service) = (meter.of_client(OWN_CLIENT_ID), service.clone());
                service.context = service.context.with_meter(meter.clone());
                if super::faults::are_active() {
                    Box::pin(service.start_with_faults(frame, share, &mut calls)).await?;
                    continue;
                }
                timed(meter.as_deref(), || service.start(frame, share, &mut calls));
            }
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => return Err(error),
            // The client may have closed only its sending side.
            Ok(None) | Err(_) => break HALF_CLOSE_WAIT,
        }
    };
    drop(service);
    // The writer ends after the reply to the last call, or when the client turns out to be gone.
    let _ = timeout(patience, writing.join_next()).await;
    Ok(())
}

/// Leaves the next call in the socket until its quotas admit it. Replies have no throttle time.
async fn wait_for_quota(reader: &mut FrameReader, meter: &ConnectionMeter, client: Option<&Client>) -> io::Result<()> {
    if let Some(header) = reader.read_header().await?
        && let Some(meter) = meter.of_client(OWN_CLIENT_ID)
    {
        let has_records = matches!(header.kind, Kind::ClientProduce | Kind::ClientImport);
        let produced = has_records.then_some(header.body_size + header.payload_size);
        let began = crate::types::time::now();
        timeout(QUOTA_WAIT_MAX, Box::pin(meter.admit(produced))).await?;
        client.inspect(|it| it.on_held(crate::types::time::now() - began));
    }
    Ok(())
}

/// What the calls of one connection share.
#[derive(Clone)]
struct Service {
    operations: Arc<BrokerService>,
    context: RequestContext,
    fetch_size_max: usize,
    /// One permit for each fetch reply of this connection that is in memory.
    fetches: Arc<Semaphore>,
    /// For the records in the replies of all connections.
    memory: SharedMemory,
    admission: Arc<Admission>,
    latency: RequestLatency,
    replies: mpsc::Sender<Outgoing>,
    shutdown: watch::Receiver<bool>,
}

/// A reply, and what is given back once it is written.
struct Outgoing {
    frame: Frame,
    _room: Option<Room>,
    unsent: Unsent,
}

/// Memory for the records in a reply.
type Room = (OwnedSemaphorePermit, Share);

impl Service {
    /// Takes one call. What must keep the order of the frames has happened when this returns.
    fn start(self, frame: Frame, share: Share, calls: &mut JoinSet<()>) {
        let (kind, request_id) = (frame.kind, frame.request_id);
        let service = self;
        let stopwatch = service.latency.start_native(kind);
        service.context.client().inspect(|it| it.on_request([None; 2]));
        if kind == Kind::ClientProduce {
            let produced = start_produce(&service, &frame);
            drop((frame, share));
            calls.spawn(async move {
                let answer = match produced {
                    Ok(produced) => {
                        let results = produced.await;
                        service.count_error("Produce", &results);
                        Ok(Reply::new(&ProduceReply { results }))
                    }
                    Err(error) => Err(error),
                };
                drop(stopwatch);
                service.answer(kind, request_id, answer, None, Reservation::default()).await;
            });
            return;
        }
        calls.spawn(async move {
            let meter = service.context.meter().map(Arc::as_ref);
            let mut held = Reservation::of_frame(share);
            match (kind, service.admission.check_size(&frame)) {
                (_, Err(error)) => service.answer(kind, request_id, Err(error), None, held).await,
                (Kind::ClientFetch, _) => {
                    timed_polls(meter, pin!(service.fetch(frame, held))).await
                }
                (Kind::ClientReadReplica, _) => {
                    timed_polls(meter, pin!(service.read_replica(frame, held))).await
                }
                _ => {
                    let answer = timed_polls(meter, pin!(service.call(frame, &mut held))).await;
                    service.answer(kind, request_id, answer, None, held).await;
                }
            }
            drop(stopwatch);
        });
    }

    fn count_error<T>(&self, request: &'static str, results: &[Result<T, PartitionError>]) {
        if let Some((client, error)) = self.context.client().zip(results.iter().find_map(|it| it.as_ref().err())) {
            client.on_error(request, None, error.code);
        }
    }

    async fn read_replica(&self, frame: Frame, held: Reservation) {
        // The permit keeps pipelined reads from passing the quota together. Shared memory is not held while throttled.
        let permit = self.fetches.clone().acquire_owned().await.expect("never closed");
        if let Some(meter) = self.context.meter() {
            meter.admit_read().await;
        }
        let room = (permit, self.memory.take(self.fetch_size_max).await);
        let read = || body(&frame).map(|it| disk_watch::on_file(|| tools::read_replica(self, it)));
        let answer = cold_read::run(true, read).await;
        if let (Some(meter), Ok(reply)) = (self.context.meter(), &answer) {
            meter.charge_read(reply.payload.len());
        }
        self.answer(frame.kind, frame.request_id, answer, Some(room), held).await;
    }

    /// Waits until there is room for so many bytes of records.
    async fn room(&self, size: usize) -> Room {
        let permit = self.fetches.clone().acquire_owned().await.expect("never closed");
        (permit, self.memory.take(size).await)
    }

    async fn answer(
        &self,
        kind: Kind,
        request_id: u64,
        answer: Result<Reply, WireError>,
        room: Option<Room>,
        held: Reservation,
    ) {
        let frame = match answer {
            Ok(Reply { body, payload }) => Frame { kind, request_id, body: body.into(), payload },
            Err(error) => Frame::new(Kind::Error, request_id, &error),
        };
        // The writer copies the body.
        let unsent = self.admission.work().settle(held, 2 * frame.body.len());
        // A closed channel means that the connection is gone, and with it whoever asked.
        let _ = self.replies.send(Outgoing { frame, _room: room, unsent }).await;
    }

    async fn call(&self, frame: Frame, held: &mut Reservation) -> Result<Reply, WireError> {
        let (operations, context) = (&self.operations, &self.context);
        if let Some((lane, size)) = admission::estimate(operations, &frame) {
            *held = self.admission.reserve(lane, size).await;
        }
        match frame.kind {
            Kind::ClientMetadata => {
                let MetadataRequest { mut topics } = body(&frame)?;
                let rows = admission::metadata_rows(operations, topics.as_mut());
                *held = self.admission.reserve(Lane::Lookup, rows * ROW_SIZE).await;
                Ok(Reply::new(&operations.settled_metadata(context, topics).await))
            }
            Kind::ClientListOffsets => {
                let request: ListOffsetsRequest = body(&frame)?;
                let mut searches = Vec::with_capacity(request.entries.len());
                for (topic_id, partition, query) in request.entries {
                    let partition = TopicIdPartition { topic_id, partition };
                    let committed_only = query == OffsetQuery::LastStable;
                    let epoch = LeaderEpoch::NONE;
                    searches.push(operations.list_offset(
                        context,
                        partition,
                        query,
                        epoch,
                        committed_only,
                    ));
                    // A look-up by time reads a batch, and others have work too.
                    if query.reads_batches() {
                        yield_now().await;
                    }
                }
                let mut results = Vec::with_capacity(searches.len());
                for search in searches {
                    results.push(async { search?.answer().await }.await);
                }
                Ok(Reply::new(&ListOffsetsReply { results }))
            }
            Kind::ClientDeleteRecords => {
                let DeleteRecordsRequest { timeout_ms, entries } = body(&frame)?;
                let timeout = Duration::from_millis(timeout_ms.into()).min(ADMIN_WAIT_MAX);
                let entry = |(topic_id, partition, offset)| {
                    (TopicIdPartition { topic_id, partition }, offset)
                };
                let entries = entries.into_iter().map(entry).collect();
                let results = operations.delete_records(context, entries, timeout).await;
                Ok(Reply::new(&DeleteRecordsReply { results }))
            }
            Kind::ClientInitProducerId => {
                let InitProducerIdRequest = body(&frame)?;
                let answer = operations.init_producer_id(context).await;
                let answer = answer.map(|producer| InitProducerIdReply {
                    producer_id: producer.id,
                    producer_epoch: producer.epoch,
                });
                Ok(Reply::new(&answer))
            }
            Kind::ClientQuorumStatus => {
                let QuorumStatusRequest = body(&frame)?;
                Ok(Reply::new(&operations.quorum_status(context).map_err(failed)?))
            }
            Kind::ClientExplain => {
                let ExplainRequest { topic, partition } = body(&frame)?;
                let explanation = operations.explain(context, &topic, partition);
                Ok(Reply::new(&explanation.map_err(failed)?))
            }
            Kind::ClientMetadataLog => {
                Ok(Reply::new(&operations.metadata_log(context, &body(&frame)?)))
            }
            Kind::ClientDescribeConfigs => {
                let request: DescribeConfigsRequest = body(&frame)?;
                Ok(Reply::new(&operations.describe_configs(context, &request.resource)))
            }
            Kind::ClientImport => Ok(tools::import(self, &frame, body(&frame)?).await),
            Kind::ClientDescribeReplica => {
                let DescribeReplicaRequest { partition } = body(&frame)?;
                Ok(Reply::new(&operations.replica_state(context, partition)))
            }
            Kind::Controller => {
                let (call, form) = bridge_8::read_call(body(&frame)?);
                let reply = operations.submit_call(context, call, ADMIN_WAIT_MAX).await;
                Ok(Reply::new(&bridge_8::write_reply(reply, form)))
            }
            _ if Sealed::is_in(&frame) => Ok(operations.enveloped_call(context, &frame).await),
            _ => Err(WireError::Unexpected),
        }
    }

    async fn fetch(&self, frame: Frame, intake: Reservation) {
        let request: FetchRequest = match body(&frame) {
            Ok(request) => request,
            Err(error) => {
                return self.answer(frame.kind, frame.request_id, Err(error), None, intake).await;
            }
        };
        let mut wait = Duration::from_millis(u64::from(request.wait_ms));
        let held = self.admission.reserve_fetch(request.entries.len(), &mut wait).await;
        drop(intake);
        let size = |bytes: u32| usize::try_from(bytes).unwrap_or(usize::MAX);
        let entries = request.entries.iter().map(|entry| FetchPartition {
            partition: TopicIdPartition { topic_id: entry.topic_id, partition: entry.partition },
            leader_epoch: entry.leader_epoch,
            last_fetched_epoch: entry.last_fetched_epoch,
            fetch_offset: entry.fetch_offset,
            bytes_max: size(entry.bytes_max),
        });
        let mut query = FetchQuery {
            wait,
            bytes_min: size(request.bytes_min),
            bytes_max: size(request.bytes_max).min(self.fetch_size_max),
            committed_only: request.committed_only,
            entries: entries.collect(),
            ..FetchQuery::default()
        };
        // A quota makes replies small, and the Rust client always lists its partitions in the same order.
        let count = query.entries.len().max(1) as u64;
        let first = self.context.meter().and_then(|_| usize::try_from(random::seed() % count).ok());
        query.entries.rotate_left(first.unwrap_or(0));
        let mut shutdown = self.shutdown.clone();
        let mut found = tokio::select! {
            found = self.operations.fetch(&self.context, query) => found,
            // It asks somebody else then.
            _ = shutdown.wait_for(|stop| *stop) => return,
        };
        found.rotate_right(first.unwrap_or(0));
        self.count_error("Fetch", &found);
        let fetched = found.iter().flatten().map(|fetched| fetched.slice.size).sum();
        if !held.pause.is_zero() && fetched < size(request.bytes_min) {
            self.admission.pause_next_fetch();
        }
        let room = self.room(fetched).await;
        let answer = read_slices(found).await;
        self.answer(frame.kind, frame.request_id, Ok(answer), Some(room), held).await;
    }
}

/// For replies that have no place for a refusal.
fn failed(refusal: Refusal) -> WireError {
    refusal_as_error(&refusal)
}

fn body<T: serde::de::DeserializeOwned>(frame: &Frame) -> Result<T, WireError> {
    frame.body().map_err(|error| WireError::Malformed(error.to_string()))
}

/// Appends the batches of a request. The future completes when they count as written.
fn start_produce(
    service: &Service,
    frame: &Frame,
) -> Result<impl Future<Output = Vec<Result<Produced, PartitionError>>> + Send + use<>, WireError> {
    let request: ProduceRequest = body(frame)?;
    let mut payload: Bytes = frame.payload.clone();
    let mut entries = Vec::with_capacity(request.entries.len());
    for entry in &request.entries {
        let size = usize::try_from(entry.size).unwrap_or(usize::MAX);
        if size > payload.len() {
            return Err(WireError::Malformed("the payload is shorter than its entries".to_owned()));
        }
        let partition = TopicIdPartition { topic_id: entry.topic_id, partition: entry.partition };
        // The only copy: the broker writes its own fields into the batch.
        entries.push((partition, BytesMut::from(&payload.split_to(size)[..])));
    }
    if !payload.is_empty() {
        return Err(WireError::Malformed("the payload is longer than its entries".to_owned()));
    }
    let timeout = Duration::from_millis(u64::from(request.timeout_ms));
    Ok(service.operations.produce(&service.context, entries, request.acks, timeout))
}

/// Reads what was found. A file that cannot be read fails its own partition only.
async fn read_slices(found: Vec<Result<FetchedSlice, PartitionError>>) -> Reply {
    let total = found.iter().flatten().map(|fetched| fetched.slice.size).sum();
    let (mut payload, mut filled) = (vec![0; total], 0);
    let mut results = Vec::with_capacity(found.len());
    for fetched in found {
        let result = match fetched {
            Ok(fetched) => read_slice(fetched, &mut payload[filled..]).await,
            Err(error) => Err(error),
        };
        filled += result.as_ref().map_or(0, |fetched| fetched.size as usize);
        results.push(result);
    }
    payload.truncate(filled);
    Reply { payload: payload.into(), ..Reply::new(&FetchReply { results }) }
}

/// Reads one partition's batches into the front of `out`.
async fn read_slice(fetched: FetchedSlice, out: &mut [u8]) -> Result<Fetched, PartitionError> {
    let size = fetched.slice.size;
    cold_read::read_slice(&fetched.slice, &mut out[..size])
        .await
        .map_err(|error| PartitionError::new(ErrorCode::KafkaStorageError, error.to_string()))?;
    Ok(Fetched {
        high_watermark: fetched.high_watermark,
        log_start_offset: fetched.log_start_offset,
        size: u32::try_from(size).expect("below fetch_size_max"),
        aborted: fetched.aborted.iter().map(|it| (it.producer_id, it.first_offset)).collect(),
        diverging: fetched.diverging,
    })
}
