//! What goes with the end of a move: the throttle of its replicas, and the rates once nothing is throttled any more.
//!
//! A throttle is set before its move, so it also goes when that is refused, or has nothing to copy.
//! One that was set through Kafka's protocol stays, because `kafka-reassign-partitions --verify` removes it.

use std::collections::{BTreeMap, BTreeSet};

use super::brokers::provisional_index;
use super::{ConfigChange, Reassignment};
use crate::metadata::config::{KEEP_THROTTLE, THROTTLED_RATES, THROTTLED_REPLICAS, list_items};
use crate::metadata::{MetadataImage, MetadataRecord, TopicImage};
use crate::types::gather::Gather;
use crate::types::{ConfigResource, TopicId, TopicIdPartition};

/// The record that says whether a topic keeps its throttles after `change`, if that changes. The last writer decides.
pub(super) fn mark(
    image: &MetadataImage,
    change: &ConfigChange,
    is_set_after: impl Fn(&str) -> bool,
) -> Option<MetadataRecord> {
    let ConfigResource::Topic(topic) = &change.resource else { return None };
    let names = |wanted: &str| change.operations.iter().any(|(key, _)| key == wanted);
    if !THROTTLED_REPLICAS.into_iter().any(names) {
        return None;
    }
    let keeps = names(KEEP_THROTTLE) && THROTTLED_REPLICAS.into_iter().any(is_set_after);
    (keeps != is_kept(image, topic)).then(|| MetadataRecord::Config {
        resource: ConfigResource::KeptThrottles,
        key: topic.to_string(),
        value: keeps.then(|| "true".to_owned()),
    })
}

fn is_kept(image: &MetadataImage, topic: &str) -> bool {
    image.configs.get(&ConfigResource::KeptThrottles).is_some_and(|it| it.contains_key(topic))
}

/// Whether a throttle list of its topic names the partition.
pub(super) fn is_listed(image: &MetadataImage, id: TopicIdPartition) -> bool {
    let configs = image.topic_by_id(id.topic_id).and_then(|it| image.topic_configs(&it.name));
    let lists = THROTTLED_REPLICAS.into_iter().filter_map(|key| configs?.get(key));
    lists.flat_map(|list| list_items(list)).any(|item| partition_of(item) == Some(id.partition))
}

/// An item of a throttle list is `PARTITION:BROKER`.
fn partition_of(item: &str) -> Option<i32> {
    item.split_once(':')?.0.parse().ok()
}

/// What follows from `records`, which were decided on `image` when somebody `asked` for these moves.
pub(super) fn cleared(
    image: &MetadataImage,
    asked: &[Reassignment],
    records: &[MetadataRecord],
) -> Vec<MetadataRecord> {
    let moved = |id| image.partition(id).is_some_and(|before| before.is_moving());
    // Of each move that was under way or asked for: whether it is under way now.
    let mut states: BTreeMap<TopicIdPartition, bool> =
        asked.iter().map(|asked| (asked.partition, moved(asked.partition))).gather();
    for record in records {
        let MetadataRecord::PartitionChange(change) = record else { continue };
        let id = TopicIdPartition { topic_id: change.topic_id, partition: change.partition };
        if moved(id) || states.contains_key(&id) {
            states.insert(id, change.state.is_moving());
        }
    }
    let ended: Vec<_> =
        states.into_iter().filter(|(_, is_moving)| !is_moving).map(|it| it.0).collect();
    if ended.is_empty() {
        return Vec::new();
    }
    // An operation can end one move and throttle others in one decision.
    let is_config = |it: &&MetadataRecord| matches!(it, MetadataRecord::Config { .. });
    let configs: Vec<_> = records.iter().filter(is_config).cloned().collect();
    let mut after = image.clone();
    let replayed = after.replay_records(provisional_index(image), &configs);
    released(if replayed.is_ok() { &after } else { image }, &ended)
}

/// The records that take these partitions off the throttle lists.
pub(super) fn released(image: &MetadataImage, ids: &[TopicIdPartition]) -> Vec<MetadataRecord> {
    let mut ended: BTreeMap<TopicId, BTreeSet<i32>> = BTreeMap::new();
    for id in ids {
        ended.entry(id.topic_id).or_default().insert(id.partition);
    }
    let mut cleared = Vec::new();
    for (topic_id, partitions) in ended {
        let Some(topic) = image.topic_by_id(topic_id) else { continue };
        let configs = image.topic_configs(&topic.name).filter(|_| !is_kept(image, &topic.name));
        let Some(configs) = configs else { continue };
        for key in THROTTLED_REPLICAS {
            let Some(list) = configs.get(key) else { continue };
            let is_over =
                |item: &str| partition_of(item).is_some_and(|it| partitions.contains(&it));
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
    with_rates(image, cleared)
}

/// The records that remove the throttle lists of a topic, whoever has set them.
pub(super) fn lifted(image: &MetadataImage, topic: &TopicImage) -> Vec<MetadataRecord> {
    let configs = image.topic_configs(&topic.name);
    let keys = THROTTLED_REPLICAS.into_iter().filter(|key| configs.is_some_and(|it| it.contains_key(*key)));
    let lists = keys.map(|key| (ConfigResource::Topic(topic.name.clone()), key.to_owned()));
    let mark = is_kept(image, &topic.name).then(|| (ConfigResource::KeptThrottles, topic.name.to_string()));
    with_rates(image, lists.chain(mark).map(|(resource, key)| MetadataRecord::Config { resource, key, value: None }).collect())
}

/// Adds the records that remove the rates, if nothing is throttled once the lists are `cleared`.
fn with_rates(image: &MetadataImage, mut cleared: Vec<MetadataRecord>) -> Vec<MetadataRecord> {
    if !cleared.is_empty() && nothing_is_throttled(image, &cleared) {
        for (resource, configs) in image.configs.iter().filter(|it| *it.0 != ConfigResource::KeptThrottles) {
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
        *resource == ConfigResource::KeptThrottles || set.all(|key| goes(resource, key))
    })
}
