//! Finds SASL settings that would not take effect.
//!
//! A setting that suggests authentication where there is none prevents start-up. A setting that is merely
//! unused gets a warning.

use std::collections::BTreeSet;

use super::{
    CONTROLLER_MECHANISM, Explicit, INTER_BROKER_MECHANISM, NodeSasl, admin_has_sasl, is_given,
    protocols, uses_sasl,
};
use crate::config::keys::{INITIAL_USERS, LISTENERS, PROTOCOL_MAP};
use crate::config::tls::ADMIN;
use crate::config::{Topology, bitnami, initial_users, oidc};
use crate::metadata::config::list_items;
use crate::net::listener_prefix;
use crate::security::sasl::{
    ENABLED_MECHANISMS, JAAS_CONFIG, JAAS_FILE, JaasEntry, Mechanism, Settings,
};
use crate::types::listener::{ListenerName, SecurityProtocol};
use crate::types::roles::Roles;
use crate::types::settings::{Support, find_for_key, split_listener_prefix};

/// Returns true if this is a SASL setting with a non-default value, which shows that the operator expects
/// clients to authenticate.
fn asks_for_sasl(key: &str, value: &str) -> bool {
    let Some(setting) = find_for_key(key).filter(|it| it.is_sasl()) else { return false };
    let items = |list: &str| list_items(list).map(str::to_uppercase).collect::<BTreeSet<_>>();
    let is_default = match setting.name {
        // Naming the mechanisms of one listener asks for logins there, whatever they are.
        ENABLED_MECHANISMS if key != ENABLED_MECHANISMS => false,
        ENABLED_MECHANISMS if items(value) == items(bitnami::MECHANISMS) => true,
        _ => setting.is_default(value),
    };
    setting.support == Support::Honoured
        && setting.name != "connection.failed.authentication.delay.ms"
        && !value.is_empty()
        && !is_default
}

pub(super) fn problems(set: &Explicit, topology: &Topology) -> Vec<String> {
    // A dedicated controller often shares these settings with the brokers.
    let is_open = !uses_sasl(set, topology) && topology.roles != Roles::Controller;
    let asking = set.iter().filter(|(key, value)| asks_for_sasl(key, value));
    let asking = asking.filter(|(key, _)| !oidc::is_for_console(set, key));
    let found = asking.filter_map(|(key, _)| {
        let of_listener = split_listener_prefix(key).and_then(|(name, _)| check_listener(set, topology, name));
        let of_node = || is_open.then(|| format!("no listener uses SASL; add a SASL_SSL or SASL_PLAINTEXT listener to {LISTENERS}"));
        Some(format!("{key}: {}, or remove the setting", of_listener.or_else(of_node)?))
    });
    found.collect()
}

/// The reason why SASL settings with the prefix `listener.name.WRITTEN.` cannot take effect, or `None` if
/// they are acceptable.
fn check_listener(set: &Explicit, topology: &Topology, written: &str) -> Option<String> {
    let name = ListenerName::new(written);
    let mut mapped = set.get(PROTOCOL_MAP).into_iter().flat_map(|map| list_items(map));
    let is_mapped = mapped.any(|item| {
        item.split_once(':').is_some_and(|it| it.0.trim().eq_ignore_ascii_case(written))
    });
    let is_of_brokers = topology.roles == Roles::Controller
        && written.parse().is_ok_and(SecurityProtocol::has_sasl);
    match protocols(topology).get(&name) {
        _ if written != written.to_lowercase() => {
            Some("write the listener's name in lower case".to_owned())
        }
        Some(protocol) if protocol.has_sasl() => None,
        Some(protocol) => {
            let protocol = protocol.name();
            Some(format!(
                "the listener is {protocol}; set {name}:SASL_{protocol} in {PROTOCOL_MAP}"
            ))
        }
        None if is_mapped || is_of_brokers => None,
        None if name.as_str() == ADMIN => (!admin_has_sasl(set))
            .then(|| format!("set {}{ENABLED_MECHANISMS} too", listener_prefix(ADMIN))),
        None => Some(format!("no such listener; use a name from {LISTENERS}")),
    }
}

pub(super) fn notes(set: &Explicit, sasl: &NodeSasl, topology: &Topology) -> Vec<String> {
    let mut notes = BTreeSet::new();
    // Not a problem, because the file may be there for ZooKeeper or for Kafka's tools.
    if is_given(set, JAAS_FILE) && !uses_sasl(set, topology) {
        notes.insert(format!(
            "{JAAS_FILE} is set, but no listener uses SASL: clients do not log in"
        ));
    }
    for (key, login) in
        [(CONTROLLER_MECHANISM, &sasl.to_controllers), (INTER_BROKER_MECHANISM, &sasl.to_brokers)]
    {
        if login.is_none() && set.get(key).is_some_and(|value| asks_for_sasl(key, value)) {
            notes.insert(format!("{key} has no effect: that listener does not use SASL"));
        }
    }
    if let Some(users) = set.get(INITIAL_USERS)
        && topology.roles != Roles::Controller
        && sasl.all().next().is_some()
    {
        let enabled: Vec<_> = sasl.all().flat_map(|it| it.mechanisms()).collect();
        let is_enabled = |name: &str| enabled.iter().any(|it| it.name() == name);
        notes.extend(initial_users::unusable(users, is_enabled));
    }
    let mut used = BTreeSet::new();
    for (name, authenticator) in &sasl.listeners {
        for mechanism in authenticator.mechanisms() {
            if let Ok(Some(entry)) = Settings::of_listener(set, name.as_str(), mechanism).jaas() {
                notes.extend(unused_options(&entry, mechanism));
                used.insert(entry.origin().to_owned());
            }
        }
    }
    let is_served = |key: &str| match split_listener_prefix(key) {
        Some((name, _)) => sasl.of(&ListenerName::new(name)).is_some(),
        None => !sasl.listeners.is_empty(),
    };
    let entries = set.keys().filter(|key| key.ends_with(JAAS_CONFIG) && is_given(set, key));
    notes.extend(entries.filter(|key| is_served(key) && !used.contains(*key)).map(|key| {
        format!("{key} is not used by any listener: its mechanism is not enabled, or another entry takes precedence")
    }));
    notes.into_iter().collect()
}

fn unused_options(entry: &JaasEntry, mechanism: Mechanism) -> Option<String> {
    const USUAL: [&str; 4] = ["username", "password", "serviceName", "debug"];
    let mut others = entry.options().map(|(name, _)| name).filter(|name| !USUAL.contains(name));
    let reason = if mechanism == Mechanism::Plain && others.any(|name| !name.starts_with("user_")) {
        "options other than username, password and user_NAME have no effect"
    } else if mechanism.is_scram() && others.next().is_some() {
        "its options define no SCRAM users for clients; add those with `kontiki user create`"
    } else {
        return None;
    };
    Some(entry.problem(reason))
}
