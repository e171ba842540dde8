//! The listeners and roles of a node, and where it finds the metadata quorum.
//!
//! Two styles are read: Kafka's named listeners, and bare addresses with `peer.listener`. Other nodes connect to the first
//! of these that exists: `peer.listener`, a controller listener, the inter-broker listener of a broker-only node, the
//! node's entry in `controller.quorum.voters`, the default of `peer.listener`. See `docs/listeners.md`.

mod address;
#[cfg(test)]
mod listeners_test;
mod named;
mod notes;
mod quorum;
mod registry;
mod security;

use std::net::IpAddr;

use self::address::{is_loopback, is_wildcard, overlap};
pub(crate) use self::quorum::QuorumSettings;
pub(crate) use self::security::Plaintext;
use super::keys::*;
use super::{Listener, Reader};
use crate::types::listener::{ListenerName, SecurityProtocol};
use crate::types::roles::Roles;
use crate::types::{HostPort, NodeId};

const ZOOKEEPER: &str = "zookeeper.connect";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedListener {
    /// The name of the setting that defines this listener, for error messages.
    pub key: &'static str,
    pub name: ListenerName,
    pub protocol: SecurityProtocol,
    /// The bind address and the advertised address. An empty bind host means every interface.
    pub addresses: Listener,
}

#[derive(Debug, Clone)]
pub struct Topology {
    pub roles: Roles,
    /// The client listeners; empty on a dedicated controller. Views with one client address per broker show the first.
    pub(crate) clients: Vec<NamedListener>,
    /// The listeners that serve only other nodes; the first is advertised. Empty if other nodes use the
    /// inter-broker listener.
    pub peers: Vec<NamedListener>,
    pub(crate) inter_broker: (ListenerName, SecurityProtocol),
    /// The name and protocol of the first of `controller.listener.names`. A broker-only node connects to it,
    /// but does not bind it.
    pub controller: Option<(ListenerName, SecurityProtocol)>,
    pub(crate) plaintext: Plaintext,
    pub admin: Listener,
    /// True if the admin listener may fall back to another port than the default, because `admin.listener` is unset in a
    /// configuration written for Kafka.
    pub(crate) admin_may_move: bool,
    /// The listener of the built-in schema registry, if it is enabled.
    pub(crate) registry: Option<Listener>,
    pub(crate) quorum: QuorumSettings,
    /// Warnings about settings that are valid but probably not intended.
    pub notes: Vec<String>,
    /// The listeners on non-loopback addresses that accept unauthenticated connections.
    pub unauthenticated: Vec<String>,
}

impl Topology {
    /// The advertised address of the first client listener with this protocol, or else of the first client listener.
    pub fn client_address(&self, protocol: SecurityProtocol) -> Option<&HostPort> {
        let fitting = self.clients.iter().find(|it| it.protocol == protocol);
        fitting.or(self.clients.first()).map(|it| &it.addresses.advertised)
    }

    /// Returns true if any client or peer listener binds a non-loopback address.
    pub fn is_exposed(&self) -> bool {
        self.clients.iter().chain(&self.peers).any(|it| !is_loopback(&it.addresses.bind.host))
    }

    /// The SASL_PLAINTEXT listeners on non-loopback addresses, as `NAME://HOST:PORT`.
    pub fn unencrypted_logins(&self) -> Vec<String> {
        let exposed = self.clients.iter().chain(&self.peers).filter(|it| {
            it.protocol == SecurityProtocol::SaslPlaintext && !is_loopback(&it.addresses.bind.host)
        });
        exposed.map(|it| format!("{}://{}", it.name, it.addresses.bind)).collect()
    }

    /// Whether other nodes connect to this client listener.
    pub(crate) fn is_shared(&self, listener: &NamedListener) -> bool {
        self.peers.is_empty() && listener.name == self.inter_broker.0
    }

    /// Returns true if `listener` is the secured controller listener, and `controller.listener.plaintext` lets it
    /// accept plaintext too.
    pub(crate) fn accepts_plaintext(&self, listener: &ListenerName) -> bool {
        self.plaintext != Plaintext::Refuse
            && self.controller.as_ref().is_some_and(|(name, _)| name == listener)
    }

    /// The peer listeners of the initial voters. Empty if only bootstrap servers are set.
    pub fn voters(&self) -> &[(NodeId, HostPort)] {
        &self.quorum.voters
    }

    /// The listener to which other nodes connect.
    pub fn peer(&self) -> &NamedListener {
        let shared = || self.clients.iter().find(|listener| self.is_shared(listener));
        self.peers.first().or_else(shared).expect("every node has a listener for peers")
    }

    /// The first client listener. A dedicated controller has none and gives its peer listener.
    pub fn client(&self) -> &NamedListener {
        self.clients.first().unwrap_or_else(|| self.peer())
    }

