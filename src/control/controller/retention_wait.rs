//! Ends the waits of a shorter retention early, for a broker that needs the space.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::envelope::{Access, Request};
use super::{DecisionContext, Refusal};
use crate::metadata::retention_wait::RetentionWaits;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::types::text::count;
use crate::types::{NodeId, TopicId};

/// A broker's request to end waits on all replicas. A topic whose waits have changed since keeps them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EndWaits {
    pub node_id: NodeId,
    pub topics: BTreeMap<TopicId, RetentionWaits>,
}

impl Message for EndWaits {
    const SCHEMA: Schema = Schema { name: "EndWaits", number: 236, version: 1, level: 9 };
}

impl Request for EndWaits {
    type Reply = ();

    fn is_unbounded(&self) -> bool {
        true
    }

    fn access(&self) -> Access {
        Access::NodesOnly
    }

    fn is_change(&self) -> bool {
        true
    }

    fn summary(&self) -> String {
        let topics = count(self.topics.len(), "topic");
        format!("apply the shorter retention of {topics} now, for space on broker {}", self.node_id)
    }

    fn decide(
        &self,
        image: &MetadataImage,
        _: &DecisionContext<'_>,
        _: &str,
    ) -> Result<(Vec<MetadataRecord>, ()), Refusal> {
        let rows = image.rows::<RetentionWaits>();
        let ended = self.topics.iter().filter(|(id, waits)| rows.get(id).as_ref() == Some(waits));
        Ok((ended.map(|(id, _)| MetadataRecord::remove_row::<RetentionWaits>(id)).collect(), ()))
    }
}

#[cfg(test)]
#[path = "retention_wait_test.rs"]
mod tests;
