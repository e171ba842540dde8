//! The configs that apply to one streams group.

use crate::metadata::MetadataImage;
use crate::metadata::config::{GroupSettings, list_items};
use crate::protocol::kafka::StreamsKeyValue;

/// Times are in milliseconds.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) session_timeout_ms: i64,
    pub(super) heartbeat_interval_ms: i32,
    pub(super) initial_rebalance_delay_ms: i64,
    pub(super) assignment_interval_ms: i64,
    pub(super) task_offset_interval_ms: i32,
    pub(super) acceptable_recovery_lag: i64,
    pub(super) standby_replicas: usize,
    pub(super) rack_aware_tags: Vec<String>,
    pub(super) size_max: usize,
}

impl Settings {
    pub(super) fn of(settings: &GroupSettings, image: &MetadataImage, group: &str) -> Self {
        let number = |key| settings.number(image, group, key);
        let interval = |key| i32::try_from(number(key)).unwrap_or(i32::MAX);
        let count = |number| usize::try_from(number).unwrap_or_default();
        let tags = settings.text(image, group, "streams.rack.aware.assignment.tags");
        Self {
            session_timeout_ms: number("streams.session.timeout.ms"),
            heartbeat_interval_ms: interval("streams.heartbeat.interval.ms"),
            initial_rebalance_delay_ms: number("streams.initial.rebalance.delay.ms"),
            assignment_interval_ms: number("streams.assignment.interval.ms"),
            task_offset_interval_ms: interval("streams.task.offset.interval.ms"),
            acceptable_recovery_lag: number("streams.acceptable.recovery.lag"),
            standby_replicas: count(number("streams.num.standby.replicas")),
            rack_aware_tags: list_items(tags).map(str::to_owned).collect(),
            size_max: count(settings.broker_number(image, "group.streams.max.size")),
        }
    }

    /// The configs that assignments depend on, as the group's record has them.
    pub(super) fn assignment_configs(&self) -> Vec<StreamsKeyValue> {
        let tags = self.rack_aware_tags.join(",");
        let configs = [
            ("num.standby.replicas", self.standby_replicas.to_string()),
            ("rack.aware.assignment.tags", tags),
        ];
        let set = configs.into_iter().filter(|(_, value)| !value.is_empty());
        set.map(|(key, value)| StreamsKeyValue { key: key.into(), value: value.into() }).collect()
    }
}
