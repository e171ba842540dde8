//! Runs the cluster link steps that can outlast an HTTP request (promote, rollback, verify) as background tasks.
//! A task exists only in the memory of the node that started it.

use std::collections::VecDeque;
use std::time::Duration;

use hyper::StatusCode;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::{WAIT, cut_over};
use crate::admin::call::Call;
use crate::admin::input::{Body, Change, DryRun, Query};
use crate::admin::output::{Created, Json, Reply};
use crate::admin::problem::Problem;
use crate::cluster::links::cut_over::{CutOverReport, CutOverRequest, Fence};
use crate::cluster::links::rollback::Rollback;
use crate::cluster::links::verify::Verification;
use crate::protocol::ErrorCode;
use crate::service::AclOperation;
use crate::types::random;
use crate::types::tasks::boxed;

/// The most tasks that may run at once per principal and kind of step, so that read-only users cannot block an
/// operator's cut-over.
const RUNNING_MAX: usize = 8;
const ENDED_MAX: usize = 32;
/// How long a request waits for its task to finish. Shorter than the time limit of an HTTP request.
const ANSWER_WITHIN: Duration = Duration::from_secs(28);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "LinkStep")]
pub(super) enum Step {
    Promote,
    Rollback,
    Verify,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "LinkTaskRequest")]
pub(in crate::admin) struct TaskRequest {
    pub(super) step: Step,
    /// The mirror topics, as names or as prefixes followed by `*`. Default: all mirror topics of the link.
    #[serde(default)]
    pub(super) topics: Vec<String>,
    /// If true, the ACL that denies writes in the source cluster stays also if the promotion is refused. Valid only
    /// for the `promote` step.
    #[serde(default)]
    pub(super) fence_source: bool,
    /// If true, no ACL denies writes in the source cluster, because no producer writes there any more. Valid only for
    /// the `promote` step.
    #[serde(default)]
    pub(super) producers_stopped: bool,
    /// If true, promotes mirrors even if they have deleted records that the source cluster still has. Valid only for
    /// the `promote` step.
    #[serde(default)]
    pub(super) accept_loss: bool,
    /// How many seconds the `promote` and `rollback` steps wait for writes to stop. Default: 15.
    pub(super) timeout_seconds: Option<u16>,
}

impl TaskRequest {
    pub(super) fn of(step: Step, topics: Vec<String>) -> Self {
        Self {
            step,
            topics,
            fence_source: false,
            producers_stopped: false,
            accept_loss: false,
            timeout_seconds: None,
        }
    }
}

/// A background task that runs one step of a cluster link. Once `done` is true, it has an error or the step's result.
#[derive(Debug, Clone, Default, Serialize, JsonSchema)]
pub(in crate::admin) struct LinkTask {
    id: String,
    link: String,
    done: bool,
    /// The number of records that a rollback has written, or of bytes that a verification has compared.
    progress: u64,
    /// The most recent reason why a running promotion had to wait.
    waiting_for: Option<String>,
    error: Option<String>,
    pub(super) promotion: Option<CutOverReport>,
    pub(super) rollback: Option<Rollback>,
    pub(super) verification: Option<Verification>,
    #[serde(skip)]
    problem: Option<Problem>,
}

impl LinkTask {
    /// The URL path of the task. A link's name has no characters that need percent-encoding.
    fn location(&self) -> String {
        format!("/v1/links/{}/tasks/{}", self.link, self.id)
    }
}

#[derive(Debug)]
struct Entry {
    principal: String,
    step: Step,
    task: watch::Receiver<LinkTask>,
}

/// The running and recently finished link tasks of this node, newest first.
#[derive(Debug, Default)]
pub(crate) struct Tasks(Mutex<VecDeque<Entry>>);

