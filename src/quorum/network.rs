//! Raft's messages between nodes: openraft's network traits on one side, the frames of the peers port on the other.
//!
//! Every message names the disk it is for. A node that was started on another directory at the same address does not
//! take messages that were meant for the old one.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use openraft::OptionalSend;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::metrics::RaftServerMetrics;
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::Snapshot;
use openraft::type_config::alias::{SnapshotOf, WatchReceiverOf};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::admission::gate::{AppendProof, Gate};
use super::contacts::Contacts;
use super::lease::Lease;
use super::offload::{INLINE_SIZE_MAX, offload_if};
use super::raft::{Member, Raft, SnapshotMeta, TypeConfig, Vote};
use super::slow_disk::VOTE_TIMEOUT;
use super::store::log_store::LogStore;
use super::transport::Transport;
use super::wire::{self, Freeze, Frozen};
use crate::metadata::MetadataImage;
use crate::net::{self, ProbeOutcome, Reply};
use crate::protocol::native::{Frame, Kind, WireError};
use crate::types::probes::mutated;
use crate::types::{HostPort, RaftNodeId, tasks, time};

/// A message with entries waits for the disk of the other side, so it gets more time than a heartbeat.
const APPEND_TIMEOUT: Duration = Duration::from_secs(1);

/// A reply to a heartbeat counts while so many more would be sent; no lease is shorter.
const REPLY_PATIENCE: u32 = 4;

/// Bounds of the wait for the reply to a chunk of a snapshot. The last reply comes when the snapshot is saved and
/// installed. The receiver gets no log entries meanwhile, so a lost message holds it up for the whole wait.
const SNAPSHOT_TIMEOUT_MIN: Duration = Duration::from_secs(2);
const SNAPSHOT_TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// The wait is a second longer for so many bytes of a snapshot, because a large one is costly to send again.
const SNAPSHOT_BYTES_PER_SECOND: u64 = 64 << 10;

/// Three round trips, to a node that may be far away and busy.
const PRESENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Bytes of a snapshot in one frame, well below the frame limit.
const SNAPSHOT_CHUNK_SIZE: usize = 1 << 20;

/// Largest snapshot that is received: that of [`MetadataImage::from_snapshot`].
const SNAPSHOT_SIZE_MAX: u64 = 1 << 30;

#[derive(Serialize, Deserialize)]
pub(super) struct Addressed<T> {
    to: RaftNodeId,
    message: T,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Ballot {
    pre_vote: bool,
    request: wire::VoteRequest,
}

/// The bytes are the payload. Answered by `Option<SnapshotResponse>`, which is there for the last chunk.
#[derive(Serialize, Deserialize)]
pub(super) struct SnapshotChunk {
    #[serde(with = "wire")]
    pub(super) vote: Vote,
    #[serde(with = "wire")]
    pub(super) meta: SnapshotMeta,
    pub(super) offset: u64,
    pub(super) size: u64,
}

/// Who is a member, and where.
pub(super) type Members = WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>;

/// Members that say that they are not where the membership has them. A leader writes that down, but before there is one,
/// their votes have to be asked for.
pub(super) type Moved = Arc<Mutex<BTreeMap<RaftNodeId, HostPort>>>;

/// Makes the connections of openraft.
#[derive(Clone)]
pub(super) struct NetworkFactory {
    pub(super) store: LogStore,
    pub(super) transport: Transport,
    pub(super) moved: Moved,
    pub(super) gate: Arc<Gate>,
    pub(super) contacts: Arc<Contacts>,
    pub(super) lease: Arc<Lease>,
    /// There once Raft is.
    pub(super) members: Arc<OnceLock<Members>>,
}

/// To one disk, wherever it is: openraft keeps this for as long as a leader leads, and a member may move meanwhile.
pub(super) struct Network {
    factory: NetworkFactory,
    to: RaftNodeId,
    first_address: HostPort,
    /// How long the last call with a chunk of a snapshot took. A retry waits at least twice as long, and so
    /// adapts to a slow link or disk.
    last_chunk_took: Duration,
    /// The member has failed to decode a message, so it may run the previous release.
    needs_carriers: AtomicBool,
}

impl RaftNetworkFactory<TypeConfig> for NetworkFactory {
    type Network = Network;

