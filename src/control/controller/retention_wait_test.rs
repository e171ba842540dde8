//! Tests of the waits that the controller begins and ends.

use super::*;
use crate::codec::testing::Golden;
use crate::controller::test_support::World;
use crate::controller::{ConfigChange, ConfigOperation, ControllerReply, ControllerRequest};
use crate::metadata::config::TopicConfig;
use crate::metadata::config::retention::RetentionRules;
use crate::metadata::retention_wait::Wait;
use crate::metadata::test_support::{apply, uuid};
use crate::protocol::ErrorCode;
use crate::types::{ConfigResource, TimestampMs};

const WEEK_MS: i64 = 604_800_000;
/// The last millisecond of a wait. The controller's clock stands at 1000.
const END_MS: TimestampMs = 301_000;

fn world() -> World {
    let mut world = World::new(3);
    world.create("t", 1, &[&[1, 2, 3]]);
    world
}

fn set(
    world: &mut World,
    resource: ConfigResource,
    key: &str,
    value: &str,
) -> Result<(), ErrorCode> {
    let operations = vec![(key.to_owned(), ConfigOperation::Set(value.to_owned()))];
    let changes = vec![ConfigChange { resource, operations }];
    match world.call(ControllerRequest::AlterConfigs { changes, validate_only: false }).unwrap() {
        ControllerReply::AlterConfigs { mut results, .. } => {
            results.remove(0).map_err(|it| it.code)
        }
        other => panic!("{other:?}"),
    }
}

/// The retention of `t` at `now_ms`, which must be the same on all brokers.
fn retention_at(world: &World, now_ms: TimestampMs) -> i64 {
    let on = |node| world.image.topic_config("t", NodeId(node)).in_force(now_ms).0.retention_ms;
    assert_eq!([on(2), on(3)], [on(1); 2]);
    on(1)
}

#[test]
fn a_shorter_retention_holds_after_its_wait_or_when_the_controller_ends_that() {
    let topic = (ConfigResource::Topic("t".into()), "retention.ms");
    for (resource, key) in [topic, (ConfigResource::Cluster, "log.retention.ms")] {
        let mut world = world();
        set(&mut world, resource.clone(), key, "50").unwrap();
        assert_eq!([END_MS, END_MS + 1].map(|it| retention_at(&world, it)), [WEEK_MS, 50]);
        let end = |world: &World| {
            EndWaits {
                node_id: NodeId(3),
                topics: world.image.rows::<RetentionWaits>().iter().collect(),
            }
            .to_request()
        };
        let outdated = end(&world);
        set(&mut world, resource, key, "5").unwrap();
        world.call(outdated).unwrap();
        assert_eq!(retention_at(&world, 1000), WEEK_MS);
        world.call(end(&world)).unwrap();
        assert_eq!(retention_at(&world, 1000), 5);
    }
}

#[test]
fn a_longer_retention_and_a_later_topic_have_no_wait() {
    let mut world = world();
    set(&mut world, ConfigResource::Topic("t".into()), "retention.ms", "-1").unwrap();
    set(&mut world, ConfigResource::Cluster, "log.retention.ms", "5").unwrap();
    world.create("u", 2, &[&[1]]);
    assert!(world.image.rows::<RetentionWaits>().is_empty());
}

#[test]
fn of_the_defaults_of_single_brokers_the_one_that_keeps_most_is_in_force() {
    let (mut world, of) = (world(), |node| ConfigResource::Broker(NodeId(node)));
    for (key, value) in
        [("log.retention.ms", "5"), ("log.retention.bytes", "5"), ("log.cleanup.policy", "compact")]
    {
        assert_eq!(set(&mut world, of(3), key, value), Err(ErrorCode::InvalidConfig), "{key}");
    }
    // Release 0.4.0 has stored such a value.
    let stored = |node, value: &str| MetadataRecord::Config {
        resource: of(node),
        key: "log.retention.ms".to_owned(),
        value: Some(value.to_owned()),
    };
    apply(&mut world.image, vec![stored(3, "5")]);
    assert_eq!(retention_at(&world, END_MS + 1), WEEK_MS);
    apply(&mut world.image, vec![stored(1, "7"), stored(2, "6")]);
    assert_eq!(retention_at(&world, END_MS + 1), 7);
    set(&mut world, of(2), "log.retention.ms", "-1").unwrap();
    assert_eq!(retention_at(&world, END_MS + 1), -1);
    assert_eq!(
        world.image.retention_rules(uuid(1)),
        Some(RetentionRules::of(&TopicConfig { retention_ms: -1, ..TopicConfig::default() }))
    );
}

#[test]
fn a_wait_that_began_at_level_8_outlasts_the_finalisation() {
    let mut world = world();
    world.image.features.insert(crate::metadata::FORMAT_FEATURE.to_owned(), 8);
    set(&mut world, ConfigResource::Topic("t".into()), "retention.ms", "50").unwrap();
    assert!(world.image.rows::<RetentionWaits>().is_empty());
    world.call(ControllerRequest::FinalizeFormat { level: 9, validate_only: false }).unwrap();
    let deletes_at =
        |now_ms| world.image.topic_config("t", NodeId(1)).in_force(now_ms).0.cleanup_policy.delete;
    assert_eq!([END_MS, END_MS + 1].map(deletes_at), [false, true]);
}

#[test]
fn the_types_match_their_golden_bytes() {
    Golden::new("retention-waits")
        .with::<crate::metadata::config::CleanupPolicy>("CleanupPolicy")
        .with::<RetentionRules>("RetentionRules")
        .with::<Wait>("Wait")
        .with::<RetentionWaits>("RetentionWaits")
        .with::<EndWaits>("EndWaits")
        .check();
}
