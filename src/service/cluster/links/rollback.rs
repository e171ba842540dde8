//! Takes cut-over topics back to their source: writes the records that were committed here since, and moves the groups.
//!
//! The source's end says how many records an earlier attempt wrote. They are compared before anything more is written, so
//! a source that another producer has written to is refused.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::cut_over::{CutOverRequest, QUIET};
use super::logs::{Batches, Held, SOURCE_PATIENCE, Side, is_passing, unreadable};
use super::verify::PARTITIONS_AT_ONCE;
use super::{Calls, Ends, POLL, refusal};
use crate::broker::link::questions::{Answer, Question};
use crate::broker::link::status::{LinkStatus, MirrorStatus};
use crate::client::share_groups::is_share;
use crate::client::{LogReader, OffsetQuery, unexpected};
use crate::controller::link::LinkChange;
use crate::metadata::InternalTopic;
use crate::protocol::ErrorCode;
use crate::record::{
    DECOMPRESSED_SIZE_MAX, as_produced, batches, end_marker, records, visit_timestamps,
};
use crate::service::cluster::{ClusterService, Error, Result, refused};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::count;
use crate::types::{Offset, ProducerId, TopicIdPartition, TopicPartition};

/// Of one call to a broker.
const WRITE_SIZE: usize = 1 << 20;

#[derive(Debug, Default, Serialize, JsonSchema)]
pub(crate) struct Rollback {
    pub(crate) link: String,
    pub(crate) dry_run: bool,
    /// Empty if no topic was cut over. Then only the source's fence is lifted.
    pub(crate) partitions: Vec<ReturnedPartition>,
    /// The groups whose offsets are set at the source.
    pub(crate) groups: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct ReturnedPartition {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) cut_over_offset: Offset,
    /// Committed here since the cut-over.
    pub(crate) records: i64,
    /// False if markers, aborted records or gaps here shift the offsets. Group offsets are then translated.
    pub(crate) same_offsets: bool,
    /// The source's offset for each group offset beyond the cut-over.
    #[serde(skip)]
    translated: BTreeMap<Offset, Offset>,
}

type GroupOffsets = BTreeMap<String, BTreeMap<TopicPartition, Offset>>;
type Bounds = BTreeMap<TopicIdPartition, Range<Offset>>;

fn id_of(mirror: &MirrorStatus) -> TopicIdPartition {
    TopicIdPartition { topic_id: mirror.topic_id, partition: mirror.name.partition }
}

impl ClusterService {
    pub(crate) async fn roll_back_link(
        &self,
        context: &RequestContext,
        request: &CutOverRequest,
    ) -> Result<Rollback> {
        let calls = self.link_calls(context, AclOperation::Alter, &request.link).await?;
        let status = calls.status().await?;
        let chosen = status.choose(&request.topics)?;
        let mirrors: Vec<_> = status.mirrors_of(&chosen).filter(|it| !it.state.follows()).collect();
        let mut topics: Vec<_> = mirrors.iter().map(|it| it.name.topic.to_string()).collect();
        topics.dedup();
        let mut report = Rollback {
            link: request.link.clone(),
            dry_run: request.dry_run,
            ..Rollback::default()
        };
        let roll_back = |dry_run| {
            self.change_link(
                context,
                calls.link,
                LinkChange::RollBack { topics: topics.clone() },
                dry_run,
            )
        };
        if topics.is_empty() {
            return if request.dry_run {
                Ok(report)
            } else {
                calls.set_fence(&chosen, false).await.map(|()| report)
            };
        }
        topics.iter().try_for_each(|it| {
            self.policy.authorize(context, AclOperation::Read, Resource::Topic(it))
        })?;
        roll_back(true).await?;
        let reader = LogReader::new(calls.admin);
        report.warnings = check_topics(&reader, &status, request, &topics).await?;
        let deadline = Instant::now() + if request.dry_run { QUIET } else { request.wait };
        let mut returning = Returning {
            calls,
            reader: &reader,
            mirrors: &mirrors,
            topics: &topics,
            groups: GroupOffsets::new(),
        };
        let bounds = returning.await_quiet(QUIET, deadline).await?;
        report.partitions = Box::pin(returning.all(&bounds, false)).await?;
        if !request.dry_run {
            roll_back(false).await?;
        }
        returning.groups = Box::pin(read_groups(calls, &topics, &mut report.warnings)).await?;
        report.groups = returning.groups.keys().cloned().collect();
        let bounds = if request.dry_run {
            bounds
        } else {
            returning.await_quiet(POLL, deadline + QUIET).await?
        };
        for mirror in &mirrors {
            let own_from = mirror.cut_over.as_ref().and_then(|it| it.own_from).unwrap_or(0);
            if let Some(start) =
                bounds.get(&id_of(mirror)).map(|it| it.start).filter(|start| *start > own_from)
            {
                report.warnings.push(format!(
                    "{}: offsets {own_from} to {start} were deleted here, and do not go back",
                    mirror.name
                ));
            }
        }
        if request.dry_run {
            return Ok(report);
        }
        // The fence denies the link's own user too.
        calls.set_fence(&chosen, false).await?;
        let stopped = |error: Error| {
            let reason = match error {
                Error::Refused(refusal) => refusal.message,
                other => other.to_string(),
            };
            let remedy = format!(
                "run this again, or `kontiki link failover {}` to write here again",
                calls.link
            );
            refusal(
                &format!("the rollback is incomplete, and the topics are read-only here; {remedy}"),
                &[reason],
            )
        };
        report.partitions = Box::pin(returning.all(&bounds, true)).await.map_err(stopped)?;
        Box::pin(returning.commit_groups(&mut report)).await.map_err(stopped)?;
        Ok(report)
    }
}

