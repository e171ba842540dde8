//! The objects of a tiered partition that its leader has found missing or corrupt. Followers and later leaders read
//! this list.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ObjectId;
use crate::metadata::MetadataImage;
use crate::metadata::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::TopicIdPartition;

/// The damaged objects of one tiered partition, each with its error message. A partition without damage has no row.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedObjects(pub BTreeMap<ObjectId, String>);

impl DamagedObjects {
    /// The maximum number of damaged objects listed for a partition. One more entry may stand for all the others.
    pub const COUNT_MAX: usize = 8;
}

impl Message for DamagedObjects {
    const SCHEMA: Schema = Schema { name: "DamagedObjects", number: 10, version: 1, level: 7 };
}

impl Row for DamagedObjects {
    type Key = TopicIdPartition;

    fn describe(_: &MetadataImage, _: &Self::Key, _: Option<&Self>) -> Option<String> {
        None
    }
}
