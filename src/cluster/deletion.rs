//! Deletes topics, in the same steps for the CLI, `kontiki apply` and HTTP.
//!
//! Invariant: inside a node, a deletion needs no broker and is submitted under the caller's own principal.

use futures_util::future::join;
use serde::Serialize;

use super::preflight::after_deleting;
use super::source::Source;
use super::{ClusterService, Error, Result, refused};
use crate::controller::deleted::is_kept;
use crate::metadata::deleted::UNDELETE_WINDOW;
use crate::protocol::ErrorCode;
use crate::service::RequestContext;
use crate::service::review::{Concern, Intent, Review};
use crate::types::{TimestampMs, TopicId};

#[derive(Debug, Clone)]
pub struct DeleteRequest {
    pub names: Vec<String>,
    pub if_exists: bool,
    /// Purges the topics too, so that their records leave the disks now.
    pub permanent: bool,
    pub dry_run: bool,
}

#[derive(Debug, Default, Serialize)]
pub struct TopicDeletion {
    pub found: Vec<String>,
    deleted: Vec<String>,
    /// Those of `found` that can be undeleted for `window_ms`.
    pub kept: Vec<String>,
    pub window_ms: TimestampMs,
    /// A warning for each name under which a permanent deletion leaves topics that were deleted earlier.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub still_kept: Vec<String>,
    /// The partition count of each topic in `found`, for the command line.
    #[serde(skip)]
    pub partition_counts: Vec<usize>,
}

impl ClusterService {
    /// Deletes topics. Before it deletes any, it checks that every one exists and may be deleted.
    pub async fn delete_topics(
        &self,
        context: &RequestContext,
        request: DeleteRequest,
    ) -> Result<TopicDeletion> {
        let checked = self.check_deletions(context, request.clone()).await?;
        self.delete_checked(context, &request, checked).await
    }

    /// As [`ClusterService::delete_topics`]. `intent` replaces the request's `dry_run`. Also returns the review of the
    /// topics as they were before.
    pub async fn review_and_delete_topics(
        &self,
        context: &RequestContext,
        request: DeleteRequest,
        intent: Intent,
    ) -> Result<(TopicDeletion, Review)> {
        let request = DeleteRequest { dry_run: intent.is_dry_run(), ..request };
        // Each read of the metadata waits for news of a dead broker, so they run side by side.
        let review = Box::pin(self.review_deletion(context, &request.names));
        let (plans, checked) = join(review, self.check_deletions(context, request.clone())).await;
        let checked = checked?;
        let purged =
            Vec::from_iter(plans.iter().filter(|it| it.is_final).map(|it| it.name.clone()));
        let mut review = Review::from_iter(
            plans.into_iter().map(|it| if request.permanent { it.for_good() } else { it.review }),
        );
        let keeps_none =
            !request.permanent && checked.0.window_ms == 0 && !checked.0.found.is_empty();
        review.add(
            Concern::Warning,
            keeps_none
                .then(|| format!("a deletion cannot be undone, because {UNDELETE_WINDOW} is 0")),
        );
        let mut deletion = match intent.obstacle(&review) {
            None => self.delete_checked(context, &request, checked).await?,
            Some(_) => {
                self.delete_topics(context, DeleteRequest { dry_run: true, ..request }).await?
            }
        };
        deletion.kept.retain(|it| !purged.contains(it));
        Ok((deletion, review))
    }

    /// Returns what the request would delete, with the topics' ids.
    async fn check_deletions(
        &self,
        context: &RequestContext,
        request: DeleteRequest,
    ) -> Result<(TopicDeletion, Vec<TopicId>)> {
        let DeleteRequest { names, if_exists, permanent, dry_run } = request;
        let (mut deletion, mut ids) = (TopicDeletion::default(), Vec::new());
        if dry_run {
            self.require_current(context).await?;
        }
        // A single deletion is its own check, and so its refusal reaches the audit log.
        let needs_check = dry_run || names.len() > 1;
        for name in names {
            let kept = if permanent { self.kept_namesakes(context, &name).await? } else { None };
            let found = match self.source {
                // A node's deletion gives the id, and refuses an unknown topic with an audit event.
                Source::Local { .. } if !needs_check && !if_exists && kept.is_none() => {
                    Ok((TopicId::ZERO, 0))
                }
                _ => Box::pin(self.source.topic_to_delete(context, &name)).await,
            };
            let (topic_id, partition_count) = match (found, &kept) {
                (Err(error), Some(kept)) if is_unknown(&error) => {
                    let message = format!("topic {name} is deleted already, but {kept}");
                    return Err(refused(ErrorCode::UnknownTopicOrPartition, message));
                }
                (Err(error), None) if is_unknown(&error) && if_exists => continue,
                (found, _) => found?,
            };
            deletion.still_kept.extend(kept);
            if needs_check {
                match self.check_deletion(context, &name).await {
                    // It was deleted concurrently.
                    Err(error) if is_unknown(&error) && if_exists => continue,
                    checked => checked?,
                }
            }
            deletion.partition_counts.push(partition_count);
            ids.push(topic_id);
            deletion.found.push(name);
        }
        if !permanent {
            deletion.window_ms = self.list_deleted_topics(context).await?.window_ms;
            deletion.kept.extend(
                deletion.found.iter().filter(|it| is_kept(deletion.window_ms, it)).cloned(),
            );
        }
        Ok((deletion, ids))
    }

    async fn delete_checked(
        &self,
        context: &RequestContext,
        &DeleteRequest { if_exists, permanent, dry_run, .. }: &DeleteRequest,
        (mut deletion, ids): (TopicDeletion, Vec<TopicId>),
    ) -> Result<TopicDeletion> {
        if dry_run {
            return Ok(deletion);
        }
        for (deleted, (name, found)) in deletion.found.iter().zip(ids).enumerate() {
            let topic_id = match Box::pin(self.source.delete_topic(context, name, found)).await {
                // It was deleted concurrently, or described by a node with stale metadata.
                Err(error) if is_unknown(&error) && if_exists => found,
                done => done.map_err(|error| after_deleting(error, &deletion.found, deleted))?,
            };
            if permanent {
                let purged = self.purge_if_kept(context, name, topic_id).await;
                purged.map_err(|error| after_deleting(error, &deletion.found, deleted))?;
            }
            deletion.deleted.push(name.clone());
        }
        Ok(deletion)
    }
}

fn is_unknown(error: &Error) -> bool {
    error.code() == Some(ErrorCode::UnknownTopicOrPartition)
}

impl Source {
    /// The id and the partition count of the topic.
    async fn topic_to_delete(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<(TopicId, usize)> {
        Ok(match self {
            Self::Remote(admin) => {
                admin.describe_topic(name).await.map(|it| (it.topic_id, it.partitions.len()))?
            }
            Self::Local { service, .. } => {
                let topic = service.topic_to_delete(context, name).await?;
                (topic.topic_id, topic.partitions.len())
            }
        })
    }

    /// Returns the id of the deleted topic. A client is not told it, and takes the one that it has `found` before.
    async fn delete_topic(
        &self,
        context: &RequestContext,
        name: &str,
        found: TopicId,
    ) -> Result<TopicId> {
        match self {
            Self::Remote(admin) => admin.delete_topic(name).await.map(|()| found),
            Self::Local { service, .. } => Ok(service.delete_topic(context, name).await?),
        }
    }
}
