//! The source's groups and their offsets.

use std::collections::BTreeMap;

use futures_util::future::join_all;

use super::{Layout, Result, Source, check, is_denied, needing};
use crate::metadata::security::AclOperation;
use crate::protocol::kafka::{
    DescribeGroupsRequest, DescribeShareGroupOffsetsRequest, FindCoordinatorRequest,
    ListGroupsRequest, OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic,
    OffsetFetchGroup, OffsetFetchPartitionResponse, OffsetFetchRequest, ShareOffsetsQuery,
};
use crate::protocol::{ErrorCode, Refusal};
use crate::types::{HostPort, Offset, TopicPartition};

/// Groups of one request.
const GROUPS_MAX: usize = 100;

#[derive(Debug, Clone)]
pub struct SourceGroup {
    pub name: String,
    pub is_share: bool,
    /// The broker that listed it.
    coordinator: i32,
    /// `None` before Kafka 2.6.
    has_members: Option<bool>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceOffset {
    pub offset: Offset,
    pub metadata: String,
}

/// An error stands for an offset that cannot be read now, such as one that a transaction is changing.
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
    /// The groups that the link's user may describe, and why some may be missing.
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

    pub async fn has_members(&self, layout: &Layout, group: &SourceGroup) -> Result<bool> {
        if let Some(has_members) = group.has_members {
            return Ok(has_members);
        }
        let groups = vec![group.name.clone().into()];
        let request = DescribeGroupsRequest { groups, ..Default::default() };
        let response = self.ask(&layout.brokers[&group.coordinator], |_| request.clone()).await?;
        Ok(response.groups.iter().any(|it| !it.members.is_empty()))
    }

    /// By group name. A group that is missing was not answered.
    pub async fn group_offsets(
        &self,
        layout: &Layout,
        groups: &[SourceGroup],
    ) -> BTreeMap<String, Result<GroupOffsets>> {
        let of_brokers = layout.brokers.iter().map(|(broker, address)| async move {
            let own = groups.iter().filter(|it| it.coordinator == *broker);
            let (shares, mut others): (Vec<_>, Vec<_>) = own.partition(|it| it.is_share);
            let mut found = Vec::new();
            for chunk in shares.chunks(GROUPS_MAX) {
                found.extend(self.share_offsets(address, chunk).await?);
            }
            while !others.is_empty() {
                found.extend(self.committed_offsets(address, &mut others).await?);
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

    /// Takes one or more groups from the end of `groups`. Before Kafka 3.0, a request has one.
    async fn committed_offsets(
        &self,
        address: &HostPort,
        groups: &mut Vec<&SourceGroup>,
    ) -> Result<Vec<(String, Result<GroupOffsets>)>> {
        let chunk = &groups[groups.len().saturating_sub(GROUPS_MAX)..];
        let Some(last) = chunk.last().map(|it| it.name.clone()) else { return Ok(Vec::new()) };
        let request = |_| {
            let group = |it: &&SourceGroup| OffsetFetchGroup {
                group_id: it.name.clone().into(),
                ..Default::default()
            };
            let (group_id, groups) = (last.clone().into(), chunk.iter().map(group).collect());
            OffsetFetchRequest { group_id, topics: None, groups, require_stable: true }
        };
        let response = self.ask(address, request).await?;
        if response.groups.is_empty() {
            let mut offsets = GroupOffsets::new();
            response.topics.iter().for_each(|it| add_rows(&mut offsets, &it.name, &it.partitions));
            groups.pop();
            return Ok(vec![(last, checked(response.error_code, offsets))]);
        }
        groups.truncate(groups.len().saturating_sub(GROUPS_MAX));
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

    /// For a group without members at the source. `offsets` must be in order. Later offsets there stay.
    pub async fn commit(
        &self,
        group: &str,
        offsets: &[(TopicPartition, Offset)],
        dry_run: bool,
    ) -> Result<()> {
        let layout = self.layout(Some(&[])).await?;
        let find =
            |_| FindCoordinatorRequest { key: group.to_owned().into(), ..Default::default() };
        let found = self.ask(&layout.asked, find).await?;
        check(found.error_code, || format!("find the coordinator of group {group}"))?;
        let address = layout.brokers.get(&found.node_id).ok_or_else(|| {
            let message = format!("the source does not list its broker {}", found.node_id);
            Refusal::new(ErrorCode::CoordinatorNotAvailable, message)
        })?;
        let asked = SourceGroup {
            name: group.to_owned(),
            is_share: false,
            coordinator: found.node_id,
            has_members: None,
        };
        let mut known = GroupOffsets::new();
        for (_, read) in self.committed_offsets(address, &mut vec![&asked]).await? {
            if !read.as_ref().is_err_and(|it| it.code == ErrorCode::GroupIdNotFound) {
                known = read.map_err(|it| of_group(group, it))?;
            }
        }
        let mut ahead = Vec::new();
        for (id, offset) in offsets {
            let there = known.remove(id).transpose().map_err(|it| of_group(group, it))?;
            ahead.extend(there.is_none_or(|it| it.offset < *offset).then_some((id, offset)));
        }
        if ahead.is_empty() {
            return Ok(());
        }
        if dry_run {
            return self.check_commit(address, group).await;
        }
        let topics = ahead.chunk_by(|a, b| a.0.topic == b.0.topic).map(|of_topic| {
            let partitions = of_topic.iter().map(|(id, offset)| OffsetCommitPartition {
                partition_index: id.partition,
                committed_offset: **offset,
                committed_metadata: Some("".into()),
                ..Default::default()
            });
            let (name, partitions) = (of_topic[0].0.topic.clone().into(), partitions.collect());
            OffsetCommitTopic { name, partitions, ..Default::default() }
        });
        let (group_id, topics) = (group.to_owned().into(), topics.collect());
        let request = OffsetCommitRequest { group_id, topics, ..Default::default() };
        let response = self.ask(address, |_| request.clone()).await?;
        let mut rows = response.topics.iter().flat_map(|it| &it.partitions);
        rows.try_for_each(|it| commit_result(it.error_code, group))
    }

    /// Fails as a commit would, as far as the source tells.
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
