//! Keeps a node without an authorizer from serving a cluster that has ACLs.
//!
//! This check needs up-to-date metadata. Until the node has caught up with the metadata log, it answers requests only
//! from the metadata that it started with, and only if that metadata shows no use of ACLs. An unsecured cluster can
//! thus be inspected while it has no quorum.

use std::sync::Arc;

use tokio::sync::watch;

use super::AclSettings;
use crate::controller::Refusal;
use crate::metadata::MetadataImage;
use crate::protocol::ErrorCode;
use crate::types::roles::Roles;

#[derive(Debug)]
pub struct AclGuard {
    images: watch::Receiver<Arc<MetadataImage>>,
    /// The metadata log index at startup, if that metadata has neither ACLs nor a broker with an authorizer. Otherwise
    /// `None`. A node that has not caught up yet serves clients only while its metadata is at this index.
    open_index: Option<u64>,
    roles: Roles,
    /// Whether the cluster had ACLs when this node caught up with the metadata. `None` until then.
    had_acls: watch::Sender<Option<bool>>,
}

impl AclGuard {
    pub fn new(images: watch::Receiver<Arc<MetadataImage>>, roles: Roles) -> Arc<Self> {
        let image = images.borrow().clone();
        let is_open = image.acls().is_empty()
            && image
                .brokers
                .values()
                .all(|it| AclSettings::fingerprint_of(&it.registration).is_none());
        let open_index = is_open.then_some(image.index);
        Arc::new(Self { images, open_index, roles, had_acls: watch::Sender::new(None) })
    }

    pub fn reason() -> String {
        format!(
            "the cluster has ACLs, but this node has no authorizer; set authorizer.class.name={} and the \
             super.users of the other nodes, or set allow.unenforced.acls=true to let every client do everything",
            AclSettings::STANDARD_CLASS
        )
    }

    /// Records whether the cluster has ACLs. Call this once, when the node's metadata has caught up.
    pub fn decide(&self) {
        self.had_acls.send_replace(Some(self.has_acls()));
    }

    pub fn is_decided(&self) -> bool {
        self.had_acls.borrow().is_some()
    }

    /// Waits until the metadata has caught up, and returns true if the node must stop because the cluster has ACLs.
    /// Always false for a dedicated controller.
    pub async fn stops_node(&self) -> bool {
        let _ = self.had_acls.subscribe().wait_for(Option::is_some).await;
        self.readiness().is_err()
    }

    pub fn readiness(&self) -> Result<(), String> {
        match *self.had_acls.borrow() {
            None => Err(catching_up().message),
            Some(true) if self.roles != Roles::Controller => Err(Self::reason()),
            Some(_) => Ok(()),
        }
    }

    /// Checks whether this node, which has no authorizer, may serve a new connection or HTTP request.
    pub fn admit(&self) -> Result<(), Refusal> {
        if !self.is_decided() && self.open_index == Some(self.images.borrow().index) {
            return Ok(());
        }
        self.admit_change()
    }

    /// Checks whether this node, which has no authorizer, may forward a client's request to the active controller.
    pub fn admit_change(&self) -> Result<(), Refusal> {
        let had_acls = (*self.had_acls.borrow()).ok_or_else(catching_up)?;
        let is_closed = if self.roles == Roles::Controller { self.has_acls() } else { had_acls };
        if is_closed {
            return Err(Refusal::new(ErrorCode::ClusterAuthorizationFailed, Self::reason()));
        }
        Ok(())
    }

    fn has_acls(&self) -> bool {
        !self.images.borrow().acls().is_empty()
    }
}

fn catching_up() -> Refusal {
    Refusal::new(ErrorCode::LeaderNotAvailable, "catching up with the cluster's metadata")
}
