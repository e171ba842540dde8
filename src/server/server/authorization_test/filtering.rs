//! Tests that listings omit the resources that the caller may not describe, and that a denied item does not
//! affect the rest of its request.

use super::*;
use crate::protocol::kafka::Text;
use crate::protocol::native::{MetadataReply, MetadataRequest};
use crate::service::AclOperation::*;

const TOPICS: [&str; 2] = ["secret", "t"];

/// Starts a broker with two topics, two groups with offsets for both topics, and two transactions that span
/// both topics. One topic, one group and one transactional id are named `secret`.
async fn populated() -> Fixture {
    let fixture = Fixture::start().await;
    fixture.load_coordinators().await;
    for topic in TOPICS {
        fixture.topic(topic).await;
    }
    for (group, id) in [("g", "x"), ("secret", "secret")] {
        assert_eq!(commit(&fixture, group, 5).await, [0, 0]);
        let broker = fixture.broker();
        let producer = broker.init_transactional_producer(id.into(), 600_000, None).await.unwrap();
        let partitions =
            TOPICS.map(|it| crate::types::TopicPartition { topic: it.into(), partition: 0 });
        broker.add_to_transaction(id.into(), producer, partitions.to_vec(), 0).await.unwrap();
    }
    fixture
}

async fn commit(fixture: &Fixture, group: &'static str, offset: i64) -> Vec<i16> {
    let row = || vec![message!(OffsetCommitPartition, committed_offset: offset)];
    let topics = TOPICS.map(|it| message!(OffsetCommitTopic, name: it.into(), partitions: row()));
    let request = message!(OffsetCommitRequest, group_id: group.into(), topics: topics.to_vec());
    codes(fixture.kafka(8, &request).await)
}

/// Sends every listing request. Returns each response as text, with a name that it must contain for a caller
/// who may describe topic `t`, group `g` and transactional id `x`.
async fn listings(fixture: &Fixture) -> Vec<(String, &'static str)> {
    macro_rules! list {
        ($version:expr, $($fields:tt)*) => { format!("{:?}", fixture.kafka($version, &message!($($fields)*)).await) };
    }
    let all = MetadataRequest { topics: None };
    let native: MetadataReply = fixture.native(Kind::ClientMetadata, all, &[]).await.unwrap();
    vec![
        (list!(12, MetadataRequest), "t"),
        (list!(0, DescribeTopicPartitionsRequest), "t"),
        (list!(4, ListGroupsRequest), "g"),
        (list!(0, ListTransactionsRequest), "x"),
        (list!(7, OffsetFetchRequest, group_id: "g".into(), topics: None), "t"),
        (list!(0, DescribeTransactionsRequest, transactional_ids: vec!["x".into()]), "t"),
        (format!("{native:?}"), "t"),
        (format!("{:?}", fixture.service.visible_image(&RequestContext::for_test())), "t"),
    ]
}

#[tokio::test]
async fn listings_show_only_what_may_be_described() {
    let fixture = populated().await;
    for (listing, _) in listings(&fixture).await {
        assert!(listing.contains("secret"), "{listing}");
    }
    fixture.grant(&[(Describe, TOPIC), (Describe, GROUP), (Describe, TRANSACTION)]);
    for (listing, visible) in listings(&fixture).await {
        assert!(
            listing.contains(&format!("{visible:?}")) && !listing.contains("secret"),
            "{listing}"
        );
    }
    fixture.grant(&[(Describe, CLUSTER)]);
    assert_eq!(fixture.kafka(4, &message!(ListGroupsRequest)).await.groups.len(), 2);
}

