//! The `--prefix` of `apply` and `export`: which entries of each kind are under it (`docs/apply.md`).

use std::fmt;

use super::file::Line;
use super::manifest::{Manifest, at};
use crate::cli::error::Failure;
use crate::cli::output::escape;
use crate::client::{Admin, Error};
use crate::controller::check_topic_name;
use crate::metadata::protection::Scope;
use crate::metadata::security::{AclBinding, QuotaEntity, ResourceType};
use crate::service::Resource;
use crate::service::review::prefix::{PrefixFacts, ReadPrefix};
use crate::service::schemas::topic_of;
use crate::service::wording::sentence;

const SEPARATORS: [char; 3] = ['.', '-', '_'];

/// The beginning of names.
#[derive(Debug, Clone)]
pub(super) struct Prefix(String);

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Prefix {
    /// The whole cluster.
    pub(super) const ALL: &'static Self = &Self(String::new());

    /// Parses a `--keep-prefix`, which may also be that of a subject.
    pub(super) fn of_any_name(text: &str) -> Result<Self, &'static str> {
        match text.is_empty() || text.contains(['*', ',']) {
            true => Err("expected the beginning of a name, such as app-, without * or commas"),
            false => Ok(Self(text.to_owned())),
        }
    }

    /// Parses a `--prefix`.
    pub(super) fn of_topics(text: &str) -> Result<Self, &'static str> {
        let prefix = Self::of_any_name(text)?;
        check_topic_name(&format!("{text}x"))
            .map_err(|_| "a topic's name has only ASCII alphanumerics, '.', '_' and '-'")?;
        Ok(prefix)
    }

    pub(super) fn is_set(&self) -> bool {
        !self.0.is_empty()
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    /// Says so if the prefix also covers longer words, which may be the names of other teams.
    pub(super) fn ambiguity(&self) -> Option<String> {
        (self.is_set() && !self.0.ends_with(SEPARATORS)).then(|| {
            format!("--prefix {self} also covers names such as {self}-eu.orders; end it with '.', '-' or '_'")
        })
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        name.starts_with(&self.0)
    }

    /// A subject belongs to the topic whose ACLs govern it, so `payments-value` is not under `payments-`.
    pub(super) fn has_subject(&self, subject: &str) -> bool {
        matches!(topic_of(subject), Resource::Topic(name) if self.has_name(name))
    }

    /// Whether the ACL matches only resources with the prefix. `*` and shorter prefixes match others too.
    pub(super) fn has_acl(&self, acl: &AclBinding) -> bool {
        use ResourceType::{Group, Topic, TransactionalId};
        !self.is_set()
            || matches!(acl.resource_type, Topic | Group | TransactionalId)
                && self.has_name(&acl.resource_name)
    }

    /// For the name of a user or role, which may also be the prefix without its separator.
    pub(super) fn has_principal(&self, name: &str) -> bool {
        self.has_name(name) || self.0.strip_suffix(SEPARATORS) == Some(name)
    }

    /// Every user can choose any client id, so only a quota's user counts.
    pub(super) fn has_quota(&self, entity: &QuotaEntity) -> bool {
        let user = entity.user.as_ref().and_then(|it| it.name());
        !self.is_set() || user.is_some_and(|it| self.has_principal(it))
    }

    pub(super) fn has_scope(&self, (Scope::Topic(name) | Scope::Prefix(name)): &Scope) -> bool {
        self.has_name(name)
    }

    /// `None` for the whole cluster.
    pub(super) async fn facts(&self, admin: &Admin) -> Result<Option<PrefixFacts>, Error> {
        if !self.is_set() {
            return Ok(None);
        }
        Box::pin(admin.call_enveloped(&ReadPrefix { prefix: self.0.clone() })).await.map(Some)
    }

    /// Fails with every entry of `manifest` that is not under the prefix.
    pub(super) fn confine(&self, manifest: &Manifest) -> Result<(), Failure> {
        let Manifest {
            paths: _,
            topics,
            subjects,
            roles,
            acls,
            users,
            quotas,
            protections,
            limits,
        } = manifest;
        let mut outside = Vec::<(Line, String)>::new();
        for (name, it) in topics.iter().flatten().filter(|it| !self.has_name(it.0)) {
            outside.push((it.line, format!("topic {name}")));
        }
        for (name, it) in subjects.iter().flatten().filter(|it| !self.has_subject(it.0)) {
            let reason = if self.has_name(name) { ", whose topic lacks the prefix" } else { "" };
            outside.push((it.line, format!("subject {name}{reason}")));
        }
        for (name, it) in roles.iter().flatten() {
            if !self.has_principal(name) {
                outside.push((it.line, format!("role {name}")));
            } else if !it.value.acls.iter().all(|acl| self.has_acl(acl)) {
                outside.push((it.line, format!("the template of role {name}")));
            }
        }
        for (acl, line) in acls.iter().flatten().filter(|it| !self.has_acl(it.0)) {
            outside.push((*line, format!("ACL {}", sentence(acl))));
        }
        for (name, it) in users.iter().flatten().filter(|it| !self.has_principal(it.0)) {
            outside.push((it.line, format!("user {name}")));
        }
        for (_, it) in quotas.iter().flatten().filter(|it| !self.has_quota(it.0)) {
            outside.push((it.line, "a quota that names no user with the prefix".to_owned()));
        }
        for (scope, it) in protections.iter().flatten().filter(|it| !self.has_scope(it.0)) {
            outside.push((it.line, format!("protection of {scope}")));
        }
        for (scope, it) in limits.iter().flatten().filter(|it| !self.has_scope(it.0)) {
            outside.push((it.line, format!("limits of {scope}")));
        }
        if outside.is_empty() {
            return Ok(());
        }
        outside.sort_by_key(|it| it.0);
        let lines =
            outside.iter().map(|(line, entry)| format!("\n  {}", escape(&at(*line, entry))));
        Err(Failure::usage(format!(
            "cannot apply {manifest}; move what is not under --prefix {self} to another file:{}",
            String::from_iter(lines)
        )))
    }
}
