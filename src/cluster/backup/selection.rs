//! Which topics and which settings a backup or a restore covers.

use serde::{Deserialize, Serialize};

use super::{Error, Result, some_of};
use crate::types::nearest;

/// What a backup holds besides topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Part {
    Groups,
    BrokerConfigs,
    Acls,
    Quotas,
}

impl Part {
    pub const ALL: [Self; 4] = [Self::Groups, Self::BrokerConfigs, Self::Acls, Self::Quotas];

    pub fn name(self) -> &'static str {
        match self {
            Self::Groups => "groups",
            Self::BrokerConfigs => "broker-configs",
            Self::Acls => "acls",
            Self::Quotas => "quotas",
        }
    }
}

/// The topics and other parts that a backup or restore covers. A topic pattern is a name, or a
/// prefix followed by `*`.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    /// Patterns of the topics to include. If empty, all topics are included.
    pub topics: Vec<String>,
    pub excluded: Vec<String>,
    pub skipped: Vec<Part>,
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

impl Selection {
    pub(super) fn has_topic(&self, name: &str) -> bool {
        let any = |patterns: &[String]| patterns.iter().any(|pattern| matches(pattern, name));
        (self.topics.is_empty() || any(&self.topics)) && !any(&self.excluded)
    }

    /// The prefixes of all include and exclude patterns that end in `*`.
    pub(super) fn prefixes(&self) -> Vec<&str> {
        self.topics.iter().chain(&self.excluded).filter_map(|it| it.strip_suffix('*')).collect()
    }

    pub(super) fn has(&self, part: Part) -> bool {
        !self.skipped.contains(&part)
    }

    /// Fails if an include pattern matches none of the topic `names`. Returns a warning for each
    /// exclude pattern that matches none.
    pub(super) fn check(&self, names: &[&str], place: &str) -> Result<Vec<String>> {
        let is_unused = |pattern: &&String| !names.iter().any(|name| matches(pattern, name));
        if let Some(pattern) = self.topics.iter().find(is_unused) {
            let hint = match nearest(pattern, names.iter().copied()) {
                Some(name) => format!(" (did you mean {name}?)"),
                None if names.is_empty() => String::new(),
                None => format!(" (it has {})", some_of(names)),
            };
            return Err(Error::Refused(format!(
                "--topic {pattern:?} matches no topic in {place}{hint}"
            )));
        }
        let unused = self.excluded.iter().filter(is_unused);
        Ok(unused.map(|it| format!("--exclude-topic {it:?} matches no topic in {place}")).collect())
    }
}
