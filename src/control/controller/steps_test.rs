//! Tests of decisions that are split into steps: the size and order of the steps, that the result equals that of a
//! single batch, and the state after an interruption.

use super::*;
use crate::controller::test_support::{World, register_request};
use crate::controller::{
    ConfigChange, ConfigOperation, ControllerCall, ControllerReply, ControllerRequest,
    DecisionContext, DecisionRequest, RegisterBrokerRequest, ReportOfflineRequest, Turn,
};
use crate::metadata::test_support::uuid;
use crate::metadata::{MetadataBatch, OfflineImage, PartitionImage};
use crate::types::ConfigResource;

const SPREAD: [&[i32]; 3] = [&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]];
const COUNT: usize = 9000;

fn id(topic: u8, partition: i32) -> TopicIdPartition {
    TopicIdPartition { topic_id: uuid(topic), partition }
}

fn world_of(partitions: usize) -> World {
    let mut world = World::new(3);
    world.create("t", 7, &SPREAD.repeat(partitions / 3));
    world
}

/// A cluster in which broker 1 is the only member left in every ISR.
fn last_member() -> World {
    let mut world = world_of(COUNT);
    world.fence(3);
    world.fence(2);
    world
}

fn all_fenced() -> World {
    let mut world = last_member();
    world.fence(1);
    world
}

fn call(request: ControllerRequest) -> DecisionRequest {
    DecisionRequest::Call(ControllerCall::new("test", request))
}

fn fence(world: &World) -> DecisionRequest {
    let (node_id, broker_epoch) = (NodeId(1), world.epoch(1));
    DecisionRequest::Fence { node_id, broker_epoch, cause: "test".to_owned() }
}

fn unfence_at(world: &World, applied_index: u64) -> DecisionRequest {
    DecisionRequest::Unfence { node_id: NodeId(1), broker_epoch: world.epoch(1), applied_index }
}

fn unfence(world: &World) -> DecisionRequest {
    unfence_at(world, world.image.index)
}

fn shutdown(world: &World) -> DecisionRequest {
    DecisionRequest::BeginControlledShutdown { node_id: NodeId(1), broker_epoch: world.epoch(1) }
}

fn restart(_: &World) -> DecisionRequest {
    call(ControllerRequest::RegisterBroker(register_request(1, 1)))
}

fn unregister(_: &World) -> DecisionRequest {
    call(ControllerRequest::UnregisterBroker { node_id: NodeId(1) })
}

fn lower_min_isr(_: &World) -> DecisionRequest {
    let change = ConfigChange {
        resource: ConfigResource::Topic("t".into()),
        operations: vec![("min.insync.replicas".to_owned(), ConfigOperation::Set("1".to_owned()))],
    };
    call(ControllerRequest::AlterConfigs { changes: vec![change], validate_only: false })
}

fn report_offline(world: &World, count: usize) -> DecisionRequest {
    let replicas = (0..).take(count).map(|partition| id(7, partition)).collect();
    call(ControllerRequest::ReportOffline(ReportOfflineRequest {
        node_id: NodeId(1),
        broker_epoch: world.epoch(1),
        offline: OfflineImage { replicas, ..OfflineImage::default() }.into(),
        lossy: BTreeSet::new(),
    }))
}

/// Has the controller decide `request`, and commits at most `count_max` of the metadata batches (steps) into which it
/// splits the result. The reply is `None` if steps remain.
fn commit(
    world: &mut World,
    request: &DecisionRequest,
    written: &[TopicIdPartition],
    count_max: usize,
) -> (Vec<MetadataBatch>, Option<ControllerReply>) {
    let (mut planned, mut batches) = (None, Vec::new());
    while batches.len() < count_max {
        let (liveness, defaults) = (&world.liveness, &world.defaults);
        let context = DecisionContext { now_ms: 1000, seed: 0, liveness, defaults };
        let mut turn = Turn::begin(&world.image, context);
        let planned =
            planned.get_or_insert_with(|| turn.plan(request, || written.iter().copied().collect()));
        let reply = turn.step(request, planned);
        if let Some(batch) = turn.finish(1) {
            world.image.replay(world.image.index + 1, &batch).unwrap();
            batches.push(batch);
        }
        for (index, state) in (0..).zip(states(world)) {
            let can_serve = |node: &NodeId| world.image.can_serve(*node, id(7, index));
            assert!(state.isr.iter().chain(&state.leader.known()).all(can_serve), "{state:?}");
        }
        if let Some(reply) = reply {
            return (batches, reply.settled_at(world.image.index).ok());
        }
    }
    (batches, None)
}

