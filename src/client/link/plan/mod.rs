//! Compares what a link selects at its source with this cluster: what is to change, and what stays different. Pure.
//!
//! `link create`, `alter` and `reverse` show this plan first. Each pass of the link coordinator carries it out, and the
//! other commands and the link's conditions report its notes.

mod acls;
mod clients;
mod configs;
mod selection;

use std::fmt::Display;

use serde::{Deserialize, Serialize};

pub use self::acls::{AclChanges, FENCES, is_copied_acl};
pub use self::clients::SettingKind;
pub use self::selection::{NOT_MIRRORED, Selected};
use super::source::Layout;
use crate::metadata::MetadataImage;
use crate::metadata::link::Link;

/// Names in one note.
const NAMED_MAX: usize = 20;

pub struct Plan<'a> {
    pub name: &'a str,
    pub link: &'a Link,
    pub source: &'a Layout,
    pub here: &'a MetadataImage,
    /// Of a topic that is created here without one.
    pub default_factor: usize,
}

/// Something that does not carry over.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    pub subject: Subject,
    pub text: String,
    /// It should carry over, so it holds up a promotion.
    pub is_problem: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    Link,
    Topic(String),
    Group(String),
}

impl Subject {
    pub fn problem(self, text: impl Into<String>) -> Note {
        Note { subject: self, text: text.into(), is_problem: true }
    }

    pub fn remark(self, text: impl Into<String>) -> Note {
        Note { subject: self, text: text.into(), is_problem: false }
    }
}

impl std::fmt::Display for Note {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.subject {
            Subject::Link => f.write_str(&self.text),
            Subject::Topic(name) => write!(f, "topic {name}: {}", self.text),
            Subject::Group(name) => write!(f, "group {name:?}: {}", self.text),
        }
    }
}

/// The first names, or `None` if there is none.
fn listed(names: impl IntoIterator<Item = impl Display>) -> Option<String> {
    let mut names = names.into_iter();
    let first = Vec::from_iter(names.by_ref().take(NAMED_MAX).map(|it| it.to_string()));
    match names.count() {
        0 => (!first.is_empty()).then(|| first.join(", ")),
        more => Some(format!("{} and {more} more", first.join(", "))),
    }
}
