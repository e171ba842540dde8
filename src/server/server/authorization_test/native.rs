//! The permissions of native requests, including every request to the controller.

use super::*;
use crate::codec::testing::{Sample, samples};
use crate::controller::envelope::Request as _;
use crate::controller::envelope::testing::PutNote;
use crate::controller::{ControllerCall, ControllerReply, ControllerRequest, Refusal};
use crate::metadata::Explanation;
use crate::protocol::ErrorCode;
use crate::protocol::native::*;
use crate::service::AclOperation::*;
use crate::types::{ConfigResource, LeaderEpoch, TopicIdPartition};

type Decided = Result<ControllerReply, Refusal>;

/// A call of every kind. The generated envelope of a numbered request is unreadable, so a real one takes its place.
fn calls() -> Vec<Sample<ControllerCall>> {
    let mut calls = samples::<ControllerCall>("call");
    for call in &mut calls {
        if let ControllerRequest::Numbered(_) = call.value.request {
            call.value.request = PutNote::new(1, "a").to_request();
        }
    }
    calls
}

#[tokio::test]
async fn every_frame_kind_needs_its_permissions_or_is_not_served() {
    let (fixture, mut secured) = (Fixture::start().await, Fixture::secured().await);
    for kind in (0..=u16::MAX).filter_map(Kind::from_number) {
        let needed: &[Permission] = match kind {
            // Filtered instead.
            Kind::ClientMetadata => continue,
            Kind::ClientProduce => &[(Write, TOPIC)],
            Kind::ClientImport => &[(Write, TOPIC), (Alter, TOPIC)],
            Kind::ClientFetch | Kind::ClientReadReplica => &[(Read, TOPIC)],
            Kind::ClientListOffsets | Kind::ClientExplain | Kind::ClientDescribeReplica => {
                &[(Describe, TOPIC)]
            }
            Kind::ClientDeleteRecords => &[(Delete, TOPIC)],
            Kind::ClientDescribeConfigs => &[(DescribeConfigs, TOPIC)],
            Kind::ClientInitProducerId => &[(IdempotentWrite, CLUSTER)],
            Kind::ClientQuorumStatus => &[(Describe, CLUSTER)],
            Kind::Controller | Kind::ClientMetadataLog => &[(Alter, CLUSTER)],
            _ => {
                let reply = fixture.native::<()>(kind, (), &[]).await;
                let is_refused = matches!(reply, Err(net::Error::Remote(WireError::Unexpected)));
                assert!(is_refused, "{kind:?} is served without a rule: {reply:?}");
                continue;
            }
        };
        for missing in needed {
            fixture.grant_except(needed, missing);
            let reply = ask(&fixture, kind).await;
            let expected = format!("{:?}", ErrorCode::from_code(denial(missing.1)));
            assert!(reply.contains(&expected), "{kind:?} without {missing:?}: {reply}");
        }
        fixture.grant(needed);
        let reply = ask(&fixture, kind).await;
        assert!(reply.starts_with("Ok") && !reply.contains("Authorization"), "{kind:?}: {reply}");

        secured.site().set_acls(site::acls_for(needed)).await;
        for user in
            [&[site::ANONYMOUS, "stranger", "allowed"], &site::DENIED[..needed.len()]].concat()
        {
            secured.log_in(user);
            let reply = ask(&secured, kind).await;
            let is_denied = reply.contains("AuthorizationFailed");
            assert_eq!(is_denied, user != "allowed", "{kind:?} as {user}: {reply}");
            assert!(is_denied || reply.starts_with("Ok"), "{kind:?}: {reply}");
        }
    }
}

#[tokio::test]
async fn controller_requests_are_denied_unless_an_acl_allows_them() {
    let mut fixture = Fixture::secured().await;
    let resources = [CLUSTER, Resource::Topic("*"), Resource::Group("*"), Resource::User("*")];
    let acls = resources.map(|it| {
        [
            site::allow("allowed", (All, it)),
            site::allow("denied0", (All, it)),
            site::deny("denied0", (All, it)),
        ]
    });
    fixture.site().set_acls(acls.concat()).await;
    for user in [site::ANONYMOUS, "denied0", "allowed"] {
        fixture.log_in(user);
        for sample in calls() {
            // The principal that a client claims counts for nothing.
            let call = ControllerCall::new("User:admin", sample.value.request);
            let reply: Decided = fixture.native(Kind::Controller, call, &[]).await.unwrap();
            let reply = format!("{reply:?}");
            let refused_anyway =
                ["only nodes", "UnknownTopicId", "RequestNotAllowed", "AuthDisabled"];
            if !refused_anyway.iter().any(|it| reply.contains(it)) {
                let is_denied = reply.contains("AuthorizationFailed");
                assert_eq!(is_denied, user != "allowed", "{} as {user}: {reply}", sample.label);
            }
        }
    }
}

