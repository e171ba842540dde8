//! Followers whose log starts later than their leader's (`docs/replication.md`, "Who deletes").
//!
//! If such a follower led, the others would delete the records that it lacks. So the leader first deletes them too, as far as
//! they have expired. A follower that still lacks records leaves the ISR, empties its log and copies it again.
//!
//! Invariant (INV-36): only a replica that cannot be elected is told to empty its log, and it cannot join the ISR until
//! it has subscribed to the leader again.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Partition;
use super::error::NextStep;
use super::state::State;
use crate::broker::envelope::stream::{Push, post};
use crate::protocol::envelope::{Message, Schema, Sealed};
use crate::replication::StartState;
use crate::types::log::warn;
use crate::types::probes::mark;
use crate::types::{NodeId, Offset};

/// If a leader's retention has been suspended for this long, the leader stops waiting for it and keeps the
/// records that a follower lacks.
const CHECK_WAIT_MAX: Duration = Duration::from_secs(10);

/// Tells a follower to empty its log, and to copy it from the leader's log start.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct CopyAgain {
    log_start_offset: Offset,
}

impl Message for CopyAgain {
    const SCHEMA: Schema = Schema { name: "CopyAgain", number: 6, version: 1, level: 8 };
}

impl Push for CopyAgain {
    fn apply(self, partition: &Partition, slot: u32) -> Result<(), NextStep> {
        let error = partition.update(|state, _, _| {
            // The leader repeats the push until this broker's metadata has caught up.
            if state.is_complete || state.acks.as_ref().is_none_or(|acks| acks.slot != slot) {
                return None;
            }
            mark!("a follower copies records again that it had deleted");
            let (start, leader_start) = (partition.log.start_offset(), self.log_start_offset);
            warn!(partition = %partition.name(), start, leader_start, "replica lacks records that its leader has; copying the log again");
            Some(partition.start_over(state, leader_start, "it starts later than the leader's log"))
        });
        let Some(error) = error else { return Ok(()) };
        partition.end_failed_subscription(slot, &error);
        Err(error.next_step())
    }
}

impl Partition {
    /// Flags `follower` if the log start offset that it reports is later than this leader's. Call it before the leader's state
    /// machine receives that offset.
    #[inline]
    pub(super) fn on_follower_start(&self, state: &mut State, follower: NodeId, start: Offset) {
        if self.is_later_start(start)
            && let Some(leader) = state.replica.leader_mut()
        {
            leader.doubt_start(follower);
        }
    }

    /// Returns true if a follower's log start offset is later than this leader's.
    ///
    /// Tiered logs are exempt, because replicas differ in what they have evicted.
    #[inline]
    fn is_later_start(&self, start: Offset) -> bool {
        start > self.log.start_offset()
            && self.log.tier().is_none()
            && self.log.known_tier().is_none()
    }

    /// Handles the followers whose log starts later than this leader's: applies retention first, then tells those that still
    /// lack records to copy the log again. Runs on each tick of a leader.
    pub(super) fn settle_later_starts(&self, state: &mut State) {
        let Some(leader) = state.replica.leader_mut().filter(|it| it.has_later_starts()) else {
            return;
        };
        let lacking = leader.remotes().iter().filter(|it| it.start_state() == StartState::Lacking);
        for remote in lacking.filter(|_| leader.pending_alter().is_none()) {
            let missing = self.log.start_offset()..remote.start_offset().unwrap_or(0);
            self.events.follower_incomplete(self.id, remote.node, missing);
        }
        let starts = leader.remotes().iter().filter(|it| it.session.is_some());
        let starts = Vec::from_iter(starts.filter_map(|it| Some((it.node, it.start_offset()?))));
        let later = || starts.iter().filter(|(_, start)| self.is_later_start(*start));
        // Retention stops at the high watermark, which a new leader still has to learn.
        let is_due = leader.is_high_watermark_settled() || !leader.has_enough_replicas();
        let highest = later().map(|it| it.1).max().filter(|_| is_due);
        let is_checked = self.log.check_follower_start(highest.unwrap_or(0))
            || self.log.with_clock(|it| it.suspended_for()) >= CHECK_WAIT_MAX;
        // This reads the log start again, which the check may just have raised.
        let later = Vec::from_iter(later().map(|it| it.0));
        leader.judge_starts(&later, highest.is_some() && is_checked);

        let push = CopyAgain { log_start_offset: self.log.start_offset() };
        for remote in leader.remotes().iter().filter(|it| it.start_state() == StartState::Copying) {
            if let Some(stream) = state.streams.iter().find(|it| it.node == remote.node) {
                // A push of a few bytes always fits into a frame.
                let _ = post(&stream.outbox, stream.slot, &Sealed::new(&push));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_push_matches_its_golden_bytes() {
        crate::codec::testing::Golden::new("copy-again")
            .with::<super::CopyAgain>("CopyAgain")
            .check();
    }
}
