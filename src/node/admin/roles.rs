//! The routes under `/v1/roles`.

use std::collections::BTreeSet;

use hyper::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::input::{Body, Page, Query};
use super::output::{Json, Reply, listing};
use super::problem::Problem;
use crate::cluster::roles::{ListedRole, RoleUpdate, RoleView, Template, template_acls};
use crate::controller::roles::{ChangeRole, RoleChange};

listing!(RoleList { roles: ListedRole });

pub(super) async fn list(call: Call, Query(page): Query<Page>) -> Reply<RoleList> {
    Ok(RoleList::page(call.cluster.list_roles(&call.context).await?, &page))
}

pub(super) async fn describe(call: Call, (): ()) -> Reply<RoleView> {
    Ok(Json(call.cluster.describe_role(&call.context, &call.name).await?))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Options {
    /// Checks the change, and does not make it.
    #[serde(default)]
    dry_run: bool,
    /// Allows a change that locks the caller out, opens a resource to all clients, or gives stored ACLs an effect.
    #[serde(default)]
    force: bool,
}

async fn change(
    call: &Call,
    name: &str,
    change: RoleChange,
    options: Options,
) -> Reply<RoleUpdate> {
    let request = ChangeRole { name: name.to_owned(), change, dry_run: options.dry_run };
    let plan = Box::pin(call.cluster.plan_role_change(&call.context, &request)).await?;
    if let Some(risk) = plan.obstacle().filter(|_| !options.force && !options.dry_run) {
        let detail = format!("{risk}; add ?force=true to confirm");
        return Err(Problem::new(StatusCode::CONFLICT, detail));
    }
    Ok(Json(call.cluster.change_role(&call.context, &request, plan).await?))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewRole {
    name: String,
    template: Option<Template>,
    /// The template's rights apply to the topics, groups and transactional ids that begin with this text.
    prefix: Option<String>,
    /// Each as `User:NAME` or `Group:NAME`.
    #[serde(default)]
    members: BTreeSet<String>,
}

pub(super) async fn create(
    call: Call,
    (Body(NewRole { name, template, prefix, members }), Query(options)): (
        Body<NewRole>,
        Query<Options>,
    ),
) -> Reply<RoleUpdate> {
    let acls = template_acls(&name, template, prefix.as_deref());
    let acls = acls.map_err(|it| Problem::bad_request(it.message))?;
    change(&call, &name, RoleChange::Create { members, acls }, options).await
}

pub(super) async fn delete(call: Call, Query(options): Query<Options>) -> Reply<RoleUpdate> {
    change(&call, &call.name, RoleChange::Delete, options).await
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewMembers {
    /// Each as `User:NAME` or `Group:NAME`.
    #[schemars(length(min = 1))]
    members: BTreeSet<String>,
}

pub(super) async fn add_members(
    call: Call,
    (Body(NewMembers { members }), Query(options)): (Body<NewMembers>, Query<Options>),
) -> Reply<RoleUpdate> {
    if members.is_empty() {
        return Err(Problem::bad_request("`members` is empty: there is nothing to add"));
    }
    change(&call, &call.name, RoleChange::AddMembers(members), options).await
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct Member {
    /// `User:NAME` or `Group:NAME`.
    member: String,
}

pub(super) async fn remove_member(
    call: Call,
    (Query(Member { member }), Query(options)): (Query<Member>, Query<Options>),
) -> Reply<RoleUpdate> {
    change(&call, &call.name, RoleChange::RemoveMembers([member].into()), options).await
}
