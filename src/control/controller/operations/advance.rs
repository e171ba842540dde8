//! Advances the running operation (such as balancing or decommissioning) by one step: records the replica moves that
//! have ended, starts the next ones, and ends the operation when none are left.

use std::collections::BTreeSet;

use super::draft::Draft;
use super::{DiskUsage, plan};
use crate::controller::reassignment::{note_orders, reassign_one, take_over, without};
use crate::controller::{Reassignment, Refusal, brokers, configs, preferred, throttles};
use crate::metadata::MetadataImage;
use crate::metadata::operations::{
    Operation, OperationGoal, OperationRecord, OperationState, PlannedMove, total_bytes,
};
use crate::types::NodeId;

/// The maximum number of partition moves in progress at a time. Their throttled-replica lists must fit into a config
/// value.
pub(super) const ACTIVE_MAX: usize = 128;
/// Beyond [`ACTIVE_MIN`] moves, another move starts only while the moves in progress copy fewer bytes than this. Old
/// and new replicas both take disk space until a move ends, and a cancelled move loses what it has copied.
pub(super) const ACTIVE_BYTES_MAX: u64 = 16 << 30;
const ACTIVE_MIN: usize = 8;

pub(super) fn advance(
    draft: &mut Draft,
    voters: &BTreeSet<NodeId>,
    members: &BTreeSet<NodeId>,
) -> Result<(), Refusal> {
    let Some(before) = draft.image.running_operation() else { return Ok(()) };
    let mut operation = before.clone();
    settle(draft, &mut operation)?;
    skip_doomed(draft, &mut operation)?;
    start_next(draft, &mut operation)?;
    if operation.active.is_empty() && operation.moves_queued == 0 {
        conclude(draft, &mut operation, voters, members)?;
    }
    if operation != before {
        draft.note(OperationRecord::State(operation))?;
    }
    Ok(())
}

/// Cancels the operation and reverts its moves in progress. Moves that cannot be reverted continue, and stay listed as
/// active.
pub(super) fn cancel(draft: &mut Draft, mut operation: Operation) -> Result<(), Refusal> {
    settle(draft, &mut operation)?;
    for planned in std::mem::take(&mut operation.active) {
        if !revert(draft, &planned)? {
            operation.active.push(planned);
        }
    }
    end(draft, &mut operation, OperationState::Cancelled);
    draft.note(OperationRecord::State(operation))
}

/// Reverts a move in progress. Returns false if its new replicas are needed, because original replicas have fallen out
/// of sync.
fn revert(draft: &mut Draft, planned: &PlannedMove) -> Result<bool, Refusal> {
    let Some(state) = draft.image.partition(planned.partition) else { return Ok(true) };
    let original = without(&planned.from, &state.adding);
    let original: Vec<_> = original.into_iter().filter(|it| state.replicas.contains(it)).collect();
    // Only a plain cancel can keep a replica on an unregistered broker, and only a list restores the order.
    let reverted = [Some(original), None].into_iter().find_map(|replicas| {
        reassign_one(&draft.image, &Reassignment { partition: planned.partition, replicas }).ok()
    });
    let Some(record) = reverted else { return Ok(false) };
    draft.extend(Vec::from_iter(record)).map(|()| true)
}

/// Abandons the operation's replica moves to a broker that has been unregistered since they were planned. A
/// decommission or a change of the replication factor replaces these moves when it plans again.
fn skip_doomed(draft: &mut Draft, operation: &mut Operation) -> Result<(), Refusal> {
    for planned in std::mem::take(&mut operation.active) {
        if planned.to.iter().all(|node| draft.image.broker(*node).is_some()) {
            operation.active.push(planned);
            continue;
        }
        if matches!(operation.goal, OperationGoal::Balance | OperationGoal::Reassignment) {
            revert(draft, &planned)?;
        }
        operation.moves_skipped += 1;
        operation.bytes_left = operation.bytes_left.saturating_sub(planned.bytes());
    }
    Ok(())
}

fn end(draft: &Draft, operation: &mut Operation, state: OperationState) {
    operation.state = state;
    operation.ended_ms = Some(draft.now_ms);
}

/// Takes the moves that have ended off the active list, and elects their preferred leaders.
fn settle(draft: &mut Draft, operation: &mut Operation) -> Result<(), Refusal> {
    let mut done = Vec::new();
    for planned in std::mem::take(&mut operation.active) {
        let state = draft.image.partition(planned.partition);
        match state.filter(|it| without(&it.replicas, &it.removing) == planned.to) {
            Some(state) if state.is_moving() => {
                operation.active.push(planned);
                continue;
            }
            Some(_) => done.push(planned.partition),
            None => operation.moves_skipped += 1,
        }
        operation.bytes_left = operation.bytes_left.saturating_sub(planned.bytes());
    }
    operation.moves_done += done.len();
    draft.extend(preferred::elect(&draft.image, Some(&done)).records)
}

