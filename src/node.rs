//! One node: what is started, in which order, and how it stops.
//!
//! ```text
//! start:  ports bound -> directory locked -> quorum opened -> peers served -> admin served
//!         -> cluster formed or joined -> logs recovered, broker started -> clients served
//! stop:   broker (leaderships move, logs close) -> quorum (leadership moves) -> clients, peers, admin
//! ```
//! Two runtimes (design D10): *control* has one thread for Raft, heartbeats, probes and the admin port and never waits
//! for a data disk; *data* has the connections of clients and the replica streams and does file I/O inline.
//!
//! Invariant: the only place that knows every part. Parts get what they need as arguments.

mod control_thread;
mod descriptors;
mod repair;
#[cfg(test)]
mod restart_test;
mod signals;
#[cfg(test)]
pub(crate) mod testing;

use std::io;
use std::net::{TcpListener, ToSocketAddrs};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use socket2::{Domain, SockRef, Socket, Type};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tracing::info;

use control_thread::ControlThread;
use descriptors::Connections;
pub(crate) use signals::{Runner, StopSignals};

use crate::admin::{self, AdminApi};
use crate::broker::disk_watch::DiskWatch;
use crate::broker::{Broker, BrokerConfig};
use crate::config::{Config, Listener};
use crate::controller::{ControllerReply, ControllerRequest, Refusal};
use crate::metadata::MetadataImage;
use crate::net::{
    BoxFuture, FrameReader, FrameWriter, Identity, Limits, PeerService, Peers, Reply, serve_peers,
};
use crate::protocol::ErrorCode;
use crate::protocol::native::{ConfigView, Frame, Kind, NodeHello, QuorumStatus, WireError};
use crate::quorum::{self, MetaDirectory, Quorum, QuorumConfig, Timing};
use crate::server::{self, ServerConfig};
use crate::storage::RecoveryProgress;
use crate::types::{ConfigResource, Endpoints, HostPort, time};
use crate::{broker, telemetry};

