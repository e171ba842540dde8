//! Keys 68 and 69: consumer groups whose assignment the coordinator makes (KIP-848).

use super::super::message::message;
use super::super::text::Text;
use super::super::wire::Nullable;
use super::OPERATIONS_OMITTED;
use crate::types::Uuid;

message! {
    /// Fields that did not change since the last heartbeat are null, or -1.
    pub struct ConsumerGroupHeartbeatRequest {
        [0..] group_id: Text,
        [0..] member_id: Text,
        /// 0 joins, [`LEAVE_EPOCH`] leaves, [`STATIC_LEAVE_EPOCH`] says that the static member will come back.
        [0..] member_epoch: i32,
        [0..] instance_id: Option<Text>,
        [0..] rack_id: Option<Text>,
        [0..] rebalance_timeout_ms: i32 = -1,
        [0..] subscribed_topic_names: Option<Vec<Text>>,
        [1..] subscribed_topic_regex: Option<Text>,
        [0..] server_assignor: Option<Text>,
        /// What the member owns.
        [0..] topic_partitions: Option<Vec<TopicIdPartitions>>,
    }

    pub struct TopicIdPartitions {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<i32>,
    }

    pub struct ConsumerGroupHeartbeatResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] member_id: Option<Text>,
        [0..] member_epoch: i32,
        [0..] heartbeat_interval_ms: i32,
        /// Null: as it was.
        [0..] assignment: Nullable<ConsumerGroupAssignment>,
    }

    pub struct ConsumerGroupAssignment {
        [0..] topic_partitions: Vec<TopicIdPartitions>,
    }

    pub struct ConsumerGroupDescribeRequest {
        [0..] group_ids: Vec<Text>,
        [0..] include_authorized_operations: bool,
    }

    pub struct ConsumerGroupDescribeResponse {
        [0..] throttle_time_ms: i32,
        [0..] groups: Vec<DescribedConsumerGroup>,
    }

    pub struct DescribedConsumerGroup {
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] group_id: Text,
        [0..] group_state: Text,
        [0..] group_epoch: i32,
        [0..] assignment_epoch: i32,
        [0..] assignor_name: Text,
        [0..] members: Vec<DescribedConsumerMember>,
        [0..] authorized_operations: i32 = OPERATIONS_OMITTED,
    }

    pub struct DescribedConsumerMember {
        [0..] member_id: Text,
        [0..] instance_id: Option<Text>,
        [0..] rack_id: Option<Text>,
        [0..] member_epoch: i32,
        [0..] client_id: Text,
        [0..] client_host: Text,
        [0..] subscribed_topic_names: Vec<Text>,
        [0..] subscribed_topic_regex: Option<Text>,
        [0..] assignment: DescribedAssignment,
        [0..] target_assignment: DescribedAssignment,
        /// 0 for a member of the classic protocol, 1 for one of the consumer protocol.
        [1..] member_type: i8 = -1,
    }

    pub struct DescribedAssignment {
        [0..] topic_partitions: Vec<DescribedAssignedTopic>,
    }

    pub struct DescribedAssignedTopic {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] topic_name: Text,
        [0..] partitions: Vec<i32>,
    }
}

/// Epoch with which a member leaves for good.
pub const LEAVE_EPOCH: i32 = -1;
/// Epoch with which a static member leaves for a while, and that it has until it is back.
pub const STATIC_LEAVE_EPOCH: i32 = -2;
