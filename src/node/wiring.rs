//! Derives the configuration of the quorum, the broker, the client server and the request policy from that of the node.

use std::sync::Arc;

use tokio::runtime::Handle;

use super::descriptors::Connections;
use crate::broker::{self, BrokerResources};
use crate::config::{Config, Topology};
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

/// The most entries in a broker's table of clients, however much memory the node has.
const CLIENTS_MAX: usize = 10_000;

pub(super) fn plan(config: &Config, topology: &Topology) -> Plan {
    let quorum = topology.quorum.clone();
    Plan {
        roles: topology.roles,
        voters: quorum.voters,
        bootstrap_servers: quorum.bootstrap_servers,
        cluster_id: quorum.cluster_id,
        auto_join: quorum.auto_join,
        has_logs: config.broker.log_dirs.iter().any(|dir| find_owner(dir).is_some()),
    }
}

pub(super) fn quorum_config(
    config: &Config,
    directory: MetaDirectory,
    endpoints: &Endpoints,
) -> QuorumConfig {
    let defaults = QuorumConfig::new(directory, endpoints.peer.clone());
    QuorumConfig {
        timing: Timing {
            heartbeat: config.controller.raft_heartbeat,
            election_min: config.controller.election_timeout,
            election_max: 2 * config.controller.election_timeout,
        },
        broker_session: config.broker.session_timeout,
        partition_count: config.broker.partition_count.unwrap_or(defaults.partition_count),
        replication_factor: config.broker.replication_factor,
        balance: config.controller.balance,
        ..defaults
    }
}

pub(super) fn broker_resources(
    config: &Config,
    endpoints: Endpoints,
    metadata_at_start: Arc<MetadataImage>,
    recovery: Arc<RecoveryProgress>,
    [control, data]: [Handle; 2],
    metrics: broker::Metrics,
) -> BrokerResources {
    let by_memory = usize::try_from(config.sizing.memory_bytes >> 17).unwrap_or(usize::MAX);
    BrokerResources {
        endpoints,
        metadata_at_start,
        recovery,
        quotas: Some(config.sizing.quotas.clone()),
        clients_max: CLIENTS_MAX.min(by_memory),
        make_connector: crate::link::connect::connector,
        control,
        data,
        metrics,
    }
}

pub(super) fn server_config(
    config: &Config,
    endpoints: &Endpoints,
    connections: Connections,
    metrics: server::Metrics,
) -> ServerConfig {
    ServerConfig {
        admin: endpoints.admin.clone(),
        request_size_max: config.requests.request_size_max,
        memory: server::SharedMemory::with_work(
            config.requests.requests_size_max,
            config.sizing.requests_memory,
        ),
        reply_memory: server::SharedMemory::new(config.requests.requests_size_max),
        connections_max: connections.clients,
        idle_max: config.requests.connection_idle_max,
        fetch_size_max: config.requests.fetch_bytes_max,
        fetch_sessions_max: config.requests.fetch_sessions_max,
        nearest_replicas: config.requests.nearest_replicas,
        auto_create_topics: config.broker.creates_topics,
        metrics,
    }
}

/// Builds the rules that the node applies to every request, such as authorization, auditing and quotas. The fields that
/// need the quorum are filled in later.
pub(super) fn policy(
    config: &Config,
    authorizer: Option<Arc<StandardAuthorizer>>,
    audit: Audit,
) -> Policy {
    // Users are stored after a broker registers, and brokers are often started once the controllers are ready.
    let awaited_users = match config.listeners.topology.roles {
        Roles::Controller => InitialUsers::default(),
        Roles::Broker | Roles::Combined => config.logins.users.clone(),
    };
    Policy {
        authorizer: authorizer.map(|it| it as _),
        delete_topic_enable: config.requests.delete_topic_enable,
        audit,
        quotas: Arc::new(ClientQuotas::new(config.requests.quotas)),
        tokens: config.logins.tokens.clone(),
        awaited_users,
        partitions_per_page_max: config.requests.partitions_per_page_max,
        tls: config.listeners.tls.all().cloned().collect(),
        schema_registry: config.schemas.clone().map(Registry::new),
        workers: Workers::new(config.sizing.memory_bytes),
        ..Policy::default()
    }
}
