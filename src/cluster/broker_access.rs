//! Client connections from a node to the cluster's brokers, for admin operations and backups.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{Error, Result, refused};
use crate::broker::usage::{PROGRAM_BACKUP, PROGRAM_CONSOLE};
use crate::client::{Admin, Client, ClientConfig, Protocol};
use crate::net::Connector;
use crate::net::on_behalf::OnBehalf;
use crate::protocol::ErrorCode;
use crate::service::{RequestContext, Service};
use crate::types::listener::ListenerName;

/// How long a node retries one call to a broker.
const BROKER_TIMEOUT: Duration = Duration::from_secs(5);
/// The most admin operations of one node that may hold broker connections at once. This bounds their file descriptors.
const CONNECTED_MAX: usize = 4;
/// How many of the `CONNECTED_MAX` operations may be waiting for new records. The other slots stay
/// free for other requests.
const WAITING_MAX: usize = 2;

/// How a node connects to brokers.
#[derive(Debug, Clone)]
pub struct BrokerAccess {
    connector: Connector,
    /// The name of the inter-broker listener. A broker without such a listener is reached at its main client address.
    listener: ListenerName,
    slots: Arc<Semaphore>,
    waits: Arc<Semaphore>,
    caller: Option<OnBehalf>,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) admin: Admin,
    _slot: OwnedSemaphorePermit,
}

impl BrokerAccess {
    pub fn new(connector: Connector, listener: ListenerName) -> Arc<Self> {
        Arc::new(Self {
            connector,
            listener,
            slots: Arc::new(Semaphore::new(CONNECTED_MAX)),
            waits: Arc::new(Semaphore::new(WAITING_MAX)),
            caller: None,
        })
    }

    /// Returns a copy whose requests the brokers authorize and audit as those of the caller in `context`. It shares the
    /// connection limit with `self`. The reads of the console count as no use of a topic.
    pub fn on_behalf_of(&self, context: &RequestContext, is_console: bool) -> Arc<Self> {
        let connector = self.connector.clone().as_program(if is_console {
            PROGRAM_CONSOLE
        } else {
            "kontiki-http"
        });
        let user = context.principal().as_str().strip_prefix("User:");
        let (address, groups) = (context.address(), context.groups());
        let caller = user.map(|user| OnBehalf { user: Some(user.to_owned()), address, groups });
        Arc::new(Self { caller, connector, ..self.clone() })
    }

    /// Returns a copy for scheduled backups. Brokers allow it every read, provided that they authenticate
    /// the sender as a node.
    pub fn for_backups(&self) -> Arc<Self> {
        let (address, groups) = (Ipv4Addr::LOCALHOST.into(), Arc::default());
        let caller = Some(OnBehalf { user: None, address, groups });
        Arc::new(Self {
            caller,
            connector: self.connector.clone().as_program(PROGRAM_BACKUP),
            ..self.clone()
        })
    }

    pub(super) fn begin_wait(&self) -> Option<OwnedSemaphorePermit> {
        self.waits.clone().try_acquire_owned().ok()
    }

    pub(super) async fn connect(&self, service: &Service) -> Result<Connection> {
        let slot = self.slots.clone().acquire_owned().await.map_err(|_| Error::Closed)?;
        Ok(Connection { admin: self.client(service, BROKER_TIMEOUT).await?, _slot: slot })
    }

    /// A client that retries each call until `deadline`, and does not count towards the limit of connections.
    pub(crate) async fn client(&self, service: &Service, deadline: Duration) -> Result<Admin> {
        let bootstrap: Vec<_> = (service.node.image().brokers.values())
            .filter(|broker| !broker.fenced)
            .map(|broker| &broker.registration)
            .map(|it| {
                // A controller may not know the listener's name, but a broker-only node's peer address is that listener.
                let mut addresses = it.listeners().into_iter().map(|(_, address)| address);
                let shared = addresses.find(|address| *address == it.endpoints.peer);
                let found = shared.or_else(|| it.endpoint(&self.listener));
                found.unwrap_or_else(|| it.endpoints.client.clone())
            })
            .collect();
        if bootstrap.is_empty() {
            return Err(unavailable("no broker is available; see /v1/health"));
        }
        let config = ClientConfig { bootstrap, deadline, protocol: Protocol::Native };
        let connector = self.connector.clone().on_behalf_of(self.caller.as_ref());
        let admin = Client::over(config, connector).admin();
        if admin.refresh().await?.cluster_id != Some(service.node.quorum_status().cluster_id) {
            return Err(unavailable(
                "a broker's advertised address leads to another cluster; check advertised.listeners",
            ));
        }
        Ok(admin)
    }
}

pub(super) fn unavailable(message: &str) -> Error {
    refused(ErrorCode::LeaderNotAvailable, message)
}
