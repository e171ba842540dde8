//! Amends a partition's explanation, which is based on the metadata alone, with the conditions
//! that the nodes observe.
//!
//! Invariant: while a node is identified as faulty, the advice never says to keep it running, and no
//! other node is named as the cause.

use std::collections::BTreeSet;

use super::Condition;
use crate::metadata::{Explanation, PartitionState};
use crate::service::conditions::{Observation, Scope, is_finding, kinds, merge_repeats};
use crate::types::NodeId;
use crate::types::text::nodes;

/// Adds the observations in `found` that concern the partition to `explanation`, and returns them as
/// conditions. `eligible` is the partition's eligible leader replicas (ELR).
pub(crate) fn amend(
    explanation: &mut Explanation,
    eligible: &[NodeId],
    mut found: Vec<Observation>,
) -> Vec<Condition> {
    merge_repeats(&mut found);
    let replicas = Vec::from_iter(explanation.replicas.iter().map(|it| it.node_id));
    let is_blame = |it: &Observation| is_finding(&it.kind) && it.kind.is_error;
    let blamed = found.iter().filter(|it| is_blame(it)).flat_map(|it| it.nodes.clone());
    let blamed = Vec::from_iter(BTreeSet::from_iter(blamed));
    found.retain(|it| {
        let is_of_replicas = it.nodes.first().is_none_or(|id| replicas.contains(id))
            && (it.nodes.len() < 2 || it.nodes[1..].iter().any(|id| replicas.contains(id)));
        let may_mislead = !blamed.is_empty() && !is_blame(it);
        (it.scope == Scope::Cluster && is_of_replicas && !may_mislead)
            || it.covers(&explanation.topic, explanation.partition)
    });
    advise_on_stops(explanation, eligible, &blamed);
    for it in &mut found {
        narrow(it, explanation.partition);
        for replica in explanation
            .replicas
            .iter_mut()
            .filter(|replica| it.nodes.first() == Some(&replica.node_id))
        {
            replica.reasons.push(it.cause.clone());
        }
        if is_finding(&it.kind) {
            replace_waits(explanation, it);
        }
        let only_waits =
            [&kinds::TIER_UPLOAD_HELD, &kinds::MIRROR_PAUSED, &kinds::BACKUP_INCOMPLETE]
                .into_iter()
                .any(|kind| it.kind.is(kind));
        let harms_clients = is_blame(it) || (it.scope != Scope::Cluster && !only_waits);
        if harms_clients {
            explanation.summary += &format!("; {}", it.cause);
            if explanation.state == PartitionState::Healthy {
                explanation.state = PartitionState::Degraded;
            }
        }
    }
    Condition::list(found)
}

fn narrow(found: &mut Observation, partition: i32) {
    let Scope::Partitions { numbers, .. } = &mut found.scope else { return };
    if numbers[0] != partition {
        found.cause = format!("as in partition {}: {}", numbers[0], found.cause);
    }
    *numbers = vec![partition];
}

/// Replaces "node N to catch up" in `waits_for` by the repair that `finding` calls for. A follower
/// cannot catch up while it, its leader or the link between them is faulty.
fn replace_waits(explanation: &mut Explanation, finding: &Observation) {
    let Some(leader) = explanation.replicas.iter().find(|it| it.is_leader) else { return };
    let has_leader = finding.nodes.contains(&leader.node_id);
    for follower in explanation.replicas.iter().map(|it| it.node_id) {
        let has_follower = finding.nodes.contains(&follower);
        let repair = match finding.kind.is_error {
            true if has_leader || has_follower => {
                format!("the repair of node {}", nodes(&finding.nodes))
            }
            false if has_leader && has_follower => {
                format!("the repair of the link between nodes {} and {follower}", leader.node_id)
            }
            _ => continue,
        };
        let wait = format!("node {follower} to catch up");
        explanation
            .waits_for
            .iter_mut()
            .filter(|it| **it == wait)
            .for_each(|it| it.clone_from(&repair));
    }
    explanation.waits_for.dedup();
}

/// Replaces the advice for a partition with a leader by advice on repairing the `blamed` nodes. The
/// original advice assumes that every unfenced broker works.
fn advise_on_stops(explanation: &mut Explanation, eligible: &[NodeId], blamed: &[NodeId]) {
    if blamed.is_empty() || explanation.state == PartitionState::Unavailable {
        return;
    }
    let has_sound_copy = explanation.replicas.iter().any(|it| {
        !blamed.contains(&it.node_id)
            && it.away_since_ms.is_none()
            && (it.in_sync || eligible.contains(&it.node_id))
    });
    let faulty = nodes(blamed);
    let has_second_fault = blamed.len() > 1
        || explanation
            .replicas
            .iter()
            .any(|it| it.away_since_ms.is_some() && it.node_id != blamed[0]);
    explanation.advice = vec![match has_sound_copy {
        true if has_second_fault => format!(
            "repair node {faulty}: more than one node has failed, so a stop may lose the metadata quorum"
        ),
        true => format!(
            "repair or stop node {faulty} before you stop any other: a working replica has all acknowledged records"
        ),
        false => format!(
            "repair node {faulty} without wiping its disk: no working replica has all acknowledged records"
        ),
    }];
}
