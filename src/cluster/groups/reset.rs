//! Resets the committed offsets of a group. Nothing is committed unless every topic can be planned.

use std::collections::BTreeMap;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::timeout;

use super::super::preflight::with_progress;
use super::super::{ClusterService, Result, refused};
use crate::client::{Admin, StartAt, share_groups};
use crate::metadata::former_offsets::FormerOffsets;
use crate::protocol::ErrorCode;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::count;
use crate::types::{Offset, TopicPartition, nearest};

/// Bounds the search for a similar group name, which asks every broker.
const SUGGESTION_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct ResetRequest {
    pub group: String,
    /// The topics to reset. If empty, all partitions in which the group has offsets are reset.
    pub topics: Vec<String>,
    /// The partitions to reset in each of `topics`. If empty, all their partitions are reset.
    pub partitions: Vec<i32>,
    pub to: ResetTarget,
    pub dry_run: bool,
}

#[derive(Debug)]
pub enum ResetTarget {
    Position(StartAt),
    /// Move each committed offset by this amount. A negative amount rewinds.
    Shift(i64),
    /// Set these explicit offsets. They take the place of the request's `topics` and `partitions`.
    Listed(Committed),
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct OffsetReset {
    name: String,
    /// The topic whose offsets are reset. Null if there are several topics.
    topic: Option<String>,
    reset: bool,
    pub offsets: Vec<NewOffset>,
    /// The shell command that puts the previous offsets back. Absent in a dry run, and if none has changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undo: Option<String>,
    #[serde(skip)]
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct NewOffset {
    topic: String,
    partition: i32,
    /// The committed offset before the reset. Null if the group had none in this partition.
    previous: Option<Offset>,
    offset: Offset,
}

type Committed = BTreeMap<TopicPartition, Offset>;

impl ClusterService {
    /// Commits offsets for an empty group. An offset out of range is clamped, with a warning.
    pub async fn reset_offsets(
        &self,
        context: &RequestContext,
        request: ResetRequest,
    ) -> Result<OffsetReset> {
        let ResetRequest { group, topics, partitions, to, dry_run } = request;
        self.check_access(context, AclOperation::Read, Resource::Group(&group)).await?;
        for topic in &topics {
            self.policy.authorize(context, AclOperation::Read, Resource::Topic(topic))?;
        }
        let admin = self.source.admin().await?;
        let takes_all = topics.is_empty() && !matches!(to, ResetTarget::Listed(_));
        let needs_offsets = takes_all || matches!(to, ResetTarget::Shift(_));
        let (mut warnings, mut is_share) = (Vec::new(), false);
        let mut committed = match admin.describe_group(&group).await {
            Ok(found) => {
                if dry_run && !found.members.is_empty() {
                    let members = count(found.members.len(), "member");
                    warnings
                        .push(format!("group {group:?} has {members}; stop them before the reset"));
                }
                is_share = share_groups::is_share(found.kind);
                admin.offsets_by_type(&group, is_share).await?
            }
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {
                let similar = self.suggest_group(context, &group).await;
                if needs_offsets {
                    let message = format!("group {group:?} does not exist{similar}");
                    return Err(refused(ErrorCode::GroupIdNotFound, message));
                }
                warnings.push(format!("group {group:?} is new, and a reset creates it{similar}"));
                Committed::new()
            }
            // Describe may be denied although Read is allowed.
            Err(error) if error.is_access_denied() && !needs_offsets => Committed::new(),
            Err(error) => return Err(error),
        };
        committed.retain(|_, offset| *offset >= 0);
        if takes_all
            && let omitted @ 1.. = self.omit_hidden(context, admin, &group, &mut committed).await?
        {
            let message = format!(
                "group {group:?} has {} in topics that this user may not describe; name the topics to reset",
                count(omitted, "offset")
            );
            return Err(refused(ErrorCode::TopicAuthorizationFailed, message));
        }

        let mut chosen: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        if topics.is_empty() {
            let named = if let ResetTarget::Listed(listed) = &to { listed } else { &committed };
            for id in named.keys() {
                chosen.entry(id.topic.to_string()).or_default().push(id.partition);
            }
        }
        chosen.extend(topics.into_iter().map(|topic| (topic, partitions.clone())));
        let mut offsets = Vec::new();
        for (topic, partitions) in &chosen {
            self.check_access(context, AclOperation::Read, Resource::Topic(topic)).await?;
            offsets.extend(plan(admin, topic, partitions, &to, &committed, &mut warnings).await?);
        }
        if offsets.is_empty() {
            let message = format!(
                "group {group:?} has no committed offset to reset; name a topic and a position"
            );
            return Err(refused(ErrorCode::InvalidRequest, message));
        }
        let mut undo = None;
        if !dry_run {
            commit(admin, &group, is_share, &offsets).await?;
            let changed = offsets.iter().filter(|it| it.previous != Some(it.offset));
            let changed =
                changed.filter_map(|it| Some((it.topic.clone(), it.partition, it.previous?)));
            let former = FormerOffsets {
                group: group.clone(),
                is_deletion: false,
                offsets: changed.collect(),
            };
            undo = self.keep_former_offsets(context, former, &mut warnings).await;
        }
        let topic = chosen.keys().next().filter(|_| chosen.len() == 1).cloned();
        Ok(OffsetReset { name: group, topic, reset: !dry_run, offsets, undo, warnings })
    }

    /// Returns `; did you mean "NAME"?` if a group with a similar name exists, and otherwise an empty string.
    async fn suggest_group(&self, context: &RequestContext, name: &str) -> String {
        let Ok(Ok(groups)) = timeout(SUGGESTION_TIMEOUT, self.list_groups(context)).await else {
            return String::new();
        };
        let similar = nearest(name, groups.iter().map(|group| group.name.as_str()));
        similar.map(|name| format!("; did you mean {name:?}?")).unwrap_or_default()
    }
}

async fn plan(
    admin: &Admin,
    topic: &str,
    partitions: &[i32],
    to: &ResetTarget,
    committed: &Committed,
    warnings: &mut Vec<String>,
) -> Result<Vec<NewOffset>> {
    let position = match to {
        ResetTarget::Position(position) => *position,
        ResetTarget::Shift(_) | ResetTarget::Listed(_) => StartAt::Earliest,
    };
    let (mut offsets, mut skipped) = (Vec::new(), Vec::new());
    for (partition, place) in admin.find_places(topic, partitions, position).await? {
        let id = TopicPartition { topic: topic.into(), partition };
        let previous = committed.get(&id).copied();
        let wanted = match (to, previous) {
            (ResetTarget::Position(StartAt::Offset(wanted)), _) => *wanted,
            (ResetTarget::Listed(listed), _) => listed[&id],
            (ResetTarget::Position(_), _) => place.at,
            (ResetTarget::Shift(by), Some(previous)) => previous.saturating_add(*by),
            (ResetTarget::Shift(_), None) => {
                skipped.push(partition.to_string());
                continue;
            }
        };
        let offset = wanted.min(place.end).max(place.start);
        if offset != wanted {
            warnings.push(format!(
                "offset {wanted} is out of range for {topic}-{partition} ({} to {}); using {offset}",
                place.start, place.end
            ));
        }
        offsets.push(NewOffset { topic: topic.to_owned(), partition, previous, offset });
    }
    if !skipped.is_empty() {
        let skipped = skipped.join(",");
        warnings.push(format!(
            "no committed offset to shift in these partitions of {topic}: {skipped}"
        ));
    }
    Ok(offsets)
}

/// Commits the new offsets in one request. If the coordinator refuses only some partitions, the error names
/// those that were changed.
async fn commit(admin: &Admin, group: &str, is_share: bool, offsets: &[NewOffset]) -> Result<()> {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for it in offsets {
        topics.entry(&it.topic).or_default().push((it.partition, it.offset, None));
    }
    let error = match admin.set_offsets_by_type(group, is_share, &topics).await {
        Err(error) if !error.may_be_outage() => error,
        done => return done,
    };
    let now = Box::pin(admin.offsets_by_type(group, is_share)).await.unwrap_or_default();
    let moved = offsets.iter().filter_map(|it| {
        let id = TopicPartition { topic: it.topic.as_str().into(), partition: it.partition };
        (it.previous != Some(it.offset) && now.get(&id) == Some(&it.offset)).then(|| id.to_string())
    });
    let moved: Vec<String> = moved.collect();
    if moved.is_empty() {
        return Err(error);
    }
    Err(with_progress(error, &format!("now at the new offset: {}", moved.join(", "))))
}
