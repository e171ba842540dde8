//! The trait through which the request-handling layer uses its node, whether that is a broker or a dedicated
//! controller.

use std::sync::Arc;
use std::time::Duration;

use crate::broker::Broker;
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, Refusal};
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
    /// Forwards `request` to the active controller, and waits until every live broker has applied the resulting change.
    fn admin<'a>(
        &'a self,
        principal: &'a str,
        request: ControllerRequest,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<ControllerReply, Refusal>>;

    /// Like [`Node::admin`], for a request that may carry an idempotency key. The default implementation drops the key;
    /// a node that serves native-protocol clients passes it on.
    fn forward(
        &self,
        call: ControllerCall,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<ControllerReply, Refusal>> {
        Box::pin(async move { self.admin(&call.principal, call.request, timeout).await })
    }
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

    fn admin<'a>(
        &'a self,
        principal: &'a str,
        request: ControllerRequest,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<ControllerReply, Refusal>> {
        self.forward(ControllerCall::new(principal, request), timeout)
    }

    fn forward(
        &self,
        call: ControllerCall,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<ControllerReply, Refusal>> {
        Box::pin(self.0.admin_call(call, timeout))
    }
}
