//! Routes peer calls and admin requests to the quorum or, once it has started, to the broker.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::admin;
use crate::broker::Broker;
use crate::controller::{ControllerCall, ControllerReply, Refusal};
use crate::metadata::MetadataImage;
use crate::net::{BoxFuture, FrameReader, FrameWriter, PeerService, Reply};
use crate::protocol::ErrorCode;
use crate::protocol::native::{ConfigView, Frame, Kind, NodeHello, QuorumStatus, WireError};
use crate::quorum::Quorum;
use crate::storage::RecoveryProgress;
use crate::types::ConfigResource;

/// The components that serve peer calls and the admin port: the quorum, and the broker
/// once it has started.
#[derive(Debug)]
pub(super) struct Parts {
    pub(super) quorum: Quorum,
    pub(super) recovery: Arc<RecoveryProgress>,
    pub(super) broker: OnceLock<Arc<Broker>>,
}

impl admin::Node for Parts {
    /// The broker's metadata image or, until the broker has started, the quorum's.
    fn image(&self) -> Arc<MetadataImage> {
        self.broker.get().map_or_else(|| self.quorum.image(), |broker| broker.image())
    }

    fn quorum_status(&self) -> QuorumStatus {
        self.quorum.status()
    }

    fn readiness(&self) -> Result<(), String> {
        self.quorum.obstacle().map_or(Ok(()), Err)?;
        self.broker().map_err(|refusal| refusal.message)?.readiness()
    }

    fn describe_configs(&self, resource: &ConfigResource) -> Result<Vec<ConfigView>, Refusal> {
        self.broker()?.describe_configs(resource)
    }

    fn forward(
        &self,
        call: ControllerCall,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<ControllerReply, Refusal>> {
        Box::pin(async move { self.broker()?.admin(call, timeout).await })
    }
}

impl Parts {
    /// The broker or, while the node is starting, a retriable error that says what the
    /// node is waiting for.
    fn broker(&self) -> Result<&Arc<Broker>, Refusal> {
        const FORMING: &str = "this node is starting: it waits for the other initial voters";
        const JOINING: &str = "this node is starting: it waits for the cluster's metadata";
        self.broker.get().ok_or_else(|| {
            let why = self.quorum.obstacle().or_else(|| self.recovery.describe());
            let has_cluster = !self.quorum.status().cluster_id.is_zero();
            let why = why.unwrap_or_else(|| if has_cluster { JOINING } else { FORMING }.to_owned());
            Refusal::new(ErrorCode::LeaderNotAvailable, why)
        })
    }
}

impl PeerService for Parts {
    fn on_call(
        self: Arc<Self>,
        from: Option<NodeHello>,
        frame: Frame,
    ) -> BoxFuture<'static, Result<Reply, WireError>> {
        Box::pin(async move {
            match frame.kind {
                Kind::RaftAppend
                | Kind::RaftVote
                | Kind::RaftSnapshot
                | Kind::RaftTransferLeader
                | Kind::Form
                | Kind::Join
                | Kind::Controller
                | Kind::Authorized
                | Kind::Work
                | Kind::Inquiry => self.quorum.on_frame(from, frame).await,
                _ => match self.broker.get() {
                    Some(broker) => broker.on_peer_call(frame).await,
                    None => Err(WireError::NotReady("the broker is starting".to_owned())),
                },
            }
        })
    }

    fn on_connected(&self, node: NodeHello) {
        self.quorum.on_peer_connected(node);
    }

    fn on_disconnected(&self, node: NodeHello) {
        self.quorum.on_peer_lost(node);
    }

    fn on_replica_stream(
        self: Arc<Self>,
        node: NodeHello,
        reader: FrameReader,
        writer: FrameWriter,
    ) {
        // A follower that came too early connects again.
        if let Some(broker) = self.broker.get() {
            broker.on_replica_stream(node, reader, writer);
        }
    }
}
