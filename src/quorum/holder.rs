//! Protects the identity of a running member from other processes that claim it.
//!
//! A node that runs on a copied data directory normally keeps itself out of the quorum (`admission`). These checks run
//! on the receiving side, so they also stop a process with an empty directory, and a copy that runs an older release.

use openraft::async_runtime::WatchReceiver;

use super::Inner;
use super::admission::survey::{Found, Query};
use super::raft::Member;
use crate::metadata::MetadataImage;
use crate::net::ProbeOutcome;
use crate::protocol::native::{NodeHello, WireError};
use crate::types::log::warn;
use crate::types::{HostPort, tasks};

impl Inner {
    pub(super) async fn probe_holder(&self, address: &HostPort) -> ProbeOutcome {
        let within = self.config.timing.election_max;
        let probed = tasks::timeout(within, self.transport.probe(address, within)).await;
        probed.unwrap_or_else(|_| ProbeOutcome::Unknown(format!("no answer within {within:?}")))
    }

    /// Returns true if another process with the node id of `claimant` answers at `address`.
    async fn is_held(&self, address: &HostPort, claimant: &NodeHello) -> bool {
        let ProbeOutcome::Alive(who) = self.probe_holder(address).await else { return false };
        if who.node_id != claimant.node_id || who.incarnation == claimant.incarnation {
            return false;
        }
        // The process there may itself be a copy, or belong to another cluster.
        let query = Query::new(self.identity.incarnation, &MetadataImage::default());
        who.incarnation == self.identity.incarnation
            || match self.survey_one(address, query).await {
                Found::Peer(peer) => !peer.report.is_copy,
                Found::Rival | Found::Silent => true,
                Found::Vacant => false,
            }
    }

    /// Refuses Raft messages and controller calls from a process that uses the node id of another running quorum
    /// member. That member's address is probed only if the sender is neither the registered process nor one accepted
    /// before.
    pub(super) async fn check_sender(&self, from: Option<&NodeHello>) -> Result<(), WireError> {
        let Some(from) = from else { return Ok(()) };
        let registered =
            self.images.borrow().broker(from.node_id).map(|it| it.registration.incarnation);
        if registered != Some(from.incarnation)
            && !self.contacts.was_accepted(from)
            && let Some(address) = self.listed_address(from)
            && self.is_held(&address, from).await
        {
            return Err(WireError::NotReady(self.refuse_copy(from, &address)));
        }
        self.contacts.on_message(from);
        Ok(())
    }

    fn listed_address(&self, node: &NodeHello) -> Option<HostPort> {
        let disk = node.directory_id.raft_node_id();
        let members = self.raft.server_metrics().borrow_watched().membership_config.clone();
        let moved = self.moved.lock().get(&disk).cloned();
        moved
            .or_else(|| self.gate.state().listed.remove(&disk))
            .or_else(|| members.get_node(&disk).map(|member| member.peer.clone()))
    }

    /// Returns the reason why `claimant` may not take over the disk of member `holder`, or `None` if it may. An error
    /// means that the claimant must ask again.
    pub(super) async fn check_move(
        &self,
        holder: &Member,
        claimant: Option<&NodeHello>,
    ) -> Result<Option<String>, WireError> {
        let Some(claimant) = claimant else { return Ok(None) };
        if self.is_held(&holder.peer, claimant).await {
            return Ok(Some(self.refuse_copy(claimant, &holder.peer)));
        }
        self.check_heartbeats(holder, Some(claimant))
    }

    /// Like [`Inner::check_move`], returns why `claimant` may not take over the disk of the quorum member `holder`, but
    /// decides only by whether messages still arrive from `holder`, without probing it.
    pub(super) fn check_heartbeats(
        &self,
        holder: &Member,
        claimant: Option<&NodeHello>,
    ) -> Result<Option<String>, WireError> {
        let Some(claimant) = claimant else { return Ok(None) };
        let Member { node_id, peer } = holder;
        let is_this_node =
            *node_id == self.identity.node_id && claimant.incarnation != self.identity.incarnation;
        if !is_this_node && self.contacts.rival_silence(*node_id, claimant.incarnation).is_none() {
            return Ok(None);
        }
        let reason = format!("node {node_id} at {peer} still sends heartbeats");
        // A holder whose machine has just failed falls silent sooner than this.
        let patience = 2 * self.contacts.silence_max;
        if is_this_node || self.contacts.on_refused(claimant).is_some_and(|it| it > patience) {
            warn!(%node_id, holder = %peer, "refused a second process of a running node");
            return Ok(Some(format!("{reason}; stop it first, or give this node its own id")));
        }
        Err(WireError::NotReady(reason))
    }

    fn refuse_copy(&self, claimant: &NodeHello, holder: &HostPort) -> String {
        let node_id = claimant.node_id;
        if self.contacts.on_refused(claimant).is_none() {
            warn!(%node_id, %holder, "refused a second process of a running node");
        }
        format!(
            "this data directory is a copy: node {node_id} is running at {holder}; \
             `kontiki cluster clone` makes a copy an independent cluster"
        )
    }
}
