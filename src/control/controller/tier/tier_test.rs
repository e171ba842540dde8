//! Tests of the controller's decisions about tiered storage metadata.

use super::*;
use crate::codec::testing::Golden;
use crate::controller::test_support::{World, register_request};
use crate::controller::{
    ConfigChange, ConfigOperation, ControllerReply, ControllerRequest, TopicSelector,
};
use crate::metadata::config::StaticConfig;
use crate::metadata::test_support::{apply, uuid};
use crate::metadata::tier::{
    COPY_DISABLE, COPY_LAG_MS, DELETE_ON_DISABLE, ENABLE, Kind, LOCAL_MS, ObjectId, Part,
};
use crate::types::ConfigResource;

const ID: TopicIdPartition = TopicIdPartition { topic_id: Uuid([1; 16]), partition: 0 };

/// A cluster with the topic `t` on two brokers. The first `with_bucket` of them have a tiered storage bucket. A third
/// broker has none, and is fenced.
fn world(with_bucket: i32) -> World {
    let mut world = World::new(0);
    for node_id in 1..=2 {
        let mut request = register_request(node_id, 0);
        request.registration.features.has_bucket = node_id <= with_bucket;
        world.call(ControllerRequest::RegisterBroker(request)).unwrap();
        world.unfence(node_id).unwrap();
    }
    world.call(ControllerRequest::RegisterBroker(register_request(3, 0))).unwrap();
    world.create("t", 1, &[&[1, 2]]);
    world
}

fn configure(world: &mut World, configs: &[(&str, &str)]) -> Result<(), String> {
    alter(world, ConfigResource::Topic("t".into()), configs)
}

fn alter(
    world: &mut World,
    resource: ConfigResource,
    configs: &[(&str, &str)],
) -> Result<(), String> {
    let set = |(key, value): &(&str, &str)| {
        ((*key).to_owned(), ConfigOperation::Set((*value).to_owned()))
    };
    let change = ConfigChange { resource, operations: configs.iter().map(set).collect() };
    match world
        .call(ControllerRequest::AlterConfigs { changes: vec![change], validate_only: false })
    {
        Ok(ControllerReply::AlterConfigs { mut results, .. }) => {
            results.remove(0).map_err(|it| it.message)
        }
        other => panic!("{other:?}"),
    }
}

fn tiered() -> World {
    let mut world = world(2);
    configure(&mut world, &[(ENABLE, "true")]).unwrap();
    world
}

fn send(world: &mut World, request: &ChangeTiers) -> Result<(), Refusal> {
    ChangeTiers::read_reply(&world.call(request.to_request())?)
}

/// Sends `change` for the test partition with a leader epoch that is `epoch_lag` behind the current one. Returns the
/// partition's tiered storage state afterwards.
fn change(world: &mut World, epoch_lag: i32, change: TierChange) -> Tier {
    let leader_epoch = LeaderEpoch(world.partition(1, 0).leader_epoch.0 - epoch_lag);
    send(world, &ChangeTiers::Partitions(vec![TierUpdate { partition: ID, leader_epoch, change }]))
        .unwrap();
    world.image.rows::<Tier>().get(&ID).unwrap_or_default()
}

fn commit(previous: u64, end: Offset) -> TierChange {
    let generation = previous + 1;
    let root = Part {
        id: ObjectId {
            generation,
            random: 0,
            kind: Kind::Root,
            cluster_id: uuid(2),
            topic_id: ID.topic_id,
            is_restored: false,
        },
        base: 0,
        end,
        epochs: [LeaderEpoch(0); 2],
        size: 1,
        count: 1,
        max_timestamp_ms: 0,
        age_base_ms: 0,
        index_size: 0,
        index_crc: 0,
    };
    TierChange::Commit { previous, row: Tier { generation, root: Some(root), ..Tier::default() } }
}

#[test]
fn only_the_leader_commits_and_only_on_top_of_the_row() {
    let mut world = tiered();
    assert_eq!(change(&mut world, 0, commit(0, 10)).end(), 10);
    assert_eq!(change(&mut world, 0, commit(0, 20)).end(), 10);
    world.fence(1);
    assert_eq!(change(&mut world, 1, commit(1, 20)).end(), 10);
    assert_eq!(change(&mut world, 1, TierChange::RaiseStart(5, LeaderEpoch::NONE)).start, 0);
    assert_eq!(change(&mut world, 0, commit(1, 20)).end(), 20);
}

