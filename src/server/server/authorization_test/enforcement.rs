//! Tests that ACLs are enforced after a revocation and during start-up, and cannot be bypassed by
//! indirect requests.

use futures_util::FutureExt;

use super::site::{ANONYMOUS, allow, any_acl, deny, fetch};
use super::*;
use crate::broker::{FetchPartition, FetchQuery, ProduceQuery};
use crate::controller::{ConfigChange, ConfigOperation, ControllerCall, ControllerRequest};
use crate::protocol::kafka::{AclCreation, DescribeAclsRequest, FetchRequest, Records};
use crate::protocol::native::{ImportReply, ImportRequest};
use crate::service::AclOperation::*;
use crate::types::{ConfigResource, LeaderEpoch, TopicIdPartition};

#[tokio::test]
async fn a_starting_node_serves_only_super_users_and_denies_no_one() {
    let (mut fixture, authorizer) = Fixture::starting().await;
    fixture.site().create_topic().await;
    fixture.site().set_acls(vec![allow("*", (Read, TOPIC))]).await;
    let request = fetch(fixture.site().topic_id);
    fixture.log_in(ANONYMOUS);
    fixture.kafka(12, &request).await;
    assert!(fixture.site().take_closed());
    let native = native::ask(&fixture, Kind::ClientFetch).await;
    assert!(native.starts_with("Err") && !native.contains("Authorization"), "{native}");
    authorizer.follow(fixture.nodes.images());
    assert_eq!(codes(fixture.kafka(12, &request).await), [0, 0]);
}

#[tokio::test]
async fn a_revocation_reaches_an_open_fetch_session() {
    let mut fixture = Fixture::secured().await;
    let site = fixture.site();
    site.create_topic().await;
    site.set_acls(vec![allow("allowed", (Read, TOPIC))]).await;
    let mut stream = site.connect("allowed").await;
    let open = FetchRequest { session_epoch: 0, ..fetch(site.topic_id) };
    let opened = exchange(&mut stream, 13, &open).await.unwrap();
    assert_eq!(codes(&opened), [0, 0]);
    site.set_acls(Vec::new()).await;
    let next = message!(FetchRequest, session_id: opened.session_id, session_epoch: 1);
    assert_eq!(codes(exchange(&mut stream, 13, &next).await), [0, 29]);
}

#[tokio::test]
async fn a_waiting_fetch_gets_no_record_that_is_written_after_a_revocation() {
    let (fixture, context) = (Fixture::start().await, RequestContext::for_test());
    let partition = TopicIdPartition { topic_id: fixture.topic("t").await, partition: 0 };
    let entries = vec![FetchPartition {
        partition,
        leader_epoch: LeaderEpoch::NONE,
        last_fetched_epoch: LeaderEpoch::NONE,
        fetch_offset: 0,
        bytes_max: 1000,
    }];
    let query =
        FetchQuery { wait: DEADLINE, bytes_min: 1, bytes_max: 1000, entries, ..Default::default() };
    let mut waiting = Box::pin(fixture.service.fetch(&context, query));
    assert!(waiting.as_mut().now_or_never().is_none());
    fixture.grant(&[]);
    fixture
        .broker()
        .produce(ProduceQuery::new(vec![(partition, batch("secret"))], 1, DEADLINE))
        .await;
    assert_eq!(waiting.await[0].as_ref().err().map(|it| it.code.code()), Some(29));
}

#[tokio::test]
async fn a_regex_subscription_follows_the_acls_of_its_own_member() {
    let mut fixture = Fixture::secured().await;
    let (t, u) = (fixture.topic("t").await, fixture.topic("u").await);
    let at_once = ConfigOperation::Set("0".to_owned());
    let operations = vec![("consumer.assignment.interval.ms".to_owned(), at_once)];
    let changes = vec![ConfigChange { resource: ConfigResource::Group("g".into()), operations }];
    let alter = ControllerRequest::AlterConfigs { changes, validate_only: false };
    fixture.broker().admin(ControllerCall::new("", alter), DEADLINE).await.unwrap();
    fixture.site().set_acls(vec![allow("*", (Read, GROUP)), allow("allowed", (Read, TOPIC))]).await;
    let assigned = async |fixture: &mut Fixture| {
        let mut topics = Vec::new();
        // The member without permissions is the first to see each change.
        for (user, regex) in [("stranger", ".*"), ("allowed", "[a-z]")] {
            fixture.log_in(user);
            let join = message!(
                ConsumerGroupHeartbeatRequest,
                group_id: "g".into(),
                member_id: user.into(),
                rebalance_timeout_ms: 60_000,
                subscribed_topic_regex: Some(regex.into()),
                topic_partitions: Some(Vec::new()),
            );
            topics = fixture.kafka(1, &join).await.assignment.0.unwrap().topic_partitions;
        }
        BTreeSet::from_iter(topics.iter().map(|it| it.topic_id))
    };
    assert_eq!(assigned(&mut fixture).await, [t].into());
    fixture.site().add_acls(vec![allow("allowed", (Read, Resource::Topic("u")))]).await;
    assert_eq!(assigned(&mut fixture).await, [t, u].into());
    fixture.site().add_acls(vec![deny("allowed", (All, TOPIC))]).await;
    assert_eq!(assigned(&mut fixture).await, [u].into());
}

