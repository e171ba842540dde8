//! Adds a node's named listeners and authorizer settings to each registration of its broker.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::broker::{ControlPlane, Unanswered};
use crate::config::Topology;
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, Refusal};
use crate::metadata::MetadataImage;
use crate::net::BoxFuture;
use crate::protocol::native::QuorumStatus;
use crate::quorum::Quorum;
use crate::security::acl::AclGuard;

/// The broker's `ControlPlane`: it passes calls to the quorum, and adds this node's listeners to
/// broker registrations.
#[derive(Debug)]
pub(super) struct WithListeners {
    pub(super) quorum: Quorum,
    pub(super) topology: Topology,
    /// A fingerprint of the authorizer's settings, added to the registration so that brokers with different settings
    /// can be detected. `None` without an authorizer.
    pub(super) authorizer: Option<String>,
    pub(super) acl_guard: Option<Arc<AclGuard>>,
}

impl ControlPlane for WithListeners {
    fn images(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.quorum.images()
    }

    fn clock(&self) -> Arc<crate::types::cluster_clock::ClusterClock> {
        self.quorum.clock()
    }

    fn note_losses(&self, losses: &[crate::metadata::losses::Loss]) {
        self.quorum.note_losses(losses);
    }

    fn is_rewound(&self) -> bool {
        self.quorum.is_rewound()
    }

    fn forget_rewind(&self) -> std::io::Result<()> {
        self.quorum.forget_rewind()
    }

    fn submit(
        &self,
        mut call: ControllerCall,
        within: Duration,
    ) -> BoxFuture<'static, Result<Result<ControllerReply, Refusal>, Unanswered>> {
        if let ControllerRequest::RegisterBroker(request) = &mut call.request {
            let features = &mut request.registration.features;
            for listener in &self.topology.clients {
                let name = &listener.name;
                features.listeners.insert(name.clone(), listener.addresses.advertised.clone());
                features.protocols.insert(name.clone(), listener.protocol);
            }
            features.inter_broker = Some(self.topology.inter_broker.0.clone());
            features.authorizer.clone_from(&self.authorizer);
        }
        let is_from_client = call.principal.starts_with("User:");
        if let Some(guard) =
            self.acl_guard.clone().filter(|it| is_from_client && it.admit_change().is_err())
        {
            let quorum = self.quorum.clone();
            return Box::pin(async move {
                match super::acl_guard::admit_change(&guard, &quorum, within).await? {
                    Ok(()) => ControlPlane::submit(&quorum, call, within).await,
                    Err(refusal) => Ok(Err(refusal)),
                }
            });
        }
        ControlPlane::submit(&self.quorum, call, within)
    }

    fn status(&self) -> QuorumStatus {
        self.quorum.status()
    }
}
