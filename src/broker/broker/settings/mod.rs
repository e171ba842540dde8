//! The settings of a broker, parsed once. The rest of `broker` reads typed fields and never a setting's text.
//!
//! [`BrokerConfig`] is released API and cannot gain a field. A new static setting is a field of [`BrokerSettings`]; one
//! that changes at run time is applied in [`live`].

pub(super) mod live;
pub(super) mod rates;
pub(super) mod tier;

use std::time::Duration;

use self::tier::{TierSettings, read_bucket};
use super::streams::number::STREAMS_MAX;
use super::{BrokerConfig, Quotas};
use crate::link::source::MakeConnector;
use crate::metadata::config::{StaticConfig, cluster_def, validate_cluster};
use crate::net::bucket::Location;
use crate::storage::journal;
use crate::types::pattern::whole_match;
use crate::types::settings::keys::*;
use crate::types::settings::{self, INT_MAX, Reader, Support};

const PATTERN_SIZE_MAX: usize = 1 << 20;
const ID_CLEANUP_INTERVAL: &str = "transaction.remove.expired.transaction.cleanup.interval.ms";

/// The configuration and resources needed to start a broker.
#[derive(Debug)]
pub struct BrokerSetup {
    pub config: BrokerConfig,
    pub settings: BrokerSettings,
    /// The broker's limits on resources such as partitions, groups and producer ids. If `None`, it has no limits.
    pub quotas: Option<Quotas>,
    /// The most entries in the table of clients.
    pub clients_max: usize,
    /// Creates the connector with which a cluster link reaches its source.
    pub make_connector: MakeConnector,
    /// The location of the tiered storage bucket, if one is configured.
    pub bucket: Option<Location>,
}

impl BrokerSetup {
    pub const CLIENTS_MAX: usize = 10_000;

    /// Builds the setup from a [`BrokerConfig`]. The error lists every invalid entry of `static_configs`.
    pub(super) fn parse(config: BrokerConfig) -> Result<Self, Vec<String>> {
        let read = |reader: &mut Reader<'_>| (BrokerSettings::read(reader), read_bucket(reader));
        let (settings, bucket) = Reader::read(&config.static_configs, read)?;
        let make_connector = |_: &_| Err("a broker runs links only as part of a node".to_owned());
        Ok(Self {
            config,
            settings,
            quotas: None,
            clients_max: Self::CLIENTS_MAX,
            make_connector,
            bucket,
        })
    }

    /// The static configuration as text, with the defaults that depend on other settings filled in.
    pub(super) fn static_config(&self) -> StaticConfig {
        let BrokerConfig { static_configs, log_dirs, endpoints, .. } = &self.config;
        let mut statics = StaticConfig::new(static_configs);
        let dirs = log_dirs.iter().map(|dir| std::path::absolute(dir).unwrap_or(dir.clone()));
        let dirs: Vec<String> = dirs.map(|dir| dir.display().to_string()).collect();
        statics.derive(LOG_DIRS, dirs.join(","));
        statics.derive(TIER_SWITCH, self.bucket.is_some().to_string());
        statics.derive("log.dir", dirs.join(","));
        statics.derive(ADVERTISED_LISTENERS, format!("PLAINTEXT://{}", endpoints.client));
        statics.derive(ADVERTISED_PEER_LISTENER, endpoints.peer.to_string());
        statics.derive(ADVERTISED_ADMIN_LISTENER, endpoints.admin.to_string());
        statics
    }
}

/// The static settings of a broker that have no field in [`BrokerConfig`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerSettings {
    /// The size of each log directory's journal; 0 turns the journal off.
    pub(crate) journal_bytes: u64,
    /// How long a write of the group coordinator waits for replication.
    pub commit_timeout: Duration,
    /// The `min.insync.replicas` with which the transaction log is created, if the operator set it.
    pub(crate) transactions_min_isr: Option<u32>,
    /// The longest time between two searches for expired transactional ids.
    pub(crate) id_cleanup_interval_ms: i64,
    /// The most series of each metric with a topic or group label (`metrics.max.series`).
    pub series_max: usize,
    /// The most series kept of the metrics that clients push (`metrics.max.client.series`).
    pub(crate) client_series_max: usize,
    /// The largest accepted push of client metrics (`telemetry.max.bytes`).
    pub(crate) telemetry_bytes_max: usize,
    /// The number of partitions of an auto-created topic. If `None`, the controller's default applies.
    pub partition_count: Option<i32>,
    /// The replication factor of an auto-created topic. If `None`, the controller's default applies.
    pub replication_factor: Option<i16>,
    /// The value of `auto.create.topics.enable`, kept for comparison with the source cluster of a link.
    pub(crate) creates_topics: bool,
    /// The configured number of replica streams to each other broker.
    pub(crate) replica_streams: u32,
    pub(crate) schemas_size_max: usize,
    pub(crate) tier: TierSettings,
    /// How often lag and disks are sampled, and the use of topics is stored.
    pub(crate) usage_interval: Duration,
    /// The valid pattern of `group.lag.ignore`.
    ignored_groups: String,
}

