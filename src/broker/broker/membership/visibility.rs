//! "What was answered is visible": after an admin request, every live broker serves its result (issue: Kafka does not
//! promise that, and its clients trip over it).
//!
//! The broker that answers asks each other live broker to say when it has published the index of the result. A broker
//! that dies meanwhile is waited for only until it is fenced.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::broker::Broker;
use crate::broker::publication::Publication;
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest};
use crate::metadata::MetadataImage;
use crate::net::Peers;
use crate::protocol::native::{Kind, WaitAppliedReply, WaitAppliedRequest};
use crate::types::log::debug;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::tasks::{boxed, timeout};
use crate::types::{HostPort, MetadataIndex, NodeId};

/// An answer waits no longer than this for slow brokers.
pub(in crate::broker) const VISIBLE_WAIT_MAX: Duration = Duration::from_secs(5);
/// How long one question may wait on the other side.
const ASK_WAIT: Duration = Duration::from_secs(1);
const ASK_RETRY: Duration = Duration::from_millis(20);

#[derive(Debug, Clone)]
pub(in crate::broker) struct Visibility {
    pub(in crate::broker) node_id: NodeId,
    pub(in crate::broker) peers: Peers,
    pub(in crate::broker) publication: Arc<Publication>,
}

impl Broker {
    /// Waits until this broker serves all that the active controller had decided at the call. False if that takes too long.
    pub(in crate::broker) async fn catch_up_with_controller(&self, within: Duration) -> bool {
        let call = ControllerCall::new("", ControllerRequest::read_barrier());
        let caught_up = timeout(within, async {
            let reply = self.control.submit(call, within).await.ok()?.ok()?;
            self.publication.wait_applied(reply.index()?).await;
            Some(())
        });
        matches!(caught_up.await, Ok(Some(())))
    }
}

impl Visibility {
    /// Returns when every live broker serves the metadata up to `index`, or at the deadline; says which.
    pub(in crate::broker) async fn wait_everywhere(
        &self,
        images: watch::Receiver<Arc<MetadataImage>>,
        index: MetadataIndex,
        deadline: Instant,
    ) -> bool {
        if timeout_at(deadline, self.publication.wait_applied(index)).await.is_err() {
            return false;
        }
        let image = images.borrow().clone();
        let others: Vec<_> = image
            .brokers
            .values()
            .filter(|broker| !broker.fenced && broker.registration.node_id != self.node_id)
            .map(|broker| {
                let (visibility, images) = (self.clone(), images.clone());
                let node_id = broker.registration.node_id;
                let peer = broker.registration.endpoints.peer.clone();
                tokio::spawn(boxed(timeout_at(deadline, async move {
                    visibility.wait_for(node_id, peer, images, index).await;
                })))
            })
            .collect();
        let mut everywhere = true;
        for other in others {
            everywhere &= matches!(other.await, Ok(Ok(())));
        }
        everywhere
    }

    async fn wait_for(
        &self,
        node_id: NodeId,
        peer: HostPort,
        mut images: watch::Receiver<Arc<MetadataImage>>,
        index: MetadataIndex,
    ) {
        let fenced = images.wait_for(|image| {
            image.broker(node_id).is_none_or(|it| it.fenced)
                || image.demotions().contains_key(&node_id)
        });
        let ask = async {
            while self.ask(&peer, index, ASK_WAIT, ASK_WAIT * 2).await.is_none_or(|it| it < index) {
                tokio::time::sleep(ASK_RETRY).await;
            }
        };
        tokio::select! {
            () = ask => {}
            _ = fenced => {}
        }
    }

    /// What another broker has published, at once or up to `wait` later if that is less than `index`. `None` when it
    /// does not answer `within`.
    pub(in crate::broker) async fn ask(
        &self,
        peer: &HostPort,
        index: MetadataIndex,
        wait: Duration,
        within: Duration,
    ) -> Option<MetadataIndex> {
        let wait_ms = u32::try_from(wait.as_millis()).unwrap_or(u32::MAX);
        let request = WaitAppliedRequest { index, wait_ms };
        let asked: Result<(WaitAppliedReply, Bytes), _> =
            self.peers.call(peer, Kind::WaitApplied, &request, Bytes::new(), within).await;
        asked
            .map(|(reply, _)| reply.applied_index)
            .inspect_err(
                |error| debug!(%peer, %error, "cannot query a broker's applied metadata index"),
            )
            .ok()
    }

    /// The other side of [`Visibility::ask`].
    pub(in crate::broker) async fn on_wait_applied(
        &self,
        request: WaitAppliedRequest,
    ) -> WaitAppliedReply {
        let wait = Duration::from_millis(request.wait_ms.into()).min(VISIBLE_WAIT_MAX);
        // At the deadline the answer says how far it is.
        let _ = tokio::time::timeout(wait, self.publication.wait_applied(request.index)).await;
        WaitAppliedReply { applied_index: self.publication.applied_index() }
    }
}

/// As [`Visibility::wait_everywhere`], for a node without a broker.
pub async fn wait_until_visible(
    peers: Peers,
    mut images: watch::Receiver<Arc<MetadataImage>>,
    reply: &ControllerReply,
) {
    let Some(index) = reply.index() else { return };
    let deadline = Instant::now() + VISIBLE_WAIT_MAX;
    let _ = timeout_at(deadline, images.wait_for(|image| image.index >= index)).await;
    let publication = Arc::new(Publication::new());
    publication.set_applied(index);
    let visibility = Visibility { node_id: NodeId::NONE, peers, publication };
    visibility.wait_everywhere(images, index, deadline).await;
}
