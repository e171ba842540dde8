//! Plans a balanced replica assignment with few moves. In order of priority it evens out racks, bytes, replica counts,
//! each topic's replicas, and preferred leaders.
//!
//! Replica counts are evened first: each move takes a replica of the size that also brings both brokers' bytes towards
//! the mean. Swaps then even the bytes and keep the counts. A result is taken only if it is clearly better, so that
//! balancing a balanced cluster moves nothing. Every broker of the layout may receive replicas.
//!
//! Single swaps cannot even out a topic whose partitions differ in size from those of other topics. If a topic stays
//! uneven, a second plan evens the topics first and the brokers' totals afterwards. That plan is taken if its totals
//! are as good.

use std::collections::BTreeSet;

use super::BrokerLoad;
use super::layout::Layout;
use super::plan::by_size;
use super::topic_spread::{self, TopicCounts};
use crate::types::gather::Gather;
use crate::types::random::Seeded;

/// Brokers count as balanced while their largest and smallest load differ by at most the mean load divided by
/// `TOLERANCE`.
pub(super) const TOLERANCE: u64 = 10;
/// Differences in bytes between brokers up to this size count as balanced.
pub(super) const BYTES_MIN: u64 = 1 << 20;
/// The least reduction in the variance of the brokers' loads ([`Spread::variance`]) that is worth moving replicas.
const GAIN_MIN: u128 = MILLION * MILLION / 500;
const MILLION: u128 = 1_000_000;
/// The maximum number of candidate moves that one balancing search examines. The controller decides nothing else during
/// a search.
pub(super) const STEPS_MAX: u64 = 3_000_000;
/// The maximum number of attempts at a balancing plan that spreads each topic evenly before it evens out the brokers'
/// totals. Each attempt starts from the result of the previous one.
const ROUNDS_MAX: usize = 4;

type Measure = fn(&BrokerLoad) -> u64;
pub(super) const BYTES: Measure = |load| load.bytes;
const REPLICAS: Measure = |load| load.replicas;

/// Reassigns the replicas in `layout` to balance the brokers. Returns a warning if their bytes stay uneven.
pub(super) fn balance(layout: &mut Layout<'_>) -> Option<String> {
    spread_over_racks(layout);
    let mut start = layout.clone();
    even_totals_first(layout);
    for round in 0..ROUNDS_MAX {
        let excess = TopicCounts::of(layout).excess();
        if excess == 0 {
            break;
        }
        let other = even_topics_first(start);
        let spares = |measure, ignored| {
            Spread::of(&other, measure, ignored)
                .is_no_worse_than(&Spread::of(layout, measure, ignored))
        };
        if TopicCounts::of(&other).excess() < excess
            && spares(BYTES, BYTES_MIN)
            && spares(REPLICAS, 1)
        {
            *layout = other;
        } else if round > 0 {
            break;
        }
        // The next balance starts here, and should find nothing better.
        start = layout.clone();
    }
    topic_spread::even_leaders(layout);
    Spread::of(layout, BYTES, BYTES_MIN).is_uneven.then(|| {
        "bytes will still differ by more than 10% between brokers, because of racks or large partitions".to_owned()
    })
}

fn even_totals_first(layout: &mut Layout<'_>) {
    let (bytes, replicas) = (Spread::of(layout, BYTES, BYTES_MIN), Spread::of(layout, REPLICAS, 1));
    for evens_counts in [true, false].into_iter().filter(|_| bytes.is_uneven || replicas.is_uneven)
    {
        let mut search = Search::new(layout.clone());
        if evens_counts {
            search.even_out(REPLICAS, 1, Search::move_for_count);
        }
        // Half the tolerance leaves room for growth during the moves.
        search.even_out(BYTES, (bytes.tolerated / 2).max(BYTES_MIN), Search::move_for_bytes);
        let new_bytes = Spread::of(&search.layout, BYTES, BYTES_MIN);
        let spares_bytes = new_bytes.is_no_worse_than(&bytes);
        if new_bytes.improves(&bytes)
            || (spares_bytes && Spread::of(&search.layout, REPLICAS, 1).improves(&replicas))
        {
            *layout = search.layout;
            break;
        }
    }
    topic_spread::even_replicas(layout);
}

