//! Loads the SASL settings of every listener that this node serves or dials.
//!
//! Invariant: a setting that promises authentication either takes effect or stops the start.

mod unused;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use super::keys::{INTER_BROKER_LISTENER, INTER_BROKER_PROTOCOL};
use super::tls::ADMIN;
use super::{Problems, Texts, Topology};
use crate::net::listener_prefix;
use crate::security::sasl::oauth::oidc::Provider;
use crate::security::sasl::{
    Authenticator, ClientLogin, ENABLED_MECHANISMS, Mechanism, Settings, Shared,
};
use crate::types::listener::{ListenerName, SecurityProtocol};
use crate::types::roles::Roles;

pub(super) const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";
pub(super) const INTER_BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";

type Explicit = BTreeMap<String, String>;

/// A node's SASL authenticators for its listeners, and its logins to other nodes. In every field, `None`
/// means that SASL is not used.
#[derive(Debug, Default)]
pub(crate) struct NodeSasl {
    listeners: BTreeMap<ListenerName, Arc<Authenticator>>,
    /// The admin listener's authenticator, if that listener has its own `sasl.enabled.mechanisms`.
    pub(crate) admin: Option<Arc<Authenticator>>,
    /// The SASL login for connections to the controller listeners of other nodes.
    pub(crate) to_controllers: Option<ClientLogin>,
    /// The SASL login for connections to the inter-broker listeners of other nodes.
    pub(crate) to_brokers: Option<ClientLogin>,
    /// The identity provider of console logins.
    pub(crate) provider: Option<Arc<Provider>>,
    pub(crate) shared: Shared,
    pub(crate) notes: Vec<String>,
}

impl NodeSasl {
    pub(crate) fn of(&self, listener: &ListenerName) -> Option<Arc<Authenticator>> {
        self.listeners.get(listener).cloned()
    }

    pub(crate) fn listeners(&self) -> BTreeMap<ListenerName, Arc<Authenticator>> {
        self.listeners.clone()
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &Arc<Authenticator>> {
        self.listeners.values().chain(&self.admin)
    }

    fn load_logins(&mut self, set: &Explicit, topology: &Topology) -> Result<(), String> {
        if let Some(controller) = &topology.controller {
            self.to_controllers = self.login(set, controller, CONTROLLER_MECHANISM)?;
        }
        let login = self.login(set, &topology.inter_broker, INTER_BROKER_MECHANISM);
        // Kafka's dedicated controllers never dial brokers, so their files may have no credentials for that.
        let is_named =
            [INTER_BROKER_LISTENER, INTER_BROKER_PROTOCOL].iter().any(|key| is_given(set, key));
        let borrows = !is_named || (login.is_err() && self.to_controllers.is_some());
        self.to_brokers = match topology.roles {
            Roles::Controller if borrows => self.to_controllers.clone(),
            _ => login?,
        };
        Ok(())
    }

    /// Loads the SASL login that this node uses on the given listener of other nodes; `None` if the listener
    /// has no SASL. `key` is the setting that selects the mechanism.
    pub(super) fn login(
        &self,
        set: &Explicit,
        (name, protocol): &(ListenerName, SecurityProtocol),
        key: &str,
    ) -> Result<Option<ClientLogin>, String> {
        if !protocol.has_sasl() {
            return Ok(None);
        }
        let load = || -> Result<ClientLogin, String> {
            let mechanism = if is_given(set, key) {
                set[key].parse().map_err(|reason| format!("{key}: {reason}"))?
            } else {
                let enabled = Authenticator::enabled_in(set, name.as_str())?;
                if enabled.contains(&Mechanism::Gssapi) { Mechanism::Gssapi } else { enabled[0] }
            };
            let served = self.of(name);
            if served.as_ref().is_some_and(|it| !it.mechanisms().contains(&mechanism)) {
                return Err(format!("{key}: {mechanism} is not in {ENABLED_MECHANISMS}"));
            }
            let settings = Settings::of_listener(set, name.as_str(), mechanism);
            let login = ClientLogin::new(&settings)?;
            match served.map(|it| it.accept_own(&login)) {
                Some(Err(reason)) => Err(settings.required_jaas()?.problem(reason)),
                _ => Ok(login),
            }
        };
        load()
            .map(Some)
            .map_err(|it| format!("{it} (nodes log in to the {} listener {name})", protocol.name()))
    }
}

impl Texts {
    /// Loads and validates the node's SASL settings. Reads the JAAS file, if one is used.
    pub(super) fn sasl(
        &self,
        topology: &Topology,
        metadata_dir: &Path,
    ) -> Result<NodeSasl, Problems> {
        let set = self.explicit.clone();
        let (mut sasl, mut problems) = (NodeSasl::default(), unused::problems(&set, topology));
        let served: BTreeMap<_, _> = topology
            .clients
            .iter()
            .chain(&topology.peers)
            .map(|it| (&it.name, it.protocol))
            .collect();
        for (name, protocol) in served.into_iter().filter(|(_, protocol)| protocol.has_sasl()) {
            match Authenticator::load(&set, name.as_str(), &sasl.shared) {
                Ok(loaded) => sasl.listeners.extend([(name.clone(), loaded)]),
                Err(problem) => {
                    problems.push(format!("{problem} ({} listener {name})", protocol.name()))
                }
            }
        }
        if admin_has_sasl(&set) {
            let loaded = Authenticator::load(&set, ADMIN, &sasl.shared);
            sasl.admin = loaded.map_err(|it| problems.push(format!("{it} (admin listener)"))).ok();
        }
        let texts = super::oidc::with_console_prefix(self.all(), &set);
        sasl.provider = Provider::load(&texts).map_err(|it| problems.push(it)).ok().flatten();
        if problems.is_empty() {
            problems.extend(
                sasl.load_logins(&self.with_saved_renewal(metadata_dir, topology.roles), topology)
                    .err(),
            );
        }
        sasl.notes = unused::notes(&set, &sasl, topology);
        sasl.notes.extend(super::oidc::notes(&set, &sasl, topology));
        if problems.is_empty() { Ok(sasl) } else { Err(Problems(problems)) }
    }
}

/// The security protocol of each listener that this node serves or connects to.
fn protocols(topology: &Topology) -> BTreeMap<ListenerName, SecurityProtocol> {
    let served =
        topology.clients.iter().chain(&topology.peers).map(|it| (it.name.clone(), it.protocol));
    topology.controller.iter().chain([&topology.inter_broker]).cloned().chain(served).collect()
}

/// Whether this node serves or dials a listener with SASL.
pub(super) fn uses_sasl(set: &Explicit, topology: &Topology) -> bool {
    admin_has_sasl(set) || protocols(topology).values().any(|protocol| protocol.has_sasl())
}

fn admin_has_sasl(set: &Explicit) -> bool {
    is_given(set, &(listener_prefix(ADMIN) + ENABLED_MECHANISMS))
}

fn is_given(set: &Explicit, key: &str) -> bool {
    set.get(key).is_some_and(|value| !value.is_empty())
}
