//! JSON that keeps the order of keys and the spelling of numbers, which `serde_json::Value` loses.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;

use super::decimal::Decimal;
use crate::language::common::Invalid;

const DEPTH_MAX: usize = 200;
const VALUE_COUNT_MAX: usize = 250_000;

#[derive(Debug)]
pub(super) enum Json {
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    Array(Box<[Json]>),
    /// The members of an object, sorted by key.
    Object(Box<[Member]>),
}

#[derive(Debug)]
pub(super) struct Member {
    pub key: String,
    pub value: Json,
    position: usize,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Style {
    Written,
    Sorted,
    /// Prints sorted keys and one spelling for each number, so that equal values have equal texts.
    Value,
}

impl Json {
    /// Parses a JSON text. `value_count` accumulates the number of JSON values over a schema and
    /// its references, so that one limit covers them all.
    pub(super) fn parse(text: &str, value_count: &mut usize) -> Result<Self, Invalid> {
        serde_json::from_str::<IgnoredAny>(text).map_err(not_json)?;
        Reader { rest: text, value_count }.value(0)
    }

    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        let Self::Object(members) = self else { return None };
        let index = members.binary_search_by_key(&key, |it| &it.key).ok()?;
        Some(&members[index].value)
    }

    pub(super) fn text_of(&self, key: &str) -> Option<&str> {
        self.get(key)?.text()
    }

    pub(super) fn text(&self) -> Option<&str> {
        let Self::Text(text) = self else { return None };
        Some(text)
    }

    pub(super) fn number(&self) -> Option<Decimal> {
        let Self::Number(text) = self else { return None };
        Decimal::parse(text)
    }

    /// Follows a JSON pointer (RFC 6901).
    pub(super) fn pointer(&self, pointer: &str) -> Option<&Self> {
        pointer.split('/').skip(1).try_fold(self, |json, step| match json {
            Self::Array(items) => items.get(step.parse::<usize>().ok()?),
            _ => json.get(&step.replace("~1", "/").replace("~0", "~")),
        })
    }

    pub(super) fn print(&self, style: Style) -> String {
        let mut out = String::new();
        self.write(style, &mut out);
        out
    }

    fn write(&self, style: Style, out: &mut String) {
        let quote = |text: &str| serde_json::Value::from(text).to_string();
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(&value.to_string()),
            Self::Number(text) => match self.number().filter(|_| style == Style::Value) {
                Some(number) => out.push_str(&number.to_string()),
                None => out.push_str(text),
            },
            Self::Text(text) => out.push_str(&quote(text)),
            Self::Array(items) => {
                out.push('[');
                for (index, item) in items.iter().enumerate() {
                    out.extend((0 < index).then_some(','));
                    item.write(style, out);
                }
                out.push(']');
            }
            Self::Object(members) => {
                let mut members = Vec::from_iter(members);
                if style == Style::Written {
                    members.sort_by_key(|it| it.position);
                }
                out.push('{');
                for (index, member) in members.iter().enumerate() {
                    out.extend((0 < index).then_some(','));
                    out.extend([&quote(&member.key), ":"]);
                    member.value.write(style, out);
                }
                out.push('}');
            }
        }
    }
}

/// Formats `steps` as a JSON pointer for an error message. Each step is truncated to 100
/// characters.
pub(super) fn path(steps: &[impl AsRef<str>]) -> String {
    let escape = |step: &str| format!("{step:.100}").replace('~', "~0").replace('/', "~1");
    steps.iter().fold("#".to_owned(), |path, step| path + "/" + &escape(step.as_ref()))
}

/// Parses JSON text whose syntax has already been checked, so commas and colons are skipped like
/// whitespace.
struct Reader<'a> {
    rest: &'a str,
    value_count: &'a mut usize,
}

const SEPARATORS: [char; 6] = [' ', '\t', '\r', '\n', ',', ':'];

impl Reader<'_> {
    fn value(&mut self, depth: usize) -> Result<Json, Invalid> {
        *self.value_count += 1;
        if VALUE_COUNT_MAX < *self.value_count {
            return Err(Invalid::new(format!("more than {VALUE_COUNT_MAX} JSON values")));
        }
        if DEPTH_MAX < depth {
            return Err(Invalid::new(format!("nested more than {DEPTH_MAX} levels deep")));
        }
        if self.take('{') {
            return self.object(depth);
        }
        if self.take('[') {
            let mut items = Vec::new();
            while !self.take(']') {
                items.push(self.value(depth + 1)?);
            }
            return Ok(Json::Array(items.into()));
        }
        if self.rest.starts_with('"') {
            return self.string().map(Json::Text);
        }
        let end = self.rest.find(|it| SEPARATORS.contains(&it) || it == ']' || it == '}');
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        match word {
            "null" => Ok(Json::Null),
            "true" | "false" => Ok(Json::Bool(word == "true")),
            _ if Decimal::parse(word).is_some() => Ok(Json::Number(word.to_owned())),
            _ => Err(Invalid::new(format!("the number {word} is out of range"))),
        }
    }

    /// Parses the members of an object. For a repeated key the last value wins, as in the JSON
    /// parsers of clients.
    fn object(&mut self, depth: usize) -> Result<Json, Invalid> {
        let mut members = BTreeMap::new();
        while !self.take('}') {
            let vacant = (members.len(), Json::Null);
            let (_, value) = members.entry(self.string()?).or_insert(vacant);
            *value = self.value(depth + 1)?;
        }
        let member = |(key, (position, value))| Member { key, value, position };
        Ok(Json::Object(members.into_iter().map(member).collect()))
    }

    fn string(&mut self) -> Result<String, Invalid> {
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter();
        let text = strings.next().and_then(Result::ok);
        let text = text.ok_or_else(|| not_json("a string has half of a surrogate pair"))?;
        self.rest = &self.rest[strings.byte_offset()..];
        Ok(text)
    }

    fn take(&mut self, bracket: char) -> bool {
        self.rest = self.rest.trim_start_matches(SEPARATORS);
        self.rest.strip_prefix(bracket).map(|rest| self.rest = rest).is_some()
    }
}

fn not_json(reason: impl std::fmt::Display) -> Invalid {
    Invalid::new(format!("not JSON: {reason}"))
}
