//! Kafka API keys 76 and 77: share group heartbeats and descriptions (KIP-932).

use super::super::message::message;
use super::super::text::Text;
use super::super::wire::Nullable;
use super::{ConsumerGroupAssignment, DescribedAssignment, OPERATIONS_OMITTED};

message! {
    pub struct ShareGroupHeartbeatRequest {
        [0..] group_id: Text,
        [0..] member_id: Text,
        [0..] member_epoch: i32,
        [0..] rack_id: Option<Text>,
        [0..] subscribed_topic_names: Option<Vec<Text>>,
    }

    pub struct ShareGroupHeartbeatResponse {
        [0..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] member_id: Option<Text>,
        [0..] member_epoch: i32,
        [0..] heartbeat_interval_ms: i32,
        [0..] assignment: Nullable<ConsumerGroupAssignment>,
    }

    pub struct ShareGroupDescribeRequest {
        [0..] group_ids: Vec<Text>,
        [0..] include_authorized_operations: bool,
    }

    pub struct ShareGroupDescribeResponse {
        [0..] throttle_time_ms: i32,
        [0..] groups: Vec<DescribedShareGroup>,
    }

    pub struct DescribedShareGroup {
        [0..] error_code: i16,
        [0..] error_message: Option<Text>,
        [0..] group_id: Text,
        [0..] group_state: Text,
        [0..] group_epoch: i32,
        [0..] assignment_epoch: i32,
        [0..] assignor_name: Text,
        [0..] members: Vec<DescribedShareMember>,
        [0..] authorized_operations: i32 = OPERATIONS_OMITTED,
    }

    pub struct DescribedShareMember {
        [0..] member_id: Text,
        [0..] rack_id: Option<Text>,
        [0..] member_epoch: i32,
        [0..] client_id: Text,
        [0..] client_host: Text,
        [0..] subscribed_topic_names: Vec<Text>,
        [0..] assignment: DescribedAssignment,
    }
}
