//! Promotes mirror topics: ends their mirroring once they have caught up, so that clients can write
//! to them without loss.

use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::views::{MirrorView, missing_start, summarised};
use super::{Calls, EFFECT_WITHIN, Ends, POLL, concerns, refusal, relay};
use crate::broker::link::questions::Question;
use crate::broker::link::status::{LinkStatus, MirrorStatus};
use crate::broker::link::sync::SyncStatus;
use crate::controller::link::{ChangeLink, LinkChange, topic_flags};
use crate::metadata::link::MirrorState;
use crate::metadata::protection::Scope;
use crate::metadata::reasons::NoteReason;
use crate::protocol::ErrorCode;
use crate::service::link_calls::CheckWriters;
use crate::service::{AclOperation, RequestContext};
use crate::{ClusterService, Result};

/// If the source's end offsets have not moved for this long, its producers count as stopped.
pub(super) const QUIET: Duration = Duration::from_secs(2);

/// A mirror that has been behind for longer than this is not about to catch up.
const BEHIND_MS_MAX: i64 = 10_000;

/// Whether a promotion fences its source: adds an ACL there that denies all users writes to the topics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Fence {
    /// The fence is lifted if the promotion is refused.
    #[default]
    OnSuccess,
    /// The fence stays if the promotion is refused. The caller states that no producer is a super user.
    Always,
    /// The caller states that the producers have stopped.
    Never,
}

impl Fence {
    pub fn of(fence_source: bool, producers_stopped: bool) -> Self {
        match (fence_source, producers_stopped) {
            (true, _) => Self::Always,
            (false, true) => Self::Never,
            (false, false) => Self::OnSuccess,
        }
    }
}

#[derive(Debug, Clone, Default)]
pub struct CutOverRequest {
    pub link: String,
    /// The mirror topics to cut over, as names or prefixes followed by `*`. If empty, all topics of
    /// the link are chosen.
    pub topics: Vec<String>,
    pub fence: Fence,
    /// If true, mirrors are promoted even if they have deleted records that the source still has.
    pub accepts_loss: bool,
    /// How long to wait for writes to stop and mirrors to catch up.
    pub wait: Duration,
    pub dry_run: bool,
}

#[derive(Debug, Clone, Default, Serialize, JsonSchema)]
pub struct CutOverReport {
    pub link: String,
    pub dry_run: bool,
    pub topics: Vec<String>,
    pub partitions: Vec<MirrorView>,
    /// The problems that the cut-over would wait for. Always empty except in a dry run.
    pub problems: Vec<String>,
    pub warnings: Vec<String>,
}

impl CutOverReport {
    pub(super) fn of(request: &CutOverRequest, status: &LinkStatus, topics: &[String]) -> Self {
        Self {
            link: request.link.clone(),
            dry_run: request.dry_run,
            topics: topics.to_vec(),
            partitions: status.mirrors_of(topics).map(MirrorView::of).collect(),
            ..Self::default()
        }
    }
}

/// The reason why a mirror partition cannot be promoted yet, or `None` if there is none.
fn obstacle(
    mirror: &MirrorStatus,
    ends: &Ends,
    status: &LinkStatus,
    protections: &[Scope],
) -> Option<String> {
    let source = match (mirror.state, ends.get(&mirror.name)) {
        (MirrorState::Failed, _) => return mirror.failure.clone(),
        (MirrorState::Paused, _) => {
            let only = if status.is_paused {
                String::new()
            } else {
                format!(" --topic {}", mirror.name.topic)
            };
            return Some(format!("it is paused; run `kontiki link resume {}{only}`", status.name));
        }
        (_, Some(Ok(source))) => source,
        // The error is reported once, for the topic or the partition.
        (_, Some(Err(_))) => return None,
        (_, None) => return Some("the source does not tell its end".to_owned()),
    };
    let Some(here) = &mirror.leader else { return Some("it has no leader here".to_owned()) };
    Some(if let Some(problem) = &here.progress.problem {
        problem.clone()
    } else if here.high_watermark != source.high_watermark {
        format!(
            "it ends at {} here and at {} at the source",
            here.high_watermark, source.high_watermark
        )
    } else if here.progress.behind_since_ms.is_some() {
        "it has not been checked against the source's leader yet".to_owned()
    } else if source.last_stable < source.high_watermark || here.last_stable < here.high_watermark {
        format!("a transaction is open at offset {}", source.last_stable.min(here.last_stable))
    } else if status.options.follows_start
        && here.start < source.start
        && !protections.iter().any(|it| it.covers(&mirror.name.topic))
    {
        format!("it starts at {} here and at {} at the source", here.start, source.start)
    } else {
        return None;
    })
}

