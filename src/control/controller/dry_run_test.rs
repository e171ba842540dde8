//! Tests of the dry run of several changes.

use super::dry_run::{DryRun, Objection, TopicChange};
use super::envelope::{Access, Request};
use super::test_support::{World, creatable};
use super::topic_limits::ChangeLimits;
use super::{ConfigOperation, ControllerRequest, MorePartitions, Refusal};
use crate::codec::testing::Golden;
use crate::metadata::protection::Scope;
use crate::metadata::security::AclOperation;
use crate::metadata::topic_limits::Limits;

fn limit(max_partitions: u32) -> (Scope, Limits) {
    let limits = Limits {
        max_partitions: Some(max_partitions),
        max_retention_ms: Some(30 * 86_400_000),
        ..Limits::default()
    };
    (Scope::Prefix("t.".to_owned()), limits)
}

fn create(name: &str) -> TopicChange {
    TopicChange::Create(creatable(name, 1))
}

/// A cluster with the topic `t.old`, a default of three partitions, and a limit of eight.
fn world() -> World {
    let mut world = World::new(3);
    world.defaults.partition_count = 3;
    let topics = vec![creatable("t.old", 1)];
    world.call(ControllerRequest::CreateTopics { topics, validate_only: false }).unwrap();
    let (scope, limits) = limit(8);
    world.call(ChangeLimits::replacing(scope, limits, false).to_request()).unwrap();
    world
}

/// The message of each verdict, which is empty if the change passes.
fn run(world: &mut World, limits: &[(Scope, Limits)], changes: &[TopicChange]) -> Vec<String> {
    let batches = world.log.len();
    let request = DryRun { limits: limits.to_vec(), changes: changes.to_vec() };
    let verdicts = DryRun::read_reply(&world.call(request.to_request()).unwrap()).unwrap();
    assert_eq!(world.log.len(), batches);
    verdicts
        .into_iter()
        .map(|it| it.map(|it| Refusal::from(it).message).unwrap_or_default())
        .collect()
}

#[test]
fn changes_of_all_kinds_add_up_with_the_defaults_of_the_cluster() {
    let mut world = world();
    let grow = MorePartitions { name: "t.old".to_owned(), count: 6, assignments: None };
    let operations = vec![("retention.ms".to_owned(), ConfigOperation::Set("-1".to_owned()))];
    let changes = [
        TopicChange::Configure { topic: "t.old".to_owned(), operations },
        TopicChange::AddPartitions(grow),
        create("t.a"),
        create("t.b"),
        create("other"),
    ];
    let found = run(&mut world, &[], &changes);
    assert!(found[0].contains("t.old would keep records forever"), "{found:?}");
    assert!(found[1].contains("t.old would bring the prefix t. to 9 partitions"), "{found:?}");
    assert!(found[3].contains("t.b would bring the prefix t. to 9 partitions"), "{found:?}");
    assert_eq!([&found[2], &found[4]], ["", ""]);
    assert_eq!(run(&mut world, &[limit(12)], &changes[1..]), ["", "", "", ""]);
}

#[test]
fn a_collision_does_not_name_the_other_topic() {
    let found = run(&mut world(), &[], &[create("t_old"), create("a b")]);
    assert!(found[0].starts_with("t_old collides with another name"), "{found:?}");
    assert!(!found[1].is_empty() && !found[1].contains("collides"), "{found:?}");
}

#[test]
fn only_as_many_changes_are_decided_as_fit_into_a_request() {
    let mut world = world();
    world.defaults.partition_count = 4_000;
    assert_eq!(run(&mut world, &[], &["a", "b", "c"].map(create)), ["", ""]);
    world.defaults.partition_count = 20_000;
    let found = run(&mut world, &[], &["a", "b"].map(create));
    assert!(found.len() == 1 && found[0].contains("more than 10000"), "{found:?}");
}

#[test]
fn it_needs_the_permissions_of_the_real_requests() {
    let needed = |limits| match (DryRun { limits, changes: vec![create("a")] }).access() {
        Access::All { all, .. } => all,
        other => vec![other],
    };
    let create = Access::Topic(AclOperation::Create, "a".to_owned());
    assert_eq!(needed(Vec::new()), std::slice::from_ref(&create));
    assert_eq!(needed(vec![limit(1)]), [Access::Cluster(AclOperation::Alter), create]);
}

#[test]
fn the_types_match_their_golden_bytes() {
    Golden::new("dry-run")
        .with::<Objection>("Objection")
        .with::<DryRun>("DryRun")
        .with::<TopicChange>("TopicChange")
        .check();
}
