//! The assignment that the planner works on: which brokers hold each partition, and the load that follows from it.

use std::collections::{BTreeMap, BTreeSet};

use super::{BrokerLoad, BrokerOutlook, DiskUsage};
use crate::controller::reassignment::without;
use crate::metadata::operations::PlannedMove;
use crate::metadata::{MetadataImage, PartitionImage};
use crate::types::gather::Gather;
use crate::types::probes::regressed;
use crate::types::{NodeId, TopicIdPartition};

/// The cap on a partition's reported size in bytes. It keeps the sums of sizes from overflowing.
const SIZE_MAX: u64 = 1 << 44;
/// The value that stands for 100% in [`Broker::share`], the fraction of all replicas and bytes that a broker should
/// hold.
pub(super) const WHOLE_SHARE: i64 = 1 << 24;

#[derive(Clone)]
pub(super) struct Broker<'a> {
    pub(super) id: NodeId,
    pub(super) rack: Option<&'a str>,
    /// True if the broker is active and not being decommissioned, so that it may receive replicas.
    pub(super) is_target: bool,
    /// True if the broker is being decommissioned or is unregistered. A move that keeps or adds a replica on it may
    /// never end.
    pub(super) is_gone: bool,
    /// The broker's replica count, preferred leader count and bytes under the planned assignment. Includes `padding`,
    /// the artificial load that makes up for smaller disks.
    pub(super) load: BrokerLoad,
    /// The fraction of all replicas and bytes that the broker should hold, given the size of its disks. [`WHOLE_SHARE`]
    /// is 100%.
    pub(super) share: i64,
    /// Artificial load for a broker with smaller disks: the amount by which its fair share of the cluster's load is
    /// below the largest broker's. With it, equal loads fill all disks to the same percentage.
    pub(super) padding: BrokerLoad,
    /// The highest `load.bytes` for which the broker has disk space.
    bytes_max: u64,
}

impl Broker<'_> {
    fn real_load(&self) -> BrokerLoad {
        BrokerLoad {
            bytes: self.load.bytes.saturating_sub(self.padding.bytes),
            replicas: self.load.replicas - self.padding.replicas,
            ..self.load
        }
    }
}

#[derive(Clone)]
pub(super) struct Partition<'a> {
    pub(super) id: TopicIdPartition,
    pub(super) state: &'a PartitionImage,
    pub(super) size: u64,
    /// The partition's replicas as indexes into [`Layout::brokers`], the preferred leader first. Changed only by
    /// [`Layout::assign`].
    pub(super) replicas: Vec<usize>,
    /// True if the plan replaces the partition's reassignment in progress.
    pub(super) is_taken_over: bool,
}

impl Partition<'_> {
    /// Whether the planner may move this partition. A partition that is being reassigned counts with its target
    /// replicas, and is movable only if the plan replaces that reassignment.
    pub(super) fn is_movable(&self) -> bool {
        self.is_taken_over || !self.state.is_moving()
    }
}

#[derive(Clone)]
pub(super) struct Layout<'a> {
    /// All brokers, sorted by id. Includes unregistered brokers that hold replicas.
    pub(super) brokers: Vec<Broker<'a>>,
    /// All partitions, sorted by topic id and partition number.
    pub(super) partitions: Vec<Partition<'a>>,
}

