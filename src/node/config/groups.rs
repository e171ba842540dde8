//! Kafka's ranges and cross-checks for the broker settings of share groups and streams groups.
//!
//! The values are only validated here. They stay as text in `BrokerConfig::statics`, where `GroupSettings` reads them.

use super::{INT_MAX, Reader, Texts};
use crate::metadata::config::{bound_settings, list_items};
use crate::types::settings;

/// The name, minimum and maximum of each group setting whose range does not depend on other settings.
const RANGES: &[(&str, i64, i64)] = &[
    ("group.share.delivery.count.limit", 2, 10),
    ("group.share.max.delivery.count.limit", 5, 25),
    ("group.share.max.partition.max.record.locks", 2000, 10_000),
    ("group.share.max.record.lock.duration.ms", 30_000, 3_600_000),
    ("group.share.max.share.sessions", 1, INT_MAX),
    ("group.share.max.size", 1, 1000),
    ("group.share.min.assignment.interval.ms", 0, INT_MAX),
    ("group.share.min.delivery.count.limit", 2, 5),
    ("group.share.min.heartbeat.interval.ms", 1, INT_MAX),
    ("group.share.min.partition.max.record.locks", 100, 2000),
    ("group.share.min.record.lock.duration.ms", 1000, 30_000),
    ("group.share.min.session.timeout.ms", 1, INT_MAX),
    ("group.streams.acceptable.recovery.lag", 0, i64::MAX),
    ("group.streams.initial.rebalance.delay.ms", 0, INT_MAX),
    ("group.streams.max.size", 1, INT_MAX),
    ("group.streams.min.assignment.interval.ms", 0, INT_MAX),
    ("group.streams.min.heartbeat.interval.ms", 1, INT_MAX),
    ("group.streams.min.session.timeout.ms", 1, INT_MAX),
    ("group.streams.min.task.offset.interval.ms", 1, INT_MAX),
    ("group.streams.num.standby.replicas", 0, INT_MAX),
];

/// The group configs whose default on the broker must lie within the broker's bounds.
const BOUNDED: [&str; 11] = [
    "share.assignment.interval.ms",
    "share.delivery.count.limit",
    "share.heartbeat.interval.ms",
    "share.partition.max.record.locks",
    "share.record.lock.duration.ms",
    "share.session.timeout.ms",
    "streams.assignment.interval.ms",
    "streams.heartbeat.interval.ms",
    "streams.num.standby.replicas",
    "streams.session.timeout.ms",
    "streams.task.offset.interval.ms",
];

/// Normalizes share and streams assignor class names to their short names. Fails on unknown assignors and on
/// duplicate rack-aware tags. Other settings pass unchanged.
pub(super) fn canonical(key: &str, value: String) -> Result<String, String> {
    let (name, class) = match key {
        "group.share.assignors" => ("simple", "assignor.SimpleAssignor"),
        "group.streams.assignors" => ("sticky", "streams.assignor.StickyTaskAssignor"),
        "group.streams.rack.aware.assignment.tags" => {
            let count = |tag| list_items(&value).filter(|it| *it == tag).count();
            if let Some(tag) = list_items(&value).find(|tag| count(*tag) > 1) {
                return Err(format!("the tag {tag} appears twice"));
            }
            return Ok(value.clone());
        }
        _ => return Ok(value),
    };
    let is_built_in = |item: &str| {
        item == name || item.strip_prefix("org.apache.kafka.coordinator.group.") == Some(class)
    };
    match list_items(&value).find(|item| !is_built_in(item)) {
        Some(other) => Err(format!(
            "Java plug-ins such as {other} cannot be loaded; the only assignor is {name}"
        )),
        None => Ok(name.to_owned()),
    }
}