/// Why a node cannot start or go on. Each says what to do.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot listen on {address} ({key}): {source}")]
    Listen { key: &'static str, address: HostPort, source: io::Error },
    #[error("cannot start: {0}")]
    System(#[from] io::Error),
    #[error(transparent)]
    Quorum(#[from] quorum::Error),
    #[error(transparent)]
    Broker(#[from] broker::Error),
}

/// A running node.
#[derive(Debug)]
pub struct Node {
    /// Dropped without waiting: what must be finished is finished in [`Node::shut_down`].
    control: Option<ControlThread>,
    data: Option<Runtime>,
    parts: Arc<Parts>,
    stop: watch::Sender<bool>,
    endpoints: Endpoints,
}

/// What peers and the admin port are served with. The broker comes last.
#[derive(Debug)]
struct Parts {
    quorum: Quorum,
    recovery: Arc<RecoveryProgress>,
    broker: OnceLock<Arc<Broker>>,
}

/// Runs a node until SIGTERM, SIGINT or SIGHUP, which may come during its start, or until it cannot go on.
pub fn run(config: Config) -> Result<(), Error> {
    Runner::new()?.run(config)
}

impl Node {
    /// Starts everything. Returns when clients are served, which on a first start takes until all initial voters are
    /// there; whether they are *sent* here is another question, which `/readyz` answers.
    ///
    /// Blocks; call it outside of any async runtime.
    pub fn start(config: Config) -> Result<Self, Error> {
        let started = Self::start_unless(config, std::future::pending::<()>())?;
        Ok(started.expect("only a cancelled start gives no node"))
    }

    /// One attempt of [`Node::start_unless`].
    fn start_once(config: Config, cancelled: impl Future) -> Result<Option<Self>, Error> {
        let sizing = config.sizing().map_err(io::Error::other)?;
        let connections = Connections::of_process(config.connections_max);
        let listeners = Listeners::bind(&config)?;
        let endpoints = listeners.endpoints(&config);
        let directory = MetaDirectory::open_or_format(config.data_dir.join("meta"), config.node_id)
            .map_err(quorum::Error::from)?;
        let identity = Arc::new(Identity::new(
            config.node_id,
            directory.directory_id(),
            directory.cluster_id(),
        ));
        info!(
            node_id = %config.node_id,
            directory_id = %identity.directory_id,
            clients = %endpoints.client,
            peers = %endpoints.peer,
            admin = %endpoints.admin,
            memory_bytes = sizing.memory_bytes,
            data_threads = sizing.data_threads,
            max_partitions = sizing.quotas.partitions_max,
            "starting"
        );
        let control = ControlThread::start()?;
        let disk_watch = (config.log_dirs.len() > 1).then(|| DiskWatch::new(sizing.data_threads));
        let data = data_runtime(sizing.data_threads, disk_watch.clone())?;
        let (stop, stopped) = watch::channel(false);
        let server_metrics = server::Metrics::default();
        let quorum_config = quorum_config(&config, directory, &endpoints);
        let started = control.handle().block_on(async {
            let peers = Peers::from_address(identity.clone(), Limits::DEFAULT, config.peer_source);
            let quorum = Quorum::open(quorum_config, identity.clone(), peers.clone()).await?;
            let metadata_at_start = quorum.image();
            let recovery = Arc::<RecoveryProgress>::default();
            let parts = Arc::new(Parts {
                quorum: quorum.clone(),
                recovery: recovery.clone(),
                broker: OnceLock::new(),
            });
            tokio::spawn(serve_peers(
                tokio::net::TcpListener::from_std(listeners.peer)?,
                identity.clone(),
                parts.clone(),
                Limits { connections_max: connections.peers, ..Limits::DEFAULT },
                stopped.clone(),
            ));
            let metrics = broker::Metrics::with_quotas(sizing.quotas);
            let mut registry = telemetry::registry();
            metrics.register(&mut registry);
            server_metrics.register(&mut registry);
            tokio::spawn(admin::serve_at_most(
                connections.admin,
                tokio::net::TcpListener::from_std(listeners.admin)?,
                AdminApi { node: parts.clone(), registry: Arc::new(registry) },
                stopped.clone(),
            ));
            tokio::select! {
                biased; // A node that is told to stop opens no logs.
                _ = cancelled => {
                    quorum.shut_down().await;
                    return Ok(None);
                }
                joined = quorum.form_or_join(&config.voters) => joined?,
            }
            let broker_config = BrokerConfig {
                endpoints: endpoints.clone(),
                rack: config.rack.clone(),
                log_dirs: config.log_dirs.clone(),
                metadata_at_start,
                accepts_lost_dirs: config.accepts_lost_dirs,
                log_dirs_min_free: config.log_dirs_min_free,
                durability: config.durability,
                recovery,
                retention_check_interval: config.retention_check_interval,
                producer_expiration_ms: config.producer_expiration_ms,
                compaction: config.compaction.clone(),
                groups: config.groups.clone(),
                transactions: config.transactions.clone(),
                internal_topics: config.internal_topics.clone(),
                static_configs: config.texts.clone(),
                heartbeat_interval: config.heartbeat_interval,
                session_timeout: config.session_timeout,
                controlled_shutdown_max: config.controlled_shutdown_timeout,
                replica_lag_max: config.replica_lag_time_max,
                control: control.handle().clone(),
                data: data.handle().clone(),
                metrics,
            };
            let broker = Broker::start(broker_config, identity, Arc::new(quorum), peers).await?;
            Ok::<_, Error>(Some((parts, broker)))
        })?;
        let Some((parts, broker)) = started else {
            control.stop(RUNTIME_STOP_MAX);
            return Ok(None);
        };
        if let Some(watch) = disk_watch {
            control.handle().spawn(watch.run(Arc::downgrade(&broker)));
        }
        let listening = listeners.client.listen().and_then(|listener| {
            let listener = data.block_on(async { tokio::net::TcpListener::from_std(listener) });
            listener.map_err(Error::from)
        });
        let listener = match listening {
            Ok(listener) => listener,
            Err(error) => {
                control.handle().block_on(async {
                    broker.shut_down().await;
                    parts.quorum.shut_down().await;
                });
                return Err(error);
            }
        };
        // Only now: `/readyz` sends clients here from then on.
        parts.broker.set(broker.clone()).expect("set once, here");
        let server_config = server_config(&config, &endpoints, connections, server_metrics);
        data.spawn(server::serve_clients(listener, broker, server_config, stopped));
        Ok(Some(Self { control: Some(control), data: Some(data), parts, stop, endpoints }))
    }

    /// Where this node can be reached.
    pub fn endpoints(&self) -> &Endpoints {
        &self.endpoints
    }

    /// Blocks until clients can be sent here; the error says why they still cannot.
    pub fn wait_until_ready(&self, within: Duration) -> Result<(), String> {
        const INTERVAL: Duration = Duration::from_millis(5);
        let deadline = time::now() + within;
        loop {
            match admin::Node::readiness(&*self.parts) {
                Err(reason) if time::now() >= deadline => return Err(reason),
                Err(_) => std::thread::sleep(INTERVAL),
                Ok(()) => return Ok(()),
            }
        }
    }

    /// Moves leaderships away, closes everything cleanly, and ends all connections. Blocks.
    pub fn shut_down(mut self) {
        let (control, data) = (self.control.take(), self.data.take());
        if let Some(control) = &control {
            control.handle().block_on(async {
                if let Some(broker) = self.parts.broker.get() {
                    broker.shut_down().await;
                }
                // While peers are served: whoever takes over asks this node for its vote, and then tells it.
                self.parts.quorum.shut_down().await;
                self.stop.send_replace(true);
            });
        }
        if let Some(data) = data {
            data.shutdown_timeout(RUNTIME_STOP_MAX);
        }
        if let Some(control) = control {
            control.stop(RUNTIME_STOP_MAX);
        }
    }
}

/// Tasks that have not ended by then are cut off at their next await.
const RUNTIME_STOP_MAX: Duration = Duration::from_secs(1);

impl Drop for Node {
    /// Like a crash: tests do this on purpose.
    fn drop(&mut self) {
        if let Some(broker) = self.parts.broker.get() {
            broker.abandon();
        }
        if let Some(data) = self.data.take() {
            data.shutdown_background();
        }
        drop(self.control.take());
    }
}

fn data_runtime(threads: usize, disk_watch: Option<Arc<DiskWatch>>) -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(threads).thread_name("data").enable_all();
    if let Some(watch) = disk_watch {
        builder.worker_threads(threads + 1).on_thread_start(move || watch.enrol_thread());
    }
    builder.build()
}

/// Bound before anything else, so that a port where somebody listens is reported before anything is touched. Whoever else
/// has only bound the clients port as well, as a node that starts does, is met when this one listens there.
struct Listeners {
    /// Refuses connections until clients are served, so that they ask another broker meanwhile.
    client: Port,
    peer: TcpListener,
    admin: TcpListener,
}

impl Listeners {
    fn bind(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            client: Port::bind("listeners", &config.client)?,
            peer: Port::bind("peer.listener", &config.peer)?.listen()?,
            admin: Port::bind("admin.listener", &config.admin)?.listen()?,
        })
    }

    /// What others are told: as configured, with the real port where the configured one is 0.
    fn endpoints(&self, config: &Config) -> Endpoints {
        let with_port = |listener: &Listener, socket: SockRef<'_>| {
            let mut address = listener.advertised.clone();
            if address.port == 0 {
                let bound = socket.local_addr().ok().and_then(|bound| bound.as_socket());
                address.port = bound.map_or(0, |bound| bound.port());
            }
            address
        };
        Endpoints {
            client: with_port(&config.client, SockRef::from(&self.client.socket)),
            peer: with_port(&config.peer, SockRef::from(&self.peer)),
            admin: with_port(&config.admin, SockRef::from(&self.admin)),
        }
    }
}

