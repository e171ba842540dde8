//! Kafka's broker settings, and what Kontiki does with each: honoured, accepted without effect, or refused.
//!
//! `kafka.txt` lists every public setting of Kafka 4.4. `other.txt` lists removed, internal and vendor keys. Start-up,
//! `kontiki config check`, the config APIs and `docs/settings.md` all read these tables. [`keys`] lists the settings that a
//! node reads, with its own defaults.

pub mod keys;
mod kind;
mod reader;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

pub use self::kind::Kind;
pub use self::reader::{INT_MAX, Reader};

/// One row of a table.
#[derive(Debug, PartialEq, Eq)]
pub struct Setting {
    pub name: &'static str,
    pub kind: Kind,
    /// Kafka's default; `None` is null.
    pub default: Option<&'static str>,
    pub update: Update,
    pub support: Support,
    /// What it is for, why it has no effect, or why other values are refused.
    pub note: &'static str,
}

/// Whether Kafka changes a setting at run time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Update {
    ReadOnly,
    PerBroker,
    ClusterWide,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Support {
    Honoured,
    NoEffect,
    /// Accepts the default, an empty value, and these values, separated by spaces. `>=N` is any number from N.
    Only(&'static str),
}

/// What happens to one value of a setting, with the reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Honoured,
    NoEffect(&'static str),
    Refused(&'static str),
}

impl Setting {
    /// `value` is a result of [`Kind::canonical`].
    pub fn verdict(&self, value: &str) -> Verdict {
        match self.support {
            Support::Honoured => Verdict::Honoured,
            Support::NoEffect => Verdict::NoEffect(self.note),
            Support::Only(others) => {
                let mut accepted = others.split(' ').chain(self.default);
                if value.is_empty() || accepted.any(|pattern| self.matches(pattern, value)) {
                    Verdict::NoEffect(self.note)
                } else {
                    Verdict::Refused(self.note)
                }
            }
        }
    }

    pub fn is_default(&self, value: &str) -> bool {
        self.default.is_some_and(|default| self.matches(default, value))
    }

    /// Whether it applies only to listeners with SASL.
    pub fn is_sasl(&self) -> bool {
        self.name.starts_with("sasl.")
            || ["connections.max.reauth.ms", "connection.failed.authentication.delay.ms"]
                .contains(&self.name)
    }

    /// Whether `listener.name.LISTENER.MECHANISM.` may stand before it.
    fn is_per_mechanism(&self) -> bool {
        const PER_LISTENER: [&str; 3] = [
            "sasl.enabled.mechanisms",
            "sasl.server.max.receive.size",
            "connection.failed.authentication.delay.ms",
        ];
        self.is_sasl() && !PER_LISTENER.contains(&self.name)
    }

    fn matches(&self, pattern: &str, value: &str) -> bool {
        let items = |list: &str| list.split(',').map(str::to_lowercase).collect::<BTreeSet<_>>();
        match (pattern.strip_prefix(">="), self.kind) {
            (Some(lowest), _) => value.parse::<i64>().ok() >= lowest.parse().ok(),
            (None, Kind::List) => items(pattern) == items(value),
            (None, Kind::Double) => pattern.parse::<f64>() == value.parse(),
            (None, _) => pattern == value,
        }
    }
}

/// Every public broker setting of Kafka 4.4, sorted by name.
pub fn all() -> &'static [Setting] {
    static ALL: LazyLock<Vec<Setting>> = LazyLock::new(|| {
        let mut all = parse(include_str!("kafka.txt"));
        all.sort_unstable_by_key(|setting| setting.name);
        all
    });
    &ALL
}

/// Removed, internal and vendor keys. Their names may contain `*`.
pub fn others() -> &'static [Setting] {
    static OTHERS: LazyLock<Vec<Setting>> = LazyLock::new(|| parse(include_str!("other.txt")));
    &OTHERS
}

/// A public setting, by its exact name.
pub fn find(name: &str) -> Option<&'static Setting> {
    all().get(all().binary_search_by(|setting| setting.name.cmp(name)).ok()?)
}

/// The row of either table that governs a key, which may have a listener prefix.
pub fn find_for_key(key: &str) -> Option<&'static Setting> {
    let Some((_, name)) = split_listener_prefix(key) else {
        return find(key).or_else(|| others().iter().find(|other| is_match(other.name, key)));
    };
    // SASL settings have the mechanism as a second prefix.
    let of_mechanism = || find(strip_mechanism_prefix(name)?).filter(|it| it.is_per_mechanism());
    find(name).or_else(of_mechanism).filter(|setting| {
        setting.support != Support::Honoured
            || name.starts_with("ssl.")
            || (setting.is_sasl() && !setting.name.starts_with("sasl.mechanism."))
            || ["max.connections", "max.connection.creation.rate"].contains(&name)
    })
}

pub const MECHANISM_PREFIXES: [&str; 5] =
    ["plain.", "scram-sha-256.", "scram-sha-512.", "oauthbearer.", "gssapi."];

