//! Tests share groups over Kafka's protocol: delivery, acknowledgement, locks, transactions, dead
//! letters and offsets.

use std::time::Duration;

use kontiki_protocol::protocol::ErrorCode;
use kontiki_protocol::protocol::kafka::*;
use kontiki_protocol::record::{self, BatchBuilder, Compression};
use kontiki_protocol::types::Uuid;
use kontiki_protocol::types::time::{now, wall_ms};

use crate::wire::{Connection, DEADLINE, Server};

/// Offset ranges, each as its first offset, its last offset, and a delivery count or an acknowledge
/// type.
type Ranges<T> = [(i64, i64, T)];

pub(crate) fn until<T>(what: &str, mut attempt: impl FnMut() -> Option<T>) -> T {
    let deadline = now() + DEADLINE;
    loop {
        if let Some(value) = attempt() {
            return value;
        }
        assert!(now() < deadline, "timed out: {what}");
        std::thread::park_timeout(Duration::from_millis(10));
    }
}

/// Starts a node with the topic `t`, and gives the share group `g` these configs and makes it read from
/// the earliest offset.
fn start(configs: &[(&'static str, &'static str)]) -> Server {
    let server = Server::start_with(&[
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("group.share.min.record.lock.duration.ms", "1000"),
        ("group.share.assignment.interval.ms", "0"),
        ("group.share.max.size", "3"),
        ("group.share.max.share.sessions", "3"),
        ("errors.deadletterqueue.auto.create.topics.enable", "true"),
    ]);
    server.create_topic("t", None);
    configure(&server, &[("share.auto.offset.reset", "earliest")]);
    configure(&server, configs);
    find_coordinator(&server, 0);
    server
}

fn configure(server: &Server, configs: &[(&'static str, &'static str)]) {
    let config = |&(name, value): &(&'static str, &'static str)| AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    };
    let resource = AlterConfigsResource {
        resource_type: RESOURCE_GROUP,
        resource_name: "g".into(),
        configs: configs.iter().map(config).collect(),
    };
    let altered = server.connect().call(
        1,
        &IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false },
    );
    assert_eq!(altered.responses[0].error_code, 0, "{altered:?}");
}

pub(crate) fn find_coordinator(server: &Server, key_type: i8) {
    let request = FindCoordinatorRequest { key: "g".into(), key_type, ..Default::default() };
    until("a coordinator", || (server.connect().call(3, &request).error_code == 0).then_some(()));
}

/// Produces one batch of `count` records, which is transactional if a producer id and epoch are given.
fn produce(server: &Server, count: usize, producer: Option<(i64, i16)>) {
    let mut batch = BatchBuilder::new(Compression::None);
    if let Some((id, epoch)) = producer {
        batch.set_producer(id, epoch, 0);
        batch.set_transactional(false);
    }
    (0..count).for_each(|number| {
        batch.push(wall_ms(), Some(b"key"), Some(number.to_string().as_bytes()), &[])
    });
    let partition =
        ProducePartition { index: 0, records: Records::Bytes(batch.build().as_slice().into()) };
    let request = ProduceRequest {
        transactional_id: producer.map(|_| "g".into()),
        acks: -1,
        timeout_ms: 60_000,
        topic_data: vec![ProduceTopic {
            name: "t".into(),
            partition_data: vec![partition],
            ..Default::default()
        }],
    };
    let code =
        || server.connect().call(12, &request).responses[0].partition_responses[0].error_code;
    until("a write", || (code() == 0).then_some(()));
}

struct Consumer {
    connection: Connection,
    id: Text,
    topic_id: Uuid,
    epoch: i32,
}

impl Consumer {
    fn join(server: &Server, id: &'static str) -> Self {
        let mut consumer =
            Self { connection: server.connect(), id: id.into(), topic_id: Uuid::ZERO, epoch: 0 };
        let assignment = until("an assignment", || consumer.heartbeat(0).assignment.0);
        consumer.topic_id = assignment.topic_partitions[0].topic_id;
        consumer
    }

    fn heartbeat(&mut self, member_epoch: i32) -> ShareGroupHeartbeatResponse {
        let request = ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: self.id.clone(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: Some(vec!["t".into()]),
        };
        self.connection.call(1, &request)
    }