fn states(world: &World) -> impl Iterator<Item = &PartitionImage> {
    world.image.topic("t").unwrap().partitions.iter().map(|state| &**state)
}

fn changed(batch: &MetadataBatch) -> Vec<TopicIdPartition> {
    let ids = batch.records.iter().filter_map(|record| match record {
        MetadataRecord::PartitionChange(PartitionChangeRecord { topic_id, partition, .. }) => {
            Some(TopicIdPartition { topic_id: *topic_id, partition: *partition })
        }
        _ => None,
    });
    ids.collect()
}

fn copy(world: &World) -> World {
    World { image: world.image.clone(), ..World::new(0) }
}

/// Asserts that committing `request` in steps has the same result as a single batch, also if a new controller decides
/// the request again after the first step.
fn assert_ends_as_one_batch(world: &World, request: &DecisionRequest) {
    let [mut stepwise, mut repeated, mut at_once] = [world; 3].map(copy);
    at_once.run(request.clone()).unwrap();
    let (batches, reply) = commit(&mut stepwise, request, &[], usize::MAX);
    let sizes: Vec<_> = batches.iter().map(|batch| changed(batch).len()).collect();
    assert_eq!(sizes, [STEP_MIN, STEP_MAX, STEP_MAX], "{request:?}");
    if let ControllerReply::RegisterBroker { broker_epoch } = reply.unwrap() {
        assert_eq!(broker_epoch, stepwise.epoch(1));
    }
    assert!(commit(&mut repeated, request, &[], 1).1.is_none());
    repeated.run(request.clone()).unwrap();
    if stranded(&repeated.image).contains(&NodeId(1)) {
        repeated.run(unfence_at(&repeated, 0)).unwrap();
    }
    for world in [stepwise, repeated] {
        assert!(world.image.topics == at_once.image.topics, "{request:?}");
        assert_eq!(world.image.is_active(NodeId(1)), at_once.image.is_active(NodeId(1)));
        assert_eq!(world.image.configs, at_once.image.configs);
    }
}

#[test]
fn a_broker_leaves_in_bounded_steps_even_as_the_last_member_of_its_isrs() {
    for world in [world_of(COUNT), last_member()] {
        for request in [fence, shutdown, restart, unregister] {
            assert_ends_as_one_batch(&world, &request(&world));
        }
    }
}

#[test]
fn a_fenced_broker_returns_in_bounded_steps() {
    let world = all_fenced();
    for request in [unfence, restart] {
        assert_ends_as_one_batch(&world, &request(&world));
    }
}

#[test]
fn a_log_directory_fails_and_returns_in_bounded_steps() {
    let mut world = last_member();
    assert_ends_as_one_batch(&world, &report_offline(&world, COUNT));
    world.run(report_offline(&world, COUNT)).unwrap();
    assert_ends_as_one_batch(&world, &report_offline(&world, 0));
}

/// With a lower minimum ISR the leader can commit records alone. A replica still listed in the ELR could then be
/// elected without them.
#[test]
fn the_elrs_are_cleared_before_a_lower_minimum_isr_takes_effect() {
    let mut world = last_member();
    let request = lower_min_isr(&world);
    assert_ends_as_one_batch(&world, &request);
    commit(&mut world, &request, &[], 2);
    assert!(states(&world).any(|state| !state.elr.is_empty()));
    assert_eq!(world.image.min_isr("t").of(3), 2);
}

