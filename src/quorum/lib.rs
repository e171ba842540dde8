//! The metadata quorum: a replicated log of [`MetadataBatch`](crate::metadata::MetadataBatch)es and who may write it.
//!
//! Every node opens it, voters and learners alike, and serves metadata from the image that it applied itself. The
//! active controller (the Raft leader) runs one single-writer loop that decides all waiting requests against the
//! applied image and proposes one batch (design D3).
//!
//! ```text
//! submit -> (peers port) -> controller loop -> decide -> propose -> log store -> replay -> images() -> broker
//! ```
//!
//! Invariant: this is the only crate that names openraft or sled; only tests use its items that have their types.
//! Votes, log entries and snapshots are on disk before anybody is told of them.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

mod admission;
mod barrier;
pub mod check;
pub mod clone;
mod config;
mod contacts;
mod bridge_8;
mod controller_loop;
mod engine;
mod evidence;
mod formats;
#[cfg(test)]
mod golden_test;
mod holder;
mod lease;
mod losses;
mod membership;
pub mod migration;
mod network;
mod offload;
mod operations;
pub mod peek;
mod peer_directory;
mod permissions;
mod planning;
mod propose;
mod purges;
pub mod raft;
mod recent_writes;
pub mod recover;
pub mod repair;
mod report;
mod reserve;
mod route;
#[cfg_attr(feature = "simulation", path = "simulated/runtime.rs")]
mod runtime;
mod set_aside;
mod slow_disk;
mod store;
pub mod transport;
mod wire;
pub mod work;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kontiki_control::{controller, metadata};
use kontiki_net as net;
use kontiki_protocol::{codec, protocol, types};
use kontiki_storage::storage;
use openraft::async_runtime::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::watch;

use self::admission::gate::Gate;
use self::contacts::Contacts;
use self::controller_loop::Event;
use self::engine::{Engine, ImageSender, Stores, Wiring, spawn_until};
use self::membership::members::Silent;
use self::network::Moved;
use self::transport::Transport;
use crate::controller::bridge_8::{read_call, write_reply};
use crate::controller::{ControllerCall, ControllerReply, Refusal, reasons};
use crate::metadata::{MetadataBatch, MetadataImage};
use crate::net::{BoxFuture, Identity, Reply};
use crate::protocol::native::{
    FormRequest, Frame, JoinRequest, Kind, NodeHello, QuorumStatus, WireError,
};
use crate::types::log::{debug, info};
use crate::types::tasks::{self, JoinHandle, boxed, timeout};
use crate::types::{HostPort, MetadataIndex, NodeId, RaftNodeId};

pub use config::{QuorumConfig, Timing};
pub use membership::discovery::Plan;
pub use membership::roll_call::{Absence, RollCall};
pub use peer_directory::PeerDirectory;
pub use recent_writes::RecentWrites;
pub use report::QuorumReport;
#[cfg(feature = "simulation")]
pub use store::database;
#[cfg(not(feature = "simulation"))]
pub use store::database::panics::{allow_restart, allow_restart_with_copy};
pub use store::directory;
pub use store::directory::MetaDirectory;
pub use store::log_store;
pub use store::snapshot_store;
pub use store::state_machine;

/// Why the quorum did not do what it was asked.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The directory cannot be used; the sentence says what to do.
    #[error(transparent)]
    Directory(#[from] store::directory::Error),
    /// The request may have been applied: its outcome is unknown (replication.md 1.1 R4).
    #[error("no answer from the active controller within {0:?}; the request may have been applied")]
    Unknown(Duration),
    /// The request was certainly not applied.
    #[error("no active controller within {0:?}; the request was not applied")]
    NoController(Duration),
    /// Forming or joining a cluster needs an operator; the sentence says what to do.
    #[error("{0}")]
    Formation(String),
    #[error("this node's quorum has shut down")]
    ShutDown,
}

