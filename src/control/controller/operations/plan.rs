//! Turns the goal of an operation into moves, or says why it cannot be reached.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::advance::ACTIVE_BYTES_MAX;
use super::layout::Layout;
use super::{BrokerOutlook, DiskUsage, OperationPlan, ReplicaChange, balance, move_warnings};
use crate::controller::Refusal;
use crate::controller::reassignment::{take_over, without};
use crate::controller::request::refuse;
use crate::metadata::operations::{OperationGoal, PlannedMove};
use crate::metadata::wanted_factor::WantedFactor;
use crate::metadata::{InternalTopic, MetadataImage};
use crate::protocol::ErrorCode;
use crate::types::text::{count, nodes};
use crate::types::{NodeId, TopicId, TopicIdPartition};

/// The maximum number of moves in a plan. It keeps the plan within one metadata record and one stored reply.
pub(super) const MOVES_MAX: usize = 20_000;

pub(super) fn plan(
    image: &MetadataImage,
    goal: &OperationGoal,
    assignments: &[(TopicIdPartition, Vec<NodeId>)],
    usage: &DiskUsage,
) -> Result<OperationPlan, Refusal> {
    if !assignments.is_empty() && *goal != OperationGoal::Reassignment {
        return refuse(ErrorCode::InvalidRequest, "only a reassignment takes assignments");
    }
    let leaving = match goal {
        OperationGoal::Decommission { brokers } => &brokers[..],
        _ => &[],
    };
    let before = Layout::new(image, usage, leaving);
    let mut layout = before.clone();
    let mut warnings = Vec::new();
    let inactive = layout.brokers.iter().filter(|it| !it.is_target && !leaving.contains(&it.id));
    let inactive: Vec<_> = inactive.map(|it| it.id).collect();
    match goal {
        OperationGoal::Balance if !inactive.is_empty() => {
            let message = format!(
                "broker {} is down or drained; start, undrain or decommission it before balancing",
                nodes(&inactive)
            );
            return refuse(ErrorCode::IneligibleReplica, message);
        }
        OperationGoal::Balance => warnings.extend(balance::balance(&mut layout)),
        OperationGoal::Decommission { brokers } => evacuate(image, &mut layout, brokers)?,
        OperationGoal::ReplicationFactor { topic_id, factor } => {
            warnings.extend(set_factor(image, &mut layout, *topic_id, usize::from(*factor))?);
        }
        OperationGoal::Reassignment => reassign(image, &mut layout, assignments)?,
    }
    let changed = (0..layout.partitions.len()).filter(|index| layout.is_changed(*index));
    let surplus: Vec<_> = changed.skip(MOVES_MAX).collect();
    if !surplus.is_empty() {
        let rest = match goal {
            OperationGoal::Balance => "balance again afterwards",
            _ => "the rest is planned when they are done",
        };
        warnings.push(format!("a plan holds {MOVES_MAX} moves; {rest}"));
    }
    for index in surplus {
        layout.assign(index, before.partitions[index].replicas.clone());
        layout.partitions[index].is_taken_over = false;
    }
    let moves = layout.moves();
    if let Some(node) = inactive.iter().find(|node| moves.iter().any(|it| it.to.contains(node))) {
        warnings
            .push(format!("broker {node} is down or drained; moves of its partitions wait for it"));
    }
    let changes = moves.iter().filter_map(|planned| {
        let state = image.partition(planned.partition)?;
        let mut from = without(&state.replicas, &state.removing);
        // A lower replication factor is what that goal asks for, and it has warnings of its own.
        if matches!(goal, OperationGoal::ReplicationFactor { .. }) {
            from.truncate(planned.to.len());
        }
        Some(ReplicaChange { from, to: &planned.to, has_leader: state.leader != NodeId::NONE })
    });
    let rack_of = |node| image.broker(node)?.registration.rack.as_deref();
    warnings.extend(move_warnings(&Vec::from_iter(changes), &rack_of));
    if let taken @ 1.. = layout.partitions.iter().filter(|it| it.is_taken_over).count() {
        warnings.push(format!(
            "the plan replaces {} in progress to a broker that is leaving or down",
            count(taken, "reassignment")
        ));
    }
    let brokers = layout.outlook(&before);
    check_room(&moves, &brokers, usage)?;
    Ok(OperationPlan { id: None, moves, brokers, warnings })
}

