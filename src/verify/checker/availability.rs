//! When records were acknowledged, and when none were.

use std::collections::BTreeMap;

use serde::Serialize;

use super::history::{Fault, Leader, Outcome, Send};
use crate::types::gather::Gather;

/// A longer time without an acknowledgement is listed.
const GAP_MIN_US: u64 = 1_000_000;
const SECOND_US: u64 = 1_000_000;

/// A time in which nothing of a key was acknowledged although somebody sent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Window {
    pub key: u32,
    pub begin_us: u64,
    pub end_us: u64,
    /// What was broken meanwhile, by its place in `faults`.
    pub faults: Vec<usize>,
}

/// How long faults of one name kept those waiting who wrote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Disturbance {
    pub name: String,
    pub count: u64,
    /// Of the longest time without an acknowledgement of any key, while each of them lasted.
    pub median_us: u64,
    pub max_us: u64,
}

/// One second of the run, by when a send came to its end.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Second {
    pub acknowledged: u64,
    pub failed: u64,
    pub unknown: u64,
    /// Of what was acknowledged.
    pub median_us: u64,
    pub max_us: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Availability {
    /// Of any key.
    pub longest_gap_us: u64,
    /// Gaps of more than a second, of any key, in their order.
    pub windows: Vec<Window>,
    /// How long half of those windows were at most, and 9 and 99 of a hundred.
    pub window_median_us: u64,
    pub window_p90_us: u64,
    pub window_p99_us: u64,
    pub median_us: u64,
    pub p99_us: u64,
    pub max_us: u64,
    pub faults: Vec<Fault>,
    /// By the name of the fault.
    pub disturbances: Vec<Disturbance>,
    /// The first leader of each key, and each after it.
    pub leaders: Vec<Leader>,
    /// Node and time, likewise.
    pub controllers: Vec<(i32, u64)>,
    /// From the start of the run on.
    pub seconds: Vec<Second>,
}

impl Availability {
    /// The faults that touch a window, as a reader sees them.
    pub fn faults_of(&self, window: &Window) -> String {
        let faults = window.faults.iter().filter_map(|index| self.faults.get(*index));
        faults.map(Fault::to_string).collect::<Vec<_>>().join(", ")
    }
}

#[derive(Debug, Default)]
pub(super) struct AvailabilityBuilder {
    /// End and duration of what was acknowledged.
    acknowledged: Vec<(u64, u64)>,
    keys: BTreeMap<u32, KeyTimes>,
    /// By second.
    others: BTreeMap<u64, (u64, u64)>,
    faults: Vec<Fault>,
    leaders: Vec<Leader>,
    controllers: Vec<(i32, u64)>,
    last_end_us: u64,
}

#[derive(Debug)]
struct KeyTimes {
    first_send_us: u64,
    last_end_us: u64,
    acknowledged: Vec<u64>,
}

impl KeyTimes {
    /// Between each two that are next to each other, nothing was acknowledged: the first send, all acknowledgements, and the
    /// end of the last send, in order.
    fn into_moments(mut self) -> Vec<u64> {
        self.acknowledged.extend([self.first_send_us, self.last_end_us]);
        self.acknowledged.sort_unstable();
        self.acknowledged
    }
}

/// Between two moments that are next to each other, of which a part lies in the time of the fault.
fn longest_gap(moments: &[u64], fault: &Fault) -> u64 {
    let first = moments.partition_point(|at| *at <= fault.begin_us).saturating_sub(1);
    let last = moments.partition_point(|at| *at < fault.end_us).min(moments.len() - 1);
    moments[first.min(last)..=last].windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(0)
}

impl AvailabilityBuilder {
    pub(super) fn add(&mut self, send: &Send) {
        let times = self.keys.entry(send.key).or_insert(KeyTimes {
            first_send_us: send.begin_us,
            last_end_us: 0,
            acknowledged: Vec::new(),
        });
        times.first_send_us = send.begin_us.min(times.first_send_us);
        times.last_end_us = times.last_end_us.max(send.end_us);
        self.last_end_us = self.last_end_us.max(send.end_us);
        let second = send.end_us / SECOND_US;
        match send.outcome {
            Outcome::Ok => {
                times.acknowledged.push(send.end_us);
                self.acknowledged.push((send.end_us, send.end_us.saturating_sub(send.begin_us)));
            }
            Outcome::Failed => self.others.entry(second).or_default().0 += 1,
            Outcome::Unknown => self.others.entry(second).or_default().1 += 1,
        }
    }

