//! Groups of consumers, over Kafka's protocol: the clients port speaks it, and these calls are too rare for one of our own.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::exchange::{Exchange, Whom, first_error, no_row};
use super::{Admin, Error};
use crate::metadata::InternalTopic;
use crate::protocol::ErrorCode;
pub(crate) use crate::net::requests::{Commit, commit_request};
use crate::net::requests::offset_fetch_request;
use crate::protocol::kafka::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerProtocolAssignment,
    DeleteGroupsRequest, DescribeGroupsRequest, DescribeGroupsResponse, DescribedConsumerGroup,
    DescribedGroup, ListGroupsRequest, ListedGroup, OffsetCommitResponse, OffsetFetchResponse, Request, Text, decode_stored,
};
use crate::types::{Offset, TopicPartition};


/// A group and its members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupView {
    /// As ListGroups names it.
    pub kind: &'static str,
    pub state: String,
    /// How its partitions are shared out.
    pub assignor: String,
    pub members: Vec<GroupMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMember {
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub assigned: Vec<TopicPartition>,
}

impl GroupView {
    fn classic(group: DescribedGroup) -> Self {
        let members = group.members.into_iter().map(|member| {
            // Other kinds of groups, such as those of Connect, assign in their own way.
            let assigned: Result<ConsumerProtocolAssignment, _> =
                decode_stored(&member.member_assignment, |_| Some(false));
            let topics = assigned.unwrap_or_default().assigned_partitions;
            GroupMember {
                id: member.member_id.to_string(),
                instance_id: member.group_instance_id.map(|id| id.to_string()),
                client_id: member.client_id.to_string(),
                client_host: member.client_host.to_string(),
                assigned: assigned_to(topics.iter().map(|it| (&it.topic, &*it.partitions))),
            }
        });
        Self {
            kind: "Classic",
            state: group.group_state.to_string(),
            assignor: group.protocol_data.to_string(),
            members: members.collect(),
        }
    }

    fn of_consumers(group: DescribedConsumerGroup) -> Self {
        let members = group.members.into_iter().map(|member| {
            let topics = member.assignment.topic_partitions;
            GroupMember {
                id: member.member_id.to_string(),
                instance_id: member.instance_id.map(|id| id.to_string()),
                client_id: member.client_id.to_string(),
                client_host: member.client_host.to_string(),
                assigned: assigned_to(topics.iter().map(|it| (&it.topic_name, &*it.partitions))),
            }
        });
        Self {
            kind: "Consumer",
            state: group.group_state.to_string(),
            assignor: group.assignor_name.to_string(),
            members: members.collect(),
        }
    }
}

pub(super) fn assigned_to<'a>(topics: impl Iterator<Item = (&'a Text, &'a [i32])>) -> Vec<TopicPartition> {
    let partitions = topics.flat_map(|(topic, partitions)| {
        let topic: Arc<str> = topic.as_str().into();
        partitions.iter().map(move |&partition| TopicPartition { topic: topic.clone(), partition })
    });
    partitions.collect()
}

impl Admin {
    /// The groups of all brokers. Fails if some have no coordinator.
    pub async fn list_groups(&self) -> Result<Vec<ListedGroup>, Error> {
        let (topic, request) = (InternalTopic::ConsumerOffsets, ListGroupsRequest::default());
        let listed = self.ask_coordinators(topic, 5, &request, |it| it.error_code).await?;
        let mut groups: Vec<_> = listed.into_iter().flat_map(|it| it.groups).collect();
        groups.sort_by(|left, right| left.group_id.as_str().cmp(right.group_id.as_str()));
        for group in &mut groups {
            // Kafka's protocol has the type in lower case.
            let mut kind = group.group_type.to_string();
            kind.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
            group.group_type = kind.into();
        }
        Ok(groups)
    }