fn even_topics_first(mut layout: Layout<'_>) -> Layout<'_> {
    topic_spread::force_even_replicas(&mut layout);
    let bytes = Spread::of(&layout, BYTES, BYTES_MIN);
    let mut search = Search { topics: Some(TopicCounts::of(&layout)), ..Search::new(layout) };
    search.even_out(REPLICAS, 1, Search::move_for_count);
    if Spread::of(&search.layout, BYTES, BYTES_MIN).is_uneven {
        search.even_out(BYTES, (bytes.tolerated / 2).max(BYTES_MIN), |search, from, to| {
            search.swap_within_topic(from, to) || search.move_for_bytes(from, to)
        });
    }
    even_totals_first(&mut search.layout);
    search.layout
}

pub(super) struct Spread {
    mean: u64,
    /// The largest difference in load between two brokers that counts as even.
    pub(super) tolerated: u64,
    pub(super) is_uneven: bool,
    /// The sum of the squared deviations of the brokers' loads from the mean, each deviation in millionths of the mean.
    variance: u128,
}

impl Spread {
    pub(super) fn of(layout: &Layout<'_>, measure: Measure, ignored: u64) -> Self {
        let loads = || layout.brokers.iter().map(|it| measure(&it.load));
        let count = layout.brokers.len().max(1) as u64;
        let total = loads().fold(0, u64::saturating_add);
        let mean = total / count;
        let relative =
            |load: u64| u128::from(load) * u128::from(count) * MILLION / u128::from(total.max(1));
        let range = loads().max().unwrap_or(0) - loads().min().unwrap_or(0);
        let padding = layout.brokers.iter().map(|it| measure(&it.padding)).max().unwrap_or(0);
        let tolerated = (mean.saturating_sub(padding) / TOLERANCE).max(ignored);
        Self {
            mean,
            tolerated,
            is_uneven: range > tolerated,
            variance: loads().map(|load| relative(load).abs_diff(MILLION).pow(2)).sum(),
        }
    }

    fn is_no_worse_than(&self, before: &Self) -> bool {
        !self.is_uneven || (before.is_uneven && self.variance <= before.variance)
    }

    fn improves(&self, before: &Self) -> bool {
        before.is_uneven && self.variance + GAIN_MIN <= before.variance
    }
}

fn spread_over_racks(layout: &mut Layout<'_>) {
    if layout.brokers.windows(2).all(|pair| pair[0].rack == pair[1].rack) {
        return;
    }
    for index in by_size(layout) {
        // Followers first, so that the leader stays if it can.
        for from in layout.partitions[index].replicas.clone().into_iter().rev() {
            let partition = &layout.partitions[index];
            let mates = |broker| layout.rack_mates(&partition.replicas, from, broker);
            if mates(from) == 0 {
                continue;
            }
            let others: Vec<_> =
                partition.replicas.iter().copied().filter(|it| *it != from).collect();
            if let Some(to) =
                layout.best_target(&others, partition.size).filter(|to| mates(*to) < mates(from))
            {
                layout.replace(index, from, to);
            }
        }
    }
}

/// The sort key of a replica: its size, a pseudo-random tie-breaker that spreads the choice among equal sizes over the
/// topics, and the index of its partition.
type Entry = (u64, u64, usize);

struct Search<'a> {
    layout: Layout<'a>,
    /// The movable replicas of each broker.
    held: Vec<BTreeSet<Entry>>,
    /// The replica counts per topic. If present, the search makes no move that leaves a topic less evenly spread.
    topics: Option<TopicCounts>,
    mean_bytes: u64,
    mean_replicas: u64,
    random: Seeded,
    steps: u64,
}

impl<'a> Search<'a> {
    fn new(layout: Layout<'a>) -> Self {
        let mut search = Self {
            held: vec![BTreeSet::new(); layout.brokers.len()],
            mean_bytes: Spread::of(&layout, BYTES, 0).mean,
            mean_replicas: Spread::of(&layout, REPLICAS, 0).mean,
            layout,
            topics: None,
            random: Seeded(0),
            steps: 0,
        };
        for (index, partition) in search.layout.partitions.iter().enumerate() {
            for broker in partition.replicas.iter().filter(|_| partition.is_movable()) {
                search.held[*broker].insert(entry(partition.size, index, *broker));
            }
        }
        search
    }

    fn load(&self, broker: usize) -> BrokerLoad {
        self.layout.brokers[broker].load
    }

    /// Evens out the brokers' load by `measure`: applies `step` (a replica move or swap) from more loaded to less
    /// loaded brokers, until it fails for every pair whose loads differ by more than `gap_max`.
    fn even_out(
        &mut self,
        measure: Measure,
        gap_max: u64,
        step: fn(&mut Self, usize, usize) -> bool,
    ) {
        let mut order: Vec<usize> = (0..self.held.len()).collect();
        let mut blocked = vec![vec![false; order.len()]; order.len()];
        while self.steps < STEPS_MAX {
            let load = |broker: usize| measure(&self.layout.brokers[broker].load);
            order.sort_by_key(|it| load(*it));
            let pair = order.iter().rev().find_map(|&from| {
                let mut emptier = order
                    .iter()
                    .copied()
                    .take_while(|to| load(*to).saturating_add(gap_max) < load(from));
                Some((from, emptier.find(|to| !blocked[from][*to])?))
            });
            let Some((from, to)) = pair else { return };
            self.steps += order.len() as u64;
            blocked[from][to] = !step(self, from, to);
        }
    }

