//! Creates and deletes roles, and changes their members.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::envelope::{Access, Request};
use super::link::accepted;
use super::request::refuse;
use super::{DecisionContext, Refusal, SecurityRequest, check_topic_name, security};
use crate::metadata::roles::{GROUP, ROLE, Role, RoleMember, Roles};
use crate::metadata::security::{AclBinding, AclOperation, SecurityRecord};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode::{
    DuplicateResource, InvalidRequest, PolicyViolation, ResourceNotFound,
};
use crate::protocol::envelope::{Message, Schema};
use crate::types::nearest;

const ROLES_MAX: usize = 10_000;
/// With this many, a new role still has room for its ACLs in one batch.
const ROLE_MEMBERS_MAX: usize = 5000;
const ALL_MEMBERS_MAX: usize = 100_000;
const MEMBER_SIZE_MAX: usize = 512;
/// The most members that an error or an audit event names.
const NAMED_MAX: usize = 20;

/// A request to change one role.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ChangeRole {
    pub name: String,
    pub change: RoleChange,
    pub dry_run: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum RoleChange {
    /// Creates the role together with `acls`, whose principal must be the role.
    Create {
        members: BTreeSet<String>,
        acls: Vec<AclBinding>,
    },
    AddMembers(BTreeSet<String>),
    RemoveMembers(BTreeSet<String>),
    /// Deletes the role, its members and its ACLs.
    Delete,
}

/// What a change of a role did, or would do.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct RoleChanged {
    pub added_members: BTreeSet<String>,
    pub removed_members: BTreeSet<String>,
    pub added_acls: BTreeSet<AclBinding>,
    pub removed_acls: BTreeSet<AclBinding>,
}

impl Message for ChangeRole {
    const SCHEMA: Schema = Schema { name: "ChangeRole", number: 150, version: 1, level: 8 };
}

impl Request for ChangeRole {
    type Reply = RoleChanged;

    fn access(&self) -> Access {
        Access::Cluster(AclOperation::Alter)
    }

    fn is_unbounded(&self) -> bool {
        matches!(self.change, RoleChange::Delete)
    }

    fn is_change(&self) -> bool {
        !self.dry_run
    }

    fn summary(&self) -> String {
        let role = format!("role {:.300}", self.name);
        match &self.change {
            RoleChange::Create { members, acls } => {
                format!("create {role} (ACLs: {}; members: {})", acls.len(), named(members))
            }
            RoleChange::AddMembers(members) => format!("add {} to {role}", named(members)),
            RoleChange::RemoveMembers(members) => format!("remove {} from {role}", named(members)),
            RoleChange::Delete => format!("delete {role} and its ACLs"),
        }
    }

    fn decide(
        &self,
        image: &MetadataImage,
        context: &DecisionContext<'_>,
        principal: &str,
    ) -> Result<(Vec<MetadataRecord>, RoleChanged), Refusal> {
        let (name, roles, own) = (&self.name, image.roles(), format!("{ROLE}{}", self.name));
        check_role_name(name)?;
        let (mut records, mut changed) = (Vec::new(), RoleChanged::default());
        match (&self.change, roles.get(name)) {
            (RoleChange::Create { .. }, Some(_)) => {
                let message = format!("role {name} already exists; see `kontiki role describe`");
                return refuse(DuplicateResource, message);
            }
            (RoleChange::Create { members, acls }, None) => {
                if acls.iter().any(|it| it.principal != own) {
                    return refuse(InvalidRequest, format!("the ACLs must be those of {own}"));
                }
                let create = SecurityRequest::CreateAcls(acls.clone());
                records = accepted(security::decide(image, context.now_ms, principal, &create)?)?;
                let is_new = |it: &&AclBinding| image.acls().get(it).is_none();
                changed.added_acls.extend(acls.iter().filter(is_new).cloned());
                changed.added_members = members.clone();
            }
            (_, None) => return Err(unknown_role(name, &roles)),
            (RoleChange::AddMembers(members), Some(present)) => {
                changed.added_members = members - present;
            }
            (RoleChange::RemoveMembers(members), Some(present)) => {
                if !members.is_subset(present) {
                    let (absent, present) = (named(&(members - present)), named(present));
                    let message = format!("role {name} does not list {absent}; members: {present}");
                    return refuse(ResourceNotFound, message);
                }
                changed.removed_members = members.clone();
            }
            (RoleChange::Delete, Some(present)) => {
                changed.removed_members = present.clone();
                changed.removed_acls.extend(image.acls().keys().filter(|it| it.principal == own));
                let removals = changed.removed_acls.iter().cloned().map(SecurityRecord::RemoveAcl);
                records.extend(removals.map(MetadataRecord::Security));
            }
        }
        let members = (!matches!(self.change, RoleChange::Delete)).then(|| {
            let present = roles.get(name).cloned().unwrap_or_default();
            &(&present | &changed.added_members) - &changed.removed_members
        });
        records.extend(replace_role(&roles, name, members.as_ref())?);
        Ok((records, changed))
    }
}

