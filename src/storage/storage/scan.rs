//! Walks over the batches of a segment file, header by header.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use super::{Error, ReadError, fs};
use crate::record::{Batch, BatchHeader, EndMarker, HEADER_SIZE, Refusal, end_marker};
use crate::types::Offset;

/// A batch and where it begins.
#[derive(Debug, Clone, Copy)]
pub(super) struct Scanned {
    pub(super) position: u64,
    pub(super) header: BatchHeader,
}

impl Scanned {
    pub(super) fn end(&self) -> u64 {
        self.position + self.header.size as u64
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ScanError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Refused(#[from] Refusal),
}

impl ScanError {
    pub(super) fn into_read_error(self, path: &Path) -> ReadError {
        match self {
            Self::Io(error) => Error::io("read", path)(error).into(),
            Self::Refused(refusal) => refusal.into(),
        }
    }
}

/// Reads through a window, so that many small batches cost one read.
#[derive(Debug)]
pub(super) struct Scanner<'f> {
    file: &'f File,
    /// Of the next batch.
    position: u64,
    /// No batch may begin below. Base offsets are not part of any checksum.
    offset_min: Offset,
    end: u64,
    window: Vec<u8>,
    window_start: u64,
    window_size_max: usize,
    is_among_large: bool,
}

/// Fits the distance between two index entries.
const SMALL_WINDOW: usize = 4096;
const LARGE_WINDOW: usize = 256 * 1024;
/// Where batches are larger, going from header to header is quicker than reading all of them.
const SMALL_BATCH_MAX: usize = 16 * 1024;

impl<'f> Scanner<'f> {
    /// For headers between `position`, where a batch begins, and `end`.
    pub(super) fn new(file: &'f File, position: u64, end: u64) -> Self {
        Self {
            file,
            position,
            offset_min: 0,
            end,
            window: Vec::new(),
            window_start: 0,
            window_size_max: SMALL_WINDOW,
            is_among_large: false,
        }
    }

    /// For reading everything between them.
    pub(super) fn sequential(file: &'f File, position: u64, end: u64) -> Self {
        Self { window_size_max: LARGE_WINDOW, ..Self::new(file, position, end) }
    }

    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// The next batch; `None` at the end. A batch that goes beyond the end, or back in offsets, is an error.
    pub(super) fn next(&mut self) -> Result<Option<Scanned>, ScanError> {
        let position = self.position;
        if position >= self.end {
            return Ok(None);
        }
        let wanted = if self.is_among_large { SMALL_WINDOW } else { self.window_size_max };
        let header = BatchHeader::parse(self.view_ahead(position, HEADER_SIZE, wanted)?)?;
        self.is_among_large = header.size > SMALL_BATCH_MAX;
        let scanned = Scanned { position, header };
        if scanned.end() > self.end {
            return Err(Refusal::CutShort.into());
        }
        if header.base_offset < self.offset_min {
            return Err(Refusal::Corrupt("offsets are out of order").into());
        }
        self.offset_min = header.next_offset();
        self.position = scanned.end();
        Ok(Some(scanned))
    }

    /// As [`Scanner::next`], in a file that may have been preallocated: there, zeros up to the end are an end.
    pub(super) fn next_in_file(&mut self) -> Result<Option<Scanned>, ScanError> {
        match self.next() {
            Err(ScanError::Refused(_)) if self.is_blank()? => Ok(None),
            next => next,
        }
    }

    /// Whether there are only zeros from here on.
    fn is_blank(&self) -> io::Result<bool> {
        let (mut at, mut part) = (self.position, [0; SMALL_WINDOW]);
        while at < self.end {
            // There may be a gigabyte of them that nobody ever wrote.
            at = match seek(self.file, SeekFrom::Data(at)) {
                Err(Errno::NXIO) => return Ok(true),
                found => found?,
            };
            let left = usize::try_from(self.end.saturating_sub(at)).unwrap_or(usize::MAX);
            let part = &mut part[..left.min(SMALL_WINDOW)];
            fs::read(self.file, part, at)?;
            if part.iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
            at += part.len() as u64;
        }
        Ok(true)
    }

