//! Moves of one partition of five brokers, step by step.

use super::super::test_support::World;
use super::super::{
    AlterPartition, AlterPartitionRequest, ConfigChange, ConfigOperation, ControllerRequest,
};
use super::*;
use crate::metadata::config::{THROTTLED_RATES, THROTTLED_REPLICAS};
use crate::metadata::test_support::{nodes, uuid};
use crate::types::{BrokerEpoch, ConfigResource, LeaderEpoch, TopicIdPartition};

const PARTITION: i32 = 0;

fn id() -> TopicIdPartition {
    TopicIdPartition { topic_id: uuid(1), partition: PARTITION }
}

fn world() -> World {
    let mut world = World::new(5);
    world.create("a", 1, &[&[1, 2, 3]]);
    world
}

fn ask(world: &mut World, replicas: Option<&[i32]>) -> ErrorCode {
    let partitions = vec![Reassignment { partition: id(), replicas: replicas.map(nodes) }];
    match world.call(ControllerRequest::Reassign { partitions }).unwrap() {
        ControllerReply::Reassign { mut results, .. } => {
            results.remove(0).map_or_else(|refusal| refusal.code, |()| ErrorCode::None)
        }
        other => panic!("{other:?}"),
    }
}

/// The leader says who is in sync.
fn in_sync(world: &mut World, isr: &[i32], sequence: u64) {
    let current = world.partition(1, PARTITION);
    let node_id = current.leader;
    let proposal = AlterPartition {
        partition: id(),
        leader_epoch: current.leader_epoch,
        partition_epoch: current.partition_epoch,
        isr: isr.iter().map(|id| (NodeId(*id), BrokerEpoch::NONE)).collect(),
        recovered: true,
    };
    let request = AlterPartitionRequest {
        node_id,
        broker_epoch: world.epoch(node_id.0),
        sequence,
        partitions: vec![proposal],
    };
    world.call(ControllerRequest::AlterPartition(request)).unwrap();
}

/// Replicas, ISR, those being added, those being removed, leader.
fn shown(world: &World) -> (Vec<i32>, Vec<i32>, Vec<i32>, Vec<i32>, i32) {
    let state = world.partition(1, PARTITION);
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    (
        ids(&state.replicas),
        ids(&state.isr),
        ids(&state.adding),
        ids(&state.removing),
        state.leader.0,
    )
}

#[test]
fn new_replicas_join_before_old_ones_leave() {
    let mut world = world();
    assert_eq!(ask(&mut world, Some(&[4, 5, 3])), ErrorCode::None);
    let moving = (vec![4, 5, 3, 1, 2], vec![1, 2, 3], vec![4, 5], vec![1, 2], 1);
    assert_eq!(shown(&world), moving);
    assert_eq!(world.partition(1, PARTITION).leader_epoch, LeaderEpoch(0), "nothing stops");

    in_sync(&mut world, &[1, 2, 3, 4], 1);
    assert_eq!(shown(&world).2, [4, 5], "5 is not in sync yet");
    in_sync(&mut world, &[1, 2, 3, 4, 5], 2);
    let (replicas, mut isr, adding, removing, leader) = shown(&world);
    isr.sort_unstable();
    assert_eq!((replicas, isr), (vec![4, 5, 3], vec![3, 4, 5]));
    assert_eq!((adding, removing), (vec![], vec![]));
    assert_eq!(leader, 4, "the old leader left");
    assert_eq!(world.partition(1, PARTITION).leader_epoch, LeaderEpoch(1));
}