    pub(super) fn add_fault(&mut self, fault: Fault) {
        self.faults.push(fault);
    }

    pub(super) fn add_leader(&mut self, leader: Leader) {
        self.leaders.push(leader);
    }

    pub(super) fn add_controller(&mut self, node: i32, at_us: u64) {
        self.controllers.push((node, at_us));
    }

    pub(super) fn finish(mut self) -> Availability {
        self.acknowledged.sort_unstable();
        self.faults.sort_by_key(|fault| fault.begin_us);
        let mut availability = Availability::default();
        let keys = std::mem::take(&mut self.keys).into_iter();
        let keys: BTreeMap<u32, _> = keys.map(|(key, times)| (key, times.into_moments())).gather();
        availability.disturbances = self.disturbances(&keys);
        for (key, moments) in &keys {
            self.find_gaps(*key, moments, &mut availability);
        }
        availability.windows.sort_by_key(|window| window.begin_us);
        let lengths = availability.windows.iter().map(|window| window.end_us - window.begin_us);
        let mut lengths: Vec<u64> = lengths.collect();
        lengths.sort_unstable();
        availability.window_median_us = quantile(&lengths, 500);
        availability.window_p90_us = quantile(&lengths, 900);
        availability.window_p99_us = quantile(&lengths, 990);
        let mut durations: Vec<u64> = self.acknowledged.iter().map(|(_, took)| *took).collect();
        durations.sort_unstable();
        availability.median_us = quantile(&durations, 500);
        availability.p99_us = quantile(&durations, 990);
        availability.max_us = durations.last().copied().unwrap_or(0);
        availability.seconds = self.seconds();
        availability.faults = self.faults;
        availability.leaders = self.leaders;
        availability.controllers = self.controllers;
        availability
    }

    /// Of the moments of all keys.
    fn disturbances(&self, keys: &BTreeMap<u32, Vec<u64>>) -> Vec<Disturbance> {
        let mut gaps: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
        for fault in &self.faults {
            let longest = keys.values().map(|moments| longest_gap(moments, fault)).max();
            gaps.entry(&fault.name).or_default().push(longest.unwrap_or(0));
        }
        let disturbance = |(name, mut gaps): (&str, Vec<u64>)| {
            gaps.sort_unstable();
            Disturbance {
                name: name.to_owned(),
                count: gaps.len() as u64,
                median_us: quantile(&gaps, 500),
                max_us: quantile(&gaps, 1000),
            }
        };
        gaps.into_iter().map(disturbance).collect()
    }

    fn find_gaps(&self, key: u32, moments: &[u64], availability: &mut Availability) {
        for pair in moments.windows(2) {
            let (before, end) = (pair[0], pair[1]);
            let gap = end - before;
            availability.longest_gap_us = availability.longest_gap_us.max(gap);
            if gap > GAP_MIN_US {
                let overlaps = |fault: &&Fault| {
                    fault.begin_us < end && fault.end_us.max(fault.begin_us) > before
                };
                let faults = self.faults.iter().enumerate().filter(|(_, fault)| overlaps(fault));
                let faults = faults.map(|(index, _)| index).collect();
                availability.windows.push(Window { key, begin_us: before, end_us: end, faults });
            }
        }
    }

