//! Splits a controller decision that changes many partitions into several metadata batches, called steps.
//! `docs/decisions/0022-failover-in-steps.md` has the reasons. The records are committed in this order:
//!
//! ```text
//! partitions whose leader can serve already | the other records | partitions whose leader needs those records
//! ```
//!
//! Nothing else is decided between two steps, so the result equals that of a single batch. A controller that is deposed
//! in between leaves only some partitions changed. The request is then repeated, and [`stranded`] finds the brokers
//! that could lead the partitions left without a leader.
//!
//! Invariant: no step names a leader that is fenced, and a broker is fenced only once it is in no ISR (INV-5, INV-6).

use std::collections::{BTreeSet, VecDeque};

use crate::metadata::{InternalTopic, MetadataImage, MetadataRecord, PartitionChangeRecord};
use crate::types::{NodeId, TopicIdPartition};

/// The maximum number of partition changes in one step (metadata batch): about 430 KB of records. A decision with no
/// more changes than this is not split.
const STEP_MAX: usize = 4000;
/// The minimum number of partition changes in the first batch of a split decision, which otherwise holds only the
/// urgent partitions. A broker that sees this many ISR removals of one node in a batch concludes that the node is being
/// evicted.
pub const STEP_MIN: usize = 1000;

/// The uncommitted metadata records of one controller decision, which are committed in several batches (steps).
#[derive(Debug, Default)]
pub(super) struct Steps {
    before: VecDeque<PartitionChangeRecord>,
    /// The controller decision's metadata records that are not partition changes. They are committed together in one
    /// batch.
    others: Vec<MetadataRecord>,
    after: VecDeque<PartitionChangeRecord>,
    /// The records that store the reply for a retry of the request. They mark the request as done, so they are
    /// committed at the end of the last step.
    answers: Vec<MetadataRecord>,
    step_size: usize,
}

/// The partition changes that are committed before (or after) a decision's other records, grouped by priority, highest
/// first.
#[derive(Default)]
struct ChangesByPriority {
    /// The changes to commit first: those to partitions of internal topics, and to partitions that were written
    /// recently.
    urgent: Vec<PartitionChangeRecord>,
    new_leader: Vec<PartitionChangeRecord>,
    same_leader: Vec<PartitionChangeRecord>,
    /// The partition changes with the lowest priority. They include those that leave a partition without a leader,
    /// because its old leader may serve until they are committed.
    last: Vec<PartitionChangeRecord>,
}

impl ChangesByPriority {
    fn into_queue(self) -> VecDeque<PartitionChangeRecord> {
        [self.urgent, self.new_leader, self.same_leader, self.last].into_iter().flatten().collect()
    }
}

impl Steps {
    fn whole(records: Vec<MetadataRecord>) -> Self {
        Self { others: records, ..Self::default() }
    }

    /// Splits `records` into steps, which are committed one batch at a time. `image` is the metadata on which the
    /// records were decided.
    pub(super) fn plan(
        image: &MetadataImage,
        records: Vec<MetadataRecord>,
        recently_written: impl FnOnce() -> BTreeSet<TopicIdPartition>,
    ) -> Self {
        let is_change = |it: &&MetadataRecord| matches!(it, MetadataRecord::PartitionChange(_));
        if records.iter().filter(is_change).count() <= STEP_MAX || !records.iter().all(may_be_split)
        {
            return Self::whole(records);
        }
        let recently_written = recently_written();
        let mut steps = Self::default();
        let (mut before, mut after) = (ChangesByPriority::default(), ChangesByPriority::default());
        let (mut previous, mut may_repeat) = (None, false);
        for record in records {
            let change = match record {
                MetadataRecord::PartitionChange(change) => change,
                MetadataRecord::Answer { .. } => {
                    steps.answers.push(record);
                    continue;
                }
                _ => {
                    steps.others.push(record);
                    continue;
                }
            };
            let id = TopicIdPartition { topic_id: change.topic_id, partition: change.partition };
            // A second pass over the partitions may change one again. Its records must stay behind those of the first.
            may_repeat |= previous.replace(id) >= Some(id);
            let leader = change.state.leader.known();
            let is_early = leader.is_none_or(|leader| image.can_serve(leader, id));
            let side = if is_early { &mut before } else { &mut after };
            let list = match image.topic_and_partition(id) {
                _ if may_repeat || leader.is_none() => &mut side.last,
                _ if recently_written.contains(&id) => &mut side.urgent,
                Some((topic, _)) if InternalTopic::of_name(&topic.name).is_some() => {
                    &mut side.urgent
                }
                Some((_, old)) if old.leader != change.state.leader => &mut side.new_leader,
                _ => &mut side.same_leader,
            };
            list.push(change);
        }
        steps.step_size = (before.urgent.len() + after.urgent.len()).clamp(STEP_MIN, STEP_MAX);
        (steps.before, steps.after) = (before.into_queue(), after.into_queue());
        steps
    }

    /// Removes and returns the records of the next step, which are committed as one metadata batch.
    pub(super) fn take(&mut self) -> Vec<MetadataRecord> {
        let size = std::mem::replace(&mut self.step_size, STEP_MAX);
        let mut records: Vec<_> = take(&mut self.before, size).collect();
        if self.before.is_empty() {
            let room = size - records.len();
            records.append(&mut self.others);
            records.extend(take(&mut self.after, room));
            if self.after.is_empty() {
                records.append(&mut self.answers);
            }
        }
        records
    }

    pub(super) fn is_done(&self) -> bool {
        self.before.is_empty() && self.others.is_empty() && self.after.is_empty()
    }
}

fn take(
    changes: &mut VecDeque<PartitionChangeRecord>,
    count: usize,
) -> impl Iterator<Item = MetadataRecord> {
    changes.drain(..count.min(changes.len())).map(MetadataRecord::PartitionChange)
}

/// Whether a decision that contains this record may be split into several batches, and be decided again after an
/// interruption.
fn may_be_split(record: &MetadataRecord) -> bool {
    matches!(
        record,
        MetadataRecord::PartitionChange(_)
            | MetadataRecord::RegisterBroker(_)
            | MetadataRecord::UnregisterBroker { .. }
            | MetadataRecord::BrokerChange(_)
            | MetadataRecord::Config { .. }
            | MetadataRecord::Offline { .. }
            | MetadataRecord::Answer { .. }
    ) || record.changes_row::<crate::metadata::former_order::FormerOrder>()
}

/// The active brokers that have a replica of a leaderless partition. If a decision was interrupted between two batches,
/// such a broker may be able to lead, but no later unfencing would elect it.
pub fn stranded(image: &MetadataImage) -> BTreeSet<NodeId> {
    let partitions = image.topics.values().flat_map(|topic| &topic.partitions);
    let mut nodes = BTreeSet::new();
    for partition in partitions.filter(|partition| partition.leader == NodeId::NONE) {
        nodes.extend(&partition.replicas);
    }
    nodes.retain(|node| image.is_active(*node));
    nodes
}

#[cfg(test)]
#[path = "steps_test.rs"]
mod tests;
