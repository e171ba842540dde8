//! The follower's side of a replica stream: appends what the leader pushes, truncates where the logs diverge.

use std::sync::Arc;

use super::Partition;
use super::error::{BACKOFF, FollowerError, NextStep};
use super::state::{AckStream, AfterUnlock, State};
use crate::broker::streams::outbox::Outbox;
use crate::protocol::ErrorCode;
use crate::protocol::native::{AckedPartition, Subscription};
use crate::record;
use crate::replication::{Effects, Follower, FollowerRefusal, Reset};
use crate::types::log::{error, info, warn};
use crate::types::probes::regressed;
use crate::types::{LeaderEpoch, NodeId, Offset};

impl Partition {
    /// Begins a subscription under a slot that this process has never used before; the one before is over. `acks` is
    /// where acknowledgements are marked that come later than the append (see [`Partition::take_ack`]). `None`, and
    /// nothing has changed, when this replica does not follow that leader (any more).
    pub fn follower_subscription(
        &self,
        leader: NodeId,
        slot: u32,
        acks: &Arc<Outbox>,
    ) -> Option<Subscription> {
        self.update(|state, _, _| {
            let follower = state.replica.follower_mut()?;
            if follower.leader() != Some(leader) || !self.log.takes_batches() {
                return None;
            }
            // The partition has moved to another stream of the same leader meanwhile.
            if state
                .acks
                .as_ref()
                .is_some_and(|it| it.slot > slot && !Arc::ptr_eq(&it.outbox, acks))
            {
                return None;
            }
            // A repair has set the damaged end of the log aside.
            follower.lower_high_watermark(self.log.end_offset());
            follower.subscribe(slot);
            let leader_epoch = follower.epoch();
            let (outbox, join_sync) = (Arc::clone(acks), self.begin_catch_up(state, leader_epoch));
            state.acks = Some(AckStream {
                slot,
                outbox,
                marked: false,
                is_new: true,
                join_sync,
                ages: None,
            });
            let durable_offset = self.vouched_offset(state);
            let subscription = Subscription {
                slot,
                partition: self.id,
                leader_epoch,
                fetch_offset: self.log.end_offset(),
                durable_offset,
                last_fetched_epoch: self.log.latest_epoch(),
                log_start_offset: self.log.durable_start_offset(),
            };
            Some(subscription)
        })
    }

    /// Ends a subscription from this side: its stream has ended.
    pub fn end_subscription(&self, slot: u32) {
        self.update(|state, _, after| {
            if let Some(follower) = state.replica.follower_mut() {
                follower.unsubscribe(slot);
            }
            // Readers hear of nothing new here.
            after.fetches.append(&mut state.fetches.take());
            state.acks.take_if(|acks| acks.slot == slot);
        });
    }

    /// Applies a push. The ack is there when batches were appended and this broker vouches for them already, or the
    /// partition has a sync quorum. The slot is marked in the ack outbox after each sync. An error ends the subscription.
    pub fn append_from_leader(
        &self,
        slot: u32,
        fetch_offset: Offset,
        batches: &[u8],
        high_watermark: Offset,
        log_start_offset: Offset,
    ) -> Result<Option<AckedPartition>, FollowerError> {
        let applied = self.update(|state, _, after| {
            let follower = follower(state)?;
            follower.on_push(slot, fetch_offset, self.log_ends())?;
            check_epochs(batches, follower.epoch())?;
            // The leader has said before this push whether the replica is complete.
            self.drop_unverified_log(state, log_start_offset, state.is_complete)?;
            let is_late = regressed!(TrimLiveReplicasOnly) || regressed!(KeepTailBelowLogStart);
            if log_start_offset > self.log.start_offset() && !is_late {
                // The append may need the space that this frees.
                self.follow_offsets(state, high_watermark, log_start_offset, after)?;
            }
            if !batches.is_empty() {
                self.drop_outdated_log(state, batches, log_start_offset, high_watermark)?;
                let ages = state.acks.as_ref().and_then(|acks| acks.ages.as_deref());
                self.log.append_copied(batches, ages)?;
            }
            self.on_copied(state, high_watermark);
            self.sync_for_quorum(state);
            if std::mem::take(&mut state.was_compared) {
                self.warn_if_stale(state, fetch_offset);
            }
            self.follow_offsets(state, high_watermark, log_start_offset, after)?;
            let ends = self.log_ends();
            if self.log.is_damaged() && ends.end >= high_watermark {
                self.log.end_repair()?;
            }
            let vouched = !batches.is_empty() && (ends.durable == ends.end || state.reports_appends);
            Ok(vouched.then(|| self.acked(state, slot)))
        });
        applied.inspect_err(|error| self.end_failed_subscription(slot, error))
    }

    /// Later pushes of the slot build on the one that failed.
    pub(super) fn end_failed_subscription(&self, slot: u32, error: &FollowerError) {
        if error.next_step() != NextStep::Ignore {
            self.end_subscription(slot);
        }
    }

