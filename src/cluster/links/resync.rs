//! Resynchronizes mirror topics and group offsets with a link's source cluster.

use tokio::time::Instant;

use super::divergence::{OnDivergence, Rejoining, cut_overs};
use super::views::{LinkView, fence_warning};
use super::{Calls, ask, cut_over, refusal};
use crate::broker::link::questions::ANSWER_MAX;
use crate::broker::link::status::LinkStatus;
use crate::broker::link::sync::{Note, Subject, SyncStatus};
use crate::controller::link::LinkChange;
use crate::metadata::link::{LinkOptions, MirrorState, Start};
use crate::metadata::reasons::NoteReason;
use crate::protocol::ErrorCode;
use crate::service::link_calls::ReleaseGroup;
use crate::service::{AclOperation, RequestContext};
use crate::{ClusterService, Result, refused};

const UNCHANGED: &str = "nothing was changed";

impl Calls<'_> {
    async fn running_status(self) -> Result<LinkStatus> {
        let status = self.status().await?;
        if status.is_paused {
            return Err(refused(
                ErrorCode::InvalidRequest,
                format!("link {} is paused; resume it first", self.link),
            ));
        }
        Ok(status)
    }

    /// Makes the cluster link compare `topics` with the source cluster now, and returns the result. Fails if the source
    /// could not be read.
    async fn compare(self, topics: &[String]) -> Result<SyncStatus> {
        let sync = self.sync(topics, Instant::now() + ANSWER_MAX).await?;
        match sync.source_problem {
            Some(problem) => Err(refused(ErrorCode::NetworkException, problem)),
            None => Ok(sync),
        }
    }
}

/// If `note`, a cluster link's message about its source, says that a topic is not mirrored, returns that topic's name.
pub(super) fn unmirrored(note: &Note) -> Option<&String> {
    match (&note.subject, &note.reason) {
        (Subject::Topic(name), NoteReason::NotMirrored { .. }) => Some(name),
        _ => None,
    }
}

impl ClusterService {
    /// Copies the matching mirror topics again, and keeps their old logs on disk as stray directories. With
    /// `truncates`, a cut-over topic loses only the records written since the cut-over, and a working mirror is left
    /// unchanged. Also returns warnings about the affected records.
    pub async fn resync_mirrors(
        &self,
        context: &RequestContext,
        name: &str,
        (patterns, truncates): (Vec<String>, bool),
        dry_run: bool,
    ) -> Result<(LinkView, Vec<String>)> {
        let calls = self.link_calls(context, AclOperation::Alter, name).await?;
        let status = calls.running_status().await?;
        if patterns.is_empty() {
            return Err(refused(ErrorCode::InvalidRequest, "name the topics to copy again"));
        }
        let sync = calls.compare(&[]).await?;
        let missing = Vec::from_iter(
            sync.notes
                .iter()
                .filter_map(unmirrored)
                .filter(|it| LinkOptions::selects(&patterns, it))
                .cloned(),
        );
        status.choose(&Vec::from_iter(
            patterns
                .iter()
                .filter(|it| !missing.iter().any(|name| LinkOptions::matches(it, name)))
                .cloned(),
        ))?;
        let is_working = |state| matches!(state, MirrorState::Active | MirrorState::Paused);
        let chosen = status.mirrors.iter().filter(|it| {
            LinkOptions::selects(&patterns, &it.name.topic) && !(truncates && is_working(it.state))
        });
        let mut topics = Vec::from_iter(chosen.map(|it| it.name.topic.to_string()));
        topics.dedup();
        let ends = calls.ends(&topics).await?;
        let mut rejoined = cut_overs(&status, &topics, &ends);
        let mirrors = cut_over::following(&status, &topics);
        rejoined.retain(|name, _| truncates && !mirrors.contains(name));
        let mut plan =
            Box::pin(Rejoining::plan(calls.admin, &rejoined, OnDivergence::Truncate)).await?;
        for it in status.mirrors_of(&topics) {
            let (topic, source) =
                (it.name.topic.to_string(), ends.get(&it.name).and_then(|it| it.as_ref().ok()));
            let is_trimmed = it
                .leader
                .as_ref()
                .zip(source)
                .is_some_and(|(here, there)| here.start > there.start);
            if is_trimmed && status.options.follows_start && plan.truncates.contains(&topic) {
                plan.warnings.push(format!(
                    "{} lacks its first records; a second resync, without --truncate, copies it \
                     whole",
                    it.name
                ));
            }
            if it.name.partition == 0 && status.fenced.contains(&topic) {
                plan.warnings.push(fence_warning(name, &topic));
            }
        }
        let gone = ends
            .into_values()
            .filter_map(std::result::Result::err)
            .filter(|it| it.code == ErrorCode::UnknownTopicOrPartition);
        plan.problems.extend(gone.map(|it| it.message));
        plan.warnings.extend(mirrors.iter().filter(|_| truncates).map(|it| {
            format!(
                "topic {it} has failed; its logs are set aside as -stray directories, and it is \
                 copied again"
            )
        }));
        let local = calls.admin.describe_cluster().await?;
        for topic in missing {
            plan.problems.extend(
                local
                    .topics
                    .contains_key(&topic)
                    .then(|| format!("another topic named {topic} exists here; delete it first")),
            );
            plan.starts.insert(topic.clone(), Start::New);
            topics.push(topic);
        }
        if !plan.problems.is_empty() {
            return Err(refusal(UNCHANGED, &plan.problems));
        }
        if !topics.is_empty() {
            let change = |dry_run| {
                let change = LinkChange::Resync { topics: topics.clone() };
                self.change_link(context, plan.request(name, change, dry_run))
            };
            change(true).await?;
            if !dry_run {
                plan.rewind_groups(calls.admin).await?;
                change(false).await?;
                let problems = calls.await_topics(&topics).await?;
                if !problems.is_empty() {
                    return Err(refusal(
                        "the link will copy the topics again once this is solved",
                        &problems,
                    ));
                }
            }
        }
        Ok((self.describe_link(context, name).await?, plan.warnings))
    }

