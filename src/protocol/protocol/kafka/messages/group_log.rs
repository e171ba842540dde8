//! Records of `__consumer_offsets` (kafka-protocol.md 4.3). The version of a key says what the record is about.

use bytes::Bytes;

use super::super::message::message;
use super::super::text::Text;
use crate::types::Uuid;

message! {
    /// Key versions 0 and 1.
    pub struct OffsetCommitKey {
        [0..] group: Text,
        [0..] topic: Text,
        [0..] partition: i32,
    }

    /// Versions 0 to 4, flexible from 4.
    pub struct OffsetCommitValue {
        [0..] offset: i64,
        [3..] leader_epoch: i32 = -1,
        [0..] metadata: Text,
        [0..] commit_timestamp: i64,
        [1..=1] expire_timestamp: i64 = -1,
        [4..] topic_id: Uuid = Uuid::ZERO => tag 0,
        /// Our own: Kafka has it in version 1 only, which does not say which topic of that name was read. Its readers skip
        /// tags that they do not know.
        [4..] expire_timestamp_tagged: i64 = -1 => tag 10000,
    }

    /// Versions 0 to 4, flexible from 4.
    pub struct GroupMetadataValue {
        [0..] protocol_type: Text,
        [0..] generation: i32,
        [0..] protocol: Option<Text>,
        [0..] leader: Option<Text>,
        [2..] current_state_timestamp: i64 = -1,
        [0..] members: Vec<GroupMetadataMember>,
    }

    pub struct GroupMetadataMember {
        [0..] member_id: Text,
        [3..] group_instance_id: Option<Text>,
        [0..] client_id: Text,
        [0..] client_host: Text,
        [1..] rebalance_timeout: i32,
        [0..] session_timeout: i32,
        [0..] subscription: Bytes,
        [0..] assignment: Bytes,
    }
}
