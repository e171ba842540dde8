//! Starts the parts of a node in order.

use std::io;
use std::sync::{Arc, OnceLock};

use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tracing::info;

use super::control_thread::ControlThread;
use super::descriptors::Connections;
use super::parts::Parts;
use super::ports::Listeners;
use super::{Error, Node, RUNTIME_STOP_MAX};
use crate::admin;
use crate::broker::disk_watch::DiskWatch;
use crate::broker::{Broker, BrokerConfig};
use crate::config::Config;
use crate::net::{Acceptor, Connector, Identity, Limits, Peers, serve_peers};
use crate::quorum::{self, MetaDirectory, Quorum, QuorumConfig, Timing};
use crate::server::{self, ServerConfig};
use crate::service::cluster::BrokerAccess;
use crate::service::{Policy, Service};
use crate::storage::RecoveryProgress;
use crate::types::Endpoints;
use crate::{broker, telemetry};

impl Node {
    /// One attempt of [`Node::start_unless`].
    pub(super) fn start_once(
        config: Config,
        cancelled: impl Future,
    ) -> Result<Option<Self>, Error> {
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
            let front = admin::Front {
                service: Service::new(parts.clone(), Policy::default()),
                registry: Arc::new(registry),
                brokers: Some(BrokerAccess::new(Connector::of_client(), Default::default())),
                host: Some(endpoints.admin.host.as_str().into()),
                api_runtime: Some(control.admin_api().clone()),
            };
            {
                let _entered = control.admin().enter();
                let acceptor =
                    Acceptor::new("ADMIN", tokio::net::TcpListener::from_std(listeners.admin)?);
                tokio::spawn(admin::serve_at_most(
                    connections.admin,
                    acceptor,
                    front,
                    stopped.clone(),
                ));
            }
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
}

fn data_runtime(threads: usize, disk_watch: Option<Arc<DiskWatch>>) -> io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(threads).thread_name("data").enable_all();
    if let Some(watch) = disk_watch {
        builder.worker_threads(threads + 1).on_thread_start(move || watch.enrol_thread());
    }
    builder.build()
}

pub(super) fn quorum_config(
    config: &Config,
    directory: MetaDirectory,
    endpoints: &Endpoints,
) -> QuorumConfig {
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
