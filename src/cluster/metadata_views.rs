//! The cluster's metadata as one document, and its history.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;

use super::brokers::{self, BrokerSummary};
use super::{ClusterService, Result, omission};
use crate::protocol::native::{MetadataLogPage, MetadataLogRequest, TopicView};
use crate::service::inventory::PartitionView;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{ConfigResource, NodeId};

#[derive(Debug, Serialize, JsonSchema)]
pub struct MetadataSnapshot {
    pub cluster_id: String,
    /// The active controller.
    pub controller: Option<NodeId>,
    /// The Raft term.
    pub controller_epoch: u64,
    pub voters: Vec<NodeId>,
    pub brokers: Vec<BrokerSummary>,
    pub broker_configs: Vec<BrokerConfig>,
    pub topics: Vec<TopicMetadata>,
    #[serde(skip)]
    pub warnings: Vec<String>,
}

/// A dynamic broker config.
#[derive(Debug, Serialize, JsonSchema)]
pub struct BrokerConfig {
    /// The broker to which the config applies. Null for a cluster-wide default.
    pub broker: Option<NodeId>,
    pub name: String,
    /// The config's value. Null for a password.
    pub value: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct TopicMetadata {
    pub name: String,
    pub topic_id: String,
    /// The configs set on the topic itself, without defaults.
    pub configs: BTreeMap<String, String>,
    pub partitions: Vec<PartitionMetadata>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct PartitionMetadata {
    #[serde(flatten)]
    pub state: PartitionView,
    /// Replicas that a reassignment adds.
    pub adding: Vec<NodeId>,
    /// Replicas that a reassignment removes.
    pub removing: Vec<NodeId>,
}

impl From<&TopicView> for TopicMetadata {
    fn from(topic: &TopicView) -> Self {
        let partitions = topic.partitions.iter().map(|view| PartitionMetadata {
            adding: view.adding.clone(),
            removing: view.removing.clone(),
            state: view.clone().into(),
        });
        Self {
            name: topic.name.clone(),
            topic_id: topic.topic_id.to_string(),
            configs: topic.configs.clone(),
            partitions: partitions.collect(),
        }
    }
}

impl ClusterService {
    /// Returns the cluster's metadata, with all topics that the caller may describe, or only
    /// `topic` if it is given.
    pub async fn metadata_snapshot(
        &self,
        context: &RequestContext,
        topic: Option<&str>,
    ) -> Result<MetadataSnapshot> {
        let quorum = self.describe_quorum(context).await?;
        let view = self.visible_metadata(context).await?;
        let topics = match topic {
            Some(name) => vec![(&self.visible_topic(context, name).await?).into()],
            None => view.topics.values().map(|topic| (&**topic).into()).collect(),
        };
        let (mut warnings, mut broker_configs) = (quorum.warnings, Vec::new());
        let live = view.brokers.values().filter(|it| !it.fenced).map(|it| Some(it.node_id));
        for broker in [None].into_iter().chain(live) {
            let resource = broker.map_or(ConfigResource::Cluster, ConfigResource::Broker);
            let source = if broker.is_some() { "broker" } else { "cluster" };
            match self.describe_configs(context, resource).await {
                Ok(configs) => {
                    broker_configs.extend(
                        (configs.into_iter().filter(|it| it.source == source))
                            .map(|it| BrokerConfig { broker, name: it.name, value: it.value }),
                    )
                }
                // The next broker would cost another timeout.
                Err(error) => {
                    warnings.push(format!("the dynamic broker configs are incomplete: {error}"));
                    break;
                }
            }
        }
        let hidden = self.source.hidden_topics_if_told(context).await?;
        warnings.extend(omission(hidden.as_ref()).filter(|_| topic.is_none()));
        let mut brokers = brokers::summaries(&view, &hidden.unwrap_or_default());
        if !quorum.is_available {
            brokers.iter_mut().for_each(BrokerSummary::mark_stale);
        }
        Ok(MetadataSnapshot {
            cluster_id: quorum.cluster_id,
            controller: quorum.leader_id,
            controller_epoch: quorum.term,
            voters: quorum.voters.iter().map(|voter| voter.id).collect(),
            brokers,
            broker_configs,
            topics,
            warnings,
        })
    }

    /// One page from any broker's copy of the metadata log.
    pub async fn metadata_log(
        &self,
        context: &RequestContext,
        request: MetadataLogRequest,
    ) -> Result<MetadataLogPage> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        admin.metadata_log(request).await
    }
}
