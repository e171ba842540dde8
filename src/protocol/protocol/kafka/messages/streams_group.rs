//! Streams groups (KIP-1071): StreamsGroupHeartbeat, StreamsGroupDescribe and StreamsGroupTopologyDescriptionUpdate.

use super::super::message::message;
use super::super::text::Text;
use super::super::wire::Nullable;
use super::OPERATIONS_OMITTED;

message! {
    /// A streams group member's heartbeat. Except when the member joins, a null field means that
    /// its value has not changed.
    pub struct StreamsGroupHeartbeatRequest {
        [0..] group_id: Text,
        [0..] member_id: Text,
        /// The member's epoch, or 0 to join, -1 to leave, and -2 for a static member that leaves and will rejoin.
        [0..] member_epoch: i32,
        [0..] endpoint_information_epoch: i32,
        [0..] instance_id: Option<Text>,
        [0..] rack_id: Option<Text>,
        [0..] rebalance_timeout_ms: i32 = -1,
        [0..] topology: Nullable<StreamsTopology>,
        [0..] active_tasks: Option<Vec<StreamsTaskIds>>,
        [0..] standby_tasks: Option<Vec<StreamsTaskIds>>,
        [0..] warmup_tasks: Option<Vec<StreamsTaskIds>>,
        [0..] process_id: Option<Text>,
        [0..] user_endpoint: Nullable<StreamsEndpoint>,
        [0..] client_tags: Option<Vec<StreamsKeyValue>>,
        [0..] task_offsets: Option<Vec<StreamsTaskOffset>>,
        [0..] task_end_offsets: Option<Vec<StreamsTaskOffset>>,
        [0..] shutdown_application: bool,
    }

    /// The topology of a streams application. Also stored in `__consumer_offsets`, as the value of record type 23.
    pub struct StreamsTopology {
        [0..] epoch: i32,
        [0..] subtopologies: Vec<StreamsSubtopology>,
    }

    pub struct StreamsSubtopology {
        [0..] subtopology_id: Text,
        [0..] source_topics: Vec<Text>,
        [0..] source_topic_regex: Vec<Text>,
        [0..] state_changelog_topics: Vec<StreamsTopicInfo>,
        [0..] repartition_sink_topics: Vec<Text>,
        [0..] repartition_source_topics: Vec<StreamsTopicInfo>,
        [0..] copartition_groups: Vec<StreamsCopartitionGroup>,
    }

    /// Topics that must be co-partitioned. Each field holds indexes into the subtopology's list of the same name.
    pub struct StreamsCopartitionGroup {
        [0..] source_topics: Vec<i16>,
        [0..] source_topic_regex: Vec<i16>,
        [0..] repartition_source_topics: Vec<i16>,
    }

    /// An internal topic of a streams application. If the partition count or replication factor is 0, the
    /// coordinator chooses it.
    pub struct StreamsTopicInfo {
        [0..] name: Text,
        [0..] partitions: i32,
        [0..] replication_factor: i16,
        [0..] topic_configs: Vec<StreamsKeyValue>,
    }

    pub struct StreamsKeyValue {
        [0..] key: Text,
        [0..] value: Text,
    }

    /// Where an instance serves interactive queries.
    pub struct StreamsEndpoint {
        [0..] host: Text,
        [0..] port: u16,
    }

    /// The sum of a task's changelog offsets.
    pub struct StreamsTaskOffset {
        [0..] subtopology_id: Text,
        [0..] partition: i32,
        [0..] offset: i64,
    }

    pub struct StreamsTaskIds {
        [0..] subtopology_id: Text,
        [0..] partitions: Vec<i32>,
        /// The member epoch at which each active task was assigned. Set only in
        /// `__consumer_offsets` records of type 22.
        [0..] assignment_epochs: Option<Vec<i32>> => tag 0,
    }

    pub struct StreamsGroupHeartbeatResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] member_id: Text,
        [0..] member_epoch: i32,
        [0..] heartbeat_interval_ms: i32,
        [0..=0] acceptable_recovery_lag_legacy: i32,
        [0..] task_offset_interval_ms: i32,
        [1..] acceptable_recovery_lag: i64 = -1,
        [0..] status: Option<Vec<StreamsStatus>>,
        [0..] active_tasks: Option<Vec<StreamsTaskIds>>,
        [0..] standby_tasks: Option<Vec<StreamsTaskIds>>,
        [0..] warmup_tasks: Option<Vec<StreamsTaskIds>>,
        [1..] topology_description_required: bool,
        [0..] endpoint_information_epoch: i32,
        [0..] partitions_by_user_endpoint: Option<Vec<StreamsEndpointPartitions>>,
    }

    pub struct StreamsStatus {
        [0..] status_code: i8,
        [0..] status_detail: Text,
    }

    /// The input partitions of one member's tasks.
    pub struct StreamsEndpointPartitions {
        [0..] user_endpoint: StreamsEndpoint,
        [0..] active_partitions: Vec<StreamsTopicPartitions>,
        [0..] standby_partitions: Vec<StreamsTopicPartitions>,
    }

    pub struct StreamsTopicPartitions {
        [0..] topic: Text,
        [0..] partitions: Vec<i32>,
    }

    pub struct StreamsGroupDescribeRequest {
        [0..] group_ids: Vec<Text>,
        [0..] include_authorized_operations: bool,
        [1..] include_topology_description: bool,
    }

    pub struct StreamsGroupDescribeResponse {
        [0..] throttle_time_ms: i32,
        [0..] groups: Vec<DescribedStreamsGroup>,
    }

    pub struct DescribedStreamsGroup {
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] group_id: Text,
        [0..] group_state: Text,
        [0..] group_epoch: i32,
        [0..] assignment_epoch: i32,
        [0..] topology: Nullable<DescribedStreamsTopology>,
        [0..] members: Vec<DescribedStreamsMember>,
        [0..] authorized_operations: i32 = OPERATIONS_OMITTED,
        [1..] topology_description: Nullable<StreamsTopologyDescription>,
        /// The status of `topology_description`: 0 not requested, 1 not stored, 2 error, 3 available.
        [1..] topology_description_status: i8,
        [1..] assignor_name: Option<Text>,
    }

    pub struct DescribedStreamsTopology {
        [0..] epoch: i32,
        [0..] subtopologies: Option<Vec<DescribedStreamsSubtopology>>,
    }

    pub struct DescribedStreamsSubtopology {
        [0..] subtopology_id: Text,
        [0..] source_topics: Vec<Text>,
        [0..] repartition_sink_topics: Vec<Text>,
        [0..] state_changelog_topics: Vec<StreamsTopicInfo>,
        [0..] repartition_source_topics: Vec<StreamsTopicInfo>,
    }

    pub struct DescribedStreamsMember {
        [0..] member_id: Text,
        [0..] member_epoch: i32,
        [0..] instance_id: Option<Text>,
        [0..] rack_id: Option<Text>,
        [0..] client_id: Text,
        [0..] client_host: Text,
        [0..] topology_epoch: i32,
        [0..] process_id: Text,
        [0..] user_endpoint: Nullable<StreamsEndpoint>,
        [0..] client_tags: Vec<StreamsKeyValue>,
        [0..] task_offsets: Vec<StreamsTaskOffset>,
        [0..] task_end_offsets: Vec<StreamsTaskOffset>,
        [0..] assignment: StreamsAssignment,
        [0..] target_assignment: StreamsAssignment,
        [0..] is_classic: bool,
    }

    /// The tasks assigned to one member. Also stored in `__consumer_offsets`, as the value of record type 21.
    pub struct StreamsAssignment {
        [0..] active_tasks: Vec<StreamsTaskIds>,
        [0..] standby_tasks: Vec<StreamsTaskIds>,
        [0..] warmup_tasks: Vec<StreamsTaskIds>,
    }

    pub struct StreamsGroupTopologyDescriptionUpdateRequest {
        [0..] group_id: Text,
        [0..] member_id: Text,
        [0..] topology_epoch: i32,
        [0..] topology_description: StreamsTopologyDescription,
    }

    pub struct StreamsGroupTopologyDescriptionUpdateResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
    }

    /// The processor graph of an application (KIP-1331).
    pub struct StreamsTopologyDescription {
        [0..] subtopologies: Vec<StreamsSubtopologyDescription>,
        [0..] global_stores: Vec<StreamsGlobalStoreDescription>,
    }

    pub struct StreamsSubtopologyDescription {
        [0..] subtopology_id: Text,
        [0..] nodes: Vec<StreamsNodeDescription>,
    }

    pub struct StreamsGlobalStoreDescription {
        [0..] source: StreamsNodeDescription,
        [0..] processor: StreamsNodeDescription,
    }

    pub struct StreamsNodeDescription {
        [0..] name: Text,
        [0..] node_type: i8,
        [0..] source_topics: Vec<Text>,
        [0..] sink_topic: Option<Text>,
        [0..] stores: Vec<Text>,
        [0..] successors: Vec<Text>,
    }
}

/// Values of `status_code`.
impl StreamsStatus {
    pub const STALE_TOPOLOGY: i8 = 0;
    pub const MISSING_SOURCE_TOPICS: i8 = 1;
    pub const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
    pub const MISSING_INTERNAL_TOPICS: i8 = 3;
    pub const SHUTDOWN_APPLICATION: i8 = 4;
    pub const ASSIGNMENT_DELAYED: i8 = 5;
    /// The member lacks required client tags. Sent only in response version 1 and later.
    pub const MISSING_CLIENT_TAGS: i8 = 6;

    /// Creates a status, truncating `detail` to the protocol's maximum string length.
    pub fn new(status_code: i8, mut detail: String) -> Self {
        detail.truncate(detail.floor_char_boundary(super::super::STRING_SIZE_MAX));
        Self { status_code, status_detail: detail.into() }
    }
}
