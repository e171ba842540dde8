//! Builds a node's [`Config`] from its file, environment variables and overrides, and records the
//! outcome for each setting.
//!
//! Node start-up and `kontiki config check` both run this code, so they agree. Nothing in a
//! [`Review`] holds a secret.

use std::collections::BTreeMap;
use std::mem::discriminant;

use super::classify::{classify, is_known, suggestion};
use super::directories::names_directory;
use super::keys::{
    ADVERTISED_LISTENERS, DATA_DIR, LISTENERS, LOG_DIRS, LOGIN_CONFIG, LOGIN_TIMEOUT, METADATA_DIR,
    NODE_ID, TIER_SWITCH, TIER_URL, VOTERS,
};
use super::sources::Sources;
use super::{Config, Problems, misplaced, variables};
use crate::controller::ConfigOperation;
use crate::properties::{Entry, Origin, Providers, read_file};
use crate::service::review::configs::sizes;
use crate::types::ConfigResource;
use crate::types::log::{info, warn};
use crate::types::settings::{find_for_key, is_secret};

const HIDDEN: &str = "[hidden]";
const BROKER_ID: &str = "broker.id";
const HOUR_MS: i64 = 3_600_000;

/// Setting aliases: (alias, primary name, factor from the alias's unit to the primary's). If several are set,
/// the primary name wins, then the earlier row.
const ALIASES: [(&str, &str, i64); 9] = [
    (BROKER_ID, NODE_ID, 1),
    ("log.dir", LOG_DIRS, 1),
    ("log.retention.minutes", "log.retention.ms", 60_000),
    ("log.retention.hours", "log.retention.ms", HOUR_MS),
    ("log.roll.hours", "log.roll.ms", HOUR_MS),
    ("log.roll.jitter.hours", "log.roll.jitter.ms", HOUR_MS),
    ("log.flush.scheduler.interval.ms", "log.flush.interval.ms", 1),
    ("log.message.timestamp.difference.max.ms", "log.message.timestamp.before.max.ms", 1),
    ("log.message.timestamp.difference.max.ms", "log.message.timestamp.after.max.ms", 1),
];

#[derive(Debug, Default)]
pub struct Review {
    /// One row for each assignment of a setting, from lowest to highest precedence.
    pub rows: Vec<Row>,
    pub warnings: Vec<String>,
}

#[derive(Debug)]
pub struct Row {
    pub key: String,
    /// The value for display: secrets are hidden, and placeholders are not resolved.
    pub value: String,
    pub origin: Origin,
    pub status: Status,
    pub note: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    Honoured,
    NoEffect,
    Overridden,
    Refused,
}

impl Row {
    fn mark(&mut self, status: Status, note: impl Into<String>) {
        (self.status, self.note) = (status, note.into());
    }

    fn problem(&self) -> String {
        let Self { key, value, origin, note, .. } = self;
        if is_known(key) {
            format!("{key}={value}: {note} ({origin})")
        } else {
            format!("unknown key {}; {note} ({origin})", key.escape_debug())
        }
    }
}

impl Review {
    /// Loads the configuration from `sources`, and returns it with the review of each setting. Reads
    /// files, but writes none.
    pub fn of(sources: Sources<'_>) -> (Self, Result<Config, Problems>) {
        let mut review = Self::default();
        let entries = review.gather(sources).map_err(|problem| Problems(vec![problem]));
        let mut config = entries.and_then(|entries| review.load(&entries));
        match &mut config {
            Ok(config) => {
                review.warnings.extend(config.default_directory_warning());
                review.warnings.extend(config.texts.group_warnings());
                review.warnings.extend(config.adjustments.iter().cloned());
                let set = config
                    .texts
                    .explicit
                    .clone()
                    .into_iter()
                    .map(|(key, value)| (key, ConfigOperation::Set(value)));
                review.warnings.extend(
                    sizes(&ConfigResource::Cluster, &Vec::from_iter(set), |_| None).texts(),
                );
            }
            Err(Problems(problems)) if sources.file.is_none() => {
                let missing = format!("{NODE_ID} must be set");
                if let Some(problem) = problems.iter_mut().find(|it| **it == missing) {
                    problem.push_str(
                        ", and no config file was given; name a properties file, or use --node-id",
                    );
                }
            }
            Err(_) => {}
        }
        if let Ok(Some(authorizer)) = config.as_ref().map(|it| &it.access.authorizer) {
            review.warnings.extend(authorizer.warnings());
        }
        (review, config)
    }

