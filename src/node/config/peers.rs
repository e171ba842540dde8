//! Security between nodes: the TLS and SASL settings with which this node connects to others, and what its
//! listeners require of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::keys::*;
use super::listeners::Plaintext;
use super::sasl::{CONTROLLER_MECHANISM, INTER_BROKER_MECHANISM, NodeSasl};
use super::{NamedListener, NodeTls, Problems, Texts, Topology};
use crate::net::Dial;
use crate::net::tls::Tls;
use crate::security::acl::AclSettings;
use crate::security::node_principals::NodePrincipals;
use crate::security::sasl::{Authenticator, ClientLogin, Mechanism, Settings};
use crate::types::listener::{ListenerName, SecurityProtocol};
use crate::types::roles::Roles;

type Explicit = BTreeMap<String, String>;

#[derive(Debug, Default)]
pub(crate) struct PeerSecurity {
    pub(crate) principals: NodePrincipals,
    /// How to connect to controllers according to the controller listener's protocol, ignoring
    /// `controller.listener.plaintext`.
    pub(crate) to_controllers: Dial,
    dials_plaintext: bool,
    pub(crate) to_brokers: Dial,
    /// How to connect to each client listener of other brokers. All are needed, because another broker may use any as
    /// its inter-broker listener.
    pub(crate) by_listener: BTreeMap<ListenerName, Dial>,
    /// The controller and inter-broker listeners that authenticate.
    pub(crate) listeners: BTreeMap<ListenerName, PeerListener>,
    /// The listeners that admit no other node, because they cannot authenticate one, and it would bypass the authorizer.
    /// Only a node that is configured to be alone has any.
    pub(crate) closed: BTreeSet<ListenerName>,
    /// True if other nodes may send replication traffic to the inter-broker listener instead of the
    /// controller listener.
    pub(crate) serves_diverted: bool,
    /// True if some listener treats unauthenticated callers as cluster nodes.
    pub(crate) is_open: bool,
    pub(crate) notes: Vec<String>,
}

#[derive(Debug, Clone)]
pub(crate) struct PeerListener {
    pub(crate) name: ListenerName,
    pub(crate) protocol: SecurityProtocol,
    pub(crate) host: String,
    pub(crate) accepts_plaintext: bool,
    pub(crate) tls: Option<Arc<Tls>>,
    /// The SASL authenticator for other nodes. It is separate from that for clients: it knows no stored users or
    /// tokens, and has its own workers.
    pub(crate) authenticator: Option<Arc<Authenticator>>,
    pub(crate) own_login: Option<ClientLogin>,
}

impl PeerSecurity {
    pub(crate) fn current_to_controllers(&self) -> Dial {
        if self.dials_plaintext { Dial::default() } else { self.to_controllers.clone() }
    }

    /// Returns true if replication must use the inter-broker listener, because that has TLS and connections to the
    /// controller listener do not.
    pub(crate) fn diverts_replication(&self) -> bool {
        self.current_to_controllers().tls.is_none() && self.to_brokers.tls.is_some()
    }
}

impl Texts {
    pub(super) fn peer_security(
        &self,
        topology: &Topology,
        tls: &NodeTls,
        sasl: &NodeSasl,
    ) -> Result<PeerSecurity, Problems> {
        let loader = Loader { set: &self.explicit, topology, tls, sasl };
        loader.load().map_err(|problem| Problems(vec![problem]))
    }
}

struct Loader<'a> {
    set: &'a Explicit,
    topology: &'a Topology,
    tls: &'a NodeTls,
    sasl: &'a NodeSasl,
}

