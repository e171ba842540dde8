//! The routes under `/v1/acls`.

use std::net::IpAddr;

use hyper::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::input::{Body, Change, DryRun, Filtered, Query};
use super::output::{Json, Reply, Warned, listing, warned};
use super::problem::Problem;
use crate::cluster::access::AccessExplanation;
use crate::cluster::acls::AclChange;
use crate::metadata::security::{
    AclBinding, AclFilter, AclOperation, AclPermission, PatternFilter, ResourceType,
};
use crate::security::acl::Access;
use crate::service::review::{Concern, Review, names};

#[derive(Deserialize, JsonSchema)]
pub(super) struct Filter {
    resource_type: Option<ResourceType>,
    resource_name: Option<String>,
    /// `Match` selects every ACL that applies to `resource_name`. Default: `Any`, which compares names exactly.
    pattern_type: Option<PatternFilter>,
    /// The principal, such as `User:alice`.
    principal: Option<String>,
    host: Option<String>,
    operation: Option<AclOperation>,
    permission: Option<AclPermission>,
}

impl From<Filter> for AclFilter {
    fn from(filter: Filter) -> Self {
        let Filter { resource_type, resource_name, principal, host, operation, permission, .. } =
            filter;
        let pattern_type = filter.pattern_type.unwrap_or(PatternFilter::Any);
        Self { resource_type, resource_name, pattern_type, principal, host, operation, permission }
    }
}

listing!(AclList { acls: AclBinding });

pub(super) async fn list(
    call: Call,
    (Query(filter), Query(page)): Filtered<Filter>,
) -> Reply<AclList> {
    Ok(AclList::page(call.cluster.list_acls(&call.context, &[filter.into()]).await?, &page))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AddAcls {
    #[schemars(length(min = 1))]
    acls: Vec<AclBinding>,
    /// Ignored. It is accepted so that the response of an ACL listing can be sent back as a request.
    #[serde(rename = "total")]
    _total: Option<usize>,
}

pub(super) async fn add(
    call: Call,
    (Body(AddAcls { acls, .. }), Query(DryRun { dry_run })): Change<AddAcls>,
) -> Reply<Warned<AclChange>> {
    if acls.is_empty() {
        return Err(Problem::bad_request("`acls` is empty: there is nothing to add"));
    }
    if let Some(mistake) = Review::from_iter(acls.iter().map(names::new_acl)).mistake() {
        return Err(Problem::bad_request(mistake));
    }
    let change = call.cluster.add_acls(&call.context, acls.into_iter().collect(), dry_run).await?;
    Ok(warned(change, |it| it.review.texts()))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Force {
    /// Allows a filter that names neither a principal nor a resource, the removal of a resource's last ACL when
    /// that opens the resource to all clients, and the removal of a link's fence.
    #[serde(default)]
    force: bool,
}

pub(super) async fn remove(
    call: Call,
    (Query(filter), (Query(Force { force }), Query(DryRun { dry_run }))): (
        Query<Filter>,
        (Query<Force>, Query<DryRun>),
    ),
) -> Reply<Warned<AclChange>> {
    let is_broad = filter.principal.is_none() && filter.resource_name.is_none();
    let mut change = call.cluster.plan_acl_removal(&call.context, &[filter.into()]).await?;
    if !dry_run {
        let broad = is_broad.then_some("the filter names neither a principal nor a resource");
        let risk = broad.or(change.review.first(&[Concern::Exposure, Concern::Dependency]));
        if let Some(risk) = risk.filter(|_| !force) {
            let detail = format!("{risk}; check with dry_run=true, and repeat with force=true");
            return Err(Problem::new(StatusCode::CONFLICT, detail));
        }
        change = call.cluster.remove_acls(&call.context, change).await?;
    }
    Ok(warned(change, |it| it.review.texts()))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct AccessQuery {
    /// The principal, such as `User:alice`.
    principal: String,
    operation: AclOperation,
    resource_type: ResourceType,
    /// The name of the resource. Use `kafka-cluster` for the cluster.
    resource_name: String,
    /// The client's IP address. If omitted, only ACLs that cover all hosts apply.
    host: Option<IpAddr>,
    /// The groups that the user's token names.
    #[serde(default)]
    member_of: Vec<String>,
}

pub(super) async fn explain(
    call: Call,
    Query(query): Query<AccessQuery>,
) -> Reply<AccessExplanation> {
    let AccessQuery { principal, operation, resource_type, resource_name, host, member_of } = query;
    if !principal.starts_with("User:") {
        return Err(Problem::bad_request("a principal begins with User:"));
    }
    let access =
        Access { principal: &principal, inherited: &[], address: host, operation, resource_type };
    Ok(Json(call.cluster.explain_access(&call.context, access, &member_of, &resource_name).await?))
}
