//! Roles in a restore. A role that the target has keeps its members.

use std::collections::BTreeSet;

use super::{Error, Result, some_of};
use crate::client::{self, Admin};
use crate::controller::envelope::Request;
use crate::controller::roles::{ChangeRole, RoleChange};
use crate::metadata::roles::{ROLE, Roles};
use crate::metadata::security::{AclBinding, AclFilter};

async fn create(
    admin: &Admin,
    (name, members): (&String, &BTreeSet<String>),
    dry_run: bool,
) -> Result<(), client::Error> {
    let change = RoleChange::Create { members: members.clone(), acls: Vec::new() };
    let request = ChangeRole { name: name.clone(), change, dry_run };
    Box::pin(admin.call_controller(request.to_request())).await.map(drop)
}

/// Reduces `wanted`, the roles of a backup with `acls`, to those that the target lacks, and checks that it accepts roles.
/// Returns the warnings.
pub(super) async fn adapt(
    admin: &Admin,
    wanted: &mut Roles,
    acls: &[AclBinding],
) -> Result<Vec<String>> {
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let (present, mut warnings) = (crate::roles::roles(admin).await?, Vec::new());
    let existing = wanted.extract_if(.., |name, _| present.contains_key(name));
    let differing = Vec::from_iter(existing.filter(|it| present[&it.0] != it.1).map(|it| it.0));
    if !differing.is_empty() {
        warnings.push(format!(
            "these roles exist with other members, who stay and get the backup's ACLs: {}",
            some_of(&differing)
        ));
    }
    let Some(first) = wanted.first_key_value() else { return Ok(warnings) };
    create(admin, first, true).await.map_err(|error| {
        Error::Refused(format!("{error}; to restore without roles and ACLs, pass --skip acls"))
    })?;
    let (stored, restored) =
        (admin.describe_acls(AclFilter::ANY).await?, BTreeSet::from_iter(acls));
    let stored = stored.iter().filter(|it| !restored.contains(it));
    let roles = stored.filter_map(|it| it.principal.strip_prefix(ROLE));
    let woken = BTreeSet::from_iter(roles.filter(|it| wanted.contains_key(*it)).map(str::to_owned));
    if !woken.is_empty() {
        warnings.push(format!(
            "this cluster has ACLs for these roles, which take effect for the restored members: {}",
            some_of(&Vec::from_iter(woken))
        ));
    }
    Ok(warnings)
}

pub(super) async fn write(admin: &Admin, roles: &Roles) -> Result<()> {
    for role in roles {
        create(admin, role, false).await?;
    }
    Ok(())
}
