//! Deleted topics: listing, undeleting and purging them.
//!
//! Invariant: a command first has the controller check every topic that it selects, so a mistake changes nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::Serialize;

use super::contents::Survey;
use super::preflight::with_progress;
use super::{ClusterService, Error, Result, refused};
use crate::controller::deleted::{PurgeTopic, UndeleteTopic};
use crate::controller::envelope::Request;
use crate::metadata::deleted::UNDELETE_WINDOW;
use crate::protocol::ErrorCode;
use crate::service::RequestContext;
use crate::service::deleted_topics::{
    DeletedTopics, ListDeletedTopics, MeasureDeletedTopics, WHILE_PROTECTED,
};
use crate::service::inventory::{PartitionView, TopicDetail, TopicSummary};
use crate::service::review::{Concern, Intent, Review};
use crate::types::text::count;
use crate::types::{TimestampMs, TopicId};

/// The most candidates that an error names.
const NAMED_MAX: usize = 10;
/// The most requests that are under way at a time.
const BATCH_MAX: usize = 500;
/// How long an undelete waits for the coordinators to describe the running groups.
const GROUPS_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct DeletedTopic {
    /// The name that it had.
    pub name: String,
    pub topic_id: String,
    #[serde(skip)]
    id: TopicId,
    pub partition_count: usize,
    pub deleted_by: String,
    pub deleted_ms: TimestampMs,
    /// When it is purged, unless its space is needed earlier. Null while a protection covers its name.
    pub purge_ms: Option<TimestampMs>,
    /// The bytes of one copy on the brokers' disks. Null if a leader did not report, or if it was not asked for.
    pub size_bytes: Option<u64>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct DeletedList {
    /// How long a topic that is deleted now is kept. With 0, deletions cannot be undone.
    pub window_ms: TimestampMs,
    /// The earliest deletion comes first.
    pub topics: Vec<DeletedTopic>,
    #[serde(skip)]
    may_undelete_any: bool,
}

/// Which deleted topics a command is about. They must meet every condition that is given.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    /// Former names. Each must match a topic.
    pub names: Vec<String>,
    pub id: Option<TopicId>,
    pub since_ms: Option<TimestampMs>,
    /// Whether several topics of one name may be selected.
    pub allows_namesakes: bool,
}

#[derive(Debug, Clone)]
pub struct UndeleteRequest {
    pub selection: Selection,
    /// Another name than the former one.
    pub name: Option<String>,
    /// Deletes the topic that has the name now.
    pub replace: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Undeleted {
    pub name: String,
    pub former_name: String,
    pub topic_id: String,
    pub partition_count: usize,
    /// The id of the topic that had the name, and is deleted in its place.
    pub replaced_topic_id: Option<String>,
    /// False in a dry run.
    undeleted: bool,
}

impl DeletedList {
    fn select(&self, selection: &Selection) -> Result<Vec<&DeletedTopic>> {
        let Selection { names, id, since_ms, allows_namesakes } = selection;
        let is_selected = |it: &&DeletedTopic| {
            (names.is_empty() || names.contains(&it.name))
                && id.is_none_or(|id| id == it.id)
                && since_ms.is_none_or(|since_ms| it.deleted_ms >= since_ms)
        };
        let selected = Vec::from_iter(self.topics.iter().filter(is_selected));
        let mut by_name = BTreeMap::<&str, Vec<&DeletedTopic>>::new();
        for topic in &selected {
            by_name.entry(&topic.name).or_default().push(topic);
        }
        let missing = names.iter().find(|name| !by_name.contains_key(name.as_str()));
        if selected.is_empty() || missing.is_some() {
            return Err(self.not_found(missing));
        }
        match by_name.iter().find(|(_, topics)| topics.len() > 1 && !allows_namesakes) {
            Some((name, topics)) => {
                let ids = candidates(topics, |it| {
                    format!("{} (deleted by {})", it.topic_id, it.deleted_by)
                });
                let message = format!(
                    "{} deleted topics had the name {name}; choose one with --id. The latest come first: {ids}",
                    topics.len()
                );
                Err(refused(ErrorCode::InvalidRequest, message))
            }
            None => Ok(selected),
        }
    }

