//! Deletes the tiered objects and the backups of a retired cluster from the tiered storage bucket.
//!
//! Invariant: only objects whose names follow Kontiki's patterns are deleted, and none while the cluster still
//! writes to the bucket or another cluster refers to them.

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use serde::Serialize;

use super::medium::Location;
use super::objects::{Objects, REQUESTS_MAX};
use super::{Error, Result};
use crate::broker::tier::{self, bucket::Bucket};
use crate::metadata::tier::{Kind, ObjectId};
use crate::storage::remote::{BACKUPS, Folder, IDENTITY, List, object_name};
use crate::types::{ClusterId, TimestampMs, time};

/// How long a cluster's folder must have had no writes before it can be purged. A running cluster writes at
/// least once a minute.
const SILENCE_MIN_MS: TimestampMs = 600_000;

#[derive(Debug, Serialize)]
pub struct Purged {
    pub cluster_id: String,
    pub objects: usize,
    pub size: u64,
    /// True if the objects were deleted; false in a dry run.
    pub deleted: bool,
}

/// Deletes a retired cluster's objects and backups. `location` is `remote.storage.url` followed by the cluster id.
pub fn purge(location: &Location, dry_run: bool) -> Result<Purged> {
    let parsed = location
        .parent()
        .and_then(|(bucket, name)| Some((bucket, name.parse::<ClusterId>().ok()?)));
    let Some((bucket, cluster_id)) = parsed else {
        let found = Vec::from_iter(clusters(location)?.iter().map(ToString::to_string));
        let found = if found.is_empty() {
            String::new()
        } else {
            format!("; this one has {}", found.join(", "))
        };
        return Err(Error::Refused(format!(
            "expected remote.storage.url followed by the id of a cluster{found}"
        )));
    };
    let objects = Objects::open(&bucket)?;
    let mut listed =
        objects.run(|it| Box::pin(async move { it.list(&cluster_id.to_string()).await }))?;
    let is_in = |name: &str, folder: &str| name.split_once('/').is_some_and(|it| it.0 == folder);
    listed.retain(|it| {
        is_in(&it.name, IDENTITY)
            || is_in(&it.name, BACKUPS)
            || Folder::find(cluster_id, &it.name).is_some()
    });
    let Some(age_ms) = listed.iter().map(|it| time::wall_ms() - it.modified_ms).min() else {
        return Err(Error::Refused(format!("the bucket has no objects of cluster {cluster_id}")));
    };
    if age_ms < SILENCE_MIN_MS {
        return Err(Error::Refused(format!(
            "cluster {cluster_id} may be running: its folder was written {} s ago; stop it, and wait for {} minutes",
            age_ms.max(0) / 1000,
            SILENCE_MIN_MS / 60_000
        )));
    }
    for other in clusters(&bucket)?.into_iter().filter(|it| *it != cluster_id) {
        if let Some(topic) = objects.run(|it| Box::pin(find_borrower(it, other, cluster_id)))? {
            return Err(Error::Refused(format!(
                "topic {topic} of cluster {other} still refers to these objects; wait until it has copied them, and its backups from before that are gone"
            )));
        }
    }
    // Without its mark, a cluster that starts again evicts nothing.
    listed.sort_by_key(|it| (!is_in(&it.name, IDENTITY), !is_in(&it.name, BACKUPS)));
    let size = listed.iter().map(|it| it.size).sum();
    let purged = Purged {
        cluster_id: cluster_id.to_string(),
        objects: listed.len(),
        size,
        deleted: !dry_run,
    };
    if !dry_run {
        let names = Vec::from_iter(listed.iter().map(|it| format!("{cluster_id}/{}", it.name)));
        objects.run(|it| Box::pin(async move { it.delete(&names).await }))?;
    }
    Ok(purged)
}

fn clusters(bucket: &Location) -> Result<Vec<ClusterId>> {
    Ok(bucket.open()?.names("")?.iter().filter_map(|it| it.parse().ok()).collect())
}

/// The name of a topic of cluster `cluster_id` that still refers to tiered objects of cluster
/// `lender`, if there is one.
async fn find_borrower(
    bucket: Arc<Bucket>,
    cluster_id: ClusterId,
    lender: ClusterId,
) -> tier::Result<Option<String>> {
    let mut roots = Vec::new();
    for entry in bucket.list(&cluster_id.to_string()).await? {
        if let Some((number, id @ ObjectId { kind: Kind::Root, .. }, true)) =
            Folder::find(cluster_id, &entry.name)
        {
            roots.push((number, id));
        }
    }
    let read = move |(number, id): (i32, ObjectId)| {
        let bucket = bucket.clone();
        async move {
            let name = object_name(&id, number);
            let bytes = bucket.get(&name, None).await?;
            let list = List::decode(&bytes)
                .map_err(|it| tier::Error::Corrupt { name, reason: it.to_string() })?;
            let Some(root) =
                list.summary(id, &bytes).filter(|_| list.progress.borrowed_end() > list.start)
            else {
                return Ok(None);
            };
            let parts = bucket.read_closure(&root, number).await?;
            Ok(parts.iter().any(|it| it.id.cluster_id == lender).then_some(list.topic))
        }
    };
    let found: tier::Result<Vec<Option<String>>> =
        stream::iter(roots).map(read).buffer_unordered(REQUESTS_MAX).try_collect().await;
    match found {
        // Its successor may not be in the listing.
        Err(tier::Error::Missing(_)) => Err(tier::Error::Failed(format!(
            "the objects of cluster {cluster_id} changed while they were read; try again"
        ))),
        found => Ok(found?.into_iter().flatten().next()),
    }
}
