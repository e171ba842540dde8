//! Requests from the gateway to the admin ports of the nodes, and the choice of the node.

use std::io;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1;
use hyper::header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST, HeaderMap, HeaderName, ORIGIN};
use hyper::{Method, Request, Response, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::Answer;
use crate::admin::console;
use crate::cli::dev::child::State;
use crate::types::tasks::boxed;

/// Longer than the admin port's own limit, so that its answer arrives.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(35);
const RELAYED_HEADERS: [HeaderName; 5] =
    [AUTHORIZATION, CONTENT_TYPE, HOST, ORIGIN, HeaderName::from_static("x-requested-with")];

/// What the supervisor knows of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::cli::dev) struct NodeState {
    pub(in crate::cli::dev) id: u16,
    pub(in crate::cli::dev) admin_port: u16,
    pub(in crate::cli::dev) state: State,
}

impl NodeState {
    /// A node without a quorum never finishes starting, but its admin port answers.
    fn may_answer(&self) -> bool {
        matches!(self.state, State::Running | State::Starting)
    }
}

pub(super) struct Upstream {
    nodes: watch::Receiver<Vec<NodeState>>,
    tls: Option<TlsConnector>,
    /// The node that answered last. Staying with it avoids the old metadata of a node that has just returned.
    preferred: AtomicU16,
}

enum Unanswered {
    NotSent,
    /// The node may have applied the request.
    Lost,
}

/// The request to a node for a caller's request.
pub(super) fn relayed(
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
    body: Bytes,
) -> Request<Bytes> {
    let mut request = Request::new(body);
    *request.method_mut() = method.clone();
    *request.uri_mut() = uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    for name in RELAYED_HEADERS {
        for value in headers.get_all(&name) {
            request.headers_mut().append(name.clone(), value.clone());
        }
    }
    request
}

impl Upstream {
    pub(super) fn new(nodes: watch::Receiver<Vec<NodeState>>, tls: Option<TlsConnector>) -> Self {
        Self { nodes, tls, preferred: AtomicU16::new(0) }
    }

    pub(super) fn nodes(&self) -> Vec<NodeState> {
        self.nodes.borrow().clone()
    }

    /// Tries the nodes in turn. A change is never sent twice.
    pub(super) async fn send_to_any(&self, request: &Request<Bytes>) -> Answer {
        let (mut nodes, preferred) = (self.nodes(), self.preferred.load(Ordering::Relaxed));
        nodes.sort_by_key(|node| (node.state != State::Running, node.id != preferred));
        for node in nodes.into_iter().filter(NodeState::may_answer) {
            match self.send(node, request).await {
                Ok(answer) => {
                    self.preferred.store(node.id, Ordering::Relaxed);
                    return answer;
                }
                Err(Unanswered::Lost) if !request.method().is_safe() => {
                    let detail = format!(
                        "node {} stopped before it answered; the change may have been applied",
                        node.id
                    );
                    return console::problem(StatusCode::GATEWAY_TIMEOUT, detail);
                }
                Err(_) => {}
            }
        }
        console::problem(StatusCode::SERVICE_UNAVAILABLE, "no node is running; start one")
    }

    pub(super) async fn send_to(&self, node: NodeState, request: &Request<Bytes>) -> Answer {
        self.send(node, request).await.unwrap_or_else(|_| {
            let detail = format!("node {} does not answer", node.id);
            console::problem(StatusCode::SERVICE_UNAVAILABLE, detail)
        })
    }

    /// Gives up when the node is paused: its connections would stay open.
    async fn send(&self, node: NodeState, request: &Request<Bytes>) -> Result<Answer, Unanswered> {
        let mut nodes = self.nodes.clone();
        let is_away =
            |nodes: &Vec<NodeState>| !nodes.iter().any(|it| it.id == node.id && it.may_answer());
        if is_away(&nodes.borrow()) {
            return Err(Unanswered::NotSent);
        }
        let gone = async { drop(nodes.wait_for(is_away).await) };
        let answer = Box::pin(self.connect_and_send(node.admin_port, request));
        tokio::select! {
            answer = timeout(ANSWER_TIMEOUT, answer) => answer.unwrap_or(Err(Unanswered::Lost)),
            () = gone => Err(Unanswered::Lost),
        }
    }

    async fn connect_and_send(
        &self,
        port: u16,
        request: &Request<Bytes>,
    ) -> Result<Answer, Unanswered> {
        let not_sent = |_: io::Error| Unanswered::NotSent;
        let socket = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.map_err(not_sent)?;
        socket.set_nodelay(true).map_err(not_sent)?;
        let answer = match &self.tls {
            None => exchange(socket, request).await,
            Some(tls) => {
                let stream = tls.connect(Ipv4Addr::LOCALHOST.into(), socket).await;
                exchange(stream.map_err(not_sent)?, request).await
            }
        };
        answer.map_err(|_| Unanswered::Lost)
    }
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: &Request<Bytes>,
) -> hyper::Result<Answer> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // It ends when the sender and the response are dropped.
    tokio::spawn(boxed(connection));
    let (mut head, body) = sender.send_request(request.clone().map(Full::new)).await?.into_parts();
    head.headers.remove(CONNECTION);
    Ok(Response::from_parts(head, Full::new(body.collect().await?.to_bytes())))
}
