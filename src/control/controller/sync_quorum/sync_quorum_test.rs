//! Tests how the controller stores and removes sync quorums.

use super::*;
use crate::codec::testing::Golden;
use crate::controller::test_support::World;
use crate::controller::{
    ConfigChange, ConfigOperation, ControllerReply, ControllerRequest, Reassignment, TopicSelector,
};
use crate::metadata::deleted::UNDELETE_WINDOW;
use crate::metadata::test_support::{nodes, uuid};
use crate::types::ConfigResource;

fn id() -> TopicIdPartition {
    TopicIdPartition { topic_id: uuid(7), partition: 0 }
}

fn world() -> World {
    let mut world = World::new(3);
    world.create("t", 7, &[&[1, 2, 3]]);
    world
}

/// Returns the version that is stored afterwards.
fn change(world: &mut World, epoch: i32, replaces: Option<u64>, members: &[i32]) -> Option<u64> {
    let change =
        QuorumChange { leader_epoch: LeaderEpoch(epoch), replaces, members: nodes(members) };
    world.call(ChangeSyncQuorums([(id(), change)].into()).to_request()).unwrap();
    world.image.sync_quorum(id()).map(|it| it.version)
}

fn set(world: &mut World, resource: ConfigResource, key: &str, value: &str) -> Result<(), Refusal> {
    let operations = vec![(key.to_owned(), ConfigOperation::Set(value.to_owned()))];
    let changes = vec![ConfigChange { resource, operations }];
    match world.call(ControllerRequest::AlterConfigs { changes, validate_only: false }) {
        Ok(ControllerReply::AlterConfigs { mut results, .. }) => results.remove(0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_delayed_request_or_a_deposed_leader_changes_nothing() {
    let mut world = world();
    let first = change(&mut world, 0, None, &[1, 2, 3]);
    assert!(first.is_some());
    assert_eq!(change(&mut world, 0, first, &[]), None);
    let second = change(&mut world, 0, None, &[1, 2, 3]);
    assert!(second > first);
    assert_eq!(change(&mut world, 0, first, &[]), second);
    world.fence(1);
    assert_eq!(change(&mut world, 0, second, &[]), second);
    assert_eq!(change(&mut world, 1, second, &[]), None);
}

#[test]
fn a_move_removes_no_replica_until_the_quorum_has_ended() {
    for members in [&[][..], &[1, 2, 3]] {
        let mut world = world();
        let version = change(&mut world, 0, None, &[1, 2, 3]);
        let partitions = vec![Reassignment { partition: id(), replicas: Some(nodes(&[3])) }];
        world.call(ControllerRequest::Reassign { partitions }).unwrap();
        world.fence(2);
        assert_eq!(world.partition(7, 0).replicas, nodes(&[3, 1, 2]));
        assert_eq!(change(&mut world, 0, version, members), None);
        assert_eq!(world.partition(7, 0).replicas, nodes(&[3]));
        assert_eq!(world.partition(7, 0).leader, NodeId(3));
    }
}

#[test]
fn a_quorum_outlasts_the_eligible_leaders() {
    let mut world = world();
    let version = change(&mut world, 0, None, &[1, 2, 3]);
    world.fence(2);
    world.fence(3);
    assert_eq!(change(&mut world, 0, version, &[]), version);
    assert_eq!(world.image.sync_quorum(id()).unwrap().synced, nodes(&[1]));
    let partitions = vec![Reassignment { partition: id(), replicas: Some(nodes(&[1])) }];
    world.call(ControllerRequest::Reassign { partitions }).unwrap();
    assert_eq!(change(&mut world, 0, version, &[]), None);
    assert_eq!(world.partition(7, 0).replicas, nodes(&[1]));
}

#[test]
fn a_purged_topic_leaves_no_row() {
    let mut world = world();
    change(&mut world, 0, None, &[1, 2, 3]).unwrap();
    set(&mut world, ConfigResource::Cluster, UNDELETE_WINDOW, "0").unwrap();
    let topics = vec![TopicSelector::Name("t".to_owned())];
    world.call(ControllerRequest::DeleteTopics { topics }).unwrap();
    assert!(world.image.rows::<SyncQuorum>().is_empty());
}

#[test]
fn the_request_and_the_row_match_their_golden_bytes() {
    Golden::new("sync-quorum")
        .with::<ChangeSyncQuorums>("ChangeSyncQuorums")
        .with::<SyncQuorum>("SyncQuorum")
        .check();
}
