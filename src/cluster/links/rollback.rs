//! Rolls back a cut-over: writes the records that were committed in this cluster since then to the source, and commits
//! the groups' offsets there.
//!
//! Every step is first checked without changing anything, so that a refusal leaves the topics writable.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::cut_over::{CutOverRequest, QUIET};
use super::logs::{SOURCE_PATIENCE, Side, is_passing};
use super::transfer::{Mode, Transfer, aborted_batches};
use crate::service::link_calls::ReadWriteRules;

use super::{Calls, Ends, POLL, refusal, relay};
use crate::broker::link::questions::{Answer, Question, WriteRules};
use crate::broker::link::status::{LinkStatus, MirrorStatus};
use crate::client::share_groups::is_share;
use crate::client::{LogReader, OffsetQuery, unexpected};
use crate::controller::link::{ChangeLink, LinkChange, topic_flags};
use crate::link::source::{AT_ONCE, WriteLimit};
use crate::metadata::InternalTopic;
use crate::metadata::config::schemas::SCHEMAS_TOPIC;
use crate::metadata::link::MirrorState;
use crate::protocol::ErrorCode;
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::text::count;
use crate::types::{Offset, TopicIdPartition, TopicPartition};
use crate::{ClusterService, Error, Result, refused};

#[derive(Debug, Clone, Default, Serialize, JsonSchema)]
pub struct Rollback {
    pub link: String,
    pub dry_run: bool,
    /// The partitions that are rolled back. If empty, no topic was cut over, and only the source cluster's write fence is lifted.
    pub partitions: Vec<ReturnedPartition>,
    /// The groups whose offsets are set at the source.
    pub groups: Vec<String>,
    /// An estimate of how long clients must stay stopped, based on the round-trip time to the source cluster. A slow
    /// network makes it longer.
    pub estimated_seconds: u64,
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct ReturnedPartition {
    pub topic: String,
    pub partition: i32,
    pub cut_over_offset: Offset,
    /// The number of records committed in this cluster since the cut-over.
    pub records: i64,
    /// False if transaction markers, aborted records or gaps in this cluster give the records different offsets in the
    /// source cluster. Group offsets are then translated.
    pub same_offsets: bool,
    /// The size of the batches that still had to be written to the source cluster.
    pub bytes: u64,
    #[serde(skip)]
    pub(super) round_trips: u32,
    /// The source's offset for each group offset beyond the cut-over.
    #[serde(skip)]
    pub(super) translated: BTreeMap<Offset, Offset>,
}

type GroupOffsets = BTreeMap<String, BTreeMap<TopicPartition, (Offset, String)>>;
type Limits = BTreeMap<String, WriteLimit>;
type Bounds = BTreeMap<TopicIdPartition, Range<Offset>>;

impl ClusterService {
    /// Rolls cut-over topics back to the link's source. `on_written` is called with the number of
    /// records in each write.
    pub async fn roll_back_link(
        &self,
        context: &RequestContext,
        request: &CutOverRequest,
        on_written: &(dyn Fn(u64) + Sync),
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
            let change = LinkChange::RollBack { topics: topics.clone() };
            self.change_link(context, ChangeLink::new(calls.link, change, dry_run))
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
        let question = Question::WriteLimits { topics: topics.clone() };
        let Answer::WriteLimits(limits) = calls.insist(question).await? else {
            return Err(unexpected());
        };
        let asked = Instant::now();
        let call = ReadWriteRules { link: request.link.clone(), topics: topics.clone() };
        let rules = relay(calls.admin, &call).await?;
        // That took three requests to the source.
        let round_trip = asked.elapsed() / 3;
        let fenced = rules.iter().filter(|(_, it)| it.stays_fenced);
        report.warnings.extend(fenced.map(|(name, _)| format!("topic {name} has an ACL at the source that denies all users to write; the link did not set it, so it stays")));
        let mut returning = Returning {
            calls,
            reader: &reader,
            mirrors: &mirrors,
            topics: &topics,
            groups: GroupOffsets::new(),
            limits: &limits,
            rules,
            on_written,
        };
        let mut bounds = returning.await_quiet(QUIET, deadline).await?;
        let (lasting, checked) = (report.warnings.len(), Instant::now());
        Box::pin(returning.take_back(&bounds, Mode::Check, &mut report)).await?;
        let each = report.partitions.iter().map(|it| round_trip * it.round_trips);
        let writes = each
            .clone()
            .max()
            .unwrap_or_default()
            .max(each.sum::<Duration>() / u32::try_from(AT_ONCE).unwrap_or(1));
        report.estimated_seconds = (QUIET + 2 * (checked.elapsed() + writes)).as_secs() + 1;
        if request.dry_run {
            let hidden = limits.values().filter(|it| it.is_allowed.is_none()).count();
            report.warnings.extend((hidden > 0).then(|| format!(
                "the fence hides whether the link's user has Write on {}, which the rollback needs",
                count(hidden, "topic")
            )));
        } else {
            report.warnings.truncate(lasting);
            roll_back(false).await?;
            let finish = async {
                bounds = returning.await_quiet(POLL, deadline + QUIET).await?;
                // The fence denies the link's own user too.
                calls.set_fence(&chosen, false).await?;
                Box::pin(returning.take_back(&bounds, Mode::Write, &mut report)).await
            };
            Box::pin(finish).await.map_err(|error| {
                incomplete(
                    calls.link,
                    if request.topics.is_empty() && topics == chosen { &[] } else { &topics },
                    error,
                )
            })?;
        }
        for mirror in &mirrors {
            let own_from = mirror.cut_over.as_ref().and_then(|it| it.own_from).unwrap_or(0);
            if let Some(start) =
                bounds.get(&mirror.id()).map(|it| it.start).filter(|start| *start > own_from)
            {
                report.warnings.push(format!(
                    "{}: offsets {own_from} to {start} were deleted here, and do not go back",
                    mirror.name
                ));
            }
        }
        Ok(report)
    }
}

fn incomplete(link: &str, topics: &[String], error: Error) -> Error {
    let reason = match error {
        Error::Refused(refusal) => refusal.message,
        other => other.to_string(),
    };
    let remedy = format!(
        "run this again, or `kontiki link failover {link}{}` to write here again",
        topic_flags(topics)
    );
    refusal(
        &format!("the rollback is incomplete, and the topics are read-only here; {remedy}"),
        &[reason],
    )
}

/// Fails if a topic has gained partitions since its cut-over from the source cluster to this one. Returns warnings
/// about topics that the rollback will not return to the source.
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
    let mut warnings = Vec::from_iter((!others.is_empty()).then_some(text));
    let schemas = status.mirrors.iter().find(|it| &*it.name.topic == SCHEMAS_TOPIC);
    if view.topics.contains_key(SCHEMAS_TOPIC)
        && !topics.iter().any(|it| it == SCHEMAS_TOPIC)
        && schemas.is_none_or(|it| it.state == MirrorState::Stopped)
    {
        warnings.push(format!(
            "{SCHEMAS_TOPIC} does not go back, so the source lacks the schemas that were registered here; import them there, as with `kontiki schema import`"
        ));
    }
    Ok(warnings)
}

