//! Sizes, rates and durations with units, for the CLI and HTTP. Files and Kafka's protocol take plain numbers.

use std::fmt;
use std::num::NonZeroU64;
use std::time::Duration;

use bytesize::ParseOptions;
use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// The units in which sizes are shown and their values in bytes, largest first.
const SIZES: &[(&str, u64)] = &[
    ("TiB", 1 << 40),
    ("TB", 1_000_000_000_000),
    ("GiB", 1 << 30),
    ("GB", 1_000_000_000),
    ("MiB", 1 << 20),
    ("MB", 1_000_000),
    ("KiB", 1 << 10),
    ("kB", 1000),
    ("B", 1),
];
/// The units in which durations are shown and their values in milliseconds, largest first.
const DURATIONS: &[(&str, u64)] =
    &[("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000)];

/// The base unit of a number that is written without a unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    Milliseconds,
    Bytes,
    BytesPerSecond,
}

impl Unit {
    /// Returns the unit of the config or quota named `key`, according to Kafka's naming conventions.
    pub fn of(key: &str) -> Option<Self> {
        let ends = |suffixes: &[&str]| suffixes.iter().any(|it| key.ends_with(it));
        if ends(&[".ms"]) {
            Some(Self::Milliseconds)
        } else if ends(&[".bytes", ".buffer.size", ".min.free"]) {
            Some(Self::Bytes)
        } else {
            ends(&[".bytes.per.second", ".throttled.rate", "_byte_rate"])
                .then_some(Self::BytesPerSecond)
        }
    }

    fn multiples(self) -> &'static [(&'static str, u64)] {
        if self == Self::Milliseconds { DURATIONS } else { SIZES }
    }

    fn suffix(self) -> &'static str {
        if self == Self::BytesPerSecond { "/s" } else { "" }
    }

    /// Parses a plain number, or an amount with a unit, into this base unit.
    pub fn parse(self, text: &str) -> Result<u64, &'static str> {
        match self {
            Self::Milliseconds => (text.parse().ok())
                .or_else(|| duration_ms(text).map(i64::unsigned_abs))
                .ok_or("expected whole milliseconds, or a duration such as 30s, 15m, 12h or 7d"),
            Self::Bytes => parse_bytes(text)
                .ok_or("expected whole bytes, or a size such as 500kB, 64MiB or 1.5GB"),
            Self::BytesPerSecond => parse_bytes(text.strip_suffix("/s").unwrap_or(text))
                .ok_or("expected whole bytes per second, or a rate such as 50MB or 64MiB/s"),
        }
    }
}

/// Parses whole bytes, or a size such as `1.5GB`, which is rounded down to whole bytes. `1G` is
/// refused, because it may be decimal or binary.
pub fn parse_bytes(text: &str) -> Option<u64> {
    let number = text.strip_suffix(['B', 'b']).unwrap_or(text).trim_end();
    if !number.ends_with(char::is_alphabetic) {
        return number.parse().ok();
    }
    let size = ParseOptions::default().reject_short_units().parse(text).ok()?.as_u64();
    // The library saturates.
    (size < u64::MAX).then_some(size)
}

/// Parses a duration with units, such as `90s`, `1.5h` or `1w 2d`. This is the grammar of every
/// duration that users write. The result is a whole number of milliseconds, up to `i64::MAX`.
pub fn parse_duration(text: &str) -> Option<Duration> {
    // jiff would read `1,500s` as 1.5 seconds, and the time of day `15:09:26` as a duration.
    if text.contains([',', ':']) {
        return None;
    }
    let parser = SpanParser::new();
    // jiff takes no fraction of a day or a week, so these are read as hours and scaled.
    let scaled = [('d', 24), ('w', 7 * 24)].into_iter().find_map(|(unit, hours)| {
        let count = text.strip_suffix(unit).filter(|it| !it.contains(char::is_alphabetic))?;
        parser.parse_unsigned_duration(format!("{count}h")).ok()?.checked_mul(hours)
    });
    // Only a span has days and weeks, but it ends at 20,000 years.
    let duration = scaled.or_else(|| parser.parse_unsigned_duration(text).ok()).or_else(|| {
        let span = parser.parse_span(text).ok()?;
        span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.try_into().ok()
    })?;
    let is_whole = duration.subsec_nanos().is_multiple_of(1_000_000);
    (is_whole && i64::try_from(duration.as_millis()).is_ok()).then_some(duration)
}

/// [`parse_duration`] in milliseconds.
pub fn duration_ms(text: &str) -> Option<i64> {
    parse_duration(text)?.as_millis().try_into().ok()
}

/// [`parse_duration`] in seconds. A fraction of a second is refused.
pub fn duration_seconds(text: &str) -> Option<u64> {
    parse_duration(text).filter(|it| it.subsec_nanos() == 0).map(|it| it.as_secs())
}

/// Converts a config or quota value with a unit into the plain number that Kafka expects. A value without a
/// unit is returned unchanged, for the controller to validate.
pub fn without_unit(key: &str, value: &str) -> Result<String, String> {
    let text = value.trim();
    let has_unit =
        text.starts_with(|c: char| c.is_ascii_digit()) && text.ends_with(char::is_alphabetic);
    let Some(unit) = Unit::of(key).filter(|_| has_unit) else { return Ok(value.to_owned()) };
    let amount =
        unit.parse(text).map_err(|why| format!("{value:?} is not valid for {key}: {why}"))?;
    Ok(amount.to_string())
}

