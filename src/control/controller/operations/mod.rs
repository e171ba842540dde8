//! Operations that move many replicas: balancing, decommissioning, a new replication factor, and an operator's own plan.
//!
//! `plan` turns a goal into moves, which are stored. `advance` starts them as ordinary reassignments, a limited number at a
//! time, whenever the active controller asks. A replica is therefore removed only when its replacement is in sync.

mod advance;
mod balance;
mod draft;
mod layout;
#[cfg(test)]
mod operations_test;
mod plan;
#[cfg(test)]
mod plan_test;
mod removal;
mod request;
mod topic_spread;
mod warnings;

use std::collections::BTreeSet;

pub use self::removal::CheckRemoval;
pub use self::request::{
    BrokerLoad, BrokerOutlook, DiskUsage, NewOperation, OperationPlan, OperationReply,
    OperationRequest, StopCheck,
};
pub use self::warnings::{ReplicaChange, move_warnings, vote_warnings, voters_wanted};

use self::draft::Draft;
use super::request::refuse;
use super::{ControllerReply, Decision, Refusal, drain, throttles, topic_limits};
use crate::metadata::operations::{
    Operation, OperationGoal, OperationRecord, OperationState, PlannedMove, total_bytes,
};
use crate::metadata::wanted_factor::WantedFactor;
use crate::metadata::{InternalTopic, MetadataImage, MetadataRecord, RegisterBrokerRecord};
use crate::protocol::ErrorCode;
use crate::types::{NodeId, TimestampMs};

pub(super) fn decide(
    image: &MetadataImage,
    now_ms: TimestampMs,
    principal: &str,
    request: &OperationRequest,
) -> Result<Decision, Refusal> {
    let mut draft = Draft::new(image, now_ms);
    let mut reply = OperationReply::Done;
    match request {
        OperationRequest::Start(new) => {
            reply = OperationReply::Plan(start(&mut draft, principal, new)?);
        }
        OperationRequest::Cancel { id, .. } => advance::cancel(&mut draft, running(image, *id)?)?,
        OperationRequest::SetThrottle { id, throttle, .. } => {
            set_throttle(&mut draft, *id, checked(*throttle)?)?;
        }
        OperationRequest::SetBalancer { balancer, .. } => {
            checked(balancer.and_then(|it| it.throttle))?;
            if balancer.is_some_and(|it| it.interval_seconds == 0) {
                return refuse(ErrorCode::InvalidRequest, "the interval must be at least 1 second");
            }
            draft.note(OperationRecord::Balancer(*balancer))?;
        }
        OperationRequest::Drain { node_id, force, .. } => {
            draft.extend(drain::drain(image, *node_id, *force)?)?;
        }
        OperationRequest::Undrain { node_id, .. } => {
            draft.extend(drain::undrain(image, *node_id)?)?
        }
        OperationRequest::Advance { voters, members } => {
            advance::advance(&mut draft, voters, members)?
        }
        OperationRequest::List
        | OperationRequest::CheckStop { .. }
        | OperationRequest::ListUnderMinIsr => {
            return refuse(ErrorCode::InvalidRequest, "a broker answers this request itself");
        }
    }
    let records = if request.is_validate_only() { Vec::new() } else { draft.into_records() };
    Ok(Decision { records, reply: Ok(ControllerReply::Operation { reply, index: image.index }) })
}

