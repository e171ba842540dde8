//! Records of share groups in `__consumer_offsets`. Groups and members have Kafka's format.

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
        /// Raised when an operator sets the start offset.
        [0..] state_epoch: i32,
        /// The leader epoch of the partition to which the offsets refer.
        [0..] leader_epoch: i32 = -1,
        /// -1 until `share.auto.offset.reset` has been applied.
        [0..] start_offset: i64 = -1,
        /// The token of the leader that loaded the state last. No other may write; 0 for none.
        [0..] writer: i64,
        /// The number of that leader's last write.
        [0..] sequence: i64,
        [0..] state_batches: Vec<ShareStateBatch>,
    }
}
