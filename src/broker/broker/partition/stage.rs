//! The fast path of replication: the leader copies (*stages*) each appended batch into the next outgoing frame of every
//! in-sync follower.
//!
//! The stream's task then sends the frame without touching the partition or its file. In every other case (a follower
//! that is behind or out of sync, a full frame), the follower's subscription to the partition is *marked*, and the task
//! reads the batches from the log.
//!
//! Invariant: a subscription's batches are sent in log order. Nothing is staged for a subscription that is marked or
//! being read from the log, and the task sends staged batches before those it reads. Staged bytes are copied under the
//! partition's lock and belong to one subscription, like bytes in the socket, so truncation and leader changes need not
//! invalidate them.

use super::state::{FollowerStream, Marked};
use crate::broker::disk_watch;
use crate::broker::streams::outbox::Relay;
use crate::protocol::native::{PushEntry, PushEvent};
use crate::replication::Leader;
use crate::storage::Appended;
use crate::types::Offset;

/// For a batch larger than this, all follower streams are woken at once instead of one after another, so
/// that they send in parallel.
const RELAYED_SIZE_MAX: usize = 32 << 10;

/// Passes a leader's append on to its followers. `batch` holds the appended bytes, or is empty if they must be read
/// from the log.
pub(super) fn replicate(
    streams: &mut [FollowerStream],
    leader: &Leader,
    appended: &Appended,
    batch: &[u8],
) {
    let offsets = (leader.high_watermark(), appended.log_start_offset);
    let mut relay = Relay::default();
    for stream in streams {
        // Replicas in sync are never throttled.
        let is_staged = !batch.is_empty()
            && stream.next_offset == appended.base_offset
            && leader.isr().maximal_contains(stream.node)
            && stream.stage(batch, offsets, &mut relay);
        if is_staged {
            stream.next_offset = appended.last_offset + 1;
        } else {
            stream.mark();
        }
        // With several log directories, a stream that is stuck on one must not hold up another stream.
        if batch.len() > RELAYED_SIZE_MAX || disk_watch::current().is_some() {
            relay = Relay::default();
        }
    }
}

impl FollowerStream {
    /// Sends this follower a new high watermark and log start offset, with the next batches or after a short delay.
    pub(super) fn tell(&mut self, high_watermark: Offset, log_start_offset: Offset) {
        let offsets = (high_watermark, log_start_offset);
        if self.told != offsets && !self.stage(&[], offsets, &mut Relay::default()) {
            self.mark_soon();
        }
    }

    fn stage(&mut self, batch: &[u8], offsets: (Offset, Offset), relay: &mut Relay) -> bool {
        let Ok(size) = u32::try_from(batch.len()) else { return false };
        let (fetch_offset, (high_watermark, log_start_offset)) = (self.next_offset, offsets);
        let event = PushEvent::Batches { fetch_offset, size, high_watermark, log_start_offset };
        let is_staged = self.marked == Marked::No
            && !self.is_being_read
            && self.outbox.stage(PushEntry { slot: self.slot, event }, batch, relay);
        if is_staged {
            self.told = offsets;
        }
        is_staged
    }
}
