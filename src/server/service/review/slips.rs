//! Warnings for values of configs and quotas that are legal, but almost surely not what was meant.
//!
//! Values are checked as the user typed them. A value with an explicit unit is assumed to be
//! intended, and gets no warning.

use crate::metadata::config::{MIN_ISR, cluster_def};
use crate::types::text::count;
use crate::types::units::Unit;

const MINUTE_MS: u64 = 60_000;
const DAY_SECONDS: u64 = 86_400;
const AGES: [&str; 4] =
    ["retention.ms", "segment.ms", "delete.retention.ms", "max.compaction.lag.ms"];

/// Returns a warning if `value` is probably a mistake for the config or quota `key`. `replicas` is
/// the topic's replication factor, if there is one.
pub fn slip(key: &str, value: &str, replicas: Option<usize>) -> Option<String> {
    let number: u64 = value.trim().parse().ok()?;
    let name = cluster_def(key).map_or(key, |def| def.name);
    let is_in_seconds = number.is_multiple_of(DAY_SECONDS) && !number.is_multiple_of(MINUTE_MS);
    let in_unit = |unit: &str, example: &str| format!("is in {unit}; add a unit, as in {example}");
    let problem = match name {
        MIN_ISR => {
            let replicas = count(replicas.filter(|it| number > *it as u64)?, "replica");
            format!(
                "exceeds the topic's {replicas}; writes with acks=all stop as soon as one is down"
            )
        }
        "retention.ms" | "retention.bytes" if number == 0 => {
            "deletes records as soon as possible; -1 is unlimited".to_owned()
        }
        _ if number == 0 => return None,
        _ if AGES.contains(&name) && (number < MINUTE_MS || is_in_seconds) => {
            in_unit("milliseconds", "12h or 7d")
        }
        "retention.bytes" if number < 100_000 => in_unit("bytes", "10GB"),
        "max.message.bytes" if number < 1000 => in_unit("bytes", "4MiB"),
        _ if Unit::of(key) == Some(Unit::BytesPerSecond) && number < 1000 => {
            in_unit("bytes per second", "10MB")
        }
        _ => return None,
    };
    Some(format!("{key}={number} {problem}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unlikely_values_have_a_warning() {
        for (key, unlikely, likely) in [
            ("retention.ms", "7", "7ms"),
            ("retention.ms", "0", "-1"),
            ("log.retention.ms", "604800", "604800000"),
            ("segment.ms", "3600", "60000"),
            ("delete.retention.ms", "1", "0"),
            ("retention.bytes", "500", "1048576"),
            ("message.max.bytes", "10", "1000"),
            ("producer_byte_rate", "50", "50B"),
            ("min.insync.replicas", "4", "3"),
        ] {
            assert!(slip(key, unlikely, Some(3)).is_some_and(|it| it.starts_with(key)), "{key}");
            assert_eq!(slip(key, likely, Some(3)), None);
        }
        assert_eq!(slip("min.insync.replicas", "4", None), None);
        assert_eq!(slip("flush.ms", "7", None), None);
    }
}
