//! The leader's side of a replica stream: who is pushed what.

use std::sync::Arc;
use std::task::Poll;

use super::Partition;
use super::state::{FollowerStream, Marked};
use crate::broker::cold_read;
use crate::broker::streams::outbox::Outbox;
use crate::protocol::ErrorCode;
use crate::protocol::native::{AckedPartition, PushEvent, Subscription};
use crate::replication::{FollowerFetch, LogEnds, Role, Session, SubscribeRefusal};
use crate::storage::Slice;
use crate::types::probes::mark;
use crate::types::{BrokerEpoch, LeaderEpoch, NodeId, Offset, time};

/// What to push to a follower; with an empty slice only the offsets have moved.
#[derive(Debug, Clone)]
pub struct FollowerRead {
    pub fetch_offset: Offset,
    pub slice: Slice,
    pub high_watermark: Offset,
    pub log_start_offset: Offset,
}

impl Partition {
    /// Serves a follower from its fetch offset on, in place of an earlier subscription of the same follower. `outbox` is
    /// its stream's. Slot numbers of one follower process must grow, over all of its streams: a lower one is old news.
    pub fn subscribe(
        &self,
        follower: NodeId,
        broker_epoch: BrokerEpoch,
        subscription: &Subscription,
        outbox: &Arc<Outbox>,
    ) -> Result<(), PushEvent> {
        self.update(|state, context, after| {
            // Before the log start, which retention may raise at any time: it forgets the epochs below.
            let epoch_end = self.log.end_offset_for_epoch(subscription.last_fetched_epoch);
            let ends = self.log_ends();
            let refused = |code| PushEvent::Refused {
                code,
                log_start_offset: ends.start,
                end_offset: ends.end,
            };
            if self.is_contested_by(state, follower, subscription, context) {
                return Err(refused(ErrorCode::NotLeaderOrFollower));
            }
            self.on_follower_start(state, follower, subscription.log_start_offset);
            let slot = subscription.slot;
            let fetch = FollowerFetch {
                node: follower,
                session: Session { slot, broker_epoch },
                leader_epoch: subscription.leader_epoch,
                ends: LogEnds {
                    start: subscription.log_start_offset,
                    end: subscription.fetch_offset,
                    durable: subscription.durable_offset,
                },
                last_fetched_epoch: subscription.last_fetched_epoch,
            };
            let Some(leader) = state.replica.leader_mut() else {
                return Err(refused(ErrorCode::NotLeaderOrFollower));
            };
            let is_current = subscription.leader_epoch == leader.epoch();
            let restart = is_current.then(|| self.restart_point(follower, subscription));
            if restart == Some(Poll::Pending) {
                return Err(refused(ErrorCode::UnknownLeaderEpoch));
            }
            if let Some(Poll::Ready(Some(log_start_offset))) = restart {
                mark!("a follower skips the records in the bucket");
                let code = ErrorCode::OffsetOutOfRange;
                return Err(PushEvent::Refused { code, log_start_offset, end_offset: ends.end });
            }
            // It may not have heard of the log start yet, and nobody joins with records that could not be compared.
            let news = leader.on_log(self.leader_ends(), context);
            let subscribed = leader.on_subscribe(ends.start, &fetch, |_| epoch_end, context);
            self.take_effects(state, news, after);
            let effects = match subscribed {
                Ok(effects) => effects,
                Err(SubscribeRefusal::Diverging { epoch, end_offset }) => {
                    return Err(PushEvent::Diverging { epoch, end_offset });
                }
                Err(SubscribeRefusal::Superseded) => {
                    return Err(refused(ErrorCode::NotLeaderOrFollower));
                }
                Err(SubscribeRefusal::Code(code)) => return Err(refused(code)),
            };
            self.hold_compaction(state);
            // Perhaps it comes back because what it was pushed is not what was written.
            self.log.look_again_from(subscription.fetch_offset);
            state.streams.retain(|stream| stream.node != follower);
            let mut stream = FollowerStream {
                node: follower,
                slot,
                outbox: Arc::clone(outbox),
                marked: Marked::No,
                is_being_read: false,
                next_offset: subscription.fetch_offset,
                told: (-1, -1),
                ages_told: (subscription.fetch_offset, time::now()),
                was_empty: subscription.last_fetched_epoch == LeaderEpoch::NONE,
            };
            // If there is nothing to push, it still learns the high watermark.
            stream.mark();
            state.streams.reserve_exact(1);
            state.streams.push(stream);
            self.take_effects(state, effects, after);
            Ok(())
        })
    }

