//! Tests of topic defaults from the brokers' properties files, which may disagree.

use super::test_support::*;
use super::*;
use crate::metadata::MetadataDelta;
use crate::metadata::config::{MinIsr, StaticConfig, TopicConfig};
use crate::metadata::test_support::{nodes, registration, uuid};
use crate::types::ConfigResource;

/// Registers a new incarnation of the broker after a clean stop, with `file` as its properties. The broker stays
/// fenced.
fn restart(world: &mut World, node_id: i32, life: u8, file: &str) {
    let pairs = file.split_whitespace().filter_map(|line| line.split_once('='));
    let texts = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let mut registration = registration(node_id, life);
    registration.features.static_defaults = StaticConfig::new(&texts).advertised();
    let known = world.image.broker(NodeId(node_id));
    let request = RegisterBrokerRequest {
        cluster_id: uuid(CLUSTER),
        registration,
        previous_broker_epoch: known.map_or(BrokerEpoch::NONE, |broker| broker.broker_epoch),
        unread_dirs: 0,
        accepts_lost_dirs: false,
        supersede: true,
    };
    world.call(ControllerRequest::RegisterBroker(request)).unwrap();
}

fn cluster(files: &[&str]) -> World {
    let mut world = World::new(0);
    for (node_id, file) in (1..).zip(files) {
        restart(&mut world, node_id, 0, file);
        world.unfence(node_id).unwrap();
    }
    world
}

#[test]
fn one_file_can_tighten_elections_and_only_all_can_relax_them() {
    let lax = "min.insync.replicas=1 unclean.leader.election.enable=true";
    let strict = "min.insync.replicas=3 unclean.leader.election.enable=false";
    for (files, min_isr, unclean) in [
        ([lax, lax, lax], 1, true),
        ([lax, lax, ""], 2, false),
        ([lax, lax, strict], 3, false),
        (["", strict, ""], 3, false),
    ] {
        let image = cluster(&files).image;
        assert_eq!(image.min_isr("a").of(3), min_isr, "{files:?}");
        assert_eq!(image.allows_unclean_election("a"), unclean, "{files:?}");
        for node in nodes(&[1, 2, 3]) {
            assert_eq!(image.topic_config("a", node).min_isr(3), min_isr, "{files:?}");
        }
    }
}

#[test]
fn eligible_leaders_are_dropped_in_the_batch_that_lowers_the_minimum_isr() {
    for unregisters in [false, true] {
        let mut world = cluster(&["", "", "", "min.insync.replicas=3"]);
        world.create("a", 1, &[&[1, 2, 3]]);
        world.fence(3);
        world.fence(4);
        assert_eq!(world.partition(1, 0).elr, nodes(&[3]));
        let before = world.image.clone();
        if unregisters {
            world.call(ControllerRequest::UnregisterBroker { node_id: NodeId(4) }).unwrap();
        } else {
            restart(&mut world, 4, 1, "");
        }
        assert_eq!(world.partition(1, 0).elr, nodes(&[]));
        assert_eq!(MetadataDelta::between(&before, &world.image).topics_reconfigured.len(), 1);
    }
}

#[test]
fn log_defaults_belong_to_one_incarnation_of_one_broker() {
    let mut world = cluster(&["log.roll.ms=5", ""]);
    assert_eq!(world.image.topic_config("a", NodeId(1)).segment_ms, 5);
    assert_eq!(*world.image.topic_config("a", NodeId(2)), TopicConfig::default());
    restart(&mut world, 1, 1, "");
    assert_eq!(*world.image.topic_config("a", NodeId(1)), TopicConfig::default());
}