async fn read_groups(
    calls: Calls<'_>,
    topics: &[String],
    warnings: &mut Vec<String>,
) -> Result<GroupOffsets> {
    let mut groups = GroupOffsets::new();
    for group in calls.admin.list_groups().await? {
        let (name, is_share) = (group.group_id.to_string(), is_share(&group.group_type));
        let mut offsets = match is_share {
            true => calls
                .admin
                .offsets_by_type(&name, true)
                .await?
                .into_iter()
                .map(|(id, it)| (id, (it, String::new())))
                .collect(),
            false => calls.admin.group_commits(&name).await?,
        };
        offsets.retain(|it, (offset, _)| {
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
    limits: &'a Limits,
    rules: BTreeMap<String, WriteRules>,
    on_written: &'a (dyn Fn(u64) + Sync),
}

impl Returning<'_> {
    /// Waits until the end offsets of the partitions to roll back have not moved in this cluster for `quiet`, and no
    /// transaction is open. Returns each partition's offset range.
    async fn await_quiet(&self, quiet: Duration, deadline: Instant) -> Result<Bounds> {
        let ids: Vec<_> = self.mirrors.iter().map(|it| it.id()).collect();
        let (mut ends, mut since) =
            (self.reader.offsets(&ids, OffsetQuery::Latest).await?, Instant::now());
        loop {
            sleep(POLL).await;
            let stable = self.reader.offsets(&ids, OffsetQuery::LastStable).await?;
            let now = self.reader.offsets(&ids, OffsetQuery::Latest).await?;
            let is_busy = |id: TopicIdPartition| {
                now.get(&id) != ends.get(&id) || now.get(&id) != stable.get(&id)
            };
            match self.mirrors.iter().find(|it| is_busy(it.id())) {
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

    async fn take_back(
        &mut self,
        bounds: &Bounds,
        mode: Mode,
        report: &mut Rollback,
    ) -> Result<()> {
        self.groups = Box::pin(read_groups(self.calls, self.topics, &mut report.warnings)).await?;
        report.groups = self.groups.keys().cloned().collect();

        let ends = self.calls.ends(self.topics).await?;
        report.partitions.clear();
        // No record reaches the source before its schema.
        for is_schemas in [true, false] {
            let each = Vec::from_iter(
                (self.mirrors.iter())
                    .filter(|it| (&*it.name.topic == SCHEMAS_TOPIC) == is_schemas)
                    .map(|it| Box::pin(self.partition(it, bounds, &ends, mode))),
            );
            let done: Vec<_> = stream::iter(each).buffered(AT_ONCE).try_collect().await?;
            report.partitions.extend(done);
        }
        Box::pin(self.commit_groups(report, matches!(mode, Mode::Check))).await
    }

    async fn partition(
        &self,
        mirror: &MirrorStatus,
        bounds: &Bounds,
        ends: &Ends,
        mode: Mode,
    ) -> Result<ReturnedPartition> {
        let (name, id) = (&mirror.name, mirror.id());
        let (cut_over, log) =
            mirror.cut_over.as_ref().zip(bounds.get(&id)).ok_or_else(unexpected)?;
        let own = log.start.max(cut_over.own_from.unwrap_or(cut_over.offset))..log.end;
        let aborted = aborted_batches(Side::Here(self.reader, id), own.clone()).await?;
        let marks = self
            .groups
            .values()
            .filter_map(|it| Some(it.get(name)?.0))
            .filter(|it| *it > cut_over.offset);
        let rules = &self.rules.get(&*name.topic).cloned().unwrap_or_default();
        let mut transfer = Transfer {
            rules,
            limit: self.limits.get(&*name.topic).copied(),
            on_written: self.on_written,
            calls: self.calls,
            name,
            cut_over: cut_over.offset,
            aborted,
            marks: marks.collect(),
            mode,
            is_repeated: mirror.state == MirrorState::RolledBack,
            producer: None,
        };
        let (mut ends, mut deadline) = (std::borrow::Cow::Borrowed(ends), None);
        loop {
            let attempt = match ends.get(name) {
                Some(Ok(source)) => {
                    Box::pin(transfer.run(
                        Side::Here(self.reader, id),
                        own.clone(),
                        source.start..source.high_watermark,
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

    async fn commit_groups(&self, report: &mut Rollback, dry_run: bool) -> Result<()> {
        let by_name: BTreeMap<_, _> =
            report.partitions.iter().map(|it| ((it.topic.as_str(), it.partition), it)).collect();
        let mut commits = Vec::new();
        for (group, offsets) in &self.groups {
            let metadata = Vec::from_iter(offsets.values().map(|it| it.1.clone()));
            let translated = |name: &TopicPartition, offset| {
                by_name.get(&(&*name.topic, name.partition))?.translated.get(&offset).copied()
            };
            let has_moved =
                offsets.iter().any(|(name, (offset, _))| translated(name, *offset).is_some());
            let offsets = offsets.iter().map(|(name, (offset, _))| {
                (name.clone(), translated(name, *offset).unwrap_or(*offset))
            });
            let question =
                Question::Commit { group: group.clone(), offsets: offsets.collect(), dry_run };
            commits.push(Box::pin(async move {
                (group, has_moved, self.calls.insist_with(question, &metadata).await)
            }));
        }
        let mut answers = stream::iter(commits).buffered(AT_ONCE);
        while let Some((group, has_moved, answer)) = answers.next().await {
            match answer {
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
