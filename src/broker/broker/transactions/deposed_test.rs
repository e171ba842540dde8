//! Tests a deposed coordinator whose own metadata does not show yet that it was replaced.

use std::pin::pin;
use std::sync::Arc;

use tokio::sync::OwnedMutexGuard;

use super::transactions_test::{Client, LONG, ask, surely};
use crate::broker::Broker;
use crate::broker::control_plane::ControlPlane;
use crate::broker::testing::{LaggingControl, Nodes, until};
use crate::controller::{ControllerCall, ControllerRequest, Reassignment};
use crate::coordinator::transaction::State;
use crate::coordinator::{InternalTopic, partition_of};
use crate::metadata::config::Durability;
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic, OffsetDeleteRequest,
};
use crate::types::{NodeId, TopicId, TopicIdPartition, TopicPartition};

/// The broker that is deposed as the coordinator of the test's key. It leads partition 0 of `t` throughout.
const OLD: NodeId = NodeId(3);

struct Site {
    nodes: Nodes,
    control: Arc<LaggingControl>,
    topic_id: TopicId,
    key: Arc<str>,
    shard: TopicIdPartition,
}

impl Site {
    async fn start(topic: InternalTopic) -> Self {
        let mut nodes = Nodes::start(2, Durability::PageCache).await;
        let control = nodes.add_lagging(OLD).await;
        let topic_id = nodes.create_topic(OLD, "t", 2, 3).await;
        nodes.broker(OLD).find_coordinator(topic, "any").await.expect("created");
        let (id, count) = topic.find(&nodes.controller.image()).expect("created");
        let shard_of =
            |key: &str| TopicIdPartition { topic_id: id, partition: partition_of(key, count) };
        let key = (0..1000).map(|it| it.to_string()).find(|it| nodes.leader(shard_of(it)) == OLD);
        let key: Arc<str> = key.expect("it leads a shard").into();
        let site = Self { shard: shard_of(&key), nodes, control, topic_id, key };
        let first = TopicIdPartition { topic_id, partition: 0 };
        site.reassign(first, vec![OLD]).await;
        site
    }

    fn old(&self) -> &Arc<Broker> {
        self.nodes.broker(OLD)
    }

    async fn reassign(&self, partition: TopicIdPartition, replicas: Vec<NodeId>) {
        let partitions = vec![Reassignment { partition, replicas: Some(replicas.clone()) }];
        let call = ControllerCall::new("test", ControllerRequest::Reassign { partitions });
        self.nodes.controller.submit(call, LONG).await.expect("answered").expect("decided");
        let knows = |node: &NodeId| {
            let image = self.nodes.broker(*node).image();
            image.partition(partition).is_some_and(|it| it.replicas == replicas)
        };
        until("the new replicas know", || replicas.iter().all(knows)).await;
    }

    async fn depose(&self) -> OwnedMutexGuard<()> {
        let held = self.control.hold().await;
        self.reassign(self.shard, vec![NodeId(1), NodeId(2)]).await;
        held
    }

    /// Creates a producer with an open transaction.
    async fn client(&self, version: i16) -> Client {
        let mut client = Client::begin(&self.nodes, self.topic_id, &self.key, version).await;
        client.write(&self.nodes, "first").await.expect("written");
        client
    }

    /// Commits the client's transaction, and waits until its markers are written.
    async fn commit(&self, client: &mut Client) {
        client.end(&self.nodes, true).await.expect("committed");
        let complete = ask(&self.nodes, &self.key, async |broker| {
            match broker.look(self.key.clone(), |all, id| all.find(id).map(|it| it.state)).await? {
                Some(State::CompleteCommit) => Ok(()),
                _ => Err(ErrorCode::ConcurrentTransactions),
            }
        });
        complete.await.expect("complete");
    }

