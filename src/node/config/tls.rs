//! Loads the TLS settings of every listener that this node serves or dials.
//!
//! Invariant: a setting that promises protection either takes effect or stops the start.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use super::keys::*;
use super::{NamedListener, Problems, Texts, Topology, saved};
use crate::metadata::config::list_items;
use crate::net::listener_prefix;
use crate::net::tls::{Metrics, Settings, Tls, Usage, asks_for_tls};
use crate::types::listener::{ListenerName, SecurityProtocol};
use crate::types::roles::Roles;

/// The name of the admin listener in `listener.name.admin.` settings.
pub(super) const ADMIN: &str = "ADMIN";

const CLIENT_AUTH: &str = "ssl.client.auth";

type Explicit = BTreeMap<String, String>;

/// A node's TLS contexts for its listeners and for its connections to other nodes. In every field,
/// `None` means plaintext.
#[derive(Debug, Default)]
pub(crate) struct NodeTls {
    listeners: BTreeMap<ListenerName, Arc<Tls>>,
    pub(crate) admin: Option<Arc<Tls>>,
    /// The TLS context for connections to the controller listeners of other nodes.
    pub(crate) to_controllers: Option<Arc<Tls>>,
    /// The TLS context for connections to the inter-broker listeners of other nodes.
    pub(crate) to_brokers: Option<Arc<Tls>>,
    pub(crate) metrics: Metrics,
    pub(crate) notes: Vec<String>,
}

