//! Who should have which partitions: the assignors that run on the coordinator.
//!
//! [`uniform`] is balanced and sticky: topics with the same subscribers form a pool; what nobody has goes to the member
//! of the pool that has least, and then partitions move from those with most to those with least, until no move makes
//! it more even. With equal subscriptions nobody has two more than another, and no more moves than that takes.
//! [`range`] gives each member the same slice of each topic, so that partitions of equal number meet in one member.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::sync::Arc;

use crate::types::gather::Gather;
use crate::types::{TopicId, TopicIdPartition};

/// An assignor, by Kafka's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Assignor {
    Uniform,
    Range,
}

/// What an assignor knows of a member.
#[derive(Debug, Clone, Default)]
pub struct Subscriber {
    pub instance_id: Option<Arc<str>>,
    /// Shared, so that members with equal subscriptions are recognised fast.
    pub topics: Arc<BTreeSet<TopicId>>,
    /// What the member was to have so far.
    pub target: Arc<BTreeSet<TopicIdPartition>>,
}

pub type Subscribers = BTreeMap<Arc<str>, Subscriber>;

/// Partitions by member. Every member is in it, and every partition of a topic with subscribers, once.
pub type Assignment = BTreeMap<Arc<str>, BTreeSet<TopicIdPartition>>;

impl Assignor {
    pub const ALL: [Self; 2] = [Self::Uniform, Self::Range];

    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// `counts` are the partitions of each topic that exists.
    pub fn assign(self, members: &Subscribers, counts: &BTreeMap<TopicId, i32>) -> Assignment {
        match self {
            Self::Uniform => uniform(members, counts),
            Self::Range => range(members, counts),
        }
    }
}

impl FromStr for Assignor {
    type Err = ();

    fn from_str(name: &str) -> Result<Self, ()> {
        Self::ALL.into_iter().find(|assignor| assignor.name() == name).ok_or(())
    }
}

fn partitions(topic_id: TopicId, count: i32) -> impl Iterator<Item = TopicIdPartition> {
    (0..count).map(move |partition| TopicIdPartition { topic_id, partition })
}

fn range(members: &Subscribers, counts: &BTreeMap<TopicId, i32>) -> Assignment {
    let mut order: Vec<(&Arc<str>, &Subscriber)> = members.iter().collect();
    // Static members first: their place survives a restart.
    order.sort_by_key(|(id, member)| match &member.instance_id {
        Some(instance) => (false, instance.clone()),
        None => (true, (*id).clone()),
    });
    let mut assignment: Assignment =
        members.keys().map(|id| (id.clone(), BTreeSet::new())).collect();
    for (topic_id, count) in counts {
        let subscribers = order.iter().filter(|(_, member)| member.topics.contains(topic_id));
        let subscribers: Vec<&Arc<str>> = subscribers.map(|(id, _)| *id).collect();
        let mut left = partitions(*topic_id, *count);
        let total = usize::try_from(*count).unwrap_or_default();
        for (position, id) in subscribers.iter().enumerate() {
            let more = usize::from(position < total % subscribers.len());
            let share = left.by_ref().take(total / subscribers.len() + more);
            assignment.entry((*id).clone()).or_default().extend(share);
        }
    }
    assignment
}

/// Topics whose subscribers are the same members, by their positions.
struct Pool {
    topics: BTreeSet<TopicId>,
    members: Vec<usize>,
    /// What each of the members has of these topics.
    owned: BTreeMap<usize, Vec<TopicIdPartition>>,
}

