//! From a request to its response.

use std::error::Error as StdError;
use std::net::Ipv4Addr;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Body;
use hyper::{Request, Response, StatusCode};
use tokio::task::JoinSet;

use super::body::{self, RequestBody};
use super::call::{Answer, Call};
use super::problem::Problem;
use super::route::{Operation, Routes};
use super::{Front, origin};
use crate::net::Caller;
use crate::service::cluster::ClusterService;
use crate::service::{Principal, RequestContext};
use crate::types::listener::ListenerName;

/// Serves one request. Never fails: what goes wrong is a problem document.
pub(super) async fn handle<B>(
    front: impl Into<Front>,
    routes: &Routes,
    request: Request<B>,
) -> Response<Full<Bytes>>
where
    B: Body + Send,
    B::Data: Send,
    B::Error: Into<Box<dyn StdError + Send + Sync>>,
{
    answer(front.into(), routes, request).await.unwrap_or_else(Problem::into_response)
}

async fn answer<B>(front: Front, routes: &Routes, request: Request<B>) -> Answer
where
    B: Body + Send,
    B::Data: Send,
    B::Error: Into<Box<dyn StdError + Send + Sync>>,
{
    let found = routes.find(request.method(), request.uri().path())?;
    // Probes come by any name, also before the cluster knows its own.
    if !matches!(found.operation, Operation::Health | Operation::Ready) {
        origin::check(request.headers(), |name| front.is_own_host(name))?;
    }
    if request.uri().query().is_some() {
        let detail = format!("{} takes no query parameters", request.uri().path());
        return Err(Problem::bad_request(detail));
    }
    let (head, body) = request.into_parts();
    let body = match head.method.is_safe() {
        true => RequestBody::default(),
        false => RequestBody::new(&head.headers, body::read(body).await?),
    };
    let answer = (found.handler)(Call {
        cluster: ClusterService::local(front.service.clone(), front.brokers),
        node: front.service,
        registry: front.registry,
        context: context(head.extensions.get()),
        name: found.argument,
        partition: found.partition,
        body,
    });
    let Some(runtime) = front.api_runtime.filter(|_| head.uri.path().starts_with("/v1/")) else {
        return answer.await;
    };
    // A set aborts its task when the request times out or its connection ends.
    let mut task = JoinSet::new();
    task.spawn_on(answer, &runtime);
    match task.join_next().await {
        Some(Ok(answer)) => answer,
        _ => Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "the node is shutting down")),
    }
}

/// A request that came through no listener is anonymous.
fn context(caller: Option<&Caller>) -> RequestContext {
    RequestContext::new(
        caller.and_then(|it| it.user.as_deref()).map_or_else(Principal::anonymous, Principal::user),
        caller.map(|it| ListenerName::new(&it.listener)).unwrap_or_default(),
        caller.map_or(Ipv4Addr::UNSPECIFIED.into(), |it| it.address.ip()),
    )
}
