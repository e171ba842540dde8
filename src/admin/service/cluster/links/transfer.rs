//! Writes the records of one partition back to the source.
//!
//! The source's end says how many records an earlier attempt wrote. They are compared before anything more is written, so
//! a source that another producer has written to is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::Calls;
use super::logs::{Batches, Held, Side, unreadable};
use super::rollback::ReturnedPartition;
use crate::broker::link::questions::{Answer, Question};
use crate::client::unexpected;
use crate::link::source::WriteLimit;
use crate::protocol::ErrorCode;
use crate::record::{
    DECOMPRESSED_SIZE_MAX, as_produced, batches, end_marker, records, visit_timestamps,
};
use crate::service::cluster::{Error, Result, refused};
use crate::types::{Offset, ProducerId, TopicPartition};

/// Of one call to a broker.
const WRITE_SIZE: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(super) enum Mode {
    /// Fails where a write would, as far as the source has told.
    Check(Option<WriteLimit>),
    Write,
}

/// For each producer, the ranges of its aborted transactions.
pub(super) async fn aborted_batches(
    side: Side<'_>,
    offsets: Range<Offset>,
) -> Result<BTreeMap<ProducerId, Vec<Range<Offset>>>> {
    let (mut log, mut open, mut aborted) =
        (Batches::new(side, offsets), BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    while let Some(held) = log.next().await? {
        let (producer, offset) = (held.header.producer_id, held.header.base_offset);
        if held.header.is_control() {
            let aborts =
                end_marker(&held.batch()).map_err(unreadable)?.is_some_and(|it| !it.commits);
            if let Some(first) = open.remove(&producer).filter(|_| aborts) {
                aborted.entry(producer).or_default().push(first..offset);
            }
        } else if held.header.is_transactional() {
            open.entry(producer).or_insert(offset);
        }
    }
    Ok(aborted)
}

/// The way of one partition's records to the source.
pub(super) struct Transfer<'a> {
    pub(super) calls: Calls<'a>,
    pub(super) name: &'a TopicPartition,
    pub(super) cut_over: Offset,
    pub(super) aborted: BTreeMap<ProducerId, Vec<Range<Offset>>>,
    /// The group offsets to translate.
    pub(super) marks: BTreeSet<Offset>,
    pub(super) mode: Mode,
    /// An earlier attempt may have written records that the source has deleted since.
    pub(super) is_repeated: bool,
    /// With the source's offset of its first record. It outlives an attempt, so that a late write is a duplicate.
    pub(super) producer: Option<((ProducerId, i16), Offset)>,
}

