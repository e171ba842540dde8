//! The list objects of tiered storage, in offset order: a page lists data objects, and a root lists pages and data
//! objects.
//!
//! Invariant: each listed part begins where the previous one ends.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{Corrupt, size_of_bytes, verify};
use crate::codec::Envelope;
use crate::metadata::tier::{Kind, ObjectId, Part};
use crate::types::{Offset, TimestampMs};

/// The number of data objects in a full page, the second-level list object that a tiered partition's root list refers
/// to.
pub const PAGE_PARTS: usize = if cfg!(feature = "simulation") { 3 } else { 256 };

const ENVELOPE: Envelope =
    Envelope { what: "list of objects", magic: *b"KTtl", version: 1, size_max: 1 << 28 };

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct List {
    /// The topic's name, stored for an operator who has only the bucket.
    pub topic: String,
    /// For a root, the log start offset when it was written. For a page, the base offset of its first part.
    pub start: Offset,
    /// The progress of compaction and copying. Used only in a root list.
    pub progress: Progress,
    pub parts: Vec<Part>,
}

/// The progress of a tiered partition's compaction and copying, stored in its root list so that the next leader can
/// continue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Below this offset, the bucket's copy may be compacted differently from a local log. The same as `Tier::cleaned`.
    pub cleaned: Offset,
    /// The offset at which the last complete compaction pass ended.
    pub compacted_end: Offset,
    /// The earliest delete horizon of the tombstones and markers that the last compaction pass kept.
    pub horizon_ms: Option<TimestampMs>,
    /// The offsets whose records may still be stored in another cluster's bucket objects, as after a restore from a
    /// backup.
    pub borrowed: Range<Offset>,
}

impl Progress {
    /// The end of the offsets that may still be in another cluster's objects, or 0 if there are none. The same as
    /// `Tier::borrowed_end`.
    pub fn borrowed_end(&self) -> Offset {
        if self.borrowed.is_empty() { 0 } else { self.borrowed.end }
    }
}

impl List {
    pub fn encode(&self) -> Vec<u8> {
        ENVELOPE.seal(self)
    }

    /// Decodes the list object that `part` refers to, after verifying its size and checksum against `part`.
    pub fn of(part: &Part, bytes: &[u8]) -> Result<Self, Corrupt> {
        verify(bytes, part.index_size, part.index_crc)?;
        let mut list = Self::decode(bytes)?;
        if part.id.is_restored {
            list.parts.iter_mut().for_each(|child| *child = child.restored());
        }
        Ok(list)
    }

    /// Decodes a list object without verifying it against a `Part` that refers to it.
    pub fn decode(bytes: &[u8]) -> Result<Self, Corrupt> {
        ENVELOPE.open(bytes).map_err(Corrupt::because)
    }

    /// Builds the `Part` (the reference and summary that a parent stores) for this list, whose encoding is `bytes`.
    /// `None` if the list is empty.
    pub fn summary(&self, id: ObjectId, bytes: &[u8]) -> Option<Part> {
        let (first, last, all) = (self.parts.first()?, self.parts.last()?, || self.parts.iter());
        Some(Part {
            id,
            base: self.start,
            end: last.end,
            epochs: [first.epochs[0], last.epochs[1]],
            size: all().map(|it| it.size).sum(),
            count: all().map(|it| it.count).sum(),
            max_timestamp_ms: all().map(|it| it.max_timestamp_ms).max()?,
            age_base_ms: all().map(|it| it.age_base_ms).max()?,
            index_size: size_of_bytes(bytes),
            index_crc: crc32c::crc32c(bytes),
        })
    }

    /// The index of the first listed object (part) that ends after `offset`.
    pub fn position(&self, offset: Offset) -> usize {
        self.parts.partition_point(|part| part.end <= offset)
    }

    pub fn find(&self, offset: Offset) -> Option<&Part> {
        self.parts.get(self.position(offset))
    }

    /// Whether no offset between the start and the end is missing or listed twice.
    pub fn is_contiguous(&self) -> bool {
        self.parts.first().is_none_or(|first| first.base <= self.start)
            && self.parts.windows(2).all(|pair| pair[0].end == pair[1].base)
    }

    /// The index range of the next data objects to move from this root list into a second-level list (a page): `full`
    /// adjacent ones, or any run between two pages.
    pub fn next_page(&self, full: usize) -> Option<Range<usize>> {
        let mut from = 0;
        for run in self.parts.chunk_by(|a, b| a.id.kind == b.id.kind) {
            let is_inner = from > 0 && from + run.len() < self.parts.len();
            if run[0].id.kind == Kind::Data && (is_inner || run.len() >= full) {
                return Some(from..from + run.len().min(full));
            }
            from += run.len();
        }
        None
    }
}
