//! The one table of served APIs. ApiVersions answers, dispatch and header versions all come from it.
//!
//! `api_table!(name)` hands the rows to the macro `name!`, so that `server::kafka` adds its handlers without a second
//! list.

use std::ops::RangeInclusive;

use bytes::BytesMut;

use super::header::decode_body;
use super::messages::*;
use super::reader::{Error, Reader};
use super::wire::Wire;
use super::writer::{Encoded, Writer};

/// Rows: key, name, served versions, lowest version that ApiVersions admits to, first flexible version, messages, and
/// the module of `server::kafka` that answers.
#[macro_export]
macro_rules! api_table {
    ($rows:ident) => {
        $rows! {
            // Advertised from 0: librdkafka before 2.11.1 takes a higher minimum for "no compression" (KAFKA-18659).
            0  Produce                    3..=13 from 0  flexible 9  ProduceRequest => ProduceResponse, produce;
            1  Fetch                      4..=18 from 4  flexible 12 FetchRequest => FetchResponse, fetch;
            2  ListOffsets                1..=11 from 1  flexible 6  ListOffsetsRequest => ListOffsetsResponse, list_offsets;
            3  Metadata                   0..=13 from 0  flexible 9  MetadataRequest => MetadataResponse, metadata;
            8  OffsetCommit               2..=10 from 2  flexible 8  OffsetCommitRequest => OffsetCommitResponse, offset_commit;
            9  OffsetFetch                1..=10 from 1  flexible 6  OffsetFetchRequest => OffsetFetchResponse, offset_fetch;
            10 FindCoordinator            0..=6  from 0  flexible 3  FindCoordinatorRequest => FindCoordinatorResponse, find_coordinator;
            11 JoinGroup                  0..=9  from 0  flexible 6  JoinGroupRequest => JoinGroupResponse, join_group;
            12 Heartbeat                  0..=4  from 0  flexible 4  HeartbeatRequest => HeartbeatResponse, heartbeat;
            13 LeaveGroup                 0..=5  from 0  flexible 4  LeaveGroupRequest => LeaveGroupResponse, leave_group;
            14 SyncGroup                  0..=5  from 0  flexible 4  SyncGroupRequest => SyncGroupResponse, sync_group;
            15 DescribeGroups             0..=6  from 0  flexible 5  DescribeGroupsRequest => DescribeGroupsResponse, describe_groups;
            16 ListGroups                 0..=5  from 0  flexible 3  ListGroupsRequest => ListGroupsResponse, list_groups;
            17 SaslHandshake              0..=1  from 0  flexible 99 SaslHandshakeRequest => SaslHandshakeResponse, sasl_handshake;
            18 ApiVersions                0..=5  from 0  flexible 3  ApiVersionsRequest => ApiVersionsResponse, api_versions;
            19 CreateTopics               2..=7  from 2  flexible 5  CreateTopicsRequest => CreateTopicsResponse, create_topics;
            20 DeleteTopics               1..=6  from 1  flexible 4  DeleteTopicsRequest => DeleteTopicsResponse, delete_topics;
            21 DeleteRecords              0..=2  from 0  flexible 2  DeleteRecordsRequest => DeleteRecordsResponse, delete_records;
            22 InitProducerId             0..=5  from 0  flexible 2  InitProducerIdRequest => InitProducerIdResponse, init_producer_id;
            23 OffsetForLeaderEpoch       2..=4  from 2  flexible 4  OffsetForLeaderEpochRequest => OffsetForLeaderEpochResponse, offset_for_leader_epoch;
            24 AddPartitionsToTxn         0..=5  from 0  flexible 3  AddPartitionsToTxnRequest => AddPartitionsToTxnResponse, add_partitions_to_txn;
            25 AddOffsetsToTxn            0..=4  from 0  flexible 3  AddOffsetsToTxnRequest => AddOffsetsToTxnResponse, add_offsets_to_txn;
            26 EndTxn                     0..=5  from 0  flexible 3  EndTxnRequest => EndTxnResponse, end_txn;
            27 WriteTxnMarkers            1..=2  from 1  flexible 1  WriteTxnMarkersRequest => WriteTxnMarkersResponse, write_txn_markers;
            28 TxnOffsetCommit            0..=6  from 0  flexible 3  TxnOffsetCommitRequest => TxnOffsetCommitResponse, txn_offset_commit;
            29 DescribeAcls               1..=3  from 1  flexible 2  DescribeAclsRequest => DescribeAclsResponse, describe_acls;
            30 CreateAcls                 1..=3  from 1  flexible 2  CreateAclsRequest => CreateAclsResponse, create_acls;
            31 DeleteAcls                 1..=3  from 1  flexible 2  DeleteAclsRequest => DeleteAclsResponse, delete_acls;
            32 DescribeConfigs            1..=4  from 1  flexible 4  DescribeConfigsRequest => DescribeConfigsResponse, describe_configs;
            33 AlterConfigs               0..=2  from 0  flexible 2  AlterConfigsRequest => AlterConfigsResponse, alter_configs;
            34 AlterReplicaLogDirs        1..=2  from 1  flexible 2  AlterReplicaLogDirsRequest => AlterReplicaLogDirsResponse, alter_replica_log_dirs;
            35 DescribeLogDirs            1..=5  from 1  flexible 2  DescribeLogDirsRequest => DescribeLogDirsResponse, describe_log_dirs;
            36 SaslAuthenticate           0..=2  from 0  flexible 2  SaslAuthenticateRequest => SaslAuthenticateResponse, sasl_authenticate;
            37 CreatePartitions           0..=3  from 0  flexible 2  CreatePartitionsRequest => CreatePartitionsResponse, create_partitions;
            38 CreateDelegationToken      1..=3  from 1  flexible 2  CreateDelegationTokenRequest => CreateDelegationTokenResponse, create_delegation_token;
            39 RenewDelegationToken       1..=2  from 1  flexible 2  RenewDelegationTokenRequest => RenewDelegationTokenResponse, renew_delegation_token;
            40 ExpireDelegationToken      1..=2  from 1  flexible 2  ExpireDelegationTokenRequest => ExpireDelegationTokenResponse, expire_delegation_token;
            41 DescribeDelegationToken    1..=3  from 1  flexible 2  DescribeDelegationTokenRequest => DescribeDelegationTokenResponse, describe_delegation_token;
            42 DeleteGroups               0..=3  from 0  flexible 2  DeleteGroupsRequest => DeleteGroupsResponse, delete_groups;
            43 ElectLeaders               0..=2  from 0  flexible 2  ElectLeadersRequest => ElectLeadersResponse, elect_leaders;
            44 IncrementalAlterConfigs    0..=1  from 0  flexible 1  IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse, incremental_alter_configs;
            45 AlterPartitionReassignments 0..=1 from 0  flexible 0  AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse, alter_partition_reassignments;
            46 ListPartitionReassignments 0..=0  from 0  flexible 0  ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse, list_partition_reassignments;
            47 OffsetDelete               0..=0  from 0  flexible 99 OffsetDeleteRequest => OffsetDeleteResponse, offset_delete;
            48 DescribeClientQuotas       0..=1  from 0  flexible 1  DescribeClientQuotasRequest => DescribeClientQuotasResponse, describe_client_quotas;
            49 AlterClientQuotas          0..=1  from 0  flexible 1  AlterClientQuotasRequest => AlterClientQuotasResponse, alter_client_quotas;
            50 DescribeUserScramCredentials 0..=0  from 0  flexible 0  DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse, describe_user_scram_credentials;
            51 AlterUserScramCredentials  0..=0  from 0  flexible 0  AlterUserScramCredentialsRequest => AlterUserScramCredentialsResponse, alter_user_scram_credentials;
            55 DescribeQuorum             0..=2  from 0  flexible 0  DescribeQuorumRequest => DescribeQuorumResponse, describe_quorum;
            57 UpdateFeatures             0..=2  from 0  flexible 0  UpdateFeaturesRequest => UpdateFeaturesResponse, update_features;
            60 DescribeCluster            0..=2  from 0  flexible 0  DescribeClusterRequest => DescribeClusterResponse, describe_cluster;
            61 DescribeProducers          0..=0  from 0  flexible 0  DescribeProducersRequest => DescribeProducersResponse, describe_producers;
            64 UnregisterBroker           0..=0  from 0  flexible 0  UnregisterBrokerRequest => UnregisterBrokerResponse, unregister_broker;
            65 DescribeTransactions       0..=0  from 0  flexible 0  DescribeTransactionsRequest => DescribeTransactionsResponse, describe_transactions;
            66 ListTransactions           0..=2  from 0  flexible 0  ListTransactionsRequest => ListTransactionsResponse, list_transactions;
            68 ConsumerGroupHeartbeat     0..=1  from 0  flexible 0  ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse, consumer_group_heartbeat;
            69 ConsumerGroupDescribe      0..=1  from 0  flexible 0  ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse, consumer_group_describe;
            71 GetTelemetrySubscriptions  0..=0  from 0  flexible 0  GetTelemetrySubscriptionsRequest => GetTelemetrySubscriptionsResponse, get_telemetry_subscriptions;
            72 PushTelemetry              0..=0  from 0  flexible 0  PushTelemetryRequest => PushTelemetryResponse, push_telemetry;
            74 ListConfigResources        0..=1  from 0  flexible 0  ListConfigResourcesRequest => ListConfigResourcesResponse, list_config_resources;
            75 DescribeTopicPartitions    0..=0  from 0  flexible 0  DescribeTopicPartitionsRequest => DescribeTopicPartitionsResponse, describe_topic_partitions;
            76 ShareGroupHeartbeat        1..=1  from 1  flexible 0  ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse, share_group_heartbeat;
            77 ShareGroupDescribe         1..=1  from 1  flexible 0  ShareGroupDescribeRequest => ShareGroupDescribeResponse, share_group_describe;
            78 ShareFetch                 1..=2  from 1  flexible 0  ShareFetchRequest => ShareFetchResponse, share_fetch;
            79 ShareAcknowledge           1..=2  from 1  flexible 0  ShareAcknowledgeRequest => ShareAcknowledgeResponse, share_acknowledge;
            80 AddRaftVoter               0..=1  from 0  flexible 0  AddRaftVoterRequest => AddRaftVoterResponse, add_raft_voter;
            81 RemoveRaftVoter            0..=0  from 0  flexible 0  RemoveRaftVoterRequest => RemoveRaftVoterResponse, remove_raft_voter;
            83 InitializeShareGroupState  0..=0  from 0  flexible 0  InitializeShareGroupStateRequest => InitializeShareGroupStateResponse, initialize_share_group_state;
            84 ReadShareGroupState        0..=0  from 0  flexible 0  ReadShareGroupStateRequest => ReadShareGroupStateResponse, read_share_group_state;
            85 WriteShareGroupState       0..=1  from 0  flexible 0  WriteShareGroupStateRequest => WriteShareGroupStateResponse, write_share_group_state;
            86 DeleteShareGroupState      0..=0  from 0  flexible 0  DeleteShareGroupStateRequest => DeleteShareGroupStateResponse, delete_share_group_state;
            87 ReadShareGroupStateSummary 0..=1  from 0  flexible 0  ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse, read_share_group_state_summary;
            88 StreamsGroupHeartbeat      0..=1  from 0  flexible 0  StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse, streams_group_heartbeat;
            89 StreamsGroupDescribe       0..=1  from 0  flexible 0  StreamsGroupDescribeRequest => StreamsGroupDescribeResponse, streams_group_describe;
            90 DescribeShareGroupOffsets  0..=1  from 0  flexible 0  DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse, describe_share_group_offsets;
            91 AlterShareGroupOffsets     0..=0  from 0  flexible 0  AlterShareGroupOffsetsRequest => AlterShareGroupOffsetsResponse, alter_share_group_offsets;
            92 DeleteShareGroupOffsets    0..=0  from 0  flexible 0  DeleteShareGroupOffsetsRequest => DeleteShareGroupOffsetsResponse, delete_share_group_offsets;
            93 StreamsGroupTopologyDescriptionUpdate 0..=0  from 0  flexible 0  StreamsGroupTopologyDescriptionUpdateRequest => StreamsGroupTopologyDescriptionUpdateResponse, streams_group_topology_description_update;
            94 UnregisterController       0..=0  from 0  flexible 0  UnregisterControllerRequest => UnregisterControllerResponse, unregister_controller;
        }
    };
}

