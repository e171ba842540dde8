//! The listener: connections with limits on how many, how long and how large.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::watch;
use tokio::time::timeout;

use super::handle::handle;
use super::memory::Unsent;
use super::problem::Problem;
use super::route::Routes;
use super::Front;
use crate::net::{self, Acceptor, Place, Places};
use crate::types::log::debug;
use crate::types::tasks::boxed;

/// Connections at a time. One more replaces the longest idle one; if all are busy, it is told so and closed.
pub const CONNECTIONS_MAX: usize = 256;
/// For the head of a request, also the next one on an idle connection.
const HEAD_TIMEOUT: Duration = Duration::from_secs(20);
/// For the first byte of a connection that has replaced another.
const CROWDED_TIMEOUT: Duration = Duration::from_secs(2);
/// For the body of a request and its answer. Longer than any change may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Head of a request, in bytes and in lines.
const HEAD_SIZE_MAX: usize = 32 * 1024;
const HEADERS_MAX: usize = 64;
/// How long requests may take to end at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Serves until `shutdown` turns true, then lets requests that run end.
pub(crate) async fn serve(
    connections_max: usize,
    acceptor: Acceptor,
    api: Front,
    mut shutdown: watch::Receiver<bool>,
) {
    let connections = Places::new(connections_max);
    let routes = Arc::new(Routes::new());
    while let Some(incoming) = acceptor.accept(&mut shutdown).await {
        let was_full = connections.is_full();
        match connections.admit().await {
            Some(place) => {
                let connection = Connection { api: api.clone(), routes: routes.clone(), place };
                let shutdown = shutdown.clone();
                tokio::spawn(boxed(async move {
                    if was_full && connection.stays_silent(&incoming).await {
                        return incoming.refuse(too_many(connections_max).as_bytes());
                    }
                    connection.run(incoming, shutdown).await;
                }));
            }
            None => incoming.refuse(too_many(connections_max).as_bytes()),
        }
    }
    drop(acceptor);
    let _ = timeout(SHUTDOWN_TIMEOUT, connections.emptied()).await;
}

/// Completes when `shutdown` is true, or its sender is gone.
async fn stopped(shutdown: &mut watch::Receiver<bool>) {
    let _ = shutdown.wait_for(|down| *down).await;
}

struct Connection {
    api: Front,
    routes: Arc<Routes>,
    place: Place,
}

impl Connection {
    async fn stays_silent(&self, incoming: &net::Incoming) -> bool {
        tokio::select! {
            begun = timeout(CROWDED_TIMEOUT, incoming.first_byte()) => begun.is_err(),
            () = self.place.evicted() => true,
        }
    }

    async fn run(self, incoming: net::Incoming, mut shutdown: watch::Receiver<bool>) {
        let Self { api, routes, place } = self;
        let established = tokio::select! {
            established = timeout(HEAD_TIMEOUT, incoming.establish()) => established,
            () = place.evicted() => return,
            () = stopped(&mut shutdown) => return,
        };
        let Ok(Ok((stream, caller))) = established else { return };
        let (place, unsent) = (Arc::new(place), Unsent::default());
        let service = service_fn(|request: Request<Incoming>| {
            let mut request = request.map(|body| TrackedBody::new(body, place.clone()));
            request.extensions_mut().insert(caller.clone());
            request.extensions_mut().insert(place.clone());
            request.extensions_mut().insert(unsent.clone());
            let (api, routes, place) = (api.clone(), routes.clone(), place.clone());
            async move {
                let response = timeout(REQUEST_TIMEOUT, handle(api, &routes, request)).await;
                place.set_idle();
                Ok::<_, Infallible>(response.unwrap_or_else(|_| too_slow()))
            }
        });
        let connection = http1::Builder::new()
            .half_close(true)
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_TIMEOUT)
            .max_buf_size(HEAD_SIZE_MAX)
            .max_headers(HEADERS_MAX)
            .serve_connection(TokioIo::new(stream), service);
        let mut connection = std::pin::pin!(connection);
        let ended = tokio::select! {
            ended = &mut connection => ended,
            () = api.memory.outwait(&unsent) => return,
            () = place.evicted() => return,
            () = stopped(&mut shutdown) => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = ended {
            debug!(%error, "admin connection ended");
        }
    }
}

/// Marks its connection as busy once the whole request has arrived: a client that stalls in the body is idle.
struct TrackedBody {
    body: Incoming,
    place: Arc<Place>,
}

impl TrackedBody {
    fn new(body: Incoming, place: Arc<Place>) -> Self {
        if body.is_end_stream() {
            place.set_busy();
        } else {
            place.set_idle();
        }
        Self { body, place }
    }
}

impl Body for TrackedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if frame.is_none() {
            self.place.set_busy();
        }
        Poll::Ready(frame)
    }
}

/// As hyper would write it, for a connection that never gets to hyper.
fn too_many(connections_max: usize) -> String {
    let detail = format!("too many connections (limit {connections_max})");
    let body = format!(
        r#"{{"type":"about:blank","title":"Service Unavailable","status":503,"detail":"{detail}"}}"#
    );
    let head = "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nRetry-After: 1\r\n";
    let size = body.len();
    format!("{head}Content-Type: application/problem+json\r\nContent-Length: {size}\r\n\r\n{body}")
}

fn too_slow() -> Response<Full<Bytes>> {
    let detail = format!("request timed out after {} s", REQUEST_TIMEOUT.as_secs());
    Problem::new(StatusCode::REQUEST_TIMEOUT, detail).and_close().into_response()
}
