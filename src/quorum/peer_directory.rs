//! Tells which listener of which node a peer address is, so that it can be dialled with the right protocol.

use std::sync::{Arc, Weak};

use openraft::async_runtime::WatchReceiver;

use super::{Inner, Quorum};
use crate::metadata::MetadataImage;
use crate::types::HostPort;
use crate::types::roles::Roles;

/// Looks up nodes by their peer addresses. Holds the quorum weakly, because the quorum's own
/// connections hold this directory.
#[derive(Debug)]
pub struct PeerDirectory(Weak<Inner>);

impl Quorum {
    pub fn peer_directory(&self) -> PeerDirectory {
        PeerDirectory(Arc::downgrade(&self.inner))
    }
}

impl PeerDirectory {
    /// Whether the address is known as the inter-broker listener of a broker-only node. A voter's address never is.
    pub fn is_broker_only(&self, peer: &HostPort) -> bool {
        let Some(node) = self.0.upgrade() else { return false };
        let members = node.raft.server_metrics().borrow_watched().membership_config.clone();
        if members.voter_ids().filter_map(|id| members.get_node(&id)).any(|it| it.peer == *peer) {
            return false;
        }
        // A broker is dialled before it registers, but after it has introduced itself.
        if let Some((_, profile)) = node.contacts.profiles().iter().find(|(_, it)| it.peer == *peer)
        {
            return profile.roles == Roles::Broker;
        }
        let image = node.images.borrow().clone();
        let mut listeners = image.brokers.values().flat_map(|it| it.registration.listeners());
        listeners.any(|(_, address)| address == *peer)
    }

    /// The peer addresses of all voters and learners.
    pub fn members(&self) -> Vec<HostPort> {
        let Some(node) = self.0.upgrade() else { return Vec::new() };
        let members = node.raft.server_metrics().borrow_watched().membership_config.clone();
        members.nodes().map(|(_, it)| it.peer.clone()).collect()
    }

    /// The peer addresses of the voters, and of the controller that admitted this node.
    pub fn controllers(&self) -> Vec<HostPort> {
        let Some(node) = self.0.upgrade() else { return Vec::new() };
        let members = node.raft.server_metrics().borrow_watched().membership_config.clone();
        let voters = members.voter_ids().filter_map(|id| Some(members.get_node(&id)?.peer.clone()));
        voters.chain(node.contacts.admitted_by.lock().clone()).collect()
    }

    pub fn image(&self) -> Option<Arc<MetadataImage>> {
        Some(self.0.upgrade()?.images.borrow().clone())
    }
}