async fn begin(
    call: Call,
    request: TaskRequest,
    dry_run: bool,
) -> Result<watch::Receiver<LinkTask>, Problem> {
    let (step, principal) = (request.step, call.context.principal().as_str().to_owned());
    let operation = if step == Step::Verify { AclOperation::Describe } else { AclOperation::Alter };
    call.cluster.check_link(&call.context, operation, &call.name).await?;
    if request.fence_source && request.producers_stopped {
        return Err(Problem::bad_request("give either fence_source or producers_stopped"));
    }
    if step != Step::Promote
        && (request.fence_source || request.producers_stopped || request.accept_loss)
        || step == Step::Verify && request.timeout_seconds.is_some()
    {
        return Err(Problem::bad_request(
            "only promote takes fence_source, producers_stopped and accept_loss, and verify takes no timeout_seconds",
        ));
    }
    let (sender, task) = watch::channel(LinkTask {
        id: random::uuid().to_string(),
        link: call.name.clone(),
        ..LinkTask::default()
    });
    let mut all = call.link_tasks.0.lock();
    if all
        .iter()
        .filter(|it| it.principal == principal && it.step == step && !it.task.borrow().done)
        .count()
        >= RUNNING_MAX
    {
        return Err(Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("{RUNNING_MAX} such tasks are running; wait for one to end"),
        ));
    }
    let mut room = 0..ENDED_MAX;
    all.retain(|it| !it.task.borrow().done || room.next().is_some());
    all.push_front(Entry { principal, step, task: task.clone() });
    drop(all);
    tokio::spawn(boxed(async move {
        let problem = run(&call, request, dry_run, &sender).await.err();
        sender.send_modify(|it| {
            (it.done, it.waiting_for, it.error, it.problem) =
                (true, None, problem.as_ref().map(|it| it.detail().to_owned()), problem)
        });
    }));
    Ok(task)
}

async fn run(
    call: &Call,
    asked: TaskRequest,
    dry_run: bool,
    task: &watch::Sender<LinkTask>,
) -> Result<(), Problem> {
    let wait = asked.timeout_seconds.map_or(WAIT, |it| Duration::from_secs(it.into()));
    let request = CutOverRequest {
        fence: Fence::of(asked.fence_source, asked.producers_stopped),
        accepts_loss: asked.accept_loss,
        wait,
        ..cut_over(call, asked.topics, dry_run)
    };
    let (Call { cluster, context, .. }, advance) =
        (call, |more: u64| task.send_modify(|it| it.progress += more));
    match asked.step {
        Step::Promote => {
            let on_wait =
                |reason: &str| task.send_modify(|it| it.waiting_for = Some(reason.to_owned()));
            let report = Box::pin(cluster.promote_link(context, &request, &on_wait)).await?;
            task.send_modify(|it| it.promotion = Some(report));
        }
        Step::Rollback => {
            let report = Box::pin(cluster.roll_back_link(context, &request, &advance)).await?;
            task.send_modify(|it| it.rollback = Some(report));
        }
        Step::Verify => {
            let report =
                Box::pin(cluster.verify_link(context, &request.link, &request.topics, &advance))
                    .await?;
            task.send_modify(|it| it.verification = Some(report));
        }
    }
    Ok(())
}

/// Starts a link task and waits for its result. After `ANSWER_WITHIN` the task keeps running, and the response is a
/// 408 that names the URL at which to poll it.
pub(super) async fn await_result<T>(
    call: Call,
    request: TaskRequest,
    dry_run: bool,
    result: fn(LinkTask) -> Option<T>,
) -> Reply<T> {
    let deadline = Instant::now() + ANSWER_WITHIN;
    let mut task = begin(call, request, dry_run).await?;
    let _ = timeout_at(deadline, async { task.wait_for(|it| it.done).await.is_ok() }).await;
    let mut task = task.borrow().clone();
    let detail = format!(
        "the step has not ended yet, and goes on; GET {} on this node shows its progress and \
         result",
        task.location()
    );
    let problem = task.problem.take().unwrap_or(Problem::new(StatusCode::REQUEST_TIMEOUT, detail));
    result(task).map(Json).ok_or(problem)
}

pub(in crate::admin) async fn create(
    call: Call,
    (Body(request), Query(DryRun { dry_run })): Change<TaskRequest>,
) -> Result<Created<LinkTask>, Problem> {
    let view = begin(call, request, dry_run).await?.borrow().clone();
    Ok(Created { location: Some(view.location()), view })
}

/// Returns the state of a link task. Only the principal that started the task can see it.
pub(in crate::admin) async fn describe(call: Call, (): ()) -> Reply<LinkTask> {
    call.cluster.check_link(&call.context, AclOperation::Describe, &call.name).await?;
    let all = call.link_tasks.0.lock();
    let own = all.iter().filter(|it| it.principal == call.context.principal().as_str());
    let found =
        own.map(|it| it.task.borrow()).find(|it| it.id == call.partition && it.link == call.name);
    found.map(|it| Json(it.clone())).ok_or_else(|| {
        Problem::not_found(
            ErrorCode::ResourceNotFound,
            "this node has no such task; after a restart, run the step again",
        )
    })
}
