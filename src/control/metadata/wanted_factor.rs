//! Topics whose default replication factor was lower than usual because a broker was being decommissioned.

use serde::{Deserialize, Serialize};

use super::envelope::Row;
use super::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::types::TopicId;

/// The replication factor that a topic would have got if no broker had been leaving the cluster at its creation, or the
/// one that an operator has chosen since. The row stays until the topic is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WantedFactor(pub u16);

impl Message for WantedFactor {
    const SCHEMA: Schema = Schema { name: "WantedFactor", number: 47, version: 1, level: 8 };
}

impl Row for WantedFactor {
    type Key = TopicId;

    fn describe(_: &MetadataImage, _: &TopicId, _: Option<&Self>) -> Option<String> {
        None
    }
}

impl WantedFactor {
    /// The record that sets a topic's wanted replication factor to `factor`, or removes it if `factor` is `None`.
    /// Returns `None` if the topic has no such row.
    pub(crate) fn replace(
        image: &MetadataImage,
        topic_id: TopicId,
        factor: Option<u16>,
    ) -> Option<MetadataRecord> {
        image.rows::<Self>().get(&topic_id)?;
        Some(match factor {
            Some(factor) => MetadataRecord::put_row(&topic_id, &Self(factor)),
            None => MetadataRecord::remove_row::<Self>(&topic_id),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_row_matches_its_golden_bytes() {
        Golden::new("wanted-factor").with::<WantedFactor>("WantedFactor").check();
    }
}
