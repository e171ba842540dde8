//! Deviations of other servers that broke clients, by their numbers in the project's list (kafka-protocol.md 5).
//!
//! Number 17, a preferred replica in an incremental fetch response, is with the fetch sessions.

use bytes::{Bytes, BytesMut};
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::record::{BatchBuilder, Compression};
use kontiki_protocol::types::time;

use crate::wire::{Connection, DEADLINE, Server, api_versions};

const TOPIC: &str = "orders";

fn batch(count: usize, size: usize, producer: Option<(i64, i16, i32)>) -> BytesMut {
    let mut builder = BatchBuilder::new(Compression::None);
    if let Some((id, epoch, sequence)) = producer {
        builder.set_producer(id, epoch, sequence);
    }
    for _ in 0..count {
        builder.push(1_000, None, Some(&vec![b'x'; size]), &[]);
    }
    BytesMut::from(&builder.build()[..])
}

fn produce(connection: &mut Connection, records: BytesMut) -> ProducePartitionResponse {
    produce_to(connection, TOPIC, records)
}

fn produce_to(
    connection: &mut Connection,
    topic: &'static str,
    records: BytesMut,
) -> ProducePartitionResponse {
    let partition = ProducePartition { index: 0, records: Records::Bytes(records) };
    let topic =
        ProduceTopic { name: topic.into(), partition_data: vec![partition], ..Default::default() };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![topic],
        ..Default::default()
    };
    let mut response = connection.call(8, &request);
    response.responses.remove(0).partition_responses.remove(0)
}