    /// Logs the warnings, the variables that were read, and the settings without effect.
    pub fn log(&self) {
        let rows = || self.rows.iter().filter(|row| row.status != Status::Overridden);
        let variables = rows().filter(|row| matches!(row.origin, Origin::Variable(_)));
        let variables = variables.map(|row| row.origin.to_string()).collect::<Vec<_>>().join(",");
        if !variables.is_empty() {
            info!(%variables, "settings read from the environment");
        }
        let keys = rows().filter(|row| row.status == Status::NoEffect);
        let keys = keys.map(|row| row.key.as_str()).collect::<Vec<_>>().join(",");
        if !keys.is_empty() {
            warn!(%keys, "settings accepted without effect; `kontiki config check` says why");
        }
        for warning in &self.warnings {
            warn!("{warning}");
        }
    }

    fn gather(&mut self, sources: Sources<'_>) -> Result<Vec<Entry>, String> {
        let file = sources.file.map(|path| read_file(path, &mut self.warnings));
        let mut entries = file.transpose()?.unwrap_or_default();
        variables::append(sources.variables, &mut entries, &mut self.warnings)?;
        let overrides = sources.overrides.iter().cloned();
        entries.extend(overrides.map(|(key, value)| Entry {
            key,
            value,
            origin: Origin::Override,
        }));
        Ok(entries)
    }

    fn load(&mut self, entries: &[Entry]) -> Result<Config, Problems> {
        let mut set = self.accept(entries);
        self.compare_ids(&mut set);
        self.check_emptied_directories(&mut set);
        self.apply_aliases(&mut set);
        self.mark_replaced_addresses(&set);
        // Without voters, the listener settings refuse a first start.
        if set.contains_key("zookeeper.connect") && set.contains_key(VOTERS) {
            self.warnings.push(format!("ZooKeeper is not used; nodes find each other by {VOTERS}"));
        }
        let loaded = Config::from_set(set.clone());
        if loaded.as_ref().is_ok_and(|config| !super::sasl::uses_sasl(&set, config.topology())) {
            self.mark_unused_sasl(&set);
        }
        let mut others = loaded.as_ref().err().map(|found| found.0.clone()).unwrap_or_default();
        others.retain(|problem| !self.attribute(problem, &set));
        if set.get(TIER_URL).is_none_or(String::is_empty)
            && set.get(TIER_SWITCH).is_none_or(|it| it != "true")
        {
            self.mark_unused_tiering();
        }
        let refused = self.rows.iter().filter(|row| row.status == Status::Refused);
        let problems: Vec<String> = refused.map(Row::problem).chain(others.clone()).collect();
        // A sentence that starts with a key is printed as it is, and shown in that row too.
        for problem in others {
            if let Some(at) = problem.split(' ').next().and_then(|key| self.position(key)) {
                self.rows[at].mark(Status::Refused, problem);
            }
        }
        if problems.is_empty() { loaded } else { Err(Problems(problems)) }
    }

