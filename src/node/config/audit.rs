//! Reads the audit log settings: whether audit events are recorded, and where.

use std::path::Path;

use super::keys::*;
use super::{Problems, Texts, Topology};
use crate::security::audit::{Destination, FileSettings};

const FILE_SIZE_MIN: u64 = 64 << 10;

impl Texts {
    pub(super) fn audit(&self, topology: &Topology) -> Result<Destination, Problems> {
        self.read(|reader| {
            let path = reader.text(AUDIT_FILE);
            let is_on = match reader.text(AUDIT).to_ascii_lowercase().as_str() {
                "" => !path.is_empty() || self.identifies_callers(topology),
                "true" => true,
                "false" => false,
                other => {
                    reader.problems.push(format!("{AUDIT}={other}: expected true or false"));
                    true
                }
            };
            let size_max: u64 = reader.number(AUDIT_FILE_SIZE, 0..=i64::MAX);
            if (1..FILE_SIZE_MIN).contains(&size_max) {
                reader.problems.push(format!(
                    "{AUDIT_FILE_SIZE}={size_max}: must be at least {FILE_SIZE_MIN}, or 0 for no rotation"
                ));
            }
            if Path::new(path).is_dir() || path.ends_with('/') {
                reader.problems.push(format!("{AUDIT_FILE}={path}: name a file, not a directory"));
            }
            for key in [AUDIT_FILE_SIZE, AUDIT_FILES] {
                let is_default = KEYS.iter().any(|it| (it.name, it.default) == (key, reader.text(key)));
                if path.is_empty() && !is_default {
                    reader.problems.push(format!("{key}: set {AUDIT_FILE} too, or remove the setting"));
                }
            }
            let rotated_max = reader.number(AUDIT_FILES, 1..=1000);
            let size_max = Some(size_max).filter(|size| *size > 0);
            match (is_on, path) {
                (false, _) => Destination::Off,
                (true, "") => Destination::Log,
                (true, _) => Destination::File(FileSettings { path: path.into(), size_max, rotated_max }),
            }
        })
    }

    fn identifies_callers(&self, topology: &Topology) -> bool {
        const NAMES: [&str; 3] = [
            "authorizer.class.name",
            "ssl.client.auth",
            "listener.name.admin.sasl.enabled.mechanisms",
        ];
        let mut listeners = topology.clients.iter().chain(&topology.peers);
        listeners.any(|it| it.protocol.has_sasl())
            || self.explicit.iter().any(|(key, value)| {
                NAMES.iter().any(|name| key.ends_with(name))
                    && !value.is_empty()
                    && !value.eq_ignore_ascii_case("none")
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    fn destination(key: &str, value: &str) -> Result<Destination, Problems> {
        let set = [(NODE_ID, "1"), (key, value)].map(|(k, v)| (k.to_owned(), v.to_owned()));
        Ok(Config::load(None, &set)?.access.audit)
    }

    #[test]
    fn audit_is_off_until_a_setting_asks_for_it() {
        assert_eq!(destination("ssl.client.auth", "none"), Ok(Destination::Off));
        assert_eq!(destination(AUDIT, "TRUE"), Ok(Destination::Log));
        assert!(matches!(destination(AUDIT_FILE, "audit.log"), Ok(Destination::File(_))));
        for (key, value) in
            [(AUDIT, "yes"), (AUDIT_FILE_SIZE, "100"), (AUDIT_FILES, "3"), (AUDIT_FILE, ".")]
        {
            assert!(destination(key, value).unwrap_err().to_string().contains(key));
        }
    }
}
