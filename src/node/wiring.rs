//! Derives the configuration of the quorum, the broker, the client server and the request policy from that of the node.

use std::sync::Arc;

use tokio::runtime::Handle;

use super::descriptors::Connections;
use crate::broker::{self, BrokerConfig, BrokerSetup};
use crate::config::{Config, Settings, Topology};
use crate::metadata::MetadataImage;
use crate::quorum::{MetaDirectory, Plan, QuorumConfig, Timing};
use crate::schema::Registry;
use crate::security::audit::Audit;
use crate::security::initial_users::InitialUsers;
use crate::security::quota::ClientQuotas;
use crate::server::{self, ServerConfig};
use crate::service::search::Workers;
use crate::service::{Policy, StandardAuthorizer};
use crate::storage::RecoveryProgress;
use crate::storage::origin::find_owner;
use crate::types::Endpoints;
use crate::types::roles::Roles;

pub(super) fn plan(config: &Config, topology: &Topology) -> Plan {
    let quorum = topology.quorum.clone();
    Plan {
        roles: topology.roles,
        voters: quorum.voters,
        bootstrap_servers: quorum.bootstrap_servers,
        cluster_id: quorum.cluster_id,
        auto_join: quorum.auto_join,
        has_logs: config.log_dirs.iter().any(|dir| find_owner(dir).is_some()),
    }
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

pub(super) fn broker_setup(
    (config, settings): (&Config, &Settings),
    endpoints: Endpoints,
    metadata_at_start: Arc<MetadataImage>,
    recovery: Arc<RecoveryProgress>,
    [control, data]: [Handle; 2],
    metrics: broker::Metrics,
) -> BrokerSetup {
    let config = BrokerConfig {
        endpoints,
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
        static_configs: config.described_texts(),
        heartbeat_interval: config.heartbeat_interval,
        session_timeout: config.session_timeout,
        controlled_shutdown_max: config.controlled_shutdown_timeout,
        replica_lag_max: config.replica_lag_time_max,
        control,
        data,
        metrics,
    };
    let quotas = Some(settings.sizing.quotas.clone());
    let make_connector = crate::link::connect::connector;
    let bucket = settings.bucket.clone();
    let clients_max = BrokerSetup::CLIENTS_MAX
        .min(usize::try_from(settings.sizing.memory_bytes >> 17).unwrap_or(usize::MAX));
    BrokerSetup {
        config,
        settings: settings.broker.clone(),
        quotas,
        clients_max,
        make_connector,
        bucket,
    }
}

pub(super) fn server_config(
    config: &Config,
    endpoints: &Endpoints,
    connections: Connections,
    metrics: server::Metrics,
    requests_memory: usize,
) -> ServerConfig {
    ServerConfig {
        admin: endpoints.admin.clone(),
        request_size_max: config.request_size_max,
        memory: server::SharedMemory::with_work(config.requests_size_max, requests_memory),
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

/// Builds the rules that the node applies to every request, such as authorization, auditing and quotas. The fields that
/// need the quorum are filled in later.
pub(super) fn policy(
    settings: &Settings,
    authorizer: Option<Arc<StandardAuthorizer>>,
    audit: Audit,
) -> Policy {
    // Users are stored after a broker registers, and brokers are often started once the controllers are ready.
    let awaited_users = match settings.listeners.topology.roles {
        Roles::Controller => InitialUsers::default(),
        Roles::Broker | Roles::Combined => settings.logins.users.clone(),
    };
    Policy {
        authorizer: authorizer.map(|it| it as _),
        delete_topic_enable: settings.requests.delete_topic_enable,
        audit,
        quotas: Arc::new(ClientQuotas::new(settings.requests.quotas)),
        tokens: settings.logins.tokens.clone(),
        awaited_users,
        partitions_per_page_max: settings.requests.partitions_per_page_max,
        tls: settings.listeners.tls.all().cloned().collect(),
        schema_registry: settings.schemas.clone().map(Registry::new),
        workers: Workers::new(settings.sizing.memory_bytes),
        ..Policy::default()
    }
}
