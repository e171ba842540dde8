//! Identifies the files of a segment with a few small reads, for the manifest and the checks at start.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;

use super::super::index::{Index, OffsetEntry};
use super::super::manifest::SegmentEntry;
use super::super::scan::{ScanError, Scanner};
use super::super::{Error, Result, fs};
use super::Segment;
use crate::record::{BatchHeader, HEADER_SIZE};
use crate::types::Offset;

/// How many bytes at the end of an offset or time index the digest covers. Reading whole indexes would make startup
/// time grow with the log. Retention relies on the last time entry, and each offset entry is verified when it is used.
const INDEX_TAIL: u64 = 4096;

/// The checksums that identify a segment's files, cached for its [`SegmentEntry`] in the log directory's manifest.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Fingerprint {
    pub(super) first_crc: Option<u32>,
    pub(super) indexes: Option<u32>,
}

impl Segment {
    /// Builds the segment's entry for the manifest. `is_sealed` says that its index files are complete.
    pub(in super::super) fn entry(&self, recovery_point: Offset, is_sealed: bool) -> SegmentEntry {
        let (mut known, size, end, sizes) = {
            let state = self.state.lock();
            let sizes = [state.offsets.size(), state.times.size(), state.aborted.size()];
            (state.fingerprint, state.size, state.next_offset, sizes.map(|size| size as u64))
        };
        let is_synced = end <= recovery_point;
        if known.first_crc.is_none() {
            known.first_crc = first_batch(&self.path).ok().flatten().map(|header| header.crc);
        }
        if known.indexes.is_none() && is_sealed && is_synced {
            let read = index_digest(&self.path).filter(|(_, found)| *found == sizes);
            known.indexes = read.map(|(digest, _)| digest);
        }
        let mut state = self.state.lock();
        if state.size == size {
            state.fingerprint = known;
        }
        SegmentEntry {
            base_offset: self.base_offset,
            end_offset: end.min(recovery_point),
            size: is_synced.then_some(size),
            first_crc: known.first_crc,
            indexes: known.indexes.filter(|_| is_synced),
        }
    }

    /// Returns true if the segment's index files match the digest in `entry`, which is from the log directory's
    /// manifest. If so, the digest is cached for the next write of the manifest.
    pub(in super::super) fn verify_indexes(&self, entry: &SegmentEntry) -> bool {
        let indexes = index_digest(&self.path).map(|(digest, _)| digest);
        let matches = indexes.is_some() && indexes == entry.indexes;
        if matches {
            self.state.lock().fingerprint = Fingerprint { first_crc: entry.first_crc, indexes };
        }
        matches
    }

    /// Returns true if the segment file, or a transaction index that reads need, has been removed from the disk.
    pub(in super::super) fn lacks_file(&self) -> bool {
        let is_missing = |path: &Path| path.try_exists().is_ok_and(|exists| !exists);
        let has_aborted = self.state.lock().aborted.on_disk() > 0;
        is_missing(&self.path) || (has_aborted && is_missing(&self.transaction_index_path()))
    }
}

/// The digest and the sizes of the three indexes beside `log`. `None` if they cannot be read.
fn index_digest(log: &Path) -> Option<(u32, [u64; 3])> {
    let kinds = [("index", INDEX_TAIL), ("timeindex", INDEX_TAIL), ("txnindex", u64::MAX)];
    let (mut digest, mut sizes) = (0, [0; 3]);
    for ((extension, tail_max), size) in kinds.into_iter().zip(&mut sizes) {
        match File::open(log.with_extension(extension)) {
            Ok(file) => {
                *size = file.metadata().ok()?.len();
                let mut tail = vec![0; usize::try_from(tail_max.min(*size)).ok()?];
                fs::read(&file, &mut tail, size.saturating_sub(tail_max)).ok()?;
                digest = crc32c::crc32c_append(digest, &tail);
            }
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(_) => return None,
        }
        digest = crc32c::crc32c_append(digest, &size.to_be_bytes());
    }
    Some((digest, sizes))
}

/// The first header in a segment file; `None` if the file does not begin with one.
pub(in super::super) fn first_batch(log: &Path) -> Result<Option<BatchHeader>> {
    let file = File::open(log).map_err(Error::io("open", log))?;
    let mut header = [0; HEADER_SIZE];
    match fs::read(&file, &mut header, 0) {
        Ok(()) => Ok(BatchHeader::parse(&header).ok()),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
        Err(error) => Err(Error::io("read", log)(error)),
    }
}

/// The header of the last whole batch in a segment file. The offset index only shortens the search.
pub(in super::super) fn last_batch(log: &Path) -> Result<Option<BatchHeader>> {
    let file = File::open(log).map_err(Error::io("open", log))?;
    let size = file.metadata().map_err(Error::io("stat", log))?.len();
    let index = log.with_extension("index");
    let hint = Index::<OffsetEntry>::open(&index).and_then(|mut it| it.last(&index).ok()?);
    let mut last = None;
    for position in hint.map(|entry| u64::from(entry.position)).into_iter().chain([0]) {
        let mut scanner = Scanner::new(&file, position, size);
        last = None;
        loop {
            match scanner.next() {
                Ok(Some(batch)) => last = Some(batch.header),
                Ok(None) if last.is_some() => return Ok(last),
                Ok(None) | Err(ScanError::Refused(_)) => break,
                Err(ScanError::Io(error)) => return Err(Error::io("read", log)(error)),
            }
        }
    }
    Ok(last)
}
