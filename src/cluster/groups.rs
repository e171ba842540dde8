//! Groups: listing, lag and deletion.

mod not_ready;
mod reset;
mod undo;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use tokio::task::JoinSet;

use self::not_ready::NotReady;
pub use self::reset::OffsetReset;
pub use self::reset::{ResetRequest, ResetTarget};
use super::preflight::after_deleting;
use super::{ClusterService, Result, refused};
use crate::broker::usage::backlog::Backlog;
use crate::client::share_groups::is_share;
use crate::client::{Admin, ClusterView, OffsetQuery};
use crate::coordinator::group::positions::{known_lag, total_lag};
use crate::metadata::former_offsets::FormerOffsets;
use crate::protocol::ErrorCode;
use crate::service::hidden_offsets::CountHiddenOffsets;
use crate::service::usage::lag::ReportLag;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::tasks::boxed;
use crate::types::text::count;
use crate::types::{Offset, TopicPartition};

/// The most topics whose end offsets are requested concurrently.
const TOPICS_IN_FLIGHT_MAX: usize = 32;

#[derive(Debug, Serialize, JsonSchema)]
pub struct GroupSummary {
    pub name: String,
    pub state: String,
    pub r#type: String,
    protocol_type: String,
    /// The group's total lag, as in the group's description. Present only with `lag=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<Option<i64>>,
    /// The worst backlog of its partitions. Present only with `lag=true`, and null if it is unknown or there is no offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog: Option<Option<Backlog>>,
    /// Why the lag and the backlog are null. Present only if the group's coordinator may not have reported them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unknown: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct GroupDescription {
    pub name: String,
    pub r#type: &'static str,
    pub state: String,
    /// Why a streams group in the state `NotReady` gets no tasks.
    pub not_ready: Option<NotReady>,
    /// The partition assignor.
    protocol: String,
    pub members: Vec<Member>,
    pub offsets: Vec<PartitionLag>,
    /// The number of offsets that are omitted because the caller may not describe their topics.
    pub omitted_offsets: usize,
    /// The total lag over the partitions with a committed offset, and over all partitions of a topic that members read or
    /// that a share group uses. Null if there is no such partition, if the coordinator or a leader does not answer, or if
    /// offsets are omitted.
    pub lag: Option<i64>,
    /// The worst backlog of the partitions. Null if one is unknown, if there is no offset, or if offsets are omitted.
    pub backlog: Option<Backlog>,
    /// Why all lags and backlogs are null. Present only if the group's coordinator may not have reported them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unknown: Option<String>,
}

