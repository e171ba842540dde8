//! Records of `__consumer_offsets` about consumer groups (kafka-protocol.md 4.3). Values are of version 0, flexible.

use super::super::message::message;
use super::super::text::Text;
use super::super::wire::Nullable;
use super::JoinGroupProtocol;
use crate::types::Uuid;

message! {
    /// Key versions 2, 3, 4 and 6: of a whole group.
    pub struct GroupKey {
        [0..] group: Text,
    }

    /// Key versions 5, 7, 8 and 16: of a member, or of a regular expression.
    pub struct ConsumerGroupItemKey {
        [0..] group: Text,
        [0..] item: Text,
    }

    /// Of key 3.
    pub struct ConsumerGroupMetadataValue {
        [0..] epoch: i32,
        [0..] metadata_hash: i64 => tag 0,
    }

    /// Of key 5.
    pub struct ConsumerGroupMemberMetadataValue {
        [0..] instance_id: Option<Text>,
        [0..] rack_id: Option<Text>,
        [0..] client_id: Text,
        [0..] client_host: Text,
        [0..] subscribed_topic_names: Vec<Text>,
        [0..] subscribed_topic_regex: Option<Text>,
        [0..] rebalance_timeout_ms: i32 = -1,
        [0..] server_assignor: Option<Text>,
        [0..] classic_member_metadata: Nullable<ClassicMemberMetadata> => tag 0,
    }

    /// Only of members of the classic protocol.
    pub struct ClassicMemberMetadata {
        [0..] session_timeout_ms: i32,
        [0..] supported_protocols: Vec<JoinGroupProtocol>,
    }

    /// Of key 6.
    pub struct ConsumerGroupTargetAssignmentMetadataValue {
        [0..] assignment_epoch: i32,
        [0..] assignment_timestamp: i64 => tag 0,
    }

    /// Of key 7.
    pub struct ConsumerGroupTargetAssignmentMemberValue {
        [0..] topic_partitions: Vec<AssignedPartitions>,
    }

    /// Of key 8.
    pub struct ConsumerGroupCurrentMemberAssignmentValue {
        [0..] member_epoch: i32,
        [0..] previous_member_epoch: i32,
        [0..] state: i8,
        [0..] assigned_partitions: Vec<AssignedPartitions>,
        [0..] partitions_pending_revocation: Vec<AssignedPartitions>,
    }

    pub struct AssignedPartitions {
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partitions: Vec<i32>,
        /// Member epoch at which each of the partitions was assigned. Only in values of key 8.
        [0..] assignment_epochs: Option<Vec<i32>> => tag 0,
    }

    /// Of key 16: which topics a regular expression matched.
    pub struct ConsumerGroupRegularExpressionValue {
        [0..] topics: Vec<Text>,
        [0..] version: i64,
        [0..] timestamp: i64,
    }
}
