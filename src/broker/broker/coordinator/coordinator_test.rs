//! Coordinators on real brokers: their state is where their leader is, and nothing of it is lost.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use crate::coordinator::group::consumer::RegexScope;
use crate::broker::Broker;
use crate::broker::conditions::{Observations, kinds};
use crate::broker::partition::Partition;
use crate::broker::testing::{Nodes, batch, until};
use crate::controller::{ConfigChange, ConfigOperation, ControllerCall, ControllerRequest, Reassignment};
use crate::coordinator::group::{Caller, Late};
use crate::coordinator::{BATCH_SIZE_MAX, InternalTopic, partition_of};
use crate::metadata::config::{Durability, TopicConfig};
use crate::protocol::ErrorCode;
use crate::protocol::kafka::{
    ConsumerGroupHeartbeatRequest, JoinGroupProtocol, JoinGroupRequest, OffsetCommitPartition,
    OffsetCommitRequest, OffsetCommitTopic, OffsetFetchGroup, OffsetFetchTopics, Text,
};
use crate::record::{BatchBuilder, Compression};
use crate::storage::Admission;
use crate::types::{ConfigResource, LeaderEpoch, NodeId, TopicIdPartition, time};

const LONG: Duration = Duration::from_secs(120);
const GROUP: &str = "readers";

fn commit(offset: i64) -> OffsetCommitRequest {
    let partitions = vec![OffsetCommitPartition { committed_offset: offset, ..Default::default() }];
    OffsetCommitRequest {
        group_id: GROUP.into(),
        topics: vec![OffsetCommitTopic { name: "t".into(), partitions, ..Default::default() }],
        ..Default::default()
    }
}

/// Asks brokers, as the first that is left says who coordinates, until one does it.
async fn ask<R>(nodes: &Nodes, ask: impl AsyncFn(NodeId) -> Result<R, ErrorCode>) -> R {
    let deadline = Instant::now() + LONG;
    loop {
        let any = nodes.brokers().next().expect("one lives");
        let found = any.find_coordinator(InternalTopic::ConsumerOffsets, GROUP).await;
        let answer = match found {
            // Whoever was asked may not have heard of a death yet.
            Ok(node) if nodes.brokers().all(|it| it.node_id() != node) => {
                Err(ErrorCode::NotCoordinator)
            }
            Ok(node) => ask(node).await,
            Err(refusal) => Err(refusal.code),
        };
        match answer {
            Ok(answer) => return answer,
            Err(code) if Instant::now() > deadline => panic!("{code:?}"),
            Err(_) => sleep(Duration::from_millis(5)).await,
        }
    }
}

async fn committed(nodes: &Nodes) -> i64 {
    ask(nodes, async |node| {
        let fetch = OffsetFetchGroup {
            group_id: GROUP.into(),
            topics: Some(vec![OffsetFetchTopics {
                name: "t".into(),
                partition_indexes: vec![0],
                ..Default::default()
            }]),
            ..Default::default()
        };
        let groups = &nodes.broker(node).coordinators().groups;
        let fetched =
            groups.read(GROUP, move |shard, context| shard.fetch_offsets(&fetch, true, context));
        fetched.await.map(|group| group.topics[0].partitions[0].committed_offset)
    })
    .await
}

/// Returns who did it.
async fn commit_surely(nodes: &Nodes, offset: i64) -> NodeId {
    ask(nodes, async |node| {
        let request = commit(offset);
        let groups = &nodes.broker(node).coordinators().groups;
        let done = groups
            .run(GROUP, move |shard, context| shard.commit_offsets(&request, None, None, context))
            .await?;
        assert_eq!(done.topics[0].partitions[0].error_code, 0);
        Ok(node)
    })
    .await
}

#[tokio::test]
async fn an_acknowledged_commit_survives_every_coordinator() {
    let mut nodes = Nodes::start(3, Durability::PageCache).await;
    nodes.create_topic(NodeId(1), "t", 1, 3).await;
    assert_eq!(committed(&nodes).await, -1);
    let mut next = 1;
    for _ in 0..2 {
        let mut coordinator = NodeId(0);
        for _ in 0..20 {
            coordinator = commit_surely(&nodes, next).await;
            next += 1;
        }
        nodes.kill(coordinator);
        assert_eq!(committed(&nodes).await, next - 1, "after the death of {coordinator}");
        nodes.restart(coordinator).await;
        until("it is in sync again", || {
            let image = nodes.controller.image();
            let topic = image.topic(InternalTopic::ConsumerOffsets.name()).expect("made");
            topic.partitions.iter().all(|partition| partition.isr.len() == 3)
        })
        .await;
    }
}

