//! Tests of limits: every way in, and what must stay possible.

use std::collections::BTreeMap;

use super::*;
use crate::codec::testing::Golden;
use crate::controller::deleted::UndeleteTopic;
use crate::controller::link::{ChangeLink, LinkChange, SyncTopics, WantedTopic};
use crate::controller::test_support::{World, creatable};
use crate::controller::{
    ConfigChange, ConfigOperation, ControllerReply, ControllerRequest, CreatableTopic, DiskUsage,
    MorePartitions, NewOperation, OperationRequest, Reassignment, TopicSelector,
};
use crate::metadata::format::level_8::reasons::refusal_reason;
use crate::metadata::link::{Link, LinkOptions, SourceAccess, Start};
use crate::metadata::operations::OperationGoal;
use crate::metadata::test_support::{apply, nodes, uuid};
use crate::metadata::topic_limits::parse_retention;
use crate::types::{ConfigResource, LeaderEpoch, NodeId, TopicIdPartition};

const DAY_MS: i64 = 86_400_000;
const NONE: Limits =
    Limits { max_partitions: None, min_replication_factor: None, max_retention_ms: None };
const THREE_REPLICAS: Limits = Limits { min_replication_factor: Some(3), ..NONE };
const TEN_DAYS: Limits = Limits { max_retention_ms: Some(10 * DAY_MS), ..NONE };

type Verdict = Result<(), Refusal>;

fn partitions(max: u32) -> Limits {
    Limits { max_partitions: Some(max), ..NONE }
}

fn world() -> World {
    World::new(3)
}

fn send<R: Request>(world: &mut World, request: &R) -> Result<R::Reply, Refusal> {
    R::read_reply(&world.call(request.to_request())?)
}

fn setting(prefix: &str, set: Limits) -> ChangeLimits {
    ChangeLimits { scope: Scope::Prefix(prefix.to_owned()), lift: Vec::new(), set, dry_run: false }
}

/// Returns the warnings.
fn limit(world: &mut World, prefix: &str, set: Limits) -> Vec<String> {
    send(world, &setting(prefix, set)).unwrap().warnings
}

#[track_caller]
fn assert_refused(verdict: Verdict, text: &str) {
    let refusal = verdict.unwrap_err();
    assert_eq!(refusal.code, ErrorCode::PolicyViolation, "{refusal}");
    assert!(refusal.message.contains(text) && is_limit_refusal(&refusal), "{refusal}");
}

/// The verdict on each item of `request`.
fn verdicts(world: &mut World, request: ControllerRequest) -> Vec<Verdict> {
    match world.call(request).unwrap() {
        ControllerReply::CreateTopics { results, .. } => {
            results.into_iter().map(|it| it.map(drop)).collect()
        }
        ControllerReply::DeleteTopics { results, .. } => {
            results.into_iter().map(|it| it.map(drop)).collect()
        }
        ControllerReply::CreatePartitions { results, .. }
        | ControllerReply::AlterConfigs { results, .. }
        | ControllerReply::Reassign { results, .. } => results,
        other => panic!("{other:?}"),
    }
}

/// The verdicts on a request, which must equal those on its validation.
fn validated(world: &mut World, request: impl Fn(bool) -> ControllerRequest) -> Vec<Verdict> {
    let foreseen = verdicts(world, request(true));
    assert_eq!(verdicts(world, request(false)), foreseen);
    foreseen
}

fn create(world: &mut World, topics: &[CreatableTopic]) -> Vec<Verdict> {
    validated(world, |validate_only| ControllerRequest::CreateTopics {
        topics: topics.to_vec(),
        validate_only,
    })
}

fn sized(name: &str, id: u8, partition_count: i32) -> CreatableTopic {
    CreatableTopic { partition_count, ..creatable(name, id) }
}

fn grow(world: &mut World, counts: &[(&str, i32)]) -> Vec<Verdict> {
    let more = |(name, count): &(&str, i32)| MorePartitions {
        name: (*name).to_owned(),
        count: *count,
        assignments: None,
    };
    validated(world, |validate_only| ControllerRequest::CreatePartitions {
        topics: counts.iter().map(more).collect(),
        validate_only,
    })
}

/// Sets each `key=value` of `text`, and removes each `key`.
fn alter(world: &mut World, resource: &ConfigResource, text: &str) -> Verdict {
    let operations = text.split(' ').map(|it| match it.split_once('=') {
        Some((key, value)) => (key.to_owned(), ConfigOperation::Set(value.to_owned())),
        None => (it.to_owned(), ConfigOperation::Delete),
    });
    let change = ConfigChange { resource: resource.clone(), operations: operations.collect() };
    let request = |validate_only| ControllerRequest::AlterConfigs {
        changes: vec![change.clone()],
        validate_only,
    };
    validated(world, request).remove(0)
}