pub(super) async fn ask(fixture: &Fixture, kind: Kind) -> String {
    let records = batch("value");
    let has_payload = matches!(kind, Kind::ClientProduce | Kind::ClientImport);
    let payload = if has_payload { &records[..] } else { &[] };
    macro_rules! send {
        ($request:expr, $reply:ty) => {
            format!("{:?}", fixture.native::<$reply>(kind, $request, payload).await)
        };
    }
    let topic_id = fixture.topic("t").await;
    let partition = TopicIdPartition { topic_id, partition: 0 };
    match kind {
        Kind::ClientProduce => send!(produce(&[topic_id], payload), ProduceReply),
        Kind::ClientImport => {
            send!(ImportRequest { partition, expected_end: 0, timeout_ms: 0 }, ImportReply)
        }
        Kind::ClientFetch => {
            let entries = vec![FetchEntry {
                topic_id,
                partition: 0,
                leader_epoch: LeaderEpoch::NONE,
                last_fetched_epoch: LeaderEpoch::NONE,
                fetch_offset: 0,
                bytes_max: 1,
            }];
            let request = FetchRequest {
                wait_ms: 0,
                bytes_min: 0,
                bytes_max: 1,
                committed_only: false,
                entries,
            };
            send!(request, FetchReply)
        }
        Kind::ClientReadReplica => {
            let request =
                ReadReplicaRequest { partition, from: 0, upper: 1, bytes_max: 1, with_bytes: true };
            send!(request, ReadReplicaReply)
        }
        Kind::ClientListOffsets => {
            let entries = vec![(topic_id, 0, OffsetQuery::Latest)];
            send!(ListOffsetsRequest { entries }, ListOffsetsReply)
        }
        Kind::ClientExplain => {
            send!(ExplainRequest { topic: "t".into(), partition: 0 }, Option<Explanation>)
        }
        Kind::ClientDescribeReplica => {
            send!(DescribeReplicaRequest { partition }, Result<ReplicaState, PartitionError>)
        }
        Kind::ClientDeleteRecords => {
            let entries = vec![(topic_id, 0, 0)];
            send!(DeleteRecordsRequest { timeout_ms: 0, entries }, DeleteRecordsReply)
        }
        Kind::ClientDescribeConfigs => {
            let resource = ConfigResource::Topic("t".into());
            send!(DescribeConfigsRequest { resource }, Result<Vec<ConfigView>, Refusal>)
        }
        Kind::ClientInitProducerId => {
            send!(InitProducerIdRequest, Result<InitProducerIdReply, Refusal>)
        }
        Kind::ClientMetadataLog => {
            let request = MetadataLogRequest { from: None, limit: 1, contains: String::new() };
            send!(request, Result<MetadataLogPage, Refusal>)
        }
        Kind::ClientQuorumStatus => send!(QuorumStatusRequest, QuorumStatus),
        Kind::Controller => {
            let drain = ControllerRequest::Drain { node_id: NodeId(9) };
            send!(ControllerCall::new("User:admin", drain), Decided)
        }
        _ => panic!("no sample request for {kind:?}"),
    }
}

fn produce(topics: &[TopicId], batch: &[u8]) -> ProduceRequest {
    let size = u32::try_from(batch.len()).unwrap();
    let entries = topics.iter().map(|&topic_id| ProduceEntry { topic_id, partition: 0, size });
    ProduceRequest { acks: -1, timeout_ms: 60_000, entries: entries.collect() }
}

#[tokio::test]
async fn no_controller_request_passes_without_a_permission() {
    let fixture = Fixture::start().await;
    fixture.grant(&[]);
    for sample in calls() {
        let reply: Decided = fixture.native(Kind::Controller, sample.value, &[]).await.unwrap();
        let reply = format!("{reply:?}");
        let refusals = ["AuthorizationFailed", "only nodes", "UnknownTopicId", "RequestNotAllowed"];
        assert!(refusals.iter().any(|it| reply.contains(it)), "{}: {reply}", sample.label);
    }
    // The controller stores its answer to each call with an idempotency key, which all samples have.
    assert!(fixture.broker().image().answers.is_empty());
}

#[tokio::test]
async fn only_the_allowed_batches_of_a_request_are_appended() {
    let fixture = Fixture::start().await;
    let topics = [fixture.topic("secret").await, fixture.topic("t").await];
    fixture.grant(&[(Write, TOPIC)]);
    for (batch, expected) in [(batch("value"), [29, 0]), (transactional_batch(), [53, 53])] {
        let (request, payload) = (produce(&topics, &batch), batch.repeat(2));
        let reply: ProduceReply =
            fixture.native(Kind::ClientProduce, request, &payload).await.unwrap();
        assert!(!format!("{reply:?}").contains("secret"), "{reply:?}");
        let codes =
            reply.results.into_iter().map(|it| it.err().map_or(0, |error| error.code.code()));
        assert_eq!(codes.collect::<Vec<_>>(), expected);
    }
    let state =
        |topic_id| fixture.broker().replica_state(TopicIdPartition { topic_id, partition: 0 });
    assert_eq!(topics.map(|topic| state(topic).unwrap().end_offset), [0, 1]);
}
