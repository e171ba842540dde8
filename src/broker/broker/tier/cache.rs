//! The in-memory cache of tiered storage: lists of a partition's objects, and the indexes and data blocks of those
//! objects, and the fetches that wait for them to load.
//!
//! Each entry has an expiry time. A load for a reader evicts the entries that expire first, and read-ahead evicts only
//! expired entries. So readers cannot push each other's data out by reading ahead.
//!
//! Invariant: a loaded block stays until it was read once or a grace time has passed, so every reader advances.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use super::Error;
use crate::broker::purgatory::FetchWaiter;
use crate::metadata::tier::ObjectId;
use crate::storage::remote::{BLOCK_SIZE, Block, Index, List};
use crate::types::TopicIdPartition;

/// How long a cache entry is kept after its load or its last use, unless it is a block that was read to its end.
const KEPT_FOR: Duration = Duration::from_secs(30);
const GRACE: Duration = Duration::from_secs(2);
/// The least cache capacity that a block is charged, because each block holds a file descriptor.
const BLOCK_CHARGE_MIN: usize = if cfg!(feature = "simulation") { 32 << 10 } else { 512 << 10 };
const AHEAD_MAX: usize = 16;

/// A cache key: an object in the bucket, and the number of a data block in it. `None` instead of a number means the
/// object's index or, for an object that lists other objects, that list.
pub(super) type Key = (ObjectId, Option<usize>);

#[derive(Debug, Clone)]
pub(super) enum Value {
    List(Arc<List>),
    Index(Arc<Index>),
    Block(Arc<Block>),
}

/// The downloads from the tiered storage bucket that a read of partitions must wait for before it tries again.
#[derive(Debug, Default)]
pub(in crate::broker) struct Waiting {
    /// Woken when any of the awaited downloads from the bucket ends. Created at the first such download, unless the
    /// caller has set it.
    pub(in crate::broker) waiter: Option<Arc<FetchWaiter>>,
    pub(in crate::broker) count: usize,
}

#[derive(Debug)]
enum Entry {
    Loading { since: Instant, waiters: Vec<Weak<FetchWaiter>> },
    Failed(Error),
    Ready { value: Value, charge: usize, until: Instant, unread_since: Option<Instant> },
}

#[derive(Debug)]
pub(super) enum Found {
    Ready(Value),
    Loading(Instant),
    Failed(Error),
    /// The entry was not in the cache. It is marked as loading, and the caller must load it.
    Absent,
}

#[derive(Debug)]
pub(super) struct Cache {
    capacity: usize,
    /// The bytes in use, including those reserved for loads in progress.
    pub(super) used: usize,
    entries: BTreeMap<Key, Entry>,
    order: BTreeSet<(Instant, Key)>,
    /// When each partition was last read.
    readers: BTreeMap<TopicIdPartition, Instant>,
    readers_pruned: Option<Instant>,
    pub(super) hits: u64,
    pub(super) misses: u64,
    pub(super) failures: u64,
}

pub(super) fn block_charge(size: u32) -> usize {
    (size as usize).max(BLOCK_CHARGE_MIN)
}