/// Answers wait for news of brokers that died: once for a request, not for each of its keys.
#[tokio::test]
async fn many_coordinators_are_found_as_soon_as_one() {
    let nodes = Nodes::start(2, Durability::PageCache).await;
    let keys: Vec<String> = (0..20_000).map(|number| format!("group-{number}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let found = nodes.broker(NodeId(1)).find_coordinators(InternalTopic::ConsumerOffsets, &keys);
    let found = timeout(LONG, found).await.expect("in time").expect("there is a topic");
    assert!(found.len() == keys.len() && found.iter().all(Result::is_ok));
}

/// One client, or the end of a topic that many groups have read, must not bring the coordinator of others down.
#[tokio::test]
async fn what_is_too_much_for_one_batch_is_written_as_several() {
    let nodes = Nodes::start(1, Durability::PageCache).await;
    nodes.create_topic(NodeId(1), "t", 1, 1).await;
    let coordinator = commit_surely(&nodes, 1).await;
    let mut request = commit(7);
    let partitions = &mut request.topics[0].partitions;
    partitions[0].committed_metadata = Some("m".repeat(4096).into());
    *partitions = vec![partitions[0].clone(); BATCH_SIZE_MAX / 4096 + 1];
    let groups = &nodes.broker(coordinator).coordinators().groups;
    let done =
        groups.run(GROUP, move |shard, context| shard.commit_offsets(&request, None, None, context));
    let done = done.await.expect("written");
    assert!(done.topics[0].partitions.iter().all(|partition| partition.error_code == 0));
    assert_eq!(committed(&nodes).await, 7);
}

/// Where segments are smaller than the largest batch, they bound what a group may say.
#[tokio::test]
async fn what_no_segment_can_hold_is_refused_alone() {
    let nodes = Nodes::start(1, Durability::PageCache).await;
    nodes.create_topic(NodeId(1), "t", 1, 1).await;
    let broker = nodes.broker(commit_surely(&nodes, 1).await);
    let (topic_id, count) = InternalTopic::ConsumerOffsets.find(&broker.image()).expect("made");
    let id = TopicIdPartition { topic_id, partition: partition_of(GROUP, count) };
    let partition = broker.partition(id).expect("it leads");
    let config = TopicConfig { segment_bytes: 1 << 20, ..(*partition.log().config()).clone() };
    partition.log().update_config(Arc::new(config));

    let names = (0..6_000).map(|number| format!("{number:0200}").into());
    let greedy = ConsumerGroupHeartbeatRequest {
        group_id: GROUP.into(),
        member_id: "greedy".into(),
        rebalance_timeout_ms: 5_000,
        subscribed_topic_names: Some(names.collect()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let groups = &broker.coordinators().groups;
    let joined = groups.run(GROUP, move |shard, context| {
        shard.consumer_heartbeat(&greedy, &Caller { version: 1, ..Caller::default() }, RegexScope::default(), context)
    });
    let request = commit(2);
    let beside =
        groups.run(GROUP, move |shard, context| shard.commit_offsets(&request, None, None, context));
    let refused = joined.await.expect("answered").expect_err("too much");
    assert_eq!(refused.code, ErrorCode::InvalidRequest);
    assert_eq!(beside.await.expect("written").topics[0].partitions[0].error_code, 0);
}

/// Replicas that leave raise the leader epoch, though the leader stays.
#[tokio::test]
async fn a_rebalance_outlives_a_reassignment() {
    let nodes = Nodes::start(3, Durability::PageCache).await;
    nodes.create_topic(NodeId(1), "t", 1, 3).await;
    let coordinator = commit_surely(&nodes, 1).await;
    let broker = nodes.broker(coordinator);
    let (topic_id, count) = InternalTopic::ConsumerOffsets.find(&broker.image()).expect("made");
    let id = TopicIdPartition { topic_id, partition: partition_of(GROUP, count) };
    until("its replicas are in sync", || nodes.partition(id).isr.len() == 3).await;
    let join = |member_id: Text| {
        let protocols = vec![JoinGroupProtocol { name: "range".into(), ..Default::default() }];
        let request = JoinGroupRequest {
            group_id: GROUP.into(),
            session_timeout_ms: 120_000,
            rebalance_timeout_ms: 120_000,
            member_id,
            protocol_type: "consumer".into(),
            protocols,
            ..Default::default()
        };
        broker.coordinators().groups.run_late(GROUP, move |shard, ticket, context| {
            shard.join(ticket, &request, &Caller::default(), context)
        })
    };
    let joined = |late| match late {
        Ok(Late::Joined(joined)) if joined.error_code == 0 => joined,
        other => panic!("{other:?}"),
    };
    let first = joined(join(Text::default()).await).member_id;
    let second = join(Text::default());

    let epoch = nodes.partition(id).leader_epoch;
    let others = nodes.partition(id).replicas.clone().into_iter().filter(|it| *it != coordinator);
    for (stays, epoch) in others.zip([epoch.next(), epoch.next().next()]) {
        let replicas = Some(vec![coordinator, stays]);
        let partitions = vec![Reassignment { partition: id, replicas }];
        let reassign = ControllerRequest::Reassign { partitions };
        broker.admin(ControllerCall::new("test", reassign), LONG).await.expect("decided");
        let replica = broker.partition(id).expect("it leads");
        until("the other replica has gone", || replica.leader_epoch() == epoch).await;
    }
    let again = join(first);
    let (second, again) = (joined(second.await), joined(again.await));
    assert_eq!(second.generation_id, again.generation_id);
    assert_eq!(nodes.partition(id).leader, coordinator);
}

#[tokio::test]
async fn clients_cannot_write_to_internal_topics() {
    let nodes = Nodes::start(1, Durability::PageCache).await;
    nodes.create_topic(NodeId(1), "t", 1, 1).await;
    commit_surely(&nodes, 1).await;
    let image = nodes.controller.image();
    let (topic_id, _) = InternalTopic::ConsumerOffsets.find(&image).expect("made");
    let id = TopicIdPartition { topic_id, partition: 0 };
    let refused = nodes.produce(id, "x", -1).await.expect_err("refused");
    assert_eq!(refused.code, ErrorCode::InvalidTopicException);
    let refused = nodes.broker(NodeId(1)).import(id, batch("x"), 0, LONG).await;
    assert_eq!(refused.expect_err("refused").code, ErrorCode::InvalidTopicException);
}

/// Who was committed in a part of its partitions only would be so for ever.
#[tokio::test]
async fn transactions_are_never_led_by_who_has_lost_some() {
    let nodes = Nodes::start(1, Durability::PageCache).await;
    let broker = nodes.broker(NodeId(1));
    let set = ConfigOperation::Set("true".to_owned());
    let operations = vec![("unclean.leader.election.enable".to_owned(), set)];
    let changes = vec![ConfigChange { resource: ConfigResource::Cluster, operations }];
    let alter = ControllerRequest::AlterConfigs { changes, validate_only: false };
    broker.admin(ControllerCall::new("test", alter), LONG).await.expect("decided");
    for (topic, is_allowed) in
        [(InternalTopic::ConsumerOffsets, true), (InternalTopic::TransactionState, false)]
    {
        broker.find_coordinator(topic, "x").await.expect("made");
        assert_eq!(broker.image().allows_unclean_election(topic.name()), is_allowed, "{topic:?}");
    }
}

/// The partition that has the state of the group.
fn partition(broker: &Broker) -> Arc<Partition> {
    let (topic_id, count) = InternalTopic::ConsumerOffsets.find(&broker.image()).expect("made");
    let id = TopicIdPartition { topic_id, partition: partition_of(GROUP, count) };
    broker.partition(id).expect("it leads")
}

async fn commit_once(broker: &Broker, offset: i64) -> Result<(), ErrorCode> {
    let request = commit(offset);
    let groups = &broker.coordinators().groups;
    let done =
        groups.run(GROUP, move |shard, context| shard.commit_offsets(&request, None, None, context));
    done.await.map(|_| ())
}

/// Another one may have been told more by then.
#[tokio::test]
async fn who_may_not_lead_any_more_answers_nothing() {
    let nodes = Nodes::start(1, Durability::PageCache).await;
    nodes.create_topic(NodeId(1), "t", 1, 1).await;
    let broker = nodes.broker(commit_surely(&nodes, 1).await);
    let look =
        || broker.coordinators().groups.read(GROUP, |shard, _| shard.describe(GROUP).is_ok());
    assert_eq!(look().await, Ok(true));
    partition(broker).close();
    assert_eq!(look().await, Err(ErrorCode::NotCoordinator));
}

#[tokio::test]
async fn what_is_committed_can_be_read_while_replicas_are_missing() {
    let mut nodes = Nodes::start(3, Durability::PageCache).await;
    nodes.create_topic(NodeId(1), "t", 1, 3).await;
    let coordinator = commit_surely(&nodes, 7).await;
    let others = [1, 2, 3].map(NodeId).into_iter().filter(|node| *node != coordinator);
    let others: Vec<NodeId> = others.collect();
    others.iter().for_each(|node| nodes.kill(*node));
    let broker = nodes.broker(coordinator);
    until("it knows", || broker.image().broker(others[1]).is_some_and(|it| it.fenced)).await;
    for offset in [8, 9] {
        assert_eq!(commit_once(broker, offset).await, Err(ErrorCode::CoordinatorNotAvailable));
        assert_eq!(committed(&nodes).await, 7);
    }
    nodes.restart(others[0]).await;
    commit_surely(&nodes, 10).await;
    assert_eq!(committed(&nodes).await, 10);
}

/// It may have much to load, and whoever is refused comes again at once.
#[tokio::test]
async fn a_coordinator_that_cannot_write_is_not_loaded_all_the_time() {
    let nodes = Nodes::start(1, Durability::PageCache).await;
    nodes.create_topic(NodeId(1), "t", 1, 1).await;
    let broker = nodes.broker(commit_surely(&nodes, 1).await);
    let log = partition(broker).log().clone();
    log.update_config(Arc::new(TopicConfig { max_message_bytes: 1, ..(*log.config()).clone() }));
    let (begun, mut failures) = (Instant::now(), 0);
    while failures < 3 {
        match commit_once(broker, 2).await {
            Err(ErrorCode::InvalidCommitOffsetSize) => failures += 1,
            Err(ErrorCode::CoordinatorLoadInProgress) => sleep(Duration::from_millis(1)).await,
            other => panic!("{other:?}"),
        }
    }
    assert!(begun.elapsed() >= Duration::from_secs(1));
}

#[tokio::test]
async fn an_internal_topic_gets_all_its_replicas_when_brokers_come() {
    let mut nodes = Nodes::start(1, Durability::PageCache).await;
    nodes.create_topic(NodeId(1), "t", 1, 1).await;
    commit_surely(&nodes, 5).await;
    let in_sync = |nodes: &Nodes| {
        let image = nodes.controller.image();
        let topic = image.topic(InternalTopic::ConsumerOffsets.name()).expect("made");
        topic.partitions.iter().map(|partition| partition.isr.len()).min()
    };
    assert_eq!(in_sync(&nodes), Some(1));
    for node in [NodeId(2), NodeId(3)] {
        nodes.add(node).await;
    }
    until("every partition has three replicas in sync", || in_sync(&nodes) == Some(3)).await;
    nodes.kill(NodeId(1));
    assert_eq!(committed(&nodes).await, 5, "without the only broker that was there");
}

#[tokio::test]
async fn a_coordinator_that_cannot_load_is_reported() {
    let nodes = Nodes::start(1, Durability::PageCache).await;
    nodes.create_topic(NodeId(1), "t", 1, 1).await;
    let node = commit_surely(&nodes, 1).await;
    let mut truncated = BatchBuilder::new(Compression::None);
    truncated.push(time::wall_ms(), Some(&[0, 1]), Some(&[0]), &[]);
    let (epochs, bytes) = (LeaderEpoch(0)..=LeaderEpoch(9), truncated.build().as_slice().into());
    let admission = Admission { by_coordinator: true, guard: None };
    drop(partition(nodes.broker(node)).append_under(&epochs, bytes, time::now() + LONG, admission));
    commit_surely(&nodes, 2).await;
    // An append that fails makes the coordinator load again.
    let log = partition(nodes.broker(node)).log().clone();
    log.update_config(Arc::new(TopicConfig { max_message_bytes: 1, ..(*log.config()).clone() }));
    assert_eq!(commit_once(nodes.broker(node), 3).await, Err(ErrorCode::InvalidCommitOffsetSize));
    until("it is reported", || {
        let mut found = Observations::default();
        nodes.broker(node).coordinators().groups.observe(&mut found);
        let mut found = found.into_vec().into_iter();
        found.any(|it| it.kind.is(&kinds::COORDINATOR_FAILING) && it.cause.contains("at offset"))
    })
    .await;
}
