//! The table of Kafka 4.4's group configs, and the broker settings that bound them.
//!
//! The range of each config is the one that Kafka's default bounds allow. The broker setting named in `on_brokers`
//! gives the default for all groups.

use super::defs::ConfigKind::{Boolean, Choice, Int, List, Long};
use super::defs::{ConfigDef, config};

/// The definitions of all group configs, sorted by name.
pub(super) fn group_defs() -> &'static [ConfigDef] {
    GROUP_DEFS
}

/// Looks up the definition of a group config by its name.
pub fn group_def(name: &str) -> Option<&'static ConfigDef> {
    GROUP_DEFS.get(GROUP_DEFS.binary_search_by(|def| def.name.cmp(name)).ok()?)
}

/// The group config for which the broker setting `setting` gives the default, if there is one.
pub(super) fn defaulted_by(setting: &str) -> Option<&'static ConfigDef> {
    GROUP_DEFS.iter().find(|def| def.cluster_name == Some(setting))
}

/// Whether the broker's default for the group config `name` applies even if it lies outside the bounds.
pub(super) fn has_unbounded_default(name: &str) -> bool {
    matches!(name, "consumer.heartbeat.interval.ms" | "consumer.session.timeout.ms")
}

/// Returns true for a config that Kafka treats as internal: it is described only for a group that sets it.
pub(super) fn is_internal(def: &ConfigDef) -> bool {
    !def.implemented
        || ["streams.acceptable.recovery.lag", "streams.task.offset.interval.ms"]
            .contains(&def.name)
}

/// The broker settings that are the lower and the upper bound of a group config.
pub fn bound_settings(name: &str) -> [Option<&'static str>; 2] {
    BOUNDS
        .iter()
        .find(|(config, ..)| *config == name)
        .map_or([None; 2], |&(_, min, max)| [min, max])
}

/// The broker settings that give group configs their defaults and bounds.
pub(super) fn broker_settings() -> impl Iterator<Item = &'static str> {
    let defaults = GROUP_DEFS.iter().filter(|def| def.implemented).map(|def| def.cluster_name);
    defaults.chain(BOUNDS.iter().flat_map(|&(_, min, max)| [min, max])).flatten()
}

const BOUNDS: &[(&str, Option<&str>, Option<&str>)] = &[
    (
        "consumer.assignment.interval.ms",
        Some("group.consumer.min.assignment.interval.ms"),
        Some("group.consumer.max.assignment.interval.ms"),
    ),
    (
        "consumer.heartbeat.interval.ms",
        Some("group.consumer.min.heartbeat.interval.ms"),
        Some("group.consumer.max.heartbeat.interval.ms"),
    ),
    (
        "consumer.session.timeout.ms",
        Some("group.consumer.min.session.timeout.ms"),
        Some("group.consumer.max.session.timeout.ms"),
    ),
    (
        "share.assignment.interval.ms",
        Some("group.share.min.assignment.interval.ms"),
        Some("group.share.max.assignment.interval.ms"),
    ),
    (
        "share.delivery.count.limit",
        Some("group.share.min.delivery.count.limit"),
        Some("group.share.max.delivery.count.limit"),
    ),
    (
        "share.heartbeat.interval.ms",
        Some("group.share.min.heartbeat.interval.ms"),
        Some("group.share.max.heartbeat.interval.ms"),
    ),
    (
        "share.partition.max.record.locks",
        Some("group.share.min.partition.max.record.locks"),
        Some("group.share.max.partition.max.record.locks"),
    ),
    (
        "share.record.lock.duration.ms",
        Some("group.share.min.record.lock.duration.ms"),
        Some("group.share.max.record.lock.duration.ms"),
    ),
    (
        "share.session.timeout.ms",
        Some("group.share.min.session.timeout.ms"),
        Some("group.share.max.session.timeout.ms"),
    ),
    (
        "streams.assignment.interval.ms",
        Some("group.streams.min.assignment.interval.ms"),
        Some("group.streams.max.assignment.interval.ms"),
    ),
    (
        "streams.heartbeat.interval.ms",
        Some("group.streams.min.heartbeat.interval.ms"),
        Some("group.streams.max.heartbeat.interval.ms"),
    ),
    ("streams.num.standby.replicas", None, Some("group.streams.max.standby.replicas")),
    (
        "streams.session.timeout.ms",
        Some("group.streams.min.session.timeout.ms"),
        Some("group.streams.max.session.timeout.ms"),
    ),
    ("streams.task.offset.interval.ms", Some("group.streams.min.task.offset.interval.ms"), None),
];

