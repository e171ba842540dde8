//! Records of groups, as Kafka writes them (kafka-protocol.md 4.3). Older versions are read.

use super::consumer::ConsumerRecord;
use crate::coordinator::{CoordinatorRecord, Malformed, RecordView};
use crate::protocol::kafka::{
    Error, GroupKey, GroupMetadataValue, OffsetCommitKey, OffsetCommitValue, Wire, decode_stored,
    encode_stored,
};
use crate::types::Uuid;

/// What a key is about, by its version.
const OFFSET_KEY: i16 = 1;
const GROUP_KEY: i16 = 2;

/// Written versions of values.
const OFFSET_VALUE: i16 = 4;
const GROUP_VALUE: i16 = 3;

/// The last version that is read, and the first flexible one.
const VALUE_MAX: i16 = 4;
const FLEXIBLE_FROM: i16 = 4;

/// A record of any kind.
#[derive(Debug)]
pub(super) enum GroupRecord {
    Offset {
        key: OffsetCommitKey,
        value: Option<OffsetCommitValue>,
    },
    Group {
        key: GroupKey,
        value: Option<GroupMetadataValue>,
    },
    /// Of a group whose assignment is made here: see `consumer::ConsumerRecord`.
    OfConsumers,
    OfStreams,
    OfShareGroup,
    /// Of a version of the key that is not known: written by a later release.
    Unknown,
}

impl GroupRecord {
    pub(super) fn read(record: &RecordView<'_>) -> Result<Self, Malformed> {
        let truncated = Error::Truncated { wanted: 2, left: record.key.len() };
        let version = *record.key.first_chunk().ok_or(truncated)?;
        Ok(match i16::from_be_bytes(version) {
            0 | OFFSET_KEY => Self::Offset { key: key(record)?, value: value(record)? },
            GROUP_KEY => Self::Group { key: key(record)?, value: value(record)? },
            version if ConsumerRecord::has_key_version(version) => Self::OfConsumers,
            version if super::streams::has_key_version(version) => Self::OfStreams,
            version if super::share::has_key_version(version) => Self::OfShareGroup,
            _ => Self::Unknown,
        })
    }
}

/// A commit as it is written here, read in place: a shard that is loaded may have millions. `None` for everything else,
/// which [`GroupRecord::read`] knows.
pub(super) fn offset_in_place<'a>(
    record: &RecordView<'a>,
) -> Option<(&'a str, &'a str, i32, OffsetCommitValue)> {
    let text = |bytes: &mut &'a [u8]| {
        let length = usize::from(u16::from_be_bytes(take(bytes)?));
        let (text, rest) = bytes.split_at_checked(length)?;
        *bytes = rest;
        std::str::from_utf8(text).ok()
    };
    let (mut key, mut value) = (record.key, record.value?);
    if i16::from_be_bytes(take(&mut key)?) != OFFSET_KEY
        || i16::from_be_bytes(take(&mut value)?) != OFFSET_VALUE
    {
        return None;
    }
    let (group, topic) = (text(&mut key)?, text(&mut key)?);
    let partition = i32::from_be_bytes(take(&mut key)?);
    let offset = i64::from_be_bytes(take(&mut value)?);
    let leader_epoch = i32::from_be_bytes(take(&mut value)?);
    // Of no metadata: its length and one.
    let [1] = take(&mut value)? else { return None };
    let commit_timestamp = i64::from_be_bytes(take(&mut value)?);
    // One tagged field, the id of the topic.
    let [1, 0, 16] = take(&mut value)? else { return None };
    let topic_id = Uuid(take(&mut value)?);
    let value_read = OffsetCommitValue {
        offset,
        leader_epoch,
        commit_timestamp,
        topic_id,
        ..Default::default()
    };
    (key.is_empty() && value.is_empty()).then_some((group, topic, partition, value_read))
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

pub(super) fn key<T: Wire>(record: &RecordView<'_>) -> Result<T, Error> {
    decode_stored(record.key, |_| Some(false))
}

fn value<T: Wire>(record: &RecordView<'_>) -> Result<Option<T>, Error> {
    let is_flexible =
        |version| (0..=VALUE_MAX).contains(&version).then_some(version >= FLEXIBLE_FROM);
    record.value.map(|value| decode_stored(value, is_flexible)).transpose()
}

/// Names were checked against the limits of requests, whose lengths are those of records.
pub(super) fn encode(version: i16, flexible: bool, part: &impl Wire) -> Vec<u8> {
    encode_stored(version, flexible, part).expect("strings of requests fit into records")
}