fn obstacles(
    status: &LinkStatus,
    topics: &[String],
    ends: &Ends,
    protections: &[Scope],
) -> Vec<String> {
    let mut found = Vec::new();
    for (name, end) in ends {
        match end {
            Err(refusal) if refusal.code == ErrorCode::TopicAuthorizationFailed => {
                let hint =
                    "if it was allowed by allow.everyone.if.no.acl.found, a fence has ended that";
                found.push((
                    name.to_string(),
                    format!("{refusal}; grant the link's user Read on the topic ({hint})"),
                ));
            }
            Err(refusal) => found.push((name.to_string(), refusal.message.clone())),
            Ok(_) if status.mirrors.binary_search_by(|it| it.name.cmp(name)).is_err() => {
                found.push((name.to_string(), "it is not mirrored yet".to_owned()));
            }
            Ok(_) => {}
        }
    }

    found.extend(
        status
            .mirrors_of(topics)
            .filter_map(|it| Some((it.name.to_string(), obstacle(it, ends, status, protections)?))),
    );
    summarised(found)
}

/// Splits the result of the link's last sync of topics, configs, ACLs and group offsets into (problems,
/// warnings) for `topics`.
pub(super) fn judge_sync(sync: &SyncStatus, topics: &[String]) -> (Vec<String>, Vec<String>) {
    let notes = |is_problem| {
        let notes =
            sync.notes.iter().filter(move |it| it.is_problem == is_problem && concerns(it, topics));
        notes.map(ToString::to_string)
    };
    let held =
        sync.offsets_held_by.iter().map(|(_, reason)| format!("group offsets wait: {reason}"));
    (
        sync.source_problem.iter().cloned().chain(held).chain(notes(true)).collect(),
        notes(false).collect(),
    )
}

/// What would keep a promotion waiting, so that a fence would stop the source's producers in vain.
fn delays(status: &LinkStatus, topics: &[String]) -> Vec<String> {
    let notes = status
        .sync
        .iter()
        .flat_map(|it| &it.notes)
        .filter(|it| it.is_problem && concerns(it, topics));
    let since_ms = crate::types::time::wall_ms() - BEHIND_MS_MAX;
    let is_far = |it: &&MirrorStatus| {
        it.leader
            .as_ref()
            .is_some_and(|it| it.progress.behind_since_ms.is_some_and(|it| it < since_ms))
    };
    let behind = status
        .mirrors_of(topics)
        .filter(is_far)
        .map(|it| (it.name.to_string(), "it is still catching up".to_owned()));
    notes.map(ToString::to_string).chain(summarised(behind)).collect()
}

/// Puts the notes on groups that still have members first, and drops that on the fence which the promotion has set itself.
fn for_report(mut sync: SyncStatus, request: &CutOverRequest) -> SyncStatus {
    if request.fence != Fence::Never && !request.dry_run {
        sync.notes.retain(|it| !matches!(it.reason, NoteReason::FencesNotCopied(_)));
    }
    sync.notes.sort_by_key(|it| it.reason != NoteReason::HasMembers);
    sync
}

