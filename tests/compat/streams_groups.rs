//! Tests streams groups over Kafka's protocol: internal topics, descriptions and limits.

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;

use crate::wire::{Connection, DEADLINE, Server, api_versions};

/// Starts a node with the topic `in`, and returns it with a connection to its loaded group
/// coordinator.
fn start(overrides: &[(&str, &str)]) -> (Server, Connection) {
    let quick = [
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.streams.assignment.interval.ms", "0"),
        ("offsets.topic.num.partitions", "1"),
    ];
    let server = Server::start_with(&[&quick, overrides].concat());
    server.create_topic("in", None);
    let mut connection = server.connect();
    let find = FindCoordinatorRequest { key: "app".into(), ..Default::default() };
    let started = kontiki_protocol::types::time::now();
    while connection.call(3, &find).error_code != 0
        || describe(&mut connection).error_code != ErrorCode::GroupIdNotFound.code()
    {
        assert!(started.elapsed() < DEADLINE, "no coordinator");
    }
    (server, connection)
}

fn describe(connection: &mut Connection) -> DescribedStreamsGroup {
    let request = StreamsGroupDescribeRequest {
        group_ids: vec!["app".into()],
        include_authorized_operations: true,
        include_topology_description: true,
    };
    connection.call(1, &request).groups.remove(0)
}

fn joining(member: &'static str, replication_factor: i16) -> StreamsGroupHeartbeatRequest {
    let changelog = StreamsTopicInfo {
        name: "app-changelog".into(),
        replication_factor,
        topic_configs: vec![StreamsKeyValue {
            key: "cleanup.policy".into(),
            value: "compact".into(),
        }],
        ..Default::default()
    };
    let subtopology = StreamsSubtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["in".into()],
        state_changelog_topics: vec![changelog],
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        group_id: "app".into(),
        member_id: member.into(),
        process_id: Some(member.into()),
        rebalance_timeout_ms: 60_000,
        topology: Nullable(Some(StreamsTopology { epoch: 0, subtopologies: vec![subtopology] })),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

#[test]
fn the_first_heartbeat_creates_internal_topics_and_the_next_gets_tasks() {
    let (_server, mut connection) = start(&[("group.streams.num.standby.replicas", "1")]);
    let features = connection.call(4, &api_versions()).finalized_features;
    assert!(features.iter().any(|it| *it.name == *"streams.version" && it.max_version_level == 1));

    let first = connection.call(0, &joining("a", 0));
    assert_eq!((first.heartbeat_interval_ms, first.task_offset_interval_ms), (5_000, 60_000));
    assert_eq!(first.status.unwrap()[0].status_code, StreamsStatus::MISSING_INTERNAL_TOPICS);
    let next = StreamsGroupHeartbeatRequest {
        group_id: "app".into(),
        member_id: "a".into(),
        member_epoch: first.member_epoch,
        ..Default::default()
    };
    let task =
        StreamsTaskIds { subtopology_id: "0".into(), partitions: vec![0], ..Default::default() };
    assert_eq!(connection.call(1, &next).active_tasks, Some(vec![task.clone()]));
    assert_eq!(connection.call(1, &joining("b", 0)).standby_tasks, Some(vec![task.clone()]));

    let resource = DescribeConfigsResource {
        resource_type: RESOURCE_TOPIC,
        resource_name: "app-changelog".into(),
        configuration_keys: Some(vec!["cleanup.policy".into()]),
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    assert_eq!(
        connection.call(4, &request).results[0].configs[0].value.as_deref(),
        Some("compact")
    );

    let group = describe(&mut connection);
    assert_eq!(
        (group.assignor_name.as_deref(), group.topology_description_status),
        (Some("sticky"), 1)
    );
    assert_ne!(group.authorized_operations, OPERATIONS_OMITTED);
    assert_eq!(group.members[0].assignment.active_tasks, [task]);
    let subtopologies = group.topology.0.unwrap().subtopologies.unwrap();
    assert_eq!(subtopologies[0].state_changelog_topics[0].partitions, 1);
    let listed = connection.call(5, &ListGroupsRequest::default()).groups.remove(0);
    assert_eq!((&*listed.group_type, &*listed.protocol_type), ("streams", "streams"));
}

#[test]
fn a_topic_that_cannot_be_created_is_named_in_the_status() {
    let (_server, mut connection) = start(&[]);
    let status = connection.call(1, &joining("a", 3)).status.unwrap().remove(0);
    assert!(status.status_detail.contains("creation failed: app-changelog ("), "{status:?}");
    assert_eq!(*describe(&mut connection).group_state, *"NotReady");
}

#[test]
fn a_full_group_refuses_new_members() {
    let (_server, mut connection) = start(&[("group.streams.max.size", "1")]);
    let codes = ["a", "b", "a"].map(|member| connection.call(1, &joining(member, 0)).error_code);
    assert_eq!(codes, [0, ErrorCode::GroupMaxSizeReached.code(), 0]);
}

#[test]
fn the_protocol_can_be_disabled_and_topology_descriptions_are_refused() {
    let (_server, mut connection) =
        start(&[("group.coordinator.rebalance.protocols", "classic,consumer")]);
    let refused = connection.call(1, &joining("a", 0));
    assert_eq!(refused.error_code, ErrorCode::UnsupportedVersion.code());
    assert!(refused.error_message.unwrap().contains("group.coordinator.rebalance.protocols"));
    let update = connection.call(0, &StreamsGroupTopologyDescriptionUpdateRequest::default());
    assert_eq!(update.error_code, ErrorCode::UnsupportedVersion.code());
}

#[test]
fn a_member_commits_only_from_version_9_on() {
    let (_server, mut connection) = start(&[]);
    let request = OffsetCommitRequest {
        group_id: "app".into(),
        member_id: "a".into(),
        generation_id_or_member_epoch: connection.call(0, &joining("a", 0)).member_epoch,
        topics: vec![OffsetCommitTopic {
            name: "in".into(),
            partitions: vec![OffsetCommitPartition::default()],
            ..Default::default()
        }],
        ..Default::default()
    };
    let codes = [2, 8, 9]
        .map(|version| connection.call(version, &request).topics[0].partitions[0].error_code);
    let unsupported = ErrorCode::UnsupportedVersion.code();
    assert_eq!(codes, [unsupported, unsupported, 0]);
}
