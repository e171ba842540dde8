//! Parses positions in partitions: earliest, latest, an offset, a time or an age.

use std::str::FromStr;

use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;

use crate::client::StartAt;
use crate::types::TimestampMs;
use crate::types::time::wall_ms;
use crate::types::units::duration_ms;

const EXPECTED: &str = "expected earliest, latest, an offset, a time (2026-03-14T15:09:26Z or @MILLISECONDS) or an age (90s, 10m, 2h, 7d)";

/// A start position parsed from text: `earliest`, `latest`, an offset, a time or an age.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct From(pub StartAt);

impl FromStr for From {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text, wall_ms()).map_err(|why| format!("invalid position {text:?}; {why}"))
    }
}

impl From {
    fn parse(text: &str, now_ms: TimestampMs) -> Result<Self, String> {
        let start = match text {
            "earliest" => StartAt::Earliest,
            "latest" => StartAt::Latest,
            _ if text.bytes().all(|byte| byte.is_ascii_digit()) => {
                StartAt::Offset(text.parse().map_err(|_| EXPECTED)?)
            }
            _ => StartAt::Time(match (text.strip_prefix('@'), duration_ms(text)) {
                (Some(milliseconds), _) => check_unit(milliseconds.parse().map_err(|_| EXPECTED)?)?,
                (None, Some(age)) => now_ms - age,
                (None, None) => time_ms(text)?,
            }),
        };
        Ok(Self(start))
    }
}

/// Checks that a timestamp is in milliseconds. Rejects a number that would be a time in this century if read as
/// seconds, microseconds or nanoseconds.
fn check_unit(number: i64) -> Result<TimestampMs, String> {
    const SECONDS: std::ops::Range<i64> = 946_684_800..4_102_444_800;
    let units = [("seconds", 1), ("microseconds", 1_000_000), ("nanoseconds", 1_000_000_000)];
    let Some((unit, per_second)) = units.iter().find(|it| SECONDS.contains(&(number / it.1)))
    else {
        return Ok(number);
    };
    let ms = i128::from(number) * 1000 / i128::from(*per_second);
    Err(format!("@ takes milliseconds, and this looks like {unit}; write @{ms}, or a date"))
}

