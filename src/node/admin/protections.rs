//! The routes under `/v1/protections`.

use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::input::{Body, Change, DryRun, Filtered, Query};
use super::output::{Json, Reply, listing};
use super::problem::Problem;
use crate::cluster::protections::ProtectionUpdate;
use crate::controller::protection::ChangeProtection;
use crate::metadata::protection::Scope;
use crate::service::protections::ListedProtection;

listing!(ProtectionList { protections: ListedProtection });

#[derive(Deserialize, JsonSchema)]
pub(super) struct Filter {
    /// Only those that cover this topic name.
    pub(super) topic: Option<String>,
}

pub(super) async fn list(
    call: Call,
    (Query(filter), Query(page)): Filtered<Filter>,
) -> Reply<ProtectionList> {
    let mut all = call.cluster.list_protections(&call.context).await?;
    all.retain(|it| filter.topic.as_ref().is_none_or(|topic| it.protection.covers(topic)));
    Ok(ProtectionList::page(all, &page))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ProtectedTopics {
    /// The name of an existing topic. Give this or `prefix`.
    topic: Option<String>,
    /// The beginning of the names of present and later topics.
    prefix: Option<String>,
}

pub(super) fn scope_of(topic: Option<String>, prefix: Option<String>) -> Result<Scope, Problem> {
    Scope::one_of(topic, prefix)
        .ok_or_else(|| Problem::bad_request("give either `topic` or `prefix`"))
}

async fn change(
    call: Call,
    ProtectedTopics { topic, prefix }: ProtectedTopics,
    is_protected: bool,
    DryRun { dry_run }: DryRun,
) -> Reply<ProtectionUpdate> {
    let request = ChangeProtection { scope: scope_of(topic, prefix)?, is_protected, dry_run };
    Ok(Json(call.cluster.change_protection(&call.context, request).await?))
}

pub(super) async fn add(
    call: Call,
    (Body(topics), Query(dry_run)): Change<ProtectedTopics>,
) -> Reply<ProtectionUpdate> {
    change(call, topics, true, dry_run).await
}

pub(super) async fn remove(
    call: Call,
    (Query(topics), Query(dry_run)): (Query<ProtectedTopics>, Query<DryRun>),
) -> Reply<ProtectionUpdate> {
    change(call, topics, false, dry_run).await
}