/// This node's part in the quorum. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Quorum {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    me: RaftNodeId,
    peer: HostPort,
    identity: Arc<Identity>,
    transport: Transport,
    gate: Arc<Gate>,
    contacts: Arc<Contacts>,
    recent_writes: Arc<OnceLock<Arc<RecentWrites>>>,
    images: watch::Receiver<Arc<MetadataImage>>,
    /// The initial nodes, once this node was told of them.
    seeds: Mutex<BTreeMap<NodeId, HostPort>>,
    /// Unset on a node that is configured with nothing but a list of voters.
    plan: OnceLock<Plan>,
    silent: Mutex<Silent>,
    introductions: Mutex<BTreeMap<RaftNodeId, report::Introduction>>,
    moved: Moved,
    losses: Arc<losses::Reports>,
    stopping: watch::Sender<bool>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
    first: Engine,
    /// Takes over when the metadata of the first engine has diverged.
    replacement: OnceLock<Engine>,
    /// Last, so that the lock is the last thing that goes.
    config: QuorumConfig,
}

impl Deref for Inner {
    type Target = Engine;

    /// The engine in use.
    fn deref(&self) -> &Engine {
        self.replacement.get().unwrap_or(&self.first)
    }
}

/// How long a shutdown waits for another node to take over.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);

