//! The commands of cluster links: create, describe, promote, fail over, roll back, reverse and verify (`docs/links.md`).
//!
//! The commands keep no state. Each works from the link's metadata and from both clusters' logs, so an interrupted
//! command can be run again. Brokers relay all requests to the source cluster, because only they have its credentials.

mod alter;
mod bridge_8;
pub mod create;
pub mod cut_over;
mod divergence;
mod failover;
mod logs;
mod merge;
mod resync;
mod reverse;
pub mod rollback;
mod tail_space;
mod transfer;
pub mod verify;
pub mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use self::views::LinkView;
use super::{ClusterService, Error, Result, refused};
use crate::broker::link::inspect::{InspectSource, Inspection};
use crate::broker::link::questions::{ANSWER_MAX, Answer, Question, SourceEnds};
use crate::broker::link::status::LinkStatus;
use crate::broker::link::sync::{AwaitSync, Note, Subject, SyncStatus};
use crate::client::{Admin, unexpected};
use crate::controller::Refusal;
use crate::controller::link::{ChangeLink, LinkChange};
use crate::metadata::link::{LinkOptions, MirrorState};
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::service::envelope::ClientCall;
use crate::service::link_calls::{AskSource, DescribeLinks, hide};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{NodeId, TopicIdPartition, TopicPartition, random};

const POLL: Duration = Duration::from_millis(100);
/// The timeout of a link call to one broker, and the time for which a failed call is retried on the brokers in turn.
const CALL_WITHIN: Duration = Duration::from_secs(10);
/// The timeout of a call that the broker relays to the source cluster.
const RELAY_WITHIN: Duration = ANSWER_MAX.saturating_add(CALL_WITHIN);
/// How long a cluster link command, such as a cut-over, waits for the brokers to apply its change.
const EFFECT_WITHIN: Duration = Duration::from_secs(20);
/// The most reasons that an error message lists.
const LISTED_MAX: usize = 10;

type Ends = BTreeMap<TopicPartition, std::result::Result<SourceEnds, Refusal>>;

/// An admin client together with a link's name, for the broker calls that concern this link.
#[derive(Clone, Copy)]
struct Calls<'a> {
    admin: &'a Admin,
    link: &'a str,
}

/// Sends `call` to one live broker after another until one answers. They are not asked in parallel, because some calls
/// are slow or have side effects.
async fn ask<C: ClientCall<Reply: Send> + Sync>(admin: &Admin, call: &C) -> Result<C::Reply> {
    ask_within(admin, call, CALL_WITHIN).await
}

/// Like `ask`, but with a longer timeout, for a call that the broker relays to the source cluster.
async fn relay<C: ClientCall<Reply: Send> + Sync>(admin: &Admin, call: &C) -> Result<C::Reply> {
    Box::pin(ask_within(admin, call, RELAY_WITHIN)).await
}

async fn ask_within<C: ClientCall<Reply: Send> + Sync>(
    admin: &Admin,
    call: &C,
    within: Duration,
) -> Result<C::Reply> {
    let (sealed, deadline) = (Sealed::new(call), Instant::now() + CALL_WITHIN);
    loop {
        let (view, mut failure) = (admin.refresh().await?, None);
        for (id, broker) in view.brokers.iter().filter(|it| !it.1.fenced) {
            let answer = tokio::select! {
                answer = Box::pin(admin.call_enveloped_within(&broker.endpoints.client, &sealed, within)) => answer,
                () = Box::pin(until_fenced(admin, *id)) => continue,
            };
            match answer {
                Ok(Err(refusal)) if refusal.code == ErrorCode::CoordinatorLoadInProgress => {
                    failure = Some(refusal.into())
                }
                Ok(answer) => return Ok(answer?),
                Err(error) if error.is_unreachable() => failure = Some(error),
                Err(error) => return Err(error),
            }
        }
        if Instant::now() >= deadline {
            return Err(failure.unwrap_or_else(|| {
                refused(ErrorCode::LeaderNotAvailable, "no broker is available")
            }));
        }
        sleep(POLL).await;
    }
}