    async fn new_client(&mut self, target: RaftNodeId, node: &Member) -> Network {
        Network {
            factory: self.clone(),
            to: target,
            first_address: node.peer.clone(),
            last_chunk_took: Duration::ZERO,
            needs_carriers: AtomicBool::new(false),
        }
    }
}

impl Network {
    fn check_candidacy(
        &self,
        request: &VoteRequest<TypeConfig>,
    ) -> Result<(), Unreachable<TypeConfig>> {
        if self.factory.gate.may_stand(request.last_log_id) {
            return Ok(());
        }
        Err(Unreachable::from_string("this node may not stand for election yet"))
    }

    fn address(&self) -> HostPort {
        if let Some(address) = self.factory.moved.lock().get(&self.to) {
            return address.clone();
        }
        let members = self.factory.members.get().map(|members| members.borrow_watched());
        let member = members.as_ref().and_then(|it| it.membership_config.get_node(&self.to));
        member.map_or(&self.first_address, |member| &member.peer).clone()
    }

    async fn call<Q: Serialize, R: DeserializeOwned>(
        &self,
        kind: Kind,
        message: Q,
        payload: Bytes,
        within: Duration,
    ) -> Result<R, RPCError<TypeConfig>> {
        if !self.factory.gate.older().allows_raft() {
            return Err(Unreachable::from_string("a node may run an incompatible release").into());
        }
        let body = Addressed { to: self.to, message };
        let address = self.address();
        let called = self.factory.transport.call(&address, kind, &body, payload, within);
        let answer = called.await;
        if matches!(answer, Err(net::Error::Remote(WireError::Malformed(_)))) {
            self.needs_carriers.store(true, Ordering::Relaxed);
        }
        answer.map_err(|error| match error {
            // openraft backs off from nodes that are not there, and tries others again at once.
            net::Error::Lost(_) | net::Error::Timeout(_) => {
                RPCError::Network(NetworkError::new(&error))
            }
            _ => {
                let mut moved = self.factory.moved.lock();
                if moved.get(&self.to) == Some(&address) {
                    moved.remove(&self.to);
                }
                RPCError::Unreachable(Unreachable::new(&error))
            }
        })
    }
}

impl RaftNetworkV2<TypeConfig> for Network {
    type SnapshotData = Arc<MetadataImage>;

