//! A decoded cache of the cluster link tables of a metadata image.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;

use super::{Link, LinkAdditions, Mirror, MirrorState, MirrorTopic, RoleSync, Truncation};
use crate::metadata::MetadataImage;
use crate::metadata::envelope::Row;
use crate::types::gather::Gather;
use crate::types::{TopicId, TopicIdPartition};

/// The decoded cluster links, mirror topics and mirror partitions of a metadata image. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Mirrors {
    pub links: OrdMap<String, Arc<Link>>,
    pub topics: OrdMap<TopicId, Arc<MirrorTopic>>,
    pub partitions: OrdMap<TopicIdPartition, Arc<Mirror>>,
    pub truncations: OrdMap<TopicIdPartition, Arc<Truncation>>,
    additions: OrdMap<String, Arc<LinkAdditions>>,
    role_syncs: OrdMap<String, Arc<RoleSync>>,
}

impl Mirrors {
    pub fn is_empty(&self) -> bool {
        self.links.is_empty() && self.topics.is_empty()
    }

    /// Updates the cache from image `old` to image `new`. Returns the mirror partitions whose own row or whose topic's
    /// row changed.
    pub fn follow(
        &mut self,
        old: &MetadataImage,
        new: &MetadataImage,
    ) -> BTreeSet<TopicIdPartition> {
        if old.tables.is_same(&new.tables) && old.configs.ptr_eq(&new.configs) {
            return BTreeSet::new();
        }
        let changed_links = [
            update(&mut self.links, old, new),
            update(&mut self.additions, old, new),
            update(&mut self.role_syncs, old, new),
        ];
        for name in changed_links.concat() {
            if let Some(link) = new.link(&name) {
                self.links.insert(name, Arc::new(link));
            }
        }
        // A truncation comes with a new row of its partition.
        update(&mut self.truncations, old, new);
        let mut changed = BTreeSet::from_iter(update(&mut self.partitions, old, new));
        for topic_id in update(&mut self.topics, old, new) {
            changed.extend(self.partitions_of(topic_id).map(|(id, _)| *id));
        }
        changed
    }

    pub fn partitions_of(
        &self,
        topic_id: TopicId,
    ) -> impl Iterator<Item = (&TopicIdPartition, &Arc<Mirror>)> {
        let id = |partition| TopicIdPartition { topic_id, partition };
        self.partitions.range(id(0)..=id(i32::MAX))
    }

    pub fn topics_of<'a>(
        &'a self,
        link: &'a str,
    ) -> impl Iterator<Item = (TopicId, &'a Arc<MirrorTopic>)> {
        let own = self.topics.iter().filter(move |(_, topic)| topic.link.as_deref() == Some(link));
        own.map(|(id, topic)| (*id, topic))
    }

    pub fn state(&self, id: TopicIdPartition) -> Option<MirrorState> {
        let topic = self.topics.get(&id.topic_id)?;
        let link = topic.link.as_ref().and_then(|name| self.links.get(name));
        Some(self.partitions.get(&id)?.state(topic.intent, link.is_some_and(|it| it.is_paused)))
    }

    /// The ids of replaced or deleted mirror topics, whose logs brokers must set aside instead of deleting them.
    pub fn replaced(&self) -> BTreeSet<TopicId> {
        let deleted = self.additions.values().flat_map(|it| &it.set_aside);
        self.topics.values().flat_map(|topic| &topic.replaces).chain(deleted).copied().gather()
    }
}

fn update<R: Row<Key: Ord + Clone>>(
    decoded: &mut OrdMap<R::Key, Arc<R>>,
    old: &MetadataImage,
    new: &MetadataImage,
) -> Vec<R::Key> {
    let changes = new.rows::<R>().changes_since(&old.rows());
    let keys = changes.map(|(key, row)| {
        match row {
            Some(row) => decoded.insert(key.clone(), Arc::new(row)),
            None => decoded.remove(&key),
        };
        key
    });
    keys.collect()
}
