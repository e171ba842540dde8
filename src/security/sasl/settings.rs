//! The settings of one mechanism on a listener or client, with prefixes applied, and its JAAS entry.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;
use std::str::FromStr;

use super::{JaasEntry, Mechanism, jaas, java_property};
use crate::net::listener_prefix;
use crate::types::text_file::read_commented;

pub const ENABLED_MECHANISMS: &str = "sasl.enabled.mechanisms";
pub const JAAS_CONFIG: &str = "sasl.jaas.config";
pub const JAAS_FILE: &str = "java.security.auth.login.config";

/// The SASL settings of one mechanism on a listener or client. The type does not implement `Debug`,
/// because it holds secrets.
#[derive(Clone)]
pub struct Settings {
    values: BTreeMap<String, String>,
    /// The key prefixes to try when looking up a setting, highest precedence first.
    prefixes: Vec<String>,
    listener: Option<String>,
    mechanism: Mechanism,
}

impl Settings {
    pub fn of_listener(set: &BTreeMap<String, String>, name: &str, mechanism: Mechanism) -> Self {
        let listener = listener_prefix(name);
        let own = format!("{listener}{}.", mechanism.name().to_ascii_lowercase());
        let prefixes = vec![own, listener, String::new()];
        Self { values: set.clone(), prefixes, listener: Some(name.to_owned()), mechanism }
    }

    pub fn of_client(properties: &BTreeMap<String, String>, mechanism: Mechanism) -> Self {
        Self {
            values: properties.clone(),
            prefixes: vec![String::new()],
            listener: None,
            mechanism,
        }
    }

