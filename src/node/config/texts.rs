//! Access to `Config::texts`, which holds every setting as text and records which ones the operator set.
//! [`super::Settings`] parses them.

use std::collections::BTreeMap;
use std::fmt;

use super::keys::LOG_FORMAT;
use super::{Config, Problems, Reader};
use crate::logging::Format;
use crate::types::settings::{self, EXPLICIT, is_secret};

impl Reader<'_> {
    pub(super) fn log_format(&mut self) -> Format {
        self.parsed(LOG_FORMAT, Format::Text)
    }
}

impl Config {
    pub(super) fn record_explicit(&mut self, set: BTreeMap<String, String>) {
        let keys: Vec<&str> = set.keys().map(String::as_str).collect();
        self.texts.insert(EXPLICIT.to_owned(), keys.join(","));
        self.texts.extend(set);
    }

    /// Whether the operator set this key, under any of its names.
    #[doc(hidden)]
    pub fn is_set(&self, key: &str) -> bool {
        self.texts.get(EXPLICIT).is_some_and(|keys| keys.split(',').any(|set| set == key))
    }

    /// The settings that the operator set explicitly, including secrets. A setting given by an alias
    /// appears under both names.
    pub(crate) fn explicit(&self) -> BTreeMap<String, String> {
        settings::explicit(&self.texts)
    }

    /// The settings to show in config descriptions: `texts`, with the actual home directory in `data.dir` and
    /// `metadata.log.dir` if those are unset.
    pub(crate) fn described_texts(&self) -> BTreeMap<String, String> {
        let home = std::path::absolute(&self.data_dir).unwrap_or_else(|_| self.data_dir.clone());
        let derived = ["data.dir", "metadata.log.dir"].into_iter().filter(|key| !self.is_set(key));
        let mut texts = self.texts.clone();
        texts.extend(derived.map(|key| (key.to_owned(), home.display().to_string())));
        texts
    }

    /// The settings that are safe to display: all of [`super::KEYS`] and the other keys that were
    /// set, without secrets.
    #[doc(hidden)]
    pub fn effective(&self) -> BTreeMap<String, String> {
        let is_shown = |key: &str| key != EXPLICIT && !is_secret(key);
        self.texts.clone().into_iter().filter(|(key, _)| is_shown(key)).collect()
    }

    /// Runs `read` on a reader over the settings. Fails only if a program has put invalid values into
    /// `texts` after loading.
    pub(super) fn read<T>(&self, read: impl FnOnce(&mut Reader<'_>) -> T) -> Result<T, Problems> {
        Reader::read(&self.texts, read).map_err(Problems)
    }

    /// The configured log format. It is read separately because logging starts before the node.
    #[doc(hidden)]
    pub fn log_format(&self) -> Result<Format, Problems> {
        self.read(|reader| reader.log_format())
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