    /// Validates each setting in `entries`, records its outcome in the review, and returns the accepted values by key.
    fn accept(&mut self, entries: &[Entry]) -> BTreeMap<String, String> {
        let providers = Providers::declared_in(entries);
        let last: BTreeMap<&str, &Entry> = entries.iter().map(|it| (it.key.as_str(), it)).collect();
        let (mut set, mut follows_secret) = (BTreeMap::new(), false);
        for entry in entries {
            let Entry { key, value, origin } = entry;
            let stray_secret = misplaced::in_value(key, value).filter(|_| !is_secret(key));
            let is_hidden = is_secret(key)
                || !is_known(key)
                || stray_secret.is_some()
                || may_have_login(key, value);
            let mut row = Row {
                key: key.clone(),
                value: if is_hidden { HIDDEN } else { value }.to_owned(),
                origin: origin.clone(),
                status: Status::Honoured,
                note: String::new(),
            };
            let winner = last[key.as_str()];
            if let Some(reason) = misplaced::in_key(key, value, follows_secret) {
                HIDDEN.clone_into(&mut row.key);
                row.mark(Status::Refused, reason);
            } else if !is_known(key) {
                row.mark(Status::Refused, suggestion(key, |it| last.contains_key(it)));
            } else if !std::ptr::eq(winner, entry) {
                row.mark(Status::Overridden, format!("by {}", winner.origin));
            } else if let Some(reason) = stray_secret {
                row.mark(Status::Refused, reason);
            } else {
                match providers.resolve(value).and_then(|value| classify(key, &value)) {
                    Ok(accepted) => {
                        if let Some(reason) = accepted.no_effect {
                            row.mark(Status::NoEffect, reason);
                        } else if let Some(doubt) = find_likely_mistake(&accepted.value) {
                            self.warnings.push(format!("{key}: {doubt} ({origin})"));
                        }
                        set.insert(key.clone(), accepted.value);
                    }
                    Err(reason) => row.mark(Status::Refused, reason),
                }
            }
            follows_secret = row.key == HIDDEN || is_secret(key);
            self.rows.push(row);
        }
        set
    }

    fn position(&self, key: &str) -> Option<usize> {
        self.rows.iter().rposition(|row| row.key == key && row.status == Status::Honoured)
    }

    /// Refuses a `broker.id` that differs from `node.id`, unless `node.id` comes from a source
    /// of higher precedence.
    fn compare_ids(&mut self, set: &mut BTreeMap<String, String>) {
        let Some(old) = self.position(BROKER_ID) else { return };
        match self.position(NODE_ID) {
            _ if set[BROKER_ID] == "-1" => {
                self.rows[old].mark(Status::NoEffect, "ids are not generated; node.id is the id");
            }
            Some(new) if set[BROKER_ID] != set[NODE_ID] => {
                let source = |at: usize| discriminant(&self.rows[at].origin);
                if new > old && source(new) != source(old) {
                    self.rows[old].mark(Status::Overridden, format!("by {NODE_ID}"));
                } else {
                    let note = format!("differs from {NODE_ID}={}; set only one", set[NODE_ID]);
                    self.rows[old].mark(Status::Refused, note);
                }
            }
            _ => return,
        }
        set.remove(BROKER_ID);
    }

    /// Reports an empty directory setting that overrides a non-empty one. The usual cause is an unset
    /// variable in a script.
    fn check_emptied_directories(&mut self, set: &mut BTreeMap<String, String>) {
        for key in [LOG_DIRS, DATA_DIR, METADATA_DIR, "log.dir"] {
            let Some(at) = self.position(key).filter(|_| !names_directory(&set[key])) else {
                continue;
            };
            let earlier =
                self.rows[..at].iter().rfind(|it| it.key == key && names_directory(&it.value));
            let Some(Row { value, origin, .. }) = earlier else { continue };
            let note = format!(
                "the empty value replaces {value} ({origin}), so data there may not be found; name a directory, \
                 or remove one of the two settings"
            );
            // The first release accepted these two.
            if [LOG_DIRS, DATA_DIR].contains(&key) {
                self.warnings.push(format!("{key}: {note} ({})", self.rows[at].origin));
            } else {
                self.rows[at].mark(Status::Refused, note);
                set.remove(key);
            }
        }
    }

