//! Describes share groups and streams groups in the terms of consumer groups.

use super::exchange::{first_error, no_row};
use super::groups::{GroupMember, GroupView, assigned_to};
use super::{Admin, Error};
use crate::protocol::kafka::{
    DescribedShareGroup, DescribedStreamsGroup, ListGroupsRequest, ShareGroupDescribeRequest,
    StreamsGroupDescribeRequest, StreamsTaskIds,
};

/// The name of the share group type in ListGroups. `STREAMS` is the name of the streams group type.
pub(super) const SHARE: &str = "Share";
const STREAMS: &str = "Streams";

impl Admin {
    /// Describes a share group or streams group. Returns `None` for any other group. The type is looked up with
    /// ListGroups first.
    pub(super) async fn describe_typed_group(
        &self,
        group: &str,
    ) -> Result<Option<GroupView>, Error> {
        let request = ListGroupsRequest {
            types_filter: vec![SHARE.into(), STREAMS.into()],
            ..Default::default()
        };
        let listed = self.ask_group(group, 5, &request, |it| it.error_code).await?.groups;
        let Some(listed) = listed.iter().find(|it| *it.group_id == *group) else { return Ok(None) };
        let group_ids = vec![group.to_owned().into()];
        if listed.group_type.eq_ignore_ascii_case(STREAMS) {
            let request = StreamsGroupDescribeRequest { group_ids, ..Default::default() };
            let described = self.ask_group(group, 1, &request, |it| {
                first_error(it.groups.iter().map(|it| it.error_code))
            });
            return described.await?.groups.pop().map(streams_view).ok_or_else(no_row).map(Some);
        }
        let request = ShareGroupDescribeRequest { group_ids, ..Default::default() };
        let described = self.ask_group(group, 1, &request, |it| {
            first_error(it.groups.iter().map(|it| it.error_code))
        });
        described.await?.groups.pop().map(share_view).ok_or_else(no_row).map(Some)
    }
}

fn share_view(group: DescribedShareGroup) -> GroupView {
    let members = group.members.iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        GroupMember {
            id: member.member_id.to_string(),
            instance_id: None,
            client_id: member.client_id.to_string(),
            client_host: member.client_host.to_string(),
            assigned: assigned_to(topics.map(|it| (&it.topic_name, &*it.partitions))),
        }
    });
    GroupView {
        kind: SHARE,
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        members: members.collect(),
    }
}

/// Converts a streams group to a `GroupView`. A member's assigned partitions are the input
/// partitions of its active tasks.
fn streams_view(group: DescribedStreamsGroup) -> GroupView {
    let subtopologies = group.topology.0.and_then(|it| it.subtopologies).unwrap_or_default();
    let inputs = |tasks: &StreamsTaskIds| {
        let found = subtopologies.iter().filter(|it| it.subtopology_id == tasks.subtopology_id);
        let topics = found.flat_map(|it| {
            it.source_topics.iter().chain(it.repartition_source_topics.iter().map(|it| &it.name))
        });
        assigned_to(topics.map(|topic| (topic, &*tasks.partitions)))
    };
    let members = group.members.iter().map(|member| GroupMember {
        id: member.member_id.to_string(),
        instance_id: member.instance_id.as_ref().map(ToString::to_string),
        client_id: member.client_id.to_string(),
        client_host: member.client_host.to_string(),
        assigned: member.assignment.active_tasks.iter().flat_map(&inputs).collect(),
    });
    GroupView {
        kind: STREAMS,
        state: group.group_state.to_string(),
        assignor: group.assignor_name.unwrap_or_default().to_string(),
        members: members.collect(),
    }
}
