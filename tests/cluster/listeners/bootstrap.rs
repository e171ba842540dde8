//! Tests that nodes that know only bootstrap servers form exactly one cluster.

use super::deployment::{COMBINED, Deployment, ids};

const CLUSTER_ID: &str = "4L6g3nShT-eMCtK--X86sw";

#[tokio::test]
async fn a_wiped_bootstrap_server_rejoins_the_cluster_that_grew_from_it() {
    let mut nodes = Deployment::new(None);
    for id in 1..=3 {
        nodes.configure(id, "controller", &[1]).set("controller.quorum.auto.join.enable", "true");
        nodes.node(id).start();
    }
    let is_settled = |quorum: &serde_json::Value| {
        ids(&quorum["voters"]) == [1, 2, 3]
            && ids(&quorum["learners"]).is_empty()
            && quorum["applied_index"] == quorum["last_log_index"]
    };
    nodes.logs(2, "joined the voters").await;
    nodes.logs(3, "joined the voters").await;
    let before = nodes.view(2, "/v1/quorum", is_settled).await;

    nodes.wipe(1);
    nodes.node(1).start();
    nodes.ready(&[1]).await;
    assert_eq!(nodes.view(1, "/v1/quorum", |_| true).await["cluster_id"], before["cluster_id"]);
    nodes.view(1, "/v1/quorum", is_settled).await;
}

#[tokio::test]
async fn controllers_with_different_lists_form_one_cluster() {
    let mut nodes = Deployment::new(None);
    nodes.configure(1, COMBINED, &[1, 2]).start();
    nodes.logs(1, "waiting for the configured controllers").await;
    nodes.logs(1, "waiting to form or join a cluster").await;
    assert!(nodes.get(1, "/readyz").is_err());
    nodes.configure(2, COMBINED, &[2]).start();
    let quorum = nodes.view(1, "/v1/quorum", |it| ids(&it["learners"]) == [1]).await;
    assert_eq!(ids(&quorum["voters"]), [2]);
    nodes.ready(&[1, 2]).await;
}

#[tokio::test]
async fn a_configured_cluster_id_is_used_and_does_not_merge_two_clusters() {
    let mut nodes = Deployment::new(None);
    for (id, roles) in [(1, "controller"), (2, "broker")] {
        nodes.configure(id, roles, &[1]).set("cluster.id", CLUSTER_ID);
        nodes.node(id).start();
    }
    nodes.ready(&[1, 2]).await;
    assert_eq!(nodes.view(2, "/v1/cluster", |_| true).await["cluster_id"], CLUSTER_ID);

    nodes.configure(3, "broker", &[1]).set("cluster.id", "another");
    nodes.node(3).start();
    let log = nodes.node(3).exit().await.log;
    assert!(log.contains("correct or remove cluster.id"), "{log}");

    // With every other node down, the only controller cannot tell that it was wiped.
    nodes.node(2).stop().await;
    nodes.wipe(1);
    nodes.node(1).start();
    nodes.ready(&[1]).await;
    nodes.node(2).start();
    nodes.logs(2, "another cluster with the same cluster.id").await;
    assert!(!nodes.node(2).log().contains("diverged"));
}

#[tokio::test]
async fn a_wiped_sole_controller_names_the_recovery() {
    let mut nodes = Deployment::new(None);
    nodes.configure(1, "controller", &[1]).start();
    nodes.configure(2, "broker", &[1]).start();
    nodes.ready(&[1, 2]).await;
    nodes.wipe(1);
    nodes.node(1).start();
    nodes.logs(1, "cannot join the quorum yet").await;
    nodes.node(2).kill();
    nodes.node(2).start();
    nodes.logs(2, "voters 1 started without their metadata").await;
    assert!(nodes.get(1, "/readyz").unwrap_err().contains("`kontiki quorum recover`"));
}
