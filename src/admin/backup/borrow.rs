//! Restores the tiered records of a scheduled backup.
//!
//! A topic that stays tiered in the same bucket borrows the objects: it serves them at once, and copies them in the
//! background. Any other gets their batches imported.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};

use super::limits::RequestLimit;
use super::manifest::{Manifest, Topic};
use super::store::Store;
use super::{Error, Observer, Result, some_of};
use crate::client::Admin;
use crate::metadata::tier::Part;
use crate::protocol::envelope::Sealed;
use crate::record::batches;
use crate::service::tier_calls::{FindRoot, RestoreTier};
use crate::types::{Offset, TimestampMs, TopicIdPartition};

/// Partitions at a time. Their commits share requests to the controller.
const CONCURRENCY: usize = 64;

/// What a restore does with the objects.
#[derive(Debug, Default)]
pub(super) struct Borrowing {
    /// Those that borrow.
    topics: BTreeSet<String>,
    /// The ids of the clusters that they borrow from.
    lenders: BTreeSet<String>,
    /// By topic, the largest timestamp of its oldest object.
    pub(super) oldest_ms: BTreeMap<String, TimestampMs>,
}

impl Borrowing {
    pub(super) async fn decide(admin: &Admin, manifest: &Manifest) -> Result<Self> {
        let tiered =
            manifest.topics.iter().filter(|it| it.is_tiered() && it.roots().next().is_some());
        let Some((number, root)) = tiered.clone().flat_map(Topic::roots).next() else {
            return Ok(Self::default());
        };
        let is_shared = match admin.call_enveloped(&FindRoot(root, number)).await {
            Err(error) if error.is_access_denied() => false,
            answer => answer?,
        };
        let topics = tiered.filter(|_| is_shared).map(|it| it.name.clone()).collect();
        Ok(Self { topics, ..Self::default() })
    }

    /// The bytes that are imported.
    pub(super) fn size_of(&self, topic: &Topic) -> u64 {
        topic.size() - if self.topics.contains(&topic.name) { topic.tiered_size() } else { 0 }
    }

    /// Finds every object, and reads those that are imported.
    pub(super) fn check(
        &mut self,
        store: &Store,
        manifest: &Manifest,
        limit: RequestLimit,
        observer: &dyn Observer,
    ) -> Result<()> {
        let roots = Vec::from_iter(manifest.roots());
        if roots.is_empty() {
            return Ok(());
        }
        let partitions =
            manifest.topics.iter().flat_map(|topic| topic.roots().map(move |it| (topic, it.0)));
        for ((topic, number), found) in partitions.zip(store.objects()?.find(roots)?) {
            for part in found? {
                let oldest_ms =
                    self.oldest_ms.entry(topic.name.clone()).or_insert(part.age_base_ms);
                *oldest_ms = part.age_base_ms.min(*oldest_ms);
                if self.topics.contains(&topic.name) {
                    self.lenders.insert(part.id.cluster_id.to_string());
                } else {
                    limit.check_batch(&topic.name, check_object(store, part, number, observer)?)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn warning(&self) -> Option<String> {
        (!self.topics.is_empty()).then(|| {
            format!(
                "these topics read the objects of cluster {} until they have copied them, which `kontiki tier describe` shows; \
                 those objects must stay until then: {}",
                Vec::from_iter(self.lenders.iter().cloned()).join(" and "),
                some_of(&Vec::from_iter(&self.topics))
            )
        })
    }

    /// The offset at which the import of a partition that ends at `end` goes on.
    pub(super) fn end_of(&self, topic: &Topic, index: usize, end: Offset) -> Offset {
        if end == 0 && self.topics.contains(&topic.name) {
            topic.partitions[index].tiered_end()
        } else {
            end
        }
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
                if let Some(root) = it.root.filter(|_| is_empty(topic, index)) {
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

/// Returns the size of the largest batch.
pub(super) fn check_object(
    store: &Store,
    part: Part,
    number: i32,
    observer: &dyn Observer,
) -> Result<usize> {
    let bytes = store.objects()?.read(part, number)?;
    observer.advance(part.size);
    Ok(batches(&bytes).flatten().map(|it| it.header.size).max().unwrap_or(0))
}