    fn topics(&self, acknowledged: &Ranges<i8>) -> Vec<ShareTopic> {
        let batch = |&(first_offset, last_offset, kind)| AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![kind],
        };
        let acknowledgement_batches = acknowledged.iter().map(batch).collect();
        let partitions =
            vec![SharePartitionAcknowledgements { partition_index: 0, acknowledgement_batches }];
        vec![ShareTopic { topic_id: self.topic_id, partitions }]
    }

    fn fetch_request(&mut self, acknowledged: &Ranges<i8>, max_wait_ms: i32) -> ShareFetchRequest {
        self.epoch += 1;
        ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.epoch - 1,
            max_wait_ms,
            min_bytes: 1,
            max_records: 5,
            topics: self.topics(acknowledged),
            ..Default::default()
        }
    }

    /// Sends a ShareFetch with these acknowledgements and waits for records. Returns the acquired offset ranges with
    /// their delivery counts, and asserts that the returned batches cover them.
    fn fetch(&mut self, acknowledged: &Ranges<i8>) -> Vec<(i64, i64, i16)> {
        let request = self.fetch_request(acknowledged, 50_000);
        self.connection.send(2, &request);
        self.receive()
    }

    fn receive(&mut self) -> Vec<(i64, i64, i16)> {
        let response = self.connection.receive::<ShareFetchRequest>(2);
        assert_eq!(response.error_code, 0, "{response:?}");
        let row = &response.responses[0].partitions[0];
        assert_eq!((row.error_code, row.acknowledge_error_code), (0, 0), "{row:?}");
        let Records::Bytes(bytes) = &row.records else { panic!("null records") };
        let headers: Vec<_> =
            record::batches(bytes).map(|it| it.expect("whole batches").header).collect();
        let sent = headers
            .first()
            .zip(headers.last())
            .map(|(first, last)| first.base_offset..=last.last_offset());
        let is_sent = |offset| sent.as_ref().is_some_and(|sent| sent.contains(&offset));
        assert!(
            row.acquired_records
                .iter()
                .all(|it| is_sent(it.first_offset) && is_sent(it.last_offset))
        );
        row.acquired_records
            .iter()
            .map(|it| (it.first_offset, it.last_offset, it.delivery_count))
            .collect()
    }

    fn acknowledge(&mut self, acknowledged: &Ranges<i8>) -> ErrorCode {
        let request = ShareAcknowledgeRequest {
            group_id: Some("g".into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.epoch,
            is_renew_ack: acknowledged.iter().any(|it| it.2 == ACKNOWLEDGE_RENEW),
            topics: self.topics(acknowledged),
        };
        self.epoch += 1;
        let response = self.connection.call(2, &request);
        let row = response.responses.first().map(|topic| topic.partitions[0].error_code);
        ErrorCode::from_code(row.unwrap_or(response.error_code))
    }
}

/// Returns each record of the dead-letter topic `dlq.g` as its key, value and header values, joined by
/// `|`.
fn dead_letters(server: &Server) -> Vec<String> {
    let partitions = vec![FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "dlq.g".into(), partitions, ..Default::default() }];
    let response = server.connect().call(12, &FetchRequest { topics, ..Default::default() });
    let Records::Bytes(bytes) = &response.responses[0].partitions[0].records else {
        panic!("{response:?}")
    };
    let mut letters = Vec::new();
    for batch in record::batches(bytes) {
        for letter in record::records(&batch.expect("whole"), 1 << 20).expect("valid").iter() {
            let letter = letter.expect("valid");
            let parts =
                [letter.key, letter.value].into_iter().chain(letter.headers.iter().map(|it| it.1));
            letters.push(
                Vec::from_iter(parts.map(|it| String::from_utf8_lossy(it.unwrap_or(b"-"))))
                    .join("|"),
            );
        }
    }
    letters
}

/// Returns the start offset and lag of share group `g` in each partition.
fn offsets(server: &Server) -> Vec<(i64, i64)> {
    let groups = vec![ShareOffsetsQuery { group_id: "g".into(), topics: None }];
    let response = server.connect().call(1, &DescribeShareGroupOffsetsRequest { groups });
    assert_eq!(response.groups[0].error_code, 0);
    let rows = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
    rows.map(|row| (row.start_offset, row.lag)).collect()
}

