//! Parses one Protobuf file, given as text or as a descriptor in Base64.

use std::fmt::Write;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::ReflectMessage;
use prost_reflect::prost_types::FileDescriptorProto;
use regex::{Match, Regex};

use super::scan::scan;
use crate::schema::limits::{Budget, check_name_size};
use crate::schema::{Error, Result};

/// An estimate of the memory for a token's syntax node and source location.
const TOKEN_SIZE: usize = 400;
const RANGES_WITH_OPTIONS_MAX: usize = 4;

/// A comment, a string, a word, or any other character.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r#"(//|#).*|/\*(?s:.*?)(\*/|$)|"([^"\\\n]|\\.)*"?|'([^'\\\n]|\\.)*'?|[[:word:]]+|[[:^space:]]"#;
    Regex::new(pattern).expect("the pattern is valid")
});

pub(super) fn parse(text: &str) -> Result<FileDescriptorProto> {
    if let Some(bytes) = descriptor_bytes(text) {
        scan(&FileDescriptorProto::default().descriptor(), &bytes, 0, &mut Budget::default())?;
        return FileDescriptorProto::decode(bytes.as_slice()).map_err(Error::invalid);
    }
    check_tokens(text)?;
    let text = without_reserved(to_ascii(text));
    protox_parse::parse("", &text).map_err(|error| {
        let before = text.bytes().take(error.span().map_or(text.len(), |span| span.start));
        Error::invalid(format!("line {}: {error}", 1 + before.filter(|it| *it == b'\n').count()))
    })
}

/// A statement has punctuation that Base64 lacks.
pub(super) fn descriptor_bytes(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

/// Karapace joins reserved numbers and names in one statement, which is invalid. Records do not depend on them.
fn without_reserved(text: String) -> String {
    let mut tokens =
        TOKEN.find_iter(&text).filter(|it| !it.as_str().starts_with(['/', '#'])).peekable();
    let (mut kept, mut from) = (String::new(), 0);
    let is_item = |it: &Match<'_>| {
        it.as_str().starts_with(|it: char| it.is_ascii_digit() || "\"',-".contains(it))
            || ["to", "max"].contains(&it.as_str())
    };
    while let Some(first) = tokens.find(|it| it.as_str() == "reserved") {
        let count = std::iter::from_fn(|| tokens.next_if(is_item)).count();
        if let Some(last) = tokens.next_if(|it| count > 0 && it.as_str() == ";") {
            kept += &text[from..first.start()];
            kept.extend(text[first.start()..last.end()].matches('\n'));
            from = last.end();
        }
    }
    kept + &text[from..]
}

/// The lexer takes stack for each character of a comment or string that is not ASCII. An escape means the same there.
fn to_ascii(text: &str) -> String {
    let mut ascii = String::with_capacity(text.len());
    for character in text.chars() {
        match character.is_ascii() {
            true => ascii.push(character),
            false => _ = write!(ascii, "\\U{:08x}", u32::from(character)),
        }
    }
    ascii
}

/// The lexer goes on after an error, and keeps them all. This is how many one token can cause, besides the first.
fn errors_max(token: &str) -> usize {
    match token.as_bytes() {
        [b'/', b'*', ..] => token.matches("/*").count(),
        [b'"' | b'\'', ..] => token.matches(['\\', '\0']).count(),
        [b'0'..=b'9', ..] => token.matches(['f', 'F']).count(),
        _ => 0,
    }
}

/// The parser copies the name after `extend` for each field, and the options of `extensions` for each range.
fn check_tokens(text: &str) -> Result<()> {
    let mut budget = Budget::default();
    let (mut name_size, mut commas) = (0, 0);
    for token in TOKEN.find_iter(text) {
        budget.spend(TOKEN_SIZE * (1 + errors_max(token.as_str())))?;
        match token.as_str().as_bytes()[0] {
            b'/' | b'#' | b'-' => {}
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'.' => name_size += token.len(),
            b',' => (name_size, commas) = (0, commas + 1),
            b'[' if commas >= RANGES_WITH_OPTIONS_MAX => {
                return Err(Error::invalid("too many extension ranges share their options"));
            }
            _ => (name_size, commas) = (0, 0),
        }
        check_name_size(name_size)?;
    }
    Ok(())
}
