//! Kafka's protocol on the clients port: one file per API, thin over [`BrokerService`].
//!
//! A handler takes the decoded request and returns the response; `dispatch` decodes and encodes around it. What
//! several handlers need (who leads, refusals as error codes, default answers) is in `view` and `refusal`.

mod account;
mod acl_fields;
mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod add_raft_voter;
mod admin_call;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod alter_share_group_offsets;
mod alter_user_scram_credentials;
mod api_versions;
mod broker_loggers;
mod connection;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_acls;
mod create_delegation_token;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_groups;
mod delete_records;
mod delete_share_group_offsets;
mod delete_share_group_state;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_delegation_token;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_share_group_offsets;
mod describe_topic_partitions;
mod describe_transactions;
mod describe_user_scram_credentials;
mod dispatch;
mod elect_leaders;
mod end_txn;
mod expire_delegation_token;
pub(super) mod faults;
mod fetch;
mod fetch_sessions;
mod find_coordinator;
mod frames;
mod gate;
mod get_telemetry_subscriptions;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod initialize_share_group_state;
mod join_group;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
mod login;
mod lookups;
mod metadata;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod output;
mod produce;
mod push_telemetry;
mod read_share_group_state;
mod read_share_group_state_summary;
mod refusal;
mod remove_raft_voter;
mod renew_delegation_token;
mod sasl_authenticate;
mod sasl_handshake;
mod session;
mod share_acknowledge;
mod share_fetch;
mod share_group_describe;
mod share_group_heartbeat;
mod share_state;
mod streams_group_describe;
mod streams_group_heartbeat;
mod streams_group_topology_description_update;
mod stuck_commit;
mod sync_group;
mod transactions;
mod txn_offset_commit;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod view;
mod write_share_group_state;
mod write_txn_markers;

#[cfg(test)]
mod compatibility_test;
#[cfg(test)]
mod connection_test;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use self::connection::{Connection, Ended};
use self::dispatch::Dispatcher;
use self::fetch_sessions::FetchSessions;
use self::frames::Frames;
use self::session::{Guarded, Session};
use super::{ServerConfig, SharedMemory};
use crate::net::Stream;
use crate::protocol::kafka::Api;
use crate::security::sasl::Authenticator;
use crate::service::{AdminService, BrokerService, ClientSocket, RequestContext};
use crate::types::HostPort;
use crate::types::log::{debug, info};

/// An admin request gets so much time at least. Clients that want no result give it none (librdkafka then takes
/// REQUEST_TIMED_OUT for success), but want it done.
const ADMIN_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// For large frames of connections that have not logged in, such as Kerberos tickets.
const LOGIN_MEMORY: usize = 64 << 20;

/// A controller listener, as Kafka's admin clients see it.
#[derive(Debug, Clone)]
pub struct ControllerListener {
    pub has_tls: bool,
    /// Its advertised address, unless it is the listener whose addresses the nodes tell each other.
    pub unshared_address: Option<HostPort>,
}

/// What every connection shares.
#[derive(Debug)]
pub(super) struct Front {
    /// `None` on a controller listener.
    service: Option<Arc<BrokerService>>,
    admin_service: AdminService,
    controller: Option<ControllerListener>,
    config: Arc<ServerConfig>,
    fetch_sessions: FetchSessions,
    login_memory: SharedMemory,
}

impl Front {
    pub(super) fn new(service: Arc<BrokerService>, config: Arc<ServerConfig>) -> Arc<Self> {
        let fetch_sessions = FetchSessions::new(config.fetch_sessions_max)
            .with_partitions_max(config.memory.work.session_partitions_max());
        Arc::new(Self {
            admin_service: service.admin_service(),
            service: Some(service),
            controller: None,
            config,
            fetch_sessions,
            login_memory: SharedMemory::new(LOGIN_MEMORY),
        })
    }

    pub(super) fn of_controller(
        admin_service: AdminService,
        listener: ControllerListener,
        config: Arc<ServerConfig>,
    ) -> Arc<Self> {
        Arc::new(Self {
            service: None,
            admin_service,
            controller: Some(listener),
            config,
            fetch_sessions: FetchSessions::new(0),
            login_memory: SharedMemory::new(LOGIN_MEMORY),
        })
    }

    pub(super) fn service(&self) -> &Arc<BrokerService> {
        self.service.as_ref().expect("a controller listener serves no API that needs a broker")
    }

    fn serves(&self, api: Api) -> bool {
        self.service.is_some() || !dispatch::needs_broker(api)
    }
}

/// A timeout as clients write it. Negative ones mean none.
fn timeout(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

fn admin_timeout(ms: i32) -> Duration {
    timeout(ms).max(ADMIN_TIMEOUT_MIN)
}

/// Serves one connection whose first bytes were read already, until it ends or `shutdown` turns true.
pub(super) async fn serve(
    mut stream: Stream,
    peer: SocketAddr,
    mut context: RequestContext,
    authenticator: Option<Arc<Authenticator>>,
    mut first: &[u8],
    front: Arc<Front>,
    mut shutdown: watch::Receiver<bool>,
) {
    let (claim, socket) = (context.claim(), ClientSocket::new(peer.port()));
    context = context.on_socket(socket.clone());
    let mut session = authenticator.map(|it| Session::new(front.clone(), it, peer));
    if let Some(session) = &mut session {
        let before = front.admin_service.before_login();
        // Boxed, so that other connections do not carry the login's state.
        let login = Box::pin(login::log_in(&mut stream, first, session, &context, &front));
        let result = tokio::select! {
            _ = shutdown.wait_for(|stop| *stop) => return,
            result = login => result,
        };
        match result {
            Ok(authenticated) => (context, first) = (authenticated, &[][..]),
            Err(ended) => return debug!(%peer, "a connection ended before its login: {ended}"),
        }
        if let Some(login) = &session.identity {
            context = context.revocable(before, login);
        }
    }
    let context = front.admin_service.apply_claim(context, claim).await.on_socket(socket);
    let context = front.admin_service.while_current(context);
    if let Err(refusal) = front.admin_service.wait_for_acls(&context).await {
        return debug!(%peer, "closed a client connection: {}", refusal.message);
    }
    let frames = Frames::new(front.config.request_size_max, front.config.memory.clone(), first);
    let (idle_max, revocation) = (front.config.idle_max, context.revocation());
    let dispatcher = Dispatcher::new(front, context).counted();
    let (gate, account) = (dispatcher.gate(), dispatcher.account.clone());
    let dispatcher = Guarded::new(dispatcher, session);
    let connection = Connection::new(stream, frames, dispatcher, idle_max, shutdown);
    match connection.with_gate(gate).with_account(account).ending_with(revocation).run().await {
        ended @ (Ended::Refused(_) | Ended::Frame(_) | Ended::Output(_)) => {
            info!(%peer, "closed a client's connection: {ended}");
        }
        ended => debug!(%peer, "a client's connection ended: {ended}"),
    }
}