#[test]
fn a_move_waits_for_a_replica_that_stays_only_if_it_would_leave_too_few_in_sync() {
    for (target, before, joined, after) in [
        (&[4, 2, 3][..], &[1, 2][..], &[1, 2, 4][..], Some(vec![2, 4])),
        (&[1, 2, 3, 4], &[1, 2], &[1, 2, 4], Some(vec![1, 2, 4])),
        (&[4, 2, 3], &[1], &[1, 4], None),
        (&[4, 3], &[1, 2], &[1, 2, 4], None),
    ] {
        let mut world = world();
        in_sync(&mut world, before, 1);
        assert_eq!(ask(&mut world, Some(target)), ErrorCode::None);
        in_sync(&mut world, joined, 2);
        let (replicas, isr, adding, ..) = shown(&world);
        assert_eq!((replicas == target && adding.is_empty()).then_some(isr), after, "{target:?}");
    }
}

#[test]
fn a_move_to_other_brokers_is_no_unclean_election() {
    let mut world = World::new(2);
    world.create("a", 1, &[&[1]]);
    assert_eq!(ask(&mut world, Some(&[2])), ErrorCode::None);
    in_sync(&mut world, &[1, 2], 1);
    assert_eq!(shown(&world), (vec![2], vec![2], vec![], vec![], 2));
    assert!(world.image.unclean.is_empty());
}

#[test]
fn another_order_or_fewer_replicas_is_done_at_once() {
    let mut world = world();
    assert_eq!(ask(&mut world, Some(&[2, 3, 1])), ErrorCode::None);
    assert_eq!(shown(&world), (vec![2, 3, 1], vec![1, 2, 3], vec![], vec![], 1));
    assert_eq!(ask(&mut world, Some(&[2, 1])), ErrorCode::None);
    assert_eq!(shown(&world), (vec![2, 1], vec![1, 2], vec![], vec![], 1));
}

#[test]
fn a_second_move_replaces_the_first_and_a_cancel_ends_it() {
    let mut world = world();
    assert_eq!(ask(&mut world, None), ErrorCode::NoReassignmentInProgress);
    ask(&mut world, Some(&[1, 2, 4]));
    in_sync(&mut world, &[1, 2, 3], 1);
    ask(&mut world, Some(&[1, 2, 5]));
    assert_eq!(shown(&world), (vec![1, 2, 5, 3], vec![1, 2, 3], vec![5], vec![3], 1));
    assert_eq!(ask(&mut world, None), ErrorCode::None);
    assert_eq!(shown(&world), (vec![1, 2, 3], vec![1, 2, 3], vec![], vec![], 1));
}

#[test]
fn a_move_to_fewer_replicas_lowers_the_minimum_isr_when_it_is_complete() {
    let mut world = world();
    ask(&mut world, Some(&[4, 5]));
    in_sync(&mut world, &[1], 1);
    assert_eq!(world.partition(1, PARTITION).elr, nodes(&[2, 3]), "1 commits nothing alone");
    in_sync(&mut world, &[1, 4], 2);
    assert_eq!(world.partition(1, PARTITION).elr, []);
    in_sync(&mut world, &[1, 4, 5], 3);
    world.fence(5);
    assert_eq!(shown(&world), (vec![4, 5], vec![4], vec![], vec![], 4));
    assert_eq!(world.partition(1, PARTITION).elr, [], "of two replicas one is enough");
}

#[test]
fn as_many_copies_stay_as_an_acknowledgement_promised() {
    let mut world = world();
    ask(&mut world, Some(&[4, 5]));
    in_sync(&mut world, &[1, 4], 1);
    let refused = |world: &mut World| {
        for target in [None, Some(&[1, 5][..])] {
            assert_eq!(ask(world, target), ErrorCode::InvalidReplicaAssignment);
        }
    };
    refused(&mut world);
    world.fence(4);
    assert_eq!(world.partition(1, PARTITION).elr, nodes(&[4]));
    refused(&mut world);
    in_sync(&mut world, &[1, 2], 2);
    assert_eq!(ask(&mut world, None), ErrorCode::None);
    assert_eq!(shown(&world), (vec![1, 2, 3], vec![1, 2], vec![], vec![], 1));
}

