//! Evens out each topic's replicas and preferred leaders over the brokers, because traffic differs by topic.
//!
//! `even_replicas` keeps the brokers' totals even: a replica moves only in exchange for a replica of another topic, or
//! to a broker that has fewer replicas. Each change makes one topic more even and no topic less even, so a second run
//! changes nothing. `force_even_replicas` ignores the totals, which its caller must repair.

use std::collections::BTreeSet;
use std::ops::Range;

use super::balance::{BYTES, BYTES_MIN, STEPS_MAX, Spread, TOLERANCE};
use super::layout::{Layout, WHOLE_SHARE};

const PASSES: usize = 16;

/// For each topic, the range of its partitions in `layout.partitions`.
fn topics(layout: &Layout<'_>) -> Vec<Range<usize>> {
    let mut start = 0;
    let chunks = layout.partitions.chunk_by(|one, other| one.id.topic_id == other.id.topic_id);
    chunks
        .map(|chunk| {
            start += chunk.len();
            start - chunk.len()..start
        })
        .collect()
}

/// How each topic's replicas are spread over the brokers.
pub(super) struct TopicCounts {
    /// The topic index of each partition, by partition index.
    pub(super) topic_of: Vec<usize>,
    /// Indexed by topic, then broker: how many replicas the broker holds beyond its share. One replica counts as
    /// [`WHOLE_SHARE`].
    surplus: Vec<Vec<i64>>,
    /// For each topic, the largest difference between two brokers' `surplus` (replicas beyond their fair share) at
    /// which the topic still counts as evenly spread.
    gap_max: Vec<i64>,
}

impl TopicCounts {
    pub(super) fn of(layout: &Layout<'_>) -> Self {
        let (mut topic_of, mut surplus, mut gap_max) = (Vec::new(), Vec::new(), Vec::new());
        for (topic, range) in topics(layout).into_iter().enumerate() {
            let (mut counts, mut total) = (vec![0; layout.brokers.len()], 0_i64);
            topic_of.resize(range.end, topic);
            for broker in layout.partitions[range].iter().flat_map(|it| &it.replicas) {
                counts[*broker] += WHOLE_SHARE;
                total += 1;
            }
            let shares = counts.iter().zip(&layout.brokers);
            surplus.push(shares.map(|(count, broker)| count - total * broker.share).collect());
            let tolerated = total.cast_unsigned() / counts.len().max(1) as u64 / TOLERANCE;
            gap_max.push(WHOLE_SHARE * tolerated.max(1).cast_signed() + WHOLE_SHARE / 100);
        }
        Self { topic_of, surplus, gap_max }
    }

    /// By how many replicas the gap between a topic's fullest and emptiest broker exceeds the tolerance, summed over
    /// all topics. 0 if all topics are even.
    pub(super) fn excess(&self) -> u64 {
        let excess = |(surplus, gap_max): (&Vec<i64>, &i64)| {
            let gap = surplus.iter().max().unwrap_or(&0) - surplus.iter().min().unwrap_or(&0);
            (gap - gap_max).max(0).cast_unsigned().div_ceil(WHOLE_SHARE.cast_unsigned())
        };
        self.surplus.iter().zip(&self.gap_max).map(excess).sum()
    }

    /// Whether moving the replica of partition `index` from broker `from` to broker `to` leaves its topic at least as
    /// evenly spread.
    pub(super) fn allows(&self, index: usize, from: usize, to: usize) -> bool {
        let surplus = &self.surplus[self.topic_of[index]];
        surplus[from] - surplus[to] >= WHOLE_SHARE
    }

    pub(super) fn shift(&mut self, index: usize, from: usize, to: usize) {
        let surplus = &mut self.surplus[self.topic_of[index]];
        surplus[from] -= WHOLE_SHARE;
        surplus[to] += WHOLE_SHARE;
    }
}

struct Exchange<'l, 'a> {
    layout: &'l mut Layout<'a>,
    counts: TopicCounts,
    /// For each broker, the indexes of the partitions whose replica on it may be moved.
    held: Vec<BTreeSet<usize>>,
    /// The largest difference in stored bytes between two brokers that still counts as balanced.
    bytes_tolerated: u64,
    steps: u64,
}

/// A balancing strategy that plans to move one replica of a topic, given as a range of partition indexes, from the
/// first broker to the second. Returns false if it cannot.
type Step<T> = fn(&mut T, &Range<usize>, usize, usize) -> bool;