    fn not_found(&self, name: Option<&String>) -> Error {
        let all = Vec::from_iter(&self.topics);
        let what =
            name.map_or_else(|| "matches".to_owned(), |name| format!("matches {name:.249?}"));
        let known = match (all.is_empty(), self.window_ms) {
            (true, 0) => format!(
                "this cluster keeps none, because {UNDELETE_WINDOW} is 0"
            ),
            (true, _) => "there are none that this user may describe; `kontiki metadata log` shows purges, also early ones for space".to_owned(),
            (false, _) => format!(
                "there are {}",
                candidates(&all, |it| format!("{} (--id {})", it.name, it.topic_id))
            ),
        };
        refused(ErrorCode::ResourceNotFound, format!("no deleted topic {what}; {known}"))
    }
}

fn still_read(group: &str, topic: &str) -> Error {
    let message = format!(
        "group {group:?} reads another topic with the name {topic}, and would go on from its positions in the undeleted one; stop it first, or use --as"
    );
    refused(ErrorCode::NonEmptyGroup, message)
}

/// Names the latest of `topics`.
fn candidates(topics: &[&DeletedTopic], describe: impl Fn(&DeletedTopic) -> String) -> String {
    let mut named = Vec::from_iter(topics.iter().rev().take(NAMED_MAX).map(|it| describe(it)));
    if topics.len() > NAMED_MAX {
        named.push(format!(
            "and {} more in `kontiki topic list --deleted`",
            topics.len() - NAMED_MAX
        ));
    }
    named.join(", ")
}

impl ClusterService {
    pub async fn list_deleted_topics(&self, context: &RequestContext) -> Result<DeletedList> {
        let DeletedTopics { window_ms, may_undelete_any, topics } =
            self.source.call(context, ListDeletedTopics).await?;
        let topics = topics.into_iter().map(|(id, partition_count, row)| DeletedTopic {
            name: row.name,
            topic_id: id.to_string(),
            id,
            partition_count,
            deleted_by: row.principal,
            deleted_ms: row.deleted_ms,
            purge_ms: Some(row.purge_ms).filter(|it| *it != WHILE_PROTECTED),
            size_bytes: None,
        });
        Ok(DeletedList { window_ms, topics: topics.collect(), may_undelete_any })
    }

