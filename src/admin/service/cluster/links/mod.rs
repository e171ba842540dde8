//! The commands of cluster links: create, describe, promote, fail over, roll back, reverse and verify (`docs/links.md`).
//!
//! They keep no state. Each follows from the link's rows and from both clusters' logs, so an interrupted one can be run
//! again. Brokers relay what concerns the source, because only they have its credentials.

pub mod create;
pub mod cut_over;
mod logs;
mod reverse;
pub mod rollback;
mod transfer;
pub mod verify;
pub mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use self::views::LinkView;
use super::{ClusterService, Error, Result, refused};
use crate::broker::link::questions::{Answer, Question, SourceEnds};
use crate::broker::link::status::LinkStatus;
use crate::broker::link::sync::{AwaitSync, Note, Subject, SyncStatus};
use crate::client::{Admin, unexpected};
use crate::controller::Refusal;
use crate::controller::envelope::Request;
use crate::controller::link::{ChangeLink, LinkChange};
use crate::metadata::link::MirrorState;
use crate::protocol::ErrorCode;
use crate::protocol::envelope::Sealed;
use crate::service::envelope::ClientCall;
use crate::service::link_calls::{AskSource, DescribeLinks, hide};
use crate::service::{AclOperation, RequestContext, Resource};
use crate::types::{TopicIdPartition, TopicPartition, random};

const POLL: Duration = Duration::from_millis(100);
/// How long a call is tried at one broker after the other.
const CALL_WITHIN: Duration = Duration::from_secs(10);
/// How long a command waits for its change to take effect.
const EFFECT_WITHIN: Duration = Duration::from_secs(20);
/// The reasons that an error lists.
const LISTED_MAX: usize = 10;

type Ends = BTreeMap<TopicPartition, std::result::Result<SourceEnds, Refusal>>;

/// The calls about one link.
#[derive(Clone, Copy)]
struct Calls<'a> {
    admin: &'a Admin,
    link: &'a str,
}

