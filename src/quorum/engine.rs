//! The Raft engine: the Raft instance, its stores, and the tasks that live as long as it does. A node whose metadata
//! diverged starts a second engine.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use openraft::async_runtime::WatchReceiver;
use openraft::storage::RaftLogStorage;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use super::admission::gate::Gate;
use super::check::check_parts_match;
use super::contacts::Contacts;
use super::controller_loop::{ControllerLoop, Event, QUEUE_MAX, Tools};
use super::lease::Lease;
use super::membership::member_names;
use super::network::{Moved, NetworkFactory, RaftService};
use super::raft::{Raft, Vote};
use super::recent_writes::RecentWrites;
use super::store::directory::{self, LOG_DIRECTORY, SNAPSHOT_DIRECTORY};
use super::store::log_size::snapshot_by_size;
use super::store::log_store::LogStore;
use super::store::marker::Marker;
use super::store::snapshot_store::SnapshotStore;
use super::store::state_machine::{Fault, StateMachine};
use super::transport::Transport;
use super::{Error, Inner, MetaDirectory, QuorumConfig, losses, set_aside};
use crate::controller::LivenessConfig;
use crate::metadata::MetadataImage;
use crate::net::Identity;
use crate::types::log::{debug, error, warn};
use crate::types::tasks::{self, JoinHandle, boxed};

pub(super) type ImageSender = watch::Sender<Arc<MetadataImage>>;

#[derive(Debug)]
pub(super) struct Engine {
    pub(super) raft: Raft,
    pub(super) service: RaftService,
    pub(super) events: mpsc::Sender<Event>,
    pub(super) store: LogStore,
    snapshots: SnapshotStore,
    stop: watch::Sender<bool>,
    running: Mutex<Vec<JoinHandle<()>>>,
}

/// The node's long-lived parts (configuration, identity, transport) that are needed to start a Raft instance and its
/// tasks. They are reused if Raft is restarted.
pub(super) struct Wiring<'a> {
    pub(super) config: &'a QuorumConfig,
    pub(super) identity: &'a Arc<Identity>,
    pub(super) transport: &'a Transport,
    pub(super) moved: &'a Moved,
    pub(super) gate: &'a Arc<Gate>,
    pub(super) contacts: &'a Arc<Contacts>,
    pub(super) recent_writes: &'a Arc<OnceLock<Arc<RecentWrites>>>,
    pub(super) images: &'a ImageSender,
}

pub(super) struct Stores {
    log: LogStore,
    snapshots: SnapshotStore,
}

impl Stores {
    /// Opens the Raft log and snapshot stores. Finishes the replacement of diverged metadata if an
    /// earlier process began it.
    pub(super) async fn open(path: &Path) -> Result<Self, Error> {
        if !Marker::Diverged.is_set(path) {
            let stores = Self::open_files(path).await?;
            check_parts_match(path, &stores.log, &stores.snapshots)?;
            return Ok(stores);
        }
        let log_path = path.join(LOG_DIRECTORY);
        let vote = blocking(move || Ok(LogStore::open(&log_path)?.vote())).await?;
        Self::start_empty(path, vote).await
    }

    async fn open_files(path: &Path) -> Result<Self, Error> {
        let (log_path, snapshot_path) = (path.join(LOG_DIRECTORY), path.join(SNAPSHOT_DIRECTORY));
        blocking(move || {
            Ok(Self {
                log: LogStore::open(&log_path)?,
                snapshots: SnapshotStore::open(&snapshot_path)?,
            })
        })
        .await
    }

    /// Moves the Raft log and snapshot into a `set-aside-N` directory, and opens empty stores. Only the Raft vote is
    /// carried over.
    async fn start_empty(path: &Path, vote: Option<Vote>) -> Result<Self, Error> {
        let io_error = |source| directory::Error::Io { path: path.to_owned(), source };
        losses::note_rewind(path).map_err(io_error)?;
        let parts = [SNAPSHOT_DIRECTORY, LOG_DIRECTORY];
        let aside = set_aside::move_aside(path, &parts).map_err(io_error)?;
        #[cfg(feature = "simulation")]
        super::store::database::forget(&path.join(LOG_DIRECTORY));
        let mut stores = Self::open_files(path).await?;
        if let Some(Vote { leader_id, .. }) = vote {
            let vote = Vote::new(leader_id.term, leader_id.voted_for);
            stores.log.save_vote(&vote).await.map_err(io_error)?;
        }
        Marker::Diverged.clear(path).map_err(io_error)?;
        warn!(kept_in = %aside.display(), "diverged metadata set aside; rejoining the quorum");
        Ok(stores)
    }

