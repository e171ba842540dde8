//! The warnings about moves, which are the same for an operation's plan and for single reassignments.

use std::collections::BTreeSet;

use crate::types::NodeId;
use crate::types::text::count;

/// New replicas for one partition.
#[derive(Debug)]
pub(crate) struct ReplicaChange<'a> {
    pub(crate) from: Vec<NodeId>,
    pub(crate) to: &'a [NodeId],
    pub(crate) has_leader: bool,
}

pub(crate) fn move_warnings<'r>(
    changes: &[ReplicaChange<'_>],
    rack_of: &dyn Fn(NodeId) -> Option<&'r str>,
) -> Vec<String> {
    let racks = |nodes: &[NodeId]| BTreeSet::from_iter(nodes.iter().map(|it| rack_of(*it))).len();
    let line = |applies: &dyn Fn(&ReplicaChange<'_>) -> bool, text: &str| {
        let partitions = changes.iter().filter(|it| applies(it)).count();
        (partitions > 0).then(|| format!("{} {text}", count(partitions, "partition")))
    };
    // A broker that is no longer registered has no rack, and must not count as another one.
    let known = |nodes: &[NodeId]| {
        racks(&Vec::from_iter(nodes.iter().copied().filter(|it| rack_of(*it).is_some())))
    };
    let lines = [
        line(&|it| racks(it.to) < known(&it.from).min(it.to.len()), "will span fewer racks"),
        line(&|it| it.to.len() < it.from.len(), "will have fewer replicas than now"),
        line(
            &|it| !it.has_leader,
            "without a leader will not move until a replica with all records is back; the plan cannot show their size",
        ),
    ];
    lines.into_iter().flatten().collect()
}
