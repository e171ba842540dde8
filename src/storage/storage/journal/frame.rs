//! The format of the journal file: frames of entries, each frame written and synced as a whole.
//!
//! ```text
//! frame:   "KTj1" crc:u32 journal_id:16 sequence:u64 tail:u64 file_size:u64 body_size:u32 entry* padding
//! records: 1|2 topic_id:16 partition:i32 name_size:u8 topic segment:i64 position:u64 size:u32 batches
//! void:    3   topic_id:16 partition:i32 from:i64 to:i64
//! ```
//! Numbers are big-endian. Frames begin at multiples of 512 bytes. The CRC-32C covers everything after it but the padding.
//! The journal id is random and never leaves the node, so record data cannot pass for a frame.

use std::ops::Range;

use bytes::{Buf, BufMut};

use crate::types::{Offset, TopicIdPartition, TopicPartition, Uuid};
use crc32c::crc32c;

const MAGIC: [u8; 4] = *b"KTj1";
const CHECKSUMMED_FROM: usize = 8;
pub(super) const HEADER_SIZE: usize = 52;
pub(super) const ALIGNMENT: usize = 512;
/// The largest alignment that direct I/O may require of buffers, file positions and sizes.
pub(super) const BLOCK_MAX: usize = 4096;
pub(super) const FRAME_SIZE_MAX: usize = 1 << 20;
pub(super) const VOID_SIZE: usize = 37;
/// The size in bytes of a records entry, without its topic name and its batches.
const RECORDS_OVERHEAD: usize = 42;

const RECORDS: u8 = 1;
const FIRST_RECORDS: u8 = 2;
const VOID: u8 = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) journal_id: Uuid,
    pub(super) sequence: u64,
    /// The sequence number of the oldest frame that a replay needs.
    pub(super) tail: u64,
    pub(super) file_size: u64,
}

/// The segment and byte position at which the batches of a journal entry belong.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// The base offset of the segment.
    pub segment: Offset,
    pub position: u64,
    /// True if the batches are the first in a new partition directory, which may itself be lost in a power loss.
    pub is_first: bool,
}

/// A journal entry that cancels a log's earlier entries, for the batches whose last offset is in `offsets`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Void {
    pub log: TopicIdPartition,
    pub offsets: Range<Offset>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Entry<'a> {
    Records { log: TopicIdPartition, topic: &'a str, place: Place, batches: &'a [u8] },
    Void(Void),
}

/// Zeroed memory that direct I/O accepts.
pub(super) struct AlignedBuffer {
    bytes: Vec<u8>,
    range: Range<usize>,
}

impl AlignedBuffer {
    pub(super) fn new(size: usize) -> Self {
        let bytes = vec![0; size + BLOCK_MAX];
        let address = bytes.as_ptr().addr();
        let start = address.next_multiple_of(BLOCK_MAX) - address;
        Self { bytes, range: start..start + size }
    }

    pub(super) fn bytes(&mut self) -> &mut [u8] {
        &mut self.bytes[self.range.clone()]
    }
}

/// The journal frame that is being filled with entries. Its buffer is reused for every frame.
pub(in super::super) struct FrameBuilder {
    buffer: AlignedBuffer,
    size: usize,
    size_max: usize,
}

impl FrameBuilder {
    pub(super) fn new() -> Self {
        Self { buffer: AlignedBuffer::new(FRAME_SIZE_MAX), size: HEADER_SIZE, size_max: 0 }
    }

    /// Begins a frame of at most `size_max` bytes.
    pub(super) fn clear(&mut self, size_max: usize) {
        (self.size, self.size_max) = (HEADER_SIZE, size_max.min(FRAME_SIZE_MAX));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.size == HEADER_SIZE
    }

    pub(in super::super) fn size(&self) -> usize {
        self.size
    }

    /// Drops the entries that were added since the frame had this size.
    pub(in super::super) fn truncate(&mut self, size: usize) {
        self.size = size;
    }

    fn reserve(&mut self, size: usize) -> Option<&mut [u8]> {
        let range = self.size..self.size + size;
        if range.end > self.size_max {
            return None;
        }
        self.size = range.end;
        Some(&mut self.buffer.bytes()[range])
    }

    /// Adds an entry and returns the space for its `size` bytes of batches; `None` if it does not fit.
    pub(in super::super) fn push_records(
        &mut self,
        (name, topic_id): (&TopicPartition, Uuid),
        place: Place,
        size: usize,
    ) -> Option<&mut [u8]> {
        let name_size = u8::try_from(name.topic.len()).ok()?;
        let batches_size = u32::try_from(size).ok()?;
        let mut out = self.reserve(RECORDS_OVERHEAD + name.topic.len() + size)?;
        out.put_u8(if place.is_first { FIRST_RECORDS } else { RECORDS });
        out.put_slice(&topic_id.0);
        out.put_i32(name.partition);
        out.put_u8(name_size);
        out.put_slice(name.topic.as_bytes());
        out.put_i64(place.segment);
        out.put_u64(place.position);
        out.put_u32(batches_size);
        Some(out)
    }

    /// Adds a void entry to the frame. Returns false if it does not fit.
    pub(super) fn push_void(&mut self, void: &Void) -> bool {
        let Some(mut out) = self.reserve(VOID_SIZE) else { return false };
        out.put_u8(VOID);
        out.put_slice(&void.log.topic_id.0);
        out.put_i32(void.log.partition);
        out.put_i64(void.offsets.start);
        out.put_i64(void.offsets.end);
        true
    }

