//! Data objects: unchanged batches, then an index of their blocks, then the size of that index in four bytes.

use std::borrow::Cow;
use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Corrupt, size_of_bytes, verify};
use crate::codec::Envelope;
use crate::metadata::tier::{ObjectId, Part, RESTORED_EPOCH};
use crate::record::{Batch, BatchHeader, assign_offset, batches, gap_batch, set_producer_id};
use crate::storage::Aborted;
use crate::types::{LeaderEpoch, Offset, ProducerId, RESTORED_PRODUCER, TimestampMs};

/// The maximum bytes of batches in a data object, and in one of its blocks (`BLOCK_SIZE`), unless a single batch is
/// larger.
pub const OBJECT_SIZE: usize = if cfg!(feature = "simulation") { 1200 } else { 32 << 20 };
pub const BLOCK_SIZE: usize = if cfg!(feature = "simulation") { 300 } else { 1 << 20 };
/// The maximum number of aborted transactions in one block. A fetch returns those of one block, in memory that it has
/// not reserved.
const ABORTED_MAX: usize = 500;
const FOOTER_SIZE: usize = size_of::<u32>();

const ENVELOPE: Envelope =
    Envelope { what: "index of an object", magic: *b"KTti", version: 1, size_max: 1 << 28 };

/// A sorted list of aborted transactions, each as producer id, offset of the abort marker, and first offset.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AbortedRanges(Vec<(ProducerId, Offset, Offset)>);

impl AbortedRanges {
    pub(crate) fn new(aborted: &[Aborted]) -> Self {
        let mut ranges = Self::default();
        aborted.iter().for_each(|it| ranges.add((it.producer_id, it.last_offset, it.first_offset)));
        ranges
    }

    fn add(&mut self, range: (ProducerId, Offset, Offset)) {
        if let Err(at) = self.0.binary_search(&range) {
            self.0.insert(at, range);
        }
    }

    /// The aborted transaction to which the records of this batch belong, if any.
    fn find(&self, header: &BatchHeader) -> Option<(ProducerId, Offset, Offset)> {
        let (producer, offset) = (header.producer_id, header.base_offset);
        let has_records =
            header.is_transactional() && !header.is_control() && header.record_count > 0;
        let found = self.0.get(self.0.partition_point(|it| (it.0, it.1) < (producer, offset)));
        found.copied().filter(|it| has_records && it.0 == producer && it.2 <= offset)
    }

    /// The aborted transactions that overlap `offsets`.
    pub fn within(&self, offsets: Range<Offset>) -> Vec<Aborted> {
        let overlapping = self.0.iter().filter(|it| it.1 >= offsets.start && it.2 < offsets.end);
        let aborted = |&(producer_id, last_offset, first_offset)| Aborted {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset: first_offset,
        };
        overlapping.map(aborted).collect()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockEntry {
    /// The offset after the block's last batch.
    pub end: Offset,
    position: u32,
    pub size: u32,
    crc: u32,
    pub max_timestamp_ms: TimestampMs,
    /// The aborted transactions that have batches in this block, even if their markers are elsewhere.
    pub aborted: AbortedRanges,
    /// True if the block's object belongs to a backup that a restored partition reads in place. Its batches then get
    /// new leader epochs and producer ids when read. Copied from `ObjectId::is_restored`.
    #[serde(skip)]
    is_restored: bool,
}

impl BlockEntry {
    /// The byte range of this block within its object.
    pub fn range(&self) -> Range<usize> {
        self.position as usize..self.position as usize + self.size as usize
    }

    /// Verifies the block's `bytes` and returns its batches. For a restored partition, their leader epochs and producer
    /// ids are rewritten.
    pub fn open<'a>(&self, bytes: &'a [u8]) -> Result<Cow<'a, [u8]>, Corrupt> {
        verify(bytes, self.size, self.crc)?;
        if !self.is_restored {
            return Ok(bytes.into());
        }
        let (mut restored, mut position) = (bytes.to_vec(), 0);
        for batch in batches(bytes) {
            let header = batch.map_err(Corrupt::because)?.header;
            let batch = &mut restored[position..position + header.size];
            assign_offset(batch, header.base_offset, RESTORED_EPOCH);
            if header.producer_id >= 0 {
                set_producer_id(batch, header.producer_id | RESTORED_PRODUCER);
            }
            position += header.size;
        }
        Ok(restored.into())
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    pub blocks: Vec<BlockEntry>,
}

impl Index {
    /// The byte range of the block index at the end of the data object that `part` refers to.
    pub fn range(part: &Part) -> Range<u64> {
        part.size..part.size + u64::from(part.index_size)
    }