impl GroupDescription {
    /// The partitions that may hold unread records, and are not in the total lag.
    pub fn uncounted_partitions(&self) -> usize {
        self.offsets.iter().filter(|it| it.lag.is_none() && it.end != Some(0)).count()
    }
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "GroupMember")]
pub struct Member {
    pub id: String,
    instance: Option<String>,
    pub client: String,
    pub host: String,
    #[serde(serialize_with = "partition_names")]
    #[schemars(with = "Vec<String>")]
    pub assigned: Vec<TopicPartition>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct PartitionLag {
    pub topic: Arc<str>,
    pub partition: i32,
    /// The committed offset or, for a share group, the start offset. Null until the group commits.
    pub offset: Option<Offset>,
    /// The high watermark. Null if no leader answers.
    pub end: Option<Offset>,
    /// It includes the records that were deleted unread, which `backlog` counts.
    pub lag: Option<i64>,
    /// Null if it is unknown, or if the group has no offset.
    pub backlog: Option<Backlog>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct GroupDeletion {
    pub names: Vec<String>,
    deleted: bool,
    /// For each deleted consumer group with offsets, the shell command that puts them back.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub undo: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl ClusterService {
    /// Lists the groups that the caller may describe. As in Kafka, Describe on the cluster shows every group.
    pub async fn list_groups(&self, context: &RequestContext) -> Result<Vec<GroupSummary>> {
        let mut groups = self.source.admin().await?.list_groups().await?;
        if !self.may_describe(context, Resource::Cluster) {
            groups.retain(|it| self.may_describe(context, Resource::Group(it.group_id.as_str())));
        }
        let summaries = groups.into_iter().map(|group| GroupSummary {
            name: group.group_id.to_string(),
            state: group.group_state.to_string(),
            r#type: group.group_type.to_string(),
            protocol_type: group.protocol_type.to_string(),
            lag: None,
            backlog: None,
            unknown: None,
        });
        Ok(summaries.collect())
    }

    /// Removes the offsets of topics that the caller may not describe. Returns how many offsets are hidden, including
    /// those which the coordinator left out.
    async fn omit_hidden<T>(
        &self,
        context: &RequestContext,
        admin: &Admin,
        group: &str,
        offsets: &mut BTreeMap<TopicPartition, T>,
    ) -> Result<usize> {
        let (fetched, call) = (offsets.len(), CountHiddenOffsets { group: group.to_owned() });
        offsets.retain(|id, _| self.may_describe(context, Resource::Topic(&id.topic)));
        let left_out: usize = Box::pin(admin.call_enveloped(&call)).await?;
        Ok(fetched - offsets.len() + left_out)
    }

    /// Fills in the total lag and the backlog, where the caller may describe all topics of the group.
    pub async fn add_lag(&self, context: &RequestContext, groups: &mut [GroupSummary]) {
        let names = Some(groups.iter().map(|it| it.name.clone()).collect());
        let lags =
            Box::pin(self.lags(context, ReportLag { groups: names, ..ReportLag::default() })).await;
        for group in groups {
            let (lag, backlog) = lags.total(&group.name);
            (group.lag, group.backlog) = (Some(lag), Some(backlog));
            group.unknown = lags.gap_of(&group.name);
        }
    }

    /// Describes a group's members, committed offsets and lag, limited to the topics that the caller may describe.
    pub async fn describe_group(
        &self,
        context: &RequestContext,
        name: &str,
    ) -> Result<GroupDescription> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Group(name)).await?;
        let mut group = admin.describe_group(name).await?;
        let not_ready = NotReady::of(admin, name, &group).await;
        let is_share = is_share(group.kind);
        let mut committed = if is_share {
            admin.share_partitions(name).await?
        } else {
            admin.group_offsets(name).await?
        };
        let is_visible =
            |id: &TopicPartition| self.may_describe(context, Resource::Topic(&id.topic));
        let omitted_offsets = self.omit_hidden(context, admin, name, &mut committed).await?;
        // Before the end offsets, so that the lag includes all that is lost.
        let call = ReportLag {
            groups: Some([name.to_owned()].into()),
            topic: None,
            with_partitions: true,
        };
        let (lags, mut reported) = (Box::pin(self.lags(context, call)).await, BTreeMap::new());
        for row in lags.of_group(name) {
            reported.extend(row.partitions.iter().map(|&(partition, position, backlog)| {
                (TopicPartition { topic: row.topic.clone(), partition }, (position, backlog))
            }));
        }
        let cluster = admin.describe_cluster().await?;
        let mut consumed = with_siblings(&cluster, committed.keys().chain(reported.keys()));
        for member in &mut group.members {
            member.assigned.retain(is_visible);
            consumed.extend(member.assigned.iter().cloned());
        }
        if is_share {
            committed.retain(|_, start_offset| *start_offset >= 0);
        } else {
            // The group may have committed again, and a row's offset must be the one that its lag refers to.
            for (id, offset) in committed.iter_mut().filter(|it| *it.1 >= 0) {
                *offset = reported.get(id).map_or(*offset, |it| it.0);
            }
        }
        let ends = end_offsets(admin, &cluster, &consumed).await;
        let offsets = Vec::from_iter(consumed.into_iter().map(|id| {
            let (offset, end) = (committed.get(&id).copied(), ends.get(&id).copied());
            let (position, backlog) = reported.get(&id).copied().unzip();
            let lag = end.zip(position).and_then(|(end, position)| known_lag(end, position));
            let backlog = backlog.flatten();
            PartitionLag { topic: id.topic, partition: id.partition, offset, end, lag, backlog }
        }));
        // A consumer group's partition without an offset has a lag only while members read its topic. A negative offset
        // means "no offset".
        let counted =
            offsets.iter().filter(|it| is_share || it.offset >= Some(0) || it.lag.is_some());
        let lag = total_lag(counted.map(|it| it.lag)).filter(|_| omitted_offsets == 0);
        let beyond =
            offsets.iter().find(|it| it.lag.is_none() && it.end.is_some() && it.offset > it.end);
        let beyond = beyond.map(|it| {
            format!(
                "the offset in {}-{} is beyond its end, so the group will skip records; reset it",
                it.topic, it.partition
            )
        });
        let members = group.members.into_iter().map(|member| Member {
            id: member.id,
            instance: member.instance_id,
            client: member.client_id,
            host: member.client_host,
            assigned: member.assigned,
        });
        Ok(GroupDescription {
            name: name.to_owned(),
            r#type: group.kind,
            state: group.state,
            not_ready,
            protocol: group.assignor,
            members: members.collect(),
            offsets,
            omitted_offsets,
            lag,
            backlog: lags.total(name).1,
            unknown: lags.gap_of(name).or(beyond),
        })
    }

