//! Groups: listing, lag and deletion.

mod not_ready;
mod reset;
mod unread;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use schemars::JsonSchema;
use serde::{Serialize, Serializer};
use tokio::task::JoinSet;

use self::not_ready::NotReady;
pub use self::reset::OffsetReset;
pub use self::reset::{ResetRequest, ResetTarget};
use self::unread::{share_lags, with_siblings};
use super::preflight::after_deleting;
use super::{ClusterService, Result, refused};
use crate::broker::usage::backlog::Backlog;
use crate::client::share_groups::is_share;
use crate::client::{Admin, ClusterView, OffsetQuery};
use crate::coordinator::group::positions::lag_behind;
use crate::protocol::ErrorCode;
use crate::service::hidden_offsets::CountHiddenOffsets;
use crate::service::usage::lag::ReportLag;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::tasks::boxed;
use crate::types::text::count;
use crate::types::{Offset, TopicPartition};

/// The most topics whose end offsets are requested concurrently.
const TOPICS_IN_FLIGHT_MAX: usize = 32;
/// The most groups whose offsets are requested concurrently. Each request has its own connection.
const GROUPS_IN_FLIGHT_MAX: usize = 8;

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
    /// The total lag over the partitions with a committed offset or, for a share group, over all partitions. Null if
    /// there is no such partition, if a leader does not answer, or if offsets are omitted.
    pub lag: Option<i64>,
    /// The worst backlog of the partitions. Null if one is unknown, if there is no offset, or if offsets are omitted.
    pub backlog: Option<Backlog>,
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
    pub async fn add_lag(
        &self,
        context: &RequestContext,
        groups: &mut [GroupSummary],
    ) -> Result<()> {
        let names = Some(groups.iter().map(|it| it.name.clone()).collect());
        let lags =
            Box::pin(self.lags(context, ReportLag { groups: names, ..ReportLag::default() })).await;
        for group in groups.iter_mut() {
            let (lag, backlog) = lags.total(&group.name);
            (group.lag, group.backlog) = (Some(lag), Some(backlog));
        }
        let mut rest = Vec::from_iter(
            groups.iter_mut().filter(|it| !lags.is_complete || is_share(&it.r#type)),
        );
        if rest.is_empty() { Ok(()) } else { self.ask_for_lag(context, &mut rest).await }
    }

    /// Fills in the total lag with two requests for each group. This also works for share groups.
    async fn ask_for_lag(
        &self,
        context: &RequestContext,
        groups: &mut [&mut GroupSummary],
    ) -> Result<()> {
        let admin = self.source.admin().await?;
        let fetch = |name: String, is_share: bool| async move {
            if is_share || !self.may_describe(context, Resource::Group(&name)) {
                return Ok(BTreeMap::new());
            }
            let mut committed = match admin.group_offsets(&name).await {
                Err(error) if error.is_access_denied() => return Ok(BTreeMap::new()),
                committed => committed?,
            };
            if self.omit_hidden(context, admin, &name, &mut committed).await? > 0 {
                committed.clear();
            }
            Result::<_>::Ok(committed)
        };
        let fetches: Vec<_> =
            groups.iter().map(|group| fetch(group.name.clone(), is_share(&group.r#type))).collect();
        let committed: Vec<_> =
            stream::iter(fetches).buffered(GROUPS_IN_FLIGHT_MAX).try_collect().await?;
        let consumed = committed.iter().flat_map(BTreeMap::keys).cloned().collect();
        let cluster = admin.describe_cluster().await?;
        let ends = end_offsets(admin, &cluster, &consumed).await;
        for (group, committed) in groups.iter_mut().zip(&committed) {
            group.lag = Some(total_lag(committed, &ends));
            if is_share(&group.r#type) && self.may_describe(context, Resource::Group(&group.name)) {
                // It leaves out records after the start offset that are finished, so the coordinator is asked.
                let mut progress = match admin.share_partitions(&group.name).await {
                    Err(error) if error.is_access_denied() => continue,
                    progress => progress?,
                };
                if self.omit_hidden(context, admin, &group.name, &mut progress).await? == 0 {
                    let partitions = with_siblings(&cluster, progress.keys());
                    let lags = share_lags(admin, &group.name, &progress, &partitions).await?;
                    group.lag = Some(sum(lags.into_values()));
                }
            }
        }
        Ok(())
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
        let (mut committed, shared) = if is_share(group.kind) {
            let shared = admin.share_partitions(name).await?;
            (shared.iter().map(|(id, it)| (id.clone(), it.start_offset)).collect(), Some(shared))
        } else {
            (admin.group_offsets(name).await?, None)
        };
        let is_visible =
            |id: &TopicPartition| self.may_describe(context, Resource::Topic(&id.topic));
        let omitted_offsets = self.omit_hidden(context, admin, name, &mut committed).await?;
        let cluster = admin.describe_cluster().await?;
        let mut consumed = with_siblings(&cluster, committed.keys());
        for member in &mut group.members {
            member.assigned.retain(is_visible);
            consumed.extend(member.assigned.iter().cloned());
        }
        // Before the end offsets, so that the lag includes all that is lost.
        let call = ReportLag {
            groups: Some([name.to_owned()].into()),
            topic: None,
            with_partitions: true,
        };
        let (lags, mut backlogs) = (Box::pin(self.lags(context, call)).await, BTreeMap::new());
        for row in lags.of_group(name) {
            backlogs.extend(row.partitions.iter().map(|&(partition, _, it)| {
                (TopicPartition { topic: row.topic.clone(), partition }, it)
            }));
        }
        let ends = end_offsets(admin, &cluster, &consumed).await;
        let shared = match shared {
            Some(progress) => {
                committed.retain(|_, start_offset| *start_offset >= 0);
                Some(share_lags(admin, name, &progress, &consumed).await?)
            }
            None => None,
        };
        let offsets = consumed.into_iter().map(|id| {
            let (offset, end) = (committed.get(&id).copied(), ends.get(&id).copied());
            let lag = shared.as_ref().map_or_else(|| lag(offset, end), |it| *it.get(&id)?);
            let backlog = backlogs.get(&id).copied().flatten();
            PartitionLag { topic: id.topic, partition: id.partition, offset, end, lag, backlog }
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
            offsets: offsets.collect(),
            omitted_offsets,
            backlog: lags.total(name).1,
            lag: match &shared {
                _ if omitted_offsets > 0 => None,
                Some(shared) => sum(shared.values().copied()),
                None => total_lag(&committed, &ends),
            },
        })
    }

    /// Deletes groups in order, and stops at the first failure. The error then says which groups were already deleted.
    pub async fn delete_groups(
        &self,
        context: &RequestContext,
        names: Vec<String>,
        dry_run: bool,
    ) -> Result<GroupDeletion> {
        for (deleted, name) in names.iter().enumerate() {
            let admin =
                self.admin_for(context, AclOperation::Delete, Resource::Group(name)).await?;
            if !dry_run {
                admin
                    .delete_group(name)
                    .await
                    .map_err(|error| after_deleting(error, &names, deleted))?;
                continue;
            }
            self.check_access(context, AclOperation::Delete, Resource::Group(name)).await?;
            let members = admin.describe_group(name).await?.members.len();
            if members > 0 {
                let members = count(members, "member");
                let message = format!("group {name:?} has {members}; stop its consumers first");
                return Err(refused(ErrorCode::NonEmptyGroup, message));
            }
        }
        Ok(GroupDeletion { names, deleted: !dry_run })
    }
}

/// The total lag over the partitions that have a committed offset. `None` if none has one, or if the end
/// offset of one is unknown.
fn total_lag(
    committed: &BTreeMap<TopicPartition, Offset>,
    ends: &BTreeMap<TopicPartition, Offset>,
) -> Option<i64> {
    let committed = committed.iter().filter(|(_, offset)| **offset >= 0);
    sum(committed.map(|(id, offset)| lag(Some(*offset), ends.get(id).copied())))
}

fn sum(lags: impl Iterator<Item = Option<i64>>) -> Option<i64> {
    lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?)))?
}

/// The lag in one partition, never negative. `None` if either offset is unknown; a negative committed offset means "no
/// offset", as it does to consumers.
fn lag(committed: Option<Offset>, end: Option<Offset>) -> Option<i64> {
    Some(lag_behind(end?, committed.filter(|offset| *offset >= 0)?))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_defined_for_any_committed_offset() {
        for (committed, expected) in
            [(4, Some(6)), (10, Some(0)), (i64::MAX, Some(0)), (-1, None), (i64::MIN, None)]
        {
            assert_eq!(lag(Some(committed), Some(10)), expected, "{committed}");
        }
        assert_eq!((lag(None, Some(1)), lag(Some(1), None)), (None, None));
    }

    #[test]
    fn a_total_is_never_a_partial_sum() {
        let of = |offsets: &[Offset]| -> BTreeMap<_, _> {
            let id = |partition| TopicPartition { topic: "t".into(), partition };
            (0..).map(id).zip(offsets.iter().copied()).collect()
        };
        let ends = of(&[10, 20]);
        assert_eq!(total_lag(&of(&[4, 15]), &ends), Some(11));
        assert_eq!(total_lag(&of(&[4, -1]), &ends), Some(6));
        assert_eq!(total_lag(&of(&[4, 15, 0]), &ends), None);
        assert_eq!(total_lag(&of(&[]), &ends), None);
    }
}
