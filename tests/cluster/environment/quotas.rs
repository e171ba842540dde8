//! Tests the limits on the numbers of partitions, groups, offsets, producer ids and transactional
//! ids.

use kontiki::client::{self, NewTopic};
use kontiki_protocol::protocol::ErrorCode::{self, PolicyViolation};
use kontiki_protocol::protocol::kafka::{
    ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, FindCoordinatorRequest,
    InitProducerIdRequest, JoinGroupRequest, MetadataRequest, MetadataRequestTopic,
    OffsetCommitPartition, OffsetCommitRequest, OffsetCommitTopic,
};

use super::memory::join_as;
use super::server::Server;
use super::wire::batch;
use crate::harness::eventually;
use crate::harness::kafka::Connection;

const OK: ErrorCode = ErrorCode::None;
pub(super) const GROUP: i8 = 0;
pub(super) const TRANSACTION: i8 = 1;

fn assert_refused<T: std::fmt::Debug>(result: Result<T, client::Error>, limit: &str) {
    let error = format!("{:?}", result.expect_err("over the limit"));
    assert!(error.contains("PolicyViolation") && error.contains(limit), "{error}");
}

/// Repeats the request `ask` until the coordinator is loaded, and returns the resulting error code.
pub(super) async fn coordinated(
    server: &Server,
    key_type: i8,
    ask: impl Fn(&mut Connection) -> i16,
) -> ErrorCode {
    eventually("the coordinator answers", || async {
        let mut kafka = server.kafka();
        kafka.call(3, &FindCoordinatorRequest { key: "a".into(), key_type, ..Default::default() });
        match ErrorCode::from_code(ask(&mut kafka)) {
            code @ (ErrorCode::NotCoordinator
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::CoordinatorNotAvailable) => Err(code.name().to_owned()),
            code => Ok(code),
        }
    })
    .await
}

