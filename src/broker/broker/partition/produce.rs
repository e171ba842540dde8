//! Appending what clients send, and when it counts as written (replication.md 2.4, 3.6).

use std::borrow::Cow;
use std::time::{Duration, Instant};

use bytes::BytesMut;

use super::state::{AfterUnlock, State};
use super::{Partition, stage};
use crate::broker::purgatory::{ProduceResult, ProduceWaiter};
use crate::protocol::ErrorCode;
use crate::protocol::native::{PartitionError, Produced};
use crate::record::schema_ids::IdCheck;
use crate::replication::{Context, Leader, Role};
use crate::storage::{Admission, AppendError, Appended};
use crate::types::{LeaderEpoch, Offset};

/// A request's timeout is for other replicas, as in Kafka, and may be 0. The leader's own sync gets at least this long.
pub(super) const OWN_SYNC_WAIT_MIN: Duration = Duration::from_secs(10);
/// The time that an ISR change may take to begin.
const STUCK_MARGIN: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub enum ProduceOutcome {
    Done(ProduceResult),
    /// Appended; whether it counts is not known yet.
    Wait(ProduceWaiter),
}

impl Partition {
    /// Appends one batch, as leader. With `acks` 0 it counts at once, with 1 when this broker vouches for it, with -1
    /// when the high watermark has passed it. A duplicate counts when its first copy does.
    /// `ids` checks the schema ids of its records.
    pub fn produce(
        &self,
        mut batch: BytesMut,
        acks: i16,
        deadline: Instant,
        admission: Admission,
        ids: Option<IdCheck<'_>>,
    ) -> ProduceOutcome {
        // Only a leader has an opinion on a batch. Opening it may take long, so nobody waits for the lock meanwhile.
        let may_append = may_append(self.state.lock().leader(self.me), acks);
        let valid = may_append.and_then(|()| {
            self.log
                .validate(&mut batch, self.log.with_clock(|it| it.record_time_ms()), admission, ids)
                .map_err(refused_batch)
        });
        match valid {
            Ok(batch) => self.update(|state, context, after| {
                let undeleted_after = || self.events.undeleted_after(self.id);
                let append = |epoch| self.log.append_of_client(batch, epoch, undeleted_after);
                self.append_for_client(state, append, acks, deadline, context, after)
                    .unwrap_or_else(|error| ProduceOutcome::Done(Err(error)))
            }),
            Err(error) => ProduceOutcome::Done(Err(error)),
        }
    }

    /// As `produce` with `acks` -1, of batches that have their offsets already. See
    /// [`append_imported`](crate::storage::PartitionLog::append_imported).
    pub fn import(
        &self,
        mut batches: BytesMut,
        expected_end: Offset,
        deadline: Instant,
    ) -> ProduceOutcome {
        self.update(|state, context, after| {
            let append = |epoch| {
                let appended = self.log.append_imported(&mut batches, expected_end, epoch);
                appended.map(|appended| (appended, Cow::default()))
            };
            let outcome = self.append_for_client(state, append, -1, deadline, context, after);
            state.streams.iter_mut().for_each(|stream| self.tell_live_producers(stream));
            outcome.unwrap_or_else(|error| ProduceOutcome::Done(Err(error)))
        })
    }

    /// On each tick. A slow follower leaves the ISR after `lag_max`, so a longer wait has another cause.
    pub(super) fn watch_waiting_writes(&self, state: &mut State, now: Instant) {
        let Role::Leader(leader) = state.replica.role() else { return };
        let reached = if !leader.has_enough_replicas() || leader.pending_alter().is_some() {
            state.waiting_at = None;
            return;
        } else if !state.committed.is_empty() {
            leader.high_watermark()
        } else if !state.durable.is_empty() {
            self.log.durable_end_offset()
        } else {
            return;
        };
        let since = state.waiting_at.filter(|it| it.0 == reached).map_or(now, |it| it.1);
        state.waiting_at = Some((reached, since));
        if now >= since + state.replica.settings().timing.lag_max + STUCK_MARGIN {
            self.events.writes_stuck(self.id);
        }
    }

