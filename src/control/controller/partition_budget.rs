//! Enforces `max.partitions` on the topics and partitions that one request creates. Deleted topics count until they
//! are purged, and the oldest are purged if that makes room.

use super::Refusal;
use super::deleted::Purges;
use crate::metadata::partition_limit::NAME;
use crate::metadata::{InternalTopic, MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::types::NodeId;

pub(super) struct PartitionBudget<'a> {
    image: &'a MetadataImage,
    limit: Option<(usize, NodeId)>,
    /// The partitions of live topics, and those that the request has added so far.
    used: usize,
}

impl<'a> PartitionBudget<'a> {
    pub(super) fn of(image: &'a MetadataImage) -> Self {
        Self { image, limit: image.partition_limit(), used: image.user_partition_count() }
    }

    /// Counts `added` new partitions of `topic`, or refuses all of them. Internal topics are exempt.
    pub(super) fn take(&mut self, topic: &str, added: usize) -> Result<(), Refusal> {
        if InternalTopic::of_name(topic).is_some() {
            return Ok(());
        }
        let total = self.used + added;
        if let Some((max, broker)) = self.limit.filter(|(max, _)| total > *max) {
            let message = format!(
                "topic {topic} would bring the cluster to {total} partitions, over {NAME}={max} of \
                 broker {broker}; remove topics with `kontiki topic delete`, or restart that broker \
                 with more memory or a higher {NAME}"
            );
            return Err(Refusal::new(ErrorCode::PolicyViolation, message));
        }
        self.used = total;
        Ok(())
    }

    /// The records that purge as many deleted topics as the partitions taken so far need.
    pub(super) fn purges(&self) -> Vec<MetadataRecord> {
        let deleted = self.image.topics.values().filter(|topic| topic.is_deleted());
        let mut total = self.used + deleted.map(|topic| topic.partitions.len()).sum::<usize>();
        let is_exceeded = |(max, _): &(usize, NodeId)| total > *max;
        let has_grown = || self.used > self.image.user_partition_count();
        let Some((max, _)) = self.limit.filter(|it| is_exceeded(it) && has_grown()) else {
            return Vec::new();
        };
        let mut purges = Purges::default();
        for (topic, _) in self.image.deleted_topics() {
            if total > max {
                purges.0.insert(topic.topic_id);
                total -= topic.partitions.len();
            }
        }
        purges
            .records(self.image, Some(&format!("new partitions would have exceeded {NAME}={max}")))
    }
}