async fn commit(
    server: &Server,
    group: &'static str,
    partition_index: i32,
    metadata_size: usize,
) -> ErrorCode {
    let committed_metadata = Some("m".repeat(metadata_size).into());
    let partitions =
        vec![OffsetCommitPartition { partition_index, committed_metadata, ..Default::default() }];
    let topics = vec![OffsetCommitTopic { name: "t".into(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
    coordinated(server, GROUP, |kafka| kafka.call(8, &request).topics[0].partitions[0].error_code)
        .await
}

async fn init(server: &Server, id: &'static str) -> ErrorCode {
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    };
    coordinated(server, TRANSACTION, |kafka| kafka.call(4, &request).error_code).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_partition_limit_follows_the_memory_limit() {
    let limit = "ulimit -d 262144";
    let mut server = Server::start(limit, "num.io.threads=2").await;
    server.create_topic("a", 9000).await;
    let admin = server.client().await.admin();
    assert_refused(
        admin.create_topic(NewTopic::new("b").partitions(9000)).await,
        "max.partitions=10240",
    );
    server.restart(limit).await;
    server.uses("max.partitions", 9000).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_way_to_add_partitions_is_limited_except_internal_topics() {
    let mut server = Server::start("", "max.partitions=5 auto.create.topics.enable=true").await;
    server.create_topic("t", 3).await;
    let admin = server.client().await.admin();
    assert_refused(admin.check_topic(NewTopic::new("u").partitions(3)).await, "max.partitions=5");
    assert_refused(admin.create_partitions("t", 6, false).await, "max.partitions=5");
    admin.create_partitions("t", 4, false).await.expect("it fits");
    let topics = ["u", "v"]
        .map(|name| MetadataRequestTopic { name: Some(name.into()), ..Default::default() });
    let request = MetadataRequest { topics: Some(topics.into()), ..Default::default() };
    let topics = server.kafka().call(9, &request).topics;
    assert_eq!([topics[0].error_code, topics[1].error_code], [0, PolicyViolation.code()]);

    server.set("max.partitions=2");
    server.restart("").await;
    assert_eq!((commit(&server, "a", 0, 0).await, init(&server, "a").await), (OK, OK));
    server.uses("max.partitions", 5).await;
    server.client().await.admin().delete_topic("t").await.expect("deleted");
    server.create_topic("v", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_smallest_broker_limits_the_partitions_of_the_cluster() {
    let mut servers = Server::three("");
    servers[2].set("max.partitions=4");
    servers.iter_mut().for_each(|server| server.launch(""));
    for server in &servers {
        server.ready().await;
    }
    let created =
        servers[0].client().await.admin().create_topic(NewTopic::new("t").partitions(5)).await;
    assert_refused(created, "max.partitions=4 of broker 3");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_groups_and_offsets_are_refused_while_existing_ones_work() {
    let mut server = Server::start("", "max.broker.groups=2 max.broker.group.offsets=3").await;
    server.create_topic("t", 3).await;
    for (group, partition, metadata_size, code) in [
        ("a", 0, 0, OK),
        ("b", 0, 0, OK),
        ("c", 0, 0, PolicyViolation),
        ("a", 1, 0, OK),
        ("a", 2, 0, PolicyViolation),
        ("a", 1, 100, OK),
        ("a", 1, 4000, PolicyViolation),
    ] {
        assert_eq!(
            commit(&server, group, partition, metadata_size).await,
            code,
            "{group} {partition}"
        );
    }
    let join =
        JoinGroupRequest { group_id: "c".into(), session_timeout_ms: 10_000, ..Default::default() };
    assert_eq!(server.kafka().call(5, &join).error_code, PolicyViolation.code());
    let heartbeat = ConsumerGroupHeartbeatRequest {
        group_id: "c".into(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let message = server.kafka().call(0, &heartbeat).error_message.expect("refused");
    assert!(message.contains("max.broker.groups=2"), "{message}");
    server.logs("max.broker.group.offsets=3").await;

    server.set("max.broker.group.offsets=2");
    server.restart("").await;
    server.uses("max.broker.group.offsets", 3).await;
    assert_eq!(commit(&server, "a", 1, 0).await, OK);
    server.kafka().call(2, &DeleteGroupsRequest { groups_names: vec!["a".into()] });
    server.uses("max.broker.groups", 1).await;
    server.uses("max.broker.group.offsets", 1).await;
    assert_eq!(commit(&server, "c", 0, 0).await, OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_transactional_ids_are_refused_until_others_expire() {
    let mut server = Server::start("", "max.broker.transactional.ids=2").await;
    for (id, code) in [("a", OK), ("b", OK), ("c", PolicyViolation), ("a", OK)] {
        assert_eq!(init(&server, id).await, code, "{id}");
    }
    server.logs("max.broker.transactional.ids=2").await;
    server.set("transactional.id.expiration.ms=1");
    server.restart("").await;
    assert_eq!((init(&server, "a").await, init(&server, "b").await), (OK, OK));
    server.uses("max.broker.transactional.ids", 0).await;
    assert_eq!(init(&server, "c").await, OK);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_producer_ids_are_refused_until_others_expire() {
    let mut server = Server::start("", "max.broker.producer.ids=2").await;
    server.create_topic("t", 2).await;
    for (partition, producer, result, used) in [
        (0, Some((1, 0)), Ok(0), 1),
        (0, Some((2, 0)), Ok(1), 2),
        (0, Some((3, 0)), Err(PolicyViolation), 2),
        (0, Some((3, 7)), Err(PolicyViolation), 2),
        (1, Some((1, 0)), Err(PolicyViolation), 2),
        (0, Some((1, 0)), Ok(0), 2),
        (0, Some((1, 1)), Ok(2), 2),
        (0, None, Ok(3), 2),
    ] {
        assert_eq!(
            server.kafka().produce("t", partition, &batch(producer)).offset(),
            result,
            "{producer:?}"
        );
        server.uses("max.broker.producer.ids", used).await;
    }
    server.restart("").await;
    server.uses("max.broker.producer.ids", 2).await;

    // The partition that holds the expired producers gets no more writes.
    server.set("producer.id.expiration.ms=1");
    server.restart("").await;
    for id in 0..3 {
        let write = || server.kafka().produce("t", 1, &batch(Some((id, 0)))).offset();
        let written =
            eventually("there is room", || async { write().map_err(|it| it.name().into()) });
        assert_eq!(written.await, id);
    }
    server.uses("max.broker.producer.ids", 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_group_of_any_type_is_named_by_the_health_check() {
    let limits = ["consumer.", "share.", "streams.", ""].map(|it| format!("group.{it}max.size"));
    let settings = format!("{}=1 group.initial.rebalance.delay.ms=0", limits.join("=1 "));
    let server = Server::start("", &settings).await;
    for (kind, limit) in limits.iter().enumerate() {
        for (member, code) in [("first", OK), ("second", ErrorCode::GroupMaxSizeReached)] {
            let join =
                |kafka: &mut _| join_as(kafka, kind, format!("g{kind}").into(), member.into()).0;
            assert_eq!(coordinated(&server, GROUP, join).await, code, "{limit}");
        }
        let health = server.get("/v1/health").unwrap();
        assert!(health.contains(&format!("group g{kind} has reached {limit}")), "{health}");
    }
}