/// Formats a config or quota value in the largest unit that represents it exactly. The inverse of
/// [`without_unit`].
pub fn with_unit(key: &str, value: &str) -> Option<String> {
    let (unit, amount) = (Unit::of(key)?, value.parse::<NonZeroU64>().ok()?.get());
    let (name, factor) = unit.multiples().iter().find(|it| amount.is_multiple_of(it.1))?;
    (*factor > 1).then(|| format!("{}{name}{}", amount / factor, unit.suffix()))
}

/// Reads a throttle from JSON: null, bytes per second, or a text such as `50MB`.
pub fn throttle<'de, D: Deserializer<'de>>(from: D) -> Result<Option<NonZeroU64>, D::Error> {
    let value = match Value::deserialize(from)? {
        Value::String(text) => Unit::BytesPerSecond.parse(&text).map_err(D::Error::custom)?.into(),
        other => other,
    };
    serde_json::from_value(value).map_err(D::Error::custom)
}

/// A measured size in bytes, displayed with three significant digits as in the console.
#[derive(Debug, Clone, Copy)]
pub struct Size(pub u64);

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut amount, mut name) = (self.0 as f64, "B");
        for larger in ["kB", "MB", "GB", "TB", "PB"] {
            if amount >= 999.5 {
                (amount, name) = (amount / 1000.0, larger);
            }
        }
        let scale = 10_f64.powi(i32::from(amount < 10.0) + i32::from(amount < 100.0));
        write!(f, "{} {name}", (amount * scale).round() / scale)
    }
}

/// A measured time span in milliseconds, displayed with its two largest units, such as `3h 12m`.
#[derive(Debug, Clone, Copy)]
pub struct Span(pub i64);

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (ms, units) = (self.0.max(0).unsigned_abs(), DURATIONS);
        let at = units.iter().position(|it| ms >= it.1).unwrap_or(units.len() - 1);
        let (name, size) = units[at];
        write!(f, "{}{name}", ms / size)?;
        match units.get(at + 1).map(|(name, smaller)| (name, ms % size / smaller)) {
            Some((name, amount @ 1..)) => write!(f, " {amount}{name}"),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_is_shown_reads_back_as_the_same_number() {
        for (key, typed, plain, shown) in [
            ("retention.ms", "1w", "604800000", Some("7d")),
            ("retention.ms", " 1.5 h", "5400000", Some("90m")),
            ("retention.ms", "1h30m", "5400000", Some("90m")),
            ("retention.ms", "9223372036854775s", "9223372036854775000", Some("9223372036854775s")),
            ("retention.ms", "99999999d", "8639999913600000", Some("99999999d")),
            ("retention.ms", "7ms", "7", None),
            ("retention.ms", "0d", "0", None),
            ("retention.ms", "-1", "-1", None),
            ("retention.bytes", "1gb", "1000000000", Some("1GB")),
            ("retention.bytes", "1.1GiB", "1181116006", None),
            ("segment.bytes", "64Mi", "67108864", Some("64MiB")),
            ("segment.bytes", "1024MiB", "1073741824", Some("1GiB")),
            ("producer_byte_rate", "2.5MB", "2500000", Some("2500kB/s")),
            ("log.cleaner.io.max.bytes.per.second", "1.0E7", "1.0E7", None),
            ("flush.messages", "1000", "1000", None),
            ("ssl.key.password", "7d", "7d", None),
        ] {
            assert_eq!(without_unit(key, typed).unwrap(), plain);
            assert_eq!(with_unit(key, plain).as_deref(), shown);
            assert_eq!(without_unit(key, shown.unwrap_or(plain)).unwrap(), plain);
        }
    }

    #[test]
    fn wrong_ambiguous_and_inexact_units_are_refused() {
        for text in [
            "1GB",
            "1M",
            "1mo",
            "1y",
            "1,500s",
            "2h ago",
            "0.5ms",
            "1s/s",
            "1é",
            "9999999999999999d",
        ] {
            assert!(without_unit("retention.ms", text).unwrap_err().contains("7d"), "{text}");
        }
        for text in ["7d", "1G", "1,5GB", "1MB/s", "1.5B", "99999999999999999GB"] {
            assert!(without_unit("retention.bytes", text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_have_units_and_are_whole_milliseconds() {
        for (text, ms) in [
            ("500ms", 500),
            ("15min", 900_000),
            ("1.5h", 5_400_000),
            ("1.5d", 129_600_000),
            ("0.5 w", 302_400_000),
            ("1w 2d", 777_600_000),
            ("2 days", 172_800_000),
            ("1d 1h", 90_000_000),
        ] {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        for text in
            ["", "d", "10", "-1s", "-1d", "1e3m", "15:09:26", "1us", "9223372036854775808ms"]
        {
            assert_eq!(parse_duration(text), None, "{text}");
        }
        assert_eq!(["1.5m", "1.5s"].map(duration_seconds), [Some(90), None]);
    }

    #[test]
    fn a_span_has_at_most_two_units() {
        let shown = [-5, 999, 61_000, 3_600_000, 90_061_000].map(|ms| Span(ms).to_string());
        assert_eq!(shown, ["0s", "0s", "1m 1s", "1h", "1d 1h"]);
    }

    #[test]
    fn a_throttle_is_a_positive_number_or_a_rate() {
        for (given, rate) in [(json!(null), 0), (json!(5), 5), (json!("2kB/s"), 2000)] {
            assert_eq!(throttle(given).unwrap(), NonZeroU64::new(rate));
        }
        for given in [json!(0), json!("0MB"), json!("fast"), json!(true)] {
            assert!(throttle(given).is_err());
        }
    }

    #[test]
    fn sizes_have_three_digits() {
        let shown = [0, 999, 1234, 45_670, 999_999].map(|bytes| Size(bytes).to_string());
        assert_eq!(shown, ["0 B", "999 B", "1.23 kB", "45.7 kB", "1 MB"]);
    }
}
