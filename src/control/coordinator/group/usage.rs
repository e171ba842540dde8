//! What one shard uses of the broker's quotas of groups and committed offsets.
//!
//! A request is charged before it creates anything. Groups and offsets disappear in many ways, so there are no refunds:
//! the shard is recounted after a change, less often the larger it is. Updating an existing offset causes no recount.

use std::sync::Arc;

use super::GroupShard;
use crate::coordinator::Context;
use crate::protocol::kafka::OffsetCommitPartition;
use crate::types::TimestampMs;
use crate::types::quota::{Claim, Exceeded, Quota, weight};

/// The pause between two recounts of a shard grows by one millisecond for each `ENTRIES_PER_PAUSE_MS` groups and
/// offsets.
const ENTRIES_PER_PAUSE_MS: u64 = 4;
const PAUSE_MS_MAX: u64 = 10_000;

#[derive(Debug)]
pub(super) struct Usage {
    groups: Claim,
    offsets: Claim,
    /// The shard's usage of `max.broker.member.bytes`. It is always exact and needs no recount; see `footprint`.
    pub(super) members: Claim,
    is_stale: bool,
    next_count_ms: TimestampMs,
}

impl Usage {
    /// Charges an offset commit to the quota, less the cost of the offset that it replaces. `old_metadata` is that
    /// offset's metadata, or `None` if there is no such offset.
    pub(super) fn admit_offset(
        &mut self,
        old_metadata: Option<&str>,
        asked: &OffsetCommitPartition,
    ) -> Result<(), Exceeded> {
        let old = old_metadata.map_or(0, weight);
        let new = weight(asked.committed_metadata.as_deref().unwrap_or_default());
        self.offsets.try_add(new.saturating_sub(old))?;
        self.is_stale |= new != old;
        Ok(())
    }
}

impl GroupShard {
    /// Sets the broker-wide quotas that this shard charges. Until this is called, the shard has no limits.
    pub fn limit(&mut self, groups: &Arc<Quota>, offsets: &Arc<Quota>, members: &Arc<Quota>) {
        let (groups, offsets) = (Claim::new(groups), Claim::new(offsets));
        let members = Claim::loading(members);
        self.usage = Some(Usage { groups, offsets, members, is_stale: true, next_count_ms: 0 });
    }

    /// Charges `group` to the broker's quota of groups, unless the group exists already.
    pub(super) fn admit_group(&mut self, group: &str) -> Result<(), Exceeded> {
        if !self.exists(group)
            && let Some(usage) = &mut self.usage
        {
            usage.groups.try_add(weight(group))?;
            usage.is_stale = true;
        }
        Ok(())
    }

    pub(super) fn admit_share_partition(&mut self) -> Result<(), Exceeded> {
        let Some(usage) = &mut self.usage else { return Ok(()) };
        usage.is_stale = true;
        usage.offsets.try_add(1)
    }

    /// Schedules a recount of the shard's quota usage. Call it when a group or an offset may have been removed.
    pub(super) fn recount_soon(&mut self) {
        if let Some(usage) = &mut self.usage {
            usage.is_stale = true;
        }
    }

    pub(super) fn recount_due_ms(&self) -> Option<TimestampMs> {
        self.usage.as_ref().filter(|usage| usage.is_stale).map(|usage| usage.next_count_ms)
    }

    pub(super) fn recount_if_due(&mut self, context: &Context<'_>) {
        let now_ms = context.now_ms;
        let is_due = self.recount_due_ms().is_some_and(|due_ms| due_ms <= now_ms);
        let Some(names) = is_due.then(|| self.ids()) else { return };
        let Some(usage) = &mut self.usage else { return };
        usage.groups.set(names.iter().map(|name| weight(name)).sum());
        let offsets: u64 = self.offsets.metadata().map(weight).sum();
        usage.offsets.set(offsets + self.share.partition_count(context.image));
        let pause_ms = (usage.groups.held() + usage.offsets.held()) / ENTRIES_PER_PAUSE_MS;
        usage.next_count_ms = now_ms + pause_ms.min(PAUSE_MS_MAX).cast_signed();
        usage.is_stale = false;
    }
}
