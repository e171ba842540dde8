//! Chooses the listener, protocol and stores for each connection to another node.
//!
//! Invariant: a replica stream is never plaintext when the inter-broker listener is SSL.

use std::io;
use std::sync::{Arc, OnceLock};

use crate::config::{Config, NodeTls, Topology};
use crate::net::tls::Tls;
use crate::net::{Connector, Identity, Limits, Peers, Route, Routes};
use crate::protocol::native::Purpose;
use crate::quorum::{PeerDirectory, Quorum};
use crate::types::HostPort;
use crate::types::listener::ListenerName;

#[derive(Debug)]
pub(super) struct PeerRoutes {
    to_controllers: Option<Arc<Tls>>,
    to_brokers: Option<Arc<Tls>>,
    /// The listener that replica streams use in place of a plaintext controller listener.
    diversion: Option<ListenerName>,
    configured_controllers: Vec<HostPort>,
    /// Until it is set, every address counts as a controller listener.
    directory: OnceLock<PeerDirectory>,
}

impl PeerRoutes {
    pub(super) fn new(tls: &NodeTls, topology: &Topology) -> Arc<Self> {
        let voters = topology.quorum.voters.iter().map(|(_, address)| address);
        Arc::new(Self {
            to_controllers: tls.to_controllers.clone(),
            to_brokers: tls.to_brokers.clone(),
            diversion: tls.diverts_replication().then(|| topology.inter_broker.0.clone()),
            configured_controllers: voters
                .chain(&topology.quorum.bootstrap_servers)
                .cloned()
                .collect(),
            directory: OnceLock::new(),
        })
    }

    /// Connections over these routes, served by the current runtime.
    pub(super) fn peers(self: &Arc<Self>, identity: Arc<Identity>, config: &Config) -> Peers {
        let mut connector = Connector::of_node(config.peer_source);
        if self.to_controllers.is_some() || self.to_brokers.is_some() {
            connector = connector.with_routes(self.clone());
        }
        Peers::over(connector, Some(identity), Limits::DEFAULT)
    }

    pub(super) fn follow(&self, quorum: &Quorum) {
        self.directory.get_or_init(|| quorum.peer_directory());
    }
}

impl Routes for PeerRoutes {
    fn route(&self, to: &HostPort, purpose: Purpose) -> io::Result<Route> {
        let directory = self.directory.get();
        if let (Purpose::Replica, Some(listener)) = (purpose, &self.diversion) {
            let address = directory.and_then(|it| it.endpoint(to, listener)).ok_or_else(|| {
                let reason = format!("the broker has no listener {listener} to replicate over");
                io::Error::new(io::ErrorKind::InvalidData, reason)
            })?;
            return Ok(Route { address, tls: self.to_brokers.clone() });
        }
        let is_broker_only = !self.configured_controllers.contains(to)
            && directory.is_some_and(|it| it.is_broker_only(to));
        let tls = if is_broker_only { &self.to_brokers } else { &self.to_controllers };
        Ok(Route { address: to.clone(), tls: tls.clone() })
    }
}
