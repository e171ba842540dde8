//! What a coordinator does with the partition that its state is in, as long as the partition is led under one of `epochs`:
//! under any other, somebody else may have written what the coordinator does not know.

use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::time::Instant;

use bytes::BytesMut;

use super::Partition;
use super::produce::{ProduceOutcome, judge, may_append, refused_batch};
use super::state::State;
use crate::protocol::ErrorCode;
use crate::protocol::native::{PartitionError, Produced};
use crate::replication::Leader;
use crate::storage::{Admission, AppendError, Appended, TransactionMarker};
use crate::types::{LeaderEpoch, NodeId, Offset};

impl Partition {
    /// As `produce` with `acks` -1.
    pub fn append_under(
        &self,
        epochs: &RangeInclusive<LeaderEpoch>,
        mut batch: BytesMut,
        deadline: Instant,
        admission: Admission,
    ) -> ProduceOutcome {
        let valid = self.log().validate(&mut batch, self.log().with_clock(|it| it.now_ms()), admission, None);
        let valid = valid.map_err(refused_batch);
        let batch = match valid {
            Ok(batch) => batch,
            Err(error) => return ProduceOutcome::Done(Err(error)),
        };
        self.write_under(epochs, deadline, |epoch| self.log().append_valid(batch, epoch))
    }

    /// Appends only if the log ends at `end`, and is no mirror.
    pub(in crate::broker) fn append_at(
        &self,
        epoch: LeaderEpoch,
        end: Offset,
        mut batch: BytesMut,
        deadline: Instant,
    ) -> Result<ProduceOutcome, PartitionError> {
        let admission = Admission { by_coordinator: true, guard: None };
        let batch =
            self.log().validate(&mut batch, self.log().with_clock(|it| it.now_ms()), admission, None).map_err(refused_batch)?;
        self.update(|state, context, after| {
            leader_under(state, self.me, &(epoch..=epoch))?;
            self.check_not_mirror()?;
            if self.log().end_offset() != end {
                return Err(PartitionError::new(
                    ErrorCode::OffsetNotAvailable,
                    "an earlier write is not committed yet",
                ));
            }
            self.append(
                state,
                |epoch| self.log().append_valid(batch, epoch),
                -1,
                deadline,
                context,
                after,
            )
        })
    }

    /// As `write_marker`.
    pub fn write_marker_under(
        &self,
        epochs: &RangeInclusive<LeaderEpoch>,
        marker: &TransactionMarker,
        deadline: Instant,
    ) -> ProduceOutcome {
        self.write_under(epochs, deadline, |epoch| {
            self.log().write_marker(marker, epoch, self.log().with_clock(|it| it.now_ms()))
        })
    }

    fn write_under<'a>(
        &self,
        epochs: &RangeInclusive<LeaderEpoch>,
        deadline: Instant,
        write: impl FnOnce(LeaderEpoch) -> Result<(Appended, Cow<'a, [u8]>), AppendError>,
    ) -> ProduceOutcome {
        self.update(|state, context, after| {
            leader_under(state, self.me, epochs)
                .map(|_| ())
                .and_then(|()| self.append(state, write, -1, deadline, context, after))
                .unwrap_or_else(|error| ProduceOutcome::Done(Err(error)))
        })
    }

    /// Waits until everything counts that the log holds now.
    pub fn commit_under(
        &self,
        epochs: &RangeInclusive<LeaderEpoch>,
        deadline: Instant,
    ) -> ProduceOutcome {
        self.update(|state, _, _| {
            let (required, start) = (self.log().end_offset(), self.log().start_offset());
            let nothing =
                Produced { base_offset: required, log_append_time_ms: -1, log_start_offset: start };
            match leader_under(state, self.me, epochs) {
                Err(error) => ProduceOutcome::Done(Err(error)),
                Ok(leader) if leader.high_watermark() >= required => {
                    ProduceOutcome::Done(judge(leader, nothing))
                }
                Ok(_) => ProduceOutcome::Wait(state.committed.park(required, deadline, nothing)),
            }
        })
    }

    /// An error means that somebody else may lead.
    pub fn check_leads_under(
        &self,
        epochs: &RangeInclusive<LeaderEpoch>,
    ) -> Result<(), PartitionError> {
        leader_under(&mut self.state.lock(), self.me, epochs).map(|_| ())
    }

    /// Where what is committed ends, if that is certain. An error means that somebody else may lead.
    pub fn committed_under(
        &self,
        epochs: &RangeInclusive<LeaderEpoch>,
    ) -> Result<Option<Offset>, PartitionError> {
        let mut state = self.state.lock();
        let leader = leader_under(&mut state, self.me, epochs)?;
        Ok(leader.is_high_watermark_settled().then(|| leader.high_watermark()))
    }

    /// Whether the coordinator may write, and where what it has to read ends: nobody else writes.
    pub fn end_under(
        &self,
        epochs: &RangeInclusive<LeaderEpoch>,
    ) -> Result<Offset, PartitionError> {
        let mut state = self.state.lock();
        leader_under(&mut state, self.me, epochs)?;
        may_append(state.leader(self.me), -1)?;
        Ok(self.log().end_offset())
    }
}

fn leader_under<'a>(
    state: &'a mut State,
    me: NodeId,
    epochs: &RangeInclusive<LeaderEpoch>,
) -> Result<&'a mut Leader, PartitionError> {
    let leader = state.leader(me)?;
    if epochs.contains(&leader.epoch()) {
        return Ok(leader);
    }
    let message = format!("the coordinator of epoch {} is no longer the leader", epochs.start());
    Err(PartitionError::new(ErrorCode::NotLeaderOrFollower, message))
}
