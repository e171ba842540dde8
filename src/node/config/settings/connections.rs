//! The connection limits of a node's client listeners.

use std::collections::BTreeMap;

use crate::config::keys::CONNECTIONS;
use crate::config::tls::ADMIN;
use crate::config::{Texts, Topology};
use crate::net::{ConnectionLimits, listener_prefix};
use crate::types::listener::ListenerName;

/// The connection limits from the static configuration. Dynamic settings override them key by key.
#[derive(Debug, Clone)]
pub(crate) struct ConnectionSettings {
    clients: Vec<ListenerName>,
    inter_broker: ListenerName,
    statics: BTreeMap<String, String>,
}

impl ConnectionSettings {
    pub(super) fn read(
        texts: &Texts,
        topology: &Topology,
        connections_max: usize,
    ) -> Result<Self, String> {
        let mut statics = texts.all();
        statics.retain(|key, _| key.contains("max.connection"));
        // The given value may be above the highest usable one.
        statics.insert(CONNECTIONS.to_owned(), connections_max.to_string());
        let clients: Vec<_> = topology.clients.iter().map(|it| it.name.clone()).collect();
        let others = topology.peers.iter().map(|it| it.name.as_str()).chain([ADMIN]);
        for name in others.filter(|name| clients.iter().all(|client| client.as_str() != *name)) {
            let prefix = listener_prefix(name) + "max.connection";
            let mut limits = statics.iter().filter(|(key, _)| key.starts_with(&prefix));
            if let Some((key, _)) = limits.find(|(_, value)| value.parse::<i32>() != Ok(i32::MAX)) {
                return Err(format!("{key}: only client listeners have this limit; remove it"));
            }
        }
        let settings = Self { clients, inter_broker: topology.inter_broker.0.clone(), statics };
        settings.limits(&BTreeMap::new())?;
        Ok(settings)
    }

    /// Computes the effective connection limits, with the settings in `dynamic` overriding the
    /// static ones. Call it once per change.
    pub(crate) fn limits(
        &self,
        dynamic: &BTreeMap<String, String>,
    ) -> Result<ConnectionLimits, String> {
        let clients: Vec<_> = self.clients.iter().map(ListenerName::as_str).collect();
        let setting =
            |key: &str| dynamic.get(key).or_else(|| self.statics.get(key)).map(String::as_str);
        let mut limits = ConnectionLimits::parse(&clients, setting)?;
        limits.protected = (clients.len() > 1).then(|| self.inter_broker.as_str().into());
        Ok(limits)
    }
}
