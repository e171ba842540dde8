//! Listing and changing roles, and the templates of their ACLs.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::acls::restricts;
use super::{ClusterService, Result};
use crate::client::Admin;
use crate::controller::roles::{ChangeRole, RoleChange, RoleChanged, unknown_role};
use crate::controller::{Refusal, check_topic_name};
use crate::metadata::roles::{ListRoles, ROLE, Roles};
use crate::metadata::security::AclOperation::{
    self, All, Alter, Create, Describe, DescribeConfigs, Read, Write,
};
use crate::metadata::security::ResourceType::{self, Cluster, Group, Topic, TransactionalId};
use crate::metadata::security::{AclBinding, AclFilter, AclPermission, PatternType};
use crate::protocol::ErrorCode;
use crate::service::review::{Concern, Review};
use crate::service::{RequestContext, Resource};

/// A usual set of rights. It is expanded into ACLs once, and not stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "RoleTemplate")]
pub enum Template {
    /// Describes topics, groups and transactional ids, and reads no records. Without a prefix, also the cluster.
    Viewer,
    /// Creates and writes topics, also in transactions.
    Producer,
    /// Reads topics, also in groups.
    Consumer,
    /// May do everything with topics, groups and transactional ids.
    Owner,
    /// May do everything with the cluster. It takes no prefix.
    Admin,
}

impl Template {
    fn rights(self) -> &'static [(ResourceType, &'static [AclOperation])] {
        const VIEW: &[AclOperation] = &[Describe, DescribeConfigs];
        match self {
            Self::Viewer => {
                &[(Cluster, VIEW), (Topic, VIEW), (Group, VIEW), (TransactionalId, &[Describe])]
            }
            Self::Producer => &[(Topic, &[Write, Create]), (TransactionalId, &[Write])],
            Self::Consumer => &[(Topic, &[Read]), (Group, &[Read])],
            Self::Owner | Self::Admin => {
                &[(Cluster, &[All]), (Topic, &[All]), (Group, &[All]), (TransactionalId, &[All])]
            }
        }
    }
}

/// The ACLs that `template` gives the role `name` on the names that begin with `prefix`.
pub fn template_acls(
    name: &str,
    template: Option<Template>,
    prefix: Option<&str>,
) -> Result<Vec<AclBinding>, Refusal> {
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    let template = match (template, prefix) {
        (None, None) => return Ok(Vec::new()),
        (None, Some(_)) => return invalid("a prefix needs a template, such as owner"),
        (Some(Template::Admin), Some(_)) => {
            return invalid("the template admin is for the whole cluster; for a prefix, use owner");
        }
        (Some(Template::Producer | Template::Consumer | Template::Owner), None) => {
            return invalid("the templates producer, consumer and owner need a prefix");
        }
        (_, Some(prefix)) if check_topic_name(prefix).is_err() => {
            return invalid("a prefix has 1 to 249 ASCII alphanumerics, '.', '_' and '-', no `*`");
        }
        (Some(template), _) => template,
    };
    let mut acls = Vec::new();
    for &(resource_type, operations) in template.rights() {
        let (pattern_type, resource_name) = match (resource_type, prefix) {
            (Cluster, Some(_)) => continue,
            (Cluster, None) => (PatternType::Literal, AclBinding::CLUSTER_NAME),
            (_, Some(prefix)) => (PatternType::Prefixed, prefix),
            (_, None) => (PatternType::Literal, AclBinding::WILDCARD),
        };
        acls.extend(operations.iter().map(|&operation| AclBinding {
            resource_type,
            resource_name: resource_name.to_owned(),
            pattern_type,
            principal: format!("{ROLE}{name}"),
            host: AclBinding::WILDCARD.to_owned(),
            operation,
            permission: AclPermission::Allow,
        }));
    }
    Ok(acls)
}