fn fetch(from: i64, max_wait_ms: i32, bytes_max: i32) -> FetchRequest {
    let partition =
        FetchPartition { fetch_offset: from, partition_max_bytes: bytes_max, ..Default::default() };
    FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: bytes_max,
        topics: vec![FetchTopic {
            topic: TOPIC.into(),
            partitions: vec![partition],
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn fetched(mut response: FetchResponse) -> FetchPartitionResponse {
    response.responses.remove(0).partitions.remove(0)
}

fn size(records: &Records) -> usize {
    match records {
        Records::Bytes(bytes) => bytes.len(),
        other => panic!("{other:?}"),
    }
}

fn offset_at(connection: &mut Connection, timestamp: i64) -> ListOffsetsPartitionResponse {
    let partition = ListOffsetsPartition { timestamp, ..Default::default() };
    let topic = ListOffsetsTopic { name: TOPIC.into(), partitions: vec![partition] };
    let mut response =
        connection.call(5, &ListOffsetsRequest { topics: vec![topic], ..Default::default() });
    response.topics.remove(0).partitions.remove(0)
}

/// 1, 4 and 5: negotiation ends with a version that both have, and no minimum turns features of old clients off.
#[test]
fn n01_n04_n05_every_client_finds_its_versions() {
    let server = Server::start();
    let mut connection = server.connect();
    for version in [3, 4] {
        let offered = connection.call(version, &api_versions());
        assert_eq!(offered.error_code, 0);
        let minimum = |key| {
            let range = offered.api_keys.iter().find(|range| range.api_key == key);
            range.expect("offered").min_version
        };
        // Produce, FindCoordinator, JoinGroup, Heartbeat, LeaveGroup, SyncGroup.
        assert_eq!([0, 10, 11, 12, 13, 14].map(minimum), [0; 6]);
        assert!(offered.api_keys.iter().all(|range| range.min_version <= range.max_version));
    }
    // A version from the future, with a body that nobody here can read.
    connection.send_bytes(&[0, 18, 0, 127, 0, 0, 0, 9, 0, 1, b'x', 0, 0xff, 0xff, 0xff]);
    let highest = Api::ApiVersions.served().end().to_be_bytes();
    let expected = [&[0, 0, 0, 9, 0, 35, 0, 0, 0, 1, 0, 18, 0, 0][..], &highest].concat();
    assert_eq!(connection.receive_bytes()[..], expected[..]);
    assert_eq!(connection.call(3, &api_versions()).error_code, 0, "and goes on");
}

/// 10: a batch that is sent again, because its answer was lost, is written once.
#[test]
fn n10_a_repeated_batch_is_known_again() {
    let server = Server::start();
    server.create_topic(TOPIC, None);
    let mut connection = server.connect();
    let producer = connection.call(0, &InitProducerIdRequest::default());
    assert_eq!(producer.error_code, 0);
    let of =
        |sequence| batch(2, 3, Some((producer.producer_id, producer.producer_epoch, sequence)));
    for (sequence, offset) in [(0, 0), (2, 2), (0, 0), (2, 2), (4, 4)] {
        let produced = produce(&mut connection, of(sequence));
        assert_eq!((produced.error_code, produced.base_offset), (0, offset));
    }
    assert_eq!(offset_at(&mut connection, TIMESTAMP_LATEST).offset, 6);
}

fn join(member_id: &Text) -> JoinGroupRequest {
    JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        member_id: member_id.clone(),
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupProtocol {
            name: "any".into(),
            metadata: Bytes::from_static(b"m"),
        }],
        ..Default::default()
    }
}

/// 12: a follower waits for what the leader assigns, and never gets nothing.
#[test]
fn n12_assignments_wait_for_the_leader() {
    let server = Server::start();
    let find = FindCoordinatorRequest { key: "g".into(), ..Default::default() };
    let started = time::now();
    while server.connect().call(0, &find).error_code != 0 {
        assert!(started.elapsed() < DEADLINE, "the group has no coordinator");
    }
    let (mut first, mut second) = (server.connect(), server.connect());
    let mut alone = first.call(2, &join(&Text::default()));
    while alone.error_code != 0 {
        // The coordinator may still be reading its log.
        assert!([14, 15, 16].contains(&alone.error_code) && started.elapsed() < DEADLINE);
        alone = first.call(2, &join(&Text::default()));
    }
    second.send(2, &join(&Text::default()));
    let beat = HeartbeatRequest {
        group_id: "g".into(),
        generation_id: alone.generation_id,
        member_id: alone.member_id.clone(),
        ..Default::default()
    };
    while first.call(0, &beat).error_code == 0 {
        assert!(started.elapsed() < DEADLINE, "nobody tells of the second member");
    }
    let leader = first.call(2, &join(&alone.member_id));
    let follower = second.receive::<JoinGroupRequest>(2);
    assert_eq!((leader.error_code, &leader.leader), (0, &leader.member_id));
    assert_eq!((follower.generation_id, leader.members.len()), (leader.generation_id, 2));

    let sync = |member: &JoinGroupResponse, assignments| SyncGroupRequest {
        group_id: "g".into(),
        generation_id: member.generation_id,
        member_id: member.member_id.clone(),
        assignments,
        ..Default::default()
    };
    second.send(0, &sync(&follower, Vec::new()));
    assert!(!second.is_answered_soon(), "the leader has said nothing yet");
    let assignments = leader.members.iter().map(|member| SyncGroupAssignment {
        member_id: member.member_id.clone(),
        assignment: Bytes::copy_from_slice(member.member_id.as_bytes()),
    });
    let own = first.call(0, &sync(&leader, assignments.collect()));
    let given = second.receive::<SyncGroupRequest>(0);
    for (answer, member) in [(own, leader), (given, follower)] {
        assert_eq!((answer.error_code, &answer.assignment[..]), (0, member.member_id.as_bytes()));
    }
}

/// 13, 14 and 20: a fetch has every field, ends when its time is over or there is something, and gets one batch however
/// small its limits are.
#[test]
fn n13_n14_n20_a_fetch_is_answered() {
    let server = Server::start();
    server.create_topic(TOPIC, None);
    let mut connection = server.connect();
    let started = time::now();
    let empty = fetched(connection.call(11, &fetch(0, 300, 1 << 20)));
    assert!(started.elapsed().as_millis() >= 300, "it came after {:?}", started.elapsed());
    assert_eq!((empty.error_code, empty.preferred_read_replica, size(&empty.records)), (0, -1, 0));

    let mut waiting = server.connect();
    waiting.send(11, &fetch(0, i32::MAX, 1));
    let large = batch(1, 100_000, None);
    assert_eq!(produce(&mut connection, large.clone()).error_code, 0);
    let woken = fetched(waiting.receive::<FetchRequest>(11));
    assert_eq!((woken.error_code, size(&woken.records)), (0, large.len()));
}

/// A consumer goes on with its other partitions when the disk loses one that was served before.
#[test]
fn a_partition_that_cannot_be_read_holds_up_no_other() {
    let server = Server::start();
    let (other, records) = ("other", batch(1, 100_000, None));
    let mut both = fetch(0, 0, 1 << 20);
    let partitions = both.topics[0].partitions.clone();
    both.topics.push(FetchTopic { topic: other.into(), partitions, ..Default::default() });
    for topic in [TOPIC, other] {
        server.create_topic(topic, None);
        assert_eq!(produce_to(&mut server.connect(), topic, records.clone()).error_code, 0);
    }
    server.cut_log(TOPIC, 1_000);
    // It has begun when the file turns out to be shorter.
    let mut connection = server.connect();
    connection.send(11, &both);
    connection.expect_end();
    let mut answer = server.connect().call(11, &both).responses.into_iter();
    let mut next = || answer.next().expect("both are answered").partitions.remove(0);
    let (lost, found) = (next(), next());
    assert_eq!((lost.error_code, size(&lost.records)), (56, 0));
    assert_eq!((found.error_code, size(&found.records)), (0, records.len()));
}

#[test]
fn a_partition_whose_offset_is_asked_for_twice_is_refused() {
    let server = Server::start();
    server.create_topic(TOPIC, None);
    let partitions = vec![ListOffsetsPartition::default(); 2];
    let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions }];
    let request = ListOffsetsRequest { topics, ..Default::default() };
    let answer = server.connect().call(5, &request).topics.remove(0).partitions;
    assert_eq!(answer.iter().map(|it| it.error_code).collect::<Vec<_>>(), [42, 42]);
}