const GROUP_DEFS: &[ConfigDef] = &[
    config("consumer.assignment.interval.ms", Int { min: 0, max: 15_000 }, "1000")
        .on_brokers("group.consumer.assignment.interval.ms")
        .doc("Minimum time between two assignments of a consumer group."),
    config("consumer.assignor.offload.enable", Boolean, "true")
        .on_brokers("group.consumer.assignor.offload.enable")
        .not_implemented()
        .doc("Whether assignments are computed on a background thread."),
    config("consumer.heartbeat.interval.ms", Int { min: 5_000, max: 15_000 }, "5000")
        .on_brokers("group.consumer.heartbeat.interval.ms")
        .doc("Heartbeat interval of members that use the consumer protocol."),
    config("consumer.session.timeout.ms", Int { min: 45_000, max: 60_000 }, "45000")
        .on_brokers("group.consumer.session.timeout.ms")
        .doc("Session timeout of members that use the consumer protocol."),
    config("errors.deadletterqueue.copy.record.enable", Boolean, "false")
        .doc("Whether a dead letter has the key and value of the original record."),
    config("errors.deadletterqueue.topic.name", Choice(&[]), "")
        .doc("Dead letter queue of a share group; empty for none."),
    config("share.assignment.interval.ms", Int { min: 0, max: 15_000 }, "1000")
        .on_brokers("group.share.assignment.interval.ms")
        .doc("Minimum time between two assignments of a share group."),
    config("share.assignor.offload.enable", Boolean, "true")
        .on_brokers("group.share.assignor.offload.enable")
        .not_implemented()
        .doc("Whether assignments are computed on a background thread."),
    config("share.auto.offset.reset", Choice(&[]), "latest")
        .doc("Where a share group starts: earliest, latest or by_duration:PnDTnHnMn.nS."),
    config("share.delivery.count.limit", Int { min: 2, max: 10 }, "5")
        .on_brokers("group.share.delivery.count.limit")
        .doc("Maximum number of delivery attempts for a record."),
    config("share.heartbeat.interval.ms", Int { min: 5_000, max: 15_000 }, "5000")
        .on_brokers("group.share.heartbeat.interval.ms")
        .doc("Heartbeat interval of members of a share group."),
    config(
        "share.isolation.level",
        Choice(&["read_committed", "read_uncommitted"]),
        "read_uncommitted",
    )
    .doc("Whether a share group gets records of open and aborted transactions."),
    config("share.partition.max.record.locks", Int { min: 100, max: 4000 }, "2000")
        .on_brokers("group.share.partition.max.record.locks")
        .doc("Maximum number of records in flight per partition of a share group."),
    config("share.record.lock.duration.ms", Int { min: 15_000, max: 60_000 }, "30000")
        .on_brokers("group.share.record.lock.duration.ms")
        .doc("How long a member holds a record before it is delivered again."),
    config("share.renew.acknowledge.enable", Boolean, "true")
        .doc("Whether members may renew the lock on a record."),
    config("share.session.timeout.ms", Int { min: 45_000, max: 60_000 }, "45000")
        .on_brokers("group.share.session.timeout.ms")
        .doc("Session timeout of members of a share group."),
    config("streams.acceptable.recovery.lag", Long { min: 0 }, "10000")
        .on_brokers("group.streams.acceptable.recovery.lag")
        .doc("Lag up to which a client counts as caught up with a task."),
    config("streams.assignment.interval.ms", Int { min: 0, max: 15_000 }, "1000")
        .on_brokers("group.streams.assignment.interval.ms")
        .doc("Minimum time between two assignments of a streams group."),
    config("streams.assignor.name", Choice(&["sticky"]), "sticky")
        .on_brokers("group.streams.assignors")
        .doc("Task assignor of a streams group."),
    config("streams.assignor.offload.enable", Boolean, "true")
        .on_brokers("group.streams.assignor.offload.enable")
        .not_implemented()
        .doc("Whether assignments are computed on a background thread."),
    config("streams.heartbeat.interval.ms", Int { min: 5_000, max: 15_000 }, "5000")
        .on_brokers("group.streams.heartbeat.interval.ms")
        .doc("Heartbeat interval of members of a streams group."),
    config("streams.initial.rebalance.delay.ms", Int { min: 0, max: i32::MAX }, "3000")
        .on_brokers("group.streams.initial.rebalance.delay.ms")
        .doc("How long the first assignment of a streams group waits for more members."),
    config("streams.num.standby.replicas", Int { min: 0, max: 2 }, "0")
        .on_brokers("group.streams.num.standby.replicas")
        .doc("Standby replicas of each stateful task."),
    config("streams.num.warmup.replicas", Int { min: 0, max: 20 }, "2")
        .on_brokers("group.streams.num.warmup.replicas")
        .not_implemented()
        .doc("Maximum number of warm-up replicas."),
    config("streams.rack.aware.assignment.tags", List(&[]), "")
        .on_brokers("group.streams.rack.aware.assignment.tags")
        .doc("Client tags over whose values standby replicas are spread."),
    config("streams.session.timeout.ms", Int { min: 45_000, max: 60_000 }, "45000")
        .on_brokers("group.streams.session.timeout.ms")
        .doc("Session timeout of members of a streams group."),
    config("streams.task.offset.interval.ms", Int { min: 15_000, max: i32::MAX }, "60000")
        .on_brokers("group.streams.task.offset.interval.ms")
        .doc("Interval at which members report the offsets of their tasks."),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::config::validate_group;
    use crate::types::settings::{self, Support};

    #[test]
    fn defaults_and_ranges_are_those_of_the_broker_settings() {
        assert!(GROUP_DEFS.is_sorted_by(|a, b| a.name < b.name));
        assert_eq!(GROUP_DEFS.iter().filter(|def| !is_internal(def)).count(), 21);
        let default = |name| settings::find_for_key(name).unwrap().default.unwrap();
        for def in GROUP_DEFS.iter().filter(|def| def.implemented) {
            assert_eq!(validate_group(def.name, def.default).as_deref(), Ok(def.default));
            assert!(def.cluster_name.is_none_or(|name| default(name) == def.default), "{def:?}");
            let Int { min, max } = def.kind else { continue };
            for (setting, bound) in bound_settings(def.name).into_iter().zip([min, max]) {
                assert!(setting.is_none_or(|name| default(name) == bound.to_string()), "{def:?}");
            }
        }
        for name in broker_settings() {
            assert_eq!(settings::find_for_key(name).unwrap().support, Support::Honoured, "{name}");
        }
    }
}
