//! Share groups (KIP-932): their members, and the durable state of their share-partitions.
//!
//! Both live in the group's shard of `__consumer_offsets`. Partition leaders deliver records (`window`), and store the
//! outcome here (`state`). The assignment is a function of the members and the topics, so it is not stored.

mod acknowledgement;
mod assignor;
mod members;
#[cfg(test)]
mod members_test;
mod offsets;
mod record;
mod starts;
mod state;
#[cfg(test)]
mod state_test;
pub mod window;
#[cfg(test)]
mod window_test;

use std::collections::BTreeMap;
use std::sync::Arc;

pub use self::acknowledgement::{Acknowledgement, parse_acknowledgements};
use self::assignor::Assignment;
pub use self::offsets::Progress;
use self::record::ShareRecord;
pub(super) use self::record::has_key_version;
pub use self::record::stored_start_offset;
use super::GroupShard;
use super::footprint::{MEMBER_SIZE, Sizes, texts_size};
use super::typed::TypedGroups;
use crate::controller::Refusal;
use crate::coordinator::{Context, CoordinatorRecord, Malformed, RecordView};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ShareGroupMemberMetadataValue, ShareGroupMetadataValue, SharePartitionValue,
};
use crate::types::{Agenda, MetadataIndex, Offset, TimestampMs, TopicIdPartition};

/// The highest offset that a request may name. It is low enough that offset arithmetic cannot overflow.
const OFFSET_MAX: Offset = Offset::MAX / 2;

/// The bytes counted for each topic that a member subscribes to, in addition to its name. Every subscriber is assigned
/// at least one partition of each of its topics.
const SUBSCRIBED_SIZE: usize = 256;
/// The bytes that each assigned partition adds to the estimate of a share group's memory use.
const ASSIGNED_SIZE: usize = 16;

/// The share groups of one shard.
#[derive(Debug, Default)]
pub(super) struct ShareGroups {
    groups: BTreeMap<Arc<str>, ShareGroup>,
    pub(super) sizes: Sizes,
    /// When to check each non-empty group for expired sessions. The time is never later than the group's first session
    /// expiry.
    wakes: Agenda<Arc<str>, TimestampMs>,
}

#[derive(Debug, Default)]
struct ShareGroup {
    metadata: ShareGroupMetadataValue,
    members: BTreeMap<Arc<str>, Member>,
    partitions: BTreeMap<TopicIdPartition, SharePartitionValue>,
    /// The latest computed assignment. This field and those below are not persisted.
    assignment: Option<Assignment>,
    /// The estimated memory use of all members in bytes: the sum of [`member_size`].
    members_size: usize,
    /// The version (batch index) of the cluster metadata at the last check for changes of the subscribed topics, which
    /// compares `metadata.metadata_hash`.
    seen: Option<MetadataIndex>,
}

#[derive(Debug, Default)]
struct Member {
    metadata: ShareGroupMemberMetadataValue,
    /// When the member's session expires. This field and those below are not persisted.
    expires_ms: TimestampMs,
    /// The epoch in the member's last heartbeat.
    received_epoch: i32,
    /// The member epoch in the last heartbeat response sent to the member.
    sent_epoch: Option<i32>,
}

fn member_size(id: &str, member: &ShareGroupMemberMetadataValue) -> usize {
    let texts = [id, &*member.client_id, &*member.client_host].map(Some);
    let topics = member.subscribed_topic_names.iter().map(|name| Some(name.as_str()));
    MEMBER_SIZE
        + texts_size(texts.into_iter().chain([member.rack_id.as_deref()]).chain(topics))
        + SUBSCRIBED_SIZE * member.subscribed_topic_names.len()
}

impl ShareGroups {
    pub(super) fn replay(&mut self, record: &RecordView<'_>) -> Result<(), Malformed> {
        let (name, record) = ShareRecord::decode(record)?;
        self.apply(&self.name(&name), record);
        Ok(())
    }

    /// How many share-partitions have state, without those of deleted topics.
    pub(super) fn partition_count(&self, image: &crate::metadata::MetadataImage) -> u64 {
        let all = self.groups.values().flat_map(|group| group.partitions.keys());
        all.filter(|id| image.topic_by_id(id.topic_id).is_none_or(|it| !it.is_deleted())).count()
            as u64
    }

    /// The group name as an `Arc<str>`. Reuses the stored allocation if the group exists.
    fn name(&self, name: &str) -> Arc<str> {
        self.groups.get_key_value(name).map_or_else(|| name.into(), |(name, _)| name.clone())
    }