impl<'a> Layout<'a> {
    pub(super) fn new(image: &'a MetadataImage, usage: &DiskUsage, leaving: &[NodeId]) -> Self {
        let holders =
            image.topics.values().flat_map(|it| &it.partitions).flat_map(|it| &it.replicas);
        let mut ids: BTreeSet<NodeId> = image.brokers.keys().copied().gather();
        ids.extend(holders);
        let places: BTreeMap<_, _> = ids.iter().copied().zip(0..).gather();
        let brokers = ids.into_iter().map(|id| Broker {
            id,
            rack: image.broker(id).and_then(|it| it.registration.rack.as_deref()),
            is_target: image.is_active(id) && !leaving.contains(&id),
            is_gone: image.broker(id).is_none() || leaving.contains(&id),
            load: BrokerLoad::default(),
            share: 0,
            padding: BrokerLoad::default(),
            bytes_max: u64::MAX,
        });
        let mut layout = Self { brokers: brokers.collect(), partitions: Vec::new() };
        for topic in image.topics.values() {
            let sizes = usage.sizes.get(&*topic.name);
            for (partition, state) in (0..).zip(&topic.partitions) {
                let size =
                    sizes.and_then(|it| it.get(&partition)).map_or(0, |it| SIZE_MAX.min(*it));
                let id = TopicIdPartition { topic_id: topic.topic_id, partition };
                let (replicas, is_taken_over) = (Vec::new(), false);
                layout.partitions.push(Partition { id, state, size, replicas, is_taken_over });
                let replicas = without(&state.replicas, &state.removing);
                layout.assign(
                    layout.partitions.len() - 1,
                    replicas.iter().map(|it| places[it]).collect(),
                );
            }
        }
        for broker in &mut layout.brokers {
            let free = usage.free.get(&broker.id).copied().unwrap_or(u64::MAX);
            broker.bytes_max = broker.load.bytes.saturating_add(free);
        }
        layout.weigh();
        layout
    }

    /// For each broker that may receive replicas, sets its fair share of the load, and the artificial load (padding)
    /// that makes up for a smaller share. The shares follow disk capacity if all these brokers report it and it differs
    /// by more than a tenth; otherwise they are equal.
    fn weigh(&mut self) {
        let total = |of: fn(&BrokerLoad) -> u64| -> u128 {
            self.brokers.iter().map(|it| u128::from(of(&it.load))).sum()
        };
        let (bytes, replicas) = (total(|it| it.bytes), total(|it| it.replicas));
        let mut targets: Vec<_> = self.brokers.iter_mut().filter(|it| it.is_target).collect();
        let sizes = || targets.iter().map(|it| it.bytes_max);
        let (least, most) = (sizes().min().unwrap_or(0), sizes().max().unwrap_or(0));
        let is_equal = most == u64::MAX || most - least <= most / 10;
        let weight = |size: u64| if is_equal { 1 } else { u128::from(size) };
        let sum: u128 = sizes().map(weight).sum();
        let part =
            |of: u128, weight: u128| u64::try_from(of.saturating_mul(weight) / sum).unwrap_or(0);
        for broker in &mut targets {
            let own = weight(broker.bytes_max);
            let lack = weight(most) - own;
            broker.share = part(WHOLE_SHARE.unsigned_abs().into(), own).cast_signed();
            broker.padding =
                BrokerLoad { bytes: part(bytes, lack), replicas: part(replicas, lack), leaders: 0 };
            broker.load.bytes = broker.load.bytes.saturating_add(broker.padding.bytes);
            broker.load.replicas += broker.padding.replicas;
            broker.bytes_max = broker.bytes_max.saturating_add(broker.padding.bytes);
        }
    }

    pub(super) fn assign(&mut self, index: usize, replicas: Vec<usize>) {
        let partition = &mut self.partitions[index];
        for (position, broker) in partition.replicas.iter().enumerate() {
            let load = &mut self.brokers[*broker].load;
            load.replicas -= 1;
            load.leaders -= u64::from(position == 0);
            load.bytes = load.bytes.saturating_sub(partition.size);
        }
        for (position, broker) in replicas.iter().enumerate() {
            let load = &mut self.brokers[*broker].load;
            load.replicas += 1;
            load.leaders += u64::from(position == 0);
            load.bytes = load.bytes.saturating_add(partition.size);
        }
        partition.replicas = replicas;
    }

