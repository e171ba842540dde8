//! Formats timestamps in the UTC form that `kontiki consume --from` accepts, or by their age.

use jiff::Timestamp;

use crate::types::TimestampMs;
use crate::types::units::Span;

/// Formats a timestamp as RFC 3339 in UTC, in whole seconds.
pub(super) fn utc(ms: TimestampMs) -> String {
    Timestamp::from_second(ms.div_euclid(1000))
        .map_or_else(|_| format!("@{ms}"), |it| it.to_string())
}

/// Formats a past time by its age, such as `3h 12m ago`.
pub(super) fn ago(ms: TimestampMs) -> String {
    format!("{} ago", Span(crate::types::time::wall_ms().saturating_sub(ms)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::{StartAt, moment};

    #[test]
    fn times_are_printed_as_they_are_parsed() {
        assert_eq!(utc(1_709_251_199_999), "2024-02-29T23:59:59Z");
        for ms in (0..2000).map(|step| step * 1_234_567_000) {
            assert_eq!(utc(ms).parse(), Ok(moment::From(StartAt::Time(ms))));
        }
    }
}