    fn move_for_count(&mut self, from: usize, to: usize) -> bool {
        let (source, target) = (self.load(from), self.load(to));
        let (bytes, count) = (self.mean_bytes, self.mean_replicas);
        let surplus =
            source.bytes.saturating_sub(bytes) / source.replicas.saturating_sub(count).max(1);
        let deficit =
            bytes.saturating_sub(target.bytes) / count.saturating_sub(target.replicas).max(1);
        let found = self.nearest(from, to, surplus.midpoint(deficit));
        found.map(|(_, index)| self.shift(index, from, to)).is_some()
    }

    fn move_for_bytes(&mut self, from: usize, to: usize) -> bool {
        let gap = self.load(from).bytes - self.load(to).bytes;
        let least = self.least_shift(gap);
        let helps = |shifted: u64| shifted >= least && shifted <= gap - least;
        let single = self.nearest(from, to, gap / 2).filter(|(size, _)| helps(*size));
        if single.is_none() || self.load(from).replicas <= self.load(to).replicas {
            let smallest = self.nearest(to, from, 0).map_or(0, |(size, _)| size);
            let swaps = [smallest.saturating_add(gap / 2), u64::MAX].map(|wanted| {
                let (size, given) = self.nearest(from, to, wanted)?;
                let (back, taken) = self.nearest(to, from, size.saturating_sub(gap / 2))?;
                let shifted = size.checked_sub(back).filter(|it| helps(*it))?;
                Some((shifted.abs_diff(gap / 2), given, taken))
            });
            if let Some((_, given, taken)) = swaps.into_iter().flatten().min() {
                self.shift(given, from, to);
                self.shift(taken, to, from);
                return true;
            }
        }
        single.map(|(_, index)| self.shift(index, from, to)).is_some()
    }

    /// Swaps the two replicas of one topic that bring the brokers' bytes closest together.
    fn swap_within_topic(&mut self, from: usize, to: usize) -> bool {
        let Some(topics) = &self.topics else { return false };
        self.steps += (self.held[from].len() + self.held[to].len()) as u64;
        let gap = self.load(from).bytes - self.load(to).bytes;
        let least = self.least_shift(gap);
        let offered = |from: usize, to: usize| {
            let movable =
                self.held[from].iter().filter(|it| self.layout.may_replace(it.2, from, to));
            movable
                .map(|&(size, _, index)| (topics.topic_of[index], size, index))
                .gather::<BTreeSet<_>>()
        };
        let returned = offered(to, from);
        let swaps = offered(from, to).into_iter().flat_map(|(topic, size, given)| {
            let ideal = (topic, size.saturating_sub(gap / 2), 0);
            [returned.range(..ideal).next_back(), returned.range(ideal..).next()].map(|near| {
                let (_, back, taken) = *near.filter(|it| it.0 == topic)?;
                let shifted =
                    size.checked_sub(back).filter(|it| (least..=gap - least).contains(it))?;
                Some((shifted.abs_diff(gap / 2), given, taken))
            })
        });
        let Some((_, given, taken)) = swaps.flatten().min() else { return false };
        self.shift(given, from, to);
        self.shift(taken, to, from);
        true
    }

    /// The fewest bytes that a move or swap must transfer to be worthwhile, between brokers whose bytes differ by
    /// `gap`.
    fn least_shift(&self, gap: u64) -> u64 {
        (gap / 8).min(self.mean_bytes / self.mean_replicas.max(1) / 2).max(1)
    }

    /// Among the replicas on broker `from` that may move to broker `to`, finds the one closest to `size` bytes. Returns
    /// its size and partition index.
    fn nearest(&mut self, from: usize, to: usize, size: u64) -> Option<(u64, usize)> {
        let (held, layout) = (&self.held[from], &self.layout);
        let neighbours =
            [held.range(..(size, 0, 0)).next_back(), held.range((size, 0, 0)..).next()];
        let (closest, ..) =
            neighbours.into_iter().flatten().min_by_key(|it| it.0.abs_diff(size))?;
        let start = (*closest, self.random.number(), 0);
        let mut may_move = |(_, _, index): &&Entry| {
            self.steps += 1;
            layout.may_replace(*index, from, to)
                && self.topics.as_ref().is_none_or(|it| it.allows(*index, from, to))
        };
        let found =
            [held.range(start..).find(&mut may_move), held.range(..start).rfind(&mut may_move)];
        found.into_iter().flatten().min_by_key(|it| it.0.abs_diff(size)).map(|it| (it.0, it.2))
    }

    fn shift(&mut self, index: usize, from: usize, to: usize) {
        let size = self.layout.partitions[index].size;
        self.held[from].remove(&entry(size, index, from));
        self.held[to].insert(entry(size, index, to));
        if let Some(topics) = &mut self.topics {
            topics.shift(index, from, to);
        }
        self.layout.replace(index, from, to);
    }
}

fn entry(size: u64, index: usize, broker: usize) -> Entry {
    (size, Seeded(((broker as u64) << 32) ^ index as u64).number(), index)
}
