//! Fills one page with the matching records of fetched batches, within its limits of time and size.

use std::ops::Range;
use std::time::Instant;

use bytes::Bytes;
use schemars::JsonSchema;
use serde::Serialize;

use super::{DecodedRecord, Filter};
use crate::client::ConsumedRecord;
use crate::net::BoxFuture;
use crate::record::{self, Batch, Record, Refusal};
use crate::schema::{Decoded, Decoder, looks_framed};
use crate::types::{Offset, time};

/// A page of search results ends once its records have this many bytes.
const SIZE_MAX: usize = 4 << 20;
/// The limit on the headers of one record in a search. An empty header takes two bytes in a batch, but over a
/// hundred in a response.
const HEADERS_MAX: usize = 50_000;
/// The limit on the estimated matching steps ([`Filter::work`]) for one record. That many steps take a second or two at
/// worst, which is how far a page may overrun its deadline.
const WORK_MAX: usize = 64 << 20;
const WARNINGS_MAX: usize = 20;
const NO_REGISTRY: &str = "this looks like Confluent's wire format; set schema.registry.url";

/// How much was scanned for one page of records, and how much is left.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub struct ScanProgress {
    pub(crate) scanned_records: usize,
    /// The decompressed size of the keys, values and headers of the scanned records.
    pub scanned_bytes: usize,
    /// The number of offsets scanned, including transaction markers and gaps left by compaction.
    pub(crate) scanned_offsets: Offset,
    /// The number of records with a key or value that could not be decoded. Such a key or value was searched as raw bytes.
    pub(crate) undecoded_records: usize,
    /// The number of offsets from the cursor to the end, summed over all partitions being read.
    pub remaining_offsets: Offset,
}

#[derive(Debug)]
pub struct Found {
    pub partition: i32,
    pub record: ConsumedRecord,
    /// The key and the value, decoded with their schemas. Each is `None` if it was not decoded.
    pub decoded: [Option<Result<Decoded, String>>; 2],
}

/// The parameters for filling one page of results: the topic, the filter, the decoder and the limits.
#[derive(Debug)]
pub struct Scan<'a> {
    pub topic: &'a str,
    pub filter: Filter,
    pub decoder: Option<Decoder>,
    pub limit: usize,
    /// The limit on a batch's decompressed size; larger batches are skipped with a warning. `None` for a plain
    /// read, which returns every record or fails.
    pub batch_size_max: Option<usize>,
    /// The time at which the page ends. It applies only after at least one offset was scanned, so that every
    /// page makes progress.
    pub deadline: Instant,
}

#[derive(Debug, Default)]
pub struct Page {
    pub records: Vec<Found>,
    pub progress: ScanProgress,
    pub warnings: Vec<String>,
    /// A partition that failed or did not answer, and so is missing from this page.
    pub unreadable_partition: Option<i32>,
    has_warned_of_undecoded: bool,
    size: usize,
}

impl Page {
    pub fn is_complete(&self, scan: &Scan<'_>) -> bool {
        self.records.len() >= scan.limit
            || self.size >= SIZE_MAX
            || self.warnings.len() >= WARNINGS_MAX
            || (self.progress.scanned_offsets > 0 && time::now() >= scan.deadline)
    }

