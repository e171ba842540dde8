//! A copy of the committed offsets of a shard, from which lag is computed.

use std::sync::Arc;

use super::GroupShard;
use crate::metadata::MetadataImage;
use crate::types::{Offset, TopicId};

/// The committed offsets of one group in one topic.
#[derive(Debug)]
pub(crate) struct Positions {
    pub(crate) group: Arc<str>,
    pub(crate) topic: Arc<str>,
    pub(crate) topic_id: TopicId,
    /// By partition. Not empty.
    pub(crate) offsets: Vec<(i32, Offset)>,
}

impl GroupShard {
    /// Leaves out deleted topics, and the negative offsets that stand for none.
    pub(crate) fn positions(&self, image: &MetadataImage) -> Vec<Positions> {
        self.positions_in(image, |_| true)
    }

    /// As [`GroupShard::positions`], of some topics.
    pub(crate) fn positions_in(
        &self,
        image: &MetadataImage,
        is_wanted: impl Fn(TopicId) -> bool,
    ) -> Vec<Positions> {
        let mut all = self.share.positions(image);
        all.retain(|it| is_wanted(it.topic_id));
        for (group, topics) in self.offsets.committed() {
            for (topic, stored) in topics {
                let topic_id = image.topic(topic).map(|it| it.topic_id);
                let Some(topic_id) = topic_id.filter(|id| is_wanted(*id)) else { continue };
                let offsets = stored.partitions.iter().map(|(number, it)| (*number, it.offset));
                let offsets: Vec<_> = offsets.filter(|(_, offset)| *offset >= 0).collect();
                let is_current = stored.topic_id.is_zero() || stored.topic_id == topic_id;
                if is_current && !offsets.is_empty() {
                    let (group, topic) = (group.clone(), topic.clone());
                    all.push(Positions { group, topic, topic_id, offsets });
                }
            }
        }
        all
    }
}