/// Refuses partitions that were added here. Returns warnings.
async fn check_topics(
    reader: &LogReader,
    status: &LinkStatus,
    request: &CutOverRequest,
    topics: &[String],
) -> Result<Vec<String>> {
    let view = reader.refresh().await?;
    for name in topics {
        let mirrored = status.mirrors_of(std::slice::from_ref(name)).count();
        if view.topics.get(name).is_some_and(|it| it.partitions.len() > mirrored) {
            let message = format!(
                "{name} has got partitions since the cut-over, which the source lacks; leave it out with --topic"
            );
            return Err(refused(ErrorCode::InvalidRequest, message));
        }
    }
    let mirrored = status.choose(&[])?;
    let others = view
        .topics
        .keys()
        .filter(|it| InternalTopic::of_name(it).is_none() && mirrored.binary_search(it).is_err());
    let others: Vec<_> = others.filter(|_| request.topics.is_empty()).map(String::as_str).collect();
    let text = format!(
        "{} here did not come by the link, and will not go back: {:.500}",
        count(others.len(), "topic"),
        others.join(", ")
    );
    Ok(Vec::from_iter((!others.is_empty()).then_some(text)))
}

async fn read_groups(
    calls: Calls<'_>,
    topics: &[String],
    warnings: &mut Vec<String>,
) -> Result<GroupOffsets> {
    let mut groups = GroupOffsets::new();
    for group in calls.admin.list_groups().await? {
        let (name, is_share) = (group.group_id.to_string(), is_share(&group.group_type));
        let mut offsets = calls.admin.offsets_by_type(&name, is_share).await?;
        offsets.retain(|it, offset| {
            *offset >= 0 && topics.binary_search_by(|name| name.as_str().cmp(&it.topic)).is_ok()
        });
        if offsets.is_empty() {
            continue;
        }
        if is_share {
            warnings.push(format!("share group {name:?} keeps its start offsets at the source, and repeats what it has processed here"));
            continue;
        }
        if !["Empty", "Dead"].contains(&group.group_state.as_str()) {
            warnings.push(format!("group {name:?} still has members here; what they commit from now on does not go back"));
        }
        groups.insert(name, offsets);
    }
    Ok(groups)
}

struct Returning<'a> {
    calls: Calls<'a>,
    reader: &'a LogReader,
    mirrors: &'a [&'a MirrorStatus],
    topics: &'a [String],
    groups: GroupOffsets,
}

