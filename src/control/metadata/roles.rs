//! Roles: named lists of users and groups (`docs/roles.md`). A role's rights are the ACLs of the principal `Role:NAME`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::MetadataImage;
use super::envelope::Row;
use super::security::AclBinding;
use crate::protocol::envelope::{Message, Schema};

/// What the principal of a role begins with.
pub const ROLE: &str = "Role:";
/// What the principal of a group of the identity provider begins with.
pub const GROUP: &str = "Group:";

/// The members of each role, as `User:NAME` or `Group:NAME`, by the role's name.
pub type Roles = BTreeMap<String, BTreeSet<String>>;

/// Whether `principal` is a role or a group, which callers inherit rights from.
pub fn is_shared(principal: &str) -> bool {
    principal.starts_with(ROLE) || principal.starts_with(GROUP)
}

/// The names of the roles that have Deny ACLs among `acls`, and no others.
pub fn restricting_roles(acls: impl Iterator<Item = AclBinding>) -> BTreeSet<String> {
    let mut only_denies = BTreeMap::new();
    for acl in acls {
        if let Some(role) = acl.principal.strip_prefix(ROLE) {
            *only_denies.entry(role.to_owned()).or_insert(true) &=
                acl.permission == super::security::AclPermission::Deny;
        }
    }
    only_denies.into_iter().filter(|it| it.1).map(|it| it.0).collect()
}

/// The row of the role that its key names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Role;

impl Message for Role {
    const SCHEMA: Schema = Schema { name: "Role", number: 150, version: 1, level: 8 };
}

impl Row for Role {
    type Key = String;

    fn describe(_: &MetadataImage, name: &String, row: Option<&Self>) -> Option<String> {
        Some(format!("role {name} {}", if row.is_some() { "created" } else { "deleted" }))
    }
}

/// The row of one member of a role. Its key is the role's name and the member's principal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleMember;

impl Message for RoleMember {
    const SCHEMA: Schema = Schema { name: "RoleMember", number: 151, version: 1, level: 8 };
}

impl Row for RoleMember {
    type Key = (String, String);

    fn describe(_: &MetadataImage, key: &Self::Key, row: Option<&Self>) -> Option<String> {
        let ((role, member), verb) = (key, if row.is_some() { "added to" } else { "removed from" });
        Some(format!("{member} {verb} role {role}"))
    }
}

/// A client's call that returns the name and members of each role.
#[derive(Debug, Serialize, Deserialize)]
pub struct ListRoles;

impl Message for ListRoles {
    const SCHEMA: Schema = Schema { name: "ListRoles", number: 150, version: 1, level: 8 };
}

impl MetadataImage {
    /// The ACLs of `Group:` and `Role:` principals. A cluster below format level 8 stores them without any effect, so
    /// raising its level can change who has access.
    pub fn acls_of_groups_and_roles(&self) -> Vec<AclBinding> {
        self.acls().keys().filter(|it| is_shared(&it.principal)).collect()
    }

    /// All roles. Decodes every member.
    pub fn roles(&self) -> Roles {
        let names = self.rows::<Role>();
        let mut roles = Roles::from_iter(names.keys().map(|name| (name, BTreeSet::new())));
        for (role, member) in self.rows::<RoleMember>().keys() {
            roles.entry(role).or_default().insert(member);
        }
        roles
    }
}
