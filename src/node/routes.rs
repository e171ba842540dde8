//! Chooses the listener, protocol and credentials for each connection to another node.
//!
//! A connection to a broker uses the listener named in that broker's registration, so the inter-broker listener can
//! change in a rolling restart.
//!
//! Invariant: a replica stream is never plaintext when the inter-broker listeners of both brokers use TLS.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::timeout;

use super::certificates::NodeCertificates;
use crate::config::{Config, PeerSecurity, Topology};
use crate::net::tls::{Presented, Tls};
use crate::net::{Connector, Dial, Identity, Limits, Peers, Route, Routes};
use crate::protocol::native::Purpose;
use crate::quorum::{PeerDirectory, Quorum};
use crate::types::listener::{ListenerName, SecurityProtocol};
use crate::types::tasks::boxed;
use crate::types::{HostPort, random};

/// The timeout for connecting back to another node to read its certificate. It is shorter than the calling
/// node's handshake timeout.
const CALL_BACK_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(super) struct PeerRoutes {
    pub(super) security: Arc<PeerSecurity>,
    pub(super) certificates: NodeCertificates,
    source: Option<IpAddr>,
    inter_broker: (ListenerName, SecurityProtocol),
    configured_controllers: Vec<HostPort>,
    /// The quorum's directory of node addresses. Until it is set, every address is treated as a
    /// controller listener.
    directory: OnceLock<PeerDirectory>,
}

impl PeerRoutes {
    pub(super) fn new(
        security: &Arc<PeerSecurity>,
        topology: &Topology,
        config: &Config,
    ) -> Arc<Self> {
        let voters = topology.quorum.voters.iter().map(|(_, address)| address);
        Arc::new(Self {
            security: security.clone(),
            certificates: NodeCertificates::new(security.clone()),
            source: config.listeners.peer_source,
            inter_broker: topology.inter_broker.clone(),
            configured_controllers: voters
                .chain(&topology.quorum.bootstrap_servers)
                .cloned()
                .collect(),
            directory: OnceLock::new(),
        })
    }

    /// Creates a pool of peer connections that use these routes and run on the current runtime.
    pub(super) fn peers(self: &Arc<Self>, identity: Arc<Identity>) -> Peers {
        Peers::over(self.connector(), Some(identity), Limits::DEFAULT)
    }

    fn connector(self: &Arc<Self>) -> Connector {
        Connector::of_node(self.source).with_routes(self.clone())
    }

    /// Returns true if a caller's certificate belongs to a cluster node. To find out, it may connect to the
    /// known nodes whose hosts the certificate names.
    pub(super) async fn is_node_certificate(
        self: &Arc<Self>,
        tls: &Tls,
        certificate: &Presented,
        user: &str,
    ) -> bool {
        if self.certificates.is_named(tls, user) {
            return true;
        }
        if !self.certificates.may_infer(tls) {
            return false;
        }
        let mut candidates = self.tls_listeners();
        candidates.retain(|address, _| tls.is_valid_for(certificate, &address.host));
        let is_served = || candidates.keys().any(|it| self.certificates.is_served_at(it, user));
        if is_served() {
            return true;
        }
        let mut calls = JoinSet::new();
        for (peer, purpose) in candidates.values().cloned() {
            let connector = self.connector();
            calls.spawn(boxed(timeout(CALL_BACK_TIMEOUT, async move {
                connector.connect(&peer, purpose).await
            })));
        }
        while calls.join_next().await.is_some() && !is_served() {}
        is_served()
    }

    /// The addresses of the known nodes' TLS listeners, each with the peer address and `Purpose` that
    /// route a connection to it.
    fn tls_listeners(&self) -> BTreeMap<HostPort, (HostPort, Purpose)> {
        let members = self.directory.get().map(PeerDirectory::members).unwrap_or_default();
        let mut found = BTreeMap::new();
        for peer in members.iter().chain(&self.configured_controllers) {
            for purpose in [Purpose::Replica, Purpose::Client] {
                let route = self.route(peer, purpose).ok().filter(|it| it.dial.tls.is_some());
                found.extend(route.map(|it| (it.address, (peer.clone(), purpose))));
            }
        }
        found
    }