/// Parses an RFC 3339 time such as `2026-03-14T15:09:26.535+01:00`. The time of day defaults to midnight, and the
/// offset to UTC. A space may replace the `T` and precede the offset. A leap second counts as the second before it.
fn time_ms(text: &str) -> Result<TimestampMs, String> {
    const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
    let text = text.replace(" +", "+").replace(" -", "-").replace(" Z", "Z");
    let is_date = text.split_once('-').is_some_and(|(year, _)| year.len() == 4);
    let pieces = Pieces::parse(&text).map_err(|error| {
        if is_date { format!("{error}; {EXPECTED}") } else { EXPECTED.to_owned() }
    })?;
    let offset_s = match pieces.to_numeric_offset() {
        Some(offset) => offset.seconds(),
        None if pieces.time_zone_annotation().is_none() => 0,
        None => return Err("give an offset such as +01:00 instead of a time zone".to_owned()),
    };
    // jiff's `Timestamp` ends before the last day of the year 9999.
    let local = pieces.date().to_datetime(pieces.time().unwrap_or_default()).duration_since(EPOCH);
    Ok((local.as_secs() - i64::from(offset_s)) * 1000 + i64::from(local.subsec_millis()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, expected: Option<StartAt>) {
        assert_eq!(
            From::parse(text, 1_000_000_000_000).ok().map(|from| from.0),
            expected,
            "{text}"
        );
    }

    #[test]
    fn places_and_ages() {
        check("earliest", Some(StartAt::Earliest));
        check("latest", Some(StartAt::Latest));
        check("42", Some(StartAt::Offset(42)));
        check("@42", Some(StartAt::Time(42)));
        check("10m", Some(StartAt::Time(999_999_400_000)));
        check("1d", Some(StartAt::Time(999_913_600_000)));
    }

    #[test]
    fn an_age_is_written_like_a_retention() {
        for text in ["1w", "1.5h", "15min", "500ms", "1.5d", "3h 12m"] {
            let retention = crate::types::units::without_unit("retention.ms", text).unwrap();
            check(text, Some(StartAt::Time(1_000_000_000_000 - retention.parse::<i64>().unwrap())));
        }
    }

    #[test]
    fn spaces_may_separate_the_date_the_time_and_the_offset() {
        for text in [
            "2027-01-08T22:10:05.123+01:00",
            "2027-01-08 22:10:05.123+01:00",
            "2027-01-08 22:10:05.123 +01:00",
            "2027-01-08T22:10:05.123 +0100",
            "2027-01-08 15:40:05.123 -05:30",
            "2027-01-08 21:10:05.123 Z",
        ] {
            check(text, Some(StartAt::Time(1_799_442_605_123)));
        }
    }

    #[test]
    fn instants() {
        check("1970-01-01", Some(StartAt::Time(0)));
        check("1970-01-01T00:00:00Z", Some(StartAt::Time(0)));
        check("2000-02-29T23:59:59.5Z", Some(StartAt::Time(951_868_799_500)));
        check("2026-03-14T15:09:26+01:00", Some(StartAt::Time(1_773_497_366_000)));
        check("2026-03-14 15:09:26-00:30", Some(StartAt::Time(1_773_502_766_000)));
        check("1969-12-31T23:59:59Z", Some(StartAt::Time(-1000)));
    }

    #[test]
    fn edges_of_the_calendar_and_the_clock() {
        for (text, ms) in [
            ("2024-02-29", 1_709_164_800_000),
            ("2026-02-28T23:59:59.999999Z", 1_772_323_199_999),
            ("2026-12-31t01:02:03.04z", 1_798_678_923_040),
            ("2026-03-14T15:09:26", 1_773_500_966_000),
            ("2026-03-01T00:00:00+23:59", 1_772_236_860_000),
            ("2016-12-31T23:59:60Z", 1_483_228_799_000),
            ("1990-12-31T15:59:60.5-08:00", 662_687_999_500),
            ("2000-01-01T00:59:60+01:00", 946_684_799_000),
            ("0001-01-01", -62_135_596_800_000),
            ("9999-12-31T23:59:59Z", 253_402_300_799_000),
            ("2026-03-14T15:09", 1_773_500_940_000),
        ] {
            check(text, Some(StartAt::Time(ms)));
        }
    }

    #[test]
    fn an_impossible_date_or_time_is_named() {
        for (text, part) in [
            ("2026-02-31", "day"),
            ("2026-02-29T12:00:00Z", "day"),
            ("2100-02-29", "day"),
            ("2026-04-31", "day"),
            ("2026-00-10", "month"),
            ("2026-01-00", "day"),
            ("2026-01-01T24:00:00Z", "hour"),
            ("2026-01-01T12:60:00Z", "minute"),
            ("2026-01-01T12:00:61Z", "second"),
            ("2026-01-01T256:00:00Z", "hour"),
            ("2026-01-01T12:00:00+26:00", "offset"),
            ("2026-01-01T12:00:00-01:60", "offset"),
            ("2026-01-01T12:00:00+999999999999999999:00", "offset"),
            ("2026-01-01T12:00:00.123x", "\"x\""),
            ("2026-01-01T12:00:00.Z", "fraction"),
            ("2026-01-01T12:00:00[Europe/Zurich]", "time zone"),
        ] {
            let error = From::parse(text, 0).unwrap_err();
            assert!(error.replace(EXPECTED, "").contains(part), "{text}: {error}");
        }
    }

    #[test]
    fn nonsense() {
        for text in [
            "",
            "soon",
            "-5",
            "5x",
            "2026-13-01",
            "2026-01-01T25:00:00Z",
            "@",
            "m",
            "1e3m",
            "15:09:26",
        ] {
            check(text, None);
        }
    }
}