fn start_next(draft: &mut Draft, operation: &mut Operation) -> Result<(), Refusal> {
    let has_room = |active: &[PlannedMove]| {
        active.len() < ACTIVE_MIN
            || (active.len() < ACTIVE_MAX && total_bytes(active) < ACTIVE_BYTES_MAX)
    };
    if operation.moves_queued == 0 || !has_room(&operation.active) {
        return Ok(());
    }
    let plan = draft.image.operation_plan();
    let started = plan.len().saturating_sub(operation.moves_queued);
    let known = operation.active.len();
    for planned in plan.into_iter().skip(started) {
        if !has_room(&operation.active) {
            break;
        }
        operation.moves_queued -= 1;
        let id = planned.partition;
        // A decommission must empty its brokers, and a balance has counted on the room.
        let is_wanted = draft.image.live_topic(id.topic_id).is_some()
            || matches!(
                operation.goal,
                OperationGoal::Decommission { .. } | OperationGoal::Balance
            );
        match (is_wanted && is_as_planned(&draft.image, &planned))
            .then(|| take_over(&draft.image, id, &planned.to))
        {
            Some(Ok(record)) => {
                if draft.image.partition(id).is_some_and(|it| it.is_moving()) {
                    // The throttle of the replaced move would hold this one back.
                    draft.extend(throttles::released(&draft.image, &[id]))?;
                }
                let orders = note_orders(&draft.image, record.as_slice());
                draft.extend(record.into_iter().chain(orders).collect())?;
                operation.active.push(planned);
            }
            _ => {
                operation.moves_skipped += 1;
                operation.bytes_left = operation.bytes_left.saturating_sub(planned.bytes());
            }
        }
    }
    match operation.throttle {
        Some(rate) => draft.throttle(&operation.active[known..], Some(rate)),
        None => Ok(()),
    }
}

/// Whether a planned move may still start. A reassignment that an operator made since planning takes precedence. A
/// reassignment that the plan replaces must still be blocked by an inactive or leaving broker.
fn is_as_planned(image: &MetadataImage, planned: &PlannedMove) -> bool {
    let is_obstacle =
        |node: &NodeId| !image.is_active(*node) || image.decommissioning().contains(node);
    image.partition(planned.partition).is_some_and(|it| {
        it.replicas == planned.from
            && (!it.is_moving() || without(&it.replicas, &it.removing).iter().any(is_obstacle))
    })
}

/// Ends an operation that has no moves left, or plans further moves for the partitions that still miss its goal.
fn conclude(
    draft: &mut Draft,
    operation: &mut Operation,
    voters: &BTreeSet<NodeId>,
    members: &BTreeSet<NodeId>,
) -> Result<(), Refusal> {
    let is_reached = match &operation.goal {
        OperationGoal::Balance | OperationGoal::Reassignment => true,
        OperationGoal::Decommission { brokers } => {
            draft.image.emptied(brokers).len() == brokers.len()
        }
        OperationGoal::ReplicationFactor { topic_id, factor } => {
            let mut partitions =
                draft.image.live_topic(*topic_id).into_iter().flat_map(|it| &it.partitions);
            partitions.all(|it| !it.is_moving() && it.replicas.len() == usize::from(*factor))
        }
    };
    if !is_reached {
        match plan::plan(&draft.image, &operation.goal, &[], &DiskUsage::default()) {
            // The remaining partitions are being reassigned by other requests.
            Ok(plan) if plan.moves.is_empty() => {}
            Ok(plan) => {
                operation.moves_total += plan.moves.len();
                operation.moves_queued = plan.moves.len();
                draft.note(OperationRecord::Plan(plan.moves))?;
            }
            // A broker that is restarting may be the missing target.
            Err(_)
                if draft.image.brokers.values().any(|it| !it.is_active())
                    && could_finish(&draft.image, &operation.goal) => {}
            Err(refusal) => {
                end(draft, operation, OperationState::Failed { reason: refusal.message })
            }
        }
        return Ok(());
    }
    if let OperationGoal::Decommission { brokers } = &operation.goal {
        for node in brokers.iter().filter(|node| !voters.contains(node)) {
            remove(draft, *node)?;
        }
        if brokers.iter().any(|node| members.contains(node) || draft.image.broker(*node).is_some())
        {
            return Ok(());
        }
    }
    end(draft, operation, OperationState::Done);
    Ok(())
}

/// Whether the brokers that are not being decommissioned suffice to reach `goal`, once all of them are active.
fn could_finish(image: &MetadataImage, goal: &OperationGoal) -> bool {
    let leaving = image.decommissioning();
    let staying = image.brokers.keys().filter(|node| !leaving.contains(node)).count();
    let needed = match goal {
        OperationGoal::ReplicationFactor { factor, .. } => Some(usize::from(*factor)),
        _ => image.topics.values().flat_map(|it| &it.partitions).map(|it| it.settled_count()).max(),
    };
    needed.is_none_or(|needed| needed <= staying)
}

/// Unregisters a decommissioned broker that has no replicas left. Its process stops when it sees the removal in the
/// metadata log.
fn remove(draft: &mut Draft, node_id: NodeId) -> Result<(), Refusal> {
    let disk = draft.image.broker(node_id).map(|it| it.registration.raft_node_id);
    if disk.is_some() {
        let unregistered = brokers::unregister(&draft.image, node_id)?;
        draft.extend(configs::follow_static_defaults(&draft.image, unregistered)?.records)?;
    } else if draft.image.removed_brokers().get(&node_id).is_some() {
        return Ok(());
    }
    draft.note(OperationRecord::Removed { node_id, disk })
}
