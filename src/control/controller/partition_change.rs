//! The one function that decides leader, ISR and ELR of a partition, whatever the cause (replication.md 1.4).
//!
//! Callers say what they want to be different; everything that follows from it is decided here. Eligible leader
//! replicas (KIP-966) are on from the start: when the ISR falls below its minimum the high watermark stops, so those
//! that leave it from then on still have everything that was ever acknowledged, and may lead.

use crate::metadata::config::MinIsr;
use crate::metadata::{LeaderRecovery, MetadataRecord, PartitionChangeRecord, PartitionImage};
use crate::types::probes::{mark, mutated};
use crate::types::{LeaderEpoch, NodeId, TopicIdPartition};

/// What a change depends on beside the partition.
pub(super) struct Rules<'a> {
    /// Whether a broker may lead: active, and neither failing nor leaving by this very decision.
    pub acceptable: &'a dyn Fn(NodeId) -> bool,
    /// A broker that may have lost what it had acknowledged: it is no eligible leader any more.
    pub unclean_shutdown: Option<NodeId>,
    /// A broker without a log directory that it had: leading last does not mean any more that it has everything.
    pub lost_disk: Option<NodeId>,
    /// A broker that registers as a new incarnation: its log must be compared before it leads.
    pub restarted: Option<NodeId>,
    /// The first replica leads if it may; otherwise a leader that may stay does.
    pub prefers_first: bool,
    /// A reassignment does not complete yet, although its target replicas may be in sync.
    pub holds_move: bool,
    pub min_isr: MinIsr,
    /// An operator wants a replica to lead that lacks acknowledged records, rather than nobody. Where only a config
    /// allows that, `comparison` elects the replica that loses least.
    pub is_unclean: bool,
}

/// The state after `old`, given that ISR, replicas, reassignment and recovery shall become those of `wanted`. `None`
/// when nothing changes. `last_known_elr` lists the complete replicas whose broker has restarted. They are not elected
/// here, but by `comparison`.
pub(super) fn partition_change(
    old: &PartitionImage,
    wanted: PartitionImage,
    rules: &Rules<'_>,
) -> Option<PartitionImage> {
    let mut next = wanted;
    if !rules.holds_move {
        let min_isr = rules.min_isr.of(next.replicas.len() - next.removing.len());
        complete_with(&mut next, min_isr);
    }
    let min_isr = rules.min_isr.of(next.settled_count());
    update_elr(old, &mut next, rules, min_isr);
    let mut unverified = std::mem::take(&mut next.last_known_elr);
    // A single replica has no other to be compared with.
    let restarted = rules.restarted.filter(|_| next.replicas.len() > 1 && !mutated!(TrustRestartedDisk));
    let doubted = rules.unclean_shutdown.or(restarted).filter(|node| !unverified.contains(node));
    unverified.extend(doubted.filter(|node| old.isr.contains(node) || old.elr.contains(node)));
    unverified.retain(|node| next.replicas.contains(node) && rules.lost_disk != Some(*node));

    let is_verified = |node| next.isr.contains(&node) || !unverified.contains(&node);
    let verified: Vec<NodeId> = next.replicas.iter().copied().filter(|n| is_verified(*n)).collect();
    let acceptable = |node| (rules.acceptable)(node) && verified.contains(&node);
    elect(old, &mut next, &Rules { acceptable: &acceptable, ..*rules }, min_isr);
    if next.leader == NodeId::NONE && rules.is_unclean {
        let is_added = |node: &NodeId| next.adding.contains(node);
        let present = next.replicas.iter().copied().filter(|node| (rules.acceptable)(*node));
        let forced = present.min_by_key(|node| {
            (!next.elr.contains(node), !unverified.contains(node), is_added(node))
        });
        if let Some(leader) = forced {
            elect_uncleanly(&mut next, leader);
            unverified.clear();
        }
    }
    unverified.retain(|node| next.isr.len() < min_isr && !next.isr.contains(node));
    next.last_known_elr = unverified;
    with_epochs(old, next)
}

