//! Settings in environment variables: `KONTIKI_*`, and `KAFKA_*` as the Apache, Confluent and Bitnami images read them.
//!
//! Scripts, clients and Kubernetes use the same prefixes, so an unknown name prevents start-up only if it is
//! clearly meant as a setting.

use std::path::Path;

use strsim::osa_distance;

use super::bitnami;
use super::classify::{is_known, known_names};
use super::keys::{ADVERTISED_LISTENERS, CLUSTER_ID, LISTENERS, LOGIN_CONFIG, VOTERS};
use crate::metadata::config::list_items;
use crate::properties::{self, Entry, Origin};
use crate::security::sasl::find_java_property;
use crate::types::settings::{is_match, others};
use crate::types::text_file::read_text;

const KAFKA: &str = "KAFKA_";
const BITNAMI: &str = "KAFKA_CFG_";
const KONTIKI: &str = "KONTIKI_";

/// Where the Apache and Confluent images look for key stores and password files.
const SECRETS: &str = "/etc/kafka/secrets";

/// Patterns of the environment variables of start scripts, Kontiki's tools and Kubernetes services. They are
/// skipped without a warning.
const NOT_SETTINGS: &[&str] = &[
    "KAFKA_OPTS",
    "KAFKA_*_OPTS",
    "KAFKA_HOME",
    "KAFKA_VERSION",
    "KAFKA_DATA_DIR",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_JMX_*",
    "KAFKA_*LOG4J_*",
    "KAFKA_PORT",
    "KONTIKI_PORT",
    "KONTIKI_BOOTSTRAP",
    "KONTIKI_ADMIN_URL",
    "KONTIKI_DEV_*",
    "KONTIKI_COMMAND_CONFIG",
    "KONTIKI_*BIN",
    "*_SERVICE_HOST",
    "*_SERVICE_PORT*",
    "*_PORT_*_TCP*",
    "*_PORT_*_UDP*",
];

/// Prefixes of security keys that only brokers have. An unknown key with such a prefix is an error, because ignoring it
/// could leave the node unprotected.
const SECURITY_PREFIXES: &[&str] = &[
    "listener.name.",
    "listener.security.",
    "authorizer.class",
    "authoriser.",
    "allow.everyone",
    "sasl.enabled.",
    "sasl.server.callback",
    "ssl.client.auth",
    "connections.max.reauth",
];

/// Appends the settings found in the environment `variables` to the file's `entries`, from lowest
/// to highest precedence.
pub(super) fn append(
    variables: &[(String, String)],
    entries: &mut Vec<Entry>,
    warnings: &mut Vec<String>,
) -> Result<(), String> {
    let is_bitnami = variables.iter().any(|(name, _)| name.starts_with(BITNAMI));
    let mut prefixed = Vec::new();
    for (name, value) in variables {
        let mut prefixes = [KAFKA, BITNAMI, KONTIKI].into_iter().enumerate();
        let Some((rank, prefix)) = prefixes.rfind(|(_, it)| name.starts_with(it)) else { continue };
        let is_skipped = NOT_SETTINGS.iter().any(|pattern| is_match(pattern, name))
            || (name.ends_with("_PORT") && value.contains("://"))
            // In Bitnami's image this is the directory of log4j's files.
            || (is_bitnami && name == "KAFKA_LOG_DIR")
            // Templates leave unused variables empty. Only this setting is turned off that way.
            || (value.trim().is_empty() && !name.ends_with("_IDENTIFICATION_ALGORITHM"));
        if !is_skipped {
            prefixed.push((rank, prefix, name, value));
        }
    }
    prefixed.sort_unstable();

    let (mut found, mut ignored) = (Vec::new(), Vec::new());
    for (_, prefix, name, value) in prefixed {
        let origin = Origin::Variable(name.clone());
        let key = key_of(&name[prefix.len()..]);
        if let Some((key, value)) = of_image(name, value).map_err(|it| format!("{name}: {it}"))? {
            found.insert(0, Entry { key, value, origin });
        } else if prefix == BITNAMI || is_known(&key) || is_misspelt(prefix, &key) {
            let value = if prefix == KONTIKI { value.clone() } else { unescape(value) };
            found.push(Entry { key, value: value.trim().to_owned(), origin });
        } else {
            ignored.push(name.as_str());
        }
    }
    entries.extend(cluster_id(variables, &found));
    entries.extend(jaas_file(variables));
    entries.extend(found);
    entries.extend(implied_listeners(entries));
    let derived = if is_bitnami { bitnami::sasl_entries(variables, entries)? } else { Vec::new() };
    ignored.retain(|name| derived.is_empty() || !bitnami::is_credential_variable(name));
    entries.extend(derived);
    if !ignored.is_empty() {
        let names = ignored.join(", ");
        warnings.push(format!("environment variables that name no setting are ignored: {names}"));
    }
    Ok(())
}

/// Returns the broker setting that `kontiki server` would read from an environment variable of this name.
pub fn setting_of_variable(name: &str) -> Option<String> {
    let key =
        key_of([BITNAMI, KAFKA, KONTIKI].iter().find_map(|prefix| name.strip_prefix(prefix))?);
    let is_of_clients = others().iter().any(|other| other.name == key);
    let is_skipped = NOT_SETTINGS.iter().any(|pattern| is_match(pattern, name));
    (is_known(&key) && !is_of_clients && !is_skipped).then_some(key)
}