/// Refuses a plan for which a broker lacks disk space. A broker needs space for its net growth, and for new replicas
/// that arrive before its outgoing replicas are deleted.
fn check_room(
    moves: &[PlannedMove],
    brokers: &[BrokerOutlook],
    usage: &DiskUsage,
) -> Result<(), Refusal> {
    // The sum and the largest of the new replicas.
    let mut arriving = BTreeMap::<NodeId, (u64, u64)>::new();
    for planned in moves {
        for node in planned.adding() {
            let (sum, largest) = arriving.entry(node).or_default();
            (*sum, *largest) = (sum.saturating_add(planned.size), planned.size.max(*largest));
        }
    }
    for broker in brokers {
        let (sum, largest) = arriving.get(&broker.id).copied().unwrap_or_default();
        let growth = broker.after.bytes.saturating_sub(broker.before.bytes);
        usage
            .check_gain(broker.id, sum.min(growth.saturating_add(largest.max(ACTIVE_BYTES_MAX))))?;
    }
    Ok(())
}

impl DiskUsage {
    /// Refuses to move `bytes` to `broker` if the broker is known to have less free space than that.
    pub fn check_gain(&self, broker: NodeId, bytes: u64) -> Result<(), Refusal> {
        let Some(free) = self.free.get(&broker).filter(|free| bytes > **free) else {
            return Ok(());
        };
        let message = format!(
            "broker {broker} would gain {bytes} bytes, and has {free} free beside the space reserved for \
             log.dirs.min.free and for moves in progress"
        );
        refuse(ErrorCode::InvalidReplicaAssignment, message)
    }
}

/// The movable partitions, largest first, so that small ones even out the rest.
pub(super) fn by_size(layout: &Layout<'_>) -> Vec<usize> {
    let movable = (0..layout.partitions.len()).filter(|it| layout.partitions[*it].is_movable());
    let mut order: Vec<_> = movable.collect();
    order.sort_by_key(|index| Reverse(layout.partitions[*index].size));
    order
}

fn evacuate(
    image: &MetadataImage,
    layout: &mut Layout<'_>,
    brokers: &[NodeId],
) -> Result<(), Refusal> {
    let is_valid = |node: &NodeId| node.0 >= 0;
    if brokers.is_empty()
        || !brokers.iter().all(is_valid)
        || BTreeSet::from_iter(brokers).len() < brokers.len()
    {
        return refuse(ErrorCode::InvalidRequest, "name at least one broker, each once");
    }
    let staying = layout.brokers.iter().filter(|it| it.is_target).count();
    if staying == 0 {
        return refuse(ErrorCode::InvalidReplicationFactor, "no active broker would remain");
    }
    let is_concerned = |layout: &Layout<'_>, index: usize| {
        layout.partitions[index].state.replicas.iter().any(|node| brokers.contains(node))
    };
    for index in 0..layout.partitions.len() {
        if is_concerned(layout, index) {
            layout.take_over(index, |broker| broker.is_gone);
        }
    }
    for index in by_size(layout) {
        if !is_concerned(layout, index) {
            continue;
        }
        let old = layout.partitions[index].replicas.clone();
        let (gone, mut kept): (Vec<usize>, Vec<usize>) =
            old.iter().partition(|it| layout.brokers[**it].is_gone);
        for from in &gone {
            let Some(to) = layout.best_target(&kept, layout.partitions[index].size) else {
                // Its factor follows the number of brokers.
                if !kept.is_empty()
                    && image
                        .rows::<WantedFactor>()
                        .get(&layout.partitions[index].id.topic_id)
                        .is_some()
                {
                    let mut rest = layout.partitions[index].replicas.clone();
                    rest.retain(|it| it != from);
                    layout.assign(index, rest);
                    continue;
                }
                // Other topics may be hidden from the caller.
                let topic = image.topic_by_id(layout.partitions[index].id.topic_id);
                if let Some(topic) = topic.filter(|it| it.is_deleted()) {
                    let message = format!(
                        "a deleted topic has {} per partition, and {} would remain active; add or start a broker, \
                         or run `kontiki topic purge --id {}`",
                        count(old.len(), "replica"),
                        count(staying, "broker"),
                        topic.topic_id
                    );
                    return refuse(ErrorCode::InvalidReplicationFactor, message);
                }
                let name =
                    topic.map(|it| &*it.name).filter(|name| InternalTopic::of_name(name).is_some());
                let message = format!(
                    "{} has {} per partition, and {} would remain active; add or start a broker, \
                     or use `kontiki topic list` and `kontiki topic alter --replication-factor`",
                    name.unwrap_or("a topic"),
                    count(old.len(), "replica"),
                    count(staying, "broker")
                );
                return refuse(ErrorCode::InvalidReplicationFactor, message);
            };
            kept.push(to);
            layout.replace(index, *from, to);
        }
        if gone.first() == old.first() {
            layout.lead_evenly(index);
        }
    }
    Ok(())
}

