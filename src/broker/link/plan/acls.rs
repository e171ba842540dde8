//! Plans a cluster link's ACL sync: which source ACLs to add to this cluster, and which earlier
//! copies to remove.

use std::collections::BTreeSet;

use super::acl_scope::{AclScope, overlap, prefix_of};
use super::{Note, Plan, Subject, listed};
use crate::link::source::{SourceAcls, is_fence};
use crate::metadata::link::{LinkOptions, LinkedAcl, LinkedRole};
use crate::metadata::reasons::NoteReason;
use crate::metadata::roles::ROLE;
use crate::metadata::security::{AclBinding, AclOperation, AclPermission, ResourceType};
use crate::types::gather::Gather;
use crate::types::text::count;

/// What the ACL sync knows of the two clusters, besides the [`Plan`].
pub struct AclFacts {
    pub of_source: SourceAcls,
    /// The source's groups. `None` if not all could be listed, or if no ACL needs them.
    pub groups: Option<Vec<String>>,
    /// The roles and groups that the source denies something, and that lack some of their members in this cluster.
    pub unmatched: BTreeSet<String>,
    /// Whether every broker of this cluster has an authorizer.
    pub is_enforced: bool,
    /// Whether the plan is for a link that is about to be created or altered.
    pub is_preview: bool,
}

#[derive(Debug, Default)]
pub struct AclChanges {
    pub added: Vec<AclBinding>,
    pub removed: Vec<AclBinding>,
    /// The number of source ACLs that should exist on this cluster, including those already copied.
    pub count: usize,
}

/// Returns true if a link with these options copies `acl`, whole or narrowed.
pub fn is_copied_acl(acl: &AclBinding, options: &LinkOptions) -> bool {
    let (name, is_broad) = (&acl.resource_name, prefix_of(acl).is_some());
    let is_selected = match acl.resource_type {
        ResourceType::Topic => is_broad || options.has_topic(name),
        ResourceType::Group => is_broad || options.has_group(name),
        ResourceType::TransactionalId => true,
        ResourceType::Cluster | ResourceType::DelegationToken | ResourceType::User => false,
    };
    is_selected && !is_fence(acl)
}

/// Returns true if an ACL of the source needs the list of its groups to be narrowed.
pub fn needs_groups(acl: &AclBinding) -> bool {
    acl.resource_type == ResourceType::Group && prefix_of(acl).is_some()
}

/// Whether `copy` is a narrowed form of `broad`.
fn is_narrowed(copy: &AclBinding, broad: &AclBinding) -> bool {
    (copy.resource_type, copy.operation, copy.permission, &copy.principal, &copy.host)
        == (broad.resource_type, broad.operation, broad.permission, &broad.principal, &broad.host)
        && broad.applies_to(prefix_of(copy).unwrap_or(&copy.resource_name))
}

/// Whether `deny` takes away some of what `allow` gives.
fn restricts(deny: &AclBinding, allow: &AclBinding) -> bool {
    // Other operations imply the two that describe.
    let is_denied =
        [AclOperation::All, AclOperation::Describe, AclOperation::DescribeConfigs, allow.operation]
            .contains(&deny.operation);
    allow.permission == AclPermission::Allow
        && (is_denied || allow.operation == AclOperation::All)
        && overlap(deny, allow)
}

fn described(acl: &AclBinding) -> String {
    let (permission, operation, kind) =
        (acl.permission.name(), acl.operation.name(), acl.resource_type.name());
    format!("{permission} {} {operation} on {kind} {:?}", acl.principal, acl.resource_name)
}

/// The source's ACLs that a link does not copy, by cause.
#[derive(Default)]
struct LeftOut {
    of_cluster: usize,
    unknown: usize,
    fences: usize,
    unenforced: usize,
    /// The Allow ACLs that wait until a Deny has its members.
    withheld: BTreeSet<AclBinding>,
    /// The broad ACLs that apply here only to what the link mirrors.
    narrowed: Vec<String>,
    /// The broad ACLs that the link copied whole before, and would narrow now.
    too_broad: Vec<String>,
    /// The ACLs of cut-over topics that only one cluster has.
    differing: Vec<String>,
}

impl LeftOut {
    fn report(self, unmatched: &BTreeSet<String>, is_preview: bool, notes: &mut Vec<Note>) {
        let not_copied = |number: usize, why: &str| {
            (number > 0).then(|| format!("not copied: {}{why}", count(number, "ACL")))
        };
        let of_cluster = " on the cluster, its users or its tokens; add those that are needed with `kontiki acl`";
        let remarks = [
            not_copied(self.of_cluster, of_cluster),
            not_copied(self.unknown, " with a resource type or operation that Kafka does not have"),
            listed(self.narrowed).map(|acls| format!(
                "narrowed to the topics, groups and transactional ids that the link finds by name: {acls}; to copy \
                 them whole, select all that they cover, as with --topic '*' --group '*', and keep this cluster's own \
                 names apart from them"
            )),
            listed(self.differing).map(|acls| {
                format!("the ACLs of cut-over topics and their users belong to this cluster: {acls}")
            }),
        ];
        notes.extend(remarks.into_iter().flatten().map(|it| Subject::Link.remark(it)));
        let unenforced = ", because a broker here has no authorizer, so every client can use the mirrors; set \
                          authorizer.class.name on every node, or acl.sync.enable=false if they may be open";
        notes.extend(not_copied(self.unenforced, unenforced).map(|it| Subject::Link.problem(it)));
        let withheld = format!(
            " with Allow, until the Deny for {} has its members here; a role needs role.sync.enable=true or \
             `kontiki role`, and a group sasl.oauthbearer.groups.claim.name",
            listed(unmatched).unwrap_or_default()
        );
        let too_broad = listed(self.too_broad).map(|acls| format!(
            "these copied ACLs also cover what the link does not mirror: {acls}; remove them with `kontiki acl \
             remove`, or select all that they cover, as with --topic '*' --group '*'"
        ));
        // These hold up a promotion, and no change of the link.
        let problems = not_copied(self.withheld.len(), &withheld).into_iter().chain(too_broad);
        notes.extend(
            problems.map(|it| Note { is_problem: !is_preview, ..Subject::Link.problem(it) }),
        );
        if self.fences > 0 {
            let reason = NoteReason::FencesNotCopied(self.fences);
            notes.push(Note { subject: Subject::Link, reason, is_problem: false });
        }
    }
}