    /// Returns the listener's name, or `None` for a client's settings.
    pub fn listener(&self) -> Option<&str> {
        self.listener.as_deref()
    }

    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// Returns all setting keys as the operator wrote them, including prefixes.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.values.keys().map(String::as_str)
    }

    fn find(&self, key: &str) -> Option<(&String, &String)> {
        self.prefixes.iter().find_map(|prefix| self.values.get_key_value(&format!("{prefix}{key}")))
    }

    /// Returns the value of `key` under its most specific prefix. An empty value counts as unset.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.find(key).map(|(_, value)| value.trim()).filter(|value| !value.is_empty())
    }

    pub fn list(&self, key: &str) -> Vec<&str> {
        let items = self.get(key).unwrap_or_default().split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).collect()
    }

    pub fn parsed<T: FromStr<Err: Display>>(&self, key: &str, default: T) -> Result<T, String> {
        self.get(key).map_or(Ok(default), str::parse).map_err(|error| self.problem(key, error))
    }

    /// Returns `key` as the operator wrote it, including any listener and mechanism prefix.
    pub fn key(&self, key: &str) -> String {
        self.find(key).map_or(key, |(written, _)| written).to_owned()
    }

    /// Whether the setting `key` was given with the prefix of this listener and SASL mechanism.
    pub(super) fn is_for_mechanism(&self, key: &str) -> bool {
        self.listener.is_some() && self.key(key).starts_with(&self.prefixes[0])
    }

    pub fn problem(&self, key: &str, reason: impl Display) -> String {
        format!("{}: {reason}", self.key(key))
    }

    /// Fails if the setting `key` names a Java class that is not in `built_in`.
    pub(crate) fn check_class(&self, key: &str, built_in: &[&str]) -> Result<(), String> {
        let Some(class) = self.get(key).filter(|it| !built_in.contains(it)) else { return Ok(()) };
        let reason = format!(
            "the Java class {class} cannot be loaded; remove the setting to use the built-in {}",
            self.mechanism
        );
        Err(self.problem(key, reason))
    }

    /// Returns the JAAS entry for the mechanism's login module. On a listener, a `sasl.jaas.config` without both the
    /// listener and mechanism prefixes ranks below the JAAS file, because a Kafka broker ignores such a value.
    pub fn jaas(&self) -> Result<Option<JaasEntry>, String> {
        if let Some(entry) = self.inline_entry(&self.prefixes[0])? {
            return if self.fits(&entry) {
                Ok(Some(entry))
            } else {
                Err(self.wrong_module(&entry))
            };
        }
        if let Some(entry) = self.file_entry()? {
            return Ok(Some(entry));
        }
        for prefix in &self.prefixes[1..] {
            if let Some(entry) = self.inline_entry(prefix)?.filter(|entry| self.fits(entry)) {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    pub fn required_jaas(&self) -> Result<JaasEntry, String> {
        self.jaas()?.ok_or_else(|| {
            format!(
                "{}{JAAS_CONFIG}: not set; {} needs a {} entry there, or in the {} section of the file that \
                 {JAAS_FILE} names",
                self.prefixes[0],
                self.mechanism,
                self.mechanism.login_module(),
                self.sections().join(" or "),
            )
        })
    }

    /// Returns true if `entry` can be used for this mechanism. On a client, the PLAIN and SCRAM modules are
    /// interchangeable, since both just hold a user name and a password.
    fn fits(&self, entry: &JaasEntry) -> bool {
        let with_password = [Mechanism::Plain, Mechanism::ScramSha256, Mechanism::ScramSha512];
        let takes_any = self.listener.is_none() && with_password.contains(&self.mechanism);
        entry.serves(self.mechanism)
            || takes_any && with_password.iter().any(|it| entry.serves(*it))
    }

    fn wrong_module(&self, entry: &JaasEntry) -> String {
        let (mechanism, module) = (self.mechanism, self.mechanism.login_module());
        entry.problem(format!("{mechanism} needs the standard {module}, not {}", entry.module()))
    }

    fn check_module(&self, entry: &JaasEntry) -> Result<(), String> {
        let is_built_in = Mechanism::ALL.iter().any(|it| entry.serves(*it));
        if is_built_in { Ok(()) } else { Err(self.wrong_module(entry)) }
    }

    fn inline_entry(&self, prefix: &str) -> Result<Option<JaasEntry>, String> {
        let key = format!("{prefix}{JAAS_CONFIG}");
        let Some(text) = self.values.get(&key).filter(|it| !it.trim().is_empty()) else {
            return Ok(None);
        };
        let mut entry = jaas::parse_entry(text).map_err(|reason| format!("{key}: {reason}"))?;
        entry.origin = key;
        self.check_module(&entry).map(|()| Some(entry))
    }

    /// Returns the JAAS file sections to search, highest precedence first.
    fn sections(&self) -> Vec<String> {
        match self.listener() {
            Some(name) => {
                vec![format!("{}.KafkaServer", name.to_lowercase()), "KafkaServer".to_owned()]
            }
            None => vec!["KafkaClient".to_owned()],
        }
    }

    fn file_entry(&self) -> Result<Option<JaasEntry>, String> {
        // A node has its variables among its settings already.
        let of_client = || java_property(JAAS_FILE).filter(|_| self.listener.is_none());
        let Some(written) = self.get(JAAS_FILE).map(str::to_owned).or_else(of_client) else {
            return Ok(None);
        };
        // Java also takes `==path` and URLs.
        let path = written.trim_start_matches('=').trim_start_matches("file:");
        let problem = |reason: String| format!("{JAAS_FILE}={written}: {reason}");
        let parsed = read_commented(Path::new(path)).and_then(|text| jaas::parse_file(&text));
        let (mut file, sections) = (parsed.map_err(problem)?, self.sections());
        for name in file.keys().filter(|name| !sections.contains(name)) {
            if let Some(meant) = sections.iter().find(|it| it.eq_ignore_ascii_case(name)) {
                return Err(problem(format!("section {name} must be spelt {meant}")));
            }
        }
        let Some((name, mut entries)) = sections.iter().find_map(|it| file.remove_entry(it)) else {
            return Ok(None);
        };
        for entry in &mut entries {
            entry.origin = problem(format!("section {name}"));
            self.check_module(entry)?;
        }
        // Options of a repeated module add up, and the first value wins.
        entries.sort_by_key(|entry| !entry.serves(self.mechanism));
        let merged =
            entries.into_iter().rev().filter(|it| self.fits(it)).reduce(|mut all, earlier| {
                all.options.extend(earlier.options);
                all
            });
        merged.map(expand_properties).transpose()
    }
}

/// Replaces each `${name}` in the entry's options with that system property, as Java does in JAAS files.
fn expand_properties(mut entry: JaasEntry) -> Result<JaasEntry, String> {
    let property = |name: &str| {
        java_property(name).or_else(|| match name {
            "/" | "file.separator" => Some("/".to_owned()),
            "user.home" => std::env::var("HOME").ok(),
            "user.name" => std::env::var("USER").ok(),
            _ => None,
        })
    };
    for (key, value) in &mut entry.options {
        let (mut expanded, mut rest) = (String::new(), value.as_str());
        while let Some((before, tail)) = rest.split_once("${")
            && let Some((name, after)) = tail.split_once('}')
        {
            let Some(found) = property(name) else {
                return Err(format!(
                    "{}: option {key:?} uses an undefined ${{NAME}}; add -DNAME=VALUE to KAFKA_OPTS",
                    entry.origin
                ));
            };
            expanded.extend([before, found.as_str()]);
            rest = after;
        }
        *value = expanded + rest;
    }
    Ok(entry)
}
