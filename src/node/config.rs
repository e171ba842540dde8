//! What an operator can set for one process.
//!
//! Keys are Kafka's where Kafka has them. [`KEYS`] holds the keys that a process reads, with defaults and meanings;
//! `types::settings` classifies the rest of Kafka's. Sources, strongest first: `--set key=value` and flags, environment
//! variables (only for `kontiki server`), the properties file, the defaults. Loading reports all problems at once, and
//! names the nearest known key for an unknown one. A node works with `Settings`, which parses what has no field in
//! [`Config`].

mod admin_access;
mod audit;
mod bitnami;
mod classify;
mod directories;
mod environment;
mod groups;
pub(crate) mod initial_users;
mod listeners;
mod misplaced;
mod oidc;
mod peers;
mod ranges;
mod reader;
mod review;
mod sasl;
mod saved;
mod settings;
mod sources;
mod texts;
mod tls;
mod variables;

#[cfg(test)]
mod reference_test;
#[cfg(test)]
mod review_test;
#[cfg(test)]
mod sasl_test;

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use self::reader::Reader;
use crate::broker::{InternalTopicConfig, InternalTopicsConfig};
use crate::coordinator::group::consumer::{Assignor, ConsumerSettings};
use crate::coordinator::group::{GroupConfig, MigrationPolicy};
use crate::coordinator::transaction::TransactionConfig;
use crate::metadata::config::{Durability, list_items};
use crate::storage::CompactionConfig;
use crate::types::settings::keys::{self, *};
use crate::types::settings::INT_MAX;
use crate::types::{HostPort, NodeId};

pub(crate) use self::listeners::NamedListener;
pub use self::listeners::Topology;
pub(crate) use self::peers::{PeerListener, PeerSecurity};
pub use self::review::{Review, Status};
pub(crate) use self::sasl::NodeSasl;
pub(crate) use self::saved::{SAVED_SETTINGS, dynamic_threads};
pub(crate) use self::settings::{ConnectionSettings, Settings};
pub use self::sources::Sources;
#[doc(hidden)]
pub use self::variables::setting_of_variable;
pub(crate) use self::tls::NodeTls;
pub use crate::properties::read_properties;
pub use crate::types::settings::keys::{KEYS, Key};

/// The settings of one process, complete and valid.
#[derive(Clone)]
pub struct Config {
    pub node_id: NodeId,
    /// The parent of the metadata directory: `metadata.log.dir`, else `data.dir`, else one of `log.dirs`.
    pub data_dir: PathBuf,
    pub log_dirs: Vec<PathBuf>,
    pub accepts_lost_dirs: bool,
    /// `None`: what suits the file system.
    pub log_dirs_min_free: Option<u64>,
    /// Peer listeners of the initial voters. Empty if only bootstrap servers are set.
    pub voters: Vec<(NodeId, HostPort)>,
    /// The first client listener.
    pub client: Listener,
    pub peer: Listener,
    /// Where connections to other nodes come from.
    pub peer_source: Option<IpAddr>,
    pub admin: Listener,
    pub rack: Option<String>,
    /// Consumers read from a replica in their rack.
    pub nearest_replicas: bool,
    pub auto_create_topics: bool,
    pub partition_count: i32,
    pub replication_factor: Option<i16>,
    pub durability: Durability,
    pub retention_check_interval: Duration,
    pub producer_expiration_ms: i64,
    pub compaction: CompactionConfig,
    pub groups: Arc<GroupConfig>,
    pub transactions: Arc<TransactionConfig>,
    pub internal_topics: InternalTopicsConfig,
    pub heartbeat_interval: Duration,
    pub session_timeout: Duration,
    pub raft_heartbeat: Duration,
    pub election_timeout: Duration,
    /// How often leadership goes back to first replicas; `None`: never by itself.
    pub balance: Option<Duration>,
    pub replica_lag_time_max: Duration,
    pub request_size_max: usize,
    /// Of all clients together.
    pub requests_size_max: usize,
    pub connections_max: usize,
    pub connection_idle_max: Duration,
    pub fetch_bytes_max: usize,
    pub fetch_sessions_max: usize,
    pub controlled_shutdown_timeout: Duration,
    /// Every key with its value as text. Passwords are included; `Debug` leaves them out.
    pub texts: BTreeMap<String, String>,
}

/// An address to bind and the address to tell others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listener {
    pub bind: HostPort,
    pub advertised: HostPort,
}

