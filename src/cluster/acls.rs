//! Listing, adding and removing ACLs.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::Serialize;

use super::{ClusterService, Result, refused};
use crate::metadata::security::{AclBinding, AclFilter, AclPermission, PatternType};
use crate::protocol::ErrorCode;
use crate::security::acl::{Access, AclIndex, AclSettings, Decision, operations_of};
use crate::service::wording::{pattern, sentence};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::nearest;
use crate::types::text::nodes;

/// The most ACLs that the controller removes in one request.
const REMOVALS_MAX: usize = 10_000;

#[derive(Debug, Serialize, JsonSchema)]
pub struct AclChange {
    /// The ACLs that were added or removed. In a dry run, the ACLs that would be.
    pub acls: Vec<AclBinding>,
    pub changed: bool,
    /// True if the removal leaves a resource without ACLs, so that `allow.everyone.if.no.acl.found` opens it to every client.
    #[serde(skip)]
    pub opens_resources: bool,
    #[serde(skip)]
    pub warnings: BTreeSet<String>,
}

impl ClusterService {
    /// The ACLs that match any of the filters, sorted.
    pub async fn list_acls(
        &self,
        context: &RequestContext,
        filters: &[AclFilter],
    ) -> Result<Vec<AclBinding>> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
        let mut acls =
            self.name_open_brokers(context, admin.describe_acls(AclFilter::ANY).await).await?;
        acls.retain(|acl| filters.iter().any(|filter| filter.matches(acl)));
        acls.sort();
        Ok(acls)
    }

    /// Creates the `wanted` ACLs. The result lists only those that did not exist before.
    pub async fn add_acls(
        &self,
        context: &RequestContext,
        wanted: BTreeSet<AclBinding>,
        dry_run: bool,
    ) -> Result<AclChange> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        if dry_run {
            self.check_access(context, AclOperation::Alter, Resource::Cluster).await?;
        }
        let existing = BTreeSet::from_iter(self.list_acls(context, &[AclFilter::ANY]).await?);
        let acls: Vec<_> = wanted.difference(&existing).cloned().collect();
        let misspelt = self.misspelt_users(context, &acls, &existing).await;
        let (index, settings) =
            (AclIndex::from_iter(existing), self.widest_settings(context).await);
        let warnings = wanted.iter().filter_map(|acl| match (decide(&index, &settings, acl), acl.permission) {
            (Decision::Denied(deny), AclPermission::Allow) => Some(format!("an existing ACL takes precedence: {}", sentence(deny))),
            (Decision::SuperUser, AclPermission::Deny) => Some(super_user(acl)),
            _ if is_open(&index, &settings, acl) => Some(format!(
                "this is the first ACL of {}; clients that relied on allow.everyone.if.no.acl.found lose access",
                pattern(acl)
            )),
            _ => None,
        });
        let warnings = warnings.chain(misspelt).collect();
        if !dry_run {
            // All are sent, because the listing may have been stale.
            let results = admin.create_acls(wanted.into_iter().collect()).await;
            let results = self.name_open_brokers(context, results).await?;
            results.into_iter().collect::<Result<(), _>>()?;
        }
        Ok(AclChange {
            changed: !dry_run && !acls.is_empty(),
            acls,
            opens_resources: false,
            warnings,
        })
    }

    /// Warns of each principal in `added` that is unknown, but resembles a stored user or the
    /// principal of an existing ACL.
    async fn misspelt_users(
        &self,
        context: &RequestContext,
        added: &[AclBinding],
        existing: &BTreeSet<AclBinding>,
    ) -> Vec<String> {
        // The warning is only a hint, so a failed listing is no error.
        let users = Box::pin(self.list_users(context)).await.unwrap_or_default();
        let principals = users.iter().map(|it| &it.principal);
        let principals = principals.chain(existing.iter().map(|it| &it.principal));
        let known: BTreeSet<&str> = principals.filter_map(|it| it.strip_prefix("User:")).collect();
        let new = added.iter().filter_map(|acl| acl.principal.strip_prefix("User:"));
        let letters = |name: &str| name.chars().filter(|it| it.is_alphabetic()).collect::<String>();
        let hint = |name: &str| {
            // Users that differ only in a number are a series, and short names all resemble each other.
            let others = known.iter().copied().filter(|it| letters(it) != letters(name));
            let meant = nearest(name, others).filter(|_| name.len() > 3)?;
            Some(format!("no stored user or ACL names {name:?}; did you mean {meant:?}?"))
        };
        new.filter(|name| !known.contains(name)).filter_map(hint).collect()
    }

    /// Plans the removal of the ACLs that match `filters`, with warnings about its effects. Changes nothing.
    pub async fn plan_acl_removal(
        &self,
        context: &RequestContext,
        filters: &[AclFilter],
    ) -> Result<AclChange> {
        let all = self.list_acls(context, &[AclFilter::ANY]).await?;
        let (acls, kept): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|acl| filters.iter().any(|filter| filter.matches(acl)));
        if !acls.is_empty() {
            self.check_access(context, AclOperation::Alter, Resource::Cluster).await?;
        }
        let (index, settings) = (AclIndex::from_iter(kept), self.widest_settings(context).await);
        let warnings =
            acls.iter().filter_map(|acl| match (decide(&index, &settings, acl), acl.permission) {
                _ if is_open(&index, &settings, acl) => Some(format!(
                    "without an ACL, allow.everyone.if.no.acl.found opens {} to every client",
                    pattern(acl)
                )),
                (Decision::Allowed(other), AclPermission::Allow) => Some(format!(
                    "{} keeps {:?} through another ACL: {}",
                    acl.principal,
                    acl.operation,
                    sentence(other)
                )),
                (Decision::SuperUser, AclPermission::Allow) => Some(super_user(acl)),
                _ => None,
            });
        let warnings = warnings.collect();
        let opens_resources = acls.iter().any(|acl| is_open(&index, &settings, acl));
        Ok(AclChange { acls, changed: false, opens_resources, warnings })
    }

    /// Removes exactly the ACLs of the plan, and none that was added since.
    pub async fn remove_acls(
        &self,
        context: &RequestContext,
        plan: AclChange,
    ) -> Result<AclChange> {
        let admin = self.admin_for(context, AclOperation::Alter, Resource::Cluster).await?;
        for acls in plan.acls.chunks(REMOVALS_MAX) {
            let results = admin.delete_acls(acls.iter().cloned().map(Into::into).collect()).await;
            for result in self.name_open_brokers(context, results).await? {
                result?;
            }
        }
        Ok(AclChange { changed: !plan.acls.is_empty(), ..plan })
    }

    /// If `result` failed because a broker has no authorizer, replaces the error by one that names those brokers.
    async fn name_open_brokers<T>(&self, context: &RequestContext, result: Result<T>) -> Result<T> {
        let code = ErrorCode::SecurityDisabled;
        if !result.as_ref().is_err_and(|error| error.code() == Some(code)) {
            return result;
        }
        let mut open = self.authorizer_settings(context).await.unwrap_or_default();
        open.retain(|_, settings| matches!(settings, Ok(None)));
        let subject = match &Vec::from_iter(open.into_keys())[..] {
            [] => "a broker has".to_owned(),
            [id] => format!("broker {id} has"),
            ids => format!("brokers {} have", nodes(ids)),
        };
        let class = AclSettings::STANDARD_CLASS;
        Err(refused(
            code,
            format!("{subject} no authorizer; set authorizer.class.name={class} and super.users"),
        ))
    }

    /// The union of all brokers' `super.users` and `allow.everyone.if.no.acl.found`. It serves only for warnings,
    /// so it is empty if the caller may not read broker configs.
    async fn widest_settings(&self, context: &RequestContext) -> AclSettings {
        let mut widest = AclSettings::default();
        let brokers = self.authorizer_settings(context).await.unwrap_or_default();
        for settings in brokers.into_values().flatten().flatten() {
            widest.allow_if_no_acl |= settings.allow_if_no_acl;
            widest.super_users.extend(settings.super_users);
        }
        widest
    }
}

