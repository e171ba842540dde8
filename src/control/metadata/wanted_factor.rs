//! Topics whose default replication factor was lower than usual because the cluster had too few brokers.

use serde::{Deserialize, Serialize};

use super::MetadataImage;
use super::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::TopicId;

/// The replication factor to which a topic is raised as brokers arrive. The row stays until the topic is deleted, or an
/// operator chooses a factor.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_row_matches_its_golden_bytes() {
        Golden::new("wanted-factor").with::<WantedFactor>("WantedFactor").check();
    }
}
