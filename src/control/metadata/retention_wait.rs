//! The wait of a shorter retention: replaced rules stay in force for a while, so that a mistake can be taken back.
//!
//! Invariant: the waits are in the metadata and end by the agreed clock, so they are the same for every replica.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::change_notes::RetentionChanged;
use super::config::TopicConfig;
use super::config::retention::RetentionRules;
use super::envelope::Row;
use super::{MetadataDelta, MetadataImage, MetadataRecord};
use crate::protocol::envelope::{Message, Schema};
use crate::types::settings::keys::RETENTION_CHECK;
use crate::types::{TimestampMs, TopicId};

/// The length of a wait for a broker that does not set `log.retention.check.interval.ms`.
const DEFAULT_MS: TimestampMs = 300_000;

/// Replaced rules, which stay in force beside the present ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wait {
    pub rules: RetentionRules,
    /// The last millisecond of the wait.
    pub until_ms: TimestampMs,
}

/// The waits of one topic, by topic id. Each has its own end, so a series of changes prolongs none. Waits that have
/// ended stay until the next change of any retention.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionWaits(pub Vec<Wait>);

impl Message for RetentionWaits {
    const SCHEMA: Schema = Schema { name: "RetentionWaits", number: 236, version: 1, level: 9 };
}

impl Row for RetentionWaits {
    type Key = TopicId;

    fn describe(_: &MetadataImage, _: &TopicId, _: Option<&Self>) -> Option<String> {
        None
    }
}

impl RetentionWaits {
    /// The waits that have not ended by `now_ms`.
    pub fn running(&self, now_ms: TimestampMs) -> impl Iterator<Item = &Wait> {
        self.0.iter().filter(move |it| now_ms <= it.until_ms)
    }

    /// Adds a wait that begins at `now_ms`, and drops those that have ended or that the new one covers.
    pub fn add(&mut self, now_ms: TimestampMs, new: Wait) {
        let is_covered =
            |old: &Wait| old.until_ms <= new.until_ms && !new.rules.is_stricter_than(old.rules);
        self.0.retain(|old| now_ms <= old.until_ms && !is_covered(old));
        self.0.push(new);
    }
}

impl TopicConfig {
    /// The configs by which retention and compaction may delete at `now_ms`, and the time from which others hold.
    pub fn in_force(self: Arc<Self>, now_ms: TimestampMs) -> (Arc<Self>, Option<TimestampMs>) {
        let Some(until_ms) = self.waits.running(now_ms).map(|it| it.until_ms).min() else {
            return (self, None);
        };
        let rules = self.waits.running(now_ms).map(|it| it.rules);
        let rules = rules.fold(RetentionRules::of(&self), RetentionRules::union);
        (Arc::new(rules.applied_to(&self)), Some(until_ms.saturating_add(1)))
    }
}

impl MetadataImage {
    /// How long replaced rules stay in force: the longest `log.retention.check.interval.ms` among the brokers.
    pub fn retention_wait_ms(&self) -> TimestampMs {
        let stated =
            self.brokers.values().map(|it| it.registration.static_default(RETENTION_CHECK));
        let each = stated.map(|it| it.and_then(|ms| ms.parse().ok()).unwrap_or(DEFAULT_MS));
        each.max().unwrap_or(DEFAULT_MS)
    }
}

/// The records that begin a wait for each topic that keeps less in `after` than in `before`, and remove ended waits.
pub(super) fn records(
    [before, after]: [&MetadataImage; 2],
    now_ms: TimestampMs,
) -> Vec<MetadataRecord> {
    let (rows, mut begun) = (after.rows::<RetentionWaits>(), Vec::new());
    let until_ms = now_ms.saturating_add(after.retention_wait_ms());
    for id in MetadataDelta::reconfigured(before, after) {
        let [Some(old), Some(new)] = [before, after].map(|it| it.retention_rules(id)) else {
            continue;
        };
        if new.is_stricter_than(old) {
            let mut waits = rows.get(&id).unwrap_or_default();
            waits.add(now_ms, Wait { rules: old, until_ms });
            begun.push(MetadataRecord::put_row(&id, &waits));
        }
    }
    if begun.is_empty() {
        return begun;
    }
    let ended = rows.iter().filter(|(_, waits)| waits.running(now_ms).next().is_none());
    ended.map(|(id, _)| MetadataRecord::remove_row::<RetentionWaits>(&id)).chain(begun).collect()
}

/// The records that carry the waits of format level 8, which only the brokers know, through its finalisation: all topics
/// keep everything until the latest of those would have ended.
pub(super) fn from_level_8(image: &MetadataImage, now_ms: TimestampMs) -> Vec<MetadataRecord> {
    let changed = image.rows::<RetentionChanged>().get(&());
    let until_ms = changed.map(|it| it.0.min(now_ms).saturating_add(image.retention_wait_ms()));
    let Some(until_ms) = until_ms.filter(|it| now_ms <= *it) else { return Vec::new() };
    let waits = RetentionWaits(vec![Wait { rules: RetentionRules::KEEP_ALL, until_ms }]);
    image.topics.keys().map(|id| MetadataRecord::put_row(id, &waits)).collect()
}
