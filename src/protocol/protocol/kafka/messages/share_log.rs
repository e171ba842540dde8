//! The records that share groups store in `__consumer_offsets`. Group and member records use
//! Kafka's format.

use super::super::message::message;
use super::super::text::Text;
use super::ShareStateBatch;
use crate::types::Uuid;

message! {
    pub struct ShareGroupMemberMetadataKey {
        [0..] group_id: Text,
        [0..] member_id: Text,
    }

    pub struct ShareGroupMemberMetadataValue {
        [0..] rack_id: Option<Text>,
        [0..] client_id: Text,
        [0..] client_host: Text,
        [0..] subscribed_topic_names: Vec<Text>,
    }

    pub struct ShareGroupMetadataKey {
        [0..] group_id: Text,
    }

    pub struct ShareGroupMetadataValue {
        [0..] epoch: i32,
        [0..] metadata_hash: i64,
    }

    pub struct SharePartitionKey {
        [0..] group_id: Text,
        [0..] topic_id: Uuid = Uuid::ZERO,
        [0..] partition: i32,
    }

    /// The whole durable state of a share-partition.
    pub struct SharePartitionValue {
        /// The epoch of this state, incremented when an operator sets the start offset.
        [0..] state_epoch: i32,
        /// The leader epoch of the partition to which the offsets refer.
        [0..] leader_epoch: i32 = -1,
        /// The share-partition start offset, or -1 until `share.auto.offset.reset` has been
        /// applied.
        [0..] start_offset: i64 = -1,
        /// The fencing token of the partition leader that last loaded this state, or 0 if there is
        /// none. Only that leader may write the state.
        [0..] writer: i64,
        /// The sequence number of the last write by the leader in `writer`.
        [0..] sequence: i64,
        [0..] state_batches: Vec<ShareStateBatch>,
    }
}