    /// Deletes groups in order, and stops at the first failure. The error then says which groups were already deleted.
    pub async fn delete_groups(
        &self,
        context: &RequestContext,
        names: Vec<String>,
        dry_run: bool,
    ) -> Result<GroupDeletion> {
        let (mut undo, mut warnings) = (Vec::new(), Vec::new());
        for (deleted, name) in names.iter().enumerate() {
            let admin =
                self.admin_for(context, AclOperation::Delete, Resource::Group(name)).await?;
            let committed = match admin.group_offsets(name).await {
                // A share group, which no reset can bring back, or no group at all.
                Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => BTreeMap::new(),
                read => read.map_err(|error| after_deleting(error, &names, deleted))?,
            };
            let committed = committed.into_iter().filter(|(id, offset)| {
                *offset >= 0 && self.may_describe(context, Resource::Topic(&id.topic))
            });
            let offsets = Vec::from_iter(
                committed.map(|(id, offset)| (id.topic.to_string(), id.partition, offset)),
            );
            if !dry_run {
                admin
                    .delete_group(name)
                    .await
                    .map_err(|error| after_deleting(error, &names, deleted))?;
                let former = FormerOffsets { group: name.clone(), is_deletion: true, offsets };
                undo.extend((!former.offsets.is_empty()).then(|| former.undo_command()));
                continue;
            }
            self.check_access(context, AclOperation::Delete, Resource::Group(name)).await?;
            let members = admin.describe_group(name).await?.members.len();
            if members > 0 {
                let members = count(members, "member");
                let message = format!("group {name:?} has {members}; stop its consumers first");
                return Err(refused(ErrorCode::NonEmptyGroup, message));
            }
            warnings.extend((!offsets.is_empty()).then(|| {
                format!(
                    "group {name:?} loses {}; its consumers then start at auto.offset.reset",
                    count(offsets.len(), "offset")
                )
            }));
        }
        Ok(GroupDeletion { names, deleted: !dry_run, undo, warnings })
    }
}

/// Returns `partitions` together with all other partitions of their topics.
fn with_siblings<'a>(
    cluster: &ClusterView,
    partitions: impl Iterator<Item = &'a TopicPartition>,
) -> BTreeSet<TopicPartition> {
    let mut all: BTreeSet<_> = partitions.cloned().collect();
    let topics: BTreeSet<_> = all.iter().map(|id| id.topic.clone()).collect();
    for topic in topics {
        let numbers = (0..).take_while(|number| cluster.partition(&topic, *number).is_some());
        all.extend(numbers.map(|partition| TopicPartition { topic: topic.clone(), partition }));
    }
    all
}

/// The high watermarks of those partitions whose leaders answer.
async fn end_offsets(
    admin: &Admin,
    cluster: &ClusterView,
    partitions: &BTreeSet<TopicPartition>,
) -> BTreeMap<TopicPartition, Offset> {
    let mut by_topic: BTreeMap<Arc<str>, Vec<i32>> = BTreeMap::new();
    for TopicPartition { topic, partition } in partitions {
        if cluster.partition(topic, *partition).is_some_and(|it| it.leader.known().is_some()) {
            by_topic.entry(topic.clone()).or_default().push(*partition);
        }
    }
    let (mut ends, mut requests) = (BTreeMap::new(), JoinSet::new());
    loop {
        while requests.len() < TOPICS_IN_FLIGHT_MAX
            && let Some((topic, partitions)) = by_topic.pop_first()
        {
            let admin = admin.clone();
            requests.spawn(boxed(async move {
                let found = admin.list_offsets(&topic, &partitions, OffsetQuery::Latest).await;
                (topic, found)
            }));
        }
        match requests.join_next().await {
            Some(Ok((topic, Ok(found)))) => {
                ends.extend(found.into_iter().map(|(partition, end)| {
                    (TopicPartition { topic: topic.clone(), partition }, end.offset)
                }))
            }
            // A topic that was just deleted or lost a leader must not hide the others.
            Some(_) => {}
            None => return ends,
        }
    }
}

fn partition_names<S: Serializer>(ids: &[TopicPartition], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(ids.iter().map(ToString::to_string))
}
