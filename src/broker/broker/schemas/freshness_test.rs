//! A broker whose metadata is held back must not answer from an old state of the registry.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_schemas::registry::{Call, Request};

use super::peer_calls::Leader;
use crate::broker::control_plane::ControlPlane;
use crate::broker::testing::{LaggingControl, Nodes, until};
use crate::controller::{ControllerCall, ControllerRequest, CreatableTopic, Reassignment};
use crate::metadata::config::Durability;
use crate::types::settings::keys::REGISTRY_LISTENERS;
use crate::types::{NodeId, random};

const LAGGING: NodeId = NodeId(3);
const LONG: Duration = Duration::from_secs(120);

async fn start() -> (Nodes, Arc<LaggingControl>) {
    let on = BTreeMap::from([(REGISTRY_LISTENERS.to_owned(), "http://127.0.0.1:1".to_owned())]);
    let mut nodes = Nodes::start_with(2, Durability::PageCache, on).await;
    let control = nodes.add_lagging(LAGGING).await;
    (nodes, control)
}

async fn ask(nodes: &Nodes, node: NodeId, call: Call) -> Result<String, u16> {
    let request = Request::route(call).expect("a known route");
    nodes.broker(node).call_registry(request, Arc::new(|_| true)).await.map_err(|it| it.error_code)
}

fn post(path: &str, kind: &str) -> Call {
    Call::new("POST", path, format!(r#"{{"schema": "\"{kind}\""}}"#))
}

async fn submit(nodes: &Nodes, request: ControllerRequest) {
    let call = ControllerCall::new("test", request);
    nodes.controller.submit(call, LONG).await.expect("answered").expect("decided");
}

/// Reassigns `_schemas` to `replicas`, and makes the first of them the leader.
async fn assign(nodes: &Nodes, replicas: &[i32]) {
    let partition = Leader::of(&nodes.controller.image()).expect("a topic").partition;
    let replicas = Vec::from_iter(replicas.iter().copied().map(NodeId));
    let partitions = vec![Reassignment { partition, replicas: Some(replicas.clone()) }];
    submit(nodes, ControllerRequest::Reassign { partitions }).await;
    until("it has moved", || nodes.partition(partition).replicas == replicas).await;
    submit(nodes, ControllerRequest::ElectLeaders { partitions: None }).await;
    assert_eq!(nodes.leader(partition), replicas[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_gives_no_old_answer() {
    let (nodes, control) = start().await;
    ask(&nodes, NodeId(1), post("/subjects/s/versions", "int")).await.unwrap();
    assign(&nodes, &[3, 1, 2]).await;
    let leads = || Leader::of(&nodes.broker(LAGGING).image()).is_some_and(|it| it.node == LAGGING);
    until("it knows that it leads", leads).await;
    let versions = || ask(&nodes, LAGGING, Call::get("/subjects/s/versions"));
    let check = || ask(&nodes, LAGGING, post("/compatibility/subjects/s/versions/latest", "int"));
    assert_eq!(versions().await.unwrap(), "[1]");

    let held = control.hold().await;
    assign(&nodes, &[1, 2]).await;
    ask(&nodes, NodeId(1), post("/subjects/s/versions", "long")).await.unwrap();
    let by_id = ask(&nodes, LAGGING, Call::get("/schemas/ids/2"));
    assert_eq!(tokio::join!(versions(), check(), by_id), (Err(50001), Err(50001), Err(50001)));

    drop(held);
    assert_eq!(versions().await.unwrap(), "[1,2]");
    assert!(check().await.unwrap().contains(r#""is_compatible":false"#));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_has_not_seen_the_topic_gives_no_empty_list() {
    let (nodes, control) = start().await;
    let subjects = || ask(&nodes, LAGGING, Call::get("/subjects"));
    assert_eq!(subjects().await.unwrap(), "[]");

    let held = control.hold().await;
    let topic = CreatableTopic {
        name: "_schemas".to_owned(),
        topic_id: random::uuid(),
        partition_count: -1,
        replication_factor: -1,
        assignments: BTreeMap::from([(0, vec![NodeId(1), NodeId(2)])]),
        configs: vec![("cleanup.policy".to_owned(), Some("compact".to_owned()))],
    };
    submit(&nodes, ControllerRequest::CreateTopics { topics: vec![topic], validate_only: false })
        .await;
    ask(&nodes, NodeId(1), post("/subjects/s/versions", "int")).await.unwrap();
    assert_eq!(subjects().await, Err(50001));

    drop(held);
    assert_eq!(subjects().await.unwrap(), r#"["s"]"#);
}
