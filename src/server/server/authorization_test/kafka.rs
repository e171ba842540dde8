//! Tests the permissions that each Kafka API requires. The `match` expressions over APIs are exhaustive, so a new
//! API does not compile until it is covered here.

use super::*;
use crate::protocol::kafka::{Api, RESOURCE_BROKER, RESOURCE_GROUP, RESOURCE_TOPIC, Records, Text};
use crate::service::AclOperation::*;

#[tokio::test]
async fn every_api_needs_exactly_kafkas_permissions_in_every_version() {
    let fixture = Fixture::start().await;
    fixture.load_coordinators().await;
    for &api in Api::ALL {
        for version in api.served() {
            let needed = permissions(api, version);
            for missing in needed {
                fixture.grant_except(needed, missing);
                let mut seen = ask(&fixture, api, version).await;
                seen.retain(|code| *code != 0);
                seen.dedup();
                let has_code = api != Api::DescribeLogDirs || version >= 3;
                let expected = Vec::from_iter(has_code.then_some(denial(missing.1)));
                assert_eq!(seen, expected, "{api:?} v{version} without {missing:?}");
            }
            fixture.grant(needed);
            let seen = ask(&fixture, api, version).await;
            let is_denied = seen.iter().any(|code| [29, 30, 31, 53].contains(code));
            assert!(!seen.is_empty() && !is_denied, "{api:?} v{version}: {seen:?}");
        }
    }
    let callers = Vec::from_iter(fixture.grants.callers.lock().clone());
    assert_eq!(callers, ["User:ANONYMOUS OUTSIDE 127.0.0.1 tester"]);
}

