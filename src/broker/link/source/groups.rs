//! Reads the source cluster's groups and their offsets, and commits offsets to it.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use futures_util::stream::{self, StreamExt};

use super::{AT_ONCE, Layout, Result, Source, check, is_denied, needing};
use crate::metadata::security::AclOperation;
use crate::net::requests::{commit_request, offset_fetch_request};
use crate::protocol::kafka::{
    DescribeGroupsRequest, DescribeShareGroupOffsetsRequest, FindCoordinatorRequest,
    ListGroupsRequest, OffsetFetchPartitionResponse, ShareOffsetsQuery,
};
use crate::protocol::{ErrorCode, Refusal};
use crate::types::{HostPort, Offset, TopicPartition};

/// The maximum number of groups in one request.
const GROUPS_MAX: usize = 100;

#[derive(Debug, Clone)]
pub struct SourceGroup {
    pub name: String,
    pub is_share: bool,
    /// The id of the source broker that listed the group.
    coordinator: i32,
    /// Whether the group has members. `None` before Kafka 2.6, whose ListGroups response has no group state.
    has_members: Option<bool>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceOffset {
    pub offset: Offset,
    pub metadata: String,
}

/// A group's offsets by partition. An error marks an offset that cannot be read at present, such as one with a
/// pending transactional commit.
pub type GroupOffsets = BTreeMap<TopicPartition, Result<SourceOffset>>;

fn add_rows(offsets: &mut GroupOffsets, topic: &str, rows: &[OffsetFetchPartitionResponse]) {
    let topic: std::sync::Arc<str> = topic.into();
    for row in rows.iter().filter(|it| it.error_code != 0 || it.committed_offset >= 0) {
        let id = TopicPartition { topic: topic.clone(), partition: row.partition_index };
        let metadata = row.metadata.as_deref().unwrap_or_default().to_owned();
        let checked = check(row.error_code, || format!("tell its offset in {id}"));
        offsets
            .insert(id, checked.map(|()| SourceOffset { offset: row.committed_offset, metadata }));
    }
}

fn checked(code: i16, offsets: GroupOffsets) -> Result<GroupOffsets> {
    check(code, || "tell its offsets".to_owned()).map(|()| offsets)
}

impl Source {
    /// Lists the source's groups that the link's user may describe. Also returns the errors of brokers whose
    /// groups could not be listed.
    pub async fn groups(&self, layout: &Layout) -> (Vec<SourceGroup>, Vec<Refusal>) {
        let list = |address| self.ask(address, |_| ListGroupsRequest::default());
        let responses = join_all(layout.brokers.values().map(list)).await;
        let (mut groups, mut failures) = (Vec::new(), Vec::new());
        for (&coordinator, response) in layout.brokers.keys().zip(responses) {
            let listed = response.and_then(|it| {
                check(it.error_code, || format!("list the groups of broker {coordinator}"))?;
                Ok(it.groups)
            });
            let listed = listed.map_err(|refusal| failures.push(refusal)).unwrap_or_default();
            groups.extend(listed.iter().map(|it| {
                SourceGroup {
                    name: it.group_id.to_string(),
                    is_share: it.group_type.eq_ignore_ascii_case("share"),
                    coordinator,
                    has_members: (!it.group_state.is_empty())
                        .then(|| !["Empty", "Dead"].contains(&it.group_state.as_str())),
                }
            }));
        }
        (groups, failures)
    }

    /// Returns the names of the `groups` that are known to have members.
    pub async fn with_members(&self, layout: &Layout, groups: &[&SourceGroup]) -> Vec<String> {
        let mut found = Vec::from_iter(
            groups.iter().filter(|it| it.has_members == Some(true)).map(|it| it.name.clone()),
        );
        for (broker, address) in &layout.brokers {
            let unknown = Vec::from_iter(
                groups.iter().filter(|it| it.has_members.is_none() && it.coordinator == *broker),
            );
            for chunk in unknown.chunks(GROUPS_MAX) {
                let request = DescribeGroupsRequest {
                    groups: chunk.iter().map(|it| it.name.clone().into()).collect(),
                    ..Default::default()
                };
                let described = self
                    .ask(address, |_| request.clone())
                    .await
                    .map(|it| it.groups)
                    .unwrap_or_default();
                found.extend(
                    described
                        .iter()
                        .filter(|it| !it.members.is_empty())
                        .map(|it| it.group_id.to_string()),
                );
            }
        }
        found
    }

