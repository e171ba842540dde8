//! Settings that have no field in [`Config`]. They are kept in `texts` and read from there when needed.

use std::collections::BTreeMap;
use std::fmt;

use super::keys::{
    CLIENT_SERIES, COMMIT_TIMEOUT, DELETE_TOPICS, LOG_FORMAT, LOGIN_TIMEOUT, METRICS_SERIES,
    PARTITIONS_PER_RESPONSE,
};
use super::{Config, INT_MAX, Problems, Reader};
use crate::logging::Format;
use crate::types::settings::{self, EXPLICIT, is_secret};

impl Reader<'_> {
    /// Validates the settings that other modules read from `texts`.
    pub(super) fn check_texts(&mut self) {
        const TRANSACTIONS_MIN_ISR: &str = "transaction.state.log.min.isr";
        self.parsed(DELETE_TOPICS, true);
        self.number::<i32>(LOGIN_TIMEOUT, 1..=INT_MAX);
        self.parsed(LOG_FORMAT, Format::Text);
        self.number::<i32>(METRICS_SERIES, 0..=1_000_000);
        self.number::<i32>(CLIENT_SERIES, 0..=1_000_000);
        if self.set.contains_key("telemetry.max.bytes") {
            self.number::<i32>("telemetry.max.bytes", 1..=INT_MAX);
        }
        self.quota_settings();
        self.tokens();
        self.check_group_types();
        self.check_initial_users();
        self.number::<i32>(PARTITIONS_PER_RESPONSE, 1..=INT_MAX);
        self.number::<i32>(COMMIT_TIMEOUT, 1..=INT_MAX);
        if self.set.contains_key(TRANSACTIONS_MIN_ISR) {
            self.number::<i32>(TRANSACTIONS_MIN_ISR, 1..=INT_MAX);
        }
    }
}

impl Config {
    pub(super) fn record_explicit(&mut self, set: BTreeMap<String, String>) {
        let keys: Vec<&str> = set.keys().map(String::as_str).collect();
        self.texts.insert(EXPLICIT.to_owned(), keys.join(","));
        self.texts.extend(set);
    }

    /// Whether the operator set this key, under any of its names.
    pub(crate) fn is_set(&self, key: &str) -> bool {
        self.texts.get(EXPLICIT).is_some_and(|keys| keys.split(',').any(|set| set == key))
    }

    /// The settings of the operator, secrets included. An old name appears beside its primary name.
    pub(crate) fn explicit(&self) -> BTreeMap<String, String> {
        settings::explicit(&self.texts)
    }

    /// `texts` for config descriptions: with the directory that holds the metadata, however it was chosen.
    pub(crate) fn described_texts(&self) -> BTreeMap<String, String> {
        let home = std::path::absolute(&self.data_dir).unwrap_or_else(|_| self.data_dir.clone());
        let derived = ["data.dir", "metadata.log.dir"].into_iter().filter(|key| !self.is_set(key));
        let mut texts = self.texts.clone();
        texts.extend(derived.map(|key| (key.to_owned(), home.display().to_string())));
        texts
    }

    /// Everything that may be shown: all of [`super::KEYS`] and the other keys that were set, without secrets.
    pub(crate) fn effective(&self) -> BTreeMap<String, String> {
        let is_shown = |key: &str| key != EXPLICIT && !is_secret(key);
        self.texts.clone().into_iter().filter(|(key, _)| is_shown(key)).collect()
    }

    /// Fails only if a program has put invalid values into `texts` after loading.
    pub(super) fn read<T>(&self, read: impl FnOnce(&mut Reader<'_>) -> T) -> Result<T, Problems> {
        Reader::read(&self.texts, read).map_err(Problems)
    }

    pub(crate) fn broker_settings(&self) -> Result<crate::broker::BrokerSettings, Problems> {
        self.read(crate::broker::BrokerSettings::read)
    }

    pub(crate) fn log_format(&self) -> Format {
        self.read(|reader| reader.parsed(LOG_FORMAT, Format::Text)).unwrap_or_default()
    }

    pub(crate) fn delete_topic_enable(&self) -> bool {
        self.read(|reader| reader.parsed(DELETE_TOPICS, true)) == Ok(true)
    }

    /// `max.request.partition.size.limit`, which was validated when the configuration was loaded.
    pub(crate) fn partitions_per_page_max(&self) -> usize {
        self.read(|reader| reader.number(PARTITIONS_PER_RESPONSE, 1..=INT_MAX)).unwrap_or(1)
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("node_id", &self.node_id)
            .field("data_dir", &self.data_dir)
            .field("log_dirs", &self.log_dirs)
            .field("texts", &self.effective())
            .finish_non_exhaustive()
    }
}
