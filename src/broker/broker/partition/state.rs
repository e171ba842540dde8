//! What the lock of a partition guards, and what is left to do once it is free.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::Partition;
use super::catch_up::{FreshCopy, JoinSync};
use super::error::{not_leader, topic_deleted};
use super::events::PartitionEvents;
use super::trim::{Trim, TrimResult};
use crate::broker::purgatory::{Completion, FetchQueue, FetchWaiter, ProduceQueue};
use crate::broker::streams::outbox::Outbox;
use crate::protocol::ErrorCode;
use crate::protocol::native::PartitionError;
use crate::replication::{Effects, Leader, Replica, Role};
use crate::storage::ProducerAges;
use crate::types::probes::mutated;
use crate::types::{LeaderEpoch, NodeId, Offset, TopicIdPartition, time};

/// Between two calls of [`PartitionEvents::written`].
const WRITTEN_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct State {
    pub(super) replica: Replica,
    /// It may have been replaced, or its leader, without hearing of it: nothing is served.
    pub(super) isolated: bool,
    /// Closed, because its topic is deleted or has another name now.
    pub(super) is_withdrawn: bool,
    /// The subscribed followers, as leader.
    pub(super) streams: Vec<FollowerStream>,
    /// Where acks go, as follower.
    pub(super) acks: Option<AckStream>,
    /// Wait for the high watermark.
    pub(super) committed: ProduceQueue,
    /// Wait for the own disk.
    pub(super) durable: ProduceQueue,
    pub(super) fetches: FetchQueue,
    /// Wait for the log start of other replicas.
    pub(super) trims: Vec<Trim>,
    /// Followers that came back with a longer log than this leader's, and in which leader epoch.
    pub(super) contests: Vec<(NodeId, LeaderEpoch)>,
    /// The log position was reported for an election, and no leader has sent records since.
    pub(super) was_compared: bool,
    /// The last leader epoch in which this process led.
    pub(super) led_epoch: Option<LeaderEpoch>,
    /// The leader epoch in which nothing more is appended, because the log restarts at the end of its tier.
    pub(super) sealed_epoch: Option<LeaderEpoch>,
    /// In the ISR or the ELR, by the last image.
    pub(super) is_complete: bool,
    /// The partition has a sync quorum, so a follower acknowledges an append before it has synced it, too.
    pub(super) reports_appends: bool,
    pub(super) fresh_copy: Option<FreshCopy>,
    /// The offset at which writes were last seen waiting, and since when.
    pub(super) waiting_at: Option<(Offset, Instant)>,
    /// When the broker was last told of writes.
    written_at: Option<Instant>,
}

/// A replica that is read from.
pub(super) struct Served {
    pub(super) epoch: LeaderEpoch,
    pub(super) high_watermark: Offset,
    /// See [`Leader::is_high_watermark_settled`].
    pub(super) settled: bool,
    pub(super) is_leader: bool,
}

/// A follower that is pushed to.
pub(super) struct FollowerStream {
    pub(super) node: NodeId,
    pub(super) slot: u32,
    pub(super) outbox: Arc<Outbox>,
    pub(super) marked: Marked,
    /// The stream's task is reading from `next_offset` on, without the lock.
    pub(super) is_being_read: bool,
    /// What is pushed next.
    pub(super) next_offset: Offset,
    /// What it was told last.
    pub(super) told: (Offset, Offset),
    /// The offset from which it takes batches for new, and since when.
    pub(super) ages_told: (Offset, Instant),
    /// It subscribed with an empty log.
    pub(super) was_empty: bool,
}

/// How the slot is in its outbox.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Marked {
    No,
    Soon,
    Now,
}

impl FollowerStream {
    pub(super) fn mark(&mut self) {
        match std::mem::replace(&mut self.marked, Marked::Now) {
            Marked::No => self.outbox.mark(self.slot),
            Marked::Soon => self.outbox.hurry(),
            Marked::Now => {}
        }
    }

    /// A log start that it does not know is told, though nothing else has happened.
    pub(super) fn tell_start(&mut self, start: Offset) {
        if self.told.1 != start {
            self.mark_soon();
        }
    }

    pub(super) fn mark_soon(&mut self) {
        if self.marked == Marked::No {
            self.marked = Marked::Soon;
            self.outbox.mark_soon(self.slot);
        }
    }
}

pub(super) struct AckStream {
    pub(super) slot: u32,
    pub(super) outbox: Arc<Outbox>,
    pub(super) marked: bool,
    /// Nothing has come from the leader yet.
    pub(super) is_new: bool,
    pub(super) join_sync: JoinSync,
    /// Of the old batches that the leader is about to push.
    pub(super) ages: Option<Box<ProducerAges>>,
}

impl State {
    pub(super) fn new(replica: Replica) -> Self {
        Self {
            replica,
            isolated: false,
            is_withdrawn: false,
            streams: Vec::new(),
            acks: None,
            committed: ProduceQueue::default(),
            durable: ProduceQueue::default(),
            fetches: FetchQueue::default(),
            trims: Vec::new(),
            contests: Vec::new(),
            was_compared: false,
            led_epoch: None,
            sealed_epoch: None,
            is_complete: false,
            reports_appends: false,
            fresh_copy: None,
            waiting_at: None,
            written_at: None,
        }
    }

