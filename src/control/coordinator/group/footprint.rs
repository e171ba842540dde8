//! `max.broker.member.bytes`: the memory of the members of all groups of a shard, and of the offsets in open transactions.
//!
//! Each type of group estimates its own size: what it keeps, and what one description of it takes. A request that makes a group
//! larger is admitted first. Stored state is always loaded, and a request that adds nothing is never refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::GroupShard;
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::OffsetCommitRequest;
use crate::types::quota::Asker;

/// A member without its texts: map entries, time-outs and its row in a description.
pub(super) const MEMBER_SIZE: usize = 2 << 10;

/// Texts are kept, copied into keys, and encoded.
pub(super) fn texts_size<'a>(texts: impl IntoIterator<Item = Option<&'a str>>) -> usize {
    texts.into_iter().flatten().map(|text| 3 * text.len()).sum()
}

/// A group in one open transaction, without its offsets.
pub(super) fn pending_group_size(group: &str) -> usize {
    (2 << 10) + group.len()
}

pub(super) fn pending_offset_size(metadata: &str) -> usize {
    256 + metadata.len()
}

/// The sizes of groups, and their sum.
#[derive(Debug, Default)]
pub(super) struct Sizes {
    by_group: BTreeMap<Arc<str>, usize>,
    total: usize,
}

impl Sizes {
    pub(super) fn of(&self, group: &str) -> usize {
        self.by_group.get(group).copied().unwrap_or(0)
    }

    pub(super) fn set(&mut self, group: &str, size: usize) {
        self.total = self.total - self.of(group) + size;
        if size == 0 {
            self.by_group.remove(group);
        } else if let Some(known) = self.by_group.get_mut(group) {
            *known = size;
        } else {
            self.by_group.insert(group.into(), size);
        }
    }
}

impl GroupShard {
    /// Clients retry after this refusal, without looking for another coordinator.
    pub(super) fn admit_growth(&self, bytes: usize, asker: Asker) -> Result<(), Refusal> {
        let Some(usage) = &self.usage else { return Ok(()) };
        let admitted = usage.members.admit(bytes as u64, asker);
        admitted.map_err(|it| Refusal::new(ErrorCode::CoordinatorLoadInProgress, it.to_string()))
    }

    /// Each open transaction holds its own copy of the offsets, also of those that the group has committed before.
    pub(super) fn admit_pending(&self, request: &OffsetCommitRequest) -> Result<(), Refusal> {
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        let metadata = partitions.map(|it| it.committed_metadata.as_deref().unwrap_or_default());
        let offsets: usize = metadata.map(pending_offset_size).sum();
        self.admit_growth(pending_group_size(&request.group_id) + offsets, Asker::Admitted)
    }

    /// Call after the size of a group has changed.
    pub(super) fn count_members(&mut self) {
        let all =
            [&self.classic_sizes, &self.consumer.sizes, &self.share.sizes, &self.streams.sizes];
        let total: usize = all.into_iter().map(|sizes| sizes.total).sum();
        if let Some(usage) = &mut self.usage {
            usage.members.set((total + self.offsets.pending_size) as u64);
        }
    }
}

#[cfg(test)]
#[path = "footprint_test.rs"]
mod tests;
