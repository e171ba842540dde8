//! Tests of deleting, undeleting and purging topics, through the controller.

use super::*;
use crate::codec::testing::Golden;
use crate::controller::envelope::Request;
use crate::controller::test_support::{World, creatable};
use crate::controller::{
    ControllerReply, ControllerRequest, CreatableTopic, MorePartitions, TopicSelector,
};
use crate::metadata::deleted::{EarlyPurges, UNDELETE_WINDOW, Undeletion, hidden_name};
use crate::metadata::test_support::{apply, uuid};
use crate::types::{ConfigResource, NodeId};

fn set(world: &mut World, resource: ConfigResource, key: &str, value: &str) {
    let record = MetadataRecord::Config { resource, key: key.into(), value: Some(value.into()) };
    apply(&mut world.image, vec![record]);
}

/// A cluster with the topic `t`, whose id is 1.
fn world() -> World {
    let mut world = World::new(3);
    world.create("t", 1, &[&[1, 2, 3], &[2, 3, 1]]);
    set(&mut world, ConfigResource::Topic("t".into()), "retention.ms", "-1");
    world
}

fn delete(world: &mut World, selector: TopicSelector) -> Result<(), ErrorCode> {
    match world.call(ControllerRequest::DeleteTopics { topics: vec![selector] }).unwrap() {
        ControllerReply::DeleteTopics { mut results, .. } => {
            results.remove(0).map(drop).map_err(|refusal| refusal.code)
        }
        other => panic!("{other:?}"),
    }
}

fn delete_named(world: &mut World, name: &str) {
    delete(world, TopicSelector::Name(name.to_owned())).unwrap();
}

fn undelete(id: u8, name: &str) -> UndeleteTopic {
    UndeleteTopic {
        topic_id: uuid(id),
        former_name: "t".to_owned(),
        name: name.to_owned(),
        replaces: None,
        as_deleter: false,
        is_dry_run: false,
    }
}

fn deleted_ids(world: &World) -> Vec<TopicId> {
    world.image.deleted_topics().iter().map(|(topic, _)| topic.topic_id).collect()
}

