//! Listing, adding and removing ACLs.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::Serialize;

use super::{ClusterService, Result, refused};
use crate::controller::SecurityRequest;
use crate::metadata::security::{AclBinding, AclFilter, AclPermission};
use crate::protocol::ErrorCode;
use crate::security::acl::AclSettings;
use crate::service::review::{Concern, Review};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::{count, nodes};

/// The most ACLs that the controller removes in one request.
const REMOVALS_MAX: usize = 10_000;

#[derive(Debug, Serialize, JsonSchema)]
pub struct AclChange {
    /// The ACLs that were added or removed. In a dry run, the ACLs that would be.
    pub acls: Vec<AclBinding>,
    pub changed: bool,
    #[serde(skip)]
    pub review: Review,
    /// What a removal was asked to match.
    #[serde(skip)]
    filters: Vec<AclFilter>,
}

/// Whether it takes access away if `acls` begin to apply, by a change that has this `review`.
pub(super) fn restricts<'a>(
    acls: impl IntoIterator<Item = &'a AclBinding>,
    review: &Review,
) -> bool {
    acls.into_iter().any(|it| it.permission == AclPermission::Deny)
        || review.first(&[Concern::Restriction]).is_some()
}

impl ClusterService {
    /// The ACLs that match any of the filters, sorted.
    pub async fn list_acls(
        &self,
        context: &RequestContext,
        filters: &[AclFilter],
    ) -> Result<Vec<AclBinding>> {
        self.policy.authorize(context, AclOperation::Describe, Resource::Cluster)?;
        let all = self.source.acls(context, !self.policy.allows_all()).await;
        let mut acls = self.name_open_brokers(context, all).await?;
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
        self.policy.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        if dry_run {
            self.check_access(context, AclOperation::Alter, Resource::Cluster).await?;
        }
        let existing = BTreeSet::from_iter(self.list_acls(context, &[AclFilter::ANY]).await?);
        let acls: Vec<_> = wanted.difference(&existing).cloned().collect();
        let findings =
            Box::pin(self.review_acls(context, &existing, &wanted, &BTreeSet::new())).await;
        let review = Review::from_iter(findings.into_values());
        if !dry_run {
            // An ACL that exists may be a resource's first, from an attempt that was not confirmed.
            let revokes = restricts(&wanted, &review)
                || (acls.len() < wanted.len()
                    && Box::pin(self.widest_settings(context))
                        .await
                        .is_some_and(|it| it.allow_if_no_acl));
            // All are sent, because the listing may have been stale.
            let request = SecurityRequest::CreateAcls(wanted.into_iter().collect());
            let results = self.source.change_access(context, request).await;
            let results = self.name_open_brokers(context, results).await?;
            results.into_iter().collect::<Result<(), _>>()?;
            if revokes {
                self.confirm_revocation(context).await?;
            }
        }
        Ok(AclChange { changed: !dry_run && !acls.is_empty(), acls, review, filters: Vec::new() })
    }

    /// Plans the removal of the ACLs that match `filters`, with warnings about its effects. Changes nothing.
    pub async fn plan_acl_removal(
        &self,
        context: &RequestContext,
        filters: &[AclFilter],
    ) -> Result<AclChange> {
        let all = BTreeSet::from_iter(self.list_acls(context, &[AclFilter::ANY]).await?);
        let acls = BTreeSet::from_iter(
            all.iter().filter(|acl| filters.iter().any(|it| it.matches(acl))).cloned(),
        );
        let mut review = Review::default();
        if !acls.is_empty() {
            self.check_access(context, AclOperation::Alter, Resource::Cluster).await?;
            review = Box::pin(self.review_acls(context, &all, &BTreeSet::new(), &acls))
                .await
                .into_values()
                .collect();
        }
        Ok(AclChange {
            acls: acls.into_iter().collect(),
            changed: false,
            review,
            filters: filters.to_vec(),
        })
    }

    /// Removes exactly the ACLs of the plan, and none that was added since.
    pub async fn remove_acls(
        &self,
        context: &RequestContext,
        plan: AclChange,
    ) -> Result<AclChange> {
        self.delete_acls(context, &plan.acls).await?;
        self.confirm_revocation(context).await?;
        // The plan may be that of a node whose metadata was behind. Now every node has caught up.
        let left = self.list_acls(context, &plan.filters).await?;
        if !left.is_empty() {
            let (removed, left) = (count(plan.acls.len(), "ACL"), left.len());
            let message = format!(
                "removed {removed}, but the ACLs changed meanwhile, and {left} more match; repeat the removal"
            );
            return Err(refused(ErrorCode::RequestTimedOut, message));
        }
        Ok(AclChange { changed: !plan.acls.is_empty(), ..plan })
    }

    /// The caller must end with [`ClusterService::confirm_revocation`].
    pub(super) async fn delete_acls(
        &self,
        context: &RequestContext,
        acls: &[AclBinding],
    ) -> Result<()> {
        self.policy.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        for acls in acls.chunks(REMOVALS_MAX) {
            let request =
                SecurityRequest::DeleteAcls(acls.iter().cloned().map(Into::into).collect());
            let results = self.source.change_access(context, request).await;
            for result in self.name_open_brokers(context, results).await? {
                result?;
            }
        }
        Ok(())
    }

    /// If `result` failed because a broker has no authorizer, replaces the error by one that names those brokers.
    pub(super) async fn name_open_brokers<T>(
        &self,
        context: &RequestContext,
        result: Result<T>,
    ) -> Result<T> {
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
}
