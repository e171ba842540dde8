//! The topic configs of tiered storage (KIP-405, KIP-950, KIP-1241).

use crate::metadata::config::TopicConfig;
use crate::types::TimestampMs;

pub const ENABLE: &str = "remote.storage.enable";
pub const LOCAL_MS: &str = "local.retention.ms";
pub const LOCAL_BYTES: &str = "local.retention.bytes";
pub const COPY_LAG_MS: &str = "remote.copy.lag.ms";
pub(crate) const COPY_LAG_BYTES: &str = "remote.copy.lag.bytes";
pub const COPY_DISABLE: &str = "remote.log.copy.disable";
pub const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";

/// The largest segment size of a tiered topic that does not set `segment.bytes`. It is small because a new replica
/// copies up to one segment.
pub(crate) const SEGMENT_BYTES_MAX: u32 = 128 << 20;

/// A limit by age and by size, reached as soon as either one is. A negative value means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    pub ms: i64,
    pub bytes: i64,
}

impl Limit {
    pub fn of_retention(config: &TopicConfig) -> Self {
        Self { ms: config.retention_ms, bytes: config.retention_bytes }
    }

    /// Returns true if the limit is reached for records that are `age_ms` old and are followed by `bytes_after` bytes
    /// in the log.
    pub fn is_reached(self, age_ms: TimestampMs, bytes_after: u64) -> bool {
        (self.ms >= 0 && age_ms > self.ms)
            || u64::try_from(self.bytes).is_ok_and(|bytes| bytes_after >= bytes)
    }

    /// Replaces each field that has the placeholder value `inherited` with the corresponding field of `other`.
    fn or(self, inherited: i64, other: Self) -> Self {
        let pick = |own, other| if own == inherited { other } else { own };
        Self { ms: pick(self.ms, other.ms), bytes: pick(self.bytes, other.bytes) }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicTiering {
    pub is_enabled: bool,
    pub is_copy_disabled: bool,
    /// `local.retention.ms` and `local.retention.bytes`. A value of -2 means the topic's total retention.
    pub local: Limit,
    /// How long the upload of a closed segment may be delayed: `remote.copy.lag.ms` and `remote.copy.lag.bytes`. A
    /// value of -1 means the local retention.
    pub lag: Limit,
}

impl Default for TopicTiering {
    fn default() -> Self {
        let (local, lag) = (Limit { ms: -2, bytes: -2 }, Limit { ms: 0, bytes: -1 });
        Self { is_enabled: false, is_copy_disabled: false, local, lag }
    }
}

impl TopicTiering {
    pub fn local_retention(&self, config: &TopicConfig) -> Limit {
        self.local.or(-2, Limit::of_retention(config))
    }

    /// Returns true if a closed segment that is `age_ms` old and is followed by `after` bytes in the log is due for
    /// upload.
    pub fn is_due(&self, config: &TopicConfig, age_ms: TimestampMs, after: u64) -> bool {
        let local = self.local_retention(config);
        // Defaults of brokers can shorten the local retention below a lag that was valid.
        self.lag.ms == 0
            || self.lag.or(-1, local).is_reached(age_ms, after)
            || local.is_reached(age_ms, after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_lag_makes_a_segment_due() {
        let config = TopicConfig { retention_ms: 900, ..TopicConfig::default() };
        let is_due = |ms, bytes, age_ms, after| {
            let tiering = TopicTiering { lag: Limit { ms, bytes }, ..TopicTiering::default() };
            tiering.is_due(&config, age_ms, after)
        };
        assert!(is_due(0, -1, -5, 0) && is_due(50, 0, 1, 0));
        assert!(!is_due(50, 10, 50, 9) && is_due(50, 10, 51, 9) && is_due(50, 10, 1, 10));
        assert!(!is_due(-1, -1, 900, u64::MAX) && is_due(-1, -1, 901, 0));
    }
}
