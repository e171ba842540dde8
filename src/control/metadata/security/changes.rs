//! Tells whether a decision about access still holds in newer metadata.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::metadata::MetadataImage;
use crate::metadata::logins::ConsoleLogin;
use crate::metadata::roles::RoleMember;
use crate::protocol::{Refusal, RefusalReason};
use crate::types::MetadataIndex;

/// Beyond this many principals, [`AccessChanges`] starts again.
const PRINCIPALS_MAX: usize = 10_000;

/// The metadata by which a node has allowed a request. The controller commits the request only while that is current.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authorization {
    /// The last batch that the node had applied before it decided.
    pub batch_index: MetadataIndex,
    /// The principals whose credentials, ACLs and roles the decision relies on.
    pub principals: Vec<String>,
}

impl Authorization {
    /// Stands among the principals if the decision can rely on a resource having no ACL at all.
    pub const ANY_ACL: &str = "";
}

/// When the access of each principal last changed. It is not stored, so a node knows it only from its last snapshot on.
#[derive(Debug, Clone, Default)]
pub struct AccessChanges {
    /// Any principal's access may have changed up to this index.
    floor: MetadataIndex,
    latest: OrdMap<String, MetadataIndex>,
}

impl PartialEq for AccessChanges {
    /// Images with the same contents are equal, wherever their replay began.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl AccessChanges {
    pub(in crate::metadata) fn unknown_until(floor: MetadataIndex) -> Self {
        Self { floor, latest: OrdMap::new() }
    }
}

impl MetadataImage {
    /// Refuses if the caller's access may have changed since `authorization`.
    pub fn require_current(&self, authorization: &Authorization) -> Result<(), Refusal> {
        let AccessChanges { floor, latest } = &self.access_changes;
        let changes = authorization.principals.iter().filter_map(|it| latest.get(it));
        match *changes.fold(floor, Ord::max) {
            index if index > authorization.batch_index => Err(RefusalReason::OutdatedAccess.into()),
            _ => Ok(()),
        }
    }

    /// Notes whose access differs from that in `before`, by records of the batch at `index`.
    pub(in crate::metadata) fn note_access_changes(&mut self, index: MetadataIndex, before: &Self) {
        let mut changed = Vec::new();
        for (acl, row) in self.acls().changes_since(&before.acls()) {
            changed.push(acl.principal);
            changed.extend(row.map(|()| Authorization::ANY_ACL.to_owned()));
        }
        let members = self.rows::<RoleMember>().changes_since(&before.rows());
        changed.extend(members.map(|((_, member), _)| member));
        let users = self.scram_users().changes_since(&before.scram_users());
        changed.extend(users.map(|(name, _)| format!("User:{name}")));
        // New tokens and logins take nothing away.
        let tokens = self.delegation_tokens().changes_since(&before.delegation_tokens());
        changed.extend(tokens.filter_map(|(id, _)| Some(before.delegation_token(&id)?.owner)));
        let logins = self.rows::<ConsoleLogin>().changes_since(&before.rows());
        let ended = logins.filter(|(_, row)| row.is_none());
        changed.extend(ended.map(|(key, _)| format!("User:{}", key.user)));

        self.access_changes.latest.extend(changed.into_iter().map(|it| (it, index)));
        if self.access_changes.latest.len() > PRINCIPALS_MAX {
            self.access_changes = AccessChanges::unknown_until(index);
        }
    }
}

#[cfg(test)]
#[path = "changes_test.rs"]
mod tests;
