//! Logs and counts the ISR changes of the partitions that this broker leads, in one line per follower.

use std::collections::BTreeMap;

use crate::broker::metrics::Metrics;
use crate::metadata::{MetadataDelta, MetadataImage, PartitionDelta};
use crate::types::NodeId;
use crate::types::log::{info, warn};

pub(in crate::broker) fn log_isr_changes(
    delta: &MetadataDelta,
    image: &MetadataImage,
    me: NodeId,
    metrics: &Metrics,
) {
    let mut changes = BTreeMap::new();
    for PartitionDelta { partition, old, new } in &delta.partitions {
        let Some((old, new)) = old.as_ref().zip(new.as_ref().filter(|it| it.leader == me)) else {
            continue;
        };
        for node in new.replicas.iter().filter(|it| **it != me) {
            let has_joined = new.isr.contains(node);
            if has_joined != old.isr.contains(node) {
                changes.entry((*node, has_joined)).or_insert((*partition, 0)).1 += 1;
            }
        }
    }
    for ((follower, has_joined), (id, partitions)) in changes {
        let topic = image.topic_by_id(id.topic_id).map_or("", |it| &it.name);
        let first = format!("{topic}-{}", id.partition);
        if has_joined {
            metrics.isr_expands.inc_by(partitions);
            info!(%follower, partitions, first, "ISR expanded");
            continue;
        }
        metrics.isr_shrinks.inc_by(partitions);
        if !image.can_serve(follower, id) {
            let reason = "the follower is fenced, stopping or offline";
            info!(%follower, partitions, first, reason, "ISR shrunk");
        } else if let Some(demotion) = image.demotions().remove(&follower) {
            warn!(%follower, partitions, first, reason = demotion.cause, "ISR shrunk");
        } else {
            let reason = "the follower did not acknowledge records in time";
            warn!(%follower, partitions, first, reason, "ISR shrunk");
        }
    }
}
