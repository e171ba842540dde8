//! Restores the records that a scheduled backup references in tiered storage.
//!
//! A topic that stays tiered in the same bucket *borrows* the objects: it serves them at once, and copies them in
//! the background. For any other topic, a renamed one, and a damaged partition, the batches in the objects are imported.

use std::collections::BTreeSet;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::manifest::{Manifest, Partition, Topic};
use super::{Error, Result, some_of};
use crate::client::Admin;
use crate::metadata::tier::Part;
use crate::protocol::envelope::Sealed;
use crate::service::tier_calls::{FindRoot, RestoreTier};
use crate::types::{Offset, TopicIdPartition};

/// How many partitions are given their tiered objects concurrently. Their metadata commits share
/// requests to the controller.
const CONCURRENCY: usize = 64;

/// Which restored topics read the backup's tiered objects in place ("borrow" them) instead of
/// importing their records.
#[derive(Debug, Default)]
pub(super) struct Borrowing {
    /// The names of the topics that read the backup's tiered objects in place.
    topics: BTreeSet<String>,
    /// The ids of the clusters that own the tiered objects which the restored topics read in place.
    pub(super) lenders: BTreeSet<String>,
}

impl Borrowing {
    /// Decides which topics read the backup's tiered objects in place: all tiered topics, if the target cluster uses
    /// the backup's bucket. To test that, the target looks for `sound`: a root object (the top-level list of a
    /// partition's tiered objects) that is known to be in that bucket, with its partition number.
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

    /// The root object that lists the partition's tiered objects, or `None` if the restored partition will not read
    /// them in place.
    pub(super) fn root_of(&self, topic: &str, partition: &Partition) -> Option<Part> {
        partition.root.filter(|_| partition.salvage.is_none() && self.topics.contains(topic))
    }

    fn roots_of(&self, topic: &Topic) -> impl Iterator<Item = Part> {
        topic.partitions.iter().filter_map(|it| self.root_of(&topic.name, it))
    }

    /// The bytes of `topic` that the restore imports: its size minus the borrowed tiered objects.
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

    /// The offset from which to import a partition whose log currently ends at `end`. For an empty partition that
    /// borrows tiered objects, this is the end offset of those objects.
    pub(super) fn end_of(&self, topic: &Topic, index: usize, end: Offset) -> Offset {
        let root = self.root_of(&topic.name, &topic.partitions[index]);
        root.filter(|_| end == 0).map_or(end, |root| root.end)
    }

    /// Attaches the borrowed tiered objects to each partition that is still empty.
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