    /// Replaces a group's local offsets by the source's, in the mirror topics that match `patterns` (all, if it is empty).
    /// Returns those topics.
    pub async fn resync_group(
        &self,
        context: &RequestContext,
        name: &str,
        (group, patterns): (&str, &[String]),
        dry_run: bool,
    ) -> Result<Vec<String>> {
        let calls = self.link_calls(context, AclOperation::Alter, name).await?;
        let status = calls.running_status().await?;
        let topics = cut_over::following(&status, &status.choose(patterns)?);
        let exists = calls.admin.list_groups().await?.iter().any(|it| *it.group_id == *group);
        let obstacles = |sync: SyncStatus| {
            let of_group = sync
                .notes
                .iter()
                .filter(|it| it.is_problem && it.subject == Subject::Group(group.to_owned()));
            Vec::from_iter(
                of_group
                    .map(ToString::to_string)
                    .chain(sync.offsets_held_by.map(|it| format!("group offsets wait: {}", it.1))),
            )
        };
        let mut problems = obstacles(calls.compare(&topics).await?);
        problems.extend((!exists).then(|| format!("there is no group {group:?} here")));
        problems.extend(topics.is_empty().then(|| "the topics are cut over".to_owned()));
        let halted = status.mirrors_of(&topics).filter(|it| it.state != MirrorState::Active);
        problems.extend(halted.map(|it| format!("the mirror {} is paused or has failed; resume it, or select the other topics with --topic", it.name)));
        problems.extend(
            (!status.options.syncs_offsets || !status.options.has_group(group))
                .then(|| format!("link {name} does not copy the offsets of group {group:?}")),
        );
        if !problems.is_empty() {
            return Err(refusal(UNCHANGED, &problems));
        }
        if !dry_run {
            Box::pin(ask(
                calls.admin,
                &ReleaseGroup {
                    link: name.to_owned(),
                    group: group.to_owned(),
                    topics: topics.clone(),
                },
            ))
            .await?;
            problems = obstacles(calls.compare(&topics).await?);
        }
        if problems.is_empty() {
            Ok(topics)
        } else {
            Err(refusal("the group gets the source's offsets once this is solved", &problems))
        }
    }
}
