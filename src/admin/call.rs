//! What a route's handler takes and returns.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode};
use prometheus_client::registry::Registry;
use serde::Serialize;

use super::body::RequestBody;
use super::problem::Problem;
use crate::service::cluster::ClusterService;
use crate::service::{RequestContext, Service};

pub(super) type Answer = Result<Response<Full<Bytes>>, Problem>;

/// One decoded request, with the services that can answer it.
pub(super) struct Call {
    pub(super) node: Service,
    pub(super) cluster: ClusterService,
    pub(super) registry: Arc<Registry>,
    pub(super) context: RequestContext,
    /// The first path parameter: a topic, group or broker. Empty if the route has none.
    pub(super) name: String,
    /// The second path parameter.
    pub(super) partition: String,
    pub(super) body: RequestBody,
}

pub(super) fn no_content() -> Response<Full<Bytes>> {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::NO_CONTENT;
    response
}

/// A response with status 200.
pub(super) fn json(view: &impl Serialize) -> Response<Full<Bytes>> {
    let mut body = serde_json::to_vec_pretty(view).expect("views are JSON");
    body.push(b'\n');
    let mut response = Response::new(Full::from(body));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}
