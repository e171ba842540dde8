//! Keys 11 to 16 and 42: the classic protocol of groups, and looking at groups and removing them.

use bytes::Bytes;

use super::super::message::message;
use super::super::text::Text;

message! {
    pub struct JoinGroupRequest {
        [0..] group_id: Text,
        [0..] session_timeout_ms: i32,
        [1..] rebalance_timeout_ms: i32 = -1,
        [0..] member_id: Text,
        [5..] group_instance_id: Option<Text>,
        [0..] protocol_type: Text,
        [0..] protocols: Vec<JoinGroupProtocol>,
        [8..] reason: Option<Text>,
    }

    pub struct JoinGroupProtocol {
        [0..] name: Text,
        [0..] metadata: Bytes,
    }

    pub struct JoinGroupResponse {
        [2..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] generation_id: i32 = -1,
        [7..] protocol_type: Option<Text>,
        /// Null only from version 7 on.
        [0..] protocol_name: Option<Text>,
        [0..] leader: Text,
        [9..] skip_assignment: bool,
        [0..] member_id: Text,
        [0..] members: Vec<JoinGroupMember>,
    }

    pub struct JoinGroupMember {
        [0..] member_id: Text,
        [5..] group_instance_id: Option<Text>,
        [0..] metadata: Bytes,
    }

    pub struct HeartbeatRequest {
        [0..] group_id: Text,
        [0..] generation_id: i32,
        [0..] member_id: Text,
        [3..] group_instance_id: Option<Text>,
    }

    pub struct HeartbeatResponse {
        [1..] throttle_time_ms: i32,
        [0..] error_code: i16,
    }

    pub struct LeaveGroupRequest {
        [0..] group_id: Text,
        [0..=2] member_id: Text,
        [3..] members: Vec<LeavingMember>,
    }

    pub struct LeavingMember {
        [3..] member_id: Text,
        [3..] group_instance_id: Option<Text>,
        [5..] reason: Option<Text>,
    }

    pub struct LeaveGroupResponse {
        [1..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [3..] members: Vec<LeftMember>,
    }

    pub struct LeftMember {
        [3..] member_id: Text,
        [3..] group_instance_id: Option<Text>,
        [3..] error_code: i16,
    }

    pub struct SyncGroupRequest {
        [0..] group_id: Text,
        [0..] generation_id: i32,
        [0..] member_id: Text,
        [3..] group_instance_id: Option<Text>,
        [5..] protocol_type: Option<Text>,
        [5..] protocol_name: Option<Text>,
        [0..] assignments: Vec<SyncGroupAssignment>,
    }

    pub struct SyncGroupAssignment {
        [0..] member_id: Text,
        [0..] assignment: Bytes,
    }

    pub struct SyncGroupResponse {
        [1..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [5..] protocol_type: Option<Text>,
        [5..] protocol_name: Option<Text>,
        [0..] assignment: Bytes,
    }

    pub struct DescribeGroupsRequest {
        [0..] groups: Vec<Text>,
        [3..] include_authorized_operations: bool,
    }

    pub struct DescribeGroupsResponse {
        [1..] throttle_time_ms: i32,
        [0..] groups: Vec<DescribedGroup>,
    }

    pub struct DescribedGroup {
        [0..] error_code: i16,
        [6..] error_message: Option<Text>,
        [0..] group_id: Text,
        [0..] group_state: Text,
        [0..] protocol_type: Text,
        [0..] protocol_data: Text,
        [0..] members: Vec<DescribedGroupMember>,
        [3..] authorized_operations: i32 = super::OPERATIONS_OMITTED,
    }

    pub struct DescribedGroupMember {
        [0..] member_id: Text,
        [4..] group_instance_id: Option<Text>,
        [0..] client_id: Text,
        [0..] client_host: Text,
        [0..] member_metadata: Bytes,
        [0..] member_assignment: Bytes,
    }

    pub struct ListGroupsRequest {
        [4..] states_filter: Vec<Text>,
        [5..] types_filter: Vec<Text>,
    }

    pub struct ListGroupsResponse {
        [1..] throttle_time_ms: i32,
        [0..] error_code: i16,
        [0..] groups: Vec<ListedGroup>,
    }

    pub struct ListedGroup {
        [0..] group_id: Text,
        [0..] protocol_type: Text,
        [4..] group_state: Text,
        [5..] group_type: Text,
    }

    pub struct DeleteGroupsRequest {
        [0..] groups_names: Vec<Text>,
    }

    pub struct DeleteGroupsResponse {
        [0..] throttle_time_ms: i32,
        [0..] results: Vec<DeletedGroup>,
    }

    pub struct DeletedGroup {
        [0..] group_id: Text,
        [0..] error_code: i16,
        [3..] error_message: Option<Text>,
    }
}
