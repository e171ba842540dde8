//! Kafka's broker settings, and what Kontiki does with each: honoured, accepted without effect, or refused.
//!
//! `kafka.txt` lists every public setting of Kafka 4.4. `other.txt` lists removed, internal and vendor keys. Start-up,
//! `kontiki config check`, the config APIs and `docs/settings.md` all read these tables. [`keys`] lists the settings that a
//! node reads, with its own defaults.

pub mod keys;
mod kind;
mod reader;

use crate::types::gather::Gather;
use std::collections::BTreeSet;
use std::sync::LazyLock;

pub use self::kind::Kind;
pub use self::reader::{INT_MAX, Reader};

/// Splits a comma-separated value into its items. Empty items are left out.
pub fn list_items(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// One Kafka setting and Kontiki's support for it: a row of `kafka.txt` or `other.txt`.
#[derive(Debug, PartialEq, Eq)]
pub struct Setting {
    pub name: &'static str,
    pub kind: Kind,
    /// Kafka's default value, or `None` if the default is null.
    pub default: Option<&'static str>,
    pub update: Update,
    pub support: Support,
    /// An explanation for operators: what the setting is for, why it has no effect, or why other values are rejected.
    pub note: &'static str,
}

/// Kafka's update mode of a setting: whether it can be changed at run time, and in which scope.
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
    /// Only the default, an empty value and the listed space-separated values are accepted. `>=N`
    /// in the list means any number from N up.
    Only(&'static str),
}

/// How Kontiki treats a given value of a setting, with the reason if the value is ignored or rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Honoured,
    NoEffect(&'static str),
    Refused(&'static str),
}

impl Setting {
    /// Returns how Kontiki treats `value`, which must have been normalised by [`Kind::canonical`].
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

    /// Returns true if the setting applies only to listeners with SASL.
    pub fn is_sasl(&self) -> bool {
        self.name.starts_with("sasl.")
            || ["connections.max.reauth.ms", "connection.failed.authentication.delay.ms"]
                .contains(&self.name)
    }

    /// Returns true if the setting may have the prefix `listener.name.LISTENER.MECHANISM.`.
    fn is_per_mechanism(&self) -> bool {
        const PER_LISTENER: [&str; 3] = [
            "sasl.enabled.mechanisms",
            "sasl.server.max.receive.size",
            "connection.failed.authentication.delay.ms",
        ];
        self.is_sasl() && !PER_LISTENER.contains(&self.name)
    }

    fn matches(&self, pattern: &str, value: &str) -> bool {
        let items = |list: &str| list.split(',').map(str::to_lowercase).gather::<BTreeSet<_>>();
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

/// Returns Kafka's removed and internal settings, and vendor-specific ones. Their names may contain `*` wildcards.
pub fn others() -> &'static [Setting] {
    static OTHERS: LazyLock<Vec<Setting>> = LazyLock::new(|| parse(include_str!("other.txt")));
    &OTHERS
}

/// Looks up a public Kafka setting by its exact name.
pub fn find(name: &str) -> Option<&'static Setting> {
    all().get(all().binary_search_by(|setting| setting.name.cmp(name)).ok()?)
}

/// Looks up the setting for `key` among both the public and the other known settings. `key` may have a listener prefix.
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

/// Returns `SETTING` from a name of the form `MECHANISM.SETTING`.
pub(crate) fn strip_mechanism_prefix(name: &str) -> Option<&str> {
    MECHANISM_PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix))
}

/// Splits a key of the form `listener.name.LISTENER.SETTING` into the listener and the setting.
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

/// Returns true if `text` matches `pattern`, in which each `*` matches any text.
pub fn is_match(pattern: &str, text: &str) -> bool {
    let Some((head, tail)) = pattern.split_once('*') else { return pattern == text };
    text.strip_prefix(head).is_some_and(|rest| {
        (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|rest| is_match(tail, rest))
    })
}

/// Parses a settings table. Panics on a malformed row, since the tables are part of the binary and
/// tests read every row.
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