#[test]
fn one_file_cannot_delete_records_that_the_others_keep() {
    let config = |files: &[&str], node| cluster(files).image.topic_config("a", NodeId(node));
    for (mistaken, others, in_force) in [
        ("log.retention.ms=168", "", ""),
        ("", "log.retention.ms=-1", "log.retention.ms=-1"),
        ("log.retention.bytes=1", "log.retention.bytes=9", "log.retention.bytes=9"),
        ("log.retention.bytes=1", "", ""),
        ("log.cleaner.delete.retention.ms=0", "", ""),
        ("", "log.cleaner.min.compaction.lag.ms=9", "log.cleaner.min.compaction.lag.ms=9"),
        ("log.cleanup.policy=compact,delete", "", ""),
    ] {
        let files = [mistaken, others, others];
        assert_eq!(config(&files, 1), config(&[in_force], 1), "{files:?}");
        assert_eq!(config(&files, 2), config(&[in_force], 1), "{files:?}");
        let overruled = [1, 2].map(|it| cluster(&files).image.overruled_defaults(NodeId(it)).len());
        assert_eq!(overruled, [1, 0], "{files:?}");
    }
    let policy = config(&["", "log.cleanup.policy=compact"], 1).cleanup_policy;
    assert!(!policy.compact && !policy.delete);
}

#[test]
fn internal_topics_ignore_defaults_that_lose_records() {
    let file = "log.retention.ms=1 log.retention.bytes=1 log.cleaner.delete.retention.ms=0 \
        message.max.bytes=9 log.message.timestamp.before.max.ms=0 min.insync.replicas=1 \
        unclean.leader.election.enable=true";
    let image = cluster(&[file]).image;
    assert_eq!(*image.topic_config("__transaction_state", NodeId(1)), TopicConfig::default());
    assert_eq!(image.min_isr("__transaction_state"), MinIsr(None));
    assert_eq!(image.min_isr("__consumer_offsets"), MinIsr(Some(1)));
    assert!(!image.allows_unclean_election("__consumer_offsets"));
}

#[test]
fn appending_to_an_inherited_compact_policy_does_not_turn_on_deletion() {
    let mut world = cluster(&["log.cleanup.policy=compact"]);
    world.create("a", 1, &[&[1]]);
    let operations = vec![("cleanup.policy".into(), ConfigOperation::Append("compact".into()))];
    let changes = vec![ConfigChange { resource: ConfigResource::Topic("a".into()), operations }];
    world.call(ControllerRequest::AlterConfigs { changes, validate_only: false }).unwrap();
    assert_eq!(world.image.topic_configs("a").unwrap()["cleanup.policy"], "compact");
}

#[test]
fn group_configs_have_the_bounds_of_the_brokers() {
    let image = cluster(&["group.consumer.min.session.timeout.ms=6000"]).image;
    for (value, is_valid) in [("5999", false), ("6000", true), ("60001", false)] {
        assert_eq!(image.validate_group("consumer.session.timeout.ms", value).is_ok(), is_valid);
    }
}

fn set_for_group(world: &mut World, key: &str, value: &str) -> Result<(), Refusal> {
    let operations = vec![(key.to_owned(), ConfigOperation::Set(value.to_owned()))];
    let changes = vec![ConfigChange { resource: ConfigResource::Group("g".into()), operations }];
    match world.call(ControllerRequest::AlterConfigs { changes, validate_only: false })? {
        ControllerReply::AlterConfigs { mut results, .. } => results.remove(0),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_session_timeout_must_exceed_the_heartbeat_interval_of_every_broker() {
    let file = "group.consumer.min.session.timeout.ms=1000";
    let mut world = cluster(&[file, "group.consumer.heartbeat.interval.ms=8000"]);
    let refusal = set_for_group(&mut world, "consumer.session.timeout.ms", "8000").unwrap_err();
    assert!(refusal.message.ends_with("they would be 8000 and 8000"), "{refusal:?}");
    assert_eq!(set_for_group(&mut world, "consumer.session.timeout.ms", "8001"), Ok(()));
}

#[test]
fn group_configs_are_checked() {
    let mut world = cluster(&[""]);
    let mut set = |key, value| set_for_group(&mut world, key, value).map_err(|it| it.code.name());
    assert_eq!(set("consumer.session.timeout.ms", "50000"), Ok(()));
    assert_eq!(set("share.auto.offset.reset", "earliest"), Ok(()));
    assert_eq!(set("errors.deadletterqueue.topic.name", "a b"), Err("INVALID_CONFIG"));
}
