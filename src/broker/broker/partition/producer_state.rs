//! The producer state that a leader sends to a follower because it cannot be derived from the batches.
//!
//! Invariant: each message is posted before the batches that it concerns are handed to the stream, so it arrives first.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Partition;
use super::error::{FollowerError, NextStep};
use super::state::{FollowerStream, State};
use crate::broker::envelope::stream::{Push, post};
use crate::controller::formats::is_always_finalized;
use crate::protocol::envelope::{Message, Schema, Sealed};
use crate::replication::{Remote, Role};
use crate::storage::ProducerAges;
use crate::types::log::warn;
use crate::types::probes::{mark, regressed};
use crate::types::{LeaderEpoch, NodeId, Offset, ProducerId, time};

/// How long the producer idle times sent to a follower stay valid. A lagging follower can underestimate
/// an idle time by this much.
pub(super) const AGES_VALID_FOR: Duration = Duration::from_millis(500);

/// A message to a follower that starts copying at the leader's log start offset. Such a follower has no earlier records
/// from which to derive producer state, or to compare with the leader's.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct LogStart {
    log_start_offset: Offset,
    /// True if the leader knows that the follower has all committed records, and no uncommitted ones below the log
    /// start offset. The follower then keeps its log.
    is_complete: bool,
    /// A producer snapshot of the deleted records, so that the follower can recognise a retried batch.
    producers: Option<Vec<u8>>,
}

/// A push to a follower that is about to get old batches. It lists the producers below
/// `end_offset` that have not expired.
#[derive(Debug, Serialize, Deserialize)]
pub(in crate::broker) struct LiveProducers {
    end_offset: Offset,
    /// Each producer's id, and the milliseconds since its last write.
    idle_ms: Vec<(ProducerId, i64)>,
}

impl Message for LogStart {
    const SCHEMA: Schema = Schema { name: "LogStart", number: 1, version: 1, level: 6 };
}

impl Message for LiveProducers {
    const SCHEMA: Schema = Schema { name: "LiveProducers", number: 2, version: 1, level: 6 };
}

impl Push for LogStart {
    fn apply(self, partition: &Partition, slot: u32) -> Result<(), NextStep> {
        let inherited = partition.update(|state, _, _| -> Result<(), FollowerError> {
            if state.acks.as_ref().is_none_or(|acks| acks.slot != slot) {
                return Ok(());
            }
            partition.drop_unverified_log(state, self.log_start_offset, self.is_complete)?;
            // A follower without a leader epoch is told its own log end, which the leader may not have evicted.
            let has_epoch = partition.log.latest_epoch() != LeaderEpoch::NONE;
            if has_epoch && !self.is_complete && !regressed!(KeepTailBelowLogStart) {
                // The leader waits for this before an ISR expansion, and its pushes name only the start of the tier.
                partition.log.raise_start_offset(self.log_start_offset)?;
            }
            let Some(snapshot) = &self.producers else { return Ok(()) };
            mark!("a follower gets the producers of deleted records");
            Ok(partition.log.inherit_producers(self.log_start_offset, snapshot)?)
        });
        inherited.map_err(|error| {
            // After a gap, the partition has logged why it starts over.
            if !error.is_gap() {
                warn!(partition = %partition.name(), %error, "cannot store the leader's producer state");
            }
            partition.end_failed_subscription(slot, &error);
            error.next_step()
        })
    }
}

impl Push for LiveProducers {
    fn apply(self, partition: &Partition, slot: u32) -> Result<(), NextStep> {
        let ages = ProducerAges::new(self.end_offset, &self.idle_ms);
        partition.update(|state, _, _| {
            if let Some(acks) = state.acks.as_mut().filter(|acks| acks.slot == slot) {
                partition.log.expire_producers_by(&ages);
                acks.ages = Some(Box::new(ages));
            }
        });
        Ok(())
    }
}

impl FollowerStream {
    /// Returns true if the producer idle times last sent to the follower are too old to cover the batches that were
    /// just read. The follower would then treat old batches as new writes.
    pub(super) fn has_outdated_ages(&self) -> bool {
        let (end_offset, told_at) = self.ages_told;
        self.next_offset > end_offset && time::now() >= told_at + AGES_VALID_FOR
    }
}

impl Partition {
    /// Sends [`LogStart`] to `follower` if it needs one. Call it before the first push of a subscription,
    /// which begins at offset `from`.
    pub(super) fn tell_log_start(
        &self,
        state: &State,
        follower: NodeId,
        from: Offset,
        log_start_offset: Offset,
    ) {
        let Role::Leader(leader) = state.replica.role() else { return };
        let Some(stream) = state.streams.iter().find(|it| it.node == follower) else { return };
        // It may have started again at the log start of an earlier leader, which this one has not reached.
        if from > 0 && (from == log_start_offset || stream.was_empty) {
            let producers = self.log.producers_below(from);
            let producers = producers.filter(|_| !regressed!(RestartWithoutProducers));
            let remote = leader.remotes().iter().find(|remote| remote.node == follower);
            if producers.is_some() || remote.and_then(Remote::start_offset) < Some(from) {
                let is_complete = leader.can_be_elected(follower);
                self.tell(stream, &LogStart { log_start_offset: from, is_complete, producers });
            }
        }
    }

    /// Sends the live producers and their idle times to a follower. Call it before old batches are pushed.
    pub(super) fn tell_live_producers(&self, stream: &mut FollowerStream) {
        let (end_offset, idle_ms) = self.log.idle_producers();
        stream.ages_told = (end_offset, time::now());
        self.tell(stream, &LiveProducers { end_offset, idle_ms });
    }

    pub(super) fn tell<P: Push>(&self, stream: &FollowerStream, push: &P) {
        const { assert!(is_always_finalized(P::SCHEMA.level), "use `send_push`") };
        if let Err(error) = post(&stream.outbox, stream.slot, &Sealed::new(push)) {
            let follower = stream.node;
            warn!(partition = %self.name(), %follower, %error, "cannot send producer state");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    #[test]
    fn the_pushes_match_their_golden_bytes() {
        Golden::new("replica-stream")
            .with::<LogStart>("LogStart")
            .with::<LiveProducers>("LiveProducers")
            .with::<crate::broker::partition::Tiered>("Tiered")
            .check();
    }
}