    pub fn of(part: &Part, bytes: &[u8]) -> Result<Self, Corrupt> {
        verify(bytes, part.index_size, part.index_crc)?;
        let sealed = &bytes[..bytes.len().saturating_sub(FOOTER_SIZE)];
        let mut index: Self = ENVELOPE.open(sealed).map_err(Corrupt::because)?;
        for block in index.blocks.iter_mut().filter(|_| part.id.is_restored) {
            block.is_restored = true;
            block.aborted.0.iter_mut().for_each(|range| range.0 |= RESTORED_PRODUCER);
            block.aborted.0.sort_unstable();
        }
        Ok(index)
    }

    /// Decodes the index at the end of a data object, without verifying it against a `Part` that refers to the object.
    pub fn decode(object: &[u8]) -> Result<Self, Corrupt> {
        let sealed = object.split_last_chunk().and_then(|(rest, size)| {
            rest.get(rest.len().checked_sub(u32::from_be_bytes(*size) as usize)?..)
        });
        ENVELOPE.open(sealed.unwrap_or_default()).map_err(Corrupt::because)
    }

    /// Builds the `Part` that refers to the data object with this index, whose encoding is `bytes`. `None` if the index
    /// has no blocks.
    pub fn summary(
        &self,
        id: ObjectId,
        bytes: &[u8],
        base: Offset,
        epochs: [LeaderEpoch; 2],
        written_ms: TimestampMs,
    ) -> Option<Part> {
        let last = self.blocks.last()?;
        let max_timestamp_ms = self.blocks.iter().map(|it| it.max_timestamp_ms).max()?;
        Some(Part {
            id,
            base,
            end: last.end,
            epochs,
            size: last.range().end as u64,
            count: 1,
            max_timestamp_ms,
            age_base_ms: if max_timestamp_ms >= 0 { max_timestamp_ms } else { written_ms },
            index_size: size_of_bytes(bytes),
            index_crc: crc32c::crc32c(bytes),
        })
    }

    /// The position, in this data object's index, of the first block of batches that ends after `offset`.
    pub fn position(&self, offset: Offset) -> usize {
        self.blocks.partition_point(|block| block.end <= offset)
    }
}

/// A whole data object that was verified.
#[derive(Debug)]
pub struct Object {
    bytes: Bytes,
    index: Index,
}

impl Object {
    pub fn of(part: &Part, bytes: Bytes) -> Result<Self, Corrupt> {
        let tail = usize::try_from(part.size).ok().and_then(|size| bytes.get(size..));
        let index = Index::of(part, tail.unwrap_or_default())?;
        let mut restored = Vec::with_capacity(if part.id.is_restored { bytes.len() } else { 0 });
        for block in &index.blocks {
            if let Cow::Owned(batches) = block.open(bytes.get(block.range()).unwrap_or_default())? {
                restored.extend(batches);
            }
        }
        Ok(Self { bytes: if part.id.is_restored { restored.into() } else { bytes }, index })
    }

    /// The bytes of all record batches of the object, without its index.
    pub fn batches(&self) -> Bytes {
        self.bytes.slice(..self.index.blocks.last().map_or(0, |last| last.range().end))
    }

