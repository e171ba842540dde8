//! The XXH3 hash, for crates that a release build does not optimise.
//!
//! `xxhash_rust` is compiled in the crate that calls it, where it would be many times slower. These wrappers are compiled
//! here instead.

use std::hash::Hasher;

use xxhash_rust::xxh3;

#[inline(never)]
pub fn xxh3_64(bytes: &[u8]) -> u64 {
    xxh3::xxh3_64(bytes)
}

/// Hashes bytes that arrive in parts.
#[derive(Default)]
pub struct Xxh3(xxh3::Xxh3);

impl Hasher for Xxh3 {
    #[inline(never)]
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    #[inline(never)]
    fn finish(&self) -> u64 {
        self.0.digest()
    }
}
