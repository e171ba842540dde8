//! Enforces `max.partitions` on the topics and partitions that one request creates. Deleted topics count until they
//! are purged, and are purged if that makes room.

use std::collections::BTreeSet;

use super::Refusal;
use super::deleted::Purges;
use crate::metadata::deleted::SoftDeletion;
use crate::metadata::link::MirrorTopic;
use crate::metadata::partition_limit::NAME;
use crate::metadata::protection::Scope;
use crate::metadata::topic_use::{STORED_PRECISION_MS, TopicUse};
use crate::metadata::{InternalTopic, MetadataImage, MetadataRecord, TopicImage};
use crate::protocol::ErrorCode;
use crate::types::NodeId;

pub(super) struct PartitionBudget<'a> {
    image: &'a MetadataImage,
    limit: Option<(usize, NodeId)>,
    /// The partitions of live topics, and those that the request has added so far.
    used: usize,
    /// The names and prefixes with limits that cover the topics of the request.
    teams: BTreeSet<Scope>,
}

impl<'a> PartitionBudget<'a> {
    pub(super) fn of(image: &'a MetadataImage) -> Self {
        let (limit, used) = (image.partition_limit(), image.user_partition_count());
        Self { image, limit, used, teams: BTreeSet::new() }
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
        self.teams.extend(self.image.limits_of(topic).into_iter().map(|(scope, _)| scope));
        Ok(())
    }

    /// Whether a deleted topic can have records. Uses are observed with gaps, so only a short-lived topic counts as empty.
    fn may_have_records(&self, topic: &TopicImage, deletion: &SoftDeletion) -> bool {
        let used = self.image.rows::<TopicUse>().get(&topic.topic_id);
        self.image.rows::<MirrorTopic>().get(&topic.topic_id).is_some()
            || used.is_some_and(|it| {
                it.uses.last.write_ms.is_some()
                    || it.since_ms < deletion.deleted_ms - STORED_PRECISION_MS
            })
    }

    /// The records that purge as many deleted topics as the partitions taken so far need. Empty topics go first, then
    /// those of the prefix that needs the room, and among equals the oldest.
    pub(super) fn purges(&self) -> Vec<MetadataRecord> {
        let deleted = self.image.topics.values().filter(|topic| topic.is_deleted());
        let mut total = self.used + deleted.map(|topic| topic.partitions.len()).sum::<usize>();
        let is_exceeded = |(max, _): &(usize, NodeId)| total > *max;
        let has_grown = || self.used > self.image.user_partition_count();
        let Some((max, _)) = self.limit.filter(|it| is_exceeded(it) && has_grown()) else {
            return Vec::new();
        };
        let mut purges = Purges::default();
        let mut candidates = self.image.deleted_topics();
        candidates.retain(|(_, row)| !self.image.is_protected(row));
        candidates.sort_by_cached_key(|(topic, row)| {
            (self.may_have_records(topic, row), !self.teams.iter().any(|it| it.covers(&row.name)))
        });
        for (topic, _) in candidates {
            if total > max {
                purges.0.insert(topic.topic_id);
                total -= topic.partitions.len();
            }
        }
        purges
            .records(self.image, Some(&format!("new partitions would have exceeded {NAME}={max}")))
    }
}
