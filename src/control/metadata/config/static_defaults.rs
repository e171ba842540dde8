//! Topic defaults from the static configuration of nodes.
//!
//! A node lists them in its registration.
//! A broker opens its replicas only with an image that has its current registration, so the defaults apply
//! from the first moment, and they end with that registration.
//!
//! Invariant: for the keys in [`ELECTION_KEYS`], leaders and the controller derive one value from the same image.

use std::collections::BTreeMap;

use super::defs::{ConfigDef, cluster_defs};
use super::{StaticConfig, list_items, validate_cluster};
use crate::metadata::deleted::UNDELETE_WINDOW;
use crate::metadata::demotion::AUTO_DEMOTION;
use crate::metadata::{InternalTopic, MetadataImage, RECOVERY_TIMEOUT, RegisterBrokerRecord};
use crate::types::{ConfigResource, NodeId};

pub const MIN_ISR: &str = "min.insync.replicas";
pub(super) const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
/// The broker settings that leader elections depend on. They cannot differ between brokers.
pub(crate) const ELECTION_KEYS: [&str; 4] =
    [MIN_ISR, UNCLEAN_ELECTION, RECOVERY_TIMEOUT, AUTO_DEMOTION];

pub(super) const CLEANUP_POLICY: &str = "log.cleanup.policy";
/// The broker settings that delete records. Followers copy their leader's deletions, so brokers must agree on these
/// settings: a mistake in one broker's file must not empty every replica.
pub(super) const RETENTION_KEYS: [&str; 6] = [
    UNDELETE_WINDOW,
    "log.retention.ms",
    "log.retention.bytes",
    "log.cleaner.delete.retention.ms",
    "log.cleaner.min.compaction.lag.ms",
    CLEANUP_POLICY,
];

impl StaticConfig {
    /// The static topic defaults, group settings, schema registry settings and retention interval that this node
    /// states in its registration.
    pub fn advertised(&self) -> BTreeMap<String, String> {
        let names = cluster_defs().filter_map(|def| def.cluster_name);
        let defaults = names
            .filter_map(|name| Some((name, validate_cluster(name, self.explicit(name)?).ok()?)));
        let others = super::group_defs::broker_settings()
            .chain(super::schemas::ADVERTISED)
            .chain([crate::types::settings::keys::RETENTION_CHECK])
            .filter_map(|name| Some((name, self.explicit(name)?.to_owned())));
        defaults.chain(others).map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

impl RegisterBrokerRecord {
    /// The part of the broker's static configuration that it publishes in its registration.
    pub fn static_config(&self) -> StaticConfig {
        StaticConfig::new(&self.features.static_defaults)
    }

    pub(crate) fn static_default(&self, name: &str) -> Option<&str> {
        self.features.static_defaults.get(name).map(String::as_str)
    }
}

impl MetadataImage {
    pub(super) fn static_values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.brokers.values().filter_map(move |node| node.registration.static_default(name))
    }

    pub(crate) fn has_static_defaults(&self) -> bool {
        self.brokers.values().any(|node| !node.registration.features.static_defaults.is_empty())
    }

    /// The value of a broker setting from the static configuration, as it applies on node `node_id`. For election and
    /// retention settings, this is the one value derived from all brokers' configurations.
    pub(crate) fn static_default(&self, name: &str, node_id: NodeId) -> Option<&str> {
        match ELECTION_KEYS.contains(&name) || RETENTION_KEYS.contains(&name) {
            true => self.agreed_default(name),
            false => self.broker(node_id)?.registration.static_default(name),
        }
    }

    /// The safest value that any broker has for one of [`ELECTION_KEYS`] or [`RETENTION_KEYS`]. A value less safe than
    /// the built-in default applies only if every broker sets the key.
    ///
    /// Fenced brokers count, so that a failure never changes the rules.
    pub fn agreed_default(&self, name: &str) -> Option<&str> {
        if name == CLEANUP_POLICY {
            return self.agreed_cleanup_policy();
        }
        let safest = self.static_values(name).max_by_key(|value| safety(value))?;
        let built_in = if name == MIN_ISR { "2" } else { super::cluster_def(name)?.default };
        let is_set_on_all = || self.static_values(name).count() == self.brokers.len();
        (safety(safest) >= safety(built_in) || is_set_on_all()).then_some(safest)
    }

    /// Whether the cluster has a default for `min.insync.replicas`, dynamic or static.
    pub fn has_min_isr_default(&self) -> bool {
        let dynamic = self.configs.get(&ConfigResource::Cluster);
        dynamic.is_some_and(|it| it.contains_key(MIN_ISR)) || self.agreed_default(MIN_ISR).is_some()
    }

    /// The default `log.cleanup.policy` that brokers agree on: only the policies that every broker has. `None` if no
    /// broker sets it.
    fn agreed_cleanup_policy(&self) -> Option<&str> {
        let all_have = |policy: &str| {
            self.brokers.values().all(|node| {
                let own = node.registration.static_default(CLEANUP_POLICY).unwrap_or("delete");
                list_items(own).any(|item| item == policy)
            })
        };
        let any = self.static_values(CLEANUP_POLICY).next()?;
        Some(match (all_have("compact"), all_have("delete")) {
            (true, true) => any,
            (true, false) => "compact",
            (false, true) => "delete",
            (false, false) => "",
        })
    }

    /// Whether the retention and `min.insync.replicas` defaults that the brokers agree on are the same in both images.
    pub(crate) fn has_same_agreed_defaults(&self, other: &Self) -> bool {
        let mut keys = RETENTION_KEYS.into_iter().chain([MIN_ISR]);
        keys.all(|key| {
            self.agreed_default(key) == other.agreed_default(key)
                && self.broker_default(key, NodeId::NONE) == other.broker_default(key, NodeId::NONE)
        })
    }

    /// The election and retention settings for which the static configs of other brokers override the value of broker
    /// `node_id`.
    pub fn overruled_defaults(&self, node_id: NodeId) -> Vec<&'static str> {
        let Some(broker) = self.broker(node_id) else { return Vec::new() };
        let is_overruled = |key: &&str| match broker.registration.static_default(key) {
            Some(own) => self.agreed_default(key) != Some(own),
            None => {
                let built_in = super::cluster_def(key).map(|def| def.default);
                RETENTION_KEYS.contains(key)
                    && self.agreed_default(key).is_some_and(|it| Some(it) != built_in)
            }
        };
        ELECTION_KEYS.into_iter().chain(RETENTION_KEYS).filter(is_overruled).collect()
    }
}

/// Ranks a value of an election or retention setting. The higher the rank, the lower the risk of losing records.
pub(super) fn safety(value: &str) -> i64 {
    match value {
        "false" => i64::MAX,
        unlimited if unlimited.starts_with('-') => i64::MAX,
        number => number.parse().unwrap_or(0),
    }
}

/// Whether a static default applies to a topic. Internal topics ignore those that could drop or refuse their records.
pub(super) fn is_inherited(topic: &str, def: &ConfigDef, value: &str) -> bool {
    let Some(internal) = InternalTopic::of_name(topic) else { return true };
    match def.name {
        "retention.ms" | "retention.bytes" | "delete.retention.ms" | UNCLEAN_ELECTION => {
            safety(value) >= safety(def.default)
        }
        "max.message.bytes" | "max.decompressed.message.bytes" | "compression.type" => false,
        // The transaction log has `transaction.state.log.min.isr`.
        MIN_ISR => internal == InternalTopic::ConsumerOffsets,
        name => !name.starts_with("message.timestamp."),
    }
}
