//! Finds the readable records of a damaged partition, for `kontiki restore --partial`. Lost offsets stay unused.
//!
//! Invariant: no aborted record becomes committed. If a transaction is open where records are lost, its marker
//! may be lost too, and the producer's next marker would then decide it. The earlier records of such a
//! transaction are therefore left out.

use std::collections::BTreeMap;
use std::ops::Range;

use super::check::Check;
use super::manifest::{DataFile, Partition};
use super::store::undamaged;
use super::verify::FileReader;
use super::{Result, some_of};
use crate::metadata::tier::Part;
use crate::record::{BatchHeader, batches};
use crate::types::text::count;
use crate::types::{Offset, ProducerId};

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Salvage {
    /// The partition's readable tiered objects, in offset order.
    pub(super) objects: Vec<Part>,
    pub(super) largest_batch: usize,
    /// The producer id and offset range of each transaction whose outcome is unknown, because its marker may be lost.
    undecided: Vec<(ProducerId, Range<Offset>)>,
}

impl Salvage {
    pub(super) fn leaves_out(&self, batch: &BatchHeader) -> bool {
        let mut undecided = self.undecided.iter();
        undecided.any(|(id, range)| *id == batch.producer_id && range.contains(&batch.base_offset))
    }
}

/// The state of a scan over a damaged partition's readable batches, in offset order.
#[derive(Debug, Clone, Default)]
struct Scan {
    kept: Salvage,
    /// The scan position: every lower offset has been read or is recorded as lost.
    end: Offset,
    lost: Vec<Range<Offset>>,
    /// The first offsets of the open transactions.
    open: BTreeMap<ProducerId, Offset>,
}

impl Scan {
    fn add(&mut self, batch: &BatchHeader) {
        if batch.is_control() {
            self.open.remove(&batch.producer_id);
        } else if batch.is_transactional() {
            self.open.entry(batch.producer_id).or_insert(batch.base_offset);
        }
        self.kept.largest_batch = self.kept.largest_batch.max(batch.size);
        self.end = self.end.max(batch.next_offset());
    }

    fn lose_up_to(&mut self, end: Offset) {
        if end > self.end {
            self.give_up_transactions();
            let start = self.lost.pop_if(|it| it.end == self.end).map_or(self.end, |it| it.start);
            self.lost.push(start..end);
            self.end = end;
        }
    }

    fn give_up_transactions(&mut self) {
        let open = std::mem::take(&mut self.open).into_iter();
        self.kept.undecided.extend(open.map(|(id, first)| (id, first..self.end)));
    }

    /// Scans a data file. Returns the file if it is intact, its prefix before the damage, or `None` if nothing is usable.
    /// Batches up to `tiered_end` are skipped, because the tiered objects supply them.
    fn add_file(
        &mut self,
        check: &Check<'_>,
        file: &DataFile,
        tiered_end: Offset,
    ) -> Result<Option<DataFile>> {
        let mut sound = DataFile { is_prefix: true, ..file.clone() };
        let Some(mut reader) = undamaged(FileReader::open(check.store, &sound))? else {
            return Ok(None);
        };
        let mut scan = self.clone();
        (sound.size, sound.end_offset) = (0, 0);
        while let Some(next) = undamaged(reader.next_batch())? {
            let Some((batch, _)) = next else {
                *self = Self { end: scan.end.max(file.end_offset), ..scan };
                return Ok(Some(file.clone()));
            };
            // The CRC of a batch does not cover its offset.
            if !(sound.end_offset..file.end_offset).contains(&batch.base_offset) {
                return Ok(None);
            }
            if batch.next_offset() > tiered_end {
                scan.add(&batch);
            }
            check.observer.advance(batch.size as u64);
            (sound.size, sound.end_offset) = (sound.size + batch.size as u64, batch.next_offset());
        }
        // If only the file's checksum shows the damage, it may be in any batch.
        if sound.size == file.size {
            return Ok(None);
        }
        *self = scan;
        Ok(Some(DataFile { checksum: reader.checksum(), ..sound }))
    }

    fn loss(&self, is_compacted: bool) -> Option<String> {
        let ranges: Vec<_> =
            self.lost.iter().map(|it| format!("{} to {}", it.start, it.end - 1)).collect();
        let (is_lost, undecided) = (!ranges.is_empty(), self.kept.undecided.len());
        let sentences = [
            is_lost.then(|| format!("offsets {} are unreadable", some_of(&ranges))),
            (is_lost && is_compacted).then(|| "old values and deleted keys can return".to_owned()),
            (undecided > 0).then(|| {
                format!(
                    "records of {} with an unknown outcome are left out",
                    count(undecided, "transaction")
                )
            }),
        ];
        sentences.into_iter().flatten().reduce(|all, it| all + "; " + &it)
    }
}

/// Reads a whole damaged partition, and reduces `partition.files` to their intact parts. Returns what is readable, and a
/// description of the loss, if any.
pub(super) fn salvage(
    check: &Check<'_>,
    (number, partition): (i32, &mut Partition),
    is_compacted: bool,
) -> Result<(Salvage, Option<String>)> {
    let mut scan = Scan { end: partition.start_offset, ..Scan::default() };
    if let Some(root) = partition.root {
        let objects = check.store.objects()?;
        let traced = objects.run(|it| {
            Box::pin(async move { it.trace_objects(root, number, is_compacted).await })
        })?;
        for part in traced.into_iter().filter(|it| it.end > partition.start_offset) {
            let Some(bytes) = undamaged(objects.read(part, number))? else { continue };
            scan.lose_up_to(part.base);
            batches(&bytes).flatten().for_each(|it| scan.add(&it.header));
            scan.kept.objects.push(part);
            check.observer.advance(part.size);
        }
        scan.lose_up_to(root.end);
    }
    for file in std::mem::take(&mut partition.files) {
        let sound = scan.add_file(check, &file, partition.tiered_end())?;
        partition.files.extend(sound);
        scan.lose_up_to(file.end_offset);
    }
    // The restore aborts these.
    scan.open.retain(|id, _| partition.open.iter().all(|it| it.producer_id != *id));
    scan.give_up_transactions();
    let loss = scan.loss(is_compacted);
    Ok((scan.kept, loss))
}
