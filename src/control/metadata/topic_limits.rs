//! Limits on the topics of a name or prefix (`docs/topics.md`, "Limit a prefix"), and what those topics use of them.

use std::cmp::Reverse;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::config::schemas::SCHEMAS_TOPIC;
use super::envelope::Row;
use super::protection::Scope;
use super::{InternalTopic, MetadataImage, TopicImage};
use crate::protocol::envelope::{Message, Schema};
use crate::types::NodeId;
use crate::types::text::count;
use crate::types::units::{duration_ms, with_unit};

/// The retention of a topic that no age ends.
pub const FOREVER: i64 = i64::MAX;
/// The topic configs that decide the retention which a limit measures.
pub const RETENTION_KEYS: [&str; 3] = ["cleanup.policy", "retention.ms", "min.compaction.lag.ms"];
/// The most topics that a sentence lists by name.
const NAMES_MAX: usize = 10;

/// The limits of a topic or a prefix. One that is null does not apply.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Limits {
    /// The most partitions of all the topics together.
    pub max_partitions: Option<u32>,
    /// The fewest replicas of each partition.
    pub min_replication_factor: Option<u16>,
    /// The highest `retention.ms`. For a topic that is only compacted, the highest `min.compaction.lag.ms`.
    pub max_retention_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LimitKind {
    MaxPartitions,
    MinReplicationFactor,
    MaxRetentionMs,
}

impl LimitKind {
    pub const ALL: [Self; 3] =
        [Self::MaxPartitions, Self::MinReplicationFactor, Self::MaxRetentionMs];

    /// The flag of `kontiki topic limit` and `kontiki topic unlimit`.
    pub fn flag(self) -> &'static str {
        match self {
            Self::MaxPartitions => "--max-partitions",
            Self::MinReplicationFactor => "--min-replication-factor",
            Self::MaxRetentionMs => "--max-retention",
        }
    }
}

/// A retention as the command line takes it, such as `30d`, or "forever".
pub fn retention_text(ms: i64) -> String {
    if ms < 0 || ms == FOREVER {
        return "forever".to_owned();
    }
    with_unit("retention.ms", &ms.to_string()).unwrap_or_else(|| format!("{ms}ms"))
}

/// Parses a retention such as `30d`. It needs a unit, because a plain `30` would mean milliseconds.
pub fn parse_retention(text: &str) -> Result<i64, String> {
    duration_ms(text).ok_or_else(|| format!("{text:?} is not a period such as 90m, 12h or 30d"))
}

impl Limits {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn partitions(&self) -> Option<usize> {
        self.max_partitions.map(|it| usize::try_from(it).unwrap_or(usize::MAX))
    }

    pub fn factor(&self) -> Option<usize> {
        self.min_replication_factor.map(usize::from)
    }

    /// One limit in words, such as "at most 200 partitions". `None` if it is not set.
    pub fn text_of(&self, kind: LimitKind) -> Option<String> {
        Some(match kind {
            LimitKind::MaxPartitions => {
                format!("at most {}", count(self.partitions()?, "partition"))
            }
            LimitKind::MinReplicationFactor => {
                format!("at least {}", count(self.factor()?, "replica"))
            }
            LimitKind::MaxRetentionMs => {
                format!("retention of at most {}", retention_text(self.max_retention_ms?))
            }
        })
    }

    /// The topics that break the limit `kind`, each with its figure. For the sum of partitions, these are all topics,
    /// the largest first.
    pub fn breakers<'a>(
        &self,
        kind: LimitKind,
        topics: &[(&'a str, Extent)],
    ) -> Vec<(&'a str, String)> {
        let mut topics = topics.to_vec();
        let is_over = self.partitions().is_some_and(|max| partition_sum(&topics) > max);
        if kind == LimitKind::MaxPartitions {
            topics.sort_by_key(|(_, it)| Reverse(it.partitions));
        }
        let figure = |it: Extent| match kind {
            LimitKind::MaxPartitions => is_over.then(|| it.partitions.to_string()),
            LimitKind::MinReplicationFactor => {
                (it.factor < self.factor()?).then(|| it.factor.to_string())
            }
            LimitKind::MaxRetentionMs => {
                (it.retention_ms > self.max_retention_ms?).then(|| retention_text(it.retention_ms))
            }
        };
        topics.into_iter().filter_map(|(name, it)| Some((name, figure(it)?))).collect()
    }

    /// A sentence for each limit that `topics` exceed. It names only the topics that `is_visible` accepts.
    pub fn excesses(
        &self,
        scope: &Scope,
        topics: &[(&str, Extent)],
        is_visible: &dyn Fn(&str) -> bool,
    ) -> Vec<String> {
        let sentence = |kind| {
            let (limit, breakers) = (self.text_of(kind)?, self.breakers(kind, topics));
            let visible = breakers.iter().filter(|(name, _)| is_visible(name)).take(NAMES_MAX);
            let mut names = Vec::from_iter(visible.map(|(name, it)| format!("{name} ({it})")));
            if let others @ 1.. = breakers.len() - names.len() {
                names.push(count(others, "other topic"));
            }
            let sum = match kind {
                LimitKind::MaxPartitions => format!(" with {}", partition_sum(topics)),
                _ => String::new(),
            };
            let names = names.join(", ");
            (!breakers.is_empty())
                .then(|| format!("{scope} exceeds its limit ({limit}){sum}: {names}"))
        };
        LimitKind::ALL.into_iter().filter_map(sentence).collect()
    }
}

impl fmt::Display for Limits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts = Vec::from_iter(LimitKind::ALL.into_iter().filter_map(|it| self.text_of(it)));
        f.write_str(&if texts.is_empty() { "no limits".to_owned() } else { texts.join(", ") })
    }
}