fn uniform(members: &Subscribers, counts: &BTreeMap<TopicId, i32>) -> Assignment {
    let ids: Vec<&Arc<str>> = members.keys().collect();
    let mut pools = pools(members, counts);
    let mut loads = vec![0; ids.len()];
    for pool in &mut pools {
        let unowned = pool.keep_owned(members, counts);
        for (member, owned) in &pool.owned {
            loads[*member] += owned.len();
        }
        // All of the pool's members by what they have; other pools do not change that meanwhile.
        let mut by_load: BTreeSet<_> = pool.members.iter().map(|m| (loads[*m], *m)).gather();
        for partition in unowned {
            let Some((_, least)) = by_load.pop_first() else { break };
            pool.owned.entry(least).or_default().push(partition);
            loads[least] += 1;
            by_load.insert((loads[least], least));
        }
    }
    // Each move makes the sum of squares of loads smaller, so this ends.
    let mut moved = true;
    while moved {
        moved = false;
        for pool in &mut pools {
            moved |= pool.balance(&mut loads);
        }
    }
    let mut assignment: Assignment =
        ids.iter().map(|id| ((*id).clone(), BTreeSet::new())).collect();
    for (member, owned) in pools.into_iter().flat_map(|pool| pool.owned) {
        assignment.entry(ids[member].clone()).or_default().extend(owned);
    }
    assignment
}

/// The pools, those with fewest members first: the others can make up for them.
fn pools(members: &Subscribers, counts: &BTreeMap<TopicId, i32>) -> Vec<Pool> {
    let mut kinds: BTreeMap<&BTreeSet<TopicId>, Vec<usize>> = BTreeMap::new();
    for (position, member) in members.values().enumerate() {
        kinds.entry(&*member.topics).or_default().push(position);
    }
    let mut pools: BTreeMap<Vec<usize>, BTreeSet<TopicId>> = BTreeMap::new();
    for topic in counts.keys() {
        let subscribed = kinds.keys().enumerate().filter(|(_, topics)| topics.contains(topic));
        let subscribed: Vec<usize> = subscribed.map(|(kind, _)| kind).collect();
        if !subscribed.is_empty() {
            pools.entry(subscribed).or_default().insert(*topic);
        }
    }
    let kinds: Vec<Vec<usize>> = kinds.into_values().collect();
    let pool = |(of_kinds, topics): (Vec<usize>, BTreeSet<TopicId>)| Pool {
        topics,
        members: of_kinds.iter().flat_map(|kind| &kinds[*kind]).copied().collect(),
        owned: BTreeMap::new(),
    };
    let mut pools: Vec<Pool> = pools.into_iter().map(pool).collect();
    pools.sort_by_key(|pool| pool.members.len());
    pools
}

impl Pool {
    /// Lets members keep what they have of these topics, and returns what nobody has.
    fn keep_owned(
        &mut self,
        members: &Subscribers,
        counts: &BTreeMap<TopicId, i32>,
    ) -> BTreeSet<TopicIdPartition> {
        let topics = self.topics.iter();
        let mut unowned: BTreeSet<TopicIdPartition> =
            topics.flat_map(|topic| partitions(*topic, counts[topic])).gather();
        let is_member: BTreeSet<usize> = self.members.iter().copied().gather();
        for (position, member) in members.values().enumerate() {
            if is_member.contains(&position) {
                let kept = member.target.iter().filter(|partition| unowned.remove(partition));
                self.owned.insert(position, kept.copied().collect());
            }
        }
        unowned
    }

    /// Moves partitions of these topics from who has most to who has least, while that makes them more even.
    fn balance(&mut self, loads: &mut [usize]) -> bool {
        let mut takers: BTreeSet<_> = self.members.iter().map(|m| (loads[*m], *m)).gather();
        let owners = self.owned.iter().filter(|(_, owned)| !owned.is_empty());
        let mut givers: BTreeSet<_> = owners.map(|(m, _)| (loads[*m], *m)).gather();
        let mut moved = false;
        while let (Some(&(most, giver)), Some(&(least, taker))) = (givers.last(), takers.first()) {
            if most <= least + 1 {
                break;
            }
            let Some(partition) = self.owned.get_mut(&giver).and_then(Vec::pop) else { break };
            self.owned.entry(taker).or_default().push(partition);
            for (member, before, after) in [(giver, most, most - 1), (taker, least, least + 1)] {
                takers.remove(&(before, member));
                givers.remove(&(before, member));
                loads[member] = after;
                takers.insert((after, member));
                if !self.owned[&member].is_empty() {
                    givers.insert((after, member));
                }
            }
            moved = true;
        }
        moved
    }
}

#[cfg(test)]
#[path = "assignor_test.rs"]
mod tests;
