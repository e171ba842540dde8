//! Consumer groups whose assignment the coordinator makes (KIP-848, replication.md 4.3).
//!
//! Three epochs follow one another. The *group epoch* grows when members or what they subscribe to change. The
//! *assignment epoch* is the group epoch that the targets of all members were made for. The *member epoch* is the
//! assignment epoch that a member has come to: it gives up what is not in its target while it stays at its epoch, goes on
//! to the next one, and gets what others have given up.
//!
//! ```text
//!                  target without what it has            gave it up, all of its target is free
//!        Stable ------------------------------> Unrevoked --------------------------------> Stable
//!           \                                      |  gave it up, others hold some             ^
//!            \ target with what others hold        v                                           |
//!             +------------------------------> Unreleased -------------------------------------+
//! ```
//! [`ConsumerGroup`] is what the records of a group make; [`Plan`] is a copy that a decision goes ahead in, so that each
//! step sees the ones before. Records come out; they change the group itself only by [`ConsumerGroup::replay`].
//!
//! Invariant: a partition is assigned to, or being revoked from, at most one member at a time (replication.md 7.24).

mod assignor;
mod cause;
mod classic;
#[cfg(test)]
mod classic_test;
mod describe;
mod footprint;
mod groups;
mod heartbeat;
mod leave;
mod member;
mod migration;
mod offsets;
mod record;
#[cfg(test)]
mod simulation_test;
mod patterns;
mod subscription;
#[cfg(test)]
mod table_test;
#[cfg(test)]
mod testing;

use std::sync::Arc;

use imbl::OrdMap;

pub(super) use classic::{CONSUMER_PROTOCOL, Told, read_subscription};
pub use patterns::{Matches, RegexScope};

pub use assignor::{Assignment, Assignor, Subscriber, Subscribers};
pub use groups::ConsumerGroups;
pub use heartbeat::{Client, check_heartbeat};
pub use member::{ClassicMember, Current, MemberState, Partitions, Subscription};
pub use offsets::Committer;
pub use record::{ConsumerRecord, GroupEpoch, ResolvedRegex};

use crate::coordinator::{Context, CoordinatorRecord};
use crate::types::{TimestampMs, TopicIdPartition};

/// The durable state of one group. Copies are cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsumerGroup {
    epoch: GroupEpoch,
    assignment_epoch: i32,
    /// When the targets were made, or the last member went.
    assigned_ms: TimestampMs,
    members: OrdMap<Arc<str>, Arc<Subscription>>,
    targets: OrdMap<Arc<str>, Arc<Partitions>>,
    currents: OrdMap<Arc<str>, Arc<Current>>,
    regexes: OrdMap<Arc<str>, Arc<ResolvedRegex>>,
    /// Made of the maps above: static members by instance id, who holds what, and how many members name a topic or a
    /// regular expression.
    instances: OrdMap<Arc<str>, Arc<str>>,
    holders: OrdMap<TopicIdPartition, Arc<str>>,
    topics_named: OrdMap<Arc<str>, usize>,
    regexes_named: OrdMap<Arc<str>, usize>,
    /// For `footprint`: the bytes of members and names, and the partitions in all targets.
    counted: usize,
    targeted: usize,
}

/// A time-out of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// It must be heard of until then.
    Session,
    /// It must have given up what it has to until then.
    Rebalance,
    /// Of the classic protocol: it must have joined again until then. Begun once, however often it is told.
    Join,
    /// Of the classic protocol: it must have fetched its assignment until then.
    Sync,
}

/// From when on a time-out runs, or that it does not.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TimerChange {
    pub member: Arc<str>,
    pub timer: Timer,
    pub after_ms: Option<i32>,
}

/// What a decision does: records to write, and time-outs to set at once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision<R> {
    pub records: Vec<CoordinatorRecord>,
    pub timers: Vec<TimerChange>,
    /// What the records make of the group.
    pub after: ConsumerGroup,
    pub reply: R,
}

/// What holds for one group. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerSettings {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub size_max: usize,
    /// Those that members may choose; the first is what they get otherwise.
    pub assignors: Vec<Assignor>,
}

impl Default for ConsumerSettings {
    /// Kafka's.
    fn default() -> Self {
        Self {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            size_max: usize::MAX,
            assignors: Assignor::ALL.to_vec(),
        }
    }
}