/// The topics among `chosen` that are still being mirrored from their source.
pub(super) fn following(status: &LinkStatus, chosen: &[String]) -> Vec<String> {
    let following = status.mirrors_of(chosen).filter(|it| it.state.follows());
    let mut topics: Vec<_> = following.map(|it| it.name.topic.to_string()).collect();
    topics.dedup();
    topics
}

/// Watches the source's end offsets during a promotion, to detect when writes have stopped.
#[derive(Default)]
struct Watch {
    seen: Option<(Ends, Instant)>,
    /// The source partition whose end offset moved most recently, which shows where producers are still writing.
    written: Option<String>,
    /// Descriptions of the old records that the source has but the mirrors have deleted. Waiting does
    /// not bring them back.
    missing: Vec<String>,
}

impl Watch {
    /// Polls the link and the source's end offsets once. Returns the link's status and the obstacles to a
    /// promotion, apart from the wait for writes to stop.
    async fn look(
        &mut self,
        calls: Calls<'_>,
        request: &CutOverRequest,
    ) -> Result<(LinkStatus, Vec<String>)> {
        let status = calls.status().await?;
        let topics = following(&status, &status.choose(&request.topics)?);
        let ends = match calls.ends(&topics).await {
            Ok(ends) => ends,
            Err(error) if error.is_access_denied() => return Err(error),
            Err(error) => {
                self.seen = None;
                return Ok((status, vec![error.to_string()]));
            }
        };
        // If this fails, a protected mirror looks as if it lagged, until the next attempt.
        let protections = crate::protections::scopes(calls.admin).await.unwrap_or_default();
        let mut found = obstacles(&status, &topics, &ends, &protections);
        self.missing = summarised(status.mirrors_of(&topics).filter_map(|it| {
            Some((
                it.name.to_string(),
                missing_start(it, ends.get(&it.name)?.as_ref().ok()?.start)?,
            ))
        }));
        let remedy =
            "raise its retention here and run `kontiki mirror resync`, or pass --accept-loss";
        found.extend(
            self.missing
                .iter()
                .filter(|_| !request.accepts_loss)
                .map(|it| format!("{it}; {remedy}")),
        );
        let highest = |ends: &Ends, name| Some(ends.get(name)?.as_ref().ok()?.high_watermark);
        let moved = self.seen.as_ref().map(|(seen, _)| {
            ends.keys().find(|it| highest(seen, it) != highest(&ends, it)).cloned()
        });
        if moved != Some(None) {
            self.written = moved.flatten().map(|it| it.to_string()).or(self.written.take());
            self.seen = Some((ends, Instant::now()));
        }
        Ok((status, found))
    }

    fn is_quiet(&self) -> bool {
        self.seen.as_ref().is_some_and(|(ends, since)| ends.is_empty() || since.elapsed() >= QUIET)
    }

    fn activity(&self) -> Option<String> {
        let name = self.written.as_ref().filter(|_| !self.is_quiet())?;
        Some(format!("{name} is still written at the source; stop its producers"))
    }
}

