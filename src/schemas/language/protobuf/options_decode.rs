//! Decodes Protobuf options for printing. Each value gets one spelling, however it was written or
//! encoded.

use std::collections::BTreeMap;

use prost::encoding::WireType;

use super::layout::Style;
use super::limits::deeper;
use super::literal::{Literal, Setting, VALUE_SIZE, float, unescape, written_option};
use super::model::{Field, Label, Type, is_numeric, plain, split};
use super::options_encode::{Target, bits, encode};
use super::pool::{Member, Pool};
use super::wire::{Item, UNINTERPRETED, items, wire_type};
use super::{Invalid, Result};

/// Decodes the encoded `options` of one declaration into names and values. A field number without a
/// definition has no name to print, so it is omitted.
pub(super) fn decode(
    pool: &Pool,
    style: Style,
    scope: &str,
    target: Target,
    options: &[u8],
) -> Result<Vec<Setting>> {
    let (decoder, mut settings) = (Decoder { pool, style }, Vec::new());
    let encoded = encode(pool, scope, target, options)?;
    let mut fields = Vec::from_iter(decoder.by_number(&encoded)?);
    fields.sort_by_key(|(_, (position, _))| *position);
    for (number, (_, items)) in fields {
        if number == UNINTERPRETED {
            for item in items {
                let (path, value) = written_option(item.bytes, &pool.budget)?;
                settings.push((path.join("."), value));
            }
            continue;
        }
        let Some(member) = pool.member(&target.message(), number)? else { continue };
        let name = if member.extendee.is_empty() {
            // These have source retention, which the library's descriptor.proto does not say.
            if (target, style) == (Target::ExtensionRange, Style::Identity) {
                continue;
            }
            member.name.clone()
        } else {
            let found = pool.find_extension(scope, plain(&member.name))?;
            let is_shadowed = found.is_none_or(|it| it.name != member.name);
            format!("({})", if is_shadowed { &member.name } else { plain(&member.name) })
        };
        settings
            .extend(decoder.values(member, &items, 0)?.into_iter().map(|it| (name.clone(), it)));
    }
    if style != Style::Canonical {
        settings.sort_by(|a, b| a.0.cmp(&b.0));
    }
    Ok(settings)
}

pub(super) fn default_value(field: &Field, text: &str) -> Result<Literal> {
    Ok(match field.kind() {
        _ if !field.type_name.is_empty() => Literal::Word(text.to_owned()),
        Type::String => Literal::Text(text.into()),
        Type::Bytes => Literal::Text(unescape(text)?),
        kind => {
            let invalid = || Invalid::new(format!("invalid default {text:?}"));
            Literal::Word(word(kind, bits(kind, text, false).ok_or_else(invalid)?))
        }
    })
}

struct Decoder<'a> {
    pool: &'a Pool,
    style: Style,
}

