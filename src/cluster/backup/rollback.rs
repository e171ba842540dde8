//! Distinguishes records that were deleted from records that were lost in a metadata rollback, as after
//! `kontiki quorum recover`.
//!
//! Each run of a scheduled backup (a generation) is recorded in the cluster metadata after its topics were read.
//! Metadata without that record is older than the generation, so topics and records that it lacks were not deleted on
//! purpose.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::manifest::{Manifest, Partition, Topic};
use super::some_of;

/// A backup run (generation) from before the cluster metadata was rolled back, with the topics that lost records in the
/// rollback. That backup is kept until an operator removes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forgotten {
    pub(super) generation: u32,
    pub(super) topics: Vec<String>,
}

impl fmt::Display for Forgotten {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.topics.is_empty() {
            return write!(
                f,
                "generation {} is kept, because it is newer than the cluster's metadata and may have records that the cluster lost",
                self.generation
            );
        }
        write!(
            f,
            "generation {} is kept, because the cluster lost records of these topics with its newer metadata: {}",
            self.generation,
            some_of(&self.topics)
        )
    }
}

/// Finds the topics that lost records between the last generation before a metadata rollback and the first one after it.
/// `before` is kept even if no topic has shrunk, because new records may have taken the offsets of lost ones.
pub(super) fn forgotten(before: &Manifest, after: &Manifest) -> Forgotten {
    let by_id: BTreeMap<_, _> = after.topics.iter().map(|it| (&it.id, it)).collect();
    let has_lost = |old: &&Topic| {
        let Some(new) = by_id.get(&old.id) else { return true };
        let lacks =
            |it: &Manifest, number| it.left_out.iter().any(|it| it.is_of(&old.name, number));
        // Pruning keeps the last whole copy of a partition for as long as it is left out.
        let is_kept = |number| lacks(after, number) && !lacks(before, number);
        let mut pairs = (0..).zip(old.partitions.iter().zip(&new.partitions));
        new.partitions.len() < old.partitions.len()
            || pairs.any(|(number, (old, new))| has_shrunk(old, new) && !is_kept(number))
    };
    let topics: Vec<_> = before.topics.iter().filter(has_lost).map(|it| it.name.clone()).collect();
    Forgotten { generation: before.generation, topics }
}

/// Returns true if the partition lost records between two backup generations: its end offset fell, or its start offset
/// rose while its list of tiered objects (the root) went back to an older version. Retention also raises the start
/// offset, but never brings back an older list.
fn has_shrunk(old: &Partition, new: &Partition) -> bool {
    let commit = |it: &Partition| it.root.map(|root| root.id.generation);
    new.end_offset < old.end_offset
        || (new.start_offset > old.start_offset && commit(new) < commit(old))
}
