//! Topics and their partitions.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;

use super::CONFIGS_HIDDEN;
use crate::controller::Refusal;
use crate::metadata::TopicImage;
use crate::protocol::{ErrorCode, native};
use crate::service::counts::PartitionCounts;
use crate::service::{AclOperation, RequestContext, Resource, Service};
use crate::types::{ConfigResource, LeaderEpoch, NodeId, PartitionEpoch, nearest};

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct TopicSummary {
    pub(crate) name: String,
    topic_id: String,
    partition_count: usize,
    replication_factor: usize,
    leaderless_partitions: usize,
    pub(crate) under_replicated_partitions: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct TopicView {
    #[serde(flatten)]
    summary: TopicSummary,
    /// Effective values, defaults included; empty without DescribeConfigs on the topic.
    configs: BTreeMap<String, ConfigValue>,
    /// Why `configs` is not shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    configs_hidden: Option<&'static str>,
    partitions: Vec<PartitionView>,
    /// Only in the response to a change of configs that loses groups or transactions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) warning: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct ConfigValue {
    value: Option<String>,
    source: String,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct PartitionView {
    pub(crate) partition: i32,
    pub(crate) leader: Option<NodeId>,
    pub(crate) leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    pub(crate) replicas: Vec<NodeId>,
    pub(crate) isr: Vec<NodeId>,
    pub(crate) elr: Vec<NodeId>,
}

impl From<native::PartitionView> for PartitionView {
    fn from(view: native::PartitionView) -> Self {
        Self {
            partition: view.partition,
            leader: view.leader.known(),
            leader_epoch: view.leader_epoch,
            partition_epoch: view.partition_epoch,
            replicas: view.replicas,
            isr: view.isr,
            elr: view.elr,
        }
    }
}

impl Service {
    /// Sorted by name.
    pub(crate) fn topics_view(&self, context: &RequestContext) -> Vec<TopicSummary> {
        let image = self.visible_image(context);
        let topics = image.topic_ids.values().filter_map(|id| image.topic_by_id(*id));
        topics.map(|topic| summary(topic)).collect()
    }

    pub(crate) fn topic_view(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<TopicView, Refusal> {
        let topic = self.find_topic(context, name)?;
        let mut configs = BTreeMap::new();
        let is_shown = self.allows(context, AclOperation::DescribeConfigs, Resource::Topic(name));
        if is_shown {
            for it in self.describe_configs(context, &ConfigResource::Topic(topic.name.clone()))? {
                configs.insert(it.name, ConfigValue { value: it.value, source: it.source });
            }
        }
        Ok(TopicView {
            warning: None,
            summary: summary(&topic),
            configs,
            configs_hidden: (!is_shown).then_some(CONFIGS_HIDDEN),
            partitions: partitions(&topic),
        })
    }

    pub(crate) fn partitions_view(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<Vec<PartitionView>, Refusal> {
        let topic = self.find_topic(context, name)?;
        Ok(partitions(&topic))
    }

    /// For an unknown name, the error suggests the nearest that the caller may describe.
    pub(in crate::service) fn find_topic(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<Arc<TopicImage>, Refusal> {
        self.authorize(context, AclOperation::Describe, Resource::Topic(name))?;
        self.node.image().topic(name).cloned().ok_or_else(|| {
            let image = self.visible_image(context);
            let detail = match nearest(name, image.topic_ids.keys().map(|known| &**known)) {
                Some(known) => format!("there is no topic {name:?}; did you mean {known:?}?"),
                None => format!("there is no topic {name:?}"),
            };
            Refusal::new(ErrorCode::UnknownTopicOrPartition, detail)
        })
    }
}

fn partitions(topic: &TopicImage) -> Vec<PartitionView> {
    let views = (0..).zip(&topic.partitions).map(|(partition, image)| PartitionView {
        partition,
        leader: image.leader.known(),
        leader_epoch: image.leader_epoch,
        partition_epoch: image.partition_epoch,
        replicas: image.replicas.clone(),
        isr: image.isr.clone(),
        elr: image.elr.clone(),
    });
    views.collect()
}

fn summary(topic: &TopicImage) -> TopicSummary {
    let counts = PartitionCounts::of(&topic.partitions);
    TopicSummary {
        name: topic.name.to_string(),
        topic_id: topic.topic_id.to_string(),
        partition_count: counts.total,
        replication_factor: topic.replication_factor(),
        leaderless_partitions: counts.leaderless,
        under_replicated_partitions: counts.under_replicated,
    }
}