impl BrokerSettings {
    /// Parses the settings from `reader`. Also validates the Kafka settings that have no reported problem yet, so call
    /// it after all other reads.
    pub fn read(reader: &mut Reader<'_>) -> Self {
        let settings = Self {
            journal_bytes: journal_bytes(reader),
            commit_timeout: Duration::from_millis(reader.number(COMMIT_TIMEOUT, 1..=INT_MAX)),
            transactions_min_isr: reader.optional("transaction.state.log.min.isr", 1..=INT_MAX),
            id_cleanup_interval_ms: reader.clamped(ID_CLEANUP_INTERVAL, i64::MIN, 1..=INT_MAX),
            series_max: reader.number(METRICS_SERIES, 0..=1_000_000),
            client_series_max: reader.number(CLIENT_SERIES, 0..=1_000_000),
            telemetry_bytes_max: reader.number("telemetry.max.bytes", 1..=INT_MAX),
            partition_count: reader.optional(NUM_PARTITIONS, 1..=100_000),
            replication_factor: reader
                .optional(REPLICATION_FACTOR, 0..=i64::from(i16::MAX))
                .filter(|factor| *factor > 0),
            creates_topics: reader.text(AUTO_CREATE).trim() == "true",
            replica_streams: reader
                .optional::<u32>(REPLICA_STREAMS, 0..=INT_MAX)
                .map_or(1, |_| reader.clamped(REPLICA_STREAMS, 0, 0..=STREAMS_MAX.into())),
            schemas_size_max: reader.optional(REGISTRY_BYTES, 1..=i64::MAX).unwrap_or(64 << 20),
            tier: TierSettings::read(reader),
            usage_interval: Duration::from_millis(
                reader.number(settings::keys::USAGE_INTERVAL, 100..=3_600_000),
            ),
            ignored_groups: reader.text(settings::keys::LAG_IGNORE).trim().to_owned(),
        };
        if let Err(error) = whole_match(&settings.ignored_groups, PATTERN_SIZE_MAX) {
            let reason = error.to_string().lines().last().unwrap_or_default().to_owned();
            reader.problems.push(format!(
                "{}={}: {reason}",
                settings::keys::LAG_IGNORE,
                settings.ignored_groups
            ));
        }
        check_kafka_settings(reader);
        settings
    }

    /// Returns the test for the groups whose lag raises no condition.
    pub(crate) fn ignored_groups(&self) -> impl Fn(&str) -> bool + use<> {
        let pattern = whole_match(&self.ignored_groups, PATTERN_SIZE_MAX).ok();
        move |group| pattern.as_ref().is_some_and(|it| it.is_match(group))
    }
}

fn journal_bytes(reader: &mut Reader<'_>) -> u64 {
    let size = reader.number(JOURNAL_BYTES, 0..=journal::SIZE_MAX.cast_signed());
    if (1..journal::SIZE_MIN).contains(&size) {
        let min = journal::SIZE_MIN;
        reader.problems.push(format!("{JOURNAL_BYTES}={size}: must be 0 or at least {min}"));
    }
    size
}

/// Validates the Kafka settings at startup. Topic and group defaults stay text until they are combined with the metadata,
/// which would be too late to refuse one.
fn check_kafka_settings(reader: &mut Reader<'_>) {
    for (key, value) in &reader.set {
        let Some(reason) = find_problem(key, value) else { continue };
        let assignment = format!("{key}=");
        if !reader.problems.iter().any(|problem| problem.starts_with(&assignment)) {
            reader.problems.push(format!("{assignment}{value}: {reason}"));
        }
    }
}

fn find_problem(key: &str, value: &str) -> Option<String> {
    let setting = settings::find_for_key(key);
    if setting.is_some_and(|it| it.support != Support::Honoured) || settings::is_secret(key) {
        None
    } else if cluster_def(key).is_some() {
        validate_cluster(key, value).err().map(|invalid| invalid.0)
    } else if KEYS.iter().any(|own| own.name == key) {
        // These have their own readers, and some allow more than Kafka's type.
        None
    } else {
        setting?.kind.canonical(value).err()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker::testing::{Nodes, try_start};
    use crate::metadata::config::Durability;
    use crate::types::NodeId;

    #[tokio::test]
    async fn the_public_constructor_parses_static_configs() {
        let texts = [(COMMIT_TIMEOUT, "61000"), (METRICS_SERIES, " 7 "), (NUM_PARTITIONS, "1")];
        let texts = texts.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let nodes = Nodes::start_with(1, Durability::Fsync, texts.into()).await;
        let expected = BrokerSettings {
            journal_bytes: journal::SIZE_DEFAULT,
            commit_timeout: Duration::from_secs(61),
            transactions_min_isr: None,
            series_max: 7,
            usage_interval: Duration::from_mins(1),
            ignored_groups: "console-consumer-.*".to_owned(),
            client_series_max: 10_000,
            telemetry_bytes_max: 1 << 20,
            partition_count: Some(1),
            replication_factor: None,
            creates_topics: false,
            replica_streams: 1,
            id_cleanup_interval_ms: 3_600_000,
            schemas_size_max: 64 << 20,
            tier: TierSettings::read(&mut Reader::new(&Default::default())),
        };
        assert_eq!(*nodes.broker(NodeId(1)).settings(), expected);
    }

    #[tokio::test]
    async fn the_public_constructor_refuses_an_invalid_value_before_it_touches_a_disk() {
        for (key, value) in [
            (JOURNAL_BYTES, "64M"),
            (JOURNAL_BYTES, "1"),
            (COMMIT_TIMEOUT, "0"),
            (METRICS_SERIES, "-1"),
            ("telemetry.max.bytes", "many"),
            ("log.retention.ms", "a week"),
            ("group.share.record.lock.duration.ms", "30s"),
            ("errors.deadletterqueue.auto.create.topics.enable", "yes"),
        ] {
            let temp = tempfile::tempdir().unwrap();
            let (dir, texts) = (temp.path().join("logs"), [(key.to_owned(), value.to_owned())]);
            let error = try_start(dir.clone(), texts.into()).await.unwrap_err().to_string();
            assert!(error.starts_with(&format!("static_configs: {key}={value}: ")), "{error}");
            assert!(!dir.exists());
        }
    }
}
