//! Tells the batches that a `read_committed` consumer gets from those that it skips: markers, and aborted or empty ones.
//!
//! When the log start moves over skipped batches, a file keeps their offsets. A consumer that stopped before them has
//! lost nothing. The file is not synced, because without it such offsets only count as lost.

use std::ops::Range;

use super::super::segment::Wanted;
use super::super::slice::Slice;
use super::super::transactions::Aborted;
use super::super::{ReadError, fs};
use super::PartitionLog;
use crate::record::{BatchHeader, HEADER_SIZE};
use crate::types::Offset;
use crate::types::log::debug;

pub(in super::super) const SKIPPED: &str = "skipped-offsets";
/// The most markers and aborted batches that one search skips.
pub const SKIPPED_MAX: usize = 100;

/// The header of a batch, and whether a `read_committed` consumer gets records from it.
type Header = (BatchHeader, bool);

fn first_header((mut slice, aborted): (Slice, Vec<Aborted>)) -> Result<Option<Header>, ReadError> {
    if slice.is_empty() {
        return Ok(None);
    }
    let mut bytes = [0; HEADER_SIZE];
    slice.size = HEADER_SIZE;
    slice.read_exact(&mut bytes)?;
    let header = BatchHeader::parse(&bytes)?;
    let is_aborted = header.is_transactional()
        && aborted.iter().any(|it| {
            it.producer_id == header.producer_id
                && (it.first_offset..=it.last_offset).contains(&header.base_offset)
        });
    let has_records = !header.is_control() && !is_aborted && header.record_count > 0;
    Ok(Some((header, has_records)))
}

impl PartitionLog {
    /// The header of the first batch with any of `offsets`, and whether a `read_committed` consumer gets records from it.
    pub fn next_header(&self, offsets: Range<Offset>) -> Result<Option<Header>, ReadError> {
        first_header(self.read_committed(offsets.start, offsets.end, 0, true)?)
    }

    /// The latest deleted offsets that are known to have held only skipped batches. Reads a file.
    pub fn skipped_offsets(&self) -> Range<Offset> {
        let read = || {
            let bytes = fs::read_if_exists(&self.path().join(SKIPPED)).ok()??;
            let (from, to) = str::from_utf8(&bytes).ok()?.strip_suffix('\n')?.split_once(' ')?;
            Some(from.parse().ok()?..to.parse().ok()?)
        };
        read().unwrap_or_default()
    }

    /// Call it under the writer lock, before the log start moves to `start`.
    pub(super) fn keep_skipped_offsets(&self, start: Offset) {
        let (old_start, mut from) = (self.start_offset(), start);
        for _ in 0..SKIPPED_MAX {
            if from <= old_start {
                break;
            }
            let wanted =
                Wanted { from: from - 1, upper: Offset::MAX, size_max: 0, at_least_one: true };
            let read = self.read_in(&self.segments.load(), &wanted, |segments, slice| {
                self.aborted(segments, wanted.from, slice.next_offset)
            });
            match read.and_then(first_header) {
                Ok(Some((header, false))) if header.base_offset < from => from = header.base_offset,
                _ => break,
            }
        }
        let earlier = self.skipped_offsets();
        if from <= old_start && earlier.end == old_start {
            from = from.min(earlier.start);
        }
        // Offsets above the log start were written anew after a truncation, so the file must forget them.
        if from == start && earlier.end <= old_start {
            return;
        }
        let (path, text) = (self.path().join(SKIPPED), format!("{from} {start}\n"));
        if let Err(error) = fs::replace(&path, text.as_bytes(), fs::Durable::Later) {
            debug!(log = %self.name, %error, "cannot keep the offsets of deleted markers");
        }
    }
}
