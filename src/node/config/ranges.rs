//! Maps setting values that are valid in Kafka, such as "no limit", into the range that Kontiki works with.

use std::collections::BTreeMap;
use std::time::Duration;

use super::keys::*;
use super::settings::sizing;
use super::{INT_MAX, Reader};

impl Reader<'_> {
    pub(super) fn connection_idle_max(&mut self) -> Duration {
        if self.text(CONNECTIONS_IDLE).parse::<i64>().is_ok_and(i64::is_negative) {
            return Duration::from_millis(INT_MAX.unsigned_abs());
        }
        self.duration(CONNECTIONS_IDLE)
    }

    /// Caps the heartbeat interval of a broker-only node, which cannot see the controllers' session timeout. Kafka's
    /// 2-second interval would get the broker fenced repeatedly under Kontiki's default timeout.
    pub(super) fn limit_heartbeat(&self, interval: Duration) -> Duration {
        let limit = Duration::from_millis(if self.text(PROFILE) == "wan" { 1000 } else { 250 });
        if self.text(ROLES) == "broker" { interval.min(limit) } else { interval }
    }

    /// The byte limit for queued requests. A value of 0 or less selects the default limit, because Kafka also keeps
    /// its queue bounded at -1, by a count of requests.
    pub(super) fn requests_size_max(&mut self) -> usize {
        if self.text(REQUESTS_SIZE).parse::<i64>().is_ok_and(|bytes| bytes <= 0) {
            let memory = self.text(MEMORY).parse().unwrap_or(0);
            return usize::try_from(sizing::derived(REQUESTS_SIZE, memory)).unwrap_or(usize::MAX);
        }
        self.clamped(REQUESTS_SIZE, 1, 1 << 20..=i64::from(u32::MAX))
    }

    #[expect(clippy::cast_possible_truncation, reason = "the cast saturates, which means no limit")]
    pub(super) fn cleaner_rate(&mut self) -> u64 {
        let rate = self.parsed(CLEANER_RATE, f64::MAX) as i64;
        if rate < 1 {
            let text = self.text(CLEANER_RATE);
            self.problems.push(format!("{CLEANER_RATE}={text}: must be at least 1"));
        }
        rate.max(1024).unsigned_abs()
    }
}

/// Raises a default broker session timeout that is shorter than two heartbeat intervals to 4.5 intervals, as
/// in Kafka's defaults.
pub(super) fn fit_session_to_heartbeat(set: &mut BTreeMap<String, String>) {
    let texts = set.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    let mut reader = Reader::of_given(texts);
    let heartbeat = reader.duration(HEARTBEAT_INTERVAL);
    if reader.duration(SESSION_TIMEOUT) < 2 * heartbeat {
        set.insert(SESSION_TIMEOUT.to_owned(), (heartbeat * 9 / 2).as_millis().to_string());
    }
}
