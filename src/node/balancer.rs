//! Continuous balancing of partition replicas. Every node runs this task, but only one starts balance
//! operations at a time.

use std::net::Ipv4Addr;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::cluster::plans::Goal;
use crate::cluster::{BrokerAccess, ClusterService};
use crate::metadata::MetadataImage;
use crate::quorum::Quorum;
use crate::service::{Principal, RequestContext, Service};
use crate::types::NodeId;
use crate::types::listener::ListenerName;
use crate::types::log::{info, warn};

/// Starts a balance operation at each interval while the balancer is enabled. `service` must allow every
/// operation, because authorization happened when the balancer was turned on.
pub(super) async fn run(quorum: Quorum, service: Service, access: Arc<BrokerAccess>) {
    let context = RequestContext::new(
        Principal::own("balancer"),
        ListenerName::default(),
        Ipv4Addr::LOCALHOST.into(),
    );
    let mut images = quorum.images();
    while let Ok(Some(balancer)) =
        images.wait_for(|it| it.balancer().is_some()).await.map(|it| it.balancer())
    {
        let interval = Duration::from_secs(balancer.interval_seconds.into());
        let changed = async { images.wait_for(|it| it.balancer() != Some(balancer)).await.is_ok() };
        match timeout(interval, changed).await {
            Ok(true) => continue,
            Ok(false) => return,
            Err(_) => {}
        }
        let status = quorum.status();
        let image = quorum.image();
        if acting_node(&image, status.leader_id) != Some(status.node_id) || !is_quiet(&image) {
            continue;
        }
        let cluster = ClusterService::local(service.clone(), Some(access.clone()));
        let throttle = balancer.throttle.and_then(NonZeroU64::new);
        match Box::pin(cluster.start_operation(&context, Goal::Balance, throttle, false)).await {
            Ok(plan) if plan.operation_id.is_none() => {}
            Ok(plan) => info!(
                operation = plan.operation_id,
                moves = plan.moves.len(),
                bytes = plan.bytes,
                "balancing the cluster"
            ),
            Err(error) => warn!(%error, "cannot balance the cluster"),
        }
    }
}

/// The node that runs the balancer: the active controller if it is a broker, otherwise the broker with the lowest
/// id. A dedicated controller may lack the credentials to ask brokers for their replica sizes.
fn acting_node(image: &MetadataImage, controller: Option<NodeId>) -> Option<NodeId> {
    let controller = controller?;
    image.broker(controller).map(|_| controller).or_else(|| image.brokers.keys().next().copied())
}

/// Returns true if no cluster operation (such as a balance or a decommission) is running, all brokers are active and
/// all replicas are in sync. Balancing waits for that, because replicas that are catching up or moving need the network
/// more.
fn is_quiet(image: &MetadataImage) -> bool {
    let mut partitions = image.topics.values().flat_map(|topic| &topic.partitions);
    image.running_operation().is_none()
        && image.brokers.values().all(|broker| broker.is_active())
        && partitions.all(|it| it.isr.len() == it.replicas.len())
}
