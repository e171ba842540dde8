//! Metadata changes that the reconciler (which applies metadata to local replicas) postpones because a replica's log
//! directory hangs, or because a log that has or needs its name is being renamed.
//!
//! Such a replica skips the intermediate metadata images, which is allowed at any time.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use super::registry::Registry;
use crate::metadata::{MetadataDelta, MetadataImage, PartitionDelta, PartitionImage};
use crate::types::{TopicId, TopicIdPartition, TopicPartition};

#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// The partitions with a postponed change, each with the partition state that its replica applied last.
    partitions: BTreeMap<TopicIdPartition, Option<Arc<PartitionImage>>>,
    /// Topics whose config change is postponed, because one of their replicas is in a hung log directory.
    pub(super) configs: BTreeSet<TopicId>,
}

impl Deferred {
    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty() && self.configs.is_empty()
    }

    /// Makes the next image open the replica of this partition, as if the partition had changed.
    pub(super) fn revisit(&mut self, id: TopicIdPartition, image: &MetadataImage) {
        self.partitions.entry(id).or_insert_with(|| image.partition(id).cloned());
    }

    /// Adds the metadata changes postponed earlier to `delta`, the changes that lead to `image`. Then removes from
    /// `delta`, for later, the changes of replicas whose log directory hangs.
    pub(super) fn exchange(
        &mut self,
        delta: &mut MetadataDelta,
        image: &MetadataImage,
        registry: &Registry,
    ) {
        delta.topics_reconfigured.extend(std::mem::take(&mut self.configs));
        delta.partitions.retain(|change| !self.partitions.contains_key(&change.partition));
        for (partition, old) in std::mem::take(&mut self.partitions) {
            let new = image.partition(partition).cloned();
            delta.partitions.push(PartitionDelta { partition, old, new });
        }
        let held = delta.partitions.iter().filter_map(|change| registry.get(change.partition));
        let blocked: HashSet<TopicPartition> =
            held.filter(|it| !it.is_responsive()).map(|it| it.name().clone()).collect();
        self.postpone(delta, image, registry, &blocked);
    }

    /// Moves the changes of the `blocked` partitions out of `delta`, to be applied later.
    pub(super) fn postpone(
        &mut self,
        delta: &mut MetadataDelta,
        image: &MetadataImage,
        registry: &Registry,
        blocked: &HashSet<TopicPartition>,
    ) {
        if blocked.is_empty() {
            return;
        }
        // By name: the replica of a re-created topic waits until its predecessor is deleted.
        let name = |id: TopicIdPartition| match registry.get(id) {
            Some(held) => Some(held.name().clone()),
            None => image
                .topic_by_id(id.topic_id)
                .map(|topic| TopicPartition { topic: topic.name.clone(), partition: id.partition }),
        };
        let waiting = delta.partitions.extract_if(.., |change| {
            name(change.partition).is_some_and(|name| blocked.contains(&name))
        });
        self.partitions.extend(waiting.map(|change| (change.partition, change.old)));
    }
}