fn delete(world: &mut World, name: &str) {
    let topics = vec![TopicSelector::Name(name.to_owned())];
    verdicts(world, ControllerRequest::DeleteTopics { topics }).remove(0).unwrap();
}

#[test]
fn the_partitions_of_one_request_count_together_against_every_prefix() {
    let mut world = world();
    limit(&mut world, "p.", partitions(10));
    limit(&mut world, "p.in.", partitions(4));
    let topics = [("p.in.a", 3), ("p.in.b", 2), ("p.c", 8), ("p.d", 5), ("other", 50), ("p.e", -1)];
    let topics = Vec::from_iter((1..).zip(topics).map(|(id, (name, n))| sized(name, id, n)));
    let found = create(&mut world, &topics);
    assert_eq!(
        Vec::from_iter(found.iter().map(Result::is_ok)),
        [true, false, false, true, true, true]
    );
    assert_eq!(
        found[1].clone().unwrap_err().message,
        "topic p.in.b would bring the prefix p.in. to 5 partitions, over its limit of 4; add at \
         most 1 partition, or have an administrator run `kontiki topic limit --prefix p.in. \
         --max-partitions 5`"
    );
    assert_refused(found[2].clone(), "prefix p. to 11 partitions");

    let [first, second] = grow(&mut world, &[("p.e", 2), ("p.in.a", 4)]).try_into().unwrap();
    assert_eq!(first, Ok(()));
    assert_refused(second, "prefix p. to 11 partitions, over its limit of 10; delete topics");
    delete(&mut world, "p.e");
    assert_eq!(grow(&mut world, &[("p.in.a", 4)]), [Ok(())]);
}

#[test]
fn a_new_topic_is_judged_by_its_assignments_and_by_the_defaults_that_it_gets() {
    let mut world = world();
    let warnings = limit(&mut world, "p.", Limits { max_retention_ms: Some(DAY_MS), ..NONE });
    assert!(warnings[1].starts_with("the default retention is 7d"), "{warnings:?}");
    assert_refused(
        create(&mut world, &[creatable("p.a", 1)]).remove(0),
        "keep records for 7d, over the limit of 1d for the prefix p.; set its retention.ms to 86400000",
    );
    world.defaults.replication_factor = Some(2);
    let warnings = limit(&mut world, "p.", Limits { min_replication_factor: Some(3), ..TEN_DAYS });
    assert!(warnings[1].starts_with("the default replication factor is 2"), "{warnings:?}");
    let assigned = |replicas: &[i32]| CreatableTopic {
        assignments: BTreeMap::from([(0, nodes(replicas))]),
        ..creatable("p.a", 1)
    };
    assert_refused(create(&mut world, &[creatable("p.a", 1)]).remove(0), "factor of 2, under");
    let configs = vec![("retention.ms".to_owned(), Some("-1".to_owned()))];
    let both = create(&mut world, &[CreatableTopic { configs, ..assigned(&[1]) }]).remove(0);
    assert_refused(both.clone(), "use 3 replicas");
    assert_refused(both, "`kontiki topic unlimit --prefix p. --max-retention`");
    assert_eq!(create(&mut world, &[assigned(&[1, 2, 3])]), [Ok(())]);
}

#[test]
fn the_clusters_own_topics_are_exempt() {
    let mut world = world();
    limit(&mut world, "_", Limits { max_retention_ms: Some(1), ..partitions(1) });
    let topics = [sized("__consumer_offsets", 1, 50), sized("_schemas", 2, 1)];
    assert_eq!(create(&mut world, &topics), [Ok(()), Ok(())]);
    assert_eq!(limit(&mut world, "_", partitions(1)), ["no topic has the prefix _ yet"]);
}

#[test]
fn only_config_changes_that_raise_a_retention_beyond_its_limit_are_refused() {
    let mut world = world();
    let [a, old, other] = [(1, "p.a"), (2, "p.old"), (3, "other")].map(|(id, name)| {
        world.create(name, id, &[&[1]]);
        ConfigResource::Topic(name.into())
    });
    let (all, two) = (ConfigResource::Cluster, ConfigResource::Broker(NodeId(2)));
    alter(&mut world, &old, "retention.ms=-1").unwrap();
    limit(&mut world, "p.", TEN_DAYS);
    for (resource, change, refusal) in [
        (&other, "retention.ms=-1", None),
        (&a, "retention.ms=-1", Some("p.a would keep records forever")),
        (&a, "retention.ms=864000001", Some("--max-retention 864000001ms")),
        (&a, "cleanup.policy=", Some("give it a cleanup.policy")),
        (&all, "log.retention.ms=-1", Some("with this default, topic p.a")),
        (&two, "log.retention.ms=950400000", Some("p.a would keep records for 11d")),
        (&a, "retention.ms=864000000", None),
        // Both topics override it now.
        (&two, "log.retention.ms=-1", None),
        (&a, "retention.ms", Some("forever")),
        (&a, "retention.ms cleanup.policy=compact", None),
        (&a, "min.compaction.lag.ms=950400000", Some("set its min.compaction.lag.ms")),
        (&a, "cleanup.policy=compact,delete", Some("forever")),
        (&a, "cleanup.policy", Some("forever")),
        (&a, "cleanup.policy retention.ms=5", None),
        (&old, "segment.ms=1000 retention.bytes=1000", None),
        (&all, "log.retention.ms=1000", None),
        (&old, "retention.ms=1728000000", None),
        (&old, "retention.ms=1728000001", Some("p.old")),
    ] {
        let (before, verdict) = (world.image.configs.clone(), alter(&mut world, resource, change));
        let Some(text) = refusal else {
            assert_eq!(verdict, Ok(()), "{change}");
            continue;
        };
        assert_refused(verdict, text);
        assert_eq!(world.image.configs, before);
    }
}

