//! The metadata as one request sees it: topics after authorization, and brokers on the request's listener.
//!
//! Invariant: every broker address in a response comes from [`broker_address`].

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use super::AclOperation::{self, Describe};
use super::{BrokerService, Policy, RequestContext, Resource, Service};
use crate::controller::Refusal;
use crate::metadata::{BrokerImage, MetadataImage, PartitionImage, TopicImage};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{NodeEndpoint, Text};
use crate::types::gather::Gather;
use crate::types::{HostPort, LeaderEpoch, NodeId, TopicId, TopicIdPartition};

/// Where the caller reaches a broker. `None` if the broker lacks the caller's listener: as in Kafka, the address of
/// another listener is never substituted.
pub(super) fn broker_address(context: &RequestContext, broker: &BrokerImage) -> Option<HostPort> {
    broker.registration.endpoint(context.listener())
}

/// One metadata image, bound to a caller. Creating it allocates nothing; each look-up is authorized when it is made.
#[derive(Debug)]
pub struct MetadataView<'a> {
    pub(super) image: Arc<MetadataImage>,
    policy: &'a Policy,
    context: &'a RequestContext,
    /// True if the caller was authorized on the cluster, so that the checks on individual topics are skipped.
    covers_all_topics: bool,
    /// Unfenced brokers that have the caller's listener.
    reachable: OnceLock<BTreeSet<NodeId>>,
}

impl Service {
    pub fn view<'a>(&'a self, context: &'a RequestContext) -> MetadataView<'a> {
        MetadataView::new(self.node.image(), &self.policy, context)
    }

    /// Authorizes `operation` on the cluster and returns a view of all topics. It is for requests that name topics but
    /// need a cluster permission, such as leader elections.
    pub(crate) fn cluster_wide_view<'a>(
        &'a self,
        context: &'a RequestContext,
        operation: AclOperation,
    ) -> Result<MetadataView<'a>, Refusal> {
        self.authorize(context, operation, Resource::Cluster)?;
        Ok(MetadataView { covers_all_topics: true, ..self.view(context) })
    }
}

impl BrokerService {
    /// Returns a topic's name without authorization. The name goes only to the fault injection supervisor of
    /// `kontiki dev`.
    pub(crate) fn topic_name_for_faults(&self, id: TopicId) -> Option<String> {
        Some(self.node.image().topic_by_id(id)?.name.to_string())
    }

    /// Returns a view for answering a client's metadata look-up. Waits briefly first if a metadata update is known to be
    /// imminent.
    pub(crate) async fn settled_view<'a>(
        &'a self,
        context: &'a RequestContext,
    ) -> MetadataView<'a> {
        MetadataView::new(self.broker.settled_image().await, &self.policy, context)
    }

    pub(crate) fn may_be_outdated(&self) -> bool {
        self.broker.may_be_outdated()
    }

    pub(crate) async fn left_behind(&self) {
        self.broker.left_behind().await;
    }

    /// The brokers of a Metadata response: those that are live, or were until a moment ago.
    pub(crate) fn listed_brokers(&self, view: &MetadataView<'_>) -> Vec<NodeEndpoint> {
        let listed = view.image.brokers.values().filter(|broker| self.broker.is_listed(broker));
        listed.filter_map(|broker| view.endpoint(broker)).collect()
    }
}

impl<'a> MetadataView<'a> {
    fn new(image: Arc<MetadataImage>, policy: &'a Policy, context: &'a RequestContext) -> Self {
        Self { image, policy, context, covers_all_topics: false, reachable: OnceLock::new() }
    }

