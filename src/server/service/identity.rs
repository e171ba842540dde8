//! Tells a caller the principal that this node knows it by, its groups and roles, and its permissions on the cluster.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::AclOperation::{Alter, Describe};
use super::{RequestContext, Resource, Service};
use crate::metadata::roles::{GROUP, ROLE};
use crate::security::acl::Members;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Identity {
    /// The caller's principal. It is `User:ANONYMOUS` if the caller did not authenticate.
    principal: String,
    /// The groups that the identity provider has named for this login.
    #[serde(default)]
    groups: Vec<String>,
    #[serde(default)]
    roles: Vec<Membership>,
    /// The node that answered.
    node_id: i32,
    /// The Kontiki version of the node that answered.
    version: String,
    /// Whether the caller has Describe on the cluster.
    pub may_describe_cluster: bool,
    /// Whether the caller has Alter on the cluster.
    pub may_alter_cluster: bool,
}

/// A role that a caller has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Membership {
    pub name: String,
    /// The role's members that the caller is: its user, or some of its groups.
    pub through: Vec<String>,
}

impl Membership {
    /// The roles of `principal` in `groups`, sorted.
    pub fn all(members: &Members, principal: &str, groups: &[String]) -> Vec<Self> {
        let mut found = BTreeMap::<_, Vec<_>>::new();
        let groups = groups.iter().map(|name| format!("{GROUP}{name}"));
        for member in [principal.to_owned()].into_iter().chain(groups) {
            for role in members.roles_of(&member) {
                found.entry(role[ROLE.len()..].to_owned()).or_default().push(member.clone());
            }
        }
        found.into_iter().map(|(name, through)| Self { name, through }).collect()
    }
}

impl Service {
    /// Returns the caller's principal and cluster permissions, and this node's id and release.
    /// Needs no permission.
    pub fn identity(&self, context: &RequestContext) -> Identity {
        let (principal, groups) = (context.principal().as_str(), context.groups());
        let members = self.policy.authorizer.as_ref().map(|it| it.members()).unwrap_or_default();
        Identity {
            principal: principal.to_owned(),
            groups: groups.to_vec(),
            roles: Membership::all(&members, principal, &groups),
            node_id: self.node.quorum_status().node_id.0,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            may_describe_cluster: self.allows(context, Describe, Resource::Cluster),
            may_alter_cluster: self.allows(context, Alter, Resource::Cluster),
        }
    }
}
