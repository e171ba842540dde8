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

/// Of a tiered topic that does not set `segment.bytes`. A new replica copies up to one segment.
pub(crate) const SEGMENT_BYTES_MAX: u32 = 128 << 20;

/// An age and a size, of which either may be reached first. A negative value is never reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    pub ms: i64,
    pub bytes: i64,
}

impl Limit {
    pub fn of_retention(config: &TopicConfig) -> Self {
        Self { ms: config.retention_ms, bytes: config.retention_bytes }
    }

    /// For records of this age, which so many bytes follow.
    pub fn is_reached(self, age_ms: TimestampMs, bytes_after: u64) -> bool {
        (self.ms >= 0 && age_ms > self.ms)
            || u64::try_from(self.bytes).is_ok_and(|bytes| bytes_after >= bytes)
    }

    /// Takes the values of `other` in place of those that are `inherited`.
    fn or(self, inherited: i64, other: Self) -> Self {
        let pick = |own, other| if own == inherited { other } else { own };
        Self { ms: pick(self.ms, other.ms), bytes: pick(self.bytes, other.bytes) }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicTiering {
    pub is_enabled: bool,
    pub is_copy_disabled: bool,
    /// -2 stands for the topic's retention.
    pub local: Limit,
    /// -1 stands for the local retention.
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

    /// Whether a closed segment of this age, which so many bytes follow, is uploaded.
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