    /// The effective values, for display, of the listener settings whose defaults are derived from other settings.
    pub(super) fn derived_texts(&self) -> Vec<(String, String)> {
        let mut texts = vec![(PEER_LISTENER.to_owned(), self.peer().addresses.bind.to_string())];
        if self.clients.iter().any(|listener| listener.name != ListenerName::default()) {
            let all =
                self.clients.iter().map(|it| format!("{}://{}", it.name, it.addresses.advertised));
            texts.push((ADVERTISED_LISTENERS.to_owned(), all.collect::<Vec<_>>().join(",")));
        }
        texts
    }
}

impl<'a> Reader<'a> {
    pub(super) fn topology(&mut self, node_id: NodeId) -> Topology {
        let roles = self.roles();
        let mut quorum = self.quorum(node_id, roles);
        let own_voter = quorum.voters.iter().find(|(id, _)| *id == node_id).map(|(_, at)| at);
        let named = self.named_listeners(roles, own_voter);
        let has_inter_broker = named.clients.iter().any(|it| it.name == named.inter_broker.0);
        let mut peers = named.controllers;
        let is_shared = roles == Roles::Broker && has_inter_broker;
        if self.given(PEER_LISTENER).is_some() || (peers.is_empty() && !is_shared) {
            let addresses =
                self.single_listener(PEER_LISTENER, ADVERTISED_PEER_LISTENER, own_voter);
            let stands_for =
                if is_shared { Some(&named.inter_broker) } else { named.controller.as_ref() };
            let plain = || (ListenerName::new("PEER"), SecurityProtocol::Plaintext);
            let (name, protocol) = stands_for.cloned().unwrap_or_else(plain);
            peers.retain(|listener| !overlap(&listener.addresses.bind, &addresses.bind));
            peers.insert(0, NamedListener { key: PEER_LISTENER, name, protocol, addresses });
        } else if self.given(ADVERTISED_PEER_LISTENER).is_some() {
            match peers.first_mut() {
                Some(peer) => {
                    let address = self.single_address(ADVERTISED_PEER_LISTENER);
                    peer.addresses.advertised = self.reachable(ADVERTISED_PEER_LISTENER, address);
                }
                None => self.problems.push(format!(
                    "{ADVERTISED_PEER_LISTENER} needs {PEER_LISTENER} on a broker-only node; \
                     without both, other nodes use the inter-broker listener"
                )),
            }
        }
        // Kafka accepts a wildcard address for the node's own entry.
        if let Some(peer) = peers.first().map(|peer| &peer.addresses.advertised) {
            let own = quorum.voters.iter_mut().find(|(id, _)| *id == node_id);
            if let Some((_, address)) = own.filter(|(_, address)| is_wildcard(&address.host)) {
                address.clone_from(peer);
            }
            if quorum.voters.is_empty() && quorum.bootstrap_servers.is_empty() {
                quorum.voters.push((node_id, peer.clone()));
            }
        }
        let mut topology = Topology {
            roles,
            clients: named.clients,
            peers,
            inter_broker: named.inter_broker,
            plaintext: self.plaintext(named.controller.as_ref()),
            controller: named.controller,
            admin: self.single_listener(ADMIN_LISTENER, ADVERTISED_ADMIN_LISTENER, None),
            registry: self.registry_listener(roles),
            admin_may_move: self.is_kafka_style()
                && self.given(ADMIN_LISTENER).or(self.given(ADVERTISED_ADMIN_LISTENER)).is_none(),
            quorum,
            notes: Vec::new(),
            unauthenticated: Vec::new(),
        };
        self.check_ports(&topology);
        self.check_controller_addresses(node_id, &topology);
        self.check_zookeeper(node_id, &topology);
        topology.unauthenticated = self.check_security(&topology);
        topology.notes = self.topology_notes(node_id, &topology);
        topology
    }

    /// Refuses the first start of a broker that expects to find the others in ZooKeeper.
    fn check_zookeeper(&mut self, node_id: NodeId, topology: &Topology) {
        let has_quorum = self.given(VOTERS).or(self.given(BOOTSTRAP_SERVERS)).is_some();
        if self.given(ZOOKEEPER).is_some() && !has_quorum && !self.has_cluster(node_id) {
            let own = &topology.peer().addresses.advertised;
            self.problems.push(format!(
                "ZooKeeper is not used, so each broker with this {ZOOKEEPER} would form a cluster of its own. Set \
                 {VOTERS}=ID@HOST:PORT,... on every broker, or {VOTERS}={node_id}@{own} if this is the only one"
            ));
        }
    }

    pub(super) fn peer_source(&mut self) -> Option<IpAddr> {
        self.given(PEER_SOURCE).map(|_| self.parsed(PEER_SOURCE, IpAddr::from([127, 0, 0, 1])))
    }

