//! Restores one partition from a backup: turns its tiered storage objects and data files into the batches to import,
//! and finds where an earlier restore stopped.
//!
//! The batches depend only on the backup's contents, so a restore can resume without keeping any state.

use std::{slice, vec};

use bytes::Bytes;

use super::limits::RequestLimit;
use super::manifest::{DataFile, Partition};
use super::store::Store;
use super::verify::FileReader;
use super::{Observer, Result};
use crate::client::{Admin, LogRead, LogReader};
use crate::metadata::tier::Part;
use crate::record::{
    Batch, BatchBuilder, BatchHeader, Compression, EndMarker, assign_offset, batches, end_marker,
    set_producer_id,
};
use crate::types::{LeaderEpoch, Offset, RESTORED_PRODUCER, TimestampMs, TopicIdPartition};

/// The end offset after a restore: each open transaction takes one more offset for its abort marker.
pub(super) fn restored_end(partition: &Partition) -> Offset {
    partition.end_offset.saturating_add(Offset::try_from(partition.open.len()).unwrap_or(0))
}

/// The batches of a restored partition, in order.
pub(super) struct Batches<'a> {
    store: &'a Store,
    partition: &'a Partition,
    taken_ms: TimestampMs,
    number: i32,
    /// The offset at which the restore resumes. Tiered storage objects that end at or below it are not read.
    from: Offset,
    /// The tiered objects that remain to be read. `None` until their list has been read from the root object.
    objects: Option<vec::IntoIter<Part>>,
    /// The unread bytes of the current tiered object.
    object: Bytes,
    files: slice::Iter<'a, DataFile>,
    file: Option<FileReader>,
    next_offset: Offset,
}

