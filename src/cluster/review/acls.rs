//! Reviews a change of ACLs, by comparing the authorizer's decisions before and after it.

use std::collections::{BTreeMap, BTreeSet};

use super::roles::{GROUPS_UNCHECKED, NO_GROUPS};
use super::{TIMEOUT, within};
use crate::ClusterService;
use crate::controller::roles::unknown_role;
use crate::metadata::roles::{GROUP, ROLE, Roles};
use crate::metadata::security::AclPermission::{Allow, Deny};
use crate::metadata::security::{AclBinding, PatternType, ResourceType};
use crate::security::acl::{
    Access, AclIndex, AclSettings, Decision, Members, covers, operations_of,
};
use crate::service::review::{Concern, Review, names};
use crate::service::wording::{pattern, sentence};
use crate::service::{AclOperation, RequestContext};
use crate::types::nearest;

/// The review of each ACL that a change adds or removes.
pub type AclFindings = BTreeMap<AclBinding, Review>;

impl ClusterService {
    /// Reviews adding the ACLs `added` to `existing`, and removing the ACLs `removed`.
    pub async fn review_acls(
        &self,
        context: &RequestContext,
        existing: &BTreeSet<AclBinding>,
        added: &BTreeSet<AclBinding>,
        removed: &BTreeSet<AclBinding>,
    ) -> AclFindings {
        let roles = within(TIMEOUT, self.roles(context)).await.unwrap_or_default();
        self.review_acls_with(context, existing, added, removed, [&roles; 2]).await
    }

    /// As [`Self::review_acls`], with the `roles` before and after the change.
    pub async fn review_acls_with(
        &self,
        context: &RequestContext,
        existing: &BTreeSet<AclBinding>,
        added: &BTreeSet<AclBinding>,
        removed: &BTreeSet<AclBinding>,
        roles: [&Roles; 2],
    ) -> AclFindings {
        let members = roles.map(Members::of);
        let settings = Box::pin(self.widest_settings(context)).await.unwrap_or_default();
        let caller = self.facts(context, None).await;
        let misspelt = match added.is_empty() {
            true => BTreeMap::new(),
            false => {
                let new = added.iter().map(|it| &*it.principal).collect();
                self.misspelt_users(context, new, existing, roles[0]).await
            }
        };
        let before = AclIndex::from_iter(existing.iter().cloned());
        let after = AclIndex::from_iter(existing.difference(removed).chain(added).cloned());
        let mut all = AclFindings::new();
        for acl in added {
            let mut review = names::new_acl(acl);
            review.add(
                Concern::Warning,
                match (decide(&after, &members[1], &settings, acl), acl.permission) {
                    (Decision::Denied(deny), Allow) => {
                        Some(format!("an existing ACL takes precedence: {}", sentence(deny)))
                    }
                    (Decision::SuperUser, Deny) => Some(super_user(acl)),
                    _ => None,
                },
            );
            review.add(Concern::Restriction, is_open(&before, &settings, acl).then(|| format!(
                "this is the first ACL of {}; clients that relied on allow.everyone.if.no.acl.found lose access",
                pattern(acl)
            )));
            review.add(Concern::Warning, misspelt.get(&acl.principal).cloned());
            let unmatched = match acl.principal.strip_prefix(ROLE) {
                Some(role) if !roles[1].contains_key(role) => {
                    Some(unknown_role(role, roles[1]).message)
                }
                None if acl.principal.starts_with(GROUP) && !caller.reads_groups => {
                    Some(NO_GROUPS.to_owned())
                }
                _ => None,
            };
            review.add(
                Concern::Warning,
                unmatched.map(|it| format!("{} matches nobody: {it}", acl.principal)),
            );
            all.insert(acl.clone(), review);
        }
        for acl in removed {
            let mut review = names::removed_acl(acl);
            match (decide(&after, &members[1], &settings, acl), acl.permission) {
                _ if is_open(&after, &settings, acl) => review.add(
                    Concern::Exposure,
                    [format!(
                        "without an ACL, allow.everyone.if.no.acl.found opens {} to every client",
                        pattern(acl)
                    )],
                ),
                (Decision::Allowed(other), Allow) => review.add(
                    Concern::Warning,
                    [format!(
                        "{} keeps {:?} through another ACL: {}",
                        acl.principal,
                        acl.operation,
                        sentence(other)
                    )],
                ),
                (Decision::SuperUser, Allow) => review.add(Concern::Warning, [super_user(acl)]),
                _ => {}
            }
            all.insert(acl.clone(), review);
        }
        let restricts = !removed.is_empty()
            || added.iter().any(|it| it.permission == Deny)
            || settings.allow_if_no_acl;
        let (activities, gap) =
            if restricts { Box::pin(self.activities(context)).await } else { Default::default() };
        for (acl, review) in
            all.iter_mut().filter(|(acl, _)| (acl.permission == Deny) == added.contains(acl))
        {
            review.add(Concern::Warning, gap.clone());
            let of_role = acl.principal.strip_prefix(ROLE).and_then(|it| roles[0].get(it));
            let mut holders = of_role.into_iter().flatten().chain([&acl.principal]);
            let hits_group = caller.reads_groups && holders.any(|it| it.starts_with(GROUP));
            review.add(Concern::Warning, hits_group.then(|| GROUPS_UNCHECKED.to_owned()));
        }
        let mut victims = BTreeMap::<&AclBinding, BTreeSet<String>>::new();
        for it in &activities {
            let (principal, resource_type) = (&it.principal, &it.resource_type);
            let [old, new] = members.each_ref().map(|all| it.access(all.roles_of(principal)));
            let cause = match (
                before.decide(&settings, old, &it.name),
                after.decide(&settings, new, &it.name),
            ) {
                (old, new) if !old.is_allowed() || new.is_allowed() => None,
                (_, Decision::Denied(deny)) => added.get(deny),
                (Decision::Allowed(allow), _) => removed.get(allow),
                // It relied on allow.everyone.if.no.acl.found.
                _ => added.iter().find(|acl| {
                    AclIndex::from_iter([(*acl).clone()]).protects(*resource_type, &it.name)
                }),
            };
            if let Some(acl) = cause {
                victims.entry(acl).or_default().insert(format!("{principal} {}", it.deed()));
            }
        }
        for (acl, deeds) in victims {
            let text = format!(
                "recent clients lose access: {}",
                super::listed(Vec::from_iter(deeds), ", ")
            );
            all.entry(acl.clone()).or_default().add(Concern::Disruption, [text]);
        }
        let inherited =
            members.each_ref().map(|it| it.inherited(&caller.principal, &caller.groups));
        // The principal is empty if the cluster cannot report it.
        for (acl, review) in all.iter_mut().filter(|_| !caller.principal.is_empty()) {
            let (principal, name) = (&*caller.principal, sample_name(acl));
            let takes = |operation| {
                let [old, new] = inherited.each_ref().map(|inherited| Access {
                    principal,
                    inherited,
                    address: caller.address.parse().ok(),
                    operation,
                    resource_type: acl.resource_type,
                });
                let is_cause = match (added.contains(acl), after.decide(&settings, new, &name)) {
                    (_, decision) if decision.is_allowed() => false,
                    (true, Decision::Denied(_)) => {
                        acl.permission == Deny && after.matching(new, &name).any(|it| it == acl)
                    }
                    (true, _) => is_open(&before, &settings, acl),
                    (false, _) => before.matching(old, &name).any(|it| it == acl),
                };
                is_cause && before.decide(&settings, old, &name).is_allowed()
            };
            if acl.resource_type == ResourceType::Cluster && takes(AclOperation::Alter) {
                let effect = "loses Alter on the cluster, and cannot undo this change";
                review.add(
                    Concern::Lockout,
                    [format!("your own user, {principal}, {effect}: {}", sentence(acl))],
                );
            } else if let Some(lost) =
                operations_of(acl.resource_type).iter().find(|it| covers(acl, **it) && takes(**it))
            {
                review.add(
                    Concern::Disruption,
                    [format!("your own user, {principal}, loses {lost:?} on {}", pattern(acl))],
                );
            }
        }
        all
    }

