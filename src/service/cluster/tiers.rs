//! Describes, checks and repairs tiered partitions through their leaders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::Serialize;

use super::contents::Survey;
use super::links::mirror_partitions;
use super::{ClusterService, Result, refused};
use crate::broker::tier::check::Damage;
use crate::broker::tier::status::{LedTier, TierReport};
use crate::client::{Admin, ClusterView};
use crate::controller::envelope::Request;
use crate::controller::tier::ChangeTiers;
use crate::metadata::tier::ENABLE;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::protocol::native::TopicView;
use crate::service::envelope::ClientCall;
use crate::service::tier_calls::{CheckTier, RepairTier, ReportTiers};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{NodeId, Offset, TimestampMs, TopicId, TopicIdPartition};

/// How long a partition may change its leader before a check gives up on it.
const ELECTION_MAX: Duration = Duration::from_secs(5);
/// Partitions that are checked at a time, unless their objects are read.
const LISTINGS_MAX: usize = 16;

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct TieredStorage {
    pub(crate) brokers: Vec<BrokerBucket>,
    pub(crate) partitions: Vec<TieredPartition>,
    /// Null unless a broker that answers takes scheduled backups.
    pub(crate) backups: Option<ScheduledBackups>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ScheduledBackups {
    /// The broker that takes them.
    pub(crate) node_id: NodeId,
    pub(crate) interval_ms: u64,
    /// The newest one. Null before the first.
    pub(crate) generation: Option<u32>,
    pub(crate) taken_ms: Option<TimestampMs>,
    /// Why the last attempt failed.
    pub(crate) problem: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct BrokerBucket {
    pub(crate) node_id: NodeId,
    /// Its `remote.storage.url`. Null if it has none, or does not answer.
    pub(crate) url: Option<String>,
    pub(crate) problem: Option<String>,
}

/// The numbers are null if no leader answers.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct TieredPartition {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) leader: Option<NodeId>,
    pub(crate) start_offset: Option<Offset>,
    /// The leader reads lower offsets from the bucket.
    pub(crate) local_start_offset: Option<Offset>,
    /// The first offset that is not uploaded.
    pub(crate) tiered_end_offset: Option<Offset>,
    /// The high watermark.
    pub(crate) end_offset: Option<Offset>,
    pub(crate) remote_bytes: Option<u64>,
    pub(crate) local_bytes: Option<u64>,
    /// Of closed segments that are not uploaded.
    pub(crate) lag_bytes: Option<u64>,
    pub(crate) objects: Option<u64>,
    /// It was restored or cloned, and has not copied all objects of its original yet.
    pub(crate) borrows: Option<bool>,
    pub(crate) problem: Option<String>,
}

#[derive(Debug, Default, Serialize)]
pub(crate) struct TierCheck {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) objects: u64,
    pub(crate) missing: Vec<Damage>,
    pub(crate) corrupt: Vec<Damage>,
    /// Replaced or expired objects, which wait for `remote.log.delete.delay.ms`.
    pub(crate) unreferenced: u64,
    /// Why the check did not end.
    pub(crate) problem: Option<String>,
    /// These decide the remedy.
    #[serde(skip)]
    pub(crate) local_start_offset: Option<Offset>,
    #[serde(skip)]
    pub(crate) is_compacted: bool,
    #[serde(skip)]
    pub(crate) is_mirror: bool,
}

#[derive(Debug, Serialize)]
pub(crate) struct TierRepair {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) changed: bool,
    pub(crate) problem: Option<String>,
}