    pub(super) fn is_unused(&self) -> bool {
        self.log.vote().is_none()
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, directory::Error> + Send + 'static,
) -> Result<T, Error> {
    Ok(tasks::spawn_blocking(work).await.map_err(|_| Error::ShutDown)??)
}

impl Engine {
    pub(super) async fn start(wiring: Wiring<'_>, stores: Stores) -> Result<Self, Error> {
        let Wiring { config, identity, transport, gate, .. } = wiring;
        let (store, snapshots) = (stores.log.clone(), stores.snapshots.clone());
        let lease = Arc::new(Lease::new(config.timing.election_max));
        let raft = start_raft(&wiring, stores, lease.clone()).await?;
        let images = wiring.images.subscribe();
        let (events, received) = mpsc::channel(QUEUE_MAX);
        let controller = ControllerLoop::new(Tools {
            raft: raft.clone(),
            lease: lease.clone(),
            images: images.clone(),
            transport: transport.clone(),
            identity: identity.clone(),
            contacts: wiring.contacts.clone(),
            recent_writes: wiring.recent_writes.clone(),
            events: events.downgrade(),
            liveness: LivenessConfig {
                session: config.broker_session,
                ..LivenessConfig::default()
            },
            timing: config.timing,
            format_floor: *config.format_levels.start(),
            partition_count: config.partition_count,
            replication_factor: config.replication_factor,
            balance: config.balance,
        });
        if let Transport::Sockets(peers) = transport {
            tasks::spawn(boxed(member_names::keep_resolved(raft.server_metrics(), peers.clone())));
        }
        let stop = watch::Sender::new(false);
        let fault = config.fault.clone();
        let running = Mutex::new(vec![
            tasks::spawn(boxed(guard(raft.clone(), controller, received, stop.subscribe(), fault))),
            spawn_until(&stop, snapshot_by_size(raft.clone(), store.clone(), images)),
        ]);
        let me = identity.directory_id.raft_node_id();
        let service = RaftService::new(me, raft.clone(), store.clone(), gate.clone(), lease);
        Ok(Self { raft, service, events, store, snapshots, stop, running })
    }