    /// Expects `acknowledged` in order.
    fn seconds(&self) -> Vec<Second> {
        let mut seconds = Vec::new();
        let mut rest = &self.acknowledged[..];
        for second in 0..=self.last_end_us / SECOND_US {
            let count = rest.partition_point(|(end, _)| end / SECOND_US <= second);
            let (own, later) = rest.split_at(count);
            rest = later;
            let mut durations: Vec<u64> = own.iter().map(|(_, took)| *took).collect();
            durations.sort_unstable();
            let (failed, unknown) = self.others.get(&second).copied().unwrap_or_default();
            seconds.push(Second {
                acknowledged: own.len() as u64,
                failed,
                unknown,
                median_us: quantile(&durations, 500),
                max_us: durations.last().copied().unwrap_or(0),
            });
        }
        seconds
    }
}

/// The smallest value that `per_mille` of all do not exceed; 0 of none.
fn quantile(sorted: &[u64], per_mille: usize) -> u64 {
    let rank = (sorted.len() * per_mille).div_ceil(1000);
    sorted.get(rank.saturating_sub(1)).copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(begin_us: u64, end_us: u64, outcome: Outcome) -> Send {
        Send {
            process: 1,
            key: 0,
            value: begin_us,
            begin_us,
            end_us,
            outcome,
            offset: None,
            error: None,
        }
    }

    #[test]
    fn a_gap_is_a_window_with_the_faults_of_its_time() {
        let mut builder = AvailabilityBuilder::default();
        for at in [0, 100, 3_000_000, 3_000_100] {
            builder.add(&send(at, at + 50, Outcome::Ok));
        }
        builder.add(&send(1_000_000, 2_000_000, Outcome::Unknown));
        for (name, begin_us, end_us) in [("kill", 90, 500), ("later", 3_100_000, 3_200_000)] {
            let (name, target) = (name.to_owned(), "node 1".to_owned());
            builder.add_fault(Fault { name, target, begin_us, end_us });
        }
        // Another key goes on all the time, which helps nobody who waits for this one.
        for at in [0, 900_000, 1_800_000, 2_700_000] {
            builder.add(&Send { key: 1, ..send(at, at + 50, Outcome::Ok) });
        }
        let availability = builder.finish();
        let expected = Window { key: 0, begin_us: 150, end_us: 3_000_050, faults: vec![0] };
        assert_eq!(availability.windows, [expected]);
        assert_eq!(availability.longest_gap_us, 2_999_900);
        assert_eq!(availability.window_p90_us, 2_999_900);
        let disturbance = |name: &str, us| {
            let name = name.to_owned();
            Disturbance { name, count: 1, median_us: us, max_us: us }
        };
        let expected = [disturbance("kill", 2_999_900), disturbance("later", 0)];
        assert_eq!(availability.disturbances, expected);
        let counts: Vec<_> =
            availability.seconds.iter().map(|s| (s.acknowledged, s.unknown)).collect();
        assert_eq!(counts, [(4, 0), (1, 0), (1, 1), (2, 0)]);
    }

    #[test]
    fn a_run_that_ends_without_acknowledgements_has_a_gap_at_its_end() {
        let mut builder = AvailabilityBuilder::default();
        builder.add(&send(0, 10, Outcome::Ok));
        builder.add(&send(20, 5_000_000, Outcome::Unknown));
        assert_eq!(builder.finish().longest_gap_us, 4_999_990);
    }

    #[test]
    fn faults_without_any_acknowledgement_kept_everybody_waiting_all_the_time() {
        let mut builder = AvailabilityBuilder::default();
        builder.add(&send(1_000, 5_000_000, Outcome::Unknown));
        for (begin_us, end_us) in [(0, 500), (2_000_000, 3_000_000), (6_000_000, 7_000_000)] {
            let (name, target) = (format!("at {begin_us}"), "nodes 1,2,3".to_owned());
            builder.add_fault(Fault { name, target, begin_us, end_us });
        }
        let longest = builder.finish().disturbances.into_iter().map(|it| it.max_us);
        assert_eq!(longest.collect::<Vec<_>>(), [0, 4_999_000, 0]);
    }

    #[test]
    fn quantiles_are_values_that_occurred() {
        assert_eq!(quantile(&[], 500), 0);
        assert_eq!(quantile(&[1, 2, 3, 4], 500), 2);
        assert_eq!(quantile(&[1, 2, 3, 4], 990), 4);
    }
}