pub use api_table;

/// A request, and what answers it.
pub trait Request: Wire {
    const API: Api;
    type Response: Wire;
}

macro_rules! rows {
    ($(
        $key:literal $name:ident $min:literal ..= $max:literal from $advertised:literal flexible $flexible:literal
        $request:ident => $response:ident, $handler:ident;
    )+) => {
        /// An API that we serve, under Kafka's name and number.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i16)]
        pub enum Api { $($name = $key,)+ }

        impl Api {
            /// All of them, by key.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            pub fn from_key(key: i16) -> Option<Self> {
                match key { $($key => Some(Self::$name),)+ _ => None }
            }

            pub fn name(self) -> &'static str {
                match self { $(Self::$name => stringify!($name),)+ }
            }

            /// Versions that get an answer.
            pub fn served(self) -> RangeInclusive<i16> {
                match self { $(Self::$name => $min..=$max,)+ }
            }

            /// Versions that ApiVersions lists.
            pub fn advertised(self) -> RangeInclusive<i16> {
                match self { $(Self::$name => $advertised..=$max,)+ }
            }

            /// Whether this version has compact lengths and tagged fields.
            pub fn is_flexible(self, version: i16) -> bool {
                version >= match self { $(Self::$name => $flexible,)+ }
            }

            /// Reads the body of a request, whatever it is, and writes it again.
            #[inline] // Only tests and fuzzers call it, so only they compile it.
            pub fn rewrite_request(self, version: i16, body: BytesMut) -> Result<Encoded, Error> {
                match self { $(Self::$name => rewrite::<$request>(self, version, body),)+ }
            }

            /// The same for a response.
            #[inline] // Only tests and fuzzers call it, so only they compile it.
            pub fn rewrite_response(self, version: i16, body: BytesMut) -> Result<Encoded, Error> {
                match self { $(Self::$name => rewrite::<$response>(self, version, body),)+ }
            }
        }

        $(impl Request for $request {
            const API: Api = Api::$name;
            type Response = $response;
        })+
    };
}

api_table!(rows);

fn rewrite<T: Wire>(api: Api, version: i16, body: BytesMut) -> Result<Encoded, Error> {
    let mut reader = Reader::new(body);
    reader.set_version(version, api.is_flexible(version));
    let message: T = decode_body(reader)?;
    let mut writer = Writer::new(version, api.is_flexible(version));
    message.write(&mut writer);
    writer.finish()
}

impl Api {
    pub fn key(self) -> i16 {
        self as i16
    }

    /// Answers to ApiVersions keep the first header for ever: a client must read them before it knows anything.
    pub fn has_flexible_response_header(self, version: i16) -> bool {
        self != Self::ApiVersions && self.is_flexible(version)
    }
}