#[test]
fn a_restart_begins_an_epoch_above_those_of_its_records_even_if_it_does_not_apply() {
    let mut world = tiered();
    let TierChange::Commit { mut row, .. } = commit(0, 10) else { unreachable!() };
    row.root.as_mut().unwrap().epochs[1] = LeaderEpoch(7);
    let leader = world.partition(1, 0).leader;
    for (previous, end, epoch) in [(5, 0, 2), (0, 10, 8)] {
        assert_eq!(change(&mut world, 0, TierChange::Restart { previous, row }).end(), end);
        let partition = world.partition(1, 0);
        assert_eq!((partition.leader, partition.leader_epoch), (leader, LeaderEpoch(epoch)));
    }
    change(&mut world, 1, TierChange::Restart { previous: 1, row });
    assert_eq!(world.partition(1, 0).leader_epoch, LeaderEpoch(8));
}

#[test]
fn a_tiered_partition_does_not_move_to_a_broker_without_the_bucket() {
    let world = tiered();
    let to = |nodes: [i32; 2]| {
        let asked = crate::controller::Reassignment {
            partition: ID,
            replicas: Some(nodes.map(NodeId).into()),
        };
        crate::controller::reassignment::reassign_one(&world.image, &asked)
            .map(drop)
            .map_err(|it| it.message)
    };
    assert_eq!(to([2, 1]), Ok(()));
    assert!(to([1, 3]).unwrap_err().contains("broker 3 has no remote.storage.url"));
}

#[test]
fn a_commit_never_undoes_a_trim() {
    let mut world = tiered();
    change(&mut world, 0, TierChange::RaiseStart(7, LeaderEpoch(0)));
    let row = change(&mut world, 0, commit(0, 10));
    assert_eq!((row.start, row.start_epoch, row.end()), (7, LeaderEpoch(0), 10));
}

#[test]
fn an_upload_from_before_tiering_was_turned_off_is_never_committed() {
    let mut world = tiered();
    change(&mut world, 0, commit(0, 10));
    assert!(configure(&mut world, &[(ENABLE, "false")]).unwrap_err().contains(DELETE_ON_DISABLE));
    configure(&mut world, &[(ENABLE, "false"), (DELETE_ON_DISABLE, "true")]).unwrap();
    assert_eq!(change(&mut world, 0, commit(2, 20)).root, None);
    configure(&mut world, &[(ENABLE, "true")]).unwrap();
    assert_eq!(change(&mut world, 0, commit(1, 20)).root, None);
    assert_eq!(change(&mut world, 0, commit(2, 20)).end(), 20);
}

#[test]
fn tiering_needs_a_bucket_on_every_live_broker() {
    let enable = |world: &mut World| configure(world, &[(ENABLE, "true")]);
    let mut partly = world(1);
    assert!(enable(&mut partly).unwrap_err().contains("disabled on broker 2"));
    partly.fence(2);
    assert_eq!(enable(&mut partly), Ok(()));
}

#[test]
fn local_retention_fits_into_retention_and_the_copy_lag_into_both() {
    let mut world = tiered();
    configure(&mut world, &[("retention.ms", "100"), (LOCAL_MS, "50")]).unwrap();
    for wrong in [
        (LOCAL_MS, "101"),
        (LOCAL_MS, "-1"),
        ("retention.ms", "49"),
        (COPY_LAG_MS, "51"),
        (COPY_DISABLE, "true"),
    ] {
        assert!(configure(&mut world, &[wrong]).is_err(), "{wrong:?}");
    }
    assert_eq!(configure(&mut world, &[(COPY_DISABLE, "true"), (LOCAL_MS, "-2")]), Ok(()));
}

#[test]
fn a_deleted_topic_leaves_a_purge_and_frees_the_bucket() {
    let mut world = tiered();
    change(&mut world, 0, commit(0, 10));
    for mark in [5, 6] {
        send(&mut world, &ChangeTiers::MarkBucket(uuid(mark))).unwrap();
    }
    let marks =
        |world: &World| Vec::from_iter(world.image.rows::<BucketMark>().iter().map(|it| it.1.0));
    assert_eq!(marks(&world), [uuid(5)]);
    assert_eq!(
        send(&mut world, &ChangeTiers::ForgetBucket).unwrap_err().code,
        ErrorCode::PolicyViolation
    );
    world.keep_no_deleted_topics();
    world
        .call(ControllerRequest::DeleteTopics { topics: vec![TopicSelector::Id(ID.topic_id)] })
        .unwrap();
    assert!(world.image.rows::<Tier>().is_empty());
    assert_eq!(world.image.rows::<Purge>().get(&ID.topic_id), Some(Purge));
    send(&mut world, &ChangeTiers::EndPurge(ID.topic_id)).unwrap();
    send(&mut world, &ChangeTiers::ForgetBucket).unwrap();
    assert!(world.image.rows::<Purge>().is_empty() && marks(&world).is_empty());
}