    /// Stops Raft and its tasks. The metadata log is flushed when this returns.
    pub(super) async fn stop_engine(&self) {
        self.stop.send_replace(true);
        self.store.stop_waiting();
        self.snapshots.stop_waiting();
        if let Err(error) = self.raft.shutdown().await {
            debug!(%error, "Raft had already stopped");
        }
        let running = std::mem::take(&mut *self.running.lock());
        for task in running {
            let _ = task.await;
        }
        if let Err(error) = self.store.synced().await {
            error!(%error, "the last sync of the metadata log failed");
        }
    }
}

async fn start_raft(
    wiring: &Wiring<'_>,
    stores: Stores,
    lease: Arc<Lease>,
) -> Result<Raft, directory::Error> {
    let Wiring { config, identity, transport, moved, gate, images, .. } = *wiring;
    let members = Arc::new(OnceLock::new());
    // Stored entries that cannot be replayed are damage, which can be repaired. A fault would recur at every start.
    let (started, fault) = (members.clone(), config.fault.clone());
    let fault = Fault::new(move |reason| {
        if started.get().is_some() {
            fault.stop(reason);
        }
    });
    let state_machine = StateMachine::new(stores.snapshots, fault).publishing_to(images.clone());
    let factory = NetworkFactory {
        store: stores.log.clone(),
        transport: transport.clone(),
        moved: moved.clone(),
        members: members.clone(),
        gate: gate.clone(),
        contacts: wiring.contacts.clone(),
        lease,
    };
    let settings = Arc::new(openraft::Config {
        enable_elect: gate.is_confirmed(),
        // A restored follower is sent its entries again. Its gate restricts its votes until it has them.
        allow_log_reversion: Some(true),
        ..openraft::Config::clone(&config.raft())
    });
    let me = identity.directory_id.raft_node_id();
    let damaged = |reason: String| directory::Error::damaged(&config.directory.parts().0, reason);
    let started = Raft::new(me, settings, factory, stores.log, state_machine).await;
    let raft = started.map_err(|error| damaged(error.to_string()))?;
    // Raft publishes its first metrics before it answers.
    raft.is_initialized().await.map_err(|error| damaged(error.to_string()))?;
    if is_foreign(&raft, &config.directory) {
        let _ = raft.shutdown().await;
        return Err(damaged(
            "the log and the identity file belong to different clusters".to_owned(),
        ));
    }
    let _ = members.set(raft.server_metrics());
    Ok(raft)
}

/// Returns true if the stored membership is from another cluster: it lists this node id, but neither this metadata
/// directory nor that of any founding voter.
fn is_foreign(raft: &Raft, directory: &MetaDirectory) -> bool {
    let Some(cluster) = directory.cluster() else { return false };
    let members = raft.server_metrics().borrow_watched().membership_config.clone();
    let founders = cluster.voters.iter().map(|voter| voter.directory_id);
    let mut disks = founders.chain([directory.directory_id()]);
    members.nodes().any(|(_, member)| member.node_id == directory.node_id())
        && disks.all(|disk| members.get_node(&disk.raft_node_id()).is_none())
}

impl Inner {
    /// Stops Raft and starts it again with an empty log. Possible once per process.
    pub(super) async fn replace_engine(&self, images: &ImageSender) -> Result<(), Error> {
        let Self { config, identity, transport, moved, gate, contacts, recent_writes, .. } = self;
        self.stop_engine().await;
        let stores = Stores::start_empty(config.directory.path(), self.store.vote()).await?;
        let wiring =
            Wiring { config, identity, transport, moved, gate, contacts, recent_writes, images };
        let engine = Engine::start(wiring, stores).await?;
        assert!(self.replacement.set(engine).is_ok(), "the engine is replaced once");
        self.losses.noted.notify_one();
        Ok(())
    }
}

/// Runs the task until it ends or `stop` turns true.
pub(super) fn spawn_until(
    stop: &watch::Sender<bool>,
    task: impl Future<Output = ()> + Send + 'static,
) -> JoinHandle<()> {
    let mut stop = stop.subscribe();
    tasks::spawn(boxed(async move {
        tokio::select! {
            biased; // Either ends it.
            _ = stop.wait_for(|stop| *stop) => {}
            () = task => {}
        }
    }))
}

/// Runs the controller loop, and stops the node with a fault if the loop ends for any reason other than a shutdown.
async fn guard(
    raft: Raft,
    controller: ControllerLoop,
    events: mpsc::Receiver<Event>,
    mut stopping: watch::Receiver<bool>,
    fault: Fault,
) {
    let mut running = tasks::spawn(boxed(controller.run(events)));
    let ended = tokio::select! {
        biased; // A shutdown also ends the loop.
        _ = stopping.wait_for(|stop| *stop) => None,
        ended = &mut running => Some(ended),
    };
    let Some(ended) = ended.filter(|_| !*stopping.borrow()) else {
        running.abort();
        return;
    };
    let state = raft.metrics().borrow_watched().running_state.clone();
    match (ended, state) {
        (Err(error), _) => fault.stop(&format!("the controller loop failed: {error}")),
        (Ok(()), Err(error)) => fault.stop(&format!("the metadata quorum failed: {error}")),
        (Ok(()), Ok(())) => fault.stop("the metadata quorum stopped"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::repair::reset;

    /// A metadata directory whose stores exist, and are closed.
    async fn used_directory() -> tempfile::TempDir {
        let directory = tempfile::tempdir().expect("a directory");
        drop(Stores::open(directory.path()).await.expect("new stores"));
        assert!(!Marker::Rewound.is_set(directory.path()));
        directory
    }

    #[tokio::test]
    async fn a_start_that_sets_diverged_metadata_aside_notes_the_rewind() {
        let directory = used_directory().await;
        let path = directory.path();
        Marker::Diverged.set(path).expect("writable");
        drop(Stores::open(path).await.expect("empty stores"));
        assert!(Marker::Rewound.is_set(path) && !Marker::Diverged.is_set(path));
    }

    #[tokio::test]
    async fn a_reset_notes_a_rewind_only_if_the_metadata_has_diverged() {
        for has_diverged in [false, true] {
            let directory = used_directory().await;
            let path = directory.path();
            if has_diverged {
                Marker::Diverged.set(path).expect("writable");
            }
            assert!(reset(path, false).expect("reset").is_some());
            assert_eq!(Marker::Rewound.is_set(path), has_diverged);
        }
    }
}
