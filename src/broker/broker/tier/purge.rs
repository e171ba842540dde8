//! Removes the objects of deleted topics. One broker does it for the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Result, Tiering};
use crate::controller::tier::ChangeTiers;
use crate::metadata::tier::Purge;
use crate::storage::remote::Folder;
use crate::types::log::{info, warn};
use crate::types::probes::mark;
use crate::types::tasks::sleep;
use crate::types::{TopicId, time};

/// A deleted topic's folder must stay empty for this many times `remote.log.delete.delay.ms` before its purge ends,
/// because an upload may have been in flight.
const QUIET_DELAYS: u32 = 12;
const QUIET_MIN: Duration = Duration::from_secs(20);

struct Progress {
    due: Instant,
    was_empty: bool,
}

pub(super) async fn run(tiering: Arc<Tiering>) {
    let mut topics = BTreeMap::<TopicId, Progress>::new();
    while !tiering.is_stopped() {
        let settings = tiering.settings();
        sleep(settings.interval).await;
        let image = tiering.publication.image();
        let rows = image.rows::<Purge>();
        if rows.is_empty() || image.purger() != Some(tiering.node_id) {
            topics.clear();
            continue;
        }
        drop(image);
        topics.retain(|id, _| rows.get(id).is_some());
        for id in Vec::from_iter(rows.keys()) {
            let first = Progress { due: time::now() + settings.delete_delay, was_empty: false };
            let progress = topics.entry(id).or_insert(first);
            if time::now() < progress.due {
                continue;
            }
            let emptied = tiering.purge(id, progress.was_empty).await;
            if let Err(error) = &emptied {
                warn!(topic_id = %id, %error, "cannot remove the objects of a deleted topic; retrying");
            }
            progress.was_empty = emptied == Ok(true);
            let delay = settings.delete_delay.max(settings.interval);
            let quiet = (delay * QUIET_DELAYS).max(QUIET_MIN);
            progress.due = time::now() + if progress.was_empty { quiet } else { delay };
        }
    }
}

impl Tiering {
    /// Returns true if a backup or a restored topic may refer to objects of `topic_id`. Backups are checked both before
    /// and after the topics, because a reference can move between a backup and a topic during the check.
    async fn is_needed(&self, topic_id: TopicId) -> Result<bool> {
        Ok(self.is_pinned(topic_id).await?
            || self.current_rows().await?.may_need(topic_id)
            || self.is_pinned(topic_id).await?)
    }

    async fn is_pinned(&self, topic_id: TopicId) -> Result<bool> {
        Ok(self.pins().await?.is_none_or(|all| all.iter().any(|it| it.may_need(topic_id))))
    }

    /// Deletes the objects of a deleted topic, unless they are still needed. Returns true if its
    /// folder was already empty.
    async fn purge(&self, topic_id: TopicId, was_empty: bool) -> Result<bool> {
        let (bucket, folder) = (self.bucket()?, format!("{}/{topic_id}", self.cluster_id));
        if self.mark().is_some() {
            self.confirm_bucket().await?;
        }
        let listed = self
            .list_marked(&folder)
            .await?
            .into_iter()
            .map(|it| format!("{topic_id}/{}", it.name));
        let own = listed.filter(|name| Folder::find(self.cluster_id, name).is_some());
        let names = Vec::from_iter(own.map(|name| format!("{}/{name}", self.cluster_id)));
        if !names.is_empty() && self.is_needed(topic_id).await? {
            mark!("a backup keeps a deleted topic");
            return Ok(false);
        }
        if !names.is_empty() {
            bucket.delete(&names).await?;
            info!(%topic_id, count = names.len(), "objects of a deleted topic removed");
        } else if was_empty {
            self.ask(ChangeTiers::EndPurge(topic_id)).await?;
        }
        Ok(names.is_empty())
    }
}
