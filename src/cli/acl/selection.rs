//! The flags that select ACLs in `kontiki acl`, and their conversion to ACL bindings and filters.

use std::collections::BTreeSet;

use clap::Args;

use super::values::{self, flag};
use crate::metadata::security::AclOperation::{self, All, Create, Describe, Read, Write};
use crate::metadata::security::PatternType::{self, Literal, Prefixed};
use crate::metadata::security::ResourceType::{self, *};
use crate::metadata::security::{AclBinding, AclFilter, AclPermission, PatternFilter};
use crate::security::acl::ANY_PRINCIPAL;
use crate::service::review::names;

#[derive(Debug, Args)]
pub(super) struct Selection {
    /// User name or principal, or '*' for every client; repeatable, like the resources and --host
    #[arg(long, value_name = "NAME", value_parser = values::principal)]
    user: Vec<String>,
    /// Role:NAME, Group:NAME or User:NAME, in place of --user or beside it; repeatable
    #[arg(long, value_parser = values::typed_principal)]
    principal: Vec<String>,
    /// Comma-separated operations, such as read, write, describe-configs or all
    #[arg(long, value_delimiter = ',', value_parser = values::operation, conflicts_with_all = ["producer", "consumer"])]
    operation: Vec<AclOperation>,
    /// Write, Describe and Create on the topics; Write and Describe on the transactional ids
    #[arg(long, conflicts_with = "deny")]
    producer: bool,
    /// Read and Describe on the topics; Read on the groups
    #[arg(long, conflicts_with = "deny")]
    consumer: bool,
    /// Deny ACLs, which take precedence over Allow ACLs
    #[arg(long)]
    deny: bool,
    /// Client IP address or CIDR range; by default any
    #[arg(long, value_name = "ADDRESS")]
    host: Vec<String>,
    /// Topic, or '*' for all
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// Topics that start with this text
    #[arg(long, value_name = "PREFIX")]
    topic_prefix: Vec<String>,
    /// Consumer group, or '*' for all
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,
    /// Consumer groups that start with this text
    #[arg(long, value_name = "PREFIX")]
    group_prefix: Vec<String>,
    /// Transactional id, or '*' for all
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// Transactional ids that start with this text
    #[arg(long, value_name = "PREFIX")]
    transactional_id_prefix: Vec<String>,
    /// The cluster resource
    #[arg(long)]
    cluster: bool,
    /// Delegation token, or '*' for all
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// Delegation tokens whose id starts with this text
    #[arg(long, value_name = "PREFIX")]
    delegation_token_prefix: Vec<String>,
    /// User whose delegation tokens are created or described, or '*' for all
    #[arg(long, value_name = "NAME", value_parser = token_owner)]
    token_owner: Vec<String>,
    /// Token owners whose name starts with this text
    #[arg(long, value_name = "PREFIX", value_parser = values::principal)]
    token_owner_prefix: Vec<String>,
}

fn token_owner(text: &str) -> Result<String, String> {
    if text == AclBinding::WILDCARD { Ok(text.to_owned()) } else { values::principal(text) }
}

impl Selection {
    fn principals(&self) -> Vec<String> {
        [&self.user[..], &self.principal].concat()
    }

    /// Returns true if the flags name at least one user, one resource and one operation.
    pub(super) fn is_complete(&self) -> bool {
        let has_operations = self.producer || self.consumer || !self.operation.is_empty();
        has_operations && !self.principals().is_empty() && !self.patterns().is_empty()
    }

    /// Returns warnings about user or resource names that look like several names given as one
    /// value.
    pub(super) fn likely_typos(&self) -> Vec<String> {
        let resources = self
            .patterns()
            .into_iter()
            .filter_map(|(kind, _, name)| names::resource_list(kind, name));
        self.user.iter().filter_map(|user| names::user_list(user)).chain(resources).collect()
    }

    /// Returns the ACLs to add.
    pub(super) fn bindings(&self) -> Result<BTreeSet<AclBinding>, String> {
        if !self.is_complete() {
            let needed = "--user or --principal, a resource such as --topic, and --operation, --producer or --consumer";
            return Err(format!("an ACL needs {needed}"));
        }
        let has = |kind| self.patterns().iter().any(|pattern| pattern.0 == kind);
        if self.consumer && !has(Group) {
            return Err(
                "--consumer needs --group or --group-prefix; without a group, use --operation read"
                    .to_owned(),
            );
        }
        if (self.producer || self.consumer) && !has(Topic) {
            return Err("--producer and --consumer need --topic or --topic-prefix".to_owned());
        }
        let mut acls = BTreeSet::new();
        for mut filter in self.filters(&self.principals(), Some(self.permission()))? {
            filter.host.get_or_insert_with(|| AclBinding::WILDCARD.to_owned());
            acls.insert(filter.exact().expect("a complete selection gives every field"));
        }
        Ok(acls)
    }