/// The records that give the role `name` exactly the members `wanted`, or remove it with `None`. Its ACLs stay.
pub(super) fn replace_role(
    roles: &Roles,
    name: &String,
    wanted: Option<&BTreeSet<String>>,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let (present, none) = (roles.get(name), BTreeSet::new());
    let (old, new) = (present.unwrap_or(&none), wanted.unwrap_or(&none));
    let others = roles.values().map(BTreeSet::len).sum::<usize>() - old.len();
    if new.len() > old.len()
        && (new.len() > ROLE_MEMBERS_MAX || others + new.len() > ALL_MEMBERS_MAX)
    {
        let limits = format!("{ROLE_MEMBERS_MAX} members, and all roles {ALL_MEMBERS_MAX}");
        return refuse(PolicyViolation, format!("a role has at most {limits}; use groups"));
    }
    let key = |member: &String| (name.clone(), member.clone());
    let mut records = Vec::new();
    if present.is_none() && wanted.is_some() {
        check_role_name(name)?;
        if roles.len() >= ROLES_MAX {
            return refuse(PolicyViolation, format!("a cluster has at most {ROLES_MAX} roles"));
        }
        records.push(MetadataRecord::put_row(name, &Role));
    }
    for member in new.difference(old) {
        check_member(member)?;
        records.push(MetadataRecord::put_row(&key(member), &RoleMember));
    }
    records
        .extend(old.difference(new).map(|it| MetadataRecord::remove_row::<RoleMember>(&key(it))));
    if present.is_some() && wanted.is_none() {
        records.push(MetadataRecord::remove_row::<Role>(name));
    }
    Ok(records)
}

pub fn unknown_role(name: &str, roles: &Roles) -> Refusal {
    let hint = match nearest(name, roles.keys().map(String::as_str)) {
        Some(meant) => format!("did you mean {meant}?"),
        None => "`kontiki role list` shows the roles".to_owned(),
    };
    Refusal::new(ResourceNotFound, format!("there is no role {name:.300}; {hint}"))
}

/// Refuses a name that no role can have.
pub fn check_role_name(name: &str) -> Result<(), Refusal> {
    let problem = match check_topic_name(name) {
        Ok(()) => return Ok(()),
        Err(_) if name.starts_with(ROLE) => "give the name without `Role:`",
        Err(_) => "a name has 1 to 249 ASCII alphanumerics, '.', '_' and '-'",
    };
    refuse(InvalidRequest, format!("invalid role name {:?}: {problem}", format!("{name:.300}")))
}

/// Refuses a principal that cannot be a member of a role.
pub fn check_member(member: &str) -> Result<(), Refusal> {
    let problem = match member.strip_prefix("User:").or(member.strip_prefix(GROUP)) {
        None if member.starts_with(ROLE) => "a role cannot be a member of another role",
        None => "write User:NAME, or Group:NAME for a group of the identity provider",
        Some("") => "the name is empty",
        Some(name) if name.ends_with('*') => "members have no wildcards; name each one",
        Some(name)
            if name.trim() != name
                || name.contains(|it: char| it.is_control() || it == '\u{feff}') =>
        {
            "the name has outer spaces or control characters"
        }
        Some(name) if name.contains(",User:") || name.contains(",Group:") => {
            "this is a list; give each member separately"
        }
        Some(_) if member.len() > MEMBER_SIZE_MAX => "a member has at most 512 bytes",
        Some(_) => return Ok(()),
    };
    refuse(InvalidRequest, format!("invalid member {:?}: {problem}", format!("{member:.300}")))
}

