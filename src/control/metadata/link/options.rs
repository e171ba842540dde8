//! What a link mirrors and how often, under the setting names of Confluent's Cluster Linking.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::AddedOptions;
use crate::metadata::InternalTopic;
use crate::types::gather::Gather;
use crate::types::nearest;
use crate::types::units::{Unit, parse_bytes};

const CREATES_TOPICS: &str = "auto.create.mirror.topics.enable";
const SYNCS_OFFSETS: &str = "consumer.offset.sync.enable";
const SYNCS_ACLS: &str = "acl.sync.enable";
const ADOPTS_ACLS: &str = "acl.sync.adopt";
const OFFSET_INTERVAL: &str = "consumer.offset.sync.ms";
const ACL_INTERVAL: &str = "acl.sync.ms";
const CONFIG_INTERVAL: &str = "topic.config.sync.ms";
const RETENTION: &str = "mirror.retention";
const RATE: &str = "link.max.bytes.per.second";
const SYNCS_USERS: &str = "user.sync.enable";
const SYNCS_QUOTAS: &str = "quota.sync.enable";
const SYNCS_GROUP_CONFIGS: &str = "group.config.sync.enable";
const SYNCS_ROLES: &str = "role.sync.enable";
const FOLLOWS_DELETIONS: &str = "mirror.follow.deletions";
const FACTOR: &str = "mirror.replication.factor";

/// The name prefixes of the internal topics of MSK, Confluent and Redpanda.
const VENDOR_PREFIXES: [&str; 3] = ["__", "_confluent", "_redpanda"];

const INTERVALS_MS: std::ops::RangeInclusive<u32> = 100..=3_600_000;
const PATTERNS_MAX: usize = 10_000;
const PATTERN_SIZE_MAX: usize = 1000;

/// The options of a cluster link. Topics and groups are selected by patterns: a name, or a prefix followed by `*`. If
/// `topics` or `groups` is empty, all are selected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkOptions {
    pub topics: Vec<String>,
    pub excluded_topics: Vec<String>,
    pub groups: Vec<String>,
    pub creates_topics: bool,
    pub syncs_offsets: bool,
    pub syncs_acls: bool,
    /// If true, a local ACL that also exists at the source counts as copied, so the link removes it when the source
    /// does.
    pub adopts_acls: bool,
    pub offset_interval_ms: u32,
    pub acl_interval_ms: u32,
    pub config_interval_ms: u32,
    /// If true, mirror topics follow the source's log start offset and apply no retention of their own.
    pub follows_start: bool,
    /// The link's bandwidth limit for all brokers together. `None` if unlimited.
    pub bytes_per_second: Option<u64>,
    /// These options are stored and sent separately, because the serialised layout of this struct cannot change.
    #[serde(skip)]
    pub added: AddedOptions,
}

impl Default for LinkOptions {
    fn default() -> Self {
        Self {
            topics: Vec::new(),
            excluded_topics: Vec::new(),
            groups: Vec::new(),
            creates_topics: true,
            syncs_offsets: true,
            syncs_acls: true,
            adopts_acls: false,
            offset_interval_ms: 1000,
            acl_interval_ms: 5000,
            config_interval_ms: 5000,
            follows_start: true,
            bytes_per_second: None,
            added: AddedOptions::default(),
        }
    }
}

impl LinkOptions {
    pub const RATE: &str = RATE;
    pub const KEYS: [&str; 15] = [
        CREATES_TOPICS,
        SYNCS_OFFSETS,
        SYNCS_ACLS,
        ADOPTS_ACLS,
        OFFSET_INTERVAL,
        ACL_INTERVAL,
        CONFIG_INTERVAL,
        RETENTION,
        RATE,
        SYNCS_USERS,
        SYNCS_QUOTAS,
        SYNCS_GROUP_CONFIGS,
        FOLLOWS_DELETIONS,
        FACTOR,
        SYNCS_ROLES,
    ];

    pub fn matches(pattern: &str, name: &str) -> bool {
        pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
    }

    /// Returns true if `name` matches one of `patterns`, or if `patterns` is empty.
    pub fn selects(patterns: &[String], name: &str) -> bool {
        patterns.is_empty() || patterns.iter().any(|it| Self::matches(it, name))
    }

    pub fn is_key(key: &str) -> bool {
        Self::KEYS.contains(&key) || key.starts_with(AddedOptions::DEFAULT_PREFIX)
    }

