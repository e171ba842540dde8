//! Reassignment: a partition gets other replicas while it serves (replication.md 1.4.6).
//!
//! New replicas are added at once and catch up; old ones are removed when the new ones are in sync. That end is
//! found by `partition_change`, in the request of the leader that adds the last one to the ISR.

use super::request::refuse;
use super::sweep::Sweep;
use super::topic_limits::check_move;
use super::{ControllerReply, Decision, Reassignment, Refusal};
use crate::metadata::former_order::FormerOrder;
use crate::metadata::{MetadataImage, MetadataRecord, PartitionImage, TopicImage};
use crate::metadata::wanted_factor::WantedFactor;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Form;
use crate::types::repeats::repeated;
use crate::types::{NodeId, TopicIdPartition};

pub(super) fn reassign(image: &MetadataImage, asked: &[Reassignment]) -> Decision {
    let mut records = Vec::new();
    let (mut results, mut lowered) = (Vec::with_capacity(asked.len()), std::collections::BTreeSet::new());
    let twice = repeated(asked.iter().map(|it| it.partition));
    for reassignment in asked {
        let decided = if twice.contains(&reassignment.partition) {
            let number = reassignment.partition.partition;
            refuse(ErrorCode::InvalidRequest, format!("partition {number} is listed twice"))
        } else {
            reassign_one(image, reassignment).and_then(|record| {
                let target = reassignment.replicas.as_deref();
                target.map_or(Ok(()), |it| check_move(image, reassignment.partition, it))?;
                Ok(record)
            })
        };
        let (id, target) = (reassignment.partition, reassignment.replicas.as_ref());
        // An operator who cancels a move or drops a replica does not want the factor to be raised.
        let is_lower = |old: &PartitionImage| target.is_none_or(|it| it.len() < old.settled_count());
        if decided.is_ok() && image.partition(id).is_some_and(|it| is_lower(it)) {
            lowered.insert(id.topic_id);
        }
        results.push(decided.map(|record| records.extend(record)));
    }
    records.extend(note_orders(image, &records));
    records.extend(lowered.into_iter().filter_map(|it| image.row_removal::<WantedFactor>(&it)));
    let reply = Ok(ControllerReply::Reassign { results, index: image.index });
    Decision { records, reply }
}

/// The records that keep the order of the replicas that `changes` begin to move, and forget that of ended moves.
pub(super) fn note_orders(image: &MetadataImage, changes: &[MetadataRecord]) -> Vec<MetadataRecord> {
    if changes.is_empty() || image.form() != Form::Current {
        return Vec::new();
    }
    let rows = image.rows::<FormerOrder>();
    let ended = rows.keys().filter(|id| image.partition(*id).is_none_or(|it| !it.is_moving()));
    let begun = changes.iter().filter_map(|record| {
        let MetadataRecord::PartitionChange(change) = record else { return None };
        let id = TopicIdPartition { topic_id: change.topic_id, partition: change.partition };
        let order = former_order(image, id, image.partition(id)?);
        let is_lost = change.state.is_moving() && without(&change.state.replicas, &change.state.adding) != order;
        is_lost.then(|| MetadataRecord::put_row(&id, &FormerOrder(order)))
    });
    ended.map(|id| MetadataRecord::remove_row::<FormerOrder>(&id)).chain(begun).collect()
}

/// The replicas that a partition had before its move, in the order that they had.
fn former_order(image: &MetadataImage, id: TopicIdPartition, state: &PartitionImage) -> Vec<NodeId> {
    let mut replicas = without(&state.replicas, &state.adding);
    if let Some(FormerOrder(order)) = image.rows().get(&id).filter(|_| state.is_moving()) {
        replicas.sort_by_key(|node| order.iter().position(|it| it == node).unwrap_or(order.len()));
    }
    replicas
}

/// The records that cancel the moves of a topic and lift its throttle. A move whose new replicas are needed goes on.
pub(super) fn cancel_all(image: &MetadataImage, topic: &TopicImage) -> Vec<MetadataRecord> {
    let moving = Vec::from_iter(topic.partition_ids().filter(|id| image.partition(*id).is_some_and(|it| it.is_moving())));
    if moving.is_empty() {
        return Vec::new();
    }
    let cancel = |&partition| reassign_one(image, &Reassignment { partition, replicas: None }).ok()?;
    moving.iter().filter_map(cancel).chain(super::throttles::lifted(image, topic)).collect()
}

pub(super) fn reassign_one(
    image: &MetadataImage,
    asked: &Reassignment,
) -> Result<Option<MetadataRecord>, Refusal> {
    let id = asked.partition;
    let Some((topic, old)) = image.topic_and_partition(id) else {
        let message = format!("partition {} does not exist", id.partition);
        return refuse(ErrorCode::UnknownTopicOrPartition, message);
    };
    let wanted = match &asked.replicas {
        Some(target) => start(image, old, target)?,
        None => cancel(old, former_order(image, id, old))?,
    };
    super::tier::check_new_replicas(image, &topic.name, &without(&wanted.replicas, &old.replicas))?;
    let min_isr = image.min_isr(&topic.name);
    let wanted = keep_copies(old, wanted, min_isr.of(old.settled_count()))?;
    let acceptable = |node| image.is_active(node);
    let sweep = Sweep::new(image, &acceptable);
    Ok(sweep.change(id, old, wanted, min_isr))
}

