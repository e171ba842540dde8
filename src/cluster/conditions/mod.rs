//! Health conditions: the single list of a cluster's problems, which status, `doctor`, `explain`, the console,
//! the metric and the log all render.

#[cfg(test)]
mod conditions_test;
pub(super) mod diagnosis;
pub mod metadata;

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::Serialize;

use crate::metadata::InternalTopic;
use crate::service::conditions::{
    ConditionKind, Observation, Scope, is_finding, is_of_a_call, kinds, merge_repeats,
};
use crate::types::NodeId;
use crate::types::text::count;

/// The most partitions that a condition's message lists by name.
const NAMES_MAX: usize = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Error,
    Warning,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Condition {
    /// A stable code for the kind of condition. docs/troubleshooting.md lists the codes.
    pub code: String,
    /// A condition with severity `error` makes the cluster unhealthy.
    pub severity: Severity,
    /// The nodes at fault, if known. For a broken network link, the nodes at both ends.
    pub nodes: Vec<NodeId>,
    /// The affected topics that the caller may describe.
    pub topics: Vec<String>,
    /// What is wrong, and why.
    pub message: String,
    pub remedy: String,
    /// True if stopping a node that is not at fault may stop writes or the quorum. Use `safe-to-stop` to check a specific node.
    pub blocks_stop: bool,
}

impl Condition {
    pub fn is(&self, kind: &ConditionKind) -> bool {
        self.code == kind.code
    }

    /// Converts observations to conditions, worst first. Observations of the same kind about partitions are
    /// merged into one condition.
    pub fn list(mut found: Vec<Observation>) -> Vec<Self> {
        merge_repeats(&mut found);
        found.sort_by_cached_key(|it| {
            // Internal topics have many partitions, which would fill the message.
            let topic =
                it.topic().map(|name| (InternalTopic::of_name(name).is_some(), name.to_owned()));
            let first = numbers(it).first().copied();
            (
                rank(&it.kind),
                it.kind.code.clone(),
                has_partitions(it),
                it.nodes.clone(),
                topic,
                first,
            )
        });
        let groups =
            found.chunk_by(|a, b| a.kind.is(&b.kind) && has_partitions(a) && has_partitions(b));
        let mut conditions = Vec::from_iter(groups.map(Self::of));
        conditions.dedup();
        conditions
    }

    fn of(group: &[Observation]) -> Self {
        let Observation { kind, nodes, cause, .. } = &group[0];
        let topics = BTreeSet::from_iter(group.iter().filter_map(Observation::topic));
        Self {
            code: kind.code.to_string(),
            severity: if kind.is_error { Severity::Error } else { Severity::Warning },
            nodes: if is_of_a_call(kind) { Vec::new() } else { nodes.clone() },
            topics: topics.into_iter().map(str::to_owned).collect(),
            message: if has_partitions(&group[0]) { partitions_line(group) } else { cause.clone() },
            remedy: kind.remedy.to_string(),
            blocks_stop: kind.blocks_stop,
        }
    }
}

/// The sort key of a kind of condition: errors first, in the order of `kinds::ALL`. A faulty node causes other
/// conditions, so only a lost quorum sorts before it.
fn rank(kind: &ConditionKind) -> (bool, usize) {
    let listed = kinds::ALL.iter().position(|it| it.is(kind));
    (!kind.is_error, if is_finding(kind) { 1 } else { listed.map_or(usize::MAX, |it| 2 * it) })
}

fn has_partitions(found: &Observation) -> bool {
    matches!(found.scope, Scope::Partitions { .. } | Scope::HiddenPartitions(_))
}

fn numbers(found: &Observation) -> &[i32] {
    if let Scope::Partitions { numbers, .. } = &found.scope { numbers } else { &[] }
}

fn partitions_line(group: &[Observation]) -> String {
    let (mut total, mut shown, mut seen) = (0, Vec::new(), BTreeSet::new());
    for found in group {
        // Several brokers can report one partition.
        let is_new = |number: &&i32| seen.insert((found.topic(), **number));
        let numbers = Vec::from_iter(numbers(found).iter().filter(is_new));
        total +=
            if let Scope::HiddenPartitions(hidden) = found.scope { hidden } else { numbers.len() };
        let (topic, room) = (found.topic().unwrap_or_default(), NAMES_MAX - shown.len());
        shown.extend(numbers.iter().take(room).map(|number| format!("{topic}-{number}")));
    }
    let which = match total - shown.len() {
        _ if shown.is_empty() => "in topics that this user may not describe".to_owned(),
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    };
    let cause = group.iter().find(|it| !it.cause.is_empty()).map(|it| match total {
        1 => format!(": {}", it.cause),
        _ => format!("; the first: {}", it.cause),
    });
    format!(
        "{} {}: {which}{}",
        count(total, "partition"),
        state_of_partitions(&group[0].kind),
        cause.unwrap_or_default()
    )
}

fn state_of_partitions(kind: &ConditionKind) -> &'static str {
    let states = [
        (&kinds::PARTITION_OFFLINE, "without a leader (unavailable)"),
        (&kinds::BELOW_MIN_ISR, "below min.insync.replicas (acks=all writes are refused)"),
        (&kinds::UNDER_REPLICATED, "with replicas out of sync"),
        (&kinds::TRUNCATION_PENDING, "with a replica that is closed for a truncation"),
        (&kinds::REPLICATION_FACTOR_LOW, "with too few replicas"),
        (&kinds::WRITES_FAILING, "with failing writes"),
        (&kinds::READS_FAILING, "with failing reads"),
        (&kinds::REPLICA_INCOMPLETE, "with an incomplete replica"),
        (&kinds::COORDINATOR_FAILING, "whose coordinator cannot load"),
        (&kinds::MIRROR_PAUSED, "with a paused mirror"),
        (&kinds::TRANSACTION_HANGING, "with a hanging transaction"),
        (&kinds::TIER_FAILING, "with failing tiered storage"),
        (&kinds::TIER_UNLISTED, "with tiered records that the metadata does not list"),
        (&kinds::EVICTION_BLOCKED, "with a follower that cannot evict"),
        (&kinds::BACKUP_INCOMPLETE, "with an incomplete backup"),
        (&kinds::TIER_UPLOAD_HELD, "with uploads held back"),
        (&kinds::MIRROR_FAILED, "no longer mirrored"),
        (&kinds::MIRROR_STALLED, "with a stalled mirror"),
    ];
    states.iter().find(|(known, _)| known.is(kind)).map_or("affected", |it| it.1)
}