impl Message for Limits {
    const SCHEMA: Schema = Schema { name: "Limits", number: 155, version: 1, level: 8 };
}

impl Row for Limits {
    type Key = Scope;

    fn describe(_: &MetadataImage, scope: &Scope, row: Option<&Self>) -> Option<String> {
        Some(format!("{scope}: {}", row.copied().unwrap_or_default()))
    }
}

/// The figures of one topic that limits apply to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    pub partitions: usize,
    /// The fewest replicas that a partition will have when its reassignment has ended.
    pub factor: usize,
    /// The longest retention on any broker, or [`FOREVER`].
    pub retention_ms: i64,
    /// The topic config that `retention_ms` comes from.
    pub retention_key: &'static str,
}

pub fn partition_sum(topics: &[(&str, Extent)]) -> usize {
    topics.iter().map(|(_, it)| it.partitions).sum()
}

/// Whether limits apply to the topic. The cluster needs its own topics, whatever a prefix allows.
pub fn is_limitable(topic: &str) -> bool {
    InternalTopic::of_name(topic).is_none() && topic != SCHEMAS_TOPIC
}

impl MetadataImage {
    /// The limits that apply to the name `topic`: its own, then those of its prefixes, longest first.
    pub fn limits_of(&self, topic: &str) -> Vec<(Scope, Limits)> {
        let rows = self.rows::<Limits>();
        if rows.is_empty() || !is_limitable(topic) {
            return Vec::new();
        }
        Scope::all_over(topic).filter_map(|it| rows.get(&it).map(|limits| (it, limits))).collect()
    }

    /// The existing topics that a limit of `scope` applies to, in order.
    pub(crate) fn limited_topics<'a>(
        &'a self,
        scope: &'a Scope,
    ) -> impl Iterator<Item = &'a TopicImage> {
        let names = self.topics_in(scope).filter(|name| is_limitable(name));
        names.filter_map(|name| self.topic(name)).map(|topic| &**topic)
    }

    pub fn extents_in<'a>(&'a self, scope: &'a Scope) -> Vec<(&'a str, Extent)> {
        self.limited_topics(scope).map(|topic| (&*topic.name, self.extent(topic))).collect()
    }

    pub(crate) fn extent(&self, topic: &TopicImage) -> Extent {
        let factors = topic.partitions.iter().map(|it| it.replicas.len() - it.removing.len());
        let (retention_ms, retention_key) = self.longest_retention(&topic.name);
        let (partitions, factor) = (topic.partitions.len(), factors.min().unwrap_or(0));
        Extent { partitions, factor, retention_ms, retention_key }
    }

    /// The retention of the name `topic`, and the config that sets it. A topic that is only
    /// compacted keeps the last record of each key by design, so its retention is that of the overwritten records.
    pub(crate) fn longest_retention(&self, topic: &str) -> (i64, &'static str) {
        let settings = self.configured_settings(topic, NodeId::NONE);
        match (settings.cleanup_policy.delete, settings.cleanup_policy.compact) {
            (true, _) if settings.retention_ms < 0 => (FOREVER, "retention.ms"),
            (true, _) => (settings.retention_ms, "retention.ms"),
            (false, true) => (settings.min_compaction_lag_ms, "min.compaction.lag.ms"),
            (false, false) => (FOREVER, "cleanup.policy"),
        }
    }
}
