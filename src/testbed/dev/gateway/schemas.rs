//! The gateway's second port, which relays the schema registry's API to a node that runs.

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Response, StatusCode};
use kontiki_schemas::registry::{BODY_SIZE_MAX, Call, Permission, Request};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{Answer, Gateway, READ_TIMEOUT, upstream};
use crate::admin::console;

impl Gateway {
    /// Relays a schema registry request to a node, which checks the caller's login, host and origin
    /// itself.
    pub(super) async fn answer_for_registry(&self, head: &Parts, body: Incoming) -> Answer {
        let answer = match timeout(READ_TIMEOUT, read(body)).await {
            Ok(Ok(body)) => {
                let mut request = upstream::relayed(&head.method, &head.uri, &head.headers, body);
                request
                    .headers_mut()
                    .extend(head.headers.get(ACCEPT).map(|it| (ACCEPT, it.clone())));
                self.registry.send_in_turn(&request, may_repeat(head)).await
            }
            _ => console::problem(StatusCode::REQUEST_TIMEOUT, "the body did not arrive"),
        };
        with_registry_error(answer).await
    }
}

/// Reads a request body. An oversized body is truncated, but stays large enough for the node to
/// reject it.
async fn read(mut body: Incoming) -> hyper::Result<Bytes> {
    let mut kept = Vec::new();
    while let Some(frame) = body.frame().await {
        if let Some(data) = frame?.data_ref().filter(|_| kept.len() <= BODY_SIZE_MAX) {
            kept.extend_from_slice(data);
        }
    }
    Ok(kept.into())
}

fn may_repeat(head: &Parts) -> bool {
    let routed = Request::route(Call::new(head.method.as_str(), head.uri.path(), ""));
    routed.ok().is_none_or(|it| it.is_repeatable() || it.permission() == Permission::Describe)
}

/// Converts the gateway's own errors to the error format that schema registry clients expect.
async fn with_registry_error(answer: Answer) -> Answer {
    if answer.headers().get(CONTENT_TYPE).is_none_or(|it| it != "application/problem+json") {
        return answer;
    }
    let (mut head, body) = answer.into_parts();
    let Ok(body) = body.collect().await;
    let problem: Value = serde_json::from_slice(&body.to_bytes()).unwrap_or_default();
    let error = json!({ "error_code": problem["status"], "message": problem["detail"] });
    head.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    Response::from_parts(head, error.to_string().into())
}
