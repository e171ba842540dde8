//! The views of topics and their partitions that the HTTP API returns.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;

use super::CONFIGS_HIDDEN;
use crate::controller::Refusal;
use crate::metadata::TopicImage;
use crate::metadata::protection::Scope;
use crate::protocol::{ErrorCode, native};
use crate::service::counts::PartitionCounts;
use crate::service::inventory::{
    PartitionContents, TopicConsumers, TopicContents, TopicLag, TopicLastUse,
};
use crate::service::{AclOperation, RequestContext, Resource, Service};
use crate::types::units::with_unit;
use crate::types::{ConfigResource, LeaderEpoch, NodeId, PartitionEpoch, TopicId, nearest};

#[derive(Debug, Serialize, JsonSchema)]
pub struct TopicSummary {
    pub name: String,
    #[serde(skip)]
    pub id: TopicId,
    topic_id: String,
    pub partition_count: usize,
    /// The number of replicas of each partition or, if they differ, the lowest.
    pub replication_factor: usize,
    /// The highest number of replicas of a partition. Present only if the partitions differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_replication_factor: Option<usize>,
    leaderless_partitions: usize,
    pub under_replicated_partitions: usize,
    /// The cluster link that copies the topic, while the topic is a read-only mirror. Shown only with Describe on the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mirrored_by: Option<String>,
    /// The protections that cover the topic.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub protected_by: Vec<Scope>,
    /// The topic's size, record count and traffic. Present only with `contents=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contents: Option<TopicContents>,
    /// Present only in the description of one topic with `contents=true`, and in a list with `unused`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_use: Option<TopicLastUse>,
    /// Present only in a list with `lag=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<TopicLag>,
}

impl TopicSummary {
    /// The replication factor as text: `3`, or `1-3` if the partitions differ.
    pub fn factor_text(&self) -> String {
        let highest = self.max_replication_factor.map(|it| format!("-{it}"));
        format!("{}{}", self.replication_factor, highest.unwrap_or_default())
    }

    fn new(
        name: &str,
        id: TopicId,
        counts: &PartitionCounts,
        factors: impl Iterator<Item = usize> + Clone,
    ) -> Self {
        let replication_factor = factors.clone().min().unwrap_or(0);
        Self {
            name: name.to_owned(),
            id,
            topic_id: id.to_string(),
            partition_count: counts.total,
            replication_factor,
            max_replication_factor: factors.max().filter(|it| *it != replication_factor),
            leaderless_partitions: counts.leaderless,
            under_replicated_partitions: counts.under_replicated,
            mirrored_by: None,
            protected_by: Vec::new(),
            contents: None,
            last_use: None,
            lag: None,
        }
    }
}

impl From<&native::TopicView> for TopicSummary {
    fn from(topic: &native::TopicView) -> Self {
        let factors = topic.partitions.iter().map(|it| it.replicas.len() - it.removing.len());
        Self::new(&topic.name, topic.topic_id, &PartitionCounts::of(&topic.partitions), factors)
    }
}

/// A topic with its partitions.
#[derive(Debug, Serialize, JsonSchema)]
pub struct TopicDetail {
    #[serde(flatten)]
    pub summary: TopicSummary,
    pub partitions: Vec<PartitionView>,
    /// The groups that consume the topic. Present only with `contents=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consumers: Option<TopicConsumers>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct TopicView {
    #[serde(flatten)]
    pub detail: TopicDetail,
    /// The effective configs, including defaults. Empty if the caller lacks DescribeConfigs on the topic.
    configs: BTreeMap<String, ConfigValue>,
    /// Why `configs` is not shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    configs_hidden: Option<&'static str>,
    /// Present only in the response to a config change that lets retention delete the state of groups or transactions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// Warnings about the config change, including the records that it deletes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct ConfigValue {
    value: Option<String>,
    /// The value with a unit, such as `7d` or `1MB/s`. Present only if a unit expresses the value exactly.
    #[serde(skip_serializing_if = "Option::is_none")]
    display: Option<String>,
    source: String,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct PartitionView {
    pub partition: i32,
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    pub elr: Vec<NodeId>,
    /// The partition's offsets and size. Present only with `contents=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contents: Option<PartitionContents>,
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
            contents: None,
        }
    }
}

impl Service {
    /// Summarizes the topics that the caller may describe, sorted by name.
    pub fn topics_view(&self, context: &RequestContext) -> Vec<TopicSummary> {
        let image = self.visible_image(context);
        let topics = image.topic_ids.values().filter_map(|id| image.topic_by_id(*id));
        let mut mirrors = self.mirror_topics(context);
        let all = self.node.image();
        topics
            .map(|it| TopicSummary {
                mirrored_by: mirrors.remove(&it.topic_id),
                protected_by: all.protections_of(&it.name),
                ..summary(it)
            })
            .collect()
    }

    pub fn topic_view(&self, context: &RequestContext, name: &str) -> Result<TopicView, Refusal> {
        let topic = self.find_topic(context, name)?;
        let mut configs = BTreeMap::new();
        let is_shown = self.allows(context, AclOperation::DescribeConfigs, Resource::Topic(name));
        if is_shown {
            for it in self.describe_configs(context, &ConfigResource::Topic(topic.name.clone()))? {
                let display = it.value.as_deref().and_then(|value| with_unit(&it.name, value));
                configs
                    .insert(it.name, ConfigValue { value: it.value, display, source: it.source });
            }
        }
        Ok(TopicView {
            warning: None,
            warnings: Vec::new(),
            detail: self.detail_with_link(context, &topic),
            configs,
            configs_hidden: (!is_shown).then_some(CONFIGS_HIDDEN),
        })
    }

    pub fn topic_detail(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<TopicDetail, Refusal> {
        let topic = self.find_topic(context, name)?;
        Ok(self.detail_with_link(context, &topic))
    }

    fn detail_with_link(&self, context: &RequestContext, topic: &TopicImage) -> TopicDetail {
        let mut detail = detail(topic);
        detail.summary.protected_by = self.node.image().protections_of(&topic.name);
        if self.allows(context, AclOperation::Describe, Resource::Cluster) {
            let mirror = self.node.image().following_mirror(&topic.name);
            detail.summary.mirrored_by = mirror.and_then(|it| it.link);
        }
        detail
    }

    /// Looks up a topic that the caller may describe. If the name is unknown, the error suggests
    /// the most similar visible topic.
    pub fn find_topic(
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

fn detail(topic: &TopicImage) -> TopicDetail {
    let views = (0..).zip(&topic.partitions).map(|(partition, image)| PartitionView {
        partition,
        leader: image.leader.known(),
        leader_epoch: image.leader_epoch,
        partition_epoch: image.partition_epoch,
        replicas: image.replicas.clone(),
        isr: image.isr.clone(),
        elr: image.elr.clone(),
        contents: None,
    });
    TopicDetail { summary: summary(topic), partitions: views.collect(), consumers: None }
}

fn summary(topic: &TopicImage) -> TopicSummary {
    let counts = PartitionCounts::of(&topic.partitions);
    let factors = topic.partitions.iter().map(|it| it.replicas.len() - it.removing.len());
    TopicSummary::new(&topic.name, topic.topic_id, &counts, factors)
}