#[test]
fn a_topic_counts_as_compacted_until_it_is_deleted_wherever_its_policy_was_set() {
    for (resource, key) in [
        (ConfigResource::Topic("t".into()), "cleanup.policy"),
        (ConfigResource::Cluster, "log.cleanup.policy"),
    ] {
        let mut world = world(2);
        let steps = [("delete", false, 0), ("compact,delete", true, 0), ("delete", true, 1)];
        for (policy, is_compacted, rows) in steps {
            alter(&mut world, resource.clone(), &[(key, policy)]).unwrap();
            assert_eq!(world.image.was_ever_compacted(ID.topic_id), is_compacted, "{resource:?}");
            assert_eq!(world.image.rows::<OnceCompacted>().iter().count(), rows, "{resource:?}");
        }
        world.keep_no_deleted_topics();
        let topics = vec![TopicSelector::Id(ID.topic_id)];
        world.call(ControllerRequest::DeleteTopics { topics }).unwrap();
        assert!(world.image.rows::<OnceCompacted>().is_empty());
    }
}

#[test]
fn a_static_default_that_ends_marks_the_topics_that_had_it() {
    let mut world = World::new(0);
    let mut request = register_request(1, 0);
    let settings = [("log.cleanup.policy".to_owned(), "compact".to_owned())];
    request.registration.features.static_defaults =
        StaticConfig::new(&settings.into()).advertised();
    world.call(ControllerRequest::RegisterBroker(request)).unwrap();
    world.unfence(1).unwrap();
    world.create("t", 1, &[&[1]]);
    configure(&mut world, &[("cleanup.policy", "delete")]).unwrap();
    world.create("inherits", 2, &[&[1]]);
    world.call(ControllerRequest::RegisterBroker(register_request(2, 0))).unwrap();
    world.create("later", 3, &[&[1]]);
    assert_eq!([1, 2, 3].map(|id| world.image.was_ever_compacted(uuid(id))), [true, true, false]);
}

#[test]
fn the_request_matches_its_golden_bytes() {
    Golden::new("tier-requests")
        .with::<ChangeTiers>("ChangeTiers")
        .with::<TierChange>("TierChange")
        .check();
}

#[test]
fn only_the_leader_records_damage_and_it_goes_with_the_topic() {
    let mut world = world(2);
    let TierChange::Commit { row, .. } = commit(0, 10) else { unreachable!() };
    let damaged = DamagedObjects([(row.root.unwrap().id, "missing".to_owned())].into());
    let sound = DamagedObjects::default();
    world.fence(1);
    for (epoch_lag, objects, has_row) in [
        (1, &damaged, false),
        (0, &damaged, true),
        (1, &sound, true),
        (0, &sound, false),
        (0, &damaged, true),
    ] {
        let leader_epoch = LeaderEpoch(world.partition(1, 0).leader_epoch.0 - epoch_lag);
        let request = ReportDamage { partition: ID, leader_epoch, objects: objects.clone() };
        world.call(request.to_request()).unwrap();
        assert_eq!(world.image.rows::<DamagedObjects>().get(&ID).is_some(), has_row);
    }
    let records = deletion(&world.image, world.image.topic("t").unwrap(), false);
    apply(&mut world.image, records);
    assert!(world.image.rows::<DamagedObjects>().is_empty());
}

#[test]
fn a_report_of_damage_matches_its_golden_bytes() {
    Golden::new("tier-damage").with::<ReportDamage>("ReportDamage").check();
}

#[test]
fn a_deadline_for_compaction_needs_uploads() {
    let all =
        [("cleanup.policy", "compact"), ("max.compaction.lag.ms", "1000"), (COPY_DISABLE, "true")];
    for last in all {
        let mut world = tiered();
        configure(&mut world, &Vec::from_iter(all.into_iter().filter(|it| *it != last))).unwrap();
        assert!(configure(&mut world, &[last]).unwrap_err().contains("max.compaction.lag.ms"));
    }
}
