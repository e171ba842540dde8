//! The routes that read and change the configs of topics, groups and brokers.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::call::Call;
use super::input::{Body, Change, Filtered, Query, contains};
use super::output::{Json, NoContent, Reply, listing};
use super::problem::Problem;
use crate::cluster::configs::ShownConfig;
use crate::controller::ConfigOperation;
use crate::protocol::native::ConfigView;
use crate::service::inventory::TopicView;
use crate::service::review::Concern;
use crate::types::{ConfigResource, NodeId};

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "AlterTopic")]
pub(super) struct AlterBody {
    /// The new value of each config. Null deletes a config, so that its default applies. Durations and sizes may have a
    /// unit, as in `7d` or `1GB`.
    #[serde(deserialize_with = "super::scalars::configs")]
    configs: BTreeMap<String, Option<String>>,
    /// Has the same effect as the query parameter `dry_run`.
    #[serde(default)]
    validate_only: bool,
}

/// Converts the request into config operations. The flag is true if they are only to be
/// validated (a dry run).
fn operations(
    (Body(body), Query(query)): Change<AlterBody>,
) -> Result<(Vec<(String, ConfigOperation)>, bool), Problem> {
    if body.configs.is_empty() {
        return Err(Problem::bad_request("`configs` is empty: there is nothing to change"));
    }
    let operations = (body.configs.into_iter())
        .map(|(key, value)| (key, value.map_or(ConfigOperation::Delete, ConfigOperation::Set)));
    Ok((operations.collect(), body.validate_only || query.dry_run))
}

/// Alters a topic's configs and returns the topic's view, or `None` if the caller may
/// not describe the topic.
pub(super) async fn alter_topic(
    call: Call,
    change: Change<AlterBody>,
) -> Result<Option<Json<TopicView>>, Problem> {
    let (typed, dry_run) = operations(change)?;
    let topic = ConfigResource::Topic(call.name.as_str().into());
    let plan =
        Box::pin(call.cluster.review_configs(&call.context, &topic, &typed, dry_run)).await?;
    let mut view =
        call.node.alter_topic(&call.context, &call.name, plan.operations, dry_run).await?;
    if let Some(view) = &mut view {
        view.warning = plan.review.first(&[Concern::InternalTopic]).map(str::to_owned);
        view.warnings = plan.review.texts();
    }
    Ok(view.map(Json))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct WithWarnings {
    /// If true, the response has status 200 and lists the warnings. Otherwise it has status 204 and no body.
    #[serde(default)]
    pub(super) warnings: bool,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ConfigWarnings {
    /// Warnings about the change, including the records that it deletes.
    pub(super) warnings: Vec<String>,
}

/// Alters the configs of the broker named in the path, or the defaults of all brokers if
/// the path names none.
pub(super) async fn alter_brokers(
    call: Call,
    (change, Query(wanted)): (Change<AlterBody>, Query<WithWarnings>),
) -> Result<Option<Json<ConfigWarnings>>, Problem> {
    let (typed, dry_run) = operations(change)?;
    let id = Some(call.name.as_str()).filter(|id| !id.is_empty());
    // `alter_brokers` refuses an id that names no broker.
    let resource = id
        .and_then(|it| it.parse().ok())
        .map_or(ConfigResource::Cluster, |it| ConfigResource::Broker(NodeId(it)));
    let plan =
        Box::pin(call.cluster.review_configs(&call.context, &resource, &typed, dry_run)).await?;
    call.node.alter_brokers(&call.context, id, plan.operations, dry_run).await?;
    Ok(wanted.warnings.then(|| Json(ConfigWarnings { warnings: plan.review.texts() })))
}

pub(super) async fn alter_group(
    call: Call,
    change: Change<AlterBody>,
) -> Result<NoContent, Problem> {
    let (typed, dry_run) = operations(change)?;
    let group = ConfigResource::Group(call.name.as_str().into());
    // Group configs have bounds instead of warnings, so this only converts units.
    let plan = Box::pin(call.cluster.review_configs(&call.context, &group, &typed, false)).await?;
    call.node.alter_resource(&call.context, group, plan.operations, dry_run).await?;
    Ok(NoContent)
}

listing!(ConfigList { configs: ShownConfig });

#[derive(Deserialize, JsonSchema)]
pub(super) struct ConfigFilter {
    /// Lists only the configs whose name contains this text.
    name: Option<String>,
    /// If true, omits the configs that use their built-in default.
    #[serde(default)]
    changed: bool,
}

fn list(
    mut configs: Vec<ConfigView>,
    (Query(filter), Query(page)): Filtered<ConfigFilter>,
) -> Json<ConfigList> {
    configs.retain(|it| {
        contains(&it.name, filter.name.as_ref()) && !(filter.changed && it.source == "default")
    });
    configs.sort_by(|left, right| left.name.cmp(&right.name));
    ConfigList::page(configs.into_iter().map(ShownConfig::from).collect(), &page)
}

pub(super) async fn of_topic(call: Call, query: Filtered<ConfigFilter>) -> Reply<ConfigList> {
    let topic = ConfigResource::Topic(call.name.as_str().into());
    Ok(list(call.node.describe_configs(&call.context, &topic)?, query))
}

pub(super) async fn of_group(call: Call, query: Filtered<ConfigFilter>) -> Reply<ConfigList> {
    let group = ConfigResource::Group(call.name.as_str().into());
    Ok(list(call.cluster.describe_configs(&call.context, group).await?, query))
}

pub(super) async fn of_broker(call: Call, query: Filtered<ConfigFilter>) -> Reply<ConfigList> {
    let broker = ConfigResource::Broker(call.node_id()?);
    Ok(list(call.cluster.describe_configs(&call.context, broker).await?, query))
}

pub(super) async fn of_cluster(call: Call, query: Filtered<ConfigFilter>) -> Reply<ConfigList> {
    Ok(list(call.cluster.describe_configs(&call.context, ConfigResource::Cluster).await?, query))
}
