//! The order that the replicas of a partition had before its move, so that a cancel can restore it.

use serde::{Deserialize, Serialize};

use super::MetadataImage;
use super::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{NodeId, TopicIdPartition};

/// The replicas of a partition before a move that has changed their order. The rows of moves that have ended go with
/// the next request for a move.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerOrder(pub Vec<NodeId>);

impl Message for FormerOrder {
    const SCHEMA: Schema = Schema { name: "FormerOrder", number: 238, version: 1, level: 9 };
}

impl Row for FormerOrder {
    type Key = TopicIdPartition;

    fn describe(_: &MetadataImage, _: &TopicIdPartition, _: Option<&Self>) -> Option<String> {
        None
    }
}