impl Quorum {
    /// Opens the log store and the last snapshot, and starts to take part. Frames are served from now on.
    ///
    /// Boxed, so that it is compiled once, with the optimisation of this crate.
    pub fn open(
        config: QuorumConfig,
        identity: Arc<Identity>,
        transport: Transport,
    ) -> BoxFuture<'static, Result<Self, Error>> {
        Box::pin(async move {
            if let Transport::Sockets(peers) = &transport {
                tasks::spawn(boxed(reserve::keep(config.directory.path().to_owned())));
                peers.scale_timeouts(config.timing.election_min);
            }
            let stores = Stores::open(config.directory.path()).await?;
            let cluster_id = config.directory.cluster_id();
            if let Some(cluster_id) = cluster_id {
                identity.set_cluster_id(cluster_id);
            }
            let gate = Arc::new(Gate::new(cluster_id.is_none() && stores.is_unused()));
            let contacts = Arc::new(Contacts::new(&config));
            let (moved, images) = (Moved::default(), ImageSender::default());
            let recent_writes = Arc::default();
            let wiring = Wiring {
                config: &config,
                identity: &identity,
                transport: &transport,
                moved: &moved,
                gate: &gate,
                contacts: &contacts,
                recent_writes: &recent_writes,
                images: &images,
            };
            let first = Engine::start(wiring, stores).await?;
            let inner = Arc::new(Inner {
                me: identity.directory_id.raft_node_id(),
                peer: config.peer.clone(),
                identity,
                transport,
                gate: gate.clone(),
                contacts,
                recent_writes,
                images: images.subscribe(),
                seeds: Mutex::default(),
                plan: OnceLock::new(),
                silent: Mutex::default(),
                introductions: Mutex::default(),
                moved,
                losses: Arc::default(),
                stopping: watch::Sender::new(false),
                tasks: Mutex::default(),
                first,
                replacement: OnceLock::new(),
                config,
            });
            let admitting = admission::run(Arc::downgrade(&inner), gate, images);
            inner.tasks.lock().push(spawn_until(&inner.stopping, admitting));
            let reporting = work::run(Arc::downgrade(&inner), inner.config.broker_session);
            inner.tasks.lock().push(spawn_until(&inner.stopping, reporting));
            let migrating = migration::run(Arc::downgrade(&inner));
            inner.tasks.lock().push(spawn_until(&inner.stopping, migrating));
            let losing = losses::run(Arc::downgrade(&inner));
            inner.tasks.lock().push(spawn_until(&inner.stopping, losing));
            Ok(Self { inner })
        })
    }

    /// Returns once this node is a member of a cluster: of the one that it forms with `seeds`, or of the one that they
    /// belong to already. Idempotent, and safe to call again after a crash at any point.
    pub async fn form_or_join(&self, seeds: &[(NodeId, HostPort)]) -> Result<(), Error> {
        self.inner.form_or_join(seeds).await
    }

    /// The applied image.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.inner.images.borrow().clone()
    }

    /// The batch at this index of the local log; `None` if the entry is purged or holds none.
    pub fn batch_at(
        &self,
        index: MetadataIndex,
    ) -> std::io::Result<Option<Arc<MetadataBatch>>> {
        self.inner.store.batch_at(index)
    }

    /// Changes when an image is applied; images may be skipped.
    pub fn images(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.inner.images.clone()
    }

    /// Has the active controller decide, wherever it is. Tries again until the deadline while the request was certainly
    /// not applied; an outcome that is not known is [`Error::Unknown`] and left to the caller.
    pub async fn submit(
        &self,
        call: ControllerCall,
        deadline: Duration,
    ) -> Result<Result<ControllerReply, Refusal>, Error> {
        self.inner.submit(call, deadline).await
    }

    /// Serves the kinds `Raft*`, `Form`, `Join`, `Controller`, `Work` and `Inquiry` of the peers port.
    pub async fn on_frame(
        &self,
        from: Option<NodeHello>,
        frame: Frame,
    ) -> Result<Reply, WireError> {
        self.serve_frame(from, frame).await
    }

    /// Boxed, so that it is compiled once, with the optimisation of this crate.
    fn serve_frame(
        &self,
        from: Option<NodeHello>,
        frame: Frame,
    ) -> BoxFuture<'_, Result<Reply, WireError>> {
        Box::pin(async move {
            let inner = &self.inner;
            let malformed = |error: crate::codec::Error| WireError::Malformed(error.to_string());
            if *inner.stopping.borrow() {
                return Err(WireError::NotReady("it is shutting down".to_owned()));
            }
            inner.gate.on_reached();
            if let Some(from) = &from {
                inner.contacts.work.on_call(from.node_id);
            }
            if frame.kind != Kind::Form {
                inner.gate.admit_frame().await?;
            }
            if !matches!(frame.kind, Kind::Form | Kind::Join) {
                inner.check_sender(from.as_ref()).await?;
            }
            match frame.kind {
                Kind::Form if membership::introduction::is_introduction(&frame) => {
                    inner.on_introduction(from, &frame)
                }
                Kind::Form if !frame.payload.is_empty() => inner.on_survey(from, &frame).await,
                Kind::Form if inner.is_broker_only() && inner.identity.cluster_id().is_none() => {
                    Err(WireError::Failed(format!(
                        "node {} has process.roles=broker; remove it from controller.quorum.voters",
                        inner.identity.node_id
                    )))
                }
                Kind::Form => {
                    let request: FormRequest = frame.body().map_err(malformed)?;
                    Ok(Reply::new(&inner.on_form(&request)?))
                }
                // Only who has written down its cluster takes part in it.
                _ if inner.config.directory.cluster_id().is_none() => {
                    Err(WireError::NotReady("it has not joined a cluster yet".to_owned()))
                }
                Kind::Join => {
                    let request: JoinRequest = frame.body().map_err(malformed)?;
                    Ok(Reply::new(&inner.on_join(from.as_ref(), request).await?))
                }
                Kind::Controller if !frame.payload.is_empty() => inner.on_carrier(from, &frame).await,
                Kind::Controller | Kind::Authorized => {
                    let (mut call, form) = read_call(frame.body().map_err(malformed)?);
                    if frame.kind == Kind::Authorized {
                        let read = codec::decode("authorization", &frame.payload, frame.payload.len() as u64);
                        call.authorization = Some(read.map_err(malformed)?);
                    }
                    let mut reply = write_reply(inner.on_call(call).await?, form);
                    let payload = reasons::detach(&mut reply, inner.images.borrow().form()).into();
                    Ok(Reply { payload, ..Reply::new(&reply) })
                }
                Kind::Work => inner.on_work_call(from, &frame.body().map_err(malformed)?),
                Kind::Inquiry => Ok(Reply::new(&inner.on_inquiry(frame.body().map_err(malformed)?).await?)),
                _ => inner.service.on_frame(frame).await,
            }
        })
    }

    /// Whether this node has set diverged metadata aside since [`Quorum::forget_rewind`], also in an earlier process.
    pub fn is_rewound(&self) -> bool {
        store::marker::Marker::Rewound.is_set(self.inner.config.directory.path())
    }

    /// Call it once the log directories record what follows from the rewind.
    pub fn forget_rewind(&self) -> std::io::Result<()> {
        store::marker::Marker::Rewound.clear(self.inner.config.directory.path())
    }

    /// While this node is the active controller, these partitions fail over first. Later calls have no effect.
    pub fn prioritize(&self, recent_writes: Arc<RecentWrites>) {
        let _ = self.inner.recent_writes.set(recent_writes);
    }

    /// Why this node is held back from the quorum, if it is.
    pub fn obstacle(&self) -> Option<String> {
        self.inner.gate.state().first_obstacle().map(|it| it.to_string())
    }

    /// Why this starting node finds that no controller can be elected, such as wiped voters.
    pub fn election_obstacle(&self) -> Option<String> {
        match self.inner.gate.state().obstacle {
            Some(admission::gate::Obstacle::NoController(reason)) if self.status().leader_id.is_none() => Some(reason),
            _ => None,
        }
    }

    /// A control connection of that node opened.
    pub fn on_peer_connected(&self, node: NodeHello) {
        self.inner.contacts.on_connected(&node);
    }

    /// A control connection of that node ended. Evidence, not a verdict: it starts a probe.
    pub fn on_peer_lost(&self, node: NodeHello) {
        if !self.inner.contacts.on_disconnected(&node) {
            return;
        }
        // A queue that is full has worse news than this.
        let _ = self.inner.events.try_send(Event::PeerLost(node));
    }

    /// The quorum as this node sees it.
    pub fn status(&self) -> QuorumStatus {
        self.inner.status()
    }

    /// Hands over the leadership if this node has it, then stops. The store is flushed when this returns.
    pub async fn shut_down(&self) {
        self.hand_over().await;
        self.halt().await;
    }

    /// As [`Quorum::shut_down`], but the others have to notice.
    pub async fn halt(&self) {
        let inner = &self.inner;
        inner.stopping.send_replace(true);
        let tasks = std::mem::take(&mut *inner.tasks.lock());
        for task in tasks {
            let _ = task.await;
        }
        inner.stop_engine().await;
    }

    async fn hand_over(&self) {
        let inner = &self.inner;
        let target = {
            let metrics = inner.raft.metrics();
            let metrics = metrics.borrow_watched();
            if metrics.current_leader != Some(inner.me) {
                return;
            }
            let voters: Vec<_> = metrics.membership_config.voter_ids().collect();
            let replication = metrics.replication.iter().flatten();
            let others = replication.filter(|(id, _)| **id != inner.me && voters.contains(id));
            others.max_by_key(|(_, matched)| matched.map(|id| id.index)).map(|(id, _)| *id)
        };
        let Some(target) = target else { return };
        info!("handing over the active controller");
        if inner.raft.trigger().transfer_leader(target).await.is_err() {
            return;
        }
        let mut server = inner.raft.server_metrics();
        let handed_over = async {
            while server.borrow_watched().current_leader == Some(inner.me) {
                if server.changed().await.is_err() {
                    return;
                }
            }
        };
        if timeout(TRANSFER_TIMEOUT, handed_over).await.is_err() {
            debug!("controller handover timed out");
        }
    }
}