/// Completes once broker `id` is fenced. Callers then give up on it, because a hung broker would otherwise use up the
/// long timeout that is meant for a slow source.
async fn until_fenced(admin: &Admin, id: NodeId) {
    loop {
        sleep(10 * POLL).await;
        if admin.refresh().await.is_ok_and(|view| view.brokers.get(&id).is_none_or(|it| it.fenced))
        {
            return;
        }
    }
}

async fn statuses(admin: &Admin, name: Option<&str>) -> Result<Vec<LinkStatus>> {
    bridge_8::ask_within(admin, &DescribeLinks(name.map(str::to_owned)), CALL_WITHIN).await
}

/// The partitions to which a link may still write.
pub(crate) async fn mirror_partitions(admin: &Admin) -> Result<BTreeSet<TopicIdPartition>> {
    let mirrors = statuses(admin, None).await?.into_iter().flat_map(|it| it.mirrors);
    let open = mirrors.filter(|it| it.state.follows() || it.state == MirrorState::PendingStopped);
    Ok(open.map(|it| it.id()).collect())
}

impl Calls<'_> {
    async fn status(self) -> Result<LinkStatus> {
        let found = statuses(self.admin, Some(self.link)).await?;
        found.into_iter().next().ok_or_else(unexpected)
    }

    async fn source(self, question: Question) -> Result<Answer> {
        let call = AskSource { link: self.link.to_owned(), question, metadata: Vec::new() };
        relay(self.admin, &call).await
    }

    async fn inspect(self, call: &InspectSource) -> Result<Inspection> {
        bridge_8::ask_within(self.admin, call, RELAY_WITHIN).await
    }

    async fn ends(self, topics: &[String]) -> Result<Ends> {
        if topics.is_empty() {
            return Ok(Ends::new());
        }
        match self.source(Question::Ends { topics: topics.to_vec() }).await? {
            Answer::Ends(ends) => Ok(ends),
            _ => Err(unexpected()),
        }
    }

    async fn set_fence(self, topics: &[String], is_fenced: bool) -> Result<()> {
        self.source(Question::SetFence { topics: topics.to_vec(), is_fenced }).await.map(drop)
    }

    /// Has the link compare and update the metadata of `topics` from its source cluster (a sync) now, and waits for the
    /// result until `deadline`.
    async fn sync(self, topics: &[String], deadline: Instant) -> Result<SyncStatus> {
        let call = AwaitSync {
            link: self.link.to_owned(),
            ticket: random::uuid(),
            topics: topics.to_vec(),
        };
        loop {
            match bridge_8::ask_within(self.admin, &call, CALL_WITHIN).await {
                Ok(Some(status)) => return Ok(status),
                Ok(None) => {}
                // The link coordinator may not have the link yet.
                Err(error) if error.code() == Some(ErrorCode::ResourceNotFound) => {}
                Err(error) => return Err(error),
            }
            if Instant::now() >= deadline {
                let message =
                    format!("link {} did not finish reading its source in time", self.link);
                return Err(refused(ErrorCode::RequestTimedOut, message));
            }
            sleep(POLL).await;
        }
    }

    /// Waits until the link has created or replaced its mirror topics. Returns the problems that remain at the
    /// timeout; none means success.
    async fn await_topics(self, topics: &[String]) -> Result<Vec<String>> {
        let deadline = Instant::now() + EFFECT_WITHIN / 2;
        loop {
            let status = self.sync(topics, deadline + ANSWER_MAX).await?;
            let is_of_topic =
                |it: &&Note| matches!(it.subject, Subject::Topic(_)) && concerns(it, topics);
            let notes = status.notes.iter().filter(is_of_topic).filter(|it| it.is_problem);
            let problems: Vec<_> =
                status.source_problem.into_iter().chain(notes.map(ToString::to_string)).collect();
            if problems.is_empty() || Instant::now() >= deadline {
                return Ok(problems);
            }
            sleep(5 * POLL).await;
        }
    }
}

/// Returns true if `note` is about a topic that the patterns in `topics` select, or is not about a topic. If `topics` is
/// empty, it selects all.
fn concerns(note: &Note, topics: &[String]) -> bool {
    match &note.subject {
        Subject::Topic(name) => LinkOptions::selects(topics, name),
        Subject::Link | Subject::Group(_) => true,
    }
}

