//! Derives SASL settings from the user and password environment variables of Bitnami's Kafka image.
//!
//! That image also has a built-in user and password. Kontiki does not: without credentials, the
//! node refuses to start.

use std::collections::BTreeMap;

use super::keys::{
    CONTROLLER_LISTENERS, INITIAL_USERS, INTER_BROKER_LISTENER, INTER_BROKER_PROTOCOL, LISTENERS,
    LOGIN_CONFIG, PROTOCOL_MAP,
};
use super::sasl::CONTROLLER_MECHANISM;
use crate::metadata::config::list_items;
use crate::net::listener_prefix;
use crate::properties::{Entry, Origin};
use crate::security::sasl::{Authenticator, ENABLED_MECHANISMS, JAAS_CONFIG, Mechanism, jaas};
use crate::types::listener::SecurityProtocol;

/// The SASL mechanisms that Bitnami's image enables, whether or not a listener uses SASL.
pub(super) const MECHANISMS: &str = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512";

const CLIENTS: [&str; 2] = ["KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS"];
const BROKER: [&str; 2] = ["KAFKA_INTER_BROKER_USER", "KAFKA_INTER_BROKER_PASSWORD"];
const CONTROLLER: [&str; 2] = ["KAFKA_CONTROLLER_USER", "KAFKA_CONTROLLER_PASSWORD"];

type Users<'a> = Vec<(&'a str, &'a str)>;

pub(super) fn is_credential_variable(name: &str) -> bool {
    [CLIENTS, BROKER, CONTROLLER].as_flattened().contains(&name)
}

/// Derives SASL settings from Bitnami's credential `variables`, for the keys that `entries` does not set.
/// Empty unless a listener uses SASL.
pub(super) fn sasl_entries(
    variables: &[(String, String)],
    entries: &[Entry],
) -> Result<Vec<Entry>, String> {
    let mut set: BTreeMap<_, _> =
        entries.iter().map(|it| (it.key.clone(), it.value.clone())).collect();
    let listeners = sasl_listeners(&set);
    if listeners.is_empty() || !variables.iter().any(|it| is_credential_variable(&it.0)) {
        return Ok(Vec::new());
    }
    let clients = users(variables, CLIENTS)?;
    let (mut added, mut initial) = (Vec::new(), Vec::new());
    let mut add = |set: &mut BTreeMap<String, String>, key: String, value: String, source: &str| {
        set.entry(key.clone()).or_insert_with(|| {
            added.push(Entry {
                key,
                value: value.clone(),
                origin: Origin::Variable(source.to_owned()),
            });
            value
        });
    };
    add(&mut set, ENABLED_MECHANISMS.to_owned(), MECHANISMS.to_owned(), CLIENTS[0]);
    for (name, role) in listeners {
        let prefix = listener_prefix(&name);
        let own = if role == CLIENTS { Vec::new() } else { users(variables, role)? };
        let others = if role == CONTROLLER { &[][..] } else { &clients[..] };
        if let Some(only) = set.get(CONTROLLER_MECHANISM).filter(|_| role == CONTROLLER).cloned() {
            add(&mut set, format!("{prefix}{ENABLED_MECHANISMS}"), only, role[0]);
        }
        for mechanism in Authenticator::enabled_in(&set, &name).unwrap_or_default() {
            if mechanism.is_scram() {
                initial.extend(
                    others.iter().map(|(user, password)| initial_user(mechanism, user, password)),
                );
            }
            if let Some(entry) =
                jaas_entry(mechanism, &own, others).filter(|_| !set.contains_key(LOGIN_CONFIG))
            {
                add(
                    &mut set,
                    format!("{prefix}{}.{JAAS_CONFIG}", mechanism.name().to_lowercase()),
                    entry,
                    role[0],
                );
            }
        }
    }
    initial.sort();
    initial.dedup();
    if !initial.is_empty() {
        add(&mut set, INITIAL_USERS.to_owned(), initial.join(","), CLIENTS[0]);
    }
    Ok(added)
}

fn initial_user(mechanism: Mechanism, user: &str, password: &str) -> String {
    format!("{mechanism}=[name=\"{user}\",password=\"{password}\"]")
}

fn jaas_entry(mechanism: Mechanism, own: &Users<'_>, others: &[(&str, &str)]) -> Option<String> {
    let mut options = Vec::new();
    if let Some(&(user, password)) = own.first() {
        options.extend([("username".to_owned(), user), ("password".to_owned(), password)]);
    }
    if mechanism == Mechanism::Plain {
        options.extend(
            others.iter().chain(own).map(|&(user, password)| (format!("user_{user}"), password)),
        );
    }
    let is_needed = !options.is_empty() && (mechanism == Mechanism::Plain || mechanism.is_scram());
    is_needed.then(|| {
        jaas::format_entry(mechanism.login_module(), options.iter().map(|it| (it.0.as_str(), it.1)))
    })
}

/// The SASL listeners by name, each with the user and password variables for its role: client,
/// inter-broker or controller.
fn sasl_listeners(set: &BTreeMap<String, String>) -> BTreeMap<String, [&'static str; 2]> {
    let items = |key: &str| {
        Vec::from_iter(
            set.get(key).into_iter().flat_map(|it| list_items(it)).map(str::to_uppercase),
        )
    };
    let bound = Vec::from_iter(
        items(LISTENERS).iter().filter_map(|it| Some(it.split_once("://")?.0.to_owned())),
    );
    let mut roles: BTreeMap<_, _> = bound.into_iter().map(|name| (name, CLIENTS)).collect();
    let inter_broker = [items(INTER_BROKER_LISTENER), items(INTER_BROKER_PROTOCOL)].concat();
    roles.extend(inter_broker.into_iter().take(1).map(|name| (name, BROKER)));
    roles.extend(items(CONTROLLER_LISTENERS).into_iter().map(|name| (name, CONTROLLER)));
    let map = items(PROTOCOL_MAP);
    roles.retain(|name, _| {
        let mapped =
            map.iter().filter_map(|it| it.split_once(':')).find(|it| it.0.trim() == name.as_str());
        mapped.map_or(name.as_str(), |it| it.1.trim()).parse().is_ok_and(SecurityProtocol::has_sasl)
    });
    roles
}

fn users<'a>(variables: &'a [(String, String)], role: [&str; 2]) -> Result<Users<'a>, String> {
    let separators: &[char] = if role == CLIENTS { &[',', ';', ' '] } else { &[] };
    let [names, passwords] = role.map(|name| {
        let value = variables.iter().find(|it| it.0 == name).map_or("", |it| it.1.as_str());
        Vec::from_iter(value.split(separators).filter(|item| !item.is_empty()))
    });
    if names.len() != passwords.len() {
        return Err(format!("{} must have one password for each name in {}", role[1], role[0]));
    }
    Ok(names.into_iter().zip(passwords).collect())
}