impl Reader<'_> {
    pub(super) fn check_group_types(&mut self) {
        for &(name, min, max) in RANGES {
            if self.set.contains_key(name) {
                self.number::<i64>(name, min..=max);
            }
        }
        for config in BOUNDED {
            self.check_bounds(config);
        }
        self.check_not_above("group.share.max.size", "group.share.max.share.sessions");
        for kind in ["share", "streams"] {
            let heartbeat = format!("group.{kind}.heartbeat.interval.ms");
            let session = format!("group.{kind}.session.timeout.ms");
            let (low, high) = (self.kafka_number(&heartbeat), self.kafka_number(&session));
            if low >= high {
                let problem = format!("{heartbeat} ({low}) must be less than {session} ({high})");
                self.problems.push(problem);
            }
        }
    }

    fn check_bounds(&mut self, config: &str) {
        let (default, [min, max]) = (format!("group.{config}"), bound_settings(config));
        self.check_not_above(min.unwrap_or(&default), &default);
        self.check_not_above(&default, max.unwrap_or(&default));
    }

    /// Records a problem if setting `lower` is greater than setting `upper`. The message starts with a key that
    /// the operator set, so that `config check` marks its row.
    fn check_not_above(&mut self, lower: &str, upper: &str) {
        let (low, high) = (self.kafka_number(lower), self.kafka_number(upper));
        if low > high {
            let has_lower = self.set.contains_key(lower);
            self.problems.push(match has_lower {
                true => format!("{lower} ({low}) must not be greater than {upper} ({high})"),
                false => format!("{upper} ({high}) must not be less than {lower} ({low})"),
            });
        }
    }

    /// The numeric value of setting `name`, or Kafka's default if it is not set. The value's type has
    /// already been checked.
    fn kafka_number(&self, name: &str) -> i64 {
        let text = self.set.get(name).copied().or_else(|| settings::find_for_key(name)?.default);
        text.and_then(|text| text.parse().ok()).unwrap_or_default()
    }
}

impl Texts {
    /// Warns if the assignment interval of consumer groups is out of bounds. It is not an error, because earlier
    /// releases accepted any value.
    pub(super) fn group_warnings(&self) -> impl Iterator<Item = String> {
        let checked = self.read(|reader| reader.check_bounds("consumer.assignment.interval.ms"));
        let problems = checked.err().into_iter().flat_map(|problems| problems.0);
        problems.map(|problem| format!("{problem}; the bound is used instead"))
    }
}

#[cfg(test)]
mod tests {
    use crate::config::Config;

    fn load(key: &str, value: &str) -> Result<Config, String> {
        let set = [("node.id", "1"), (key, value)].map(|(k, v)| (k.to_owned(), v.to_owned()));
        Config::load(None, &set).map_err(|problems| problems.0.join("\n"))
    }

    #[test]
    fn contradicting_settings_stop_the_start_and_name_their_values() {
        for (key, value, expected) in [
            ("group.share.record.lock.duration.ms", "2000", "min.record.lock.duration.ms (15000)"),
            ("group.share.max.share.sessions", "100", "less than group.share.max.size (200)"),
            ("group.share.max.size", "1001", "between 1 and 1000"),
            ("group.streams.num.standby.replicas", "3", "group.streams.max.standby.replicas (2)"),
            ("group.streams.heartbeat.interval.ms", "45000", "session.timeout.ms (45000)"),
            ("group.streams.assignors", "sticky,com.example.Mine", "the only assignor is sticky"),
            ("group.streams.rack.aware.assignment.tags", "az,az", "az appears twice"),
        ] {
            let problems = load(key, value).unwrap_err();
            assert!([key, value, expected].iter().all(|it| problems.contains(it)), "{problems}");
        }
    }

    #[test]
    fn a_built_in_assignor_may_be_named_by_its_class() {
        let class = "org.apache.kafka.coordinator.group.assignor.SimpleAssignor";
        let config = load("group.share.assignors", class).unwrap();
        assert_eq!(config.texts.explicit["group.share.assignors"], "simple");
    }

    #[test]
    fn an_assignment_interval_of_consumer_groups_out_of_bounds_only_warns() {
        let config = load("group.consumer.assignment.interval.ms", "20000").unwrap();
        let warnings: Vec<_> = config.texts.group_warnings().collect();
        assert!(matches!(&warnings[..], [only] if only.contains("(15000)")), "{warnings:?}");
    }
}