    /// Starts a new object at offset `base`, with this object's batches that end at or before `end`.
    pub fn copy(&self, base: Offset, end: Offset) -> ObjectBuilder {
        let mut copy = ObjectBuilder::new(base, self.bytes.len());
        for (bytes, aborted) in self.blocks() {
            let earlier = batches(bytes).flatten().filter(|it| it.header.next_offset() <= end);
            earlier.for_each(|batch| copy.push(&batch, aborted));
        }
        copy
    }

    /// The batches and the aborted transactions of each block.
    pub fn blocks(&self) -> impl Iterator<Item = (&[u8], &AbortedRanges)> {
        self.index.blocks.iter().map(|block| (&self.bytes[block.range()], &block.aborted))
    }
}

#[derive(Debug)]
pub struct ObjectBuilder {
    base: Offset,
    bytes: Vec<u8>,
    index: Index,
    epochs: [LeaderEpoch; 2],
}

impl ObjectBuilder {
    /// Starts an empty data object at offset `base`. Its first batch may begin above `base` after compaction, or below
    /// it after a record deletion.
    pub fn new(base: Offset, size_hint: usize) -> Self {
        // glibc maps a buffer above 32 MiB by itself, and frees its pages. A smaller one stays in the arena of each thread.
        let size = if size_hint > BLOCK_SIZE { size_hint.max(OBJECT_SIZE) } else { size_hint };
        let bytes = Vec::with_capacity(size + BLOCK_SIZE / 16);
        Self { base, bytes, index: Index::default(), epochs: [LeaderEpoch::NONE; 2] }
    }

    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    pub fn end(&self) -> Offset {
        self.index.blocks.last().map_or(self.base, |last| last.end)
    }

    /// Appends a batch to the object. If the batch belongs to an aborted transaction, `aborted` must include that
    /// transaction.
    pub fn push(&mut self, batch: &Batch<'_>, aborted: &AbortedRanges) {
        let (header, size, blocks) =
            (&batch.header, size_of_bytes(batch.bytes), &mut self.index.blocks);
        let first_epoch = if blocks.is_empty() { header.leader_epoch } else { self.epochs[0] };
        self.epochs = [first_epoch, header.leader_epoch];
        let has_room = |it: &mut BlockEntry| {
            it.size as usize + header.size <= BLOCK_SIZE && it.aborted.0.len() < ABORTED_MAX
        };
        let mut block = blocks.pop_if(has_room).unwrap_or_else(|| BlockEntry {
            end: 0,
            position: size_of_bytes(&self.bytes),
            size: 0,
            crc: 0,
            max_timestamp_ms: -1,
            aborted: AbortedRanges::default(),
            is_restored: false,
        });
        (block.end, block.size) = (header.next_offset(), block.size + size);
        if header.record_count > 0 {
            block.max_timestamp_ms = block.max_timestamp_ms.max(header.max_timestamp_ms);
        }
        aborted.find(header).into_iter().for_each(|range| block.aborted.add(range));
        blocks.push(block);
        self.bytes.extend_from_slice(batch.bytes);
    }

    /// Covers the offsets up to `end` with empty batches.
    pub fn skip_to(&mut self, end: Offset, leader_epoch: LeaderEpoch) {
        while self.end() < end {
            let gap = gap_batch(self.end()..end, leader_epoch);
            let (gap, _) = Batch::split_first(&gap).expect("it was just built");
            self.push(&gap, &AbortedRanges::default());
        }
    }

    /// Appends the index, and returns the `Part` that refers to the object together with its bytes. `None` if it has no
    /// batches. Retention uses `written_ms` if no record has a timestamp.
    pub fn finish(mut self, id: ObjectId, written_ms: TimestampMs) -> Option<(Part, Bytes)> {
        for block in &mut self.index.blocks {
            block.crc = crc32c::crc32c(&self.bytes[block.range()]);
        }
        let mut index = ENVELOPE.seal(&self.index);
        index.extend(size_of_bytes(&index).to_be_bytes());
        let part = self.index.summary(id, &index, self.base, self.epochs, written_ms)?;
        self.bytes.reserve_exact(index.len());
        self.bytes.extend(index);
        Some((part, self.bytes.into()))
    }
}
