//! The routes of cluster links.

pub(super) mod tasks;

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::StatusCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use self::tasks::{Step, TaskRequest};
use super::call::Call;
use super::input::{Body, Change, DryRun, OptionalBody, Page, Query};
use super::output::{Created, Json, NoContent, Reply, listing};
use super::problem::Problem;
use crate::cluster::links::create::{LinkPlan, LinkSettings, NewLink, OnDivergence, Reversed};
use crate::cluster::links::cut_over::{CutOverReport, CutOverRequest};
use crate::cluster::links::rollback::Rollback;
use crate::cluster::links::verify::Verification;
use crate::cluster::links::views::LinkView;

/// How long a cut-over or rollback waits by default for writes to stop and for mirrors to catch up.
const WAIT: Duration = Duration::from_secs(15);

listing!(LinkList { links: LinkView });

pub(super) async fn list(call: Call, Query(page): Query<Page>) -> Reply<LinkList> {
    let mut links = call.cluster.list_links(&call.context).await?;
    links.iter_mut().for_each(|link| link.mirrors.clear());
    Ok(LinkList::page(links, &page))
}

pub(super) async fn describe(call: Call, (): ()) -> Reply<LinkView> {
    Ok(Json(call.cluster.describe_link(&call.context, &call.name).await?))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LinkCreation {
    name: String,
    /// The source cluster's bootstrap servers, as `HOST:PORT,...`.
    source: String,
    /// The Kafka client properties for connecting to the source cluster. Give keys and certificates as inline PEM.
    source_config: Option<BTreeMap<String, String>>,
    /// The topics to mirror, as names or as prefixes followed by `*`. Default: all topics.
    topics: Option<Vec<String>>,
    exclude_topics: Option<Vec<String>>,
    groups: Option<Vec<String>>,
    exclude_groups: Option<Vec<String>>,
    /// Link settings, such as `acl.sync.enable`.
    #[serde(default)]
    configs: BTreeMap<String, String>,
    /// For reversing a link: the local topics that the source cluster has mirrored and cut over, by topic name.
    #[serde(default)]
    reverses: BTreeMap<String, Reversed>,
    /// Allows a reversed topic that has records beyond its cut-over offsets to be set aside and copied again.
    #[serde(default)]
    set_aside: bool,
    /// If a reversed topic has records beyond its cut-over offsets, saves and truncates only those records, where
    /// possible. Cannot be combined with `set_aside`.
    #[serde(default)]
    truncate: bool,
}

fn checked(settings: LinkSettings, call: &Call) -> Result<LinkSettings, Problem> {
    if settings.source_config.as_ref().is_some_and(|it| !it.is_empty()) && !call.takes_passwords {
        let detail = "credentials are not accepted over plain HTTP beyond loopback; \
            use admin.listener=https://HOST:PORT, or set admin.plaintext.login=true";
        return Err(Problem::new(StatusCode::FORBIDDEN, detail));
    }
    Ok(settings)
}

pub(super) async fn create(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<LinkCreation>,
) -> Result<Created<LinkPlan>, Problem> {
    let LinkCreation {
        name,
        source,
        source_config,
        topics,
        exclude_topics,
        groups,
        configs,
        reverses,
        set_aside,
        truncate,
        exclude_groups,
    } = body;
    let settings = LinkSettings {
        source: Some(source),
        source_config,
        topics,
        exclude_topics,
        groups,
        exclude_groups,
        accept_loss: false,
        configs,
    };
    if set_aside && truncate {
        return Err(Problem::bad_request("set_aside and truncate exclude each other"));
    }
    let new = NewLink {
        name,
        settings: checked(settings, &call)?,
        reverses,
        on_divergence: OnDivergence::of(set_aside, truncate),
    };
    let view = Box::pin(call.cluster.create_link(&call.context, new, dry_run)).await?;
    // The characters of a link's name need no encoding.
    let location = (!dry_run).then(|| format!("/v1/links/{}", view.name));
    Ok(Created { view, location })
}

pub(super) async fn alter(
    call: Call,
    (Body(settings), Query(DryRun { dry_run })): Change<LinkSettings>,
) -> Reply<LinkView> {
    let settings = checked(settings, &call)?;
    Ok(Json(Box::pin(call.cluster.alter_link(&call.context, &call.name, settings, dry_run)).await?))
}

pub(super) async fn delete(
    call: Call,
    Query(DryRun { dry_run }): Query<DryRun>,
) -> Result<NoContent, Problem> {
    call.cluster.delete_link(&call.context, &call.name, dry_run).await?;
    Ok(NoContent)
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct MirrorTopics {
    /// The mirror topics, as names or as prefixes followed by `*`. Default: all mirror topics of the link.
    #[serde(default)]
    topics: Vec<String>,
}

type ForTopics = (OptionalBody<MirrorTopics>, Query<DryRun>);

pub(super) async fn pause(
    call: Call,
    (OptionalBody(body), Query(query)): ForTopics,
) -> Reply<LinkView> {
    Ok(Json(
        call.cluster
            .pause_link(&call.context, &call.name, (body.topics, true), query.dry_run)
            .await?,
    ))
}

pub(super) async fn resume(
    call: Call,
    (OptionalBody(body), Query(query)): ForTopics,
) -> Reply<LinkView> {
    Ok(Json(
        call.cluster
            .pause_link(&call.context, &call.name, (body.topics, false), query.dry_run)
            .await?,
    ))
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Resync {
    /// The topics to resync, as names or as prefixes followed by `*`. Must not be empty.
    #[serde(default)]
    topics: Vec<String>,
    /// If true, also accepts topics that were cut over. Only the records written to them in this cluster are saved and
    /// truncated. A working mirror is left unchanged.
    #[serde(default)]
    truncate: bool,
}

pub(super) async fn resync(
    call: Call,
    (OptionalBody(body), Query(query)): (OptionalBody<Resync>, Query<DryRun>),
) -> Reply<LinkView> {
    let resynced = call.cluster.resync_mirrors(
        &call.context,
        &call.name,
        (body.topics, body.truncate),
        query.dry_run,
    );
    let (mut view, warnings) = Box::pin(resynced).await?;
    view.warnings.splice(..0, warnings);
    Ok(Json(view))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct GroupResync {
    group: String,
    /// The mirror topics in which the group's offsets are resynced. Default: all mirror topics of the link.
    #[serde(default)]
    topics: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct ChangedTopics {
    topics: Vec<String>,
    dry_run: bool,
}

pub(super) async fn resync_group(
    call: Call,
    (Body(body), Query(DryRun { dry_run })): Change<GroupResync>,
) -> Reply<ChangedTopics> {
    let topics = Box::pin(call.cluster.resync_group(
        &call.context,
        &call.name,
        (&body.group, &body.topics),
        dry_run,
    ))
    .await?;
    Ok(Json(ChangedTopics { topics, dry_run }))
}

pub(super) async fn unfence(
    call: Call,
    (OptionalBody(body), Query(DryRun { dry_run })): ForTopics,
) -> Reply<ChangedTopics> {
    let topics =
        Box::pin(call.cluster.unfence_source(&call.context, &call.name, &body.topics, dry_run))
            .await?;
    Ok(Json(ChangedTopics { topics, dry_run }))
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Promotion {
    /// The mirror topics, as names or as prefixes followed by `*`. Default: all mirror topics of the link.
    #[serde(default)]
    topics: Vec<String>,
    /// If true, the ACL that denies writes in the source cluster stays also if the promotion is refused.
    #[serde(default)]
    fence_source: bool,
    /// If true, no ACL denies writes in the source cluster, because no producer writes there any more.
    #[serde(default)]
    producers_stopped: bool,
    /// If true, promotes mirrors even if they have deleted records that the source cluster still has.
    #[serde(default)]
    accept_loss: bool,
}

fn cut_over(call: &Call, topics: Vec<String>, dry_run: bool) -> CutOverRequest {
    CutOverRequest { link: call.name.clone(), topics, wait: WAIT, dry_run, ..Default::default() }
}

pub(super) async fn promote(
    call: Call,
    (OptionalBody(body), Query(query)): (OptionalBody<Promotion>, Query<DryRun>),
) -> Reply<CutOverReport> {
    let Promotion { topics, fence_source, producers_stopped, accept_loss } = body;
    let request = TaskRequest {
        fence_source,
        producers_stopped,
        accept_loss,
        ..TaskRequest::of(Step::Promote, topics)
    };
    tasks::await_result(call, request, query.dry_run, |it| it.promotion).await
}

pub(super) async fn fail_over(
    call: Call,
    (OptionalBody(body), Query(query)): ForTopics,
) -> Reply<CutOverReport> {
    let request = cut_over(&call, body.topics, query.dry_run);
    Ok(Json(Box::pin(call.cluster.fail_over_link(&call.context, &request)).await?))
}

pub(super) async fn roll_back(
    call: Call,
    (OptionalBody(body), Query(query)): ForTopics,
) -> Reply<Rollback> {
    tasks::await_result(call, TaskRequest::of(Step::Rollback, body.topics), query.dry_run, |it| {
        it.rollback
    })
    .await
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct VerifiedTopic {
    /// Verifies only this mirror topic.
    topic: Option<String>,
}

pub(super) async fn verify(call: Call, Query(query): Query<VerifiedTopic>) -> Reply<Verification> {
    let topics = Vec::from_iter(query.topic);
    tasks::await_result(call, TaskRequest::of(Step::Verify, topics), false, |it| it.verification)
        .await
}
