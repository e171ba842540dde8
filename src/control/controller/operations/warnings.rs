//! Warnings about replica moves, shared by operation plans and single reassignments, and about decommissioning quorum
//! voters.

use std::collections::BTreeSet;

use crate::types::NodeId;
use crate::types::gather::Gather;
use crate::types::text::{count, nodes};

/// New replicas for one partition.
#[derive(Debug)]
pub struct ReplicaChange<'a> {
    pub from: Vec<NodeId>,
    pub to: &'a [NodeId],
    pub has_leader: bool,
}

pub fn move_warnings<'r>(
    changes: &[ReplicaChange<'_>],
    rack_of: &dyn Fn(NodeId) -> Option<&'r str>,
) -> Vec<String> {
    let racks =
        |nodes: &[NodeId]| nodes.iter().map(|it| rack_of(*it)).gather::<BTreeSet<_>>().len();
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

/// How many quorum voters should remain after a decommission, if enough learners may be promoted: `voters`, rounded
/// down to an odd number. An even number tolerates no more failures than the odd number below it.
pub fn voters_wanted(voters: usize) -> usize {
    voters.saturating_sub(usize::from(voters.is_multiple_of(2)))
}

/// Warnings about the effect of decommissioning `leaving` on the metadata quorum. `spares` counts the learners that
/// stay and may become voters.
pub fn vote_warnings(voters: &[NodeId], leaving: &[NodeId], spares: usize) -> Vec<String> {
    let voting = Vec::from_iter(voters.iter().copied().filter(|node| leaving.contains(node)));
    if voting.is_empty() {
        return Vec::new();
    }
    let staying = voters.len() - voting.len();
    let after = staying + spares.min(voters_wanted(voters.len()).saturating_sub(staying));
    let successor = if after > staying { "another" } else { "no other" };
    let mut warnings = vec![format!(
        "node {} votes on metadata; {successor} node takes that vote",
        nodes(&voting)
    )];
    let tolerated = |voters: usize| voters.saturating_sub(1) / 2;
    if tolerated(after) < tolerated(voters.len()) {
        warnings.push(format!(
            "the metadata quorum will shrink to {}, and tolerate {} instead of {}",
            count(after, "voter"),
            count(tolerated(after), "failure"),
            tolerated(voters.len())
        ));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vote_passes_to_a_spare_or_the_quorum_shrinks() {
        let of = |voters: i32, spares| {
            vote_warnings(&Vec::from_iter((1..=voters).map(NodeId)), &[NodeId(2)], spares)
        };
        let ends = "node 2 votes on metadata; no other node takes that vote";
        let shrinks =
            "the metadata quorum will shrink to 2 voters, and tolerate 0 failures instead of 1";
        assert_eq!(of(1, 1), [""; 0]);
        assert_eq!(of(3, 1), ["node 2 votes on metadata; another node takes that vote"]);
        assert_eq!(of(3, 0), [ends, shrinks]);
        assert_eq!(of(4, 1), [ends]);
    }
}
