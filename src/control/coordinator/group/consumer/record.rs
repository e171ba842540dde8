//! Consumer groups as records of `__consumer_offsets` hold them (kafka-protocol.md 4.3).

use std::collections::BTreeMap;
use std::sync::Arc;

use super::member::{ClassicMember, Current, MemberState, Partitions, Subscription, parts};
use crate::coordinator::{CoordinatorRecord, RecordView, by_topic};
use crate::protocol::kafka::{
    AssignedPartitions, ClassicMemberMetadata, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupItemKey, ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataValue,
    ConsumerGroupRegularExpressionValue, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataValue, Error, GroupKey, JoinGroupProtocol, Nullable, Text,
    Wire, decode_stored, encode_stored,
};
use crate::types::{TimestampMs, TopicIdPartition};

/// A fact about a group. `None` says that there is no such thing any more.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsumerRecord {
    Epoch(Option<GroupEpoch>),
    Member(Arc<str>, Option<Arc<Subscription>>),
    /// Epoch of the targets, and when they were made.
    TargetEpoch(Option<(i32, TimestampMs)>),
    Target(Arc<str>, Option<Arc<Partitions>>),
    Current(Arc<str>, Option<Arc<Current>>),
    Regex(Arc<str>, Option<Arc<ResolvedRegex>>),
    /// Only ever a tombstone: what Kafka before 4.1 knew of partitions.
    PartitionMetadata,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GroupEpoch {
    pub epoch: i32,
    /// Of the topics that the group subscribes to, as they were at this epoch.
    pub metadata_hash: i64,
}

/// Which topics a regular expression matched.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ResolvedRegex {
    /// Ascending.
    pub topics: Vec<Arc<str>>,
    /// Of the metadata that it was matched with.
    pub version: i64,
    pub time_ms: TimestampMs,
}

mod key {
    pub(super) const EPOCH: i16 = 3;
    pub(super) const PARTITION_METADATA: i16 = 4;
    pub(super) const MEMBER: i16 = 5;
    pub(super) const TARGET_EPOCH: i16 = 6;
    pub(super) const TARGET: i16 = 7;
    pub(super) const CURRENT: i16 = 8;
    pub(super) const REGEX: i16 = 16;
}

impl ConsumerRecord {
    /// Whether records with keys of this version are among these.
    pub fn has_key_version(version: i16) -> bool {
        matches!(version, key::EPOCH..=key::CURRENT | key::REGEX)
    }

    /// # Panics
    /// When an id or a regular expression is longer than 32,767 bytes, which requests are checked for.
    pub fn encode(&self, group: &str) -> CoordinatorRecord {
        let group = || text(group);
        match self {
            Self::Epoch(epoch) => record(
                key::EPOCH,
                &GroupKey { group: group() },
                epoch.map(|GroupEpoch { epoch, metadata_hash }| ConsumerGroupMetadataValue {
                    epoch,
                    metadata_hash,
                }),
            ),
            Self::PartitionMetadata => {
                record(key::PARTITION_METADATA, &GroupKey { group: group() }, None::<GroupKey>)
            }
            Self::Member(id, subscription) => {
                let key = ConsumerGroupItemKey { group: group(), item: id.clone().into() };
                record(key::MEMBER, &key, subscription.as_deref().map(member_value))
            }
            Self::TargetEpoch(epoch) => record(
                key::TARGET_EPOCH,
                &GroupKey { group: group() },
                epoch.map(|(assignment_epoch, assignment_timestamp)| {
                    ConsumerGroupTargetAssignmentMetadataValue {
                        assignment_epoch,
                        assignment_timestamp,
                    }
                }),
            ),
            Self::Target(id, target) => {
                let key = ConsumerGroupItemKey { group: group(), item: id.clone().into() };
                let of_topic = |topic_id, partitions| {
                    Some(AssignedPartitions { topic_id, partitions, assignment_epochs: None })
                };
                let form = |target: &Partitions| ConsumerGroupTargetAssignmentMemberValue {
                    topic_partitions: by_topic(target.iter().map(parts), of_topic),
                };
                record(key::TARGET, &key, target.as_deref().map(form))
            }
            Self::Current(id, current) => {
                let key = ConsumerGroupItemKey { group: group(), item: id.clone().into() };
                record(key::CURRENT, &key, current.as_deref().map(current_value))
            }
            Self::Regex(regex, resolved) => {
                let key = ConsumerGroupItemKey { group: group(), item: regex.clone().into() };
                let form = |resolved: &ResolvedRegex| ConsumerGroupRegularExpressionValue {
                    topics: resolved.topics.iter().map(|topic| topic.clone().into()).collect(),
                    version: resolved.version,
                    timestamp: resolved.time_ms,
                };
                record(key::REGEX, &key, resolved.as_deref().map(form))
            }
        }
    }

