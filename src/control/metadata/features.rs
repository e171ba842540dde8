//! What a broker tells the cluster about itself in its registration.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::format::features::Entries;
use super::{FORMAT_FEATURE, FORMAT_LEVEL_MAX, FORMAT_LEVEL_MIN};
use crate::types::HostPort;
use crate::types::listener::{ListenerName, SecurityProtocol};

/// What a broker supports, and the settings of it that other nodes act on. The default states nothing, as the
/// registration of the first release does.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Entries", into = "Entries")]
pub struct Features {
    /// The lowest and the highest supported level of each feature. It also keeps the entries that only a newer release
    /// understands.
    pub levels: BTreeMap<String, (i16, i16)>,
    /// The advertised address of each client listener.
    pub listeners: BTreeMap<ListenerName, HostPort>,
    pub protocols: BTreeMap<ListenerName, SecurityProtocol>,
    /// The listener that other nodes dial.
    pub inter_broker: Option<ListenerName>,
    /// The topic defaults, group settings and schema registry settings of its static configuration.
    pub static_defaults: BTreeMap<String, String>,
    /// Its `max.partitions`.
    pub partitions_max: Option<u32>,
    /// Whether it has a bucket for tiered storage.
    pub has_bucket: bool,
    /// Whether it has `remote.backup.interval.ms` set.
    pub takes_backups: bool,
    /// The fingerprint of its authorizer's settings. `None` without an authorizer.
    pub authorizer: Option<String>,
}

impl Features {
    /// The format levels of this build, and nothing else.
    pub fn supported() -> Self {
        let levels = [(FORMAT_FEATURE.to_owned(), (FORMAT_LEVEL_MIN, FORMAT_LEVEL_MAX))].into();
        Self { levels, ..Self::default() }
    }
}
