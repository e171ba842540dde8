//! Tests requests with edge values against the answers of Apache Kafka 4.4.

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;

use crate::quorum::DEDICATED;
use crate::share_groups::{find_coordinator, until};
use crate::wire::{Connection, Server};

const RATE: &str = "leader.replication.throttled.rate";

/// Starts a node whose coordinators have loaded, with the topic `t` of `partitions` partitions.
fn start(partitions: i32, settings: &[(&str, &str)]) -> Server {
    let small = [
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("group.consumer.assignment.interval.ms", "0"),
    ];
    let server = Server::start_with(&[&small, settings].concat());
    assert_eq!(create(&server, "t", partitions), 0);
    find_coordinator(&server, 0);
    let request = HeartbeatRequest { group_id: "other".into(), ..Default::default() };
    let unknown = ErrorCode::UnknownMemberId.code();
    until("the group coordinator", || {
        (server.connect().call(4, &request).error_code == unknown).then_some(())
    });
    server
}

fn create(server: &Server, name: &'static str, num_partitions: i32) -> i16 {
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    server.connect().call(5, &request).topics[0].error_code
}

/// Sets a config, or deletes it without a value.
fn alter(
    mut connection: Connection,
    (resource_type, name): (i8, &'static str),
    key: &'static str,
    value: Option<&'static str>,
) -> i16 {
    let config_operation = i8::from(value.is_none());
    let config =
        AlterableConfig { name: key.into(), config_operation, value: value.map(Text::from) };
    let resource =
        AlterConfigsResource { resource_type, resource_name: name.into(), configs: vec![config] };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    connection.call(1, &request).responses[0].error_code
}

fn init_producer(server: &Server, transaction_timeout_ms: i32) -> InitProducerIdResponse {
    find_coordinator(server, 1);
    let request = InitProducerIdRequest {
        transactional_id: Some("g".into()),
        transaction_timeout_ms,
        ..Default::default()
    };
    let waiting = ErrorCode::CoordinatorLoadInProgress.code()..=ErrorCode::NotCoordinator.code();
    until("the transaction coordinator", || {
        Some(server.connect().call(4, &request)).filter(|it| !waiting.contains(&it.error_code))
    })
}

fn heartbeat(
    server: &Server,
    id: &'static str,
    member_epoch: i32,
) -> ConsumerGroupHeartbeatResponse {
    let request = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: id.into(),
        member_epoch,
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: (member_epoch == 0).then(Vec::new),
        ..Default::default()
    };
    let response = server.connect().call(1, &request);
    assert_eq!(response.error_code, 0, "{response:?}");
    response
}

#[test]
fn the_largest_transaction_timeout_is_accepted() {
    let server = start(1, &[("transaction.max.timeout.ms", "2147483647")]);
    assert_eq!(init_producer(&server, i32::MAX).error_code, 0);
}

#[test]
fn a_producer_bumps_its_own_epoch_while_its_transaction_is_open() {
    let server = start(1, &[]);
    let producer = init_producer(&server, 60_000);
    assert_eq!(begin(&server, &producer), 0);
    let InitProducerIdResponse { producer_id, producer_epoch, .. } = producer;
    let request = InitProducerIdRequest {
        transactional_id: Some("g".into()),
        transaction_timeout_ms: 60_000,
        producer_id,
        producer_epoch,
        ..Default::default()
    };
    let bumped = until("the abort", || {
        let response = server.connect().call(4, &request);
        (response.error_code != ErrorCode::ConcurrentTransactions.code()).then_some(response)
    });
    assert_eq!((bumped.error_code, bumped.producer_id, bumped.producer_epoch), (0, producer_id, 1));
}

/// Opens a transaction of the producer that `init_producer` returned.
fn begin(server: &Server, producer: &InitProducerIdResponse) -> i16 {
    let InitProducerIdResponse { producer_id, producer_epoch, .. } = *producer;
    let (transactional_id, group_id) = ("g".into(), "g".into());
    let add = AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id };
    server.connect().call(3, &add).error_code
}

fn end(server: &Server, producer: &InitProducerIdResponse, committed: bool) -> (ErrorCode, i16) {
    let InitProducerIdResponse { producer_id, producer_epoch, .. } = *producer;
    let request =
        EndTxnRequest { transactional_id: "g".into(), producer_id, producer_epoch, committed };
    until("the markers", || {
        let response = server.connect().call(5, &request);
        let code = ErrorCode::from_code(response.error_code);
        (code != ErrorCode::ConcurrentTransactions).then_some((code, response.producer_epoch))
    })
}

#[test]
fn a_producer_whose_transaction_timed_out_cannot_commit_it_but_can_go_on() {
    let server = start(1, &[]);
    let producer = init_producer(&server, 1);
    assert_eq!(begin(&server, &producer), 0);
    until("the timeout", || (begin(&server, &producer) != 0).then_some(()));
    assert_eq!(end(&server, &producer, true).0, ErrorCode::InvalidTxnState);
    assert_eq!(end(&server, &producer, false), (ErrorCode::None, 1));
}

