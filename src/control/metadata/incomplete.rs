//! Incomplete replicas: those that lack their leader's first records, but stay in the ISR because it cannot do without
//! them (`docs/replication.md`, "Who deletes").

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::MetadataImage;
use super::envelope::Row;
use super::tier::Tier;
use crate::protocol::envelope::{Message, Schema};
use crate::types::text::nodes;
use crate::types::{NodeId, TopicIdPartition};

/// The replicas of one partition that lack their leader's first records. They are elected only if no other replica can
/// lead.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncompleteReplicas(pub BTreeSet<NodeId>);

impl Message for IncompleteReplicas {
    const SCHEMA: Schema = Schema { name: "IncompleteReplicas", number: 11, version: 1, level: 8 };
}

impl Row for IncompleteReplicas {
    type Key = TopicIdPartition;

    fn describe(
        image: &MetadataImage,
        id: &TopicIdPartition,
        row: Option<&Self>,
    ) -> Option<String> {
        let (topic, number) = (&image.topic_by_id(id.topic_id)?.name, id.partition);
        let brokers = nodes(&Vec::from_iter(row?.0.iter().copied()));
        Some(format!(
            "the replica of {topic}-{number} on broker {brokers} lacks the leader's first records"
        ))
    }
}

impl MetadataImage {
    /// Returns true if the replica on `node` lacks its leader's first records. Always false once the partition is
    /// tiered, because the metadata then has its log start offset.
    pub(crate) fn is_incomplete(&self, node: NodeId, id: TopicIdPartition) -> bool {
        let rows = self.rows::<IncompleteReplicas>();
        !rows.is_empty()
            && rows.get(&id).is_some_and(|it| it.0.contains(&node))
            && self.rows::<Tier>().get(&id).is_none()
    }
}
