//! Copies the source cluster's roles through the controller, or reports the copied ACLs whose roles are missing here.

use std::collections::{BTreeMap, BTreeSet};

use super::{Note, Pass, Subject};
use crate::controller::Refusal;
use crate::controller::link::SyncRole;
use crate::link::plan::listed;
use crate::metadata::link::{LinkedAcl, LinkedRole};
use crate::metadata::roles::ROLE;
use crate::protocol::ErrorCode;

/// Runs before the ACLs are copied, so that no user gets an Allow ACL sooner than the Deny ACLs of its roles.
pub(super) async fn sync(pass: &Pass<'_>) -> Vec<Note> {
    let mut notes = Vec::new();
    if pass.link.options.added.syncs_roles
        && let Err(refusal) = copy(pass, &mut notes).await
    {
        notes.push(Subject::Link.problem(format!("cannot copy roles: {}", refusal.message)));
    }
    notes
}

async fn copy(pass: &Pass<'_>, notes: &mut Vec<Note>) -> Result<(), Refusal> {
    let of_source = pass.source.roles(pass.layout).await?;
    let image = pass.broker.image();
    let (here, marks) = (image.roles(), image.rows::<LinkedRole>());
    let copies = marks.keys().filter(|it| it.0 == pass.name);
    let mut wanted = BTreeMap::from_iter(copies.map(|(_, role)| (role, None)));
    wanted.extend(of_source.into_iter().map(|(role, members)| (role, Some(members))));
    for (role, members) in wanted {
        let mark = marks.get(&(pass.name.to_owned(), role.clone()));
        if here.get(&role) == members.as_ref() && mark == members.as_ref().map(LinkedRole::of) {
            continue;
        }
        let request = SyncRole { link: pass.name.to_owned(), role: role.clone(), members };
        match pass.submit(request).await {
            Err(refusal) if refusal.code == ErrorCode::InvalidRequest => notes.push(
                Subject::Link.remark(format!("not copied: role {role}: {}", refusal.message)),
            ),
            other => other?,
        }
    }
    Ok(())
}

/// A remark on the roles that copied ACLs name and that do not exist here, if the link does not copy roles.
pub(super) fn missing(pass: &Pass<'_>) -> Option<Note> {
    let image = (!pass.link.options.added.syncs_roles).then(|| pass.broker.image())?;
    let copies = image.rows::<LinkedAcl>();
    let principals = copies.keys().filter(|it| it.0 == pass.name).map(|it| it.1.principal);
    let mut roles =
        BTreeSet::from_iter(principals.filter_map(|it| Some(it.strip_prefix(ROLE)?.to_owned())));
    if !roles.is_empty() {
        let here = image.roles();
        roles.retain(|it| here.get(it).is_none_or(BTreeSet::is_empty));
    }
    listed(roles).map(|roles| {
        Subject::Link.remark(format!(
            "these roles have copied ACLs, but no members here: {roles}; set role.sync.enable=true for a Kontiki source, or add them with `kontiki role`"
        ))
    })
}