    /// Reads all of a batch to compare its checksum.
    pub(super) fn check_crc(&mut self, batch: &Scanned) -> Result<(), ScanError> {
        let mut crc = 0;
        let mut at = batch.position + Self::CHECKSUMMED_FROM;
        while at < batch.end() {
            let wanted = usize::try_from(batch.end() - at).unwrap_or(usize::MAX);
            let part = self.view(at, wanted.min(LARGE_WINDOW))?;
            crc = crc32c::crc32c_append(crc, part);
            at += part.len() as u64;
        }
        let stored = batch.header.crc;
        if crc == stored { Ok(()) } else { Err(Refusal::Checksum { stored, computed: crc }.into()) }
    }

    /// What a control batch says of a transaction.
    pub(super) fn end_marker(&mut self, batch: &Scanned) -> Result<Option<EndMarker>, ScanError> {
        if !batch.header.is_control() {
            return Ok(None);
        }
        Ok(end_marker(&self.batch(batch)?)?)
    }

    /// All of a batch.
    pub(super) fn batch(&mut self, batch: &Scanned) -> io::Result<Batch<'_>> {
        let bytes = self.view(batch.position, batch.header.size)?;
        Ok(Batch { header: batch.header, bytes })
    }

    const CHECKSUMMED_FROM: u64 = 21;

    /// `size` bytes at `at`, which is less than the end; fewer before the end only.
    fn view(&mut self, at: u64, size: usize) -> io::Result<&[u8]> {
        self.view_ahead(at, size, self.window_size_max)
    }

    /// The same. If the window is moved, it takes `ahead` bytes.
    fn view_ahead(&mut self, at: u64, size: usize, ahead: usize) -> io::Result<&[u8]> {
        let size = size.min(usize::try_from(self.end - at).unwrap_or(usize::MAX));
        let inside = at
            .checked_sub(self.window_start)
            .and_then(|offset| usize::try_from(offset).ok())
            .filter(|offset| offset + size <= self.window.len());
        let offset = if let Some(offset) = inside {
            offset
        } else {
            let left = usize::try_from(self.end - at).unwrap_or(usize::MAX);
            self.window.resize(ahead.max(size).min(left), 0);
            self.window_start = at;
            if let Err(error) = fs::read(self.file, &mut self.window, at) {
                self.window.clear();
                return Err(error);
            }
            0
        };
        Ok(&self.window[offset..offset + size])
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::record::{Compression, assign_offset};
    use crate::storage::tests::test_support::batch;
    use crate::types::LeaderEpoch;

    #[test]
    fn every_batch_is_met_whatever_the_sizes_and_zeros_end_a_file() {
        let file = tempfile::tempfile().unwrap();
        let (mut starts, mut end) = (Vec::new(), 0);
        let sizes = [10, 20_000, 300_000, 5, 17_000, 17_000, 40, 600_000, 4_000, 1];
        for (offset, size) in (0..).zip(sizes) {
            let mut bytes = batch(Compression::None, &[(1, size)]);
            assign_offset(&mut bytes, offset, LeaderEpoch(0));
            file.write_all_at(&bytes, end).unwrap();
            starts.push(end);
            end += bytes.len() as u64;
        }
        for checks in [false, true] {
            for mut scanner in [Scanner::new(&file, 0, end), Scanner::sequential(&file, 0, end)] {
                let mut met = Vec::new();
                while let Some(found) = scanner.next().unwrap() {
                    met.push(found.position);
                    if checks {
                        scanner.check_crc(&found).unwrap();
                    }
                }
                assert_eq!(met, starts);
            }
        }
        let length = end + (1 << 30);
        file.set_len(length).unwrap();
        let at_end = || Scanner::sequential(&file, end, length);
        assert!(at_end().next_in_file().unwrap().is_none());
        assert!(at_end().next().is_err(), "where batches should be");
        file.write_all_at(&[1], length - 1).unwrap();
        assert!(at_end().next_in_file().is_err());
    }
}
