//! Writes the journal file, which is a ring buffer of frames in preallocated blocks.
//!
//! Invariant: a frame is written only after the previous frame is synced, and never over a frame that a replay still
//! needs. An invalid frame followed by a valid one is therefore corruption, and only the last frame can be torn.

use std::fs::File;
use std::io::ErrorKind;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::super::{Result, fs};
use super::frame::{ALIGNMENT, AlignedBuffer, BLOCK_MAX, FrameBuilder, Header};
use crate::types::Uuid;

/// The size of the writes that fill the journal file with zeros. Frames can be written between two such writes.
const ZEROS_SIZE: usize = 512 << 10;
/// The number of journal blocks that are kept free of data, so that a checkpoint can always write the frame that
/// advances the ring buffer's tail.
const RESERVED_BLOCKS: u64 = 3;

/// The sequence number of a journal frame, and its byte position in the file.
#[derive(Debug, Clone, Copy)]
pub(super) struct Cursor {
    pub(super) sequence: u64,
    pub(super) position: u64,
}

pub(super) struct JournalFile {
    file: File,
    path: PathBuf,
    id: Uuid,
    /// The I/O block size. Frames are padded to a multiple of it.
    block: usize,
    /// The usable size of the file: the bytes that have been preallocated and synced.
    pub(super) size: u64,
    /// The sequence number and position of the next frame to write.
    pub(super) head: Cursor,
    /// The sequence number and position of the oldest journal frame that crash recovery still needs to replay.
    pub(super) tail: Cursor,
    pub(super) frame: FrameBuilder,
}

impl JournalFile {
    /// Creates a journal file of `size` bytes that holds one empty frame numbered `sequence`. The directory entry is
    /// not synced.
    pub(super) fn create(path: PathBuf, id: Uuid, size: u64, sequence: u64) -> Result<Self> {
        let file = fs::create(&path)?;
        let block = choose_block(&file, &path)?;
        write_zeros(&file, &path, 0..size)?;
        let (tail, frame) = (Cursor { sequence, position: 0 }, FrameBuilder::new());
        let mut journal = Self { file, path, id, block, size, head: tail, tail, frame };
        journal.write(tail)?;
        Ok(journal)
    }

    /// Returns true if the journal file has been removed, or its path leads to another file.
    pub(super) fn is_unlinked(&self) -> bool {
        match (self.path.metadata(), self.file.metadata()) {
            (Ok(named), Ok(open)) => named.ino() != open.ino(),
            (named, _) => named.is_err_and(|error| error.kind() == ErrorKind::NotFound),
        }
    }

    /// Creates an empty journal file with the same path and id, whose frame sequence numbers continue from this one's.
    pub(super) fn successor(&self, size: u64) -> Result<Self> {
        Self::create(self.path.clone(), self.id, size, self.head.sequence)
    }

    /// The bytes of the ring buffer that are in use, from the tail to the head.
    pub(super) fn used(&self) -> u64 {
        let (head, tail) = (self.head.position, self.tail.position);
        if head >= tail { head - tail } else { self.size - tail + head }
    }

    /// Starts building the next journal frame (one synced write), limited to the free space in the ring buffer.
    pub(super) fn begin(&mut self) {
        let (head, tail) = (self.head.position, self.tail.position);
        let free = if head >= tail { tail.max(self.size - head) } else { tail - head };
        let room = free.saturating_sub(RESERVED_BLOCKS * self.block as u64);
        self.frame.clear(usize::try_from(room).unwrap_or(usize::MAX));
    }

    /// Writes and syncs the journal frame that has been built. Its header records `tail` as the oldest frame that
    /// recovery needs. Returns the frame's size in bytes.
    pub(super) fn write(&mut self, tail: Cursor) -> Result<u64> {
        let (sequence, file_size) = (self.head.sequence, self.size);
        let header = Header { journal_id: self.id, sequence, tail: tail.sequence, file_size };
        let bytes = self.frame.finish(header, self.block);
        let size = bytes.len() as u64;
        let position = if self.head.position + size <= self.size { self.head.position } else { 0 };
        let is_below_tail = position < self.head.position || position < self.tail.position;
        assert!(!is_below_tail || position + size < self.tail.position, "the journal is overrun");
        fs::write(&self.file, &self.path, bytes, position)?;
        fs::sync(&self.file, &self.path)?;
        self.head = Cursor { sequence: sequence + 1, position: position + size };
        self.tail = tail;
        Ok(size)
    }
}

/// Turns on direct I/O where the file system has it, and returns the smallest block that it accepts.
fn choose_block(file: &File, path: &Path) -> Result<usize> {
    if fs::set_direct(file, true) {
        let mut zeros = AlignedBuffer::new(BLOCK_MAX);
        for block in [ALIGNMENT, BLOCK_MAX] {
            match fs::write(file, path, &zeros.bytes()[..block], block as u64) {
                Err(error) if error.is_invalid_input() => {}
                written => return written.map(|()| block),
            }
        }
        fs::set_direct(file, false);
    }
    Ok(BLOCK_MAX)
}

/// Allocates `range` of the file at `path` durably, so that later syncs there change no file system metadata.
pub(super) fn extend(path: &Path, range: Range<u64>) -> Result<()> {
    // With a descriptor of its own, this sync cannot take an error away from the sync of a frame.
    let file = fs::open(path)?;
    fs::set_direct(&file, true);
    match write_zeros(&file, path, range.clone()) {
        Err(error) if error.is_invalid_input() => {
            fs::set_direct(&file, false);
            write_zeros(&file, path, range)?;
        }
        written => written?,
    }
    fs::sync(&file, path)
}

fn write_zeros(file: &File, path: &Path, range: Range<u64>) -> Result<()> {
    let mut zeros = AlignedBuffer::new(ZEROS_SIZE);
    for position in range.clone().step_by(ZEROS_SIZE) {
        let size = usize::try_from(range.end - position).unwrap_or(ZEROS_SIZE).min(ZEROS_SIZE);
        fs::write(file, path, &zeros.bytes()[..size], position)?;
    }
    Ok(())
}