    /// Marks the host and port settings of Kafka before 3.0 as overridden where `listeners` or
    /// `advertised.listeners` replace them.
    fn mark_replaced_addresses(&mut self, set: &BTreeMap<String, String>) {
        const PAIRS: [(&str, &str); 2] =
            [("host.name", "advertised.host.name"), ("port", "advertised.port")];
        let is_given = |key: &str| set.get(key).is_some_and(|value| !value.is_empty());
        let has_list = is_given(ADVERTISED_LISTENERS);
        let advertises_pair = !has_list && PAIRS.iter().any(|(_, advertised)| is_given(advertised));
        for (bound, advertised) in PAIRS {
            if let Some(at) = self.position(advertised).filter(|_| has_list) {
                self.rows[at].mark(Status::Overridden, format!("by {ADVERTISED_LISTENERS}"));
            }
            let Some(at) = self.position(bound).filter(|_| set.contains_key(LISTENERS)) else {
                continue;
            };
            if advertises_pair && !is_given(advertised) {
                self.rows[at].mark(Status::Honoured, format!("only as {advertised}"));
            } else {
                self.rows[at].mark(Status::Overridden, format!("by {LISTENERS}"));
            }
        }
    }

    fn mark_unused_sasl(&mut self, set: &BTreeMap<String, String>) {
        for row in self.rows.iter_mut().filter(|row| row.status == Status::Honoured) {
            if super::oidc::is_for_console(set, &row.key) {
                continue;
            }
            let is_own = [LOGIN_CONFIG, LOGIN_TIMEOUT].contains(&row.key.as_str());
            if is_own || find_for_key(&row.key).is_some_and(|setting| setting.is_sasl()) {
                row.mark(Status::NoEffect, "no listener uses SASL");
            }
        }
    }

    fn mark_unused_tiering(&mut self) {
        let is_tiering =
            |key: &str| ["rsm.config.", "remote."].iter().any(|it| key.starts_with(it));
        let rows = self.rows.iter_mut().filter(|row| row.status == Status::Honoured);
        for row in
            rows.filter(|row| is_tiering(&row.key) && !row.key.starts_with("remote.storage."))
        {
            row.mark(Status::NoEffect, format!("applies only with {TIER_URL}"));
        }
    }

    fn apply_aliases(&mut self, set: &mut BTreeMap<String, String>) {
        for (alias, primary, factor) in ALIASES {
            let Some(value) = set.get(alias).cloned() else { continue };
            let Some(row) = self.rows.iter_mut().rfind(|row| row.key == alias) else { continue };
            if set.get(primary).is_some_and(|value| !value.is_empty()) {
                if row.note.is_empty() {
                    row.mark(Status::Overridden, format!("by {primary}"));
                }
                continue;
            }
            let value = match value.parse::<i64>() {
                Ok(number) if factor > 1 => number.saturating_mul(factor).to_string(),
                _ => value,
            };
            match classify(primary, &value) {
                Ok(accepted) => {
                    row.mark(Status::Honoured, format!("as {primary}={}", accepted.value));
                    set.insert(primary.to_owned(), accepted.value);
                }
                Err(reason) => row.mark(Status::Refused, reason),
            }
        }
    }

    /// Moves a problem of the form `key=value: reason` to the row of that key. Returns false if
    /// there is no such row.
    fn attribute(&mut self, problem: &str, set: &BTreeMap<String, String>) -> bool {
        let Some((key, rest)) = problem.split_once(['=', ':']) else { return false };
        let (Some(at), Some(value)) = (self.position(key), set.get(key)) else { return false };
        let reason = rest.strip_prefix(&format!("{value}: ")).unwrap_or(rest);
        self.rows[at].mark(Status::Refused, reason.trim_start());
        true
    }
}

/// Returns a warning if `value` is valid but probably a mistake: it has a trailing comment, quotes or an
/// unresolved placeholder.
fn find_likely_mistake(value: &str) -> Option<&'static str> {
    if value.contains(" #") || value.contains("\t#") {
        Some("the text after # is part of the value; a comment needs its own line")
    } else if value.starts_with(['"', '\'']) && value.ends_with(['"', '\'']) {
        Some("the quotes are part of the value")
    } else if value.contains("${") {
        Some("${...} is kept as written, because it names no provider in config.providers")
    } else {
        None
    }
}

/// Returns true if `value` is a tiered storage URL with user information or a query string, either of which
/// may hold credentials.
fn may_have_login(key: &str, value: &str) -> bool {
    let is_of_bucket = key.starts_with("remote.storage.") || key.starts_with("rsm.config.");
    is_of_bucket && value.contains("://") && value.contains(['@', '?'])
}
