//! Lists the deleted topics that can still be undeleted. A caller sees those whose former name it may describe.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::AclOperation::{Alter, Describe};
use super::content_calls::BrokerAnswer;
use super::envelope::{ClientCall, Query};
use super::{BrokerService, RequestContext, Resource, Service};
use crate::controller::Refusal;
use crate::controller::envelope::Access;
use crate::metadata::deleted::{SoftDeletion, schema};
use crate::protocol::envelope::{Message, Schema};
use crate::types::gather::Gather;
use crate::types::{TimestampMs, TopicId};

/// The deadline that the list gives a deleted topic which a protection keeps: the end of the year 9999.
pub const WHILE_PROTECTED: TimestampMs = 253_402_214_400_000;

#[derive(Debug, Serialize, Deserialize)]
pub struct ListDeletedTopics;

impl Message for ListDeletedTopics {
    const SCHEMA: Schema = schema("ListDeletedTopics", 100);
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct DeletedTopics {
    /// How long a topic that is deleted now is kept.
    pub window_ms: TimestampMs,
    /// Whether the caller may also undelete what others have deleted.
    pub may_undelete_any: bool,
    /// Each topic's id, partition count and deletion, the earliest deletion first.
    pub topics: Vec<(TopicId, usize, SoftDeletion)>,
}

impl Query for ListDeletedTopics {
    type Reply = DeletedTopics;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    fn answer(self, service: &Service, context: &RequestContext) -> Result<DeletedTopics, Refusal> {
        Ok(service.deleted_topics(context))
    }
}

impl Service {
    pub fn deleted_topics(&self, context: &RequestContext) -> DeletedTopics {
        let (image, mut topics) = (self.node.image(), Vec::new());
        let may_undelete_any = self.allows(context, Alter, Resource::Cluster);
        for (topic, mut row) in image.deleted_topics() {
            if image.is_protected(&row) {
                row.purge_ms = WHILE_PROTECTED;
            }
            if self.allows(context, Describe, Resource::Topic(&row.name)) {
                topics.push((topic.topic_id, topic.partitions.len(), row));
            }
        }
        DeletedTopics { window_ms: image.undelete_window_ms(), may_undelete_any, topics }
    }
}

/// Asks a broker how many partitions of each deleted topic it leads, and how many bytes they have on its disks.
#[derive(Debug, Serialize, Deserialize)]
pub struct MeasureDeletedTopics;

impl Message for MeasureDeletedTopics {
    const SCHEMA: Schema = schema("MeasureDeletedTopics", 101);
}

impl ClientCall for MeasureDeletedTopics {
    type Reply = BrokerAnswer<BTreeMap<TopicId, (usize, u64)>>;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    async fn serve(
        self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let visible = service.deleted_topics(context).topics.into_iter();
        let sizes = visible.map(|(id, ..)| (id, service.broker.led_size(id))).gather();
        Ok(BrokerAnswer::new(service, sizes))
    }
}

/// Asks a broker which of these live topics it would have purged for space at once, if they were deleted.
#[derive(Debug, Serialize, Deserialize)]
pub struct ForeseePurges(pub Vec<TopicId>);

impl Message for ForeseePurges {
    const SCHEMA: Schema = schema("ForeseePurges", 236);
}

impl ClientCall for ForeseePurges {
    type Reply = BrokerAnswer<BTreeSet<TopicId>>;

    fn access(&self) -> Access {
        Access::AnyClient
    }

    async fn serve(
        mut self,
        service: &BrokerService,
        context: &RequestContext,
    ) -> Result<Self::Reply, Refusal> {
        let image = service.broker.image();
        self.0.retain(|id| {
            image
                .live_topic(*id)
                .is_some_and(|it| service.allows(context, Describe, Resource::Topic(&it.name)))
        });
        Ok(BrokerAnswer::new(service, service.broker.clone().purged_if_deleted(self.0).await))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_calls_and_their_replies_match_their_golden_bytes() {
        Golden::new("deleted-topic-calls")
            .with::<ListDeletedTopics>("ListDeletedTopics")
            .with::<DeletedTopics>("DeletedTopics")
            .with::<MeasureDeletedTopics>("MeasureDeletedTopics")
            .check();
        Golden::new("purge-calls").with::<ForeseePurges>("ForeseePurges").check();
    }
}