#[test]
fn a_cancel_that_would_lose_records_is_refused() {
    let mut world = world();
    ask(&mut world, Some(&[4, 5]));
    in_sync(&mut world, &[1, 4], 1);
    world.fence(1);
    assert_eq!(shown(&world).1, [4]);
    assert_eq!(ask(&mut world, None), ErrorCode::InvalidReplicaAssignment);
    world.register(1, 1, BrokerEpoch::NONE).unwrap();
    assert_eq!(world.partition(1, PARTITION).elr, [], "it may have lost something");
    assert_eq!(ask(&mut world, None), ErrorCode::InvalidReplicaAssignment);

    // Nor while it is away: it is the one to wait for.
    world.fence(4);
    assert_eq!(world.partition(1, PARTITION).elr, nodes(&[4]));
    for target in [None, Some(&[1, 5][..])] {
        assert_eq!(ask(&mut world, target), ErrorCode::InvalidReplicaAssignment);
    }
    // Nor when it comes back and may have lost something: it still has the most.
    world.register(4, 1, BrokerEpoch::NONE).unwrap();
    assert_eq!(world.partition(1, PARTITION).elr, []);
    assert_eq!(ask(&mut world, None), ErrorCode::InvalidReplicaAssignment);
    for (node_id, end_offset) in [(1, 5), (2, 3), (3, 3), (5, 3), (4, 10)] {
        world.unfence(node_id).unwrap();
        world.report_log(node_id, (1, PARTITION), end_offset);
    }
    assert_eq!(shown(&world).4, 4);
}

#[test]
fn impossible_targets_are_refused() {
    let mut world = world();
    for target in [&[][..], &[1, 1], &[1, 9]] {
        assert_eq!(ask(&mut world, Some(target)), ErrorCode::InvalidReplicaAssignment);
    }
    let unknown = TopicIdPartition { topic_id: uuid(9), partition: 0 };
    let of = |partition| Reassignment { partition, replicas: Some(nodes(&[1])) };
    let partitions = vec![of(unknown), of(id()), of(id())];
    match world.call(ControllerRequest::Reassign { partitions }).unwrap() {
        ControllerReply::Reassign { results, .. } => {
            let codes: Vec<_> = results.into_iter().map(|r| r.err().map(|r| r.code)).collect();
            let expected = [ErrorCode::UnknownTopicOrPartition, ErrorCode::InvalidRequest];
            assert_eq!(codes, [Some(expected[0]), Some(expected[1]), Some(expected[1])]);
            assert_eq!(shown(&world).0, [1, 2, 3]);
        }
        other => panic!("{other:?}"),
    }
}

fn configs(world: &World) -> Vec<String> {
    let all = world.image.configs.values().flat_map(|configs| configs.iter());
    all.map(|(key, value)| format!("{key}={value}")).collect()
}

#[test]
fn a_throttle_goes_with_the_move_and_the_rates_with_the_last_throttle() {
    let mut world = world();
    world.create("b", 2, &[&[1, 2, 3]]);
    let topic = |name: &str| ConfigResource::Topic(name.into());
    let [at_leader, at_follower] = THROTTLED_REPLICAS;
    let set = |key: &str, value: &str| (key.to_owned(), ConfigOperation::Set(value.to_owned()));
    let changes = [
        (topic("a"), vec![set(at_leader, "0:1,7:1"), set(at_follower, "0:4")]),
        (topic("b"), vec![set(at_follower, "0:5")]),
        (ConfigResource::Broker(NodeId(1)), vec![set(THROTTLED_RATES[0], "1000")]),
        (ConfigResource::Cluster, vec![set(THROTTLED_RATES[1], "1000")]),
    ];
    let changes = changes.map(|(resource, operations)| ConfigChange { resource, operations });
    let changes = changes.to_vec();
    world.call(ControllerRequest::AlterConfigs { changes, validate_only: false }).unwrap();
    assert_eq!(configs(&world).len(), 5);

    assert_eq!(ask(&mut world, Some(&[4, 1, 2])), ErrorCode::None);
    assert_eq!(configs(&world).len(), 5, "it has begun");
    in_sync(&mut world, &[1, 2, 3, 4], 1);
    let left = configs(&world);
    assert_eq!(left.len(), 4, "{left:?}");
    assert!(left.contains(&format!("{at_leader}=7:1")), "of another partition: {left:?}");

    // A move that is cancelled has ended too.
    let changes = [
        ConfigChange { resource: topic("a"), operations: vec![set(at_leader, "0:1")] },
        ConfigChange {
            resource: topic("b"),
            operations: vec![(at_follower.to_owned(), ConfigOperation::Delete)],
        },
    ];
    let changes = changes.to_vec();
    world.call(ControllerRequest::AlterConfigs { changes, validate_only: false }).unwrap();
    assert_eq!(ask(&mut world, Some(&[1, 5])), ErrorCode::None);
    assert_eq!(ask(&mut world, None), ErrorCode::None);
    assert_eq!(configs(&world), Vec::<String>::new());
}

