//! Merges small batches before a rollback writes them to the source, which accepts one batch per
//! partition per round trip.

use super::logs::{Held, unreadable};
use crate::Result;
use crate::record::{BatchBuilder, Compression, DECOMPRESSED_SIZE_MAX, records};

/// The size limit of a merged batch in bytes, before compression.
const SIZE_MAX: usize = 256 << 10;
/// The most bytes that the batch encoding adds to a record, and to each of its headers.
const OVERHEAD: usize = 40;

/// Merges consecutive small batches. It never splits a batch, and the same input gives the same output, so the source
/// recognizes a repeated write as a duplicate.
pub(super) struct Merger {
    size_max: usize,
    open: Option<BatchBuilder>,
}

impl Merger {
    /// Creates a merger for a source whose batch size limit is `batch_size_max`. It fills batches to at most half of
    /// that, in case compression expands the data.
    pub(super) fn new(batch_size_max: usize) -> Self {
        Self { size_max: SIZE_MAX.min(batch_size_max / 2), open: None }
    }

    /// Adds a batch, and returns the batches that are ready to be sent.
    pub(super) fn push(&mut self, held: &Held) -> Result<Vec<Vec<u8>>> {
        let codec = Compression::from_codec(held.header.codec());
        let Some(codec) = codec.filter(|_| held.bytes.len() < self.size_max / 2) else {
            return Ok(self.pass(held));
        };
        let opened = records(&held.batch(), DECOMPRESSED_SIZE_MAX).map_err(unreadable)?;
        let (mut all, mut size, length) =
            (Vec::new(), 0, |it: Option<&[u8]>| it.map_or(0, <[u8]>::len));
        for record in opened.iter() {
            let record = record.map_err(unreadable)?;
            size += OVERHEAD
                + length(record.key)
                + length(record.value)
                + record
                    .headers
                    .iter()
                    .map(|it| OVERHEAD + it.0.len() + length(it.1))
                    .sum::<usize>();
            let headers: Option<Vec<_>> =
                record.headers.iter().map(|it| Some((str::from_utf8(it.0).ok()?, it.1))).collect();
            let Some(headers) = headers.filter(|_| size <= self.size_max) else {
                return Ok(self.pass(held));
            };
            all.push((record, headers));
        }
        let full = self.open.take_if(|open| open.size() + size > self.size_max);
        let open = self.open.get_or_insert_with(|| BatchBuilder::new(codec));
        for (it, headers) in all {
            open.push(it.timestamp_ms, it.key, it.value, &headers);
        }
        Ok(Vec::from_iter(full.map(BatchBuilder::build)))
    }

    fn pass(&mut self, held: &Held) -> Vec<Vec<u8>> {
        self.finish().into_iter().chain([held.bytes.to_vec()]).collect()
    }

    pub(super) fn finish(&mut self) -> Option<Vec<u8>> {
        self.open.take().map(BatchBuilder::build)
    }
}
