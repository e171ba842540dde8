//! Finds objects in the bucket whose partition is missing from the metadata, or is not tiered there, because the
//! metadata was reverted to an older version.
//!
//! Metadata reverts only while brokers are stopped, so the broker that purges deleted topics lists the
//! cluster's folder once per process.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Result, Tiering, state_of};
use crate::metadata::MetadataImage;
use crate::metadata::link::Mirrors;
use crate::metadata::tier::{Kind, Purge};
use crate::storage::remote::Folder;
use crate::types::TopicIdPartition;
use crate::types::gather::Gather;
use crate::types::log::warn;
use crate::types::tasks::sleep;
use crate::types::text::count;

/// The pause after a failed listing of the cluster's folder, in multiples of `remote.log.manager.task.interval.ms`.
const RETRY_AFTER: u32 = 60;
const NAMED_MAX: usize = 5;

fn is_known(image: &MetadataImage, id: TopicIdPartition) -> bool {
    image.partition(id).is_some() && state_of(image, id).is_some()
        || image.rows::<Purge>().get(&id.topic_id).is_some()
}

pub(super) async fn watch(tiering: Arc<Tiering>) {
    let mut has_listed = false;
    while !(tiering.is_stopped() || has_listed && tiering.unknown.lock().is_empty()) {
        let interval = tiering.settings().interval;
        sleep(interval).await;
        let image = tiering.publication.image();
        tiering.unknown.lock().retain(|id| !is_known(&image, *id));
        if has_listed
            || image.purger() != Some(tiering.node_id)
            || tiering.bucket_health() != Some(Ok(()))
        {
            continue;
        }
        match tiering.find_unknown(&image).await {
            Ok(found) => (*tiering.unknown.lock(), has_listed) = (found, true),
            Err(error) => {
                warn!(%error, "cannot list the objects of the cluster");
                sleep(interval * RETRY_AFTER).await;
            }
        }
    }
}

impl Tiering {
    /// Lists the partitions that have a manifest (root object) in the bucket but no tiered storage state in the
    /// metadata. A topic may be created or purged during the listing, so it must be unknown both in `before` and
    /// afterwards.
    async fn find_unknown(&self, before: &MetadataImage) -> Result<BTreeSet<TopicIdPartition>> {
        let listed = self.bucket()?.list(&self.cluster_id.to_string()).await?;
        let objects = listed.into_iter().filter_map(|it| Folder::find(self.cluster_id, &it.name));
        let roots = objects.filter(|(_, id, is_whole)| *is_whole && id.kind == Kind::Root);
        let mut found: BTreeSet<_> = roots
            .map(|(partition, id, _)| TopicIdPartition { topic_id: id.topic_id, partition })
            .gather();
        self.catch_up().await?;
        let (after, mut mirrors) = (self.publication.image(), Mirrors::default());
        mirrors.follow(&MetadataImage::default(), &after);
        let set_aside = mirrors.replaced();
        found.retain(|id| {
            !is_known(before, *id) && !is_known(&after, *id) && !set_aside.contains(&id.topic_id)
        });
        Ok(found)
    }

    /// Describes the partitions with unknown objects, if any. Names topics by id, because the caller may lack
    /// permission to describe them.
    pub(super) fn describe_unknown(&self) -> Option<String> {
        let unknown = self.unknown.lock();
        let mut topics = Vec::from_iter(unknown.iter().map(|it| it.topic_id));
        topics.dedup();
        let folders = topics.iter().take(NAMED_MAX).map(|id| format!("{}/{id}", self.cluster_id));
        (!unknown.is_empty()).then(|| {
            format!(
                "the bucket has objects of {} that the metadata does not list, in {}{}",
                count(unknown.len(), "partition"),
                Vec::from_iter(folders).join(", "),
                if topics.len() > NAMED_MAX { " and more" } else { "" },
            )
        })
    }
}