    async fn append_entries(
        &mut self,
        mut request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        if *self.needs_carriers.get_mut() {
            request.entries.iter_mut().for_each(super::bridge_8::write_entry);
        }
        let within = match request.entries.is_empty() {
            true => REPLY_PATIENCE * option.hard_ttl(),
            false => APPEND_TIMEOUT,
        };
        let proof = AppendProof::of(&request);
        let previous = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);
        let answer: Result<wire::AppendResponse, _> =
            self.call(Kind::RaftAppend, Frozen(request), Bytes::new(), within).await;
        if matches!(answer, Ok(wire::AppendResponse::Success)) {
            self.factory.gate.on_stored(self.to, proof);
        }
        if mutated!(CommitOnMinority) && answer.is_err() {
            return Ok(Ok(last));
        }
        answer?.thaw(previous, last).map_err(|reason| NetworkError::from_string(reason).into())
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.check_candidacy(&request)?;
        let ballot = Ballot { pre_vote: false, request: (&request).into() };
        let within = option.hard_ttl().max(VOTE_TIMEOUT);
        let Frozen(reply) = self.call(Kind::RaftVote, ballot, Bytes::new(), within).await?;
        Ok(reply)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.check_candidacy(&request)?;
        // Longer than the election time-out if nodes of this cluster have recently stalled and recovered.
        let patience = self.factory.contacts.work.patience();
        if self.factory.lease.was_renewed_within(patience, time::now()) {
            return Err(Unreachable::from_string("the leader may only have stalled").into());
        }
        let ballot = Ballot { pre_vote: true, request: (&request).into() };
        let Frozen(reply) =
            self.call(Kind::RaftVote, ballot, Bytes::new(), option.hard_ttl()).await?;
        Ok(self.factory.store.election_backoff().filter(reply))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, Arc<MetadataImage>>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        // openraft tries again and again, and an image is dear to encode for nobody.
        let present = self.factory.transport.probe(&self.address(), PRESENCE_TIMEOUT).await;
        if !matches!(present, ProbeOutcome::Alive(_)) {
            return Err(Unreachable::from_string("the peer does not respond").into());
        }
        let image = snapshot.snapshot.clone();
        let encoded = tasks::spawn_blocking(move || image.to_snapshot()).await;
        let bytes = Bytes::from(encoded.map_err(|error| NetworkError::new(&error))?);
        let size = bytes.len() as u64;
        let expected = SNAPSHOT_TIMEOUT_MIN + Duration::from_secs(size / SNAPSHOT_BYTES_PER_SECOND);
        let within = expected.max(2 * self.last_chunk_took).min(SNAPSHOT_TIMEOUT_MAX);
        let send = async {
            let mut rest = bytes;
            loop {
                let offset = size - rest.len() as u64;
                let chunk = rest.split_to(rest.len().min(SNAPSHOT_CHUNK_SIZE));
                let meta = snapshot.meta.clone();
                let message = SnapshotChunk { vote, meta, offset, size };
                let sent = time::now();
                let reply: Result<Frozen<Option<SnapshotResponse<TypeConfig>>>, _> =
                    self.call(Kind::RaftSnapshot, message, chunk, within).await;
                self.last_chunk_took = time::now() - sent;
                match reply?.0 {
                    Some(response) => return Ok(response),
                    None if rest.is_empty() => {
                        return Err(NetworkError::from_string(
                            "no response to the last snapshot chunk",
                        )
                        .into());
                    }
                    None => {}
                }
            }
        };
        tokio::select! {
            biased; // A replication that is over sends nothing more.
            closed = cancel => Err(closed.into()),
            sent = send => sent,
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let (kind, within) = (Kind::RaftTransferLeader, option.hard_ttl());
        let Frozen(reply) = self.call(kind, Frozen(request), Bytes::new(), within).await?;
        Ok(reply)
    }
}

/// The receiving side.
#[derive(Debug)]
pub(super) struct RaftService {
    me: RaftNodeId,
    raft: Raft,
    /// One snapshot at a time; another one, or a gap, starts over.
    incoming: Mutex<Option<Incoming>>,
    lease: Arc<Lease>,
    gate: Arc<Gate>,
    store: LogStore,
}

#[derive(Debug)]
struct Incoming {
    vote: Vote,
    meta: SnapshotMeta,
    bytes: Vec<u8>,
}

impl RaftService {
    pub(super) fn new(
        me: RaftNodeId,
        raft: Raft,
        store: LogStore,
        gate: Arc<Gate>,
        lease: Arc<Lease>,
    ) -> Self {
        Self { me, raft, incoming: Mutex::new(None), lease, gate, store }
    }