impl Returning<'_> {
    /// The local logs, once their ends have stood still for `quiet` and no transaction is open.
    async fn await_quiet(&self, quiet: std::time::Duration, deadline: Instant) -> Result<Bounds> {
        let ids: Vec<_> = self.mirrors.iter().map(|it| id_of(it)).collect();
        let (mut ends, mut since) =
            (self.reader.offsets(&ids, OffsetQuery::Latest).await?, Instant::now());
        loop {
            sleep(POLL).await;
            let stable = self.reader.offsets(&ids, OffsetQuery::LastStable).await?;
            let now = self.reader.offsets(&ids, OffsetQuery::Latest).await?;
            let is_busy = |id: TopicIdPartition| {
                now.get(&id) != ends.get(&id) || now.get(&id) != stable.get(&id)
            };
            match self.mirrors.iter().find(|it| is_busy(id_of(it))) {
                Some(busy) if Instant::now() >= deadline => {
                    let message = format!(
                        "{} is still written here, or has an open transaction; stop its producers",
                        busy.name
                    );
                    return Err(refused(ErrorCode::InvalidRequest, message));
                }
                Some(_) => (ends, since) = (now, Instant::now()),
                None if since.elapsed() >= quiet => break,
                None => {}
            }
        }
        let starts = self.reader.offsets(&ids, OffsetQuery::Earliest).await?;
        Ok(ends
            .into_iter()
            .map(|(id, end)| (id, starts.get(&id).map_or(0, |it| *it)..end))
            .collect())
    }

    /// Without `writes`, it only checks the source.
    async fn all(&self, bounds: &Bounds, writes: bool) -> Result<Vec<ReturnedPartition>> {
        let (ends, mut returned) = (self.calls.ends(self.topics).await?, Vec::new());
        for chunk in self.mirrors.chunks(PARTITIONS_AT_ONCE) {
            let mut each = Vec::new();
            for mirror in chunk {
                each.push(Box::pin(self.partition(mirror, bounds, &ends, writes)));
            }
            for partition in join_all(each).await {
                returned.push(partition?);
            }
        }
        Ok(returned)
    }

    async fn partition(
        &self,
        mirror: &MirrorStatus,
        bounds: &Bounds,
        ends: &Ends,
        writes: bool,
    ) -> Result<ReturnedPartition> {
        let (name, id) = (&mirror.name, id_of(mirror));
        let (cut_over, log) =
            mirror.cut_over.as_ref().zip(bounds.get(&id)).ok_or_else(unexpected)?;
        let own = log.start.max(cut_over.own_from.unwrap_or(cut_over.offset))..log.end;
        let aborted = aborted_batches(Side::Here(self.reader, id), own.clone()).await?;
        let marks = self
            .groups
            .values()
            .filter_map(|it| it.get(name).copied())
            .filter(|it| *it > cut_over.offset);
        let mut transfer = Transfer {
            calls: self.calls,
            name,
            cut_over: cut_over.offset,
            aborted,
            marks: marks.collect(),
            writes,
            producer: None,
        };
        let (mut ends, mut deadline) = (std::borrow::Cow::Borrowed(ends), None);
        loop {
            let attempt = match ends.get(name) {
                Some(Ok(source)) => {
                    Box::pin(transfer.run(
                        Side::Here(self.reader, id),
                        own.clone(),
                        source.high_watermark,
                    ))
                    .await
                }
                Some(Err(refusal)) => Err(refusal.clone().into()),
                None => Err(refused(
                    ErrorCode::UnknownTopicOrPartition,
                    format!("the source has no {name}"),
                )),
            };
            // The source's brokers lift the fence one after the other.
            let may_pass = |it: &Error| {
                is_passing(it) || it.code() == Some(ErrorCode::TopicAuthorizationFailed)
            };
            match attempt {
                Err(error)
                    if may_pass(&error)
                        && Instant::now()
                            < *deadline.get_or_insert(Instant::now() + SOURCE_PATIENCE) =>
                {
                    sleep(5 * POLL).await;
                    ends =
                        std::borrow::Cow::Owned(self.calls.ends(&[name.topic.to_string()]).await?);
                }
                attempt => return attempt,
            }
        }
    }

    async fn commit_groups(&self, report: &mut Rollback) -> Result<()> {
        let by_name: BTreeMap<_, _> =
            report.partitions.iter().map(|it| ((it.topic.as_str(), it.partition), it)).collect();
        for (group, offsets) in &self.groups {
            let translated = |name: &TopicPartition, offset| {
                by_name.get(&(&*name.topic, name.partition))?.translated.get(&offset).copied()
            };
            let has_moved =
                offsets.iter().any(|(name, offset)| translated(name, *offset).is_some());
            let offsets = offsets
                .iter()
                .map(|(name, offset)| (name.clone(), translated(name, *offset).unwrap_or(*offset)));
            let question = Question::Commit { group: group.clone(), offsets: offsets.collect() };
            match self.calls.insist(question).await {
                Err(error) if error.code() == Some(ErrorCode::UnknownMemberId) && !has_moved => {
                    report.groups.retain(|it| it != group);
                    report.warnings.push(format!(
                        "group {group:?} has members at the source, and keeps its offsets there"
                    ));
                }
                Err(error) if error.code() == Some(ErrorCode::UnknownMemberId) => {
                    return Err(refused(
                        ErrorCode::NonEmptyGroup,
                        format!("group {group:?} has members at the source; stop them"),
                    ));
                }
                answer => _ = answer?,
            }
        }
        Ok(())
    }
}

/// For each producer, the ranges of its aborted transactions.
async fn aborted_batches(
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
struct Transfer<'a> {
    calls: Calls<'a>,
    name: &'a TopicPartition,
    cut_over: Offset,
    aborted: BTreeMap<ProducerId, Vec<Range<Offset>>>,
    /// The group offsets to translate.
    marks: BTreeSet<Offset>,
    writes: bool,
    /// With the source's offset of its first record. It outlives an attempt, so that a late write is a duplicate.
    producer: Option<((ProducerId, i16), Offset)>,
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

    async fn run(
        &mut self,
        here: Side<'_>,
        own: Range<Offset>,
        source_end: Offset,
    ) -> Result<ReturnedPartition> {
        let (name, cut_over) = (self.name, self.cut_over);
        if source_end < cut_over {
            let message = format!(
                "{name} was cut over at offset {cut_over}, and the source has lost the records from {source_end} on"
            );
            return Err(refused(ErrorCode::InvalidRequest, message));
        }
        let (mut ours, mut theirs) = (
            Batches::new(here, own.clone()),
            Batches::new(Side::Source(self.calls, name), cut_over..source_end),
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
                // The source's cleaner may have removed it.
                if let Some(there) = written.take_if(|it| it.header.base_offset < end) {
                    if there.header.base_offset != next
                        || there.header.next_offset() != end
                        || !has_records_of(&there, &held)?
                    {
                        return Err(self.grown(source_end));
                    }
                    written = theirs.next_with_records().await?;
                }
            } else if self.writes {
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
