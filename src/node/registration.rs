//! Adds a node's named listeners to each registration of its broker.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::broker::{ControlPlane, Unanswered};
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, Refusal};
use crate::metadata::MetadataImage;
use crate::net::BoxFuture;
use crate::protocol::native::QuorumStatus;
use crate::quorum::Quorum;
use crate::types::HostPort;
use crate::types::listener::ListenerName;

/// The quorum as the broker uses it.
#[derive(Debug)]
pub(super) struct WithListeners {
    pub(super) quorum: Quorum,
    pub(super) advertised: Vec<(ListenerName, HostPort)>,
}

impl ControlPlane for WithListeners {
    fn images(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.quorum.images()
    }

    fn submit(
        &self,
        mut call: ControllerCall,
        within: Duration,
    ) -> BoxFuture<'static, Result<Result<ControllerReply, Refusal>, Unanswered>> {
        if let ControllerRequest::RegisterBroker(request) = &mut call.request {
            for (name, address) in &self.advertised {
                request.registration.advertise(name, address);
            }
        }
        ControlPlane::submit(&self.quorum, call, within)
    }

    fn status(&self) -> QuorumStatus {
        self.quorum.status()
    }
}
