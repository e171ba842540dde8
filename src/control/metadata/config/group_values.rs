//! Validates the values of group configs, individually and against the group's other configs.

use std::sync::LazyLock;

use regex::Regex;

use super::defs::{ConfigDef, ConfigKind};
use super::group_defs::{bound_settings, group_def, group_defs};
use super::list_items;
use super::value::{InvalidConfig, unknown, validate};
use crate::metadata::MetadataImage;
use crate::types::nearest;

/// Validates a group config against Kafka's default bounds, and returns the value in canonical form.
pub fn validate_group(key: &str, value: &str) -> Result<String, InvalidConfig> {
    MetadataImage::default().validate_group(key, value)
}

impl MetadataImage {
    /// Validates a group config against the bounds that the brokers are configured with, and returns the value in
    /// canonical form.
    pub(crate) fn validate_group(&self, key: &str, value: &str) -> Result<String, InvalidConfig> {
        let Some(def) = group_def(key) else {
            let defaulted = super::group_defs::defaulted_by(key).map(|def| def.name);
            let meant = defaulted.or_else(|| nearest(key, group_defs().iter().map(|it| it.name)));
            return Err(unknown("group", key, meant));
        };
        let canonical = self.validate_bounded(def, key, value)?;
        let reason = match key {
            "share.auto.offset.reset" if !is_reset_strategy(&canonical) => {
                "it takes earliest, latest, or by_duration: with an ISO 8601 duration of days, \
                 hours, minutes and seconds that is not negative, such as by_duration:PT1H"
            }
            "errors.deadletterqueue.topic.name" if canonical.starts_with("__") => {
                "the name of a dead letter queue must not start with '__'"
            }
            "streams.rack.aware.assignment.tags"
                if list_items(value).count() != list_items(&canonical).count() =>
            {
                "it must not contain duplicate tag keys"
            }
            "streams.rack.aware.assignment.tags"
                if value.contains(',') && value.split(',').any(|tag| tag.trim().is_empty()) =>
            {
                "it must not contain an empty tag key"
            }
            _ => return Ok(canonical),
        };
        Err(InvalidConfig(format!("{value:?} is not valid for {key}: {reason}")))
    }

    /// Checks the value of a group config against the widest bounds that any broker sets. `key` is the name to use in
    /// errors.
    pub(super) fn validate_bounded(
        &self,
        def: &ConfigDef,
        key: &str,
        value: &str,
    ) -> Result<String, InvalidConfig> {
        let (ConfigKind::Int { min, max }, settings) = (def.kind, bound_settings(def.name)) else {
            return validate(def, key, value);
        };
        let [lower, upper] = settings.map(|name| {
            let values = name.into_iter().flat_map(|name| self.static_values(name));
            values.filter_map(|value| value.parse::<i32>().ok())
        });
        // A timeout is never 0, whatever the lower bound says.
        let min = lower.min().unwrap_or(min).max(min.min(1));
        let kind = ConfigKind::Int { min, max: upper.max().unwrap_or(max) };
        validate(&ConfigDef { kind, ..*def }, key, value).map_err(|InvalidConfig(reason)| {
            let settings: Vec<_> = settings.into_iter().flatten().collect();
            InvalidConfig(match settings.is_empty() {
                true => reason,
                false => format!("{reason}, as set by {} on the brokers", settings.join(" and ")),
            })
        })
    }