    /// Returns true if the link's patterns select the topic and it is not one of Kafka's internal topics. Unlike
    /// `has_topic`, it does not exclude vendors' internal topics.
    pub fn matches_topic(&self, name: &str) -> bool {
        Self::selects(&self.topics, name)
            && !self.excluded_topics.iter().any(|it| Self::matches(it, name))
            && InternalTopic::of_name(name).is_none()
    }

    /// Returns true if the link selects the topic. A vendor's internal topic is selected only by a pattern that itself
    /// starts with a vendor prefix.
    pub fn has_topic(&self, name: &str) -> bool {
        let is_of_vendor = |name: &str| VENDOR_PREFIXES.iter().any(|it| name.starts_with(it));
        let is_named = || self.topics.iter().any(|it| is_of_vendor(it) && Self::matches(it, name));
        self.matches_topic(name) && (!is_of_vendor(name) || is_named())
    }

    pub fn has_group(&self, name: &str) -> bool {
        Self::selects(&self.groups, name)
            && !self.added.excluded_groups.iter().any(|it| Self::matches(it, name))
    }

    pub fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        let value = value.trim();
        let invalid = |expected: &str| format!("{key}={value}: must be {expected}");
        let flag = || value.to_lowercase().parse().map_err(|_| invalid("true or false"));
        let interval = || {
            let ms = Unit::Milliseconds.parse(value).ok().and_then(|ms| ms.try_into().ok());
            let ms = ms.filter(|ms| INTERVALS_MS.contains(ms));
            ms.ok_or_else(|| invalid("between 100 and 3600000"))
        };
        match key {
            CREATES_TOPICS => self.creates_topics = flag()?,
            SYNCS_OFFSETS => self.syncs_offsets = flag()?,
            SYNCS_ACLS => self.syncs_acls = flag()?,
            SYNCS_USERS => self.added.syncs_users = flag()?,
            SYNCS_QUOTAS => self.added.syncs_quotas = flag()?,
            SYNCS_GROUP_CONFIGS => self.added.syncs_group_configs = flag()?,
            SYNCS_ROLES => self.added.syncs_roles = flag()?,
            FOLLOWS_DELETIONS => self.added.follows_deletions = flag()?,
            FACTOR if value == "default" => self.added.replication_factor = None,
            FACTOR => {
                let factor = value.parse().ok().filter(|it| *it > 0);
                self.added.replication_factor =
                    Some(factor.ok_or_else(|| invalid("a positive number, or default"))?);
            }
            ADOPTS_ACLS => self.adopts_acls = flag()?,
            OFFSET_INTERVAL => self.offset_interval_ms = interval()?,
            ACL_INTERVAL => self.acl_interval_ms = interval()?,
            CONFIG_INTERVAL => self.config_interval_ms = interval()?,
            RETENTION if ["source", "own"].contains(&value) => {
                self.follows_start = value == "source"
            }
            RETENTION => return Err(invalid("source or own")),
            RATE if ["-1", "none"].contains(&value) => self.bytes_per_second = None,
            RATE => {
                let rate = parse_bytes(value).filter(|rate| *rate > 0);
                let expected = || invalid("a positive size such as 50MB, or none");
                self.bytes_per_second = Some(rate.ok_or_else(expected)?);
            }
            _ if let Some(config) = key.strip_prefix(AddedOptions::DEFAULT_PREFIX) => {
                self.added.set_default(config, value)?
            }
            _ => {
                let hint = nearest(key, Self::KEYS).map_or_else(
                    || format!("the settings are {}", Self::KEYS.join(", ")),
                    |meant| format!("did you mean {meant}?"),
                );
                return Err(format!("{key:?} is not a link setting; {hint}"));
            }
        }
        Ok(())
    }

    /// The link's options as text, by setting name: each of [`Self::KEYS`], and the default configs for new mirror
    /// topics.
    pub fn settings(&self) -> BTreeMap<String, String> {
        let values = [
            self.creates_topics.to_string(),
            self.syncs_offsets.to_string(),
            self.syncs_acls.to_string(),
            self.adopts_acls.to_string(),
            self.offset_interval_ms.to_string(),
            self.acl_interval_ms.to_string(),
            self.config_interval_ms.to_string(),
            (if self.follows_start { "source" } else { "own" }).to_owned(),
            self.bytes_per_second.map_or_else(|| "none".to_owned(), |rate| rate.to_string()),
            self.added.syncs_users.to_string(),
            self.added.syncs_quotas.to_string(),
            self.added.syncs_group_configs.to_string(),
            self.added.follows_deletions.to_string(),
            self.added.replication_factor.map_or_else(|| "default".to_owned(), |it| it.to_string()),
            self.added.syncs_roles.to_string(),
        ];
        let defaults = self.added.defaults.iter().map(|(config, value)| {
            (format!("{}{config}", AddedOptions::DEFAULT_PREFIX), value.clone())
        });
        Self::KEYS.into_iter().map(str::to_owned).zip(values).chain(defaults).gather()
    }

    pub fn check(&self) -> Result<(), String> {
        let topics = self.topics.iter().chain(&self.excluded_topics);
        let mut groups = self.groups.iter().chain(&self.added.excluded_groups);
        if topics.clone().count() + groups.clone().count() > PATTERNS_MAX {
            return Err(format!("a link takes at most {PATTERNS_MAX} topic and group patterns"));
        }
        let is_topic = |pattern: &str| {
            let name = pattern.strip_suffix('*').unwrap_or(pattern);
            name.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it))
        };
        let is_sized = |pattern: &str| (1..=PATTERN_SIZE_MAX).contains(&pattern.len());
        let invalid = topics.clone().find(|it| !is_topic(it) || !is_sized(it));
        if let Some(pattern) = invalid.or(groups.find(|it| !is_sized(it))) {
            return Err(format!(
                "{pattern:.60?} is neither a name nor a prefix followed by *{}",
                Self::hint(pattern)
            ));
        }
        if let Some(config) =
            self.added.defaults.keys().find(|it| !Self::is_local_config(it, self.follows_start))
        {
            return Err(format!("{}{config} needs {RETENTION}=own", AddedOptions::DEFAULT_PREFIX));
        }
        self.settings().iter().try_for_each(|(key, value)| Self::default().set(key, value))
    }

    /// A hint to append to an error message if `pattern` looks like a list or a regular expression. Otherwise empty.
    pub fn hint(pattern: &str) -> &'static str {
        let prefix = pattern.strip_suffix('*').unwrap_or(pattern);
        if pattern.contains([',', ';', ' ']) {
            "; it looks like a list, so repeat the flag for each name"
        } else if pattern.ends_with(".*") || prefix.contains(|it| r"*|^$+?[](){}\".contains(it)) {
            "; a pattern is no regular expression: use NAME, PREFIX* or *"
        } else {
            ""
        }
    }

    /// Returns true if the topic config `key` of a mirror is set locally by the operator. The link copies all other
    /// configs from the source.
    pub fn is_local_config(key: &str, follows_start: bool) -> bool {
        const LOCAL: [&str; 6] = [
            "min.insync.replicas",
            "unclean.leader.election.enable",
            "log.durability",
            "log.sync.replicas",
            "leader.replication.throttled.replicas",
            "follower.replication.throttled.replicas",
        ];
        LOCAL.contains(&key)
            || ["remote.", "local.retention."].iter().any(|prefix| key.starts_with(prefix))
            || (!follows_start && key.starts_with("retention."))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_is_read_back() {
        let values = [
            "false", "false", "false", "true", "200", "300", "400", "own", "5000", "true", "true",
            "true", "true", "2", "true",
        ];
        let mut options = LinkOptions::default();
        for (key, value) in LinkOptions::KEYS.into_iter().zip(values) {
            let before = options.clone();
            assert!(options.set(key, "x").unwrap_err().starts_with(key));
            options.set(key, value).unwrap();
            assert_ne!(options, before, "{key}");
            assert_eq!(options.settings()[key], value);
        }
        assert!(options.set("acl.sync.enabled", "true").unwrap_err().contains("did you mean"));
    }

    #[test]
    fn patterns_select_topics() {
        let list = |names: &[&str]| names.iter().map(|it| (*it).to_owned()).collect();
        let (topics, excluded_topics) = (list(&["a*", "b", "_*"]), list(&["ax"]));
        let options = LinkOptions { topics, excluded_topics, ..LinkOptions::default() };
        let names = ["a", "ab", "ax", "b", "bb", "_schemas", "__consumer_offsets"];
        let selected: Vec<_> = names.into_iter().filter(|it| options.has_topic(it)).collect();
        assert_eq!(selected, ["a", "ab", "b", "_schemas"]);
        for pattern in ["", "a.*b", "a,b"] {
            assert!(LinkOptions { topics: list(&[pattern]), ..options.clone() }.check().is_err());
        }
    }
}
