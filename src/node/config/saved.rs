//! A local copy of the dynamic settings that a node needs before it can read the metadata: TLS key and trust stores,
//! the thread count, and when to renew its Kerberos ticket or OAuth token.
//!
//! The metadata is authoritative. The node rewrites the copy once it has caught up, so a stale copy applies only until
//! then.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::{fs, io};

use super::{Config, Problems};
use crate::metadata::config::{IO_THREADS, IO_THREADS_MAX, is_renewal_setting};
use crate::types::roles::Roles;

/// The file in the metadata directory that holds the saved dynamic settings, as a JSON object of strings. It is
/// absent if there are none.
pub(crate) const SAVED_SETTINGS: &str = "dynamic-settings.json";

/// The dynamic value of `num.io.threads`. `None` if it is unset, or outside the range that the controller accepts.
pub(crate) fn dynamic_threads(dynamic: &BTreeMap<String, String>) -> Option<usize> {
    dynamic.get(IO_THREADS)?.parse().ok().filter(|count| (1..=IO_THREADS_MAX).contains(count))
}

impl Config {
    pub(super) fn saved_settings_path(&self) -> PathBuf {
        self.metadata_dir().join(SAVED_SETTINGS)
    }

    /// The operator's settings, overridden on a broker by the saved dynamic settings for renewing its Kerberos ticket
    /// or OAuth token.
    pub(super) fn with_saved_renewal(&self, roles: Roles) -> BTreeMap<String, String> {
        let mut set = self.explicit();
        // A damaged copy is reported when the TLS stores are loaded.
        let saved = self.saved_settings().into_iter().flatten();
        set.extend(saved.filter(|(key, _)| roles != Roles::Controller && is_renewal_setting(key)));
        set
    }

    /// Reads the saved copy of the dynamic settings. A damaged copy is an error, because the static trust store may
    /// accept a CA that has since been removed.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_renewal_setting_overrides_the_file_of_a_broker() {
        const KEY: &str = "sasl.kerberos.min.time.before.relogin";
        let data = tempfile::tempdir().unwrap();
        let set = [("node.id", "1"), ("data.dir", data.path().to_str().unwrap()), (KEY, "60000")];
        let config = Config::load(None, &set.map(|(k, v)| (k.to_owned(), v.to_owned()))).unwrap();
        fs::create_dir(config.metadata_dir()).unwrap();
        fs::write(config.saved_settings_path(), format!(r#"{{"{KEY}": "58000"}}"#)).unwrap();
        assert_eq!(config.with_saved_renewal(Roles::Broker)[KEY], "58000");
        assert_eq!(config.with_saved_renewal(Roles::Controller)[KEY], "60000");
    }
}
