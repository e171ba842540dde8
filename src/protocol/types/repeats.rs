//! Finds the keys that a request names more than once.

use crate::types::gather::Gather;
use std::collections::BTreeSet;

/// The keys that occur more than once.
pub fn repeated<K: Ord + Copy>(keys: impl Iterator<Item = K>) -> BTreeSet<K> {
    let mut seen = BTreeSet::new();
    keys.filter(|key| !seen.insert(*key)).gather()
}
