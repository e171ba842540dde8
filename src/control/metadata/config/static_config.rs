//! The settings that a node was started with.
//!
//! Invariant: the values of secrets are dropped on construction, so no response or log line can contain them.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::gather::Gather;
use crate::types::settings;

#[derive(Debug, Clone, Default)]
pub struct StaticConfig {
    values: BTreeMap<String, String>,
    explicit: BTreeSet<String>,
}

impl StaticConfig {
    /// Takes the settings that the operator set. [`StaticConfig::derive`] adds the node's defaults.
    pub fn new(given: &BTreeMap<String, String>) -> Self {
        let (mut values, explicit) = (given.clone(), given.keys().cloned().gather());
        for (_, secret) in values.iter_mut().filter(|(key, _)| settings::is_secret(key)) {
            secret.clear();
        }
        Self { values, explicit }
    }

    /// Records a default of the node, unless `key` has a value that is not empty.
    pub fn derive(&mut self, key: &str, value: String) {
        if self.get(key).is_none_or(str::is_empty) {
            self.values.insert(key.to_owned(), value);
        }
    }

    /// The value of `key` that the operator set, or else the node's default.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    /// The value of `key`, only if the operator set it explicitly.
    pub fn explicit(&self, key: &str) -> Option<&str> {
        self.get(key).filter(|_| self.explicit.contains(key))
    }

    pub fn values(&self) -> &BTreeMap<String, String> {
        &self.values
    }
}
