//! Checks the healed cluster: replication factors, leaders, operations, health and committed offsets.

use std::collections::BTreeSet;

use super::{Commit, Fate, Model};
use crate::model::facts::{Facts, PartitionFacts};
use crate::model::finding::{Anomaly, Finding};
use crate::model::step::{FaultKind, Op, Outcome, Partition, Step};
use crate::types::Offset;

impl Model {
    /// Returns what is wrong with the cluster after the faults have ended. A driver polls this until it is empty, or
    /// until it times out.
    pub fn judge_facts(&self, facts: &Facts) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut add = |anomaly, partition: Option<&Partition>, text: String| {
            findings.push(Finding::new(anomaly, partition, text));
        };
        if facts.is_stale {
            add(Anomaly::Unavailable, None, "the cluster does not answer".to_owned());
            return findings;
        }
        if let Some(operation) = &facts.operation {
            add(Anomaly::Unended, None, format!("the operation does not end: {operation}"));
        }
        for partition in self.partitions().iter().filter(|it| facts.find_partition(it).is_none()) {
            add(Anomaly::Lost, Some(partition), "the metadata does not have it".to_owned());
        }
        let mut is_degraded = false;
        for PartitionFacts { partition, replicas, isr, leader, is_moving, .. } in &facts.partitions
        {
            let ids =
                |nodes: &[crate::types::NodeId]| nodes.iter().map(|it| it.0).collect::<Vec<_>>();
            let state = format!("replicas {:?}, ISR {:?}", ids(replicas), ids(isr));
            is_degraded |= leader.is_none() || (!is_moving && isr.len() < replicas.len());
            // Older metadata can name replicas that are gone. The partition then waits for `partition recover`.
            if leader.is_none() && self.is_rolled_back {
                continue;
            }
            if *is_moving {
                add(Anomaly::Unended, Some(partition), format!("its move does not end: {state}"));
            } else if leader.is_none() {
                add(Anomaly::Unavailable, Some(partition), format!("it has no leader: {state}"));
            } else if isr.len() < replicas.len() {
                add(
                    Anomaly::Unavailable,
                    Some(partition),
                    format!("a replica does not catch up: {state}"),
                );
            } else if !self.allows_factor(&partition.topic, replicas.len()) {
                add(
                    Anomaly::WrongFactor,
                    Some(partition),
                    format!("it has another factor than promised: {state}"),
                );
            }
        }
        match &facts.health {
            Some(Ok(())) if is_degraded => {
                add(
                    Anomaly::WrongHealth,
                    None,
                    "the cluster is called healthy, but a partition is not".to_owned(),
                );
            }
            Some(Err(problems)) if facts.is_settled() && !self.is_rolled_back => {
                add(
                    Anomaly::WrongHealth,
                    None,
                    format!("all is in sync, but health reports: {problems}"),
                );
            }
            _ => {}
        }
        findings
    }

    /// Returns the leaderless partitions that wait for a permanently killed broker, because no other replica is known
    /// to be complete. An operator must recover them. The test's fault generator always leaves another copy, so they
    /// must still have all records that the reference model expects.
    pub fn stranded(&self, facts: &Facts) -> Vec<Partition> {
        let is_lost = |node| {
            self.active.iter().any(|it| it.kind == FaultKind::Lose && it.nodes.contains(node))
        };
        let waits = |it: &&PartitionFacts| it.leader.is_none() && !it.elr.is_empty();
        let waiting = facts.partitions.iter().filter(waits);
        waiting.filter(|it| it.elr.iter().all(is_lost)).map(|it| it.partition.clone()).collect()
    }

    fn allows_factor(&self, topic: &str, factor: usize) -> bool {
        match self.topics.get(topic) {
            Some(topic) => topic.factors.contains(&factor),
            None => !topic.starts_with("__") || self.default_factors().contains(&factor),
        }
    }

    /// Returns each (group, partition) pair for which an offset commit was sent. After a topic deletion it returns all
    /// pairs, because an offset must not pass to another topic of the same name.
    pub fn offsets(&self) -> Vec<(String, Partition)> {
        let mut offsets = Vec::new();
        let all = if self.has_deleted_topics() { self.groups() } else { BTreeSet::new() };
        for partition in self.partitions() {
            let groups = self.logs.get(&partition).into_iter().flat_map(|log| log.commits.keys());
            let groups = BTreeSet::from_iter(groups.chain(&all));
            offsets.extend(groups.into_iter().map(|group| (group.clone(), partition.clone())));
        }
        offsets
    }

    /// The groups for which an offset commit was sent.
    fn groups(&self) -> BTreeSet<String> {
        let groups = self.history.steps(u64::MAX).filter_map(|(step, _)| match step {
            Step::Do(Op::CommitOffset { group, .. }) => Some(group.clone()),
            _ => None,
        });
        groups.collect()
    }

    pub(super) fn has_deleted_topics(&self) -> bool {
        self.history
            .steps(u64::MAX)
            .any(|(step, _)| matches!(step, Step::Do(Op::DeleteTopic { .. })))
    }

    /// Checks that the committed offset `found`, which the coordinator returned for the group, is one that the recorded
    /// offset commits allow. All transactions must have ended.
    pub fn judge_offset(
        &self,
        group: &str,
        partition: &Partition,
        found: Option<Offset>,
    ) -> Option<Finding> {
        let commits = self.logs.get(partition).and_then(|log| log.commits.get(group));
        let commits = commits.map(Vec::as_slice).unwrap_or_default();
        let is_certain =
            |it: &Commit| it.outcome == Outcome::Ok && self.fate(it.within) == Fate::Committed;
        let last_certain = commits.iter().rposition(is_certain);
        let mut allowed = if last_certain.is_none() { vec![None] } else { Vec::new() };
        for (index, commit) in commits.iter().enumerate() {
            let may_count = commit.outcome != Outcome::Refused
                && self.fate(commit.within) != Fate::NotCommitted;
            // A request with an unknown outcome can arrive after a later one.
            if may_count && (Some(index) >= last_certain || commit.outcome == Outcome::Unknown) {
                allowed.push(Some(commit.offset));
            }
        }
        let text =
            format!("group {group} has the offset {found:?}, and should have one of {allowed:?}");
        (!allowed.contains(&found))
            .then(|| Finding::new(Anomaly::WrongCommittedOffset, Some(partition), text))
    }
}
