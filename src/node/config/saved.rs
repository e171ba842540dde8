//! A local copy of the dynamic settings that a node needs before it can read the metadata: TLS key and trust stores,
//! the thread count, and when to renew its Kerberos ticket or OAuth token.
//!
//! The metadata is authoritative. The node rewrites the copy once it has caught up, so a stale copy applies only until
//! then.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use super::{Problems, Texts};
use crate::metadata::config::{IO_THREADS, IO_THREADS_MAX, is_renewal_setting};
use crate::types::roles::Roles;

/// The file in the metadata directory that holds the saved dynamic settings, as a JSON object of strings. It is
/// absent if there are none.
pub(crate) const SAVED_SETTINGS: &str = "dynamic-settings.json";

/// The dynamic value of `num.io.threads`. `None` if it is unset, or outside the range that the controller accepts.
pub(crate) fn dynamic_threads(dynamic: &BTreeMap<String, String>) -> Option<usize> {
    dynamic.get(IO_THREADS)?.parse().ok().filter(|count| (1..=IO_THREADS_MAX).contains(count))
}

impl Texts {
    /// The operator's settings, overridden on a broker by the saved dynamic settings for renewing its Kerberos ticket
    /// or OAuth token.
    pub(super) fn with_saved_renewal(
        &self,
        metadata_dir: &Path,
        roles: Roles,
    ) -> BTreeMap<String, String> {
        let mut set = self.explicit.clone();
        // A damaged copy is reported when the TLS stores are loaded.
        let saved = read(metadata_dir).into_iter().flatten();
        set.extend(saved.filter(|(key, _)| roles != Roles::Controller && is_renewal_setting(key)));
        set
    }
}

/// Reads the saved copy of the dynamic settings. A damaged copy is an error, because the static trust store may
/// accept a CA that has since been removed.
pub(crate) fn read(metadata_dir: &Path) -> Result<BTreeMap<String, String>, Problems> {
    let path = metadata_dir.join(SAVED_SETTINGS);
    if !path.exists() {
        return Ok(BTreeMap::new());
    }
    let parse = || -> io::Result<BTreeMap<String, String>> {
        Ok(serde_json::from_slice(&fs::read(&path)?)?)
    };
    parse().map_err(|error| {
        Problems(vec![format!(
            "cannot read {}: {error}; delete it to start with the static settings",
            path.display()
        )])
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_saved_renewal_setting_overrides_the_file_of_a_broker() {
        const KEY: &str = "sasl.kerberos.min.time.before.relogin";
        let data = tempfile::tempdir().unwrap();
        let texts = Texts::new([(KEY.to_owned(), "60000".to_owned())].into()).unwrap();
        fs::write(data.path().join(SAVED_SETTINGS), format!(r#"{{"{KEY}": "58000"}}"#)).unwrap();
        assert_eq!(texts.with_saved_renewal(data.path(), Roles::Broker)[KEY], "58000");
        assert_eq!(texts.with_saved_renewal(data.path(), Roles::Controller)[KEY], "60000");
    }
}
