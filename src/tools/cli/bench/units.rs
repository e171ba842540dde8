//! Parses the sizes, rates and durations of the command line.

use std::num::NonZeroU64;
use std::time::Duration;

use crate::types::units::{Unit, duration_seconds, parse_bytes};

/// The largest value that a size option accepts: half of the producer's buffer.
const SIZE_MAX: u64 = 16 << 20;
const DURATION_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// The total rate of all producers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rate {
    Unthrottled,
    RecordsPerSecond(u64),
    BytesPerSecond(u64),
}

pub(super) fn parse_size(text: &str) -> Result<u32, String> {
    let size = parse_bytes(text).ok_or("expected a size such as 100, 1KB, 16KiB or 1MiB")?;
    let size = u32::try_from(size).ok().filter(|size| u64::from(*size) <= SIZE_MAX);
    size.ok_or_else(|| "the maximum is 16MiB".to_owned())
}

pub fn parse_throttle(text: &str) -> Result<NonZeroU64, &'static str> {
    let rate = Unit::BytesPerSecond.parse(text).ok().and_then(NonZeroU64::new);
    rate.ok_or("expected bytes per second above 0, such as 50000000, 50MB or 64MiB")
}

pub(super) fn parse_rate(text: &str) -> Result<Rate, String> {
    if text == "max" {
        return Ok(Rate::Unthrottled);
    }
    let amount = text.strip_suffix("/s").unwrap_or(text);
    match (amount.parse::<u64>().ok(), parse_bytes(amount)) {
        (Some(records @ 1..), _) => Ok(Rate::RecordsPerSecond(records)),
        (None, Some(bytes @ 1..)) => Ok(Rate::BytesPerSecond(bytes)),
        _ => Err("expected records per second (5000), bytes per second (5MB/s) or max".to_owned()),
    }
}

/// Parses a duration such as `30s` or `10m`. The result is a whole number of seconds, and may be
/// zero.
pub(super) fn parse_duration(text: &str) -> Result<Duration, String> {
    let length = duration_seconds(text).map(Duration::from_secs).filter(|it| *it <= DURATION_MAX);
    length.ok_or_else(|| "expected whole seconds, such as 30s, 10m or 2h, up to 365d".to_owned())
}

pub(super) fn parse_linger(text: &str) -> Result<u32, &'static str> {
    Unit::Milliseconds.parse(text)?.try_into().map_err(|_| "the maximum is 49d")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        for (text, size) in [("0", 0), ("100B", 100), ("1KB", 1000), ("16mib", 16 << 20)] {
            assert_eq!(parse_size(text), Ok(size));
        }
        for text in ["", "KB", "-1", "1.5", "1.2.3KB", "1K", "17MiB", "99999999999999999GB", "1é"]
        {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn rates() {
        assert_eq!(parse_rate("max"), Ok(Rate::Unthrottled));
        assert_eq!(parse_rate("5000"), Ok(Rate::RecordsPerSecond(5000)));
        assert_eq!(parse_rate("5000/s"), Ok(Rate::RecordsPerSecond(5000)));
        assert_eq!(parse_rate("5MB/s"), Ok(Rate::BytesPerSecond(5_000_000)));
        assert_eq!(parse_rate("2.5MB/s"), Ok(Rate::BytesPerSecond(2_500_000)));
        for text in ["", "0", "0MB/s", "-1", "5MB/m", "0.5", "5000.0"] {
            assert!(parse_rate(text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations() {
        assert_eq!(parse_duration("2m"), Ok(Duration::from_secs(120)));
        assert_eq!(parse_duration("1.5min"), Ok(Duration::from_secs(90)));
        for text in ["", "10", "500ms", "-1s", "366d"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }
}
