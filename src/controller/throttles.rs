//! What goes with the end of a move: the throttle of its replicas, and the rates once nothing is throttled any more.
//!
//! A throttle is set before its move, so it also goes when that is refused, or has nothing to copy.

use std::collections::{BTreeMap, BTreeSet};

use super::Reassignment;
use crate::metadata::config::{THROTTLED_RATES, THROTTLED_REPLICAS, list_items};
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::types::{ConfigResource, TopicId, TopicIdPartition};

/// What follows from `records`, which were decided on `image` when somebody `asked` for these moves.
pub(super) fn cleared(
    image: &MetadataImage,
    asked: &[Reassignment],
    records: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let moved = |id| image.partition(id).is_some_and(|before| before.is_moving());
    // Of each move that was under way or asked for: whether it is under way now.
    let mut states: BTreeMap<TopicIdPartition, bool> =
        asked.iter().map(|asked| (asked.partition, moved(asked.partition))).collect();
    for record in records {
        let MetadataRecord::PartitionChange(change) = record else { continue };
        let id = TopicIdPartition { topic_id: change.topic_id, partition: change.partition };
        if moved(id) || states.contains_key(&id) {
            states.insert(id, change.state.is_moving());
        }
    }
    let mut ended: BTreeMap<TopicId, BTreeSet<i32>> = BTreeMap::new();
    for (id, _) in states.into_iter().filter(|(_, is_moving)| !is_moving) {
        ended.entry(id.topic_id).or_default().insert(id.partition);
    }
    let mut cleared = Vec::new();
    for (topic_id, partitions) in ended {
        let Some(topic) = image.topic_by_id(topic_id) else { continue };
        let Some(configs) = image.topic_configs(&topic.name) else { continue };
        for key in THROTTLED_REPLICAS {
            let Some(list) = configs.get(key) else { continue };
            let is_over = |item: &str| {
                let partition = item.split_once(':').and_then(|(p, _)| p.parse().ok());
                partition.is_some_and(|partition: i32| partitions.contains(&partition))
            };
            let stays =
                list_items(list).filter(|item| !is_over(item)).collect::<Vec<_>>().join(",");
            if stays != *list {
                cleared.push(MetadataRecord::Config {
                    resource: ConfigResource::Topic(topic.name.clone()),
                    key: key.to_owned(),
                    value: Some(stays).filter(|list| !list.is_empty()),
                });
            }
        }
    }
    if !cleared.is_empty() && nothing_is_throttled(image, &cleared) {
        for (resource, configs) in &image.configs {
            for key in THROTTLED_RATES.into_iter().filter(|key| configs.contains_key(*key)) {
                let (resource, key) = (resource.clone(), key.to_owned());
                cleared.push(MetadataRecord::Config { resource, key, value: None });
            }
        }
    }
    cleared
}

/// Once these records are replayed.
fn nothing_is_throttled(image: &MetadataImage, cleared: &[MetadataRecord]) -> bool {
    let goes = |resource: &ConfigResource, key: &str| {
        cleared.iter().any(|record| match record {
            MetadataRecord::Config { resource: r, key: k, value: None } => {
                r == resource && k == key
            }
            _ => false,
        })
    };
    image.configs.iter().all(|(resource, configs)| {
        let mut set = THROTTLED_REPLICAS.into_iter().filter(|key| configs.contains_key(*key));
        set.all(|key| goes(resource, key))
    })
}
