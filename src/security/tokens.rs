//! The `delegation.token.*` settings, and the token HMACs derived from the secret key.

use std::time::Duration;

use ring::hmac;

use crate::metadata::security::SecretBytes;

#[derive(Debug, Clone)]
pub struct TokenSettings {
    /// The secret key for token HMACs. If `None`, delegation tokens are disabled.
    pub secret_key: Option<SecretBytes>,
    pub max_lifetime_ms: i64,
    /// How long a token is valid after its creation or a renewal.
    pub period_ms: i64,
    /// How often expired delegation tokens are removed.
    pub sweep_interval: Duration,
}

impl Default for TokenSettings {
    fn default() -> Self {
        const DAY_MS: i64 = 24 * 60 * 60 * 1000;
        Self {
            secret_key: None,
            max_lifetime_ms: 7 * DAY_MS,
            period_ms: DAY_MS,
            sweep_interval: Duration::from_secs(60 * 60),
        }
    }
}

impl TokenSettings {
    /// The HMAC of a token, or `None` if tokens are disabled. Its Base64 form is the token's password.
    pub fn hmac(&self, token_id: &str) -> Option<SecretBytes> {
        let key = hmac::Key::new(hmac::HMAC_SHA512, self.secret_key.as_ref()?.expose());
        Some(SecretBytes::new(hmac::sign(&key, token_id.as_bytes()).as_ref()))
    }
}