impl ConsumerGroup {
    /// Applies a fact: the only way to change this. Facts may come in any order that compaction leaves.
    pub fn replay(&mut self, record: ConsumerRecord) {
        self.count_size(&record);
        match record {
            ConsumerRecord::Epoch(epoch) => self.epoch = epoch.unwrap_or_default(),
            ConsumerRecord::TargetEpoch(epoch) => {
                (self.assignment_epoch, self.assigned_ms) = epoch.unwrap_or_default();
            }
            ConsumerRecord::Member(id, subscription) => self.replay_member(id, subscription),
            ConsumerRecord::Target(id, target) => put(&mut self.targets, id, target),
            ConsumerRecord::Current(id, current) => self.replay_current(id, current),
            ConsumerRecord::Regex(regex, resolved) => put(&mut self.regexes, regex, resolved),
            ConsumerRecord::PartitionMetadata => {}
        }
    }

    fn replay_member(&mut self, id: Arc<str>, mut subscription: Option<Arc<Subscription>>) {
        if let Some(new) = &mut subscription {
            self.share_names(new);
        }
        if let Some(old) = self.members.remove(&id) {
            self.count(&old, |count| count.saturating_sub(1));
            if let Some(instance) = &old.instance_id
                && self.instances.get(instance) == Some(&id)
            {
                self.instances.remove(instance);
            }
        }
        if let Some(new) = subscription {
            self.count(&new, |count| count + 1);
            if let Some(instance) = &new.instance_id {
                self.instances.insert(instance.clone(), id.clone());
            }
            self.members.insert(id, new);
        }
    }

    fn count(&mut self, subscription: &Subscription, change: fn(usize) -> usize) {
        let named = [&mut self.topics_named, &mut self.regexes_named];
        let topics: Vec<&Arc<str>> = subscription.topics.iter().collect();
        let regexes: Vec<&Arc<str>> = subscription.regex.iter().collect();
        for (counts, names) in named.into_iter().zip([topics, regexes]) {
            for name in names {
                let before = counts.get(name).copied().unwrap_or_default();
                let (after, size) = (change(before), footprint::NAME_SIZE + name.len());
                self.counted = self.counted + size * after.min(1) - size * before.min(1);
                match after {
                    0 => counts.remove(name),
                    count => counts.insert(name.clone(), count),
                };
            }
        }
    }

    fn replay_current(&mut self, id: Arc<str>, current: Option<Arc<Current>>) {
        for partition in self.currents.get(&id).into_iter().flat_map(|old| old.held()) {
            if self.holders.get(partition) == Some(&id) {
                self.holders.remove(partition);
            }
        }
        for partition in current.iter().flat_map(|new| new.held()) {
            self.holders.insert(*partition, id.clone());
        }
        put(&mut self.currents, id, current);
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn has_member(&self, id: &str) -> bool {
        self.members.contains_key(id)
    }

    /// Since when, by the wall clock; only of an empty group.
    pub fn empty_since_ms(&self) -> Option<TimestampMs> {
        self.is_empty().then_some(self.assigned_ms)
    }

    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// What the member has; nothing, at epoch 0, when it is new.
    fn current(&self, member: &str) -> Arc<Current> {
        self.currents.get(member).cloned().unwrap_or_default()
    }

    fn target(&self, member: &str) -> Arc<Partitions> {
        self.targets.get(member).cloned().unwrap_or_default()
    }
}

fn put<V>(map: &mut OrdMap<Arc<str>, Arc<V>>, key: Arc<str>, value: Option<Arc<V>>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

/// A decision in the making: a copy of the group that every record is applied to when it is decided.
struct Plan<'a> {
    name: &'a str,
    group: ConsumerGroup,
    context: &'a Context<'a>,
    settings: &'a ConsumerSettings,
    records: Vec<CoordinatorRecord>,
    timers: Vec<TimerChange>,
}

impl<'a> Plan<'a> {
    fn new(
        name: &'a str,
        group: &ConsumerGroup,
        context: &'a Context<'a>,
        settings: &'a ConsumerSettings,
    ) -> Self {
        let (records, timers) = (Vec::new(), Vec::new());
        Self { name, group: group.clone(), context, settings, records, timers }
    }

    fn write(&mut self, record: ConsumerRecord) {
        self.records.push(record.encode(self.name));
        self.group.replay(record);
    }

    fn set_timer(&mut self, member: &Arc<str>, timer: Timer, after_ms: Option<i32>) {
        self.timers.push(TimerChange { member: member.clone(), timer, after_ms });
    }

    fn done<R>(self, reply: R) -> Decision<R> {
        Decision { records: self.records, timers: self.timers, after: self.group, reply }
    }
}
