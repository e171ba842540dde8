//! The objects of tiered storage: their names and formats (`docs/decisions/0034-tiered-storage.md`).
//!
//! ```text
//! row of the metadata --> root --> page --> data: batches | index of blocks | size of the index
//! ```
//! Invariant: each reference in this chain has the checksum of its target, so bytes that were written for another
//! object are never served.

mod block;
mod list;
mod names;
mod object;
mod pins;
#[cfg(test)]
mod remote_test;

pub use self::block::Block;
pub use self::list::{List, PAGE_PARTS, Progress};
pub use self::names::{BACKUPS, Folder, IDENTITY, ROOTS, object_name};
pub(crate) use self::object::AbortedRanges;
pub use self::object::{BLOCK_SIZE, Index, OBJECT_SIZE, Object, ObjectBuilder};
pub use self::pins::{NOTING_MAX, PINS, PinName, Pins};

/// The error for an object in tiered storage whose content differs from what was written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Corrupt(String);

impl Corrupt {
    fn because(reason: impl ToString) -> Self {
        Self(reason.to_string())
    }
}

fn verify(bytes: &[u8], size: u32, crc: u32) -> Result<(), Corrupt> {
    if bytes.len() as u64 != u64::from(size) {
        return Err(Corrupt(format!("a part of {size} bytes has {}", bytes.len())));
    }
    if crc32c::crc32c(bytes) == crc { Ok(()) } else { Err(Corrupt::because("checksum mismatch")) }
}

/// The length of a block, an index or a list as a `u32`.
fn size_of_bytes(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("a batch, and a list, is smaller than 4 GiB")
}