    /// The group and the fact, from a record whose key has a version that [`Self::has_key_version`] knows.
    pub fn decode(record: &RecordView<'_>) -> Result<(Arc<str>, Self), Error> {
        let RecordView { key: bytes, value, .. } = *record;
        let mut version = 0;
        let read = |found| {
            version = found;
            Self::has_key_version(found).then_some(false)
        };
        let (group, item) = match bytes {
            [_, 3 | 4 | 6, ..] => {
                let key: GroupKey = decode_stored(bytes, read)?;
                (shared(&key.group), "".into())
            }
            _ => {
                let key: ConsumerGroupItemKey = decode_stored(bytes, read)?;
                (shared(&key.group), shared(&key.item))
            }
        };
        let record = match version {
            key::EPOCH => Self::Epoch(read_value(value, |value: ConsumerGroupMetadataValue| {
                Ok(GroupEpoch { epoch: value.epoch, metadata_hash: value.metadata_hash })
            })?),
            key::MEMBER => Self::Member(item, read_value(value, |v| Ok(Arc::new(member(v))))?),
            key::TARGET_EPOCH => Self::TargetEpoch(read_value(
                value,
                |value: ConsumerGroupTargetAssignmentMetadataValue| {
                    Ok((value.assignment_epoch, value.assignment_timestamp))
                },
            )?),
            key::TARGET => Self::Target(
                item,
                read_value(value, |value: ConsumerGroupTargetAssignmentMemberValue| {
                    let partitions = epochs(&value.topic_partitions, 0)?;
                    Ok(Arc::new(partitions.into_keys().collect()))
                })?,
            ),
            key::CURRENT => Self::Current(item, read_value(value, |v| current(v).map(Arc::new))?),
            key::REGEX => Self::Regex(
                item,
                read_value(value, |value: ConsumerGroupRegularExpressionValue| {
                    Ok(Arc::new(ResolvedRegex {
                        topics: value.topics.iter().map(shared).collect(),
                        version: value.version,
                        time_ms: value.timestamp,
                    }))
                })?,
            ),
            _ => Self::PartitionMetadata,
        };
        Ok((group, record))
    }
}

fn text(text: &str) -> Text {
    Arc::<str>::from(text).into()
}

fn shared(text: &Text) -> Arc<str> {
    text.as_str().into()
}

fn record(version: i16, key: &impl Wire, value: Option<impl Wire>) -> CoordinatorRecord {
    let encoded = "strings of requests fit into records";
    CoordinatorRecord {
        key: encode_stored(version, false, key).expect(encoded),
        value: value.map(|value| encode_stored(0, true, &value).expect(encoded)),
    }
}

fn read_value<T, W: Wire>(
    bytes: Option<&[u8]>,
    fact: impl FnOnce(W) -> Result<T, Error>,
) -> Result<Option<T>, Error> {
    let Some(bytes) = bytes else { return Ok(None) };
    fact(decode_stored(bytes, |version| (version == 0).then_some(true))?).map(Some)
}

