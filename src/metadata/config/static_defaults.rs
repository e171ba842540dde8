//! Topic defaults from the static configuration of nodes.
//!
//! A node lists them in the feature map of its registration, as `config:NAME=VALUE`, where older releases store and
//! ignore them. A broker opens its replicas only with an image that has its current registration, so the defaults apply
//! from the first moment, and they end with that registration.
//!
//! Invariant: for the keys in [`ELECTION_KEYS`], leaders and the controller derive one value from the same image.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::defs::{ConfigDef, cluster_defs};
use super::{StaticConfig, validate_cluster};
use crate::metadata::{InternalTopic, MetadataImage, RECOVERY_TIMEOUT, RegisterBrokerRecord};
use crate::types::NodeId;

const PREFIX: &str = "config:";

pub(crate) const MIN_ISR: &str = "min.insync.replicas";
pub(super) const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";
/// Elections depend on these, so they cannot differ between brokers.
pub(crate) const ELECTION_KEYS: [&str; 3] = [MIN_ISR, UNCLEAN_ELECTION, RECOVERY_TIMEOUT];

/// A group config, and the settings that are its lower and upper bound.
const GROUP_BOUNDS: [(&str, [&str; 2]); 2] = [
    (
        "consumer.heartbeat.interval.ms",
        ["group.consumer.min.heartbeat.interval.ms", "group.consumer.max.heartbeat.interval.ms"],
    ),
    (
        "consumer.session.timeout.ms",
        ["group.consumer.min.session.timeout.ms", "group.consumer.max.session.timeout.ms"],
    ),
];

impl StaticConfig {
    /// Adds the topic defaults and group bounds to the features of a registration.
    pub(crate) fn advertise(&self, features: &mut BTreeMap<String, (i16, i16)>) {
        let names = cluster_defs().filter_map(|def| def.cluster_name);
        let defaults = names
            .filter_map(|name| Some((name, validate_cluster(name, self.explicit(name)?).ok()?)));
        let bounds = GROUP_BOUNDS.into_iter().flat_map(|(_, names)| names);
        let bounds = bounds.filter_map(|name| Some((name, self.explicit(name)?.to_owned())));
        for (name, value) in defaults.chain(bounds) {
            features.insert(format!("{PREFIX}{name}={value}"), (0, 0));
        }
    }
}

impl RegisterBrokerRecord {
    fn static_defaults(&self) -> impl Iterator<Item = (&str, &str)> {
        let entries = self.features.range::<str, _>((Bound::Included(PREFIX), Bound::Unbounded));
        entries.map_while(|(entry, _)| entry.strip_prefix(PREFIX)?.split_once('='))
    }

    /// The advertised part of the broker's static configuration.
    pub(crate) fn static_config(&self) -> StaticConfig {
        let pairs = self.static_defaults().map(|(key, value)| (key.to_owned(), value.to_owned()));
        StaticConfig::new(&pairs.collect())
    }

    fn static_default(&self, name: &str) -> Option<&str> {
        self.static_defaults().find(|(key, _)| *key == name).map(|(_, value)| value)
    }
}

impl MetadataImage {
    fn static_values(&self, name: &str) -> impl Iterator<Item = &str> {
        self.brokers.values().filter_map(move |node| node.registration.static_default(name))
    }

    pub(crate) fn has_static_defaults(&self) -> bool {
        self.brokers.values().any(|node| node.registration.static_defaults().next().is_some())
    }

    /// The static value of a broker setting that is in force on a node.
    pub(crate) fn static_default(&self, name: &str, node_id: NodeId) -> Option<&str> {
        match ELECTION_KEYS.contains(&name) {
            true => self.agreed_default(name),
            false => self.broker(node_id)?.registration.static_default(name),
        }
    }

    /// The safest value that any broker has for one of [`ELECTION_KEYS`]. A value less safe than the built-in default
    /// applies only if every broker sets the key.
    ///
    /// Fenced brokers count, so that a failure never changes the rules.
    pub(crate) fn agreed_default(&self, name: &str) -> Option<&str> {
        let safest = self.static_values(name).max_by_key(|value| safety(value))?;
        let built_in = if name == MIN_ISR { "2" } else { super::cluster_def(name)?.default };
        let is_set_on_all = || self.static_values(name).count() == self.brokers.len();
        (safety(safest) >= safety(built_in) || is_set_on_all()).then_some(safest)
    }

    /// The widest bounds that any node sets for a group config.
    pub(super) fn group_bounds(&self, key: &str) -> (Option<i32>, Option<i32>) {
        let values = |name| self.static_values(name).filter_map(|value| value.parse::<i32>().ok());
        let names = GROUP_BOUNDS.into_iter().find(|(config, _)| *config == key);
        names.map_or((None, None), |(_, [min, max])| (values(min).min(), values(max).max()))
    }
}

/// Orders the values of an election or retention setting: a higher one risks fewer records.
fn safety(value: &str) -> i64 {
    match value {
        "false" | "-1" => i64::MAX,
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