fn key_of(name: &str) -> String {
    let key = name.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_");
    // The images need `__` and `___` in these names, which is easily missed.
    let dashed = key.replace(".scram.sha.", ".scram-sha-");
    let joined = dashed.replacen("listener.name.sasl.", "listener.name.sasl_", 1);
    [dashed, joined].into_iter().find(|meant| is_known(meant)).unwrap_or(key)
}

/// Returns true if the unknown `key` is probably a misspelt setting. Shorter names allow fewer edits: `KAFKA_NODE_IP`
/// is not a misspelt `KAFKA_NODE_ID`.
fn is_misspelt(prefix: &str, key: &str) -> bool {
    let letters_per_edit = if prefix == KONTIKI { 8 } else { 11 };
    let edits_max = (key.len() / letters_per_edit).min(2);
    // The keys of clients and of old releases have many unofficial spellings.
    let mut names = known_names().filter(|name| others().iter().all(|other| other.name != *name));
    SECURITY_PREFIXES.iter().any(|start| key.starts_with(start))
        || names.any(|name| osa_distance(name, key) <= edits_max)
}

/// Resolves properties-file escapes in a variable's value. Kafka's Docker images paste values into a properties file,
/// so their users write such escapes.
fn unescape(value: &str) -> String {
    if value.contains('\\')
        && let Ok([one]) = properties::parse(&format!("key={value}")).as_deref()
    {
        return one.value.clone();
    }
    value.to_owned()
}

/// The key and value that the start script of a Kafka Docker image derives from variable `name`. `None` if the scripts
/// do not treat it specially.
fn of_image(name: &str, value: &str) -> Result<Option<(String, String)>, String> {
    let file = format!("{SECRETS}/{value}");
    let password = || read_text(Path::new(&file));
    let listener = name.strip_prefix("KAFKA_TLS_").and_then(|it| it.strip_suffix("_CLIENT_AUTH"));
    if let Some(listener) = listener {
        let key = format!("listener.name.{}.ssl.client.auth", listener.to_lowercase());
        return Ok(Some((key, value.to_owned())));
    }
    let (key, value) = match name {
        "KAFKA_SSL_KEYSTORE_FILENAME" => ("ssl.keystore.location", file),
        "KAFKA_SSL_TRUSTSTORE_FILENAME" => ("ssl.truststore.location", file),
        "KAFKA_SSL_KEY_CREDENTIALS" => ("ssl.key.password", password()?),
        "KAFKA_SSL_KEYSTORE_CREDENTIALS" => ("ssl.keystore.password", password()?),
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS" => ("ssl.truststore.password", password()?),
        "KAFKA_TLS_CLIENT_AUTH" => ("ssl.client.auth", value.to_owned()),
        "KAFKA_KRAFT_CLUSTER_ID" => (CLUSTER_ID, value.to_owned()),
        "KAFKA_INITIAL_CONTROLLERS" => {
            // ID@HOST:PORT:DIRECTORY. Nodes choose their own directory ids.
            let voters = list_items(value).map(|voter| match voter.rsplit_once(':') {
                Some((address, last)) if last.parse::<u16>().is_err() => address,
                _ => voter,
            });
            (VOTERS, voters.collect::<Vec<_>>().join(","))
        }
        _ => return Ok(None),
    };
    Ok(Some((key.to_owned(), value)))
}

fn jaas_file(variables: &[(String, String)]) -> Option<Entry> {
    let variable = |name: &str| Some(variables.iter().find(|it| it.0 == name)?.1.clone());
    let (name, value) = find_java_property(LOGIN_CONFIG, variable)?;
    Some(Entry { key: LOGIN_CONFIG.to_owned(), value, origin: Origin::Variable(name.to_owned()) })
}

/// The `cluster.id` entry from the `CLUSTER_ID` variable. Other software uses that name too, so it counts only if a
/// `KAFKA_*` variable sets the node id or roles.
fn cluster_id(variables: &[(String, String)], found: &[Entry]) -> Option<Entry> {
    let (name, value) = variables.iter().find(|it| it.0 == "CLUSTER_ID" && !it.1.is_empty())?;
    let is_image = found.iter().any(|entry| {
        ["node.id", "broker.id", "process.roles"].contains(&entry.key.as_str())
            && entry.origin.to_string().starts_with(KAFKA)
    });
    let origin = Origin::Variable(name.clone());
    is_image.then(|| Entry { key: CLUSTER_ID.to_owned(), value: value.clone(), origin })
}

/// Derives `listeners` from `KAFKA_ADVERTISED_LISTENERS` if it is unset: the advertised ports on all interfaces, as in
/// the Apache and Confluent images.
fn implied_listeners(entries: &[Entry]) -> Option<Entry> {
    let advertised = entries.iter().rfind(|entry| entry.key == ADVERTISED_LISTENERS)?;
    let origin = Origin::Variable("KAFKA_ADVERTISED_LISTENERS".to_owned());
    if advertised.origin != origin || entries.iter().any(|entry| entry.key == LISTENERS) {
        return None;
    }
    let listeners = list_items(&advertised.value).map(|listener| {
        let (name, address) = listener.split_once("://")?;
        Some(format!("{name}://0.0.0.0:{}", address.rsplit_once(':')?.1))
    });
    let value = listeners.collect::<Option<Vec<_>>>()?.join(",");
    Some(Entry { key: LISTENERS.to_owned(), value, origin })
}