    /// A group of any type.
    pub async fn describe_group(&self, group: &str) -> Result<GroupView, Error> {
        let (mut exchange, whom) = (Exchange::new(self.cluster.clone()), Whom::Group(group.into()));
        let group_ids = vec![group.to_owned().into()];
        let request = ConsumerGroupDescribeRequest { group_ids, ..Default::default() };
        let other_kind = ErrorCode::GroupIdNotFound.code();
        let refused = |it: &ConsumerGroupDescribeResponse| {
            let codes = it.groups.iter().map(|it| it.error_code);
            // Only a classic group can have an empty id.
            first_error(codes.filter(|code| ![other_kind, ErrorCode::InvalidGroupId.code()].contains(code)))
        };
        let described = exchange.ask(&whom, 1, &request, refused).await?;
        let described = described.groups.into_iter().next().ok_or_else(no_row)?;
        if described.error_code == 0 {
            return Ok(GroupView::of_consumers(described));
        }
        let groups = vec![group.to_owned().into()];
        let request = DescribeGroupsRequest { groups, ..Default::default() };
        let refused =
            |it: &DescribeGroupsResponse| first_error(it.groups.iter().map(|it| it.error_code));
        let described = match exchange.ask(&whom, 6, &request, refused).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {
                return self.describe_typed_group(group).await?.ok_or(error);
            }
            described => described?,
        };
        described.groups.into_iter().next().map(GroupView::classic).ok_or_else(no_row)
    }

    /// What a group has committed.
    pub async fn group_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Offset>, Error> {
        Ok(self.group_commits(group).await?.into_iter().map(|(id, it)| (id, it.0)).collect())
    }

    /// Commits for a group that has no members.
    pub async fn reset_group_offsets(
        &self,
        group: &str,
        topic: &str,
        offsets: &BTreeMap<i32, Offset>,
    ) -> Result<(), Error> {
        let offsets = offsets.iter().map(|(&partition, &offset)| (partition, offset, None));
        let topics = [(topic, offsets.collect())].into();
        self.commit_group_offsets(group, &topics).await
    }

    /// As [`Admin::reset_group_offsets`], for several topics in one request.
    pub(crate) async fn commit_group_offsets(
        &self,
        group: &str,
        topics: &BTreeMap<&str, Vec<Commit<'_>>>,
    ) -> Result<(), Error> {
        self.ask_group(group, 9, &commit_request(group, topics), commit_error).await.map(drop)
    }

    pub async fn delete_group(&self, group: &str) -> Result<(), Error> {
        let request = DeleteGroupsRequest { groups_names: vec![group.to_owned().into()] };
        let deleted = self.ask_group(group, 2, &request, |it| {
            first_error(it.results.iter().map(|it| it.error_code))
        });
        deleted.await.map(drop)
    }

    pub(super) async fn ask_group<Q: Request>(
        &self,
        group: &str,
        version: i16,
        request: &Q,
        refused: impl Fn(&Q::Response) -> i16,
    ) -> Result<Q::Response, Error> {
        let whom = Whom::Group(group.into());
        Exchange::new(self.cluster.clone()).ask(&whom, version, request, refused).await
    }
}

#[doc(hidden)]
impl Admin {
    /// Those of `groups` that this user may not describe. Any broker knows that, so no coordinator is needed.
    pub async fn denied_groups(&self, groups: Vec<Text>) -> Result<Vec<Text>, Error> {
        let request = DescribeGroupsRequest { groups, ..Default::default() };
        let answers = Exchange::new(self.cluster.clone()).ask_all(5, &request, |_| 0).await?;
        let rows = answers.into_iter().take(1).flat_map(|it| it.groups);
        let denied = rows.filter(|it| it.error_code == ErrorCode::GroupAuthorizationFailed.code());
        Ok(denied.map(|it| it.group_id).collect())
    }

    /// The same, each with its metadata.
    pub async fn group_commits(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, (Offset, String)>, Error> {
        let fetched = fetch_offsets(&mut Exchange::new(self.cluster.clone()), group, false).await?;
        let mut offsets = BTreeMap::new();
        for topic in fetched.groups.into_iter().flat_map(|group| group.topics) {
            let name: Arc<str> = topic.name.as_str().into();
            offsets.extend(topic.partitions.iter().map(|row| {
                let partition = row.partition_index;
                let metadata = row.metadata.as_deref().unwrap_or_default().to_owned();
                (TopicPartition { topic: name.clone(), partition }, (row.committed_offset, metadata))
            }));
        }
        Ok(offsets)
    }
}

/// Names no member.
pub(super) fn commit_error(response: &OffsetCommitResponse) -> i16 {
    first_error(response.topics.iter().flat_map(|it| &it.partitions).map(|it| it.error_code))
}

/// What a group has committed; if `require_stable`, once no open transaction will change it.
pub(super) async fn fetch_offsets(
    exchange: &mut Exchange,
    group: &str,
    require_stable: bool,
) -> Result<OffsetFetchResponse, Error> {
    let request = offset_fetch_request(&[group], require_stable);
    let refused = |it: &OffsetFetchResponse| {
        let rows = it.groups.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
        let codes = it.groups.iter().map(|it| it.error_code);
        first_error(codes.chain(rows.map(|it| it.error_code)))
    };
    exchange.ask(&Whom::Group(group.into()), 9, &request, refused).await
}