    /// Returns a warning for each principal in `added` that is unknown, but resembles a stored user, the
    /// principal of an existing ACL, or a member of a role.
    pub(super) async fn misspelt_users(
        &self,
        context: &RequestContext,
        added: BTreeSet<&str>,
        existing: &BTreeSet<AclBinding>,
        roles: &Roles,
    ) -> BTreeMap<String, String> {
        // The warning is only a hint, so a failed listing is no error.
        let users = Box::pin(self.list_users(context)).await.unwrap_or_default();
        let principals = users.iter().map(|it| &it.principal);
        let principals = principals.chain(existing.iter().map(|it| &it.principal));
        let principals = principals.chain(roles.values().flatten());
        let known: BTreeSet<&str> = principals.filter_map(|it| it.strip_prefix("User:")).collect();
        let new = added.into_iter().filter_map(|it| it.strip_prefix("User:"));
        let letters = |name: &str| name.chars().filter(|it| it.is_alphabetic()).collect::<String>();
        let hint = |name: &str| {
            // Users that differ only in a number are a series, and short names all resemble each other.
            let others = known.iter().copied().filter(|it| letters(it) != letters(name));
            let meant = nearest(name, others).filter(|_| name.len() > 3)?;
            Some((
                format!("User:{name}"),
                format!("no stored user or ACL names {name:?}; did you mean {meant:?}?"),
            ))
        };
        new.filter(|name| !known.contains(name)).filter_map(hint).collect()
    }

    /// The union of all brokers' `super.users` and `allow.everyone.if.no.acl.found`. `None` if no broker has an
    /// authorizer, or the caller may not read broker configs.
    pub(crate) async fn widest_settings(&self, context: &RequestContext) -> Option<AclSettings> {
        let brokers = self.authorizer_settings(context).await.ok()?;
        brokers.into_values().flatten().flatten().reduce(|mut widest, settings| {
            widest.allow_if_no_acl |= settings.allow_if_no_acl;
            widest.super_users.extend(settings.super_users);
            widest
        })
    }
}

/// The authorizer's decision, under the ACLs in `index`, on the access that `acl` describes.
fn decide<'a>(
    index: &'a AclIndex,
    members: &Members,
    settings: &AclSettings,
    acl: &AclBinding,
) -> Decision<'a> {
    let AclBinding { operation, resource_type, .. } = *acl;
    let access = Access {
        principal: &acl.principal,
        inherited: members.roles_of(&acl.principal),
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
fn sample_name(acl: &AclBinding) -> String {
    match acl.pattern_type {
        PatternType::Literal => acl.resource_name.clone(),
        PatternType::Prefixed => format!("{}\0", acl.resource_name),
    }
}

fn super_user(acl: &AclBinding) -> String {
    format!("{} is in super.users, so ACLs do not restrict it", acl.principal)
}
