//! Decides whether a record matches a search.

use std::str::FromStr;

use bytes::Bytes;
use schemars::JsonSchema;
use serde::Deserialize;

use super::DecodedRecord;
use super::field::Field;
use super::pattern::{self, Pattern};
use crate::client::ConsumedRecord;
use crate::record::Record;
use crate::schema::Part;

/// The limit on the field conditions in one search, because each condition parses the record's
/// value again.
const FIELDS_MAX: usize = 16;

/// A part of a record. Headers match by name or by value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Scope {
    Key,
    Value,
    Headers,
}

impl FromStr for Scope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "key" => Ok(Self::Key),
            "value" => Ok(Self::Value),
            "headers" => Ok(Self::Headers),
            _ => Err("expected key, value or headers".to_owned()),
        }
    }
}

/// A search as the user gave it. A record must meet all of its conditions.
#[derive(Debug, Clone, Default)]
pub struct Criteria {
    pub grep: Option<String>,
    pub regex: bool,
    pub ignore_case: bool,
    /// The parts of a record that `grep` searches. If empty, the key, the value and the headers are
    /// all searched.
    pub scopes: Vec<Scope>,
    /// Conditions of the form `PATH=VALUE` on the JSON of the record's value.
    pub fields: Vec<String>,
    /// If set, only records whose key has exactly these bytes match.
    pub key: Option<Bytes>,
}

#[derive(Debug)]
pub struct Filter {
    pattern: Option<Pattern>,
    scopes: Vec<Scope>,
    fields: Vec<Field>,
    key: Option<Bytes>,
}

impl Criteria {
    /// Returns true if the criteria inspect the contents of records, beyond comparing their keys.
    pub fn is_search(&self) -> bool {
        self.grep.is_some() || !self.fields.is_empty()
    }
}

impl Filter {
    pub fn new(criteria: Criteria) -> Result<Self, String> {
        let Criteria { grep, regex, ignore_case, scopes: chosen, fields, key } = criteria;
        if grep.is_none() && (regex || ignore_case || !chosen.is_empty()) {
            return Err("`regex`, `ignore_case` and `in` apply only to `grep`".to_owned());
        }
        if fields.len() > FIELDS_MAX {
            return Err(format!("a search takes at most {FIELDS_MAX} fields"));
        }
        let mut scopes = vec![Scope::Key, Scope::Value, Scope::Headers];
        scopes.retain(|it| chosen.is_empty() || chosen.contains(it));
        Ok(Self {
            pattern: grep.map(|text| pattern::compile(&text, regex, ignore_case)).transpose()?,
            scopes,
            fields: fields.iter().map(|it| it.parse()).collect::<Result<_, String>>()?,
            key,
        })
    }

    /// Returns true if the record meets all criteria. A key or value that was decoded is searched
    /// as JSON, and any other as its raw bytes.
    pub fn matches(&self, record: &ConsumedRecord, decoded: &DecodedRecord) -> bool {
        self.matches_key(record.key.as_deref()) && self.matches_content(&record.borrowed(), decoded)
    }

    pub fn has_fields(&self) -> bool {
        !self.fields.is_empty()
    }

    pub(super) fn matches_key(&self, key: Option<&[u8]>) -> bool {
        self.key.is_none() || self.key.as_deref() == key
    }

    /// An upper bound on the steps of [`Self::matches_content`], which cannot be interrupted.
    pub(super) fn work(&self, record: &Record<'_>, decoded: &DecodedRecord) -> usize {
        let size = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let value = size(decoded.json(Part::Value).or(record.value));
        let searched = self.scopes.iter().map(|scope| match scope {
            Scope::Key => size(decoded.json(Part::Key).or(record.key)),
            Scope::Value => value,
            Scope::Headers => record.headers.iter().map(|it| it.0.len() + size(it.1)).sum(),
        });
        let elements = self.pattern.as_ref().map_or(0, |it| it.elements);
        let of_fields = value.saturating_mul(self.fields.len());
        elements.saturating_mul(searched.sum()).saturating_add(of_fields)
    }

    pub(super) fn matches_content(&self, record: &Record<'_>, decoded: &DecodedRecord) -> bool {
        let value = decoded.json(Part::Value).or(record.value);
        let has_pattern = self.pattern.as_ref().is_none_or(|pattern| {
            let is_in = |bytes: Option<&[u8]>| {
                bytes.is_some_and(|it| {
                    pattern.regex.is_match(it)
                        || unescaped(it).is_some_and(|it| pattern.regex.is_match(&it))
                })
            };
            self.scopes.iter().any(|scope| match scope {
                Scope::Key => is_in(decoded.json(Part::Key).or(record.key)),
                Scope::Value => is_in(value),
                Scope::Headers => record.headers.iter().any(|it| is_in(Some(it.0)) || is_in(it.1)),
            })
        });
        has_pattern && self.fields.iter().all(|field| value.is_some_and(|it| field.matches(it)))
    }
}

/// Returns `json` with the escape sequences in its strings decoded. `None` if the bytes are not
/// JSON or contain no escapes.
fn unescaped(mut json: &[u8]) -> Option<Vec<u8>> {
    if !matches!(json.trim_ascii_start(), [b'{' | b'[' | b'"', ..]) || !json.contains(&b'\\') {
        return None;
    }
    let mut plain = Vec::with_capacity(json.len());
    while let Some(at) = json.iter().position(|it| *it == b'"') {
        let mut strings = serde_json::Deserializer::from_slice(&json[at..]).into_iter::<String>();
        plain.extend_from_slice(&json[..=at]);
        plain.extend_from_slice(strings.next()?.ok()?.as_bytes());
        plain.push(b'"');
        json = &json[at + strings.byte_offset()..];
    }
    plain.extend_from_slice(json);
    Some(plain)
}
