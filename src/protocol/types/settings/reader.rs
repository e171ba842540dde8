//! Parses settings from text into typed values, and collects what is wrong with them.
//!
//! Invariant: a method that cannot parse a value records a problem that names the key and the value. It then returns a
//! placeholder, so that all problems are found in one pass; the caller must discard the result if there are any.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use super::keys::KEYS;
use super::{Kind, find};
use crate::types::gather::Gather;

pub const INT_MAX: i64 = i32::MAX as i64;

/// Reads typed settings and collects all problems. The type does not implement `Debug`, because the
/// values include passwords.
pub struct Reader<'a> {
    /// The settings that were given explicitly. All other settings have their defaults.
    pub set: BTreeMap<&'a str, &'a str>,
    pub problems: Vec<String>,
    /// Names each given setting whose value is valid, but was replaced with the nearest usable one.
    pub adjustments: Vec<String>,
}

impl<'a> Reader<'a> {
    /// Creates a reader that treats every entry of `texts` as given.
    pub fn new(texts: &'a BTreeMap<String, String>) -> Self {
        let set = texts.iter().map(|(key, value)| (key.as_str(), value.as_str())).gather();
        Self { set, problems: Vec::new(), adjustments: Vec::new() }
    }

    /// Runs `read` on the settings and returns its result, or all the problems that it found.
    pub fn read<T>(
        texts: &'a BTreeMap<String, String>,
        read: impl FnOnce(&mut Self) -> T,
    ) -> Result<T, Vec<String>> {
        let mut reader = Self::new(texts);
        let value = read(&mut reader);
        if reader.problems.is_empty() { Ok(value) } else { Err(reader.problems) }
    }

    /// Returns the setting's given value, or else Kontiki's default, or else Kafka's default.
    pub fn text(&self, name: &str) -> &'a str {
        let default = || match KEYS.iter().find(|key| key.name == name) {
            Some(key) => key.default,
            None => find(name).and_then(|setting| setting.default).unwrap_or(""),
        };
        self.set.get(name).copied().unwrap_or_else(default)
    }

    pub fn parsed<T: FromStr<Err: fmt::Display>>(&mut self, name: &str, otherwise: T) -> T {
        let text = self.text(name);
        text.trim().parse().unwrap_or_else(|error| {
            let missing = text.is_empty() && !self.set.contains_key(name);
            self.problems.push(if missing {
                format!("{name} must be set")
            } else {
                format!("{name}={text}: {error}")
            });
            otherwise
        })
    }

    /// Reads a boolean setting: `true` or `false`, ignoring case.
    pub fn boolean(&mut self, name: &str) -> bool {
        let text = self.text(name);
        let canonical = Kind::Boolean.canonical(text);
        self.problems.extend(canonical.as_ref().err().map(|it| format!("{name}={text}: {it}")));
        canonical.is_ok_and(|value| value == "true")
    }

    /// Reads an integer setting that must lie within the inclusive `bounds`. The bounds must fit in `T`.
    pub fn number<T: TryFrom<i64> + Default>(
        &mut self,
        name: &str,
        bounds: RangeInclusive<i64>,
    ) -> T {
        let problems = self.problems.len();
        let number = self.parsed(name, *bounds.start());
        let inside = Some(number).filter(|number| bounds.contains(number));
        if inside.is_none() && problems == self.problems.len() {
            let (low, high) = (bounds.start(), bounds.end());
            self.problems.push(format!("{name}={number}: must be between {low} and {high}"));
        }
        inside.and_then(|number| T::try_from(number).ok()).unwrap_or_default()
    }

    /// As [`Reader::number`]; `None` if the setting was not given.
    pub fn optional<T: TryFrom<i64> + Default>(
        &mut self,
        name: &str,
        bounds: RangeInclusive<i64>,
    ) -> Option<T> {
        self.set.contains_key(name).then(|| self.number(name, bounds))
    }

    /// Reads an integer setting that must be at least `lowest`, and clamps it to `usable`.
    pub fn clamped<T: TryFrom<i64> + Default>(
        &mut self,
        name: &str,
        lowest: i64,
        usable: RangeInclusive<i64>,
    ) -> T {
        let number: i64 = self.number(name, lowest..=i64::MAX);
        let used = number.clamp(*usable.start(), *usable.end());
        if used != number && self.set.contains_key(name) {
            let bound = if used < number { "highest" } else { "lowest" };
            self.adjustments
                .push(format!("{name}={number} counts as {used}, the {bound} usable value"));
        }
        T::try_from(used).unwrap_or_default()
    }

    /// Reads a duration setting, given in milliseconds and at least 1.
    pub fn duration(&mut self, name: &str) -> Duration {
        Duration::from_millis(self.clamped(name, 1, 1..=INT_MAX))
    }
}
