//! Which links copy roles, and which roles they have copied.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::LinkedSetting;
use crate::metadata::MetadataImage;
use crate::metadata::envelope::Row;
use crate::protocol::envelope::{Message, Schema};

/// Exists for each link with `role.sync.enable=true`. The other rows of a link have released layouts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoleSync;

impl Message for RoleSync {
    const SCHEMA: Schema = Schema { name: "RoleSync", number: 153, version: 1, level: 8 };
}

impl Row for RoleSync {
    type Key = String;

    fn describe(_: &MetadataImage, link: &String, row: Option<&Self>) -> Option<String> {
        Some(format!("link {link}: role.sync.enable={}", row.is_some()))
    }
}

/// The hash of the members that a link last gave a role. Its key is the name of the link and that of the role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkedRole(LinkedSetting);

impl LinkedRole {
    pub fn of(members: &BTreeSet<String>) -> Self {
        Self(LinkedSetting::of(members))
    }

    /// The roles that `link` has copied, and that were changed or deleted in this cluster since.
    pub fn changed(image: &MetadataImage, link: &str) -> Vec<(String, Self)> {
        let (marks, roles) = (image.rows::<Self>(), image.roles());
        let own = marks.iter().filter(|(key, _)| key.0 == link).map(|(key, mark)| (key.1, mark));
        own.filter(|(role, mark)| roles.get(role).is_none_or(|it| Self::of(it) != *mark)).collect()
    }

    /// Whether `link` may change `role`, which has the members `present` here. It may not once they were changed in this
    /// cluster. A role that the link has never copied must be missing or empty.
    pub fn is_owned(
        image: &MetadataImage,
        (link, role): (&str, &str),
        present: Option<&BTreeSet<String>>,
    ) -> bool {
        match (image.rows::<Self>().get(&(link.to_owned(), role.to_owned())), present) {
            (Some(mark), Some(present)) => mark == Self::of(present),
            (_, present) => present.is_none_or(BTreeSet::is_empty),
        }
    }
}

impl Message for LinkedRole {
    const SCHEMA: Schema = Schema { name: "LinkedRole", number: 154, version: 1, level: 8 };
}

impl Row for LinkedRole {
    type Key = (String, String);

    fn describe(_: &MetadataImage, _: &Self::Key, _: Option<&Self>) -> Option<String> {
        None
    }
}