#[test]
fn members_share_a_partition_and_only_released_records_come_again() {
    let server = start(&[]);
    (0..3).for_each(|_| produce(&server, 5, None));
    let (mut a, mut b) = (Consumer::join(&server, "a"), Consumer::join(&server, "b"));
    assert_eq!((a.fetch(&[]), b.fetch(&[])), (vec![(0, 4, 1)], vec![(5, 9, 1)]));
    assert_eq!(a.acknowledge(&[(5, 5, ACKNOWLEDGE_ACCEPT)]), ErrorCode::InvalidRecordState);
    let verdicts =
        [(0, 1, ACKNOWLEDGE_ACCEPT), (2, 2, ACKNOWLEDGE_RELEASE), (3, 4, ACKNOWLEDGE_REJECT)];
    assert_eq!(a.acknowledge(&verdicts), ErrorCode::None);
    assert_eq!(b.fetch(&[(5, 9, ACKNOWLEDGE_ACCEPT)]), [(2, 2, 2), (10, 14, 1)]);
    assert_eq!(offsets(&server), [(2, 6)]);
    // Its locks end with its connection, long before they would expire.
    drop(b);
    assert_eq!(a.fetch(&[]), [(2, 2, 3), (10, 14, 2)]);
}

#[test]
fn a_group_starts_at_the_end_by_default_and_a_waiting_fetch_gets_new_records() {
    let server = start(&[("share.auto.offset.reset", "latest")]);
    produce(&server, 5, None);
    let mut a = Consumer::join(&server, "a");
    let request = a.fetch_request(&[], 50_000);
    a.connection.send(2, &request);
    until("the start offset is stored", || (offsets(&server) == [(5, 0)]).then_some(()));
    produce(&server, 2, None);
    assert_eq!(a.receive(), [(5, 6, 1)]);
}

