//! Moves a replica that is far behind to a connection of its own, and back.
//!
//! Its records would fill the socket buffers of the regular stream, where every write with `acks=all` waits behind them.
//!
//! Invariant: a replica leaves the catch-up stream with the push that reaches the high watermark, or when that stream fails.

use std::time::Duration;

use tokio::time::Instant;

use super::connection::Stream;
use super::end_moved;
use crate::broker::partition::Partition;
use crate::broker::streams::number::StreamNumber;
use crate::types::probes::mark;
#[cfg(feature = "simulation")]
use crate::types::simulation::tokio;
use crate::types::{Offset, TopicIdPartition};

/// The estimated lag in bytes at which a follower replica moves to a separate replication connection, the catch-up
/// stream. Low in the simulator, whose logs are small.
const LAG_MIN: u64 = if cfg!(feature = "simulation") { 300 } else { 512 << 10 };
/// How long a replica stays on the regular stream after returning from the catch-up stream. Each move
/// discards the batches in flight.
const RETURN_COOLDOWN: Duration = Duration::from_secs(30);

impl Stream {
    /// Moves the replica to or from the catch-up stream if its lag calls for it, after `size` bytes were
    /// appended at offset `from`.
    pub(super) fn on_appended(
        &self,
        partition: &Partition,
        from: Offset,
        size: u32,
        high_watermark: Offset,
    ) {
        let end = partition.log().end_offset();
        let lacking = u64::try_from(high_watermark.saturating_sub(end)).unwrap_or(0);
        let lag = lacking.saturating_mul(size.into()) / end.abs_diff(from).max(1);
        let moves = if self.number.is_catch_up { lacking == 0 } else { lag >= LAG_MIN };
        if moves {
            self.switch(partition.id());
        }
    }

    /// Moves all replicas of this failed catch-up stream back to the regular stream, which may still work, for example if
    /// the leader only refuses new connections.
    pub(super) fn give_up_catch_up(&self) {
        let followed = Vec::from_iter(self.state.lock().followed.keys().copied());
        followed.into_iter().for_each(|id| _ = self.switch(id));
    }

    /// Hands the partition from a regular stream to its catch-up stream, or back.
    fn switch(&self, id: TopicIdPartition) -> Option<()> {
        let all = self.all.upgrade()?;
        let (mut routes, now) = (all.routes.lock(), Instant::now());
        let (partition, returned_at) =
            self.state.lock().followed.get(&id).map(|it| (it.partition.clone(), it.returned_at))?;
        if returned_at.is_some_and(|at| now < at + RETURN_COOLDOWN) {
            return None;
        }
        mark!("a replica uses a catch-up stream");
        let number = StreamNumber { is_catch_up: !self.number.is_catch_up, ..self.number };
        let other = all.stream(&mut routes, self.leader, number);
        let slot = self.unfollow(id);
        other.follow(partition.clone(), self.number.is_catch_up.then_some(now));
        routes.by_partition.insert(id, other);
        drop(routes);
        slot.map(|slot| end_moved(&partition, slot))
    }
}
