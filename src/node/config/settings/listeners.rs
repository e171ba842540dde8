//! The listeners of a node: their addresses, TLS, SASL and connection limits.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use super::{ConnectionSettings, RequestSettings, both};
use crate::admin::Access;
use crate::config::{NodeSasl, NodeTls, PeerSecurity, Problems, Texts, Topology};

#[derive(Debug)]
pub(crate) struct ListenerSettings {
    /// The listeners as configured, before they are bound: a port may still be 0.
    pub(crate) topology: Topology,
    /// Where connections to other nodes come from.
    pub(crate) peer_source: Option<IpAddr>,
    pub(crate) tls: NodeTls,
    pub(crate) sasl: NodeSasl,
    pub(crate) peers: Arc<PeerSecurity>,
    /// The access rules of the admin listener. Their audit log is not set yet, because the
    /// node starts it later.
    pub(crate) admin: Access,
    pub(crate) connections: ConnectionSettings,
}

impl ListenerSettings {
    pub(in crate::config) fn read(
        texts: &Texts,
        topology: Topology,
        peer_source: Option<IpAddr>,
        metadata_dir: &Path,
        requests: &RequestSettings,
    ) -> Result<Self, Problems> {
        let security =
            both(texts.tls(&topology, metadata_dir), texts.sasl(&topology, metadata_dir));
        let security = security.and_then(|(tls, sasl)| {
            let peers = Arc::new(texts.peer_security(&topology, &tls, &sasl)?);
            Ok((texts.admin_access(&topology, &sasl)?, tls, sasl, peers))
        });
        let connections = ConnectionSettings::read(texts, &topology, requests.connections_max);
        let ((admin, tls, sasl, peers), connections) =
            both(security, connections.map_err(|problem| Problems(vec![problem])))?;
        Ok(Self { topology, peer_source, tls, sasl, peers, admin, connections })
    }

    /// Warnings about listener, TLS, SASL and peer settings that are valid but that the operator should review.
    pub(crate) fn notes(&self) -> impl Iterator<Item = &String> {
        let notes = [&self.topology.notes, &self.tls.notes, &self.sasl.notes, &self.peers.notes];
        notes.into_iter().flatten()
    }
}
