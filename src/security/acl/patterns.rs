//! A map from resource patterns to values, which finds the patterns that cover a name without a scan.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::metadata::security::{AclBinding, PatternType};

/// A hash map keyed by resource name or principal. Only administrators choose the keys, so the hash
/// need not resist collision attacks.
pub(super) type ByName<V> = HashMap<Arc<str>, V, BuildHasherDefault<NameHasher>>;

#[derive(Default)]
pub(super) struct NameHasher(u64);

impl Hasher for NameHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = xxh3_64_with_seed(bytes, self.0);
    }

    fn write_u8(&mut self, byte: u8) {
        self.0 ^= u64::from(byte);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Patterns<V> {
    literal: ByName<V>,
    prefixed: ByName<V>,
    /// The distinct key lengths in `prefixed`, each with its number of keys, shortest first.
    lengths: Vec<(usize, usize)>,
}

impl<V: Default> Patterns<V> {
    /// Applies `change` to the value stored for the ACL's resource pattern. If `change` returns
    /// false, the entry is removed.
    pub(super) fn update(&mut self, acl: &AclBinding, change: impl FnOnce(&mut V) -> bool) {
        let (name, prefixes) = (acl.resource_name.as_str(), self.prefixed.len());
        let map = match acl.pattern_type {
            PatternType::Literal => &mut self.literal,
            PatternType::Prefixed => &mut self.prefixed,
        };
        if !change(map.entry(name.into()).or_default()) {
            map.remove(name);
        }
        if self.prefixed.len() == prefixes {
            return;
        }
        match self.lengths.binary_search_by_key(&name.len(), |(length, _)| *length) {
            Err(at) => self.lengths.insert(at, (name.len(), 1)),
            Ok(at) if self.prefixed.len() > prefixes => self.lengths[at].1 += 1,
            Ok(at) if self.lengths[at].1 > 1 => self.lengths[at].1 -= 1,
            Ok(at) => _ = self.lengths.remove(at),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.literal.is_empty() && self.prefixed.is_empty()
    }

    /// Returns the values of all patterns that match `name`: the literal name, `*`, and each stored
    /// prefix of the name.
    pub(super) fn covering<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a V> {
        let literal =
            self.literal.get(name).into_iter().chain(self.literal.get(AclBinding::WILDCARD));
        let lengths = self.lengths.iter().take_while(|(length, _)| *length <= name.len());
        literal.chain(lengths.filter_map(|(length, _)| self.prefixed.get(name.get(..*length)?)))
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.literal.values().chain(self.prefixed.values())
    }
}
