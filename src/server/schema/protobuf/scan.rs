//! Bounds a Protobuf message's depth, memory and work before the library decodes it.
//!
//! Four bytes can make the library allocate a message of almost a kilobyte.

use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::DEPTH_MAX;
use crate::schema::limits::{Budget, too_deep};
use crate::schema::{Error, Result};

/// The estimated memory, in bytes, for one decoded message. The next two constants are for a value
/// and for an unknown field.
const MESSAGE_SIZE: usize = 700;
const VALUE_SIZE: usize = 100;
const UNKNOWN_SIZE: usize = 300;
/// The cost of visiting one field, charged to the memory and work budget for decoding a message. `prost-reflect` visits
/// all fields of a oneof for each one that is set, and this crate visits all fields of a message.
pub(super) const VISIT_COST: usize = 8;

pub(super) fn scan(
    message: &MessageDescriptor,
    mut bytes: &[u8],
    depth: usize,
    budget: &mut Budget,
) -> Result<()> {
    budget.spend(bytes.len())?;
    fields(Some(message), &mut bytes, None, depth, budget)
}

/// Scans the fields of one message and charges their cost to `budget`. Stops at the end tag of
/// `group`, if given, or else at the end of `bytes`.
fn fields(
    message: Option<&MessageDescriptor>,
    bytes: &mut &[u8],
    group: Option<u32>,
    depth: usize,
    budget: &mut Budget,
) -> Result<()> {
    if depth >= DEPTH_MAX {
        return Err(too_deep(DEPTH_MAX));
    }
    budget.spend(MESSAGE_SIZE)?;
    while !bytes.is_empty() || group.is_some() {
        let (number, wire_type) = decode_key(bytes).map_err(Error::invalid)?;
        if wire_type == WireType::EndGroup && group == Some(number) {
            break;
        }
        let field = message.and_then(|it| it.get_field(number));
        let field = field.as_ref();
        let oneof = field.and_then(FieldDescriptor::containing_oneof);
        budget.spend(if field.is_some() { VALUE_SIZE } else { UNKNOWN_SIZE })?;
        budget.spend(oneof.map_or(0, |it| it.fields().len()) * VISIT_COST)?;
        let kind = field.map(FieldDescriptor::kind);
        let inner = kind.as_ref().and_then(Kind::as_message);
        match wire_type {
            WireType::LengthDelimited => {
                let size = decode_varint(bytes).map_err(Error::invalid)?;
                let mut content = take(bytes, size)?;
                if inner.is_some() {
                    fields(inner, &mut content, None, depth + 1, budget)?;
                } else if let Some(list) = field.filter(|it| it.is_list()) {
                    budget.spend(packed_count(&list.kind(), content) * VALUE_SIZE)?;
                }
            }
            // The library reads a map entry whatever the wire type says.
            WireType::StartGroup if !field.is_some_and(FieldDescriptor::is_map) => {
                fields(inner, bytes, Some(number), depth + 1, budget)?;
            }
            WireType::Varint if inner.is_none() => {
                _ = decode_varint(bytes).map_err(Error::invalid)?
            }
            WireType::ThirtyTwoBit if inner.is_none() => _ = take(bytes, 4)?,
            WireType::SixtyFourBit if inner.is_none() => _ = take(bytes, 8)?,
            _ => return Err(Error::invalid(format!("field {number} has the wrong wire type"))),
        }
    }
    Ok(())
}

fn packed_count(kind: &Kind, content: &[u8]) -> usize {
    match kind.wire_type() {
        WireType::Varint => content.iter().filter(|byte| **byte < 0x80).count(),
        WireType::ThirtyTwoBit => content.len() / 4,
        WireType::SixtyFourBit => content.len() / 8,
        _ => 0,
    }
}

fn take<'a>(bytes: &mut &'a [u8], size: u64) -> Result<&'a [u8]> {
    let taken = usize::try_from(size).ok().and_then(|size| bytes.split_off(..size));
    taken.ok_or_else(|| Error::invalid("truncated"))
}
