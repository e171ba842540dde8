//! The `simple` assignor. Every subscriber of a topic gets at least one of its partitions, and every partition at least
//! one subscriber. The result depends only on the members and the topics, so a new coordinator computes the same one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use xxhash_rust::xxh3::Xxh3;

use super::ShareGroup;
use crate::metadata::MetadataImage;
use crate::protocol::kafka::TopicIdPartitions;
use crate::types::TimestampMs;
use crate::types::gather::Gather;

pub(super) const NAME: &str = "simple";

#[derive(Debug)]
pub(super) struct Assignment {
    /// The group epoch for which the assignment was computed.
    pub(super) epoch: i32,
    pub(super) computed_ms: TimestampMs,
    /// The number of partitions assigned, summed over all members.
    pub(super) partition_count: usize,
    members: BTreeMap<Arc<str>, Vec<TopicIdPartitions>>,
}

impl Assignment {
    pub(super) fn of(&self, member: &str) -> &[TopicIdPartitions] {
        self.members.get(member).map_or(&[], Vec::as_slice)
    }
}

impl ShareGroup {
    pub(super) fn assign(&self, image: &MetadataImage, now_ms: TimestampMs) -> Assignment {
        let mut subscribers = BTreeMap::<&str, Vec<&Arc<str>>>::new();
        for (id, member) in &self.members {
            for topic in &member.metadata.subscribed_topic_names {
                subscribers.entry(topic).or_default().push(id);
            }
        }
        let mut members = BTreeMap::<Arc<str>, Vec<TopicIdPartitions>>::new();
        // Carried from topic to topic, so that the same members do not get every remainder.
        let mut turn = 0;
        for (name, ids) in subscribers {
            let Some(topic) = image.topic(name) else { continue };
            let (count, topic_id) = (ids.len().max(topic.partitions.len()), topic.topic_id);
            let numbers = (0..).take(topic.partitions.len()).cycle().take(count);
            for partition in numbers {
                let topics = members.entry(ids[turn % ids.len()].clone()).or_default();
                match topics.last_mut().filter(|last| last.topic_id == topic_id) {
                    Some(last) => last.partitions.push(partition),
                    None => {
                        topics.push(TopicIdPartitions { topic_id, partitions: vec![partition] })
                    }
                }
                turn += 1;
            }
        }
        Assignment {
            epoch: self.metadata.epoch,
            computed_ms: now_ms,
            partition_count: turn,
            members,
        }
    }

    /// A hash of the subscribed topics. It changes when one of them is created, is deleted or gets more partitions.
    pub(super) fn topics_hash(&self, image: &MetadataImage) -> i64 {
        let names = self.members.values().flat_map(|it| &it.metadata.subscribed_topic_names);
        let names: BTreeSet<&str> = names.map(|name| name.as_str()).gather();
        let mut hash = Xxh3::new();
        for topic in names.into_iter().filter_map(|name| image.topic(name)) {
            hash.update(&topic.topic_id.0);
            hash.update(&(topic.partitions.len() as u64).to_be_bytes());
        }
        hash.digest().cast_signed()
    }
}
