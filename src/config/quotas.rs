//! The windows of client quotas.

use std::time::Duration;

use super::keys::{MUTATION_WINDOW_SIZE, MUTATION_WINDOWS, QUOTA_WINDOW_SIZE, QUOTA_WINDOWS};
use super::{Config, Reader};
use crate::security::quota::{QuotaSettings, Windows};

impl Reader<'_> {
    pub(super) fn quota_settings(&mut self) -> QuotaSettings {
        let mut windows = |count, size| Windows {
            count: self.clamped(count, 1, 1..=100_000),
            size: Duration::from_secs(self.clamped(size, 1, 1..=86_400)),
        };
        QuotaSettings {
            clients: windows(QUOTA_WINDOWS, QUOTA_WINDOW_SIZE),
            mutations: windows(MUTATION_WINDOWS, MUTATION_WINDOW_SIZE),
        }
    }
}

impl Config {
    /// Validated when the configuration was loaded.
    pub(crate) fn quota_settings(&self) -> QuotaSettings {
        self.read(|reader| reader.quota_settings()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(settings: &[(&str, &str)]) -> Result<QuotaSettings, String> {
        let settings = settings.iter().chain(&[("node.id", "1")]);
        let settings: Vec<_> = settings.map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
        Config::load(None, &settings).map(|it| it.quota_settings()).map_err(|it| it.to_string())
    }

    #[test]
    fn quota_windows_are_read_and_must_be_positive() {
        assert_eq!(load(&[]), Ok(QuotaSettings::default()));
        let keys = [QUOTA_WINDOWS, QUOTA_WINDOW_SIZE, MUTATION_WINDOWS, MUTATION_WINDOW_SIZE];
        let read = load(&Vec::from_iter(keys.into_iter().zip(["2", "3", "4", "5"]))).unwrap();
        let read = [read.clients, read.mutations].map(|it| (it.count, it.size.as_secs()));
        assert_eq!(read, [(2, 3), (4, 5)]);
        for key in keys {
            assert!(load(&[(key, "0")]).unwrap_err().contains(key));
        }
    }
}
