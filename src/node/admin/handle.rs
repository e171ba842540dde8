//! From a request to its response.

use std::error::Error as StdError;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Body;
use hyper::header::{AUTHORIZATION, CACHE_CONTROL, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Request, Response, StatusCode};
use tokio::task::JoinSet;

use super::access::{context_of, is_anonymous};
use super::body::{self, RequestBody};
use super::call::{Answer, Call};
use super::credentials::Credentials;
use super::input::Unread;
use super::logins::LOGIN_BODY_SIZE_MAX;
use super::memory::{self, Unsent};
use super::problem::Problem;
use super::route::{Operation, Routes};
use super::{Front, console, exposition};
use crate::net::Place;
use crate::cluster::ClusterService;
use crate::service::{NO_CONTROLLER, RequestContext};
use crate::types::tasks::boxed;

/// Serves one request. Never fails: what goes wrong is a problem document.
pub(super) async fn handle<B>(
    front: Front,
    routes: &Routes,
    request: Request<B>,
) -> Response<Full<Bytes>>
where
    B: Body + Send,
    B::Data: Send,
    B::Error: Into<Box<dyn StdError + Send + Sync>>,
{
    if front.is_registry {
        return Box::pin(super::registry::handle(front, request)).await;
    }
    let is_from_console = console::is_sender_of(request.headers());
    let mut response = answer(front, routes, request).await.unwrap_or_else(Problem::into_response);
    if is_from_console {
        console::rename_challenge(response.headers_mut());
    }
    response
}

async fn answer<B>(front: Front, routes: &Routes, request: Request<B>) -> Answer
where
    B: Body + Send,
    B::Data: Send,
    B::Error: Into<Box<dyn StdError + Send + Sync>>,
{
    let (mut head, body) = request.into_parts();
    if let Some(file) = console::file(&head) {
        // The files are public, and a browser sends an origin for scripts. Refusing it behind a proxy leaves a blank page.
        head.headers.remove(hyper::header::ORIGIN);
        return front.check_origin(&head.headers).map(|()| file);
    }
    let found = routes.find(&head.method, head.uri.path());
    let context = match found.as_ref().ok().map(|it| it.operation) {
        // Probes come by any name, also before the cluster knows its own, and need no login.
        Some(operation) if operation.is_probe() => context_of(head.extensions.get()),
        Some(operation) if operation.is_login() => {
            front.check_origin(&head.headers)?;
            context_of(head.extensions.get())
        }
        operation => admit(&front, &head, operation).await?,
    };
    let found = found?;
    let guard = (found.operation.is_probe() && !front.access.serves_anonymous(&context)).then(|| front.clone());
    // Callers without a login take no memory from the pools, and give their place to others while they wait.
    let is_login = found.operation.is_login();
    let (body, _body_grant) = match head.method.is_safe() {
        true => (RequestBody::default(), None),
        false if is_login => {
            let bytes = body::read(body, LOGIN_BODY_SIZE_MAX).await?;
            head.extensions.get::<Arc<Place>>().inspect(|place| place.set_idle());
            (RequestBody::new(&head.headers, bytes), None)
        }
        false => {
            let grant = front.memory.reserve_body(body.size_hint().exact()).await?;
            (RequestBody::new(&head.headers, body::read(body, body::BODY_SIZE_MAX).await?), grant)
        }
    };
    // The body can take long to arrive.
    match found.operation {
        _ if head.method.is_safe() => {}
        // These work without a quorum.
        Operation::ProduceRecords | Operation::AlterLoggers | Operation::Logout => context.require_credential()?,
        _ => Box::pin(front.service.require_current_credential(&context)).await?,
    }
    let grant = match head.uri.path().starts_with("/v1/") && !found.operation.is_probe() && !is_login {
        true => Some(front.memory.reserve(&front.service, head.uri.path()).await?),
        false => None,
    };
    // A read may wait for records that are written after its caller has lost its login.
    let may_wait = found.operation == Operation::BrowseRecords;
    let recheck = (may_wait && head.headers.contains_key(AUTHORIZATION)).then(|| front.clone());
    let node = front.service.clone();
    let is_console = head.headers.get("x-requested-with").is_some_and(|it| it == "kontiki-console");
    let credentials = head.headers.get(AUTHORIZATION).map(|it| Credentials::parse(it.as_bytes()));
    let call = Call {
        login_token: credentials.and_then(|it| it.ok()?.login_token()),
        accepts_openmetrics: exposition::accepts_openmetrics(&head.headers),
        takes_passwords: front.access.takes_logins(&context),
        cluster: ClusterService::local(
            front.service.clone(),
            front.brokers.map(|it| it.on_behalf_of(&context, is_console)),
        ),
        node: front.service,
        access: front.access,
        registry: front.registry,
        link_tasks: front.link_tasks,
        context,
        name: found.argument,
        partition: found.partition,
    };
    let answer = (found.handler)(call, Unread::new(head.uri.query().unwrap_or_default(), body));
    if let Some(front) = guard {
        return guard_reason(&front, &head, answer.await).await;
    }
    let Some(runtime) = front.api_runtime.filter(|_| head.uri.path().starts_with("/v1/")) else {
        return answer.await;
    };
    // A set aborts its task when the request times out or its connection ends.
    let mut task = JoinSet::new();
    task.spawn_on(boxed(answer), &runtime);
    match task.join_next().await {
        Some(Ok(Err(problem))) if problem.may_be_outage() && node.lacks_controller() => {
            Err(problem.caused_by(NO_CONTROLLER))
        }
        Some(Ok(answer)) => {
            let mut response = answer?;
            if let Some(front) = recheck {
                identify(&front, &head).await?;
            }
            if node.lacks_controller() {
                response.headers_mut().insert("kontiki-stale", HeaderValue::from_static("true"));
            }
            if is_login {
                response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
            }
            match grant {
                Some(grant) => Ok(memory::settle(response, grant, head.extensions.get::<Unsent>()).await),
                None => Ok(response),
            }
        }
        _ => Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the node is shutting down")),
    }
}