impl Decoder<'_> {
    /// Groups the encoded fields in `bytes` by field number. Each group comes with the position of its
    /// first occurrence.
    fn by_number<'a>(&self, bytes: &'a [u8]) -> Result<BTreeMap<u32, (usize, Vec<Item<'a>>)>> {
        let mut fields = BTreeMap::new();
        for (position, item) in items(bytes).enumerate() {
            let item = item?;
            self.pool.budget.spend(VALUE_SIZE + 2 * item.bytes.len())?;
            fields.entry(item.number).or_insert((position, Vec::new())).1.push(item);
        }
        Ok(fields)
    }

    fn values(&self, member: &Member, items: &[Item<'_>], depth: usize) -> Result<Vec<Literal>> {
        if member.is_source_only && self.style == Style::Identity {
            return Ok(Vec::new());
        }
        let (items, is_sorted) = (self.unpack(member, items)?, self.style != Style::Canonical);
        let is_message = matches!(member.kind, Type::Message | Type::Group);
        if member.label == Label::Repeated {
            let mut values =
                items.iter().map(|it| self.value(member, it, depth)).collect::<Result<Vec<_>>>()?;
            if is_sorted && is_message && self.pool.message(&member.type_name)?.is_map_entry {
                values.sort_by(|a, b| key(a).cmp(&key(b)));
            }
            return Ok(values);
        }
        if is_message {
            let merged = Vec::from_iter(items.iter().map(|it| it.bytes)).concat();
            return Ok(vec![self.message(&member.type_name, &merged, depth)?]);
        }
        let is_absent =
            |it: &Item<'_>| is_sorted && member.is_implicit && it.bits == 0 && it.bytes.is_empty();
        items
            .last()
            .into_iter()
            .filter(|it| !is_absent(it))
            .map(|it| self.value(member, it, depth))
            .collect()
    }

    fn unpack<'a>(&self, member: &Member, items: &[Item<'a>]) -> Result<Vec<Item<'a>>> {
        let (expected, mut all) = (wire_type(member.kind), Vec::new());
        for item in items {
            if item.wire_type == expected {
                all.push(*item);
                continue;
            }
            let is_packed = is_numeric(member.kind) && item.wire_type == WireType::LengthDelimited;
            ensure!(is_packed, "option {} has the wrong wire type", plain(&member.name));
            let mut bytes = item.bytes;
            while !bytes.is_empty() {
                self.pool.budget.spend(2 * VALUE_SIZE)?;
                all.push(Item::read_value(&mut bytes, item.number, expected, 0)?);
            }
        }
        self.pool.budget.spend(all.len() * (VALUE_SIZE + 2 * member.name.len()))?;
        Ok(all)
    }

    fn value(&self, member: &Member, item: &Item<'_>, depth: usize) -> Result<Literal> {
        Ok(match member.kind {
            Type::Message | Type::Group => self.message(&member.type_name, item.bytes, depth)?,
            Type::String | Type::Bytes => Literal::Text(item.bytes.to_vec()),
            Type::Enum => {
                let number = low(item.bits).cast_signed();
                let name = self.pool.enumeration(&member.type_name)?.names.get(&number);
                self.pool.budget.spend(2 * name.map_or(0, String::len))?;
                Literal::Word(name.cloned().unwrap_or_else(|| number.to_string()))
            }
            kind => Literal::Word(word(kind, item.bits)),
        })
    }

    fn message(&self, message: &str, bytes: &[u8], depth: usize) -> Result<Literal> {
        let mut settings = Vec::new();
        for (number, (_, items)) in self.by_number(bytes)? {
            let Some(member) = self.pool.member(message, number)? else { continue };
            let name = match member.kind {
                _ if !member.extendee.is_empty() => format!("[{}]", plain(&member.name)),
                Type::Group => split(&member.type_name).1.to_owned(),
                _ => member.name.clone(),
            };
            let mut values = self.values(member, &items, deeper(depth)?)?;
            let is_list = member.label == Label::Repeated && !values.is_empty();
            let value = if is_list { Some(Literal::List(values)) } else { values.pop() };
            settings.extend(value.map(|it| (name, it)));
        }
        Ok(Literal::Message(settings))
    }
}

fn key(entry: &Literal) -> Option<&Setting> {
    let Literal::Message(settings) = entry else { return None };
    settings.first().filter(|it| it.0 == "key")
}

fn low(bits: u64) -> u32 {
    (bits & 0xffff_ffff) as u32
}

fn word(kind: Type, bits: u64) -> String {
    match kind {
        Type::Int32 | Type::Sfixed32 => low(bits).cast_signed().to_string(),
        Type::Int64 | Type::Sfixed64 => bits.cast_signed().to_string(),
        Type::Sint32 | Type::Sint64 => {
            ((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed()).to_string()
        }
        Type::Float => float(f32::from_bits(low(bits))),
        Type::Double => float(f64::from_bits(bits)),
        Type::Bool => (bits != 0).to_string(),
        _ => bits.to_string(),
    }
}
