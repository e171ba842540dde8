//! The settings of a node as text: those that the operator set, and the defaults that follow from them and the machine.

use std::collections::BTreeMap;
use std::path::Path;

use super::environment::Environment;
use super::keys::*;
use super::settings::sizing;
use super::{Problems, Reader, Topology};
use crate::metadata::config::StaticConfig;
use crate::types::settings::is_secret;

/// The defaults that `network.profile=wan` changes: for round trips of up to 150 ms that now and then take longer.
const WAN: [(&str, &str); 5] = [
    (HEARTBEAT_INTERVAL, "400"),
    (SESSION_TIMEOUT, "4000"),
    (RAFT_HEARTBEAT, "200"),
    (ELECTION_TIMEOUT, "800"),
    (REPLICA_LAG_TIME, "30000"),
];

/// Does not implement `Debug`, because the values include passwords.
pub(super) struct Texts {
    /// The settings that the operator set. A setting given by an alias appears under both names.
    pub(super) explicit: BTreeMap<String, String>,
    /// `explicit`, and the defaults that replace those of [`KEYS`] on this node.
    filled: BTreeMap<String, String>,
}

impl Texts {
    pub(super) fn new(explicit: BTreeMap<String, String>) -> Result<Self, Problems> {
        let mut filled = explicit.clone();
        match explicit.get(PROFILE).map_or("lan", String::as_str) {
            "lan" => {}
            "wan" => {
                for (key, value) in WAN {
                    filled.entry(key.to_owned()).or_insert_with(|| value.to_owned());
                }
            }
            other => return Err(Problems(vec![format!("{PROFILE}={other}: expected lan or wan")])),
        }
        if !explicit.contains_key(SESSION_TIMEOUT) {
            fit_session_to_heartbeat(&mut filled);
        }
        sizing::fill_defaults(&mut filled, Environment::detect());
        Ok(Self { explicit, filled })
    }

    /// Whether the operator set this key, under any of its names.
    pub(super) fn is_set(&self, key: &str) -> bool {
        self.explicit.contains_key(key)
    }

    pub(super) fn reader(&self) -> Reader<'_> {
        Reader::new(&self.filled)
    }

    /// Runs `read` on a new reader. Returns its result, or all the problems that it found.
    pub(super) fn read<T>(&self, read: impl FnOnce(&mut Reader<'_>) -> T) -> Result<T, Problems> {
        let mut reader = self.reader();
        let value = read(&mut reader);
        reader.finish().map(|_| value)
    }

    /// All of [`KEYS`] and the other keys that were set, including secrets.
    pub(super) fn all(&self) -> BTreeMap<String, String> {
        let defaults = KEYS.iter().map(|key| (key.name.to_owned(), key.default.to_owned()));
        defaults.chain(self.filled.clone()).collect()
    }

    /// The settings that are safe to display: [`Texts::all`] with the derived addresses, and without secrets.
    pub(super) fn effective(&self, topology: &Topology) -> BTreeMap<String, String> {
        let mut texts = self.with_addresses(topology);
        texts.retain(|key, _| !is_secret(key));
        texts
    }

    /// The settings to show in config descriptions. An unset `data.dir` or `metadata.log.dir` shows `home`.
    pub(super) fn described(&self, topology: &Topology, home: &Path) -> StaticConfig {
        let home = std::path::absolute(home).unwrap_or_else(|_| home.to_owned());
        let mut texts = self.with_addresses(topology);
        texts
            .extend([DATA_DIR, METADATA_DIR].map(|it| (it.to_owned(), home.display().to_string())));
        let mut statics = StaticConfig::new(&self.explicit);
        for (key, value) in texts.into_iter().filter(|(key, _)| !self.is_set(key)) {
            statics.derive(&key, value);
        }
        statics
    }

    fn with_addresses(&self, topology: &Topology) -> BTreeMap<String, String> {
        let mut texts = self.all();
        texts.extend(topology.derived_texts().into_iter().filter(|(key, _)| !self.is_set(key)));
        texts
    }
}

/// Raises a default broker session timeout that is shorter than two heartbeat intervals to 4.5 intervals, as
/// in Kafka's defaults.
fn fit_session_to_heartbeat(set: &mut BTreeMap<String, String>) {
    let mut reader = Reader::new(set);
    let heartbeat = reader.duration(HEARTBEAT_INTERVAL);
    if reader.duration(SESSION_TIMEOUT) < 2 * heartbeat {
        set.insert(SESSION_TIMEOUT.to_owned(), (heartbeat * 9 / 2).as_millis().to_string());
    }
}
