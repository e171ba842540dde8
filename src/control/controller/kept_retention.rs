//! Keeps the retention of protected topics when the brokers' files change its defaults. A broker's start cannot be
//! refused like a request, so the values that were in force become configs.

use std::collections::BTreeSet;

use crate::metadata::config::TopicConfig;
use crate::metadata::config::retention::RetentionRules;
use crate::metadata::protection::Protection;
use crate::metadata::{MetadataImage, MetadataRecord};
use crate::types::{ConfigResource, NodeId};

/// The configs, with their `old` values, whose `new` values would each delete more records.
fn loosened(old: &TopicConfig, new: &TopicConfig) -> Vec<(&'static str, String)> {
    let policies = [("compact", old.cleanup_policy.compact), ("delete", old.cleanup_policy.delete)];
    let policy = Vec::from_iter(policies.into_iter().filter(|it| it.1).map(|it| it.0)).join(",");
    let changes = [
        (TopicConfig { cleanup_policy: new.cleanup_policy, ..old.clone() }, policy),
        (
            TopicConfig { retention_ms: new.retention_ms, ..old.clone() },
            old.retention_ms.to_string(),
        ),
        (
            TopicConfig { retention_bytes: new.retention_bytes, ..old.clone() },
            old.retention_bytes.to_string(),
        ),
        (
            TopicConfig { delete_retention_ms: new.delete_retention_ms, ..old.clone() },
            old.delete_retention_ms.to_string(),
        ),
        (
            TopicConfig { min_compaction_lag_ms: new.min_compaction_lag_ms, ..old.clone() },
            old.min_compaction_lag_ms.to_string(),
        ),
    ];
    let keys = changes.into_iter().filter_map(|(changed, value)| {
        Some((RetentionRules::of(old).loosened_key(&RetentionRules::of(&changed))?, value))
    });
    keys.collect()
}

/// The config records with which each protected topic keeps in `after` what it keeps in `image`.
pub(super) fn records(image: &MetadataImage, after: &MetadataImage) -> Vec<MetadataRecord> {
    let scopes = Vec::from_iter(image.rows::<Protection>().keys());
    if scopes.is_empty() || image.has_same_agreed_defaults(after) {
        return Vec::new();
    }
    let mut topics = BTreeSet::from_iter(scopes.iter().flat_map(|it| image.topics_in(it)));
    let deleted = image.deleted_topics();
    let deleted = deleted.iter().filter(|(_, row)| image.is_protected(row));
    topics.extend(deleted.map(|(topic, _)| &*topic.name));
    let mut configs = Vec::new();
    for topic in topics {
        let [old, new] = [image, after].map(|it| it.configured_settings(topic, NodeId::NONE));
        let resource = || ConfigResource::Topic(topic.into());
        configs
            .extend(loosened(&old, &new).into_iter().map(|(key, value)| (resource(), key, value)));
    }
    let records = configs.into_iter().map(|(resource, key, value)| MetadataRecord::Config {
        resource,
        key: key.to_owned(),
        value: Some(value),
    });
    records.collect()
}