#[test]
fn a_throttle_of_kafkas_tools_stays_until_they_remove_it() {
    let mut world = world();
    let alter = |world: &mut World, operation| {
        let keep = (crate::metadata::config::KEEP_THROTTLE.to_owned(), ConfigOperation::Delete);
        let operations = vec![(THROTTLED_REPLICAS[0].to_owned(), operation), keep];
        let changes = vec![ConfigChange { resource: ConfigResource::Topic("a".into()), operations }];
        world.call(ControllerRequest::AlterConfigs { changes, validate_only: false }).unwrap();
    };
    alter(&mut world, ConfigOperation::Set("0:1".to_owned()));
    assert_eq!(ask(&mut world, Some(&[1, 4])), ErrorCode::None);
    assert_eq!(ask(&mut world, None), ErrorCode::None);
    assert!(world.image.topic_configs("a").is_some());
    alter(&mut world, ConfigOperation::Delete);
    assert_eq!(configs(&world), Vec::<String>::new());

    alter(&mut world, ConfigOperation::Set("0:1".to_owned()));
    world.keep_no_deleted_topics();
    let topics = vec![crate::controller::TopicSelector::Name("a".into())];
    world.call(ControllerRequest::DeleteTopics { topics }).unwrap();
    assert_eq!(configs(&world), ["topic.undelete.window.ms=0"]);
}

/// Whoever wants a throttle sets it before the move.
#[test]
fn a_throttle_goes_too_when_its_move_is_refused_or_has_nothing_to_copy() {
    for (replicas, code) in [
        (&[1, 2, 9][..], ErrorCode::InvalidReplicaAssignment),
        (&[3, 1, 2], ErrorCode::None),
        (&[1, 2], ErrorCode::None),
        (&[1, 2, 3], ErrorCode::None),
    ] {
        let mut world = world();
        let set = |resource, key: &str, value: &str| {
            let operations = vec![(key.to_owned(), ConfigOperation::Set(value.to_owned()))];
            ConfigChange { resource, operations }
        };
        let changes = vec![
            set(ConfigResource::Topic("a".into()), THROTTLED_REPLICAS[0], "0:1"),
            set(ConfigResource::Broker(NodeId(1)), THROTTLED_RATES[0], "1000"),
        ];
        let throttle = ControllerRequest::AlterConfigs { changes, validate_only: false };
        world.call(throttle.clone()).unwrap();
        assert_eq!(ask(&mut world, Some(replicas)), code);
        assert_eq!(configs(&world), Vec::<String>::new(), "{replicas:?}");

        assert_eq!(ask(&mut world, Some(&[1, 4])), ErrorCode::None);
        world.call(throttle).unwrap();
        assert_eq!(ask(&mut world, Some(&[1, 9])), ErrorCode::InvalidReplicaAssignment);
        assert_eq!(configs(&world).len(), 2, "the first move goes on");
    }
}
