//! Tracks which topics are compacted, or once were. The replicas of such a topic may have removed different tombstones,
//! so tiered storage must not mix uploads from two replicas.

use serde::{Deserialize, Serialize};

use super::schema;
use crate::metadata::MetadataImage;
use crate::metadata::config::list_items;
use crate::metadata::envelope::Row;
use crate::protocol::envelope::{Message, Schema};
use crate::types::{ConfigResource, TopicId};

const POLICY: &str = "cleanup.policy";
const DEFAULT_POLICY: &str = "log.cleanup.policy";

/// Marks a topic whose compaction was turned off. It stays until the topic is deleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OnceCompacted;

impl Message for OnceCompacted {
    const SCHEMA: Schema = schema("OnceCompacted", 8);
}

impl Row for OnceCompacted {
    type Key = TopicId;

    fn describe(_: &MetadataImage, _: &TopicId, _: Option<&Self>) -> Option<String> {
        None
    }
}

fn compacts(policy: &str) -> bool {
    list_items(policy).any(|it| it == "compact")
}

impl MetadataImage {
    /// Returns true if any broker compacts the topics that do not set `cleanup.policy`.
    pub(crate) fn compacts_by_default(&self) -> bool {
        let dynamic = |of| self.configs.get(&of)?.get(DEFAULT_POLICY).map(String::as_str);
        let shared = dynamic(ConfigResource::Cluster).or(self.agreed_default(DEFAULT_POLICY));
        let mut brokers = self.brokers.keys();
        brokers.any(|node| dynamic(ConfigResource::Broker(*node)).or(shared).is_some_and(compacts))
    }

    /// Whether the topic's own `cleanup.policy` includes `compact`. `None` if the topic does not set that config.
    pub(crate) fn sets_compaction(&self, topic: &str) -> Option<bool> {
        self.topic_configs(topic)?.get(POLICY).map(|it| compacts(it))
    }

    pub fn was_ever_compacted(&self, id: TopicId) -> bool {
        let own = self.topic_by_id(id).and_then(|it| self.sets_compaction(&it.name));
        own.unwrap_or_else(|| self.compacts_by_default())
            || self.rows::<OnceCompacted>().get(&id).is_some()
    }
}