impl ClusterService {
    /// Promotes mirrors once writes at the source have stopped and the mirrors have caught up. Before each
    /// wait, `on_wait` is called with the first reason for it.
    pub async fn promote_link(
        &self,
        context: &RequestContext,
        request: &CutOverRequest,
        on_wait: &(dyn Fn(&str) + Sync),
    ) -> Result<CutOverReport> {
        let calls = self.link_calls(context, AclOperation::Alter, &request.link).await?;
        let status = calls.status().await?;
        let chosen = status.choose(&request.topics)?;
        if let Some(it) = status.mirrors_of(&chosen).find(|it| it.state == MirrorState::RolledBack)
        {
            let (topic, link) = (&it.name.topic, calls.link);
            let reason = format!(
                "{topic} was rolled back; `kontiki mirror resync {topic}` mirrors it again, and \
                 `kontiki link failover {link} --topic {topic}` makes it writable as it is"
            );
            return Err(refusal("nothing was promoted", &[reason]));
        }
        // The source has the only other copy of what a tiered mirror has evicted.
        let unreadable = self.tier_obstacles(context, &following(&status, &chosen)).await?;
        if !unreadable.is_empty() && !request.dry_run {
            return Err(refusal("nothing was promoted", &unreadable));
        }
        let fences = request.fence != Fence::Never;
        if fences && request.dry_run && !following(&status, &chosen).is_empty() {
            calls.source(Question::CheckFence).await?;
        }
        if request.fence == Fence::OnSuccess {
            check_writers(calls, &following(&status, &chosen)).await?;
        }
        let (started, mut watch, mut fenced) = (Instant::now(), Watch::default(), Vec::new());
        let deadline =
            started + if request.dry_run { QUIET + 2 * POLL } else { request.wait.max(2 * QUIET) };
        let (status, problems, warnings) = loop {
            let (status, mut problems) = watch.look(calls, request).await?;
            let topics = following(&status, &status.choose(&request.topics)?);
            let is_stuck = status.mirrors_of(&topics).any(|it| it.state != MirrorState::Active)
                || !(watch.missing.is_empty() || request.accepts_loss);
            let needs_fence = fences && !request.dry_run && topics != fenced;
            let delays = if needs_fence && request.fence == Fence::OnSuccess {
                delays(&status, &topics)
            } else {
                Vec::new()
            };
            if needs_fence && !is_stuck && delays.is_empty() {
                calls.set_fence(&topics, true).await?;
                (fenced, watch) = (topics, Watch::default());
                continue;
            }
            problems.extend(delays);
            let mut warnings = Vec::new();
            let is_done = topics.is_empty() && (status.is_cut_over || !request.topics.is_empty());
            let is_last = is_stuck || Instant::now() >= deadline;
            if !is_done
                && ((problems.is_empty() && watch.is_quiet()) || (is_last && request.dry_run))
            {
                on_wait("groups, configs and ACLs are copied once more");
                let sync = calls
                    .sync(
                        &request.topics,
                        (started + request.wait).max(Instant::now() + EFFECT_WITHIN),
                    )
                    .await;
                let (mut of_sync, mut remarks) = match sync {
                    Err(error) if error.code() == Some(ErrorCode::RequestTimedOut) => {
                        (vec![error.to_string()], Vec::new())
                    }
                    sync => judge_sync(&for_report(sync?, request), &request.topics),
                };
                remarks.extend(watch.missing.iter().filter(|_| request.accepts_loss).cloned());
                let after;
                (after, problems) = watch.look(calls, request).await?;
                problems.append(&mut of_sync);
                warnings = remarks;
                let is_same = following(&after, &after.choose(&request.topics)?) == topics;
                if problems.is_empty() && watch.is_quiet() && is_same {
                    break (after, problems, warnings);
                }
            }
            problems.splice(..0, watch.activity());
            if is_done || (is_last && (!problems.is_empty() || request.dry_run)) {
                break (status, problems, warnings);
            }
            problems.iter().take(1).for_each(|it| on_wait(it));
            sleep(POLL).await;
        };
        let topics = status.choose(&request.topics)?;
        if request.dry_run {
            return Ok(CutOverReport {
                problems: [unreadable, problems].concat(),
                warnings,
                ..CutOverReport::of(request, &status, &topics)
            });
        }
        if !problems.is_empty() {
            if request.fence == Fence::OnSuccess && lift(calls, &fenced).await.is_ok() {
                fenced.clear();
            }
            let fence = format!(
                ", and the source stays fenced until `kontiki link unfence {}{}`",
                request.link,
                topic_flags(if request.topics.is_empty() { &[] } else { &fenced })
            );
            let headline =
                format!("nothing was promoted{}", if fenced.is_empty() { "" } else { &fence });
            return Err(refusal(&headline, &problems));
        }
        let mut report = self.stop_mirrors(context, calls, request, &topics).await?;
        report.warnings = warnings;
        check_nothing_is_left(calls, &mut report).await?;
        Ok(report)
    }