/// Asks one broker at a time, because some calls are slow or have an effect.
async fn ask<C: ClientCall<Reply: Send> + Sync>(admin: &Admin, call: &C) -> Result<C::Reply> {
    let (sealed, deadline) = (Sealed::new(call), Instant::now() + CALL_WITHIN);
    loop {
        let (view, mut failure) = (admin.refresh().await?, None);
        for broker in view.brokers.values().filter(|it| !it.fenced) {
            match admin.call_enveloped_at(&broker.endpoints.client, &sealed).await {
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

async fn all_links(admin: &Admin) -> Result<Vec<LinkStatus>> {
    match Box::pin(ask(admin, &DescribeLinks(None))).await {
        // A cluster below the format level of links has none.
        Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => Ok(Vec::new()),
        links => links,
    }
}

/// The partitions to which a link may still write.
pub(crate) async fn mirror_partitions(admin: &Admin) -> Result<BTreeSet<TopicIdPartition>> {
    let mirrors = all_links(admin).await?.into_iter().flat_map(|it| it.mirrors);
    let open = mirrors.filter(|it| it.state.follows() || it.state == MirrorState::PendingStopped);
    Ok(open.map(|it| it.id()).collect())
}

impl Calls<'_> {
    async fn status(self) -> Result<LinkStatus> {
        let found = Box::pin(ask(self.admin, &DescribeLinks(Some(self.link.to_owned())))).await?;
        found.into_iter().next().ok_or_else(unexpected)
    }

    async fn source(self, question: Question) -> Result<Answer> {
        Box::pin(ask(self.admin, &AskSource { link: self.link.to_owned(), question })).await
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

    /// The result of a pass that begins now.
    async fn sync(self, topics: &[String], deadline: Instant) -> Result<SyncStatus> {
        let call = AwaitSync {
            link: self.link.to_owned(),
            ticket: random::uuid(),
            topics: topics.to_vec(),
        };
        loop {
            match Box::pin(ask(self.admin, &call)).await {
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

    /// Waits until the link has created or replaced its topics. Returns what stands in the way at the deadline.
    async fn await_topics(self, topics: &[String]) -> Result<Vec<String>> {
        let deadline = Instant::now() + EFFECT_WITHIN / 2;
        loop {
            let status = self.sync(topics, deadline + EFFECT_WITHIN / 2).await?;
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

/// Whether a note is about one of `topics`, or about no topic. No topics stand for all.
fn concerns(note: &Note, topics: &[String]) -> bool {
    match &note.subject {
        Subject::Topic(name) => topics.is_empty() || topics.contains(name),
        Subject::Link | Subject::Group(_) => true,
    }
}

/// An error with the first of its reasons.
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

    async fn change_link(
        &self,
        context: &RequestContext,
        name: &str,
        change: LinkChange,
        dry_run: bool,
    ) -> Result<()> {
        self.policy.authorize(context, AclOperation::Alter, Resource::Cluster)?;
        let request = ChangeLink { name: name.to_owned(), change, dry_run }.to_request();
        Ok(ChangeLink::read_reply(&Box::pin(self.source.submit(context, request)).await?)?)
    }

    /// Inside a node, the brokers may not have filtered by the caller's permissions.
    fn visible_link(&self, context: &RequestContext, mut status: LinkStatus) -> LinkStatus {
        if !self.policy.allows(context, AclOperation::Alter, Resource::Cluster) {
            hide(&mut status, |resource| self.may_describe(context, resource));
        }
        status
    }

    pub async fn list_links(&self, context: &RequestContext) -> Result<Vec<LinkView>> {
        let admin = self.admin_for(context, AclOperation::Describe, Resource::Cluster).await?;
        let links = all_links(admin).await?;
        Ok(links.into_iter().map(|it| LinkView::of(&self.visible_link(context, it))).collect())
    }

    pub async fn describe_link(&self, context: &RequestContext, name: &str) -> Result<LinkView> {
        let calls = self.link_calls(context, AclOperation::Describe, name).await?;
        Ok(LinkView::of(&self.visible_link(context, calls.status().await?)))
    }

    /// All of the link if no topic is named. Resuming also retries failed mirrors.
    pub async fn pause_link(
        &self,
        context: &RequestContext,
        name: &str,
        (topics, is_paused): (Vec<String>, bool),
        dry_run: bool,
    ) -> Result<LinkView> {
        let change =
            if is_paused { LinkChange::Pause { topics } } else { LinkChange::Resume { topics } };
        self.change_link(context, name, change, dry_run).await?;
        self.describe_link(context, name).await
    }

    /// Sets the records of mirror topics aside, and copies the topics again.
    pub async fn resync_mirrors(
        &self,
        context: &RequestContext,
        name: &str,
        topics: Vec<String>,
        dry_run: bool,
    ) -> Result<LinkView> {
        let calls = self.link_calls(context, AclOperation::Alter, name).await?;
        if calls.status().await?.is_paused {
            return Err(refused(
                ErrorCode::InvalidRequest,
                format!("link {name} is paused; resume it first"),
            ));
        }
        self.change_link(context, name, LinkChange::Resync { topics: topics.clone() }, true)
            .await?;
        let unreadable =
            calls.ends(&topics).await?.into_values().filter_map(std::result::Result::err);
        if let Some(gone) =
            unreadable.into_iter().find(|it| it.code == ErrorCode::UnknownTopicOrPartition)
        {
            return Err(refusal("nothing was changed", &[gone.message]));
        }
        if !dry_run {
            self.change_link(context, name, LinkChange::Resync { topics: topics.clone() }, false)
                .await?;
            let problems = calls.await_topics(&topics).await?;
            if !problems.is_empty() {
                return Err(refusal(
                    "the link will copy the topics again once this is solved",
                    &problems,
                ));
            }
        }
        self.describe_link(context, name).await
    }

    /// Its topics stay, as ordinary ones.
    pub async fn delete_link(
        &self,
        context: &RequestContext,
        name: &str,
        dry_run: bool,
    ) -> Result<()> {
        self.change_link(context, name, LinkChange::Delete, dry_run).await
    }
}