    pub(super) fn leader(&mut self, me: NodeId) -> Result<&mut Leader, PartitionError> {
        let refusal = self.refusal(me);
        if self.isolated {
            return Err(refusal());
        }
        self.replica.leader_mut().ok_or_else(refusal)
    }

    /// Makes the error for those who need the leader, if this replica does not serve them.
    fn refusal(&self, me: NodeId) -> impl Fn() -> PartitionError + Copy + use<> {
        let (is_withdrawn, leader) = (self.is_withdrawn, self.replica.current_leader());
        move || if is_withdrawn { topic_deleted() } else { not_leader(me, leader) }
    }

    /// What readers may know of this replica: of the leader, or also of a follower that hears from its leader.
    pub(super) fn served(
        &mut self,
        me: NodeId,
        from_followers: bool,
    ) -> Result<Served, PartitionError> {
        let is_follower = from_followers
            && !self.isolated
            && matches!(self.replica.role(), Role::Follower(follower) if follower.slot().is_some());
        if is_follower {
            let (epoch, high_watermark) =
                (self.replica.leader_epoch(), self.replica.high_watermark());
            return Ok(Served { epoch, high_watermark, settled: false, is_leader: false });
        }
        let leader = self.leader(me)?;
        Ok(Served {
            epoch: leader.epoch(),
            high_watermark: leader.high_watermark(),
            settled: leader.is_high_watermark_settled(),
            is_leader: true,
        })
    }

    #[inline]
    pub(super) fn needs_tick(&self) -> bool {
        !self.committed.is_empty()
            || !self.durable.is_empty()
            || !self.trims.is_empty()
            || matches!(self.replica.role(), Role::Leader(leader) if leader.needs_tick())
    }

    /// A later acknowledgement is wanted, if this replica follows somebody.
    pub(super) fn mark_ack(&mut self) {
        if let Some(acks) = self.acks.as_mut().filter(|acks| !acks.marked) {
            acks.marked = true;
            acks.outbox.mark(acks.slot);
        }
    }

    pub(super) fn forget_streams(&mut self) {
        self.streams.clear();
        self.acks = None;
    }

    /// Of replicas that are not assigned any more.
    pub(super) fn forget_ended_sessions(&mut self) {
        let Role::Leader(leader) = self.replica.role() else { return self.streams.clear() };
        self.streams.retain(|stream| {
            leader.remotes().iter().any(|remote| {
                remote.node == stream.node
                    && remote.session.is_some_and(|session| session.slot == stream.slot)
            })
        });
    }

    pub(super) fn fail_waiters(&mut self, me: NodeId, after: &mut AfterUnlock) {
        self.waiting_at = None;
        let error = self.refusal(me);
        self.committed.fail(error, &mut after.completions);
        self.durable.fail(error, &mut after.completions);
        after.fetches.append(&mut self.fetches.take());
        after.trims.extend(self.trims.drain(..).map(|trim| trim.fail(error())));
    }

    pub(super) fn expire_waiters(&mut self, now: Instant, after: &mut AfterUnlock) {
        let error = || {
            PartitionError::new(
                ErrorCode::RequestTimedOut,
                "written, but not acknowledged before the timeout",
            )
        };
        self.committed.expire(now, error, &mut after.completions);
        self.durable.expire(now, error, &mut after.completions);
    }
}

/// What waits for the lock to be free.
#[derive(Default)]
pub(super) struct AfterUnlock {
    pub(super) completions: Vec<Completion>,
    pub(super) fetches: Vec<Weak<FetchWaiter>>,
    pub(super) trims: Vec<(oneshot::Sender<TrimResult>, TrimResult)>,
    pub(super) propose: bool,
    pub(super) tick: bool,
}

impl AfterUnlock {
    pub(super) fn carry_out(self, id: TopicIdPartition, events: &dyn PartitionEvents) {
        for completion in self.completions {
            completion.send();
        }
        for (waiter, result) in self.trims {
            // Whoever does not wait any more does not need to know.
            let _ = waiter.send(result);
        }
        for waiter in self.fetches.iter().filter_map(Weak::upgrade) {
            waiter.wake();
        }
        if self.propose {
            events.isr_change_wanted(id);
        }
        if self.tick {
            events.tick_wanted(id);
        }
    }
}

impl Partition {
    /// Turns decided effects into answers, wake-ups and marks.
    pub(super) fn take_effects(
        &self,
        state: &mut State,
        effects: Effects,
        after: &mut AfterUnlock,
    ) {
        after.propose |= effects.propose;
        if effects.propose {
            // Who joins the ISR may have records in line behind all that catch up.
            state.streams.iter().for_each(|stream| stream.outbox.change_order());
        }
        let Some(high_watermark) = effects.high_watermark else { return };
        self.log().set_high_watermark_checkpoint(high_watermark);
        let now = time::now();
        if state.written_at.is_none_or(|at| now >= at + WRITTEN_INTERVAL) {
            state.written_at = Some(now);
            self.events.written(self.id);
        }
        let State { replica, streams, committed, fetches, .. } = state;
        if let Role::Leader(leader) = replica.role() {
            committed.complete(
                high_watermark,
                |produced| super::produce::judge(leader, produced),
                &mut after.completions,
            );
        } else if mutated!(AcknowledgeUnderStaleEpoch) {
            committed.complete(high_watermark, Ok, &mut after.completions);
        }
        after.fetches.append(&mut fetches.take());
        for stream in streams {
            stream.tell(high_watermark, self.log().first_offset());
        }
    }
}