    /// Asks the brokers for the sizes of `topics`.
    pub async fn add_deleted_sizes(&self, topics: &mut [DeletedTopic]) {
        if topics.is_empty() {
            return;
        }
        let reports =
            Box::pin(async { Survey::start(self).await.ask(MeasureDeletedTopics).await }).await;
        for topic in topics {
            let parts = reports.values().filter_map(|report| report.get(&topic.id));
            let (led, size) = parts.fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1));
            topic.size_bytes = (led == topic.partition_count).then_some(size);
        }
    }

    pub async fn undelete_topics(
        &self,
        context: &RequestContext,
        request: &UndeleteRequest,
        intent: Intent,
    ) -> Result<(Vec<Undeleted>, Review)> {
        self.require_current(context).await?;
        let list = self.list_deleted_topics(context).await?;
        let selected = list.select(&request.selection)?;
        if request.name.is_some() && selected.len() > 1 {
            let message = format!("--as names one topic, but {} are selected", selected.len());
            return Err(refused(ErrorCode::InvalidRequest, message));
        }
        let (mut requests, mut results, mut replaced) = (Vec::new(), Vec::new(), Vec::new());
        let view = if request.replace {
            self.visible_metadata(context).await?
        } else {
            Default::default()
        };
        for topic in selected {
            let name = request.name.clone().unwrap_or_else(|| topic.name.clone());
            let present = view.topics.get(&name);
            replaced.extend(present.map(|it| TopicDetail {
                summary: TopicSummary::from(&**it),
                partitions: it.partitions.iter().cloned().map(PartitionView::from).collect(),
                consumers: None,
            }));
            results.push(Undeleted {
                name: name.clone(),
                former_name: topic.name.clone(),
                topic_id: topic.topic_id.clone(),
                partition_count: topic.partition_count,
                replaced_topic_id: present.map(|it| it.topic_id.to_string()),
                undeleted: false,
            });
            requests.push(UndeleteTopic {
                topic_id: topic.id,
                former_name: topic.name.clone(),
                name,
                replaces: present.map(|it| it.topic_id),
                as_deleter: !list.may_undelete_any,
                is_dry_run: false,
            });
        }
        let checks = requests.iter().map(|it| UndeleteTopic { is_dry_run: true, ..it.clone() });
        self.submit_each(context, &Vec::from_iter(checks)).await?;
        let mut review = Box::pin(self.review_replacement(context, replaced)).await?;
        let reused = requests.iter().filter(|it| {
            let is_namesake =
                |other: &DeletedTopic| other.name == it.name && other.id != it.topic_id;
            it.replaces.is_some() || list.topics.iter().any(is_namesake)
        });
        let reused = Vec::from_iter(reused.map(|it| it.name.as_str()));
        let unchecked = Box::pin(self.check_unassigned(context, &reused)).await?;
        review.add(Concern::Disruption, unchecked);
        if !intent.only_checks(&review) {
            self.submit_each(context, &requests).await?;
            results.iter_mut().for_each(|it| it.undeleted = true);
        }
        Ok((results, review))
    }

    /// Refuses to replace a topic that a running group reads: its members would commit their positions to the other.
    async fn review_replacement(
        &self,
        context: &RequestContext,
        mut topics: Vec<TopicDetail>,
    ) -> Result<Review> {
        if topics.is_empty() {
            return Ok(Review::default());
        }
        self.add_details(context, topics.iter_mut().collect(), true).await;
        for TopicDetail { summary, consumers, .. } in &topics {
            if let Some(group) =
                consumers.iter().flat_map(|it| &it.groups).find(|it| it.state != "Empty")
            {
                return Err(still_read(&group.name, &summary.name));
            }
        }
        Ok(topics.into_iter().map(|it| super::review::plan_deletion(it).review).collect())
    }

    /// Refuses if a group's members are assigned a topic with one of `names`, even if they have committed nothing. Their
    /// positions may be those of another topic that had the name. Returns a warning if a group cannot be checked.
    async fn check_unassigned(
        &self,
        context: &RequestContext,
        names: &[&str],
    ) -> Result<Option<String>> {
        if names.is_empty() {
            return Ok(None);
        }
        let checking = async {
            let admin = self.source.admin().await?;
            for group in self.list_groups(context).await?.iter().filter(|it| it.state != "Empty") {
                let members = admin.describe_group(&group.name).await?.members;
                let mut assigned = members.iter().flat_map(|it| &it.assigned);
                if let Some(id) = assigned.find(|it| names.contains(&&*it.topic)) {
                    return Ok(Some(still_read(&group.name, &id.topic)));
                }
            }
            Ok::<_, Error>(None)
        };
        let cause = match tokio::time::timeout(GROUPS_TIMEOUT, checking).await {
            Ok(Ok(refusal)) => return refusal.map_or(Ok(None), Err),
            Ok(Err(error)) => error.to_string(),
            Err(_) => "a coordinator did not answer".to_owned(),
        };
        Ok(Some(format!(
            "running consumers of {} may skip records; their groups cannot be checked: {cause}",
            names.join(", ")
        )))
    }

    /// Describes the deleted topics that had `name`, and how to remove them. `None` if there are none.
    pub(super) async fn kept_namesakes(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<Option<String>> {
        let list = self.list_deleted_topics(context).await?;
        let kept = list.topics.iter().filter(|it| it.name == name).count();
        Ok((kept > 0).then(|| {
            format!(
                "the cluster still keeps {} with the name {name}; remove the records with `kontiki topic purge {name} --all`",
                count(kept, "deleted topic")
            )
        }))
    }

    /// Removes deleted topics for good, and returns them.
    pub async fn purge_topics(
        &self,
        context: &RequestContext,
        selection: &Selection,
        intent: Intent,
    ) -> Result<(Vec<DeletedTopic>, Review)> {
        self.require_current(context).await?;
        let list = self.list_deleted_topics(context).await?;
        let mut topics = Vec::from_iter(list.select(selection)?.into_iter().cloned());
        self.add_deleted_sizes(&mut topics).await;
        let (mut review, purged) = (Review::default(), count(topics.len(), "deleted topic"));
        let loss = format!("a purge cannot be undone; it removes the records of {purged}");
        review.add(Concern::Loss, (!topics.is_empty()).then_some(loss));
        for is_dry_run in [true].into_iter().chain((!intent.only_checks(&review)).then_some(false))
        {
            let requests = topics.iter().map(|it| PurgeTopic {
                topic_id: it.id,
                former_name: it.name.clone(),
                is_dry_run,
            });
            self.submit_each(context, &Vec::from_iter(requests)).await?;
        }
        Ok((topics, review))
    }

    /// Purges a topic that the caller has just deleted, if the cluster has kept it.
    pub async fn purge_if_kept(
        &self,
        context: &RequestContext,
        name: &str,
        id: TopicId,
    ) -> Result<()> {
        let request = PurgeTopic { topic_id: id, former_name: name.to_owned(), is_dry_run: false };
        let list = self.list_deleted_topics(context).await?;
        if list.window_ms == 0 && list.topics.iter().all(|it| it.id != id) {
            return Ok(());
        }
        match self.submit_each(context, &[request]).await {
            Err(error) if error.code() != Some(ErrorCode::UnknownTopicId) => {
                let progress = format!(
                    "{name} is deleted but still kept; run `kontiki topic purge --id {id}`"
                );
                Err(with_progress(error, &progress))
            }
            _ => Ok(()),
        }
    }

    /// Submits `requests`, many at a time, so that the controller and the brokers take them in batches. After a failure
    /// no further one is begun.
    async fn submit_each<R: Request>(
        &self,
        context: &RequestContext,
        requests: &[R],
    ) -> Result<()> {
        let mut done = 0;
        for batch in requests.chunks(BATCH_MAX) {
            let mut submitted = Vec::new();
            for request in batch {
                submitted.push(Box::pin(self.source.request(context, request)));
            }
            let results = join_all(submitted).await;
            done += results.iter().filter(|it| it.is_ok()).count();
            let Some(error) = results.into_iter().find_map(Result::err) else { continue };
            let progress = format!(
                "{done} of {} topics were done; `kontiki topic list --deleted` shows the rest",
                requests.len()
            );
            return Err(if done > 0 && batch[0].is_change() {
                with_progress(error, &progress)
            } else {
                error
            });
        }
        Ok(())
    }
}