    /// Completes the frame with its header and checksum. Returns the bytes to write, padded to a multiple of `block`.
    pub(super) fn finish(&mut self, header: Header, block: usize) -> &[u8] {
        let (size, bytes) = (self.size, self.buffer.bytes());
        let mut out = &mut bytes[CHECKSUMMED_FROM..HEADER_SIZE];
        out.put_slice(&header.journal_id.0);
        out.put_u64(header.sequence);
        out.put_u64(header.tail);
        out.put_u64(header.file_size);
        out.put_u32(u32::try_from(size - HEADER_SIZE).expect("a frame is bounded"));
        let crc = crc32c(&bytes[CHECKSUMMED_FROM..size]);
        let mut out = &mut bytes[..CHECKSUMMED_FROM];
        out.put_slice(&MAGIC);
        out.put_u32(crc);
        let padded = size.next_multiple_of(block);
        bytes[size..padded].fill(0);
        &bytes[..padded]
    }
}

/// A frame (a group of entries written together) as it was read from the journal file.
#[derive(Debug, Clone, Copy)]
pub(super) struct Frame<'a> {
    pub(super) header: Header,
    crc: u32,
    checksummed: &'a [u8],
}

impl<'a> Frame<'a> {
    /// The frame that `bytes` begin with. Its checksum is not verified.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut rest = bytes.strip_prefix(&MAGIC)?;
        let crc = rest.try_get_u32().ok()?;
        let header = Header {
            journal_id: get_uuid(&mut rest)?,
            sequence: rest.try_get_u64().ok()?,
            tail: rest.try_get_u64().ok()?,
            file_size: rest.try_get_u64().ok()?,
        };
        let size = HEADER_SIZE.checked_add(rest.try_get_u32().ok()?.try_into().ok()?)?;
        let checksummed = bytes.get(CHECKSUMMED_FROM..size).filter(|_| size <= FRAME_SIZE_MAX)?;
        Some(Self { header, crc, checksummed })
    }

    pub(super) fn is_intact(&self) -> bool {
        crc32c(self.checksummed) == self.crc
    }

    /// Parses the frame's entries. `None` if any of them is malformed.
    pub(super) fn entries(&self) -> Option<Vec<Entry<'a>>> {
        let mut rest = &self.checksummed[HEADER_SIZE - CHECKSUMMED_FROM..];
        let mut entries = Vec::new();
        while !rest.is_empty() {
            entries.push(get_entry(&mut rest)?);
        }
        Some(entries)
    }
}

fn get_uuid(rest: &mut &[u8]) -> Option<Uuid> {
    Some(Uuid(rest.split_off(..16)?.try_into().ok()?))
}

fn get_entry<'a>(rest: &mut &'a [u8]) -> Option<Entry<'a>> {
    let kind = rest.try_get_u8().ok()?;
    let log = TopicIdPartition { topic_id: get_uuid(rest)?, partition: rest.try_get_i32().ok()? };
    match kind {
        VOID => {
            let offsets = rest.try_get_i64().ok()?..rest.try_get_i64().ok()?;
            Some(Entry::Void(Void { log, offsets }))
        }
        RECORDS | FIRST_RECORDS => {
            let name_size = usize::from(rest.try_get_u8().ok()?);
            let topic = std::str::from_utf8(rest.split_off(..name_size)?).ok()?;
            let place = Place {
                segment: rest.try_get_i64().ok()?,
                position: rest.try_get_u64().ok()?,
                is_first: kind == FIRST_RECORDS,
            };
            let size: usize = rest.try_get_u32().ok()?.try_into().ok()?;
            let batches = rest.split_off(..size)?;
            // The name becomes a path.
            (!topic.contains('/')).then_some(Entry::Records { log, topic, place, batches })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::Golden;

    const LOG: TopicIdPartition = TopicIdPartition { topic_id: Uuid([2; 16]), partition: 3 };
    const HEADER: Header =
        Header { journal_id: Uuid([1; 16]), sequence: 9, tail: 4, file_size: 1 << 20 };

    fn sample() -> (Vec<u8>, Vec<Entry<'static>>) {
        let mut builder = FrameBuilder::new();
        builder.clear(ALIGNMENT);
        let name = TopicPartition { topic: "orders".into(), partition: LOG.partition };
        let mut entries = Vec::new();
        for (is_first, position) in [(true, 0), (false, 3)] {
            let place = Place { segment: 5, position, is_first };
            builder.push_records((&name, LOG.topic_id), place, 3).unwrap().copy_from_slice(b"abc");
            entries.push(Entry::Records { log: LOG, topic: "orders", place, batches: b"abc" });
            assert!(builder.push_records((&name, LOG.topic_id), place, ALIGNMENT).is_none());
        }
        let void = Void { log: LOG, offsets: 6..Offset::MAX };
        assert!(builder.push_void(&void));
        entries.push(Entry::Void(void));
        let size = builder.size();
        let padded = builder.finish(HEADER, ALIGNMENT);
        assert_eq!(padded.len(), ALIGNMENT);
        (padded[..size].to_vec(), entries)
    }

    #[test]
    fn a_frame_matches_its_golden_bytes() {
        let (bytes, entries) = sample();
        let frame = Frame::parse(&bytes).unwrap();
        assert!(frame.is_intact());
        assert_eq!((frame.header, frame.entries()), (HEADER, Some(entries)));
        Golden::new("log-journal").with_bytes("frame", "each kind of entry", &bytes).check();
    }

    #[test]
    fn any_changed_or_missing_byte_is_noticed() {
        let (bytes, _) = sample();
        for index in 0..bytes.len() {
            assert!(Frame::parse(&bytes[..index]).is_none(), "cut at {index}");
            let mut changed = bytes.clone();
            changed[index] ^= 0x81;
            let Some(frame) = Frame::parse(&changed) else { continue };
            assert!(!frame.is_intact(), "changed at {index}");
            // Whatever the bytes are, reading them does not panic.
            let _ = frame.entries();
        }
    }
}