    /// Serves the `Raft*` kinds.
    pub(super) async fn on_frame(&self, frame: Frame) -> Result<Reply, WireError> {
        let failed = |error: &dyn std::error::Error| WireError::Failed(error.to_string());
        match frame.kind {
            Kind::RaftAppend => {
                let me = self.me;
                let decoding = offload_if(frame.body.len() > INLINE_SIZE_MAX, move || {
                    message_for::<Frozen<AppendEntriesRequest<TypeConfig>>>(me, &frame)
                });
                let Frozen(request) = decoding.await.map_err(|error| failed(&error))??;
                let log_ids = request.entries.iter().map(|entry| entry.log_id);
                let log_ids = log_ids.chain(request.prev_log_id).chain(request.leader_commit);
                self.gate.admit_log_ids(&self.raft, request.vote, log_ids)?;
                self.gate.on_announced(request.leader_commit);
                let proof = AppendProof::of(&request);
                let received = time::now();
                let result = self.raft.append_entries(request).await;
                let result = result.map_err(|error| failed(&error))?;
                if result.is_ok() {
                    self.gate.on_appended(proof);
                    self.lease.renew(received);
                }
                Ok(Reply::new(&wire::AppendResponse::from(&result)))
            }
            Kind::RaftVote => {
                let ballot = self.message::<Ballot>(&frame)?;
                let own_vote = self.raft.server_metrics().borrow_watched().vote;
                let request = ballot.request.thaw(own_vote).map_err(WireError::Malformed)?;
                self.gate.admit_ballot(request.last_log_id)?;
                let response = match ballot.pre_vote {
                    true => (self.raft.pre_vote(request).await).map(|mut reply| {
                        reply.vote_granted &= !self.lease.holds(time::now());
                        self.store.election_backoff().filter(reply)
                    }),
                    false => self.raft.vote(request).await,
                };
                Ok(Reply::new(&response.map_err(|error| failed(&error))?.freeze()))
            }
            Kind::RaftTransferLeader => {
                let Frozen(request) =
                    self.message::<Frozen<TransferLeaderRequest<TypeConfig>>>(&frame)?;
                let response = self.raft.handle_transfer_leader(request).await;
                Ok(Reply::new(&response.map_err(|error| failed(&error))?.freeze()))
            }
            Kind::RaftSnapshot => {
                let chunk = self.message::<SnapshotChunk>(&frame)?;
                let Some((vote, meta, bytes)) = self.take_chunk(chunk, &frame.payload)? else {
                    return Ok(Reply::new(&None::<SnapshotResponse<TypeConfig>>.freeze()));
                };
                self.gate.admit_log_ids(&self.raft, vote, meta.last_log_id.into_iter())?;
                // Checked as a whole before openraft hears of it: it would have to stop the node.
                let decoding = offload_if(bytes.len() > INLINE_SIZE_MAX, move || {
                    MetadataImage::from_snapshot(&bytes)
                });
                let decoded = decoding.await.map_err(|error| failed(&error))?;
                let image = decoded.map_err(|error| failed(&error))?;
                let snapshot = Snapshot { meta, snapshot: Arc::new(image) };
                let response = self.raft.install_full_snapshot(vote, snapshot).await;
                Ok(Reply::new(&Some(response.map_err(|error| failed(&error))?.freeze())))
            }
            _ => Err(WireError::Unexpected),
        }
    }

    fn message<T: DeserializeOwned>(&self, frame: &Frame) -> Result<T, WireError> {
        message_for(self.me, frame)
    }

    /// The snapshot, once it is whole.
    fn take_chunk(
        &self,
        chunk: SnapshotChunk,
        payload: &[u8],
    ) -> Result<Option<(Vote, SnapshotMeta, Vec<u8>)>, WireError> {
        let SnapshotChunk { vote, meta, offset, size } = chunk;
        let mut incoming = self.incoming.lock();
        if offset == 0 {
            *incoming = Some(Incoming { vote, meta: meta.clone(), bytes: Vec::new() });
        }
        let fits = |i: &Incoming| {
            let end = offset.saturating_add(payload.len() as u64);
            i.vote == vote
                && i.meta == meta
                && i.bytes.len() as u64 == offset
                && end <= size
                && size <= SNAPSHOT_SIZE_MAX
                && (!payload.is_empty() || end == size)
        };
        let Some(mut partial) = incoming.take().filter(fits) else {
            return Err(WireError::Failed("snapshot chunk out of order".to_owned()));
        };
        partial.bytes.extend_from_slice(payload);
        if partial.bytes.len() as u64 == size {
            return Ok(Some((partial.vote, partial.meta, partial.bytes)));
        }
        *incoming = Some(partial);
        Ok(None)
    }
}

fn message_for<T: DeserializeOwned>(me: RaftNodeId, frame: &Frame) -> Result<T, WireError> {
    let Addressed { to, message } =
        frame.body().map_err(|error| WireError::Malformed(error.to_string()))?;
    if to != me {
        let reason = format!("the request is for Raft member {to:016x}, but this is {me:016x}");
        return Err(WireError::Failed(reason));
    }
    Ok(message)
}
