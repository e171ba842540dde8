//! Tracks the failed bucket reads of one partition, keyed by the list, index or block that could not be loaded.
//!
//! Invariant: a read of other records neither receives such a failure nor clears it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use super::cache::Key;
use crate::types::Offset;

/// The most read failures kept per partition. Above this, the oldest is dropped.
const COUNT_MAX: usize = 64;

#[derive(Debug)]
struct Failure {
    reason: String,
    /// The offset at which the reader is stuck. It is tracked because the object itself can be replaced or deleted.
    offset: Offset,
    at: Instant,
}

/// A partition's failed bucket reads, by cache key. The key `None` is for a failure that concerns no particular object,
/// such as an offset that none of the partition's objects covers.
#[derive(Debug, Default)]
pub(super) struct ReadFailures(BTreeMap<Option<Key>, Failure>);

impl ReadFailures {
    pub(super) fn add(&mut self, key: Option<Key>, offset: Offset, reason: String, at: Instant) {
        self.0.insert(key, Failure { reason, offset, at });
        if self.0.len() > COUNT_MAX
            && let Some((&oldest, _)) = self.0.iter().min_by_key(|it| it.1.at)
        {
            self.0.remove(&oldest);
        }
    }

    pub(super) fn of(&self, key: Key) -> Option<&String> {
        self.0.get(&Some(key)).map(|it| &it.reason)
    }

    pub(super) fn newest(&self) -> Option<&String> {
        self.0.values().max_by_key(|it| it.at).map(|it| &it.reason)
    }

    pub(super) fn on_loaded(&mut self, key: Key) {
        self.0.remove(&Some(key));
    }

    /// Clears the failures within `offsets`, which have been read or deleted.
    pub(super) fn end_within(&mut self, offsets: Range<Offset>) {
        self.0.retain(|_, it| !offsets.contains(&it.offset));
    }

    /// Clears the failures older than `age_max`, whose readers have given up.
    pub(super) fn expire(&mut self, age_max: Duration, now: Instant) {
        self.0.retain(|_, it| now <= it.at + age_max);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
