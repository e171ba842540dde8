//! The gateway of `kontiki dev`: the console's HTTP listener, which runs in the supervisor so that it outlives every node.
//!
//! It serves the console's files, relays the admin API to a running node, and has the routes below `/dev/` that kill, pause and
//! start nodes, and inject faults. No node has these routes.
//!
//! Invariant: the gateway has no identity of its own. Nodes check the caller's `Authorization` header, also for `/dev/`.

mod controls;
mod logins;
mod schemas;
mod upstream;

use std::convert::Infallible;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsConnector;

use self::logins::Logins;
use self::upstream::Upstream;
pub(super) use self::upstream::{NodeState, Port};
use super::faults::Faults;
use super::supervisor::Event;
use crate::admin::{BODY_SIZE_MAX, CONNECTIONS_MAX, console};
use crate::types::tasks::boxed;

/// A header on every gateway response, which tells the console to show the controls of `kontiki dev`.
const DEV_HEADER: &str = "kontiki-dev";
/// The timeout for reading a request's head, and separately for reading its body.
const READ_TIMEOUT: Duration = Duration::from_secs(20);
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

type Answer = Response<Full<Bytes>>;

pub(super) struct Gateway {
    upstream: Upstream,
    registry: Upstream,
    logins: Logins,
    supervisor: mpsc::Sender<Event>,
    faults: Arc<Faults>,
    hosts: Vec<String>,
}

/// Listens on `port`, or on any free port if `port` is taken: the cluster is useful without the usual address.
pub(super) async fn listen(host: Ipv4Addr, port: u16) -> io::Result<TcpListener> {
    match TcpListener::bind((host, port)).await {
        Ok(listener) => Ok(listener),
        Err(_) => TcpListener::bind((host, 0)).await,
    }
}

impl Gateway {
    /// Creates the gateway. `tls` connects to the admin ports of a secure cluster, and must present no client certificate.
    /// `hosts` are the host names that the gateway accepts besides loopback.
    pub(super) fn new(
        nodes: watch::Receiver<Vec<NodeState>>,
        tls: Option<TlsConnector>,
        supervisor: mpsc::Sender<Event>,
        faults: Arc<Faults>,
        hosts: Vec<String>,
    ) -> Arc<Self> {
        Arc::new(Self {
            upstream: Upstream::new(nodes.clone(), tls.clone(), Port::Admin),
            registry: Upstream::new(nodes, tls, Port::Registry),
            logins: Logins::default(),
            supervisor,
            faults,
            hosts,
        })
    }

    /// Accepts connections and relays their requests to the nodes' `port`, until the runtime shuts down.
    pub(super) async fn serve(self: Arc<Self>, listener: TcpListener, port: Port) {
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(place) = places.clone().acquire_owned().await {
            let Ok((stream, _)) = listener.accept().await else {
                sleep(ACCEPT_RETRY).await;
                continue;
            };
            let gateway = self.clone();
            tokio::spawn(boxed(async move {
                gateway.serve_connection(stream, port).await;
                drop(place);
            }));
        }
    }

    async fn serve_connection(&self, stream: TcpStream, port: Port) {
        let _ = stream.set_nodelay(true);
        let service = service_fn(|request: Request<Incoming>| async move {
            let (head, body) = request.into_parts();
            let mut answer = match port {
                Port::Admin => Box::pin(self.answer(&head, body)).await,
                Port::Registry => Box::pin(self.answer_for_registry(&head, body)).await,
            };
            if answer.status() == StatusCode::UNAUTHORIZED {
                self.logins.forget(&head.headers);
            }
            answer.headers_mut().insert(DEV_HEADER, HeaderValue::from_static("true"));
            Ok::<_, Infallible>(answer)
        });
        // An error ends only this connection.
        let _ = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(READ_TIMEOUT)
            .serve_connection(TokioIo::new(stream), service)
            .await;
    }

    async fn answer(&self, head: &Parts, body: Incoming) -> Answer {
        if let Some(answer) =
            console::refuse_foreign(&head.headers, &self.hosts).or_else(|| console::file(head))
        {
            return answer;
        }
        match timeout(READ_TIMEOUT, Limited::new(body, BODY_SIZE_MAX).collect()).await {
            Ok(Ok(body)) => {
                if let Some(path) = head.uri.path().strip_prefix("/dev/") {
                    return self.control(head, path, &body.to_bytes()).await;
                }
                let request =
                    upstream::relayed(&head.method, &head.uri, &head.headers, body.to_bytes());
                self.upstream.send_to_any(&request).await
            }
            Ok(Err(_)) => console::problem(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("the body is incomplete or over the limit of {BODY_SIZE_MAX} bytes"),
            ),
            Err(_) => console::problem(StatusCode::REQUEST_TIMEOUT, "the body did not arrive"),
        }
    }
}