#[test]
fn a_takeover_fences_the_old_producer_before_the_new_one_has_its_epoch() {
    let server = start(1, &[]);
    let old = init_producer(&server, 60_000);
    assert_eq!(begin(&server, &old), 0);
    let concurrent = ErrorCode::ConcurrentTransactions.code();
    assert_eq!(init_producer(&server, 60_000).error_code, concurrent);
    assert_eq!(end(&server, &old, false).0, ErrorCode::ProducerFenced);
    let new = until("the abort", || {
        Some(init_producer(&server, 60_000)).filter(|it| it.error_code != concurrent)
    });
    assert_eq!((new.error_code, new.producer_epoch), (0, 2));
}

#[test]
fn a_throttle_is_deleted_on_a_dedicated_controller() {
    let one = Server::start();
    let two = one.add_node(DEDICATED);
    let unregistered = ErrorCode::BrokerIdNotRegistered.code();
    for (id, value, code) in
        [("2", None, 0), ("2", Some("5"), unregistered), ("9", None, unregistered)]
    {
        assert_eq!(alter(two.connect_to_controller(), (RESOURCE_BROKER, id), RATE, value), code);
    }
}

#[test]
fn offsets_of_unknown_partitions_are_not_deleted() {
    let server = start(1, &[]);
    let partitions = vec![OffsetCommitPartition::default()];
    let topics = vec![OffsetCommitTopic { name: "t".into(), partitions, ..Default::default() }];
    let commit = OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() };
    assert_eq!(server.connect().call(8, &commit).topics[0].partitions[0].error_code, 0);

    let topics = [("t", 7), ("t", -1), ("typo", 0), ("t", 0)].map(|(name, partition_index)| {
        OffsetDeleteTopic {
            name: name.into(),
            partitions: vec![OffsetDeletePartition { partition_index }],
        }
    });
    let request = OffsetDeleteRequest { group_id: "g".into(), topics: topics.into() };
    let rows = server.connect().call(0, &request).topics;
    assert_eq!(Vec::from_iter(rows.iter().map(|it| it.partitions[0].error_code)), [3, 3, 3, 0]);

    // The group outlives its last offset, so a script can go on to delete it.
    let delete = DeleteGroupsRequest { groups_names: vec!["g".into()] };
    let codes = [(); 2].map(|()| server.connect().call(2, &delete).results[0].error_code);
    assert_eq!(codes, [0, ErrorCode::GroupIdNotFound.code()]);
}

#[test]
fn a_member_is_described_with_what_it_has_yet_to_give_up() {
    let server = start(4, &[]);
    let epoch = heartbeat(&server, "a", 0).member_epoch;
    assert_eq!(epoch, 2);
    heartbeat(&server, "b", 0);
    let kept = heartbeat(&server, "a", epoch).assignment.0.expect("a new assignment");
    assert_eq!(kept.topic_partitions[0].partitions.len(), 2);

    let request =
        ConsumerGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
    let group = server.connect().call(1, &request).groups.remove(0);
    assert_eq!(group.members[0].assignment.topic_partitions[0].partitions, [0, 1, 2, 3]);
    assert_eq!(group.members[0].subscribed_topic_regex.as_deref(), Some(""));
    let request =
        ListGroupsRequest { states_filter: vec![" Reconciling ".into()], ..Default::default() };
    let listed = server.connect().call(5, &request).groups;
    assert_eq!(&*listed[0].group_type, "consumer");
}

#[test]
fn no_classic_member_joins_a_consumer_group_while_migration_is_disabled() {
    let server = start(1, &[("group.consumer.migration.policy", "disabled")]);
    heartbeat(&server, "a", 0);
    // A subscription of version 0 to the topic `t`, without user data.
    let metadata = b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff".as_slice().into();
    let protocols = vec![JoinGroupProtocol { name: "range".into(), metadata }];
    // The last one got its id before the group became a consumer group.
    for (member_id, group_instance_id) in [("", None), ("", Some("static".into())), ("early", None)]
    {
        let request = JoinGroupRequest {
            group_id: "g".into(),
            member_id: member_id.into(),
            session_timeout_ms: 30_000,
            rebalance_timeout_ms: 30_000,
            group_instance_id,
            protocol_type: "consumer".into(),
            protocols: protocols.clone(),
            ..Default::default()
        };
        let code = server.connect().call(5, &request).error_code;
        assert_eq!(code, ErrorCode::InconsistentGroupProtocol.code());
    }
}

#[test]
fn a_forbidden_replication_factor_refuses_only_its_partition() {
    let server = start(2, &[]);
    let _two = server.add_node(&[]);
    let partitions = (0..).zip([vec![1, 2], vec![2]]).map(|(partition_index, replicas)| {
        ReassignedPartition { partition_index, replicas: Some(replicas) }
    });
    let request = AlterPartitionReassignmentsRequest {
        allow_replication_factor_change: false,
        topics: vec![ReassignedTopic { name: "t".into(), partitions: partitions.collect() }],
        ..Default::default()
    };
    let response = server.connect().call(1, &request);
    assert!(!response.allow_replication_factor_change);
    let codes = Vec::from_iter(response.responses[0].partitions.iter().map(|it| it.error_code));
    assert_eq!(codes, [ErrorCode::InvalidReplicationFactor.code(), 0]);
}

