//! Chooses the listener, protocol and stores for each connection to another node.
//!
//! A broker is dialled as its registration says, so the inter-broker listener can change in a rolling restart.
//!
//! Invariant: a replica stream is never plaintext when the inter-broker listeners of both brokers are SSL.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, OnceLock};

use crate::config::{Config, NodeTls, Topology};
use crate::net::tls::Tls;
use crate::net::{Connector, Dial, Identity, Limits, Peers, Route, Routes};
use crate::protocol::native::Purpose;
use crate::quorum::{PeerDirectory, Quorum};
use crate::types::listener::{ListenerName, SecurityProtocol};
use crate::types::{HostPort, random};

#[derive(Debug)]
pub(super) struct PeerRoutes {
    to_controllers: Option<Arc<Tls>>,
    to_brokers: Option<Arc<Tls>>,
    /// The stores of this node's SSL client listeners.
    by_listener: BTreeMap<ListenerName, Arc<Tls>>,
    inter_broker: (ListenerName, SecurityProtocol),
    /// Replica streams avoid the plaintext controller listener.
    diverts_replication: bool,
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
            by_listener: (topology.clients.iter())
                .filter_map(|it| Some((it.name.clone(), tls.of(&it.name)?)))
                .collect(),
            inter_broker: topology.inter_broker.clone(),
            diverts_replication: tls.diverts_replication(),
            configured_controllers: voters
                .chain(&topology.quorum.bootstrap_servers)
                .cloned()
                .collect(),
            directory: OnceLock::new(),
        })
    }

    /// Connections over these routes, served by the current runtime.
    pub(super) fn peers(self: &Arc<Self>, identity: Arc<Identity>, config: &Config) -> Peers {
        let connector = Connector::of_node(config.peer_source).with_routes(self.clone());
        Peers::over(connector, Some(identity), Limits::DEFAULT)
    }

    pub(super) fn follow(&self, quorum: &Quorum) {
        self.directory.get_or_init(|| quorum.peer_directory());
    }

    /// The route to a combined node or broker for a follower that wants TLS.
    fn diverted(&self, to: &HostPort) -> io::Result<Route> {
        let image = self.directory.get().and_then(PeerDirectory::image);
        let brokers = image.iter().flat_map(|image| image.brokers.values());
        let at_peer = brokers.filter(|it| it.registration.endpoints.peer == *to);
        let leader =
            &at_peer.min_by_key(|it| it.fenced).ok_or(io::ErrorKind::NotFound)?.registration;
        let (name, protocol) = leader.inter_broker().unwrap_or_else(|| self.inter_broker.clone());
        if protocol == SecurityProtocol::Plaintext {
            return Ok(Route { address: to.clone(), dial: Dial::default() });
        }
        let address = leader.endpoint(&name);
        let address = address.ok_or_else(|| self.mismatch(&format!("has no listener {name}")))?;
        Ok(Route { address, dial: Dial { tls: Some(self.stores(&name)?), login: None } })
    }

    /// The TLS for the inter-broker listener of a broker-only node.
    fn broker_tls(&self, to: &HostPort) -> io::Result<Option<Arc<Tls>>> {
        let image = self.directory.get().and_then(PeerDirectory::image);
        let brokers = image.iter().flat_map(|image| image.brokers.values());
        let registered = brokers.filter_map(|broker| {
            let (name, _) = broker.registration.listeners().into_iter().find(|(_, at)| at == to)?;
            Some((broker.fenced, (name.clone(), broker.registration.protocol(&name)?)))
        });
        let registered = registered.min_by_key(|(fenced, _)| *fenced);
        match registered.filter(|(_, listener)| *listener != self.inter_broker) {
            None => Ok(self.to_brokers.clone()),
            // A fenced broker may have given the port another protocol since it registered, so retries try both.
            Some((true, _)) if random::seed().is_multiple_of(2) => Ok(self.to_brokers.clone()),
            Some((_, (_, SecurityProtocol::Plaintext))) => Ok(None),
            Some((_, (name, _))) => self.stores(&name).map(Some),
        }
    }

    fn stores(&self, listener: &ListenerName) -> io::Result<Arc<Tls>> {
        let found = self.by_listener.get(listener).or(self.to_brokers.as_ref()).cloned();
        found.ok_or_else(|| {
            self.mismatch(&format!("uses {listener}:SSL, which needs TLS stores here"))
        })
    }

    fn mismatch(&self, theirs: &str) -> io::Error {
        let (name, protocol) = (&self.inter_broker.0, self.inter_broker.1.name());
        let reason = format!(
            "this node's inter-broker listener is {name}:{protocol}, but the broker {theirs}"
        );
        io::Error::new(io::ErrorKind::InvalidData, reason)
    }
}

impl Routes for PeerRoutes {
    fn route(&self, to: &HostPort, purpose: Purpose) -> io::Result<Route> {
        if purpose == Purpose::Replica && self.diverts_replication {
            return self.diverted(to);
        }
        let is_broker_only = !self.configured_controllers.contains(to)
            && self.directory.get().is_some_and(|it| it.is_broker_only(to));
        let tls = if is_broker_only { self.broker_tls(to)? } else { self.to_controllers.clone() };
        Ok(Route { address: to.clone(), dial: Dial { tls, login: None } })
    }
}
