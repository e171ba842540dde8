//! The offsets that a group had before a reset or its deletion.

use serde::{Deserialize, Serialize};

use super::MetadataImage;
use super::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::Offset;
use crate::types::text::shell_quote;

/// The table has only the latest row. Earlier ones are in the history.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerOffsets {
    pub group: String,
    pub is_deletion: bool,
    /// The topic, the partition and the offset.
    pub offsets: Vec<(String, i32, Offset)>,
}

impl FormerOffsets {
    /// The shell command that puts the offsets back.
    pub fn undo_command(&self) -> String {
        let lines = self
            .offsets
            .iter()
            .map(|(topic, partition, offset)| format!(" {topic},{partition},{offset}"));
        let (lines, group) = (String::from_iter(lines), shell_quote(&self.group));
        format!(
            "printf '%s\\n'{lines} | kontiki group reset-offsets --from-file /dev/stdin -- {group}"
        )
    }
}

impl Message for FormerOffsets {
    const SCHEMA: Schema = Schema { name: "FormerOffsets", number: 234, version: 1, level: 9 };
}

impl Row for FormerOffsets {
    type Key = ();

    fn describe(_: &MetadataImage, (): &(), row: Option<&Self>) -> Option<String> {
        Some(format!("to put the offsets back: {}", row?.undo_command()))
    }
}