fn set_factor(
    image: &MetadataImage,
    layout: &mut Layout<'_>,
    topic_id: TopicId,
    factor: usize,
) -> Result<Option<String>, Refusal> {
    let Some(topic) = image.topic_by_id(topic_id) else {
        return refuse(ErrorCode::UnknownTopicId, format!("there is no topic with id {topic_id}"));
    };
    let active = layout.brokers.iter().filter(|it| it.is_target).count();
    let invalid = || {
        let message = format!(
            "the replication factor must be from 1 to the number of brokers that are running and not drained ({active})"
        );
        Refusal::new(ErrorCode::InvalidReplicationFactor, message)
    };
    if factor == 0 {
        return Err(invalid());
    }
    for index in 0..layout.partitions.len() {
        let partition = &layout.partitions[index];
        let is_wrong = partition.replicas.len() != factor;
        if partition.id.topic_id == topic_id {
            layout.take_over(index, |broker| broker.is_gone || (is_wrong && !broker.is_target));
        }
    }
    for index in by_size(layout) {
        let partition = layout.partitions[index].clone();
        let mut replicas = partition.replicas;
        if partition.id.topic_id != topic_id
            || (replicas.len() == factor && !partition.is_taken_over)
        {
            continue;
        }
        replicas.retain(|it| !layout.brokers[*it].is_gone);
        while replicas.len() < factor {
            replicas.push(layout.best_target(&replicas, partition.size).ok_or_else(invalid)?);
        }
        while replicas.len() > factor {
            let cost = layout.cost(partition.size);
            let dispensable = |position: &usize| {
                let broker = replicas[*position];
                let is_behind = !partition.state.isr.contains(&layout.brokers[broker].id);
                (
                    is_behind,
                    !layout.brokers[broker].is_target,
                    *position > 0,
                    layout.rack_mates(&replicas, broker, broker),
                    cost(broker),
                )
            };
            let position = (0..replicas.len()).max_by_key(dispensable).unwrap_or(0);
            replicas.remove(position);
        }
        layout.assign(index, replicas);
    }
    let min_isr = image.min_isr(&topic.name);
    let (old, new) = (min_isr.of(topic.replication_factor()), min_isr.of(factor));
    Ok(if new < old {
        Some(format!("acks=all will wait for {} instead of {old}", count(new, "in-sync replica")))
    } else if new == factor && factor > 1 {
        Some(format!(
            "with min.insync.replicas={new}, writes will stop whenever one replica is down"
        ))
    } else {
        None
    })
}

fn reassign(
    image: &MetadataImage,
    layout: &mut Layout<'_>,
    assignments: &[(TopicIdPartition, Vec<NodeId>)],
) -> Result<(), Refusal> {
    if assignments.len() > MOVES_MAX {
        let message = format!("a plan holds at most {MOVES_MAX} partitions; split it");
        return refuse(ErrorCode::InvalidRequest, message);
    }
    let mut named = BTreeSet::new();
    for (number, (id, replicas)) in (1..).zip(assignments) {
        let of_entry =
            |it: Refusal| Refusal::new(it.code, format!("entry {number}: {}", it.message));
        take_over(image, *id, replicas).map_err(of_entry)?;
        let index = layout.partitions.partition_point(|it| it.id < *id);
        if !named.insert(index) {
            return refuse(ErrorCode::InvalidRequest, "the partition is listed twice")
                .map_err(of_entry);
        }
        layout.take_over(index, |broker| !broker.is_target);
        if !layout.partitions[index].is_movable() {
            let message =
                "the partition is being reassigned; wait, or run `kontiki partition cancel`";
            return refuse(ErrorCode::DuplicateResource, message).map_err(of_entry);
        }
        let places = replicas.iter().map(|node| layout.brokers.partition_point(|it| it.id < *node));
        layout.assign(index, places.collect());
    }
    Ok(())
}
