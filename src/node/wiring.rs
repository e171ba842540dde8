//! Derives the configuration of the quorum, the client server and the request policy from that of the node.

use std::sync::Arc;

use super::descriptors::Connections;
use crate::config::{Config, Settings, Topology};
use crate::quorum::{MetaDirectory, Plan, QuorumConfig, Timing};
use crate::security::audit::Audit;
use crate::security::initial_users::InitialUsers;
use crate::security::quota::ClientQuotas;
use crate::server::{self, ServerConfig};
use crate::service::{Policy, StandardAuthorizer};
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

/// Without the parts that need the quorum.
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
        ..Policy::default()
    }
}