#[test]
fn expired_and_rejected_records_reach_the_dead_letter_topic() {
    let server = start(&[
        ("share.record.lock.duration.ms", "1000"),
        ("share.delivery.count.limit", "2"),
        ("errors.deadletterqueue.topic.name", "dlq.g"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ]);
    produce(&server, 1, None);
    let mut a = Consumer::join(&server, "a");
    assert_eq!((a.fetch(&[]), a.fetch(&[])), (vec![(0, 0, 1)], vec![(0, 0, 2)]));
    until("the record is archived", || (offsets(&server) == [(1, 0)]).then_some(()));
    configure(&server, &[("share.record.lock.duration.ms", "60000")]);
    produce(&server, 2, None);
    assert_eq!(a.fetch(&[]), [(1, 2, 1)]);
    assert_eq!(a.acknowledge(&[(1, 2, ACKNOWLEDGE_RENEW)]), ErrorCode::None);
    assert_eq!(
        a.acknowledge(&[(1, 1, ACKNOWLEDGE_ACCEPT), (2, 2, ACKNOWLEDGE_REJECT)]),
        ErrorCode::None
    );
    until("the record is archived", || (offsets(&server) == [(3, 0)]).then_some(()));

    let expected = [
        "key|0|t|0|0|g|2|Offset delivery count exceeded the threshold.",
        "key|1|t|0|2|g|1|Offset rejected by client.",
    ];
    assert_eq!(dead_letters(&server), expected);
}

#[test]
fn a_dead_letter_topic_that_has_not_opted_in_gets_nothing_and_stops_nothing() {
    let server = start(&[("errors.deadletterqueue.topic.name", "dlq.g")]);
    server.create_topic("dlq.g", None);
    produce(&server, 1, None);
    let mut a = Consumer::join(&server, "a");
    a.fetch(&[]);
    assert_eq!(a.acknowledge(&[(0, 0, ACKNOWLEDGE_REJECT)]), ErrorCode::None);
    until("the record is archived", || (offsets(&server) == [(1, 0)]).then_some(()));
    assert_eq!(dead_letters(&server), [""; 0]);
}

#[test]
fn a_record_that_was_deleted_before_its_dead_letter_was_written_is_still_reported() {
    let server = start(&[
        ("errors.deadletterqueue.topic.name", "dlq.g"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ]);
    produce(&server, 2, None);
    let mut a = Consumer::join(&server, "a");
    a.fetch(&[]);
    kontiki(&server, &["topic", "trim", "t", "--to", "end"]);
    assert_eq!(
        a.acknowledge(&[(0, 0, ACKNOWLEDGE_ACCEPT), (1, 1, ACKNOWLEDGE_REJECT)]),
        ErrorCode::None
    );
    until("the record is archived", || (offsets(&server) == [(2, 0)]).then_some(()));
    assert_eq!(dead_letters(&server), ["-|-|t|0|1|g|1|Offset rejected by client."]);
}

#[test]
fn read_committed_skips_aborted_records_and_markers() {
    let server = start(&[("share.isolation.level", "read_committed")]);
    find_coordinator(&server, 1);
    let request = InitProducerIdRequest {
        transactional_id: Some("g".into()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let begun = until("a producer id", || {
        Some(server.connect().call(5, &request)).filter(|it| it.error_code == 0)
    });
    let mut producer = (begun.producer_id, begun.producer_epoch);
    for committed in [false, true] {
        produce(&server, 3, Some(producer));
        let request = EndTxnRequest {
            transactional_id: "g".into(),
            producer_id: producer.0,
            producer_epoch: producer.1,
            committed,
        };
        let ended = until("the end", || {
            Some(server.connect().call(5, &request)).filter(|it| it.error_code == 0)
        });
        producer = (ended.producer_id, ended.producer_epoch);
    }
    let mut a = Consumer::join(&server, "a");
    assert_eq!(a.fetch(&[]), [(4, 6, 1)]);
    let request = a.fetch_request(&[(4, 6, ACKNOWLEDGE_ACCEPT)], 50_000);
    a.connection.send(2, &request);
    until("no lag", || (offsets(&server) == [(8, 0)]).then_some(()));
    produce(&server, 1, None);
    assert_eq!(a.receive(), [(8, 8, 1)]);
}

#[test]
fn a_reset_reaches_a_leader_that_has_delivered_everything() {
    let server = start(&[]);
    produce(&server, 5, None);
    let mut a = Consumer::join(&server, "a");
    a.fetch(&[]);
    assert_eq!(a.acknowledge(&[(0, 4, ACKNOWLEDGE_ACCEPT)]), ErrorCode::None);
    let partitions = vec![AlterShareOffset { partition_index: 0, start_offset: 3 }];
    let reset = AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![AlterShareOffsetsTopic { topic_name: "t".into(), partitions }],
    };
    assert_eq!(server.connect().call(0, &reset).error_code, ErrorCode::NonEmptyGroup.code());
    assert_eq!(a.heartbeat(LEAVE_EPOCH).error_code, 0);
    assert_eq!(server.connect().call(0, &reset).responses[0].partitions[0].error_code, 0);
    let mut b = Consumer::join(&server, "b");
    assert_eq!(b.fetch(&[]), [(3, 4, 1)]);
    assert_eq!(b.heartbeat(LEAVE_EPOCH).error_code, 0);
    let delete = DeleteShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![DeleteShareOffsetsTopic { topic_name: "t".into() }],
    };
    assert_eq!(server.connect().call(0, &delete).responses[0].error_code, 0);
    assert_eq!(offsets(&server), []);
}

#[test]
fn an_absent_partition_does_not_hold_back_the_first_records_of_another() {
    let server = start(&[]);
    produce(&server, 2, None);
    let mut consumer = Consumer::join(&server, "a");
    let mut request = consumer.fetch_request(&[], 50_000);
    let absent = SharePartitionAcknowledgements { partition_index: 9, ..Default::default() };
    request.topics[0].partitions.push(absent);
    let rows = consumer.connection.call(2, &request).responses.remove(0).partitions;
    let found = Vec::from_iter(rows.iter().map(|it| (it.error_code, it.acquired_records.len())));
    assert_eq!(found, [(0, 1), (ErrorCode::UnknownTopicOrPartition.code(), 0)]);
}

#[test]
fn a_partition_that_cannot_be_loaded_does_not_hold_back_the_error_of_another() {
    let server = start(&[]);
    let topic_id = Consumer::join(&server, "a").topic_id;
    let mut stranger =
        Consumer { connection: server.connect(), id: "b".into(), topic_id, epoch: 0 };
    let mut request = ShareFetchRequest {
        group_id: Some("unknown".into()),
        ..stranger.fetch_request(&[], 50_000)
    };
    let absent = SharePartitionAcknowledgements { partition_index: 9, ..Default::default() };
    request.topics[0].partitions.push(absent);
    let rows = stranger.connection.call(2, &request).responses.remove(0).partitions;
    // At the end of the wait, the first partition would have an error too.
    let codes = Vec::from_iter(rows.iter().map(|it| it.error_code));
    assert_eq!(codes, [0, ErrorCode::UnknownTopicOrPartition.code()]);
}

#[test]
fn share_sessions_are_ordered_and_limited() {
    let server = start(&[]);
    let topic_id = Consumer::join(&server, "a").topic_id;
    let member = |id: &'static str| Consumer {
        connection: server.connect(),
        id: id.into(),
        topic_id,
        epoch: 0,
    };
    let mut members = ["a", "b", "c", "d"].map(member);
    let open = |member: &mut Consumer| {
        member.epoch = 0;
        let request = member.fetch_request(&[], 0);
        ErrorCode::from_code(member.connection.call(2, &request).error_code)
    };
    let codes = members.each_mut().map(open);
    assert_eq!(
        codes,
        [ErrorCode::None, ErrorCode::None, ErrorCode::None, ErrorCode::ShareSessionLimitReached]
    );
    let [a, .., d] = &mut members;
    assert_eq!(d.acknowledge(&[]), ErrorCode::ShareSessionNotFound);
    a.epoch = 7;
    assert_eq!(a.acknowledge(&[]), ErrorCode::InvalidShareSessionEpoch);
    a.epoch = SHARE_SESSION_CLOSE;
    assert_eq!(a.acknowledge(&[]), ErrorCode::None);
    assert_eq!(open(d), ErrorCode::None);
}

/// Runs the command line against the node, and returns what it prints as JSON.
fn kontiki(server: &Server, args: &[&str]) -> serde_json::Value {
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_kontiki"));
    command.env("KONTIKI_BOOTSTRAP", server.endpoints().client.to_string());
    let output = command.args(args).args(["--output", "json"]).output().expect("it runs");
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

#[test]
fn the_command_line_describes_resets_backs_up_and_deletes_a_share_group() {
    let server = start(&[]);
    produce(&server, 5, None);
    let mut a = Consumer::join(&server, "a");
    a.fetch(&[]);
    assert_eq!(
        a.acknowledge(&[(0, 0, ACKNOWLEDGE_ACCEPT), (3, 4, ACKNOWLEDGE_ACCEPT)]),
        ErrorCode::None
    );
    let group = kontiki(&server, &["group", "describe", "g"]);
    let seen = [
        &group["type"],
        &group["members"][0]["assigned"][0],
        &group["offsets"][0]["offset"],
        &group["lag"],
    ];
    assert_eq!(seen.map(ToString::to_string), ["\"Share\"", "\"t-0\"", "1", "2"]);
    assert_eq!(kontiki(&server, &["group", "list", "--lag"])[0]["lag"], 2);

    assert_eq!(a.heartbeat(LEAVE_EPOCH).error_code, 0);
    kontiki(&server, &["group", "reset-offsets", "g", "--all-topics", "--shift-by", "1"]);
    assert_eq!(offsets(&server), [(2, 3)]);

    let (directory, restored) = (tempfile::tempdir().unwrap(), Server::start());
    let path = directory.path().to_str().unwrap();
    kontiki(&server, &["backup", "create", path]);
    kontiki(&restored, &["restore", path]);
    assert_eq!(Consumer::join(&restored, "b").fetch(&[]), [(2, 4, 1)]);

    kontiki(&server, &["group", "delete", "g"]);
    assert_eq!(offsets(&server), []);
}

#[test]
fn acquired_ranges_end_at_the_first_batch_boundary_after_the_batch_size() {
    let server = start(&[]);
    [1, 1, 3, 1].into_iter().for_each(|count| produce(&server, count, None));
    let mut consumer = Consumer::join(&server, "a");
    let request =
        ShareFetchRequest { max_records: 10, batch_size: 2, ..consumer.fetch_request(&[], 50_000) };
    consumer.connection.send(2, &request);
    assert_eq!(consumer.receive(), [(0, 1, 1), (2, 4, 1), (5, 5, 1)]);
}

#[test]
fn the_fourth_delivery_has_half_of_a_batch_that_is_smaller_than_the_fetch() {
    let server = start(&[]);
    produce(&server, 4, None);
    let mut consumer = Consumer::join(&server, "a");
    for count in 1..=4 {
        let request = ShareFetchRequest { max_records: 500, ..consumer.fetch_request(&[], 50_000) };
        consumer.connection.send(2, &request);
        let last = if count == 4 { 1 } else { 3 };
        assert_eq!(consumer.receive(), [(0, last, count)]);
        assert_eq!(consumer.acknowledge(&[(0, last, ACKNOWLEDGE_RELEASE)]), ErrorCode::None);
    }
}