#[tokio::test]
async fn offsets_of_a_denied_topic_are_neither_read_nor_changed() {
    let fixture = populated().await;
    let allowed =
        [(Read, GROUP), (Delete, GROUP), (Describe, GROUP), (Read, TOPIC), (Describe, TOPIC)];
    let fetch = async || {
        let topic = |name: &'static str| message!(TopicIndexes, name: name.into(), partition_indexes: vec![0]);
        let topics = Some(TOPICS.map(topic).to_vec());
        let request = message!(OffsetFetchRequest, group_id: "g".into(), topics: topics);
        let rows = fixture.kafka(7, &request).await.topics.into_iter().flat_map(|it| it.partitions);
        rows.map(|it| (it.error_code, it.committed_offset)).collect::<Vec<_>>()
    };
    fixture.grant(&allowed);
    assert_eq!(commit(&fixture, "g", 6).await, [29, 0]);
    assert_eq!(fetch().await, [(29, -1), (0, 6)]);

    let row = || vec![message!(OffsetDeletePartition)];
    let topics = TOPICS.map(|it| message!(OffsetDeleteTopic, name: it.into(), partitions: row()));
    let delete = message!(OffsetDeleteRequest, group_id: "g".into(), topics: topics.to_vec());
    assert_eq!(codes(fixture.kafka(0, &delete).await), [0, 29, 0]);
    *fixture.grants.granted.lock() = None;
    assert_eq!(fetch().await, [(0, 5), (0, -1)]);
}

#[tokio::test]
async fn a_pattern_subscription_reveals_no_denied_topic() {
    let fixture = populated().await;
    fixture.grant(&[(Read, GROUP), (Describe, GROUP), (Describe, TOPIC)]);
    let join = message!(
        ConsumerGroupHeartbeatRequest,
        group_id: "g".into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some("[a-z]+".into()),
        topic_partitions: Some(Vec::new()),
    );
    let assigned = fixture.kafka(1, &join).await.assignment.0.unwrap().topic_partitions;
    assert_eq!(Vec::from_iter(assigned.iter().map(|it| it.topic_id)), [fixture.topic("t").await]);
    let describe = message!(ConsumerGroupDescribeRequest, group_ids: vec!["g".into()]);
    assert_eq!(codes(fixture.kafka(1, &describe).await), [0]);
    fixture.grant(&[(Describe, GROUP)]);
    assert_eq!(codes(fixture.kafka(1, &describe).await), [29]);
}

#[tokio::test]
async fn topics_are_created_and_deleted_one_by_one() {
    let fixture = Fixture::start().await;
    fixture.topic("secret").await;
    let names =
        || Vec::from_iter(fixture.broker().image().topic_ids.keys().map(|it| it.to_string()));
    let asked = ["secret", "missing", "visible", "t"].map(Text::from);
    let visible = (Describe, Resource::Topic("visible"));
    fixture.grant(&[visible, (Describe, TOPIC), (Create, TOPIC), (Delete, TOPIC)]);

    let topics = asked.clone().map(|it| message!(MetadataRequestTopic, name: Some(it))).to_vec();
    let mut request = message!(MetadataRequest, topics: Some(topics));
    request.include_topic_authorized_operations = true;
    let topics = fixture.kafka(12, &request).await.topics;
    assert_eq!(Vec::from_iter(topics.iter().map(|it| it.error_code)), [29, 29, 29, 0]);
    assert_eq!(topics[3].topic_authorized_operations, 0b1_0110_0000);
    assert_eq!(names(), TOPICS);

    let delete = message!(DeleteTopicsRequest, topic_names: asked.to_vec());
    assert_eq!(codes(fixture.kafka(5, &delete).await), [29, 29, 3, 0]);
    assert_eq!(names(), ["secret"]);

    // Create on the cluster covers every topic, but does not show its configs.
    fixture.grant(&[(Create, CLUSTER)]);
    let topic =
        message!(CreatableTopic, name: "t".into(), num_partitions: 1, replication_factor: 1);
    let create = message!(CreateTopicsRequest, topics: vec![topic]);
    assert_eq!(codes(fixture.kafka(7, &create).await), [0, 29]);
    assert_eq!(names(), TOPICS);
}
