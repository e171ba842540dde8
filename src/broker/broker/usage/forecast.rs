//! Predicts when a file system will be full, from recent samples of its free space and of the sizes of its topics.
//!
//! Sizes rise and fall as segments are written and deleted, so growth is what remains after the dips. A topic is expected to
//! stop growing at the size at which its retention keeps it level.

use std::collections::{BTreeMap, VecDeque};

use crate::metadata::tier::Limit;
use crate::types::TopicId;

/// The number of samples that a forecast uses, once they exist.
pub(super) const SAMPLES_MAX: usize = 15;
const SAMPLES_MIN: usize = 3;
/// A lower rate, in bytes per millisecond, is an error of rounding.
const RATE_MIN: f64 = 1e-6;

/// A topic's replicas on one file system.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stored {
    pub(super) size: u64,
    pub(super) replicas: u32,
    /// The local retention. Both limits are negative if the topic is only compacted.
    pub(super) retention: Limit,
    pub(super) segment: Limit,
    pub(super) is_compacted: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Forecast {
    /// The bytes per millisecond of all that grows.
    pub(super) rate: f64,
    /// `None` if the growth ends before the file system is full.
    pub(super) full_in_ms: Option<f64>,
    /// The growing topics with their rates, fastest first.
    pub(super) topics: Vec<(TopicId, f64)>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    times_ms: VecDeque<f64>,
    /// The free bytes, negated, so that they rise as the disk fills. Its size tells nothing: that of a ZFS dataset falls
    /// when snapshots take space.
    used: VecDeque<f64>,
    topics: BTreeMap<TopicId, Series>,
}

#[derive(Debug)]
struct Series {
    sizes: VecDeque<f64>,
    /// The largest size from which the topic has shrunk.
    peak: f64,
}

fn push(series: &mut VecDeque<f64>, value: f64) {
    series.drain(..series.len().saturating_sub(SAMPLES_MAX - 1));
    series.push_back(value);
}

impl History {
    pub(super) fn len(&self) -> usize {
        self.times_ms.len()
    }

    /// Adds a sample of a file system with `free` bytes, of which clients can fill `spare`. Returns no forecast until there
    /// are enough samples.
    pub(super) fn add(
        &mut self,
        now_ms: i64,
        free: u64,
        spare: u64,
        topics: &BTreeMap<TopicId, Stored>,
    ) -> Option<Forecast> {
        self.topics.retain(|id, _| topics.contains_key(id));
        for (id, stored) in topics {
            let absent = || Series { sizes: vec![0.0; self.times_ms.len()].into(), peak: 0.0 };
            let (series, size) =
                (self.topics.entry(*id).or_insert_with(absent), stored.size as f64);
            series.peak = series
                .sizes
                .back()
                .filter(|it| **it > size)
                .map_or(series.peak, |it| it.max(series.peak));
            push(&mut series.sizes, size);
        }
        push(&mut self.used, -(free as f64));
        push(&mut self.times_ms, now_ms as f64);
        (self.len() >= SAMPLES_MIN).then(|| self.forecast(spare as f64, topics))
    }

    /// The rate from the highest value of the first third of the samples to the lowest of the last third. Zero if the values
    /// have stopped rising.
    fn growth(&self, values: &VecDeque<f64>) -> f64 {
        let (count, third) = (values.len(), values.len() / 3);
        let before = values.range(..third).copied().fold(f64::MIN, f64::max);
        let after = values.range(count - third..).copied().fold(f64::MAX, f64::min);
        let span_ms = self.times_ms[count - third] - self.times_ms[third - 1];
        if values[count - 1] > values[count - 1 - third] {
            (after - before).max(0.0) / span_ms.max(1.0)
        } else {
            0.0
        }
    }

