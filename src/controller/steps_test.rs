//! Evictions in steps: their size, their order, and that they end as a single batch would.

use super::*;
use crate::controller::test_support::{World, register_request};
use crate::controller::{ControllerCall, DecisionContext, RegisterBrokerRequest, Turn};
use crate::metadata::test_support::uuid;

const SPREAD: [&[i32]; 3] = [&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];

fn id(topic: u8, partition: i32) -> TopicIdPartition {
    TopicIdPartition { topic_id: uuid(topic), partition }
}

fn world_of(partitions: usize) -> World {
    let mut world = World::new(3);
    world.create("t", 7, &SPREAD.repeat(partitions / 3));
    world
}

fn fence(world: &World) -> DecisionRequest {
    let (node_id, broker_epoch) = (NodeId(1), world.epoch(1));
    DecisionRequest::Fence { node_id, broker_epoch, cause: "test".to_owned() }
}

fn shutdown(world: &World) -> DecisionRequest {
    DecisionRequest::BeginControlledShutdown { node_id: NodeId(1), broker_epoch: world.epoch(1) }
}

fn restart(supersede: bool) -> DecisionRequest {
    let request = RegisterBrokerRequest { supersede, ..register_request(1, 1) };
    DecisionRequest::Call(ControllerCall::new("test", ControllerRequest::RegisterBroker(request)))
}

/// Replays the steps, and returns the partitions that each one changed.
fn steps(
    world: &mut World,
    request: &DecisionRequest,
    written: &[TopicIdPartition],
) -> Vec<Vec<TopicIdPartition>> {
    let mut eviction = Eviction::plan(&world.image, request, || written.iter().copied().collect());
    let mut steps = Vec::new();
    loop {
        let (liveness, defaults) = (&world.liveness, &world.defaults);
        let context = DecisionContext { now_ms: 1000, seed: 0, liveness, defaults };
        let mut turn = Turn::begin(&world.image, context);
        if !turn.evict(request, &mut eviction) {
            return steps;
        }
        let batch = turn.finish(1).unwrap();
        world.image.replay(world.image.index + 1, &batch).unwrap();
        let changed = batch.records.iter().map(|record| match record {
            MetadataRecord::PartitionChange(change) => {
                assert_ne!(change.state.leader, NodeId::NONE);
                TopicIdPartition { topic_id: change.topic_id, partition: change.partition }
            }
            other => panic!("a step changes only partitions: {other:?}"),
        });
        steps.push(changed.collect());
    }
}

#[test]
fn steps_are_bounded_and_end_as_a_single_batch_would() {
    for request in [fence, shutdown, |_: &World| restart(true)] {
        let (mut stepwise, mut at_once) = (world_of(12_000), world_of(12_000));
        let request = request(&stepwise);
        let sizes: Vec<_> = steps(&mut stepwise, &request, &[]).iter().map(Vec::len).collect();
        assert_eq!(sizes, [STEP_MIN, STEP_MAX, STEP_MAX]);
        assert!(stepwise.image.is_active(NodeId(1)));
        stepwise.run(request.clone()).unwrap();
        assert!(stepwise.last_records().len() <= STEP_MAX);
        at_once.run(request).unwrap();
        assert!(stepwise.image.topics == at_once.image.topics);
        assert!(!stepwise.image.is_active(NodeId(1)));
    }
}

#[test]
fn written_and_internal_partitions_come_first_and_then_those_that_lose_their_leader() {
    let mut world = world_of(12_000);
    world.create("__consumer_offsets", 9, &SPREAD[1..2]);
    let request = fence(&world);
    let order = steps(&mut world, &request, &[id(7, 11_999), id(7, 6000), id(8, 0)]).concat();
    assert_eq!(order[..3], [id(7, 6000), id(7, 11_999), id(9, 0)]);
    let was_led = |id: &TopicIdPartition| id.partition % 3 == 0;
    assert!(order[3..4002].iter().all(was_led) && !order[4002..].iter().any(was_led));
}

#[test]
fn the_last_member_of_an_isr_stays_until_the_fence() {
    let mut world = world_of(6000);
    world.create("single", 1, &[&[1]]);
    let request = fence(&world);
    assert!(!steps(&mut world, &request, &[id(1, 0)]).is_empty());
    assert_eq!(world.partition(1, 0).leader, NodeId(1));
    world.run(request).unwrap();
    assert_eq!(world.partition(1, 0).leader, NodeId::NONE);
}

#[test]
fn small_stale_and_unproven_requests_take_no_steps() {
    let mut small = world_of(STEP_MAX);
    let request = fence(&small);
    assert!(steps(&mut small, &request, &[]).is_empty());

    let mut large = world_of(6000);
    let stale = DecisionRequest::BeginControlledShutdown {
        node_id: NodeId(1),
        broker_epoch: large.epoch(2),
    };
    for request in [stale, restart(false)] {
        assert!(steps(&mut large, &request, &[]).is_empty(), "{request:?}");
    }
}