/// Everything that is wrong with a configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct Problems(pub Vec<String>);

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("\n"))
    }
}

/// Kafka's names for who serves consumers.
const RACK_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
const LEADER_SELECTOR: &str = "org.apache.kafka.common.replica.LeaderSelector";

/// What other defaults `network.profile` wan has: for round trips of up to 150 ms that now and then take longer.
const WAN: [(&str, &str); 5] = [
    (HEARTBEAT_INTERVAL, "400"),
    (SESSION_TIMEOUT, "4000"),
    (RAFT_HEARTBEAT, "200"),
    (ELECTION_TIMEOUT, "800"),
    (REPLICA_LAG_TIME, "30000"),
];

impl Config {
    /// Reads the properties file, if any, lets `overrides` win, and checks everything.
    pub fn load(file: Option<&Path>, overrides: &[(String, String)]) -> Result<Self, Problems> {
        Review::of(Sources { file, overrides, variables: &[] }).1
    }

    /// `explicit` holds accepted keys with canonical values.
    fn from_set(explicit: BTreeMap<String, String>) -> Result<Self, Problems> {
        let mut set = explicit.clone();
        let profile = set.get(PROFILE).map_or("lan", String::as_str);
        if !["lan", "wan"].contains(&profile) {
            return Err(Problems(vec![format!("{PROFILE}={profile}: expected lan or wan")]));
        }
        if profile == "wan" {
            for (key, value) in WAN {
                set.entry(key.to_owned()).or_insert_with(|| value.to_owned());
            }
        }
        if !explicit.contains_key(SESSION_TIMEOUT) {
            ranges::fit_session_to_heartbeat(&mut set);
        }
        settings::sizing::fill_defaults(&mut set, environment::Environment::detect());
        let own = set.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        let mut reader = Reader::of_given(own);
        let mut config = reader.config();
        config.record_explicit(explicit);
        Settings::check(&config, reader.into_problems())?;
        Ok(config)
    }
}