impl NodeTls {
    pub(crate) fn of(&self, listener: &ListenerName) -> Option<Arc<Tls>> {
        self.listeners.get(listener).cloned()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Tls>> {
        self.listeners.values().chain(&self.admin)
    }

    /// Returns true if replication must use the inter-broker listener, because that has TLS and the
    /// controller listener does not.
    pub(crate) fn diverts_replication(&self) -> bool {
        self.to_controllers.is_none() && self.to_brokers.is_some()
    }
}

impl Texts {
    /// Loads the node's TLS contexts. Key stores and trust stores that were set dynamically take precedence
    /// over the static ones.
    pub(super) fn tls(
        &self,
        topology: &Topology,
        metadata_dir: &Path,
    ) -> Result<NodeTls, Problems> {
        let set = self.explicit.clone();
        let brokers = broker_listener(&set, topology);
        let mut usages = BTreeMap::new();
        for listener in topology.clients.iter().chain(&topology.peers) {
            if listener.protocol.has_tls() {
                usages.insert(&listener.name, Usage::Accept);
            }
        }
        for (name, protocol) in topology.controller.iter().chain(brokers) {
            if protocol.has_tls() {
                let is_served = usages.get(name).is_some_and(|usage| *usage != Usage::Dial);
                usages.insert(name, if is_served { Usage::Both } else { Usage::Dial });
            }
        }
        let (mut tls, mut problems) = (NodeTls::default(), unknown_listeners(&set, topology));
        // A dedicated controller follows no dynamic settings, although it may have been a broker.
        let is_broker = topology.roles != Roles::Controller;
        let saved = if is_broker { saved::read(metadata_dir)? } else { BTreeMap::new() };
        let with_sasl = sasl_ssl_listeners(topology);
        let mut sasl_set = set.clone();
        // As in Kafka, only the setting with the listener's prefix applies to SASL_SSL (KIP-684).
        let client_auth = sasl_set.remove(CLIENT_AUTH).filter(|it| asks_for_tls(CLIENT_AUTH, it));
        let mut load = |name: &str, usage| {
            let set = if with_sasl.contains(name) { &sasl_set } else { &set };
            let loaded = Tls::load_rotated(settings(set, name, usage), &saved, tls.metrics.clone());
            let advice = match saved.keys().any(|key| key.starts_with(&listener_prefix(name))) {
                true => format!(
                    "; its stores were set at run time: repair them, or delete {} to start with the static ones",
                    metadata_dir.join(saved::SAVED_SETTINGS).display()
                ),
                false => String::new(),
            };
            loaded.map_err(|it| problems.push(format!("{it} (listener {name}){advice}"))).ok()
        };
        for (name, usage) in usages {
            tls.listeners.extend(load(name.as_str(), usage).map(|it| (name.clone(), it)));
        }
        if set.get(ADMIN_LISTENER).is_some_and(|address| strip_https(address).is_some()) {
            tls.admin = load(ADMIN, Usage::Accept);
        }
        tls.to_controllers = topology.controller.as_ref().and_then(|(name, _)| tls.of(name));
        tls.to_brokers = brokers.and_then(|(name, _)| tls.of(name));
        tls.notes = notes(&tls);
        tls.notes.extend(unnamed_hosts(&set, &tls, topology));
        for name in with_sasl.iter().filter(|_| client_auth.is_some()) {
            let key = listener_prefix(name) + CLIENT_AUTH;
            if !set.contains_key(&key) {
                tls.notes.push(format!(
                    "{CLIENT_AUTH} does not apply to the SASL_SSL listener {name}; {key} does"
                ));
            }
        }
        if problems.is_empty() {
            problems = contradictions(&set, &tls, topology);
        }
        if problems.is_empty() { Ok(tls) } else { Err(Problems(problems)) }
    }
}

/// Strips the `https://` or `ssl://` scheme from an admin address. `None` if the address has neither, and
/// so does not use TLS.
pub(super) fn strip_https(address: &str) -> Option<&str> {
    let (scheme, rest) = address.trim().split_once("://")?;
    ["https", "ssl"].iter().any(|it| it.eq_ignore_ascii_case(scheme)).then_some(rest)
}

fn sasl_ssl_listeners(topology: &Topology) -> BTreeSet<&str> {
    let served = topology.clients.iter().chain(&topology.peers);
    served
        .filter(|it| it.protocol == SecurityProtocol::SaslSsl)
        .map(|it| it.name.as_str())
        .collect()
}

fn settings(set: &Explicit, listener: &str, usage: Usage) -> Settings {
    Settings::of_listener(listener, usage, |key| set.get(key).map(String::as_str))
}

/// The listener whose TLS settings are used to connect to brokers. Kafka's dedicated controllers never connect to
/// brokers, so their files may not describe the inter-broker listener; the controller listener is used in that case.
fn broker_listener<'a>(
    set: &Explicit,
    topology: &'a Topology,
) -> Option<&'a (ListenerName, SecurityProtocol)> {
    let (name, protocol) = &topology.inter_broker;
    let is_named = [INTER_BROKER_LISTENER, INTER_BROKER_PROTOCOL]
        .iter()
        .any(|key| set.get(*key).is_some_and(|value| !value.is_empty()));
    let controller = topology.controller.as_ref();
    let borrows_stores = controller.is_some_and(|(_, own)| own == protocol)
        && !settings(set, name.as_str(), Usage::Dial).has_stores();
    match topology.roles {
        Roles::Controller if !is_named || borrows_stores => controller,
        _ => Some(&topology.inter_broker),
    }
}

/// Returns a problem for each per-listener TLS or connection limit setting that names no known listener. With a misspelt
/// name, the setting would be silently ignored.
fn unknown_listeners(set: &Explicit, topology: &Topology) -> Vec<String> {
    let mapped = set.get(PROTOCOL_MAP).into_iter().flat_map(|map| list_items(map));
    let mapped = mapped.filter_map(|item| Some(item.split_once(':')?.0.trim()));
    let own = topology.clients.iter().chain(&topology.peers).map(|it| it.name.as_str());
    let dialled =
        topology.controller.iter().chain([&topology.inter_broker]).map(|it| it.0.as_str());
    let prefixes: Vec<_> =
        mapped.chain(own).chain(dialled).chain([ADMIN]).map(listener_prefix).collect();
    let is_known = |key: &str| prefixes.iter().any(|prefix| key.starts_with(prefix));
    let protects = |key: &str| key.contains(".ssl.") || key.contains(".max.connection");
    (set.keys().filter(|key| key.starts_with("listener.name.") && protects(key) && !is_known(key)))
        .map(|key| format!("{key}: no such listener; use a name from {LISTENERS}, in lower case"))
        .collect()
}

