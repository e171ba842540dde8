//! The records that streams groups store in `__consumer_offsets`. Values have version 0 and use the
//! flexible encoding.
//!
//! Record keys have the same fields as the corresponding keys of consumer groups. The values of
//! record types 20, 21 and 23 are `ConsumerGroupTargetAssignmentMetadataValue`, `StreamsAssignment`
//! and `StreamsTopology`.

use super::super::message::message;
use super::super::text::Text;
use super::super::wire::Nullable;
use super::{StreamsEndpoint, StreamsKeyValue, StreamsTaskIds};

message! {
    /// A streams group's metadata: the value of record type 17 in `__consumer_offsets`.
    pub struct StreamsGroupMetadataValue {
        [0..] epoch: i32,
        [0..] metadata_hash: i64,
        /// The epoch of the validated topology, or -1 while topics are missing or incorrectly
        /// partitioned.
        [0..] validated_topology_epoch: i32 = -1 => tag 0,
        [0..] last_assignment_configs: Option<Vec<StreamsKeyValue>> => tag 1,
    }

    /// A streams group member's metadata: the value of record type 19 in `__consumer_offsets`.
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

    /// A streams group member's current assignment: the value of record type 22 in
    /// `__consumer_offsets`.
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
