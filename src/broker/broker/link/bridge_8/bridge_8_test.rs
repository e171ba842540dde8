//! Tests that a broker gets the link coordinator's reports before and after the finalisation of level 9.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::net::TcpListener;

use super::*;
use crate::broker::control_plane::ControlPlane;
use crate::broker::testing::{Nodes, until};
use crate::controller::envelope::Request;
use crate::controller::link::{ChangeLink, LinkChange};
use crate::controller::{ControllerCall, ControllerRequest};
use crate::metadata::FORMAT_FEATURE;
use crate::metadata::config::Durability;
use crate::metadata::link::{LinkOptions, SourceAccess};
use crate::protocol::envelope::Form;
use crate::types::random;

const LONG: Duration = Duration::from_secs(120);

async fn submit(nodes: &Nodes, request: ControllerRequest) {
    let reply = nodes.controller.submit(ControllerCall::new("test", request), LONG);
    reply.await.expect("answered").expect("decided");
}

async fn assert_hears_the_coordinator(broker: &Broker) {
    assert_ne!(broker.image().link_coordinator(), Some(broker.node_id()));
    let call = AwaitSync { link: "l".to_owned(), ticket: random::uuid(), topics: Vec::new() };
    let passed = async {
        loop {
            if let Some(sync) = broker.await_link_sync(call.clone()).await.expect("served") {
                return sync;
            }
        }
    };
    let sync = tokio::time::timeout(LONG, passed).await.expect("the pass ends");
    assert!(sync.source_problem.is_some(), "{sync:?}");
    let status = broker.link_status("l").await.expect("the link exists");
    assert!(status.sync.is_some_and(|it| it.source_problem.is_some()));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_link_coordinator_is_heard_at_both_levels() {
    let mut nodes = Nodes::start(0, Durability::PageCache).await;
    let mut image = (*nodes.controller.image()).clone();
    image.features.insert(FORMAT_FEATURE.to_owned(), 8);
    nodes.controller.restore(&Arc::new(image), &[]);
    nodes.add(NodeId(1)).await;
    nodes.add(NodeId(2)).await;
    until("all are ready", || nodes.brokers().all(|it| it.readiness().is_ok())).await;
    // These brokers have no connector, so each pass ends at once with a problem.
    let source = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let bootstrap = vec![source.local_addr().unwrap().to_string().parse().unwrap()];
    let create = LinkChange::Create {
        access: SourceAccess { bootstrap, ..SourceAccess::default() },
        source_cluster_id: "source".to_owned(),
        options: LinkOptions::default(),
        pending: BTreeMap::new(),
    };
    submit(&nodes, ChangeLink::new("l", create, false).to_request()).await;
    let runs_it = |it: &Broker| it.links.running(&it.links.view(), "l").is_ok();
    until("all run the link", || nodes.brokers().all(|it| runs_it(it))).await;
    let broker = nodes.broker(NodeId(2));
    assert_eq!(broker.image().form(), Form::Level8);
    assert_hears_the_coordinator(broker).await;

    submit(&nodes, ControllerRequest::FinalizeFormat { level: 9, validate_only: false }).await;
    until("all are at level 9", || nodes.brokers().all(|it| it.image().form() == Form::Current))
        .await;
    assert_hears_the_coordinator(broker).await;
}
