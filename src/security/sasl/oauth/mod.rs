//! SASL/OAUTHBEARER (RFC 7628) with signed JSON Web Tokens.
//!
//! ```text
//! server -> key_store (rotation) -> keys (signatures)      client -> token_source
//!        -> jwt (claims) -> names (user, groups)           both   -> message, endpoint
//! ```
//! The console's login, [`oidc`], uses the same keys, claims and names.
//!
//! Invariant: a token is accepted only with a signature by a public key from the configured JWKS. Nothing in a token
//! chooses a URL or a file.

mod algorithm;
mod client;
#[cfg(test)]
mod client_test;
mod endpoint;
pub mod jwt;
mod key_store;
pub mod keys;
pub mod message;
mod names;
pub mod oidc;
#[cfg(test)]
mod provider_test;
mod server;
#[cfg(test)]
mod server_test;
mod token_source;

pub(super) use self::client::client;
pub use self::endpoint::is_exposed;
pub use self::jwt::AUDIENCE;
pub use self::key_store::JWKS_URL;
pub(crate) use self::key_store::KeyMetrics;
pub(super) use self::server::server;
use super::Settings;

const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";

/// Fails if the setting `key` names a Java class other than `names`, the classes of Kafka's OAuth package whose
/// behaviour is built in.
fn check_class(settings: &Settings, key: &str, names: &[&str]) -> Result<(), String> {
    let Some(class) = settings.get(key) else { return Ok(()) };
    // Kafka 3 had the handlers in a subpackage.
    let is_class =
        |name| [".", ".secured."].iter().any(|it| class == format!("{PACKAGE}{it}{name}"));
    if names.iter().any(is_class) {
        return Ok(());
    }
    let reason = match class.contains("Unsecured") {
        true => "unsigned tokens are not supported",
        false => "this Java class is not supported",
    };
    Err(settings
        .problem(key, format!("{reason}; remove the setting or use {PACKAGE}.{}", names[0])))
}

/// Rejects JAAS options that would have no effect. Both server and client options are accepted,
/// because a node uses one entry for both.
fn check_options(settings: &Settings) -> Result<(), String> {
    let Some(entry) = settings.jaas()? else { return Ok(()) };
    for (name, _) in entry.options() {
        // Kafka's brokers need unsecuredLogin options to start, even on a listener that they never dial.
        let is_known = ["clientId", "clientSecret", "scope", "serviceName"].contains(&name)
            || crate::net::http::Proxy::KEYS.contains(&name)
            || ["ssl.", "extension_", "unsecuredLogin"].iter().any(|it| name.starts_with(it));
        if !is_known {
            return Err(entry.problem(format!("option {name} is not supported; see docs/oauth.md")));
        }
    }
    Ok(())
}

fn is_true(settings: &Settings, key: &str) -> Result<bool, String> {
    let value = settings.get(key).unwrap_or("false").to_ascii_lowercase();
    value.parse().map_err(|_| settings.problem(key, "must be true or false"))
}

/// Text from a token or a response, escaped and shortened for a log line.
fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(200).collect::<String>())
}
