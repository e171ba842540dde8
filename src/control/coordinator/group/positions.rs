//! A copy of the committed offsets of a shard, from which lag is computed.

use std::sync::Arc;

use super::GroupShard;
use crate::metadata::MetadataImage;
use crate::types::{Offset, TopicId};

/// The committed offsets of one group in one topic.
#[derive(Debug)]
pub struct Positions {
    pub group: Arc<str>,
    pub topic: Arc<str>,
    pub topic_id: TopicId,
    /// The committed offsets, as pairs of partition number and offset.
    pub offsets: Vec<(i32, Offset)>,
    /// For a share group, the partitions that have no start offset yet. Only their leaders know where the group will
    /// start.
    pub unstarted: Vec<(i32, Unstarted)>,
}

/// Where a share group will start in a partition that has no start offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unstarted {
    /// The share group will start at the offset that `share.auto.offset.reset` selects.
    AtReset,
    AtFirstRecord,
}

/// The lag of a group at `position` in a partition that ends at `end`. A position beyond the end has none.
pub fn lag_behind(end: Offset, position: Offset) -> i64 {
    end.saturating_sub(position).max(0)
}

impl Positions {
    /// The group's total lag in the topic. `None` while the group's offset or the end offset of a partition is unknown,
    /// because a partial sum would look like progress.
    pub fn lag(&self, end_of: impl Fn(i32) -> Option<Offset>) -> Option<i64> {
        let sum = self.offsets.iter().try_fold(0_i64, |sum, &(partition, offset)| {
            Some(sum.saturating_add(lag_behind(end_of(partition)?, offset)))
        });
        sum.filter(|_| self.unstarted.is_empty())
    }
}

impl GroupShard {
    /// The committed offsets of all groups of this shard. Omits deleted topics, and negative offsets, which mean "no
    /// offset".
    pub fn positions(&self, image: &MetadataImage) -> Vec<Positions> {
        self.positions_in(image, |_| true)
    }

    /// Like [`GroupShard::positions`], but only for the topics that `is_wanted` accepts.
    pub fn positions_in(
        &self,
        image: &MetadataImage,
        is_wanted: impl Fn(TopicId) -> bool,
    ) -> Vec<Positions> {
        let mut all = self.share.positions(image, &is_wanted);
        for (group, topics) in self.offsets.committed() {
            for (topic, stored) in topics {
                let topic_id = image.topic(topic).map(|it| it.topic_id);
                let Some(topic_id) = topic_id.filter(|id| is_wanted(*id)) else { continue };
                let offsets = stored.partitions.iter().map(|(number, it)| (*number, it.offset));
                let offsets: Vec<_> = offsets.filter(|(_, offset)| *offset >= 0).collect();
                let is_current = stored.topic_id.is_zero() || stored.topic_id == topic_id;
                if is_current && !offsets.is_empty() {
                    let (group, topic) = (group.clone(), topic.clone());
                    all.push(Positions { group, topic, topic_id, offsets, unstarted: Vec::new() });
                }
            }
        }
        all
    }
}
