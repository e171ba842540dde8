//! The `delegation.token.*` settings.

use std::time::Duration;

use super::{Config, Problems, Reader};
use crate::metadata::security::SecretBytes;
use crate::security::tokens::TokenSettings;
use crate::types::settings::check_resolved;

/// The second is the name before Kafka 2.8.
const SECRET_KEYS: [&str; 2] = ["delegation.token.secret.key", "delegation.token.master.key"];

impl Reader<'_> {
    pub(super) fn tokens(&mut self) -> TokenSettings {
        for key in SECRET_KEYS {
            let unresolved = check_resolved(self.text(key).trim()).err();
            self.problems.extend(unresolved.map(|reason| format!("{key}: the key {reason}")));
        }
        let secret_key =
            SECRET_KEYS.map(|key| self.text(key).trim()).into_iter().find(|it| !it.is_empty());
        let mut millis =
            |key: &str| self.set.contains_key(key).then(|| self.number::<i64>(key, 1..=i64::MAX));
        let defaults = TokenSettings::default();
        TokenSettings {
            secret_key: secret_key.map(SecretBytes::new),
            max_lifetime_ms: millis("delegation.token.max.lifetime.ms")
                .unwrap_or(defaults.max_lifetime_ms),
            period_ms: millis("delegation.token.expiry.time.ms").unwrap_or(defaults.period_ms),
            sweep_interval: millis("delegation.token.expiry.check.interval.ms")
                .map_or(defaults.sweep_interval, |it| Duration::from_millis(it.unsigned_abs())),
        }
    }
}

impl Config {
    pub(crate) fn tokens(&self) -> Result<TokenSettings, Problems> {
        self.read(|reader| reader.tokens())
    }
}
