//! The routes that read and change the configs of topics, groups and brokers.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::call::Call;
use super::input::{Body, Change, Consent, Filtered, Query, contains};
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

/// The input of a config change that can delete records.
type Alteration = (Body<AlterBody>, Query<Consent>);

/// Converts the request into config operations. Sets `dry_run` if the body asks only for validation.
fn operations(
    body: AlterBody,
    dry_run: &mut bool,
) -> Result<Vec<(String, ConfigOperation)>, Problem> {
    *dry_run |= body.validate_only;
    if body.configs.is_empty() {
        return Err(Problem::bad_request("`configs` is empty: there is nothing to change"));
    }
    let operations = (body.configs.into_iter())
        .map(|(key, value)| (key, value.map_or(ConfigOperation::Delete, ConfigOperation::Set)));
    Ok(operations.collect())
}

/// Alters a topic's configs and returns the topic's view, or `None` if the caller may
/// not describe the topic.
pub(super) async fn alter_topic(
    call: Call,
    (Body(body), Query(mut consent)): Alteration,
) -> Result<Option<Json<TopicView>>, Problem> {
    let typed = operations(body, &mut consent.dry_run)?;
    let topic = ConfigResource::Topic(call.name.as_str().into());
    let plan =
        Box::pin(call.cluster.review_configs(&call.context, &topic, &typed, consent.dry_run))
            .await?;
    let only_checks = consent.intent().only_checks(&plan.review);
    let mut view =
        call.node.alter_topic(&call.context, &call.name, plan.operations, only_checks).await?;
    consent.covers(&plan.review)?;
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
    ((Body(body), Query(mut consent)), Query(wanted)): (Alteration, Query<WithWarnings>),
) -> Result<Option<Json<ConfigWarnings>>, Problem> {
    let typed = operations(body, &mut consent.dry_run)?;
    let id = Some(call.name.as_str()).filter(|id| !id.is_empty());
    // `alter_brokers` refuses an id that names no broker.
    let resource = id
        .and_then(|it| it.parse().ok())
        .map_or(ConfigResource::Cluster, |it| ConfigResource::Broker(NodeId(it)));
    let plan =
        Box::pin(call.cluster.review_configs(&call.context, &resource, &typed, consent.dry_run))
            .await?;
    let only_checks = consent.intent().only_checks(&plan.review);
    call.node.alter_brokers(&call.context, id, plan.operations, only_checks).await?;
    consent.covers(&plan.review)?;
    Ok(wanted.warnings.then(|| Json(ConfigWarnings { warnings: plan.review.texts() })))
}

pub(super) async fn alter_group(
    call: Call,
    (Body(body), Query(mut query)): Change<AlterBody>,
) -> Result<NoContent, Problem> {
    let typed = operations(body, &mut query.dry_run)?;
    let group = ConfigResource::Group(call.name.as_str().into());
    // Group configs have bounds instead of warnings, so this only converts units.
    let plan = Box::pin(call.cluster.review_configs(&call.context, &group, &typed, false)).await?;
    call.node.alter_resource(&call.context, group, plan.operations, query.dry_run).await?;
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
