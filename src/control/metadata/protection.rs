//! Protections: topic names and prefixes whose records no request may delete (`docs/topics.md`, "Protect a topic").
//!
//! A protection is a metadata row and not a topic config, because tools that reconcile configs remove unknown ones.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::MetadataImage;
use super::envelope::Row;
use crate::protocol::envelope::{Message, Schema};

/// The topics that a protection or a limit covers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "TopicScope")]
pub enum Scope {
    /// The topic of this name.
    Topic(String),
    /// All topics whose names begin with this text, including later ones.
    Prefix(String),
}

impl Scope {
    /// The scope that exactly one of `topic` and `prefix` names.
    pub fn one_of(topic: Option<String>, prefix: Option<String>) -> Option<Self> {
        topic.map(Self::Topic).xor(prefix.map(Self::Prefix))
    }

    /// The scopes that cover the name `topic`: its own, then its prefixes, longest first.
    pub(super) fn all_over(topic: &str) -> impl Iterator<Item = Self> {
        let prefixes = (1..=topic.len()).rev().filter_map(|end| topic.get(..end));
        let prefixes = prefixes.map(|it| Self::Prefix(it.to_owned()));
        [Self::Topic(topic.to_owned())].into_iter().chain(prefixes)
    }

    /// The topic's name, or the prefix.
    pub fn name(&self) -> &str {
        let (Self::Topic(name) | Self::Prefix(name)) = self;
        name
    }

    /// The command `kontiki topic VERB` for this scope, with `flags`.
    pub fn command(&self, verb: &str, flags: &str) -> String {
        let arguments = match self {
            Self::Topic(name) if name.starts_with('-') => format!("{flags} -- {name}"),
            Self::Topic(name) => format!("{name} {flags}"),
            Self::Prefix(it) if it.starts_with('-') => format!("--prefix={it} {flags}"),
            Self::Prefix(prefix) => format!("--prefix {prefix} {flags}"),
        };
        format!("kontiki topic {verb} {}", arguments.trim())
    }

    /// The command that removes this protection.
    pub fn lifting_command(&self) -> String {
        self.command("unprotect", "")
    }

    pub fn covers(&self, topic: &str) -> bool {
        match self {
            Self::Topic(name) => name == topic,
            Self::Prefix(prefix) => topic.starts_with(prefix),
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name}"),
            Self::Prefix(prefix) => write!(f, "prefix {prefix}"),
        }
    }
}

/// The row that protects the topics of its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protection;

impl Message for Protection {
    const SCHEMA: Schema = Schema { name: "Protection", number: 130, version: 1, level: 8 };
}

impl Row for Protection {
    type Key = Scope;

    fn describe(_: &MetadataImage, scope: &Scope, row: Option<&Self>) -> Option<String> {
        Some(format!("{scope} is {}protected", if row.is_some() { "" } else { "no longer " }))
    }
}

impl MetadataImage {
    /// The protections that cover the name `topic`: its own, then those of its prefixes, longest first.
    pub fn protections_of(&self, topic: &str) -> Vec<Scope> {
        let rows = self.rows::<Protection>();
        if rows.is_empty() {
            return Vec::new();
        }
        Scope::all_over(topic).filter(|it| rows.get(it).is_some()).collect()
    }

    /// The names of the existing topics that `scope` covers, in order.
    pub fn topics_in<'a>(&'a self, scope: &'a Scope) -> impl Iterator<Item = &'a str> {
        let names = self.topic_ids.range(std::sync::Arc::<str>::from(scope.name())..);
        names.map(|(name, _)| &**name).take_while(|name| scope.covers(name))
    }
}
