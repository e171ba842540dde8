//! The segments of sled's data file. Uses items and a header layout that sled does not document, so its version is pinned.
//!
//! Each segment header names the position up to which sled had written when the segment was begun. Recovery starts in the
//! segment with the highest such position. If that segment's header is missing, sled reads nothing and erases the file.
//!
//! Invariant: sled is called only when all that it has written, with the header of its current segment, is synced.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use crate::types::log::warn;

/// The size of a segment of sled's data file: sled's default, which its `conf` file fixes permanently.
pub(super) const SEGMENT_SIZE: u64 = 512 << 10;
const HEADER_SIZE: usize = 20;

/// The number of bytes that sled has written to its log, ever.
pub(super) fn written_end(database: &sled::Db) -> i64 {
    database.context.pagecache.log.stable_offset() + 1
}

/// Makes sled write out its buffer, and returns [`written_end`].
///
/// The result of `flush()` counts only its own call, while a read of an evicted page also writes the buffer.
pub(super) fn write_buffer(database: &sled::Db) -> sled::Result<i64> {
    database.flush()?;
    let end = written_end(database);
    // A segment has just ended. `flush()` leaves the next header to the next transaction, which counts it as synced.
    if end.cast_unsigned().is_multiple_of(database.context.segment_size as u64) {
        database.context.pagecache.log.make_stable(end)?;
    }
    Ok(written_end(database))
}

/// A valid header of a segment in sled's data file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    /// The byte position of the header in the data file.
    pub(super) position: u64,
    /// The segment's sequence number. sled's segments are numbered in the order in which they were written.
    pub(super) number: u64,
    /// The number of the segment up to which sled had written its log when this segment was begun. sled's recovery may
    /// start there, so that segment must exist.
    pub(super) relies_on: u64,
}

pub(super) fn read_headers(file: &File, segment_size: u64) -> io::Result<Vec<Header>> {
    let mut headers = Vec::new();
    for position in (0..).map(|index| index * segment_size) {
        let mut bytes = [0; HEADER_SIZE];
        match file.read_exact_at(&mut bytes, position) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => break,
            read => read?,
        }
        let mut crc = flate2::Crc::new();
        crc.update(&bytes[4..]);
        let segment_at = |at: usize| {
            let stored = i64::from_le_bytes(std::array::from_fn(|index| bytes[at + index]));
            (stored ^ i64::MAX).max(0).cast_unsigned() / segment_size
        };
        if bytes[..4] == (!crc.sum()).to_le_bytes() {
            headers.push(Header { position, number: segment_at(4), relies_on: segment_at(12) });
        }
    }
    Ok(headers)
}

/// Drops the segments that follow a missing segment in which sled's recovery would start. A power loss under an earlier
/// release can leave that state. sled's snapshot covers the log up to `snapshot_end`.
pub(super) fn drop_torn_tail(file: &File, snapshot_end: u64) -> io::Result<()> {
    let find_missing = |headers: &[Header]| {
        let start = headers.iter().map(|header| header.relies_on).max()?;
        let is_present = headers.iter().any(|header| header.number == start);
        (start > snapshot_end / SEGMENT_SIZE && !is_present).then_some(start)
    };
    let headers = read_headers(file, SEGMENT_SIZE)?;
    let Some(missing) = find_missing(&headers) else { return Ok(()) };
    let (kept, torn): (Vec<_>, Vec<_>) = headers.into_iter().partition(|it| it.number < missing);
    if kept.iter().all(|header| header.number + 1 != missing) || find_missing(&kept).is_some() {
        let reason = format!("segment {missing} of its data file and an earlier one are missing");
        return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    }
    warn!(missing, dropped = torn.len(), "torn end of the metadata log dropped");
    torn.iter().try_for_each(|header| file.write_all_at(&[0; HEADER_SIZE], header.position))
}
