//! Brokers and topics in the form that the native protocol and the admin tools use.

use super::AclOperation::{Describe, DescribeConfigs};
use super::metadata_view::broker_address;
use super::{BrokerService, MetadataView, RequestContext, Resource, Service};
use crate::metadata::{BrokerImage, TopicImage};
use crate::protocol::ErrorCode;
use crate::protocol::native::{BrokerView, MetadataReply, PartitionView, TopicView};
use crate::types::gather::Gather;
use crate::types::{ConfigResource, Endpoints, NodeId};

/// Which client address a reply gives for each broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Addresses {
    /// The broker's address on the caller's listener. A broker without that listener is omitted, and is not reported as a
    /// leader.
    OfListener,
    Main,
}

impl BrokerService {
    /// Answers a native metadata request for `topics`, or for all topics if `None`. The reply has no error codes, so a
    /// topic that the caller may not describe is listed among the unknown topics, followed by the entry `(denied)`.
    pub(crate) async fn settled_metadata(
        &self,
        context: &RequestContext,
        topics: Option<Vec<String>>,
    ) -> MetadataReply {
        self.metadata_of(context, &self.settled_view(context).await, topics, Addresses::OfListener)
    }
}

impl Service {
    /// The metadata of all brokers, and of all topics that the caller may describe. It is for callers that are not on a
    /// client listener, so each broker has the default client address from its registration.
    pub fn admin_metadata(&self, context: &RequestContext) -> MetadataReply {
        self.metadata_of(context, &self.view(context), None, Addresses::Main)
    }

    /// As [`Service::admin_metadata`], without topics.
    pub fn broker_metadata(&self, context: &RequestContext) -> MetadataReply {
        self.metadata_of(context, &self.view(context), Some(Vec::new()), Addresses::Main)
    }

    fn metadata_of(
        &self,
        context: &RequestContext,
        view: &MetadataView<'_>,
        names: Option<Vec<String>>,
        addresses: Addresses,
    ) -> MetadataReply {
        let mut unknown = Vec::new();
        let topics: Vec<_> = match names {
            None => view.image.topics.values().filter(|it| view.is_visible(&it.name)).collect(),
            Some(names) => {
                let find = |name: String| {
                    view.topic(Describe, &name)
                        .map_err(|code| unknown.extend(MetadataReply::missing(name, code)))
                        .ok()
                };
                names.into_iter().filter_map(find).collect()
            }
        };
        let (cluster_id, controller) = self.cluster_identity();
        let brokers = view.image.brokers.values();
        MetadataReply {
            cluster_id,
            controller,
            brokers: brokers
                .filter_map(|it| self.native_broker(context, view, it, addresses))
                .collect(),
            topics: topics
                .into_iter()
                .map(|it| self.native_topic(context, view, it, addresses))
                .collect(),
            unknown,
        }
    }

    fn native_broker(
        &self,
        context: &RequestContext,
        view: &MetadataView<'_>,
        broker: &BrokerImage,
        addresses: Addresses,
    ) -> Option<BrokerView> {
        let registration = &broker.registration;
        let client = match addresses {
            Addresses::OfListener => broker_address(context, broker)?,
            Addresses::Main => registration.endpoints.client.clone(),
        };
        let offline = view.image.offline.get(&registration.node_id);
        let offline = offline.filter(|_| self.allows(context, Describe, Resource::Cluster));
        Some(BrokerView {
            node_id: registration.node_id,
            endpoints: Endpoints { client, ..registration.endpoints.clone() },
            rack: registration.rack.clone(),
            broker_epoch: broker.broker_epoch.0,
            fenced: broker.fenced,
            in_controlled_shutdown: broker.in_controlled_shutdown,
            offline_directories: offline.map(|it| it.directories.clone()).unwrap_or_default(),
            offline_replicas: offline.map_or(0, |it| it.replicas.len() as u64),
        })
    }

    fn native_topic(
        &self,
        context: &RequestContext,
        view: &MetadataView<'_>,
        topic: &TopicImage,
        addresses: Addresses,
    ) -> TopicView {
        let partitions = (0..).zip(&topic.partitions).map(|(partition, state)| PartitionView {
            partition,
            leader: match view.leader(state) {
                Err(ErrorCode::ListenerNotFound) if addresses == Addresses::OfListener => {
                    NodeId::NONE
                }
                _ => state.leader,
            },
            leader_epoch: state.leader_epoch,
            partition_epoch: state.partition_epoch,
            replicas: state.replicas.clone(),
            isr: state.isr.clone(),
            elr: state.elr.clone(),
            adding: state.adding.clone(),
            removing: state.removing.clone(),
        });
        let configs = view.image.configs.get(&ConfigResource::Topic(topic.name.clone()));
        let configs =
            configs.filter(|_| self.allows(context, DescribeConfigs, Resource::Topic(&topic.name)));
        let configs = configs.into_iter().flatten();
        TopicView {
            topic_id: topic.topic_id,
            name: topic.name.to_string(),
            partitions: partitions.collect(),
            configs: configs.map(|(key, value)| (key.clone(), value.clone())).gather(),
        }
    }
}