/// As a request for `target`. Where that is refused because replicas of a move in progress have become needed, they take
/// the place of original replicas that are behind. A cancel then still leaves the original replication factor.
pub(super) fn take_over(
    image: &MetadataImage,
    id: TopicIdPartition,
    target: &[NodeId],
) -> Result<Option<MetadataRecord>, Refusal> {
    let asked = Reassignment { partition: id, replicas: Some(target.to_vec()) };
    reassign_one(image, &asked).or_else(|refusal| {
        let (topic, old) = image.topic_and_partition(id).ok_or(refusal)?;
        let mut adding = old.replicas.clone();
        adding.sort_by_key(|node| {
            let lists = [&old.isr, &old.elr, &old.last_known_elr];
            let lacks = lists.map(|list| !list.contains(node));
            (lacks, old.adding.contains(node), !target.contains(node), !image.is_active(*node))
        });
        adding.drain(..old.settled_count());
        let mut wanted =
            start(image, &PartitionImage { adding, ..PartitionImage::clone(old) }, target)?;
        super::tier::check_new_replicas(image, &topic.name, &without(target, &old.replicas))?;
        wanted.isr.retain(|node| wanted.replicas.contains(node));
        let acceptable = |node| image.is_active(node);
        Ok(Sweep::new(image, &acceptable).change(id, old, wanted, image.min_isr(&topic.name)))
    })
}

/// A second move replaces the first: replicas that only that one added go.
fn start(
    image: &MetadataImage,
    old: &PartitionImage,
    target: &[NodeId],
) -> Result<PartitionImage, Refusal> {
    let invalid = |sentence: String| refuse(ErrorCode::InvalidReplicaAssignment, sentence);
    if target.is_empty() {
        return invalid("the replica list is empty".to_owned());
    }
    for (number, node) in target.iter().enumerate() {
        if target[..number].contains(node) {
            return invalid(format!("broker {node} is listed twice"));
        }
        if image.broker(*node).is_none() {
            return invalid(format!("broker {node} is not registered"));
        }
    }
    let settled = without(&old.replicas, &old.adding);
    let removing = without(&settled, target);
    let adding = without(target, &settled);
    super::operations::check_not_leaving(image, &adding)?;
    Ok(PartitionImage {
        replicas: target.iter().chain(&removing).copied().collect(),
        adding,
        removing,
        ..old.clone()
    })
}

fn cancel(old: &PartitionImage, replicas: Vec<NodeId>) -> Result<PartitionImage, Refusal> {
    if !old.is_moving() {
        return refuse(ErrorCode::NoReassignmentInProgress, "no reassignment is in progress");
    }
    Ok(PartitionImage {
        replicas,
        adding: Vec::new(),
        removing: Vec::new(),
        ..old.clone()
    })
}

/// Who is no replica any more is not in sync any more, and deletes its log. As many stay that have everything as an
/// acknowledgement promised, or all if there are fewer (10). And somebody stays who may lead: of those in sync, or if there
/// are none, of the eligible leaders, or else of those whose brokers have restarted. Only a comparison tells which of the
/// last have everything, so then they count as the copies.
fn keep_copies(
    old: &PartitionImage,
    mut wanted: PartitionImage,
    min_isr: usize,
) -> Result<PartitionImage, Refusal> {
    let staying = |nodes: &[NodeId]| nodes.iter().filter(|n| wanted.replicas.contains(n)).count();
    let complete = [&old.isr[..], &old.elr].concat();
    let copies = if complete.is_empty() { &old.last_known_elr } else { &complete };
    let has_copies = staying(copies) >= copies.len().min(min_isr);
    let leading = [&old.isr, &old.elr, &old.last_known_elr].into_iter().find(|it| !it.is_empty());
    if !has_copies || leading.is_some_and(|nodes| staying(nodes) == 0) {
        return refuse(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "cancelling would leave too few in-sync replicas ({} of {}, with min.insync.replicas={min_isr}); \
                 wait for the original replicas to catch up, or replace those that are lost with `kontiki partition move`",
                staying(&old.isr),
                old.isr.len()
            ),
        );
    }
    wanted.isr.retain(|node| wanted.replicas.contains(node));
    Ok(wanted)
}

/// The replicas that a move in progress waits for. One that it keeps counts only if the replica count falls, or if the
/// move goes on although the added ones are in sync.
pub fn awaited_replicas(replicas: &[NodeId], adding: &[NodeId], removing: &[NodeId], isr: &[NodeId]) -> Vec<NodeId> {
    let added = without(adding, isr);
    if added.is_empty() || adding.len() < removing.len() { without(&without(replicas, removing), isr) } else { added }
}

pub(super) fn without(nodes: &[NodeId], others: &[NodeId]) -> Vec<NodeId> {
    nodes.iter().copied().filter(|node| !others.contains(node)).collect()
}

#[cfg(test)]
#[path = "reassignment_test.rs"]
mod tests;
