//! Tests that every `/v1` route consults the authorizer.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;

use super::fake::FakeNode;
use super::handle::handle;
use super::route::{Operation, ROUTES, Routes};
use super::{Access, Front};
use crate::controller::ControllerRequest;
use crate::service::{AclOperation, Authorizer, Policy, RequestContext, Resource, Service};

#[derive(Debug)]
struct DenyAll;

impl Authorizer for DenyAll {
    fn allows(&self, _: &RequestContext, _: AclOperation, _: Resource<'_>) -> bool {
        false
    }
}

#[derive(Debug)]
struct DenyDelete;

impl Authorizer for DenyDelete {
    fn allows(&self, _: &RequestContext, operation: AclOperation, _: Resource<'_>) -> bool {
        operation != AclOperation::Delete
    }
}

/// A valid query string and request body for `operation`.
fn sample(operation: Operation) -> (&'static str, &'static str) {
    use Operation::*;
    let body = match operation {
        ExplainAccess => {
            return ("principal=User:a&operation=Read&resource_type=Topic&resource_name=t", "");
        }
        SetLimits => r#"{"prefix": "a", "max_partitions": 1}"#,
        Unprotect | LiftLimits => return ("prefix=a", ""),
        RemoveRoleMember => return ("member=User:a", ""),
        CreateRole => r#"{"name": "r"}"#,
        AddRoleMembers => r#"{"members": ["User:a"]}"#,
        UndeleteTopic => "{}",
        BeginLogin => "{}",
        FinishLogin => r#"{"code": "c", "state": "s", "verifier": "v", "redirect_url": "u"}"#,
        Protect => r#"{"prefix": "a"}"#,
        DeleteQuotas => return ("user=a", ""),
        CreateTopic => r#"{"name": "new"}"#,
        AlterTopic | AlterBrokers | AlterBroker | AlterGroup => {
            r#"{"configs": {"segment.ms": null}}"#
        }
        AlterLoggers => r#"{"loggers": {"root": "WARN"}}"#,
        TransferController => r#"{"node_id": 1}"#,
        AddPartitions => r#"{"partition_count": 2}"#,
        ProduceRecords => r#"{"records": [{}]}"#,
        TrimTopic => r#"{"to": "latest"}"#,
        ThrottleOperation => r#"{"throttle": null}"#,
        SetBalancer => r#"{"enabled": true}"#,
        SetReplicationFactor => r#"{"replication_factor": 1}"#,
        ApplyPlan => r#"{"partitions": []}"#,
        MoveLogs => r#"{"to": "/a", "from": "/b"}"#,
        MoveBroker => r#"{"from": 1, "to": 2}"#,
        MovePartition => r#"{"replicas": [1]}"#,
        ElectUnclean => r#"{"topic": "t", "partition": 0}"#,
        ResetOffsets => r#"{"topic": "t", "to": "latest"}"#,
        AddAcls => {
            r#"{"acls": [{"resource_type": "Topic", "resource_name": "t", "pattern_type": "Literal",
                "principal": "User:a", "host": "*", "operation": "Read", "permission": "Allow"}]}"#
        }
        CreateUser => r#"{"name": "a", "credential": {"password": "p"}}"#,
        CreateLink => r#"{"name": "a", "source": "127.0.0.1:1"}"#,
        AlterLink => "{}",
        ResyncGroup => r#"{"group": "g"}"#,
        StartLinkTask => r#"{"step": "verify"}"#,
        SetPassword => r#"{"password": "p"}"#,
        SetQuotas => r#"{"entity": {"user": "a"}, "quotas": {"producer_byte_rate": 1}}"#,
        _ => "",
    };
    ("", body)
}