/// 26: a topic can be written to as soon as its creation was answered.
#[test]
fn n26_a_new_topic_takes_records_at_once() {
    let server = Server::start();
    let mut connection = server.connect();
    for _ in 0..20 {
        server.create_topic(TOPIC, None);
        assert_eq!(produce(&mut connection, batch(1, 1, None)).error_code, 0);
        let names = vec![TOPIC.into()];
        let delete =
            DeleteTopicsRequest { topic_names: names, timeout_ms: 30_000, ..Default::default() };
        assert_eq!(connection.call(1, &delete).responses[0].error_code, 0);
    }
}

/// 27 and 29: no answer about offsets is behind what was acknowledged, and none is invented.
#[test]
fn n27_n29_offsets_are_those_of_acknowledged_records() {
    let server = Server::start();
    server.create_topic(TOPIC, None);
    let mut connection = server.connect();
    for round in 1..=20 {
        assert_eq!(produce(&mut connection, batch(3, 1, None)).error_code, 0);
        let latest = offset_at(&mut connection, TIMESTAMP_LATEST);
        let partition =
            OffsetForLeaderPartition { leader_epoch: latest.leader_epoch, ..Default::default() };
        let topic = OffsetForLeaderTopic { topic: TOPIC.into(), partitions: vec![partition] };
        let request = OffsetForLeaderEpochRequest { topics: vec![topic], ..Default::default() };
        let end = &connection.call(3, &request).topics[0].partitions[0];
        assert_eq!((end.error_code, end.end_offset, latest.offset), (0, 3 * round, 3 * round));
        assert_eq!(end.leader_epoch, latest.leader_epoch);
    }
    let earliest = offset_at(&mut connection, TIMESTAMP_EARLIEST);
    assert_eq!((earliest.offset, earliest.timestamp, earliest.leader_epoch), (0, -1, 0));
    let beyond = offset_at(&mut connection, 1_001);
    assert_eq!((beyond.error_code, beyond.offset, beyond.timestamp), (0, -1, -1));
}