#[test]
fn deleting_an_unknown_config_is_no_error() {
    let (server, key) = (start(1, &[]), "message.format.version");
    for resource in [
        (RESOURCE_TOPIC, "t"),
        (RESOURCE_BROKER, "1"),
        (RESOURCE_BROKER, ""),
        (RESOURCE_GROUP, "g"),
    ] {
        assert_eq!(alter(server.connect(), resource, key, None), 0, "{resource:?}");
    }
    assert_eq!(alter(server.connect(), (RESOURCE_TOPIC, "typo"), key, None), 3);
    assert_eq!(alter(server.connect(), (RESOURCE_TOPIC, "t"), key, Some("3.0")), 40);
}

#[test]
fn a_throttle_is_described_only_while_it_is_set() {
    let server = Server::start();
    for (value, count) in [(Some("5"), 1), (None, 0)] {
        assert_eq!(alter(server.connect(), (RESOURCE_BROKER, "1"), RATE, value), 0);
        let resource = DescribeConfigsResource {
            resource_type: RESOURCE_BROKER,
            resource_name: "1".into(),
            configuration_keys: Some(vec![RATE.into()]),
        };
        let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
        assert_eq!(server.connect().call(4, &request).results[0].configs.len(), count);
    }
}

#[test]
fn reserved_and_empty_names_are_invalid() {
    let (server, invalid) = (Server::start(), ErrorCode::InvalidRequest.code());
    assert_eq!(create(&server, "__cluster_metadata", 1), invalid);
    for kind in ["user", "client-id"] {
        let entity =
            vec![ClientQuotaComponent { entity_type: kind.into(), entity_name: Some("".into()) }];
        let ops = vec![ClientQuotaOperation {
            key: "producer_byte_rate".into(),
            value: 5.0,
            remove: false,
        }];
        let entries = vec![ClientQuotaAlteration { entity, ops }];
        let request = AlterClientQuotasRequest { entries, validate_only: false };
        assert_eq!(server.connect().call(1, &request).entries[0].error_code, invalid, "{kind}");
    }
}

#[test]
fn an_empty_group_id_is_invalid() {
    let server = start(1, &[]);
    let (mut connection, ids) = (server.connect(), || vec![Text::from("")]);
    let consumers = ConsumerGroupDescribeRequest { group_ids: ids(), ..Default::default() };
    let shares = ShareGroupDescribeRequest { group_ids: ids(), ..Default::default() };
    let streams = StreamsGroupDescribeRequest { group_ids: ids(), ..Default::default() };
    let codes = [
        connection.call(4, &HeartbeatRequest::default()).error_code,
        connection.call(4, &SyncGroupRequest::default()).error_code,
        connection.call(2, &LeaveGroupRequest::default()).error_code,
        connection.call(0, &OffsetDeleteRequest::default()).error_code,
        connection.call(1, &consumers).groups[0].error_code,
        connection.call(1, &shares).groups[0].error_code,
        connection.call(0, &streams).groups[0].error_code,
    ];
    assert_eq!(codes, [ErrorCode::InvalidGroupId.code(); 7]);
}

#[test]
fn a_transaction_that_commits_for_an_unknown_group_is_told_so_from_version_6() {
    let server = start(1, &[]);
    let producer = init_producer(&server, 60_000);
    let topic_id = crate::admin_answers::describe(&server, &["t"], None).topics[0].topic_id;
    let partitions = vec![TxnOffsetCommitRequestPartition::default()];
    let request = TxnOffsetCommitRequest {
        transactional_id: "g".into(),
        group_id: "unknown".into(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        generation_id: 1,
        topics: vec![TxnOffsetCommitRequestTopic { name: "t".into(), topic_id, partitions }],
        ..Default::default()
    };
    for (version, code) in [(5, ErrorCode::IllegalGeneration), (6, ErrorCode::GroupIdNotFound)] {
        let response = server.connect().call(version, &request);
        assert_eq!(response.topics[0].partitions[0].error_code, code.code());
    }
}

#[test]
fn an_error_of_a_group_comes_without_partitions_and_without_its_name_as_a_message() {
    // Without `__consumer_offsets`, no broker is a coordinator.
    let server = Server::start();
    let topics = Some(vec![TopicIndexes { name: "t".into(), partition_indexes: vec![0] }]);
    let request = OffsetFetchRequest { group_id: "g".into(), topics, ..Default::default() };
    for (version, code, rows) in [(1, 0, 1), (2, ErrorCode::NotCoordinator.code(), 0)] {
        let response = server.connect().call(version, &request);
        assert_eq!((response.error_code, response.topics.len()), (code, rows));
    }
    let request = DeleteGroupsRequest { groups_names: vec!["g".into()] };
    let row = server.connect().call(3, &request).results.remove(0);
    assert_eq!((row.error_code != 0, row.error_message), (true, None));
}
