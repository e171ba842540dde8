//! The read-only routes under `/v1/subjects`, which show the schema registry's subjects. Clients change subjects
//! through the registry's own listener.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::call::Call;
use super::input::{Filtered, Query, contains};
use super::output::{Json, Reply};
use crate::cluster::subject_views::{Subject, SubjectVersion};

#[derive(Deserialize, JsonSchema)]
pub(super) struct Filter {
    /// Lists only the subjects whose name contains this text, ignoring case.
    name: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct SubjectList {
    /// Whether the built-in schema registry is on.
    enabled: bool,
    subjects: Vec<SubjectSummary>,
    /// The number of items that match the filter, across all pages.
    total: usize,
}

#[derive(Serialize, JsonSchema)]
struct SubjectSummary {
    name: String,
}

pub(super) async fn list(
    call: Call,
    (Query(filter), Query(page)): Filtered<Filter>,
) -> Reply<SubjectList> {
    let names = call.cluster.subject_names(&call.context).await?;
    let enabled = names.is_some();
    let names = names.into_iter().flatten().filter(|it| contains(it, filter.name.as_ref()));
    let all = Vec::from_iter(names.map(|name| SubjectSummary { name }));
    Ok(Json(SubjectList { enabled, total: all.len(), subjects: page.of(all) }))
}

pub(super) async fn describe(call: Call, (): ()) -> Reply<Subject> {
    Ok(Json(call.cluster.subject_view(&call.context, &call.name).await?))
}

pub(super) async fn version(call: Call, (): ()) -> Reply<SubjectVersion> {
    Ok(Json(call.cluster.subject_version(&call.context, &call.name, &call.partition).await?))
}
