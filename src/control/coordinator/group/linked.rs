//! Group offsets that a cluster link copies from its source cluster. A copy replaces an offset that a local client
//! committed only if that offset is at or below the log end at which mirroring began, or if `release_offsets` has made
//! it replaceable.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::GroupShard;
use super::offsets::COPIED;
use crate::coordinator::{Changes, Context};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic};
use crate::types::{Offset, TopicId, TopicIdPartition};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkedOffset {
    pub partition: TopicIdPartition,
    pub offset: Offset,
    pub metadata: String,
    /// If an existing partition became a mirror, its log end offset at that time. Local commits up to this offset count
    /// as outdated.
    pub adopted_at: Option<Offset>,
}

/// The outcome of copying one group's offsets from the source of a cluster link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Linked {
    Copied,
    /// The group has its own members or commits in this cluster, and their offsets were left unchanged.
    InUse,
    Refused(ErrorCode),
}

impl GroupShard {
    /// Commits offsets that a cluster link has copied from its source. The commits have no leader epoch, because the
    /// source's epochs do not apply in this cluster.
    pub fn copy_offsets(
        &mut self,
        group: &str,
        offsets: &[LinkedOffset],
        context: &Context<'_>,
    ) -> (Changes<Self>, Linked) {
        let (mut outcome, mut topics) = (Linked::Copied, Vec::new());
        for it in offsets {
            let TopicIdPartition { topic_id, partition } = it.partition;
            let Some(topic) = context.image.live_topic(topic_id) else { continue };
            // Those of a topic that a resync has replaced may not be deleted yet.
            let known = self.offsets.of(group).and_then(|all| all.get(&*topic.name));
            let known = known.filter(|known| known.topic_id == topic_id);
            if let Some(known) = known.and_then(|known| known.partitions.get(&partition)) {
                let is_same = known.offset == it.offset && *known.metadata == it.metadata;
                if !known.is_copied() && Some(known.offset) > it.adopted_at {
                    outcome = if is_same { outcome } else { Linked::InUse };
                    continue;
                }
                // An unchanged offset is written again before it expires.
                if is_same
                    && known.is_copied()
                    && context.wall_ms - known.commit_ms < self.config.retention_ms / 2
                {
                    continue;
                }
            }
            if self.has_readers(group, &topic.name) {
                outcome = Linked::InUse;
                continue;
            }
            let partitions = vec![OffsetCommitPartition {
                partition_index: partition,
                committed_offset: it.offset,
                committed_metadata: Some(it.metadata.clone().into()),
                ..Default::default()
            }];
            topics.push(OffsetCommitTopic { topic_id, partitions, ..Default::default() });
        }
        if topics.is_empty() {
            return (Changes::none(), outcome);
        }
        let group_id = group.to_owned().into();
        let request = OffsetCommitRequest { group_id, topics, ..Default::default() };
        let (changes, response) = self.commit_until(&request, None, None, COPIED, context);
        let mut codes =
            response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code);
        match codes.find(|code| *code != 0).map(ErrorCode::from_code) {
            None => (changes, outcome),

            Some(code) => (changes, Linked::Refused(code)),
        }
    }

    /// Lists each committed offset in `topics` as its group, its partition and whether a cluster link copied it.
    pub fn offsets_in(&self, topics: &BTreeSet<TopicId>) -> Vec<(String, TopicIdPartition, bool)> {
        let mut found = Vec::new();
        for (group, of_group) in self.offsets.committed() {
            for of_topic in of_group.values().filter(|it| topics.contains(&it.topic_id)) {
                let id = |partition| TopicIdPartition { topic_id: of_topic.topic_id, partition };
                found.extend(
                    of_topic
                        .partitions
                        .iter()
                        .map(|(at, it)| (group.to_string(), id(*at), it.is_copied())),
                );
            }
        }
        found
    }

    /// Deletes the group's copied offsets for the partitions `ids`, because the source cluster no longer has them.
    pub fn remove_copies(
        &mut self,
        group: &str,
        ids: &BTreeSet<TopicIdPartition>,
    ) -> (Changes<Self>, Linked) {
        let records = self.offsets.tombstones(group, |topic, partition, topic_id, it| {
            it.is_copied()
                && ids.contains(&TopicIdPartition { topic_id, partition })
                && !self.has_readers(group, topic)
        });
        (Changes::of(records), Linked::Copied)
    }

    /// Marks the group's own offsets for the partitions `ids` as copies, so that the cluster link may replace them. A
    /// share group's offsets for these topics are deleted instead.
    pub fn release_offsets(
        &mut self,
        group: &str,
        ids: &BTreeSet<TopicIdPartition>,
        context: &Context<'_>,
    ) -> (Changes<Self>, Linked) {
        if self.is_share_group(group) {
            let known = self.share_progress(group);
            let mut topics = Vec::from_iter(
                ids.iter().filter(|id| known.contains_key(id)).map(|id| id.topic_id),
            );
            topics.dedup();
            let (changes, results) = self.delete_share_offsets(group, &topics);
            return (
                changes,
                Linked::of_share(results.map(drop).map_err(|it| it.code), Linked::Copied),
            );
        }
        let own = ids.iter().filter_map(|&partition| {
            let topic = context.image.live_topic(partition.topic_id)?;
            let it = self.offsets.find(group, &topic.name, partition.partition)?;
            Some(LinkedOffset {
                partition,
                offset: it.offset,
                metadata: it.metadata.to_string(),
                adopted_at: Some(it.offset),
            })
        });
        let own: Vec<_> = own.collect();
        self.copy_offsets(group, &own, context)
    }

    /// Copies the start offsets of a share group from a link's source. They cannot be marked as copies, so they only
    /// ever move forward.
    pub fn copy_share_offsets(
        &mut self,
        group: &str,
        offsets: &[LinkedOffset],
        context: &Context<'_>,
    ) -> (Changes<Self>, Linked) {
        let known = self.share_progress(group);
        let is_ahead = |it: &&LinkedOffset| {
            known.get(&it.partition).is_none_or(|at| at.start_offset < it.offset)
        };
        let ahead: Vec<_> =
            offsets.iter().filter(is_ahead).map(|it| (it.partition, it.offset)).collect();
        let has_passed = |it: &LinkedOffset| {
            known.get(&it.partition).is_some_and(|at| at.start_offset > it.offset)
        };
        let outcome = if offsets.iter().any(has_passed) { Linked::InUse } else { Linked::Copied };
        if ahead.is_empty() {
            return (Changes::none(), outcome);
        }
        let (changes, results) = self.alter_share_offsets(group, &ahead, context);
        let result =
            results.and_then(|results| results.into_iter().collect()).map_err(|it| it.code);
        (changes, Linked::of_share(result, outcome))
    }
}

impl Linked {
    fn of_share(result: Result<(), ErrorCode>, success: Self) -> Self {
        match result {
            Ok(()) => success,
            Err(ErrorCode::NonEmptyGroup) => Self::InUse,
            Err(code) => Self::Refused(code),
        }
    }
}