    /// Authorizes `operation` on the topic, then looks it up. In this order, a denial does not reveal whether the topic
    /// exists.
    pub fn topic(
        &self,
        operation: AclOperation,
        name: &str,
    ) -> Result<&Arc<TopicImage>, ErrorCode> {
        self.require(operation, name)?;
        self.image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)
    }

    pub(crate) fn topic_by_id(
        &self,
        operation: AclOperation,
        id: TopicId,
    ) -> Result<&Arc<TopicImage>, ErrorCode> {
        let topic = self.image.live_topic(id).ok_or(ErrorCode::UnknownTopicId)?;
        self.require(operation, &topic.name).map(|()| topic)
    }

    fn require(&self, operation: AclOperation, topic: &str) -> Result<(), ErrorCode> {
        if self.covers_all_topics {
            return Ok(());
        }
        self.policy.require(self.context, operation, Resource::Topic(topic))
    }

    pub(super) fn is_visible(&self, topic: &str) -> bool {
        self.covers_all_topics || self.policy.allows(self.context, Describe, Resource::Topic(topic))
    }

    /// The topics that the caller may describe, ordered by name.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        let visible = self.image.topic_ids.iter().filter(|(name, _)| self.is_visible(name));
        visible.filter_map(|(_, id)| self.image.topic_by_id(*id))
    }

    /// Kafka's `authorized_operations` field. A caller that may not describe the resource learns nothing.
    pub(crate) fn authorized_operations(&self, resource: Resource<'_>) -> i32 {
        if !self.policy.allows(self.context, Describe, resource) {
            return 0;
        }
        self.policy.authorized_operations(self.context, resource)
    }

    fn endpoint(&self, broker: &BrokerImage) -> Option<NodeEndpoint> {
        let HostPort { host, port } = broker_address(self.context, broker)?;
        Some(NodeEndpoint {
            node_id: broker.registration.node_id.0,
            host: host.into(),
            port: port.into(),
            rack: broker.registration.rack.clone().map(Text::from),
        })
    }

    /// Each broker that has the caller's listener, and whether it is fenced.
    pub(crate) fn brokers(&self) -> impl Iterator<Item = (NodeEndpoint, bool)> {
        self.image.brokers.values().filter_map(|it| Some((self.endpoint(it)?, it.fenced)))
    }

    pub(crate) fn live_endpoint(&self, id: NodeId) -> Option<NodeEndpoint> {
        self.endpoint(self.image.broker(id).filter(|broker| !broker.fenced)?)
    }

    fn reachable(&self) -> &BTreeSet<NodeId> {
        self.reachable.get_or_init(|| {
            self.brokers().filter(|(_, fenced)| !fenced).map(|(it, _)| NodeId(it.node_id)).gather()
        })
    }

    /// The controller id to report to clients: the active controller if it is a reachable broker, otherwise the reachable
    /// broker with the lowest id. Every broker forwards admin requests.
    pub(crate) fn controller_id(&self, active: Option<NodeId>) -> NodeId {
        let reachable = self.reachable();
        active
            .filter(|id| reachable.contains(id))
            .or(reachable.first().copied())
            .unwrap_or(NodeId::NONE)
    }

    /// The partition's leader, if the caller can reach it on its listener. Otherwise LISTENER_NOT_FOUND or
    /// LEADER_NOT_AVAILABLE.
    pub fn leader(&self, partition: &PartitionImage) -> Result<NodeId, ErrorCode> {
        if self.reachable().contains(&partition.leader) {
            Ok(partition.leader)
        } else if self.image.broker(partition.leader).is_some_and(|broker| !broker.fenced) {
            Err(ErrorCode::ListenerNotFound)
        } else {
            Err(ErrorCode::LeaderNotAvailable)
        }
    }

    /// The partition's current leader and leader epoch, for the leader hint in an error response. The operation must
    /// already be authorized.
    pub(crate) fn leader_and_epoch(&self, id: TopicIdPartition) -> Option<(NodeId, LeaderEpoch)> {
        let partition = self.image.live_topic(id.topic_id)?.partition(id.partition)?;
        Some((partition.leader, partition.leader_epoch))
    }

    /// Replicas whose broker is unreachable or cannot serve them.
    pub(crate) fn offline_replicas(
        &self,
        id: TopicIdPartition,
        partition: &PartitionImage,
    ) -> Vec<i32> {
        let is_offline =
            |node: &&NodeId| !self.reachable().contains(*node) || !self.image.is_online(**node, id);
        partition.replicas.iter().filter(is_offline).map(|node| node.0).collect()
    }

    pub fn format_level(&self) -> i16 {
        self.image.format_level()
    }

    /// The epoch of the finalized features, for ApiVersions. It increases whenever a feature level may have changed.
    pub(crate) fn features_epoch(&self) -> i64 {
        i64::try_from(self.image.batch_index).unwrap_or(i64::MAX)
    }
}

#[cfg(test)]
impl MetadataView<'static> {
    /// Creates a view of `image` for tests, with the caller of [`RequestContext::for_test`] and no authorizer.
    pub(crate) fn for_test(image: MetadataImage) -> Self {
        static CALLER: OnceLock<(Policy, RequestContext)> = OnceLock::new();
        let (policy, context) =
            CALLER.get_or_init(|| (Policy::default(), RequestContext::for_test()));
        Self::new(Arc::new(image), policy, context)
    }
}
