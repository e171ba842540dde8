//! Describes tiered partitions through their leaders.

mod checks;

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::Serialize;

pub use self::checks::{TierCheck, TierRepair};
use super::contents::Survey;
use super::{ClusterService, Result, refused};
use crate::broker::tier::status::{LedTier, TierReport};
use crate::client::ClusterView;
use crate::controller::tier::ChangeTiers;
use crate::metadata::tier::ENABLE;
use crate::protocol::ErrorCode;
use crate::protocol::native::TopicView;
use crate::service::tier_calls::ReportTiers;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{NodeId, Offset, TimestampMs, TopicId, TopicIdPartition};

#[derive(Debug, Serialize, JsonSchema)]
pub struct TieredStorage {
    pub brokers: Vec<BrokerBucket>,
    pub partitions: Vec<TieredPartition>,
    /// The status of scheduled backups. Null unless a responding broker takes them.
    pub backups: Option<ScheduledBackups>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct ScheduledBackups {
    /// The broker that takes the backups.
    pub node_id: NodeId,
    pub(crate) interval_ms: u64,
    /// The generation of the newest complete backup. Null before the first backup.
    pub generation: Option<u32>,
    pub taken_ms: Option<TimestampMs>,
    /// Why the last backup attempt failed, or what is missing from that backup.
    pub problem: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct BrokerBucket {
    pub node_id: NodeId,
    /// The broker's `remote.storage.url`. Null if the broker has none, or does not answer.
    pub url: Option<String>,
    pub problem: Option<String>,
}

/// The tiered storage status of a partition. Offsets and sizes are null if no leader answers.
#[derive(Debug, Serialize, JsonSchema)]
pub struct TieredPartition {
    pub topic: String,
    pub partition: i32,
    pub leader: Option<NodeId>,
    pub start_offset: Option<Offset>,
    /// The first offset on the leader's local disk. The leader reads lower offsets from the bucket.
    pub local_start_offset: Option<Offset>,
    /// The first offset that is not uploaded.
    pub tiered_end_offset: Option<Offset>,
    /// The high watermark.
    pub end_offset: Option<Offset>,
    pub remote_bytes: Option<u64>,
    pub local_bytes: Option<u64>,
    /// The size of the closed segments that are not uploaded yet.
    pub lag_bytes: Option<u64>,
    pub objects: Option<u64>,
    /// True if the partition was restored or cloned, and has not yet copied all objects of the original partition.
    pub borrows: Option<bool>,
    pub problem: Option<String>,
}

impl TieredStorage {
    pub fn problems(&self) -> impl Iterator<Item = String> {
        let brokers = self
            .brokers
            .iter()
            .filter_map(|it| Some(format!("broker {}: {}", it.node_id, it.problem.as_ref()?)));
        let of = |it: &TieredPartition| {
            Some(format!("{}-{}: {}", it.topic, it.partition, it.problem.as_ref()?))
        };
        let backups = self
            .backups
            .as_ref()
            .and_then(|it| Some(format!("the last scheduled backup: {}", it.problem.as_ref()?)));
        brokers.chain(backups).chain(self.partitions.iter().filter_map(of))
    }
}

pub(super) fn is_tiered(topic: &TopicView) -> bool {
    topic.configs.get(ENABLE).is_some_and(|it| it == "true")
}

fn partition_ids(topic: &TopicView) -> impl Iterator<Item = TopicIdPartition> {
    topic
        .partitions
        .iter()
        .map(|it| TopicIdPartition { topic_id: topic.topic_id, partition: it.partition })
}

struct Reports {
    survey: Survey,
    by_broker: BTreeMap<NodeId, TierReport>,
}

impl Reports {
    async fn gather(service: &ClusterService, topic: Option<TopicId>) -> Self {
        let mut survey = Survey::start(service).await;
        let by_broker = Box::pin(survey.ask(ReportTiers(topic))).await;
        Self { survey, by_broker }
    }

    /// The leaders' reports, keyed by partition and reporting broker, because two brokers can report a
    /// partition during an election.
    fn led(&self) -> BTreeMap<(TopicIdPartition, NodeId), &LedTier> {
        let all = self.by_broker.iter();
        all.flat_map(|(node, report)| report.led.iter().map(|it| ((it.id, *node), it))).collect()
    }

    /// Returns true if `topic` is to be treated as tiered. The leaders' reports count besides its config, because
    /// the caller may not be allowed to see that, and restored older metadata may lack it.
    fn covers(&self, topic: &TopicView) -> bool {
        let mut led = self.by_broker.values().flat_map(|it| &it.led);
        is_tiered(topic)
            || led.any(|it| {
                it.id.topic_id == topic.topic_id
                    && (topic.configs.is_empty() || it.problem.is_some())
            })
    }

    fn partitions(&self, topics: &[Arc<TopicView>]) -> Vec<TieredPartition> {
        let (all, mut partitions) = (self.led(), Vec::new());
        for topic in topics {
            for (id, view) in partition_ids(topic).zip(&topic.partitions) {
                let (led, leader) = (all.get(&(id, view.leader)), view.leader.known());
                let problem = match (led, leader) {
                    (Some(led), _) => led.problem.clone(),
                    (None, None) => Some("it has no leader".to_owned()),
                    (None, Some(node)) if self.by_broker.contains_key(&node) => {
                        Some(format!("broker {node} does not lead it yet"))
                    }
                    (None, Some(node)) => {
                        Some(format!("broker {node}: {}", self.survey.problem_of(node)))
                    }
                };
                partitions.push(TieredPartition {
                    topic: topic.name.clone(),
                    partition: id.partition,
                    leader,
                    start_offset: led.map(|it| it.start_offset),
                    local_start_offset: led.map(|it| it.local_start_offset),
                    tiered_end_offset: led.map(|it| it.tiered_end_offset),
                    end_offset: led.map(|it| it.high_watermark),
                    remote_bytes: led.map(|it| it.remote_bytes),
                    local_bytes: led.map(|it| it.local_bytes),
                    lag_bytes: led.map(|it| it.lag_bytes),
                    objects: led.map(|it| it.objects),
                    borrows: led.map(|it| it.is_borrowing),
                    problem,
                });
            }
        }
        partitions
    }
}

impl ClusterService {
    /// Returns the tiered topics that the caller may describe, or only the named one, with the cluster's metadata
    /// and the brokers' reports.
    async fn tiered_topics(
        &self,
        context: &RequestContext,
        name: Option<&str>,
    ) -> Result<(Vec<Arc<TopicView>>, ClusterView, Reports)> {
        self.policy.authorize(context, AclOperation::Describe, Resource::Cluster)?;
        let cluster = self.visible_metadata(context).await?;
        let named = match name {
            Some(name) => Some(Arc::new(self.visible_topic(context, name).await?)),
            None => None,
        };
        let reports = Reports::gather(self, named.as_ref().map(|it| it.topic_id)).await;
        let mut topics =
            named.map_or_else(|| cluster.topics.values().cloned().collect(), |it| vec![it]);
        if let Some(denial) = reports.survey.denial() {
            return Err(denial.clone().into());
        }
        topics.retain(|it| reports.covers(it));
        if let Some(name) = name.filter(|_| topics.is_empty()) {
            let message = format!(
                "topic {name} is not tiered; `kontiki topic config {name} --set {ENABLE}=true` tiers it"
            );
            return Err(refused(ErrorCode::InvalidRequest, message));
        }
        Ok((topics, cluster, reports))
    }

    pub async fn describe_tiers(
        &self,
        context: &RequestContext,
        topic: Option<&str>,
    ) -> Result<TieredStorage> {
        let (topics, cluster, reports) = Box::pin(self.tiered_topics(context, topic)).await?;
        let broker = |node_id: NodeId| match reports.by_broker.get(&node_id) {
            Some(TierReport { url, problem, .. }) => {
                let lack = (url.is_none() && !topics.is_empty())
                    .then(|| "it has no remote.storage.url".to_owned());
                BrokerBucket { node_id, url: url.clone(), problem: problem.clone().or(lack) }
            }
            None => BrokerBucket {
                node_id,
                url: None,
                problem: Some(reports.survey.problem_of(node_id)),
            },
        };
        Ok(TieredStorage {
            brokers: cluster.brokers.keys().copied().map(broker).collect(),
            partitions: reports.partitions(&topics),
            backups: reports.by_broker.iter().find_map(|(node_id, report)| {
                let status = report.backup.as_ref()?;
                let (generation, taken_ms) = status.newest.unzip();
                let (interval_ms, problem) = (status.interval_ms, status.problem.clone());
                Some(ScheduledBackups {
                    node_id: *node_id,
                    interval_ms,
                    generation,
                    taken_ms,
                    problem,
                })
            }),
        })
    }

    pub async fn change_tiers(&self, context: &RequestContext, change: ChangeTiers) -> Result<()> {
        self.policy.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        self.source.request(context, &change).await
    }

    /// The bytes that a new replica of each tiered partition must copy. Partitions whose leader does
    /// not answer are omitted.
    pub(super) async fn tier_tails(
        &self,
        cluster: &ClusterView,
    ) -> BTreeMap<TopicIdPartition, u64> {
        if !cluster.topics.values().any(|it| is_tiered(it)) {
            return BTreeMap::new();
        }
        let reports = Box::pin(Reports::gather(self, None)).await;
        reports.led().into_values().map(|it| (it.id, it.tail_bytes)).collect()
    }

    /// For a tiered partition, a sentence on which offsets are in the bucket, and its tiered storage problem if
    /// it has one. Empty for other partitions.
    pub(super) async fn explain_tier(
        &self,
        context: &RequestContext,
        topic: &str,
        partition: i32,
    ) -> Vec<String> {
        if !self.visible_topic(context, topic).await.is_ok_and(|it| is_tiered(&it)) {
            return Vec::new();
        }
        let described = self.describe_tiers(context, Some(topic)).await;
        let found =
            described.into_iter().flat_map(|it| it.partitions).find(|it| it.partition == partition);
        let Some(TieredPartition { tiered_end_offset: Some(end), problem, .. }) = found else {
            return Vec::new();
        };
        let place = format!(
            "offsets below {end} are in the bucket of tiered storage, and a new replica starts there"
        );
        [place].into_iter().chain(problem.map(|it| format!("tiered storage: {it}"))).collect()
    }
}