impl Cache {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            capacity,
            used: 0,
            entries: BTreeMap::new(),
            order: BTreeSet::new(),
            readers: BTreeMap::new(),
            readers_pruned: None,
            hits: 0,
            misses: 0,
            failures: 0,
        }
    }

    pub(super) fn contains(&self, key: &Key) -> bool {
        self.entries.contains_key(key)
    }

    /// Looks up `key`. An absent entry is marked as loading, and `waiting` is registered with any load in progress.
    pub(super) fn find(&mut self, key: Key, waiting: Option<&mut Waiting>, now: Instant) -> Found {
        let mut found = Found::Absent;
        match self.entries.get(&key) {
            Some(Entry::Ready { value, .. }) => {
                let value = value.clone();
                self.hits += u64::from(key.1.is_some());
                self.keep(key, now + KEPT_FOR);
                return Found::Ready(value);
            }
            Some(Entry::Failed(error)) => return Found::Failed(error.clone()),
            Some(Entry::Loading { since, .. }) => found = Found::Loading(*since),
            None => {
                self.misses += u64::from(key.1.is_some() && waiting.is_some());
                self.entries.insert(key, Entry::Loading { since: now, waiters: Vec::new() });
            }
        }
        if let (Some(waiting), Some(Entry::Loading { waiters, .. })) =
            (waiting, self.entries.get_mut(&key))
        {
            waiting.count += 1;
            let waiter = Arc::downgrade(waiting.waiter.get_or_insert_default());
            waiters.retain(|it| it.strong_count() > 0 && !it.ptr_eq(&waiter));
            waiters.push(waiter);
        }
        found
    }

    /// Returns the cached value of `key`, without starting a load or extending its expiry.
    pub(super) fn peek(&self, key: &Key) -> Option<Value> {
        match self.entries.get(key)? {
            Entry::Ready { value, .. } => Some(value.clone()),
            Entry::Loading { .. } | Entry::Failed(_) => None,
        }
    }

    /// Marks the entry as read, and sets the time until which it is kept.
    pub(super) fn keep(&mut self, key: Key, time: Instant) {
        if let Some(Entry::Ready { until, unread_since, .. }) = self.entries.get_mut(&key) {
            self.order.remove(&(std::mem::replace(until, time), key));
            self.order.insert((time, key));
            *unread_since = None;
        }
    }

    /// Reserves `charge` bytes for a load, evicting entries as needed. Returns false if there is no room: the load must
    /// then wait, or be skipped if it is read-ahead (`is_ahead`).
    pub(super) fn reserve(&mut self, charge: usize, is_ahead: bool, now: Instant) -> bool {
        let is_protected = |key: &Key| {
            matches!(self.entries.get(key), Some(Entry::Ready { unread_since: Some(since), .. })
                if now < *since + GRACE)
        };
        let (mut victims, mut used) = (Vec::new(), self.used);
        for (until, key) in &self.order {
            if used + charge <= self.capacity || (is_ahead && *until > now) {
                break;
            }
            if let Some(Entry::Ready { charge, .. }) =
                self.entries.get(key).filter(|_| !is_protected(key))
            {
                used -= charge;
                victims.push((*until, *key));
            }
        }
        // A batch that is larger than the cache has it to itself.
        let fits = used + charge <= self.capacity || (used == 0 && !is_ahead);
        if fits {
            for victim in victims {
                self.order.remove(&victim);
                self.entries.remove(&victim.1);
            }
            self.used = used + charge;
        }
        fits
    }

    /// Caches the result of a download from the bucket and releases its `reserved` bytes. Returns the fetches to wake.
    pub(super) fn finish(
        &mut self,
        (key, reserved): (Key, usize),
        loaded: Result<(Value, usize), Error>,
        now: Instant,
    ) -> Vec<Weak<FetchWaiter>> {
        self.used -= reserved;
        if self.peek(&key).is_some() {
            return Vec::new();
        }
        let entry = match loaded {
            Ok((value, charge)) => {
                // A list has no reservation, and must not wait for blocks whose readers need it.
                if reserved > 0 || !self.reserve(charge, false, now) {
                    self.used += charge;
                }
                let (until, unread_since) = (now + KEPT_FOR, key.1.map(|_| now));
                self.order.insert((until, key));
                Entry::Ready { value, charge, until, unread_since }
            }
            Err(error) => {
                self.failures += 1;
                Entry::Failed(error)
            }
        };
        match self.entries.insert(key, entry) {
            Some(Entry::Loading { waiters, .. }) => waiters,
            _ => Vec::new(),
        }
    }

    /// Removes the cached failure of `key`, so that the next reader retries the load.
    pub(super) fn forget_failure(&mut self, key: &Key) {
        if matches!(self.entries.get(key), Some(Entry::Failed(_))) {
            self.entries.remove(key);
        }
    }

    /// Removes the object list `id` from the cache. Call it when no reader will ask for that list again.
    pub(super) fn forget_list(&mut self, id: ObjectId) {
        let key = (id, None);
        if let Some(Entry::Ready { charge, until, .. }) = self.entries.get(&key) {
            self.used -= charge;
            self.order.remove(&(*until, key));
            self.entries.remove(&key);
        }
    }

    /// Returns the number of blocks to read ahead for a reader of `partition`. All readers
    /// together get half of the cache.
    pub(super) fn window(&mut self, partition: TopicIdPartition, now: Instant) -> usize {
        self.readers.insert(partition, now);
        if self.readers_pruned.is_none_or(|at| now >= at + GRACE) {
            self.readers.retain(|_, at| now < *at + KEPT_FOR);
            self.readers_pruned = Some(now);
        }
        (self.capacity / 2 / self.readers.len() / BLOCK_SIZE.max(BLOCK_CHARGE_MIN)).min(AHEAD_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::tier::Kind;
    use crate::types::{Uuid, time};

    fn key(number: usize) -> Key {
        let (cluster_id, topic_id) = (Uuid([1; 16]), Uuid([2; 16]));
        (
            ObjectId {
                generation: 1,
                random: 1,
                kind: Kind::Data,
                cluster_id,
                topic_id,
                is_restored: false,
            },
            Some(number),
        )
    }

    fn load(cache: &mut Cache, number: usize, is_ahead: bool, now: Instant) -> bool {
        let has_room = cache.reserve(10, is_ahead, now);
        if has_room {
            cache.finish((key(number), 10), Ok((Value::List(Arc::default()), 10)), now);
        }
        assert!(cache.used <= 20);
        has_room
    }

    #[test]
    fn a_block_stays_until_it_is_read_and_read_ahead_evicts_only_finished_blocks() {
        let (mut cache, now) = (Cache::new(20), time::now());
        assert!(load(&mut cache, 0, false, now) && load(&mut cache, 1, false, now));
        assert!(!load(&mut cache, 2, false, now));
        assert!(matches!(cache.find(key(1), None, now), Found::Ready(_)));
        assert!(!load(&mut cache, 2, true, now) && load(&mut cache, 2, false, now));
        assert!(cache.contains(&key(0)) && !cache.contains(&key(1)));
        cache.keep(key(2), now);
        assert!(load(&mut cache, 3, true, now) && !cache.contains(&key(2)));
        assert!(load(&mut cache, 4, false, now + GRACE));
    }

    #[test]
    fn a_load_is_started_once_and_wakes_every_reader() {
        let (mut cache, now) = (Cache::new(20), time::now());
        let (mut first, mut second) = (Waiting::default(), Waiting::default());
        assert!(matches!(cache.find(key(0), Some(&mut first), now), Found::Absent));
        for _ in 0..2 {
            assert!(matches!(cache.find(key(0), Some(&mut second), now), Found::Loading(_)));
        }
        assert_eq!(cache.finish((key(0), 0), Err(Error::Superseded), now).len(), 2);
        assert!(matches!(cache.find(key(0), None, now), Found::Failed(_)));
        cache.forget_failure(&key(0));
        assert!(!cache.contains(&key(0)));
    }
}