/// librdkafka takes REQUEST_TIMED_OUT for success when it wants to wait for nothing.
#[test]
fn a_topic_is_made_though_its_client_does_not_wait() {
    let server = Server::start();
    let mut connection = server.connect();
    let topic = CreatableTopic {
        name: TOPIC.into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let create = CreateTopicsRequest { topics: vec![topic], timeout_ms: 0, ..Default::default() };
    assert_eq!(connection.call(5, &create).topics[0].error_code, 0);
    let asked = MetadataRequestTopic { name: Some(TOPIC.into()), ..Default::default() };
    let metadata = MetadataRequest { topics: Some(vec![asked]), ..Default::default() };
    assert_eq!(connection.call(9, &metadata).topics[0].error_code, 0);
}

/// 35: the time of appending is that of the wall clock, and the producer is told.
#[test]
fn n35_the_time_of_appending_is_told() {
    let server = Server::start();
    server.create_topic(TOPIC, Some(("message.timestamp.type", "LogAppendTime")));
    let mut connection = server.connect();
    let before = time::wall_ms();
    for _ in 0..2 {
        let produced = produce(&mut connection, batch(1, 1, None));
        assert_eq!(produced.error_code, 0);
        assert!((before..=time::wall_ms()).contains(&produced.log_append_time_ms), "{produced:?}");
    }
}

fn init() -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: Some("t".into()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    }
}

/// The producer of that transactional id, once it has a coordinator.
fn transactional_producer(connection: &mut Connection) -> InitProducerIdResponse {
    let find = FindCoordinatorRequest { key: "t".into(), key_type: 1, ..Default::default() };
    let started = time::now();
    loop {
        connection.call(1, &find);
        let producer = connection.call(2, &init());
        if producer.error_code == 0 {
            return producer;
        }
        assert!([14, 15, 16].contains(&producer.error_code) && started.elapsed() < DEADLINE);
    }
}

/// 40: a transaction without writes has nothing to end, which is no reason to fail for good.
#[test]
fn n40_an_empty_transaction_is_an_invalid_state() {
    let server = Server::start();
    let mut connection = server.connect();
    let producer = transactional_producer(&mut connection);
    let end = EndTxnRequest {
        transactional_id: "t".into(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        committed: true,
    };
    assert_eq!(connection.call(2, &end).error_code, 48);
    assert_eq!(connection.call(2, &init()).error_code, 0, "and it goes on");
}

/// Old clients look for the coordinator of the group only once its offsets are part of the transaction.
#[test]
fn offsets_join_a_transaction_before_anybody_has_used_a_group() {
    let server = Server::start();
    let mut connection = server.connect();
    let producer = transactional_producer(&mut connection);
    let add = AddOffsetsToTxnRequest {
        transactional_id: "t".into(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        group_id: "g".into(),
    };
    assert_eq!(connection.call(2, &add).error_code, 0);
}

/// 49: who never committed has no offset, and no error.
#[test]
fn n49_without_a_commit_there_is_no_offset() {
    let server = Server::start();
    server.create_topic(TOPIC, None);
    let mut connection = server.connect();
    let find = FindCoordinatorRequest { key: "g".into(), ..Default::default() };
    let topic = TopicIndexes { name: TOPIC.into(), partition_indexes: vec![0, 7] };
    let request = OffsetFetchRequest {
        group_id: "g".into(),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    let started = time::now();
    let answer = loop {
        connection.call(0, &find);
        let answer = connection.call(3, &request);
        if answer.error_code == 0 {
            break answer;
        }
        assert!([14, 15, 16].contains(&answer.error_code) && started.elapsed() < DEADLINE);
    };
    let offsets = answer.topics[0].partitions.iter();
    let offsets: Vec<_> = offsets.map(|it| (it.committed_offset, it.error_code)).collect();
    assert_eq!(offsets, [(-1, 0), (-1, 0)]);
}
