//! Encodes and decodes the `__consumer_offsets` records of share groups.

use std::sync::Arc;

use crate::coordinator::group::record::{encode, key};
use crate::coordinator::{CoordinatorRecord, Malformed, RecordView};
use crate::protocol::kafka::{
    Error, ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue, ShareGroupMetadataKey,
    ShareGroupMetadataValue, SharePartitionKey, SharePartitionValue, Text, Wire, decode_stored,
};
use crate::types::{Offset, TopicIdPartition};

/// The key versions of share group records. `MEMBER_KEY` and `GROUP_KEY` are Kafka's; `PARTITION_KEY` is far from any
/// that Kafka uses.
const MEMBER_KEY: i16 = 10;
const GROUP_KEY: i16 = 11;
const PARTITION_KEY: i16 = 10_000;

const VALUE_VERSION: i16 = 0;

/// A record about one group. `None` is a tombstone.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum ShareRecord {
    Group(Option<ShareGroupMetadataValue>),
    Member(Arc<str>, Option<ShareGroupMemberMetadataValue>),
    Partition(TopicIdPartition, Option<SharePartitionValue>),
}

pub(in crate::coordinator::group) fn has_key_version(version: i16) -> bool {
    matches!(version, MEMBER_KEY | GROUP_KEY | PARTITION_KEY)
}

/// A group id and a partition, with the share-partition's start offset: `None` for a tombstone, -1 until the first
/// fetch determines it.
type StartOffset = ((String, TopicIdPartition), Option<Offset>);

/// Extracts the start offset of a share-partition from a `__consumer_offsets` record. `None` for any other kind of
/// record.
pub fn stored_start_offset(record: &RecordView<'_>) -> Result<Option<StartOffset>, Malformed> {
    if !record.key.starts_with(&PARTITION_KEY.to_be_bytes()) {
        return Ok(None);
    }
    let (group, ShareRecord::Partition(id, value)) = ShareRecord::decode(record)? else {
        return Ok(None);
    };
    Ok(Some(((group.to_string(), id), value.map(|it| it.start_offset))))
}

impl ShareRecord {
    pub(super) fn encode(&self, group: &Arc<str>) -> CoordinatorRecord {
        let group_id = Text::from(group.clone());
        match self {
            Self::Group(value) => stored(GROUP_KEY, &ShareGroupMetadataKey { group_id }, value),
            Self::Member(id, value) => {
                let key = ShareGroupMemberMetadataKey { group_id, member_id: id.clone().into() };
                stored(MEMBER_KEY, &key, value)
            }
            Self::Partition(TopicIdPartition { topic_id, partition }, value) => {
                let key =
                    SharePartitionKey { group_id, topic_id: *topic_id, partition: *partition };
                stored(PARTITION_KEY, &key, value)
            }
        }
    }

    /// Decodes a `__consumer_offsets` record into its group id and its content.
    pub(super) fn decode(record: &RecordView<'_>) -> Result<(Text, Self), Malformed> {
        let version = record.key.first_chunk().map_or(-1, |bytes| i16::from_be_bytes(*bytes));
        Ok(match version {
            GROUP_KEY => {
                let key: ShareGroupMetadataKey = key(record)?;
                (key.group_id, Self::Group(value(record)?))
            }
            MEMBER_KEY => {
                let key: ShareGroupMemberMetadataKey = key(record)?;
                (key.group_id, Self::Member(key.member_id.as_str().into(), value(record)?))
            }
            PARTITION_KEY => {
                let SharePartitionKey { group_id, topic_id, partition } = key(record)?;
                (
                    group_id,
                    Self::Partition(TopicIdPartition { topic_id, partition }, value(record)?),
                )
            }
            _ => return Err(Error::Version(version).into()),
        })
    }
}

fn stored(version: i16, key: &impl Wire, value: &Option<impl Wire>) -> CoordinatorRecord {
    CoordinatorRecord {
        key: encode(version, false, key),
        value: value.as_ref().map(|value| encode(VALUE_VERSION, true, value)),
    }
}

fn value<T: Wire>(record: &RecordView<'_>) -> Result<Option<T>, Error> {
    let is_flexible = |version| (version == VALUE_VERSION).then_some(true);
    record.value.map(|value| decode_stored(value, is_flexible)).transpose()
}
