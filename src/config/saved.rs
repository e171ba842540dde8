//! A local copy of the dynamic settings that a node needs before it can read the metadata: TLS stores and threads.
//!
//! The metadata is authoritative. The node rewrites the copy once it has caught up, so a stale one lasts only until then.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{fs, io};

use super::{Config, Problems};

/// In the metadata directory: a JSON object of strings. Absent if there are no such settings.
pub(crate) const SAVED_SETTINGS: &str = "dynamic-settings.json";

impl Config {
    pub(super) fn saved_settings_path(&self) -> PathBuf {
        self.metadata_dir().join(SAVED_SETTINGS)
    }

    /// A damaged copy is an error, because the static trust store may accept a CA that was removed since.
    pub(crate) fn saved_settings(&self) -> Result<BTreeMap<String, String>, Problems> {
        let path = self.saved_settings_path();
        if !path.exists() {
            return Ok(BTreeMap::new());
        }
        let read = || -> io::Result<BTreeMap<String, String>> {
            Ok(serde_json::from_slice(&fs::read(&path)?)?)
        };
        read().map_err(|error| {
            Problems(vec![format!(
                "cannot read {}: {error}; delete it to start with the static settings",
                path.display()
            )])
        })
    }
}