/// The permissions required by the request that [`ask`] sends for `api` and `version`.
pub(super) fn permissions(api: Api, version: i16) -> &'static [Permission] {
    match api {
        Api::SaslHandshake | Api::SaslAuthenticate => &[],
        // Listings are filtered instead.
        Api::ApiVersions | Api::DescribeCluster | Api::ListGroups | Api::ListTransactions => &[],
        Api::AddPartitionsToTxn if version >= 4 => &[(ClusterAction, CLUSTER)],
        Api::Produce | Api::AddPartitionsToTxn => &[(Write, TRANSACTION), (Write, TOPIC)],
        Api::Fetch | Api::DescribeProducers => &[(Read, TOPIC)],
        Api::ListOffsets
        | Api::Metadata
        | Api::OffsetForLeaderEpoch
        | Api::DescribeTopicPartitions => &[(Describe, TOPIC)],
        Api::OffsetCommit => &[(Read, GROUP), (Read, TOPIC)],
        Api::OffsetFetch if version < 2 => &[(Describe, GROUP), (Describe, TOPIC)],
        Api::OffsetFetch
        | Api::FindCoordinator
        | Api::DescribeGroups
        | Api::ConsumerGroupDescribe => &[(Describe, GROUP)],
        Api::JoinGroup | Api::Heartbeat | Api::LeaveGroup | Api::SyncGroup => &[(Read, GROUP)],
        Api::ConsumerGroupHeartbeat => &[(Read, GROUP), (Describe, TOPIC)],
        Api::StreamsGroupHeartbeat => &[(Read, GROUP), (Describe, TOPIC)],
        Api::StreamsGroupDescribe => &[(Describe, GROUP)],
        Api::StreamsGroupTopologyDescriptionUpdate => &[(Read, GROUP)],
        Api::ShareGroupHeartbeat => &[(Read, GROUP), (Describe, TOPIC)],
        Api::ShareGroupDescribe => &[(Describe, GROUP)],
        Api::DescribeShareGroupOffsets => &[(Describe, GROUP), (Describe, TOPIC)],
        Api::ShareFetch | Api::AlterShareGroupOffsets => &[(Read, GROUP), (Read, TOPIC)],
        // Topics are checked once there is a session, as for ShareFetch.
        Api::ShareAcknowledge => &[(Read, GROUP)],
        // The same, once there is a group.
        Api::DeleteShareGroupOffsets => &[(Delete, GROUP)],
        Api::InitializeShareGroupState
        | Api::ReadShareGroupState
        | Api::WriteShareGroupState
        | Api::DeleteShareGroupState
        | Api::ReadShareGroupStateSummary => &[(ClusterAction, CLUSTER)],
        Api::DeleteGroups | Api::OffsetDelete => &[(Delete, GROUP)],
        Api::CreateTopics => &[(Create, TOPIC)],
        Api::DeleteTopics if version < 6 => &[(Describe, TOPIC), (Delete, TOPIC)],
        Api::DeleteTopics | Api::DeleteRecords => &[(Delete, TOPIC)],
        Api::DescribeClientQuotas | Api::ListConfigResources => &[(DescribeConfigs, CLUSTER)],
        Api::GetTelemetrySubscriptions | Api::PushTelemetry => &[],
        Api::AlterClientQuotas => &[(AlterConfigs, CLUSTER)],
        Api::DescribeUserScramCredentials => &[(Describe, CLUSTER)],
        Api::AlterUserScramCredentials => &[(Alter, CLUSTER)],
        // Refused without a login; `node::users_test` has their rules.
        Api::CreateDelegationToken
        | Api::RenewDelegationToken
        | Api::ExpireDelegationToken
        | Api::DescribeDelegationToken => &[],
        Api::CreatePartitions => &[(Alter, TOPIC)],
        Api::InitProducerId | Api::EndTxn => &[(Write, TRANSACTION)],
        Api::AddOffsetsToTxn => &[(Write, TRANSACTION), (Read, GROUP)],
        Api::TxnOffsetCommit => &[(Write, TRANSACTION), (Read, GROUP), (Read, TOPIC)],
        Api::DescribeTransactions => &[(Describe, TRANSACTION)],
        Api::DescribeConfigs => {
            &[(DescribeConfigs, TOPIC), (DescribeConfigs, CLUSTER), (DescribeConfigs, GROUP)]
        }
        Api::AlterConfigs | Api::IncrementalAlterConfigs => {
            &[(AlterConfigs, TOPIC), (AlterConfigs, CLUSTER), (AlterConfigs, GROUP)]
        }
        Api::DescribeAcls
        | Api::DescribeLogDirs
        | Api::ListPartitionReassignments
        | Api::DescribeQuorum => &[(Describe, CLUSTER)],
        Api::WriteTxnMarkers
        | Api::CreateAcls
        | Api::DeleteAcls
        | Api::AlterReplicaLogDirs
        | Api::ElectLeaders
        | Api::AlterPartitionReassignments
        | Api::UpdateFeatures
        | Api::AddRaftVoter
        | Api::RemoveRaftVoter
        | Api::UnregisterController
        | Api::UnregisterBroker => &[(Alter, CLUSTER)],
    }
}

fn one<T: Default>() -> Vec<T> {
    vec![T::default()]
}

/// Sends a request about topic `t`, group `g` and transactional id `x`, and returns the codes of the response.
pub(super) async fn ask(fixture: &Fixture, api: Api, version: i16) -> Vec<i16> {
    let id = match &fixture.site {
        Some(site) => site.topic_id,
        None => fixture.topic("t").await,
    };
    ask_about(fixture, api, version, "t", id).await
}

