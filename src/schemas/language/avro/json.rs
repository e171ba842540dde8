//! JSON as Java's Avro reads and writes it: with comments, keys in order and integers of any size.

use std::collections::HashMap;
use std::fmt::{self, Display, Write};
use std::sync::LazyLock;

use regex::Regex;

use crate::language::common::Invalid;

pub(super) const DEPTH_MAX: usize = 1000;

static NUMBER: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?$").expect("the pattern is valid")
});

pub(super) enum Json<'a> {
    /// An integer, a boolean or null.
    Literal(&'a str),
    Float(f64),
    String(Box<str>),
    Array(Box<[Self]>),
    Object(Box<[(Box<str>, Self)]>),
}

impl Json<'_> {
    pub(super) fn members(&self) -> &[(Box<str>, Self)] {
        if let Self::Object(members) = self { members } else { &[] }
    }

    pub(super) fn get(&self, key: &str) -> Option<&Self> {
        self.members().iter().find(|it| &*it.0 == key).map(|it| &it.1)
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub(super) fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(items) = self { Some(items) } else { None }
    }

    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.get(key)?.as_str()
    }

    fn sort(&mut self) {
        match self {
            Self::Array(items) => items.iter_mut().for_each(Self::sort),
            Self::Object(members) => {
                members.sort_unstable_by(|a, b| a.0.cmp(&b.0));
                members.iter_mut().for_each(|it| it.1.sort());
            }
            _ => {}
        }
    }
}

/// Returns a printed JSON value with the keys of all its objects sorted.
pub(super) fn sorted(text: &str) -> String {
    let Some(Ok(mut value)) = text.contains('{').then(|| parse(text)) else {
        return text.to_owned();
    };
    value.sort();
    value.to_string()
}

pub(super) fn too_deep() -> Invalid {
    Invalid::new(format!("the schema is nested more than {DEPTH_MAX} levels deep"))
}

pub(super) fn parse(text: &str) -> Result<Json<'_>, Invalid> {
    let mut reader = Reader { text, rest: text };
    let value = reader.value(0)?;
    reader.rest = reader.rest.trim_start_matches(|it| it <= ' ');
    if reader.rest.is_empty() { Ok(value) } else { Err(reader.expected("the end of the text")) }
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Reader<'a> {
    fn value(&mut self, depth: usize) -> Result<Json<'a>, Invalid> {
        if depth > DEPTH_MAX {
            Err(too_deep())
        } else if self.take('{') {
            self.object(depth)
        } else if self.take('[') {
            let mut items = Vec::new();
            while self.has_next(']', items.is_empty())? {
                items.push(self.value(depth + 1)?);
            }
            Ok(Json::Array(items.into()))
        } else if self.rest.starts_with('"') {
            self.string().map(Json::String)
        } else {
            self.word()
        }
    }

    /// Parses the members of an object. A repeated key keeps its first position and its last value.
    fn object(&mut self, depth: usize) -> Result<Json<'a>, Invalid> {
        let mut members = Vec::new();
        let mut positions = HashMap::new();
        while self.has_next('}', members.is_empty())? {
            let key = self.string()?;
            if !self.take(':') {
                return Err(self.expected("':'"));
            }
            let position = *positions.entry(key.clone()).or_insert(members.len());
            let member = (key, self.value(depth + 1)?);
            match members.get_mut(position) {
                Some(earlier) => *earlier = member,
                None => members.push(member),
            }
        }
        Ok(Json::Object(members.into()))
    }

    fn has_next(&mut self, end: char, is_first: bool) -> Result<bool, Invalid> {
        if self.take(end) {
            Ok(false)
        } else if is_first || self.take(',') {
            Ok(true)
        } else {
            Err(self.expected(&format!("',' or '{end}'")))
        }
    }

    fn string(&mut self) -> Result<Box<str>, Invalid> {
        self.skip_blanks();
        let mut stream = serde_json::Deserializer::from_str(self.rest).into_iter();
        let text =
            stream.next().and_then(Result::ok).ok_or_else(|| self.expected("a valid string"))?;
        self.rest = &self.rest[stream.byte_offset()..];
        Ok(text)
    }

    fn word(&mut self) -> Result<Json<'a>, Invalid> {
        let end = self.rest.find(|it: char| !it.is_ascii_alphanumeric() && !"+-.".contains(it));
        let (word, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        let value = match word {
            "true" | "false" | "null" => Json::Literal(word),
            "-0" => Json::Literal("0"),
            _ if !NUMBER.is_match(word) => return Err(self.expected("a value")),
            _ if word.contains(['.', 'e', 'E']) => Json::Float(word.parse().map_err(Invalid::new)?),
            _ => Json::Literal(word),
        };
        self.rest = rest;
        Ok(value)
    }

    fn take(&mut self, token: char) -> bool {
        self.skip_blanks();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn skip_blanks(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\r', '\n']);
            let comment = match self.rest.split_at_checked(2) {
                Some(("//", rest)) => rest.split_once(['\r', '\n']),
                Some(("/*", rest)) => rest.split_once("*/"),
                _ => None,
            };
            let Some((_, rest)) = comment else { return };
            self.rest = rest;
        }
    }

    fn expected(&self, what: &str) -> Invalid {
        let before = &self.text[..self.text.len() - self.rest.len()];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|it| *it != '\n').count() + 1;
        Invalid::new(format!("not JSON: expected {what} at line {line}, column {column}"))
    }
}

impl Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Literal(word) => f.write_str(word),
            Self::Float(number) => write_float(f, *number),
            Self::String(text) => Quoted(text).fmt(f),
            Self::Array(items) => {
                f.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", separator(index))?;
                }
                f.write_char(']')
            }
            Self::Object(members) => {
                f.write_char('{')?;
                for (index, (key, value)) in members.iter().enumerate() {
                    write!(f, "{}{}:{value}", separator(index), Quoted(key))?;
                }
                f.write_char('}')
            }
        }
    }
}

pub(super) fn separator(index: usize) -> &'static str {
    if index == 0 { "" } else { "," }
}

fn write_float(f: &mut fmt::Formatter<'_>, number: f64) -> fmt::Result {
    if !number.is_finite() {
        return Quoted(&number.to_string().replace("inf", "Infinity")).fmt(f);
    }
    if number == 0.0 || (1e-3..1e7).contains(&number.abs()) {
        return write!(f, "{number:?}");
    }
    let text = format!("{number:E}");
    f.write_str(&if text.contains('.') { text } else { text.replace('E', ".0E") })
}

/// Displays a string as a JSON string literal. As in Java, and unlike in `serde_json`, `\u` escapes
/// use upper-case hexadecimal digits.
pub(super) struct Quoted<'a>(pub &'a str);

impl Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_char('"')?;
        self.0.chars().try_for_each(|it| match it {
            '"' | '\\' | '\n' | '\r' | '\t' => it.escape_default().fmt(f),
            '\x08' => f.write_str("\\b"),
            '\x0c' => f.write_str("\\f"),
            ..' ' => write!(f, "\\u{:04X}", u32::from(it)),
            _ => f.write_char(it),
        })?;
        f.write_char('"')
    }
}
