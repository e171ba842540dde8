//! The `ssl.*` settings of one listener or client, with `listener.name.X.` overrides applied.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::listener_prefix;
use crate::types::gather::Gather;
use crate::types::nearest;
use crate::types::settings::is_listener_store;

pub(super) const KEYSTORE_TYPE: &str = "ssl.keystore.type";
pub(super) const KEYSTORE_LOCATION: &str = "ssl.keystore.location";
pub(super) const KEYSTORE_PASSWORD: &str = "ssl.keystore.password";
pub(super) const KEYSTORE_KEY: &str = "ssl.keystore.key";
pub(super) const KEYSTORE_CHAIN: &str = "ssl.keystore.certificate.chain";
pub(super) const KEY_PASSWORD: &str = "ssl.key.password";
pub(super) const TRUSTSTORE_TYPE: &str = "ssl.truststore.type";
pub(super) const TRUSTSTORE_LOCATION: &str = "ssl.truststore.location";
pub(super) const TRUSTSTORE_PASSWORD: &str = "ssl.truststore.password";
pub(super) const TRUSTSTORE_CERTIFICATES: &str = "ssl.truststore.certificates";
pub(super) const CLIENT_AUTH: &str = "ssl.client.auth";
pub(super) const MAPPING_RULES: &str = "ssl.principal.mapping.rules";
pub(super) const IDENTIFICATION: &str = "ssl.endpoint.identification.algorithm";
pub(super) const PROTOCOL: &str = "ssl.protocol";
pub(super) const ENABLED_PROTOCOLS: &str = "ssl.enabled.protocols";
pub(super) const CIPHER_SUITES: &str = "ssl.cipher.suites";
pub(super) const ALLOW_DN_CHANGES: &str = "ssl.allow.dn.changes";
pub(super) const ALLOW_SAN_CHANGES: &str = "ssl.allow.san.changes";

const KEYS: &[&str] = &[
    KEYSTORE_TYPE,
    KEYSTORE_LOCATION,
    KEYSTORE_PASSWORD,
    KEYSTORE_KEY,
    KEYSTORE_CHAIN,
    KEY_PASSWORD,
    TRUSTSTORE_TYPE,
    TRUSTSTORE_LOCATION,
    TRUSTSTORE_PASSWORD,
    TRUSTSTORE_CERTIFICATES,
    CLIENT_AUTH,
    MAPPING_RULES,
    IDENTIFICATION,
    PROTOCOL,
    ENABLED_PROTOCOLS,
    CIPHER_SUITES,
    ALLOW_DN_CHANGES,
    ALLOW_SAN_CHANGES,
];

const STORES: &[&str] = &[
    KEYSTORE_LOCATION,
    KEYSTORE_KEY,
    KEYSTORE_CHAIN,
    TRUSTSTORE_LOCATION,
    TRUSTSTORE_CERTIFICATES,
];

/// Returns true if this setting implies that TLS is intended: it configures a store or client
/// authentication.
pub fn asks_for_tls(key: &str, value: &str) -> bool {
    let authenticates = key == CLIENT_AUTH && !value.eq_ignore_ascii_case("none");
    !value.is_empty() && (authenticates || STORES.contains(&key))
}

/// Which side of a handshake the settings are for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Usage {
    Accept,
    Dial,
    /// Both TLS server and client: this node serves the listener, and also connects to it on other nodes.
    Both,
}

/// The `ssl.*` settings of one listener or client. The type does not implement `Debug`, because it
/// holds secrets.
#[derive(Clone, PartialEq, Eq)]
pub struct Settings {
    pub(super) name: String,
    pub(super) usage: Usage,
    /// Maps each key without its listener prefix to the key as the operator wrote it, and the
    /// value.
    values: BTreeMap<&'static str, (String, String)>,
}