fn named(members: &BTreeSet<String>) -> String {
    let first = Vec::from_iter(members.iter().take(NAMED_MAX).map(|it| format!("{it:.300}")));
    match members.len() - first.len() {
        _ if members.is_empty() => "none".to_owned(),
        0 => first.join(", "),
        more => format!("{} and {more} more", first.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;
    use crate::controller::test_support::World;
    use crate::controller::{ControllerRequest, UserChange};
    use crate::metadata::security::{
        AclPermission, CredentialOrigin, PatternType, ResourceType, ScramCredential, ScramMechanism,
    };

    fn world() -> World {
        World::new(1)
    }

    fn change(world: &mut World, name: &str, change: RoleChange) -> Result<RoleChanged, Refusal> {
        let request = ChangeRole { name: name.to_owned(), change, dry_run: false };
        ChangeRole::read_reply(&world.call(request.to_request())?)
    }

    fn set(members: &[&str]) -> BTreeSet<String> {
        members.iter().map(|it| it.to_string()).collect()
    }

    fn create(role: &str, members: &[&str]) -> RoleChange {
        let acl = AclBinding {
            resource_type: ResourceType::Topic,
            resource_name: "t".to_owned(),
            pattern_type: PatternType::Literal,
            principal: format!("Role:{role}"),
            host: "*".to_owned(),
            operation: AclOperation::Read,
            permission: AclPermission::Allow,
        };
        RoleChange::Create { members: set(members), acls: vec![acl] }
    }

    #[test]
    fn a_deletion_removes_the_members_and_acls_of_its_role_alone() {
        let mut world = world();
        for role in ["a", "ab"] {
            change(&mut world, role, create(role, &["User:u"])).unwrap();
        }
        let added = change(&mut world, "a", RoleChange::AddMembers(set(&["User:u", "Group:g"])));
        assert_eq!(added.unwrap().added_members, set(&["Group:g"]));
        let deleted = change(&mut world, "a", RoleChange::Delete).unwrap();
        assert_eq!((deleted.removed_members.len(), deleted.removed_acls.len()), (2, 1));
        assert_eq!(world.image.roles(), Roles::from([("ab".to_owned(), set(&["User:u"]))]));
        assert_eq!(Vec::from_iter(world.image.acls().keys().map(|it| it.principal)), ["Role:ab"]);
    }

    #[test]
    fn a_role_that_many_requests_built_is_deleted_by_one() {
        let mut world = world();
        let RoleChange::Create { acls, .. } = create("big", &[]) else { unreachable!() };
        let on = |it| AclBinding { resource_name: format!("t{it}"), ..acls[0].clone() };
        let acls = (0..6000).map(on).collect();
        change(&mut world, "big", RoleChange::Create { members: set(&[]), acls }).unwrap();
        let members = (0..ROLE_MEMBERS_MAX).map(|it| format!("User:{it}")).collect();
        change(&mut world, "big", RoleChange::AddMembers(members)).unwrap();
        change(&mut world, "big", RoleChange::Delete).unwrap();
        assert!(world.image.roles().is_empty() && world.image.acls().is_empty());
    }

    #[test]
    fn a_mistake_changes_nothing() {
        let mut world = world();
        change(&mut world, "payments", create("payments", &["User:u"])).unwrap();
        let before = world.image.roles();
        let many = (0..ROLE_MEMBERS_MAX).map(|it| format!("User:{it}")).collect();
        let add = |member| RoleChange::AddMembers(set(&["User:fine", member]));
        for (name, mistake, words) in [
            ("payments", create("payments", &[]), "already exists"),
            ("other", create("payments", &[]), "those of Role:other"),
            ("Role:x", create("Role:x", &[]), "without `Role:`"),
            ("paymnets", RoleChange::Delete, "did you mean payments?"),
            ("payments", RoleChange::RemoveMembers(set(&["User:u", "User:v"])), "list User:v;"),
            ("payments", RoleChange::AddMembers(many), "at most 5000"),
            ("payments", add("Role:payments"), "another role"),
            ("payments", add("alice"), "write User:NAME"),
            ("payments", add("User:*"), "no wildcards"),
            ("payments", add("Group:g\r"), "control characters"),
            ("payments", add("User:a,User:b"), "a list"),
        ] {
            let message = change(&mut world, name, mistake).unwrap_err().message;
            assert!(message.contains(words), "{message}");
        }
        assert_eq!(world.image.roles(), before);
    }

    #[test]
    fn a_credential_keeps_its_origin_until_it_is_deleted() {
        let (mut world, mechanism) = (world(), ScramMechanism::VARIANTS[0]);
        let mut set_password = |password: Option<&[u8]>| {
            let credential =
                password.map(|it| ScramCredential::from_password(mechanism, it, b"salt", 4096));
            let credentials = vec![(mechanism, credential)];
            let user = UserChange { name: "u".to_owned(), credentials, exists: None };
            world
                .call(ControllerRequest::Security(SecurityRequest::AlterUsers(vec![user])))
                .unwrap();
            world.image.rows::<CredentialOrigin>().get(&("u".to_owned(), mechanism))
        };
        let first = set_password(Some(b"a")).unwrap();
        assert_eq!(set_password(Some(b"b")), Some(first));
        assert_eq!(set_password(None), None);
        assert!(set_password(Some(b"b")).is_some_and(|second| second != first));
    }

    #[test]
    fn roles_match_their_golden_bytes() {
        Golden::new("roles")
            .with::<Role>("Role")
            .with::<RoleMember>("RoleMember")
            .with::<crate::metadata::roles::ListRoles>("ListRoles")
            .with::<Roles>("Roles")
            .with::<CredentialOrigin>("CredentialOrigin")
            .with::<ChangeRole>("ChangeRole")
            .with::<RoleChange>("RoleChange")
            .with::<RoleChanged>("RoleChanged")
            .check();
    }
}
