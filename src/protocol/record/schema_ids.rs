//! Extracts the schema ids of a record, in Confluent's wire format: a 0 byte and a numeric id at the start of the key
//! or value, or in a record header. A header may instead hold a 1 byte and a GUID.

use std::io::BufRead;

use super::records::{Contents, skip};
use super::varint;

/// The number of leading bytes read from each field: enough for the longest header name and the longest schema id.
const START_SIZE: usize = 17;
const HEADERS: [&[u8]; 2] = [b"__key_schema_id", b"__value_schema_id"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    /// The key or value is null.
    Null,
    Missing,
    Number(i32),
    Guid([u8; 16]),
}

/// The schema ids of a record's key and value, in that order.
pub type SchemaIds = [SchemaId; 2];

/// A callback that checks a record's schema ids, and returns the reason if the record must be rejected.
pub type IdCheck<'a> = &'a mut dyn FnMut(&SchemaIds) -> Option<String>;

impl Contents for SchemaIds {
    fn read(record: &mut impl BufRead) -> Option<(bool, Self)> {
        let number = |start: &[u8], _| match *start {
            [0, a, b, c, d, ..] => SchemaId::Number(i32::from_be_bytes([a, b, c, d])),
            _ => SchemaId::Missing,
        };
        let mut ids = [field(record, number)?, field(record, number)?];
        for _ in 0..usize::try_from(varint::read_int(record)?).ok()? {
            let part = field(record, |start, size| {
                HEADERS.iter().position(|it| it.len() == size && *it == start)
            })??;
            let id = field(record, |start, size| match start {
                [1, guid @ ..] => guid.try_into().map_or(SchemaId::Missing, SchemaId::Guid),
                _ => number(start, size),
            })?;
            // Deserializers prefer the header.
            if let (Some(part), Some(id)) = (part, id) {
                ids[part] = ids[part].map(|_| id);
            }
        }
        Some((ids[0].is_some(), ids.map(|it| it.unwrap_or(SchemaId::Null))))
    }
}

/// Consumes a length-prefixed field and calls `look` with its first bytes and its size. Returns `Some(None)` for a null
/// field, and `None` for malformed input.
#[inline]
fn field<T>(record: &mut impl BufRead, look: impl FnOnce(&[u8], usize) -> T) -> Option<Option<T>> {
    let size = match varint::read_int(record)? {
        -1 => return Some(None),
        size => usize::try_from(size).ok()?,
    };
    let start = &mut [0; START_SIZE][..size.min(START_SIZE)];
    record.read_exact(start).ok()?;
    skip(record, size - start.len())?;
    Some(Some(look(start, size)))
}