    /// Stops mirroring `topics`, and waits until they are writable. If `topics` is empty, all mirrors of
    /// the link are stopped.
    pub(super) async fn stop_mirrors(
        &self,
        context: &RequestContext,
        calls: Calls<'_>,
        request: &CutOverRequest,
        topics: &[String],
    ) -> Result<CutOverReport> {
        let change =
            LinkChange::Stop { topics: topics.to_vec(), ends_link: request.topics.is_empty() };
        self.change_link(context, ChangeLink::new(calls.link, change, false)).await?;
        let deadline = Instant::now() + EFFECT_WITHIN;
        loop {
            let status = calls.status().await?;
            let topics = status.choose(topics)?;
            let pending = status.mirrors_of(&topics).filter(|it| it.state != MirrorState::Stopped);
            let text = "it has no leader with enough in-sync replicas";
            let pending = summarised(pending.map(|it| (it.name.to_string(), text.to_owned())));
            if pending.is_empty() {
                // Returns once every live broker has the cut-over offsets, so that the next write is accepted.
                let again = LinkChange::Stop { topics: topics.clone(), ends_link: false };
                self.change_link(context, ChangeLink::new(calls.link, again, false)).await?;
                return Ok(CutOverReport::of(request, &status, &topics));
            }
            if Instant::now() >= deadline {
                return Err(refusal(
                    "the cut-over has begun, and completes by itself once this is solved",
                    &pending,
                ));
            }
            sleep(POLL / 4).await;
        }
    }
}

/// Fails if the source's ACLs show that a fence may not stop the producers of one of `topics`.
async fn check_writers(calls: Calls<'_>, topics: &[String]) -> Result<()> {
    let ends = calls.ends(topics).await?;
    let written = ends.iter().filter(|it| !it.1.as_ref().is_ok_and(|it| it.high_watermark == 0));
    let mut topics = Vec::from_iter(written.map(|it| it.0.topic.to_string()));
    topics.dedup();
    if topics.is_empty() {
        return Ok(());
    }
    match relay(calls.admin, &CheckWriters { link: calls.link.to_owned(), topics }).await {
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {
            let reason = "a broker is too old to check the source's producers; pass --fence-source if none is a super user";
            Err(refusal("nothing was promoted", &[reason.to_owned()]))
        }
        checked => checked,
    }
}

/// Lifts the fences of those of `topics` that are still mirrors.
async fn lift(calls: Calls<'_>, topics: &[String]) -> Result<()> {
    match &following(&calls.status().await?, topics)[..] {
        [] => Ok(()),
        mirrors => calls.set_fence(mirrors, false).await,
    }
}

/// Fails if the source has records beyond the cut-over offsets. Unless the source is fenced, a producer may
/// have written there at the last moment.
async fn check_nothing_is_left(calls: Calls<'_>, report: &mut CutOverReport) -> Result<()> {
    let ends = match calls.ends(&report.topics).await {
        Ok(ends) => ends,
        Err(error) => {
            report
                .warnings
                .push(format!("cannot check that the source has not grown since: {error}"));
            return Ok(());
        }
    };
    let mut grown = Vec::new();
    for it in &mut report.partitions {
        let name = crate::types::TopicPartition {
            topic: it.topic.as_str().into(),
            partition: it.partition,
        };
        if let (Some(Ok(source)), Some(cut_over)) = (ends.get(&name), it.cut_over_offset) {
            (it.source_end_offset, it.lag) =
                (Some(source.high_watermark), Some((source.high_watermark - cut_over).max(0)));
            grown
                .extend((it.lag > Some(0)).then(|| {
                    format!("{name} from offset {cut_over} to {}", source.high_watermark)
                }));
        }
    }
    match &grown[..] {
        [] => Ok(()),
        _ => Err(refusal(
            "the topics are writable here, but the source has records beyond the cut-over",
            &grown,
        )),
    }
}
