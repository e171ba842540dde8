//! The connection limits of a node's client listeners.

use std::collections::BTreeMap;

use super::tls::ADMIN;
use super::{Config, Topology};
use crate::net::{ConnectionLimits, listener_prefix};

impl Config {
    /// `dynamic` holds the settings that were changed at run time.
    pub(crate) fn connection_limits(
        &self,
        topology: &Topology,
        dynamic: &BTreeMap<String, String>,
    ) -> Result<ConnectionLimits, String> {
        let clients: Vec<_> = topology.clients.iter().map(|it| it.name.as_str()).collect();
        let others = topology.peers.iter().map(|it| it.name.as_str()).chain([ADMIN]);
        for name in others.filter(|name| !clients.contains(name)) {
            let prefix = listener_prefix(name) + "max.connection";
            let mut limits = self.texts.iter().filter(|(key, _)| key.starts_with(&prefix));
            if let Some((key, _)) = limits.find(|(_, value)| value.parse::<i32>() != Ok(i32::MAX)) {
                return Err(format!("{key}: only client listeners have this limit; remove it"));
            }
        }
        // A program may have changed the public field after loading.
        let connections_max = self.connections_max.to_string();
        let fixed = |key: &str| match key {
            super::keys::CONNECTIONS => Some(&connections_max),
            _ => self.texts.get(key),
        };
        let setting = |key: &str| dynamic.get(key).or_else(|| fixed(key)).map(String::as_str);
        let mut limits = ConnectionLimits::parse(&clients, setting)?;
        limits.protected = (clients.len() > 1).then(|| topology.inter_broker.0.as_str().into());
        Ok(limits)
    }
}
