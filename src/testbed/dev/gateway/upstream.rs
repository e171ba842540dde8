//! Requests from the gateway to the HTTP ports of the nodes, and the choice of the node.

use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST, HeaderMap, HeaderName, ORIGIN};
use hyper::{Method, Request, StatusCode, Uri};
use tokio::sync::watch;
use tokio_rustls::TlsConnector;

use super::Answer;
use crate::admin::console;
use crate::dev::admin_port;
use crate::dev::child::State;
use crate::net::http;

/// The timeout of a relayed request. It exceeds the admin port's own timeout, so that the node's error
/// response arrives.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(35);
const RELAYED_HEADERS: [HeaderName; 5] =
    [AUTHORIZATION, CONTENT_TYPE, HOST, ORIGIN, HeaderName::from_static("x-requested-with")];

#[derive(Debug, Clone, Copy)]
pub(in crate::dev) enum Port {
    Admin,
    Registry,
}

/// A node's ports and process state, as known to the `kontiki dev` supervisor that runs it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::dev) struct NodeState {
    pub(in crate::dev) id: u16,
    pub(in crate::dev) admin_port: u16,
    pub(in crate::dev) registry_port: Option<u16>,
    pub(in crate::dev) state: State,
}

impl NodeState {
    /// Returns true if the node may answer HTTP requests. A node without a quorum never finishes starting,
    /// but its admin port answers.
    fn may_answer(&self) -> bool {
        matches!(self.state, State::Running | State::Starting)
    }
}

pub(super) struct Upstream {
    nodes: watch::Receiver<Vec<NodeState>>,
    tls: Option<TlsConnector>,
    port: Port,
    /// The node that answered last, which is tried first. This avoids the stale metadata of a node that has
    /// just restarted.
    preferred: AtomicU16,
}

enum Unanswered {
    NotSent,
    /// No response arrived, but the node may have applied the request.
    Lost,
}

/// Builds the request to a node from a caller's request, copying only the `RELAYED_HEADERS`.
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
    pub(super) fn new(
        nodes: watch::Receiver<Vec<NodeState>>,
        tls: Option<TlsConnector>,
        port: Port,
    ) -> Self {
        Self { nodes, tls, port, preferred: AtomicU16::new(0) }
    }

    pub(super) fn nodes(&self) -> Vec<NodeState> {
        self.nodes.borrow().clone()
    }

    /// Tries the nodes in turn until one answers. A modifying request that a node may have applied is not
    /// sent again.
    pub(super) async fn send_to_any(&self, request: &Request<Bytes>) -> Answer {
        self.send_in_turn(request, request.method().is_safe()).await
    }

    /// Tries the nodes in turn until one answers. A request that a node may have applied is resent only if
    /// `may_repeat`.
    pub(super) async fn send_in_turn(&self, request: &Request<Bytes>, may_repeat: bool) -> Answer {
        let (mut nodes, preferred) = (self.nodes(), self.preferred.load(Ordering::Relaxed));
        nodes.sort_by_key(|node| (node.state != State::Running, node.id != preferred));
        for node in nodes.into_iter().filter(NodeState::may_answer) {
            match self.send(node, request).await {
                Ok(answer) => {
                    self.preferred.store(node.id, Ordering::Relaxed);
                    return answer;
                }
                Err(Unanswered::Lost) if !may_repeat => {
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

    /// Sends a request to one node. Gives up if the node stops or is paused meanwhile, because a paused
    /// node's connections stay open.
    async fn send(&self, node: NodeState, request: &Request<Bytes>) -> Result<Answer, Unanswered> {
        let mut nodes = self.nodes.clone();
        let is_away =
            |nodes: &Vec<NodeState>| !nodes.iter().any(|it| it.id == node.id && it.may_answer());
        if is_away(&nodes.borrow()) {
            return Err(Unanswered::NotSent);
        }
        let port = match self.port {
            Port::Admin => node.admin_port,
            Port::Registry => node.registry_port.ok_or(Unanswered::NotSent)?,
        };
        let gone = async { drop(nodes.wait_for(is_away).await) };
        let answer = admin_port::send(port, self.tls.as_ref(), request.clone(), ANSWER_TIMEOUT);
        let answer = tokio::select! {
            answer = Box::pin(answer) => answer,
            () = gone => return Err(Unanswered::Lost),
        };
        let mut answer = answer.map_err(|error| match error {
            http::Error::Connect(_) => Unanswered::NotSent,
            http::Error::TimedOut | http::Error::Incomplete(_) => Unanswered::Lost,
        })?;
        answer.headers_mut().remove(CONNECTION);
        Ok(answer.map(Full::new))
    }
}