#[test]
fn a_deleted_topic_is_hidden_and_returns_with_its_configs_under_new_epochs() {
    let mut world = world();
    delete_named(&mut world, "t");
    assert!(world.image.topic_ids.is_empty() && world.image.live_topic(uuid(1)).is_none());
    assert_eq!(world.image.topic_config(&hidden_name(uuid(1)), NodeId(1)).retention_ms, -1);
    assert_eq!(world.image.deleted_topics()[0].1.purge_ms, 1000 + 86_400_000);
    assert_eq!(delete(&mut world, TopicSelector::Id(uuid(1))), Err(ErrorCode::UnknownTopicId));
    let hidden = TopicSelector::Name(hidden_name(uuid(1)).to_string());
    assert_eq!(delete(&mut world, hidden), Err(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(MetadataImage::from_snapshot(&world.image.to_snapshot()), Ok(world.image.clone()));

    world.call(UndeleteTopic { is_dry_run: true, ..undelete(1, "t") }.to_request()).unwrap();
    assert_eq!(deleted_ids(&world), [uuid(1)]);
    world.call(undelete(1, "t").to_request()).unwrap();
    assert_eq!(world.image.topic("t").unwrap().topic_id, uuid(1));
    assert_eq!(world.image.topic_config("t", NodeId(1)).retention_ms, -1);
    assert_eq!((world.partition(1, 1).leader_epoch.0, deleted_ids(&world)), (2, vec![]));
    assert_eq!(world.refused(undelete(1, "u").to_request()), ErrorCode::UnknownTopicId);
}

#[test]
fn nothing_is_kept_without_a_window_or_of_an_internal_topic() {
    let mut without_window = world();
    set(&mut without_window, ConfigResource::Cluster, UNDELETE_WINDOW, "0");
    let mut internal = world();
    internal.create("__consumer_offsets", 2, &[&[1]]);
    for (mut world, name) in [(without_window, "t"), (internal, "__consumer_offsets")] {
        let id = world.image.topic(name).unwrap().topic_id;
        delete_named(&mut world, name);
        assert!(world.image.topic_by_id(id).is_none(), "{name}");
    }
}

#[test]
fn a_taken_name_is_refused_unless_its_topic_is_replaced_which_can_be_undone() {
    let mut world = world();
    delete_named(&mut world, "t");
    world.create("t", 2, &[&[1, 2, 3]]);
    world.create("a.b", 3, &[&[1]]);
    for node in [1, 2] {
        world.fence(node);
    }
    let newcomer_epoch = world.partition(2, 0).leader_epoch;
    for (request, code) in [
        (undelete(1, "t"), ErrorCode::TopicAlreadyExists),
        (
            UndeleteTopic { replaces: Some(uuid(3)), ..undelete(1, "t") },
            ErrorCode::TopicAlreadyExists,
        ),
        (undelete(1, "a_b"), ErrorCode::InvalidTopicException),
        (undelete(1, "~x"), ErrorCode::InvalidTopicException),
        (undelete(1, "_schemas"), ErrorCode::InvalidRequest),
        (
            UndeleteTopic { former_name: "u".to_owned(), ..undelete(1, "u") },
            ErrorCode::UnknownTopicId,
        ),
    ] {
        assert_eq!(world.refused(request.to_request()), code, "{request:?}");
    }
    world.call(UndeleteTopic { replaces: Some(uuid(2)), ..undelete(1, "t") }.to_request()).unwrap();
    assert_eq!((world.image.topic_ids["t"], deleted_ids(&world)), (uuid(1), vec![uuid(2)]));
    assert!(world.partition(1, 0).leader_epoch > newcomer_epoch);
    world.call(undelete(2, "u").to_request()).unwrap();
    assert!(world.image.has_had_name(uuid(2), "t") && !world.image.has_had_name(uuid(1), "u"));
}

#[test]
fn new_partitions_start_above_the_epochs_of_deleted_topics_of_their_name() {
    let mut world = world();
    world.fence(2);
    delete_named(&mut world, "t");
    assert_eq!([0, 1].map(|it| world.partition(1, it).leader_epoch.0), [1, 2]);
    let one = |name, id| CreatableTopic { partition_count: 1, ..creatable(name, id) };
    let topics = vec![one("t", 2), one("other", 3)];
    world.call(ControllerRequest::CreateTopics { topics, validate_only: false }).unwrap();
    let topics = vec![MorePartitions { name: "t".to_owned(), count: 2, assignments: None }];
    world.call(ControllerRequest::CreatePartitions { topics, validate_only: false }).unwrap();
    let new = [(2, 0), (2, 1), (3, 0)].map(|(id, it)| world.partition(id, it).leader_epoch.0);
    assert_eq!(new, [3, 3, 0]);
}

#[test]
fn without_a_permission_on_the_cluster_only_the_deleter_may_undelete() {
    let mut world = world();
    delete_named(&mut world, "t");
    let request = UndeleteTopic { as_deleter: true, ..undelete(1, "t") }.to_request();
    let call = crate::controller::ControllerCall::new("User:other", request.clone());
    let refused = world.run(crate::controller::DecisionRequest::Call(call)).unwrap_err();
    assert_eq!(refused.code, ErrorCode::ClusterAuthorizationFailed);
    world.call(request).unwrap();
}

#[test]
fn a_broker_purges_only_what_is_due_by_the_controllers_clock_or_takes_its_space() {
    let mut world = world();
    delete_named(&mut world, "t");
    let purge = |cause| PurgeTopics { topics: [uuid(1), uuid(9)].into(), cause }.to_request();
    world.call(purge(PurgeCause::Deadline)).unwrap();
    assert_eq!(deleted_ids(&world), [uuid(1)]);
    world.call(purge(PurgeCause::Space(NodeId(2)))).unwrap();
    assert!(world.image.topics.is_empty() && world.image.rows::<FormerName>().is_empty());
    assert!(world.image.rows::<SoftDeletion>().is_empty());
    assert!(!world.image.configs.contains_key(&ConfigResource::Topic(hidden_name(uuid(1)))));
    let noted = world.image.rows::<EarlyPurges>().get(&()).unwrap();
    assert_eq!((noted.count, &*noted.cause), (1, "broker 2 was short of disk space"));
}

#[test]
fn a_deadline_that_was_missed_by_far_starts_a_new_window() {
    // The controller's clock stands at 1000.
    for (purge_ms, expected) in [(-299_000, None), (-299_001, Some(1000 + 86_400_000))] {
        let mut world = world();
        delete_named(&mut world, "t");
        let row = SoftDeletion { purge_ms, ..world.image.deleted_topics().remove(0).1 };
        apply(&mut world.image, vec![MetadataRecord::put_row(&uuid(1), &row)]);
        assert_eq!(world.partition(1, 0).leader_epoch.0, 1);
        let request = PurgeTopics { topics: [uuid(1)].into(), cause: PurgeCause::Deadline };
        world.call(request.to_request()).unwrap();
        assert_eq!(world.image.deleted_topics().first().map(|it| it.1.purge_ms), expected);
    }
}

#[test]
fn a_creation_beyond_max_partitions_purges_the_oldest_deleted_topics_that_it_needs() {
    let mut world = world();
    let broker = std::sync::Arc::make_mut(world.image.brokers.get_mut(&NodeId(1)).unwrap());
    broker.registration.features.partitions_max = Some(5);
    world.create("u", 2, &[&[1], &[2]]);
    delete_named(&mut world, "t");
    delete_named(&mut world, "u");
    for (partition_count, validate_only, left) in [(6, false, 2), (3, true, 2), (3, false, 1)] {
        let topics = vec![CreatableTopic { partition_count, ..creatable("v", 3) }];
        world.call(ControllerRequest::CreateTopics { topics, validate_only }).unwrap();
        assert_eq!(deleted_ids(&world).len(), left, "{partition_count} partitions");
    }
    assert_eq!((deleted_ids(&world), world.image.user_partition_count()), (vec![uuid(2)], 3));
}

#[test]
fn only_the_first_outcome_of_the_present_coordinator_and_deletion_is_kept() {
    let mut world = world();
    world.create(InternalTopic::TransactionState.name(), 7, &[&[1]]);
    let key = (crate::types::TopicIdPartition { topic_id: uuid(1), partition: 0 }, 5);
    let coordinator_epoch = world.partition(7, 0).leader_epoch;
    let first = KeptOutcome {
        producer_epoch: 0,
        commit: true,
        coordinator_epoch,
        is_epoch_bumped: false,
        deleted_ms: 1000,
        given_up: (NodeId(1), uuid(0), 0),
    };
    let keep = |world: &mut World, outcome| {
        let reply = world.call(KeepOutcomes(vec![(0, key, outcome)]).to_request()).unwrap();
        (KeepOutcomes::read_reply(&reply).unwrap()[0], world.image.kept_outcome(&key))
    };
    assert_eq!(keep(&mut world, first), (false, None), "the topic is live");
    delete_named(&mut world, "t");
    assert_eq!(keep(&mut world, KeptOutcome { deleted_ms: 999, ..first }), (false, None));
    assert_eq!(
        keep(&mut world, KeptOutcome { coordinator_epoch: coordinator_epoch.next(), ..first }),
        (false, None)
    );
    assert_eq!(keep(&mut world, first), (true, Some(first)));
    let second = KeptOutcome { commit: false, ..first };
    assert_eq!(keep(&mut world, second), (true, Some(first)));
    world.call(ForgetOutcomes(vec![(key, second)]).to_request()).unwrap();
    assert_eq!(world.image.kept_outcome(&key), Some(first));
    world
        .call(
            PurgeTopic { topic_id: uuid(1), former_name: "t".to_owned(), is_dry_run: false }
                .to_request(),
        )
        .unwrap();
    assert_eq!(world.image.kept_outcome(&key), None);
}

#[test]
fn the_rows_and_requests_match_their_golden_bytes() {
    Golden::new("deleted-topics")
        .with::<SoftDeletion>("SoftDeletion")
        .with::<Undeletion>("Undeletion")
        .with::<UndeletedAfter>("UndeletedAfter")
        .with::<FormerTopics>("FormerTopics")
        .with::<EarlyPurges>("EarlyPurges")
        .with::<UndeleteTopic>("UndeleteTopic")
        .with::<PurgeTopic>("PurgeTopic")
        .with::<PurgeTopics>("PurgeTopics")
        .with::<PurgeCause>("PurgeCause")
        .with::<KeptOutcome>("KeptOutcome")
        .with::<KeepOutcomes>("KeepOutcomes")
        .with::<ForgetOutcomes>("ForgetOutcomes")
        .with::<FormerName>("FormerName")
        .with::<crate::metadata::former_order::FormerOrder>("FormerOrder")
        .check();
}
