//! `max.broker.member.bytes`: the memory of the members of all groups of a shard, and of the offsets in open transactions.
//!
//! Each type of group estimates its own size: the state that it keeps, plus one describe response. A request that makes
//! a group larger must first pass the limit. Stored state is always loaded, and a request that adds nothing is never
//! refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::GroupShard;
use crate::controller::Refusal;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::OffsetCommitRequest;
use crate::types::quota::Asker;

/// The bytes counted for each member in addition to its strings: map entries, time-outs and its entry in a describe
/// response.
pub(super) const MEMBER_SIZE: usize = 2 << 10;

/// The estimated memory that a group's strings take. Each counts three times, because it is stored, copied into keys,
/// and encoded.
pub(super) fn texts_size<'a>(texts: impl IntoIterator<Item = Option<&'a str>>) -> usize {
    texts.into_iter().flatten().map(|text| 3 * text.len()).sum()
}

/// The bytes counted for a group in one open transaction, without its pending offsets.
pub(super) fn pending_group_size(group: &str) -> usize {
    (2 << 10) + group.len()
}

pub(super) fn pending_offset_size(metadata: &str) -> usize {
    256 + metadata.len()
}

/// The estimated memory of each group in bytes, and the total.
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
    /// Refuses growth by `bytes` beyond `max.broker.member.bytes` with `COORDINATOR_LOAD_IN_PROGRESS`, which clients
    /// retry without looking for another coordinator.
    pub(super) fn admit_growth(&self, bytes: usize, asker: Asker) -> Result<(), Refusal> {
        let Some(usage) = &self.usage else { return Ok(()) };
        let admitted = usage.members.admit(bytes as u64, asker);
        admitted.map_err(|it| Refusal::new(ErrorCode::CoordinatorLoadInProgress, it.to_string()))
    }

    /// Checks a transactional offset commit against `max.broker.member.bytes`. All its offsets count, even for
    /// partitions that the group has committed before, because each open transaction holds its own copy.
    pub(super) fn admit_pending(&self, request: &OffsetCommitRequest) -> Result<(), Refusal> {
        let partitions = request.topics.iter().flat_map(|topic| &topic.partitions);
        let metadata = partitions.map(|it| it.committed_metadata.as_deref().unwrap_or_default());
        let offsets: usize = metadata.map(pending_offset_size).sum();
        self.admit_growth(pending_group_size(&request.group_id) + offsets, Asker::Admitted)
    }

    /// Updates this shard's usage of `max.broker.member.bytes`. Call it after the size of a group has changed.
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