impl Settings {
    /// Collects the settings of listener `name`, preferring keys with the listener's prefix.
    /// `setting` returns the value of a key, if set.
    pub fn of_listener<'a>(
        name: &str,
        usage: Usage,
        setting: impl Fn(&str) -> Option<&'a str>,
    ) -> Self {
        let prefix = listener_prefix(name);
        let entry = |key: String| setting(&key).map(|value| (key, value.trim().to_owned()));
        let values = KEYS.iter().filter_map(|&key| {
            Some((key, entry(format!("{prefix}{key}")).or_else(|| entry(key.to_owned()))?))
        });
        Self { name: name.to_owned(), usage, values: values.gather() }
    }

    /// Collects the `ssl.*` settings of a client, rejecting keys that would have no effect.
    pub fn of_client(properties: &BTreeMap<String, String>) -> Result<Self, String> {
        /// Keys that are accepted and ignored, because they only choose between equivalent
        /// implementations inside a JVM.
        const JVM_ONLY: &[&str] = &[
            "ssl.keymanager.algorithm",
            "ssl.trustmanager.algorithm",
            "ssl.secure.random.implementation",
        ];
        let mut values = BTreeMap::new();
        for (key, value) in properties.iter().filter(|(key, _)| key.starts_with("ssl.")) {
            if let Some(known) = KEYS.iter().find(|known| **known == key.as_str()) {
                values.insert(*known, (key.clone(), value.trim().to_owned()));
            } else if !JVM_ONLY.contains(&key.as_str()) {
                let of_librdkafka = match key.as_str() {
                    "ssl.ca.location" => Some(TRUSTSTORE_LOCATION),
                    "ssl.certificate.location" | "ssl.key.location" => Some(KEYSTORE_LOCATION),
                    _ => None,
                };
                return Err(match of_librdkafka.or_else(|| nearest(key, KEYS.iter().copied())) {
                    Some(nearest) => format!("{key} is not supported; did you mean {nearest}?"),
                    None => format!("{key} is not supported; see docs/tls.md"),
                });
            }
        }
        Ok(Self { name: "client".to_owned(), usage: Usage::Dial, values })
    }

    /// Returns these settings with the key store and trust store settings that the dynamic configs `dynamic` give this
    /// listener.
    pub(super) fn with_stores(&self, dynamic: &BTreeMap<String, String>) -> Self {
        let store =
            |key: &str| dynamic.get(key).filter(|_| is_listener_store(key)).map(String::as_str);
        let mut merged = self.clone();
        merged.values.extend(Self::of_listener(&self.name, self.usage, store).values);
        merged
    }

    pub fn has_stores(&self) -> bool {
        STORES.iter().any(|key| self.get(key).is_some())
    }

    /// The paths of the key store and trust store files, where configured.
    pub fn files(&self) -> impl Iterator<Item = &str> {
        [KEYSTORE_LOCATION, TRUSTSTORE_LOCATION].into_iter().filter_map(|key| self.get(key))
    }

    pub fn requires_client_certificate(&self) -> bool {
        self.get(CLIENT_AUTH).is_some_and(|mode| mode.eq_ignore_ascii_case("required"))
    }

    /// Returns the value of `key`. An empty value counts as unset.
    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|(_, value)| value.as_str()).filter(|value| !value.is_empty())
    }

    pub(super) fn list(&self, key: &str) -> Vec<&str> {
        let items = self.get(key).unwrap_or_default().split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).collect()
    }

    /// Returns `key` as the operator wrote it, including any listener prefix.
    pub(super) fn key<'a>(&'a self, key: &'a str) -> &'a str {
        self.values.get(key).map_or(key, |(written, _)| written.as_str())
    }

    /// Formats an error message about `key`. The value is included only if it is a path, because
    /// other values may be secret.
    pub(super) fn problem(&self, key: &str, reason: impl Display) -> String {
        match self.get(key).filter(|value| key.ends_with(".location") && !value.contains("-----")) {
            Some(path) => format!("{}={path}: {reason}", self.key(key)),
            None => format!("{}: {reason}", self.key(key)),
        }
    }

    /// Returns the entry of `choices` that equals the value of `key`, ignoring case. Fails if the
    /// key has any other value.
    pub(super) fn choice(
        &self,
        key: &str,
        choices: &[&'static str],
    ) -> Result<Option<&'static str>, String> {
        let Some(value) = self.get(key) else { return Ok(None) };
        match choices.iter().find(|choice| choice.eq_ignore_ascii_case(value)) {
            Some(choice) => Ok(Some(choice)),
            None => Err(format!("{}={value}: must be {}", self.key(key), choices.join(" or "))),
        }
    }

    pub(super) fn is_true(&self, key: &str) -> bool {
        self.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns true unless `ssl.endpoint.identification.algorithm` is set to the empty string.
    pub(super) fn verifies_host_names(&self) -> Result<bool, String> {
        let algorithm = self.choice(IDENTIFICATION, &["https"]);
        let algorithm =
            algorithm.map_err(|problem| format!("{problem}, or empty to turn it off"))?;
        Ok(algorithm.is_some() || !self.values.contains_key(IDENTIFICATION))
    }
}
