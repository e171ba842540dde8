//! Compares what a cluster link selects at its source with this cluster, and plans what to change
//! and which differences to report. No I/O.
//!
//! `link create`, `link alter` and `link reverse` show this plan before they act. The link coordinator carries it out
//! each time it syncs with the source. The differences (`Note`) appear in the output of the other link commands, and
//! among the problems that the cluster reports for the link.

mod acl_scope;
mod acls;
mod clients;
mod configs;
mod selection;

use std::fmt::Display;

use serde::{Deserialize, Serialize};

pub use self::acls::{AclChanges, AclFacts, is_copied_acl, needs_groups};
pub use self::clients::SettingKind;
pub use self::selection::Selected;
use super::source::Layout;
use crate::metadata::MetadataImage;
use crate::metadata::link::Link;
use crate::metadata::reasons::NoteReason;

/// The most names that one message about a difference between the source cluster and this cluster lists.
const NAMED_MAX: usize = 20;

pub struct Plan<'a> {
    pub name: &'a str,
    pub link: &'a Link,
    pub source: &'a Layout,
    pub here: &'a MetadataImage,
    /// The replication factor of a topic that is created on this cluster without an explicit one.
    pub default_factor: usize,
}

/// A message about something at the source that the link does not carry over to this cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    pub subject: Subject,
    pub reason: NoteReason,
    /// True if the item should have been carried over. Such a note blocks the cut-over to this cluster
    /// (`link promote`).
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
        Note { subject: self, reason: NoteReason::Other(text.into()), is_problem: true }
    }

    pub fn remark(self, text: impl Into<String>) -> Note {
        Note { subject: self, reason: NoteReason::Other(text.into()), is_problem: false }
    }
}

impl std::fmt::Display for Note {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.subject {
            Subject::Link => self.reason.fmt(f),
            Subject::Topic(name) => write!(f, "topic {name}: {}", self.reason),
            Subject::Group(name) => write!(f, "group {name:?}: {}", self.reason),
        }
    }
}

/// Joins the first `NAMED_MAX` names with commas and counts the rest. Returns `None` if `names` is empty.
pub(crate) fn listed(names: impl IntoIterator<Item = impl Display>) -> Option<String> {
    let mut names = names.into_iter();
    let first = Vec::from_iter(names.by_ref().take(NAMED_MAX).map(|it| it.to_string()));
    match names.count() {
        0 => (!first.is_empty()).then(|| first.join(", ")),
        more => Some(format!("{} and {more} more", first.join(", "))),
    }
}