fn reassign(world: &mut World, id: u8, replicas: Option<&[i32]>) -> Verdict {
    let partition = TopicIdPartition { topic_id: uuid(id), partition: 0 };
    let partitions = vec![Reassignment { partition, replicas: replicas.map(nodes) }];
    verdicts(world, ControllerRequest::Reassign { partitions }).remove(0)
}

fn start(world: &mut World, goal: OperationGoal, replicas: &[i32], is_dry: bool) -> Verdict {
    let id = TopicIdPartition { topic_id: uuid(1), partition: 0 };
    let assignments = Vec::from_iter((!replicas.is_empty()).then(|| (id, nodes(replicas))));
    let usage = DiskUsage::default();
    let new = NewOperation { goal, assignments, usage, throttle: None, validate_only: is_dry };
    world.call(ControllerRequest::Operation(OperationRequest::Start(new))).map(drop)
}

#[test]
fn replicas_may_move_grow_and_be_given_up_when_lost_but_not_be_dropped() {
    let mut world = world();
    world.create("p.a", 1, &[&[1, 2, 3]]);
    world.create("p.old", 2, &[&[1]]);
    limit(&mut world, "p.", THREE_REPLICAS);
    let factor = |factor| OperationGoal::ReplicationFactor { topic_id: uuid(1), factor };
    assert_refused(reassign(&mut world, 1, Some(&[1, 2])), "--min-replication-factor 2");
    for is_dry in [true, false] {
        assert_refused(start(&mut world, factor(2), &[], is_dry), "factor of 2");
        assert_refused(start(&mut world, OperationGoal::Reassignment, &[3], is_dry), "factor of 1");
    }
    for replicas in [Some(&[2][..]), Some(&[1, 2, 3]), Some(&[1, 2]), None] {
        assert_eq!(reassign(&mut world, 2, replicas), Ok(()), "{replicas:?}");
    }
    assert_eq!(grow(&mut world, &[("p.old", 2)]), [Ok(())]);
    world.fence(3);
    assert_refused(reassign(&mut world, 1, Some(&[1, 3])), "factor of 2");
    assert_eq!(start(&mut world, factor(2), &[], true), Ok(()));
    assert_eq!(reassign(&mut world, 1, Some(&[1, 2])), Ok(()));
}

#[test]
fn an_undeletion_needs_room_and_brings_no_topic_in_from_outside_the_limits() {
    let mut world = world();
    world.create("p.a", 1, &[&[1], &[2]]);
    world.create("out", 2, &[&[1]]);
    ["p.a", "out"].into_iter().for_each(|name| delete(&mut world, name));
    limit(&mut world, "p.", Limits { max_partitions: Some(3), ..THREE_REPLICAS });
    assert_eq!(create(&mut world, &[sized("p.a", 3, 2)]), [Ok(())]);
    let mut undelete = |id, former: &str, name: &str, replaces: Option<u8>| {
        let (topic_id, replaces) = (uuid(id), replaces.map(uuid));
        let (former_name, name) = (former.to_owned(), name.to_owned());
        let (as_deleter, is_dry_run) = (false, false);
        send(
            &mut world,
            &UndeleteTopic { topic_id, former_name, name, replaces, as_deleter, is_dry_run },
        )
    };
    assert_refused(undelete(1, "p.a", "p.b", None), "to 4 partitions");
    assert_refused(undelete(2, "out", "p.b", None), "factor of 1");
    assert_eq!(undelete(1, "p.a", "p.a", Some(3)), Ok(()));
}

