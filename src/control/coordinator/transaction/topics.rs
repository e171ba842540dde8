//! Which topics the names in a transaction stand for. Clients name topics, and a name can pass to another topic while a
//! transaction is open.
//!
//! Invariant: a transaction has the id of every topic that took one of its batches under a name, or none for that name.
//! It has none if it got the name at format level 8.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Transaction;
use crate::types::{TopicId, TopicIdPartition, TopicPartition};

/// The topic that each name of a request stands for, as far as the sender knows.
pub type TopicIds = BTreeMap<Arc<str>, TopicId>;

impl Transaction {
    fn ids_of<'a>(&'a self, name: &'a Arc<str>) -> impl Iterator<Item = TopicId> + 'a {
        let from = self.topic_ids.range((name.clone(), TopicId::ZERO)..);
        from.take_while(move |(known, _)| known == name).map(|(_, id)| *id)
    }

    fn has_only_name(&self, name: &Arc<str>) -> bool {
        let mut from =
            self.partitions.range(TopicPartition { topic: name.clone(), partition: i32::MIN }..);
        from.next().is_some_and(|it| it.topic == *name) && self.ids_of(name).next().is_none()
    }

    /// Whether each of `partitions` gets a marker when the transaction ends.
    pub fn covers(&self, partitions: &[TopicPartition], ids: &TopicIds) -> bool {
        partitions.iter().all(|it| {
            let is_known = self.ids_of(&it.topic).any(|id| ids.get(&it.topic) == Some(&id));
            self.partitions.contains(it) && (is_known || self.has_only_name(&it.topic))
        })
    }

    pub(super) fn add(&mut self, partitions: &[TopicPartition], ids: &TopicIds) {
        for partition in partitions {
            let name = &partition.topic;
            match ids.get(name).filter(|_| !self.has_only_name(name)) {
                Some(id) => _ = self.topic_ids.insert((name.clone(), *id)),
                None => self.topic_ids.retain(|(known, _)| known != name),
            }
            self.partitions.insert(partition.clone());
        }
    }

    /// The partitions of the topics whose ids are known. One that was added under two names is listed twice.
    pub(super) fn partitions_by_id(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.partitions.iter().flat_map(|it| {
            self.ids_of(&it.topic)
                .map(|topic_id| TopicIdPartition { topic_id, partition: it.partition })
        })
    }

    pub(super) fn partitions_by_name(&self) -> impl Iterator<Item = &TopicPartition> {
        self.partitions.iter().filter(|it| self.ids_of(&it.topic).next().is_none())
    }
}
