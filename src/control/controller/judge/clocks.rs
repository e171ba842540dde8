//! Compares the wall clocks of the nodes, and finds the time that most of them agree on.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::report::Finding;
use super::symptoms::finding;
use crate::metadata::demotion::Symptom;
use crate::types::cluster_clock::SKEW_MAX_MS;
use crate::types::gather::Gather;
use crate::types::{NodeId, TimestampMs};

#[derive(Debug, Default)]
pub(super) struct Clocks {
    /// Each node's wall clock minus the controller's monotonic time, according to the node's last report. A delayed
    /// report makes a clock appear behind.
    offsets_ms: BTreeMap<NodeId, i64>,
    /// The clock offset that a majority of nodes agrees on. `None` while there is no such majority.
    agreed_offset_ms: Option<i64>,
}

/// The nodes whose clocks take part in the comparison.
pub(super) struct Electorate {
    /// The nodes with a recent report.
    pub(super) reporting: BTreeSet<NodeId>,
    /// The unfenced brokers. The clock of a broker that has not reported yet may still turn out to disagree.
    pub(super) unfenced: BTreeSet<NodeId>,
    pub(super) members: BTreeSet<NodeId>,
}

fn millis(now: Duration) -> i64 {
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

impl Clocks {
    pub(super) fn on_report(&mut self, node: NodeId, wall_ms: TimestampMs, now: Duration) {
        self.offsets_ms.insert(node, wall_ms.saturating_sub(millis(now)));
    }

    pub(super) fn agreed_ms(&self, now: Duration) -> Option<TimestampMs> {
        Some(self.agreed_offset_ms?.saturating_add(millis(now)))
    }

    pub(super) fn latest_ms(&self, now: Duration) -> TimestampMs {
        self.offsets_ms.values().max().map_or(0, |it| it.saturating_add(millis(now)))
    }

    pub(super) fn agrees(&self, node: NodeId) -> bool {
        let offsets = self.offsets_ms.get(&node).zip(self.agreed_offset_ms);
        offsets.is_some_and(|(own, agreed)| own.abs_diff(agreed) <= SKEW_MAX_MS)
    }

    /// Updates the time that most nodes' clocks agree on, and returns a health finding for each skewed clock among the
    /// nodes that have recently reported their time. These nodes decide; if they have no majority, the last reports of
    /// silent nodes count too.
    pub(super) fn compare(&mut self, nodes: &Electorate) -> Vec<Finding> {
        self.offsets_ms.retain(|node, _| nodes.members.contains(node));
        let known = self.offsets_ms.keys().copied().gather();
        self.agreed_offset_ms =
            self.majority(&nodes.reporting, nodes).or_else(|| self.majority(&known, nodes));
        nodes.reporting.iter().filter_map(|node| self.finding(*node)).collect()
    }

    /// The lower median of the clock offsets of the nodes in `among`, if most nodes are near it. In a cluster of
    /// several nodes, one clock is never enough.
    fn majority(&self, among: &BTreeSet<NodeId>, nodes: &Electorate) -> Option<i64> {
        let mut offsets = Vec::from_iter(among.iter().filter_map(|it| self.offsets_ms.get(it)));
        offsets.sort_unstable();
        let median = **offsets.get(offsets.len().checked_sub(1)? / 2)?;
        let near = offsets.iter().filter(|it| it.abs_diff(median) <= SKEW_MAX_MS).count();
        let is_majority = 2 * near > among.union(&nodes.unfenced).count();
        (is_majority && near >= nodes.members.len().min(2)).then_some(median)
    }

    fn finding(&self, node: NodeId) -> Option<Finding> {
        let own = *self.offsets_ms.get(&node)?;
        let is_far = |other: &i64| own.abs_diff(*other) > SKEW_MAX_MS;
        let (other_ms, whose) = match self.agreed_offset_ms {
            Some(agreed) => (Some(agreed).filter(is_far)?, "the other nodes' clocks".to_owned()),
            None => {
                let (other, offset) = self.offsets_ms.iter().find(|it| is_far(it.1))?;
                (*offset, format!("that of node {other}, and no majority agrees with either"))
            }
        };
        let direction = if own > other_ms { "ahead of" } else { "behind" };
        let what = format!(
            "has a wall clock that is about {} {direction} {whose}; it deletes no expired data meanwhile",
            rounded(own.abs_diff(other_ms))
        );
        Some(finding(node, Symptom::ClockSkew, Vec::new(), self.agreed_offset_ms.is_some(), &what))
    }
}

/// Formats a duration in whole minutes, hours or days, so that the text does not change with the delay of each report.
fn rounded(length_ms: u64) -> String {
    let units = [("day", 86_400_000), ("hour", 3_600_000)];
    let is_reached = |(_, unit_ms): &(&str, u64)| length_ms >= unit_ms * 19 / 10;
    let (name, unit_ms) = units.into_iter().find(is_reached).unwrap_or(("minute", 60_000));
    let count = length_ms.saturating_add(unit_ms / 2) / unit_ms;
    crate::types::text::count(usize::try_from(count).unwrap_or(usize::MAX), name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    /// Compares wall `clocks` in a cluster of `members` nodes; the first `running` still report. Returns the majority's
    /// time, if any, and each running node whose clock is skewed, with `true` if a majority contradicts it.
    fn compare(clocks: &[i64], running: usize, members: usize) -> (Option<i64>, Vec<(i32, bool)>) {
        let first = |count| BTreeSet::from_iter((1..).map(NodeId).take(count));
        let mut all = Clocks::default();
        (1..).zip(clocks).for_each(|(id, it)| all.on_report(NodeId(id), *it, Duration::ZERO));
        let (reporting, unfenced, members) = (first(running), first(running), first(members));
        let found = all.compare(&Electorate { reporting, unfenced, members });
        (all.agreed_ms(Duration::ZERO), found.iter().map(|it| (it.node.0, it.is_blamed)).collect())
    }

    #[test]
    fn the_clock_that_differs_from_a_majority_is_blamed() {
        assert_eq!(compare(&[8 * DAY, 0, 5], 3, 3), (Some(5), vec![(1, true)]));
        assert_eq!(compare(&[0, -DAY, 5], 3, 3), (Some(0), vec![(2, true)]));
        assert_eq!(compare(&[DAY, 0, 0], 2, 3), (Some(0), vec![(1, true)]), "node 3 has died");
        assert_eq!(compare(&[DAY, 0], 2, 3), (None, vec![(1, false), (2, false)]));
    }

    #[test]
    fn clocks_that_step_together_and_a_single_node_keep_their_time() {
        assert_eq!(compare(&[DAY, DAY, 0], 2, 3), (Some(DAY), vec![]));
        assert_eq!(compare(&[DAY], 1, 1), (Some(DAY), vec![]));
        assert_eq!(compare(&[0, 0], 1, 2), (Some(0), vec![]), "node 2 has died");
    }

    #[test]
    fn one_clock_alone_never_advances_the_time() {
        assert_eq!(compare(&[DAY], 1, 3), (None, vec![]));
        assert_eq!(compare(&[0, 0], 5, 5), (None, vec![]), "three have yet to report");
        assert_eq!(compare(&[50_000, 0], 2, 2), (Some(0), vec![]));
    }

    #[test]
    fn a_skew_is_rounded_to_its_unit() {
        let texts = [61_000, 1_799_900, 7_199_900, 691_199_900].map(rounded);
        assert_eq!(texts, ["1 minute", "30 minutes", "2 hours", "8 days"]);
    }
}
