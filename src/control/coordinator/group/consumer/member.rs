//! A member: what it asked for, and what it has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use crate::types::{TopicId, TopicIdPartition};

pub type Partitions = BTreeSet<TopicIdPartition>;

/// As `by_topic` takes them.
pub(super) fn parts(id: &TopicIdPartition) -> (TopicId, i32) {
    (id.topic_id, id.partition)
}

/// What a member said of itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subscription {
    pub instance_id: Option<Arc<str>>,
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub topics: BTreeSet<Arc<str>>,
    /// All of whose matches it subscribes to.
    pub regex: Option<Arc<str>>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<Arc<str>>,
    /// Of a member that speaks the classic protocol.
    pub classic: Option<ClassicMember>,
}

/// What a member of the classic protocol can do.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClassicMember {
    pub session_timeout_ms: i32,
    /// Names of assignors, preferred first, and the member's subscription for each.
    pub protocols: Vec<(Arc<str>, Bytes)>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum MemberState {
    /// It has what it should have at its epoch.
    #[default]
    Stable,
    /// It must give up partitions before it goes on to the next epoch.
    UnrevokedPartitions,
    /// It waits for partitions that others must give up.
    UnreleasedPartitions,
}

/// What a member has. A partition is in `assigned` or `revoking` of at most one member (replication.md 7.24).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Current {
    pub epoch: i32,
    /// The epoch before: a member that has not got the last reply comes with it.
    pub previous_epoch: i32,
    pub state: MemberState,
    /// With the epoch at which the member got each: what it commits in a later epoch is still its own (KIP-1251).
    pub assigned: BTreeMap<TopicIdPartition, i32>,
    /// What it must give up.
    pub revoking: BTreeMap<TopicIdPartition, i32>,
}

impl MemberState {
    /// As records have it.
    pub fn number(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::UnrevokedPartitions => 1,
            Self::UnreleasedPartitions => 2,
        }
    }

    pub fn from_number(number: i8) -> Option<Self> {
        [Self::Stable, Self::UnrevokedPartitions, Self::UnreleasedPartitions]
            .into_iter()
            .find(|state| state.number() == number)
    }
}

impl Current {
    /// All that nobody else may have.
    pub fn held(&self) -> impl Iterator<Item = &TopicIdPartition> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    pub fn is_reconciled_to(&self, epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == epoch
    }

    /// The next step towards `target`, which is that of `target_epoch`. `owned` is what the member says that it has,
    /// where it says so, and `is_free` is about what neither it nor another member holds. Where nothing can be done,
    /// the result equals `self`.
    pub fn reconciled(
        &self,
        target_epoch: i32,
        target: &Partitions,
        owned: Option<&Partitions>,
        is_free: impl Fn(&TopicIdPartition) -> bool,
    ) -> Self {
        let owns = |revoking: &BTreeMap<TopicIdPartition, i32>| {
            owned.is_none_or(|owned| revoking.keys().any(|partition| owned.contains(partition)))
        };
        let epoch = match self.state {
            MemberState::Stable if self.epoch == target_epoch => return self.clone(),
            MemberState::UnrevokedPartitions if owns(&self.revoking) => return self.clone(),
            // What it gave up is behind it, though more may follow.
            MemberState::UnrevokedPartitions => self.epoch + 1,
            MemberState::Stable | MemberState::UnreleasedPartitions => self.epoch,
        };
        let (mut assigned, revoking): (BTreeMap<_, _>, BTreeMap<_, _>) =
            self.assigned.iter().partition(|(partition, _)| target.contains(*partition));
        if !revoking.is_empty() && owns(&revoking) {
            let state = MemberState::UnrevokedPartitions;
            return self.at(epoch, state, assigned, revoking);
        }
        let missing = target.iter().filter(|partition| !assigned.contains_key(*partition));
        // What it still held until now is free for it, too.
        let is_free = |partition: &TopicIdPartition| {
            is_free(partition) || self.revoking.contains_key(partition)
        };
        let (free, taken): (Vec<_>, Vec<_>) = missing.copied().partition(is_free);
        assigned.extend(free.into_iter().map(|partition| (partition, target_epoch)));
        let state = match taken.is_empty() {
            true => MemberState::Stable,
            false => MemberState::UnreleasedPartitions,
        };
        self.at(target_epoch, state, assigned, BTreeMap::new())
    }

    fn at(
        &self,
        epoch: i32,
        state: MemberState,
        assigned: BTreeMap<TopicIdPartition, i32>,
        revoking: BTreeMap<TopicIdPartition, i32>,
    ) -> Self {
        // A member that waits comes here again and again; its epoch before the last change stays what it was.
        let previous_epoch = if epoch == self.epoch { self.previous_epoch } else { self.epoch };
        Self { epoch, previous_epoch, state, assigned, revoking }
    }
}
