//! Regular expressions and replacements in the dialect of Java 17's `java.util.regex`, for principal mapping rules.
//!
//! A pattern is translated for `fancy_regex` with every class, flag and anchor written out explicitly, so that
//! library's own semantics never apply. A pattern that cannot be translated is an error.

mod class;
mod reader;
mod translate;

use fancy_regex::{Captures, Regex};

use self::translate::{Translation, translate};

#[derive(Debug)]
pub struct JavaRegex {
    anywhere: Regex,
    whole: Regex,
    /// For a pattern with `\G`: a variant in which `\G` never matches, for searches that start past
    /// the end of the previous match.
    detached: Option<Regex>,
    /// The name of each capturing group, if it has one, starting with group 1.
    names: Vec<Option<String>>,
}

#[derive(Debug)]
pub struct Replacement(Vec<Part>);

#[derive(Debug)]
enum Part {
    Literal(char),
    Group(usize),
}

/// Matching needed too much backtracking.
#[derive(Debug, thiserror::Error)]
#[error("a pattern takes too many steps; simplify it")]
pub struct TooCostly;

impl JavaRegex {
    pub fn new(java: &str) -> Result<Self, String> {
        let invalid = |reason: String| format!("the pattern {java} is not usable: {reason}");
        let Translation { pattern, names } = translate(java).map_err(invalid)?;
        let compile = |text: &str| Regex::new(text).map_err(|error| invalid(error.to_string()));
        let detached = pattern.contains(r"\G").then(|| compile(&pattern.replace(r"\G", "(?!)")));
        Ok(Self {
            anywhere: compile(&pattern)?,
            whole: compile(&format!(r"\A(?:{pattern})\z"))?,
            detached: detached.transpose()?,
            names,
        })
    }

    /// Returns true if the pattern matches the whole text, like Java's `matches`.
    pub fn matches(&self, text: &str) -> Result<bool, TooCostly> {
        self.whole.is_match(text).map_err(|_| TooCostly)
    }

    /// Parses a Java replacement string. Returns `None` where Java would throw an exception. If `is_lenient`, a `$`
    /// that does not start a group reference is literal.
    pub fn replacement(&self, java: &str, is_lenient: bool) -> Option<Replacement> {
        let (mut parts, mut rest) = (Vec::new(), java.chars());
        while let Some(character) = rest.next() {
            parts.push(match character {
                '\\' => Part::Literal(rest.next()?),
                '$' => match self.split_group(rest.as_str()) {
                    Some((group, after)) => {
                        rest = after.chars();
                        Part::Group(group)
                    }
                    None if is_lenient && !rest.as_str().starts_with('{') => Part::Literal('$'),
                    None => return None,
                },
                other => Part::Literal(other),
            });
        }
        Some(Replacement(parts))
    }

    /// Parses the group reference after a `$`: `{name}`, `{number}`, or the longest number that names a group. Returns
    /// the group number and the remaining text.
    fn split_group<'a>(&self, text: &'a str) -> Option<(usize, &'a str)> {
        let number = |digits: &str| digits.parse().ok().filter(|it| *it <= self.names.len());
        if let Some((name, rest)) = text.strip_prefix('{').and_then(|it| it.split_once('}')) {
            let named = self.names.iter().position(|it| it.as_deref() == Some(name));
            return Some((named.map(|at| at + 1).or_else(|| number(name))?, rest));
        }
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        (1..=digits).rev().find_map(|end| Some((number(&text[..end])?, &text[end..])))
    }

    /// Replaces up to `limit` matches. As in Java, an empty match may directly follow another match.
    pub fn replace(&self, text: &str, by: &Replacement, limit: usize) -> Result<String, TooCostly> {
        let (mut replaced, mut copied, mut start) = (String::new(), 0, 0);
        for _ in 0..limit {
            let regex = self.detached.as_ref().filter(|_| start > copied).unwrap_or(&self.anywhere);
            let groups = regex.captures_from_pos(text, start).map_err(|_| TooCostly)?;
            let Some((found, groups)) = groups.and_then(|it| Some((it.get(0)?, it))) else { break };
            replaced.push_str(&text[copied..found.start()]);
            by.expand(&groups, &mut replaced);
            copied = found.end();
            start = match text[copied..].chars().next() {
                _ if found.start() < copied => copied,
                Some(skipped) => copied + skipped.len_utf8(),
                None => break,
            };
        }
        Ok(replaced + &text[copied..])
    }
}

impl Replacement {
    fn expand(&self, groups: &Captures<'_, str>, text: &mut String) {
        for part in &self.0 {
            match part {
                Part::Literal(character) => text.push(*character),
                Part::Group(group) => {
                    text.push_str(groups.get(*group).map_or("", |it| it.as_str()))
                }
            }
        }
    }
}

/// Returns the test cases of `kind` from the results recorded from Java and Kafka, each split into its fields.
#[cfg(any(test, feature = "testing"))]
pub fn recorded(kind: &str) -> Vec<Vec<String>> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/stores/matrix/rules.txt");
    let text = std::fs::read_to_string(path).expect("a file of the repository");
    let visible = |field: &str| field.replace('␊', "\n").replace('␍', "\r").replace('␉', "\t");
    let lines = text.lines().filter_map(|line| line.strip_prefix(kind)?.strip_prefix(" ¦ "));
    let lines: Vec<_> = lines.map(|line| line.split(" ¦ ").map(visible).collect()).collect();
    assert!(lines.len() > 10);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_and_replace_as_in_java() {
        let mut wrong = Vec::new();
        for fields in recorded("pattern") {
            let [pattern, replacement, text, of_java] = &fields[..] else { panic!("{fields:?}") };
            let outcome = JavaRegex::new(pattern).ok().and_then(|regex| {
                let replaced = regex.replace(text, &regex.replacement(replacement, false)?, 999);
                Some(format!("{} '{}'", regex.matches(text).unwrap(), replaced.unwrap()))
            });
            if outcome.as_deref().unwrap_or("refused") != of_java {
                wrong.push(format!("{fields:?}: {outcome:?}"));
            }
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }

    #[test]
    fn what_cannot_be_translated_is_an_error() {
        let deep = ["(", "["].map(|it| it.repeat(100_000));
        for pattern in [r"\X", r"\b{g}", r"\N{SPACE}", r"\p{InGreek}", "(?c)a", &deep[0], &deep[1]]
        {
            assert!(JavaRegex::new(pattern).is_err(), "{pattern}");
        }
    }
}