/// A port where nobody listens yet: whoever connects is refused. Others may bind it too; the first that listens has it.
#[derive(Debug)]
struct Port {
    key: &'static str,
    address: HostPort,
    socket: Socket,
}

impl Port {
    /// Fails where another process listens.
    fn bind(key: &'static str, listener: &Listener) -> Result<Self, Error> {
        let address = listener.bind.clone();
        match bind(&address) {
            Ok(socket) => Ok(Self { key, address, socket }),
            Err(source) => Err(Error::Listen { key, address, source }),
        }
    }

    /// From now on connections wait to be accepted.
    fn listen(self) -> Result<TcpListener, Error> {
        /// Connections that may wait: after a failure, everybody comes at once.
        const BACKLOG: i32 = 1024;
        let Self { key, address, socket } = self;
        match socket.listen(BACKLOG) {
            Ok(()) => Ok(socket.into()),
            Err(source) => Err(Error::Listen { key, address, source }),
        }
    }
}

fn bind(address: &HostPort) -> io::Result<Socket> {
    let mut bound = Err(io::ErrorKind::AddrNotAvailable.into());
    for address in (address.host.as_str(), address.port).to_socket_addrs()? {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
        // The kernel gives a free port to two that allow this, as long as neither listens.
        socket.set_reuse_address(address.port() != 0)?;
        socket.set_nonblocking(true)?;
        bound = socket.bind(&address.into()).map(|()| socket);
        if bound.is_ok() {
            break;
        }
    }
    bound
}

