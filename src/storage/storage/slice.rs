//! What a read gives: a range of a file, so that the bytes can go from the page cache to a socket.

use std::fs::File;
use std::io;
use std::sync::Arc;

use super::segment::Segment;
use super::{Error, ReadError, fs};
use crate::types::Offset;

/// [`Slice::is_cached`] samples one byte per this many, the kernel's default read-ahead, in at most so many places.
const PROBE_STRIDE: usize = 128 << 10;
const PROBES_MAX: usize = 32;

/// Whole batches in one file. Empty: no file, size 0.
#[derive(Debug, Clone)]
pub struct Slice {
    pub file: Option<Arc<File>>,
    pub position: u64,
    pub size: usize,
    /// The offset after the last batch; where to read on.
    pub next_offset: Offset,
    /// That of the file.
    pub(super) segment: Option<Arc<Segment>>,
}

impl Slice {
    pub fn empty(next_offset: Offset) -> Self {
        Self { file: None, position: 0, size: 0, next_offset, segment: None }
    }

    pub fn is_empty(&self) -> bool {
        self.size == 0
    }

    /// Appends the bytes to `out`.
    pub fn read_into(&self, out: &mut Vec<u8>) -> Result<(), ReadError> {
        let before = out.len();
        out.resize(before + self.size, 0);
        self.read_exact(&mut out[before..]).inspect_err(|_| out.truncate(before))
    }

    /// Fills `out`, which is `size` bytes long.
    pub fn read_exact(&self, out: &mut [u8]) -> Result<(), ReadError> {
        debug_assert_eq!(out.len(), self.size);
        let Some(file) = &self.file else {
            return Ok(());
        };
        fs::read(file, out, self.position).map_err(|error| self.on_unreadable(error))
    }

    /// As [`Slice::read_exact`], unless that would wait for the disk or fail. After `false`, `out` is undefined.
    pub fn read_cached(&self, out: &mut [u8]) -> bool {
        let Some(file) = &self.file else { return true };
        read_without_waiting(file, out, self.position)
            .unwrap_or_else(|| self.read_exact(out).is_ok())
    }

    /// Whether the bytes appear to be in the page cache. True where the system cannot tell.
    pub fn is_cached(&self) -> bool {
        let Some(file) = &self.file else { return true };
        let count = self.size.div_ceil(PROBE_STRIDE).min(PROBES_MAX);
        // Not the first or last byte: finding the slice may have read those pages.
        (0..count).all(|index| {
            let position = self.position + (self.size / count * (2 * index + 1) / 2) as u64;
            read_without_waiting(file, &mut [0], position).unwrap_or(true)
        })
    }

    /// The file does not give the bytes any more. Whoever asks the log for them again has them verified, which tells
    /// whether it is damaged.
    pub fn on_unreadable(&self, error: io::Error) -> ReadError {
        let path = self.segment.as_ref().map_or("a segment".as_ref(), |segment| {
            segment.distrust();
            segment.path()
        });
        Error::io("read", path)(error).into()
    }
}

/// Whether `out` was filled from the page cache. `None` if the file system cannot read without waiting.
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn read_without_waiting(file: &File, out: &mut [u8], position: u64) -> Option<bool> {
    use rustix::io::{Errno, ReadWriteFlags, preadv2};

    let size = out.len();
    match preadv2(file, &mut [io::IoSliceMut::new(out)], position, ReadWriteFlags::NOWAIT) {
        Ok(read) => Some(read == size),
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL | Errno::PERM) => None,
        Err(_) => Some(false),
    }
}

#[cfg(any(not(target_os = "linux"), feature = "portable"))]
fn read_without_waiting(_file: &File, _out: &mut [u8], _position: u64) -> Option<bool> {
    None
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn a_cached_read_returns_all_bytes_or_reports_a_miss() {
        let file = Arc::new(tempfile::tempfile().unwrap());
        file.write_all_at(b"0123456789", 0).unwrap();
        let slice = Slice { file: Some(file.clone()), position: 2, size: 6, ..Slice::empty(0) };
        let mut out = [0; 6];
        assert!(slice.is_cached() && slice.read_cached(&mut out));
        assert_eq!(&out, b"234567");
        file.set_len(7).unwrap();
        assert!(!slice.read_cached(&mut out));
    }
}
