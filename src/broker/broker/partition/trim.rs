//! Deleting records at the beginning of a partition, as leader (replication.md 2.11).
//!
//! The log start moves at once. The answer waits until it is on disk at every replica that is live or can be elected,
//! so that no failover brings the records back.

use std::sync::Arc;
use std::time::Instant;

use tokio::sync::oneshot;

use super::Partition;
use super::produce::OWN_SYNC_WAIT_MIN;
use super::state::{AfterUnlock, State};
use crate::controller::tier::TierChange;
use crate::net::BoxFuture;
use crate::protocol::ErrorCode;
use crate::protocol::native::PartitionError;
use crate::replication::Context;
use crate::types::{LeaderEpoch, Offset};

/// The low watermark: the lowest log start of the replicas that are live or can be elected.
pub type TrimResult = Result<Offset, PartitionError>;

/// Somebody who waits for the low watermark.
pub(super) struct Trim {
    target: Offset,
    deadline: Instant,
    /// Until then, `deadline` does not end the wait for the leader's own sync.
    own_sync_deadline: Instant,
    waiter: oneshot::Sender<TrimResult>,
}

impl Partition {
    /// Deletes what is before `offset`; `None` stands for the high watermark.
    pub fn trim(
        &self,
        offset: Option<Offset>,
        deadline: Instant,
    ) -> Result<oneshot::Receiver<TrimResult>, PartitionError> {
        self.update(|state, context, after| {
            let target = self.check_trim(state, offset)?;
            if self.log.tier().is_some_and(|it| it.row.start < target) {
                let message = "the log start offset of the tiered partition is not committed";
                return Err(PartitionError::new(ErrorCode::NotLeaderOrFollower, message));
            }
            self.trim_unlisted(state, target);
            self.log
                .raise_start_offset(target)
                .map_err(|error| PartitionError::new(error.code(), error.to_string()))?;
            let effects = state.leader(self.me)?.on_log(self.leader_ends(), context);
            self.take_effects(state, effects, after);
            for stream in &mut state.streams {
                stream.mark();
            }
            let (waiter, result) = oneshot::channel();
            let own_sync_deadline = context.now + OWN_SYNC_WAIT_MIN;
            state.trims.push(Trim { target, deadline, own_sync_deadline, waiter });
            self.settle_trims(state, context, after);
            Ok(result)
        })
    }

    /// The new log start offset.
    fn check_trim(&self, state: &mut State, offset: Option<Offset>) -> Result<Offset, PartitionError> {
        let high_watermark = state.leader(self.me)?.high_watermark();
        self.check_not_mirror()?;
        let policy = self.log.config().cleanup_policy;
        if policy.compact && !policy.delete {
            let message = "cannot delete records by offset from a compacted topic";
            return Err(PartitionError::new(ErrorCode::PolicyViolation, message));
        }
        let target = offset.unwrap_or(high_watermark);
        if !(0..=high_watermark).contains(&target) {
            let message = format!("{}: {target} is not between 0 and {high_watermark}", self.name());
            return Err(PartitionError::new(ErrorCode::OffsetOutOfRange, message));
        }
        Ok(target)
    }

    /// As [`Partition::trim`], and waits. The log start offset of a tiered partition is committed to the metadata first.
    /// Does all that it can before it returns.
    pub(in crate::broker) fn delete_records(
        self: Arc<Self>,
        offset: Option<Offset>,
        deadline: Instant,
    ) -> Result<BoxFuture<'static, TrimResult>, PartitionError> {
        let answer = |waiter: oneshot::Receiver<TrimResult>| async {
            waiter.await.unwrap_or_else(|_| {
                let message = "the partition was removed from this broker";
                Err(PartitionError::new(ErrorCode::NotLeaderOrFollower, message))
            })
        };
        let Some(tier) = self.tier.get().filter(|_| self.log.tier().is_some()) else {
            return Ok(Box::pin(answer(self.trim(offset, deadline)?)));
        };
        let (target, leader_epoch) = self.update(|state, _, _| {
            Ok::<_, PartitionError>((self.check_trim(state, offset)?, state.replica.leader_epoch()))
        })?;
        let epoch = self.log.epoch_of(target).unwrap_or(LeaderEpoch::NONE);
        let row = self.log.tier().map(|it| it.row).filter(|it| epoch == LeaderEpoch::NONE && it.start < target);
        let root = row.and_then(|it| it.root).filter(|it| target < it.end);
        let completed = root.map(|root| tier.clone().complete_start(leader_epoch, root, target));
        let committed = tier.submit(leader_epoch, TierChange::RaiseStart(target, epoch));
        Ok(Box::pin(async move {
            committed.await.map_err(|it| PartitionError::new(ErrorCode::RequestTimedOut, it.to_string()))?;
            let trimmed = answer(self.trim(Some(target), deadline)?).await;
            if let Some(completed) = completed {
                completed.await;
            }
            trimmed
        }))
    }

    /// Answers those whose log start has reached every live replica, and those whose time is over.
    pub(super) fn settle_trims(
        &self,
        state: &mut State,
        context: Context<'_>,
        after: &mut AfterUnlock,
    ) {
        if state.trims.is_empty() {
            return;
        }
        let Some(leader) = state.replica.leader_mut() else { return };
        let is_live = |node| self.events.can_serve(node, self.id);
        let own_start = self.log.durable_start_offset();
        let low_watermark = leader.low_watermark(own_start, is_live).min(self.log.first_offset());
        let is_over = |trim: &mut Trim| {
            let is_syncing = own_start < trim.target && context.now < trim.own_sync_deadline;
            let is_late = trim.deadline <= context.now && !is_syncing;
            trim.target <= low_watermark || is_late || trim.waiter.is_closed()
        };
        after.trims.extend(state.trims.extract_if(.., is_over).map(|trim| {
            let result = if trim.target <= low_watermark {
                Ok(low_watermark)
            } else {
                let message = "log start offset advanced, but not confirmed by every live or eligible leader replica before the timeout";
                Err(PartitionError::new(ErrorCode::RequestTimedOut, message))
            };
            (trim.waiter, result)
        }));
    }
}

impl Trim {
    pub(super) fn fail(self, error: PartitionError) -> (oneshot::Sender<TrimResult>, TrimResult) {
        (self.waiter, Err(error))
    }
}
