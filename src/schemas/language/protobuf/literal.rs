//! The values of Protobuf options as they are written in `.proto` text.

use std::fmt::Write;
use std::iter::Peekable;
use std::sync::LazyLock;

use prost::Message;
use prost_reflect::prost_types::UninterpretedOption;
use regex::{Matches, Regex};

use super::limits::{Budget, deeper};
use super::model::{is_identifier, plain};
use super::{Invalid, Result};

/// The estimated memory for one option value, in bytes, excluding its text.
pub(super) const VALUE_SIZE: usize = 100;

/// Matches one token of an option value: a string, a number, a word, or any other character.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#""([^"\\]|\\.)*"?|[0-9]([eE][+-]|[[:word:].])*|[[:word:]]+|[[:^space:]]"#)
        .expect("the pattern is valid")
});

/// The name and value of an option or of one of its fields. The name of an extension includes its
/// parentheses or brackets.
pub(super) type Setting = (String, Literal);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Literal {
    /// A number or an identifier.
    Word(String),
    Text(Vec<u8>),
    Message(Vec<Setting>),
    List(Vec<Literal>),
}

/// Decodes an `UninterpretedOption`, and returns the components of its name and its value.
pub(super) fn written_option(bytes: &[u8], budget: &Budget) -> Result<(Vec<String>, Literal)> {
    let option = UninterpretedOption::decode(bytes).map_err(Invalid::new)?;
    ensure!(!option.name.is_empty(), "an option has no name");
    deeper(option.name.len())?;
    let mut path = Vec::new();
    for part in option.name {
        let name = part.name_part;
        ensure!(plain(&name).split('.').all(is_identifier), "{name:?} is not a valid name");
        path.push(if part.is_extension { format!("({name})") } else { name });
    }
    if let Some(text) = option.aggregate_value {
        let mut parser = Parser { tokens: TOKEN.find_iter(&text).peekable(), budget };
        return Ok((path, parser.message("", 0)?));
    }
    let word = option
        .identifier_value
        .filter(|it| is_identifier(it))
        .or(option.positive_int_value.map(|it| it.to_string()))
        .or(option.negative_int_value.map(|it| it.to_string()))
        .or(option.double_value.map(|it| format!("{it:?}").to_ascii_lowercase()));
    let value = word.map(Literal::Word).or(option.string_value.map(Literal::Text));
    Ok((path, value.ok_or_else(|| Invalid::new("an option has no value"))?))
}

/// Parses an aggregate option value in the Protobuf text format, as `protox-parse` emits it.
struct Parser<'a> {
    tokens: Peekable<Matches<'static, 'a>>,
    budget: &'a Budget,
}

impl<'a> Parser<'a> {
    /// Returns the next token without consuming it, or an empty string at the end of the input.
    fn peek(&mut self) -> &'a str {
        self.tokens.peek().map_or("", |it| it.as_str())
    }

    fn eat(&mut self, token: &str) -> bool {
        let is_next = self.peek() == token;
        self.tokens.next_if(|_| is_next);
        is_next
    }

    fn word(&mut self) -> Result<&'a str> {
        let word = self.tokens.next().map_or("}", |it| it.as_str());
        ensure!(
            word.starts_with(|it: char| it.is_ascii_alphanumeric() || it == '_'),
            "unexpected {word:?} in an option"
        );
        Ok(word)
    }

    fn name(&mut self) -> Result<String> {
        if !self.eat("[") {
            return Ok(self.word()?.to_owned());
        }
        let mut name = self.word()?.to_owned();
        while let Some(separator) = [".", "/"].into_iter().find(|it| self.eat(it)) {
            name.extend([separator, self.word()?]);
        }
        ensure!(self.eat("]"), "expected ']' after {name}");
        Ok(format!("[{name}]"))
    }

    fn message(&mut self, end: &str, depth: usize) -> Result<Literal> {
        let mut settings = Vec::new();
        while !self.eat(end) {
            let name = self.name()?;
            ensure!(
                self.eat(":") || ["{", "<", "["].contains(&self.peek()),
                "expected ':' after {name}"
            );
            let value = if self.eat("[") { self.list(depth)? } else { self.value(depth)? };
            settings.push((name, value));
            _ = self.eat(",") || self.eat(";");
        }
        Ok(Literal::Message(settings))
    }

    fn list(&mut self, depth: usize) -> Result<Literal> {
        let mut values = Vec::new();
        while !self.eat("]") {
            ensure!(values.is_empty() || self.eat(","), "expected ',' or ']' in an option");
            values.push(self.value(depth)?);
        }
        Ok(Literal::List(values))
    }

    fn value(&mut self, depth: usize) -> Result<Literal> {
        self.budget.spend(VALUE_SIZE)?;
        if let Some((_, end)) = [("{", "}"), ("<", ">")].into_iter().find(|it| self.eat(it.0)) {
            return self.message(end, deeper(depth)?);
        }
        if !self.peek().starts_with('"') {
            let sign = if self.eat("-") { "-" } else { "" };
            return Ok(Literal::Word([sign, self.word()?].concat()));
        }
        let mut text = Vec::new();
        while let Some(token) = self.tokens.next_if(|it| it.as_str().starts_with('"')) {
            let inner = token.as_str()[1..].strip_suffix('"');
            text.extend(unescape(inner.ok_or_else(|| Invalid::new("a string has no end"))?)?);
        }
        Ok(Literal::Text(text))
    }
}

/// Formats a float for `.proto` text. Uses `Debug`, which prints an exponent where `Display` would
/// print an integer too long to parse.
pub(super) fn float(value: impl std::fmt::Debug) -> String {
    let text = format!("{value:?}").to_ascii_lowercase();
    if text == "-0.0" { text } else { text.trim_end_matches(".0").to_owned() }
}

/// Decodes the C-style escape sequences in `text`.
pub(super) fn unescape(mut text: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some((before, rest)) = text.split_once('\\') {
        bytes.extend(before.as_bytes());
        if let Some(index) = rest.chars().next().and_then(|it| "abfnrtv?\\'\"".find(it)) {
            bytes.push(b"\x07\x08\x0c\n\r\t\x0b?\\'\""[index]);
            text = &rest[1..];
            continue;
        }
        let (rest, radix, size) =
            rest.strip_prefix(['x', 'X']).map_or((rest, 8, 3), |it| (it, 16, 2));
        let size = rest.chars().take(size).take_while(|it| it.is_digit(radix)).count();
        bytes.push(
            u8::from_str_radix(&rest[..size], radix).map_err(|_| Invalid::new("invalid escape"))?,
        );
        text = &rest[size..];
    }
    bytes.extend(text.as_bytes());
    Ok(bytes)
}

pub(super) fn quote(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' | '\n' | '\r' | '\t' => text.extend(character.escape_default()),
                _ if character.is_ascii_control() => {
                    _ = write!(text, "\\{:03o}", u32::from(character))
                }
                _ => text.push(character),
            }
        }
        chunk.invalid().iter().for_each(|it| _ = write!(text, "\\{it:03o}"));
    }
    text + "\""
}