    /// Scans the records of `batches` that lie in `offsets`. Returns the first offset that was not scanned.
    pub fn scan<'a>(
        &'a mut self,
        scan: &'a Scan<'a>,
        partition: i32,
        batches: &'a [Bytes],
        mut offsets: Range<Offset>,
    ) -> BoxFuture<'a, Result<Offset, Refusal>> {
        Box::pin(async move {
            for bytes in batches {
                let (batch, _) = Batch::split_first(bytes)?;
                self.pass(&mut offsets, batch.header.base_offset);
                if offsets.is_empty() || self.is_complete(scan) {
                    return Ok(offsets.start);
                }
                match self.scan_batch(scan, partition, &batch, &mut offsets).await {
                    Ok(true) => {}
                    Ok(false) => return Ok(offsets.start),
                    Err(reason) if scan.batch_size_max.is_none() => return Err(reason),
                    Err(reason) => self.warnings.push(format!(
                        "skipped offsets {} to {} of partition {partition}: {reason}; use `kontiki consume`",
                        offsets.start,
                        batch.header.last_offset()
                    )),
                }
                self.pass(&mut offsets, batch.header.next_offset());
            }
            self.pass(&mut offsets, Offset::MAX);
            Ok(offsets.start)
        })
    }

    fn pass(&mut self, offsets: &mut Range<Offset>, to: Offset) {
        let passed = (to.min(offsets.end) - offsets.start).max(0);
        offsets.start += passed;
        self.progress.scanned_offsets = self.progress.scanned_offsets.saturating_add(passed);
    }

    /// Scans the records of one batch that lie in `offsets`. Returns false if the page was complete before the
    /// end of the batch.
    async fn scan_batch(
        &mut self,
        scan: &Scan<'_>,
        partition: i32,
        batch: &Batch<'_>,
        offsets: &mut Range<Offset>,
    ) -> Result<bool, Refusal> {
        let (size_max, headers_max) = scan
            .batch_size_max
            .map_or((record::DECOMPRESSED_SIZE_MAX, usize::MAX), |it| (it, HEADERS_MAX));
        let records = record::records(batch, size_max)?;
        for record in records.iter_bounded(headers_max) {
            let record = record?;
            if offsets.contains(&record.offset) {
                if self.is_complete(scan) {
                    return Ok(false);
                }
                self.scan_record(scan, partition, &record).await;
                self.pass(offsets, record.offset + 1);
            }
        }
        Ok(true)
    }

    async fn scan_record(&mut self, scan: &Scan<'_>, partition: i32, record: &Record<'_>) {
        let (size, offset) = (size_of(record), record.offset);
        self.progress.scanned_records += 1;
        self.progress.scanned_bytes += size;
        if !scan.filter.matches_key(record.key) {
            return;
        }
        let parts = match &scan.decoder {
            Some(decoder) => DecodedRecord::of_borrowed(decoder, scan.topic, record).await,
            None => DecodedRecord::default(),
        };
        if scan.filter.work(record, &parts) > WORK_MAX {
            return self.warnings.push(format!(
                "skipped offset {offset} of partition {partition}: it is too large for this search; shorten the search, or use `kontiki consume`"
            ));
        }
        let is_match = scan.filter.matches_content(record, &parts);
        let mut decoded =
            [parts.key, parts.value].map(|part| part.map(|it| it.map_err(|it| it.to_string())));
        if scan.decoder.is_some() && decoded[1].is_none() && record.value.is_some_and(looks_framed)
        {
            decoded[1] = Some(Err(NO_REGISTRY.to_owned()));
        }
        if let Some(error) = decoded.iter().flatten().find_map(|it| it.as_ref().err()) {
            self.progress.undecoded_records += 1;
            // A record that is returned shows its own error.
            if !is_match {
                self.warn_of_undecoded(error);
            }
        }
        if !is_match {
            return;
        }
        // JSON may take six bytes for one.
        if scan.batch_size_max.is_some_and(|max| size > max / 4) {
            return self.warnings.push(format!(
                "left out offset {offset} of partition {partition}: it has {size} bytes; use `kontiki consume`"
            ));
        }
        let texts = decoded.iter().flatten();
        let texts = texts.map(|it| it.as_ref().map_or_else(String::len, |it| it.json.len()));
        self.size += size + 32 * record.headers.len() + texts.sum::<usize>();
        // A slice would keep the buffer of its whole fetch.
        let record = ConsumedRecord::new(record, Bytes::copy_from_slice);
        self.records.push(Found { partition, record, decoded });
    }

    fn warn_of_undecoded(&mut self, error: &str) {
        const WARNING: &str = "matches may be missing, because some records cannot be decoded";
        if !std::mem::replace(&mut self.has_warned_of_undecoded, true) {
            self.warnings.push(format!("{WARNING}: {error}"));
        }
    }
}

fn size_of(record: &Record<'_>) -> usize {
    let size = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record.headers.iter().map(|(name, value)| name.len() + size(*value));
    size(record.key) + size(record.value) + headers.sum::<usize>()
}
