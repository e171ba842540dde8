//! Gaps: the partitions that a backup or a restore lacks in whole or in part, and why.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::manifest::Manifest;
use super::{Part, Selection, some_of};
use crate::metadata::InternalTopic;

/// A partition whose records are incomplete in a backup or a restore, with the cause.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    pub(super) topic: String,
    /// The partition number. `None` if the gap is not a partition, but the risk that the backup
    /// splits transactions.
    pub(super) partition: Option<i32>,
    pub(super) cause: String,
    /// True if all records were backed up, but a file or object that holds some is missing or corrupt.
    /// Putting it back closes the gap.
    pub(super) damaged: bool,
}

impl Gap {
    pub(super) fn unread(topic: &str, partition: i32, cause: impl Into<String>) -> Self {
        let (topic, cause) = (topic.to_owned(), cause.into());
        Self { topic, partition: Some(partition), cause, damaged: false }
    }

    pub(super) fn damaged(topic: &str, partition: i32, cause: impl Into<String>) -> Self {
        Self { damaged: true, ..Self::unread(topic, partition, cause) }
    }

    pub(super) fn of_transactions(cause: impl fmt::Display) -> Self {
        let topic = InternalTopic::TransactionState.name().to_owned();
        Self { topic, partition: None, cause: cause.to_string(), damaged: false }
    }

    pub(super) fn is_of(&self, topic: &str, partition: i32) -> bool {
        self.topic == topic && self.partition == Some(partition)
    }

    pub(super) fn is_selected(&self, selection: &Selection) -> bool {
        match InternalTopic::of_name(&self.topic) {
            Some(InternalTopic::ConsumerOffsets) => selection.has(Part::Groups),
            Some(InternalTopic::TransactionState) => true,
            None => selection.has_topic(&self.topic),
        }
    }

    fn subject(&self) -> String {
        let name = |number| format!("{}-{number}", self.topic);
        self.partition.map_or_else(|| "transactions at the cut".to_owned(), name)
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.subject(), self.cause)
    }
}

/// Summarizes `gaps` for a message: the first with its cause, and the names of a few more. `None`
/// if there are no gaps.
pub(super) fn describe(gaps: &[Gap]) -> Option<String> {
    let (first, others) = gaps.split_first()?;
    let mut others: Vec<_> = others.iter().map(Gap::subject).collect();
    others.retain(|it| *it != first.subject());
    Some(match others.is_empty() {
        true => first.to_string(),
        false => format!("{first}; also {}", some_of(&others)),
    })
}

impl Manifest {
    /// Describes the records that were never backed up, if any. Unlike damaged files, such
    /// gaps cannot be repaired.
    pub(super) fn omission(&self) -> Option<String> {
        let unread: Vec<_> = self.left_out.iter().filter(|it| !it.damaged).cloned().collect();
        self.incomplete(&unread)
    }

    pub(super) fn incomplete(&self, gaps: &[Gap]) -> Option<String> {
        describe(gaps).map(|gaps| format!("generation {} is incomplete: {gaps}", self.generation))
    }
}
