//! Draining a broker, which is a controlled shutdown that an operator asks for, and undoing that.

use super::Refusal;
use super::brokers::{change, is_leaderless, leave, unregistered};
use super::sweep::Sweep;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::RefusalReason;
use crate::types::{NodeId, TopicPartition};

/// Starts a drain: a controlled shutdown of the broker that an operator asks for. Unless forced, refuses one that would
/// leave a partition without a leader or below its minimum ISR.
pub(super) fn drain(
    image: &MetadataImage,
    node_id: NodeId,
    force: bool,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let broker = image.broker(node_id).ok_or_else(|| unregistered(node_id))?;
    if broker.in_controlled_shutdown {
        return Ok(Vec::new());
    }
    let records = leave(image, node_id, broker.broker_epoch);
    match harm(image, node_id, &records).filter(|_| !force) {
        Some(harm) => Err(harm.into()),
        None => Ok(records),
    }
}

fn harm(
    image: &MetadataImage,
    node_id: NodeId,
    records: &[MetadataRecord],
) -> Option<RefusalReason> {
    let stopped = records.iter().find_map(|record| match record {
        MetadataRecord::PartitionChange(change) if is_leaderless(record) => {
            let topic = image.live_topic(change.topic_id)?;
            Some(TopicPartition { topic: topic.name.clone(), partition: change.partition })
        }
        _ => None,
    });
    if stopped.is_some() {
        return Some(RefusalReason::LastInSyncReplica { node_id, partition: stopped });
    }
    let impact = image.stop_impact(node_id);
    let (partitions, lagging) = match (impact.at_risk, impact.without_spare) {
        (0, 0) => return None,
        (0, stopped) => (stopped, None),
        (stopped, _) => (stopped, Some(Vec::from_iter(impact.out_of_sync))),
    };
    Some(RefusalReason::DrainStopsWrites { node_id, partitions, lagging })
}

/// Ends the controlled shutdown of a drained broker. A broker that is really shutting down requests its controlled
/// shutdown again with its next heartbeat.
pub(super) fn undrain(
    image: &MetadataImage,
    node_id: NodeId,
) -> Result<Vec<MetadataRecord>, Refusal> {
    let broker = image.broker(node_id).ok_or_else(|| unregistered(node_id))?;
    if !broker.in_controlled_shutdown {
        return Ok(Vec::new());
    }
    let acceptable = |node| if node == node_id { !broker.fenced } else { image.is_active(node) };
    let mut records = vec![change(node_id, broker.broker_epoch, None, Some(false))];
    records.extend(Sweep::new(image, &acceptable).all(|partition| {
        partition.leader == NodeId::NONE && partition.replicas.contains(&node_id)
    }));
    Ok(records)
}