/// The setting in `MECHANISM.SETTING`.
pub(crate) fn strip_mechanism_prefix(name: &str) -> Option<&str> {
    MECHANISM_PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix))
}

/// The listener and the setting in `listener.name.LISTENER.SETTING`.
pub fn split_listener_prefix(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix("listener.name.")?.split_once('.')
}

/// Whether the key selects a listener's key store or trust store, and can be changed at run time.
pub fn is_listener_store(key: &str) -> bool {
    const NAMES: [&str; 5] = [
        "ssl.keystore.location",
        "ssl.keystore.type",
        "ssl.truststore.certificates",
        "ssl.truststore.location",
        "ssl.truststore.type",
    ];
    split_listener_prefix(key).is_some_and(|(_, name)| NAMES.contains(&name))
}

/// Whether the value of this key must never be shown.
pub fn is_secret(key: &str) -> bool {
    const WORDS: [&str; 5] = ["password", "secret", "jaas", "credential", ".key"];
    const SHOWN: [&str; 3] = [
        "remote.storage.credentials",
        "remote.storage.credentials.file",
        "remote.storage.encryption.kms.key.id",
    ];
    let prefixes = ["schema.registry.", "remote.storage."];
    match find_for_key(prefixes.iter().find_map(|it| key.strip_prefix(it)).unwrap_or(key)) {
        _ if SHOWN.contains(&key) => false,
        _ if [keys::REGISTRY_USER, keys::REGISTRY_TOKEN].contains(&key) => true,
        _ if key.ends_with("sasl.scram.initial.users") => true,
        Some(setting) if find(setting.name).is_some() => setting.kind == Kind::Password,
        // The types of a plug-in's settings are unknown, and any of them may be a password.
        Some(setting) if setting.name.ends_with('*') => true,
        _ => WORDS.iter().any(|word| key.contains(word)),
    }
}

/// Refuses a secret that is an unresolved `${...}`. A typing error would otherwise make the placeholder the password.
pub fn check_resolved(secret: &str) -> Result<(), &'static str> {
    match secret.starts_with("${") && secret.ends_with('}') {
        true => Err("is a placeholder that names no provider in config.providers"),
        false => Ok(()),
    }
}

/// The entry of a node's setting texts that lists the keys set by the operator, separated by commas.
pub const EXPLICIT: &str = "explicit.keys";

/// Those of a node's setting texts that the operator set.
pub fn explicit(texts: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let keys = texts.get(EXPLICIT).into_iter().flat_map(|keys| keys.split(','));
    keys.filter_map(|key| Some((key.to_owned(), texts.get(key)?.clone()))).collect()
}

/// Whether `text` is `pattern` with any text in place of each `*`.
pub fn is_match(pattern: &str, text: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == text };
    text.strip_prefix(head).is_some_and(|rest| {
        (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|rest| is_match(tail, rest))
    })
}

/// The tables are part of the binary, and tests read every row, so a malformed row is a panic.
fn parse(table: &'static str) -> Vec<Setting> {
    let (mut settings, mut section) = (Vec::new(), ("", ""));
    for line in table.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if let Some(header) = line.strip_prefix('[') {
            section = header.split_once("] ").expect("a section has a note");
            continue;
        }
        let mut fields = line.splitn(5, ' ');
        let [name, kind, update, default, accepted] =
            ["", "string", "read-only", "null", ""].map(|absent| fields.next().unwrap_or(absent));
        settings.push(Setting {
            name,
            kind: Kind::named(kind).expect("a type of Kafka"),
            default: (default != "null").then(|| default.trim_matches('"')),
            update: match update {
                "read-only" => Update::ReadOnly,
                "per-broker" => Update::PerBroker,
                "cluster-wide" => Update::ClusterWide,
                other => panic!("{name}: unknown update mode {other}"),
            },
            support: match section.0 {
                "honoured" => Support::Honoured,
                "no-effect" => Support::NoEffect,
                "only" => Support::Only(accepted),
                other => panic!("{name}: unknown section {other}"),
            },
            note: section.1,
        });
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_public_setting_is_listed_once_with_a_default_of_its_type() {
        assert_eq!(all().len(), 350);
        assert!(all().is_sorted_by(|a, b| a.name < b.name));
        assert!(others().iter().all(|other| find(other.name).is_none()));
        for setting in all().iter().chain(others()) {
            if let Some(default) = setting.default {
                assert_eq!(setting.kind.canonical(default).as_deref(), Ok(default));
            }
        }
    }

    #[test]
    fn secrets_are_recognised_under_prefixes() {
        for (key, secret) in [
            ("ssl.keystore.key", true),
            ("listener.name.replication-9091.ssl.keystore.password", true),
            ("listener.name.a.scram-sha-512.sasl.jaas.config", true),
            ("confluent.license", true),
            ("delegation.token.master.key", true),
            ("listener.name.a.ssl.keystore.location", false),
            ("schema.registry.ssl.keystore.key", true),
            ("schema.registry.ssl.keystore.location", false),
            ("data.dir", false),
        ] {
            assert_eq!(is_secret(key), secret, "{key}");
        }
    }
}