/// The authorizer's decision, under the ACLs in `index`, on the access that `acl` describes.
fn decide<'a>(index: &'a AclIndex, settings: &AclSettings, acl: &AclBinding) -> Decision<'a> {
    let AclBinding { operation, resource_type, .. } = *acl;
    let access = Access {
        principal: &acl.principal,
        address: acl.host.parse().ok(),
        operation,
        resource_type,
    };
    index.decide(settings, access, &sample_name(acl))
}

fn is_open(index: &AclIndex, settings: &AclSettings, acl: &AclBinding) -> bool {
    settings.allow_if_no_acl && !index.protects(acl.resource_type, &sample_name(acl))
}

/// A resource name that the ACL's pattern matches, and that no narrower pattern does.
pub fn sample_name(acl: &AclBinding) -> String {
    match acl.pattern_type {
        PatternType::Literal => acl.resource_name.clone(),
        PatternType::Prefixed => format!("{}\0", acl.resource_name),
    }
}

fn super_user(acl: &AclBinding) -> String {
    format!("{} is in super.users, so ACLs do not restrict it", acl.principal)
}

/// The reason why an ACL would not match what it seems to, or `None` if there is no such mistake. The controller
/// makes the other checks.
pub fn mistake(acl: &AclBinding) -> Option<&'static str> {
    let is_all =
        acl.pattern_type == PatternType::Literal && acl.resource_name == AclBinding::WILDCARD;
    if !operations_of(acl.resource_type).contains(&acl.operation) {
        Some("this resource type has no such operation")
    } else if acl.resource_name.ends_with('*') && !is_all {
        Some(
            "* is a wildcard only as a whole literal name; use the pattern type Prefixed, without *",
        )
    } else if !acl.principal.starts_with("User:") {
        Some("a principal begins with User:")
    } else {
        None
    }
}
