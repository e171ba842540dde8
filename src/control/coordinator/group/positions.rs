//! A copy of the committed offsets of a shard, from which lag is computed.

use std::collections::BTreeSet;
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
    /// Pairs of partition number and position: the committed offset or, for a share group, the start offset plus the
    /// finished records after it.
    pub offsets: Vec<(i32, Offset)>,
    /// The partitions that the group reads, and in which it has no offset yet. Only their leaders know where it starts.
    pub unstarted: Vec<(i32, Unstarted)>,
}

/// Where a group will start in a partition in which it has no offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unstarted {
    /// The share group will start at the offset that `share.auto.offset.reset` selects.
    AtReset,
    /// Also for a consumer group, whose clients do not tell where they start.
    AtFirstRecord,
}

/// The position of a group that will start at the latest offset, whatever that is at its first fetch. Its lag is 0.
pub const AT_END: Offset = Offset::MAX;

/// The lag of a group at `position` in a partition that ends at `end`. A position beyond the end has none.
pub fn lag_behind(end: Offset, position: Offset) -> i64 {
    end.saturating_sub(position).max(0)
}

/// As [`lag_behind`], but `None` for a position beyond the end: such a group is not caught up, and will skip records.
/// `end` must have been read after `position`.
pub fn known_lag(end: Offset, position: Offset) -> Option<i64> {
    (position <= end || position == AT_END).then(|| lag_behind(end, position))
}

/// The sum of `lags`. `None` if there is none, or if one is unknown, because a partial sum would look like progress.
pub fn total_lag(lags: impl IntoIterator<Item = Option<i64>>) -> Option<i64> {
    lags.into_iter().reduce(|sum, lag| Some(sum?.saturating_add(lag?)))?
}

impl Positions {
    /// The group's total lag in the topic. `end_of` gives the high watermark for an entry of `offsets`. `None` while
    /// the group's offset or the high watermark of a partition is unknown.
    pub fn lag(&self, end_of: impl Fn((i32, Offset)) -> Option<Offset>) -> Option<i64> {
        let lags = self.offsets.iter().map(|&it| known_lag(end_of(it)?, it.1));
        total_lag(lags).filter(|_| self.unstarted.is_empty())
    }
}

impl GroupShard {
    /// The committed offsets of all groups of this shard. Omits deleted topics, and negative offsets, which mean "no
    /// offset".
    pub fn positions(&self, image: &MetadataImage) -> Vec<Positions> {
        self.positions_in(image, |_| true)
    }

    /// The topic, partition and offset of each of the commits of `group`.
    pub fn commits_of(&self, group: &str) -> Vec<(String, i32, Offset)> {
        let topics = self.offsets.of(group).into_iter().flatten();
        let all = topics.flat_map(|(topic, stored)| {
            stored.partitions.iter().map(|(number, it)| (topic.to_string(), *number, it.offset))
        });
        all.filter(|it| it.2 >= 0).collect()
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
                    let unstarted = self.uncommitted(image, group, topic, &offsets);
                    let (group, topic) = (group.clone(), topic.clone());
                    all.push(Positions { group, topic, topic_id, offsets, unstarted });
                }
            }
        }
        all
    }

    /// The partitions of `topic` that are not in `offsets`, if members of `group` read it.
    fn uncommitted(
        &self,
        image: &MetadataImage,
        group: &str,
        topic: &str,
        offsets: &[(i32, Offset)],
    ) -> Vec<(i32, Unstarted)> {
        let count = image.topic(topic).map_or(0, |it| it.partitions.len());
        if offsets.len() >= count || !self.has_readers(group, topic) {
            return Vec::new();
        }
        let known = BTreeSet::from_iter(offsets.iter().map(|it| it.0));
        let others = (0..).take(count).filter(|it| !known.contains(it));
        others.map(|it| (it, Unstarted::AtFirstRecord)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_never_negative() {
        assert_eq!([4, 10, 11, Offset::MAX].map(|it| lag_behind(10, it)), [6, 0, 0, 0]);
    }

    #[test]
    fn a_total_is_never_a_partial_sum() {
        assert_eq!(total_lag([Some(6), Some(5)]), Some(11));
        assert_eq!(total_lag([Some(6), Some(i64::MAX)]), Some(i64::MAX));
        assert_eq!(total_lag([Some(6), None, Some(5)]), None);
        assert_eq!(total_lag([]), None);
    }
}