/// Mirrors the topic `p.m`. A new mirror gets the id `uuid(id)`.
fn sync(world: &mut World, id: u8, partitions: usize, configs: &[(&str, &str)]) -> Verdict {
    let topic = WantedTopic {
        name: "p.m".to_owned(),
        source_topic_id: uuid(99),
        new_topic_id: uuid(id),
        leader_epochs: vec![LeaderEpoch(0); partitions],
        configs: configs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect(),
    };
    let (link, source_cluster_id) = ("l".to_owned(), "source".to_owned());
    let verdict =
        send(world, &SyncTopics { link, source_cluster_id, topics: vec![topic] })?.remove(0);
    // A refusal inside a numbered reply has only its sentence.
    verdict.map_err(|it| refusal_reason(&it).map_or(it, Refusal::from))
}

#[test]
fn a_limit_holds_up_only_that_part_of_a_mirror_which_breaks_it() {
    let mut world = world();
    let bootstrap = vec!["127.0.0.1:1".parse().unwrap()];
    let change = LinkChange::Create {
        access: SourceAccess { bootstrap, ..SourceAccess::default() },
        source_cluster_id: "source".to_owned(),
        options: LinkOptions::default(),
        pending: BTreeMap::new(),
    };
    send(&mut world, &ChangeLink::new("l", change, false)).unwrap();
    limit(&mut world, "p.", Limits { max_partitions: Some(2), ..TEN_DAYS });
    assert_refused(sync(&mut world, 1, 3, &[]), "to 3 partitions");
    assert_refused(sync(&mut world, 1, 2, &[("retention.ms", "-1")]), "forever");
    assert_eq!(sync(&mut world, 1, 2, &[]), Ok(()));

    assert_refused(sync(&mut world, 1, 3, &[("segment.ms", "5")]), "to 3 partitions");
    assert_eq!(world.image.topic_configs("p.m").unwrap()["segment.ms"], "5");
    assert_refused(sync(&mut world, 1, 2, &[("retention.ms", "-1"), ("flush.ms", "5")]), "forever");
    assert_eq!(Vec::from_iter(world.image.topic_configs("p.m").unwrap().keys()), ["flush.ms"]);

    // A new copy repairs a mirror, also one that is over its limit.
    limit(&mut world, "p.", partitions(1));
    let mut link: Link = world.image.link("l").unwrap();
    link.pending.insert("p.m".to_owned(), Start::Replace { topic_id: uuid(1) });
    apply(&mut world.image, vec![MetadataRecord::put_row(&"l".to_owned(), &link)]);
    assert_eq!(sync(&mut world, 2, 2, &[]), Ok(()));
    assert_eq!(world.image.topic("p.m").unwrap().topic_id, uuid(2));
}

#[test]
fn limits_are_set_and_lifted_one_by_one_and_name_the_topics_that_exceed_them() {
    let mut world = world();
    world.create("p.a", 1, &[&[1, 2, 3]]);
    world.create("p.b", 2, &[&[1], &[2]]);
    let topics = world.image.topics.clone();
    limit(&mut world, "p.", partitions(2));
    assert_eq!(
        limit(&mut world, "p.", THREE_REPLICAS),
        [
            "prefix p. exceeds its limit (at most 2 partitions) with 3: p.b (2), p.a (1); existing topics stay as they are",
            "prefix p. exceeds its limit (at least 3 replicas): p.b (1); existing topics stay as they are"
        ]
    );
    let lifting = |kind| ChangeLimits { lift: vec![kind], ..setting("p.", NONE) };
    let changed = send(&mut world, &lifting(LimitKind::MaxPartitions)).unwrap();
    assert_eq!((changed.limits, changed.partition_count), (THREE_REPLICAS, 3));
    for (request, code) in [
        (lifting(LimitKind::MaxPartitions), ErrorCode::ResourceNotFound),
        (setting("p.", NONE), ErrorCode::InvalidRequest),
        (setting("p.", partitions(0)), ErrorCode::InvalidRequest),
        (setting("p.", Limits { max_retention_ms: Some(-1), ..NONE }), ErrorCode::InvalidRequest),
        (setting("p.*", partitions(1)), ErrorCode::InvalidTopicException),
    ] {
        assert_eq!(world.refused(request.to_request()), code, "{request:?}");
    }
    send(&mut world, &lifting(LimitKind::MinReplicationFactor)).unwrap();
    assert!(world.image.rows::<Limits>().is_empty() && world.image.topics == topics);
}

#[test]
fn a_retention_in_a_remedy_can_be_typed_back() {
    for ms in [1, 1500, 90_000, 14 * DAY_MS, FOREVER - 1] {
        assert_eq!(parse_retention(&retention_text(ms)), Ok(ms));
    }
    assert!(["30", "-1", "forever", "d", ""].into_iter().all(|it| parse_retention(it).is_err()));
}

#[test]
fn the_types_match_their_golden_bytes() {
    Golden::new("topic-limits")
        .with::<Limits>("Limits")
        .with::<LimitKind>("LimitKind")
        .with::<ChangeLimits>("ChangeLimits")
        .with::<LimitsChanged>("LimitsChanged")
        .check();
}