    /// Lets the plan replace a partition's reassignment in progress, if `is_obstacle` holds for one of its target
    /// brokers.
    pub(super) fn take_over(&mut self, index: usize, is_obstacle: impl Fn(&Broker<'_>) -> bool) {
        let partition = &mut self.partitions[index];
        partition.is_taken_over = partition.state.is_moving()
            && partition.replicas.iter().any(|it| is_obstacle(&self.brokers[*it]))
            && !regressed!(AwaitDoomedMove);
    }

    pub(super) fn replace(&mut self, index: usize, from: usize, to: usize) {
        let replicas = self.partitions[index].replicas.iter();
        self.assign(index, replicas.map(|it| if *it == from { to } else { *it }).collect());
    }

    /// Whether broker `to` can replace broker `from` as a replica of partition `index`, without putting more replicas
    /// in one rack.
    pub(super) fn may_replace(&self, index: usize, from: usize, to: usize) -> bool {
        let replicas = &self.partitions[index].replicas;
        !replicas.contains(&to)
            && self.rack_mates(replicas, from, to) <= self.rack_mates(replicas, from, from)
    }

    /// Makes the replica whose broker has the fewest preferred leaders the first replica of partition `index`, if that
    /// broker has at least two fewer than the current first one. Only target brokers are considered.
    pub(super) fn lead_evenly(&mut self, index: usize) {
        let mut replicas = self.partitions[index].replicas.clone();
        let leaders = |position: &usize| self.brokers[replicas[*position]].load.leaders;
        let candidates = (1..replicas.len()).filter(|it| self.brokers[replicas[*it]].is_target);
        let best = candidates.min_by_key(leaders).filter(|it| leaders(it) + 2 <= leaders(&0));
        let Some(best) = best else { return };
        replicas[..=best].rotate_right(1);
        self.assign(index, replicas);
    }

    /// How many of `replicas`, apart from `except`, are in the rack of `broker`.
    pub(super) fn rack_mates(&self, replicas: &[usize], except: usize, broker: usize) -> usize {
        let rack = self.brokers[broker].rack;
        replicas.iter().filter(|it| **it != except && self.brokers[**it].rack == rack).count()
    }

    /// The best broker for a new replica in addition to `replicas`. Prefers the rack with the fewest of these replicas,
    /// then a broker with enough disk space, then the least loaded broker.
    pub(super) fn best_target(&self, replicas: &[usize], size: u64) -> Option<usize> {
        let cost = self.cost(size);
        let free = (0..self.brokers.len())
            .filter(|it| self.brokers[*it].is_target && !replicas.contains(it));
        let lacks_room = |it: &Broker<'_>| it.load.bytes.saturating_add(size) > it.bytes_max;
        free.min_by_key(|it| {
            (self.rack_mates(replicas, *it, *it), lacks_room(&self.brokers[*it]), cost(*it))
        })
    }

    /// Returns the cost of placing a replica of `size` on a broker: what it adds to the variance of bytes and of
    /// replica counts, each relative to its total. Large partitions are thus placed by bytes, and empty ones by count.
    pub(super) fn cost(&self, size: u64) -> impl Fn(usize) -> u128 {
        let total = |of: fn(&BrokerLoad) -> u64| {
            self.brokers.iter().map(|it| u128::from(of(&it.load))).sum::<u128>().max(1)
        };
        let (bytes, replicas) = (total(|it| it.bytes), total(|it| it.replicas));
        let share = |part: u64, total: u128| (u128::from(part) << 40) / total;
        move |broker| {
            let load = self.brokers[broker].load;
            share(size, bytes) * share(load.bytes, bytes)
                + share(1, replicas) * share(load.replicas, replicas)
        }
    }

    pub(super) fn nodes(&self, index: usize) -> Vec<NodeId> {
        self.partitions[index].replicas.iter().map(|it| self.brokers[*it].id).collect()
    }

    pub(super) fn is_changed(&self, index: usize) -> bool {
        let partition = &self.partitions[index];
        partition.is_taken_over
            || (partition.is_movable() && self.nodes(index) != partition.state.replicas)
    }

    pub(super) fn moves(&self) -> Vec<PlannedMove> {
        let changed = (0..self.partitions.len()).filter(|index| self.is_changed(*index));
        let planned = |index: usize| {
            let Partition { id, state, size, .. } = self.partitions[index];
            PlannedMove { partition: id, from: state.replicas.clone(), to: self.nodes(index), size }
        };
        changed.map(planned).collect()
    }

    pub(super) fn outlook(&self, before: &Self) -> Vec<BrokerOutlook> {
        let outlook = |(before, after): (&Broker<'_>, &Broker<'_>)| BrokerOutlook {
            id: before.id,
            rack: before.rack.map(str::to_owned),
            before: before.real_load(),
            after: after.real_load(),
        };
        before.brokers.iter().zip(&self.brokers).map(outlook).collect()
    }
}
