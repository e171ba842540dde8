//! The partitions that this broker holds replicas of.
//!
//! Read on every request, changed by the reconciler only. Readers take no lock.

use std::sync::Arc;

use arc_swap::ArcSwap;
#[cfg(not(feature = "simulation"))]
use imbl::HashMap;
// The order of a pass must follow from the seed.
#[cfg(feature = "simulation")]
use imbl::OrdMap as HashMap;

use super::partition::Partition;
use crate::types::{TopicId, TopicIdPartition};

#[derive(Debug, Default)]
pub(super) struct Registry {
    partitions: ArcSwap<Partitions>,
    /// For each assigned replica that could not be created, the storage error.
    pub(super) not_created: parking_lot::Mutex<std::collections::BTreeMap<TopicIdPartition, String>>,
}

/// A persistent map. A topic's replicas are indexed by partition number, so passes in that order stay in the CPU cache.
#[derive(Debug, Clone, Default)]
pub(super) struct Partitions {
    topics: HashMap<TopicId, Arc<Slots>>,
    len: usize,
}

/// Never empty, and the last slot is occupied.
type Slots = Vec<Option<Arc<Partition>>>;

impl Registry {
    pub(super) fn get(&self, id: TopicIdPartition) -> Option<Arc<Partition>> {
        self.partitions.load().get(id).cloned()
    }

    /// All of them, as of now. Cheap: the map is persistent.
    pub(super) fn all(&self) -> Partitions {
        (**self.partitions.load()).clone()
    }

    /// Makes several changes visible at once. One caller at a time.
    pub(super) fn update(&self, change: impl FnOnce(&mut Partitions)) {
        let mut partitions = self.all();
        change(&mut partitions);
        self.partitions.store(Arc::new(partitions));
    }
}

impl Partitions {
    pub(super) fn get(&self, id: TopicIdPartition) -> Option<&Arc<Partition>> {
        self.topics.get(&id.topic_id)?.get(usize::try_from(id.partition).ok()?)?.as_ref()
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.topics.values().flat_map(|slots| slots.iter().flatten())
    }

    pub(super) fn extend(
        &mut self,
        partitions: impl IntoIterator<Item = (TopicIdPartition, Arc<Partition>)>,
    ) {
        for (id, partition) in partitions {
            let index = usize::try_from(id.partition).expect("partition numbers start at 0");
            let slots = Arc::make_mut(self.topics.entry(id.topic_id).or_default());
            if slots.len() <= index {
                slots.resize(index + 1, None);
            }
            self.len += usize::from(slots[index].replace(partition).is_none());
        }
    }

    pub(super) fn remove(&mut self, id: &TopicIdPartition) {
        let Ok(index) = usize::try_from(id.partition) else { return };
        let Some(slots) = self.topics.get_mut(&id.topic_id).map(Arc::make_mut) else { return };
        self.len -= usize::from(slots.get_mut(index).and_then(Option::take).is_some());
        while slots.pop_if(|slot| slot.is_none()).is_some() {}
        if slots.is_empty() {
            self.topics.remove(&id.topic_id);
        }
    }
}
