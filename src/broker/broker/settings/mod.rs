//! Parses the settings of a broker. The rest of `broker` reads typed fields and never a setting's text.
//!
//! A static setting is a field of [`BrokerConfig`]; one that changes at run time is also applied in [`live`].

mod coordinators;
pub(super) mod live;
pub(super) mod rates;
pub(super) mod tier;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use self::tier::{TierSettings, read_bucket};
use super::BrokerConfig;
use super::streams::number::STREAMS_MAX;
use crate::metadata::config::{Durability, StaticConfig};
use crate::storage::{CompactionConfig, journal};
use crate::types::Endpoints;
use crate::types::pattern::whole_match;
use crate::types::settings::keys::*;
use crate::types::settings::{INT_MAX, Reader};

const PATTERN_SIZE_MAX: usize = 1 << 20;

impl BrokerConfig {
    /// Parses the settings from `reader`. The result is valid only if the reader has no problems afterwards.
    pub fn read(reader: &mut Reader<'_>, log_dirs: Vec<PathBuf>, statics: StaticConfig) -> Self {
        let (heartbeat_interval, session_timeout) = session(reader);
        Self {
            rack: Some(reader.text(RACK).to_owned()).filter(|rack| !rack.is_empty()),
            log_dirs,
            accepts_lost_dirs: reader.parsed(ACCEPT_LOST_DIRS, false),
            log_dirs_min_free: Some(reader.text(LOG_DIRS_MIN_FREE))
                .filter(|text| !text.is_empty())
                .map(|_| reader.parsed(LOG_DIRS_MIN_FREE, 0)),
            durability: durability(reader),
            retention_check_interval: reader.duration(RETENTION_CHECK),
            producer_expiration_ms: reader.number(PRODUCER_EXPIRATION, 1..=i64::MAX),
            compaction: CompactionConfig {
                enabled: reader.parsed(CLEANER, true),
                memory_max: reader.clamped(CLEANER_MEMORY, 1, 16 << 20..=i64::from(u32::MAX)),
                bytes_per_second_max: cleaner_rate(reader),
            },
            groups: Arc::new(coordinators::groups(reader)),
            transactions: Arc::new(coordinators::transactions(reader)),
            internal_topics: coordinators::internal_topics(reader),
            statics,
            heartbeat_interval,
            session_timeout,
            controlled_shutdown_max: match reader.parsed(CONTROLLED_SHUTDOWN, true) {
                true => reader.duration(CONTROLLED_SHUTDOWN_TIMEOUT),
                false => Duration::ZERO,
            },
            replica_lag_max: reader.duration(REPLICA_LAG_TIME),
            journal_bytes: journal_bytes(reader),
            commit_timeout: Duration::from_millis(reader.number(COMMIT_TIMEOUT, 1..=INT_MAX)),
            transactions_min_isr: reader.optional("transaction.state.log.min.isr", 1..=INT_MAX),
            series_max: reader.number(METRICS_SERIES, 0..=1_000_000),
            client_series_max: reader.number(CLIENT_SERIES, 0..=1_000_000),
            telemetry_bytes_max: reader.number("telemetry.max.bytes", 1..=INT_MAX),
            partition_count: reader.optional(NUM_PARTITIONS, 1..=100_000),
            replication_factor: reader
                .optional(REPLICATION_FACTOR, 0..=i64::from(i16::MAX))
                .filter(|factor| *factor > 0),
            creates_topics: reader.parsed(AUTO_CREATE, false),
            replica_streams: replica_streams(reader),
            schemas_size_max: reader.optional(REGISTRY_BYTES, 1..=i64::MAX).unwrap_or(64 << 20),
            tier: TierSettings::read(reader),
            usage_interval: Duration::from_millis(reader.number(USAGE_INTERVAL, 100..=3_600_000)),
            ignored_groups: ignored_groups(reader),
            bucket: read_bucket(reader),
        }
    }

    /// The static settings as text, with the defaults that depend on other settings or on bound ports filled in.
    pub(super) fn statics_at(&self, endpoints: &Endpoints) -> StaticConfig {
        let mut statics = self.statics.clone();
        let dirs = self.log_dirs.iter().map(|dir| std::path::absolute(dir).unwrap_or(dir.clone()));
        let dirs: Vec<String> = dirs.map(|dir| dir.display().to_string()).collect();
        statics.derive(LOG_DIRS, dirs.join(","));
        statics.derive(TIER_SWITCH, self.bucket.is_some().to_string());
        statics.derive("log.dir", dirs.join(","));
        statics.derive(ADVERTISED_LISTENERS, format!("PLAINTEXT://{}", endpoints.client));
        statics.derive(ADVERTISED_PEER_LISTENER, endpoints.peer.to_string());
        statics.derive(ADVERTISED_ADMIN_LISTENER, endpoints.admin.to_string());
        statics
    }