    /// Fetches the offsets of `groups`, keyed by group name. A group for which the source returned
    /// nothing is omitted.
    pub async fn group_offsets(
        &self,
        layout: &Layout,
        groups: &[SourceGroup],
    ) -> BTreeMap<String, Result<GroupOffsets>> {
        let of_brokers = layout.brokers.iter().map(|(broker, address)| async move {
            let own = groups.iter().filter(|it| it.coordinator == *broker);
            let (shares, others): (Vec<_>, Vec<_>) = own.partition(|it| it.is_share);
            let mut found = Vec::new();
            for chunk in shares.chunks(GROUPS_MAX) {
                found.extend(self.share_offsets(address, chunk).await?);
            }
            let names = Vec::from_iter(others.iter().map(|it| it.name.as_str()));
            // The first answer shows how many groups a request can have.
            let first =
                self.committed_offsets(address, &names[..names.len().min(GROUPS_MAX)]).await?;
            let size = if first.len() == 1 { 1 } else { GROUPS_MAX };
            found.extend(first);
            let rest = Vec::from_iter(
                names.chunks(size).skip(1).map(|it| self.committed_offsets(address, it)),
            );
            let mut answers = stream::iter(rest).buffer_unordered(AT_ONCE);
            while let Some(answer) = answers.next().await {
                found.extend(answer?);
            }
            Ok(found)
        });
        let mut all = BTreeMap::new();
        for (broker, found) in layout.brokers.keys().zip(join_all(of_brokers).await) {
            all.extend(found.unwrap_or_else(|refusal: Refusal| {
                let own = groups.iter().filter(|it| it.coordinator == *broker);
                own.map(|it| (it.name.clone(), Err(refusal.clone()))).collect()
            }));
        }
        all
    }

    /// Fetches the committed offsets of `groups` with one OffsetFetch request. Before Kafka 3.0, the result
    /// covers only the first group.
    async fn committed_offsets(
        &self,
        address: &HostPort,
        groups: &[&str],
    ) -> Result<Vec<(String, Result<GroupOffsets>)>> {
        let Some(&first) = groups.first() else { return Ok(Vec::new()) };
        let response = self.ask(address, |_| offset_fetch_request(groups, true)).await?;
        if response.groups.is_empty() {
            let mut offsets = GroupOffsets::new();
            response.topics.iter().for_each(|it| add_rows(&mut offsets, &it.name, &it.partitions));
            return Ok(vec![(first.to_owned(), checked(response.error_code, offsets))]);
        }

        let found = response.groups.iter().map(|group| {
            let mut offsets = GroupOffsets::new();
            group.topics.iter().for_each(|it| add_rows(&mut offsets, &it.name, &it.partitions));
            (group.group_id.to_string(), checked(group.error_code, offsets))
        });
        Ok(found.collect())
    }

    async fn share_offsets(
        &self,
        address: &HostPort,
        groups: &[&SourceGroup],
    ) -> Result<Vec<(String, Result<GroupOffsets>)>> {
        let query = |it: &&SourceGroup| ShareOffsetsQuery {
            group_id: it.name.clone().into(),
            topics: None,
        };
        let request =
            |_| DescribeShareGroupOffsetsRequest { groups: groups.iter().map(query).collect() };
        let response = self.ask(address, request).await?;
        let found = response.groups.iter().map(|group| {
            let mut offsets = GroupOffsets::new();
            for topic in &group.topics {
                let rows = topic.partitions.iter().map(|it| OffsetFetchPartitionResponse {
                    partition_index: it.partition_index,
                    committed_offset: it.start_offset,
                    error_code: it.error_code,
                    ..Default::default()
                });
                add_rows(&mut offsets, &topic.topic_name, &Vec::from_iter(rows));
            }
            (group.group_id.to_string(), checked(group.error_code, offsets))
        });
        Ok(found.collect())
    }

