//! Restores the tiered records of a scheduled backup.
//!
//! A topic that stays tiered in the same bucket borrows the objects: it serves them at once, and copies them in the
//! background. Any other gets their batches imported, as does a damaged partition.

use std::collections::BTreeSet;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::manifest::{Manifest, Partition, Topic};
use super::{Error, Result, some_of};
use crate::client::Admin;
use crate::metadata::tier::Part;
use crate::protocol::envelope::Sealed;
use crate::service::tier_calls::{FindRoot, RestoreTier};
use crate::types::{Offset, TopicIdPartition};

/// Partitions at a time. Their commits share requests to the controller.
const CONCURRENCY: usize = 64;

/// What a restore does with the objects.
#[derive(Debug, Default)]
pub(super) struct Borrowing {
    /// Those that borrow.
    topics: BTreeSet<String>,
    /// The ids of the clusters that they borrow from.
    pub(super) lenders: BTreeSet<String>,
}

impl Borrowing {
    /// `sound` is a root that the backup's bucket has, with its partition number.
    pub(super) async fn decide(
        admin: &Admin,
        manifest: &Manifest,
        sound: Option<(i32, Part)>,
    ) -> Result<Self> {
        let tiered =
            manifest.topics.iter().filter(|it| it.is_tiered() && it.roots().next().is_some());
        let Some((number, root)) = sound.filter(|_| tiered.clone().next().is_some()) else {
            return Ok(Self::default());
        };
        let is_shared = match admin.call_enveloped(&FindRoot(root, number)).await {
            Err(error) if error.is_access_denied() => false,
            answer => answer?,
        };
        let topics = tiered.filter(|_| is_shared).map(|it| it.name.clone()).collect();
        Ok(Self { topics, ..Self::default() })
    }

    /// `None` unless the partition borrows.
    pub(super) fn root_of(&self, topic: &str, partition: &Partition) -> Option<Part> {
        partition.root.filter(|_| partition.salvage.is_none() && self.topics.contains(topic))
    }

    fn roots_of(&self, topic: &Topic) -> impl Iterator<Item = Part> {
        topic.partitions.iter().filter_map(|it| self.root_of(&topic.name, it))
    }

    /// The bytes that are imported.
    pub(super) fn size_of(&self, topic: &Topic) -> u64 {
        topic.size() - self.roots_of(topic).map(|it| it.size).sum::<u64>()
    }

    pub(super) fn warning(&self, manifest: &Manifest) -> Option<String> {
        let topics = manifest.topics.iter().filter(|it| self.roots_of(it).next().is_some());
        let names: Vec<_> = topics.map(|it| &it.name).collect();
        (!names.is_empty()).then(|| {
            format!(
                "these topics read the objects of cluster {} until they have copied them, which `kontiki tier describe` shows; \
                 those objects must stay until then: {}",
                Vec::from_iter(self.lenders.iter().cloned()).join(" and "),
                some_of(&names)
            )
        })
    }

    /// The offset at which the import of a partition that ends at `end` goes on.
    pub(super) fn end_of(&self, topic: &Topic, index: usize, end: Offset) -> Offset {
        let root = self.root_of(&topic.name, &topic.partitions[index]);
        root.filter(|_| end == 0).map_or(end, |root| root.end)
    }

    /// Gives their objects to the partitions that are empty.
    pub(super) async fn apply(
        &self,
        admin: &Admin,
        manifest: &Manifest,
        is_empty: &dyn Fn(&Topic, usize) -> bool,
    ) -> Result<()> {
        let mut calls = Vec::new();
        for topic in manifest.topics.iter().filter(|it| self.topics.contains(&it.name)) {
            let topic_id = admin.describe_topic(&topic.name).await?.topic_id;
            for (partition, (index, it)) in (0..).zip(topic.partitions.iter().enumerate()) {
                if let Some(root) = self.root_of(&topic.name, it).filter(|_| is_empty(topic, index))
                {
                    let call = RestoreTier {
                        partition: TopicIdPartition { topic_id, partition },
                        root,
                        start: it.start_offset,
                    };
                    calls.push(((topic.name.as_str(), partition), Sealed::new(&call)));
                }
            }
        }
        let calls = stream::iter(&calls)
            .map(|(partition, call)| admin.call_leader::<()>(*partition, call, None));
        calls.buffer_unordered(CONCURRENCY).try_collect().await.map_err(Error::from)
    }
}