    /// Returns the test for the groups whose lag raises no condition.
    pub(crate) fn ignored_groups(&self) -> impl Fn(&str) -> bool + use<> {
        let pattern = whole_match(&self.ignored_groups, PATTERN_SIZE_MAX).ok();
        move |group| pattern.as_ref().is_some_and(|it| it.is_match(group))
    }
}

/// Returns the heartbeat interval and the session timeout.
fn session(reader: &mut Reader<'_>) -> (Duration, Duration) {
    let (interval, timeout) =
        (reader.duration(HEARTBEAT_INTERVAL), reader.duration(SESSION_TIMEOUT));
    if timeout < 2 * interval {
        reader
            .problems
            .push(format!("{SESSION_TIMEOUT} must be at least twice {HEARTBEAT_INTERVAL}"));
    }
    // A broker-only node cannot see the controllers' session timeout. Kafka's 2-second interval would get it fenced
    // repeatedly under Kontiki's default timeout.
    let limit = Duration::from_millis(if reader.text(PROFILE) == "wan" { 1000 } else { 250 });
    (if reader.text(ROLES) == "broker" { interval.min(limit) } else { interval }, timeout)
}

fn durability(reader: &mut Reader<'_>) -> Durability {
    let text = reader.text(DURABILITY);
    text.parse().unwrap_or_else(|_| {
        reader.problems.push(format!("{DURABILITY}={text}: expected fsync or page-cache"));
        Durability::Fsync
    })
}

#[expect(clippy::cast_possible_truncation, reason = "the cast saturates, which means no limit")]
fn cleaner_rate(reader: &mut Reader<'_>) -> u64 {
    let rate = reader.parsed(CLEANER_RATE, f64::MAX) as i64;
    if rate < 1 {
        let text = reader.text(CLEANER_RATE);
        reader.problems.push(format!("{CLEANER_RATE}={text}: must be at least 1"));
    }
    rate.max(1024).unsigned_abs()
}

fn journal_bytes(reader: &mut Reader<'_>) -> u64 {
    let size = reader.number(JOURNAL_BYTES, 0..=journal::SIZE_MAX.cast_signed());
    if (1..journal::SIZE_MIN).contains(&size) {
        let min = journal::SIZE_MIN;
        reader.problems.push(format!("{JOURNAL_BYTES}={size}: must be 0 or at least {min}"));
    }
    size
}

fn replica_streams(reader: &mut Reader<'_>) -> u32 {
    match reader.optional(REPLICA_STREAMS, 0..=INT_MAX).unwrap_or(1) {
        count @ ..=STREAMS_MAX => count,
        _ => reader.clamped(REPLICA_STREAMS, 0, 0..=STREAMS_MAX.into()),
    }
}

fn ignored_groups(reader: &mut Reader<'_>) -> String {
    let pattern = reader.text(LAG_IGNORE).trim();
    if let Err(error) = whole_match(pattern, PATTERN_SIZE_MAX) {
        let reason = error.to_string().lines().last().unwrap_or_default().to_owned();
        reader.problems.push(format!("{LAG_IGNORE}={pattern}: {reason}"));
    }
    pattern.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::testing::Nodes;
    use crate::types::NodeId;

    #[tokio::test]
    async fn a_broker_has_the_given_settings_and_the_defaults_of_the_others() {
        let texts = [(COMMIT_TIMEOUT, "61000"), (METRICS_SERIES, " 7 "), (NUM_PARTITIONS, "1")];
        let texts = texts.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let nodes = Nodes::start_with(1, Durability::Fsync, texts.into()).await;
        let config = nodes.broker(NodeId(1)).config();
        assert_eq!((config.commit_timeout, config.series_max), (Duration::from_secs(61), 7));
        assert_eq!((config.partition_count, config.replication_factor), (Some(1), None));
        assert_eq!((config.journal_bytes, config.replica_streams), (journal::SIZE_DEFAULT, 1));
        assert_eq!((config.transactions_min_isr, config.creates_topics), (None, false));
        assert_eq!((config.client_series_max, config.telemetry_bytes_max), (10_000, 1 << 20));
        assert_eq!(
            (config.schemas_size_max, config.usage_interval),
            (64 << 20, Duration::from_mins(1))
        );
        assert_eq!(config.ignored_groups, "console-consumer-.*");
        assert_eq!(config.transactions.cleanup_interval_ms, 3_600_000);
    }
}
