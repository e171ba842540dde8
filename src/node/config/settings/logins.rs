//! The settings for delegation tokens and initial SCRAM users.

use std::time::Duration;

use crate::config::keys::{LOGIN_TIMEOUT, OIDC_LIFETIME};
use crate::config::{INT_MAX, Reader};
use crate::metadata::security::SecretBytes;
use crate::security::initial_users::InitialUsers;
use crate::security::tokens::TokenSettings;
use crate::types::settings::check_resolved;

/// The names of the setting for the delegation token secret. The second is the name before Kafka 2.8.
const SECRET_KEYS: [&str; 2] = ["delegation.token.secret.key", "delegation.token.master.key"];

#[derive(Debug)]
pub(crate) struct LoginSettings {
    pub(crate) tokens: TokenSettings,
    pub(crate) users: InitialUsers,
}

impl LoginSettings {
    pub(in crate::config) fn read(reader: &mut Reader<'_>) -> Self {
        // Each SASL listener reads it with its own prefix. This check also covers a node without one.
        reader.number::<i32>(LOGIN_TIMEOUT, 1..=INT_MAX);
        // The same for the console's login, which checks the range.
        reader.number::<i64>(OIDC_LIFETIME, 1..=i64::MAX);
        Self { tokens: tokens(reader), users: InitialUsers(reader.initial_users().into()) }
    }
}

fn tokens(reader: &mut Reader<'_>) -> TokenSettings {
    for key in SECRET_KEYS {
        let unresolved = check_resolved(reader.text(key).trim()).err();
        reader.problems.extend(unresolved.map(|reason| format!("{key}: the key {reason}")));
    }
    let secret_key =
        SECRET_KEYS.map(|key| reader.text(key).trim()).into_iter().find(|it| !it.is_empty());
    let mut millis = |key: &str| reader.optional::<i64>(key, 1..=i64::MAX);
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
