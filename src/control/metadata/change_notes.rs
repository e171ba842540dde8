//! Rows that the controller adds to a change of configs or quotas: the values that it replaces, and the wait of a
//! shorter retention.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::config::retention::is_retention_key;
use super::envelope::Row;
use super::link::MirrorTopic;
use super::protection::Protection;
use super::security::{QuotaValues, SecurityRecord};
use super::{MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Form, Message, Schema};
use crate::types::{ConfigResource, TimestampMs, settings};

/// How much of a config value the metadata history shows.
pub const VALUE_CHARS_MAX: usize = 200;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OldValue {
    /// `None` if the config was not set. A long value is cut one character after [`VALUE_CHARS_MAX`].
    Config(Option<String>),
    Quotas(QuotaValues),
}

/// The values that the records of one request replace, by the position of each record. Secrets are left out.
///
/// The request writes this row and removes it again, so the values are in the metadata log but in no image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldValues(pub BTreeMap<usize, OldValue>);

impl Message for OldValues {
    const SCHEMA: Schema = Schema { name: "OldValues", number: 131, version: 1, level: 8 };
}

impl Row for OldValues {
    type Key = ();

    fn describe(_: &MetadataImage, (): &(), _: Option<&Self>) -> Option<String> {
        None
    }
}

/// When a config that decides on retention or compaction last changed, for any topic. It is written at format level 8,
/// which has no [`RetentionWaits`](super::retention_wait::RetentionWaits). A broker that opens a replica soon
/// afterwards does not know the previous value, so it delays all deletions from that replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionChanged(pub TimestampMs);

impl Message for RetentionChanged {
    const SCHEMA: Schema = Schema { name: "RetentionChanged", number: 132, version: 1, level: 8 };
}

impl Row for RetentionChanged {
    type Key = ();

    fn describe(_: &MetadataImage, (): &(), _: Option<&Self>) -> Option<String> {
        None
    }
}

/// Whether [`notes`] can be other than empty for these records.
pub(crate) fn may_have_notes(records: &[MetadataRecord]) -> bool {
    records.iter().any(|record| {
        matches!(
            record,
            MetadataRecord::Config { .. }
                | MetadataRecord::Security(SecurityRecord::Quota { .. })
                | MetadataRecord::RegisterBroker(_)
                | MetadataRecord::UnregisterBroker { .. }
                | MetadataRecord::FeatureLevel { .. }
        ) || concerns_mirrors(record)
    })
}

/// Whether the record can change the retention that a cluster link imposes on a mirror topic.
fn concerns_mirrors(record: &MetadataRecord) -> bool {
    record.changes_row::<MirrorTopic>() || record.changes_row::<Protection>()
}

/// The records to append to the `records` of a request, which lead from the image `before` to `after`.
pub(crate) fn notes(
    [before, after]: [&MetadataImage; 2],
    records: &[MetadataRecord],
    now_ms: TimestampMs,
) -> Vec<MetadataRecord> {
    let (mut old, mut created) = (BTreeMap::new(), BTreeSet::new());
    let mut changes_retention = !before.has_same_agreed_defaults(after);
    for (position, record) in records.iter().enumerate() {
        match record {
            MetadataRecord::Topic(topic) => {
                created.insert(ConfigResource::Topic(topic.name.clone()));
            }
            MetadataRecord::Config { resource, key, .. }
                if !created.contains(resource) && !is_secret(resource, key) =>
            {
                changes_retention |= is_retention_key(key);
                let value = before.configs.get(resource).and_then(|configs| configs.get(key));
                let value = value.map(|it| it.chars().take(VALUE_CHARS_MAX + 1).collect());
                old.insert(position, OldValue::Config(value));
            }
            MetadataRecord::Security(SecurityRecord::Quota { entity, .. }) => {
                let values = before.quotas().get(entity).unwrap_or_default();
                old.insert(position, OldValue::Quotas(values));
            }
            _ => {}
        }
    }
    let mut notes = Vec::new();
    if !old.is_empty() {
        notes.push(MetadataRecord::put_row(&(), &OldValues(old)));
        notes.push(MetadataRecord::remove_row::<OldValues>(&()));
    }
    if before.form() != after.form() {
        notes.extend(super::retention_wait::from_level_8(after, now_ms));
    } else if after.form() == Form::Current {
        if changes_retention || records.iter().any(concerns_mirrors) {
            notes.extend(super::retention_wait::records([before, after], now_ms));
        }
    } else if changes_retention && !before.topics.is_empty() {
        notes.push(MetadataRecord::put_row(&(), &RetentionChanged(now_ms.max(before.time_ms))));
    }
    notes
}

/// Whether the value of this config must never be shown.
pub fn is_secret(resource: &ConfigResource, key: &str) -> bool {
    matches!(resource, ConfigResource::Broker(_) | ConfigResource::Cluster)
        && settings::is_secret(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;
    use crate::metadata::test_support::{apply, image_with_topic};

    #[test]
    fn a_replaced_secret_is_not_copied() {
        let set = |key: &str, value: &str| MetadataRecord::Config {
            resource: ConfigResource::Cluster,
            key: key.to_owned(),
            value: Some(value.to_owned()),
        };
        let records = |value| {
            vec![set("listener.name.a.ssl.key.password", value), set("max.connections", value)]
        };
        let mut image = image_with_topic("t", 1);
        apply(&mut image, records("1"));
        let notes = notes([&image, &image], &records("2"), 0);
        let old = OldValues([(1, OldValue::Config(Some("1".to_owned())))].into());
        assert_eq!(
            Vec::from_iter(notes.iter().filter_map(MetadataRecord::written_row::<OldValues>)),
            [old]
        );
    }

    #[test]
    fn the_rows_match_their_golden_bytes() {
        Golden::new("change-notes")
            .with::<OldValue>("OldValue")
            .with::<OldValues>("OldValues")
            .with::<RetentionChanged>("RetentionChanged")
            .check();
    }
}
