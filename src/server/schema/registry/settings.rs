//! The `schema.registry.*` settings of a node or a command.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::Uri;
use hyper::header::HeaderValue;

use crate::net::http::{Proxy, parse_http};
use crate::net::tls::{self, Tls};
use crate::types::settings::keys::{REGISTRY_BYTES, REGISTRY_LISTENERS, REGISTRY_TAKEOVER};
use crate::types::{HostPort, nearest};

const PREFIX: &str = "schema.registry.";
const URL: &str = "schema.registry.url";
pub(super) const USER_INFO: &str = "schema.registry.basic.auth.user.info";
pub(super) const TOKEN: &str = "schema.registry.bearer.auth.token";
const TIMEOUT: &str = "schema.registry.timeout.ms";
/// The known `schema.registry.*` keys other than TLS and proxy keys. They include those of the built-in
/// registry, which are read elsewhere.
const KEYS: [&str; 7] =
    [URL, USER_INFO, TOKEN, TIMEOUT, REGISTRY_LISTENERS, REGISTRY_BYTES, REGISTRY_TAKEOVER];

const TIMEOUT_MS: u64 = 5000;
const TIMEOUT_MS_MAX: u64 = 60_000;

#[derive(Clone, PartialEq, Eq)]
pub struct RegistrySettings {
    /// The servers of one registry; at least one.
    pub(super) servers: Vec<(Uri, HostPort)>,
    pub(super) authorization: Option<HeaderValue>,
    /// The timeout for downloading one schema together with its references.
    pub(super) timeout: Duration,
    pub(super) proxy: Option<Proxy>,
    tls: Option<tls::Settings>,
}

impl RegistrySettings {
    /// Parses the `schema.registry.*` properties. `None` if no URL is set. Blocks, because it reads the TLS
    /// stores. Error messages omit values that may be secret.
    pub fn read(properties: &BTreeMap<String, String>) -> Result<Option<Self>, String> {
        let get = |key: &str| properties.get(key).map(|it| it.trim()).filter(|it| !it.is_empty());
        let timeout_ms = get(TIMEOUT).map_or(Some(TIMEOUT_MS), |text| text.parse().ok());
        let timeout_ms =
            timeout_ms.filter(|ms| (1..=TIMEOUT_MS_MAX).contains(ms)).ok_or_else(|| {
                let text = get(TIMEOUT).unwrap_or_default();
                format!("{TIMEOUT}={text}: expected a number from 1 to {TIMEOUT_MS_MAX}")
            })?;
        let tls = tls_settings(properties)?;
        let authorization = authorization(get(USER_INFO), get(TOKEN))?;
        let proxy = Proxy::read(PREFIX, get)?;
        let Some(urls) = get(URL) else {
            if proxy.is_some() {
                return Err(format!("{URL} must be set, because a proxy for it is"));
            }
            if authorization.is_some() || tls.has_stores() {
                return Err(format!("{URL} must be set, because a login or store for it is"));
            }
            return Ok(None);
        };
        let server = |url: &str| parse_http(url.trim()).filter(|_| !url.contains(['?', '#', '@']));
        let servers = urls.split(',').map(server).collect::<Option<Vec<_>>>().ok_or_else(|| {
            format!("{URL}: expected http[s]://HOST[:PORT][/PATH]; a login goes in {USER_INFO}")
        })?;
        let is_https = |(uri, _): &(Uri, HostPort)| uri.scheme_str() == Some("https");
        let uses_tls = tls.has_stores() || servers.iter().any(is_https);
        if uses_tls && !servers.iter().all(is_https) {
            return Err(format!("{URL}: with TLS, every URL must start with https://"));
        }
        let timeout = Duration::from_millis(timeout_ms);
        let settings =
            Self { servers, authorization, timeout, proxy, tls: uses_tls.then_some(tls) };
        settings.load_tls()?;
        Ok(Some(settings))
    }

    /// Reads the TLS key and trust stores from disk on every call, so that replacing them needs no restart.
    /// Blocks.
    pub(super) fn load_tls(&self) -> Result<Option<Arc<Tls>>, String> {
        let tls = self.tls.clone().map(|it| Tls::load(it, tls::Metrics::default()));
        tls.transpose().map_err(tls_problem)
    }
}

impl fmt::Debug for RegistrySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RegistrySettings").field("servers", &self.servers).finish_non_exhaustive()
    }
}

/// Parses the `schema.registry.ssl.*` properties, and rejects unknown `schema.registry.*` keys.
fn tls_settings(properties: &BTreeMap<String, String>) -> Result<tls::Settings, String> {
    let mut options = BTreeMap::new();
    for (key, value) in properties.iter().filter(|(key, _)| !KEYS.contains(&key.as_str())) {
        let Some(name) = key.strip_prefix(PREFIX).filter(|it| !Proxy::KEYS.contains(it)) else {
            continue;
        };
        if !name.starts_with("ssl.") {
            return Err(match nearest(key, KEYS.iter().copied()) {
                Some(nearest) => format!("{key} is not supported; did you mean {nearest}?"),
                None => format!("{key} is not supported; see docs/schemas.md"),
            });
        }
        options.insert(name.to_owned(), value.clone());
    }
    tls::Settings::of_client(&options).map_err(tls_problem)
}

/// Adds the prefix `schema.registry.` to the `ssl.*` keys that a TLS error message mentions.
pub(super) fn tls_problem(reason: String) -> String {
    format!(" {reason}").replace(" ssl.", &format!(" {PREFIX}ssl.")).split_off(1)
}

fn authorization(user: Option<&str>, token: Option<&str>) -> Result<Option<HeaderValue>, String> {
    let text = match (user, token) {
        (None, None) => return Ok(None),
        (Some(_), Some(_)) => return Err(format!("set only one of {USER_INFO} and {TOKEN}")),
        (Some(user), None) if user.contains(':') => format!("Basic {}", STANDARD.encode(user)),
        (Some(_), None) => return Err(format!("{USER_INFO}: expected USER:PASSWORD")),
        (None, Some(token)) => format!("Bearer {token}"),
    };
    let value = HeaderValue::try_from(text);
    let mut value = value.map_err(|_| format!("{TOKEN}: contains a control character"))?;
    value.set_sensitive(true);
    Ok(Some(value))
}
