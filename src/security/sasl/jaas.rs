//! The syntax of JAAS configurations: `sasl.jaas.config` values, and files with named sections.
//!
//! Invariant: a syntax error gives a position and never quotes the text, any part of which may be a password.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use super::Mechanism;
use crate::types::text_file;

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// One login module with its options.
#[derive(Clone, PartialEq, Eq)]
pub struct JaasEntry {
    module: String,
    pub(super) options: BTreeMap<String, String>,
    /// The setting or file section that this entry came from, for error messages.
    pub(super) origin: String,
}

impl JaasEntry {
    pub fn get(&self, option: &str) -> Option<&str> {
        self.options.get(option).map(String::as_str)
    }

    pub(crate) fn is_true(&self, option: &str) -> bool {
        self.get(option).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        self.options.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    pub fn origin(&self) -> &str {
        &self.origin
    }

    pub fn problem(&self, reason: impl Display) -> String {
        format!("{}: {reason}", self.origin)
    }

    /// Returns true if this entry uses the standard login module of `mechanism`. The module's Java package
    /// may be shaded or omitted.
    pub(super) fn serves(&self, mechanism: Mechanism) -> bool {
        let standard = match mechanism {
            Mechanism::Plain => "kafka.common.security.plain.",
            Mechanism::ScramSha256 | Mechanism::ScramSha512 => "kafka.common.security.scram.",
            Mechanism::OAuthBearer => "kafka.common.security.oauthbearer.",
            Mechanism::Gssapi => ".security.auth.module.",
        };
        let package = self.module.strip_suffix(mechanism.login_module());
        package.is_some_and(|package| package.is_empty() || package.ends_with(standard))
    }

    /// Returns the login module's class name. It is safe to show in messages: the parser found a control flag such as
    /// `required` after it, so it is not a misplaced password.
    pub(super) fn module(&self) -> &str {
        &self.module
    }
}

impl fmt::Debug for JaasEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JaasEntry").field("module", &self.module).finish_non_exhaustive()
    }
}

/// Formats a login module and its options as a `sasl.jaas.config` value.
pub fn format_entry<'a>(
    module: &str,
    options: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> String {
    let quote = |text: &str| {
        let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
        format!("\"{}\"", escaped.replace('\n', "\\n").replace('\r', "\\r"))
    };
    let options = options.into_iter().map(|(key, value)| [quote(key), quote(value)].join("="));
    format!("{module} required {};", options.collect::<Vec<_>>().join(" "))
}

/// Parses a value of `sasl.jaas.config`.
pub(super) fn parse_entry(text: &str) -> Result<JaasEntry, String> {
    Parser::run(text, |parser| {
        let entry = parser.entry()?;
        if parser.rest.is_empty() { Ok(entry) } else { Err("expected nothing after the first ;") }
    })
}

/// Parses a file into its sections.
pub(super) fn parse_file(text: &str) -> Result<BTreeMap<String, Vec<JaasEntry>>, String> {
    Parser::run(text, |parser| {
        let mut sections = BTreeMap::new();
        while !parser.rest.is_empty() {
            let name = parser.text("expected a section name such as KafkaServer")?;
            if sections.contains_key(&name) {
                return Err("the section is defined twice");
            }
            parser.require('{', "expected { after the section name")?;
            let mut entries = Vec::new();
            while !parser.take('}')? {
                if parser.rest.is_empty() {
                    return Err("expected }; at the end of the section");
                }
                entries.push(parser.entry()?);
            }
            parser.take(';')?;
            sections.insert(name, entries);
        }
        Ok(sections)
    })
}

type Parsed<T> = Result<T, &'static str>;