/// Gives the leader a later epoch. Only an election may skip epochs, so it steps down and is elected again in one batch.
pub(super) fn reelection(id: TopicIdPartition, old: &PartitionImage, leader_epoch: LeaderEpoch) -> [MetadataRecord; 2] {
    let leaderless = PartitionImage {
        leader: NodeId::NONE,
        leader_epoch: old.leader_epoch.next(),
        partition_epoch: old.partition_epoch.next(),
        ..old.clone()
    };
    let partition_epoch = leaderless.partition_epoch.next();
    let elected = PartitionImage { leader_epoch, partition_epoch, ..old.clone() };
    [leaderless, elected].map(|state| {
        let (topic_id, partition, state) = (id.topic_id, id.partition, state.into());
        MetadataRecord::PartitionChange(PartitionChangeRecord { topic_id, partition, state })
    })
}

fn with_epochs(old: &PartitionImage, mut next: PartitionImage) -> Option<PartitionImage> {
    if next == *old {
        return None;
    }
    let replica_lost = old.replicas.iter().any(|replica| !next.replicas.contains(replica));
    if next.leader != old.leader || replica_lost {
        next.leader_epoch = old.leader_epoch.next();
    }
    next.partition_epoch = old.partition_epoch.next();
    Some(next)
}

/// Completes a reassignment if all who shall stay are in sync.
pub(super) fn complete_reassignment(next: &mut PartitionImage) {
    complete_with(next, usize::MAX);
}

/// As [`complete_reassignment`]. Unless the replica count falls, it is enough that the added replicas are in sync, and that
/// `min_isr` stay who are (KAFKA-19975).
fn complete_with(next: &mut PartitionImage, min_isr: usize) {
    if !next.is_moving() {
        return;
    }
    let stays = |node: &NodeId| !next.removing.contains(node);
    let isr: Vec<NodeId> = next.isr.iter().copied().filter(stays).collect();
    let replicas: Vec<NodeId> = next.replicas.iter().copied().filter(stays).collect();
    let is_replaced = next.adding.len() >= next.removing.len()
        && next.adding.iter().all(|replica| isr.contains(replica));
    let complete = isr.len() == replicas.len() || (is_replaced && isr.len() >= min_isr);
    if complete && !replicas.is_empty() {
        next.isr = isr;
        next.replicas = replicas;
        next.adding.clear();
        next.removing.clear();
    }
}

fn update_elr(old: &PartitionImage, next: &mut PartitionImage, rules: &Rules<'_>, min_isr: usize) {
    if next.isr.len() >= min_isr {
        next.elr.clear();
        return;
    }
    let mut elr = old.elr.clone();
    elr.extend(old.isr.iter().filter(|member| !old.elr.contains(member)));
    elr.retain(|node| {
        next.replicas.contains(node)
            && !next.isr.contains(node)
            && rules.unclean_shutdown != Some(*node)
    });
    next.elr = elr;
}

fn elect(old: &PartitionImage, next: &mut PartitionImage, rules: &Rules<'_>, min_isr: usize) {
    let valid = |node: NodeId| {
        let complete = match next.isr.is_empty() {
            true => next.elr.contains(&node),
            false => next.isr.contains(&node),
        };
        complete && (rules.acceptable)(node)
    };
    let stays = old.leader.known().filter(|leader| valid(*leader));
    let first = next.replicas.first().copied();
    let preferred = first.filter(|node| rules.prefers_first && valid(*node));
    let clean =
        preferred.or(stays).or_else(|| next.replicas.iter().copied().find(|node| valid(*node)));
    if let Some(leader) = clean {
        next.leader = leader;
        if next.isr.is_empty() {
            mark!("an eligible leader outside the ISR is elected");
            next.isr = vec![leader];
            next.elr.retain(|node| *node != leader);
            if min_isr <= 1 {
                // It can commit alone, so from now on the others miss what it commits.
                next.elr.clear();
            }
        }
        return;
    }
    mark!("a partition has no leader");
    next.leader = NodeId::NONE;
}

fn elect_uncleanly(next: &mut PartitionImage, leader: NodeId) {
    next.leader = leader;
    next.isr = vec![leader];
    next.elr.clear();
    next.recovery = LeaderRecovery::Recovering;
    // If the leader is the whole target, no ISR change is to come that would complete the move.
    complete_reassignment(next);
}

#[cfg(test)]
#[path = "partition_change_test.rs"]
mod tests;
