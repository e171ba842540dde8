//! Every `/v1` route passes the authorization point.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;

use super::Front;
use super::fake::FakeNode;
use super::handle::handle;
use super::route::{Operation, ROUTES, Routes};
use crate::service::{AclOperation, Authorizer, Policy, RequestContext, Resource, Service};

#[derive(Debug)]
struct DenyAll;

impl Authorizer for DenyAll {
    fn allows(&self, _: &RequestContext, _: AclOperation, _: Resource<'_>) -> bool {
        false
    }
}

#[tokio::test]
async fn a_denied_caller_gets_nothing_from_any_route() {
    let node = FakeNode::new();
    let policy = Policy { authorizer: Some(Arc::new(DenyAll)), ..Policy::default() };
    let front = Front { service: Service::new(node.clone(), policy), ..Front::from(&node.api()) };
    for route in ROUTES {
        let (body, expected) = match route.operation {
            Operation::Health
            | Operation::Ready
            | Operation::Metrics
            | Operation::OpenApi
            | Operation::Topics => ("", 200),
            Operation::CreateTopic => (r#"{"name": "new"}"#, 403),
            Operation::AlterTopic | Operation::AlterBrokers | Operation::AlterBroker => {
                (r#"{"configs": {"segment.ms": null}}"#, 403)
            }
            _ => ("", 403),
        };
        let parameters =
            [("{id}", "1"), ("{name}", "orders"), ("{partition}", "0"), ("{group}", "g")];
        let path = parameters
            .iter()
            .fold(route.path.to_owned(), |path, (from, to)| path.replace(from, to));
        let request = Request::builder().method(&route.method).uri(&path);
        let request = request.header("content-type", "application/json");
        let request = request.body(Full::new(Bytes::from(body))).unwrap();
        let response = handle(front.clone(), &Routes::new(), request).await;
        assert_eq!(response.status().as_u16(), expected, "{} {path}", route.method);
        let body = response.into_body().collect().await.unwrap().to_bytes();
        assert!(!String::from_utf8_lossy(&body).contains("orders"), "{path}");
    }
    assert!(node.asked.lock().is_empty());
}