fn start(draft: &mut Draft, principal: &str, new: &NewOperation) -> Result<OperationPlan, Refusal> {
    if let Some(Operation { id, .. }) = draft.image.running_operation() {
        let message = format!(
            "operation {id} is running, and only one runs at a time; wait with `kontiki operation \
             status --wait`, or run `kontiki operation cancel {id}`"
        );
        return refuse(ErrorCode::DuplicateResource, message);
    }
    let throttle = checked(new.throttle)?;
    let mut plan = plan::plan(&draft.image, &new.goal, &new.assignments, &new.usage)?;
    // Only here: a limit that is set later must not stop the operation halfway.
    for planned in &plan.moves {
        topic_limits::check_move(&draft.image, planned.partition, &planned.to)?;
    }
    if let OperationGoal::ReplicationFactor { topic_id, .. } = new.goal
        && draft
            .image
            .topic_by_id(topic_id)
            .is_some_and(|it| InternalTopic::of_name(&it.name).is_some())
    {
        draft.note(OperationRecord::FactorChosen { topic_id })?;
    }
    // An operator who sets the factor or drops a replica does not want the factor to be raised.
    let chosen = match new.goal {
        OperationGoal::ReplicationFactor { topic_id, .. } => BTreeSet::from([topic_id]),
        OperationGoal::Decommission { .. } => BTreeSet::new(),
        _ => plan
            .moves
            .iter()
            .filter(|it| it.to.len() < it.from.len())
            .map(|it| it.partition.topic_id)
            .collect(),
    };
    let removals = chosen.into_iter().filter_map(|it| draft.image.row_removal::<WantedFactor>(&it));
    draft.extend(Vec::from_iter(removals))?;
    let has_work = !plan.moves.is_empty() || matches!(new.goal, OperationGoal::Decommission { .. });
    if new.validate_only || !has_work {
        return Ok(plan);
    }
    let id = draft.image.operations().first().map_or(1, |last| last.id + 1);
    let bytes = total_bytes(&plan.moves);
    draft.note(OperationRecord::Plan(plan.moves.clone()))?;
    draft.note(OperationRecord::State(Operation {
        id,
        goal: new.goal.clone(),
        state: OperationState::Running,
        principal: principal.to_owned(),
        started_ms: draft.now_ms,
        ended_ms: None,
        throttle,
        moves_total: plan.moves.len(),
        moves_done: 0,
        moves_skipped: 0,
        moves_queued: plan.moves.len(),
        active: Vec::new(),
        bytes_total: bytes,
        bytes_left: bytes,
    }))?;
    plan.id = Some(id);
    Ok(plan)
}

/// Changes the replication throttle of cluster operation `id` (such as a balance or a decommission) for all replica
/// moves that use it, including a reassignment that has replaced a planned move and a move that continues after a
/// cancel.
fn set_throttle(draft: &mut Draft, id: u64, throttle: Option<u64>) -> Result<(), Refusal> {
    let image = draft.image.clone();
    let is_copying = |planned: &PlannedMove| {
        image.partition(planned.partition).is_some_and(|it| !it.adding.is_empty())
    };
    let has_moves = |it: &Operation| it.id == id && it.active.iter().any(is_copying);
    let operation = match image.operations().into_iter().find(has_moves) {
        Some(operation) => operation,
        None => running(&image, id)?,
    };
    let is_current = image.running_operation().is_none_or(|it| it.id == id);
    let mut moves = if is_current { image.operation_plan() } else { Vec::new() };
    moves.truncate(moves.len().saturating_sub(operation.moves_queued));
    moves.retain(|it| is_copying(it) && throttles::is_listed(&image, it.partition));
    moves.extend(operation.active.iter().cloned());
    draft.throttle(&moves, throttle)?;
    // The record of an ended operation would also end the running one.
    if is_current {
        draft.note(OperationRecord::State(Operation { throttle, ..operation }))?;
    }
    Ok(())
}

/// Refuses a throttle rate of 0 or above `i64::MAX`: the rate becomes a broker config, which is a signed number.
fn checked(throttle: Option<u64>) -> Result<Option<u64>, Refusal> {
    if throttle.is_some_and(|rate| rate == 0 || i64::try_from(rate).is_err()) {
        let message = format!("the throttle must be from 1 to {} bytes per second", i64::MAX);
        return refuse(ErrorCode::InvalidRequest, message);
    }
    Ok(throttle)
}

fn running(image: &MetadataImage, id: u64) -> Result<Operation, Refusal> {
    match image.operations().into_iter().find(|it| it.id == id) {
        Some(operation) if operation.state == OperationState::Running => Ok(operation),
        Some(_) => refuse(ErrorCode::NoReassignmentInProgress, format!("operation {id} has ended")),
        None => refuse(ErrorCode::ResourceNotFound, format!("there is no operation {id}")),
    }
}

/// Refuses new replicas on a broker that is being decommissioned.
pub(super) fn check_not_leaving(image: &MetadataImage, added: &[NodeId]) -> Result<(), Refusal> {
    match image.decommissioning().iter().find(|node| added.contains(node)) {
        Some(node) => {
            let message = format!("broker {node} is being decommissioned");
            refuse(ErrorCode::InvalidReplicaAssignment, message)
        }
        None => Ok(()),
    }
}

/// Checks the registration of a node id that is not registered, and clears any record of its decommission. A
/// decommissioned node may return only with an empty metadata directory.
pub(super) fn readmit(
    image: &MetadataImage,
    registration: &RegisterBrokerRecord,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let node_id = registration.node_id;
    if image.is_removed(node_id, registration.raft_node_id) {
        return refuse(ErrorCode::InvalidRegistration, format!("node {node_id} is decommissioned"));
    }
    let readmitted = MetadataRecord::Operation(OperationRecord::Readmitted { node_id });
    Ok(image.removed_brokers().get(&node_id).map(|_| readmitted).into_iter().collect())
}
