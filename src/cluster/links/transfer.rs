//! Writes the records of one partition back to the source, for a rollback.
//!
//! The source's end offset shows how many records an earlier attempt wrote. Those records are compared with the local
//! ones before more are written, so a source that another producer has written to is refused.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::{Hash, Hasher};
use std::ops::Range;

use super::Calls;
use super::logs::{Batches, Held, Side, unreadable};
use super::merge::Merger;
use super::rollback::ReturnedPartition;
use crate::broker::link::questions::{Answer, Question, WriteRules};
use crate::client::unexpected;
use crate::link::source::{WriteLimit, rollback_needs_alter};
use crate::metadata::config::schemas::SCHEMAS_TOPIC;
use crate::protocol::ErrorCode;
use crate::record::{
    Batch, DECOMPRESSED_SIZE_MAX, as_produced, batches, end_marker, records, visit_timestamps,
};
use crate::types::xxh3::Xxh3;
use crate::types::{Offset, ProducerId, TimestampMs, TopicPartition, time};
use crate::{Error, Result, refused};

/// Batches are collected up to this many bytes before they are sent to a broker in one call.
const WRITE_SIZE: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(super) enum Mode {
    /// A dry run of writing records back to the link's source cluster: writes nothing, but fails where a write would,
    /// judging by the limits and configs that the source has reported.
    Check,
    Write,
}

/// Scans `offsets` of a log, and returns the offset ranges of each producer's aborted transactions.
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

