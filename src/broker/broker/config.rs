//! What a broker is started with.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;

use super::settings::tier::TierSettings;
use super::{InternalTopicsConfig, Metrics, Quotas};
use crate::coordinator::group::GroupConfig;
use crate::coordinator::transaction::TransactionConfig;
use crate::link::source::MakeConnector;
use crate::metadata::MetadataImage;
use crate::metadata::config::{Durability, StaticConfig};
use crate::net::bucket::Location;
use crate::storage::CompactionConfig;
use crate::storage::RecoveryProgress;
use crate::types::Endpoints;

/// The static settings of a broker, which [`BrokerConfig::read`] parses.
#[derive(Debug, Clone)]
pub struct BrokerConfig {
    pub rack: Option<String>,
    pub log_dirs: Vec<PathBuf>,
    /// A directory of before that is missing is gone for good, where another came.
    pub accepts_lost_dirs: bool,
    /// Free bytes below which clients cannot write; `None`: what suits the file system.
    pub log_dirs_min_free: Option<u64>,
    /// Of topics that do not say themselves.
    pub durability: Durability,
    /// How often retention may look at partitions.
    pub retention_check_interval: Duration,
    pub producer_expiration_ms: i64,
    pub compaction: CompactionConfig,
    pub groups: Arc<GroupConfig>,
    pub transactions: Arc<TransactionConfig>,
    pub internal_topics: InternalTopicsConfig,
    /// The settings of the process as text: for display, and as defaults of topic and group configs.
    pub statics: StaticConfig,
    /// How often the active controller hears of this broker.
    pub heartbeat_interval: Duration,
    /// After so long without an answer of a controller this broker may be fenced.
    pub session_timeout: Duration,
    /// A controlled shutdown that has not moved all leaderships by then goes on without them.
    pub controlled_shutdown_max: Duration,
    /// An ISR member that was not caught up for so long is proposed for removal.
    pub replica_lag_max: Duration,
    /// The size of each log directory's journal; 0 turns the journal off.
    pub(crate) journal_bytes: u64,
    /// How long a write of the group coordinator waits for replication.
    pub commit_timeout: Duration,
    /// The `min.insync.replicas` with which the transaction log is created, if the operator set it.
    pub(crate) transactions_min_isr: Option<u32>,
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
    /// `auto.create.topics.enable`.
    pub creates_topics: bool,
    /// The configured number of replica streams to each other broker.
    pub(crate) replica_streams: u32,
    pub(crate) schemas_size_max: usize,
    pub(crate) tier: TierSettings,
    /// How often lag and disks are sampled, and the use of topics is stored.
    pub(crate) usage_interval: Duration,
    /// The valid pattern of `group.lag.ignore`.
    pub(super) ignored_groups: String,
    /// The location of the tiered storage bucket, if one is configured.
    pub bucket: Option<Location>,
}

/// What a node gives its broker to work with.
#[derive(Debug, Clone)]
pub struct BrokerResources {
    /// As registered: where others reach this node.
    pub endpoints: Endpoints,
    /// What this node knew when it started, before it heard of anybody.
    pub metadata_at_start: Arc<MetadataImage>,
    /// Told by the logs while they are opened.
    pub recovery: Arc<RecoveryProgress>,
    /// The broker's share of resources such as partitions, groups and producer ids. If `None`, it has no limits.
    pub quotas: Option<Quotas>,
    /// The most entries in the table of clients.
    pub clients_max: usize,
    /// Creates the connector with which a cluster link reaches its source.
    pub make_connector: MakeConnector,
    /// Lifecycle and waiting for other nodes: never waits for a data disk (design D10).
    pub control: Handle,
    /// Replica streams: reads and writes partition logs inline.
    pub data: Handle,
    /// Registered by the caller, before or after the start.
    pub metrics: Metrics,
}