/// A parser for JAAS text. Between calls, `rest` starts with a token or is empty.
struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn run<T>(text: &'a str, parse: impl FnOnce(&mut Self) -> Parsed<T>) -> Result<T, String> {
        let mut parser = Self { rest: text };
        parser.advance(0).and_then(|()| parse(&mut parser)).map_err(|reason| {
            let before = &text[..text.len() - parser.rest.len()];
            let line = before.matches('\n').count() + 1;
            let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
            format!("invalid JAAS syntax at line {line}, column {column}: {reason}")
        })
    }

    fn entry(&mut self) -> Parsed<JaasEntry> {
        const FLAG: &str = "expected `required` after the login module";
        let module =
            self.word("expected the class name of a login module, without quotes")?.to_owned();
        if !FLAGS.contains(&self.word(FLAG)?.to_ascii_lowercase().as_str()) {
            return Err(FLAG);
        }
        let mut options = BTreeMap::new();
        while !self.take(';')? {
            let key = self.text("expected an option, or ; after the last option")?;
            self.require('=', "expected = after an option name; check the quotes and ; before it")?;
            options.insert(key, self.text("expected a value in double quotes")?);
        }
        Ok(JaasEntry { module, options, origin: String::new() })
    }

    /// Moves past `size` bytes, and past the spaces and comments after them.
    fn advance(&mut self, size: usize) -> Parsed<()> {
        text_file::check(&self.rest[..size])?;
        self.rest = &self.rest[size..];
        loop {
            self.rest = self.rest.trim_start_matches(is_space);
            if self.rest.starts_with("//") {
                self.rest = self.rest.trim_start_matches(|c| c != '\n' && c != '\r');
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                self.rest = comment.split_once("*/").ok_or("the comment has no end")?.1;
            } else {
                return Ok(());
            }
        }
    }

    fn take(&mut self, symbol: char) -> Parsed<bool> {
        if self.rest.starts_with(symbol) { self.advance(1).map(|()| true) } else { Ok(false) }
    }

    fn require(&mut self, symbol: char, expected: &'static str) -> Parsed<()> {
        self.take(symbol)?.then_some(()).ok_or(expected)
    }

    fn word(&mut self, expected: &'static str) -> Parsed<&'a str> {
        let word =
            self.rest.split(|c| is_space(c) || "{};=\"'/\\,".contains(c)).next().unwrap_or("");
        match word.chars().next().ok_or(expected)? {
            '#' => Err("comments start with //, not #"),
            '“' | '”' | '„' | '‘' | '’' => {
                Err("expected straight quotes, not typographic ones")
            }
            _ => self.advance(word.len()).map(|()| word),
        }
    }

    /// Parses a bare word, or a quoted string with the escapes of Java's `StreamTokenizer`.
    fn text(&mut self, expected: &'static str) -> Parsed<String> {
        const OPEN: &str = "the string has no closing quote on its line";
        let mut chars = self.rest.char_indices().peekable();
        let Some((_, quote @ ('"' | '\''))) = chars.next() else {
            return self.word(expected).map(str::to_owned);
        };
        let mut text = String::new();
        loop {
            text.push(match chars.next().ok_or(OPEN)? {
                (at, c) if c == quote => return self.advance(at + 1).map(|()| text),
                (_, '\n' | '\r') => return Err(OPEN),
                (_, '\\') => match chars.next().ok_or(OPEN)?.1 {
                    first @ '0'..='7' => {
                        let more = std::iter::from_fn(|| chars.next_if(|it| it.1.is_digit(8)));
                        let more = more.take(if first < '4' { 2 } else { 1 });
                        let digit = |c: char| c as u8 - b'0';
                        char::from(more.fold(digit(first), |code, (_, c)| code * 8 + digit(c)))
                    }
                    'a' => '\x07',
                    'b' => '\x08',
                    'f' => '\x0c',
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    'v' => '\x0b',
                    other => other,
                },
                (_, c) => c,
            });
        }
    }
}

fn is_space(c: char) -> bool {
    c <= ' ' || c.is_whitespace() || c == '\u{feff}'
}

/// Fuzz target: checks that every entry that parses is unchanged by formatting and parsing it again.
#[cfg(any(test, feature = "testing", fuzzing))]
pub fn fuzz(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let of_file = parse_file(&text).unwrap_or_default().into_values().flatten();
    for entry in of_file.chain(parse_entry(&text)) {
        assert_eq!(parse_entry(&format_entry(&entry.module, entry.options())), Ok(entry));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = r#"/* users */ KafkaServer {
        a.Module REQUIRED // the first
          user_a@b.c = "x;//\"\\\101\t\q" "user_b c"='é' debug=true debug=false;
        Other optional;
    };
    sasl_ssl.KafkaServer {}"#;

    #[test]
    fn files_have_comments_quotes_and_escapes() {
        for ending in ["\n", "\r\n", "\r"] {
            let sections = parse_file(&FILE.replace('\n', ending)).unwrap();
            assert_eq!(Vec::from_iter(sections.values().map(Vec::len)), [2, 0]);
            assert_eq!(
                Vec::from_iter(sections["KafkaServer"][0].options()),
                [("debug", "false"), ("user_a@b.c", "x;//\"\\A\tq"), ("user_b c", "é")]
            );
        }
        (0..=FILE.len()).for_each(|size| fuzz(&FILE.as_bytes()[..size]));
    }

    #[test]
    fn errors_give_the_position_and_no_text() {
        for (text, expected) in [
            ("M required p=\"hunter2\"", "column 23: expected an option, or ;"),
            ("M required\n p=\"hunter2;", "line 2, column 4: the string has no closing"),
            ("M required p=my hunter2;", "expected ="),
            ("M hunter2;", "`required`"),
            ("M required; p=hunter2;", "after the first ;"),
            ("M required p=“hunter2”;", "straight quotes"),
            ("M required #p=hunter2;", "comments start"),
            (
                "/* \u{fffd} */ M required p='hunter2\u{fffd}';",
                "column 22: the text is not valid UTF-8",
            ),
            ("M required /* hunter2", "no end"),
            ("'M required p=hunter2;'", "without quotes"),
        ] {
            let error = parse_entry(text).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
        assert!(parse_file("A {}; A {};").unwrap_err().contains("twice"));
    }
}
