//! The regular expressions of subscriptions, and the topics that they match.
//!
//! A member chooses its expression, so compiling and matching it can take long. The request does both before it takes
//! its turn at the coordinator, which then matches only the topics that have come since.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use regex::Regex;

use crate::controller::Refusal;
use crate::metadata::deleted::TopicNames;
use crate::protocol::ErrorCode;

/// Most bytes of a regular expression: records have no room for a longer one.
const TEXT_SIZE_MAX: usize = 0x7fff;
/// Most bytes of a compiled regular expression.
const REGEX_SIZE_MAX: usize = 1 << 20;

/// A regular expression, and the topics among `names` that it matches.
#[derive(Debug, Clone)]
pub struct Matches {
    regex: Result<Regex, Refusal>,
    names: TopicNames,
    matched: BTreeSet<Arc<str>>,
}

impl Matches {
    pub fn new(pattern: &str, names: &TopicNames) -> Self {
        let regex = compile(pattern);
        let matched = names.keys().filter(|name| regex.as_ref().is_ok_and(|it| it.is_match(name)));
        Self { matched: matched.cloned().collect(), regex, names: names.clone() }
    }

    pub(super) fn check(&self) -> Result<(), Refusal> {
        self.regex.as_ref().map(drop).map_err(Refusal::clone)
    }

    /// Members are let in only with valid expressions; of what an earlier release let in, nothing matches.
    pub(super) fn among(&self, names: &TopicNames) -> BTreeSet<Arc<str>> {
        let mut matched = self.matched.clone();
        for change in self.names.diff(names) {
            match change {
                DiffItem::Add(name, _) if self.regex.as_ref().is_ok_and(|it| it.is_match(name)) => {
                    matched.insert(name.clone());
                }
                DiffItem::Remove(name, _) => _ = matched.remove(name),
                _ => {}
            }
        }
        matched
    }
}

/// The regular expressions that a member's request resolves.
#[derive(Clone, Copy, Default)]
#[expect(missing_debug_implementations, reason = "it holds a function")]
pub struct RegexScope<'a> {
    /// If set, only the member's own, over the topics that its principal may describe. Otherwise those of all members.
    pub is_visible: Option<&'a dyn Fn(&str) -> bool>,
    /// Those that the request has matched already; see `GroupShard::unmatched_patterns`.
    pub ready: Option<&'a BTreeMap<Arc<str>, Matches>>,
}

impl RegexScope<'_> {
    pub(crate) fn is_ready(&self, pattern: &str) -> bool {
        self.ready.is_some_and(|it| it.contains_key(pattern))
    }

    pub(super) fn matches(&self, pattern: &str) -> Cow<'_, Matches> {
        let ready = self.ready.and_then(|it| it.get(pattern));
        ready.map_or_else(|| Cow::Owned(Matches::new(pattern, &TopicNames::new())), Cow::Borrowed)
    }
}

/// A regular expression in RE2's syntax, made to match whole names.
fn compile(pattern: &str) -> Result<Regex, Refusal> {
    let refusal = |message: String| Refusal::new(ErrorCode::InvalidRegularExpression, message);
    if pattern.len() > TEXT_SIZE_MAX {
        return Err(refusal(format!("A regular expression is longer than {TEXT_SIZE_MAX} bytes.")));
    }
    crate::types::pattern::whole_match(pattern, REGEX_SIZE_MAX)
        .map_err(|error| refusal(format!("invalid regular expression {pattern:?}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_that_have_come_and_gone_since_the_match_are_followed() {
        let names =
            |all: [&str; 3]| TopicNames::from_iter(all.map(|it| (it, crate::types::TopicId::ZERO)));
        let matches = Matches::new("a.*", &names(["a1", "a2", "b1"]));
        assert_eq!(matches.among(&names(["a2", "a3", "b2"])), ["a2".into(), "a3".into()].into());
    }

    #[test]
    fn a_regular_expression_matches_whole_names() {
        for (pattern, name, matches) in [
            ("orders", "orders", true),
            ("orders", "orders-1", false),
            ("a|ab", "ab", true),
            (r"(?i)ORD.*", "orders", true),
            (r"\Qa.b\E.*", "a.bc", true),
            (r"\Qa.b\E.*", "axbc", false),
            (r"\Qa.", "a.", true),
            (".*", "", true),
            ("", "", true),
            ("", "a", false),
        ] {
            assert_eq!(compile(pattern).unwrap().is_match(name), matches, "{pattern} {name}");
        }
        for invalid in ["(", "a)|(b", "[", "a{1001,1000}", r"(a{1000}){1000}"] {
            let refusal = compile(invalid).unwrap_err();
            assert_eq!(refusal.code, ErrorCode::InvalidRegularExpression, "{invalid}");
        }
    }
}
