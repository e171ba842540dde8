//! A replica stream whose messages the test delivers one by one.

use super::*;
use crate::replication::FollowerRefusal;

/// A replication stream from a leader to a follower, whose messages the test delivers one by one.
pub(super) struct Stream<'a> {
    pub(super) leader: &'a Broker,
    pub(super) follower: &'a Broker,
    pub(super) slot: u32,
    pub(super) outbox: Arc<Outbox>,
}

pub(super) fn subscribe<'a>(
    leader: &'a Broker,
    follower: &'a Broker,
) -> Result<Stream<'a>, (u32, PushEvent)> {
    let (subscription, outbox) = (follower.next_subscription(), Arc::default());
    let slot = subscription.slot;
    leader
        .partition
        .subscribe(follower.id, epoch_of(follower.id), &subscription, &outbox)
        .map_err(|event| (slot, event))?;
    Ok(Stream { leader, follower, slot, outbox })
}

pub(super) fn stream<'a>(leader: &'a Broker, follower: &'a Broker) -> Stream<'a> {
    subscribe(leader, follower).unwrap_or_else(|(_, event)| panic!("{event:?}"))
}

impl Stream<'_> {
    /// Delivers one replication message to the follower, and its ack to the leader if that is immediate. Returns false
    /// if the leader had nothing to send.
    pub(super) fn push(&self) -> bool {
        self.try_push().unwrap()
    }

    pub(super) fn try_push(&self) -> Result<bool, FollowerError> {
        self.try_push_vouching(Offset::MAX)
    }

    /// Delivers one replication message from the leader to the follower. Caps the durable offset in the follower's ack
    /// at `durable_max`, as if its fsync were behind.
    pub(super) fn try_push_vouching(&self, durable_max: Offset) -> Result<bool, FollowerError> {
        let read = self.leader.partition.read_for_follower(self.follower.id, self.slot, 1 << 20);
        for frame in self.outbox.take_posted() {
            let next = on_push(&frame, self.slot, &self.follower.partition, &self.follower.acks);
            let log = self.follower.partition.log();
            let offset = log.end_offset();
            let gap = FollowerError::from(FollowerRefusal::Gap { offset, end_offset: offset });
            if next == gap.next_step() && log.is_blank() {
                return Err(gap);
            }
            assert_eq!(next, NextStep::Ignore);
        }
        let Some(read) = read.unwrap() else { return Ok(false) };
        let mut batches = Vec::new();
        read.slice.read_into(&mut batches).unwrap();
        let (high_watermark, start) = (read.high_watermark, read.log_start_offset);
        let acked = self.follower.partition.append_from_leader(
            self.slot,
            read.fetch_offset,
            &batches,
            high_watermark,
            start,
        )?;
        if let Some(mut acked) = acked {
            acked.durable_offset = acked.durable_offset.min(durable_max);
            self.leader.partition.on_ack(self.follower.id, &acked);
        }
        Ok(true)
    }

    /// Replicates until the follower has every record, and waits for its fsync if it is about to join the ISR.
    pub(super) fn catch_up(&self) {
        while self.push() {}
        let (follower, deadline) = (&self.follower.partition, time::now() + SOON);
        let join_sync = || follower.state.lock().acks.as_ref().map(|acks| acks.join_sync);
        while matches!(join_sync(), Some(JoinSync::Until(_))) {
            assert!(time::now() < deadline, "the copy is never synced");
            self.leader.partition.on_ack(self.follower.id, &follower.take_ack(self.slot).unwrap());
            std::thread::yield_now();
        }
    }
}
