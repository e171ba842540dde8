//! Streams groups as records of `__consumer_offsets`, in Kafka's formats.

use std::sync::Arc;

use super::Member;
use super::reconcile::{Current, MemberState};
use super::tasks::{Role, Task, Tasks, each_task, from_lists, to_assignment, to_list};
use crate::coordinator::{CoordinatorRecord, RecordView};
use crate::protocol::kafka::{
    ConsumerGroupItemKey, ConsumerGroupTargetAssignmentMetadataValue as AssignedValue, Error,
    GroupKey, StreamsAssignment, StreamsGroupCurrentMemberAssignmentValue as CurrentValue,
    StreamsGroupMetadataValue, StreamsTopology, Text, Wire, decode_stored, encode_stored,
};
use crate::types::TimestampMs;
use crate::types::gather::Gather;

/// The key version of the group metadata record. The constants below are those of the other streams group records.
const METADATA: i16 = 17;
const MEMBER: i16 = 19;
const ASSIGNED: i16 = 20;
const TARGET: i16 = 21;
const CURRENT: i16 = 22;
const TOPOLOGY: i16 = 23;

pub(in crate::coordinator::group) fn has_key_version(version: i16) -> bool {
    matches!(version, METADATA | MEMBER..=TOPOLOGY)
}

/// One `__consumer_offsets` record of a streams group. A value of `None` in a variant is a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Fact {
    Metadata(Option<Arc<StreamsGroupMetadataValue>>),
    Topology(Option<Arc<StreamsTopology>>),
    Assigned(Option<(i32, TimestampMs)>),
    Member(Arc<str>, Option<Arc<Member>>),
    Target(Arc<str>, Option<Arc<Tasks>>),
    Current(Arc<str>, Option<Arc<Current>>),
}

impl Fact {
    /// Encodes this record for `__consumer_offsets`. Fails if a string is too long.
    pub(super) fn encode(&self, group: &Arc<str>) -> Result<CoordinatorRecord, Error> {
        let (version, member, value) = match self {
            Self::Metadata(metadata) => (METADATA, None, write(metadata.as_deref())),
            Self::Topology(topology) => (TOPOLOGY, None, write(topology.as_deref())),
            Self::Assigned(assigned) => {
                let value = assigned.map(|(assignment_epoch, assignment_timestamp)| {
                    AssignedValue { assignment_epoch, assignment_timestamp }
                });
                (ASSIGNED, None, write(value.as_ref()))
            }
            Self::Member(id, member) => (MEMBER, Some(id), write(member.as_deref())),
            Self::Target(id, target) => {
                (TARGET, Some(id), write(target.as_deref().map(to_assignment).as_ref()))
            }
            Self::Current(id, current) => {
                (CURRENT, Some(id), write(current.as_deref().map(current_value).as_ref()))
            }
        };
        let group = Text::from(group.clone());
        let key = match member {
            Some(id) => {
                let key = ConsumerGroupItemKey { group, item: id.clone().into() };
                encode_stored(version, false, &key)
            }
            None => encode_stored(version, false, &GroupKey { group }),
        };
        Ok(CoordinatorRecord { key: key?, value: value? })
    }

    /// Decodes a record into its group id and content. The strings share a copy of the record's value, so they do not
    /// keep its whole batch in memory.
    pub(super) fn decode(record: &RecordView<'_>) -> Result<(Arc<str>, Self), Error> {
        let version = record.key.first_chunk().map_or(0, |bytes| i16::from_be_bytes(*bytes));
        let is_flexible = |version| has_key_version(version).then_some(false);
        let (group, member) = if matches!(version, MEMBER | TARGET | CURRENT) {
            let key: ConsumerGroupItemKey = decode_stored(record.key, is_flexible)?;
            (key.group, key.item)
        } else {
            (decode_stored::<GroupKey>(record.key, is_flexible)?.group, Text::default())
        };
        let (id, value) = (member.as_str().into(), record.value);
        let fact = match version {
            METADATA => Self::Metadata(read(value)?.map(Arc::new)),
            TOPOLOGY => Self::Topology(read(value)?.map(Arc::new)),
            ASSIGNED => Self::Assigned(
                read::<AssignedValue>(value)?
                    .map(|it| (it.assignment_epoch, it.assignment_timestamp)),
            ),
            MEMBER => Self::Member(id, read(value)?.map(Arc::new)),
            TARGET => Self::Target(
                id,
                read::<StreamsAssignment>(value)?
                    .map(|it| Arc::new(from_lists(&it.active_tasks, &it.standby_tasks))),
            ),
            _ => Self::Current(id, read(value)?.map(|it| Arc::new(current(&it)))),
        };
        Ok((group.as_str().into(), fact))
    }
}

fn write(value: Option<&impl Wire>) -> Result<Option<Vec<u8>>, Error> {
    value.map(|value| encode_stored(0, true, value)).transpose()
}

fn read<T: Wire>(bytes: Option<&[u8]>) -> Result<Option<T>, Error> {
    bytes.map(|bytes| decode_stored(bytes, |version| (version == 0).then_some(true))).transpose()
}

fn current_value(current: &Current) -> CurrentValue {
    let active = |tasks: &Tasks| {
        let mut lists = to_list(tasks, Role::Active);
        for list in &mut lists {
            let since = |task: Task| current.active_since.get(&task).copied();
            let epochs = each_task(std::slice::from_ref(&*list)).map(since).collect();
            list.assignment_epochs = epochs;
        }
        lists
    };
    CurrentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state as i8,
        active_tasks: active(&current.assigned),
        standby_tasks: to_list(&current.assigned, Role::Standby),
        active_tasks_pending_revocation: active(&current.revoking),
        standby_tasks_pending_revocation: to_list(&current.revoking, Role::Standby),
        ..Default::default()
    }
}

fn current(value: &CurrentValue) -> Current {
    let revoking = &value.active_tasks_pending_revocation;
    let active_since = value.active_tasks.iter().chain(revoking).flat_map(|list| {
        let epochs = list.assignment_epochs.iter().flatten().copied();
        let epochs = epochs.chain(std::iter::repeat(value.member_epoch));
        each_task(std::slice::from_ref(list)).zip(epochs)
    });
    Current {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: match value.state {
            1 => MemberState::Stable,
            3 => MemberState::UnreleasedTasks,
            // The safe reading of an unknown state: wait until the member reports its tasks.
            _ => MemberState::UnrevokedTasks,
        },
        assigned: from_lists(&value.active_tasks, &value.standby_tasks),
        revoking: from_lists(revoking, &value.standby_tasks_pending_revocation),
        active_since: active_since.gather(),
    }
}
