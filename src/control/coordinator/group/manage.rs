//! Looking at groups and removing them: DescribeGroups, ListGroups, DeleteGroups, OffsetDelete.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::GroupShard;
use super::classic::{Classic, Phase};
use super::offsets::key;
use super::record::{group_record, offset_record};
use crate::controller::Refusal;
use crate::coordinator::{Changes, Context};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    DescribedGroup, DescribedGroupMember, ListGroupsRequest, ListedGroup, OffsetDeleteRequest,
    OffsetDeleteResponse, PartitionCode, Text, TopicCodes,
};

/// Kinds of groups, as ListGroups names them.
const CLASSIC: &str = "Classic";
const CONSUMER: &str = "Consumer";

impl GroupShard {
    /// A group of the classic protocol, or one that only keeps offsets.
    pub fn describe(&self, id: &str) -> Result<DescribedGroup, Refusal> {
        let group = match self.groups.get(id) {
            Some(group) => group,
            None if self.type_of(id).is_some() => return Err(self.not_a(id, "classic")),
            None if self.consumer.find(id).is_none() && self.exists(id) => &Classic::default(),
            None => return Err(self.not_a(id, "classic")),
        };
        let is_stable = group.phase == Phase::Stable;
        let members = group.members.iter().map(|(id, member)| DescribedGroupMember {
            member_id: id.clone().into(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            // Before that, nothing is agreed on.
            member_metadata: if is_stable { group.metadata(member) } else { Bytes::new() },
            member_assignment: member.assignment.clone(),
        });
        Ok(DescribedGroup {
            group_id: id.to_owned().into(),
            group_state: group.phase.name().into(),
            protocol_type: group.protocol_type.clone().unwrap_or_default(),
            protocol_data: group.protocol.clone().filter(|_| is_stable).unwrap_or_default(),
            members: members.collect(),
            ..Default::default()
        })
    }

    /// Those of these states and types; where none are named, all.
    pub fn list(&self, request: &ListGroupsRequest) -> Vec<ListedGroup> {
        let is_wanted = |wanted: &[Text], name: &str| {
            wanted.is_empty() || wanted.iter().any(|it| it.trim().eq_ignore_ascii_case(name))
        };
        let ids = self.ids();
        let listed = ids.iter().filter_map(|id| {
            let group = self.groups.get(id);
            let (kind, state, protocol_type) = match self.consumer.find(id) {
                Some(group) => (CONSUMER, group.state(), Some("consumer".into())),
                None if let Some(typed) = self.type_of(id) => {
                    let kind = typed.type_name();
                    (kind, typed.state(id)?, Some(kind.to_lowercase().into()))
                }
                None => (
                    CLASSIC,
                    group.map_or(Phase::Empty.name(), |group| group.phase.name()),
                    group.and_then(|group| group.protocol_type.clone()),
                ),
            };
            let is_wanted =
                is_wanted(&request.types_filter, kind) && is_wanted(&request.states_filter, state);
            is_wanted.then(|| ListedGroup {
                group_id: id.clone().into(),
                protocol_type: protocol_type.unwrap_or_default(),
                group_state: state.into(),
                group_type: kind.into(),
            })
        });
        listed.collect()
    }

    /// Only a group without members goes.
    pub fn delete(&mut self, id: &str) -> (Changes<Self>, Result<(), ErrorCode>) {
        let typed = self.type_of(id);
        let refused = match self.groups.get(id) {
            _ if typed.is_some_and(|typed| typed.has_members(id)) => Some(ErrorCode::NonEmptyGroup),
            _ if self.is_modern(id) => Some(ErrorCode::NonEmptyGroup),
            None if !self.exists(id) => Some(ErrorCode::GroupIdNotFound),
            Some(group) if group.phase != Phase::Empty => Some(ErrorCode::NonEmptyGroup),
            _ => None,
        };
        if let Some(code) = refused {
            return (Changes::none(), Err(code));
        }
        let mut records = self.offsets.tombstones(id, |_, _, _, _| true);
        records.extend(self.end_of_empty(id));
        records.extend(typed.into_iter().flat_map(|typed| typed.tombstones(id)));
        if let Some(group) = self.groups.get_mut(id) {
            group.forget_pending();
            records.push(group_record(id, None));
        }
        (Changes::of(records), Ok(()))
    }

    /// Whether a member of the group may be subscribed to the topic.
    pub(super) fn has_readers(&self, id: &str, topic: &str) -> bool {
        if let Some(group) = self.consumer.find(id) {
            return group.subscribes_to(topic);
        }
        if let Some(group) = self.streams.find(id) {
            return group.subscribes_to(topic);
        }
        let group = self.groups.get(id).filter(|group| group.phase != Phase::Empty);
        // A subscription that cannot be read may be one to anything.
        group.is_some_and(|it| !it.is_consumer() || it.topics().is_none_or(|all| all.contains(topic)))
    }

    /// Offsets of topics that members read stay.
    pub fn delete_offsets(
        &mut self,
        request: &OffsetDeleteRequest,
        context: &Context<'_>,
    ) -> (Changes<Self>, OffsetDeleteResponse) {
        let id = &*request.group_id;
        let group = self.groups.get(id);
        let has_members = group.is_some_and(|group| group.phase != Phase::Empty);
        let refused = if !self.exists(id) || self.is_share_group(id) {
            Some(ErrorCode::GroupIdNotFound)
        } else if has_members && !group.is_some_and(Classic::is_consumer) {
            Some(ErrorCode::NonEmptyGroup)
        } else {
            None
        };
        if let Some(code) = refused {
            let response = OffsetDeleteResponse { error_code: code.code(), ..Default::default() };
            return (Changes::none(), response);
        }
        let mut doomed = BTreeSet::new();
        let topics = request.topics.iter().map(|topic| {
            let is_read = self.has_readers(id, &topic.name);
            let found = context.image.topic(&topic.name);
            let partitions = topic.partitions.iter().map(|partition| {
                let partition_index = partition.partition_index;
                let code = if found.and_then(|it| it.partition(partition_index)).is_none() {
                    ErrorCode::UnknownTopicOrPartition
                } else if is_read {
                    ErrorCode::GroupSubscribedToTopic
                } else {
                    doomed.insert((topic.name.as_str(), partition_index));
                    ErrorCode::None
                };
                PartitionCode { partition_index, error_code: code.code() }
            });
            TopicCodes { partitions: partitions.collect(), name: topic.name.clone() }
        });
        let topics = topics.collect();
        let mut records =
            self.offsets.tombstones(id, |topic, number, _, _| doomed.contains(&(topic, number)));
        if records.is_empty() {
            // A barrier: no topic has an empty name.
            records.push(offset_record(&key(id, "", 0), None));
        } else if self.consumer.find(id).is_none()
            && self.type_of(id).is_none()
            && records.len() >= self.offsets.count(id)
        {
            // As in Kafka, the group outlives its last offset until the next expiry check.
            let name = self.id(id);
            records.extend(self.groups.entry(name).or_default().first_record(id));
            self.arm(id);
        }
        (Changes::of(records), OffsetDeleteResponse { topics, ..Default::default() })
    }
}