    /// Refuses a change that leaves a group's session timeout no longer than its heartbeat interval on any broker.
    pub(crate) fn check_group_timeouts<'a>(
        &'a self,
        is_changed: impl Fn(&str) -> bool,
        own: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<(), InvalidConfig> {
        let values = |key: &str| {
            let def = group_def(key);
            let own = own(key);
            self.brokers.values().filter_map(move |broker| {
                let of_broker = || broker.registration.static_default(def?.cluster_name?);
                own.or_else(of_broker).or(def.map(|def| def.default))?.parse::<i32>().ok()
            })
        };
        for kind in ["consumer", "share", "streams"] {
            let session = format!("{kind}.session.timeout.ms");
            let heartbeat = format!("{kind}.heartbeat.interval.ms");
            let conflict = values(&session).zip(values(&heartbeat)).find(|(high, low)| high <= low);
            if let Some((high, low)) = conflict
                && (is_changed(&session) || is_changed(&heartbeat))
            {
                return Err(InvalidConfig(format!(
                    "{session} must be greater than {heartbeat}, but they would be {high} and {low}"
                )));
            }
        }
        Ok(())
    }
}

fn is_reset_strategy(value: &str) -> bool {
    ["earliest", "latest"].contains(&value) || reset_duration_ms(value).is_some()
}

/// The duration in a `share.auto.offset.reset` of `by_duration:PnDTnHnMn.nS`, in the syntax of Java's `Duration`.
pub(super) fn reset_duration_ms(value: &str) -> Option<i64> {
    static DURATION: LazyLock<Regex> = LazyLock::new(|| {
        let pattern = r"(?i-u)^([-+]?)P(?:([-+]?\d+)D)?(?:T(?:([-+]?\d+)H)?(?:([-+]?\d+)M)?(?:([-+]?\d+)(?:[.,](\d{0,9}))?S)?)?$";
        Regex::new(pattern).expect("a valid pattern")
    });
    let text = value.strip_prefix("by_duration:").filter(|it| !it.ends_with(['P', 'p', 'T', 't']));
    let parts = DURATION.captures(text?)?;
    let part = |index| parts.get(index).map(|part| part.as_str());
    let sign = |index| if part(index).is_some_and(|it| it.starts_with('-')) { -1 } else { 1 };
    let mut total_ms = sign(5) * format!("{:0<3.3}", part(6).unwrap_or("")).parse::<i64>().ok()?;
    for (index, unit_ms) in [(2, 86_400_000), (3, 3_600_000), (4, 60_000), (5, 1000)] {
        let count: i64 = part(index).unwrap_or("0").parse().ok()?;
        total_ms = total_ms.checked_add(count.checked_mul(unit_ms)?)?;
    }
    total_ms.checked_mul(sign(1)).filter(|total_ms| *total_ms >= 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_java_reads_them() {
        let read = |text| reset_duration_ms(&format!("by_duration:{text}"));
        for (text, ms) in
            [("PT1H", 3_600_000), ("p1dt1,5s", 86_401_500), ("PT1M-1S", 59_000), ("-PT-0.0019S", 1)]
        {
            assert_eq!(read(text), Some(ms), "{text}");
        }
        for text in ["", "P", "PT", "P1DT", "P1M", "1h", "-PT1H", "P9999999999999999D"] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn refusals_name_the_value_and_the_rule() {
        for (key, value, rule) in [
            ("share.delivery.count.limit", "11", "2 to 10, as set by group.share.min.delivery"),
            ("streams.num.standby.replicas", "3", "0 to 2, as set by group.streams.max.standby"),
            ("consumer.assignment.interval.ms", "-1", "0 to 15000"),
            ("share.auto.offset.reset", "none", "earliest, latest"),
            ("share.isolation.level", "READ_COMMITTED", "read_committed"),
            ("streams.assignor.name", "com.example.Mine", "one of sticky"),
            ("streams.rack.aware.assignment.tags", "a, a", "duplicate"),
            ("streams.rack.aware.assignment.tags", "a,,b", "empty"),
            ("errors.deadletterqueue.topic.name", "__dlq", "'__'"),
        ] {
            let refusal = validate_group(key, value).unwrap_err().0;
            assert!([key, value, rule].iter().all(|part| refusal.contains(part)), "{refusal}");
        }
        let refusal = validate_group("group.share.session.timeout.ms", "1").unwrap_err().0;
        assert!(refusal.ends_with("did you mean \"share.session.timeout.ms\"?"), "{refusal}");
    }
}