#[test]
fn a_broker_that_stays_after_all_leads_again_unless_it_was_fenced() {
    let mut world = last_member();
    assert!(stranded(&world.image).is_empty());
    let request = fence(&world);
    commit(&mut world, &request, &[], 1);
    assert_eq!(stranded(&world.image), [NodeId(1)].into());
    world.run(unfence_at(&world, 0)).unwrap();
    assert!(states(&world).all(|state| state.leader == NodeId(1)));
    world.fence(1);
    assert!(stranded(&world.image).is_empty());
    assert!(world.run(unfence_at(&world, 0)).is_err());
}

#[test]
fn written_and_internal_partitions_come_first_and_those_without_a_successor_last() {
    let mut world = world_of(12_000);
    world.create("__consumer_offsets", 9, &SPREAD[1..2]);
    world.create("single", 1, &[&[1]]);
    let (request, written) = (fence(&world), [id(7, 11_999), id(7, 6000), id(8, 0), id(1, 0)]);
    let (batches, _) = commit(&mut world, &request, &written, usize::MAX);
    let order: Vec<_> = batches.iter().flat_map(changed).collect();
    assert_eq!(order[..3], [id(7, 6000), id(7, 11_999), id(9, 0)]);
    let was_led = |id: &TopicIdPartition| id.partition % 3 == 0;
    assert!(order[3..4002].iter().all(was_led) && !order[4002..12_001].iter().any(was_led));
    assert_eq!(order[12_001..], [id(1, 0)]);
}

#[test]
fn two_changes_of_one_partition_keep_their_order_and_the_answer_comes_last() {
    let (world, mut fenced) = (last_member(), last_member());
    fenced.fence(1);
    let mut records = fenced.last_records().to_vec();
    records.retain(|it| matches!(it, MetadataRecord::PartitionChange(_)));
    fenced.unfence(1).unwrap();
    records.extend(fenced.last_records()[1..].iter().cloned());
    let answer = MetadataRecord::Answer { id: uuid(1), reply: [].into() };
    let mut steps =
        Steps::plan(&world.image, [vec![answer.clone()], records.clone()].concat(), BTreeSet::new);
    let taken = std::iter::from_fn(|| (!steps.is_done()).then(|| steps.take()));
    assert!(taken.flatten().eq(records.into_iter().chain([answer])));
}

#[test]
fn small_stale_and_refused_requests_take_no_steps() {
    let mut small = world_of(STEP_MAX);
    let request = fence(&small);
    assert_eq!(commit(&mut small, &request, &[], usize::MAX).0.len(), 1);

    let mut large = world_of(6000);
    let stale = DecisionRequest::BeginControlledShutdown {
        node_id: NodeId(1),
        broker_epoch: large.epoch(2),
    };
    let unproven = RegisterBrokerRequest { supersede: false, ..register_request(1, 1) };
    for request in [stale, call(ControllerRequest::RegisterBroker(unproven))] {
        assert!(commit(&mut large, &request, &[], usize::MAX).0.is_empty(), "{request:?}");
    }
}

/// When the controller visits all partitions, it reuses its decision for partitions with the same state. That must not
/// hide differences in their configs or disks.
#[test]
fn partitions_that_share_a_state_follow_their_own_config_and_disk() {
    let mut world = World::new(3);
    for (name, topic) in [("a", 6), ("t", 7), ("u", 8)] {
        world.create(name, topic, &[SPREAD[0]; 2]);
    }
    world.fence(3);
    world.run(lower_min_isr(&world)).unwrap();
    let replicas = [id(8, 1)].into();
    let offline = OfflineImage { replicas, ..OfflineImage::default() };
    world.image.offline.insert(NodeId(2), offline.into());
    let shared = |topic| world.image.partition(id(topic, 1)).unwrap();
    assert!(std::sync::Arc::ptr_eq(shared(6), shared(7)));
    world.fence(1);
    assert_eq!([6, 7].map(|topic| world.partition(topic, 0).elr.len()), [1, 0]);
    assert_eq!([0, 1].map(|partition| world.partition(8, partition).leader.0), [2, -1]);
}
