//! The routes under `/v1/topics`, except those of configs and records.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::configs::{ConfigWarnings, WithWarnings};
use super::input::{Body, Change, Consent, DryRun, Filtered, Query, contains};
use super::output::{Created, Json, Reply, listing};
use super::problem::Problem;
use super::records::position;
use crate::controller::CreatableTopic;
use crate::cluster::compare::Comparison;
use crate::cluster::configs::plain_configs;
use crate::cluster::deletion::DeleteRequest;
use crate::cluster::explain::Diagnosis;
use crate::cluster::tiers::TieredStorage;
use crate::cluster::topics::PartitionIncrease;
use crate::cluster::trim::{Trim, TrimRequest};
use crate::cluster::usage::period_ms;
use crate::service::inventory::{CreatedView, PartitionView, TopicSummary, TopicView};
use crate::service::review::Intent;
use crate::types::{NodeId, TopicId};

listing!(TopicList { topics: TopicSummary });

#[derive(Deserialize, JsonSchema)]
pub(super) struct TieredTopic {
    /// Only this topic.
    topic: Option<String>,
}

pub(super) async fn tiered_storage(call: Call, Query(query): Query<TieredTopic>) -> Reply<TieredStorage> {
    Ok(Json(call.cluster.describe_tiers(&call.context, query.topic.as_deref()).await?))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct TopicFilter {
    /// Only topics whose name contains this text.
    name: Option<String>,
    /// Only topics with an under-replicated or leaderless partition.
    #[serde(default)]
    under_replicated: bool,
    /// Only topics that no client has written or read for this long, such as `30d`. Fails if a broker does not answer.
    unused: Option<String>,
    /// Also ask the coordinators for the worst lag of each topic on the page.
    #[serde(default)]
    lag: bool,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct WithContents {
    /// Also ask the brokers for sizes, offsets and rates, and for one topic its groups.
    #[serde(default)]
    contents: bool,
}

pub(super) async fn list(
    call: Call,
    ((Query(filter), Query(page)), Query(wanted)): (Filtered<TopicFilter>, Query<WithContents>),
) -> Reply<TopicList> {
    let mut topics = call.node.topics_view(&call.context);
    topics.retain(|topic| {
        contains(&topic.name, filter.name.as_ref())
            && (!filter.under_replicated || topic.under_replicated_partitions > 0)
    });
    if let Some(text) = &filter.unused {
        let period_ms = period_ms(text).map_err(Problem::bad_request)?;
        let unused = call.cluster.find_unused(topics.iter_mut().collect(), period_ms).await?;
        topics.retain(|it| unused.ids.contains(&it.id));
    }
    let Json(mut list) = TopicList::page(topics, &page);
    if filter.lag {
        call.cluster.add_topic_lag(&call.context, &mut list.topics).await;
    }
if wanted.contents { call.cluster.add_contents(list.topics.iter_mut().collect()).await; }
Ok(Json(list))
}

pub(super) async fn describe(call: Call, Query(wanted): Query<WithContents>) -> Reply<TopicView> {
    let mut topic = call.node.topic_view(&call.context, &call.name)?;
if wanted.contents { call.cluster.add_details(&call.context, vec![&mut topic.detail], true).await; }
Ok(Json(topic))
}

listing!(PartitionList { partitions: PartitionView });

#[derive(Deserialize, JsonSchema)]
pub(super) struct PartitionFilter {
    /// Only partitions with a replica on this broker.
    broker: Option<NodeId>,
    /// Only partitions that are under-replicated or leaderless.
    #[serde(default)]
    under_replicated: bool,
}

pub(super) async fn partitions(
    call: Call,
    ((Query(filter), Query(page)), Query(wanted)): (Filtered<PartitionFilter>, Query<WithContents>),
) -> Reply<PartitionList> {
    let mut topic = call.node.topic_detail(&call.context, &call.name)?;
if wanted.contents { call.cluster.add_details(&call.context, vec![&mut topic], false).await; }
let mut partitions = topic.partitions;
    partitions.retain(|it| {
        filter.broker.is_none_or(|broker| it.replicas.contains(&broker))
            && (!filter.under_replicated || it.isr.len() < it.replicas.len())
    });
    Ok(PartitionList::page(partitions, &page))
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "CreateTopic")]
pub(super) struct CreateTopicBody {
    name: String,
    /// Left out: the cluster's default.
    partition_count: Option<i32>,
    /// Left out: the cluster's default.
    replication_factor: Option<i16>,
    /// Partition to replicas, preferred leader first, instead of a count and a factor.
    #[serde(default)]
    #[schemars(with = "BTreeMap<String, Vec<i32>>")]
    assignments: BTreeMap<i32, Vec<i32>>,
    /// Durations and sizes may have a unit: `7d`, `1GB`.
    #[serde(default, deserialize_with = "super::scalars::configs")]
    configs: BTreeMap<String, String>,
    /// The same as the parameter `dry_run`.
    #[serde(default)]
    validate_only: bool,
}

impl CreateTopicBody {
    fn into_request(self) -> CreatableTopic {
        let replicas = |replicas: Vec<i32>| replicas.into_iter().map(NodeId).collect();
        CreatableTopic {
            name: self.name,
            // The service chooses it.
            topic_id: TopicId::ZERO,
            partition_count: self.partition_count.unwrap_or(-1),
            replication_factor: self.replication_factor.unwrap_or(-1),
            assignments: self.assignments.into_iter().map(|(p, r)| (p, replicas(r))).collect(),
            configs: self.configs.into_iter().map(|(key, value)| (key, Some(value))).collect(),
        }
    }
}

pub(super) async fn create(
    call: Call,
    (Body(mut body), Query(query)): Change<CreateTopicBody>,
) -> Result<Created<CreatedView>, Problem> {
    let dry_run = body.validate_only || query.dry_run;
let typed = Vec::from_iter(body.configs);
body.configs = plain_configs(&typed)?.into_iter().collect();
let mut view = call.node.create_topic(&call.context, body.into_request(), dry_run).await?;
view.warnings = call.cluster.review_new_topic(&call.context, &view.name, &typed, Some(view.replication_factor)).await.texts();
    // Topic names have no character that a header or a path would have to escape.
    Ok(Created { location: (!dry_run).then(|| format!("/v1/topics/{}", view.name)), view })
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Permanence {
    /// Remove the records now, so that the deletion cannot be undone.
    #[serde(default)]
    permanent: bool,
}

pub(super) async fn delete(
    call: Call,
    ((Query(Permanence { permanent }), Query(wanted)), Query(consent)): ((Query<Permanence>, Query<WithWarnings>), Query<Consent>),
) -> Result<Option<Json<ConfigWarnings>>, Problem> {
    let request = DeleteRequest { names: vec![call.name.clone()], if_exists: false, permanent, dry_run: consent.dry_run };
    if !wanted.warnings && consent.intent() != Intent::Unconfirmed {
        Box::pin(call.cluster.delete_topics(&call.context, request)).await?;
        return Ok(None);
    }
    let (deletion, review) = Box::pin(call.cluster.review_and_delete_topics(&call.context, request, consent.intent())).await?;
    consent.covers(&review)?;
    Ok(wanted.warnings.then(|| Json(ConfigWarnings { warnings: [review.texts(), deletion.still_kept].concat() })))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AddPartitions {
    /// The new total.
    partition_count: i32,
}

pub(super) async fn add_partitions(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<AddPartitions>,
) -> Reply<PartitionIncrease> {
    let count = body.partition_count;
    Ok(Json(call.cluster.add_partitions(&call.context, &call.name, count, dry_run).await?))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TrimTopic {
    /// The first position to keep: `latest`, an offset, a time (`2026-03-14T15:09:26Z`) or an age (`7d`).
    to: String,
    /// Default: all.
    partitions: Option<Vec<i32>>,
    /// By partition number, the highest offset to trim to, such as each `start` of a dry run. Later partitions are left alone.
    at_most: Option<Vec<i64>>,
}

pub(super) async fn trim(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<TrimTopic>,
) -> Reply<Trim> {
    let (to, partitions) = (position(&body.to)?, chosen(body.partitions)?);
    let request = TrimRequest { topic: call.name.clone(), partitions, to, at_most: body.at_most, dry_run };
    Ok(Json(call.cluster.trim(&call.context, request).await?))
}

/// Operations take an empty list for all partitions. A caller that sends one has not asked for that.
pub(super) fn chosen(partitions: Option<Vec<i32>>) -> Result<Vec<i32>, Problem> {
    if partitions.as_ref().is_some_and(Vec::is_empty) {
        return Err(Problem::bad_request("`partitions` is empty; leave it out to choose all"));
    }
    Ok(partitions.unwrap_or_default())
}

pub(super) async fn explain(call: Call, (): ()) -> Reply<Diagnosis> {
    Ok(Json(call.cluster.explain_partition(&call.context, &call.name, call.partition()?).await?))
}

pub(super) async fn compare(call: Call, (): ()) -> Reply<Comparison> {
    let partition = Some(call.partition()?);
    let mut all = call.cluster.compare_replicas(&call.context, &call.name, partition, drop).await?;
    Ok(Json(all.pop().expect("one partition was compared")))
}
