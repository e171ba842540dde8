//! Plans a cluster link's ACL sync: which source ACLs to add to this cluster, and which earlier
//! copies to remove.

use std::collections::BTreeSet;

use super::{Note, Plan, Subject, listed};
use crate::link::source::{SourceAcls, is_fence};
use crate::metadata::link::{LinkOptions, LinkedAcl, LinkedRole};
use crate::metadata::reasons::NoteReason;
use crate::metadata::roles::ROLE;
use crate::metadata::security::{AclBinding, PatternType, ResourceType};
use crate::types::gather::Gather;
use crate::types::text::count;

#[derive(Debug, Default)]
pub struct AclChanges {
    pub added: Vec<AclBinding>,
    pub removed: Vec<AclBinding>,
    /// The number of source ACLs that should exist on this cluster, including those already copied.
    pub count: usize,
}

/// Returns whether the link's options select the ACL's resource. `None` for an ACL on the cluster, a
/// user or a delegation token, which is never copied.
fn is_selected(acl: &AclBinding, options: &LinkOptions) -> Option<bool> {
    let name = &acl.resource_name;
    let is_broad = acl.pattern_type == PatternType::Prefixed || name == AclBinding::WILDCARD;
    match acl.resource_type {
        ResourceType::Topic => Some(is_broad || options.has_topic(name)),
        ResourceType::Group => Some(is_broad || options.has_group(name)),
        ResourceType::TransactionalId => Some(true),
        ResourceType::Cluster | ResourceType::DelegationToken | ResourceType::User => None,
    }
}

/// Returns true if a new link with these options would copy `acl`.
pub fn is_copied_acl(acl: &AclBinding, options: &LinkOptions) -> bool {
    is_selected(acl, options) == Some(true) && !is_fence(acl)
}

impl Plan<'_> {
    /// Computes the ACLs to add to and remove from this cluster. A copied ACL is removed only when the
    /// source no longer has it, so narrowing the link's selection revokes nothing.
    pub fn acls(
        &self,
        of_source: SourceAcls,
        is_enforced: bool,
        notes: &mut Vec<Note>,
    ) -> AclChanges {
        let (options, moved, present) = (&self.link.options, self.moved(), self.here.acls());
        let mut copies = self
            .here
            .rows::<LinkedAcl>()
            .keys()
            .filter(|it| it.0 == self.name)
            .map(|it| it.1)
            .gather::<BTreeSet<_>>();
        let (mut changes, mut differing) = (AclChanges::default(), Vec::new());
        let (mut of_cluster, mut fences, mut unenforced) = (0, 0, 0);
        let mut roles = BTreeSet::new();
        for acl in BTreeSet::from_iter(of_source.known) {
            let (was_copied, is_here) = (copies.remove(&acl), present.get(&acl).is_some());
            let is_of_mirror = || {
                acl.resource_type == ResourceType::Topic
                    && self
                        .here
                        .mirror_topic(&acl.resource_name)
                        .is_some_and(|it| it.link.as_deref() == Some(self.name))
            };
            match is_selected(&acl, options) {
                None => of_cluster += 1,
                Some(false) if !is_of_mirror() => {}
                _ if is_fence(&acl) => fences += usize::from(!moved.owns(&acl)),
                _ if !is_enforced => unenforced += 1,
                _ if !moved.admits(&acl, was_copied) => {
                    differing.extend((!is_here).then_some((acl, "at the source")))
                }
                _ => {
                    changes.count += 1;
                    roles.extend(acl.principal.strip_prefix(ROLE).map(str::to_owned));
                    changes
                        .added
                        .extend((!is_here || (options.adopts_acls && !was_copied)).then_some(acl));
                }
            }
        }
        for acl in copies {
            match moved.owns(&acl) {
                true => differing.extend(present.get(&acl).map(|()| (acl, "here"))),
                false => changes.removed.push(acl),
            }
        }
        notes.extend(self.own_roles(roles));
        let left_out = [
            (
                of_cluster,
                " on the cluster, its users or its tokens; add those that are needed with `kontiki acl`",
            ),
            (of_source.unknown, " with a resource type or operation that Kafka does not have"),
            (
                unenforced,
                ", because a broker here has no authorizer; set authorizer.class.name on every node",
            ),
        ];
        let left_out = left_out.into_iter().filter(|(number, _)| *number > 0);
        notes.extend(left_out.map(|(number, why)| {
            Subject::Link.remark(format!("not copied: {}{why}", count(number, "ACL")))
        }));
        if fences > 0 {
            let reason = NoteReason::FencesNotCopied(fences);
            notes.push(Note { subject: Subject::Link, reason, is_problem: false });
        }
        let differing = differing.iter().map(|(it, side)| {
            let (permission, operation, kind) =
                (it.permission.name(), it.operation.name(), it.resource_type.name());
            format!(
                "{permission} {} {operation} on {kind} {:?} is only {side}",
                it.principal, it.resource_name
            )
        });
        notes.extend(listed(differing).map(|acls| {
            Subject::Link.remark(format!(
                "the ACLs of cut-over topics and their users belong to this cluster: {acls}"
            ))
        }));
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