    pub(super) fn removal_filters(&self) -> Result<Vec<AclFilter>, String> {
        if self.principals().is_empty() && self.host.is_empty() && self.patterns().is_empty() {
            return Err(
                "name the ACLs to remove with --user, --principal, --host or a resource such as --topic"
                    .to_owned(),
            );
        }
        self.filters(&self.principals(), Some(self.permission()))
    }

    /// Returns the filters for `kontiki acl list`. They also match the wildcard and prefix ACLs that
    /// cover the selection.
    pub(super) fn listing_filters(&self) -> Result<Vec<AclFilter>, String> {
        let mut users = self.principals();
        let has_user = users.iter().any(|it| it.starts_with("User:"));
        users.extend(has_user.then(|| ANY_PRINCIPAL.to_owned()));
        let filters = self.filters(&users, self.deny.then_some(AclPermission::Deny))?;
        let widened = filters.into_iter().flat_map(|mut filter| {
            if filter.pattern_type == PatternFilter::Literal {
                filter.pattern_type = PatternFilter::Match;
            }
            [AclFilter { operation: Some(All), ..filter.clone() }, filter]
        });
        Ok(widened.collect())
    }

    fn permission(&self) -> AclPermission {
        if self.deny { AclPermission::Deny } else { AclPermission::Allow }
    }

    /// Returns one ACL filter for each combination of resource, operation, user and host.
    fn filters(
        &self,
        users: &[String],
        permission: Option<AclPermission>,
    ) -> Result<Vec<AclFilter>, String> {
        let mut filters = Vec::new();
        for pattern in each_or_any(&self.patterns()) {
            let resource_type = pattern.map(|(kind, ..)| kind);
            for operation in each_or_any(&self.operations(resource_type)?) {
                for principal in each_or_any(users) {
                    filters.extend(each_or_any(&self.host).into_iter().map(|host| AclFilter {
                        resource_type,
                        resource_name: pattern.map(|(.., name)| name.to_owned()),
                        pattern_type: match pattern {
                            None => PatternFilter::Any,
                            Some((_, Literal, _)) => PatternFilter::Literal,
                            Some((_, Prefixed, _)) => PatternFilter::Prefixed,
                        },
                        principal: principal.clone(),
                        host,
                        operation,
                        permission,
                    }));
                }
            }
        }
        Ok(filters)
    }

    fn operations(&self, kind: Option<ResourceType>) -> Result<Vec<AclOperation>, String> {
        match (kind, self.producer, self.consumer) {
            (_, false, false) => Ok(self.operation.clone()),
            (Some(Topic), true, true) => Ok(vec![Read, Write, Describe, Create]),
            (Some(Topic), true, false) => Ok(vec![Write, Describe, Create]),
            (Some(Topic), false, true) => Ok(vec![Read, Describe]),
            (Some(TransactionalId), true, _) => Ok(vec![Write, Describe]),
            (Some(Group), _, true) => Ok(vec![Read]),
            (kind, is_producer, _) => {
                let role = if is_producer { "--producer" } else { "--consumer" };
                Err(match kind {
                    Some(kind) => {
                        format!("{role} does not apply to {}; use --operation", flag(kind, Literal))
                    }
                    None => format!("{role} needs --topic or --topic-prefix"),
                })
            }
        }
    }

    fn patterns(&self) -> Vec<(ResourceType, PatternType, &str)> {
        let mut all =
            Vec::from_iter(self.cluster.then_some((Cluster, Literal, AclBinding::CLUSTER_NAME)));
        for (kind, names, prefixes) in [
            (Topic, &self.topic, &self.topic_prefix),
            (Group, &self.group, &self.group_prefix),
            (TransactionalId, &self.transactional_id, &self.transactional_id_prefix),
            (DelegationToken, &self.delegation_token, &self.delegation_token_prefix),
            (User, &self.token_owner, &self.token_owner_prefix),
        ] {
            all.extend(names.iter().map(|name| (kind, Literal, name.as_str())));
            all.extend(prefixes.iter().map(|prefix| (kind, Prefixed, prefix.as_str())));
        }
        all
    }
}

/// Wraps each value of a flag in `Some`. If the flag was not given, returns one `None`, which
/// matches any value.
fn each_or_any<T: Clone>(values: &[T]) -> Vec<Option<T>> {
    if values.is_empty() { vec![None] } else { values.iter().cloned().map(Some).collect() }
}