#[tokio::test]
async fn a_member_that_is_assigned_a_hidden_topic_gets_an_error_until_it_is_allowed() {
    let mut fixture = Fixture::secured().await;
    let t = fixture.topic("t").await;
    fixture.site().set_acls(vec![allow("*", (Read, GROUP)), allow("allowed", (Read, TOPIC))]).await;
    let heartbeat = |member_epoch: i32| {
        message!(
            ConsumerGroupHeartbeatRequest,
            group_id: "g".into(),
            member_id: "member".into(),
            member_epoch: member_epoch,
            rebalance_timeout_ms: 60_000,
            subscribed_topic_regex: Some("t".into()),
            topic_partitions: Some(Vec::new()),
        )
    };
    // Two principals behind one member give the same state as two members with one expression.
    fixture.log_in("allowed");
    let again = heartbeat(fixture.kafka(1, &heartbeat(0)).await.member_epoch);
    fixture.log_in("stranger");
    let refused = fixture.kafka(1, &again).await;
    assert_eq!((refused.error_code, refused.assignment.0), (29, None));
    fixture.site().add_acls(vec![allow("stranger", (Read, TOPIC))]).await;
    let assigned = fixture.kafka(1, &again).await.assignment.0.unwrap().topic_partitions;
    assert_eq!(Vec::from_iter(assigned.iter().map(|it| it.topic_id)), [t]);
}

#[tokio::test]
async fn a_streams_member_creates_internal_topics_only_with_its_own_permissions() {
    use crate::protocol::kafka::Nullable;

    let mut fixture = Fixture::secured().await;
    fixture.topic("t").await;
    fixture.site().wait_for_coordinators().await;
    let log = Resource::Topic("log");
    let acls = [("*", (Read, GROUP)), ("*", (Read, TOPIC)), ("allowed", (Read, log))];
    fixture.site().set_acls(acls.map(|(user, permission)| allow(user, permission)).into()).await;
    let subtopology = message!(
        StreamsSubtopology,
        source_topics: vec!["t".into()],
        state_changelog_topics: vec![message!(StreamsTopicInfo, name: "log".into())],
    );
    let join = message!(
        StreamsGroupHeartbeatRequest,
        group_id: "g".into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 60_000,
        topology: Nullable(Some(message!(StreamsTopology, subtopologies: vec![subtopology]))),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
    );
    fixture.log_in("allowed");
    let status = async |fixture: &Fixture| format!("{:?}", fixture.kafka(1, &join).await.status);
    assert!(status(&fixture).await.contains("not authorized to create log"));
    fixture.site().add_acls(vec![allow("allowed", (Create, log))]).await;
    assert!(status(&fixture).await.contains("Internal topics are missing: log\""));
    assert!(!status(&fixture).await.contains("missing"));

    let describe = message!(StreamsGroupDescribeRequest, group_ids: vec!["g".into()]);
    assert_eq!(codes(fixture.kafka(1, &describe).await), [0]);
    fixture.log_in("stranger");
    let hidden = fixture.kafka(1, &describe).await;
    assert!(!format!("{hidden:?}").contains("log\""));
    assert_eq!(codes(hidden), [29]);
}

