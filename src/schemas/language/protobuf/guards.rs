//! Bounds the stack and memory that `protox-parse` uses on untrusted text. Both the schema registry and the record
//! decoder use these guards.

use std::fmt::Write;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost_types::FileDescriptorProto;
use regex::{Match, Regex};

use super::limits::check_name_size;
use super::{Invalid, Result, packages};

const MEMORY_MAX: usize = 32 << 20;
/// An estimate of the memory for a token's syntax node and source location.
const TOKEN_SIZE: usize = 400;
const RANGES_WITH_OPTIONS_MAX: usize = 4;

/// Matches one token of `.proto` text: a comment, a string, a word, or any other character.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r#"(//|#).*|/\*(?s:.*?)(\*/|$)|"([^"\\\n]|\\.)*"?|'([^'\\\n]|\\.)*'?|[[:word:]]+|[[:^space:]]"#;
    Regex::new(pattern).expect("the pattern is valid")
});

/// Splits `.proto` text into tokens, skipping comments.
pub fn tokens(text: &str) -> impl Iterator<Item = Match<'_>> {
    TOKEN.find_iter(text).filter(|it| !it.as_str().starts_with(['/', '#']))
}

/// Parses a text that has passed [`check_tokens`].
pub fn parse_checked(text: &str) -> Result<FileDescriptorProto> {
    parse_standard(text).or_else(|error| {
        let (text, replaced) = packages::replace(text).ok_or(error)?;
        let mut file = parse_standard(&text)?;
        replaced.restore(&mut file);
        Ok(file)
    })
}

fn parse_standard(text: &str) -> Result<FileDescriptorProto> {
    let text = to_ascii(text);
    protox_parse::parse("", &text).map_err(|error| {
        let before = text.bytes().take(error.span().map_or(text.len(), |span| span.start));
        Invalid::new(format!("line {}: {error}", 1 + before.filter(|it| *it == b'\n').count()))
    })
}

/// Decodes `text` as a Base64 descriptor. `None` for `.proto` text, whose punctuation is never valid Base64.
pub fn descriptor_bytes(text: &str) -> Option<Vec<u8>> {
    STANDARD.decode(text).ok()
}

/// Replaces non-ASCII characters by `\U` escapes, which mean the same in a comment or string. The lexer would use
/// stack for each such character.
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

/// The maximum number of lexer errors, beyond the first, that `token` can cause. The lexer continues after an error
/// and keeps all errors in memory.
fn errors_max(token: &str) -> usize {
    match token.as_bytes() {
        [b'/', b'*', ..] => token.matches("/*").count(),
        [b'"' | b'\'', ..] => token.matches(['\\', '\0']).count(),
        [b'0'..=b'9', ..] => token.matches(['f', 'F']).count(),
        _ => 0,
    }
}

/// Rejects `.proto` text that would take too much memory to parse. Otherwise returns an estimate of that memory, in
/// bytes.
///
/// Also rejects long names and many ranges that share options, because the parser copies the name after `extend` for
/// each field, and the options of `extensions` for each range.
pub fn check_tokens(text: &str) -> Result<usize> {
    let mut memory = 0;
    let (mut name_size, mut commas) = (0, 0);
    for token in TOKEN.find_iter(text) {
        memory += TOKEN_SIZE * (1 + errors_max(token.as_str()));
        ensure!(memory <= MEMORY_MAX, "needs more than {} MiB of memory", MEMORY_MAX >> 20);
        match token.as_str().as_bytes()[0] {
            b'/' | b'#' | b'-' => {}
            b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_' | b'.' => name_size += token.len(),
            b',' => (name_size, commas) = (0, commas + 1),
            b'[' if commas >= RANGES_WITH_OPTIONS_MAX => {
                return Err(Invalid::new("too many extension ranges share their options"));
            }
            _ => (name_size, commas) = (0, 0),
        }
        check_name_size(name_size)?;
    }
    Ok(memory)
}