    fn append_for_client<'a>(
        &self,
        state: &mut State,
        append: impl FnOnce(LeaderEpoch) -> Result<(Appended, Cow<'a, [u8]>), AppendError>,
        acks: i16,
        deadline: Instant,
        context: Context<'_>,
        after: &mut AfterUnlock,
    ) -> Result<ProduceOutcome, PartitionError> {
        state.leader(self.me)?;
        self.check_not_mirror()?;
        self.append(state, append, acks, deadline, context, after)
    }

    /// `append` also returns the written bytes, or none if followers are to be served from the log.
    pub(super) fn append<'a>(
        &self,
        state: &mut State,
        append: impl FnOnce(LeaderEpoch) -> Result<(Appended, Cow<'a, [u8]>), AppendError>,
        acks: i16,
        deadline: Instant,
        context: Context<'_>,
        after: &mut AfterUnlock,
    ) -> Result<ProduceOutcome, PartitionError> {
        may_append(state.leader(self.me), acks)?;
        if state.sealed_epoch.is_some_and(|epoch| epoch == state.replica.leader_epoch()) {
            let message = "the partition restarts at the end of its tiered records";
            return Err(PartitionError::new(ErrorCode::NotLeaderOrFollower, message));
        }
        let leader = state.leader(self.me)?;
        let (appended, written) = append(leader.epoch()).map_err(refused_batch)?;
        let ends = self.leader_ends();
        if !appended.duplicate {
            let effects = leader.on_log(ends, context);
            if let Role::Leader(leader) = state.replica.role() {
                stage::replicate(&mut state.streams, leader, &appended, &written);
            }
            self.take_effects(state, effects, after);
        }
        let produced = Produced {
            base_offset: appended.base_offset,
            log_append_time_ms: appended.log_append_time_ms,
            log_start_offset: appended.log_start_offset,
        };
        let required = appended.last_offset + 1;
        let leader = state.leader(self.me)?;
        let waits_for_followers = acks == -1 && leader.isr().committed().len() > 1;
        let deadline = if waits_for_followers {
            deadline
        } else {
            deadline.max(context.now + OWN_SYNC_WAIT_MIN)
        };
        Ok(match acks {
            -1 if leader.high_watermark() >= required => {
                ProduceOutcome::Done(judge(leader, produced))
            }
            -1 => ProduceOutcome::Wait(state.committed.park(required, deadline, produced)),
            1 if ends.durable < required => {
                ProduceOutcome::Wait(state.durable.park(required, deadline, produced))
            }
            _ => ProduceOutcome::Done(Ok(produced)),
        })
    }
}

pub(super) fn may_append(
    leader: Result<&mut Leader, PartitionError>,
    acks: i16,
) -> Result<(), PartitionError> {
    let leader = leader?;
    if acks == -1 && !leader.has_enough_replicas() {
        return Err(PartitionError::new(ErrorCode::NotEnoughReplicas, shortage(leader)));
    }
    Ok(())
}

pub(super) fn refused_batch(error: AppendError) -> PartitionError {
    let refusal = PartitionError::new(error.code(), error.to_string());
    let AppendError::Refused(of_records) = error else { return refusal };
    let of_records = of_records.into_record_errors();
    let record_errors = of_records.into_iter().map(|error| (error.index, error.reason)).collect();
    PartitionError { record_errors, ..refusal }
}

/// The answer once the high watermark has passed a batch.
pub(super) fn judge(leader: &Leader, produced: Produced) -> ProduceResult {
    if leader.had_enough_replicas() {
        Ok(produced)
    } else {
        Err(PartitionError::new(ErrorCode::NotEnoughReplicasAfterAppend, shortage(leader)))
    }
}

fn shortage(leader: &Leader) -> String {
    let (isr, min_isr) = (leader.isr().committed(), leader.min_isr());
    format!("{} in-sync replicas {isr:?}, {min_isr} are needed", isr.len())
}