pub(super) fn even_replicas(layout: &mut Layout<'_>) {
    Exchange::new(layout).run(Exchange::exchange);
}

pub(super) fn force_even_replicas(layout: &mut Layout<'_>) {
    Exchange::new(layout).run(Exchange::give);
}

impl<'l, 'a> Exchange<'l, 'a> {
    fn new(layout: &'l mut Layout<'a>) -> Self {
        let mut held = vec![BTreeSet::new(); layout.brokers.len()];
        for (index, partition) in layout.partitions.iter().enumerate() {
            for broker in partition.replicas.iter().filter(|_| partition.is_movable()) {
                held[*broker].insert(index);
            }
        }
        let bytes_tolerated = Spread::of(layout, BYTES, BYTES_MIN).tolerated;
        Self { counts: TopicCounts::of(layout), layout, held, bytes_tolerated, steps: 0 }
    }

    fn run(&mut self, step: Step<Self>) {
        let topics = topics(self.layout);
        for _ in 0..PASSES {
            let mut is_changed = false;
            for (topic, range) in topics.iter().enumerate() {
                while self.steps < STEPS_MAX && self.narrow(topic, range, step) {
                    is_changed = true;
                }
            }
            if !is_changed {
                return;
            }
        }
    }

    /// Moves one replica of the topic between two brokers whose replica counts differ too much, trying the largest
    /// difference first. Returns true if a replica moved.
    fn narrow(&mut self, topic: usize, range: &Range<usize>, step: Step<Self>) -> bool {
        let (surplus, gap_max) = (self.counts.surplus[topic].clone(), self.counts.gap_max[topic]);
        let mut order: Vec<usize> = (0..surplus.len()).collect();
        order.sort_by_key(|broker| (surplus[*broker], self.layout.brokers[*broker].load.bytes));
        order.iter().rev().any(|&from| {
            let mut emptier = order.iter().take_while(|to| surplus[**to] + gap_max < surplus[from]);
            emptier.any(|&to| step(self, range, from, to))
        })
    }

    /// Plans to move one replica of a topic (the partitions in `range`) from broker `from` to broker `to`. Prefers the
    /// move that adds the fewest replica copies to the balancing plan, then the replica nearest to the topic's mean
    /// size.
    fn give(&mut self, range: &Range<usize>, from: usize, to: usize) -> bool {
        self.steps += range.len() as u64;
        let mean: u64 = range.clone().map(|it| self.size(it) / range.len() as u64).sum();
        let given = self.held[from].range(range.clone()).copied();
        let best = given
            .filter(|it| self.layout.may_replace(*it, from, to))
            .min_by_key(|it| (self.copies(*it, from, to), self.size(*it).abs_diff(mean)));
        best.map(|index| self.shift(index, from, to)).is_some()
    }

    /// Plans to move one replica of a topic (the partitions in `range`) from broker `from` to broker `to`, and another
    /// replica back, unless `from` has more replicas in total than `to`. Prefers the exchange that copies the fewest
    /// replicas, then the fewest net bytes.
    fn exchange(&mut self, range: &Range<usize>, from: usize, to: usize) -> bool {
        let given = self.held[from].range(range.clone()).copied();
        let given: Vec<usize> = given.filter(|it| self.layout.may_replace(*it, from, to)).collect();
        let taken = self.held[to].iter().copied();
        let taken = taken.filter(|it| {
            self.counts.allows(*it, to, from) && self.layout.may_replace(*it, to, from)
        });
        let mut taken: Vec<(u64, i8, usize)> =
            taken.map(|it| (self.size(it), self.copies(it, to, from), it)).collect();
        taken.sort_unstable();
        self.steps += (range.len() + self.held[to].len()) as u64;
        let replicas = |broker: usize| self.layout.brokers[broker].load.replicas;
        let may_go_alone = replicas(from) > replicas(to);
        let choices = given.iter().flat_map(|&index| {
            let (size, copies) = (self.size(index), self.copies(index, from, to));
            // The nearest in size, and among equal ones those that copy the least.
            let next = taken.partition_point(|it| it.0 < size);
            let below =
                next.checked_sub(1).map(|last| taken.partition_point(|it| it.0 < taken[last].0));
            let near = [below, Some(next)].into_iter().flatten().filter_map(|at| taken.get(at));
            let swaps = near
                .map(move |(back, more, other)| (copies + more, size, *back, index, Some(*other)));
            swaps.chain(may_go_alone.then_some((copies, size, 0, index, None)))
        });
        let allowed =
            choices.filter(|(_, size, back, ..)| self.spares_bytes((from, to), *size, *back));
        let best = allowed.min_by_key(|(copies, size, back, ..)| (*copies, size.abs_diff(*back)));
        let Some((.., index, other)) = best else { return false };
        self.shift(index, from, to);
        if let Some(other) = other {
            self.shift(other, to, from);
        }
        true
    }

