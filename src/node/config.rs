//! What an operator can set for one process.
//!
//! Keys are Kafka's where Kafka has them. [`KEYS`] holds the keys that a process reads, with defaults and meanings;
//! `types::settings` classifies the rest of Kafka's. Sources, strongest first: `--set key=value` and flags, environment
//! variables (only for `kontiki server`), the properties file, the defaults. Loading reports all problems at once, and
//! names the nearest known key for an unknown one. Each setting is parsed once, into the struct of its subject in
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
mod reader;
mod review;
mod sasl;
pub(crate) mod saved;
mod settings;
mod sources;
mod summary;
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
use std::path::{Path, PathBuf};

use self::reader::Reader;
use self::settings::sizing::Sizing;
use self::settings::{
    AccessSettings, ControllerSettings, ListenerSettings, LoginSettings, RequestSettings,
};
use self::texts::Texts;
use crate::broker::BrokerConfig;
use crate::logging::Format;
use crate::schema::RegistrySettings;
use crate::storage::origin::META;
use crate::types::settings::INT_MAX;
use crate::types::settings::keys::{self, *};
use crate::types::{HostPort, NodeId};

pub(crate) use self::listeners::NamedListener;
pub use self::listeners::Topology;
pub(crate) use self::peers::{PeerListener, PeerSecurity};
pub use self::review::{Review, Status};
pub(crate) use self::sasl::NodeSasl;
pub(crate) use self::settings::ConnectionSettings;
pub use self::sources::Sources;
pub use self::summary::{Summary, check_start};
pub use self::variables::setting_of_variable;
pub(crate) use self::tls::NodeTls;
pub use crate::properties::read_properties;
pub use crate::types::settings::keys::{KEYS, Key};

/// The settings of a node, complete and valid, with the key stores and other files that they name.
pub struct Config {
    pub(crate) node_id: NodeId,
    /// The parent of the metadata directory: `metadata.log.dir`, else `data.dir`, else one of `log.dirs`.
    pub(crate) data_dir: PathBuf,
    pub(crate) log_format: Format,
    pub(crate) sizing: Sizing,
    pub(crate) controller: ControllerSettings,
    pub(crate) broker: BrokerConfig,
    pub(crate) requests: RequestSettings,
    pub(crate) logins: LoginSettings,
    pub(crate) listeners: ListenerSettings,
    pub(crate) access: AccessSettings,
    pub(crate) schemas: Option<RegistrySettings>,
    texts: Texts,
    /// Names the given settings whose values are replaced with the nearest usable ones.
    adjustments: Vec<String>,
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

impl Config {
    /// Reads the properties file, if any, lets `overrides` win, and checks everything.
    pub fn load(file: Option<&Path>, overrides: &[(String, String)]) -> Result<Self, Problems> {
        Review::of(Sources { file, overrides, variables: &[] }).1
    }

    /// `explicit` holds accepted keys with canonical values.
    fn from_set(explicit: BTreeMap<String, String>) -> Result<Self, Problems> {
        let texts = Texts::new(explicit)?;
        let mut reader = texts.reader();
        let node_id = NodeId(reader.number(NODE_ID, 0..=INT_MAX));
        let topology = reader.topology(node_id);
        let (data_dir, log_dirs) = reader.directories(node_id);
        let statics = texts.described(&topology, &data_dir);
        let broker = BrokerConfig::read(&mut reader, log_dirs, statics);
        let controller = ControllerSettings::read(&mut reader);
        let peer_source = reader.peer_source();
        let log_format = reader.parsed(LOG_FORMAT, Format::Text);
        reader.check_group_types();
        let requests = RequestSettings::read(&mut reader);
        let logins = LoginSettings::read(&mut reader);
        let sizing = Sizing::read(&mut reader);
        let schemas = settings::schemas::read(&mut reader);
        let adjustments = reader.finish()?;
        // The rest depends on valid listeners.
        let access = AccessSettings::read(&texts, &topology);
        let metadata_dir = data_dir.join(META);
        let listeners =
            ListenerSettings::read(&texts, topology, peer_source, &metadata_dir, &requests);
        let (listeners, access) = settings::both(listeners, access)?;
        Ok(Self {
            node_id,
            data_dir,
            log_format,
            sizing,
            controller,
            broker,
            requests,
            logins,
            listeners,
            access,
            schemas,
            texts,
            adjustments,
        })
    }

    /// The listeners as configured, before they are bound: a port may still be 0.
    pub(crate) fn topology(&self) -> &Topology {
        &self.listeners.topology
    }
}

/// Leaves out the secrets.
impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("node_id", &self.node_id)
            .field("data_dir", &self.data_dir)
            .field("log_dirs", &self.broker.log_dirs)
            .field("texts", &self.texts.effective(self.topology()))
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::metadata::config::Durability;

    fn load(set: &[(&str, &str)]) -> Result<Config, Problems> {
        let set: Vec<_> = set.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        Config::load(None, &set)
    }

    #[test]
    fn a_profile_has_other_defaults_and_no_say_over_what_is_set() {
        let wan =
            load(&[(NODE_ID, "1"), (PROFILE, "wan"), (RAFT_HEARTBEAT, "100")]).expect("valid");
        assert_eq!(wan.broker.session_timeout, Duration::from_secs(4));
        assert_eq!(wan.controller.raft_heartbeat, Duration::from_millis(100));
        assert_eq!(
            load(&[(NODE_ID, "1")]).expect("valid").broker.session_timeout,
            Duration::from_millis(700)
        );
        assert!(load(&[(NODE_ID, "1"), (PROFILE, "man")]).is_err());
    }

    #[test]
    fn a_node_id_is_enough() {
        let config = load(&[("node.id", "7")]).expect("valid");
        let address: HostPort = "127.0.0.1:9192".parse().expect("address");
        assert_eq!(config.topology().voters(), [(NodeId(7), address)]);
        assert_eq!(config.broker.log_dirs, vec![PathBuf::from("kontiki-data/logs")]);
        assert_eq!(config.broker.durability, Durability::Fsync);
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
        assert_eq!(config.broker.log_dirs, ["/disk1/kontiki", "/disk2/kontiki"].map(PathBuf::from));
        assert_eq!(config.topology().voters().len(), 2);
        assert_eq!(config.broker.groups.consumer.assignors.len(), 2);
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
