//! The settings that a node was started with.
//!
//! Invariant: the values of secrets are dropped on construction, so no response or log line can contain them.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::settings::{self, EXPLICIT};

#[derive(Debug, Clone, Default)]
pub struct StaticConfig {
    values: BTreeMap<String, String>,
    explicit: BTreeSet<String>,
}

impl StaticConfig {
    /// From `Config::texts`. In a map that does not list its explicit keys, every key is explicit.
    pub fn new(texts: &BTreeMap<String, String>) -> Self {
        let mut values = texts.clone();
        let explicit = match values.remove(EXPLICIT) {
            Some(keys) => keys.split(',').map(str::to_owned).collect(),
            None => values.keys().cloned().collect(),
        };
        for (_, secret) in values.iter_mut().filter(|(key, _)| settings::is_secret(key)) {
            secret.clear();
        }
        Self { values, explicit }
    }

    /// Records a default that is known only at start, such as a bound port.
    pub fn derive(&mut self, key: &str, value: String) {
        if self.get(key).is_none_or(str::is_empty) {
            self.values.insert(key.to_owned(), value);
        }
    }

    /// The value that the operator set, or the node's default.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(String::as_str)
    }

    /// The value that the operator set.
    pub fn explicit(&self, key: &str) -> Option<&str> {
        self.get(key).filter(|_| self.explicit.contains(key))
    }

    pub fn values(&self) -> &BTreeMap<String, String> {
        &self.values
    }
}
