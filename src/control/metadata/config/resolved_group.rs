//! The parsed configs that apply to one group on one broker. [`GroupSettings::of`] caches them until a config changes.
//!
//! Every value was validated on entry: by the controller if it is dynamic, and at the broker's start if it is static.

use super::group_values::reset_duration_ms;
use super::{GroupSettings, list_items};
use crate::metadata::MetadataImage;
use crate::types::ConfigResource;

#[derive(Debug)]
pub struct ResolvedGroup {
    pub consumer: ConsumerValues,
    pub share: ShareValues,
    pub dead_letters: DeadLetterValues,
    pub streams: StreamsValues,
}

#[derive(Debug)]
pub struct ConsumerValues {
    pub(crate) assignment_interval_ms: i64,
    /// The group's own `consumer.session.timeout.ms`. If `None`, the broker's value in `GroupConfig` applies.
    pub session_timeout_ms: Option<i32>,
    /// The group's own `consumer.heartbeat.interval.ms`. If `None`, the broker's value applies.
    pub heartbeat_interval_ms: Option<i32>,
}

#[derive(Debug)]
pub struct ShareValues {
    pub session_timeout_ms: i64,
    pub heartbeat_interval_ms: i64,
    pub(crate) assignment_interval_ms: i64,
    pub lock_ms: i32,
    pub deliveries_max: i16,
    pub locks_max: i64,
    pub may_renew: bool,
    pub committed_only: bool,
    pub offset_reset: OffsetReset,
    /// The maximum number of members in the group.
    pub size_max: i64,
    /// The maximum number of share sessions on the broker, over all groups.
    pub sessions_max: i64,
}

impl ShareValues {
    pub const SESSIONS_MAX: &str = "group.share.max.share.sessions";
}

/// The value of `share.auto.offset.reset`: where a share group starts in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    ByDuration { age_ms: i64 },
}

#[derive(Debug)]
pub struct DeadLetterValues {
    /// The name of the dead letter topic. Empty if the group has no dead letter queue.
    pub topic: String,
    /// The prefix that the broker requires in the name of a dead letter topic.
    pub prefix: String,
    pub creates_topic: bool,
    pub copies_records: bool,
}

impl DeadLetterValues {
    pub const TOPIC: &str = "errors.deadletterqueue.topic.name";
    pub const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
    pub const CREATES_TOPIC: &str = "errors.deadletterqueue.auto.create.topics.enable";
}

#[derive(Debug)]
pub struct StreamsValues {
    /// The value of `group.coordinator.rebalance.protocols` if it omits `streams`. `None` if streams groups are
    /// enabled.
    pub(crate) disabled_by: Option<String>,
    pub session_timeout_ms: i64,
    pub heartbeat_interval_ms: i32,
    pub(crate) initial_rebalance_delay_ms: i64,
    pub(crate) assignment_interval_ms: i64,
    pub(crate) task_offset_interval_ms: i32,
    pub(crate) acceptable_recovery_lag: i64,
    pub(crate) standby_replicas: usize,
    pub(crate) rack_aware_tags: Vec<String>,
    pub size_max: usize,
}

impl StreamsValues {
    pub(crate) const PROTOCOLS: &str = "group.coordinator.rebalance.protocols";
}

impl ResolvedGroup {
    pub(super) fn parse(settings: &GroupSettings, image: &MetadataImage, group: &str) -> Self {
        let source = Source { settings, image, group };
        Self {
            consumer: source.consumer(),
            share: source.share(),
            dead_letters: source.dead_letters(),
            streams: source.streams(),
        }
    }
}

struct Source<'a> {
    settings: &'a GroupSettings,
    image: &'a MetadataImage,
    group: &'a str,
}

impl Source<'_> {
    fn consumer(&self) -> ConsumerValues {
        let own = self.image.configs.get(&ConfigResource::Group(self.group.into()));
        let own = |key: &str| own?.contains_key(key).then(|| self.int(key));
        ConsumerValues {
            assignment_interval_ms: self.number("consumer.assignment.interval.ms"),
            session_timeout_ms: own("consumer.session.timeout.ms"),
            heartbeat_interval_ms: own("consumer.heartbeat.interval.ms"),
        }
    }

    fn share(&self) -> ShareValues {
        let reset = self.text("share.auto.offset.reset");
        ShareValues {
            session_timeout_ms: self.number("share.session.timeout.ms"),
            heartbeat_interval_ms: self.number("share.heartbeat.interval.ms"),
            assignment_interval_ms: self.number("share.assignment.interval.ms"),
            lock_ms: self.int("share.record.lock.duration.ms"),
            deliveries_max: self.int("share.delivery.count.limit").try_into().unwrap_or(i16::MAX),
            locks_max: self.number("share.partition.max.record.locks"),
            may_renew: is_true(self.text("share.renew.acknowledge.enable")),
            committed_only: self
                .text("share.isolation.level")
                .eq_ignore_ascii_case("read_committed"),
            offset_reset: match reset_duration_ms(reset) {
                Some(age_ms) => OffsetReset::ByDuration { age_ms },
                None if reset.eq_ignore_ascii_case("earliest") => OffsetReset::Earliest,
                None => OffsetReset::Latest,
            },
            size_max: self.settings.broker_number(self.image, "group.share.max.size"),
            sessions_max: self.settings.broker_number(self.image, ShareValues::SESSIONS_MAX),
        }
    }

    fn dead_letters(&self) -> DeadLetterValues {
        let of_broker = |key| self.settings.broker_text(self.image, key);
        DeadLetterValues {
            topic: self.text(DeadLetterValues::TOPIC).to_owned(),
            prefix: of_broker(DeadLetterValues::PREFIX).to_owned(),
            creates_topic: is_true(of_broker(DeadLetterValues::CREATES_TOPIC)),
            copies_records: is_true(self.text("errors.deadletterqueue.copy.record.enable")),
        }
    }

    fn streams(&self) -> StreamsValues {
        let count = |number: i64| usize::try_from(number).unwrap_or_default();
        let tags = self.text("streams.rack.aware.assignment.tags");
        let protocols = self.settings.broker_text(self.image, StreamsValues::PROTOCOLS);
        let is_enabled = list_items(protocols).any(|it| it.eq_ignore_ascii_case("streams"));
        StreamsValues {
            disabled_by: (!is_enabled).then(|| protocols.to_owned()),
            session_timeout_ms: self.number("streams.session.timeout.ms"),
            heartbeat_interval_ms: self.int("streams.heartbeat.interval.ms"),
            initial_rebalance_delay_ms: self.number("streams.initial.rebalance.delay.ms"),
            assignment_interval_ms: self.number("streams.assignment.interval.ms"),
            task_offset_interval_ms: self.int("streams.task.offset.interval.ms"),
            acceptable_recovery_lag: self.number("streams.acceptable.recovery.lag"),
            standby_replicas: count(self.number("streams.num.standby.replicas")),
            rack_aware_tags: list_items(tags).map(str::to_owned).collect(),
            size_max: count(self.settings.broker_number(self.image, "group.streams.max.size")),
        }
    }

    fn text(&self, key: &str) -> &str {
        self.settings.text(self.image, self.group, key)
    }

    fn number(&self, key: &str) -> i64 {
        self.settings.number(self.image, self.group, key)
    }

    fn int(&self, key: &str) -> i32 {
        self.number(key).try_into().unwrap_or(i32::MAX)
    }
}

fn is_true(text: &str) -> bool {
    text.eq_ignore_ascii_case("true")
}