    /// The peer addresses of the configured controllers and of the current voters.
    pub(super) fn controllers(&self) -> BTreeSet<HostPort> {
        let members = self.directory.get().map(PeerDirectory::controllers).unwrap_or_default();
        members.into_iter().chain(self.configured_controllers.iter().cloned()).collect()
    }

    pub(super) fn follow(&self, quorum: &Quorum) {
        self.directory.get_or_init(|| quorum.peer_directory());
    }

    /// The route for replication from the broker at peer address `to`, when the controller listener is
    /// plaintext: over that broker's inter-broker listener, if it has TLS.
    fn diverted(&self, to: &HostPort) -> io::Result<Route> {
        let image = self.directory.get().and_then(PeerDirectory::image);
        let brokers = image.iter().flat_map(|image| image.brokers.values());
        let at_peer = brokers.filter(|it| it.registration.endpoints.peer == *to);
        let leader =
            &at_peer.min_by_key(|it| it.fenced).ok_or(io::ErrorKind::NotFound)?.registration;
        let (name, protocol) = leader.inter_broker().unwrap_or_else(|| self.inter_broker.clone());
        if !protocol.has_tls() {
            return self.route(to, Purpose::Control);
        }
        let address = leader.endpoint(&name);
        let address = address.ok_or_else(|| self.mismatch(&format!("has no listener {name}")))?;
        Ok(Route { address, dial: self.dial(&name, protocol)? })
    }

    /// The TLS and SASL settings for connecting to `to`, the inter-broker listener of a broker-only node.
    fn broker_dial(&self, to: &HostPort) -> io::Result<Dial> {
        let image = self.directory.get().and_then(PeerDirectory::image);
        let brokers = image.iter().flat_map(|image| image.brokers.values());
        let registered = brokers.filter_map(|broker| {
            let (name, _) = broker.registration.listeners().into_iter().find(|(_, at)| at == to)?;
            Some((broker.fenced, (name.clone(), broker.registration.protocol(&name)?)))
        });
        let registered = registered.min_by_key(|(fenced, _)| *fenced);
        let own = self.security.to_brokers.clone();
        match registered {
            None => Ok(own),
            // A fenced broker may have given the port another protocol since it registered, so retries try both.
            Some((true, _)) if random::seed().is_multiple_of(2) => Ok(own),
            Some((_, (name, protocol))) => self.dial(&name, protocol),
        }
    }

    fn dial(&self, listener: &ListenerName, protocol: SecurityProtocol) -> io::Result<Dial> {
        let named = self.security.by_listener.get(listener);
        let plaintext = Dial::default();
        let fits = |it: &&Dial| {
            (it.tls.is_some(), it.login.is_some()) == (protocol.has_tls(), protocol.has_sasl())
        };
        let found = named.into_iter().chain([&self.security.to_brokers, &plaintext]).find(fits);
        found.cloned().ok_or_else(|| {
            let protocol = protocol.name();
            self.mismatch(&format!(
                "uses {listener}:{protocol}, whose stores or credentials are missing here"
            ))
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
        if purpose == Purpose::Replica && self.security.diverts_replication() {
            return self.diverted(to);
        }
        let is_broker_only = !self.configured_controllers.contains(to)
            && self.directory.get().is_some_and(|it| it.is_broker_only(to));
        let dial = match purpose {
            _ if is_broker_only => self.broker_dial(to)?,
            // Only for reading a certificate, which needs TLS even while this node still dials in plaintext.
            Purpose::Client => self.security.to_controllers.clone(),
            _ => self.security.current_to_controllers(),
        };
        Ok(Route { address: to.clone(), dial })
    }

    fn check_server(&self, route: &Route, presented: &Presented) -> io::Result<()> {
        self.certificates.check_server(route, presented)
    }
}
