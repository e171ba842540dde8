//! The routes under `/v1/limits`.

use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::input::{Body, Change, DryRun, Filtered, Query};
use super::output::{Json, Reply, listing};
use super::problem::Problem;
use super::protections::{Filter, scope_of};
use crate::cluster::topic_limits::LimitsUpdate;
use crate::controller::topic_limits::ChangeLimits;
use crate::metadata::topic_limits::{LimitKind, Limits, parse_retention};
use crate::service::topic_limits::ListedLimits;

listing!(LimitList { limits: ListedLimits });

pub(super) async fn list(
    call: Call,
    (Query(filter), Query(page)): Filtered<Filter>,
) -> Reply<LimitList> {
    let mut all = call.cluster.list_limits(&call.context).await?;
    all.retain(|it| filter.topic.as_ref().is_none_or(|topic| it.applies_to(topic)));
    Ok(LimitList::page(all, &page))
}

/// The limits to set. Those that are absent stay as they are.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewLimits {
    /// The name of one topic. Give this or `prefix`.
    topic: Option<String>,
    /// The beginning of the names of present and later topics.
    prefix: Option<String>,
    /// The most partitions of all the topics together.
    max_partitions: Option<u32>,
    /// The fewest replicas of each partition.
    min_replication_factor: Option<u16>,
    /// The highest `retention.ms`.
    max_retention_ms: Option<Period>,
}

/// Milliseconds, or a text such as `30d`.
#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected milliseconds, or a period such as \"30d\"")]
#[schemars(inline)]
enum Period {
    Milliseconds(i64),
    Text(String),
}

pub(super) async fn set(
    call: Call,
    (Body(new), Query(DryRun { dry_run })): Change<NewLimits>,
) -> Reply<LimitsUpdate> {
    let NewLimits { topic, prefix, max_partitions, min_replication_factor, max_retention_ms } = new;
    let max_retention_ms = match max_retention_ms {
        Some(Period::Text(text)) => Some(parse_retention(&text).map_err(Problem::bad_request)?),
        Some(Period::Milliseconds(ms)) => Some(ms),
        None => None,
    };
    let set = Limits { max_partitions, min_replication_factor, max_retention_ms };
    let request = ChangeLimits { scope: scope_of(topic, prefix)?, lift: Vec::new(), set, dry_run };
    Ok(Json(call.cluster.change_limits(&call.context, request).await?))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct LiftedLimits {
    /// The name of one topic. Give this or `prefix`.
    topic: Option<String>,
    prefix: Option<String>,
    /// The one limit to lift. Without it, all are lifted.
    limit: Option<LimitKind>,
}

pub(super) async fn lift(
    call: Call,
    (Query(lifted), Query(DryRun { dry_run })): (Query<LiftedLimits>, Query<DryRun>),
) -> Reply<LimitsUpdate> {
    let scope = scope_of(lifted.topic, lifted.prefix)?;
    let lift = lifted.limit.map_or(LimitKind::ALL.to_vec(), |it| vec![it]);
    let request = ChangeLimits { scope, lift, set: Limits::default(), dry_run };
    Ok(Json(call.cluster.change_limits(&call.context, request).await?))
}
