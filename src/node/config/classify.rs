//! Classifies one setting as honoured, accepted without effect, or refused, which prevents the node from starting.

use super::keys::{CONSUMER_ASSIGNORS, CONSUMER_MIGRATION, DATA_DIR, KEYS, Key, TIER_SWITCH};
use crate::metadata::config::{cluster_def, list_items, topic_def, validate_cluster};
use crate::types::nearest;
use crate::types::settings::{self, Kind, Verdict};

/// A setting's value that passed validation.
pub(super) struct Accepted {
    /// The value in its canonical spelling.
    pub(super) value: String,
    /// The reason why the setting has no effect, or `None` if it is honoured.
    pub(super) no_effect: Option<&'static str>,
}

fn own_key(key: &str) -> Option<&'static Key> {
    KEYS.iter().find(|own| own.name == key)
}

pub(super) fn is_known(key: &str) -> bool {
    own_key(key).is_some() || settings::find_for_key(key).is_some() || cluster_def(key).is_some()
}

pub(super) fn known_names() -> impl Iterator<Item = &'static str> {
    let of_kafka = settings::all().iter().chain(settings::others()).map(|setting| setting.name);
    KEYS.iter().map(|key| key.name).chain(of_kafka.filter(|name| !name.contains('*')))
}

/// Advice for an unknown key, usually the nearest known key. If that key `is_set` already, the advice is to remove the
/// unknown one, because a second value would replace the first.
pub(super) fn suggestion(key: &str, is_set: impl Fn(&str) -> bool) -> String {
    if key == "export" || key.starts_with("KAFKA_") || key.starts_with("KONTIKI_") {
        return "variables belong in the environment; a file has keys such as node.id".to_owned();
    }
    let name = settings::split_listener_prefix(key).map_or(key, |(_, name)| name);
    let prefix = &key[..key.len() - name.len()];
    if !prefix.is_empty()
        && let Some(meant) = with_mechanism(prefix, name)
    {
        return format!("did you mean {meant}?");
    }
    let of_topic = topic_def(key).and_then(|def| def.cluster_name);
    match of_topic.or_else(|| nearest(name, known_names())) {
        Some(meant) if meant == name => format!("{name} cannot be set per listener"),
        Some(meant) if is_set(&format!("{prefix}{meant}")) => {
            format!("remove it; the similar {prefix}{meant} is already set")
        }
        Some(meant) => format!("did you mean {prefix}{meant}?"),
        None => "`kontiki server --help` and docs/settings.md list the keys".to_owned(),
    }
}

/// The known per-listener key nearest to `prefix` + `name`, where `name` has the form `MECHANISM.SETTING`.
fn with_mechanism(prefix: &str, name: &str) -> Option<String> {
    let (mechanism, setting) = name.split_at(name.find('.')? + 1);
    let mechanism = nearest(mechanism, settings::MECHANISM_PREFIXES)?;
    let setting = nearest(setting, known_names())?;
    [mechanism, ""].map(|it| format!("{prefix}{it}{setting}")).into_iter().find(|key| is_known(key))
}

/// Checks the value of a known key. The error is the reason for a refusal.
pub(super) fn classify(key: &str, value: &str) -> Result<Accepted, String> {
    if let Some(own) = own_key(key) {
        return Ok(Accepted { value: spell(own, value), no_effect: None });
    }
    let setting = settings::find_for_key(key);
    let mut value = setting.map_or(Kind::String, |setting| setting.kind).canonical(value)?;
    match setting.map_or(Verdict::Honoured, |setting| setting.verdict(&value)) {
        Verdict::Refused(reason) => return Err(format!("{reason}; remove the setting")),
        Verdict::NoEffect(reason) => return Ok(Accepted { value, no_effect: Some(reason) }),
        Verdict::Honoured => {}
    }
    if key == "log.retention.ms" && value == "0" {
        return Err("retention must be at least 1, or -1 for no limit".to_owned());
    }
    if key == "log.retention.ms" && value.starts_with('-') {
        value = "-1".to_owned();
    }
    if cluster_def(key).is_some() {
        value = validate_cluster(key, &value).map_err(|invalid| invalid.0)?;
    }
    Ok(Accepted { value: super::groups::canonical(key, value)?, no_effect: None })
}

/// Normalizes the spelling of a value without validating it. `Reader` validates it, because some of these keys allow
/// more than Kafka's type.
fn spell(key: &Key, value: &str) -> String {
    let kind = match (key.name, key.default) {
        (DATA_DIR, _) => return value.to_owned(),
        (CONSUMER_MIGRATION | TIER_SWITCH, _) => return value.trim().to_lowercase(),
        (CONSUMER_ASSIGNORS, _) => {
            let names = list_items(value).map(|name| match name {
                "org.apache.kafka.coordinator.group.assignor.UniformAssignor" => "uniform",
                "org.apache.kafka.coordinator.group.assignor.RangeAssignor" => "range",
                name => name,
            });
            return names.collect::<Vec<_>>().join(",");
        }
        (_, "true" | "false") => Kind::Boolean,
        (name, _) => settings::find(name).map_or(Kind::String, |setting| setting.kind),
    };
    kind.canonical(value).unwrap_or_else(|_| value.trim().to_owned())
}
