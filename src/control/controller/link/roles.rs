//! The requests that turn on a link's copying of roles, and that copy one role.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{ChangeLink, unknown_link};
use crate::controller::envelope::{Access, Request};
use crate::controller::request::invalid;
use crate::controller::roles::replace_role;
use crate::controller::{DecisionContext, Refusal};
use crate::metadata::link::{LinkedAcl, LinkedRole, Moved, RoleSync};
use crate::metadata::roles::ROLE;
use crate::metadata::security::AclBinding;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};

impl ChangeLink {
    pub(super) fn role_records(&self, image: &MetadataImage) -> Vec<MetadataRecord> {
        let (link, mut records) = (&self.name, Vec::new());
        match (self.syncs_roles, image.rows::<RoleSync>().get(link)) {
            (true, None) => records.push(MetadataRecord::put_row(link, &RoleSync)),
            (false, Some(_)) => records.push(MetadataRecord::remove_row::<RoleSync>(link)),
            _ => {}
        }
        let roles = image.roles();
        for (role, mark) in &self.role_copies {
            if roles.get(role).is_some_and(|it| LinkedRole::of(it) == *mark) {
                records.push(MetadataRecord::put_row(&(link.clone(), role.clone()), mark));
            }
        }
        records
    }
}

/// Gives a role the members that it has at a link's source, or removes it if the source has. Its ACLs are copied like all
/// others.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SyncRole {
    pub link: String,
    pub role: String,
    pub members: Option<BTreeSet<String>>,
}

impl Message for SyncRole {
    const SCHEMA: Schema = Schema { name: "SyncRole", number: 151, version: 1, level: 8 };
}

impl Request for SyncRole {
    type Reply = ();

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        format!("copy role {:.300} of link {}", self.role, self.link)
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        let Self { link: name, role, members } = self;
        let (link, roles) = (image.link(name).ok_or_else(|| unknown_link(name))?, image.roles());
        let (present, key) = (roles.get(role), (name.clone(), role.clone()));
        if link.is_cut_over || !link.options.added.syncs_roles {
            return Ok((Vec::new(), ()));
        }
        let is_local = |acl: &AclBinding| {
            acl.principal.strip_prefix(ROLE) == Some(role)
                && image.rows::<LinkedAcl>().get(&(name.clone(), acl.clone())).is_none()
        };
        if present != members.as_ref() {
            if !LinkedRole::is_owned(image, (name, role), present) {
                return invalid("it has other members here, which stay");
            }
            if members.is_none() && !Moved::of(image, &link).is_empty() {
                return invalid(
                    "the source has deleted it, but clients of cut-over topics may need it",
                );
            }
            if present.is_none() && image.acls().keys().any(|it| is_local(&it)) {
                return invalid(format!(
                    "its members would get ACLs that the link has not copied; to allow that, run `kontiki role create {role}`"
                ));
            }
        }
        let mut records = replace_role(&roles, role, members.as_ref())?;
        records.push(match members {
            Some(members) => MetadataRecord::put_row(&key, &LinkedRole::of(members)),
            None => MetadataRecord::remove_row::<LinkedRole>(&key),
        });
        Ok((records, ()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_requests_and_rows_match_their_golden_bytes() {
        Golden::new("link-roles")
            .with_bytes_of::<ChangeLink>("ChangeLinkV3")
            .with::<SyncRole>("SyncRole")
            .with::<RoleSync>("RoleSync")
            .with::<LinkedRole>("LinkedRole")
            .check();
    }
}
