//! Confluent's wire format: byte 0 and a four-byte id before the payload, or the id or a GUID in a header.
//!
//! For Protobuf, the id is followed by the indexes that lead to the message within its file.

use std::fmt;

use apache_avro::Uuid;
use prost::encoding::{decode_varint, encode_varint};

use super::{Error, Result};

const INDEXES_MAX: usize = 100;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum SchemaId {
    Number(u32),
    Guid(Uuid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "schema {number}"),
            Self::Guid(guid) => write!(f, "schema {guid}"),
        }
    }
}

/// The bytes of a key or value. The variant tells where its Protobuf message indexes are: absent, at the
/// start of the bytes, or in a header.
#[derive(Debug, Clone, Copy)]
pub(super) enum Payload<'a> {
    Bare(&'a [u8]),
    AfterId(&'a [u8]),
    WithHeader { indexes: &'a [u8], bytes: &'a [u8] },
}

impl<'a> Payload<'a> {
    pub(super) fn bytes(self) -> &'a [u8] {
        let (Self::Bare(bytes) | Self::AfterId(bytes) | Self::WithHeader { bytes, .. }) = self;
        bytes
    }

    pub(super) fn split_indexes(self) -> Result<(Vec<usize>, &'a [u8])> {
        let split = match self {
            Self::Bare(bytes) => Some((vec![0], bytes)),
            Self::AfterId(mut bytes) => read_indexes(&mut bytes).map(|it| (it, bytes)),
            Self::WithHeader { mut indexes, bytes } => {
                read_indexes(&mut indexes).map(|it| (it, bytes))
            }
        };
        split.ok_or_else(|| Error::invalid("invalid message indexes"))
    }
}

/// Whether the bytes start with byte 0 and a possible schema id.
pub fn looks_framed(bytes: &[u8]) -> bool {
    split_number(bytes).is_some()
}

pub(super) fn find_frame<'a>(
    bytes: &'a [u8],
    header: Option<&'a [u8]>,
) -> Option<(SchemaId, Payload<'a>)> {
    match header.and_then(|header| split_guid(header).or_else(|| split_number(header))) {
        Some((id, indexes)) => Some((id, Payload::WithHeader { indexes, bytes })),
        None => split_number(bytes).map(|(id, rest)| (id, Payload::AfterId(rest))),
    }
}

/// Splits off the magic byte 0 and a four-byte schema id. The id must be positive, so that a small
/// big-endian number is not mistaken for this prefix.
fn split_number(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    let (id, rest) = bytes.strip_prefix(&[0])?.split_first_chunk()?;
    (i32::from_be_bytes(*id) > 0).then_some((SchemaId::Number(u32::from_be_bytes(*id)), rest))
}

fn split_guid(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    let (guid, rest) = bytes.strip_prefix(&[1])?.split_first_chunk()?;
    Some((SchemaId::Guid(Uuid::from_bytes(*guid)), rest))
}

/// Reads Protobuf message indexes: a count and then the indexes, all as zigzag varints. A count of 0 means
/// the file's first message.
fn read_indexes(bytes: &mut &[u8]) -> Option<Vec<usize>> {
    let mut next = || {
        let zigzag = decode_varint(bytes).ok().filter(|it| it & 1 == 0)?;
        usize::try_from(zigzag >> 1).ok()
    };
    match next()? {
        0 => Some(vec![0]),
        count @ 1..=INDEXES_MAX => (0..count).map(|_| next()).collect(),
        _ => None,
    }
}

/// Builds the wire format prefix: byte 0, the schema id and the message indexes. `indexes` is empty except
/// for Protobuf.
pub(super) fn prefix(id: u32, indexes: &[usize]) -> Vec<u8> {
    let mut bytes = vec![0];
    bytes.extend(id.to_be_bytes());
    match indexes {
        [] => {}
        [0] => bytes.push(0),
        _ => {
            for number in [indexes.len()].iter().chain(indexes) {
                encode_varint((*number as u64) << 1, &mut bytes);
            }
        }
    }
    bytes
}
