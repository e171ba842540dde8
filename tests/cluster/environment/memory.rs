//! Tests the memory limits for requests, group members and open transactions. `tests/memory/` tests the same at
//! full size.

use std::io::Write;

use kontiki_protocol::protocol::ErrorCode::{self, CoordinatorLoadInProgress};
use kontiki_protocol::protocol::kafka::*;

use super::quotas::{GROUP, TRANSACTION, coordinated};
use super::server::Server;
use super::wire::batch;
use crate::harness::eventually;
use crate::harness::kafka::{Connection, frame};

const SMALL_BUDGET: &str = "requests.memory.bytes=1048576";
const MEMBER_LIMIT: &str = "max.broker.member.bytes=100000";

async fn has_metric(server: &Server, line: &str) {
    eventually(line, || async {
        let metrics = server.get("/metrics")?;
        if metrics.lines().any(|it| it == line) { Ok(()) } else { Err(metrics) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fetches_beyond_the_budget_are_answered_without_waiting_or_a_session() {
    const PARTITIONS: i32 = 500;
    let server = Server::start("", SMALL_BUDGET).await;
    server.create_topic("t", PARTITIONS).await;
    let entry =
        |partition| FetchPartition { partition, partition_max_bytes: 1000, ..Default::default() };
    let partitions = (0..PARTITIONS).map(entry).collect();
    let fetch = FetchRequest {
        max_wait_ms: 60_000,
        min_bytes: 1,
        session_epoch: 0,
        topics: vec![FetchTopic { topic: "t".into(), partitions, ..Default::default() }],
        ..Default::default()
    };
    let mut parked = server.kafka();
    parked.send(12, &fetch);
    has_metric(&server, "kontiki_clients_memory_bytes{pool=\"waiting_fetches\"} 144384").await;

    let mut others: Vec<Connection> = (0..20).map(|_| server.kafka()).collect();
    others.iter_mut().for_each(|consumer| consumer.send(12, &fetch));
    for consumer in &mut others {
        let response = consumer.receive::<FetchRequest>(12);
        let answered = response.responses[0].partitions.iter().filter(|it| it.error_code == 0);
        assert_eq!((response.error_code, response.session_id, answered.count()), (0, 0, 500));
    }
    server.logs(SMALL_BUDGET).await;

    assert_eq!(server.kafka().produce("t", 7, &batch(None)).offset(), Ok(0));
    for response in [parked.receive::<FetchRequest>(12), others[0].call(12, &fetch)] {
        let records = &response.responses[0].partitions[7].records;
        assert!(matches!(records, Records::Bytes(bytes) if !bytes.is_empty()), "{records:?}");
    }
    for pool in ["fetch", "waiting_fetches", "replies"] {
        has_metric(&server, &format!("kontiki_clients_memory_bytes{{pool=\"{pool}\"}} 0")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn wide_commits_take_turns_and_hold_up_no_narrow_one() {
    let server = Server::start("", &format!("{SMALL_BUDGET} offsets.topic.num.partitions=1")).await;
    server.create_topic("t", 200).await;
    let commit = |count: i32| {
        let entry =
            |partition_index| OffsetCommitPartition { partition_index, ..Default::default() };
        let partitions = (0..count).map(entry).collect();
        OffsetCommitRequest {
            group_id: "g".into(),
            generation_id_or_member_epoch: -1,
            topics: vec![OffsetCommitTopic { name: "t".into(), partitions, ..Default::default() }],
            ..Default::default()
        }
    };
    let code = |response: OffsetCommitResponse| response.topics[0].partitions[0].error_code;
    coordinated(&server, GROUP, |kafka| code(kafka.call(7, &commit(1)))).await;

    let (mut slow, mut waiting, wide) = (server.kafka(), server.kafka(), frame(7, 1, &commit(200)));
    slow.stream.write_all(&wide[..100]).expect("sent");
    has_metric(&server, "kontiki_clients_memory_bytes{pool=\"commit\"} 16384").await;
    waiting.send(7, &commit(200));
    server.logs(SMALL_BUDGET).await;
    assert_eq!(code(server.kafka().call(7, &commit(1))), 0);

    slow.stream.write_all(&wide[100..]).expect("sent");
    for kafka in [&mut slow, &mut waiting] {
        assert_eq!(code(kafka.receive::<OffsetCommitRequest>(7)), 0);
    }
    has_metric(&server, "kontiki_clients_memory_bytes{pool=\"commit\"} 0").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_descriptions_take_turns_and_an_oversized_one_names_the_limit() {
    let server = Server::start("", SMALL_BUDGET).await;
    let group = |number| DescribeConfigsResource {
        resource_type: RESOURCE_GROUP,
        resource_name: format!("group-{number}").into(),
        configuration_keys: None,
    };
    let describe =
        DescribeConfigsRequest { resources: (0..600).map(group).collect(), ..Default::default() };
    let mut admins: Vec<Connection> = (0..4).map(|_| server.kafka()).collect();
    admins.iter_mut().for_each(|admin| admin.send(4, &describe));
    std::thread::scope(|scope| {
        for admin in &mut admins {
            scope.spawn(|| {
                let results = admin.receive::<DescribeConfigsRequest>(4).results;
                let (first, last) = (&results[0], &results[599]);
                assert_eq!((first.error_code, first.configs.is_empty()), (0, false));
                assert_eq!(last.error_code, ErrorCode::RequestTimedOut.code());
                assert!(last.error_message.as_ref().is_some_and(|it| it.contains(SMALL_BUDGET)));
            });
        }
    });
    has_metric(&server, "kontiki_clients_memory_bytes{pool=\"admin\"} 0").await;
}

/// Joins a new group whose type, one of four, is selected by `kind`. Returns the response's error code and message,
/// if any.
fn join(kafka: &mut Connection, kind: usize, number: usize) -> (i16, Option<Text>) {
    join_as(kafka, kind, format!("{kind}-{number}").into(), "member".into())
}

pub(super) fn join_as(
    kafka: &mut Connection,
    kind: usize,
    group_id: Text,
    member_id: Text,
) -> (i16, Option<Text>) {
    let topics: Vec<Text> = (0..20).map(|topic| format!("topic-{topic}").into()).collect();
    match kind {
        0 => {
            let request = ConsumerGroupHeartbeatRequest {
                group_id,
                member_id,
                rebalance_timeout_ms: 10_000,
                subscribed_topic_names: Some(topics),
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            };
            let response = kafka.call(1, &request);
            (response.error_code, response.error_message)
        }
        1 => {
            let subscribed_topic_names = Some(topics);
            let request = ShareGroupHeartbeatRequest {
                group_id,
                member_id,
                subscribed_topic_names,
                ..Default::default()
            };
            let response = kafka.call(1, &request);
            (response.error_code, response.error_message)
        }
        2 => {
            let subtopologies = vec![StreamsSubtopology {
                subtopology_id: "0".into(),
                source_topics: topics,
                ..Default::default()
            }];
            let request = StreamsGroupHeartbeatRequest {
                group_id,
                member_id,
                rebalance_timeout_ms: 10_000,
                topology: Nullable(Some(StreamsTopology { epoch: 0, subtopologies })),
                active_tasks: Some(Vec::new()),
                standby_tasks: Some(Vec::new()),
                warmup_tasks: Some(Vec::new()),
                process_id: Some("process".into()),
                ..Default::default()
            };
            let response = kafka.call(0, &request);
            (response.error_code, response.error_message)
        }
        _ => {
            let protocol =
                JoinGroupProtocol { name: "range".into(), metadata: vec![0; 4000].into() };
            let request = JoinGroupRequest {
                group_id,
                group_instance_id: Some(member_id),
                session_timeout_ms: 60_000,
                protocol_type: "other".into(),
                protocols: vec![protocol],
                ..Default::default()
            };
            (kafka.call(5, &request).error_code, None)
        }
    }
}

async fn members_are_limited(kind: usize) {
    let settings = "offsets.topic.num.partitions=1 group.initial.rebalance.delay.ms=0";
    let mut server = Server::start("", &format!("{MEMBER_LIMIT} {settings}")).await;
    assert_eq!(coordinated(&server, GROUP, |kafka| join(kafka, kind, 0).0).await, ErrorCode::None);
    let mut kafka = server.kafka();
    let mut joins = (1..100).map(|number| join(&mut kafka, kind, number));
    let (code, message) = joins.find(|(code, _)| *code != 0).expect("a member is refused");
    assert_eq!(code, CoordinatorLoadInProgress.code());
    assert!(message.as_ref().is_none_or(|it| it.contains(MEMBER_LIMIT)), "{message:?}");
    server.logs(MEMBER_LIMIT).await;
    assert_eq!(join(&mut kafka, kind, 0).0, 0, "a member may join again");

    // The classic members have not synced, so they are not stored.
    if kind < 3 {
        server.set("max.broker.member.bytes=1");
        server.restart("").await;
        let rejoined = coordinated(&server, GROUP, |kafka| join(kafka, kind, 0).0).await;
        assert_eq!(rejoined, ErrorCode::None);
        assert_eq!(join(&mut server.kafka(), kind, 100).0, CoordinatorLoadInProgress.code());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_group_members_are_limited() {
    members_are_limited(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn share_group_members_are_limited() {
    members_are_limited(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_group_members_are_limited() {
    members_are_limited(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn classic_group_members_are_limited() {
    members_are_limited(3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_session_counts_as_member_memory_until_its_connection_ends() {
    let server = Server::start("", MEMBER_LIMIT).await;
    let open = |member: &'static str| {
        let entry = |partition_index| SharePartitionAcknowledgements {
            partition_index,
            ..Default::default()
        };
        let topic = ShareTopic { partitions: (0..600).map(entry).collect(), ..Default::default() };
        ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(member.into()),
            topics: vec![topic],
            ..Default::default()
        }
    };
    let mut first = server.kafka();
    assert_eq!(first.call(1, &open("a")).error_code, 0);
    let refused = server.kafka().call(1, &open("b"));
    assert_eq!(refused.error_code, ErrorCode::ShareSessionLimitReached.code());
    assert!(refused.error_message.is_some_and(|it| it.contains(MEMBER_LIMIT)));
    drop(first);
    server.uses("max.broker.member.bytes", 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_transactions_wait_for_room_while_open_ones_finish() {
    const LIMIT: &str = "max.broker.transaction.partitions";
    let settings = format!("{LIMIT}=8 transaction.state.log.num.partitions=1");
    let mut server = Server::start("", &settings).await;
    server.create_topic("t", 10).await;
    let init = |id: &'static str| InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    coordinated(&server, TRANSACTION, |kafka| kafka.call(4, &init("a")).error_code).await;
    let [a, b] = ["a", "b"].map(|id| (id, server.kafka().call(4, &init(id))));
    let add =
        |server: &Server, (id, producer): &(&'static str, InitProducerIdResponse), count: i32| {
            let topic = NamedPartitions { name: "t".into(), partitions: (0..count).collect() };
            let request = AddPartitionsToTxnRequest {
                v3_and_below_transactional_id: (*id).into(),
                v3_and_below_producer_id: producer.producer_id,
                v3_and_below_producer_epoch: producer.producer_epoch,
                v3_and_below_topics: vec![topic],
                ..Default::default()
            };
            let topics = server.kafka().call(3, &request).results_by_topic_v3_and_below;
            ErrorCode::from_code(topics[0].results_by_partition[0].partition_error_code)
        };
    let added = [add(&server, &a, 8), add(&server, &b, 1), add(&server, &a, 10)];
    assert_eq!(added, [ErrorCode::None, CoordinatorLoadInProgress, ErrorCode::None]);
    server.logs(&format!("{LIMIT}=8")).await;

    server.restart("").await;
    server.uses(LIMIT, 10).await;
    let end = EndTxnRequest {
        transactional_id: "a".into(),
        producer_id: a.1.producer_id,
        producer_epoch: a.1.producer_epoch,
        committed: true,
    };
    let ended = coordinated(&server, TRANSACTION, |kafka| kafka.call(3, &end).error_code).await;
    assert_eq!(ended, ErrorCode::None);
    server.uses(LIMIT, 0).await;
    assert_eq!(add(&server, &b, 1), ErrorCode::None);
}