fn member_value(subscription: &Subscription) -> ConsumerGroupMemberMetadataValue {
    let optional = |text: &Option<Arc<str>>| text.clone().map(Text::from);
    let protocol = |(name, metadata): &(Arc<str>, bytes::Bytes)| JoinGroupProtocol {
        name: name.clone().into(),
        metadata: metadata.clone(),
    };
    let classic = subscription.classic.as_ref().map(|classic| ClassicMemberMetadata {
        session_timeout_ms: classic.session_timeout_ms,
        supported_protocols: classic.protocols.iter().map(protocol).collect(),
    });
    ConsumerGroupMemberMetadataValue {
        instance_id: optional(&subscription.instance_id),
        rack_id: optional(&subscription.rack_id),
        client_id: subscription.client_id.clone().into(),
        client_host: subscription.client_host.clone().into(),
        subscribed_topic_names: subscription.topics.iter().cloned().map(Text::from).collect(),
        subscribed_topic_regex: optional(&subscription.regex),
        rebalance_timeout_ms: subscription.rebalance_timeout_ms,
        server_assignor: optional(&subscription.assignor),
        classic_member_metadata: Nullable(classic),
    }
}

fn member(value: ConsumerGroupMemberMetadataValue) -> Subscription {
    let optional = |text: &Option<Text>| text.as_ref().map(shared);
    // Copies: what is kept must not keep the whole batch alive.
    let protocol =
        |protocol: &JoinGroupProtocol| (shared(&protocol.name), protocol.metadata.to_vec().into());
    Subscription {
        instance_id: optional(&value.instance_id),
        rack_id: optional(&value.rack_id),
        client_id: shared(&value.client_id),
        client_host: shared(&value.client_host),
        topics: value.subscribed_topic_names.iter().map(shared).collect(),
        regex: optional(&value.subscribed_topic_regex),
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        assignor: optional(&value.server_assignor),
        classic: value.classic_member_metadata.0.map(|classic| ClassicMember {
            session_timeout_ms: classic.session_timeout_ms,
            protocols: classic.supported_protocols.iter().map(protocol).collect(),
        }),
    }
}

fn current_value(current: &Current) -> ConsumerGroupCurrentMemberAssignmentValue {
    let list = |held: &BTreeMap<TopicIdPartition, i32>| {
        by_topic(held.keys().map(parts), |topic_id, partitions| {
            let epoch = |&partition| held[&TopicIdPartition { topic_id, partition }];
            let assignment_epochs = Some(partitions.iter().map(epoch).collect());
            Some(AssignedPartitions { topic_id, partitions, assignment_epochs })
        })
    };
    ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: current.epoch,
        previous_member_epoch: current.previous_epoch,
        state: current.state.number(),
        assigned_partitions: list(&current.assigned),
        partitions_pending_revocation: list(&current.revoking),
    }
}

fn current(value: ConsumerGroupCurrentMemberAssignmentValue) -> Result<Current, Error> {
    Ok(Current {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        // One that we do not know may hold back partitions: the member must give up what it has, and come again.
        state: MemberState::from_number(value.state).unwrap_or(MemberState::UnrevokedPartitions),
        assigned: epochs(&value.assigned_partitions, value.member_epoch)?,
        revoking: epochs(&value.partitions_pending_revocation, value.member_epoch)?,
    })
}

/// Partitions with the epochs at which they were assigned: `otherwise` where the record has none.
fn epochs(
    topics: &[AssignedPartitions],
    otherwise: i32,
) -> Result<BTreeMap<TopicIdPartition, i32>, Error> {
    let mut partitions = BTreeMap::new();
    for topic in topics {
        let epochs = topic.assignment_epochs.as_deref().unwrap_or_default();
        if !epochs.is_empty() && epochs.len() != topic.partitions.len() {
            return Err(Error::Truncated { wanted: topic.partitions.len(), left: epochs.len() });
        }
        for (position, partition) in topic.partitions.iter().enumerate() {
            let partition = TopicIdPartition { topic_id: topic.topic_id, partition: *partition };
            partitions.insert(partition, epochs.get(position).copied().unwrap_or(otherwise));
        }
    }
    Ok(partitions)
}

#[cfg(test)]
#[path = "record_test.rs"]
mod tests;