impl Reader<'_> {
    fn config(&mut self) -> Config {
        let node_id = NodeId(self.number(NODE_ID, 0..=i64::from(i32::MAX)));
        let topology = self.topology(node_id);
        let (data_dir, log_dirs) = self.directories(node_id);
        let durability = self.text(DURABILITY);
        if !["fsync", "page-cache"].contains(&durability) {
            self.problems.push(format!("{DURABILITY}={durability}: expected fsync or page-cache"));
        }
        let selector = self.text(REPLICA_SELECTOR);
        if !["", LEADER_SELECTOR, RACK_SELECTOR].contains(&selector) {
            let problem = format!(
                "{REPLICA_SELECTOR}={selector}: expected {RACK_SELECTOR} or {LEADER_SELECTOR}"
            );
            self.problems.push(problem);
        }
        let heartbeat_interval = self.duration(HEARTBEAT_INTERVAL);
        let session_timeout = self.duration(SESSION_TIMEOUT);
        if session_timeout < 2 * heartbeat_interval {
            let problem = format!("{SESSION_TIMEOUT} must be at least twice {HEARTBEAT_INTERVAL}");
            self.problems.push(problem);
        }
        let raft_heartbeat = self.duration(RAFT_HEARTBEAT);
        let election_timeout = self.duration(ELECTION_TIMEOUT);
        if election_timeout < 2 * raft_heartbeat {
            let problem = format!("{ELECTION_TIMEOUT} must be at least twice {RAFT_HEARTBEAT}");
            self.problems.push(problem);
        }
        if !self.parsed(TRANSACTION_VERIFICATION, true) {
            let problem =
                format!("{TRANSACTION_VERIFICATION}=false: transactions are always verified");
            self.problems.push(problem);
        }
        let imbalance_interval = 1..=i64::from(i32::MAX);
        let imbalance_interval =
            Duration::from_secs(self.clamped(IMBALANCE_INTERVAL, 1, imbalance_interval));
        Config {
            node_id,
            log_dirs,
            accepts_lost_dirs: self.parsed(ACCEPT_LOST_DIRS, false),
            log_dirs_min_free: Some(self.text(LOG_DIRS_MIN_FREE))
                .filter(|text| !text.is_empty())
                .map(|_| self.parsed(LOG_DIRS_MIN_FREE, 0)),
            data_dir,
            voters: topology.quorum.voters.clone(),
            client: topology.client().addresses.clone(),
            peer: topology.peer().addresses.clone(),
            peer_source: match self.text(PEER_SOURCE) {
                "" => None,
                _ => Some(self.parsed(PEER_SOURCE, IpAddr::from([127, 0, 0, 1]))),
            },
            admin: topology.admin.clone(),
            rack: Some(self.text(RACK).to_owned()).filter(|rack| !rack.is_empty()),
            nearest_replicas: selector == RACK_SELECTOR,
            auto_create_topics: self.parsed(AUTO_CREATE, false),
            partition_count: self.number(NUM_PARTITIONS, 1..=100_000),
            replication_factor: Some(self.number(REPLICATION_FACTOR, 0..=i64::from(i16::MAX)))
                .filter(|factor| *factor > 0),
            durability: if durability == "fsync" {
                Durability::Fsync
            } else {
                Durability::PageCache
            },
            retention_check_interval: self.duration(RETENTION_CHECK),
            producer_expiration_ms: self.number(PRODUCER_EXPIRATION, 1..=i64::MAX),
            compaction: CompactionConfig {
                enabled: self.parsed(CLEANER, true),
                memory_max: self.clamped(CLEANER_MEMORY, 1, 16 << 20..=i64::from(u32::MAX)),
                bytes_per_second_max: self.cleaner_rate(),
            },
            groups: Arc::new(self.groups()),
            transactions: Arc::new(TransactionConfig {
                timeout_ms_max: self.clamped(TRANSACTION_TIMEOUT, 1, 1..=i64::from(i32::MAX)),
                id_expiration_ms: self.number(TRANSACTIONAL_ID_EXPIRATION, 1..=i64::MAX),
            }),
            internal_topics: InternalTopicsConfig {
                offsets: self.internal_topic(OFFSETS_PARTITIONS, OFFSETS_FACTOR, OFFSETS_SEGMENT),
                transactions: self.internal_topic(
                    TRANSACTIONS_PARTITIONS,
                    TRANSACTIONS_FACTOR,
                    TRANSACTIONS_SEGMENT,
                ),
            },
            heartbeat_interval: self.limit_heartbeat(heartbeat_interval),
            session_timeout,
            raft_heartbeat,
            election_timeout,
            balance: self.parsed(REBALANCE, true).then_some(imbalance_interval),
            replica_lag_time_max: self.duration(REPLICA_LAG_TIME),
            request_size_max: self.number(REQUEST_SIZE, 1024..=i64::from(i32::MAX)),
            requests_size_max: self.requests_size_max(),
            connections_max: self.clamped(CONNECTIONS, 1, 1..=1_000_000),
            connection_idle_max: self.connection_idle_max(),
            fetch_bytes_max: self.number(FETCH_BYTES, 1024..=i64::from(i32::MAX)),
            fetch_sessions_max: self.clamped(FETCH_SESSIONS, 0, 0..=1_000_000),
            controlled_shutdown_timeout: match self.parsed(CONTROLLED_SHUTDOWN, true) {
                true => self.duration(CONTROLLED_SHUTDOWN_TIMEOUT),
                false => Duration::ZERO,
            },
            texts: KEYS
                .iter()
                .map(|key| (key.name.to_owned(), self.text(key.name).to_owned()))
                .chain(topology.derived_texts())
                .collect(),
        }
    }

    fn groups(&mut self) -> GroupConfig {
        let (session_timeout_min_ms, session_timeout_max_ms) =
            (self.number(SESSION_MIN, 0..=INT_MAX), self.number(SESSION_MAX, 1..=INT_MAX));
        if session_timeout_min_ms > session_timeout_max_ms {
            self.problems.push(format!("{SESSION_MIN} must not be more than {SESSION_MAX}"));
        }
        let consumer = ConsumerSettings {
            session_timeout_ms: self.number(CONSUMER_SESSION, 1..=INT_MAX),
            heartbeat_interval_ms: self.number(CONSUMER_HEARTBEAT, 1..=INT_MAX),
            size_max: self.number(CONSUMER_SIZE, 1..=INT_MAX),
            assignors: self.assignors(),
        };
        if consumer.heartbeat_interval_ms >= consumer.session_timeout_ms {
            self.problems
                .push(format!("{CONSUMER_HEARTBEAT} must be less than {CONSUMER_SESSION}"));
        }
        GroupConfig {
            session_timeout_min_ms,
            session_timeout_max_ms,
            initial_rebalance_delay_ms: self.number(REBALANCE_DELAY, 0..=INT_MAX),
            size_max: self.number(GROUP_SIZE, 1..=INT_MAX),
            metadata_size_max: self.number(OFFSET_METADATA, 0..=INT_MAX),
            retention_ms: 60_000 * self.number::<i64>(OFFSETS_RETENTION, 1..=INT_MAX),
            retention_check_ms: self.number(OFFSETS_RETENTION_CHECK, 1..=i64::MAX),
            consumer,
            migration: self.parsed(CONSUMER_MIGRATION, MigrationPolicy::default()),
        }
    }

    fn assignors(&mut self) -> Vec<Assignor> {
        let names = self.text(CONSUMER_ASSIGNORS);
        let known: Result<Vec<_>, ()> = list_items(names).map(str::parse).collect();
        known.ok().filter(|known| !known.is_empty()).unwrap_or_else(|| {
            let message = format!("{CONSUMER_ASSIGNORS}={names}: expected uniform, range or both");
            self.problems.push(message);
            Vec::new()
        })
    }

    fn internal_topic(
        &mut self,
        partitions: &str,
        factor: &str,
        segment: &str,
    ) -> InternalTopicConfig {
        InternalTopicConfig {
            partition_count: self.number(partitions, 1..=9_000),
            replication_factor: self.number(factor, 1..=i64::from(i16::MAX)),
            segment_bytes: self.number(segment, 1 << 20..=i64::from(i32::MAX)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(set: &[(&str, &str)]) -> Result<Config, Problems> {
        let set: Vec<_> = set.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        Config::load(None, &set)
    }

    #[test]
    fn a_profile_has_other_defaults_and_no_say_over_what_is_set() {
        let wan =
            load(&[(NODE_ID, "1"), (PROFILE, "wan"), (RAFT_HEARTBEAT, "100")]).expect("valid");
        assert_eq!(wan.session_timeout, Duration::from_secs(4));
        assert_eq!(wan.raft_heartbeat, Duration::from_millis(100));
        assert_eq!(
            load(&[(NODE_ID, "1")]).expect("valid").session_timeout,
            Duration::from_millis(700)
        );
        assert!(load(&[(NODE_ID, "1"), (PROFILE, "man")]).is_err());
    }

    #[test]
    fn a_node_id_is_enough() {
        let config = load(&[("node.id", "7")]).expect("valid");
        assert_eq!(config.voters, vec![(NodeId(7), "127.0.0.1:9192".parse().expect("address"))]);
        assert_eq!(config.log_dirs, vec![PathBuf::from("kontiki-data/logs")]);
        assert_eq!(config.durability, Durability::Fsync);
    }

    #[test]
    fn lists_may_have_spaces() {
        let config = load(&[
            ("node.id", "1"),
            ("log.dirs", "/disk1/kontiki, /disk2/kontiki ,"),
            ("controller.quorum.voters", "1@127.0.0.1:1, 2@b:2 ,"),
            ("group.consumer.assignors", "range , uniform,"),
        ])
        .expect("valid");
        assert_eq!(config.log_dirs, ["/disk1/kontiki", "/disk2/kontiki"].map(PathBuf::from));
        assert_eq!((config.voters.len(), config.groups.consumer.assignors.len()), (2, 2));
    }

    #[test]
    fn all_problems_come_at_once() {
        let Problems(problems) = load(&[
            ("node.id", "-1"),
            ("num.partition", "3"),
            ("listeners", "0.0.0.0:9092"),
            ("controller.quorum.voters", "1@a:1,1@b:2,x"),
            ("log.durability", "maybe"),
            ("max.connections", "many"),
            ("group.consumer.heartbeat.interval.ms", "45000"),
        ])
        .expect_err("invalid");
        let all = problems.join("\n");
        for part in [
            "node.id=-1: must be between",
            "did you mean num.partitions?",
            "allow.unauthenticated.listeners=true",
            "node 1 stands there twice",
            "\"x\" is not ID@HOST:PORT",
            "fsync or page-cache",
            "max.connections=many: invalid digit",
            "group.consumer.heartbeat.interval.ms must be less than group.consumer.session",
        ] {
            assert!(all.contains(part), "{part:?} is missing in:\n{all}");
        }
    }
}