impl<'a> Batches<'a> {
    /// Creates the sequence of batches that restores one partition from a backup. Batches below offset `from` may be
    /// skipped.
    pub(super) fn new(
        store: &'a Store,
        (number, partition): (i32, &'a Partition),
        taken_ms: TimestampMs,
        from: Offset,
    ) -> Self {
        Self {
            store,
            partition,
            taken_ms,
            number,
            from,
            objects: None,
            object: Bytes::new(),
            files: partition.files.iter(),
            file: None,
            next_offset: if partition.salvage.is_some() { 0 } else { partition.tiered_end() },
        }
    }

    fn next_tiered(&mut self) -> Result<Option<Vec<u8>>> {
        let Some(root) = self.partition.root.filter(|root| root.end > self.from) else {
            return Ok(None);
        };
        if self.objects.is_none() {
            let mut parts = match &self.partition.salvage {
                Some(salvage) => salvage.objects.clone(),
                None => self.store.objects()?.find(vec![(self.number, root)])?.remove(0)?,
            };
            parts.retain(|part| part.end > self.from.max(self.partition.start_offset));
            self.objects = Some(parts.into_iter());
        }
        if self.object.is_empty() {
            let Some(part) = self.objects.as_mut().and_then(Iterator::next) else {
                return Ok(None);
            };
            self.object = self.store.objects()?.read(part, self.number)?;
        }
        let size = Batch::split_first(&self.object)?.0.bytes.len();
        Ok(Some(self.object.split_to(size).to_vec()))
    }

    fn next_batch(&mut self) -> Result<Option<(BatchHeader, Vec<u8>)>> {
        let stored = self.next_kept()?;
        let Some(mut bytes) = stored.or_else(|| self.next_closing()) else { return Ok(None) };
        let producer_id = BatchHeader::parse(&bytes)?.producer_id;
        if producer_id >= 0 {
            set_producer_id(&mut bytes, producer_id | RESTORED_PRODUCER);
        }
        let header = BatchHeader::parse(&bytes)?;
        self.next_offset = header.next_offset();
        Ok(Some((header, bytes)))
    }

    fn next_kept(&mut self) -> Result<Option<Vec<u8>>> {
        let Some(salvage) = &self.partition.salvage else { return self.next_stored() };
        while let Some(bytes) = self.next_stored()? {
            let header = BatchHeader::parse(&bytes)?;
            // Objects that were found without their list can overlap others.
            if header.base_offset >= self.next_offset && !salvage.leaves_out(&header) {
                return Ok(Some(bytes));
            }
        }
        Ok(None)
    }

    fn next_stored(&mut self) -> Result<Option<Vec<u8>>> {
        if let Some(bytes) = self.next_tiered()? {
            return Ok(Some(bytes));
        }
        let (header, bytes) = loop {
            if let Some(file) = &mut self.file
                && let Some(batch) = file.next_batch()?
            {
                if batch.0.next_offset() > self.partition.tiered_end() {
                    break batch;
                }
                continue;
            }
            self.file = self.files.next().map(|it| FileReader::open(self.store, it)).transpose()?;
            if self.file.is_none() {
                return Ok(None);
            }
        };
        if self.partition.rolled_back.binary_search(&header.base_offset).is_ok()
            && let Some(marker) = end_marker(&Batch { header, bytes: &bytes })?
        {
            let abort = EndMarker { commits: false, ..marker };
            let abort =
                abort.batch(header.producer_id, header.producer_epoch, header.max_timestamp_ms);
            return Ok(Some(at_offset(abort, header.base_offset)));
        }
        Ok(Some(bytes))
    }

    /// The next of the batches that follow the stored records: an empty batch if the records stop below the end offset, then
    /// an abort marker for each open transaction.
    fn next_closing(&self) -> Option<Vec<u8>> {
        let end = self.partition.end_offset;
        let Ok(index) = usize::try_from(self.next_offset - end) else {
            return Some(at_offset(BatchBuilder::new(Compression::None).build(), end - 1));
        };
        let open = self.partition.open.get(index)?;
        let abort = EndMarker { commits: false, coordinator_epoch: 0 };
        let abort = abort.batch(open.producer_id, open.producer_epoch, self.taken_ms);
        Some(at_offset(abort, self.next_offset))
    }

    /// Imports the batches from offset `end` onwards into the target partition, whose log end offset is `end`.
    pub(super) async fn import(
        mut self,
        admin: &Admin,
        limit: RequestLimit,
        (topic, partition): (&str, i32),
        mut end: Offset,
        observer: &dyn Observer,
    ) -> Result<()> {
        let (mut request, mut request_end) = (Vec::new(), end);
        loop {
            let next = self.next_batch()?;
            let is_due =
                next.as_ref().is_none_or(|it| request.len() + it.0.size > limit.content_size());
            if is_due && !request.is_empty() {
                admin.import(topic, partition, std::mem::take(&mut request).into(), end).await?;
                end = request_end;
            }
            let Some((header, bytes)) = next else { return Ok(()) };
            observer.advance(header.size as u64);
            if header.next_offset() > end {
                request.extend_from_slice(&bytes);
                request_end = header.next_offset();
            }
        }
    }

    /// Returns true if the existing partition `id`, with offsets `start` to `end`, holds only a prefix of the batches
    /// being restored. Offsets below `self.from` are not compared.
    pub(super) async fn begin_with(
        mut self,
        reader: &LogReader,
        id: TopicIdPartition,
        (start, end): (Offset, Offset),
        observer: &dyn Observer,
    ) -> Result<bool> {
        // Records below the log start cannot be imported again.
        if end > restored_end(self.partition) || start > self.partition.start_offset {
            return Ok(false);
        }
        let (mut position, mut ahead) = (start.max(self.from), None::<BatchHeader>);
        while position < end {
            let LogRead::Batches(bytes) = reader.read(id, position, LeaderEpoch::NONE).await?
            else {
                return Ok(false);
            };
            for found in batches(&bytes) {
                let found = found?.header;
                let expected = loop {
                    match ahead.filter(|it| it.base_offset >= found.base_offset) {
                        Some(header) => break header,
                        None => ahead = self.next_batch()?.map(|it| it.0),
                    }
                    if ahead.is_none() {
                        return Ok(false);
                    }
                };
                if !is_copy_of(&found, &expected) {
                    return Ok(false);
                }
                position = found.next_offset();
            }
            observer.advance(bytes.len() as u64);
        }
        Ok(true)
    }
}

fn at_offset(mut batch: Vec<u8>, offset: Offset) -> Vec<u8> {
    assign_offset(&mut batch, offset, LeaderEpoch::NONE);
    batch
}

/// Returns true if `found` is the batch `expected`, its compacted remainder, or the empty batch with which a new leader
/// covers the offset gap before it.
fn is_copy_of(found: &BatchHeader, expected: &BatchHeader) -> bool {
    if found.next_offset() <= expected.base_offset {
        return found.record_count == 0 && found.producer_id < 0;
    }
    let is_compacted = found.record_count < expected.record_count
        || (found.has_delete_horizon() && found.producer_id == expected.producer_id);
    (found.base_offset, found.last_offset()) == (expected.base_offset, expected.last_offset())
        && (found.crc == expected.crc || is_compacted)
}