/// Like [`ask`], for the topic with the given name and id.
pub(super) async fn ask_about(
    fixture: &Fixture,
    api: Api,
    version: i16,
    topic: &str,
    id: TopicId,
) -> Vec<i16> {
    macro_rules! send {
        ($($fields:tt)*) => { codes(fixture.kafka(version, &message!($($fields)*)).await) };
    }
    let [t, g, x] = [topic, "g", "x"].map(|name| move || Text::from(name.to_owned()));
    let named = || vec![message!(NamedPartitions, name: t(), partitions: one())];
    let indexes = || vec![message!(TopicIndexes, name: t(), partition_indexes: one())];
    macro_rules! resources {
        ($type:ident) => {
            [(RESOURCE_TOPIC, t()), (RESOURCE_BROKER, "1".into()), (RESOURCE_GROUP, g())]
                .map(|(kind, name)| message!($type, resource_type: kind, resource_name: name))
                .to_vec()
        };
    }
    match api {
        Api::SaslHandshake => send!(SaslHandshakeRequest),
        Api::SaslAuthenticate => send!(SaslAuthenticateRequest),
        Api::Produce => {
            let data = message!(ProducePartition, records: Records::Bytes(transactional_batch()));
            let topic = message!(ProduceTopic, name: t(), topic_id: id, partition_data: vec![data]);
            send!(ProduceRequest, acks: 1, transactional_id: Some(x()), topic_data: vec![topic])
        }
        Api::Fetch => {
            let topic = message!(FetchTopic, topic: t(), topic_id: id, partitions: one());
            send!(FetchRequest, topics: vec![topic])
        }
        Api::ListOffsets => {
            let topic = message!(ListOffsetsTopic, name: t(), partitions: one());
            send!(ListOffsetsRequest, replica_id: -1, topics: vec![topic])
        }
        Api::Metadata => {
            let id = if version >= 12 { id } else { TopicId::ZERO };
            let topic = message!(MetadataRequestTopic, name: Some(t()), topic_id: id);
            send!(MetadataRequest, topics: Some(vec![topic]))
        }
        Api::OffsetCommit => {
            let topic = message!(OffsetCommitTopic, name: t(), topic_id: id, partitions: one());
            send!(OffsetCommitRequest, group_id: g(), topics: vec![topic])
        }
        Api::OffsetFetch => {
            let groups = vec![message!(OffsetFetchGroup, group_id: g())];
            let topics = (version < 2).then(indexes);
            send!(OffsetFetchRequest, group_id: g(), topics: topics, groups: groups)
        }
        Api::FindCoordinator => {
            send!(FindCoordinatorRequest, key: g(), coordinator_keys: vec![g()])
        }
        Api::GetTelemetrySubscriptions => send!(GetTelemetrySubscriptionsRequest),
        Api::PushTelemetry => send!(PushTelemetryRequest),
        Api::ListConfigResources => send!(ListConfigResourcesRequest),
        Api::CreateDelegationToken => send!(CreateDelegationTokenRequest),
        Api::RenewDelegationToken => send!(RenewDelegationTokenRequest),
        Api::ExpireDelegationToken => send!(ExpireDelegationTokenRequest),
        Api::DescribeDelegationToken => send!(DescribeDelegationTokenRequest),
        // Kafka 4.4 never answers a denied request whose list is null.
        Api::DescribeUserScramCredentials => {
            send!(DescribeUserScramCredentialsRequest, users: Some(Vec::new()))
        }
        Api::AlterUserScramCredentials => send!(AlterUserScramCredentialsRequest, deletions: one()),
        Api::JoinGroup => send!(JoinGroupRequest, group_id: g()),
        Api::Heartbeat => send!(HeartbeatRequest, group_id: g()),
        Api::LeaveGroup => send!(LeaveGroupRequest, group_id: g()),
        Api::SyncGroup => {
            let named = || (version >= 5).then(|| Text::from("p"));
            send!(SyncGroupRequest, group_id: g(), protocol_type: named(), protocol_name: named())
        }
        Api::DescribeGroups => send!(DescribeGroupsRequest, groups: vec![g()]),
        Api::ListGroups => send!(ListGroupsRequest),
        Api::ApiVersions => send!(ApiVersionsRequest),
        Api::CreateTopics => {
            send!(CreateTopicsRequest, topics: vec![message!(CreatableTopic, name: t())])
        }
        Api::DeleteTopics => {
            let topic = message!(DeleteTopicState, topic_id: id);
            send!(DeleteTopicsRequest, timeout_ms: 60_000, topic_names: vec![t()], topics: vec![topic])
        }
        Api::DeleteRecords => {
            let topic = message!(DeleteRecordsTopic, name: t(), partitions: one());
            send!(DeleteRecordsRequest, topics: vec![topic])
        }
        Api::InitProducerId => send!(InitProducerIdRequest, transactional_id: Some(x())),
        Api::OffsetForLeaderEpoch => {
            let topic = message!(OffsetForLeaderTopic, topic: t(), partitions: one());
            send!(OffsetForLeaderEpochRequest, topics: vec![topic])
        }
        Api::AddPartitionsToTxn => send!(
            AddPartitionsToTxnRequest,
            transactions: vec![message!(AddPartitionsToTxnTransaction, topics: named())],
            v3_and_below_transactional_id: x(),
            v3_and_below_topics: named(),
        ),
        Api::AddOffsetsToTxn => send!(AddOffsetsToTxnRequest, transactional_id: x(), group_id: g()),
        Api::EndTxn => send!(EndTxnRequest, transactional_id: x()),
        Api::WriteTxnMarkers => {
            let marker = message!(WritableTxnMarker, topics: indexes());
            send!(WriteTxnMarkersRequest, markers: vec![marker])
        }
        Api::TxnOffsetCommit => {
            let topic =
                message!(TxnOffsetCommitRequestTopic, name: t(), topic_id: id, partitions: one());
            send!(TxnOffsetCommitRequest, transactional_id: x(), group_id: g(), topics: vec![topic])
        }
        Api::DescribeAcls => codes(fixture.kafka(version, &site::any_acl()).await),
        Api::CreateAcls => {
            send!(CreateAclsRequest, creations: vec![site::allow("other", (Read, TOPIC))])
        }
        Api::DeleteAcls => {
            let mut filter = site::any_acl();
            filter.principal_filter = Some("User:other".into());
            send!(DeleteAclsRequest, filters: vec![filter])
        }
        Api::DescribeConfigs => {
            send!(DescribeConfigsRequest, resources: resources!(DescribeConfigsResource))
        }
        Api::AlterConfigs => send!(AlterConfigsRequest, resources: resources!(ReplacedConfigs)),
        Api::IncrementalAlterConfigs => {
            send!(IncrementalAlterConfigsRequest, resources: resources!(AlterConfigsResource))
        }
        Api::AlterReplicaLogDirs => {
            let dir = message!(AlterReplicaLogDir, topics: named());
            send!(AlterReplicaLogDirsRequest, dirs: vec![dir])
        }
        Api::DescribeLogDirs => send!(DescribeLogDirsRequest),
        Api::CreatePartitions => {
            send!(CreatePartitionsRequest, timeout_ms: 60_000, topics: vec![message!(CreatePartitionsTopic, name: t())])
        }
        Api::DeleteGroups => send!(DeleteGroupsRequest, groups_names: vec![g()]),
        Api::ElectLeaders => {
            let topic = message!(TopicPartitions, topic: t(), partitions: vec![0, 9]);
            send!(ElectLeadersRequest, topic_partitions: Some(vec![topic]))
        }
        Api::AlterPartitionReassignments => {
            let topic = message!(ReassignedTopic, name: t(), partitions: one());
            send!(AlterPartitionReassignmentsRequest, topics: vec![topic])
        }
        Api::ListPartitionReassignments => send!(ListPartitionReassignmentsRequest),
        Api::OffsetDelete => send!(OffsetDeleteRequest, group_id: g()),
        Api::DescribeClientQuotas => send!(DescribeClientQuotasRequest),
        Api::AlterClientQuotas => send!(AlterClientQuotasRequest, entries: one()),
        Api::DescribeQuorum => send!(DescribeQuorumRequest),
        Api::AddRaftVoter => send!(AddRaftVoterRequest),
        Api::RemoveRaftVoter => send!(RemoveRaftVoterRequest),
        Api::UnregisterController => send!(UnregisterControllerRequest, controller_id: 9),
        Api::UpdateFeatures => send!(UpdateFeaturesRequest, feature_updates: one()),
        Api::DescribeCluster => send!(DescribeClusterRequest),
        Api::DescribeProducers => send!(DescribeProducersRequest, topics: indexes()),
        Api::UnregisterBroker => send!(UnregisterBrokerRequest, broker_id: 9),
        Api::DescribeTransactions => {
            send!(DescribeTransactionsRequest, transactional_ids: vec![x()])
        }
        Api::ListTransactions => send!(ListTransactionsRequest),
        Api::ConsumerGroupHeartbeat => {
            let topics = Some(vec![t()]);
            send!(ConsumerGroupHeartbeatRequest, group_id: g(), subscribed_topic_names: topics)
        }
        Api::ConsumerGroupDescribe => send!(ConsumerGroupDescribeRequest, group_ids: vec![g()]),
        Api::StreamsGroupHeartbeat => {
            let subtopologies = vec![message!(StreamsSubtopology, source_topics: vec![t()])];
            let topology = Some(message!(StreamsTopology, subtopologies: subtopologies));
            let topology = crate::protocol::kafka::Nullable(topology);
            send!(StreamsGroupHeartbeatRequest, group_id: g(), topology: topology)
        }
        Api::StreamsGroupDescribe => send!(StreamsGroupDescribeRequest, group_ids: vec![g()]),
        Api::StreamsGroupTopologyDescriptionUpdate => {
            send!(StreamsGroupTopologyDescriptionUpdateRequest, group_id: g())
        }
        Api::ShareGroupHeartbeat => {
            let topics = Some(vec![t()]);
            // Kafka checks the member id before the topics. The invalid epoch keeps the group from being created.
            send!(ShareGroupHeartbeatRequest, group_id: g(), member_id: x(), member_epoch: -2, subscribed_topic_names: topics)
        }
        Api::ShareGroupDescribe => send!(ShareGroupDescribeRequest, group_ids: vec![g()]),
        Api::ShareFetch => {
            let topics = vec![message!(ShareTopic, topic_id: id, partitions: one())];
            send!(ShareFetchRequest, group_id: Some(g()), member_id: Some(x()), max_records: 1, topics: topics)
        }
        Api::ShareAcknowledge => {
            send!(ShareAcknowledgeRequest, group_id: Some(g()), member_id: Some(x()))
        }
        Api::InitializeShareGroupState => {
            send!(InitializeShareGroupStateRequest, topics: vec![message!(InitializeShareTopic, partitions: one())])
        }
        Api::ReadShareGroupState => {
            send!(ReadShareGroupStateRequest, topics: vec![message!(ReadShareTopic, partitions: one())])
        }
        Api::WriteShareGroupState => {
            send!(WriteShareGroupStateRequest, topics: vec![message!(WriteShareTopic, partitions: one())])
        }
        Api::DeleteShareGroupState => {
            send!(DeleteShareGroupStateRequest, topics: vec![message!(DeleteShareTopic, partitions: one())])
        }
        Api::ReadShareGroupStateSummary => {
            send!(ReadShareGroupStateSummaryRequest, topics: vec![message!(ReadShareTopic, partitions: one())])
        }
        Api::DescribeShareGroupOffsets => {
            let topics = vec![message!(ShareOffsetsQueryTopic, topic_name: t(), partitions: one())];
            let group = message!(ShareOffsetsQuery, group_id: g(), topics: Some(topics));
            send!(DescribeShareGroupOffsetsRequest, groups: vec![group])
        }
        Api::AlterShareGroupOffsets => {
            // Without a change, the name stays free for the other requests.
            let partitions = vec![message!(AlterShareOffset, partition_index: 9)];
            let topic = message!(AlterShareOffsetsTopic, topic_name: t(), partitions: partitions);
            send!(AlterShareGroupOffsetsRequest, group_id: g(), topics: vec![topic])
        }
        Api::DeleteShareGroupOffsets => send!(DeleteShareGroupOffsetsRequest, group_id: g()),
        Api::DescribeTopicPartitions => {
            let topic = message!(DescribeTopicPartitionsRequestTopic, name: t());
            send!(DescribeTopicPartitionsRequest, topics: vec![topic])
        }
    }
}
