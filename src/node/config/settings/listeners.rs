//! The listeners of a node: their addresses, TLS, SASL and connection limits.

use std::sync::Arc;

use super::{ConnectionSettings, both};
use crate::admin::Access;
use crate::config::{Config, NodeSasl, NodeTls, PeerSecurity, Problems, Topology};

#[derive(Debug)]
pub(crate) struct ListenerSettings {
    /// The listeners as configured, before they are bound: a port may still be 0.
    pub(crate) topology: Topology,
    pub(crate) tls: NodeTls,
    pub(crate) sasl: NodeSasl,
    pub(crate) peers: Arc<PeerSecurity>,
    /// The access rules of the admin listener. Their audit log is not set yet, because the
    /// node starts it later.
    pub(crate) admin: Access,
    pub(crate) connections: ConnectionSettings,
}

impl ListenerSettings {
    pub(super) fn read(config: &Config, topology: Topology) -> Result<Self, Problems> {
        let security =
            both(config.tls(&topology), config.sasl(&topology)).and_then(|(tls, sasl)| {
                let peers = Arc::new(config.peer_security(&topology, &tls, &sasl)?);
                Ok((config.admin_access(&topology, &sasl)?, tls, sasl, peers))
            });
        let connections = ConnectionSettings::read(config, &topology);
        let ((admin, tls, sasl, peers), connections) =
            both(security, connections.map_err(|problem| Problems(vec![problem])))?;
        Ok(Self { topology, tls, sasl, peers, admin, connections })
    }

    /// Warnings about listener, TLS, SASL and peer settings that are valid but that the operator should review.
    pub(crate) fn notes(&self) -> impl Iterator<Item = &String> {
        let notes = [&self.topology.notes, &self.tls.notes, &self.sasl.notes, &self.peers.notes];
        notes.into_iter().flatten()
    }
}