    /// Returns the address of a group's coordinator and the group's offsets. Unlike ListGroups, this fails if the
    /// user may not describe the group or the coordinator is still loading.
    pub async fn find_group<'a>(
        &self,
        layout: &'a Layout,
        group: &str,
    ) -> Result<(&'a HostPort, GroupOffsets)> {
        let find =
            |_| FindCoordinatorRequest { key: group.to_owned().into(), ..Default::default() };
        let found = self.ask(&layout.asked, find).await?;
        check(found.error_code, || format!("find the coordinator of group {group}"))?;
        let address = layout.brokers.get(&found.node_id).ok_or_else(|| {
            let message = format!("the source does not list its broker {}", found.node_id);
            Refusal::new(ErrorCode::CoordinatorNotAvailable, message)
        })?;
        let mut known = GroupOffsets::new();
        for (_, read) in self.committed_offsets(address, &[group]).await? {
            if !read.as_ref().is_err_and(|it| it.code == ErrorCode::GroupIdNotFound) {
                known = read.map_err(|it| of_group(group, it))?;
            }
        }
        Ok((address, known))
    }

    /// Commits `offsets` for a group at the source, which must have no members there. Never moves a
    /// committed offset backwards.
    pub async fn commit(
        &self,
        group: &str,
        offsets: &[(TopicPartition, Offset, String)],
        dry_run: bool,
    ) -> Result<()> {
        let layout = self.layout(Some(&[])).await?;
        let (address, mut known) = self.find_group(&layout, group).await?;
        let mut ahead = BTreeMap::<&str, Vec<_>>::new();
        for (id, offset, metadata) in offsets {
            let there = known.remove(id).transpose().map_err(|it| of_group(group, it))?;
            let is_annotated = |it: &SourceOffset| {
                it.offset == *offset && !metadata.is_empty() && it.metadata != *metadata
            };
            if there.is_none_or(|it| it.offset < *offset || is_annotated(&it)) {
                ahead.entry(&id.topic).or_default().push((
                    id.partition,
                    *offset,
                    Some(metadata.as_str()),
                ));
            }
        }
        if ahead.is_empty() {
            return Ok(());
        }
        if dry_run {
            return self.check_commit(address, group).await;
        }
        let request = commit_request(group, &ahead);
        let response = self.ask(address, |_| request.clone()).await?;
        let mut rows = response.topics.iter().flat_map(|it| &it.partitions);
        rows.try_for_each(|it| commit_result(it.error_code, group))
    }

    /// Dry run of an offset commit: fails if the source reports that the group has members or that
    /// the user lacks Read on it.
    async fn check_commit(&self, coordinator: &HostPort, group: &str) -> Result<()> {
        let groups = vec![group.to_owned().into()];
        let request = DescribeGroupsRequest { groups, include_authorized_operations: true };
        for it in self.ask(coordinator, |_| request.clone()).await?.groups {
            if is_denied(it.authorized_operations, AclOperation::Read) {
                commit_result(ErrorCode::GroupAuthorizationFailed.code(), group)?;
            } else if !it.members.is_empty() {
                commit_result(ErrorCode::UnknownMemberId.code(), group)?;
            }
        }
        Ok(())
    }
}

fn commit_result(code: i16, group: &str) -> Result<()> {
    check(code, || format!("set the offsets of group {group:?}"))
        .map_err(|it| needing("Read on the group", it))
}

fn of_group(group: &str, refusal: Refusal) -> Refusal {
    let is_pending = refusal.code == ErrorCode::UnstableOffsetCommit;
    let remedy = if is_pending { "; end its open transaction there" } else { "" };
    let message = format!("group {group:?}: {}{remedy}", refusal.message);
    needing("Read on the group", Refusal::new(refusal.code, message))
}
