//! One replica of one partition on this broker: its log, its role, and who waits for it.
//!
//! Rules live in `replication`; this is their shell. Every event takes one short lock, appends if it must, lets the
//! state machine decide, and carries out the effects (answers, wake-ups, marks) once the lock is free. Called by the
//! front ends through `Broker`, by the replica streams, by the reconciler and by the flusher.
//!
//! Invariant: under the lock there is no waiting except for the append itself, and no call back into this partition.
//! An idle partition has no task and no timer: one whose state time may change asks to be ticked.

mod blocked;
mod catch_up;
mod comparison;
mod coordinate;
mod error;
mod events;
mod fetch;
mod follow;
mod isr;
mod later_start;
mod lead;
mod mirror;
#[cfg(test)]
mod partition_test;
mod produce;
mod producer_state;
mod stage;
mod state;
mod sync_quorum;
mod tiered;
mod transactions;
mod trim;
pub(super) mod unread;

use std::fmt;
use std::slice;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use arc_swap::ArcSwapOption;

pub use error::{FollowerError, NextStep};
pub use events::PartitionEvents;
pub use fetch::{FetchLimits, FetchedSlice};
pub use isr::AlterReply;
pub(super) use later_start::CopyAgain;
pub use lead::FollowerRead;
pub(super) use mirror::MirrorRole;
pub use produce::ProduceOutcome;
pub(super) use producer_state::{LiveProducers, LogStart};
pub use tiered::TierQuery;
pub(super) use tiered::{LeaderBase, Tiered, UploadAgain};
pub use trim::TrimResult;

use self::blocked::StateLock;
use self::state::{AfterUnlock, State};
use super::disk_watch;
use super::metrics::topic_metrics::Traffic;
use crate::metadata::PartitionImage;
use crate::metadata::config::TopicConfig;
use crate::replication::{Context, LogEnds, Replica, Role, RoleChange, Settings, Timing};
use crate::storage::PartitionLog;
use crate::types::probes::mutated;
use crate::types::{LeaderEpoch, NodeId, Offset, TopicIdPartition, TopicPartition, time};

pub struct Partition {
    id: TopicIdPartition,
    me: NodeId,
    log: Arc<PartitionLog>,
    events: Arc<dyn PartitionEvents>,
    /// Set while the broker ticks this partition.
    ticking: AtomicBool,
    state: StateLock,
    mirror: ArcSwapOption<MirrorRole>,
    /// The counters of its topic, from its first traffic on.
    pub(super) traffic: OnceLock<Arc<Traffic>>,
    /// Set before the log has a tier.
    pub(super) tier: OnceLock<Arc<super::tier::Replica>>,
    /// Follows the role, for readers that take no lock. It is reset before a former leader's log is cut.
    led_epoch: AtomicI32,
    is_closed: AtomicBool,
}

/// A partition as this broker sees it, for display and metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionStatus {
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub high_watermark: Offset,
    pub ends: LogEnds,
    /// As the leader knows it; `None` elsewhere.
    pub leading: Option<LeadingStatus>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeadingStatus {
    pub isr: Vec<NodeId>,
    pub min_isr: usize,
    /// The other replicas, and where their logs end as far as is known.
    pub followers: Vec<(NodeId, Option<Offset>)>,
}

impl Partition {
    /// Without a role until the first image is applied.
    pub fn new(
        me: NodeId,
        log: Arc<PartitionLog>,
        timing: Timing,
        events: Arc<dyn PartitionEvents>,
    ) -> Arc<Self> {
        let (id, topic) = (log.id(), log.config());
        let high_watermark =
            log.high_watermark_checkpoint().min(log.end_offset()).max(log.start_offset());
        let replica = Replica::new(me, id, high_watermark, Settings { topic, timing });
        let state = StateLock::new(State::new(replica));
        let (ticking, mirror, traffic, tier, is_closed) = Default::default();
        let led_epoch = AtomicI32::new(LeaderEpoch::NONE.0);
        Arc::new(Self { id, me, log, events, ticking, state, mirror, traffic, tier, led_epoch, is_closed })
    }

    pub fn id(&self) -> TopicIdPartition {
        self.id
    }

    pub fn name(&self) -> &TopicPartition {
        self.log.name()
    }