impl Loader<'_> {
    fn load(&self) -> Result<PeerSecurity, String> {
        let Self { topology, tls, sasl, .. } = self;
        let principals =
            NodePrincipals::parse(self.text(PEER_PRINCIPALS), self.text("super.users"))
                .map_err(|reason| format!("{PEER_PRINCIPALS}: {reason}"))?;
        let has_logins = sasl.to_controllers.is_some() || sasl.to_brokers.is_some();
        if topology.roles == Roles::Broker && has_logins && !topology.peers.is_empty() {
            return Err(format!(
                "{PEER_LISTENER}: with SASL between nodes, a broker-only node must use its inter-broker listener; \
                 set {INTER_BROKER_LISTENER} and leave {PEER_LISTENER} unset"
            ));
        }
        let mut security = PeerSecurity {
            principals,
            to_controllers: dial(tls.to_controllers.clone(), sasl.to_controllers.clone()),
            dials_plaintext: topology.plaintext == Plaintext::Use,
            to_brokers: dial(tls.to_brokers.clone(), sasl.to_brokers.clone()),
            by_listener: (topology.clients.iter())
                .map(|it| (it.name.clone(), dial(tls.of(&it.name), self.login(it))))
                .collect(),
            serves_diverted: tls.diverts_replication()
                || (tls.to_brokers.is_some() && topology.plaintext != Plaintext::Refuse),
            ..PeerSecurity::default()
        };
        let inter_broker = topology.clients.iter().find(|it| it.name == topology.inter_broker.0);
        for listener in topology.peers.iter().chain(inter_broker) {
            let loaded = self.listener(listener, &security.principals)?;
            security.listeners.extend(loaded.map(|it| (listener.name.clone(), it)));
        }
        if security.principals.is_explicit()
            && security.listeners.is_empty()
            && !has_logins
            && tls.to_controllers.is_none()
        {
            return Err(format!(
                "{PEER_PRINCIPALS}: no listener authenticates other nodes; use SASL, or SSL with ssl.client.auth=required"
            ));
        }
        let shared = inter_broker.filter(|it| topology.is_shared(it) || security.serves_diverted);
        for listener in topology.peers.iter().chain(shared) {
            self.review(listener, &mut security)?;
        }
        Ok(security)
    }

    fn text(&self, key: &str) -> &str {
        self.set.get(key).map_or("", |it| it.trim())
    }

    /// The SASL login that this node uses on the same-named listener of other nodes. Only the controller and
    /// inter-broker listeners require one.
    fn login(&self, listener: &NamedListener) -> Option<ClientLogin> {
        let named = (listener.name.clone(), listener.protocol);
        if self.topology.controller.as_ref() == Some(&named) {
            return self.sasl.to_controllers.clone();
        }
        if self.topology.inter_broker == named {
            return self.sasl.to_brokers.clone();
        }
        let key = if self.topology.peers.contains(listener) {
            CONTROLLER_MECHANISM
        } else {
            INTER_BROKER_MECHANISM
        };
        // Without listeners, so that the login does not become valid for clients.
        NodeSasl::default().login(self.set, &named, key).ok().flatten()
    }

    /// Builds the settings with which `listener` authenticates other nodes. `None` if it uses neither SASL nor
    /// client certificates.
    fn listener(
        &self,
        listener: &NamedListener,
        principals: &NodePrincipals,
    ) -> Result<Option<PeerListener>, String> {
        let NamedListener { name, protocol, addresses, .. } = listener;
        let (tls, own_login) = (self.tls.of(name), self.login(listener));
        if !protocol.has_sasl() && !tls.as_ref().is_some_and(|it| it.asks_for_certificates()) {
            return Ok(None);
        }
        let authenticator = self
            .sasl
            .of(name)
            .map(|it| self.authenticator(name, &it, own_login.as_ref(), principals));
        Ok(Some(PeerListener {
            name: name.clone(),
            protocol: *protocol,
            host: addresses.advertised.host.clone(),
            accepts_plaintext: self.topology.accepts_plaintext(name),
            tls,
            authenticator: authenticator
                .transpose()
                .map_err(|it| format!("{it} (listener {name})"))?,
            own_login,
        }))
    }

    fn authenticator(
        &self,
        name: &ListenerName,
        of_clients: &Authenticator,
        own: Option<&ClientLogin>,
        principals: &NodePrincipals,
    ) -> Result<Arc<Authenticator>, String> {
        let (set, mechanisms) = (self.set, of_clients.mechanisms());
        let shared = self.sasl.shared.without_credentials();
        let of_nodes = Authenticator::load_beside(Some(of_clients), set, name.as_str(), &shared)?;
        own.filter(|it| mechanisms.contains(&it.mechanism()))
            .map_or(Ok(()), |it| of_nodes.accept_own(it))?;
        // Kafka ignores user_NAME with SCRAM, so files may have forgotten ones. Only those in the explicit list count.
        for mechanism in
            mechanisms.into_iter().filter(|it| it.is_scram() && principals.is_explicit())
        {
            let Some(entry) = Settings::of_listener(set, name.as_str(), mechanism).jaas()? else {
                continue;
            };
            let is_own = |user: &str| {
                own.is_some_and(|it| (it.mechanism(), it.user()) == (mechanism, Some(user)))
            };
            for (option, password) in entry.options() {
                let user = option
                    .strip_prefix("user_")
                    .filter(|it| principals.contains(it) && !is_own(it));
                let Some(user) = user else { continue };
                let login = ClientLogin::with_password(mechanism, user, password)
                    .map_err(|it| entry.problem(it))?;
                of_nodes.accept_own(&login)?;
                // Nodes are also clients of each other, for the HTTP API.
                of_clients.accept_own(&login)?;
            }
        }
        Ok(of_nodes)
    }

    /// Returns true if the settings name no node but this one.
    fn is_alone(&self) -> bool {
        let (roles, quorum) = (self.topology.roles, &self.topology.quorum);
        roles == Roles::Combined
            && quorum.bootstrap_servers.is_empty()
            && quorum.voters.iter().all(|(id, _)| self.text(NODE_ID).parse() == Ok(id.0))
    }

    /// Reports the ways in which a client could act as a node on a listener that serves nodes. If the authorizer would
    /// deny that client, the listener is closed on a lone node, and the settings are refused on any other.
    fn review(&self, listener: &NamedListener, security: &mut PeerSecurity) -> Result<(), String> {
        let name = &listener.name;
        let remedy = match security.listeners.get(name) {
            _ if self.topology.accepts_plaintext(name) => {
                format!("finish the roll to {CONTROLLER_PLAINTEXT}=refuse")
            }
            None => "use SASL, or SSL with ssl.client.auth=required".to_owned(),
            Some(PeerListener { tls, own_login, .. }) => {
                if security.principals.contains_all() {
                    security.notes.push(format!("{PEER_PRINCIPALS}=User:* makes a node of every caller that listener {name} authenticates"));
                }
                let sends_secret = own_login.as_ref().is_some_and(|it| {
                    matches!(it.mechanism(), Mechanism::Plain | Mechanism::OAuthBearer)
                });
                if sends_secret && !tls.as_ref().is_some_and(|it| it.verifies_host_names()) {
                    security.notes.push(format!(
                        "nodes send their password or token to listener {name} without verifying the other side; \
                         use SCRAM, or SASL_SSL with ssl.endpoint.identification.algorithm=https"
                    ));
                }
                return Ok(());
            }
        };
        // Invalid settings of the authorizer are reported where they are read for use.
        let authorizer = AclSettings::parse(|key| Some(self.text(key))).ok().flatten();
        let has_authorizer = authorizer.is_some();
        if authorizer.is_some_and(|it| !it.allow_if_no_acl && !it.is_super_user("User:ANONYMOUS")) {
            let cause = format!(
                "listener {name} ({}) does not authenticate other nodes, so any caller could join the cluster and \
                 bypass every ACL",
                listener.addresses.bind
            );
            let remedy = format!("{remedy} (docs/securing-a-cluster.md)");
            if !self.is_alone() || self.topology.accepts_plaintext(name) {
                return Err(format!(
                    "{cause}; {remedy}, or add User:ANONYMOUS to super.users if every such caller is trusted"
                ));
            }
            security
                .notes
                .push(format!("no other node is admitted: {cause}; for a cluster, {remedy}"));
            security.closed.insert(name.clone());
            return Ok(());
        }
        security.is_open = true;
        let authenticates =
            self.sasl.all().next().is_some() || self.tls.all().any(|it| it.asks_for_certificates());
        if has_authorizer
            || authenticates
            || security.principals.is_explicit()
            || self.topology.accepts_plaintext(name)
        {
            let bypassed = if has_authorizer { ", bypassing every ACL" } else { "" };
            security.notes.push(format!(
                "INSECURE: listener {name} ({}) does not authenticate other nodes, so any caller can act as one and \
                 read or change data{bypassed}; {remedy} (docs/securing-a-cluster.md)",
                listener.addresses.bind
            ));
        }
        Ok(())
    }
}

fn dial(tls: Option<Arc<Tls>>, login: Option<ClientLogin>) -> Dial {
    Dial { tls, login: login.map(ClientLogin::into_credentials) }
}

#[cfg(test)]
#[path = "peers_test.rs"]
mod tests;