    /// The bytes that a topic can gain until its retention or compaction keeps it level.
    fn headroom(&self, series: &Series, stored: &Stored, growth: f64) -> f64 {
        let rises =
            series.sizes.iter().zip(series.sizes.range(1..)).map(|(old, new)| (new - old).max(0.0));
        let write_rate = growth
            .max(rises.sum::<f64>() / (self.times_ms[self.len() - 1] - self.times_ms[0]).max(1.0));
        let (size, replicas, Limit { ms, bytes }) =
            (stored.size as f64, f64::from(stored.replicas), stored.retention);
        // Only whole segments are deleted.
        let segments =
            (replicas * stored.segment.bytes as f64).min(write_rate * stored.segment.ms as f64);
        let limits = [
            (ms >= 0).then_some(write_rate * ms as f64 + segments),
            (bytes >= 0).then_some(replicas * bytes as f64 + segments),
        ];
        // Far above its limit, a topic is not held by it, for example because its bucket is down.
        let held = limits.into_iter().flatten().reduce(f64::min).filter(|it| size <= 2.0 * it);
        let compacted = Some(1.1 * series.peak).filter(|it| stored.is_compacted && size <= *it);
        held.into_iter()
            .chain(compacted)
            .reduce(f64::min)
            .map_or(f64::INFINITY, |it| (it - size).max(0.0))
    }