    pub fn log(&self) -> &Arc<PartitionLog> {
        &self.log
    }

    /// Follows the image; never one from before this process was registered, under which it may have led with a log that
    /// it has lost the end of. When the result is a new leader epoch under another leader, the caller subscribes there.
    pub fn apply_image(&self, image: &PartitionImage) -> RoleChange {
        self.log.set_incoming(image.adding.contains(&self.me) && !image.isr.contains(&self.me));
        self.update(|state, context, after| {
            let declined = self.decline_outdated_epoch(image);
            let declined = declined.or_else(|| self.yield_to_tier(state, image, after));
            let ends = self.log_ends();
            let image = declined.as_ref().unwrap_or(image);
            let applied = state.replica.apply_image(image, ends, context);
            let led = state.replica.leader_mut().map_or(LeaderEpoch::NONE, |it| it.epoch());
            self.set_led_epoch(led);
            let heard = if image.leader == self.me {
                &image.isr[..]
            } else {
                slice::from_ref(&image.leader)
            };
            state.isolated = !self.events.may_serve(heard) || self.events.is_outdated(self.id);
            if applied.change != RoleChange::Ignored {
                state.is_complete = image.isr.contains(&self.me) || image.elr.contains(&self.me);
                self.hold_compaction(state);
            }
            match applied.change {
                RoleChange::Leader { epoch, new_epoch: true } => {
                    state.forget_streams();
                    (state.was_compared, state.led_epoch) = (false, Some(epoch));
                    self.log.assign_epoch(epoch, ends.end);
                    if ends.durable < ends.end {
                        self.log.flush_soon();
                    }
                }
                RoleChange::Leader { new_epoch: false, .. } => state.forget_ended_sessions(),
                RoleChange::Follower { new_epoch: true, .. } | RoleChange::NoLeader => {
                    state.forget_streams();
                    after.fetches.append(&mut state.fetches.take());
                    if mutated!(TruncateToHighWatermark) {
                        let _ = self.log.truncate_to(state.replica.high_watermark());
                    }
                }
                RoleChange::Follower { .. } | RoleChange::Ignored => {}
            }
            if applied.change == RoleChange::NoLeader {
                self.events.comparison_wanted(self.id);
            }
            if applied.lost_leadership && !mutated!(AcknowledgeUnderStaleEpoch) {
                state.fail_waiters(self.me, after);
            }
            self.take_effects(state, applied.effects, after);
            self.follow_sync_quorum(state, context, after);
            applied.change
        })
    }

    /// Takes over the topic's configs.
    pub fn update_config(&self, topic: Arc<TopicConfig>) {
        self.log.update_config(Arc::clone(&topic));
        self.update(|state, context, after| {
            let settings = Settings { topic, ..state.replica.settings().clone() };
            let effects = state.replica.set_settings(settings, context);
            self.take_effects(state, effects, after);
            self.follow_sync_quorum(state, context, after);
        });
        self.on_durable();
    }