fn quorum_config(config: &Config, directory: MetaDirectory, endpoints: &Endpoints) -> QuorumConfig {
    QuorumConfig {
        timing: Timing {
            heartbeat: config.raft_heartbeat,
            election_min: config.election_timeout,
            election_max: 2 * config.election_timeout,
        },
        broker_session: config.session_timeout,
        partition_count: config.partition_count,
        replication_factor: config.replication_factor,
        balance: config.balance,
        ..QuorumConfig::new(directory, endpoints.peer.clone())
    }
}

fn server_config(
    config: &Config,
    endpoints: &Endpoints,
    connections: Connections,
    metrics: server::Metrics,
) -> ServerConfig {
    ServerConfig {
        admin: endpoints.admin.clone(),
        request_size_max: config.request_size_max,
        memory: server::SharedMemory::new(config.requests_size_max),
        reply_memory: server::SharedMemory::new(config.requests_size_max),
        connections_max: connections.clients,
        idle_max: config.connection_idle_max,
        fetch_size_max: config.fetch_bytes_max,
        fetch_sessions_max: config.fetch_sessions_max,
        nearest_replicas: config.nearest_replicas,
        auto_create_topics: config.auto_create_topics,
        metrics,
    }
}

impl admin::Node for Parts {
    /// Before the broker has started: what the quorum has applied.
    fn image(&self) -> Arc<MetadataImage> {
        self.broker.get().map_or_else(|| self.quorum.image(), |broker| broker.image())
    }

    fn quorum_status(&self) -> QuorumStatus {
        self.quorum.status()
    }

    fn readiness(&self) -> Result<(), String> {
        self.quorum.obstacle().map_or(Ok(()), Err)?;
        self.broker().map_err(|refusal| refusal.message)?.readiness()
    }

    fn describe_configs(&self, resource: &ConfigResource) -> Result<Vec<ConfigView>, Refusal> {
        self.broker()?.describe_configs(resource)
    }

    fn admin<'a>(
        &'a self,
        principal: &'a str,
        request: ControllerRequest,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<ControllerReply, Refusal>> {
        Box::pin(async move { self.broker()?.admin(principal, request, timeout).await })
    }
}