/// Returns a problem for each setting that asks for TLS where this node does not use it.
fn contradictions(set: &Explicit, tls: &NodeTls, topology: &Topology) -> Vec<String> {
    let mut problems = Vec::new();
    let mut refuse = |prefix: &str, reason: &str| {
        let found = set.iter().filter(|(key, value)| {
            key.strip_prefix(prefix).is_some_and(|key| asks_for_tls(key, value))
        });
        problems.extend(found.map(|(key, _)| format!("{key}: {reason}, or remove the setting")));
    };
    // A dedicated controller often shares these settings with the brokers.
    if tls.all().next().is_none() && topology.roles != Roles::Controller {
        refuse("", &format!("no listener uses SSL; add one to {LISTENERS}"));
    }
    for NamedListener { name, protocol, .. } in topology.clients.iter().chain(&topology.peers) {
        if tls.of(name).is_none() && name.as_str() != ADMIN {
            let (plain, secured) = (protocol.name(), protocol.name().replace("PLAINTEXT", "SSL"));
            let reason = format!("the listener is {plain}; set {name}:{secured} in {PROTOCOL_MAP}");
            refuse(&listener_prefix(name.as_str()), &reason);
        }
    }
    if tls.admin.is_none() {
        if tls.of(&ListenerName::new(ADMIN)).is_none() {
            refuse(&listener_prefix(ADMIN), &format!("set {ADMIN_LISTENER}=https://HOST:PORT"));
        }
        if set.get(ADVERTISED_ADMIN_LISTENER).is_some_and(|it| strip_https(it).is_some()) {
            problems.push(format!("{ADVERTISED_ADMIN_LISTENER}: {ADMIN_LISTENER} is not https"));
        }
    }
    // Other nodes could not tell which listener's protocol and stores a separate port has.
    let has_peer_tls = tls.to_controllers.is_some() || tls.to_brokers.is_some();
    if topology.roles == Roles::Broker && has_peer_tls && !topology.peers.is_empty() {
        problems.push(format!(
            "{PEER_LISTENER}: with TLS between nodes, a broker-only node must use its inter-broker listener; \
             set {INTER_BROKER_LISTENER} and leave {PEER_LISTENER} unset"
        ));
    }
    problems
}

/// Returns a warning for each listener whose certificate does not name its advertised host, unless host name
/// verification is off.
fn unnamed_hosts(set: &Explicit, tls: &NodeTls, topology: &Topology) -> Vec<String> {
    let served = topology.clients.iter().chain(&topology.peers);
    let served = served.map(|it| (it.name.as_str(), tls.of(&it.name), &it.addresses));
    // HTTP callers choose the host themselves, so a default says nothing about it.
    let admin = tls.admin.clone().filter(|_| set.contains_key(ADVERTISED_ADMIN_LISTENER));
    let notes = served.chain([(ADMIN, admin, &topology.admin)]).filter_map(|(name, tls, addresses)| {
        let (tls, host) = (tls?, &addresses.advertised.host);
        (tls.verifies_host_names() && tls.omits_host(host)).then(|| {
            format!(
                "the certificate of listener {name} does not name its advertised host {host}, so clients and nodes \
                 will refuse it; add the host as a subject alternative name, or advertise a host that it names"
            )
        })
    });
    notes.collect()
}

fn notes(tls: &NodeTls) -> Vec<String> {
    let mut notes: Vec<_> = tls.all().flat_map(|it| it.notes()).collect();
    notes.sort();
    notes.dedup();
    if tls.diverts_replication() {
        notes.push(
            "the controller listener is plaintext: replication is encrypted, but metadata is not"
                .to_owned(),
        );
    }
    notes
}

#[cfg(test)]
#[path = "tls_test.rs"]
mod tests;