    /// Asserts that the deposed coordinator answers `request` with a retriable coordinator error. It gets its held-back
    /// metadata once it has appended.
    async fn assert_redirects<R>(
        &self,
        held: OwnedMutexGuard<()>,
        request: impl Future<Output = Result<R, ErrorCode>>,
    ) {
        let log = self.old().partition(self.shard).expect("it still leads").log().clone();
        let (end, mut request) = (log.end_offset(), pin!(request));
        let answer = tokio::select! {
            answer = &mut request => answer,
            () = until("it appends", || log.end_offset() > end) => {
                drop(held);
                request.await
            }
        };
        // The latter if the append times out first.
        let redirects = [Err(ErrorCode::NotCoordinator), Err(ErrorCode::CoordinatorNotAvailable)];
        let answer = answer.map(drop);
        assert!(redirects.contains(&answer), "{answer:?}");
    }
}

fn first_partition() -> Vec<TopicPartition> {
    vec![TopicPartition { topic: "t".into(), partition: 0 }]
}

/// Before KIP-890, the commit of a later transaction looks like a retry of the previous commit.
#[tokio::test]
async fn it_does_not_acknowledge_the_commit_of_a_later_transaction() {
    let site = Site::start(InternalTopic::TransactionState).await;
    let mut client = site.client(1).await;
    site.commit(&mut client).await;
    let held = site.depose().await;
    let added = ask(&site.nodes, &site.key, async |broker| {
        broker.add_to_transaction(site.key.clone(), client.producer, first_partition(), 1).await
    });
    added.await.expect("added");
    let commit = site.old().end_transaction(site.key.clone(), client.producer, true, 1);
    site.assert_redirects(held, commit).await;
}

#[tokio::test]
async fn it_does_not_take_a_partition_of_an_ended_transaction_for_added() {
    let site = Site::start(InternalTopic::TransactionState).await;
    let mut client = site.client(1).await;
    let held = site.depose().await;
    site.commit(&mut client).await;
    let add =
        site.old().add_to_transaction(site.key.clone(), client.producer, first_partition(), 1);
    site.assert_redirects(held, add).await;
}

/// No transaction marker would follow the late batch, so the last stable offset would be stuck at it.
#[tokio::test]
async fn it_does_not_admit_a_late_batch_of_an_ended_transaction() {
    let site = Site::start(InternalTopic::TransactionState).await;
    let mut client = site.client(1).await;
    let _held = site.depose().await;
    site.commit(&mut client).await;
    assert_eq!(client.write_once(&site.nodes, 0, "late").await, Err(ErrorCode::NotEnoughReplicas));
}

#[tokio::test]
async fn it_does_not_fence_a_producer_with_a_later_epoch() {
    for request in ["init", "add", "verify", "end"] {
        let site = Site::start(InternalTopic::TransactionState).await;
        let mut client = site.client(2).await;
        let held = site.depose().await;
        site.commit(&mut client).await;
        let (old, id, producer) = (site.old(), site.key.clone(), client.producer);
        let answer = async {
            match request {
                "init" => old.init_transactional_producer(id, 1000, Some(producer)).await.map(drop),
                "add" => old.add_to_transaction(id, producer, first_partition(), 2).await,
                "verify" => old.verify_transaction(id, producer, first_partition()).await.map(drop),
                _ => old.end_transaction(id, producer, false, 2).await.map(drop),
            }
        };
        site.assert_redirects(held, answer).await;
    }
}

/// The new coordinator may have a committed offset that the deposed one has never seen.
#[tokio::test]
async fn it_does_not_acknowledge_an_offset_deletion_that_changes_nothing() {
    let site = Site::start(InternalTopic::ConsumerOffsets).await;
    let groups = &site.old().coordinators().groups;
    let committed = surely(async || {
        let partitions = vec![OffsetCommitPartition::default()];
        let topics = vec![OffsetCommitTopic { name: "t".into(), partitions, ..Default::default() }];
        let request =
            OffsetCommitRequest { group_id: site.key.clone().into(), topics, ..Default::default() };
        groups
            .run(&site.key, move |shard, turn| shard.commit_offsets(&request, None, None, turn))
            .await
    });
    committed.await.expect("committed");
    let delete = async || {
        let request = OffsetDeleteRequest { group_id: site.key.clone().into(), topics: Vec::new() };
        groups.run(&site.key, move |shard, turn| shard.delete_offsets(&request, turn)).await
    };
    assert_eq!(delete().await.map(|it| it.error_code), Ok(0));
    site.assert_redirects(site.depose().await, delete()).await;
}