#[tokio::test]
async fn a_request_without_items_stores_no_answer() {
    use crate::controller::{ControllerReply, Refusal};
    let fixture = Fixture::start().await;
    fixture.grant(&[]);
    for request in [
        ControllerRequest::CreateTopics { topics: Vec::new(), validate_only: false },
        ControllerRequest::CreatePartitions { topics: Vec::new(), validate_only: false },
        ControllerRequest::DeleteTopics { topics: Vec::new() },
        ControllerRequest::AlterConfigs { changes: Vec::new(), validate_only: false },
        ControllerRequest::read_barrier(),
    ] {
        let once = Some(crate::types::random::uuid());
        let call = ControllerCall { once, ..ControllerCall::new("", request) };
        let reply: Result<ControllerReply, Refusal> =
            fixture.native(Kind::Controller, call, &[]).await.unwrap();
        reply.unwrap();
    }
    assert_eq!(fixture.broker().image().answers.len(), 0);
}

#[tokio::test]
async fn a_name_collision_reveals_only_a_topic_that_may_be_described() {
    let fixture = Fixture::start().await;
    fixture.topic("a.b").await;
    let create =
        message!(CreateTopicsRequest, topics: vec![message!(CreatableTopic, name: "a_b".into())]);
    for visible in ["a.b", "other"] {
        fixture.grant(&[(Create, CLUSTER), (Describe, Resource::Topic(visible))]);
        let refused = fixture.kafka(4, &create).await.topics.remove(0);
        assert_eq!(refused.error_code, 17);
        assert_eq!(refused.error_message.unwrap().contains("a.b"), visible == "a.b");
    }
}

#[tokio::test]
async fn a_transactional_batch_cannot_hide_behind_a_plain_one() {
    let fixture = Fixture::start().await;
    let partition = TopicIdPartition { topic_id: fixture.topic("t").await, partition: 0 };
    let (mut both, mut second) = (batch("value"), transactional_batch());
    crate::record::assign_offset(&mut second, 1, LeaderEpoch(0));
    both.extend(second);
    fixture.grant(&[(Write, TOPIC), (Alter, TOPIC)]);
    let data = message!(ProducePartition, records: Records::Bytes(both.clone()));
    let topic = message!(ProduceTopic, name: "t".into(), partition_data: vec![data]);
    let produce = message!(ProduceRequest, acks: 1, topic_data: vec![topic]);
    assert_eq!(codes(fixture.kafka(9, &produce).await), [87]);
    let import = async || {
        let request = ImportRequest { partition, expected_end: 0, timeout_ms: 60_000 };
        let reply: ImportReply = fixture.native(Kind::ClientImport, request, &both).await.unwrap();
        reply.result.err().map(|it| it.code.code())
    };
    assert_eq!(import().await, Some(31));
    fixture.grant(&[(Write, TOPIC), (Alter, TOPIC), (Alter, CLUSTER)]);
    assert_eq!(import().await, None);
}

#[tokio::test]
async fn no_permission_or_client_id_writes_to_an_internal_topic() {
    let fixture = Fixture::start().await;
    fixture.load_coordinators().await;
    let service = &fixture.service;
    let context = RequestContext::for_test().with_client_id(Some("__admin_client".into()));
    for topic in [InternalTopic::ConsumerOffsets, InternalTopic::TransactionState] {
        let partition =
            TopicIdPartition { topic_id: fixture.topic(topic.name()).await, partition: 0 };
        let import = ImportRequest { partition, expected_end: 0, timeout_ms: 0 };
        let errors = [
            service
                .produce(&context, vec![(partition, batch("a"))], 1, DEADLINE)
                .await
                .remove(0)
                .err(),
            service.import(&context, import, batch("a")).await.err(),
            service.delete_records(&context, vec![(partition, 0)], DEADLINE).await.remove(0).err(),
        ];
        assert_eq!(errors.map(|it| it.unwrap().code.code()), [17; 3]);
    }
}

#[tokio::test]
async fn an_unknown_number_in_an_acl_request_fails_only_its_item() {
    let fixture = Fixture::secured().await;
    let valid = allow("a", (Read, TOPIC));
    let creations = vec![AclCreation { operation: 1, ..valid.clone() }, valid];
    assert_eq!(
        codes(fixture.kafka(3, &message!(CreateAclsRequest, creations: creations)).await),
        [42, 0]
    );
    let unknown = DescribeAclsRequest { resource_type_filter: 0, ..any_acl() };
    assert_eq!(codes(fixture.kafka(3, &unknown).await), [42]);
    assert_eq!(
        codes(fixture.kafka(3, &message!(DeleteAclsRequest, filters: vec![unknown])).await),
        [42]
    );
    assert_eq!(fixture.kafka(3, &any_acl()).await.resources.len(), 1);
}