/// The state of writing one partition's records back to the source.
pub(super) struct Transfer<'a> {
    pub(super) calls: Calls<'a>,
    pub(super) name: &'a TopicPartition,
    pub(super) cut_over: Offset,
    pub(super) aborted: BTreeMap<ProducerId, Vec<Range<Offset>>>,
    /// The committed group offsets beyond the cut-over (the offset at which the mirror became writable). A rollback
    /// must translate them to the offsets that the records get in the source cluster.
    pub(super) marks: BTreeSet<Offset>,
    pub(super) mode: Mode,
    pub(super) limit: Option<WriteLimit>,
    pub(super) rules: &'a WriteRules,
    /// Called with the number of records in each write to the source.
    pub(super) on_written: &'a (dyn Fn(u64) + Sync),
    /// True if this rollback was attempted before. The source may since have deleted records that the
    /// earlier attempt wrote.
    pub(super) is_repeated: bool,
    /// The producer id and epoch with which records are written back to the source cluster, and the source offset of
    /// the producer's first record. It is kept across retries, so that the source recognizes a delayed write as a
    /// duplicate.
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
        let remedy = match &*name.topic {
            SCHEMAS_TOPIC => {
                ". Import the new schemas at the source, as with `kontiki schema import`, and choose the other topics with --topic"
            }
            _ => "",
        };
        let message = format!(
            "{name} was cut over at offset {cut_over} and ends at {source_end} at the source, \
             with records that are not from here; the two logs cannot be merged{remedy}"
        );
        refused(ErrorCode::InvalidRequest, message)
    }

    fn check(&self, held: &Held, limit: WriteLimit) -> Result<()> {
        let (name, offset) = (self.name, held.header.base_offset);
        let size = as_produced(&held.batch(), (0, 0), 0).map_err(unreadable)?.len();
        let config = |key: &str| self.rules.configs.get(key).map(String::as_str);
        let rights =
            if rollback_needs_alter(&name.topic, config) { "Write and Alter" } else { "Write" };
        let message = match limit.batch_size_max {
            _ if limit.is_allowed == Some(false) && self.rules.stays_fenced => format!(
                "an ACL that the link did not set denies all users to write to {name} at the \
                 source; remove it"
            ),
            _ if limit.is_allowed == Some(false) => format!(
                "the source would refuse the records of {name}; grant the link's user {rights} on \
                 the topic"
            ),
            Some(max) if size as u64 > u64::from(max) => format!(
                "the batch at offset {offset} of {name} has {size} bytes; raise \
                 max.message.bytes={max} at the source"
            ),
            _ => return self.check_records(held),
        };
        Err(refused(ErrorCode::InvalidRequest, message))
    }

    fn check_records(&self, held: &Held) -> Result<()> {
        let (config, now_ms) =
            (|key: &str| self.rules.configs.get(key).map_or("", String::as_str), time::wall_ms());
        let limits = [
            ("message.timestamp.before.max.ms", 1),
            ("message.timestamp.after.max.ms", -1),
            ("message.timestamp.difference.max.ms", 1),
            ("message.timestamp.difference.max.ms", -1),
        ];
        let limits =
            limits.into_iter().filter(|_| config("message.timestamp.type") != "LogAppendTime");
        let limits = Vec::from_iter(
            limits.filter_map(|(key, sign)| Some((key, sign, config(key).parse::<i64>().ok()?))),
        );
        let needs_keys = config("cleanup.policy").contains("compact");
        for record in records(&held.batch(), DECOMPRESSED_SIZE_MAX).map_err(unreadable)?.iter() {
            let record = record.map_err(unreadable)?;
            let age_ms = if record.timestamp_ms == -1 {
                0
            } else {
                now_ms.saturating_sub(record.timestamp_ms)
            };
            let problem =
                match limits.iter().find(|(_, sign, max)| age_ms.saturating_mul(*sign) > *max) {
                    Some((key, _, max)) => format!(
                        "has a timestamp that the source would refuse; raise {key}={max} there"
                    ),
                    None if needs_keys && record.key.is_none() => {
                        "has no key, which cleanup.policy=compact at the source needs".to_owned()
                    }
                    None => continue,
                };
            return Err(refused(
                ErrorCode::InvalidRequest,
                format!("the record at offset {} of {} {problem}", record.offset, self.name),
            ));
        }
        Ok(())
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
                "{name} was cut over at offset {cut_over}, and the source has lost the records \
                 from {source_end} on"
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
        let (mut next, mut unsent) =
            (cut_over, Unsent { offsets: source_end..source_end, ..Unsent::default() });
        let size_max = self.limit.and_then(|it| it.batch_size_max).map_or(0, |it| it as usize);
        let mut merger = Merger::new(
            size_max.min(
                self.rules
                    .configs
                    .get("segment.bytes")
                    .and_then(|it| it.parse().ok())
                    .unwrap_or(usize::MAX),
            ),
        );
        let (mut marks, mut translated) = (self.marks.clone(), BTreeMap::new());
        let mut written = VecDeque::new();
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
                while written.back().is_none_or(|it: &Digest| it.offset < end)
                    && let Some(there) = theirs.next_with_records().await?
                {
                    if there.header.is_transactional() {
                        return Err(self.grown(source_end));
                    }
                    written.extend(Digest::of(&there)?);
                }
                if end > source_end || !pop_and_compare(&mut written, next..end, &held)? {
                    return Err(self.grown(source_end));
                }
            } else {
                if let (Mode::Check, Some(limit)) = (self.mode, self.limit) {
                    self.check(&held, limit)?;
                }
                for batch in merger.push(&held)? {
                    self.queue(&batch, &mut unsent).await?;
                }
            }
            next = end;
        }
        if next < source_end {
            return Err(self.grown(source_end));
        }
        if let Some(batch) = merger.finish() {
            self.queue(&batch, &mut unsent).await?;
        }
        self.write(unsent.offsets.start, unsent.batches).await?;
        translated.extend(marks.into_iter().map(|mark| (mark, next)));
        let (topic, partition, records) = (name.topic.to_string(), name.partition, next - cut_over);
        Ok(ReturnedPartition {
            topic,
            partition,
            cut_over_offset: cut_over,
            records,
            same_offsets: next == own.end,
            translated,
            round_trips: unsent.count,
            bytes: unsent.size,
        })
    }

    async fn queue(&mut self, batch: &[u8], unsent: &mut Unsent) -> Result<()> {
        (unsent.count, unsent.size) = (unsent.count + 1, unsent.size + batch.len() as u64);
        if matches!(self.mode, Mode::Check) {
            return Ok(());
        }
        let (batch, offset) =
            (Batch::split_first(batch).map_err(unreadable)?.0, unsent.offsets.end);
        let (producer, first) = self.producer(offset).await?;
        let sequence = i32::try_from((offset - first) & i64::from(i32::MAX)).unwrap_or(0);
        unsent.batches.extend(as_produced(&batch, producer, sequence).map_err(unreadable)?);
        unsent.offsets.end += i64::from(batch.header.record_count);
        if unsent.batches.len() >= WRITE_SIZE {
            unsent.offsets.start =
                self.write(unsent.offsets.start, std::mem::take(&mut unsent.batches)).await?;
        }
        Ok(())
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

    /// Writes the batches in `unsent` to the source at `offset`. Returns the offset after the last one.
    async fn write(&self, mut offset: Offset, mut unsent: Vec<u8>) -> Result<Offset> {
        while !unsent.is_empty() {
            let question =
                Question::Write { partition: self.name.clone(), offset, batches: unsent.clone() };
            let Answer::Written(end) = self.calls.source(question).await? else {
                return Err(unexpected());
            };
            (self.on_written)(end.abs_diff(offset));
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

#[derive(Default)]
struct Unsent {
    batches: Vec<u8>,
    /// The offsets that the queued batches will have at the source.
    offsets: Range<Offset>,
    /// The number of batches queued so far for writing back to the source cluster, including those already sent.
    count: u32,
    size: u64,
}

/// A record's offset, content hash and timestamp, for comparing it with its copy at the source.
struct Digest {
    offset: Offset,
    content: u64,
    /// The record's timestamp, or `None` if a broker assigned it (`LogAppendTime`).
    timestamp_ms: Option<TimestampMs>,
}

impl Digest {
    fn of(held: &Held) -> Result<Vec<Self>> {
        let opened = records(&held.batch(), DECOMPRESSED_SIZE_MAX).map_err(unreadable)?;
        opened
            .iter()
            .map(|record| {
                let (it, mut hasher) = (record.map_err(unreadable)?, Xxh3::default());
                (it.key, it.value, &it.headers).hash(&mut hasher);
                Ok(Self {
                    offset: it.offset,
                    content: hasher.finish(),
                    timestamp_ms: (!held.header.is_log_append_time()).then_some(it.timestamp_ms),
                })
            })
            .collect()
    }
}

/// Removes the source's records at `offsets` from `written`, and returns true if each equals the record at the
/// same position in `original`. Missing records are tolerated, because compaction or retention at the source
/// may have removed them.
fn pop_and_compare(
    written: &mut VecDeque<Digest>,
    offsets: Range<Offset>,
    original: &Held,
) -> Result<bool> {
    let ours = Digest::of(original)?;
    while let Some(there) = written.pop_front_if(|it| it.offset < offsets.end) {
        let own =
            usize::try_from(there.offset - offsets.start).ok().and_then(|index| ours.get(index));
        if !own.is_some_and(|it| {
            it.content == there.content
                && it.timestamp_ms.zip(there.timestamp_ms).is_none_or(|(a, b)| a == b)
        }) {
            return Ok(false);
        }
    }
    Ok(true)
}