    fn size(&self, index: usize) -> u64 {
        self.layout.partitions[index].size
    }

    /// The change (-1, 0 or 1) in the number of replicas that the balancing plan must copy, if the replica of partition
    /// `index` moves from broker `from` to broker `to`.
    fn copies(&self, index: usize, from: usize, to: usize) -> i8 {
        let state = self.layout.partitions[index].state;
        let is_new = |broker: usize| !state.replicas.contains(&self.layout.brokers[broker].id);
        i8::from(is_new(to)) - i8::from(is_new(from))
    }

    /// Whether disk usage stays balanced, or gets no less balanced, if broker `from` gives `size` bytes of replicas to
    /// broker `to` and takes `back` bytes in return.
    fn spares_bytes(&self, (from, to): (usize, usize), size: u64, back: u64) -> bool {
        let before = |broker: usize| self.layout.brokers[broker].load.bytes;
        let after = |broker: usize| match broker {
            _ if broker == from => (before(from) + back).saturating_sub(size),
            _ if broker == to => (before(to) + size).saturating_sub(back),
            _ => before(broker),
        };
        let all = || (0..self.held.len()).map(after);
        after(from).abs_diff(after(to)) <= before(from).abs_diff(before(to))
            || all().max().unwrap_or(0) - all().min().unwrap_or(0) <= self.bytes_tolerated
    }

    fn shift(&mut self, index: usize, from: usize, to: usize) {
        self.held[from].remove(&index);
        self.held[to].insert(index);
        self.counts.shift(index, from, to);
        self.layout.replace(index, from, to);
    }
}

/// Evens out the preferred leaders by reordering replicas, which copies no data. Evenness within each topic comes
/// first; the brokers' total leader counts break ties.
pub(super) fn even_leaders(layout: &mut Layout<'_>) {
    let topics = topics(layout);
    let counts = |layout: &Layout<'_>, range: &Range<usize>| {
        let mut counts = vec![0_u64; layout.brokers.len()];
        layout.partitions[range.clone()].iter().for_each(|it| counts[it.replicas[0]] += 1);
        counts
    };
    let is_uneven = |range: &Range<usize>| {
        let counts = counts(layout, range);
        let gap = counts.iter().max().unwrap_or(&0) - counts.iter().min().unwrap_or(&0);
        gap > ((range.len() / counts.len().max(1)) as u64 / TOLERANCE).max(1)
    };
    if !Spread::of(layout, |load| load.leaders, 1).is_uneven && !topics.iter().any(is_uneven) {
        return;
    }
    // Partitions that move anyway come first.
    for only_changed in [true, false] {
        for _ in 0..PASSES {
            let mut is_changed = false;
            for range in &topics {
                let mut counts = counts(layout, range);
                for index in range.clone() {
                    if layout.partitions[index].is_movable()
                        && (!only_changed || layout.is_changed(index))
                    {
                        is_changed |= pass_leadership(layout, index, &mut counts);
                    }
                }
            }
            if !is_changed {
                break;
            }
        }
    }
}

/// Makes another replica the preferred leader of partition `index` if that evens out the leaders, and returns true if
/// it did. `counts` has the number of the topic's preferred leaders on each broker.
fn pass_leadership(layout: &mut Layout<'_>, index: usize, counts: &mut [u64]) -> bool {
    let mut replicas = layout.partitions[index].replicas.clone();
    let load = |broker: usize| (counts[broker], layout.brokers[broker].load.leaders);
    let Some(best) = (1..replicas.len()).min_by_key(|it| load(replicas[*it])) else { return false };
    let ((of_topic, total), leader) = (load(replicas[best]), replicas[0]);
    if (of_topic + 1, total + 1) >= load(leader) {
        return false;
    }
    counts[leader] -= 1;
    counts[replicas[best]] += 1;
    replicas[..=best].rotate_right(1);
    layout.assign(index, replicas);
    true
}
