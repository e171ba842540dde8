//! Where a share group starts in a partition for which it has no state.
//!
//! `share.auto.offset.reset` applies to the partitions that a topic has when the group first uses it. All of them get
//! state at that moment. So if other partitions of the topic have state, a partition without state was added later, and
//! the group starts at its first record.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::record::ShareRecord;
use crate::controller::Refusal;
use crate::coordinator::group::GroupShard;
use crate::coordinator::{Context, CoordinatorRecord};
use crate::protocol::kafka::SharePartitionValue;
use crate::types::gather::Gather;
use crate::types::{TopicId, TopicIdPartition};

impl GroupShard {
    /// Creates the group's state for each partition of the topic that has none. If that would exceed the limit on
    /// committed offsets, creates no state at all.
    pub(super) fn start_partitions(
        &mut self,
        name: &Arc<str>,
        topic_id: TopicId,
        context: &Context<'_>,
    ) -> Result<Vec<CoordinatorRecord>, Refusal> {
        let count = context.image.topic_by_id(topic_id).map_or(0, |it| it.partitions.len());
        let stored = &self.share.entry(name).partitions;
        let ids = (0..).take(count).map(|partition| TopicIdPartition { topic_id, partition });
        let missing: Vec<_> = ids.filter(|id| !stored.contains_key(id)).collect();
        // The leader moves an offset below the log start up to it.
        let start_offset = if missing.len() < count { 0 } else { -1 };
        missing.iter().try_for_each(|_| self.admit_share_partition())?;
        let start = |id| {
            let value = SharePartitionValue { start_offset, ..Default::default() };
            self.share.decide(name, ShareRecord::Partition(id, Some(value)))
        };
        Ok(missing.into_iter().map(start).collect())
    }

    /// Creates share-partition state for the subscribed topics that are new to the group or have gained partitions.
    pub(super) fn start_subscribed_partitions(
        &mut self,
        name: &Arc<str>,
        context: &Context<'_>,
    ) -> Vec<CoordinatorRecord> {
        let group = self.share.entry(name);
        let names = group.members.values().flat_map(|it| &it.metadata.subscribed_topic_names);
        let names: BTreeSet<&str> = names.map(|name| name.as_str()).gather();
        let unstarted = names.into_iter().filter_map(|name| {
            let topic = context.image.topic(name)?;
            let partition = i32::try_from(topic.partitions.len()).ok()? - 1;
            let last = TopicIdPartition { topic_id: topic.topic_id, partition };
            (!group.partitions.contains_key(&last)).then_some(topic.topic_id)
        });
        let unstarted: Vec<_> = unstarted.collect();
        // At the limit, the first fetch tries again, and the partition's leader logs the refusal.
        let start = |topic_id| self.start_partitions(name, topic_id, context).unwrap_or_default();
        unstarted.into_iter().flat_map(start).collect()
    }
}
