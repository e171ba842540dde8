//! Keeps committed offsets with their topic when it is deleted or undeleted.
//!
//! Offsets are stored by topic name, as in Kafka, and a deletion renames the topic. So they are written again under the
//! new name, and the old keys get tombstones. All moves pass through the topic's hidden name, which no other topic can
//! have, so two topics can swap names.
//!
//! Invariant: a move writes the new key before it removes the old one, so the next coordinator can finish it.

use std::sync::Arc;

use super::GroupShard;
use super::offsets::{Stored, key};
use super::record::offset_record;
use crate::coordinator::{Changes, Context};
use crate::metadata::deleted::{hidden_id, hidden_name, is_hidden};
use crate::metadata::{MetadataImage, TopicImage};
use crate::types::TopicId;

/// The most offsets in one batch of a transaction, which cannot be split later.
const PENDING_PER_BATCH: usize = 100;

/// The topic that offsets stored under `name` belong to, if it still exists. Offsets without a topic id are older than
/// any deletion that was kept, so they belong to the first topic that had the name.
pub(super) fn owner<'a>(
    image: &'a MetadataImage,
    name: &str,
    stored_id: TopicId,
) -> Option<&'a Arc<TopicImage>> {
    if !stored_id.is_zero() {
        return image.topic_by_id(stored_id);
    }
    let first = hidden_id(name).or_else(|| Some(image.former_topics(name).first()?.0));
    first.map_or_else(|| image.topic(name), |id| image.topic_by_id(id))
}

impl GroupShard {
    /// The next step towards having every offset under the present name of its topic. Empty if they all are.
    pub(super) fn move_offsets(&self, context: &Context<'_>) -> Vec<Changes<Self>> {
        let image = context.image;
        let is_misplaced =
            |name: &str, id| owner(image, name, id).is_some_and(|topic| *topic.name != *name);
        let mut all = Vec::new();
        for group in self.offsets.groups_of(is_misplaced) {
            all.extend(self.offsets.stored(group, is_misplaced));
        }
        if all.is_empty() {
            return Vec::new();
        }
        // The offsets of a purged topic may still occupy the new name.
        let gone = self.of_gone_topics(context);
        if !gone.is_empty() {
            return vec![Changes::of(gone)];
        }
        if all.iter().any(|it| !is_hidden(it.topic)) {
            all.retain(|it| !is_hidden(it.topic));
        }
        // A later write of a key cancels the pending ones, so committed offsets go first, and the rest in log order.
        all.sort_by_key(|it| it.pending.map(|(write, _)| write));
        let moved = |it: &Stored<'_>| {
            let topic = owner(image, it.topic, it.topic_id)?;
            let name =
                if is_hidden(it.topic) { topic.name.clone() } else { hidden_name(topic.topic_id) };
            let value = it.committed.to_value(topic.topic_id);
            Some(offset_record(&key(it.group, &name, it.partition), Some(&value)))
        };
        let producer = |it: &Stored<'_>| it.pending.map(|(_, producer)| producer);
        let mut steps = Vec::new();
        for run in all.chunk_by(|a, b| producer(a) == producer(b)) {
            let transaction = producer(&run[0]);
            for part in run.chunks(transaction.map_or(run.len(), |_| PENDING_PER_BATCH)) {
                let records = part.iter().filter_map(moved).collect();
                steps.push(Changes { records, transaction, ..Changes::none() });
            }
        }
        let old = all.iter().map(|it| offset_record(&key(it.group, it.topic, it.partition), None));
        steps.push(Changes::of(old.collect()));
        steps
    }
}
