//! The partitions whose high watermark has moved most recently on this node's broker. Failover and ISR
//! changes handle them first.
//!
//! Invariant: this is a hint. It decides the order of work, never its outcome.

use std::collections::{BTreeSet, VecDeque};

use parking_lot::Mutex;

use crate::types::TopicIdPartition;
use crate::types::gather::Gather;

const NOTES_MAX: usize = 8192;

#[derive(Debug, Default)]
pub struct RecentWrites(Mutex<VecDeque<TopicIdPartition>>);

impl RecentWrites {
    /// Records a recent write to `partition`. A partition under steady traffic calls this every few seconds.
    pub fn note(&self, partition: TopicIdPartition) {
        let mut notes = self.0.lock();
        if notes.len() == NOTES_MAX {
            notes.pop_front();
        }
        notes.push_back(partition);
    }

    pub fn partitions(&self) -> BTreeSet<TopicIdPartition> {
        let notes = self.0.lock().clone();
        notes.into_iter().gather()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::test_support::uuid;

    #[test]
    fn the_oldest_notes_are_dropped() {
        let id = |partition| TopicIdPartition { topic_id: uuid(1), partition };
        let writes = RecentWrites::default();
        (0..).take(NOTES_MAX + 1).for_each(|partition| writes.note(id(partition)));
        let partitions = writes.partitions();
        assert_eq!((partitions.len(), partitions.first()), (NOTES_MAX, Some(&id(1))));
    }
}