    /// Adopts the leader's high watermark and log start, as far as this log reaches.
    fn follow_offsets(
        &self,
        state: &mut State,
        high_watermark: Offset,
        log_start_offset: Offset,
        after: &mut AfterUnlock,
    ) -> Result<(), FollowerError> {
        let ends = self.log_ends();
        if let Some(known) = follower(state)?.on_high_watermark(high_watermark, ends) {
            let effects = Effects { high_watermark: Some(known), ..Effects::NONE };
            self.take_effects(state, effects, after);
        }
        if log_start_offset > ends.start && log_start_offset <= ends.end {
            self.log.raise_start_offset(log_start_offset)?;
        }
        Ok(())
    }

    /// The acknowledgement of a marked slot; `None` when its subscription is over.
    pub fn take_ack(&self, slot: u32) -> Option<AckedPartition> {
        let mut state = self.state.lock();
        let acks = state.acks.as_mut().filter(|acks| acks.slot == slot)?;
        acks.marked = false;
        Some(self.acked(&mut state, slot))
    }

    /// The leader's log diverges from this one (replication.md 2.7): truncates, then the caller subscribes again.
    pub fn on_diverging(
        &self,
        slot: u32,
        epoch: LeaderEpoch,
        end_offset: Offset,
    ) -> Result<(), FollowerError> {
        self.update(|state, _, _| {
            let own = self.log.end_offset_for_epoch(epoch);
            let ends = self.log_ends();
            let reset = follower(state)?.on_diverging(slot, epoch, end_offset, own, ends);
            self.reset(state, reset)
        })
    }

    /// The outbox and the slot of this replica's subscription.
    #[cfg(test)]
    pub(in crate::broker) fn stream_to_leader(&self) -> Option<(Arc<Outbox>, u32)> {
        self.state.lock().acks.as_ref().map(|acks| (acks.outbox.clone(), acks.slot))
    }

    /// The leader has ended the slot with an error.
    pub fn on_refused(
        &self,
        slot: u32,
        code: ErrorCode,
        leader_start: Offset,
        leader_end: Offset,
    ) -> Result<NextStep, FollowerError> {
        self.update(|state, _, _| {
            let follower = follower(state)?;
            if follower.slot() != Some(slot) {
                return Ok(NextStep::Ignore);
            }
            if code != ErrorCode::OffsetOutOfRange {
                follower.unsubscribe(slot);
                state.acks = None;
                return Ok(match code {
                    // A retry costs little, and this broker may be the one whose image is behind for good.
                    ErrorCode::FencedLeaderEpoch | ErrorCode::KafkaStorageError => {
                        NextStep::SubscribeAfter(10 * BACKOFF)
                    }
                    _ => NextStep::SubscribeAfter(BACKOFF),
                });
            }
            let ends = self.log_ends();
            let reset = follower.on_out_of_range(slot, leader_start, leader_end, ends);
            self.reset(state, reset)?;
            Ok(NextStep::SubscribeAfter(BACKOFF))
        })
    }

    fn reset(
        &self,
        state: &mut State,
        reset: Result<Reset, FollowerRefusal>,
    ) -> Result<(), FollowerError> {
        let is_saved = self.save_uncompared(state, &reset)?;
        let reset = match reset {
            Err(FollowerRefusal::BelowHighWatermark { offset, high_watermark })
                if is_saved || self.is_of_before_unclean_election() || self.predates_truncation() =>
            {
                warn!(
                    partition = %self.name(), high_watermark, %offset,
                    "truncating committed records that the elected leader lacks"
                );
                follower(state)?.lower_high_watermark(offset);
                self.log.set_high_watermark_checkpoint(offset);
                Reset::TruncateTo(offset)
            }
            reset => reset.inspect_err(|refusal| {
                if matches!(refusal, FollowerRefusal::BelowHighWatermark { .. }) {
                    error!(partition = %self.name(), %refusal, "replica stopped: following the leader would truncate committed records");
                }
            })?,
        };
        state.acks = None;
        let from = self.log.end_offset();
        match reset {
            Reset::Nothing => {}
            Reset::TruncateTo(offset) => {
                let end = self.log.truncate_to(offset)?;
                info!(partition = %self.name(), from, to = end, "truncated to follow the leader");
            }
            Reset::RestartAt(offset) => {
                self.empty_log(state, offset, "the leader has deleted the records after its end")?;
            }
        }
        Ok(())
    }

    /// What this log counts as committed may not have been known to whoever was elected since.
    pub(super) fn is_of_before_unclean_election(&self) -> bool {
        let unclean = self.events.unclean_epoch(self.id);
        unclean.is_some_and(|unclean| self.log.latest_epoch() < unclean)
    }

    fn acked(&self, state: &mut State, slot: u32) -> AckedPartition {
        let durable_offset = self.vouched_offset(state);
        AckedPartition {
            slot,
            end_offset: self.log.end_offset(),
            durable_offset,
            log_start_offset: self.log.durable_start_offset(),
        }
    }
}

pub(super) fn follower(state: &mut State) -> Result<&mut Follower, FollowerRefusal> {
    state.replica.follower_mut().ok_or(FollowerRefusal::StaleSlot)
}

/// A leader reads without a lock what it pushes, so a deposed one might push what its successor wrote.
fn check_epochs(batches: &[u8], current: LeaderEpoch) -> Result<(), FollowerError> {
    for batch in record::batches(batches) {
        let found = batch?.header.leader_epoch;
        if found > current {
            return Err(FollowerError::ForeignEpoch { found, current });
        }
    }
    Ok(())
}
