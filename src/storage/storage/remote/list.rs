//! Roots and pages: lists of parts in the order of their offsets.
//!
//! Invariant: each part begins where the one before ends. A page lists only data objects.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{Corrupt, size_of_bytes, verify};
use crate::codec::Envelope;
use crate::metadata::tier::{Kind, ObjectId, Part};
use crate::types::{Offset, TimestampMs};

/// Data objects of a full page.
pub const PAGE_PARTS: usize = if cfg!(feature = "simulation") { 3 } else { 256 };

const ENVELOPE: Envelope =
    Envelope { what: "list of objects", magic: *b"KTtl", version: 1, size_max: 1 << 28 };

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct List {
    /// For an operator who has only the bucket.
    pub topic: String,
    /// Of a root, the log start offset when it was written. Of a page, the base of its first part.
    pub start: Offset,
    /// Of a root.
    pub progress: Progress,
    pub parts: Vec<Part>,
}

/// What the next leader needs in order to go on.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// As in the row.
    pub cleaned: Offset,
    /// The end of the last complete pass of compaction.
    pub compacted_end: Offset,
    /// The earliest delete horizon that the pass left.
    pub horizon_ms: Option<TimestampMs>,
    /// These offsets may still be in the objects of another cluster.
    pub borrowed: Range<Offset>,
}

impl Progress {
    /// As in the row.
    pub fn borrowed_end(&self) -> Offset {
        if self.borrowed.is_empty() { 0 } else { self.borrowed.end }
    }
}

impl List {
    pub fn encode(&self) -> Vec<u8> {
        ENVELOPE.seal(self)
    }

    /// Reads the list that `part` names.
    pub fn of(part: &Part, bytes: &[u8]) -> Result<Self, Corrupt> {
        verify(bytes, part.index_size, part.index_crc)?;
        let mut list = Self::decode(bytes)?;
        if part.id.is_restored {
            list.parts.iter_mut().for_each(|child| *child = child.restored());
        }
        Ok(list)
    }

    /// Reads a list that nothing names.
    pub fn decode(bytes: &[u8]) -> Result<Self, Corrupt> {
        ENVELOPE.open(bytes).map_err(Corrupt::because)
    }

    /// Names the list, whose encoding is `bytes`. `None` if it is empty.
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

    /// The index of the first part that ends after `offset`.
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

    /// Data objects that are to become a page: `full` adjacent ones, or any between two pages.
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