impl TieredStorage {
    pub(crate) fn problems(&self) -> impl Iterator<Item = String> {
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
            .and_then(|it| Some(format!("the scheduled backup failed: {}", it.problem.as_ref()?)));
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

    /// During an election two brokers can report a partition, so each report is keyed by its sender.
    fn led(&self) -> BTreeMap<(TopicIdPartition, NodeId), &LedTier> {
        let all = self.by_broker.iter();
        all.flat_map(|(node, report)| report.led.iter().map(|it| ((it.id, *node), it))).collect()
    }

    /// The metadata lacks the configs that the caller may not describe.
    fn covers(&self, topic: &TopicView) -> bool {
        let mut led = self.by_broker.values().flat_map(|it| &it.led);
        is_tiered(topic)
            || (topic.configs.is_empty() && led.any(|it| it.id.topic_id == topic.topic_id))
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

    async fn check(
        &self,
        admin: &Admin,
        topics: &[Arc<TopicView>],
        reads: bool,
    ) -> Result<Vec<TierCheck>> {
        let (led, mut checks) = (self.led(), Vec::new());
        for topic in topics {
            for (id, view) in partition_ids(topic).zip(&topic.partitions) {
                let check = TierCheck {
                    topic: topic.name.clone(),
                    partition: id.partition,
                    local_start_offset: led.get(&(id, view.leader)).map(|it| it.local_start_offset),
                    is_compacted: topic
                        .configs
                        .get("cleanup.policy")
                        .is_some_and(|it| it == "compact"),
                    ..TierCheck::default()
                };
                checks.push((id, check));
            }
        }
        for group in checks.chunks_mut(if reads { 1 } else { LISTINGS_MAX }) {
            let runs = Vec::from_iter(group.iter_mut().map(|(id, it)| it.run(admin, *id, reads)));
            for (ran, (_, check)) in join_all(runs).await.into_iter().zip(group) {
                match ran {
                    Err(error) if error.is_access_denied() => return Err(error),
                    ran => check.problem = ran.err().map(|it| it.to_string()),
                }
            }
        }
        if checks.iter().any(|(_, it)| it.damage().next().is_some()) {
            let mirrors = Box::pin(mirror_partitions(admin)).await.unwrap_or_default();
            checks.iter_mut().for_each(|(id, it)| it.is_mirror = mirrors.contains(id));
        }
        Ok(checks.into_iter().map(|(_, check)| check).collect())
    }
}

async fn ask_leader<C: ClientCall<Reply: Send>>(
    admin: &Admin,
    topic: &str,
    partition: i32,
    call: &C,
) -> Result<C::Reply> {
    Box::pin(admin.call_leader((topic, partition), &Sealed::new(call), Some(ELECTION_MAX))).await
}

impl TierCheck {
    pub(crate) fn damage(&self) -> impl Iterator<Item = (&'static str, &Damage)> {
        let missing = self.missing.iter().map(|it| ("missing", it));
        missing.chain(self.corrupt.iter().map(|it| ("corrupt", it)))
    }

    /// What an operator can do about one object.
    pub(crate) fn remedy(&self, damage: &Damage) -> String {
        let (Self { topic, partition, .. }, end) = (self, damage.end_offset);
        let trim = format!(
            "delete all records up to its end with `kontiki topic trim {topic} --partition {partition} --to {end}`"
        );
        let last_resort = match (self.is_mirror, self.is_compacted) {
            (true, _) => format!("copy the topic again with `kontiki mirror resync {topic}`"),
            (_, true) => format!(
                "allow trims with `kontiki topic config {topic} --set cleanup.policy=compact,delete --set retention.ms=-1 \
                 --set retention.bytes=-1`, and {trim}"
            ),
            _ => trim,
        };
        let is_local = self.local_start_offset.is_some_and(|it| it <= damage.start_offset);
        match is_local {
            true => format!(
                "run `kontiki tier repair {topic}` before the leader evicts them; if that fails, put it back, or {last_resort}"
            ),
            false => format!("put it back, or {last_resort}"),
        }
    }

    async fn run(&mut self, admin: &Admin, partition: TopicIdPartition, reads: bool) -> Result<()> {
        let mut call = CheckTier { partition, reads_from: None };
        loop {
            let checked = ask_leader(admin, &self.topic, self.partition, &call).await?;
            let is_listing = call.reads_from.is_none();
            if is_listing {
                (self.objects, self.unreferenced) = (checked.objects, checked.unreferenced);
            }
            for (all, found) in
                [(&mut self.missing, checked.missing), (&mut self.corrupt, checked.corrupt)]
            {
                all.extend(found);
                all.sort();
                all.dedup();
            }
            call.reads_from = if is_listing { reads.then_some(0) } else { checked.next };
            if call.reads_from.is_none() {
                return Ok(());
            }
        }
    }
}

impl ClusterService {
    /// All tiered topics that the caller may describe, or the named one.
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

    pub(crate) async fn describe_tiers(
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

    /// Looks for every listed object. With `reads`, also downloads it and verifies its checksums.
    pub(crate) async fn check_tiers(
        &self,
        context: &RequestContext,
        topic: Option<&str>,
        reads: bool,
    ) -> Result<Vec<TierCheck>> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        let (topics, _, reports) = Box::pin(self.tiered_topics(context, topic)).await?;
        Box::pin(reports.check(admin, &topics, reads)).await
    }

    /// Why the records of the tiered ones among these topics may not all be readable.
    pub(super) async fn tier_obstacles(
        &self,
        context: &RequestContext,
        names: &[String],
    ) -> Result<Vec<String>> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        let (mut topics, _, reports) = Box::pin(self.tiered_topics(context, None)).await?;
        topics.retain(|it| names.contains(&it.name));
        let obstacle = |check: TierCheck| {
            let damage = check.damage().next().map(|(what, damage)| {
                format!("object {} is {what}; {}", damage.name, check.remedy(damage))
            });
            let problem = || Some(format!("cannot check its objects: {}", check.problem.as_ref()?));
            Some(format!("{}-{}: {}", check.topic, check.partition, damage.or_else(problem)?))
        };
        let checks = Box::pin(reports.check(admin, &topics, false)).await?;
        Ok(checks.into_iter().filter_map(obstacle).collect())
    }

    /// Also for a topic that is no longer tiered, as after older metadata was restored.
    pub(crate) async fn repair_tiers(
        &self,
        context: &RequestContext,
        topic: &str,
        discards: bool,
    ) -> Result<Vec<TierRepair>> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        let (view, mut repairs) = (self.visible_topic(context, topic).await?, Vec::new());
        for partition in partition_ids(&view) {
            let call = RepairTier { partition, discards };
            match Box::pin(ask_leader(admin, topic, partition.partition, &call)).await {
                Err(error) if error.is_access_denied() => return Err(error),
                repaired => repairs.push(TierRepair {
                    topic: topic.to_owned(),
                    partition: partition.partition,
                    changed: matches!(repaired, Ok(true)),
                    problem: repaired.err().map(|it| it.to_string()),
                }),
            }
        }
        Ok(repairs)
    }

    pub(crate) async fn change_tiers(
        &self,
        context: &RequestContext,
        change: ChangeTiers,
    ) -> Result<()> {
        self.policy.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        let reply = self.source.submit(context, change.to_request());
        Ok(ChangeTiers::read_reply(&Box::pin(reply).await?)?)
    }

    /// The bytes that a new replica of each tiered partition copies. It lacks those whose leader does not answer.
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

    /// A sentence on where the records are, and the problem if there is one. Empty unless it is tiered.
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
