//! Reads and writes the Protobuf wire format, as far as options need it.

use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use prost_reflect::prost_types::UninterpretedOption;

use super::limits::deeper;
use super::model::Type;
use super::{Invalid, Result};

/// The field number of `uninterpreted_option`, which holds options as they were written in the
/// text.
pub(super) const UNINTERPRETED: u32 = 999;

/// One occurrence of a field in an encoded message. A numeric value is in `bits`; a
/// length-delimited value or a group is in `bytes`.
#[derive(Clone, Copy)]
pub(super) struct Item<'a> {
    pub number: u32,
    pub wire_type: WireType,
    pub bits: u64,
    pub bytes: &'a [u8],
}

impl<'a> Item<'a> {
    fn read(input: &mut &'a [u8], depth: usize) -> Result<Self> {
        let (number, wire_type) = decode_key(input).map_err(Invalid::new)?;
        Self::read_value(input, number, wire_type, depth)
    }

    pub(super) fn read_value(
        input: &mut &'a [u8],
        number: u32,
        wire_type: WireType,
        depth: usize,
    ) -> Result<Self> {
        let fixed = |bytes: &[u8]| bytes.iter().rfold(0, |bits, it| bits << 8 | u64::from(*it));
        let (mut item, start) = (Self { number, wire_type, bits: 0, bytes: &[] }, *input);
        match wire_type {
            WireType::Varint => item.bits = decode_varint(input).map_err(Invalid::new)?,
            WireType::ThirtyTwoBit => item.bits = fixed(take(input, 4)?),
            WireType::SixtyFourBit => item.bits = fixed(take(input, 8)?),
            WireType::LengthDelimited => {
                let size = prost::decode_length_delimiter(&mut *input).map_err(Invalid::new)?;
                item.bytes = take(input, size)?;
            }
            WireType::StartGroup => {
                while Self::read(input, deeper(depth)?)?.wire_type != WireType::EndGroup {
                    item.bytes = &start[..start.len() - input.len()];
                }
            }
            WireType::EndGroup => {}
        }
        Ok(item)
    }

    pub(super) fn write(self, out: &mut Vec<u8>) {
        encode_key(self.number, self.wire_type, out);
        match self.wire_type {
            WireType::Varint => encode_varint(self.bits, out),
            WireType::ThirtyTwoBit => out.extend(&self.bits.to_le_bytes()[..4]),
            WireType::SixtyFourBit => out.extend(self.bits.to_le_bytes()),
            WireType::LengthDelimited => encode_varint(self.bytes.len() as u64, out),
            WireType::StartGroup | WireType::EndGroup => {}
        }
        out.extend(self.bytes);
        if self.wire_type == WireType::StartGroup {
            encode_key(self.number, WireType::EndGroup, out);
        }
    }
}

fn take<'a>(input: &mut &'a [u8], size: usize) -> Result<&'a [u8]> {
    input.split_off(..size).ok_or_else(|| Invalid::new("a field is cut short"))
}

pub(super) fn items(mut input: &[u8]) -> impl Iterator<Item = Result<Item<'_>>> {
    std::iter::from_fn(move || {
        (!input.is_empty()).then(|| Item::read(&mut input, 0).inspect_err(|_| input = &[]))
    })
}

pub(super) fn wire_type(kind: Type) -> WireType {
    match kind {
        Type::Float | Type::Fixed32 | Type::Sfixed32 => WireType::ThirtyTwoBit,
        Type::Double | Type::Fixed64 | Type::Sfixed64 => WireType::SixtyFourBit,
        Type::String | Type::Bytes | Type::Message => WireType::LengthDelimited,
        Type::Group => WireType::StartGroup,
        _ => WireType::Varint,
    }
}

/// A standard option set to a specific value: the option's name, the value's name, the option's
/// field number and the value's number.
pub(super) struct Flag(&'static str, &'static str, u32, u64);

impl Flag {
    pub(super) const ALLOW_ALIAS: Self = Self("allow_alias", "true", 2, 1);
    pub(super) const JS_NUMBER: Self = Self("jstype", "JS_NUMBER", 6, 2);
    pub(super) const JS_STRING: Self = Self("jstype", "JS_STRING", 6, 1);
    pub(super) const LAZY: Self = Self("lazy", "true", 5, 1);
    pub(super) const MAP_ENTRY: Self = Self("map_entry", "true", 7, 1);
    pub(super) const MESSAGE_SET: Self = Self("message_set_wire_format", "true", 1, 1);
    pub(super) const PACKED: Self = Self("packed", "true", 2, 1);
    pub(super) const SOURCE_ONLY: Self = Self("retention", "RETENTION_SOURCE", 17, 2);

    /// Returns true if a `.proto` text spells the option out. The parser encodes those that it adds itself.
    pub(super) fn is_spelled_in(&self, options: &[u8]) -> bool {
        self.is_in(options) && items(options).flatten().all(|it| it.number != self.2)
    }

    pub(super) fn is_in(&self, options: &[u8]) -> bool {
        let Self(name, word, number, bits) = *self;
        items(options).flatten().any(|item| match item.number {
            UNINTERPRETED => UninterpretedOption::decode(item.bytes).is_ok_and(|it| {
                matches!(&it.name[..], [part] if !part.is_extension && part.name_part == name)
                    && it.identifier_value() == word
            }),
            _ => (item.number, item.bits) == (number, bits),
        })
    }
}