impl Parts {
    /// Refuses while the node starts, with what it waits for. Whoever asks again later is served.
    fn broker(&self) -> Result<&Arc<Broker>, Refusal> {
        const STARTING: &str = "this node is starting: it waits for the other initial voters";
        self.broker.get().ok_or_else(|| {
            let why = self.quorum.obstacle().or_else(|| self.recovery.describe());
            let why = why.unwrap_or_else(|| STARTING.to_owned());
            Refusal::new(ErrorCode::LeaderNotAvailable, why)
        })
    }
}

impl PeerService for Parts {
    fn on_call(
        self: Arc<Self>,
        from: Option<NodeHello>,
        frame: Frame,
    ) -> BoxFuture<'static, Result<Reply, WireError>> {
        Box::pin(async move {
            match frame.kind {
                Kind::RaftAppend
                | Kind::RaftVote
                | Kind::RaftSnapshot
                | Kind::RaftTransferLeader
                | Kind::Form
                | Kind::Join
                | Kind::Controller => self.quorum.on_frame(from, frame).await,
                _ => match self.broker.get() {
                    Some(broker) => broker.on_peer_call(frame).await,
                    None => Err(WireError::NotReady("the broker is starting".to_owned())),
                },
            }
        })
    }

    fn on_connected(&self, node: NodeHello) {
        self.quorum.on_peer_connected(node);
    }

    fn on_disconnected(&self, node: NodeHello) {
        self.quorum.on_peer_lost(node);
    }

    fn on_replica_stream(
        self: Arc<Self>,
        node: NodeHello,
        reader: FrameReader,
        writer: FrameWriter,
    ) {
        // A follower that came too early connects again.
        if let Some(broker) = self.broker.get() {
            broker.on_replica_stream(node, reader, writer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_refused_until_they_are_served() {
        let any = |key: &str| (key.to_owned(), "127.0.0.1:0".to_owned());
        let ports = ["listeners", "peer.listener", "admin.listener"].map(any);
        let settings = [&ports[..], &[("node.id".to_owned(), "1".to_owned())]].concat();
        let config = Config::load(None, &settings).unwrap();
        let listeners = Listeners::bind(&config).unwrap();
        let HostPort { host, port } = listeners.endpoints(&config).client;
        let connect = || std::net::TcpStream::connect((host.as_str(), port));
        assert_eq!(connect().unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        let _serving = listeners.client.listen().unwrap();
        connect().unwrap();

        let mut taken = config.client.clone();
        taken.bind.port = port;
        assert!(matches!(Port::bind("listeners", &taken), Err(Error::Listen { .. })));
    }

    #[tokio::test]
    async fn a_node_that_starts_asks_to_be_asked_again() {
        let data = tempfile::tempdir().unwrap();
        let config = Config::load(None, &[("node.id".to_owned(), "1".to_owned())]).unwrap();
        let directory = MetaDirectory::open_or_format(data.path(), config.node_id).unwrap();
        let identity = Arc::new(Identity::new(
            config.node_id,
            directory.directory_id(),
            directory.cluster_id(),
        ));
        let endpoints = Endpoints {
            client: config.client.advertised.clone(),
            peer: config.peer.advertised.clone(),
            admin: config.admin.advertised.clone(),
        };
        let peers = Peers::from_address(identity.clone(), Limits::DEFAULT, None);
        let quorum_config = quorum_config(&config, directory, &endpoints);
        let quorum = Quorum::open(quorum_config, identity, peers).await.unwrap();
        let parts = Parts { quorum, recovery: Arc::default(), broker: OnceLock::new() };
        let refused = admin::Node::describe_configs(&parts, &ConfigResource::Cluster);
        assert_eq!(refused.unwrap_err().code, ErrorCode::LeaderNotAvailable);
        assert!(admin::Node::readiness(&parts).unwrap_err().contains("starting"));
    }
}