/// Builds an `InvalidRequest` error from `headline` and the first `LISTED_MAX` of `reasons`.
fn refusal(headline: &str, reasons: &[String]) -> Error {
    let mut listed = reasons[..reasons.len().min(LISTED_MAX)].to_vec();
    listed.extend(
        (reasons.len() > LISTED_MAX).then(|| format!("and {} more", reasons.len() - LISTED_MAX)),
    );
    refused(ErrorCode::InvalidRequest, format!("{headline}: {}", listed.join("; ")))
}

impl ClusterService {
    async fn link_calls<'a>(
        &'a self,
        context: &RequestContext,
        operation: AclOperation,
        link: &'a str,
    ) -> Result<Calls<'a>> {
        Ok(Calls { admin: self.admin_for(context, operation, Resource::Cluster).await?, link })
    }

    async fn change_link(&self, context: &RequestContext, request: ChangeLink) -> Result<()> {
        self.policy.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        self.source.request(context, &request).await
    }

    /// Removes from `status` what the caller may not describe. This is needed inside a node, where the brokers may not
    /// have filtered by the caller's permissions.
    fn visible_link(&self, context: &RequestContext, mut status: LinkStatus) -> LinkStatus {
        if !self.policy.allows(context, AclOperation::Alter, Resource::Cluster) {
            hide(&mut status, |resource| self.may_describe(context, resource));
        }
        status
    }

    /// Fails unless the link exists, and the caller has this permission on the cluster.
    pub async fn check_link(
        &self,
        context: &RequestContext,
        operation: AclOperation,
        name: &str,
    ) -> Result<()> {
        self.link_calls(context, operation, name).await?.status().await.map(drop)
    }

    pub async fn list_links(&self, context: &RequestContext) -> Result<Vec<LinkView>> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
        let links = statuses(admin, None).await?;
        Ok(links.into_iter().map(|it| LinkView::of(&self.visible_link(context, it))).collect())
    }

    pub async fn describe_link(&self, context: &RequestContext, name: &str) -> Result<LinkView> {
        let calls = self.link_calls(context, AclOperation::Describe, name).await?;
        Ok(LinkView::of(&self.visible_link(context, calls.status().await?)))
    }

    /// Pauses or resumes the mirrors of `topics`, or the whole link if `topics` is empty. Resuming also
    /// retries failed mirrors.
    pub async fn pause_link(
        &self,
        context: &RequestContext,
        name: &str,
        (mut topics, is_paused): (Vec<String>, bool),
        dry_run: bool,
    ) -> Result<LinkView> {
        if topics.iter().any(|it| it.ends_with('*')) {
            topics = self
                .link_calls(context, AclOperation::Alter, name)
                .await?
                .status()
                .await?
                .choose(&topics)?;
        }
        let change =
            if is_paused { LinkChange::Pause { topics } } else { LinkChange::Resume { topics } };
        self.change_link(context, ChangeLink::new(name, change, dry_run)).await?;
        self.describe_link(context, name).await
    }

    /// Removes the write-denying ACLs that the link has set at the source on `topics` or, if that is empty, on all
    /// topics that are still mirrors. Returns the topics' names.
    pub async fn unfence_source(
        &self,
        context: &RequestContext,
        name: &str,
        topics: &[String],
        dry_run: bool,
    ) -> Result<Vec<String>> {
        let calls = self.link_calls(context, AclOperation::Alter, name).await?;
        let status = calls.status().await?;
        let mut fenced = status.fenced.clone();
        let others = Vec::from_iter(topics.iter().filter(|it| !fenced.contains(it)).cloned());
        let mirrors = cut_over::following(&status, &status.choose(&others)?);
        fenced.retain(|it| {
            if topics.is_empty() { mirrors.contains(it) } else { LinkOptions::selects(topics, it) }
        });
        match dry_run {
            _ if fenced.is_empty() => {}
            true => _ = calls.source(Question::CheckFence).await?,
            false => calls.set_fence(&fenced, false).await?,
        }
        Ok(fenced)
    }

    /// Deletes a link. Its topics remain, as ordinary topics.
    pub async fn delete_link(
        &self,
        context: &RequestContext,
        name: &str,
        dry_run: bool,
    ) -> Result<()> {
        self.change_link(context, ChangeLink::new(name, LinkChange::Delete, dry_run)).await
    }
}
