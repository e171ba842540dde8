//! Wraps the service that answers other nodes. It applies this node's request policy to client requests that they
//! forward to its controller, and answers their calls that report controller mutation quota usage or ask for health
//! conditions.

use std::sync::Arc;

use super::parts::Parts;
use crate::controller::ControllerReply;
use crate::net::{BoxFuture, FrameReader, FrameWriter, PeerService, Reply};
use crate::protocol::native::{Frame, Kind, NodeHello, WireError};
use crate::service::Policy;

pub(super) struct WithPolicy {
    pub(super) parts: Arc<Parts>,
    pub(super) policy: Policy,
}

impl PeerService for WithPolicy {
    fn on_call(
        self: Arc<Self>,
        from: Option<NodeHello>,
        frame: Frame,
    ) -> BoxFuture<'static, Result<Reply, WireError>> {
        if frame.kind == Kind::ChargeMutations {
            return Box::pin(async move { super::quotas::on_charge(&self.policy, &frame) });
        }
        if let Some(reply) = self.policy.monitor.as_ref().and_then(|it| it.serve(&frame)) {
            return Box::pin(async move { Ok(reply.await) });
        }
        match self.policy.refuse_forwarded(&frame) {
            Some(refusal) => {
                Box::pin(async move { Ok(Reply::new(&Err::<ControllerReply, _>(refusal))) })
            }
            None => self.parts.clone().on_call(from, frame),
        }
    }

    fn on_connected(&self, node: NodeHello) {
        self.parts.on_connected(node);
    }

    fn on_disconnected(&self, node: NodeHello) {
        self.parts.on_disconnected(node);
    }

    fn on_replica_stream(
        self: Arc<Self>,
        node: NodeHello,
        reader: FrameReader,
        writer: FrameWriter,
    ) {
        self.parts.clone().on_replica_stream(node, reader, writer);
    }
}
