//! Tests that each listener answers with its own addresses, and that only the inter-broker listener
//! accepts peer traffic.

use std::time::Duration;

use kontiki_net::{Identity, Limits, Peers, ProbeOutcome};
use kontiki_protocol::protocol::kafka::{
    DescribeClusterRequest, FindCoordinatorRequest, MetadataRequest,
};
use kontiki_protocol::types::{NodeId, random};

use super::deployment::{Deployment, Listener};
use crate::harness::eventually;
use crate::harness::kafka::call;

#[tokio::test]
async fn responses_name_the_listener_that_was_asked_and_no_controller() {
    let mut nodes = Deployment::new(None);
    let (inside, outside) =
        (nodes.address(2, Listener::Inside), nodes.address(2, Listener::Outside));
    let public = format!("localhost:{}", nodes.port(2, Listener::Outside));
    let voters = format!("1@{}", nodes.address(1, Listener::Controller));
    nodes.configure(1, "controller", &[]).set("controller.quorum.voters", &voters);
    nodes.configure(2, "broker", &[]).set("controller.quorum.voters", &voters);
    nodes.node(2).set("advertised.listeners", &format!("inside://{inside}, outside://{public}"));

    // Peers are served before the broker has a cluster.
    nodes.node(2).start();
    let identity = Identity::new(NodeId(9), random::uuid(), None);
    let peers = Peers::from_address(identity.into(), Limits::DEFAULT, None);
    let probe = async |address: &str| match peers
        .probe(&address.parse().expect("an address"), Duration::from_secs(2))
        .await
    {
        ProbeOutcome::Alive(node) => Ok(node.node_id.0),
        other => Err(format!("{other:?}")),
    };
    assert_eq!(eventually("a probe is answered", || probe(&inside)).await, 2);
    nodes.node(1).start();
    nodes.ready(&[1, 2]).await;
    assert!(probe(&outside).await.is_err());

    for (asked, told) in [(&inside, &inside), (&outside, &public)] {
        let named = eventually("the broker is listed and coordinates", || async {
            let find = FindCoordinatorRequest { key: "group".into(), ..Default::default() };
            let found = call(asked, 3, &find);
            let metadata = call(asked, 12, &MetadataRequest::default());
            let cluster = call(asked, 1, &DescribeClusterRequest::default());
            match (found.error_code, &metadata.brokers[..], &cluster.brokers[..]) {
                (0, [listed], [described]) => Ok([
                    (found.node_id, found.host, found.port),
                    (metadata.controller_id, listed.host.clone(), listed.port),
                    (cluster.controller_id, described.host.clone(), described.port),
                ]),
                other => Err(format!("{other:?}")),
            }
        });
        for (node_id, host, port) in named.await {
            assert_eq!((node_id, &format!("{}:{port}", host.as_str())), (2, told));
        }
    }
}
