//! The routes below `/dev/`: the state of the nodes, their metrics, and the commands of `kontiki dev`.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, Response, StatusCode, Uri};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{Answer, Gateway, upstream};
use crate::admin::console::problem;
use crate::dev::control::{Command, Request};
use crate::dev::faults::Order;
use crate::dev::supervisor::Event;

/// How long to wait for the supervisor's reply. The supervisor refuses a command at once, but confirms a start only
/// when the node is ready, which needs a quorum.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_millis(500);

enum Asked {
    Nodes,
    Node(Request),
    Faults(Order),
}

impl Gateway {
    /// Handles a request to a `/dev/` route. `path` is the part after `/dev/`.
    pub(super) async fn control(&self, head: &Parts, path: &str, body: &[u8]) -> Answer {
        let segments: Vec<&str> = path.split('/').collect();
        let asked = match (&head.method, &segments[..]) {
            (&Method::GET, ["nodes"]) => Asked::Nodes,
            (&Method::GET, ["faults"]) => Asked::Faults(Order::List),
            (&Method::POST, ["faults"]) => match serde_json::from_slice(body) {
                Ok(fault) => Asked::Faults(Order::Add(fault)),
                Err(error) => {
                    return problem(StatusCode::BAD_REQUEST, format!("invalid fault: {error}"));
                }
            },
            (&Method::DELETE, ["faults"]) => Asked::Faults(Order::Clear(None)),
            (&Method::DELETE, ["faults", id]) => match id.parse() {
                Ok(id) => Asked::Faults(Order::Clear(Some(id))),
                Err(_) => return unknown(head),
            },
            (&Method::GET, ["nodes", id, "metrics"]) => return self.metrics(head, id).await,
            (&Method::POST, ["nodes", id, name]) => match (command(name), id.parse()) {
                (Some(command), Ok(id)) => Asked::Node(Request::new(command, Some(id))),
                _ => return unknown(head),
            },
            _ => return unknown(head),
        };
        let identity = match self.logins.identify(&self.upstream, &head.headers).await {
            Ok(identity) => identity,
            Err(refusal) => return *refusal,
        };
        let (is_allowed, right) = if head.method == Method::GET {
            (identity.may_describe_cluster, "Describe")
        } else {
            (identity.may_alter_cluster, "Alter")
        };
        match asked {
            _ if !is_allowed => {
                problem(StatusCode::FORBIDDEN, format!("this needs {right} on the cluster"))
            }
            Asked::Nodes => self.status(),
            Asked::Node(request) => self.obey(request).await,
            Asked::Faults(order) => match self.faults.obey(order) {
                Ok(list) => json_answer(&list),
                Err(reason) if head.method == Method::DELETE => {
                    problem(StatusCode::NOT_FOUND, reason)
                }
                Err(reason) => problem(StatusCode::BAD_REQUEST, reason),
            },
        }
    }

    fn status(&self) -> Answer {
        let nodes = self.upstream.nodes().into_iter();
        let nodes: Vec<_> =
            nodes.map(|it| json!({ "id": it.id, "state": it.state.name() })).collect();
        json_answer(&json!({ "nodes": nodes }))
    }

    /// Relays a metrics request to node `id`, which authorizes the caller itself.
    async fn metrics(&self, head: &Parts, id: &str) -> Answer {
        let Some(node) = self.upstream.nodes().into_iter().find(|it| id.parse() == Ok(it.id))
        else {
            return unknown(head);
        };
        let uri = Uri::from_static("/metrics");
        let request = upstream::relayed(&Method::GET, &uri, &head.headers, Bytes::new());
        self.upstream.send_to(node, &request).await
    }

    async fn obey(&self, request: Request) -> Answer {
        let (reply, confirmation) = oneshot::channel();
        if self.supervisor.send(Event::Asked { request, reply }).await.is_err() {
            return problem(StatusCode::SERVICE_UNAVAILABLE, "the cluster is shutting down");
        }
        let reply = timeout(CONFIRMATION_TIMEOUT, confirmation).await.ok().and_then(Result::ok);
        match reply.and_then(|reply| reply.refused) {
            Some(refused) => problem(StatusCode::CONFLICT, refused),
            None => self.status(),
        }
    }
}

fn command(name: &str) -> Option<Command> {
    match name {
        "kill" => Some(Command::Kill),
        "pause" => Some(Command::Pause),
        "resume" => Some(Command::Resume),
        "start" => Some(Command::Start),
        _ => None,
    }
}

fn unknown(head: &Parts) -> Answer {
    problem(StatusCode::NOT_FOUND, format!("there is no {} {}", head.method, head.uri.path()))
}

fn json_answer(json: &Value) -> Answer {
    let mut answer = Response::new(Full::from(json.to_string()));
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    answer
}
