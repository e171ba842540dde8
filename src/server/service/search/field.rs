//! The condition `PATH=VALUE` on a JSON document. It is checked while parsing, so no tree is built.

use std::fmt;
use std::iter::successors;
use std::str::FromStr;

use regex::bytes::Regex;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

const PREFILTER_SIZE_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct Field {
    /// The steps of the path to the compared JSON value: field names and array indexes. `None` is the wildcard `*`.
    path: Vec<Option<Literal>>,
    value: Literal,
    prefilter: Option<Prefilter>,
}

/// Rules out most JSON documents that cannot match `PATH=VALUE` by a text search, which is far faster than parsing.
#[derive(Debug)]
struct Prefilter {
    /// The text that a matching document must contain: the start of the wanted value. For a numeric
    /// value, which has many spellings, it is the last field name of the path, in quotes.
    text: Regex,
    /// Matches the JSON escapes that could spell `text` differently. A document that contains one is
    /// never ruled out.
    escape: Regex,
}

/// A path step or the value of a `PATH=VALUE` condition as the user wrote it, with its numeric value if it is a number.
#[derive(Debug)]
struct Literal {
    text: String,
    integer: Option<i128>,
    float: Option<f64>,
}

impl Literal {
    fn new(text: String) -> Self {
        Self { integer: text.parse().ok(), float: text.parse().ok(), text }
    }

    fn is_integer(&self, number: i128) -> bool {
        self.integer.map_or_else(|| self.float == Some(number as f64), |it| it == number)
    }
}

impl FromStr for Field {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid =
            || format!("invalid field {text:?}; expected PATH=VALUE, as in customer.name=Ada");
        // These would otherwise be searched for literally, and find nothing.
        let is_operator = |it: char| ['[', '!', '<', '>'].contains(&it);
        let (mut path, mut name, mut is_escaped) = (Vec::new(), String::new(), false);
        let mut rest = text.strip_prefix("$.").unwrap_or(text).chars();
        loop {
            match rest.next().ok_or_else(invalid)? {
                '\\' => {
                    name.push(rest.next().ok_or_else(invalid)?);
                    is_escaped = true;
                }
                '.' | '=' if name.is_empty() => return Err(invalid()),
                end @ ('.' | '=') => {
                    let is_literal = std::mem::take(&mut is_escaped) || name != "*";
                    let name = std::mem::take(&mut name);
                    path.push(is_literal.then(|| Literal::new(name)));
                    if end == '=' {
                        return Ok(Self::new(path, Literal::new(rest.collect())));
                    }
                }
                it if is_operator(it) => {
                    return Err(format!("{} or items.0.id=7; in a name, write \\{it}", invalid()));
                }
                it => name.push(it),
            }
        }
    }
}

impl Prefilter {
    fn new(path: &[Option<Literal>], value: &Literal) -> Option<Self> {
        let (text, quote) = if value.float.is_none() {
            (&value.text[..value.text.floor_char_boundary(PREFILTER_SIZE_MAX)], "")
        } else {
            // An index does not appear in the text.
            let is_name =
                |it: &&Literal| it.integer.is_none() && it.text.len() <= PREFILTER_SIZE_MAX;
            (path.last()?.as_ref().filter(is_name)?.text.as_str(), "\"")
        };
        let has_short_escape = text.contains(|it| it < ' ' || ['"', '\\', '/'].contains(&it));
        Some(Self {
            text: Regex::new(&format!("{quote}{}{quote}", regex::escape(text))).ok()?,
            escape: Regex::new(if has_short_escape { r"\\" } else { r"\\u" }).ok()?,
        })
    }

    fn rules_out(&self, json: &[u8], value: &Literal) -> bool {
        if self.escape.is_match(json) {
            return false;
        }
        if value.float.is_none() {
            return !self.text.is_match(json);
        }
        // Two occurrences may share a quote.
        !successors(self.text.find(json), |last| self.text.find_at(json, last.start() + 1))
            .filter_map(|name| json[name.end()..].trim_ascii_start().strip_prefix(b":"))
            .any(|rest| starts_with_scalar(rest.trim_ascii_start(), value))
    }
}

fn starts_with_scalar(json: &[u8], value: &Literal) -> bool {
    let mut parser = serde_json::Deserializer::from_slice(json);
    !matches!(json.first(), Some(b'[' | b'{'))
        && Probe { path: &[], value }.deserialize(&mut parser).unwrap_or(false)
}

impl Field {
    fn new(path: Vec<Option<Literal>>, value: Literal) -> Self {
        Self { prefilter: Prefilter::new(&path, &value), path, value }
    }

    /// Returns true if the JSON document has the wanted value at the path. Returns false if `json` is
    /// not valid JSON.
    pub(super) fn matches(&self, json: &[u8]) -> bool {
        if self.prefilter.as_ref().is_some_and(|it| it.rules_out(json, &self.value)) {
            return false;
        }
        let mut parser = serde_json::Deserializer::from_slice(json);
        let found = Probe { path: &self.path, value: &self.value }.deserialize(&mut parser);
        found.unwrap_or(false) && parser.end().is_ok()
    }
}

/// A deserializer seed that checks whether the JSON value being parsed has `value` at `path`.
#[derive(Clone, Copy)]
struct Probe<'a> {
    path: &'a [Option<Literal>],
    value: &'a Literal,
}

impl<'de> DeserializeSeed<'de> for Probe<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<bool, D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Probe<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_str<E>(self, text: &str) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.value.text == text)
    }

    fn visit_unit<E>(self) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.value.text == "null")
    }

    fn visit_bool<E>(self, found: bool) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.value.text.parse::<bool>() == Ok(found))
    }

    fn visit_i64<E>(self, number: i64) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.value.is_integer(number.into()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.value.is_integer(number.into()))
    }

    fn visit_f64<E>(self, number: f64) -> Result<bool, E> {
        Ok(self.path.is_empty() && self.value.float == Some(number))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<bool, A::Error> {
        let Some((step, path)) = self.path.split_first() else {
            return IgnoredAny.visit_seq(items).map(|_| false);
        };
        let (mut is_found, mut index) = (false, 0);
        loop {
            let item = match step.as_ref().is_none_or(|it| it.integer == Some(index)) {
                true => items.next_element_seed(Probe { path, ..self })?,
                false => items.next_element::<IgnoredAny>()?.map(|_| false),
            };
            let Some(is_match) = item else { return Ok(is_found) };
            is_found |= is_match;
            index += 1;
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<bool, A::Error> {
        let Some((step, path)) = self.path.split_first() else {
            return IgnoredAny.visit_map(entries).map(|_| false);
        };
        let mut is_found = false;
        loop {
            let is_on_path = match step {
                Some(name) => entries.next_key_seed(Probe { path: &[], value: name })?,
                None => entries.next_key::<IgnoredAny>()?.map(|_| true),
            };
            match is_on_path {
                Some(true) => is_found |= entries.next_value_seed(Probe { path, ..self })?,
                Some(false) => _ = entries.next_value::<IgnoredAny>()?,
                None => return Ok(is_found),
            }
        }
    }
}
