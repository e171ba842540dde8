//! One node: what is started, in which order, and how it stops.
//!
//! ```text
//! start:  ports bound -> directory locked -> quorum opened -> peers served -> admin served
//!         -> cluster formed or joined -> logs recovered, broker started -> clients served
//! stop:   broker (leaderships move, logs close) -> quorum (leadership moves) -> clients, peers, admin
//! ```
//! A dedicated controller has started once it is in a cluster: it runs no broker and serves no clients.
//!
//! Two runtimes: *control* has one thread for Raft, heartbeats and peer probes and never waits
//! for a data disk; *data* has the connections of clients and the replica streams and does file I/O inline.
//! The admin port has two more threads (`control_thread`).
//!
//! Invariant: the only place that knows every part. Parts get what they need as arguments.
//!
//! An internal crate without a stable interface: programs depend on `kontiki` or `kontiki-client`.

pub mod admin;
pub mod config;
#[cfg(any(test, fuzzing))]
pub mod fuzzing;
pub mod telemetry;

mod acl_guard;
#[cfg(test)]
mod admin_test;
mod authorizer;
mod backups;
mod balancer;
mod certificates;
mod conditions;
mod control_thread;
mod controller_metrics;
mod credentials;
mod decommission;
mod dedicated_controller;
mod descriptors;
mod disk_metrics;
mod forwarded;
mod gate;
mod heap_trim;
mod limits;
mod listener_check;
mod min_isr_seed;
mod offers;
mod parts;
mod ports;
mod purge_audit;
mod quorum_metrics;
mod quotas;
mod reconfigure;
#[cfg(test)]
mod records_test;
mod registration;
mod repair;
#[cfg(test)]
mod restart_test;
mod routes;
mod security_tasks;
mod signals;
#[cfg(feature = "simulation")]
pub mod simulated;
mod start;
#[cfg(test)]
mod surface_test;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod users_test;
mod wiring;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::{broker, link};
use kontiki_client::client;
use kontiki_cluster::{self as cluster, backup};
use kontiki_control::{controller, metadata};
use kontiki_net::{self as net, properties};
use kontiki_protocol::{protocol, types};
use kontiki_quorum as quorum;
use kontiki_security as security;
use kontiki_server::{logging, schema, server, service};
use kontiki_storage::storage;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use control_thread::ControlThread;
use parts::Parts;
pub use signals::{Runner, StopSignals};

use crate::config::Config;
use crate::net::Identity;
use crate::security::acl::AclGuard;
use crate::security::audit::Audit;
use crate::security::initial_users::InitialUsers;
use crate::types::roles::Roles;
use crate::types::tasks::boxed_local;
use crate::types::{Endpoints, HostPort, time};

/// Why a node cannot start or go on. Each says what to do.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot listen on {address} ({key}): {source}; {}", ports::advice(.key))]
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
    identity: Arc<Identity>,
    stop: watch::Sender<bool>,
    endpoints: Endpoints,
    roles: Roles,
    audit: Audit,
    awaited_users: InitialUsers,
    acl_guard: Option<Arc<AclGuard>>,
}

impl Node {
    /// Starts everything. Returns when clients are served, which on a first start takes until all initial voters are
    /// there; whether they are *sent* here is another question, which `/readyz` answers.
    ///
    /// Blocks; call it outside of any async runtime.
    pub fn start(config: Config) -> Result<Self, Error> {
        let started = Self::start_unless(&config, std::future::pending::<()>())?;
        Ok(started.expect("only a cancelled start gives no node"))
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
            let readiness = match self.roles {
                Roles::Controller => self.parts.quorum.readiness(),
                Roles::Broker | Roles::Combined => admin::Node::readiness(&*self.parts),
            };
            let readiness = readiness
                .and_then(|()| self.acl_guard.as_ref().map_or(Ok(()), |it| it.readiness()));
            let image = admin::Node::image(&*self.parts);
            match readiness.and_then(|()| self.awaited_users.readiness(&image)) {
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
            control.handle().block_on(boxed_local(async {
                if let Some(broker) = self.parts.broker.get() {
                    broker.shut_down().await;
                }
                // While peers are served: whoever takes over asks this node for its vote, and then tells it.
                self.parts.quorum.shut_down().await;
                self.stop.send_replace(true);
            }));
        }
        if let Some(data) = data {
            data.shutdown_timeout(RUNTIME_STOP_MAX);
        }
        if let Some(control) = control {
            control.stop(RUNTIME_STOP_MAX);
        }
        self.audit.flush();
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

#[cfg(test)]
mod tests {
    use std::sync::OnceLock;

    use super::ports::{Listeners, Port};
    use super::wiring::quorum_config;
    use super::*;
    use crate::net::{Limits, Peers};
    use crate::protocol::ErrorCode;
    use crate::quorum::{MetaDirectory, Quorum};
    use crate::types::ConfigResource;

    #[cfg(target_os = "linux")]
    #[test]
    fn clients_are_refused_until_they_are_served() {
        let any = |key: &str| (key.to_owned(), "127.0.0.1:0".to_owned());
        let ports = ["listeners", "peer.listener", "admin.listener"].map(any);
        let settings = [&ports[..], &[("node.id".to_owned(), "1".to_owned())]].concat();
        let config = Config::load(None, &settings).unwrap();
        let listeners = Listeners::bind(config.topology().clone()).unwrap();
        let HostPort { host, port } = listeners.endpoints().client;
        let connect = || std::net::TcpStream::connect((host.as_str(), port));
        assert_eq!(connect().unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        let _serving = listeners.client.listen().unwrap();
        connect().unwrap();

        let mut taken = config.topology().client().addresses.clone();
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
            client: config.topology().client().addresses.advertised.clone(),
            peer: config.topology().peer().addresses.advertised.clone(),
            admin: config.topology().admin.advertised.clone(),
        };
        let peers = Peers::from_address(identity.clone(), Limits::DEFAULT, None);
        let quorum_config = quorum_config(&config, directory, &endpoints);
        let quorum = Quorum::open(quorum_config, identity, quorum::transport::Transport::Sockets(peers)).await.unwrap();
        let parts = Parts { quorum, recovery: Arc::default(), broker: OnceLock::new() };
        let refused = admin::Node::describe_configs(&parts, &ConfigResource::Cluster);
        assert_eq!(refused.unwrap_err().code, ErrorCode::LeaderNotAvailable);
        assert!(admin::Node::readiness(&parts).unwrap_err().contains("starting"));
    }
}