/// A warning if a prefix of `acls` also covers longer words, which may be the names of other teams.
pub fn open_prefix(acls: &BTreeSet<AclBinding>) -> Option<String> {
    let prefixed = acls.iter().filter(|it| it.pattern_type == PatternType::Prefixed);
    let open = prefixed.map(|it| &it.resource_name).find(|it| !it.ends_with(['.', '-', '_']))?;
    Some(format!("the prefix {open} also covers names such as {open}2.x; end it with '.' or '-'"))
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct ListedRole {
    pub name: String,
    /// The members, as `User:NAME` or `Group:NAME`.
    pub members: BTreeSet<String>,
    pub acl_count: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct RoleView {
    pub name: String,
    pub members: BTreeSet<String>,
    pub acls: Vec<AclBinding>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct RoleUpdate {
    pub name: String,
    /// False in a dry run, and if all members to add were members already.
    pub changed: bool,
    #[serde(flatten)]
    pub effect: RoleChanged,
    pub warnings: Vec<String>,
    #[serde(skip)]
    pub review: Review,
}

impl RoleUpdate {
    /// The finding for which every front end refuses the change, unless the operator has confirmed it.
    pub fn obstacle(&self) -> Option<&str> {
        self.review.first(&[Concern::Lockout, Concern::Exposure])
    }
}

fn removes(change: &RoleChange) -> bool {
    matches!(change, RoleChange::RemoveMembers(_) | RoleChange::Delete)
}

/// The roles of the cluster of `admin`.
pub async fn roles(admin: &Admin) -> Result<Roles> {
    Box::pin(admin.call_enveloped::<Vec<_>>(&ListRoles)).await.map(Roles::from_iter)
}

impl ClusterService {
    /// The members of all roles.
    pub async fn roles(&self, context: &RequestContext) -> Result<Roles> {
        self.source.call(context, ListRoles).await.map(Roles::from_iter)
    }

    pub async fn list_roles(&self, context: &RequestContext) -> Result<Vec<ListedRole>> {
        let (roles, mut counts) = (self.roles(context).await?, BTreeMap::<_, usize>::new());
        if !roles.is_empty() {
            for acl in self.list_acls(context, &[AclFilter::ANY]).await? {
                *counts.entry(acl.principal).or_default() += 1;
            }
        }
        let listed = roles.into_iter().map(|(name, members)| ListedRole {
            acl_count: counts.remove(&format!("{ROLE}{name}")).unwrap_or(0),
            name,
            members,
        });
        Ok(listed.collect())
    }

    pub async fn describe_role(&self, context: &RequestContext, name: &str) -> Result<RoleView> {
        let roles = self.roles(context).await?;
        let members = roles.get(name).cloned().ok_or_else(|| unknown_role(name, &roles))?;
        let own = AclFilter { principal: Some(format!("{ROLE}{name}")), ..AclFilter::ANY };
        let acls = self.list_acls(context, &[own]).await?;
        Ok(RoleView { name: name.to_owned(), members, acls })
    }

    /// The dry run of `request`, with its review.
    pub async fn plan_role_change(
        &self,
        context: &RequestContext,
        request: &ChangeRole,
    ) -> Result<RoleUpdate> {
        let dry_run = ChangeRole { dry_run: true, ..request.clone() };
        let effect = match self.submit_role(context, &dry_run).await {
            Err(error) if removes(&request.change) && !request.dry_run => {
                return self.confirmed(context, Err(error)).await;
            }
            effect => effect?,
        };
        let review = Box::pin(self.review_role(context, request, &effect)).await?;
        if let Some(mistake) = review.mistake() {
            return Err(crate::refused(crate::protocol::ErrorCode::InvalidRequest, mistake));
        }
        let (name, warnings) = (request.name.clone(), review.texts());
        Ok(RoleUpdate { name, changed: false, effect, warnings, review })
    }

    /// Makes the change whose dry run gave `plan`, unless `request` is a dry run itself.
    pub async fn change_role(
        &self,
        context: &RequestContext,
        request: &ChangeRole,
        plan: RoleUpdate,
    ) -> Result<RoleUpdate> {
        if request.dry_run {
            return Ok(plan);
        }
        let effect = self.submit_role(context, request).await?;
        let is_idle =
            matches!(request.change, RoleChange::AddMembers(_)) && effect.added_members.is_empty();
        let own =
            AclFilter { principal: Some(format!("{ROLE}{}", request.name)), ..AclFilter::ANY };
        // A new member can lose access by a Deny of the role, and the caller its right to list the ACLs.
        if removes(&request.change)
            || self
                .list_acls(context, &[own])
                .await
                .ok()
                .is_none_or(|acls| restricts(&acls, &plan.review))
        {
            self.confirm_revocation(context).await?;
        }
        Ok(RoleUpdate { changed: !is_idle, effect, ..plan })
    }

    /// Sends `request` to the controller without a review.
    pub async fn submit_role(
        &self,
        context: &RequestContext,
        request: &ChangeRole,
    ) -> Result<RoleChanged> {
        self.policy.authorize(context, Alter, Resource::Cluster)?;
        let reply = self.source.request(context, request).await;
        Box::pin(self.name_open_brokers(context, reply)).await
    }
}
