//! Parses positions in partitions: earliest, latest, an offset, a time or an age.

use std::str::FromStr;

use time::{Date, Month, Time, UtcDateTime};

use crate::client::StartAt;
use crate::types::TimestampMs;
use crate::types::time::wall_ms;

const DAY_MS: i64 = 24 * 60 * 60 * 1000;
/// The length of the Gregorian calendar's 400-year cycle, in years and in milliseconds.
const CYCLE: (i64, i64) = (400, 146_097 * DAY_MS);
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
            _ => StartAt::Time(match (text.strip_prefix('@'), age_ms(text)) {
                (Some(milliseconds), _) => check_unit(milliseconds.parse().map_err(|_| EXPECTED)?)?,
                (None, Some(age)) => now_ms - age,
                (None, None) => Fields::parse(text).ok_or(EXPECTED)?.timestamp_ms()?,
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

/// Parses an age such as `90s`, `10m`, `2h` or `7d` into milliseconds.
pub fn age_ms(text: &str) -> Option<i64> {
    let unit_ms = match text.as_bytes().last()? {
        b's' => 1000,
        b'm' => 60 * 1000,
        b'h' => 60 * 60 * 1000,
        b'd' => DAY_MS,
        _ => return None,
    };
    let count: i64 = text[..text.len() - 1].parse().ok()?;
    count.checked_mul(unit_ms).filter(|age| *age >= 0)
}

/// The numeric fields of a parsed date and time, not yet checked against the calendar.
#[derive(Debug, Default)]
struct Fields {
    date: [i64; 3],
    clock: [i64; 3],
    millisecond: i64,
    /// Sign, hours and minutes of the offset from UTC.
    zone: [i64; 3],
}

impl Fields {
    /// Parses an RFC 3339 time such as `2026-03-14T15:09:26.535+01:00`. The time of day defaults to
    /// midnight, and the zone to UTC.
    fn parse(text: &str) -> Option<Self> {
        let (date, rest) = text.split_at_checked(10)?;
        let date = numbers(date, '-')?;
        if rest.is_empty() {
            return Some(Self { date, ..Self::default() });
        }
        let rest = rest.strip_prefix(['T', 't', ' '])?;
        let zone_at = rest.find(['Z', 'z', '+', '-']).unwrap_or(rest.len());
        let (clock, zone) = rest.split_at(zone_at);
        let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
        if fraction.is_empty() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let millisecond = format!("{fraction:0<3.3}").parse().ok()?;
        let zone = match zone {
            "" | "Z" | "z" => [0; 3],
            zone => {
                let digits = zone.strip_prefix(['+', '-'])?;
                let [hours, minutes] = match (numbers(digits, ':'), digits.len()) {
                    (Some([hours]), 2) => [hours, 0],
                    (Some([both]), 4) => [both / 100, both % 100],
                    _ => numbers(digits, ':')?,
                };
                [if zone.starts_with('-') { -1 } else { 1 }, hours, minutes]
            }
        };
        Some(Self { date, clock: numbers(clock, ':')?, millisecond, zone })
    }

    /// Validates the fields and converts them to Unix milliseconds. A leap second counts as the
    /// first second of the next day.
    fn timestamp_ms(&self) -> Result<TimestampMs, String> {
        let ([year, month, day], [hour, minute, second]) = (self.date, self.clock);
        let [sign, zone_hours, zone_minutes] = self.zone;
        // The `time` crate ends at the year 9999.
        let (cycles, year_in_cycle) = (year / CYCLE.0, year % CYCLE.0);
        let date = find_date(year_in_cycle, month, day)
            .ok_or_else(|| format!("the date {year:04}-{month:02}-{day:02} does not exist"))?;
        let is_leap = second == 60;
        let time = find_time(hour, minute, second - i64::from(is_leap))
            .ok_or_else(|| format!("the time {hour:02}:{minute:02}:{second:02} does not exist"))?;
        if zone_hours > 23 || zone_minutes > 59 {
            return Err("an offset from UTC has at most 23 hours and 59 minutes".to_owned());
        }
        let seconds = UtcDateTime::new(date, time).unix_timestamp() + i64::from(is_leap)
            - sign * (zone_hours * 60 + zone_minutes) * 60;
        let begins_month = |it: UtcDateTime| it.day() == 1 && it.time() == Time::MIDNIGHT;
        if is_leap && !UtcDateTime::from_unix_timestamp(seconds).is_ok_and(begins_month) {
            return Err("second 60 exists only at 23:59 UTC on the last day of a month".to_owned());
        }
        Ok(cycles * CYCLE.1 + seconds * 1000 + self.millisecond)
    }
}

fn find_date(year: i64, month: i64, day: i64) -> Option<Date> {
    let month = Month::try_from(u8::try_from(month).ok()?).ok()?;
    Date::from_calendar_date(year.try_into().ok()?, month, day.try_into().ok()?).ok()
}

fn find_time(hour: i64, minute: i64, second: i64) -> Option<Time> {
    Time::from_hms(hour.try_into().ok()?, minute.try_into().ok()?, second.try_into().ok()?).ok()
}

/// Parses exactly `N` unsigned integers separated by `separator`.
fn numbers<const N: usize>(text: &str, separator: char) -> Option<[i64; N]> {
    let parse = |part: &str| -> Option<i64> {
        part.bytes().all(|byte| byte.is_ascii_digit()).then(|| part.parse().ok())?
    };
    let numbers: Option<Vec<i64>> = text.split(separator).map(parse).collect();
    numbers?.try_into().ok()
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
            ("2026-12-31t1:2:3.04z", 1_798_678_923_040),
            ("2026-03-14T15:09:26", 1_773_500_966_000),
            ("2026-03-01T00:00:00+23:59", 1_772_236_860_000),
            ("2016-12-31T23:59:60Z", 1_483_228_800_000),
            ("1990-12-31T15:59:60.5-08:00", 662_688_000_500),
            ("2000-01-01T00:59:60+01:00", 946_684_800_000),
            ("0001-01-01", -62_135_596_800_000),
            ("9999-12-31T23:59:59Z", 253_402_300_799_000),
            ("12345-1-02", 327_403_468_800_000),
        ] {
            check(text, Some(StartAt::Time(ms)));
        }
    }

    #[test]
    fn an_impossible_date_or_time_is_named() {
        let offset = "an offset from UTC has at most 23 hours and 59 minutes";
        let leap = "second 60 exists only at 23:59 UTC on the last day of a month";
        for (text, why) in [
            ("2026-02-31", "the date 2026-02-31 does not exist"),
            ("2026-02-29T12:00:00Z", "the date 2026-02-29 does not exist"),
            ("2100-02-29", "the date 2100-02-29 does not exist"),
            ("2026-04-31", "the date 2026-04-31 does not exist"),
            ("2026-00-10", "the date 2026-00-10 does not exist"),
            ("2026-01-00", "the date 2026-01-00 does not exist"),
            ("2026-01-01T24:00:00Z", "the time 24:00:00 does not exist"),
            ("2026-01-01T12:60:00Z", "the time 12:60:00 does not exist"),
            ("2026-01-01T12:00:61Z", "the time 12:00:61 does not exist"),
            ("2026-01-01T256:00:00Z", "the time 256:00:00 does not exist"),
            ("2026-03-14T23:59:60Z", leap),
            ("2016-12-31T23:59:60+01:00", leap),
            ("2026-01-01T12:00:00+24:00", offset),
            ("2026-01-01T12:00:00-01:60", offset),
            ("2026-01-01T12:00:00+999999999999999999:00", offset),
            ("2026-01-01T12:00:00.123x", EXPECTED),
            ("2026-01-01T12:00:00.Z", EXPECTED),
        ] {
            assert_eq!(text.parse::<From>(), Err(format!("invalid position {text:?}; {why}")));
        }
    }

    #[test]
    fn nonsense() {
        for text in ["", "soon", "-5", "5x", "2026-13-01", "2026-01-01T25:00:00Z", "@", "m", "1e3m"]
        {
            check(text, None);
        }
    }
}
