//! Client metrics subscriptions (KIP-714): their three configs, and which clients they select.

use imbl::OrdMap;
use regex::Regex;

use super::defs::ConfigKind::{Int, List};
use super::defs::{ConfigDef, config};
use super::list_items;
use super::value::{InvalidConfig, validate};
use super::{ConfigSource, ConfigSynonym, DescribedConfig};
use crate::metadata::MetadataImage;
use crate::types::{ConfigResource, pattern};

/// The interval at which a client pushes metrics, unless a subscription gives it a shorter one.
pub const PUSH_INTERVAL_MS: i32 = 300_000;
/// The size limit in bytes of one compiled `match` pattern. Every broker compiles every pattern.
const PATTERN_SIZE_MAX: usize = 1 << 20;

/// The client attributes that the `match` config of a subscription can test.
pub const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

const DEFS: &[ConfigDef] = &[
    config("interval.ms", Int { min: 100, max: 3_600_000 }, "300000")
        .doc("Interval at which the selected clients push their metrics."),
    config("match", List(&[]), "")
        .doc("Clients that the subscription is for, as SELECTOR=REGEX; empty for all."),
    config("metrics", List(&[]), "").doc("Prefixes of the names of metrics, or `*` for all."),
];

pub fn subscription_def(key: &str) -> Option<&'static ConfigDef> {
    DEFS.iter().find(|def| def.name == key)
}

/// Validates a config of a client metrics subscription, and returns the value in canonical form.
pub(crate) fn validate_subscription(key: &str, value: &str) -> Result<String, InvalidConfig> {
    let Some(def) = subscription_def(key) else {
        return Err(InvalidConfig(format!(
            "unknown client metrics config {key:?}; use metrics, interval.ms or match"
        )));
    };
    let canonical = validate(def, key, value)?;
    if key == "match" {
        patterns(&canonical)?;
    }
    Ok(canonical)
}

/// Compiles a `match` config into one pattern for each of [`SELECTORS`], with `None` for a selector that it does not
/// use.
fn patterns(list: &str) -> Result<[Option<Regex>; SELECTORS.len()], InvalidConfig> {
    let mut patterns = [const { None }; SELECTORS.len()];
    for item in list_items(list) {
        let illegal = |reason: &str| {
            InvalidConfig(format!("Illegal client matching pattern {item:?}: {reason}"))
        };
        let (selector, text) = (item.split_once('='))
            .filter(|(_, text)| !text.is_empty())
            .ok_or_else(|| illegal("expected SELECTOR=REGEX, without a comma"))?;
        let index = (SELECTORS.iter().position(|known| *known == selector.trim()))
            .ok_or_else(|| illegal(&format!("the selectors are {}", SELECTORS.join(", "))))?;
        let regex = pattern::whole_match(text.trim(), PATTERN_SIZE_MAX)
            .map_err(|error| illegal(&error.to_string()))?;
        if patterns[index].replace(regex).is_some() {
            return Err(illegal("its selector appears twice; join the two patterns with |"));
        }
    }
    Ok(patterns)
}

/// A subscription with its patterns compiled.
#[derive(Debug)]
pub struct Subscription {
    pub prefixes: Vec<String>,
    pub interval_ms: i32,
    patterns: [Option<Regex>; SELECTORS.len()],
}

impl Subscription {
    /// Parses a subscription from its configs. `None` if this release cannot compile a stored pattern.
    pub fn new(configs: &OrdMap<String, String>) -> Option<Self> {
        let text = |key| configs.get(key).map_or("", String::as_str);
        Some(Self {
            prefixes: list_items(text("metrics")).map(str::to_owned).collect(),
            interval_ms: text("interval.ms").parse().unwrap_or(PUSH_INTERVAL_MS),
            patterns: patterns(text("match")).ok()?,
        })
    }

    /// Returns true if the subscription matches a client. `client` has the client's value for each of [`SELECTORS`];
    /// `None` matches no pattern.
    pub fn selects(&self, client: &[Option<String>; SELECTORS.len()]) -> bool {
        self.patterns.iter().zip(client).all(|(pattern, value)| match pattern {
            Some(pattern) => value.as_ref().is_some_and(|value| pattern.is_match(value)),
            None => true,
        })
    }
}

impl MetadataImage {
    /// The names and configs of all client metrics subscriptions. A subscription exists as long as it has at least one
    /// config.
    pub fn subscriptions(&self) -> impl Iterator<Item = (&str, &OrdMap<String, String>)> {
        let from_first = self.configs.range(ConfigResource::ClientMetrics("".into())..);
        from_first.map_while(|(resource, configs)| match resource {
            ConfigResource::ClientMetrics(name) => Some((&**name, configs)),
            _ => None,
        })
    }

    /// Describes the configs of a client metrics subscription. A value that is set is reported with the source
    /// [`ConfigSource::Topic`].
    pub(super) fn describe_subscription(&self, resource: &ConfigResource) -> Vec<DescribedConfig> {
        let describe = |def: &'static ConfigDef| {
            let own = self.configs.get(resource).and_then(|configs| configs.get(def.name));
            let (value, source) = match own {
                Some(value) => (value.clone(), ConfigSource::Topic),
                None => (def.default.to_owned(), ConfigSource::Default),
            };
            let synonym =
                own.map(|_| ConfigSynonym { name: def.name, value: value.clone(), source });
            DescribedConfig {
                name: def.name,
                value,
                source,
                def,
                synonyms: Vec::from_iter(synonym),
            }
        };
        DEFS.iter().map(describe).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_patterns_are_refused_with_the_reason() {
        for (value, reason) in [
            ("colour=red", "the selectors are client_instance_id"),
            ("client_id", "SELECTOR=REGEX"),
            ("client_id=a{1,2}", "repetition"),
            ("client_id=a)|(b", "unopened group"),
            ("client_id=a,client_id=b", "appears twice"),
        ] {
            let refusal = validate_subscription("match", value).unwrap_err().0;
            assert!(refusal.contains(reason), "{refusal}");
        }
    }

    #[test]
    fn every_pattern_must_match_a_whole_value() {
        let list = "client_id=app-.*, client_software_name = librdkafka".to_owned();
        let subscription = Subscription::new(&OrdMap::unit("match".to_owned(), list)).unwrap();
        let selects = |id, software| {
            let client = [None, Some(id), software, None, None, None];
            subscription.selects(&client.map(|value| value.map(str::to_owned)))
        };
        assert!(selects("app-1", Some("librdkafka")));
        assert!(!selects("my-app-1", Some("librdkafka")));
        assert!(!selects("app-1", Some("librdkafka2")));
        assert!(!selects("app-1", None));
    }
}