    /// Stops serving, before the log is deleted or closed. Whoever waits is told that the leader is elsewhere.
    pub fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.update(|state, _, after| {
            self.set_led_epoch(LeaderEpoch::NONE);
            state.replica.resign();
            state.forget_streams();
            state.fail_waiters(self.me, after);
        });
    }

    /// As [`Partition::close`], because the topic is deleted or renamed. Requests under way are told that it is unknown.
    pub(super) fn withdraw(&self) {
        self.state.lock().is_withdrawn = true;
        self.close();
    }

    pub(super) fn is_withdrawn(&self) -> bool {
        self.state.lock().is_withdrawn
    }

    /// More of the log is on disk, or a later log start: called on the threads of the log directory.
    pub fn on_durable(&self) {
        self.update(|state, context, after| {
            let ends = self.leader_ends();
            match state.replica.role_mut() {
                Role::Leader(leader) => {
                    let effects = leader.on_log(ends, context);
                    state.durable.complete(ends.durable, Ok, &mut after.completions);
                    self.take_effects(state, effects, after);
                    for stream in &mut state.streams {
                        stream.tell_start(ends.start);
                    }
                    self.settle_trims(state, context, after);
                }
                Role::Follower(_) => state.mark_ack(),
            }
        });
    }

    /// Others have begun or ceased to vouch for this broker.
    pub fn on_isolation(&self) {
        self.update(|state, _, after| {
            let before = state.isolated;
            state.isolated = match state.replica.role() {
                Role::Leader(leader) => !self.events.may_serve(leader.isr().committed()),
                Role::Follower(follower) => {
                    follower.leader().is_some_and(|leader| !self.events.may_serve(&[leader]))
                }
            };
            state.isolated |= self.events.is_outdated(self.id);
            if state.isolated && !before {
                state.fail_waiters(self.me, after);
            }
        });
    }

    /// This broker was not served until now.
    pub fn on_stall(&self, now: Instant) {
        if let Some(leader) = self.state.lock().replica.leader_mut() {
            leader.on_stall(now);
        }
    }

    /// Time has passed. Says whether time may still change something: whether to tick again. The broker takes its whole
    /// set of partitions to tick, ticks each, and puts those back that say so.
    pub fn on_tick(&self, now: Instant) -> bool {
        self.update_at(now, |state, context, after| {
            self.watch_waiting_writes(state, now);
            state.expire_waiters(now, after);
            self.settle_later_starts(state);
            if let Some(leader) = state.replica.leader_mut() {
                let effects = leader.on_tick(context);
                if let Some(change) = leader.take_quorum_change() {
                    self.events.quorum_change_wanted(self.id, change);
                }
                self.take_effects(state, effects, after);
            }
            self.settle_trims(state, context, after);
            let again = state.needs_tick();
            // Whoever needs the next tick gets it by the answer, not by asking again.
            self.ticking.store(again, Ordering::Relaxed);
            again
        })
    }

    pub fn high_watermark(&self) -> Offset {
        self.state.lock().replica.high_watermark()
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.state.lock().replica.leader_epoch()
    }

    pub fn is_leader(&self) -> bool {
        matches!(self.state.lock().replica.role(), Role::Leader(_))
    }

    pub fn status(&self) -> PartitionStatus {
        let state = self.state.lock();
        let leading = match state.replica.role() {
            Role::Leader(leader) => Some(LeadingStatus {
                isr: leader.isr().committed().to_vec(),
                min_isr: leader.min_isr(),
                followers: leader.remotes().iter().map(|r| (r.node, r.end_offset())).collect(),
            }),
            Role::Follower(_) => None,
        };
        PartitionStatus {
            leader: state.replica.current_leader().map(|(leader, _)| leader),
            leader_epoch: state.replica.leader_epoch(),
            high_watermark: state.replica.high_watermark(),
            ends: self.log_ends(),
            leading,
        }
    }

    fn set_led_epoch(&self, epoch: LeaderEpoch) {
        if self.led_epoch.swap(epoch.0, Ordering::AcqRel) != epoch.0 {
            self.log.set_leader(epoch != LeaderEpoch::NONE);
        }
    }

    /// The durable end first: it never passes the end that is read after it.
    fn log_ends(&self) -> LogEnds {
        let durable = self.log.durable_end_offset();
        LogEnds { start: self.log.start_offset(), end: self.log.end_offset(), durable }
    }

    /// Runs one event under the lock, and what it asks for after it.
    fn update<R>(&self, event: impl FnOnce(&mut State, Context<'_>, &mut AfterUnlock) -> R) -> R {
        self.update_at(time::now(), event)
    }

    fn update_at<R>(
        &self,
        now: Instant,
        event: impl FnOnce(&mut State, Context<'_>, &mut AfterUnlock) -> R,
    ) -> R {
        let active = |node| {
            let epoch = self.events.active_broker_epoch(node);
            epoch.filter(|_| node == self.me || !self.events.is_sidelined(node, self.id))
        };
        let context = Context { now, active: &active };
        let mut after = AfterUnlock::default();
        let result = {
            let mut state = self.state.lock();
            let result = disk_watch::on_log(&self.log, || event(&mut state, context, &mut after));
            if !self.ticking.load(Ordering::Relaxed) && state.needs_tick() {
                self.ticking.store(true, Ordering::Relaxed);
                after.tick = true;
            }
            result
        };
        after.carry_out(self.id, &*self.events);
        result
    }
}

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Partition").field("id", &self.id).finish_non_exhaustive()
    }
}
