//! Finds the partitions of a transaction that began at format level 8, and so knows its topics only by name.

use std::collections::BTreeMap;

use crate::coordinator::transaction::Ending;
use crate::metadata::MetadataImage;
use crate::protocol::envelope::Form;
use crate::types::{TimestampMs, TopicIdPartition, TopicPartition};

/// A topic that was deleted up to this long before a transaction began may still have records of it, because clocks
/// differ and metadata arrives late.
const SKEW_MAX_MS: TimestampMs = 60_000;

/// The partitions that the transaction may have written to under its names, each with whether its marker is awaited.
/// Level 8 cannot keep an outcome, so it does not wait for a topic that was probably deleted before the transaction.
pub(super) fn partitions(
    ending: &Ending,
    image: &MetadataImage,
) -> BTreeMap<TopicIdPartition, bool> {
    let mut found = BTreeMap::new();
    for TopicPartition { topic, partition } in &ending.named {
        let present = image.topic_ids.get(topic).map(|id| (*id, TimestampMs::MAX));
        for (topic_id, until_ms) in image.former_topics(topic).into_iter().chain(present) {
            if until_ms.saturating_add(SKEW_MAX_MS) >= ending.started_ms {
                *found.entry(TopicIdPartition { topic_id, partition: *partition }).or_default() |=
                    until_ms >= ending.started_ms || image.form() == Form::Current;
            }
        }
    }
    found
}