impl Transfer<'_> {
    fn is_committed(&self, held: &Held) -> bool {
        let (header, offset) = (&held.header, held.header.base_offset);
        let ranges = self.aborted.get(&header.producer_id).map_or(&[][..], Vec::as_slice);
        let next = ranges.get(ranges.partition_point(|it| it.end <= offset));
        !header.is_control() && !next.is_some_and(|it| it.contains(&offset))
    }

    fn grown(&self, source_end: Offset) -> Error {
        let (name, cut_over) = (self.name, self.cut_over);
        let message = format!(
            "{name} was cut over at offset {cut_over} and ends at {source_end} at the source, with records that are not \
             from here; the two logs cannot be merged"
        );
        refused(ErrorCode::InvalidRequest, message)
    }

    fn check(&self, held: &Held, limit: WriteLimit) -> Result<()> {
        let (name, offset) = (self.name, held.header.base_offset);
        let size = as_produced(&held.batch(), (0, 0), 0).map_err(unreadable)?.len();
        let message = match limit.batch_size_max {
            _ if limit.is_allowed == Some(false) => format!(
                "the source would refuse the records of {name}; grant the link's user Write on the topic"
            ),
            Some(max) if size as u64 > u64::from(max) => format!(
                "the batch at offset {offset} of {name} has {size} bytes; raise max.message.bytes={max} at the source"
            ),
            _ => return Ok(()),
        };
        Err(refused(ErrorCode::InvalidRequest, message))
    }

    pub(super) async fn run(
        &mut self,
        here: Side<'_>,
        own: Range<Offset>,
        source: Range<Offset>,
    ) -> Result<ReturnedPartition> {
        let (name, cut_over, source_end) = (self.name, self.cut_over, source.end);
        if source_end < cut_over {
            let message = format!(
                "{name} was cut over at offset {cut_over}, and the source has lost the records from {source_end} on"
            );
            return Err(refused(ErrorCode::InvalidRequest, message));
        }
        if source.start > cut_over && !self.is_repeated {
            return Err(self.grown(source_end));
        }
        let (mut ours, mut theirs) = (
            Batches::new(here, own.clone()),
            Batches::new(Side::Source(self.calls, name), cut_over.max(source.start)..source_end),
        );
        let (mut next, mut unsent, mut unsent_from) = (cut_over, Vec::new(), source_end);
        let (mut marks, mut translated) = (self.marks.clone(), BTreeMap::new());
        let mut written = theirs.next_with_records().await?;
        while let Some(held) = ours.next_with_records().await? {
            let held = held.without_records_below(own.start)?;
            if !self.is_committed(&held) || held.header.record_count == 0 {
                continue;
            }
            while let Some(mark) =
                marks.first().copied().filter(|it| *it < held.header.next_offset())
            {
                let mut below = 0;
                visit_timestamps(&held.batch(), |offset, _| below += i64::from(offset < mark))
                    .map_err(unreadable)?;
                translated.insert(mark, next + below);
                marks.pop_first();
            }
            let end = next + i64::from(held.header.record_count);
            if next < source_end {
                // The source's cleaner or retention may have removed it.
                if let Some(there) = written.take_if(|it| it.header.base_offset < end) {
                    if there.header.base_offset != next
                        || there.header.next_offset() != end
                        || !has_records_of(&there, &held)?
                    {
                        return Err(self.grown(source_end));
                    }
                    written = theirs.next_with_records().await?;
                }
            } else if let Mode::Check(limit) = self.mode {
                limit.map_or(Ok(()), |it| self.check(&held, it))?;
            } else {
                let (producer, first) = self.producer(next).await?;
                let sequence = i32::try_from((next - first) & i64::from(i32::MAX)).unwrap_or(0);
                unsent.extend(as_produced(&held.batch(), producer, sequence).map_err(unreadable)?);
                if unsent.len() >= WRITE_SIZE {
                    unsent_from = self.write(unsent_from, std::mem::take(&mut unsent)).await?;
                }
            }
            next = end;
        }
        if next < source_end {
            return Err(self.grown(source_end));
        }
        self.write(unsent_from, unsent).await?;
        translated.extend(marks.into_iter().map(|mark| (mark, next)));
        let (topic, partition, records) = (name.topic.to_string(), name.partition, next - cut_over);
        Ok(ReturnedPartition {
            topic,
            partition,
            cut_over_offset: cut_over,
            records,
            same_offsets: next == own.end,
            translated,
        })
    }

    async fn producer(&mut self, next: Offset) -> Result<((ProducerId, i16), Offset)> {
        if let Some(known) = self.producer {
            return Ok(known);
        }
        let Answer::Producer(id, epoch) = self.calls.insist(Question::NewProducer).await? else {
            return Err(unexpected());
        };
        Ok(*self.producer.insert(((id, epoch), next)))
    }

    /// Returns the offset after the batches.
    async fn write(&self, mut offset: Offset, mut unsent: Vec<u8>) -> Result<Offset> {
        while !unsent.is_empty() {
            let question =
                Question::Write { partition: self.name.clone(), offset, batches: unsent.clone() };
            let Answer::Written(end) = self.calls.source(question).await? else {
                return Err(unexpected());
            };
            let mut size = 0;
            for batch in batches(&unsent).map_while(std::result::Result::ok) {
                if offset >= end {
                    break;
                }
                (offset, size) =
                    (offset + i64::from(batch.header.record_count), size + batch.header.size);
            }
            unsent.drain(..size);
        }
        Ok(offset)
    }
}

/// Whether each record of `written` is the one at its position in `original`. The source may have set its timestamp.
fn has_records_of(written: &Held, original: &Held) -> Result<bool> {
    let open = |held| records(&Held::batch(held), DECOMPRESSED_SIZE_MAX).map_err(unreadable);
    let (theirs, ours) = (open(written)?, open(original)?);
    let ours: Vec<_> = ours.iter().collect::<std::result::Result<_, _>>().map_err(unreadable)?;
    for record in theirs.iter() {
        let record = record.map_err(unreadable)?;
        let own = usize::try_from(record.offset - written.header.base_offset)
            .ok()
            .and_then(|index| ours.get(index));
        let is_same = own.is_some_and(|it| {
            (it.key, it.value, &it.headers) == (record.key, record.value, &record.headers)
                && (written.header.is_log_append_time()
                    || original.header.is_log_append_time()
                    || it.timestamp_ms == record.timestamp_ms)
        });
        if !is_same || written.header.is_transactional() {
            return Ok(false);
        }
    }
    Ok(true)
}