    /// Applies `record` to the share group immediately, so that the rest of the request's handling can build on it, and
    /// returns it encoded for `__consumer_offsets`. Replaying it later changes nothing.
    fn decide(&mut self, name: &Arc<str>, record: ShareRecord) -> CoordinatorRecord {
        let encoded = record.encode(name);
        self.apply(name, record);
        encoded
    }

    fn apply(&mut self, name: &Arc<str>, record: ShareRecord) {
        match record {
            ShareRecord::Group(Some(value)) => self.entry(name).metadata = value,
            ShareRecord::Member(id, Some(value)) => {
                let group = self.entry(name);
                group.members_size += member_size(&id, &value);
                group.members_size -= group.size_of_member(&id);
                group.members.entry(id).or_default().metadata = value;
            }
            ShareRecord::Partition(id, Some(value)) => {
                self.entry(name).partitions.insert(id, value);
            }
            ShareRecord::Group(None) => {
                self.groups.remove(name);
                self.wakes.remove(name);
            }
            ShareRecord::Member(id, None) => {
                if let Some(group) = self.groups.get_mut(name) {
                    group.members_size -= group.size_of_member(&id);
                    group.members.remove(&id);
                }
            }
            ShareRecord::Partition(id, None) => {
                self.groups.get_mut(name).and_then(|group| group.partitions.remove(&id));
            }
        }
        self.count_size(name);
    }

    fn count_size(&mut self, name: &str) {
        let size = |group: &ShareGroup| {
            let assigned = group.assignment.as_ref().map_or(0, |it| it.partition_count);
            group.members_size + ASSIGNED_SIZE * assigned
        };
        self.sizes.set(name, self.groups.get(name).map_or(0, size));
    }

    /// Returns the group, and creates it if it is missing: after compaction, a group's own record may come after those
    /// of its members.
    fn entry(&mut self, name: &Arc<str>) -> &mut ShareGroup {
        self.groups.entry(name.clone()).or_default()
    }

    /// Returns tombstones for the share-partition state that groups still hold for deleted topics.
    pub(super) fn of_gone_topics(&self, context: &Context<'_>) -> Vec<CoordinatorRecord> {
        let gone = self.groups.iter().flat_map(|(name, group)| {
            let ids = group.partitions.keys().filter(|id| context.image.partition(**id).is_none());
            ids.map(move |id| ShareRecord::Partition(*id, None).encode(name))
        });
        gone.collect()
    }
}

impl ShareGroup {
    fn size_of_member(&self, id: &str) -> usize {
        self.members.get(id).map_or(0, |member| member_size(id, &member.metadata))
    }

    fn state(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }
}

impl TypedGroups for ShareGroups {
    fn type_name(&self) -> &'static str {
        "Share"
    }

    fn ids(&self) -> Box<dyn Iterator<Item = &Arc<str>> + '_> {
        Box::new(self.groups.keys())
    }

    fn state(&self, id: &str) -> Option<&'static str> {
        self.groups.get(id).map(ShareGroup::state)
    }

    fn has_members(&self, id: &str) -> bool {
        self.groups.get(id).is_some_and(|group| !group.members.is_empty())
    }

    fn tombstones(&self, id: &str) -> Vec<CoordinatorRecord> {
        let Some((name, group)) = self.groups.get_key_value(id) else { return Vec::new() };
        let partitions = group.partitions.keys().map(|id| ShareRecord::Partition(*id, None));
        partitions.chain([ShareRecord::Group(None)]).map(|record| record.encode(name)).collect()
    }
}

impl GroupShard {
    pub(super) fn is_share_group(&self, name: &str) -> bool {
        self.share.groups.contains_key(name)
    }

    fn share_group(&self, name: &str) -> Result<&ShareGroup, Refusal> {
        self.share.groups.get(name).ok_or_else(|| self.not_a(name, "share"))
    }

    /// Succeeds if there is a share group of this name, or one may be created.
    fn admit_share_group(&mut self, name: &str) -> Result<(), Refusal> {
        if name.trim().is_empty() {
            return Err(Refusal::new(ErrorCode::InvalidGroupId, "the group id is empty"));
        }
        if !self.is_share_group(name) && self.exists(name) {
            return Err(self.not_a(name, "share"));
        }
        Ok(self.admit_group(name)?)
    }
}
