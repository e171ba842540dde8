//! The topic configs that decide which records retention and compaction may delete, and how two sets of them compare.

use serde::{Deserialize, Serialize};

use super::defs::topic_def;
use super::topic::{CleanupPolicy, TopicConfig};
use crate::types::TimestampMs;

pub(super) const KEYS: [&str; 6] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
];

/// Whether `key` is a topic config of [`RetentionRules`], or the brokers' default for one.
pub fn is_retention_key(key: &str) -> bool {
    KEYS.iter().any(|it| *it == key || topic_def(it).and_then(|def| def.cluster_name) == Some(key))
}

/// In every number, a higher value keeps records longer. An unlimited retention is `i64::MAX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionRules {
    policy: CleanupPolicy,
    retention_ms: TimestampMs,
    retention_bytes: i64,
    delete_retention_ms: TimestampMs,
    min_compaction_lag_ms: TimestampMs,
    max_compaction_lag_ms: TimestampMs,
}

impl RetentionRules {
    /// Rules that delete nothing.
    pub const KEEP_ALL: Self = Self {
        policy: CleanupPolicy { compact: false, delete: false },
        retention_ms: 0,
        retention_bytes: 0,
        delete_retention_ms: 0,
        min_compaction_lag_ms: 0,
        max_compaction_lag_ms: 0,
    };

    pub fn of(config: &TopicConfig) -> Self {
        let limit = |value: i64| if value < 0 { i64::MAX } else { value };
        Self {
            policy: config.cleanup_policy,
            retention_ms: limit(config.retention_ms),
            retention_bytes: limit(config.retention_bytes),
            delete_retention_ms: config.delete_retention_ms,
            min_compaction_lag_ms: config.min_compaction_lag_ms,
            max_compaction_lag_ms: config.max_compaction_lag_ms,
        }
    }

    /// The rules that keep every record that `self` or `other` keeps.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self {
            policy: CleanupPolicy {
                compact: self.policy.compact && other.policy.compact,
                delete: self.policy.delete && other.policy.delete,
            },
            retention_ms: self.retention_ms.max(other.retention_ms),
            retention_bytes: self.retention_bytes.max(other.retention_bytes),
            delete_retention_ms: self.delete_retention_ms.max(other.delete_retention_ms),
            min_compaction_lag_ms: self.min_compaction_lag_ms.max(other.min_compaction_lag_ms),
            max_compaction_lag_ms: self.max_compaction_lag_ms.max(other.max_compaction_lag_ms),
        }
    }

    /// Whether these rules may delete a record that `other` keeps.
    pub fn is_stricter_than(self, other: Self) -> bool {
        self.union(other) != self
    }

    /// Returns `config` with these rules in place of its own.
    pub fn applied_to(self, config: &TopicConfig) -> TopicConfig {
        let limit = |value: i64| if value == i64::MAX { -1 } else { value };
        TopicConfig {
            cleanup_policy: self.policy,
            retention_ms: limit(self.retention_ms),
            retention_bytes: limit(self.retention_bytes),
            delete_retention_ms: self.delete_retention_ms,
            min_compaction_lag_ms: self.min_compaction_lag_ms,
            max_compaction_lag_ms: self.max_compaction_lag_ms,
            ..config.clone()
        }
    }

    /// The first config in which `new` breaks a promise of `self`: another cleanup policy, or a lower limit that the
    /// policy uses. `max.compaction.lag.ms` promises no record.
    pub fn loosened_key(&self, new: &Self) -> Option<&'static str> {
        let CleanupPolicy { compact, delete } = self.policy;
        let is_loosened = [
            new.policy != self.policy,
            delete && new.retention_ms < self.retention_ms,
            delete && new.retention_bytes < self.retention_bytes,
            compact && new.delete_retention_ms < self.delete_retention_ms,
            compact && new.min_compaction_lag_ms < self.min_compaction_lag_ms,
        ];
        KEYS.into_iter().zip(is_loosened).find_map(|(key, is_loosened)| is_loosened.then_some(key))
    }
}
