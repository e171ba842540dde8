//! The security protocol of each listener, and the rule that unauthenticated listeners stay on loopback.

use std::collections::BTreeMap;

use super::address::is_loopback;
use super::{NamedListener, Topology};
use crate::admin::Anonymous;
use crate::config::Reader;
use crate::config::keys::*;
use crate::config::tls::{ADMIN, strip_https};
use crate::metadata::config::list_items;
use crate::net::tls::{Settings, Usage};
use crate::types::listener::{ListenerName, SecurityProtocol};

pub(super) type Protocols = BTreeMap<ListenerName, SecurityProtocol>;

/// The value of `controller.listener.plaintext`: whether the secured controller listener still uses, only accepts, or
/// refuses plaintext. It lets operators secure that listener in rolling restarts, because nodes with equal or adjacent
/// values can connect to each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Plaintext {
    Use,
    Accept,
    Refuse,
}

impl Reader<'_> {
    pub(super) fn plaintext(
        &mut self,
        controller: Option<&(ListenerName, SecurityProtocol)>,
    ) -> Plaintext {
        let Some(text) = self.given(CONTROLLER_PLAINTEXT) else { return Plaintext::Refuse };
        let is_secured = controller.is_some_and(|(_, it)| *it != SecurityProtocol::Plaintext);
        let reason = match text.to_ascii_lowercase().as_str() {
            "use" if is_secured => return Plaintext::Use,
            "accept" if is_secured => return Plaintext::Accept,
            "refuse" if is_secured => return Plaintext::Refuse,
            "use" | "accept" | "refuse" => format!(
                "the controller listener is PLAINTEXT; name it in {CONTROLLER_LISTENERS}, and give it another protocol in {PROTOCOL_MAP}"
            ),
            _ => "expected use, accept or refuse".to_owned(),
        };
        self.problems.push(format!("{CONTROLLER_PLAINTEXT}={text}: {reason}"));
        Plaintext::Refuse
    }

    pub(super) fn protocols<'n>(
        &mut self,
        controller_names: &[ListenerName],
        bound: impl Iterator<Item = &'n ListenerName>,
    ) -> Protocols {
        let Some(text) = self.given(PROTOCOL_MAP) else {
            // As in Kafka, controller listeners default to PLAINTEXT only where no listener is secured.
            let is_plain = bound.cloned().chain(controller_names.iter().cloned()).all(|name| {
                matches!(name.as_str().parse(), Ok(SecurityProtocol::Plaintext) | Err(_))
            });
            let names = controller_names.iter().filter(|_| is_plain);
            return names.map(|name| (name.clone(), SecurityProtocol::Plaintext)).collect();
        };
        let mut protocols = Protocols::new();
        for item in list_items(text) {
            let pair = item.split_once(':').ok_or_else(|| format!("{item:?} is not NAME:PROTOCOL"));
            let added = pair.and_then(|(name, protocol)| {
                let protocol: SecurityProtocol = protocol.trim().parse()?;
                match protocols.insert(ListenerName::new(name.trim()), protocol) {
                    Some(other) if other != protocol => Err(format!("{name} has two protocols")),
                    _ => Ok(()),
                }
            });
            self.problems.extend(added.err().map(|reason| format!("{PROTOCOL_MAP}: {reason}")));
        }
        protocols
    }

    /// The security protocol of listener `name`. A listener that is named after a protocol needs no
    /// entry in `protocols`.
    pub(super) fn protocol(
        &mut self,
        protocols: &mut Protocols,
        name: &ListenerName,
    ) -> SecurityProtocol {
        *protocols.entry(name.clone()).or_insert_with(|| {
            name.as_str().parse().unwrap_or_else(|_| {
                self.problems.push(format!(
                    "listener {name} has no security protocol; add it to {PROTOCOL_MAP}, for example as {name}:PLAINTEXT"
                ));
                SecurityProtocol::Plaintext
            })
        })
    }

    /// Returns the non-loopback listeners that accept unauthenticated connections, and records a problem
    /// unless `allow.unauthenticated.listeners` permits them.
    pub(super) fn check_security(&mut self, topology: &Topology) -> Vec<String> {
        let listeners = || topology.clients.iter().chain(&topology.peers);
        let mut open: Vec<_> = listeners()
            .filter(|it| !is_loopback(&it.addresses.bind.host))
            .filter(|it| !self.authenticates(it) || topology.accepts_plaintext(&it.name))
            .map(|NamedListener { key, name, addresses, .. }| match *key {
                LISTENERS => format!("{name}://{}", addresses.bind),
                _ => format!("{key}={}", addresses.bind),
            })
            .collect();
        let admin_authenticates = self.admin_rules(topology).anonymous != Anonymous::Everywhere
            || (strip_https(self.text(ADMIN_LISTENER)).is_some()
                && self.requires_certificate(ADMIN));
        for (key, it) in [
            (ADMIN_LISTENER, Some(&topology.admin)),
            (REGISTRY_LISTENERS, topology.registry.as_ref()),
        ] {
            let exposed = it.filter(|it| !is_loopback(&it.bind.host) && !admin_authenticates);
            open.extend(exposed.map(|it| format!("{key}={}", it.bind)));
        }
        let is_allowed = self.given(ALLOW_UNAUTHENTICATED).is_some()
            && self.parsed(ALLOW_UNAUTHENTICATED, false);
        if !open.is_empty() && !is_allowed {
            self.problems.push(format!(
                "listeners beyond loopback would accept unauthenticated connections ({}); \
                 set {ALLOW_UNAUTHENTICATED}=true if the network is trusted, or use SASL, or SSL with ssl.client.auth=required",
                open.join(", ")
            ));
        }
        open
    }

    /// Returns true if every client must authenticate. On a dedicated controller, the clients are those of its
    /// controller listeners.
    pub(in crate::config) fn requires_logins(&self, topology: &Topology) -> bool {
        let Topology { clients, peers, .. } = topology;
        let served = if clients.is_empty() { peers } else { clients };
        served.iter().all(|it| self.authenticates(it) && !topology.accepts_plaintext(&it.name))
    }

    fn authenticates(&self, listener: &NamedListener) -> bool {
        match listener.protocol {
            SecurityProtocol::Plaintext => false,
            SecurityProtocol::Ssl => self.requires_certificate(listener.name.as_str()),
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => true,
        }
    }

    fn requires_certificate(&self, listener: &str) -> bool {
        Settings::of_listener(listener, Usage::Accept, |key| self.set.get(key).copied())
            .requires_client_certificate()
    }
}
