//! A cache of large Raft log entries in decoded form. Raft reads an entry once per follower, once to apply it,
//! and again at every retry.
//!
//! Invariant: an entry is looked up by its first stored chunk, which holds its term and index. An entry that was
//! truncated and replaced therefore never matches.

use std::collections::VecDeque;

use openraft::EntryPayload;

use crate::metadata::MetadataRecord;
use crate::raft::Entry;

/// The limit on the memory of the cached entries. The newest entry stays whatever its size.
const SIZE_MAX: usize = 4 << 20;

#[derive(Debug, Default)]
pub(crate) struct EntryCache {
    /// The cached entries, oldest first.
    entries: VecDeque<Cached>,
    size: usize,
}

#[derive(Debug)]
struct Cached {
    first_chunk: Vec<u8>,
    entry: Entry,
    size: usize,
}

impl Cached {
    /// A decoded record takes a fixed size, which is many times that of a short encoded one, and holds its texts beside.
    fn memory(&self) -> usize {
        let EntryPayload::Normal(proposal) = &self.entry.payload else { return self.size };
        self.size + proposal.0.records.capacity() * size_of::<MetadataRecord>()
    }
}

impl EntryCache {
    /// Returns the cached entry at `index` and its encoded size, if its first stored chunk equals `first_chunk`.
    pub(crate) fn get(&self, index: u64, first_chunk: &[u8]) -> Option<(Entry, usize)> {
        let is_it = |it: &&Cached| it.entry.log_id.index == index && it.first_chunk == first_chunk;
        self.entries.iter().rev().find(is_it).map(|it| (it.entry.clone(), it.size))
    }

    pub(crate) fn insert(&mut self, first_chunk: &[u8], entry: Entry, size: usize) {
        let new = Cached { first_chunk: first_chunk.to_vec(), entry, size };
        self.size += new.memory();
        while self.size > SIZE_MAX
            && let Some(oldest) = self.entries.pop_front()
        {
            self.size -= oldest.memory();
        }
        self.entries.push_back(new);
    }

    /// Empties the cache if it exceeds the size limit, which happens only when it holds a single oversized entry.
    pub(crate) fn trim(&mut self) {
        if self.size > SIZE_MAX {
            *self = Self::default();
        }
    }
}

#[cfg(all(test, not(feature = "simulation")))]
mod tests {
    use std::sync::Arc;

    use openraft::storage::{RaftLogReader, RaftLogStorage, RaftLogStorageExt};

    use super::*;
    use crate::metadata::test_support::{batch, partition, topic_records};
    use crate::metadata::{MetadataBatch, MetadataImage};
    use crate::raft::{LogId, Proposal};
    use crate::store::log_store::LogStore;

    /// Builds a log entry that creates a topic. Its encoded size is about 110 bytes per partition.
    fn entry(term: u64, index: u64, partitions: usize) -> Entry {
        let records = topic_records("t", 1, vec![partition(&[1, 2, 3]); partitions]);
        let proposal = Proposal(Arc::new(batch(&MetadataImage::default(), records)));
        Entry {
            log_id: LogId::new_term_index(term, index),
            payload: EntryPayload::Normal(proposal),
        }
    }

    fn batch_of(entry: &Entry) -> &Arc<MetadataBatch> {
        let EntryPayload::Normal(Proposal(batch)) = &entry.payload else { panic!("no batch") };
        batch
    }

    async fn read(store: &mut LogStore, index: u64) -> Entry {
        store.try_get_log_entries(index..=index).await.expect("readable").remove(0)
    }

    #[tokio::test]
    async fn a_large_entry_is_decoded_only_after_it_left_the_cache_and_then_once() {
        let directory = tempfile::tempdir().unwrap();
        let mut store = LogStore::open(&directory.path().join("log")).unwrap();
        let entries = [entry(1, 0, 100), entry(1, 1, 1), entry(1, 2, 100)];
        store.blocking_append(entries.clone()).await.unwrap();
        let all = store.try_get_log_entries(..).await.unwrap();
        assert_eq!(all, entries);
        assert!(Arc::ptr_eq(batch_of(&all[0]), batch_of(&entries[0])));

        store.blocking_append([entry(1, 3, SIZE_MAX / 100)]).await.unwrap();
        let (first, second) = (read(&mut store, 0).await, read(&mut store, 0).await);
        assert_eq!(first, entries[0]);
        assert!(!Arc::ptr_eq(batch_of(&first), batch_of(&entries[0])));
        assert!(Arc::ptr_eq(batch_of(&first), batch_of(&second)));
    }

    #[tokio::test]
    async fn a_truncated_entry_is_not_served() {
        let directory = tempfile::tempdir().unwrap();
        let mut store = LogStore::open(&directory.path().join("log")).unwrap();
        store.blocking_append([entry(1, 0, 100)]).await.unwrap();
        store.truncate_after(None).await.unwrap();
        assert!(store.try_get_log_entries(..).await.unwrap().is_empty());
        store.add(&entry(2, 0, 100)).await.unwrap();
        assert_eq!(read(&mut store, 0).await, entry(2, 0, 100));
    }
}
