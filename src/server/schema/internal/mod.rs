//! Decodes the records of `__consumer_offsets` and `__transaction_state` to JSON. The version in a record's key
//! determines the record type.

mod fields;

use self::fields::Fields;
use super::output::Output;
use super::{Error, Part, Result};
use crate::metadata::InternalTopic;
use crate::protocol::kafka::{self, Wire, decode_stored};

type Write = fn(&[u8], &mut Output) -> Result<()>;
/// A record type of an internal topic: its name, and the functions that write its key and its value as JSON
/// fields.
type RecordType = (&'static str, Write, Write);

const TRANSACTION: RecordType =
    ("transaction", key::<kafka::TransactionLogKey>, value::<kafka::TransactionLogValue, 1>);

/// Decodes `bytes`, the key or value (`part`) of an internal topic's record, to JSON. The record's `key`
/// determines its type.
pub(super) fn decode(topic: InternalTopic, key: &[u8], part: Part, bytes: &[u8]) -> Result<String> {
    let version = key.first_chunk().ok_or_else(|| Error::invalid("the key has no version"))?;
    let version = i16::from_be_bytes(*version);
    let found = match topic {
        InternalTopic::ConsumerOffsets => find_group_record(version),
        InternalTopic::TransactionState => (version == 0).then_some(TRANSACTION),
    };
    let (name, write_key, write_value) =
        found.ok_or_else(|| Error::invalid(format!("unknown key version {version}")))?;
    let mut output = Output::default();
    output.raw("{")?;
    output.key("type")?.value(name)?;
    let write = if part == Part::Key { write_key } else { write_value };
    write(bytes, &mut output).map_err(|error| error.within(format!("invalid {name} record")))?;
    output.raw("}")?;
    output.finish()
}

fn find_group_record(key_version: i16) -> Option<RecordType> {
    let found: RecordType = match key_version {
        0 | 1 => {
            ("offset-commit", key::<kafka::OffsetCommitKey>, value::<kafka::OffsetCommitValue, 4>)
        }
        2 => ("classic-group", key::<kafka::GroupKey>, value::<kafka::GroupMetadataValue, 4>),
        3 => (
            "consumer-group",
            key::<kafka::GroupKey>,
            value::<kafka::ConsumerGroupMetadataValue, 0>,
        ),
        4 => ("consumer-partitions", key::<kafka::GroupKey>, |_, _| {
            Err(Error::invalid("obsolete value"))
        }),
        5 => ("consumer-member", member_key, value::<kafka::ConsumerGroupMemberMetadataValue, 0>),
        6 => (
            "consumer-target-epoch",
            key::<kafka::GroupKey>,
            value::<kafka::ConsumerGroupTargetAssignmentMetadataValue, 0>,
        ),
        7 => (
            "consumer-target-assignment",
            member_key,
            value::<kafka::ConsumerGroupTargetAssignmentMemberValue, 0>,
        ),
        8 => (
            "consumer-current-assignment",
            member_key,
            value::<kafka::ConsumerGroupCurrentMemberAssignmentValue, 0>,
        ),
        10 => (
            "share-member",
            key::<kafka::ShareGroupMemberMetadataKey>,
            value::<kafka::ShareGroupMemberMetadataValue, 0>,
        ),
        11 => (
            "share-group",
            key::<kafka::ShareGroupMetadataKey>,
            value::<kafka::ShareGroupMetadataValue, 0>,
        ),
        16 => ("consumer-regex", regex_key, value::<kafka::ConsumerGroupRegularExpressionValue, 0>),
        17 => {
            ("streams-group", key::<kafka::GroupKey>, value::<kafka::StreamsGroupMetadataValue, 0>)
        }
        19 => ("streams-member", member_key, value::<kafka::StreamsGroupMemberMetadataValue, 0>),
        20 => (
            "streams-target-epoch",
            key::<kafka::GroupKey>,
            value::<kafka::ConsumerGroupTargetAssignmentMetadataValue, 0>,
        ),
        21 => ("streams-target-assignment", member_key, value::<kafka::StreamsAssignment, 0>),
        22 => (
            "streams-current-assignment",
            member_key,
            value::<kafka::StreamsGroupCurrentMemberAssignmentValue, 0>,
        ),
        23 => ("streams-topology", key::<kafka::GroupKey>, value::<kafka::StreamsTopology, 0>),
        10_000 => (
            "share-partition",
            key::<kafka::SharePartitionKey>,
            value::<kafka::SharePartitionValue, 0>,
        ),
        _ => return None,
    };
    Some(found)
}

fn key<T: Wire + Fields>(bytes: &[u8], output: &mut Output) -> Result<()> {
    decode_stored::<T>(bytes, |_| Some(false)).map_err(Error::invalid)?.write_fields(output)
}

/// Decodes a record value of version 0 to `LAST` and writes its fields. For every record type, only the last
/// version is flexible (has tagged fields).
fn value<T: Wire + Fields, const LAST: i16>(bytes: &[u8], output: &mut Output) -> Result<()> {
    let is_flexible = |version| (0..=LAST).contains(&version).then_some(version == LAST);
    decode_stored::<T>(bytes, is_flexible).map_err(Error::invalid)?.write_fields(output)
}

fn member_key(bytes: &[u8], output: &mut Output) -> Result<()> {
    item_key("member_id", bytes, output)
}

fn regex_key(bytes: &[u8], output: &mut Output) -> Result<()> {
    item_key("regex", bytes, output)
}

fn item_key(name: &str, bytes: &[u8], output: &mut Output) -> Result<()> {
    let kafka::ConsumerGroupItemKey { group, item } =
        decode_stored(bytes, |_| Some(false)).map_err(Error::invalid)?;
    output.key("group")?.value(group.as_str())?;
    output.key(name)?.value(item.as_str())
}
