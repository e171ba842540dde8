//! Draining a broker, which is a controlled shutdown that an operator asks for, and undoing that.

use super::Refusal;
use super::brokers::{change, is_leaderless, leave, unregistered};
use super::request::refuse;
use super::sweep::Sweep;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::protocol::ErrorCode;
use crate::types::NodeId;
use crate::types::text::{count, nodes};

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
        Some(harm) => refuse(ErrorCode::PolicyViolation, format!("{harm}, or force the drain")),
        None => Ok(records),
    }
}

fn harm(image: &MetadataImage, node_id: NodeId, records: &[MetadataRecord]) -> Option<String> {
    let stopped = records.iter().find_map(|record| match record {
        MetadataRecord::PartitionChange(change) if is_leaderless(record) => {
            let topic = image.live_topic(change.topic_id)?;
            Some(format!("{}-{}", topic.name, change.partition))
        }
        _ => None,
    });
    if let Some(partition) = stopped {
        return Some(format!(
            "node {node_id} is the only in-sync replica of {partition}, which would have no leader; \
             wait for another replica, add one"
        ));
    }
    let impact = image.stop_impact(node_id);
    let (stopped, remedy) = match (impact.at_risk, impact.without_spare) {
        (0, 0) => return None,
        (0, stopped) => (stopped, "raise their replication factor".to_owned()),
        (stopped, _) => {
            let lagging = nodes(&Vec::from_iter(impact.out_of_sync));
            (stopped, format!("wait until broker {lagging} is undrained, running and in sync"))
        }
    };
    Some(format!(
        "draining broker {node_id} would stop writes to {} by leaving fewer than \
         min.insync.replicas in sync; {remedy}",
        count(stopped, "partition")
    ))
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