impl Plan<'_> {
    /// Computes the ACLs to add to and remove from this cluster. A copy is removed only when the source no longer gives
    /// its right, so narrowing the link's selection revokes nothing.
    pub fn acls(&self, facts: AclFacts, notes: &mut Vec<Note>) -> AclChanges {
        let AclFacts { of_source, groups, unmatched, is_enforced, is_preview } = facts;
        let (options, moved, present) = (&self.link.options, self.moved(), self.here.acls());
        let marks = self.here.rows::<LinkedAcl>();
        let mut copies =
            marks.keys().filter(|it| it.0 == self.name).map(|it| it.1).gather::<BTreeSet<_>>();
        let known = BTreeSet::from_iter(of_source.known);
        let scope =
            AclScope::of(self, &known, groups.as_deref().unwrap_or_default(), &copies, is_preview);
        let mut left = LeftOut { unknown: of_source.unknown, ..LeftOut::default() };
        let mut wanted = BTreeSet::new();
        for acl in &known {
            match scope.copies(acl) {
                None => left.of_cluster += 1,
                Some(found) if is_fence(acl) => {
                    left.fences += usize::from(!found.is_empty() && !moved.owns(acl))
                }
                Some(found) if !is_enforced => left.unenforced += usize::from(!found.is_empty()),
                Some(found) => {
                    if prefix_of(acl).is_some() && !scope.keeps_broad(acl) {
                        let is_here =
                            copies.contains(acl) && present.get(acl).is_some() && !moved.owns(acl);
                        if is_here { &mut left.too_broad } else { &mut left.narrowed }
                            .push(described(acl));
                    }
                    wanted.extend(found);
                }
            }
        }
        let denials = known.iter().filter(|it| it.permission == AclPermission::Deny);
        // An Allow that stays broad covers later names, and so must the Deny around it.
        for allow in known.iter().filter(|it| {
            is_enforced && it.permission == AclPermission::Allow && scope.keeps_broad(it)
        }) {
            let (resource_name, pattern_type) = (&allow.resource_name, allow.pattern_type);
            let around = denials.clone().filter(|it| {
                prefix_of(it).is_some()
                    && !scope.keeps_broad(it)
                    && !is_fence(it)
                    && restricts(it, allow)
            });
            wanted.extend(around.map(|it| AclBinding {
                resource_name: resource_name.clone(),
                pattern_type,
                ..it.clone()
            }));
        }
        let denials = Vec::from_iter(denials.filter(|it| unmatched.contains(&it.principal)));
        let is_withheld = |acl: &AclBinding| denials.iter().any(|deny| restricts(deny, acl));
        let (mut changes, mut roles) = (AclChanges::default(), BTreeSet::new());
        for acl in wanted {
            if is_withheld(&acl) && !moved.owns(&acl) {
                left.withheld.insert(acl);
                continue;
            }
            let (was_copied, is_here) = (copies.remove(&acl), present.get(&acl).is_some());
            if !moved.admits(&acl, was_copied) {
                left.differing.extend(
                    (!is_here).then(|| format!("{} is only at the source", described(&acl))),
                );
                continue;
            }
            changes.count += 1;
            roles.extend(acl.principal.strip_prefix(ROLE).map(str::to_owned));
            changes.added.extend((!is_here || (options.adopts_acls && !was_copied)).then_some(acl));
        }
        let broad = Vec::from_iter(known.iter().filter(|it| prefix_of(it).is_some()));
        for acl in copies {
            // The copies for short-lived groups would pile up.
            let is_of_past_group = acl.resource_type == ResourceType::Group
                && groups.is_some()
                && prefix_of(&acl).is_none()
                && options.has_group(&acl.resource_name);
            let is_given = known.contains(&acl)
                || (!is_of_past_group && broad.iter().any(|it| is_narrowed(&acl, it)));
            match (is_given, moved.owns(&acl)) {
                (true, is_moved) if is_moved || !is_withheld(&acl) => {}
                (_, true) => left.differing.extend(
                    present.get(&acl).map(|()| format!("{} is only here", described(&acl))),
                ),
                (_, false) => changes.removed.push(acl),
            }
        }
        notes.extend(self.own_roles(roles));
        notes.extend(listed(&scope.taken).map(|names| {
            Subject::Link.remark(format!(
                "no ACL is copied for these groups and transactional ids, because this cluster gives them to other \
                 users: {names}; rename one side, or add the ACLs with `kontiki acl add`"
            ))
        }));
        left.report(&unmatched, is_preview, notes);
        changes
    }

    /// A remark on those of `roles`, which the source's ACLs name, whose members here are not the link's copy.
    fn own_roles(&self, mut roles: BTreeSet<String>) -> Option<Note> {
        let here = if roles.is_empty() { return None } else { self.here.roles() };
        roles.retain(|it| !LinkedRole::is_owned(self.here, (self.name, it), here.get(it)));
        listed(roles).map(|roles| {
            Subject::Link.remark(format!(
                "the source's ACLs also apply to the members that these roles have in this cluster: {roles}"
            ))
        })
    }
}
