//! Schema registry settings in the cluster metadata: those that brokers advertise in their registrations, and the topic
//! configs for schema validation.

use crate::metadata::MetadataImage;
use crate::types::ConfigResource;
use crate::types::settings::keys::{REGISTRY_LEVEL, REGISTRY_LISTENERS, REGISTRY_TAKEOVER};

pub const SCHEMAS_TOPIC: &str = "_schemas";

pub(super) const ADVERTISED: [&str; 3] = [REGISTRY_LISTENERS, REGISTRY_LEVEL, REGISTRY_TAKEOVER];

pub const KEY_VALIDATION: &str = "confluent.key.schema.validation";
pub const VALUE_VALIDATION: &str = "confluent.value.schema.validation";
pub(super) const KEY_STRATEGY: &str = "confluent.key.subject.name.strategy";
pub(super) const VALUE_STRATEGY: &str = "confluent.value.subject.name.strategy";
pub const VALIDATION_CONFIGS: [&str; 4] =
    [KEY_VALIDATION, KEY_STRATEGY, VALUE_VALIDATION, VALUE_STRATEGY];

pub(super) const STRATEGIES: [&str; 3] = [
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

/// The schema validation configs for a topic's keys, or for its values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Validation {
    pub is_on: bool,
    pub strategy: SubjectStrategy,
}

/// The subject name strategy: whether a schema subject is named after the topic, the record type, or both.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SubjectStrategy {
    #[default]
    Topic,
    Record,
    TopicAndRecord,
}

impl std::str::FromStr for SubjectStrategy {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let index = STRATEGIES.iter().position(|it| *it == text).ok_or(())?;
        Ok([Self::Topic, Self::Record, Self::TopicAndRecord][index])
    }
}

/// Returns true if any broker has a schema registry listener, which turns the registry on for the cluster. Fenced
/// brokers count, so that a broker failure does not change the result.
pub fn is_on(image: &MetadataImage) -> bool {
    image.static_values(REGISTRY_LISTENERS).any(|it| !it.trim().is_empty())
}

pub fn has_live_listener(image: &MetadataImage) -> bool {
    let live = image.brokers.values().filter(|it| !it.fenced);
    live.filter_map(|it| it.registration.static_default(REGISTRY_LISTENERS))
        .any(|it| !it.trim().is_empty())
}

/// Whether the built-in schema registry takes over the `_schemas` topic even if another registry has written to it
/// first.
pub fn takes_over(image: &MetadataImage) -> bool {
    !image.static_values(REGISTRY_TAKEOVER).any(|it| it.trim().eq_ignore_ascii_case("false"))
}

/// The configs that `_schemas` gets whatever the cluster's defaults, because an id that is lost would be given again.
pub const SAFE_CONFIGS: [(&str, &str); 2] =
    [("unclean.leader.election.enable", "false"), ("log.durability", "fsync")];

/// The configs that keep every record of a topic while it is being restored from a backup.
pub const KEEP_ALL: [(&str, &str); 3] =
    [("cleanup.policy", "delete"), ("retention.bytes", "-1"), ("retention.ms", "-1")];

/// Returns true if the `_schemas` topic is being restored from a backup. The restore then owns the topic, and schema
/// ids may be missing.
pub fn is_being_restored(image: &MetadataImage) -> bool {
    let own = |key: &str| image.topic_configs(SCHEMAS_TOPIC)?.get(key);
    KEEP_ALL.iter().all(|(key, value)| own(key).is_some_and(|it| it == value))
}

/// The default schema compatibility level. It comes from the lowest-numbered broker that sets one, so it does not
/// depend on which broker leads `_schemas`.
pub fn default_level(image: &MetadataImage) -> String {
    image.static_values(REGISTRY_LEVEL).next().unwrap_or("BACKWARD").trim().to_ascii_uppercase()
}

pub fn validating_topics(image: &MetadataImage) -> impl Iterator<Item = &str> {
    image.configs.iter().filter_map(|(resource, configs)| {
        let ConfigResource::Topic(topic) = resource else { return None };
        let is_on = |key: &str| configs.get(key).is_some_and(|it| it == "true");
        (is_on(KEY_VALIDATION) || is_on(VALUE_VALIDATION)).then_some(&**topic)
    })
}

/// The reason why no topic of this cluster can have this schema validation config. `None` if the config is allowed.
pub fn obstacle(image: &MetadataImage, key: &str, value: &str) -> Option<String> {
    let is_blocked = VALIDATION_CONFIGS.contains(&key) && value == "true" && !is_on(image);
    is_blocked.then(|| {
        format!("{key} needs the built-in schema registry; set {REGISTRY_LISTENERS} on the brokers")
    })
}
