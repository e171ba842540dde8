//! Writes the offsets that a reset or the deletion of a group has replaced into the history of the metadata.

use serde::{Deserialize, Serialize};

use super::envelope::{Access, Request};
use super::request::refuse;
use super::{DecisionContext, Refusal, check_topic_name};
use crate::metadata::former_offsets::FormerOffsets;
use crate::metadata::security::AclOperation;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::{Message, Schema};

const OFFSETS_MAX: usize = 10_000;

#[derive(Debug, Serialize, Deserialize)]
pub struct NoteFormerOffsets(pub FormerOffsets);

impl Message for NoteFormerOffsets {
    const SCHEMA: Schema = Schema { name: "NoteFormerOffsets", number: 234, version: 1, level: 9 };
}

impl Request for NoteFormerOffsets {
    type Reply = ();

    fn access(&self) -> Access {
        let operation = if self.0.is_deletion { AclOperation::Delete } else { AclOperation::Read };
        Access::Group(operation, self.0.group.clone())
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        let verb = if self.0.is_deletion { "delete" } else { "reset the offsets of" };
        format!("{verb} group {:.300}", self.0.group)
    }

    fn decide(
        &self,
        _: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        if self.0.offsets.len() > OFFSETS_MAX || self.0.group.len() > i16::MAX as usize {
            return refuse(
                ErrorCode::InvalidRequest,
                format!("the history takes at most {OFFSETS_MAX} offsets at a time"),
            );
        }
        // Operators run the command that the history shows.
        self.0.offsets.iter().try_for_each(|(topic, ..)| check_topic_name(topic))?;
        Ok((vec![MetadataRecord::put_row(&(), &self.0)], ()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn former_offsets_match_their_golden_bytes() {
        Golden::new("former-offsets").with::<NoteFormerOffsets>("NoteFormerOffsets").check();
    }
}