    /// The value of a setting, unless it is unset or empty.
    fn given(&self, key: &str) -> Option<&'a str> {
        self.set.get(key).map(|text| text.trim()).filter(|text| !text.is_empty())
    }

    /// Whether the configuration was written for Kafka, which has no peer or admin listener.
    fn is_kafka_style(&self) -> bool {
        [ROLES, CONTROLLER_LISTENERS, BOOTSTRAP_SERVERS, PROTOCOL_MAP, ZOOKEEPER, "broker.id"]
            .iter()
            .any(|key| self.given(key).is_some())
    }

    /// Reads a listener that has its own pair of settings, `key` and `advertised_key`. `default` overrides
    /// the default of `key`.
    fn single_listener(
        &mut self,
        key: &str,
        advertised_key: &str,
        default: Option<&HostPort>,
    ) -> Listener {
        let default = default.filter(|_| self.given(key).is_none()).cloned();
        let bind = default.unwrap_or_else(|| self.single_address(key));
        let advertised = match self.given(advertised_key) {
            Some(_) => self.single_address(advertised_key),
            None => bind.clone(),
        };
        Listener { bind, advertised: self.reachable(advertised_key, advertised) }
    }

    fn single_address(&mut self, key: &str) -> HostPort {
        let text = self.text(key);
        let is_admin = [ADMIN_LISTENER, ADVERTISED_ADMIN_LISTENER].contains(&key);
        let secured = super::tls::strip_https(text).filter(|_| is_admin);
        let bare = secured.unwrap_or_else(|| text.trim().trim_start_matches("PLAINTEXT://"));
        address::parse(bare).unwrap_or_else(|reason| {
            self.problems.push(format!("{key}={text}: {reason}"));
            address::placeholder()
        })
    }

    /// Returns the address to advertise: an empty host becomes the machine's name. A wildcard address is
    /// recorded as a problem.
    fn reachable(&mut self, key: &str, mut address: HostPort) -> HostPort {
        if address.host.is_empty() {
            match address::machine_name() {
                Ok(name) => address.host = name,
                Err(reason) => self.problems.push(format!("{reason}; set a host in {key}")),
            }
        } else if is_wildcard(&address.host) {
            self.problems.push(format!(
                "cannot advertise the wildcard address {address}; \
                 set {key} to an address that others can connect to"
            ));
        }
        address
    }

    /// Records a problem if a voter or bootstrap address is that of one of this node's client listeners. A node that
    /// already belongs to a cluster is exempt, because it has the correct addresses stored.
    fn check_controller_addresses(&mut self, node_id: NodeId, topology: &Topology) {
        let is_same = |one: &HostPort, other: &HostPort| {
            let hosts =
                [&one.host, &other.host].map(|it| if it == "localhost" { "127.0.0.1" } else { it });
            one.port != 0 && one.port == other.port && hosts[0].eq_ignore_ascii_case(hosts[1])
        };
        let QuorumSettings { voters, bootstrap_servers, .. } = &topology.quorum;
        let is_here = |at: &HostPort| {
            is_loopback(&at.host)
                || is_wildcard(&at.host)
                || voters.iter().any(|(id, own)| *id == node_id && own == at)
                || address::machine_name().is_ok_and(|name| name.eq_ignore_ascii_case(&at.host))
        };
        let voters = voters.iter().map(|(_, address)| (VOTERS, address));
        for (key, address) in
            voters.chain(bootstrap_servers.iter().map(|it| (BOOTSTRAP_SERVERS, it)))
        {
            let is_there = |it: &&NamedListener| {
                let Listener { bind, advertised } = &it.addresses;
                is_same(advertised, address)
                    || is_same(bind, address)
                    || (overlap(bind, address) && is_here(address))
            };
            if let Some(NamedListener { name, .. }) = topology.clients.iter().find(is_there)
                && !topology.peers.iter().any(|it| it.addresses.bind.port == address.port)
                && !self.has_cluster(node_id)
            {
                self.problems.push(format!(
                    "{key}: {address} is this node's client listener {name}; list the controller listeners instead"
                ));
            }
        }
    }

    fn check_ports(&mut self, topology: &Topology) {
        let all: Vec<_> = topology.clients.iter().chain(&topology.peers).collect();
        for (index, later) in all.iter().enumerate() {
            let bind = &later.addresses.bind;
            let earlier = all[..index].iter().find(|it| overlap(&it.addresses.bind, bind));
            let Some(NamedListener { name, .. }) = earlier else { continue };
            self.problems.push(match later.key {
                PEER_LISTENER => format!(
                    "{PEER_LISTENER}={bind}: the port is in use by listener {name}; \
                     set another {PEER_LISTENER}, or name that listener in {CONTROLLER_LISTENERS}"
                ),
                _ => format!(
                    "{LISTENERS}: {name} and {} both use port {}; each needs its own",
                    later.name, bind.port
                ),
            });
        }
    }
}
