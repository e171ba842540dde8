//! What a follower must make sure of while it catches up (`docs/replication.md`, "Catching up").
//!
//! The leader may have deleted what the follower needs in order to agree: the leader epochs below its log start, and
//! the tombstones and transaction markers that compaction removed. A follower that cannot show that it is unaffected
//! empties its log. A follower outside the ISR also syncs its copy before it reports that it has caught up.

use super::Partition;
use super::error::FollowerError;
use super::follow::follower;
use super::state::State;
use crate::record;
use crate::replication::FollowerRefusal;
use crate::types::log::info;
use crate::types::probes::{mark, regressed};
use crate::types::{LeaderEpoch, Offset};

/// Marks a log that was copied from one leader, starting empty and without truncation. That leader has removed no
/// tombstone or transaction marker that this log has yet to copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FreshCopy {
    pub(super) leader_epoch: LeaderEpoch,
    pub(super) end_offset: Offset,
}

/// The state of the one fsync that a follower makes before it joins the ISR, regardless of `log.durability`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JoinSync {
    /// The fsync is not due yet, because the follower has not reached the leader's high watermark.
    Later,
    Until(Offset),
    Done,
}

impl Partition {
    /// Prepares this follower for a new replication stream from the leader of `leader_epoch`. Returns whether it must
    /// fsync its log before it joins the ISR.
    pub(super) fn begin_catch_up(&self, state: &mut State, leader_epoch: LeaderEpoch) -> JoinSync {
        let copy = Some(FreshCopy { leader_epoch, end_offset: self.log.end_offset() });
        if state.fresh_copy != copy {
            state.fresh_copy = copy.filter(|_| self.log.is_blank());
        }
        if state.is_complete || regressed!(ReplaceWithUnsyncedCopy) {
            JoinSync::Done
        } else {
            JoinSync::Later
        }
    }

    /// Empties this follower's log if its tail cannot be verified. Call it before the first message of a new
    /// replication stream is applied.
    ///
    /// If this log ends at the leader's log start, the leader had no epochs to compare it with. Records that are not
    /// known to be committed may then differ from the ones that the leader deleted, and so may the producer and
    /// transaction state derived from them. They cannot differ if this replica is in the ISR or the ELR
    /// (`is_complete`).
    pub(super) fn drop_unverified_log(
        &self,
        state: &mut State,
        leader_start: Offset,
        is_complete: bool,
    ) -> Result<(), FollowerError> {
        if !state.acks.as_mut().is_some_and(|acks| std::mem::take(&mut acks.is_new)) {
            return Ok(());
        }
        let is_unverified = !is_complete
            && leader_start == self.log.end_offset()
            && leader_start > self.log.start_offset()
            && (state.replica.high_watermark() < leader_start
                || self.is_of_before_unclean_election()
                || self.predates_partial_election(state))
            && !self.log.is_blank();
        if !is_unverified || regressed!(KeepTailBelowLogStart) {
            return Ok(());
        }
        mark!("a follower drops a tail below the log start of its leader");
        Err(self.start_over(
            state,
            leader_start,
            "its end cannot be compared with the leader's log",
        ))
    }

    /// Empties this follower's log if compaction has removed a tombstone or transaction marker from `batches`, because
    /// the log may still hold the records that it deleted or ended. Call it before `batches` are appended.
    pub(super) fn drop_outdated_log(
        &self,
        state: &mut State,
        batches: &[u8],
        leader_start: Offset,
        high_watermark: Offset,
    ) -> Result<(), FollowerError> {
        // An import can write such batches too. They reach the ISR before they are committed.
        if self.log.end_offset() >= high_watermark || state.fresh_copy.is_some() {
            return Ok(());
        }
        for batch in record::batches(batches) {
            let batch = batch?;
            if batch.header.base_offset < high_watermark
                && record::has_lost_tombstone_or_marker(&batch)?
                && !regressed!(CompactAheadOfReplicas)
            {
                let reason = "it missed a compacted tombstone or marker";
                return Err(self.start_over(state, leader_start, reason));
            }
        }
        Ok(())
    }

    /// Empties the follower's log and restarts it at offset `at`. The returned error forces a new replication stream,
    /// because the leader keeps the highest offsets that the follower has reported on a stream.
    pub(super) fn start_over(&self, state: &mut State, at: Offset, reason: &str) -> FollowerError {
        let gap = FollowerRefusal::Gap { offset: self.log.end_offset(), end_offset: at };
        self.empty_log(state, at, reason).err().unwrap_or_else(|| gap.into())
    }

    pub(super) fn empty_log(
        &self,
        state: &mut State,
        at: Offset,
        reason: &str,
    ) -> Result<(), FollowerError> {
        let from = self.log.end_offset();
        self.save_if_last_copy(at)?;
        let emptied = self.log.truncate_fully(at);
        // On a full disk, the last step can fail when the records are already gone.
        if (self.log.start_offset(), self.log.end_offset()) != (at, at) {
            return Ok(emptied?);
        }
        let follower = follower(state)?;
        follower.lower_high_watermark(at);
        follower.on_high_watermark(at, self.log_ends());
        let leader_epoch = follower.epoch();
        self.log.set_high_watermark_checkpoint(at);
        state.fresh_copy = Some(FreshCopy { leader_epoch, end_offset: at });
        info!(partition = %self.name(), from, at, reason, "log reset to the leader's log start offset");
        Ok(emptied?)
    }

    /// Updates the follower's catch-up state after a push from the leader was applied, and starts the fsync before
    /// an ISR join when it is due.
    pub(super) fn on_copied(&self, state: &mut State, high_watermark: Offset) {
        let end_offset = self.log.end_offset();
        if let Some(copy) = &mut state.fresh_copy {
            copy.end_offset = end_offset;
        }
        let Some(acks) = &mut state.acks else { return };
        acks.ages.take_if(|ages| ages.end_offset() <= end_offset);
        if acks.join_sync == JoinSync::Later && end_offset >= high_watermark {
            acks.join_sync = JoinSync::Until(end_offset);
        }
        match acks.join_sync {
            JoinSync::Until(end) if self.log.flushed_offset() < end => self.log.flush_soon(),
            JoinSync::Until(_) => state.mark_ack(),
            JoinSync::Later | JoinSync::Done => {}
        }
    }

    /// Returns the durable offset that this follower reports to its leader.
    pub(super) fn vouched_offset(&self, state: &mut State) -> Offset {
        let flushed = self.log.flushed_offset();
        if let Some(acks) = &mut state.acks {
            match acks.join_sync {
                JoinSync::Done => {}
                JoinSync::Until(end) if flushed >= end => acks.join_sync = JoinSync::Done,
                // The producers of the deleted records come with the first push, and it must not join without them.
                JoinSync::Later if flushed == self.log.start_offset() => {
                    return (flushed - 1).max(0);
                }
                JoinSync::Later | JoinSync::Until(_) => return flushed,
            }
        }
        if state.reports_appends { flushed } else { self.log.durable_end_offset() }
    }

    /// Keeps the cleaner from removing tombstones and markers that a known follower has not copied.
    pub(super) fn hold_compaction(&self, state: &mut State) {
        let leader = state.replica.leader_mut().filter(|_| !regressed!(CompactAheadOfReplicas));
        self.log.set_copied_end(leader.map_or(Offset::MAX, |leader| leader.copied_end()));
    }
}
