//! Records of `__consumer_offsets` about streams groups. Values have version 0 and are flexible.
//!
//! Keys have the fields of those of consumer groups. The values of keys 20, 21 and 23 are
//! `ConsumerGroupTargetAssignmentMetadataValue`, `StreamsAssignment` and `StreamsTopology`.

use super::super::message::message;
use super::super::text::Text;
use super::super::wire::Nullable;
use super::{StreamsEndpoint, StreamsKeyValue, StreamsTaskIds};

message! {
    /// Of key 17.
    pub struct StreamsGroupMetadataValue {
        [0..] epoch: i32,
        [0..] metadata_hash: i64,
        /// -1 while topics are missing or incorrectly partitioned.
        [0..] validated_topology_epoch: i32 = -1 => tag 0,
        [0..] last_assignment_configs: Option<Vec<StreamsKeyValue>> => tag 1,
    }

    /// Of key 19.
    pub struct StreamsGroupMemberMetadataValue {
        [0..] instance_id: Option<Text>,
        [0..] rack_id: Option<Text>,
        [0..] client_id: Text,
        [0..] client_host: Text,
        [0..] rebalance_timeout_ms: i32 = -1,
        [0..] topology_epoch: i32,
        [0..] process_id: Text,
        [0..] user_endpoint: Nullable<StreamsEndpoint>,
        [0..] client_tags: Vec<StreamsKeyValue>,
    }

    /// Of key 22.
    pub struct StreamsGroupCurrentMemberAssignmentValue {
        [0..] member_epoch: i32,
        [0..] previous_member_epoch: i32,
        [0..] state: i8,
        [0..] active_tasks: Vec<StreamsTaskIds>,
        [0..] standby_tasks: Vec<StreamsTaskIds>,
        [0..] warmup_tasks: Vec<StreamsTaskIds>,
        [0..] active_tasks_pending_revocation: Vec<StreamsTaskIds>,
        [0..] standby_tasks_pending_revocation: Vec<StreamsTaskIds>,
        [0..] warmup_tasks_pending_revocation: Vec<StreamsTaskIds>,
    }
}
