//! What an operator decides about groups.

use std::borrow::Cow;
use std::str::FromStr;

use super::consumer::ConsumerSettings;
use crate::metadata::MetadataImage;
use crate::metadata::config::GroupSettings;
use crate::types::TimestampMs;

/// "group.consumer.migration.policy": whether groups change their kind while they have members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MigrationPolicy {
    /// From the classic protocol, when a member of the consumer protocol joins.
    pub upgrades: bool,
    /// Back to it, when the last such member has gone.
    pub downgrades: bool,
}

/// Names in quotes are config keys. Times are in milliseconds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupConfig {
    /// "group.min.session.timeout.ms"
    pub session_timeout_min_ms: i32,
    /// "group.max.session.timeout.ms"
    pub session_timeout_max_ms: i32,
    /// "group.initial.rebalance.delay.ms"
    pub initial_rebalance_delay_ms: i32,
    /// "group.max.size"
    pub size_max: usize,
    /// "offset.metadata.max.bytes"
    pub metadata_size_max: usize,
    /// "offsets.retention.minutes", in milliseconds
    pub retention_ms: TimestampMs,
    /// "offsets.retention.check.interval.ms"
    pub retention_check_ms: TimestampMs,
    /// "group.consumer.*": of groups whose assignment is made here, unless they have configs of their own.
    pub consumer: ConsumerSettings,
    pub migration: MigrationPolicy,
}

impl Default for MigrationPolicy {
    fn default() -> Self {
        Self { upgrades: true, downgrades: true }
    }
}

impl FromStr for MigrationPolicy {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (upgrades, downgrades) = match text.to_ascii_lowercase().as_str() {
            "bidirectional" => (true, true),
            "upgrade" => (true, false),
            "downgrade" => (false, true),
            "disabled" => (false, false),
            _ => return Err("must be bidirectional, upgrade, downgrade or disabled"),
        };
        Ok(Self { upgrades, downgrades })
    }
}

impl GroupConfig {
    /// What holds for one consumer group.
    pub(super) fn consumer_settings(
        &self,
        settings: &GroupSettings,
        group: &str,
        image: &MetadataImage,
    ) -> Cow<'_, ConsumerSettings> {
        let (own, of_all) = (&settings.of(image, group).consumer, &self.consumer);
        if own.session_timeout_ms.is_none() && own.heartbeat_interval_ms.is_none() {
            return Cow::Borrowed(of_all);
        }
        Cow::Owned(ConsumerSettings {
            session_timeout_ms: own.session_timeout_ms.unwrap_or(of_all.session_timeout_ms),
            heartbeat_interval_ms: own
                .heartbeat_interval_ms
                .unwrap_or(of_all.heartbeat_interval_ms),
            ..of_all.clone()
        })
    }
}

impl Default for GroupConfig {
    /// Kafka's.
    fn default() -> Self {
        Self {
            session_timeout_min_ms: 6_000,
            session_timeout_max_ms: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            size_max: usize::MAX,
            metadata_size_max: 4096,
            retention_ms: 7 * 24 * 3_600_000,
            retention_check_ms: 600_000,
            consumer: ConsumerSettings::default(),
            migration: MigrationPolicy::default(),
        }
    }
}
