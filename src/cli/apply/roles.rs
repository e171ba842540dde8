//! The `roles` section of `kontiki apply`.
//!
//! Roles and members are added before the ACLs change, and removed afterwards. The reviews follow that order, so that
//! `--prune` sees every way in which the caller gets Alter on the cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde::de::IntoDeserializer;

use super::file::{self, At, Line};
use super::manifest::at;
use super::plan::{Acls, Action, Planner};
use super::prefix::Prefix;
use super::steps::Step;
use crate::cli::error::Failure;
use crate::client::{Admin, Error};
use crate::cluster::roles::{Template, open_prefix, roles, template_acls};
use crate::controller::roles::{RoleChange, check_member, check_role_name};
use crate::metadata::roles::{ROLE, Roles};
use crate::metadata::security::{AclBinding, ResourceType};
use crate::service::review::{Concern, Finding, Review};
use crate::service::wording::sentence;

pub(super) struct WantedRole {
    pub(super) members: BTreeSet<String>,
    /// The ACLs of its template, if it has one.
    pub(super) acls: BTreeSet<AclBinding>,
}

pub(super) fn read(line: Line, role: file::Role) -> Result<(String, WantedRole), String> {
    check_role_name(&role.name).map_err(|it| at(line, it.message))?;
    for At { line, value } in &role.members {
        check_member(value).map_err(|it| at(*line, it.message))?;
    }
    let template = role.template.map(|At { line, value }| {
        Template::deserialize(value.to_lowercase().into_deserializer())
            .map_err(|error: serde::de::value::Error| at(line, format!("template: {error}")))
    });
    let acls = template_acls(&role.name, template.transpose()?, role.prefix.as_deref());
    let acls = acls.map_err(|it| at(line, it.message))?.into_iter().collect();
    let members = role.members.into_iter().map(|it| it.value).collect();
    Ok((role.name, WantedRole { members, acls }))
}

/// Templates are not stored, so the ACLs of the roles are in the section `acls`.
pub(super) async fn export(admin: &Admin, prefix: &Prefix) -> Result<Vec<At<file::Role>>, Error> {
    let present = roles(admin).await?.into_iter().filter(|it| prefix.has_principal(&it.0));
    let entries = present.map(|(name, members)| file::Role {
        name,
        template: None,
        prefix: None,
        members: members.into_iter().map(At::from).collect(),
    });
    Ok(entries.map(At::from).collect())
}

fn role_of(acl: &AclBinding) -> Option<&str> {
    acl.principal.strip_prefix(ROLE)
}

