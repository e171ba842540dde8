//! Reviews a change of roles.

use std::collections::BTreeSet;

use super::listed;
use super::victims::Activity;
use crate::controller::roles::{ChangeRole, RoleChange, RoleChanged};
use crate::metadata::roles::{GROUP, ROLE, Roles};
use crate::metadata::security::{AclBinding, AclFilter, AclOperation, AclPermission, ResourceType};
use crate::security::acl::{Access, AclIndex, Members};
use crate::service::RequestContext;
use crate::service::review::{Concern, Review, names};
use crate::service::wording::sentence;
use crate::{ClusterService, Result};

pub(crate) const NO_GROUPS: &str =
    "no broker takes groups from tokens; set sasl.oauthbearer.groups.claim.name";
pub(super) const GROUPS_UNCHECKED: &str =
    "the members of groups are not known here, so this may hit clients that are not named";

impl ClusterService {
    /// Reviews `request`, whose dry run gave `effect`.
    pub(crate) async fn review_role(
        &self,
        context: &RequestContext,
        request: &ChangeRole,
        effect: &RoleChanged,
    ) -> Result<Review> {
        let acls = BTreeSet::from_iter(self.list_acls(context, &[AclFilter::ANY]).await?);
        let before = self.roles(context).await?;
        let mut after = before.clone();
        let members = after.entry(request.name.clone()).or_default();
        *members = &(&*members | &effect.added_members) - &effect.removed_members;
        let RoleChanged { added_acls, removed_acls, .. } = effect;
        if matches!(request.change, RoleChange::Delete) {
            after.remove(&request.name);
        }
        let mut reviews = Vec::new();
        if !added_acls.is_empty() || !removed_acls.is_empty() {
            let of_acls =
                self.review_acls_with(context, &acls, added_acls, removed_acls, [&before, &after]);
            reviews.extend(Box::pin(of_acls).await.into_values());
        }
        // A deletion takes rights away with its ACLs, which are reviewed above.
        if !matches!(request.change, RoleChange::Delete) {
            reviews.push(Box::pin(self.review_members(context, &acls, [&before, &after])).await);
        }
        let mut review = Review::from_iter(reviews);
        review.add(Concern::Warning, crate::roles::open_prefix(added_acls));
        Ok(review)
    }

    /// Reviews the change from the roles `before` to those `after`, while the ACLs are `acls`.
    pub async fn review_members(
        &self,
        context: &RequestContext,
        acls: &BTreeSet<AclBinding>,
        [before, after]: [&Roles; 2],
    ) -> Review {
        let (mut review, caller) = (Review::default(), self.facts(context, None).await);
        let (added, removed) = (gained(before, after), gained(after, before));
        for (_, member) in &added {
            let mistake = names::principal_mistake(member);
            review.add(
                Concern::Malformed,
                mistake.map(|it| format!("invalid member {member:?}: {it}")),
            );
        }
        for (name, members) in after.iter().filter(|it| !before.contains_key(it.0)) {
            let stored = acls.iter().filter(|it| it.principal.strip_prefix(ROLE) == Some(name));
            let stored = Vec::from_iter(stored.map(sentence));
            review.add(
                if members.is_empty() { Concern::Warning } else { Concern::Exposure },
                (!stored.is_empty()).then(|| {
                    let stored = listed(stored, "; ");
                    format!(
                        "these stored ACLs take effect for the members of role {name}: {stored}"
                    )
                }),
            );
        }
        let unread = added.iter().filter(|it| it.1.starts_with(GROUP) && !caller.reads_groups);
        review.add(
            Concern::Warning,
            unread.map(|it| format!("{} matches nobody: {NO_GROUPS}", it.1)),
        );
        if !added.is_empty() {
            let new = added.iter().map(|it| it.1).collect();
            review.add(
                Concern::Warning,
                self.misspelt_users(context, new, acls, before).await.into_values(),
            );
        }
        let denies = |role: &str| {
            let mut denials = acls.iter().filter(|it| it.permission == AclPermission::Deny);
            denials.any(|it| it.principal.strip_prefix(ROLE) == Some(role))
        };
        let restricted =
            Vec::from_iter(removed.iter().chain(added.iter().filter(|it| denies(it.0))));
        if restricted.is_empty() {
            return review;
        }
        let settings = Box::pin(self.widest_settings(context)).await.unwrap_or_default();
        let (index, members) =
            (AclIndex::from_iter(acls.iter().cloned()), [before, after].map(Members::of));
        let loses = |it: &Activity, groups: &[String]| {
            let [was, is] = members.each_ref().map(|members| {
                let inherited = members.inherited(&it.principal, groups);
                index.decide(&settings, it.access(&inherited), &it.name).is_allowed()
            });
            was && !is
        };
        let own = Activity {
            principal: caller.principal.clone(),
            resource_type: ResourceType::Cluster,
            name: AclBinding::CLUSTER_NAME.to_owned(),
            operation: AclOperation::Alter,
            address: caller.address.parse().ok(),
        };
        let effect = "loses Alter on the cluster, and cannot undo this change";
        let lockout = loses(&own, &caller.groups)
            .then(|| format!("your own user, {}, {effect}", own.principal));
        review.add(Concern::Lockout, lockout);
        let (activities, gap) = Box::pin(self.activities(context)).await;
        let victims = activities.iter().filter(|it| loses(it, &[]));
        let victims =
            BTreeSet::from_iter(victims.map(|it| format!("{} {}", it.principal, it.deed())));
        review.add(
            Concern::Disruption,
            (!victims.is_empty()).then(|| {
                format!("recent clients lose access: {}", listed(Vec::from_iter(victims), ", "))
            }),
        );
        review.add(Concern::Warning, gap);
        let has_group = restricted.iter().any(|it| it.1.starts_with(GROUP));
        review.add(Concern::Warning, has_group.then(|| GROUPS_UNCHECKED.to_owned()));
        for &(role, member) in &removed {
            let lifted = || format!("the Deny ACLs of role {role} no longer bind {member}");
            review.add(Concern::Warning, denies(role).then(lifted));
            let inherited = members[1].inherited(member, &[]);
            let mut rights = acls.iter().filter(|it| it.principal.strip_prefix(ROLE) == Some(role));
            let kept = rights.find_map(|acl| {
                let AclBinding { operation, resource_type, .. } = *acl;
                let access = Access {
                    principal: member,
                    inherited: &inherited,
                    address: None,
                    operation,
                    resource_type,
                };
                index
                    .matching(access, &acl.resource_name)
                    .find(|it| it.permission == AclPermission::Allow)
            });
            review.add(
                Concern::Warning,
                kept.map(|it| {
                    format!("{member} keeps access through another ACL: {}", sentence(it))
                }),
            );
        }
        review
    }
}

/// The pairs of role and member that `new` has and `old` lacks.
fn gained<'a>(old: &Roles, new: &'a Roles) -> Vec<(&'a str, &'a str)> {
    let pairs = new.iter().flat_map(|(role, all)| all.iter().map(move |it| (&**role, &**it)));
    pairs.filter(|(role, it)| old.get(*role).is_none_or(|all| !all.contains(*it))).collect()
}
