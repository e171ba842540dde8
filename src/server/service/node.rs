//! The trait through which the request-handling layer uses its node, whether that is a broker or a dedicated
//! controller.

use std::sync::Arc;
use std::time::Duration;

use crate::broker::Broker;
use crate::controller::{ControllerCall, ControllerReply, Refusal};
use crate::metadata::MetadataImage;
use crate::net::BoxFuture;
use crate::protocol::native::{ConfigView, QuorumStatus};
use crate::types::ConfigResource;

/// The node that serves requests: a broker, a dedicated controller, or a stand-in in tests.
pub trait Node: Send + Sync + 'static {
    /// The latest metadata image that this node has published.
    fn image(&self) -> Arc<MetadataImage>;
    fn quorum_status(&self) -> QuorumStatus;
    /// Checks whether the node is ready to serve clients. The error is the reason why it is not.
    fn readiness(&self) -> Result<(), String>;
    fn describe_configs(&self, resource: &ConfigResource) -> Result<Vec<ConfigView>, Refusal>;
    /// Forwards `call` to the active controller, and waits until every live broker has applied the resulting change.
    fn forward(
        &self,
        call: ControllerCall,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<ControllerReply, Refusal>>;
}

/// A broker as a [`Node`].
pub(super) struct BrokerNode(pub(super) Arc<Broker>);

impl Node for BrokerNode {
    fn image(&self) -> Arc<MetadataImage> {
        self.0.image()
    }

    fn quorum_status(&self) -> QuorumStatus {
        self.0.quorum_status()
    }

    fn readiness(&self) -> Result<(), String> {
        self.0.readiness()
    }

    fn describe_configs(&self, resource: &ConfigResource) -> Result<Vec<ConfigView>, Refusal> {
        self.0.describe_configs(resource)
    }

    fn forward(
        &self,
        call: ControllerCall,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<ControllerReply, Refusal>> {
        Box::pin(self.0.admin(call, timeout))
    }
}
