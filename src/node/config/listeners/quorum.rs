//! Reads a node's roles, and the settings with which it finds the metadata quorum.

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::GeneralPurpose;
use base64::engine::general_purpose::NO_PAD;
use xxhash_rust::xxh3::xxh3_128;

use super::address;
use crate::config::Reader;
use crate::config::keys::*;
use crate::metadata::config::list_items;
use crate::types::roles::Roles;
use crate::types::{ClusterId, HostPort, NodeId, Uuid};

#[derive(Debug, Clone)]
pub(crate) struct QuorumSettings {
    pub(crate) voters: Vec<(NodeId, HostPort)>,
    /// The controller addresses through which the node finds the quorum. Used only if `voters` is empty.
    pub(crate) bootstrap_servers: Vec<HostPort>,
    pub(crate) cluster_id: Option<ClusterId>,
    pub(crate) auto_join: bool,
    /// True if the node forms or joins its quorum by discovering controllers, rather than from a static voter list
    /// alone. That is the case if `process.roles`, `bootstrap_servers`, `cluster_id` or `auto_join` is set.
    pub(crate) needs_discovery: bool,
}

impl Reader<'_> {
    pub(super) fn roles(&mut self) -> Roles {
        let text = self.text(ROLES);
        match list_items(text).collect::<Vec<_>>()[..] {
            ["broker"] => Roles::Broker,
            ["controller"] => Roles::Controller,
            [] | ["broker", "controller"] | ["controller", "broker"] => Roles::Combined,
            _ => {
                let problem = format!("{ROLES}={text}: must be broker, controller or both");
                self.problems.push(problem);
                Roles::Combined
            }
        }
    }

    pub(super) fn quorum(&mut self, node_id: NodeId, roles: Roles) -> QuorumSettings {
        let problems_before = self.problems.len();
        let (voters, bootstrap_servers) = (self.voters(), self.bootstrap_servers());
        let is_listed = voters.iter().any(|(id, _)| *id == node_id);
        let has_roles = self.given(ROLES).is_some();
        let auto_join = self.parsed(AUTO_JOIN, false) && roles != Roles::Broker;
        let problem = match roles {
            _ if self.problems.len() > problems_before => None,
            Roles::Broker if is_listed => {
                Some(format!("node {node_id} is in {VOTERS}, but only controllers vote"))
            }
            Roles::Broker if voters.is_empty() && bootstrap_servers.is_empty() => {
                Some(format!("set {BOOTSTRAP_SERVERS} or {VOTERS} to the controllers' addresses"))
            }
            Roles::Broker => None,
            _ => (has_roles && !voters.is_empty() && !is_listed).then(|| {
                format!("node {node_id} is not in {VOTERS}; add it in this file, which does not make it a voter of a running cluster, or set {ROLES}=broker")
            }),
        };
        self.problems.extend(problem.map(|problem| format!("{ROLES}={roles}: {problem}")));
        let cluster_id = self.given(CLUSTER_ID).map(cluster_id);
        let needs_discovery =
            has_roles || auto_join || cluster_id.is_some() || !bootstrap_servers.is_empty();
        QuorumSettings { voters, bootstrap_servers, cluster_id, auto_join, needs_discovery }
    }

    fn voters(&mut self) -> Vec<(NodeId, HostPort)> {
        let mut voters = Vec::new();
        for voter in list_items(self.text(VOTERS)) {
            let parsed = voter.split_once('@').and_then(|(id, address)| {
                let id = id.parse().ok().filter(|id| *id >= 0)?;
                Some((NodeId(id), remote_address(address)?))
            });
            match parsed {
                Some((id, _)) if voters.iter().any(|(other, _)| *other == id) => {
                    self.problems.push(format!("{VOTERS}: node {id} stands there twice"));
                }
                Some(voter) => voters.push(voter),
                None => self.problems.push(format!("{VOTERS}: {voter:?} is not ID@HOST:PORT")),
            }
        }
        voters
    }

    fn bootstrap_servers(&mut self) -> Vec<HostPort> {
        let mut servers = Vec::new();
        for item in list_items(self.text(BOOTSTRAP_SERVERS)) {
            match remote_address(item).filter(|address| address.port != 0) {
                Some(address) => servers.push(address),
                None => {
                    self.problems.push(format!("{BOOTSTRAP_SERVERS}: {item:?} is not HOST:PORT"))
                }
            }
        }
        servers
    }
}

/// Parses a controller's address; `None` if it is invalid or has no host. As in Kafka, a listener
/// name before it is ignored.
fn remote_address(text: &str) -> Option<HostPort> {
    let (_, address) = address::parse_named(text).ok()?;
    (!address.host.is_empty()).then_some(address)
}

/// Converts `cluster.id` to a 16-byte id. Kafka accepts any text, so text that is not the base64
/// form of a non-zero id is hashed.
fn cluster_id(text: &str) -> ClusterId {
    let engine = GeneralPurpose::new(&URL_SAFE, NO_PAD.with_decode_allow_trailing_bits(true));
    let decoded = engine.decode(text).ok().and_then(|bytes| bytes.try_into().ok()).map(Uuid);
    let hashed = || Uuid(xxh3_128(text.as_bytes()).to_be_bytes());
    decoded.filter(|id| !id.is_zero()).unwrap_or_else(hashed)
}
