//! Warnings about listener and quorum settings that are valid but probably not intended.

use super::address::is_loopback;
use super::{Topology, ZOOKEEPER};
use crate::config::Reader;
use crate::config::keys::*;
use crate::types::NodeId;
use crate::types::roles::Roles;

/// Leader election settings that the controller takes from the brokers, and that have no effect on
/// a dedicated controller.
const BROKER_DEFAULTS: [&str; 3] =
    ["auto.demotion.enable", "unclean.leader.election.enable", "unclean.recovery.timeout.ms"];

impl Reader<'_> {
    pub(super) fn topology_notes(&self, node_id: NodeId, topology: &Topology) -> Vec<String> {
        let mut notes = Vec::new();
        let quorum = &topology.quorum;
        let has_quorum = self.given(VOTERS).or(self.given(BOOTSTRAP_SERVERS)).is_some();
        let expects_quorum = self.given(ZOOKEEPER).or(self.given(ROLES)).is_some();
        if !has_quorum && expects_quorum && self.has_cluster(node_id) {
            let zookeeper = self.given(ZOOKEEPER).map_or("", |_| "ZooKeeper is not used, and ");
            notes.push(format!(
                "{zookeeper}neither {VOTERS} nor {BOOTSTRAP_SERVERS} is set: this node keeps the voters in its \
                 stored metadata (`kontiki quorum status`); on an empty disk it may form a separate cluster"
            ));
        } else if !has_quorum && self.given(ROLES).is_some() {
            notes.push(format!(
                "neither {VOTERS} nor {BOOTSTRAP_SERVERS} is set: this node is the only voter of its own cluster"
            ));
        }
        let voters = quorum.voters.iter().map(|(_, address)| address);
        let mut controllers = voters.chain(&quorum.bootstrap_servers);
        if let Some(remote) = controllers.find(|address| !is_loopback(&address.host)) {
            let peer = &topology.peer().addresses.advertised;
            if is_loopback(&peer.host) {
                notes.push(format!(
                    "this node advertises the loopback address {peer} to other nodes, but a controller is at \
                     {remote}; nodes on other machines cannot reach it"
                ));
            }
            if let Some(first) = topology.clients.first()
                && topology.clients.iter().all(|it| is_loopback(&it.addresses.advertised.host))
            {
                notes.push(format!(
                    "this broker advertises the loopback address {} to clients; for clients on other machines, \
                     set {LISTENERS} (--listen) or {ADVERTISED_LISTENERS}",
                    first.addresses.advertised
                ));
            }
        }
        if let Some((text, id)) = self.given(CLUSTER_ID).zip(quorum.cluster_id)
            && id.to_string() != text
        {
            notes.push(format!("{CLUSTER_ID}={text} is not a canonical id; clients see {id}"));
        }
        if topology.roles == Roles::Controller {
            if self.given("min.insync.replicas") == Some("1") {
                notes.push("min.insync.replicas=1 applies only if every broker sets it".to_owned());
            }
            for key in BROKER_DEFAULTS.into_iter().filter(|key| self.given(key).is_some()) {
                notes.push(format!(
                    "{key} has no effect on a dedicated controller; set it on the brokers"
                ));
            }
        }
        notes
    }
}