impl Planner<'_> {
    /// Plans the roles, and the ACLs of their templates together with those of the section `acls`.
    pub(super) async fn roles(
        &mut self,
        wanted: &BTreeMap<String, At<WantedRole>>,
        section: Option<&Acls>,
    ) -> Result<(), Failure> {
        let (options, target) = (self.options, self.target);
        let before = roles(&target.admin).await?;
        let (mut granted, mut acls) = (before.clone(), Acls::new());
        for (name, At { line, value: role }) in wanted {
            let members = granted.entry(name.clone()).or_default();
            let added = &role.members - &*members;
            members.extend(added.iter().cloned());
            acls.extend(role.acls.iter().map(|acl| (acl.clone(), *line)));
            if !before.contains_key(name) {
                self.plan.warnings.extend(open_prefix(&role.acls).map(|it| at(*line, it)));
                self.add_role(
                    name,
                    Some(*line),
                    RoleChange::Create { members: added, acls: Vec::new() },
                );
            } else if !added.is_empty() {
                self.add_role(name, Some(*line), RoleChange::AddMembers(added));
            }
        }
        acls.extend(section.cloned().unwrap_or_default());

        let is_pruned = |name: &str| {
            before.contains_key(name)
                && !wanted.contains_key(name)
                && options.prunes_entry(|it| it.has_principal(name))
        };
        let has_template =
            |name: &str| wanted.get(name).is_some_and(|it| !it.value.acls.is_empty());
        let is_managed = |acl: &AclBinding| {
            section.is_some() || role_of(acl).is_some_and(|it| has_template(it) || is_pruned(it))
        };
        let remaining = Box::pin(self.acls(&acls, &is_managed, Some([&before, &granted]))).await?;
        for acl in remaining.iter().filter(|it| !acls.contains_key(it) && !options.prune) {
            if role_of(acl).is_some_and(has_template) && options.prefix().has_acl(acl) {
                let acl = sentence(acl);
                self.plan
                    .warnings
                    .push(format!("the file lacks the ACL {acl}; --prune removes it"));
            }
        }

        if granted != before {
            // What the file itself gives to a new role is no surprise.
            let is_known = |acl: &&AclBinding| {
                acls.contains_key(acl) && role_of(acl).is_some_and(|it| !before.contains_key(it))
            };
            let others = remaining.iter().filter(|it| !is_known(it)).cloned().collect();
            let review = self.review_members(&others, [&before, &granted]).await;
            self.note_members(review);
        }
        // Its members have rights that this run must leave alone.
        let is_shared = |name: &str| {
            let mut own = remaining.iter().filter(|it| role_of(it) == Some(name));
            own.any(|acl| !options.prunes_entry(|it| it.has_acl(acl)))
        };
        let mut after = granted.clone();
        for (name, members) in &mut after {
            match wanted.get(name).map(|it| &it.value.members) {
                Some(listed) if options.prune => members.clone_from(listed),
                Some(listed) => self.plan.warnings.extend(members.difference(listed).map(|it| {
                    format!("role {name} keeps {it}, which the file lacks; --prune removes it")
                })),
                None if is_pruned(name) && !is_shared(name) => members.clear(),
                None => {}
            }
        }
        if after != granted {
            Box::pin(self.review_removals(&remaining, &granted, &mut after)).await;
        }
        for (name, members) in &granted {
            if let Some((old, entry)) = before.get(name).zip(wanted.get(name))
                && *old != after[name]
            {
                self.note_reach(name, entry.line, &remaining);
            }
            if is_pruned(name) {
                let Some(acl) = remaining.iter().find(|it| role_of(it) == Some(name)) else {
                    self.add_role(name, None, RoleChange::Delete);
                    continue;
                };
                self.plan.warnings.push(format!(
                    "--prune keeps role {name}: its ACL {} stays; to delete both, use `kontiki role delete`",
                    sentence(acl)
                ));
            }
            let removed = members - &after[name];
            if !removed.is_empty() {
                self.add_role(
                    name,
                    wanted.get(name).map(|it| it.line),
                    RoleChange::RemoveMembers(removed),
                );
            }
        }
        Ok(())
    }

    /// Names the rights outside `--prefix` that a change of the members of role `name` gives or takes. Those on the cluster
    /// or on all names need `--yes`.
    fn note_reach(&mut self, name: &str, line: Line, acls: &BTreeSet<AclBinding>) {
        let prefix = self.options.prefix();
        for acl in acls.iter().filter(|it| role_of(it) == Some(name) && !prefix.has_acl(it)) {
            let text = at(
                line,
                format!("this changes who has an ACL outside --prefix: {}", sentence(acl)),
            );
            let is_wide = acl.resource_type == ResourceType::Cluster
                || acl.resource_name == AclBinding::WILDCARD;
            match is_wide && !self.options.yes {
                true => self.plan.problems.push(format!("{text}; pass --yes")),
                false => self.plan.warnings.push(text),
            }
        }
    }

    /// Reviews the removal of members, and puts those back into `after` without which the caller would be locked out.
    async fn review_removals(
        &mut self,
        acls: &BTreeSet<AclBinding>,
        before: &Roles,
        after: &mut Roles,
    ) {
        let mut review = self.review_members(acls, [before, after]).await;
        if review.first(&[Concern::Lockout]).is_some() {
            let of_cluster = acls.iter().filter(|it| it.resource_type == ResourceType::Cluster);
            let mut current = before.clone();
            for name in BTreeSet::from_iter(of_cluster.filter_map(role_of)) {
                let Some(kept) = after.get_mut(name) else { continue };
                for member in &before[name] - &*kept {
                    let mut next = current.clone();
                    next.entry(name.to_owned()).or_default().remove(&member);
                    match self
                        .review_members(acls, [&current, &next])
                        .await
                        .first(&[Concern::Lockout])
                    {
                        None => current = next,
                        Some(reason) => {
                            self.plan.warnings.push(format!(
                                "--prune keeps {member} in role {name}: {reason}; to remove it, use `kontiki role remove-member`"
                            ));
                            kept.insert(member);
                        }
                    }
                }
            }
            review = self.review_members(acls, [before, after]).await;
        }
        self.note_members(review);
    }

    async fn review_members(&self, acls: &BTreeSet<AclBinding>, roles: [&Roles; 2]) -> Review {
        Box::pin(self.target.service.review_members(&self.target.context, acls, roles)).await
    }

    /// Adds the findings about members. Those for which `kontiki role` needs `--yes` need it here too.
    fn note_members(&mut self, mut review: Review) {
        let mistakes = review.findings.extract_if(.., |it| it.concern == Concern::Malformed);
        self.plan.problems.extend(mistakes.map(|it| it.text));
        let is_obstacle =
            |it: &mut Finding| [Concern::Lockout, Concern::Exposure].contains(&it.concern);
        for Finding { text, .. } in review.findings.extract_if(.., is_obstacle) {
            match self.options.yes {
                true => self.plan.warnings.push(text),
                false => self.plan.problems.push(format!("{text}; pass --yes")),
            }
        }
        self.note(None, None, review);
    }

    fn add_role(&mut self, name: &str, line: Option<Line>, change: RoleChange) {
        let (action, verb, members) = match &change {
            RoleChange::Create { members, .. } => (Action::Create, "add", Some(members)),
            RoleChange::AddMembers(members) => (Action::Change, "add", Some(members)),
            RoleChange::RemoveMembers(members) => (Action::Change, "remove", Some(members)),
            RoleChange::Delete => (Action::Delete, "", None),
        };
        let details = members.into_iter().flatten().map(|it| format!("{verb} {it}")).collect();
        self.add(
            action,
            format!("role {name}"),
            line,
            details,
            Step::Role(name.to_owned(), change),
        );
    }
}