/// `operation` is `None` for an unknown route.
pub(super) async fn admit(
    front: &Front,
    head: &Parts,
    operation: Option<Operation>,
) -> Result<RequestContext, Problem> {
    if operation.is_some() {
        front.check_origin(&head.headers)?;
    }
    let context = identify(front, head).await?;
    let is_metrics = operation == Some(Operation::Metrics);
    if is_metrics && !front.access.protects_metrics {
        return Ok(context);
    }
    front.access.admit(&context)?;
    front.service.wait_for_acls(&context).await?;
    if is_metrics {
        front.service.authorize_monitoring(&context)?;
    }
    Ok(context)
}

/// The connection counts as idle during its login, so that a queue of logins cannot keep probes out.
async fn identify(front: &Front, head: &Parts) -> Result<RequestContext, Problem> {
    let place =
        head.extensions.get::<Arc<Place>>().filter(|_| head.headers.contains_key(AUTHORIZATION));
    if let Some(place) = place {
        place.set_idle();
    }
    let context = front.access.identify(head.extensions.get(), &head.headers, &front.service).await?;
    // Other requests become busy at the end of their body.
    if let Some(place) = place.filter(|_| head.method.is_safe()) {
        place.set_busy();
    }
    Ok(context)
}

/// The reason may name nodes, addresses and directories, so it needs the same permission as the metrics.
async fn guard_reason(front: &Front, head: &Parts, answer: Answer) -> Answer {
    if !answer.as_ref().is_err_and(Problem::is_unavailable) {
        return answer;
    }
    let may_know = identify(front, head).await.is_ok_and(|context| {
        !is_anonymous(&context) && front.service.authorize_monitoring(&context).is_ok()
    });
    let verdict = if head.uri.path() == "/readyz" { "not ready" } else { "not safe to stop" };
    if may_know { answer } else { Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, verdict)) }
}