#[tokio::test]
async fn a_denied_caller_gets_nothing_from_any_route() {
    let node = FakeNode::new();
    let policy = Policy { authorizer: Some(Arc::new(DenyAll)), ..Policy::default() };
    let access = Arc::new(Access { remote_logins: true, ..Access::default() });
    let front = Front { service: Service::new(node.clone(), policy), access, ..node.front() };
    for route in ROUTES {
        let expected = match route.operation {
            Operation::Health
            | Operation::Ready
            | Operation::Metrics
            | Operation::OpenApi
            | Operation::Whoami
            | Operation::Permissions
            | Operation::DeletedTopics
            | Operation::Protections
            | Operation::Limits
            | Operation::Topics => 200,
            // These ask the brokers, which this node cannot reach, and filter the answer.
            Operation::Groups | Operation::Subjects | Operation::Transactions => 503,
            // This node has no active controller.
            Operation::SafeToStop => 503,
            // Their `{id}` names no topic. One that the caller may not describe gets the same answer.
            Operation::UndeleteTopic | Operation::PurgeTopic => 404,
            // These need no permission, and this node has no identity provider.
            Operation::BeginLogin | Operation::FinishLogin => 404,
            Operation::Logout => 400,
            _ => 403,
        };
        let (query, body) = sample(route.operation);
        let parameters = [
            ("{id}", "1"),
            ("{name}", "orders"),
            ("{partition}", "0"),
            ("{task}", "x"),
            ("{version}", "1"),
            ("{group}", "g"),
            ("{user}", "u"),
            ("{role}", "r"),
            ("{transactional_id}", "x"),
        ];
        let path = parameters
            .iter()
            .fold(format!("{}?{query}", route.path), |path, (from, to)| path.replace(from, to));
        let request = Request::builder().method(&route.method).uri(&path);
        let request = request.header("content-type", "application/json");
        let request = request.body(Full::new(Bytes::from(body))).unwrap();
        let response = handle(front.clone(), &Routes::new(), request).await;
        assert_eq!(response.status().as_u16(), expected, "{} {path}", route.method);
        let body = response.into_body().collect().await.unwrap().to_bytes();
        assert!(!String::from_utf8_lossy(&body).contains("orders"), "{path}");
    }
    assert_eq!(node.asked.lock()[..], [("probe".to_owned(), ControllerRequest::DescribeQuorum)]);
}

/// The code and the detail of the refusal to delete the topic that `target` names.
async fn refused_deletion(policy: &Policy, target: &str) -> [serde_json::Value; 2] {
    let node = FakeNode::new();
    let service = Service::new(node.clone(), policy.clone());
    let request = Request::delete(format!("/v1/topics/{target}")).body(Full::new(Bytes::new()));
    let front = Front { service, ..node.front() };
    let response = handle(front, &Routes::new(), request.unwrap()).await;
    let body = response.into_body().collect().await.unwrap().to_bytes();
    let problem: serde_json::Value = serde_json::from_slice(&body).unwrap();
    [problem["code"].clone(), problem["detail"].clone()]
}

#[tokio::test]
async fn a_deletion_needs_its_permission_and_does_not_tell_whether_a_hidden_topic_exists() {
    const DENIED: &str = "TOPIC_AUTHORIZATION_FAILED";
    let reader = Policy { authorizer: Some(Arc::new(DenyDelete)), ..Policy::default() };
    let stranger = Policy { authorizer: Some(Arc::new(DenyAll)), ..Policy::default() };
    let disabled = Policy { delete_topic_enable: false, ..stranger.clone() };
    for query in ["", "?dry_run=true", "?permanent=true", "?warnings=true"] {
        let [existing, absent] = ["orders", "absent"].map(|name| format!("{name}{query}"));
        assert_eq!(refused_deletion(&reader, &existing).await[0], DENIED, "{query}");
        for (policy, code) in [(&stranger, DENIED), (&disabled, "TOPIC_DELETION_DISABLED")] {
            let refusal = refused_deletion(policy, &existing).await;
            assert_eq!(refusal[0], code, "{query}");
            assert_eq!(refused_deletion(policy, &absent).await, refusal, "{query}");
        }
    }
}