    /// Whether the follower is in the ISR, as far as this leader knows.
    pub fn is_in_sync(&self, follower: NodeId) -> bool {
        match self.state.lock().replica.role() {
            Role::Leader(leader) => leader.isr().maximal_contains(follower),
            Role::Follower(_) => false,
        }
    }

    /// The outbox and the slot of a subscribed follower.
    #[cfg(test)]
    pub(in crate::broker) fn stream_to_follower(&self, node: NodeId) -> Option<(Arc<Outbox>, u32)> {
        let state = self.state.lock();
        let stream = state.streams.iter().find(|stream| stream.node == node)?;
        Some((stream.outbox.clone(), stream.slot))
    }

    /// The follower has dropped the slot, or its stream has ended.
    pub fn unsubscribe(&self, follower: NodeId, slot: u32) {
        self.update(|state, _, _| {
            state.streams.retain(|stream| (stream.node, stream.slot) != (follower, slot));
            if let Some(leader) = state.replica.leader_mut() {
                leader.on_unsubscribe(follower, slot);
            }
        });
    }

    /// The next thing to push to a subscribed follower, at most `size_max` bytes of it unless the first batch is larger.
    /// `None` when there is nothing, or no such subscription. When more is left, the slot is marked again. After an
    /// error the subscription has ended, and the follower is to be told.
    pub fn read_for_follower(
        &self,
        follower: NodeId,
        slot: u32,
        size_max: usize,
    ) -> Result<Option<FollowerRead>, PushEvent> {
        let (from, told, high_watermark) = {
            let mut state = self.state.lock();
            let high_watermark = state.replica.high_watermark();
            let Some(stream) = state.stream_mut(follower, slot) else { return Ok(None) };
            (stream.marked, stream.is_being_read) = (Marked::No, true);
            (stream.next_offset, stream.told, high_watermark)
        };
        let (ends, first) = (self.log_ends(), self.log.first_offset());
        let read = || self.log.read(from, ends.end, size_max, true);
        let slice = cold_read::run_now(!self.log.is_recent(from), read).map_err(|error| {
            self.unsubscribe(follower, slot);
            PushEvent::Refused {
                code: error.code(),
                log_start_offset: ends.start,
                end_offset: ends.end,
            }
        })?;
        let mut state = self.state.lock();
        // If the subscription is over, so is this leadership perhaps: what was read may be of the next one.
        let Some(stream) = state.stream_mut(follower, slot) else { return Ok(None) };
        stream.is_being_read = false;
        if slice.is_empty() && told == (high_watermark, first) {
            return Ok(None);
        }
        stream.told = (high_watermark, first);
        if !slice.is_empty() {
            stream.next_offset = slice.next_offset;
            if slice.next_offset < ends.end {
                stream.mark();
            }
        }
        if told == (-1, -1) {
            self.tell_tiered_to(stream);
            self.tell_log_start(&state, follower, from, ends.start);
        }
        if from < high_watermark
            && let Some(stream) = state.stream_mut(follower, slot)
            && (told == (-1, -1) || stream.has_outdated_ages())
        {
            self.tell_live_producers(stream);
        }
        Ok(Some(FollowerRead {
            fetch_offset: from,
            slice,
            high_watermark,
            log_start_offset: first,
        }))
    }

    /// A follower's progress. An ack of an earlier subscription is dropped.
    pub fn on_ack(&self, follower: NodeId, ack: &AckedPartition) {
        self.update(|state, context, after| {
            self.on_follower_start(state, follower, ack.log_start_offset);
            let Some(leader) = state.replica.leader_mut() else { return };
            let ends = LogEnds {
                start: ack.log_start_offset,
                end: ack.end_offset,
                durable: ack.durable_offset,
            };
            let effects = leader.on_ack(follower, ack.slot, ends, context);
            self.take_effects(state, effects, after);
            self.hold_compaction(state);
            self.settle_trims(state, context, after);
        });
    }
}

impl super::state::State {
    fn stream_mut(&mut self, follower: NodeId, slot: u32) -> Option<&mut FollowerStream> {
        self.streams.iter_mut().find(|stream| (stream.node, stream.slot) == (follower, slot))
    }
}
