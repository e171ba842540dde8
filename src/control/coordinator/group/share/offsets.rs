//! The start offsets of share groups, as operators see, set and delete them.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::record::ShareRecord;
use super::window::{ACKNOWLEDGED, ARCHIVED};
use super::{ShareGroup, ShareGroups, TypedGroups};
use crate::controller::Refusal;
use crate::coordinator::group::GroupShard;
use crate::coordinator::group::positions::{Positions, Unstarted};
use crate::coordinator::{Changes, Context};
use crate::metadata::MetadataImage;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::SharePartitionValue;
use crate::types::gather::Gather;
use crate::types::{Offset, TopicId, TopicIdPartition};

/// One result for each item of a request, or `Err` if the whole request is refused.
type Results = Result<Vec<Result<(), Refusal>>, Refusal>;

/// The consumption progress of a share group in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The share-partition start offset. Negative if it is not determined yet, which the first fetch does.
    pub start_offset: Offset,
    pub leader_epoch: i32,
    /// The number of records after the start offset that are acknowledged or archived.
    pub completed: i64,
}

impl Progress {
    pub fn of(stored: &SharePartitionValue) -> Self {
        let batches = stored.state_batches.iter();
        let complete = batches.filter(|it| [ACKNOWLEDGED, ARCHIVED].contains(&it.delivery_state));
        let completed = complete.map(|it| it.last_offset - it.first_offset + 1).sum();
        Self { start_offset: stored.start_offset, leader_epoch: stored.leader_epoch, completed }
    }

    /// The start offset plus the completed records, so that the lag is the high watermark minus this position. `None`
    /// if there is no start offset yet.
    pub fn position(&self) -> Option<Offset> {
        (self.start_offset >= 0).then_some(self.start_offset + self.completed)
    }
}

impl ShareGroup {
    /// The group's positions in all partitions of each wanted topic in which it has any state.
    fn positions(
        &self,
        name: &Arc<str>,
        image: &MetadataImage,
        is_wanted: impl Fn(TopicId) -> bool,
    ) -> Vec<Positions> {
        let mut ids: Vec<_> = self.partitions.keys().map(|id| id.topic_id).collect();
        ids.dedup();
        let topics = ids.into_iter().filter(|id| is_wanted(*id));
        let all = topics.filter_map(|id| image.live_topic(id)).map(|topic| {
            let (topic_id, mut offsets, mut unstarted) = (topic.topic_id, Vec::new(), Vec::new());
            for partition in (0..).take(topic.partitions.len()) {
                let stored = self.partitions.get(&TopicIdPartition { topic_id, partition });
                match stored.map(|it| Progress::of(it).position()) {
                    Some(Some(position)) => offsets.push((partition, position)),
                    Some(None) => unstarted.push((partition, Unstarted::AtReset)),
                    None => unstarted.push((partition, Unstarted::AtFirstRecord)),
                }
            }
            let (group, topic) = (name.clone(), topic.name.clone());
            Positions { group, topic, topic_id, offsets, unstarted }
        });
        all.collect()
    }
}

impl ShareGroups {
    pub(in crate::coordinator::group) fn positions(
        &self,
        image: &MetadataImage,
        is_wanted: impl Fn(TopicId) -> bool,
    ) -> Vec<Positions> {
        self.groups.iter().flat_map(|(name, it)| it.positions(name, image, &is_wanted)).collect()
    }
}

impl GroupShard {
    /// The progress of a share group in each partition. As in Kafka, the result is empty for an unknown group.
    pub fn share_progress(&self, name: &str) -> BTreeMap<TopicIdPartition, Progress> {
        let partitions = self.share.groups.get(name).into_iter().flat_map(|it| &it.partitions);
        partitions.map(|(id, stored)| (*id, Progress::of(stored))).gather()
    }

    /// Sets the start offsets of a share group without members. Creates the group if needed, so that they can be set
    /// before any consumer runs.
    pub fn alter_share_offsets(
        &mut self,
        name: &str,
        offsets: &[(TopicIdPartition, Offset)],
        context: &Context<'_>,
    ) -> (Changes<Self>, Results) {
        if let Err(refusal) = self.admit_share_group(name).and(self.check_no_members(name)) {
            return (Changes::none(), Err(refusal));
        }
        let mut records = Vec::new();
        let results = offsets.iter().map(|(id, offset)| {
            records.extend(self.initialize_share_state((name, *id), None, *offset, context)?);
            Ok(())
        });
        let results = results.collect();
        (Changes::of(records), Ok(results))
    }

    pub fn delete_share_offsets(
        &mut self,
        name: &str,
        topics: &[TopicId],
    ) -> (Changes<Self>, Results) {
        if name.is_empty() {
            let refusal = Refusal::new(ErrorCode::InvalidGroupId, "the group id must not be empty");
            return (Changes::none(), Err(refusal));
        }
        let checked = self.share_group(name).map(drop);
        if let Err(refusal) = checked.and(self.check_no_members(name)) {
            return (Changes::none(), Err(refusal));
        }
        let (name, mut records) = (self.share.name(name), Vec::new());
        let results = topics.iter().map(|&topic_id| {
            let id = |partition| TopicIdPartition { topic_id, partition };
            let stored = self.share.entry(&name).partitions.range(id(0)..=id(i32::MAX));
            let ids: Vec<_> = stored.map(|(id, _)| *id).collect();
            if ids.is_empty() {
                let message = format!("share group {name} has no offsets for this topic");
                return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message));
            }
            let delete = |id| self.share.decide(&name, ShareRecord::Partition(id, None));
            records.extend(ids.into_iter().map(delete));
            Ok(())
        });
        let results = results.collect();
        (Changes::of(records), Ok(results))
    }

    fn check_no_members(&self, name: &str) -> Result<(), Refusal> {
        if self.share.has_members(name) {
            let message = format!("share group {name} has members; stop its consumers first");
            return Err(Refusal::new(ErrorCode::NonEmptyGroup, message));
        }
        Ok(())
    }
}