pub(super) fn offset_record(
    key: &OffsetCommitKey,
    value: Option<&OffsetCommitValue>,
) -> CoordinatorRecord {
    CoordinatorRecord {
        key: encode(OFFSET_KEY, false, key),
        value: value.map(|value| encode(OFFSET_VALUE, true, value)),
    }
}

pub(super) fn group_record(group: &str, value: Option<&GroupMetadataValue>) -> CoordinatorRecord {
    CoordinatorRecord {
        key: encode(GROUP_KEY, false, &GroupKey { group: group.to_owned().into() }),
        value: value.map(|value| encode(GROUP_VALUE, false, value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn read(key: &[u8], value: Option<&[u8]>) -> GroupRecord {
        GroupRecord::read(&RecordView { key, value, transaction: None }).expect("well formed")
    }

    #[test]
    fn offsets_are_written_as_kafka_writes_them() {
        let key = OffsetCommitKey { group: "g".into(), topic: "t".into(), partition: 7 };
        let value = OffsetCommitValue {
            offset: 5,
            leader_epoch: 3,
            metadata: "m".into(),
            commit_timestamp: 9,
            topic_id: Uuid([0xab; 16]),
            ..Default::default()
        };
        let record = offset_record(&key, Some(&value));
        assert_eq!(hex(&record.key), "0001000167000174".to_owned() + "00000007");
        let written = record.value.clone().expect("a value");
        let topic_id = "ab".repeat(16);
        let expected =
            format!("00040000000000000005000000030{}{}010010{topic_id}", "26d", "0000000000000009");
        assert_eq!(hex(&written), expected);
        let GroupRecord::Offset { key: read_key, value: Some(read_value) } =
            read(&record.key, Some(&written))
        else {
            panic!("another kind")
        };
        assert_eq!((read_key, read_value), (key.clone(), value.clone()));
        let kept = OffsetCommitValue { expire_timestamp_tagged: 10, ..value.clone() };
        let record_kept = offset_record(&key, Some(&kept));
        let written = record_kept.value.as_deref().expect("a value");
        assert!(hex(written).ends_with(&format!("020010{topic_id}904e08{:016x}", 10)));
        let GroupRecord::Offset { value: read_value, .. } = read(&record_kept.key, Some(written))
        else {
            panic!("another kind")
        };
        assert_eq!(read_value, Some(kept));
        // With metadata it takes the long way, without the short one.
        assert_eq!(offset_in_place(&record.view(None)), None);
        let plain = OffsetCommitValue { metadata: "".into(), ..value };
        let record = offset_record(&key, Some(&plain));
        assert_eq!(offset_in_place(&record.view(None)), Some(("g", "t", 7, plain)));
        for end in 0..record.key.len() {
            let cut = RecordView { key: &record.key[..end], ..record.view(None) };
            assert_eq!(offset_in_place(&cut), None);
        }
    }

    #[test]
    fn earlier_versions_of_offsets_are_read() {
        let key = [0, 0, 0, 1, b'g', 0, 1, b't', 0, 0, 0, 1];
        let metadata = [0, 1, b'm'];
        let long = |number: u8| [0, 0, 0, 0, 0, 0, 0, number];
        let versions: [(u8, Vec<u8>); 4] = [
            (0, [&long(5)[..], &metadata, &long(9)].concat()),
            (1, [&long(5)[..], &metadata, &long(9), &long(10)].concat()),
            (2, [&long(5)[..], &metadata, &long(9)].concat()),
            (3, [&long(5)[..], &[0, 0, 0, 3], &metadata, &long(9)].concat()),
        ];
        for (version, fields) in versions {
            let value = [&[0, version][..], &fields].concat();
            let GroupRecord::Offset { value: Some(read), .. } = read(&key, Some(&value)) else {
                panic!("another kind")
            };
            assert_eq!((read.offset, &*read.metadata, read.commit_timestamp), (5, "m", 9));
            assert_eq!(read.leader_epoch, if version == 3 { 3 } else { -1 });
        }
    }

    #[test]
    fn unknown_kinds_are_told_apart_from_malformed_ones() {
        assert!(matches!(read(&[0, 99, 1], Some(&[0, 0])), GroupRecord::Unknown));
        let malformed = |key: &[u8], value: &[u8]| {
            GroupRecord::read(&RecordView { key, value: Some(value), transaction: None }).is_err()
        };
        assert!(malformed(&[0], &[]));
        assert!(malformed(&[0, 2, 0, 1, b'g'], &[0, 5, 0, 0]));
    }
}
