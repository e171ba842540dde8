//! Tests a cluster that reverts to older metadata, which lists replicas that their brokers have since deleted.

use std::sync::Arc;
use std::time::Duration;

use super::testing::{Nodes, until};
use crate::controller::{ControllerCall, ControllerRequest, Reassignment, TopicSelector};
use crate::metadata::MetadataImage;
use crate::metadata::config::Durability;
use crate::metadata::test_support::nodes as ids;
use crate::types::{NodeId, TopicIdPartition};

async fn admin(nodes: &Nodes, request: ControllerRequest) {
    let reply = nodes
        .broker(NodeId(1))
        .admin(ControllerCall::new("test", request), Duration::from_secs(120))
        .await;
    reply.expect("decided");
}

async fn move_to(nodes: &Nodes, partition: TopicIdPartition, replicas: &[i32]) {
    let partitions = vec![Reassignment { partition, replicas: Some(ids(replicas)) }];
    admin(nodes, ControllerRequest::Reassign { partitions }).await;
    until("the move has ended everywhere", || {
        let state = nodes.partition(partition);
        state.replicas == ids(replicas)
            && state.adding.is_empty()
            && nodes
                .brokers()
                .all(|it| it.publication.applied_index() >= nodes.controller.image().index)
    })
    .await;
}

/// Starts three brokers, and creates a partition on the brokers `replicas` with one record for each of `values`.
async fn start(replicas: &[i32], values: &[&str]) -> (Nodes, TopicIdPartition) {
    let nodes = Nodes::start(3, Durability::Fsync).await;
    let topic_id = nodes.create_topic(NodeId(1), "t", 1, 1).await;
    let id = TopicIdPartition { topic_id, partition: 0 };
    move_to(&nodes, id, replicas).await;
    for value in values {
        nodes.produce_surely(id, value).await;
    }
    (nodes, id)
}

/// Restarts all brokers with the controller reverted to `image`. The brokers lose their own metadata, as nodes do whose
/// metadata log has diverged from the quorum's.
async fn go_back(nodes: &mut Nodes, image: Arc<MetadataImage>, stop_order: [i32; 3]) {
    for node_id in ids(&stop_order) {
        nodes.broker(node_id).shut_down().await;
        nodes.silence(node_id);
        nodes.lose_metadata(node_id);
    }
    nodes.controller.restore(&image, &ids(&stop_order));
    for node_id in ids(&stop_order) {
        nodes.restart(node_id).await;
    }
    until("all are ready", || nodes.brokers().all(|broker| broker.readiness().is_ok())).await;
}

async fn assert_offline_until_recovered(nodes: &Nodes, id: TopicIdPartition) {
    let (image, state) = (nodes.controller.image(), nodes.partition(id));
    assert!(state.replicas.iter().all(|node| !image.is_online(*node, id)), "{state:?}");
    assert_eq!(state.leader, NodeId::NONE);
    let (partitions, leader) = (Some(vec![id]), Some(state.replicas[0]));
    admin(nodes, ControllerRequest::ElectUnclean { partitions, leader }).await;
    until("all are in sync", || {
        let image = nodes.controller.image();
        nodes.partition(id).isr.len() == state.replicas.len()
            && state.replicas.iter().all(|node| image.is_online(*node, id))
    })
    .await;
    assert_eq!(nodes.produce_surely(id, "after").await, 0);
}

#[tokio::test]
async fn a_moved_partition_is_offline_until_its_loss_is_accepted() {
    for (from, values) in [(&[1][..], &["before"][..]), (&[1], &[]), (&[1, 2], &["before"])] {
        let (mut nodes, id) = start(from, values).await;
        let older = nodes.controller.image();
        move_to(&nodes, id, &[3]).await;
        nodes.produce_surely(id, "moved").await;
        go_back(&mut nodes, older, [1, 2, 3]).await;
        assert_offline_until_recovered(&nodes, id).await;
    }
}

#[tokio::test]
async fn a_deleted_topic_that_was_still_kept_returns_whole() {
    let (mut nodes, id) = start(&[1], &["before"]).await;
    let older = nodes.controller.image();
    let topics = vec![TopicSelector::Name("t".to_owned())];
    admin(&nodes, ControllerRequest::DeleteTopics { topics }).await;
    let topic_id = nodes.create_topic(NodeId(1), "t", 1, 3).await;
    nodes.produce_surely(TopicIdPartition { topic_id, partition: 0 }, "other").await;
    go_back(&mut nodes, older, [1, 2, 3]).await;
    assert_eq!(nodes.produce_surely(id, "after").await, 1);
    assert_eq!(nodes.values(id).await, ["before", "after"]);
}

#[tokio::test]
async fn a_deleted_and_re_created_topic_does_not_return_empty() {
    let (mut nodes, id) = start(&[1], &["before"]).await;
    nodes.keep_no_deleted_topics().await;
    let older = nodes.controller.image();
    let topics = vec![TopicSelector::Name("t".to_owned())];
    admin(&nodes, ControllerRequest::DeleteTopics { topics }).await;
    let topic_id = nodes.create_topic(NodeId(1), "t", 1, 3).await;
    nodes.produce_surely(TopicIdPartition { topic_id, partition: 0 }, "other").await;
    go_back(&mut nodes, older, [1, 2, 3]).await;
    assert_offline_until_recovered(&nodes, id).await;
}

#[tokio::test]
async fn a_replica_that_stayed_leads_and_repairs_the_deleted_one() {
    // Only the replica that stops last is eligible.
    for stop_order in [[1, 2, 3], [2, 1, 3]] {
        let (mut nodes, id) = start(&[1, 2], &["before"]).await;
        let older = nodes.controller.image();
        move_to(&nodes, id, &[1, 3]).await;
        nodes.produce_surely(id, "moved").await;
        go_back(&mut nodes, older, stop_order).await;
        until("both are in sync", || nodes.partition(id).isr.len() == 2).await;
        assert_eq!(nodes.produce_surely(id, "after").await, 2);
        assert_eq!(nodes.values(id).await, ["before", "moved", "after"]);
    }
}

#[tokio::test]
async fn a_partition_that_moved_back_serves_after_a_restart() {
    for values in [&["before"][..], &[]] {
        let (mut nodes, id) = start(&[1], values).await;
        move_to(&nodes, id, &[2]).await;
        move_to(&nodes, id, &[1]).await;
        let current = nodes.controller.image();
        go_back(&mut nodes, current, [1, 2, 3]).await;
        assert!(nodes.controller.image().is_online(NodeId(1), id));
        until("it leads", || nodes.leader(id) == NodeId(1)).await;
        assert_eq!(nodes.produce_surely(id, "after").await, values.len() as i64);
    }
}