    /// The space that a byte of the topics takes, given the sums of their `sizes`. It is below 1 on a file system that
    /// compresses.
    fn density(&self, sizes: &VecDeque<f64>) -> f64 {
        let steps = (1..self.len())
            .map(|at| (self.used[at] - self.used[at - 1], sizes[at] - sizes[at - 1]));
        let writes = steps.filter(|(taken, written)| *taken >= 0.0 && *written > 0.0);
        let (taken, written) = writes.fold((0.0, 0.0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
        if taken < written { taken / written } else { 1.0 }
    }

    fn forecast(&self, mut spare: f64, topics: &BTreeMap<TopicId, Stored>) -> Forecast {
        let sizes =
            (0..self.len()).map(|at| self.topics.values().map(|it| it.sizes[at]).sum::<f64>());
        let sizes = VecDeque::from_iter(sizes);
        let density = self.density(&sizes);
        let other =
            self.used.iter().zip(&sizes).map(|(used, size)| used - density * size).collect();
        // The rate of each thing that grows, and for how long it will.
        let mut growing = vec![(None, self.growth(&other), f64::INFINITY)];
        for (id, series) in &self.topics {
            let rate = self.growth(&series.sizes);
            growing.push((
                Some(*id),
                density * rate,
                self.headroom(series, &topics[id], rate) / rate,
            ));
        }
        // Topics that are each written for a moment have no trend, but their sum has.
        let of_each: f64 = growing[1..].iter().map(|it| it.1).sum();
        let rest = density * self.growth(&sizes) - of_each;
        // Rounding leaves a small rest where there is none.
        growing.extend((rest > of_each / 100.0).then(|| {
            let risen = self.topics.iter().filter(|(_, it)| it.sizes.back() > it.sizes.front());
            let kept_ms = risen
                .map(|(id, _)| topics[id].retention.ms)
                .map(|ms| if ms < 0 { f64::INFINITY } else { ms as f64 });
            (None, rest, kept_ms.fold(0.0, f64::max))
        }));
        growing.retain(|it| it.1 > RATE_MIN && it.2 > 0.0);
        growing.sort_by(|left, right| left.2.total_cmp(&right.2));
        let rate = growing.iter().fold(0.0, |sum, it| sum + it.1);
        let (mut left_rate, mut full_in_ms) = (rate, None);
        for &(_, own_rate, lasts_ms) in &growing {
            if left_rate * lasts_ms >= spare {
                full_in_ms = Some(spare / left_rate);
                break;
            }
            (spare, left_rate) = (spare - own_rate * lasts_ms, left_rate - own_rate);
        }
        let mut topics = Vec::from_iter(growing.into_iter().filter_map(|it| Some((it.0?, it.1))));
        topics.sort_by(|left, right| right.1.total_cmp(&left.1));
        Forecast { rate, full_in_ms, topics }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Uuid;

    const MINUTE: i64 = 60_000;
    const FOREVER: Limit = Limit { ms: -1, bytes: -1 };

    /// The minutes until a disk of 10,000 bytes is full, as forecast each minute. `size` gives the bytes of its one topic and
    /// of other files.
    fn minutes(
        retention: Limit,
        is_compacted: bool,
        count: u64,
        size: impl Fn(u64) -> (u64, u64),
    ) -> Vec<Option<i64>> {
        let mut history = History::default();
        let forecasts = (0..count).map(|minute| {
            let ((size, other), segment) = (size(minute), Limit { ms: i64::MAX, bytes: 3000 });
            let topics =
                [(Uuid([1; 16]), Stored { size, replicas: 1, retention, segment, is_compacted })];
            let forecast = history.add(
                minute.cast_signed() * MINUTE,
                10_000 - size - other,
                10_000 - size - other,
                &topics.into(),
            );
            format!("{:.0}", forecast?.full_in_ms? / MINUTE as f64).parse().ok()
        });
        forecasts.collect()
    }

    #[test]
    fn steady_growth_is_extrapolated_from_the_third_sample_on() {
        let expected = Vec::from_iter((0..30).map(|it| (it >= 2).then_some(100 - it)));
        assert_eq!(minutes(FOREVER, false, 30, |it| (100 * it, 0)), expected);
        assert_eq!(minutes(FOREVER, false, 30, |it| (0, 100 * it)), expected);
        let too_long = Limit { ms: 80 * MINUTE, bytes: -1 };
        assert_eq!(minutes(too_long, false, 30, |it| (100 * it, 0)), expected);
    }

    #[test]
    fn a_disk_that_retention_keeps_level_is_never_full() {
        // Segments of 3,000 bytes go when 5,000 bytes, or 50 minutes, follow them. Their files go a minute later.
        let sawtooth = |minute: u64| match minute {
            ..80 => (100 * minute, 0),
            _ => (
                5000 + 100 * ((minute - 80) % 30),
                if (minute - 80).is_multiple_of(30) { 3000 } else { 0 },
            ),
        };
        for retention in [Limit { ms: 50 * MINUTE, bytes: -1 }, Limit { ms: -1, bytes: 5000 }] {
            assert_eq!(minutes(retention, false, 300, sawtooth), [None; 300]);
        }
        assert_eq!(minutes(FOREVER, true, 300, sawtooth)[80..], [None; 220]);
    }

    #[test]
    fn topics_that_are_each_written_once_count_together() {
        let (mut history, mut last) = (History::default(), None);
        let stored = || Stored {
            size: 100,
            replicas: 1,
            retention: FOREVER,
            segment: FOREVER,
            is_compacted: false,
        };
        for minute in 0..30_u8 {
            let (topics, used) =
                ((0..minute).map(|it| (Uuid([it + 1; 16]), stored())), 100 * u64::from(minute));
            last = history.add(
                i64::from(minute) * MINUTE,
                10_000 - used,
                10_000 - used,
                &topics.collect(),
            );
        }
        let minutes = last.and_then(|it| it.full_in_ms).map(|it| (it / MINUTE as f64).round());
        assert_eq!(minutes, Some(71.0));
    }

    #[test]
    fn a_topic_counts_with_the_space_that_it_takes_on_a_disk_that_compresses() {
        let full_in = |retention| {
            let (mut history, mut last) = (History::default(), None);
            for minute in 0..15_u32 {
                let (size, segment) = (200 * u64::from(minute), Limit { ms: i64::MAX, bytes: 100 });
                let stored = Stored { size, replicas: 1, retention, segment, is_compacted: false };
                let (topics, free) = ([(Uuid([1; 16]), stored)].into(), 10_000 - size / 20);
                last = history.add(i64::from(minute) * MINUTE, free, free, &topics);
            }
            last?.full_in_ms.map(|it| (it / MINUTE as f64).round())
        };
        assert_eq!([Limit { ms: -1, bytes: 20_000 }, FOREVER].map(full_in), [None, Some(986.0)]);
    }

    #[test]
    fn growth_that_has_stopped_is_not_extrapolated() {
        let burst = minutes(FOREVER, false, 40, |it| (if it < 20 { 0 } else { 9000 }, 0));
        assert_eq!(burst[25..], [None; 15]);
    }

    #[test]
    fn a_topic_far_above_its_retention_is_expected_to_go_on() {
        let forecasts = minutes(Limit { ms: -1, bytes: 0 }, false, 71, |it| (100 * it, 0));
        assert_eq!((forecasts[40], forecasts[70]), (None, Some(30)));
    }
}
